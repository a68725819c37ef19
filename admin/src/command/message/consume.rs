//! `consumeMessage`: the oldest messages of a topic or queue. No offset of a group changes.

use anyhow::bail;
use encoding_rs::UTF_8;
use raftmq_client::{Admin, PullConsumer};

use super::read;
use crate::{output, times};

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Only of this broker set
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    set: Option<String>,
    /// Only of this queue of that set
    #[arg(short = 'i', long = "queueId", value_name = "ID", requires = "set")]
    queue: Option<i32>,
    /// From this offset of that queue on
    #[arg(
        short = 'o',
        long = "offset",
        value_name = "OFFSET",
        requires = "queue"
    )]
    offset: Option<i64>,
    /// Stored from this time on: milliseconds since 1970, or yyyy-MM-dd#HH:mm:ss:SSS
    #[arg(short = 's', long = "beginTimestamp", value_name = "TIME", value_parser = times::parse)]
    begin: Option<i64>,
    /// Stored before this time
    #[arg(short = 'e', long = "endTimestamp", value_name = "TIME", value_parser = times::parse)]
    end: Option<i64>,
    /// Maximum number of messages
    #[arg(short = 'c', long = "MessageNumber", value_name = "N", default_value_t = 128, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Reads as this consumer group, with its permissions; its offsets do not change
    #[arg(short = 'g', long = "consumerGroup", value_name = "GROUP")]
    group: Option<String>,
}

/// # Errors
/// There is no such queue, or it cannot be read.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let print = async |reader: &PullConsumer| print(reader, args).await;
    read::topic(admin, &args.topic, args.group.as_deref(), print).await
}

async fn print(reader: &PullConsumer, args: &Args) -> anyhow::Result<()> {
    let mut queues = reader.queues(&args.topic).await?;
    queues.retain(|queue| {
        let set = args.set.as_ref();
        set.is_none_or(|set| *set == queue.broker_name)
            && args.queue.is_none_or(|id| id == queue.queue_id)
    });
    if queues.is_empty() {
        bail!("there is no such queue of {}", args.topic);
    }
    let mut left = args.count;
    for queue in queues {
        let mut span = read::span(reader, &queue, args.begin, args.end).await?;
        span.start = span.start.max(args.offset.unwrap_or_default());
        if left == 0 {
            break;
        }
        if !span.is_empty() && !output::is_json() {
            output::print("Consume ok\n")?;
        }
        let each = |message: &_| {
            read::print(message, true, UTF_8)?;
            left -= 1;
            Ok(left > 0)
        };
        read::each(reader, &queue, "*", span, each).await?;
    }
    match left == args.count {
        true => bail!("there is no such message"),
        false => Ok(()),
    }
}
