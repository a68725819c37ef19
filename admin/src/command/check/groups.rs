//! Consumer groups with a large lag, over all sets.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{ConsumeStatsList, GroupProgress};

use super::{Finding, Level};
use crate::command::broker::consume_stats::TIMEOUT_MS;
use crate::command::group::progress_of_all::is_of_users;
use crate::sets::told;
use crate::status_line::reading_parts;
use crate::words::counted;

/// Asks the leaders, which are named with their sets.
pub async fn look(admin: &Admin, leaders: &[(String, String)], most: i64) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut lags = Lags::default();
    let timeout = Duration::from_millis(TIMEOUT_MS);
    for (set, addr) in leaders {
        if let Err(e) = lags.read(admin, addr, timeout).await {
            let text = format!("{set} does not report its consumer lag: {}", told(&e));
            findings.push(Finding::new(Level::Warn, "lag", text));
        }
    }
    let (far, near): (Vec<_>, Vec<_>) = lags.behind.iter().partition(|(_, lag)| **lag > most);
    for (group, lag) in far {
        findings.push(judge(group, *lag, lags.consumers(admin, group).await));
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
    /// The leaders that have reported lags without clients.
    older: Vec<String>,
}

impl Lags {
    /// Adds one set. An older broker gets `timeout` for all its groups.
    pub async fn read(
        &mut self,
        admin: &Admin,
        addr: &str,
        timeout: Duration,
    ) -> Result<(), ClientError> {
        match admin
            .group_progress_at(addr, reading_parts("lags", addr))
            .await?
        {
            Some(groups) => self.add(groups),
            None => {
                self.add(summed(
                    admin.all_consume_stats_at(addr, false, timeout).await?,
                ));
                self.older.push(addr.to_owned());
            }
        }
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

    async fn consumers(&self, admin: &Admin, group: &str) -> usize {
        let mut most = self.connections.get(group).copied().unwrap_or(0);
        for addr in &self.older {
            // The broker answers with an error if no consumer is connected.
            let connected = admin.consumer_connection_at(addr, group).await;
            most = most.max(connected.map_or(0, |c| c.connection_set.len()));
        }
        most
    }
}

fn summed(stats: ConsumeStatsList) -> Vec<GroupProgress> {
    let groups = stats.consume_stats_list.into_iter().flatten();
    let rows = groups.map(|(group, topics)| {
        let queues = topics.iter().flat_map(|one| one.offset_table.values());
        GroupProgress {
            group,
            lag: queues.copied().collect(),
            ..GroupProgress::default()
        }
    });
    rows.collect()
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
    use raftmq_remoting::body::{ConsumeStats, MessageQueue, OffsetWrapper};

    use super::*;

    #[test]
    fn lags_of_a_group_are_summed_and_those_of_the_broker_left_out() {
        let stats = |group: &str| {
            let at = |id, consumer_offset| {
                let offset = OffsetWrapper {
                    broker_offset: 10,
                    consumer_offset,
                    ..Default::default()
                };
                (MessageQueue::new("t", "s", id), offset)
            };
            let one = ConsumeStats {
                consume_tps: 0.0,
                offset_table: [at(0, 4), at(1, 99)].into_iter().collect(),
            };
            BTreeMap::from([(group.to_owned(), vec![one])])
        };
        let list = || ConsumeStatsList {
            consume_stats_list: vec![stats("billing"), stats("CID_RMQ_SYS_TRANS")],
            ..Default::default()
        };
        let mut lags = Lags::default();
        lags.add(summed(list()));
        lags.add(summed(list()));
        assert_eq!(lags.behind, BTreeMap::from([("billing".to_owned(), 12)]));
        assert_eq!(
            judge("billing", 12, 0).text,
            "the consumer group billing has a lag of 12 messages, and no consumer is connected"
        );
    }
}
