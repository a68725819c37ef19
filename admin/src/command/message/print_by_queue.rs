//! `printMsgByQueue`: the messages of a queue, and how many have each tag.

use std::collections::BTreeMap;

use raftmq_client::{Admin, MessageQueue, PullConsumer, ReceivedMessage};
use serde::Serialize;

use super::read::{self, Wanted};
use crate::output;

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    #[arg(short = 'a', long = "brokerName", value_name = "SET")]
    set: String,
    #[arg(short = 'i', long = "queueId", value_name = "ID")]
    queue: i32,
    #[command(flatten)]
    wanted: Wanted,
    /// Whether to print the messages
    #[arg(short = 'p', long = "print", value_name = "true|false")]
    print: Option<bool>,
    /// Whether to print their bodies
    #[arg(short = 'd', long = "printBody", value_name = "true|false")]
    body: Option<bool>,
    /// Whether to count them by tag
    #[arg(short = 'f', long = "calculate", value_name = "true|false")]
    count: Option<bool>,
}

#[derive(Serialize)]
struct Tag {
    tag: String,
    count: u64,
}

/// # Errors
/// There is no such queue, or it cannot be read to its end.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let print = async |reader: &PullConsumer| print(reader, args).await;
    read::topic(admin, &args.topic, None, print).await
}

async fn print(reader: &PullConsumer, args: &Args) -> anyhow::Result<()> {
    let queue = MessageQueue::new(&args.topic, &args.set, args.queue);
    let wanted = &args.wanted;
    let span = read::span(reader, &queue, wanted.begin, wanted.end).await?;
    let mut tags: BTreeMap<String, u64> = BTreeMap::new();
    let each = |message: &ReceivedMessage| {
        if let Some(tag) = message.tags().filter(|tag| !tag.trim().is_empty()) {
            *tags.entry(tag.to_owned()).or_default() += 1;
        }
        if args.print == Some(true) {
            read::print(message, args.body == Some(true), wanted.charset)?;
        }
        Ok(true)
    };
    read::each(reader, &queue, &wanted.tags, span, each).await?;
    match args.count {
        Some(true) => output::show(&by_count(tags), |tags| render(tags)),
        _ => Ok(()),
    }
}

/// The most frequent tag first.
fn by_count(tags: BTreeMap<String, u64>) -> Vec<Tag> {
    let tags = tags.into_iter().map(|(tag, count)| Tag { tag, count });
    let mut tags: Vec<_> = tags.collect();
    tags.sort_by_key(|tag| std::cmp::Reverse(tag.count));
    tags
}

fn render(tags: &[Tag]) -> String {
    let line = |tag: &Tag| {
        format!(
            "Tag: {:<30} Count: {}\n",
            output::inline(&tag.tag),
            tag.count
        )
    };
    tags.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_frequent_tag_is_first() {
        let tags = [("A", 1), ("B", 7), ("C", 7)].map(|(tag, count)| (tag.to_owned(), count));
        let text = render(&by_count(tags.into()));
        let order: Vec<_> = text.lines().map(|line| &line[5..6]).collect();
        assert_eq!(order, ["B", "C", "A"]);
    }
}
