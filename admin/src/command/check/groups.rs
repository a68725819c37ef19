//! Consumer groups with a large lag, over all sets.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_client::Admin;
use raftmq_remoting::body::ConsumeStatsList;

use super::{Finding, Level};
use crate::command::broker::consume_stats::TIMEOUT_MS;
use crate::command::group::progress_of_all::is_of_users;
use crate::lag;
use crate::sets::told;
use crate::words::counted;

/// Asks the leaders, which are named with their sets.
pub async fn look(admin: &Admin, leaders: &[(String, String)], most: i64) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut behind = BTreeMap::new();
    let timeout = Duration::from_millis(TIMEOUT_MS);
    for (set, addr) in leaders {
        match admin.all_consume_stats_at(addr, false, timeout).await {
            Ok(stats) => add(&mut behind, stats),
            Err(e) => {
                let text = format!("{set} does not report its consumer lag: {}", told(&e));
                findings.push(Finding::new(Level::Warn, "lag", text));
            }
        }
    }
    let (far, near): (Vec<_>, Vec<_>) = behind.into_iter().partition(|(_, lag)| *lag > most);
    for (group, lag) in far {
        let mut consumers = 0;
        for (_, addr) in leaders {
            // The broker answers with an error if no consumer is connected.
            let connected = admin.consumer_connection_at(addr, &group).await;
            consumers = consumers.max(connected.map_or(0, |c| c.connection_set.len()));
        }
        findings.push(judge(&group, lag, consumers));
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

/// Adds the lag of each group at one set.
pub fn add(behind: &mut BTreeMap<String, i64>, stats: ConsumeStatsList) {
    let groups = stats.consume_stats_list.into_iter().flatten();
    for (group, of_topics) in groups.filter(|(group, _)| is_of_users(group)) {
        let queues = of_topics.iter().flat_map(|one| one.offset_table.values());
        // An offset beyond the end of a queue does not reduce the lag of the others.
        let of_set = queues.map(|at| lag::of_queue(at).max(0));
        let all = behind.entry(group).or_default();
        *all = of_set.fold(*all, i64::saturating_add);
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
        let mut behind = BTreeMap::new();
        add(&mut behind, list());
        add(&mut behind, list());
        assert_eq!(behind, BTreeMap::from([("billing".to_owned(), 12)]));
        assert_eq!(
            judge("billing", 12, 0).text,
            "the consumer group billing has a lag of 12 messages, and no consumer is connected"
        );
    }
}
