//! `resetOffsetByTime`: sets the offsets of a group to a time. Shows the new offset of each queue, and asks first on a terminal.

use anyhow::{anyhow, bail};
use raftmq_client::admin::changes;
use raftmq_client::admin::resets::{Outcome, Watch};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{MessageQueue, OffsetWrapper, ResetOffsetBody};
use raftmq_remoting::header::ResetOffsetRequestHeader;
use raftmq_remoting::offset_jump;
use serde::Serialize;

use crate::sets::{BrokerSet, none_failed, told};
use crate::{brokers, output, table, times};

/// The timestamp that stands for the end of each queue.
pub const TO_THE_END: i64 = -1;

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 'g', long = "group", value_name = "GROUP")]
    pub group: String,
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    pub topic: String,
    /// now, milliseconds since 1970, yyyy-MM-dd#HH:mm:ss:SSS, or -1 for the end of each queue
    #[arg(
        short = 's',
        long = "timestamp",
        value_name = "TIME",
        allow_negative_numbers = true,
        value_parser = times::parse
    )]
    pub timestamp: i64,
    /// Only at this broker
    #[arg(short = 'b', long = "broker", value_name = "ADDR")]
    pub addr: Option<String>,
    /// Only this queue of that broker
    #[arg(short = 'q', long = "queue", value_name = "ID", requires = "addr")]
    pub queue: Option<i32>,
    /// Resets to this offset and ignores the time
    #[arg(
        short = 'o',
        long = "offset",
        value_name = "OFFSET",
        requires = "queue"
    )]
    pub offset: Option<i64>,
    /// Only in this cluster
    #[arg(
        short = 'c',
        long = "cluster",
        value_name = "CLUSTER",
        conflicts_with = "addr"
    )]
    pub cluster: Option<String>,
    /// Allows offsets to move forward when the consumers reset them (useServerSideResetOffset=false)
    #[arg(short = 'f', long = "force", value_name = "true|false", default_value_t = true, action = clap::ArgAction::Set)]
    pub force: bool,
    /// Does not ask for confirmation
    #[arg(short = 'y', long = "yes")]
    pub yes: bool,
}

/// # Errors
/// There is no such topic or group, the answer was no, or a set refuses. The other sets have done it then. Or the
/// reset was undone.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let mut sets = match &args.addr {
        Some(place) => vec![brokers::at(admin, place).await?],
        None => brokers::of_topic_to_change(admin, &args.topic, args.cluster.as_deref()).await?,
    };
    let mut failures = Vec::new();
    if !args.yes {
        let (mut preview, mut is_broadcast) = (Vec::new(), false);
        // A set is reset only if its part was in the preview.
        for set in std::mem::take(&mut sets) {
            match look(admin, &set, args).await {
                Ok((broadcasts, mut changes)) => {
                    is_broadcast |= broadcasts;
                    preview.append(&mut changes);
                    sets.push(set);
                }
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        if sets.is_empty() {
            return none_failed(&failures);
        }
        for failure in &failures {
            eprintln!("mqadmin: left out: {failure}");
        }
        // The offsets of such a group say nothing about its members.
        if !output::is_json() && !is_broadcast {
            output::print(&render_preview(&preview))?;
        }
        let question = match is_broadcast {
            true => format!("Reset every member of {} in {}?", args.group, args.topic),
            false => question(args, &preview),
        };
        output::confirm(&question, !output::can_ask())?;
    }
    let header = ResetOffsetRequestHeader {
        group: args.group.clone(),
        topic: args.topic.clone(),
        queue_id: args.queue,
        offset: args.offset,
        timestamp: args.timestamp,
        is_force: args.force,
    };
    let watch = Watch::start(admin, &sets, &args.group, &args.topic).await;
    let responses = changes::reset_offsets(admin, &sets, &header).await;
    let mut offsets = Vec::new();
    for response in &responses.accepted {
        let body: ResetOffsetBody = response.body()?;
        offsets.extend(body.offset_table.iter().map(Offset::of));
    }
    output::show(&offsets, |offsets| render(offsets))?;
    let read_back = watch.read_back(&responses).await;
    for finding in &read_back.findings {
        match finding.outcome {
            Outcome::Undone => failures.push(finding.to_string()),
            _ => eprintln!("mqadmin: {finding}"),
        }
    }
    for (set, error) in &read_back.unread {
        eprintln!(
            "mqadmin: {set}: the offsets were not read back: {}",
            told(error)
        );
    }
    failures.extend(
        brokers::complete(&responses.failed)
            .err()
            .map(|error| error.to_string()),
    );
    none_failed(&failures)
}

/// A queue before its offset is changed.
struct OffsetChange {
    queue: MessageQueue,
    now: OffsetWrapper,
    then: i64,
}

/// Whether the group broadcasts at one set, and what would change there.
async fn look(
    admin: &Admin,
    set: &BrokerSet,
    args: &Args,
) -> anyhow::Result<(bool, Vec<OffsetChange>)> {
    let (group, topic) = (&args.group, &args.topic);
    let ask = async |addr: &str| {
        let known = admin.groups_at(addr).await?.remove(group);
        let stats = admin.consume_offsets_at(addr, group, topic).await?;
        Ok::<_, ClientError>((known, stats))
    };
    let answers = brokers::ask_each(std::slice::from_ref(set), ask).await;
    answers.complete()?;
    let mut changes = Vec::new();
    for (known, stats) in answers.found.into_iter().map(|answer| answer.found) {
        let Some(config) = known else {
            bail!("there is no consumer group {group} at {}", set.name);
        };
        if super::update::broadcasts(&config) {
            return Ok((true, Vec::new()));
        }
        let wanted = |queue: &MessageQueue| args.queue.is_none_or(|id| id == queue.queue_id);
        for (queue, now) in stats.offset_table.0.into_iter().filter(|(q, _)| wanted(q)) {
            let then = match args.offset {
                Some(offset) => offset,
                None if args.timestamp < 0 => now.broker_offset,
                None => admin.search_offset(&queue, args.timestamp).await?,
            };
            changes.push(OffsetChange { queue, now, then });
        }
    }
    match changes.is_empty() {
        true => Err(anyhow!("{} has no such queue of {topic}", set.name)),
        false => Ok((false, changes)),
    }
}

fn question(args: &Args, preview: &[OffsetChange]) -> String {
    let (mut again, mut skipped, mut bound) = (0_i64, 0_i64, "");
    for OffsetChange { now, then, .. } in preview {
        let (back, ahead) = (*then..now.consumer_offset, now.consumer_offset..*then);
        let [back, ahead] = [back, ahead].map(|offsets| {
            let count = offset_jump::count_at_least(offsets.clone());
            // The broker does not say where a jump began.
            if count < offsets.end.saturating_sub(offsets.start) {
                bound = "at least ";
            }
            count
        });
        (again, skipped) = (again.saturating_add(back), skipped.saturating_add(ahead));
    }
    let retries = match args.timestamp < 0 && args.queue.is_none() {
        true => " Unacknowledged messages of gRPC and POP consumers are skipped, too.",
        false => "",
    };
    format!(
        "Reset {} in {}? {bound}{again} messages will be redelivered, {bound}{skipped} skipped.{retries}",
        args.group, args.topic,
    )
}

fn render_preview(preview: &[OffsetChange]) -> String {
    let rows: Vec<_> = preview
        .iter()
        .map(|change| {
            [
                change.queue.broker_name.clone(),
                change.queue.queue_id.to_string(),
                change.now.broker_offset.to_string(),
                change.now.consumer_offset.to_string(),
                change.then.to_string(),
            ]
        })
        .collect();
    let headings = [
        "#brokerName",
        "#queueId",
        "#brokerOffset",
        "#consumerOffset",
        "#resetOffset",
    ];
    table::render(headings, &rows)
}

/// The new offset of a queue.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Offset {
    broker_name: String,
    queue_id: i32,
    offset: i64,
}

impl Offset {
    fn of((queue, offset): (&MessageQueue, &i64)) -> Self {
        Self {
            broker_name: queue.broker_name.clone(),
            queue_id: queue.queue_id,
            offset: *offset,
        }
    }
}

fn render(offsets: &[Offset]) -> String {
    let row = |one: &Offset| {
        let numbers = [one.queue_id.to_string(), one.offset.to_string()];
        let [queue, offset] = numbers;
        [one.broker_name.clone(), queue, offset]
    };
    let rows: Vec<_> = offsets.iter().map(row).collect();
    table::render(["#brokerName", "#queueId", "#offset"], &rows)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn the_question_counts_both_ways() {
        let change = |queue_id, consumer_offset, then| OffsetChange {
            queue: MessageQueue::new("orders", "broker-a", queue_id),
            now: OffsetWrapper {
                broker_offset: 20,
                consumer_offset,
                ..Default::default()
            },
            then,
        };
        let preview = [change(0, 14, 4), change(1, 3, 4), change(2, 4, 4)];
        let cli = Cli::parse_from(["", "-g", "billing", "-t", "orders", "-s", "-1"]);
        assert_eq!(
            question(&cli.args, &preview),
            "Reset billing in orders? 10 messages will be redelivered, 1 skipped. \
             Unacknowledged messages of gRPC and POP consumers are skipped, too."
        );
        assert_eq!(
            render_preview(&preview[..1]),
            "\
#brokerName  #queueId  #brokerOffset  #consumerOffset  #resetOffset
broker-a            0             20               14             4
"
        );
    }
}
