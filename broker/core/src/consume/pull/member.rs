//! Pulls of messages that only another member has ([`crate::set::read::member_reads`]).
//!
//! The pull is held while they are read. If no member sends them, the consumer has to repeat the pull with the same offset.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use super::Pulls;
use super::read::ReadOutcome;
use super::request::{CheckedPull, PullResult};
use crate::consume::waiting::ConsumerRequest;
use crate::set::read::member_reads::MemberMessages;
use crate::task::boxed;

/// The longest wait for a member. Clients allow a request 3 s or more.
const LONGEST_HOLD: Duration = Duration::from_secs(2);
/// A pull that gets nothing is held for so long if it may wait, because consumers repeat it at once.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl Pulls {
    pub(super) fn read_member(
        self: &Arc<Self>,
        mut pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
    ) {
        let read = (self.set).try_read_from_member(&pull.topic, pull.queue_id, pull.offset);
        let read = match read {
            Ok(messages) => return self.hand_out(pull, requester, Some(messages)),
            Err(read) => read,
        };
        let Some((requester, seat)) = self.seat(&mut pull, requester) else {
            return;
        };
        let retry_at = Instant::now() + pull.suspend.unwrap_or_default().min(RETRY_PAUSE);
        let pulls = self.clone();
        self.set.runtime.spawn(boxed(async move {
            let messages = timeout(LONGEST_HOLD, read).await.ok().flatten();
            if messages.is_none() {
                sleep_until(retry_at).await;
            }
            drop(seat);
            pulls.hand_out(pull, requester, messages);
        }));
    }

    fn hand_out(
        self: &Arc<Self>,
        pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        messages: Option<MemberMessages>,
    ) {
        let mut outcome = match messages {
            Some(messages) => self.select(&pull, messages.first_offset(), messages.iter()),
            None => self.retry_at(&pull, pull.offset),
        };
        // The queue begins earlier in the set than in this replica.
        if let ReadOutcome::Found { position, .. } | ReadOutcome::Nothing { position, .. } =
            &mut outcome
        {
            position.min = position.min.min(pull.offset);
        }
        self.finish(pull, requester, outcome, false);
    }
}
