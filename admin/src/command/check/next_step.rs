//! For a set that cannot serve, `check` prints its survey and the one thing to do next.

use raftmq_client::Admin;
use raftmq_client::admin::health::{Finding, Level};

use crate::sets;

/// The reason why a set cannot serve.
pub enum Stopped {
    /// The set has no leader or no majority, and has brokers at these addresses.
    NoMajority(Vec<String>),
    /// None of its brokers responds.
    Silent,
    /// Only the brokers of a replaced set run. Their successor had this address.
    SuccessorDown(String),
    /// Nothing is known of the set, because no name server responds.
    NoNameServer,
}

/// The findings for a set that cannot serve.
pub async fn look(admin: &Admin, set: &str, stopped: &Stopped) -> Vec<Finding> {
    let finding = |check, text| Finding::new(Level::Fail, check, format!("{set}: {text}"));
    let only = |next: &str| vec![finding("next", format!("next: {next}"))];
    let addrs = match stopped {
        Stopped::NoMajority(addrs) => &addrs[..],
        Stopped::Silent => &[],
        Stopped::SuccessorDown(addr) => {
            return only(&format!(
                "start the broker at {addr}, which has replaced the running ones, or add its name server to -n. Only if that set is \
                 lost or was given up, run `mqadmin deleteKvConfig -s REPLICATED_SETS -k {set}` with all name servers in -n, and then, \
                 if one is gone, `rm -f DIR/replaced-by; touch DIR/was-replaced` for each old replica (its log has the path). If they have no majority, \
                 stop the old broker with the best copy, and run `mqstore recover-alone DIR --set {set} --accept-data-loss`"
            ));
        }
        Stopped::NoNameServer => {
            return only(
                "start a name server, and run this check again. One that has just started waits up to 30 s for its brokers",
            );
        }
    };
    let (mut findings, mut found) = (Vec::new(), None);
    for addr in addrs {
        match admin.survey(addr, &[]).await {
            Ok(survey) => {
                found = Some(survey);
                break;
            }
            Err(e) => {
                let why = format!("{addr} gives no survey: {}", sets::told(&e));
                findings.push(finding("survey", why));
            }
        }
    }
    for failure in findings.iter().filter(|_| found.is_none()) {
        if let Some(remedy) = admin.refusal(&failure.text).await {
            return vec![super::refused(
                Level::Fail,
                &format!("the data of {set}"),
                &remedy,
            )];
        }
    }
    let next = match found {
        Some(survey) => {
            let lines = survey.lines().into_iter();
            findings = lines.map(|line| finding("survey", line)).collect();
            survey.next_step()
        }
        None => format!(
            "start a broker that has its directory, and run this check again. If one runs already, it waits: do what its last \
             line says. Only if all its disks are lost, run `mqstore restore BACKUP DIR --set {set} --replace`"
        ),
    };
    findings.push(finding("next", format!("next: {next}")));
    findings
}
