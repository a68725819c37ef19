//! Consumer groups with a large lag, over all sets.

use std::collections::BTreeMap;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::GroupProgress;

use super::{Finding, Level};
use crate::command::group::progress_of_all::is_of_users;
use crate::sets::told;
use crate::status_line::reading_parts;
use crate::words::counted;

/// Asks the leaders, which are named with their sets.
pub async fn look(admin: &Admin, leaders: &[(String, String)], most: i64) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut lags = Lags::default();
    for (set, addr) in leaders {
        if let Err(e) = lags.read(admin, addr).await {
            let text = format!("{set} does not report its consumer lag: {}", told(&e));
            findings.push(Finding::new(Level::Warn, "lag", text));
        }
    }
    let (far, near): (Vec<_>, Vec<_>) = lags.behind.iter().partition(|(_, lag)| **lag > most);
    for (group, lag) in far {
        let consumers = lags.connections.get(group).copied().unwrap_or(0);
        findings.push(judge(group, *lag, consumers));
    }
    if !leaders.is_empty() {
        let (groups, most) = (
            counted(near.len(), "consumer group"),
            counted(most, "message"),
        );
        let text = format!("{groups} with a lag of at most {most}");
        findings.push(Finding::new(Level::Ok, "lag", text));
    }
    findings
}

/// The groups of users in several sets.
#[derive(Default)]
pub struct Lags {
    pub behind: BTreeMap<String, i64>,
    /// The most connections that a set has of each group.
    connections: BTreeMap<String, usize>,
}

impl Lags {
    /// Adds one set.
    pub async fn read(&mut self, admin: &Admin, addr: &str) -> Result<(), ClientError> {
        let progress = reading_parts("lags", addr);
        self.add(admin.raftmq_group_progress_at(addr, progress).await?);
        Ok(())
    }

    fn add(&mut self, groups: Vec<GroupProgress>) {
        for one in groups.into_iter().filter(|one| is_of_users(&one.group)) {
            if let Some(clients) = one.clients {
                let most = self.connections.entry(one.group.clone()).or_default();
                *most = clients.connections.max(*most);
            }
            let sum = self.behind.entry(one.group).or_default();
            *sum = sum.saturating_add(one.lag.messages);
        }
    }
}

fn judge(group: &str, lag: i64, consumers: usize) -> Finding {
    let who = match consumers {
        0 => "no consumer is connected".to_owned(),
        1 => "1 consumer is connected".to_owned(),
        n => format!("{n} consumers are connected"),
    };
    let lag = counted(lag, "message");
    let text = format!("the consumer group {group} has a lag of {lag}, and {who}");
    Finding::new(Level::Warn, "lag", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lags_of_a_group_are_summed_and_those_of_the_broker_left_out() {
        let row = |group: &str| {
            let mut row = GroupProgress::default();
            (row.group, row.lag.messages) = (group.to_owned(), 6);
            row
        };
        let mut lags = Lags::default();
        for _ in 0..2 {
            lags.add(vec![row("billing"), row("CID_RMQ_SYS_TRANS")]);
        }
        assert_eq!(lags.behind, BTreeMap::from([("billing".to_owned(), 12)]));
        assert_eq!(
            judge("billing", 12, 0).text,
            "the consumer group billing has a lag of 12 messages, and no consumer is connected"
        );
    }
}
