//! `brokerConsumeStats`: the lag of every group at one broker.

use std::time::Duration;

use raftmq_client::Admin;
use raftmq_remoting::body::ConsumeStatsList;
use serde::Serialize;

use crate::output;
use crate::{brokers, lag, table, times};

/// Time that a broker with many groups may need.
pub const TIMEOUT_MS: u64 = 50_000;

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 'b', long = "brokerAddr", value_name = "ADDR")]
    addr: String,
    /// Sets the timeout for the broker's response
    #[arg(short = 't', long = "timeoutMillis", value_name = "MS", default_value_t = TIMEOUT_MS)]
    timeout_ms: u64,
    /// Only queues with a lag of at least this many messages
    #[arg(
        short = 'l',
        long = "level",
        value_name = "MESSAGES",
        default_value_t = 0
    )]
    level: i64,
    /// Whether to show ordered topics only
    #[arg(short = 'o', long = "order", value_name = "true|false")]
    ordered: Option<bool>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Stats {
    /// Of all queues, shown or not.
    diff_total: i64,
    queues: Vec<Queue>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Queue {
    topic: String,
    group: String,
    broker_name: String,
    queue_id: i32,
    broker_offset: i64,
    consumer_offset: i64,
    diff: i64,
    /// When the last consumed message was stored, ms since 1970; 0: it is not known.
    last_timestamp: i64,
}

/// # Errors
/// The broker does not answer in time.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let timeout = Duration::from_millis(args.timeout_ms);
    let ordered = args.ordered.unwrap_or_default();
    let place = brokers::at(admin, &args.addr).await?;
    let addr = place.addrs.first().unwrap_or(&args.addr);
    let stats = admin.all_consume_stats_at(addr, ordered, timeout).await?;
    output::show(&behind(stats, args.level), render)
}

/// The queues with messages in which a group has at least this lag.
fn behind(stats: ConsumeStatsList, level: i64) -> Stats {
    let mut queues = Vec::new();
    for (group, of_topics) in stats.consume_stats_list.into_iter().flatten() {
        let offsets = of_topics.into_iter().flat_map(|one| one.offset_table.0);
        queues.extend(offsets.map(|(queue, at)| Queue {
            topic: queue.topic,
            group: group.clone(),
            broker_name: queue.broker_name,
            queue_id: queue.queue_id,
            broker_offset: at.broker_offset,
            consumer_offset: at.consumer_offset,
            diff: lag::of_queue(&at),
            last_timestamp: at.last_timestamp,
        }));
    }
    queues.retain(|q| q.diff >= level && (q.diff > 0 || q.last_timestamp > 0));
    Stats {
        diff_total: stats.total_diff,
        queues,
    }
}

const HEADINGS: [&str; 8] = [
    "#Topic",
    "#Group",
    "#Broker Name",
    "#QID",
    "#Broker Offset",
    "#Consumer Offset",
    "#Diff",
    "#LastTime",
];

fn render(stats: &Stats) -> String {
    let rows: Vec<_> = stats
        .queues
        .iter()
        .map(|queue| {
            [
                queue.topic.clone(),
                queue.group.clone(),
                queue.broker_name.clone(),
                queue.queue_id.to_string(),
                queue.broker_offset.to_string(),
                queue.consumer_offset.to_string(),
                queue.diff.to_string(),
                times::or_none(queue.last_timestamp),
            ]
        })
        .collect();
    let table = table::render(HEADINGS, &rows);
    format!("{table}\nDiff Total: {}\n", stats.diff_total)
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{ConsumeStats, MessageQueue, OffsetWrapper};

    use super::*;

    #[test]
    fn queues_that_are_not_behind_enough_are_left_out() {
        let at = |id, broker_offset, consumer_offset| {
            let offset = OffsetWrapper {
                broker_offset,
                consumer_offset,
                ..Default::default()
            };
            (MessageQueue::new("orders", "broker-a", id), offset)
        };
        let stats = || ConsumeStats {
            consume_tps: 0.0,
            offset_table: [at(0, 9, 2), at(1, 9, 8), at(2, 0, 0)]
                .into_iter()
                .collect(),
        };
        let all = || ConsumeStatsList {
            consume_stats_list: vec![[("billing".to_owned(), vec![stats()])].into()],
            total_diff: 8,
            ..Default::default()
        };
        assert_eq!(
            behind(all(), 0).queues.len(),
            2,
            "an empty queue says nothing"
        );
        assert_eq!(
            render(&behind(all(), 5)),
            "\
#Topic  #Group   #Broker Name  #QID  #Broker Offset  #Consumer Offset  #Diff  #LastTime
orders  billing  broker-a         0               9                 2      7  N/A

Diff Total: 8
"
        );
    }
}
