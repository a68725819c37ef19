//! `queryMsgByKey`: by one of the keys that its producer gave a message.

use anyhow::bail;
use raftmq_client::{Admin, ReceivedMessage};
use raftmq_remoting::header::QueryMessageRequestHeader;
use serde::Serialize;

use super::find::find;
use crate::output;
use crate::sets::{self, BrokerSet};
use crate::{brokers, table, times};

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    #[arg(short = 'k', long = "msgKey", value_name = "KEY")]
    key: String,
    /// Stored from this time on: milliseconds since 1970, or yyyy-MM-dd#HH:mm:ss:SSS
    #[arg(short = 'b', long = "beginTimestamp", value_name = "TIME", default_value_t = 0, value_parser = times::parse)]
    begin: i64,
    /// Stored up to this time [default: now]
    #[arg(short = 'e', long = "endTimestamp", value_name = "TIME", value_parser = times::parse)]
    end: Option<i64>,
    /// Maximum number of messages from each set
    #[arg(short = 'm', long = "maxNum", value_name = "N", default_value_t = 64)]
    most: i32,
    /// Only in this cluster
    #[arg(short = 'c', long = "cluster", value_name = "CLUSTER")]
    cluster: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    msg_id: String,
    broker_name: String,
    queue_id: i32,
    queue_offset: i64,
    store_timestamp: i64,
}

impl From<ReceivedMessage> for Row {
    fn from(message: ReceivedMessage) -> Self {
        Self {
            msg_id: message.msg_id,
            broker_name: message.queue.broker_name,
            queue_id: message.queue.queue_id,
            queue_offset: message.queue_offset,
            store_timestamp: message.store_timestamp,
        }
    }
}

/// # Errors
/// There is no such message.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let query = QueryMessageRequestHeader {
        topic: args.topic.clone(),
        key: args.key.clone(),
        max_num: args.most,
        begin_timestamp: args.begin,
        end_timestamp: args.end.unwrap_or(i64::MAX),
    };
    let sets = brokers::of_topic(admin, &args.topic, args.cluster.as_deref()).await?;
    let ask = async |addr: &str, name: &str| admin.messages_by_key_at(addr, name, &query).await;
    let found = find(&sets, ask).await?;
    if found.is_empty() {
        bail!("no message with the key {} in {}", args.key, args.topic);
    }
    let rows: Vec<_> = found.into_iter().map(|f| Row::from(f.message)).collect();
    output::show(&rows, |rows| render(rows))?;
    for set in &sets {
        if let Some(end) = end_of_unlisted(admin, set, &query, &rows).await {
            eprintln!(
                "mqadmin: {} has more messages with this key: list older ones with -e {end}",
                set.name
            );
        }
    }
    Ok(())
}

/// The store time of a set's newest message that is not among the `rows`. A broker limits the number and the bytes of the
/// messages in a response, and does not say when it has left some out.
async fn end_of_unlisted(
    admin: &Admin,
    set: &BrokerSet,
    query: &QueryMessageRequestHeader,
    rows: &[Row],
) -> Option<i64> {
    let listed = Vec::from_iter(rows.iter().filter(|row| row.broker_name == set.name));
    let oldest = listed.iter().map(|row| row.store_timestamp).min()?;
    let equally_old = listed.iter().filter(|row| row.store_timestamp == oldest);
    let query = QueryMessageRequestHeader {
        end_timestamp: oldest,
        max_num: equally_old.count() as i32 + 1,
        ..query.clone()
    };
    let ask = async |addr: &str| admin.messages_by_key_at(addr, &set.name, &query).await;
    let (_, found) = sets::reach(&set.addrs, ask).await.ok()?;
    let place = |row: &Row| (row.queue_id, row.queue_offset);
    let unlisted = found.into_iter().map(Row::from);
    let unlisted = unlisted.filter(|one| listed.iter().all(|row| place(row) != place(one)));
    unlisted.map(|one| one.store_timestamp).max()
}

fn render(rows: &[Row]) -> String {
    let rows: Vec<_> = rows
        .iter()
        .map(|row| {
            [
                row.msg_id.clone(),
                row.queue_id.to_string(),
                row.queue_offset.to_string(),
            ]
        })
        .collect();
    table::render(["#Message ID", "#QID", "#Offset"], &rows)
}
