//! `check`: a sentence for each checked thing, and an exit status for monitoring.
//!
//! It checks name servers ([`names`]), leaders and replicas of each set ([`set`]), damage and disks ([`store`]), how the sets differ
//! ([`differences`]), and the lag of consumers ([`groups`]). The checks are functions of the answers, so that tests run them without a cluster.

mod differences;
pub mod groups;
mod names;
mod set;
mod store;

use std::process::ExitCode;

use raftmq_client::Admin;
use raftmq_remoting::body::RaftStatus;
use serde::Serialize;

use crate::output;
use crate::sets::{self, told};

/// Largest lag of a consumer group that is no finding, in messages.
const MOST_LAG: i64 = 10_000;

#[derive(clap::Args)]
#[command(
    after_help = "Exit status: 0 when all is OK, 1 with a WARN, 2 with a FAIL (and for wrong usage)."
)]
pub struct Args {
    /// The sets of this cluster; of all clusters without it
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: Option<String>,
    /// A broker set that must exist, also when no name server lists it any more; may be given several times
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    expected: Vec<String>,
    /// Largest lag of a consumer group that is no finding, in messages
    #[arg(
        short = 'l',
        long = "lag",
        value_name = "MESSAGES",
        default_value_t = MOST_LAG
    )]
    lag: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Level {
    #[default]
    Ok,
    Warn,
    Fail,
}

/// The result of one check.
#[derive(Debug, PartialEq, Serialize)]
pub struct Finding {
    status: Level,
    /// The checked thing: `nameServer`, `leader`, `voters`, `replica`, `version`, `damage`, `disk`, `sets`, `topics`, `groups`,
    /// `settings` or `lag`.
    check: &'static str,
    text: String,
}

impl Finding {
    /// Whether somebody should look at it.
    pub fn is_wrong(&self) -> bool {
        self.status != Level::Ok
    }

    fn new(status: Level, check: &'static str, text: String) -> Self {
        Self {
            status,
            check,
            text,
        }
    }
}

/// The exit status is the worst result, also when no server answers.
///
/// # Errors
/// Nothing can be printed.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<ExitCode> {
    let findings = look(admin, args).await;
    output::show(&findings, |findings| render(findings))?;
    let levels = findings.iter().map(|finding| finding.status);
    Ok(match levels.max().unwrap_or_default() {
        Level::Ok => ExitCode::SUCCESS,
        Level::Warn => ExitCode::from(1),
        Level::Fail => ExitCode::from(2),
    })
}

pub fn render(findings: &[Finding]) -> String {
    let line = |finding: &Finding| {
        let status = match finding.status {
            Level::Ok => "OK",
            Level::Warn => "WARN",
            Level::Fail => "FAIL",
        };
        format!("{status:<4}  {}\n", finding.text)
    };
    findings.iter().map(line).collect()
}

/// The findings of `check` without options.
pub async fn all(admin: &Admin, cluster: Option<&str>) -> Vec<Finding> {
    let args = Args {
        cluster: cluster.map(str::to_owned),
        expected: Vec::new(),
        lag: MOST_LAG,
    };
    look(admin, &args).await
}

async fn look(admin: &Admin, args: &Args) -> Vec<Finding> {
    let (mut findings, info) = names::look(admin).await;
    let is_there = |name: &String| info.broker_addr_table.contains_key(name);
    for name in args.expected.iter().filter(|name| !is_there(name)) {
        let text = format!("{name} is missing: no broker of it is registered");
        findings.push(Finding::new(Level::Fail, "leader", text));
    }
    if info.broker_addr_table.is_empty() {
        return findings;
    }
    let sets = match sets::of_cluster(&info, args.cluster.as_deref()) {
        Ok(sets) => sets,
        Err(e) => {
            findings.push(Finding::new(Level::Fail, "leader", e.to_string()));
            return findings;
        }
    };
    let mut leaders = Vec::new();
    for set in sets {
        let ask = async |addr: &str| admin.raft_status(addr).await;
        match sets::status(&set.addrs, ask).await {
            Ok(status) => {
                findings.extend(set::judge(&status));
                findings.extend(look_at_stores(admin, &status).await);
                let leader = status
                    .replicas
                    .iter()
                    .find(|r| r.node_id == status.leader_id);
                leaders.extend(leader.map(|leader| (set.name, leader.client_addr.clone())));
            }
            Err(e) => findings.push(Finding::new(
                Level::Fail,
                "leader",
                format!("{}: {e:#}", set.name),
            )),
        }
    }
    findings.extend(differences::look(admin, &info, &leaders).await);
    findings.extend(groups::look(admin, &leaders, args.lag).await);
    findings
}

/// Logs and disks of the replicas that can be reached.
async fn look_at_stores(admin: &Admin, status: &RaftStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    for replica in status.replicas.iter().filter(|replica| replica.reachable) {
        let (name, addr) = (
            format!("{} of {}", replica.name, status.set),
            &replica.client_addr,
        );
        let asked = async {
            let info = admin.runtime_info(addr).await?;
            Ok((info, admin.broker_config(addr).await?))
        };
        match asked.await {
            Ok((info, config)) => {
                findings.extend(store::damage(&name, status.voters.len(), &info));
                findings.extend(store::disk(&name, &info, &config));
            }
            Err(e) => {
                let text = format!("{name} does not answer: {}", told(&e));
                findings.push(Finding::new(Level::Warn, "replica", text));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_stand_in_front() {
        let findings = [
            Finding::new(Level::Ok, "leader", "n0 leads broker-a".into()),
            Finding::new(Level::Fail, "leader", "broker-b has no leader".into()),
        ];
        assert_eq!(
            render(&findings),
            "OK    n0 leads broker-a\nFAIL  broker-b has no leader\n"
        );
        assert_eq!(
            serde_json::to_string(&findings[0]).unwrap(),
            r#"{"status":"OK","check":"leader","text":"n0 leads broker-a"}"#
        );
        assert!(Level::Ok < Level::Warn && Level::Warn < Level::Fail);
    }
}
