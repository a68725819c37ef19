//! Consumers that give every message back until it is a dead letter.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::MessageSource;
use super::client::ClientThread;
use super::requests::{Delivery, PollKind, WriteOutcome};

/// How often a message is given back and comes again.
pub const MOST_TIMES: u32 = 2;
/// Pause when there is nothing to read.
const NOTHING: Duration = Duration::from_millis(20);
/// Consumers continue after the end of the senders until no message has come for this time. A message comes again after
/// one second.
const QUIET: Duration = Duration::from_secs(5);
/// Longest time that consumers continue.
const LIMIT: Duration = Duration::from_secs(60);

/// Number of the queue of messages that come again.
pub fn again_queue(queues: u32) -> u32 {
    queues
}

/// Number of the dead-letter queue.
pub fn dead_queue(queues: u32) -> u32 {
    queues + 1
}

/// When a message was last given back.
#[derive(Default)]
pub struct RetryActivity {
    busy: Mutex<Option<Instant>>,
}

/// The first thread consumes messages that come again, some others consume the queues, the rest sends.
pub async fn run(thread: ClientThread, positions: std::sync::Arc<RetryActivity>) {
    let settings = &thread.shared.settings;
    let consumers = settings.queues.min(settings.concurrency / 2).max(1);
    match thread.number {
        0 => {
            let queue = again_queue(settings.queues);
            consume(thread, vec![queue], &positions).await;
        }
        n if n <= consumers => {
            let queues = (n - 1..settings.queues).step_by(consumers as usize);
            let queues = queues.collect();
            consume(thread, queues, &positions).await;
        }
        _ => send(thread).await,
    }
}

async fn send(mut thread: ClientThread) {
    let mut outgoing = MessageSource::of(&thread);
    while let Some((queue, message)) = outgoing.next(&mut thread).await {
        thread.send(queue, message, Delivery::Now).await;
    }
}

async fn consume(mut thread: ClientThread, queues: Vec<u32>, positions: &RetryActivity) {
    let mut at: Vec<(u32, i64)> = queues.into_iter().map(|q| (q, 0)).collect();
    let mut stopped: Option<Instant> = None;
    loop {
        if thread.shared.is_stopped() {
            let since = *stopped.get_or_insert_with(Instant::now);
            let busy = positions.busy.lock().unwrap_or(since).max(since);
            if busy.elapsed() > QUIET || since.elapsed() > LIMIT {
                return;
            }
        }
        let mut found = false;
        for (queue, next) in &mut at {
            let via = thread.via();
            let Some(polled) = thread.poll(*queue, via, *next, PollKind::Seek).await else {
                continue;
            };
            for message in &polled.messages {
                found = true;
                *positions.busy.lock() = Some(Instant::now());
                while thread.send_back(message, MOST_TIMES).await != WriteOutcome::Done {
                    if stopped.is_some_and(|s| s.elapsed() > LIMIT) {
                        return;
                    }
                    if thread.shared.is_stopped() {
                        stopped.get_or_insert_with(Instant::now);
                    }
                }
            }
            *next = polled.next;
        }
        if !found {
            tokio::time::sleep(NOTHING).await;
        }
    }
}
