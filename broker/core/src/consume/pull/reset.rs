//! Sending the consumer of a queue to the offset of a reset ([`crate::consume::resets`]).
//!
//! The response can be lost, and the consumer then repeats its pull and its commits. So the reset stays in the log until a pull
//! asks for the new offset. Some applications keep their own offsets and never do that, so the responses are counted, too.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_store::OffsetCommit;

use super::Pulls;
use super::request::{CheckedPull, PullResult, PullStatus};
use crate::consume::offsets::MAX_RESETS;
use crate::consume::waiting::ConsumerRequest;
use crate::failure::Failure;
use crate::set::topics::deleted_topics;
use crate::task::boxed;

/// How often one leader responds with PULL_OFFSET_MOVED for one reset. The reset ends with the last of these responses.
const MAX_RESPONSES: u32 = 3;

/// Group, topic, queue and new offset.
type ResetKey = (String, String, i32, i64);

/// The pulls that have met each reset at this replica. If a count is lost, the consumer is only sent to the offset once more.
#[derive(Default)]
pub(super) struct ResetPulls(Mutex<HashMap<ResetKey, u32>>);

impl ResetPulls {
    /// Counts a pull, and returns its number, from 1.
    fn count(&self, key: &ResetKey) -> u32 {
        let mut all = self.0.lock();
        // Resets that have ended in another way leave their counts here.
        if all.len() >= 2 * MAX_RESETS {
            all.clear();
        }
        let count = all.entry(key.clone()).or_default();
        *count = count.saturating_add(1);
        *count
    }

    fn forget(&self, key: &ResetKey) {
        self.0.lock().remove(key);
    }
}

impl Pulls {
    /// The response that sends a consumer to the offset of a reset.
    pub(super) fn moved_to(&self, pull: &CheckedPull, offset: i64) -> PullResult {
        let position = self.position(pull, offset);
        pull.without_messages(PullStatus::Moved, "OFFSET_RESET", position)
    }

    /// Serves a pull of a queue that was reset to `offset`.
    pub(super) fn follow_reset(
        self: &Arc<Self>,
        pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        offset: i64,
        may_wait: bool,
    ) {
        if !self.set.leads() {
            return requester.answer(Err(Failure::NotMaster));
        }
        // Another leader may have ended the reset.
        if let Err(failure) = self.set.lease() {
            return requester.answer(Err(failure));
        }
        let (group, topic) = (pull.group.to_string(), pull.topic.to_string());
        let key = (group.clone(), topic.clone(), pull.queue_id, offset);
        let number = self.reset_pulls.count(&key);
        // The first pull is moved even if it has the new offset, so that its consumer drops the messages that it has buffered.
        // One that has started anew since its topic was deleted has none, and Java's would pause for up to 30 s.
        let starts_anew = offset == 0 && deleted_topics::groups(&self.set, &topic).contains(&group);
        let has_arrived = (number > 1 || starts_anew) && pull.offset == offset;
        if !has_arrived && number < MAX_RESPONSES {
            return requester.answer(Ok(self.moved_to(&pull, offset)));
        }
        let reset = OffsetCommit {
            group,
            topic,
            queue_id: pull.queue_id,
            offset,
        };
        let pulls = self.clone();
        // The reset ends before the response, so that the consumer's next commit counts.
        self.offsets.take_reset(reset, move |taken| {
            if let Err(failure) = taken {
                return requester.answer(Err(failure));
            }
            pulls.reset_pulls.forget(&key);
            if !has_arrived {
                return requester.answer(Ok(pulls.moved_to(&pull, offset)));
            }
            // This runs on a Raft thread, which must not read the queue.
            let runtime = pulls.set.runtime.clone();
            runtime.spawn(boxed(async move { pulls.read(pull, requester, may_wait) }));
        });
    }
}
