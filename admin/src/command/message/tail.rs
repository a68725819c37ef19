//! `tail`: the new messages of a topic, as they are stored.
//!
//! A task follows each queue. Its broker answers when there is a message. A queue whose broker is gone is asked again until the set has a
//! new leader, and no message is left out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raftmq_client::{
    Admin, ClientConfig, ClientError, Filter, MessageQueue, PullConsumer, PullStatus,
    ReceivedMessage,
};
use raftmq_remoting::response_code;
use tokio::sync::mpsc;

use super::charset::{self, Charset};
use super::detail::Detail;
use super::read;
use crate::{brokers, output, sets, times};

/// Messages of one pull.
const BATCH: i32 = 32;
/// Messages that wait to be printed. Queues are read no further then.
const MOST_WAITING: usize = 256;
/// How long a broker waits for a message before it answers without one.
const HOLD: Duration = Duration::from_secs(10);
/// Pause before a queue is asked again whose broker does not answer.
const AGAIN: Duration = Duration::from_millis(500);
/// How often routes are read: a set may have a new leader, and a topic new queues.
const ROUTES: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Only with these tags: TagA || TagB
    #[arg(
        short = 's',
        long = "subExpression",
        value_name = "TAGS",
        default_value = "*"
    )]
    tags: String,
    /// Only messages that match this SQL92 filter; needs enablePropertyFilter=true
    #[arg(long = "sql", value_name = "EXPRESSION", conflicts_with = "tags")]
    sql: Option<String>,
    /// Also prints messages stored since this time: milliseconds since 1970, or yyyy-MM-dd#HH:mm:ss:SSS
    #[arg(short = 'b', long = "beginTimestamp", value_name = "TIME", value_parser = times::parse)]
    begin: Option<i64>,
    /// Exits after this many messages
    #[arg(short = 'm', long = "maxNum", value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    most: Option<u64>,
    /// Character set of the bodies
    #[arg(short = 'c', long = "charsetName", value_name = "NAME", default_value = "UTF-8", value_parser = charset::parse)]
    charset: Charset,
}

/// A message, or why there is none. Only what no later attempt can change ends the command.
type Said = Result<ReceivedMessage, ClientError>;

/// # Errors
/// There is no such topic, or a broker refuses the filter.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    brokers::route(admin, &args.topic).await?;
    let config = ClientConfig {
        poll_name_server_interval: ROUTES,
        ..admin.config()
    };
    let reader = Arc::new(read::reader_with(config)?);
    let done = follow_all(&reader, args).await;
    reader.shutdown().await;
    done
}

async fn follow_all(reader: &Arc<PullConsumer>, args: &Args) -> anyhow::Result<()> {
    let filter = match &args.sql {
        Some(sql) => Filter::Sql(sql.clone()),
        None => Filter::Tags(args.tags.clone()),
    };
    let (said, mut messages) = mpsc::channel(MOST_WAITING);
    let mut known = BTreeSet::new();
    let mut left = args.most;
    let mut look = tokio::time::interval(ROUTES);
    loop {
        let next = tokio::select! {
            _ = look.tick() => None,
            said = messages.recv() => said,
        };
        match next {
            Some(message) => {
                print(&message?, args.charset)?;
                left = left.map(|left| left - 1);
                if left == Some(0) {
                    return Ok(());
                }
            }
            None => {
                let is_first = known.is_empty();
                for queue in reader.queues(&args.topic).await? {
                    if known.contains(&queue) {
                        continue;
                    }
                    // A queue that is new has no old messages.
                    let from = match (args.begin, is_first) {
                        (Some(time), _) => reader.search_offset(&queue, time).await,
                        (None, true) => reader.max_offset(&queue).await,
                        (None, false) => reader.min_offset(&queue).await,
                    };
                    let from = match from {
                        Err(e) if is_first => return Err(e.into()),
                        // The next look asks again.
                        Err(_) => continue,
                        Ok(from) => from,
                    };
                    known.insert(queue.clone());
                    let follow = follow(reader.clone(), queue, filter.clone(), from, said.clone());
                    tokio::spawn(follow);
                }
            }
        }
    }
}

/// Reads a queue until nobody wants its messages any more.
async fn follow(
    reader: Arc<PullConsumer>,
    queue: MessageQueue,
    filter: Filter,
    from: i64,
    said: mpsc::Sender<Said>,
) {
    let mut next = from;
    let (mut has_read, mut is_silent) = (false, false);
    while !said.is_closed() {
        let pulled = reader.pull_matching(&queue, &filter, next, BATCH, Some(HOLD));
        match pulled.await {
            Ok(pulled) => {
                (has_read, is_silent) = (true, false);
                for message in pulled.messages {
                    if said.send(Ok(message)).await.is_err() {
                        return;
                    }
                }
                next = match pulled.status {
                    // The oldest messages are deleted, or the topic is a new one of that name.
                    PullStatus::OffsetIllegal => pulled.next_begin_offset,
                    _ => pulled.next_begin_offset.max(next),
                };
            }
            Err(e) if is_final(&e, has_read) => {
                let _ = said.send(Err(e)).await;
                return;
            }
            Err(e) => {
                if !std::mem::replace(&mut is_silent, true) {
                    let (set, id) = (&queue.broker_name, queue.queue_id);
                    eprintln!(
                        "mqadmin: queue {id} of {set} is unavailable, retrying: {}",
                        sets::told(&e)
                    );
                }
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
}

/// Whether the broker will answer the same the next time. A refusal of the first pull is one of the filter or of the user, unless the set has
/// no leader or too much to do.
fn is_final(e: &ClientError, has_read: bool) -> bool {
    match e.code() {
        Some(response_code::SERVICE_NOT_AVAILABLE | response_code::SYSTEM_BUSY) => false,
        Some(response_code::NO_PERMISSION | response_code::TOPIC_NOT_EXIST) => true,
        Some(_) => !has_read,
        None => matches!(e, ClientError::Invalid(_)),
    }
}

fn print(message: &ReceivedMessage, charset: Charset) -> anyhow::Result<()> {
    output::show(&Detail::of(message, charset), |detail| {
        let time = times::to_the_millisecond(message.store_timestamp);
        let (set, queue) = (&message.queue.broker_name, message.queue.queue_id);
        let tag = message.tags().unwrap_or("-");
        let keys = message.keys().collect::<Vec<_>>().join(" ");
        let keys = if keys.is_empty() { "-" } else { &keys };
        let place = format!("{set}/{queue}/{}", message.queue_offset);
        let line = format!("{time}  {place}  {tag}  {keys}  {}", detail.body());
        format!("{}\n", visible(&line))
    })
}

/// One line for each message, also in a pipe: `tail` is often read through `grep`.
fn visible(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    for character in line.chars() {
        match character.is_control() {
            true => text.extend(character.escape_default()),
            false => text.push(character),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_cannot_clear_the_terminal() {
        assert_eq!(visible("a\u{1b}[2Jb\nü"), "a\\u{1b}[2Jb\\nü");
    }
}
