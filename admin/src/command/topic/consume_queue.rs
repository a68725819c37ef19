//! `queryCq`: entries of a consume queue, which say where in the log its messages are.

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_remoting::body::{ConsumeQueueData, QueryConsumeQueueResponseBody};
use raftmq_remoting::header::QueryConsumeQueueRequestHeader;

use crate::{brokers, output};

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    #[arg(short = 'q', long = "queue", value_name = "ID")]
    queue: i32,
    /// Offset of the first entry
    #[arg(short = 'i', long = "index", value_name = "OFFSET")]
    index: i64,
    #[arg(short = 'c', long = "count", value_name = "N", default_value_t = 10)]
    count: i32,
    /// Address of a broker, or the name of a broker set [default: the first that has the topic]
    #[arg(short = 'b', long = "broker", value_name = "ADDR")]
    addr: Option<String>,
    /// Also shows the subscription of this consumer group
    #[arg(short = 'g', long = "consumer", value_name = "GROUP")]
    group: Option<String>,
}

/// Between the parts of the text.
const RULE: &str = "======================================\n";

/// # Errors
/// There is no such queue, or its broker does not answer.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = match &args.addr {
        Some(place) => vec![brokers::at(admin, place).await?],
        None => brokers::of_topic(admin, &args.topic, None).await?,
    };
    let header = QueryConsumeQueueRequestHeader {
        topic: Some(args.topic.clone()),
        queue_id: args.queue,
        index: args.index,
        count: args.count,
        consumer_group: args.group.clone(),
    };
    let first = sets.get(..1).context("no broker has the topic")?;
    let ask = async |addr: &str| admin.consume_queue_at(addr, &header).await;
    let answers = brokers::ask_each(first, ask).await;
    answers.complete()?;
    for answer in &answers.found {
        let found = &answer.found;
        output::show(found, |found| render(found, args.index))?;
        if found.queue_data.is_empty() {
            let (min, max) = (found.min_queue_index, found.max_queue_index);
            bail!("the queue has the offsets from {min} to below {max}");
        }
    }
    Ok(())
}

fn render(found: &QueryConsumeQueueResponseBody, first: i64) -> String {
    let mut text = String::new();
    if let Some(subscription) = &found.subscription_data {
        let json = output::pretty(subscription);
        text.push_str(&format!("Subscription data: \n{json}\n{RULE}"));
    }
    if let Some(filter) = &found.filter_data {
        let filter = output::inline(filter);
        text.push_str(&format!("Filter data: \n{filter}\n{RULE}"));
    }
    let (min, max) = (found.min_queue_index, found.max_queue_index);
    text.push_str(&format!("Queue data: \nmax: {max}, min: {min}\n{RULE}"));
    for (index, entry) in (first..).zip(&found.queue_data) {
        text.push_str(&format!("idx: {index}\n{}\n{RULE}", described(entry)));
    }
    text
}

/// An entry as RocketMQ's tool prints it.
fn described(entry: &ConsumeQueueData) -> String {
    let text = |text: &Option<String>| text.clone().unwrap_or_else(|| "null".to_owned());
    format!(
        "ConsumeQueueData{{physicOffset={}, physicSize={}, tagsCode={}, extendDataJson='{}', bitMap='{}', eval={}, msg='{}'}}",
        entry.physic_offset,
        entry.physic_size,
        entry.tags_code,
        text(&entry.extend_data_json),
        text(&entry.bit_map),
        entry.eval,
        text(&entry.msg),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_numbered_from_the_first() {
        let entry = |physic_offset| ConsumeQueueData {
            physic_offset,
            physic_size: 200,
            ..Default::default()
        };
        let found = QueryConsumeQueueResponseBody {
            min_queue_index: 3,
            max_queue_index: 9,
            queue_data: vec![entry(0), entry(200)],
            ..Default::default()
        };
        let text = render(&found, 7);
        assert!(
            text.starts_with("Queue data: \nmax: 9, min: 3\n===="),
            "{text}"
        );
        assert!(
            text.contains("\nidx: 8\nConsumeQueueData{physicOffset=200, "),
            "{text}"
        );
    }
}
