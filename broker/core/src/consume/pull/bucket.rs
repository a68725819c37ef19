//! Pulls of messages that are in the tiered store only.
//!
//! A pull whose block is not cached is held while the block is fetched, and takes no thread meanwhile. If the fetch fails or
//! is slow, the response is PULL_RETRY_IMMEDIATELY with the offset of the request. Clients repeat such a pull at once, and
//! may commit its next offset, so the pull is always held first and that offset never moves.
//!
//! Offsets without a message are passed over without PULL_OFFSET_MOVED, also those of a hole. After that code a push
//! consumer drops the messages that it has buffered, and those before a hole have not expired.

use std::sync::Arc;
use std::time::Duration;

use raftmq_tiered::read::{ColdMessage, DEADLINE};

use super::Pulls;
use super::read::ReadOutcome;
use super::request::{CheckedPull, PullResult};
use crate::consume::waiting::ConsumerRequest;
use crate::set::read::expiring;
use crate::set::read::scan::Scan;
use crate::task::boxed;

/// A pull is held for a fetch for this long even if it may not wait for new messages. Clients allow a request 3 s or more.
const SHORTEST_HOLD: Duration = Duration::from_secs(2);

impl Pulls {
    pub(super) fn read_bucket(
        self: &Arc<Self>,
        mut pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        may_wait: bool,
    ) {
        let Ok(cold) = self.set.cold() else {
            return self.finish(pull, requester, ReadOutcome::AtMember, may_wait);
        };
        let (topic, queue_id, offset) = (&pull.topic, pull.queue_id, pull.offset);
        let outcome = match cold.try_read_queue(topic, queue_id, offset) {
            Ok(Some(messages)) => self.select(&pull, offset, messages),
            Ok(None) => match expiring::after_bucket(&self.set, topic, queue_id, offset) {
                Some(next) => self.retry_at(&pull, next),
                None => ReadOutcome::AtMember,
            },
            Err(_) if pull.has_waited_for_bucket => self.retry_at(&pull, offset),
            Err(fetch) => {
                let Some((requester, seat)) = self.seat(&mut pull, requester) else {
                    return;
                };
                pull.has_waited_for_bucket = true;
                let hold = pull.suspend.unwrap_or_default();
                let pulls = self.clone();
                self.set.runtime.spawn(boxed(async move {
                    let _ = tokio::time::timeout(hold.clamp(SHORTEST_HOLD, DEADLINE), fetch).await;
                    drop(seat);
                    // From the beginning, because the group may have been reset, or the messages may have expired.
                    if !requester.is_gone() {
                        pulls.read(pull, requester, may_wait);
                    }
                }));
                return;
            }
        };
        self.finish(pull, requester, outcome, may_wait);
    }

    /// Takes the messages for one response. They are in memory, so the limits for reads from memory apply. Without any,
    /// the consumer continues at `next`.
    pub(super) fn select(
        &self,
        pull: &CheckedPull,
        next: i64,
        messages: impl Iterator<Item = ColdMessage>,
    ) -> ReadOutcome {
        let config = self.set.config();
        let count = config.max_count_memory.min(pull.count.max(1) as usize);
        let mut scan = Scan::new(&pull.filter, next, count, config.max_bytes_memory);
        scan.read_fetched(messages);
        let next = scan.next;
        match scan.records.is_empty() {
            true => self.retry_at(pull, next),
            false => ReadOutcome::found(scan, self.position(pull, next)),
        }
    }
}
