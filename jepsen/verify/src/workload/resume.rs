//! A group of consumers that read, commit and crash. After a crash a consumer continues at the committed offset.
//! Commits of even queues are answered; half of those of odd queues are sent one-way, as real consumers do.

use std::time::Duration;

use super::MessageSource;
use super::client::ClientThread;
use super::requests::{Delivery, PollKind};

/// Most polls between two crashes.
const LIFE: usize = 20;
/// Pause when there is nothing to read.
const NOTHING: Duration = Duration::from_millis(20);

/// One consumer for each queue; the other threads send.
pub async fn run(mut thread: ClientThread) {
    let queues = thread.shared.settings.queues;
    if thread.number < queues.min(thread.shared.settings.concurrency / 2).max(1) {
        return consume(thread).await;
    }
    let mut outgoing = MessageSource::of(&thread);
    while let Some((queue, message)) = outgoing.next(&mut thread).await {
        thread.send(queue, message, Delivery::Now).await;
    }
}

async fn consume(mut thread: ClientThread) {
    let queue = thread.number;
    while !thread.shared.is_stopped() {
        let Some(committed) = thread.query(queue).await else {
            continue;
        };
        let mut at = committed.unwrap_or(0);
        let mut shape = PollKind::Seek;
        for _ in 0..=thread.random.below(LIFE) {
            let via = thread.via();
            let process = thread.process;
            let Some(polled) = thread.poll(queue, via, at, shape).await else {
                continue;
            };
            at = polled.next;
            shape = if process == thread.process {
                PollKind::Continue
            } else {
                PollKind::Seek
            };
            if polled.messages.is_empty() {
                tokio::time::sleep(NOTHING).await;
                continue;
            }
            let oneway = queue % 2 == 1 && thread.random.below(2) == 0;
            let before = thread.process;
            thread.commit(queue, at, oneway).await;
            if before != thread.process {
                shape = PollKind::Seek;
            }
            if thread.shared.is_stopped() {
                break;
            }
        }
    }
}
