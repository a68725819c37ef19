//! `consumerStatus`: the activity of the consumers of a group, and whether they subscribe to the same.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_remoting::body::{Connection, ConsumerConnection, ConsumerRunningInfo};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::version;

use super::connections::first_that_knows;
use super::running::{self, ProcessQueue};
use crate::{brokers, java_text, output, sets, table};

/// A queue with messages that a consumer has not finished for so long is told, in milliseconds, as in RocketMQ.
const STUCK_MS: i64 = 60_000;
/// RocketMQ's keys in the report of a consumer.
const ORDERLY: &str = "PROP_CONSUMEORDERLY";

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 'g', long = "consumerGroup", value_name = "GROUP")]
    group: String,
    /// Prints the full report of this client; by default each report is written to a file under the current directory
    #[arg(short = 'i', long = "clientId", value_name = "CLIENT")]
    client: Option<String>,
    /// Queries this broker instead of the first that knows the group
    #[arg(short = 'b', long = "brokerAddr", value_name = "ADDR")]
    addr: Option<String>,
    /// Also shows the thread stacks
    #[arg(short = 's', long = "jstack")]
    stacks: bool,
}

/// A consumer and what it reports.
struct Consumer {
    connection: Connection,
    info: ConsumerRunningInfo,
}

/// # Errors
/// No client of the group is connected, or no broker answers.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = brokers::chosen(admin, args.addr.as_deref(), None).await?;
    let group = &args.group;
    let connected = async |addr: &str| {
        let connected = admin.consumer_connection_at(addr, group).await?;
        Ok((addr.to_owned(), connected))
    };
    let (addr, connected) = first_that_knows(&sets, group, connected).await?;
    let consumers = ask(admin, args, &addr, connected).await?;
    if args.client.is_some() || output::is_json() {
        for consumer in &consumers {
            output::show(&consumer.info, |info| {
                running::render(info, output::escapes())
            })?;
        }
        return Ok(());
    }
    let folder = machine_ms().to_string();
    let mut rows = Vec::new();
    for (number, consumer) in (1..).zip(&consumers) {
        let id = &consumer.connection.client_id;
        rows.push([
            number.to_string(),
            id.clone(),
            version::describe(consumer.connection.version),
            write(&folder, id, &running::render(&consumer.info, false))?,
        ]);
    }
    let headings = [
        "#Index",
        "#ClientId",
        "#Version",
        "#ConsumerRunningInfoFile",
    ];
    output::print(&table::render(headings, &rows))?;
    output::print(&judge(&consumers, machine_ms()))
}

/// The reports of the clients that the user wants.
async fn ask(
    admin: &Admin,
    args: &Args,
    addr: &str,
    connected: ConsumerConnection,
) -> anyhow::Result<Vec<Consumer>> {
    let wanted = |one: &Connection| args.client.as_ref().is_none_or(|id| *id == one.client_id);
    let mut consumers = Vec::new();
    let mut silent = Vec::new();
    for connection in connected.connection_set.into_iter().filter(wanted) {
        let id = &connection.client_id;
        let info = admin.consumer_running_info_at(addr, &args.group, id, args.stacks);
        match info.await {
            Ok(info) => consumers.push(Consumer { connection, info }),
            Err(e) => silent.push(format!("{id}: {}", sets::told(&e))),
        }
    }
    match (&consumers[..], &silent[..], &args.client) {
        ([], [], Some(id)) => bail!("{id} is not a connected client of {}", args.group),
        ([], [_, ..], _) => bail!("{}", silent.join("\n")),
        _ => {}
    }
    for silent in silent {
        eprintln!("mqadmin: {silent}");
    }
    Ok(consumers)
}

/// Writes the report of a client to a file in a new folder. Returns its path.
fn write(folder: &str, client: &str, text: &str) -> anyhow::Result<String> {
    // Clients choose their ids. One with a path in it must not name another place.
    let name = client.replace(['/', '\\'], "_");
    let path = Path::new(folder).join(name.trim_start_matches('.'));
    let written = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, text));
    let path = path.to_string_lossy().into_owned();
    written.with_context(|| path.clone())?;
    Ok(path)
}

/// Says whether all consumers subscribe to the same, and which queues are stuck.
fn judge(consumers: &[Consumer], now_ms: i64) -> String {
    let subscriptions = consumers.iter().map(|consumer| {
        let all = consumer.info.subscription_set.iter();
        all.map(|one| (&one.topic, &one.sub_string))
            .collect::<BTreeSet<_>>()
    });
    if subscriptions.collect::<BTreeSet<_>>().len() > 1 {
        return "\n\nWARN: Different subscription in the same group of consumer!!!\n".to_owned();
    }
    let mut text =
        "\n\nSame subscription in the same group of consumer\n\nRebalance OK\n".to_owned();
    for consumer in consumers {
        let id = &consumer.connection.client_id;
        let orderly = consumer.info.properties.get(ORDERLY);
        let orderly = orderly.is_some_and(|value| value == "true");
        for (queue, value) in consumer.info.mq_table.iter() {
            let found = stuck(&running::read(value), orderly, now_ms);
            if let Some(found) = found {
                text.push_str(&output::line(&format!(
                    "{id} {} {found}",
                    java_text::queue(queue)
                )));
            }
        }
    }
    text
}

/// Why a consumer does not go on with a queue, in RocketMQ's words. None: it does.
fn stuck(queue: &ProcessQueue, orderly: bool, now_ms: i64) -> Option<String> {
    let since = |ms: i64| now_ms.saturating_sub(ms);
    let consumed = since(queue.last_consume_timestamp);
    match orderly {
        true if !queue.locked => Some(format!(
            "can't lock for a while, {}ms",
            since(queue.last_lock_timestamp)
        )),
        true if queue.droped && queue.try_unlock_times > 0 => Some(format!(
            "unlock {} times, still failed",
            queue.try_unlock_times
        )),
        false if consumed > STUCK_MS && queue.cached_msg_count > 0 => Some(format!(
            "can't consume for a while, maybe blocked, {consumed}ms"
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{MessageQueue, SubscriptionData};

    use super::*;

    fn consumer(tags: &str, queue: serde_json::Value) -> Consumer {
        Consumer {
            connection: Connection {
                client_id: "c1".into(),
                ..Default::default()
            },
            info: ConsumerRunningInfo {
                subscription_set: vec![SubscriptionData {
                    topic: "orders".into(),
                    sub_string: tags.into(),
                    ..Default::default()
                }],
                mq_table: [(MessageQueue::new("orders", "a", 0), queue)]
                    .into_iter()
                    .collect(),
                ..Default::default()
            },
        }
    }

    #[test]
    fn consumers_that_differ_and_queues_that_are_stuck_are_told() {
        let idle = serde_json::json!({"cachedMsgCount": 0});
        let busy = serde_json::json!({"cachedMsgCount": 3, "lastConsumeTimestamp": 1000});
        let text = judge(
            &[consumer("A", idle.clone()), consumer("B", idle.clone())],
            0,
        );
        assert!(text.contains("WARN: Different subscription"), "{text}");
        let text = judge(&[consumer("A", idle), consumer("A", busy)], 62_000);
        assert!(text.contains("Same subscription"), "{text}");
        let last = text.lines().last().unwrap();
        assert!(
            last.ends_with("can't consume for a while, maybe blocked, 61000ms"),
            "{text}"
        );
    }

    #[test]
    fn a_report_stays_in_its_folder() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("1").to_string_lossy().into_owned();
        let path = write(&folder, "../../x", "report").unwrap();
        assert!(path.starts_with(&folder), "{path}");
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 1);
    }
}
