//! Senders that retry as Java's synchronous producer does: with the same id, at another set. The topic has
//! `duplicate.window`, so each message must be stored once. All attempts for a message are one operation in the history.

use std::collections::BTreeMap;

use raftmq_remoting::body::DUPLICATE_WINDOW;
use raftmq_remoting::header::{SendMessageResponseHeader, extra};
use raftmq_testbed::TestbedError;

use super::client::{ClientThread, RequestFailure};
use super::log::Reader;
use super::requests::unreadable;
use super::{MessageSource, value};
use crate::settings::Settings;
use crate::value::Value;

/// The topic's window, s. It is far longer than all attempts for a message.
const WINDOW_S: u32 = 120;
/// Attempts for a message, as in Java.
const ATTEMPTS: u32 = 3;
/// The number of different messages that share one id, as when an application fills one `Message` object again.
const SHARE_AN_ID: u64 = 2;
/// One in so many acknowledgements is ignored, as if it was lost. So there are repeats between the faults, too.
const IGNORE_ONE_IN: usize = 8;

/// The attributes of the topic.
///
/// # Errors
/// The brokers could choose a queue that the history has no number for.
pub fn attributes(settings: &Settings) -> Result<BTreeMap<String, String>, TestbedError> {
    if !(settings.queues as usize).is_multiple_of(settings.sets.max(1)) {
        let why = "duplicates needs equally many queues in each set: --queues must be a multiple of --sets";
        return Err(TestbedError::Failed(why.to_owned()));
    }
    Ok([(DUPLICATE_WINDOW.to_owned(), WINDOW_S.to_string())].into())
}

/// Three of four threads send, the others read.
pub async fn run(mut thread: ClientThread) {
    if thread.number % 4 == 3 {
        return Reader::default().run(&mut thread, 0).await;
    }
    let mut outgoing = MessageSource::of(&thread);
    while let Some((queue, message)) = outgoing.next(&mut thread).await {
        send(&mut thread, queue, message).await;
    }
}

async fn send(thread: &mut ClientThread, mut q: u32, message: u64) {
    thread.may_write().await;
    let mut via = thread.via_of(thread.queue(q).set);
    let asked = Value {
        v: Some(message),
        ..Value::queue(q, via)
    };
    thread.begin("send", &asked);
    let mut may_be_stored = false;
    for left in (0..ATTEMPTS).rev() {
        match attempt(thread, q, via, message).await {
            Ok(_) if left > 0 && thread.random.below(IGNORE_ONE_IN) == 0 => may_be_stored = true,
            Ok(place) => {
                thread.shared.expect_delivery(message);
                return thread.ok("send", &place);
            }
            Err(mut failure) => {
                may_be_stored |= failure.maybe;
                if left == 0 {
                    failure.maybe = may_be_stored;
                    return thread.failed("send", &failure, false).await;
                }
            }
        }
        // Queues are numbered in turn from each set.
        q = (q + 1) % thread.shared.settings.queues.max(1);
        via = thread.via_of(thread.queue(q).set);
    }
}

/// Returns the queue and the offset that the response names.
async fn attempt(
    thread: &ClientThread,
    q: u32,
    via: u8,
    message: u64,
) -> Result<Value, RequestFailure> {
    let id = value::of(thread.number, value::number(message) / SHARE_AN_ID);
    let properties = format!("WAIT\u{1}true\u{2}UNIQ_KEY\u{1}{id:032X}\u{2}");
    let request = thread.send_request(q, message, properties, 0);
    let response = thread.ask(via, request, thread.stored()).await?;
    let header: SendMessageResponseHeader = response.header().map_err(unreadable)?;
    let set = match response.ext.get(extra::HOME_SET) {
        Some(home) => thread.shared.place.sets.iter().position(|set| set == home),
        None => Some(thread.queue(q).set),
    };
    let mut queues = (0..).zip(&thread.shared.queues);
    let found = queues.find(|(_, queue)| Some(queue.set) == set && queue.id == header.queue_id);
    let (q, _) = found.ok_or_else(|| unreadable("the response names an unknown queue"))?;
    Ok(Value {
        q: Some(q),
        offset: Some(header.queue_offset),
        ..Value::default()
    })
}
