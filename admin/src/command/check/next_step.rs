//! For a set that cannot serve, `check` prints its survey and the one thing to do next.

use raftmq_client::Admin;
use raftmq_client::admin::health::{Finding, Level};

use crate::sets;

/// The findings for a set without a leader or without a majority. `addrs` is empty if none of its brokers answers.
pub async fn look(admin: &Admin, set: &str, addrs: &[String]) -> Vec<Finding> {
    let finding = |check, text| Finding::new(Level::Fail, check, format!("{set}: {text}"));
    let (mut findings, mut found) = (Vec::new(), None);
    for addr in addrs {
        match admin.survey(addr, addrs).await {
            Ok(survey) if !survey.is_partial => {
                found = Some(survey);
                break;
            }
            // Another replica may have the newer program.
            Ok(survey) => found = found.or(Some(survey)),
            Err(e) => {
                let why = format!("{addr} gives no survey: {}", sets::told(&e));
                findings.push(finding("survey", why));
            }
        }
    }
    let next = match found {
        Some(survey) => {
            let lines = survey.lines().into_iter();
            findings = lines.map(|line| finding("survey", line)).collect();
            survey.next_step()
        }
        None => format!(
            "start a broker that has its directory, and run this check again. Only if all its disks are lost, run \
             `mqstore restore BACKUP DIR --set {set} --replace`"
        ),
    };
    findings.push(finding("next", format!("next: {next}")));
    findings
}
