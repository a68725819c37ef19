//! When the leader sends its next request to a follower.
//!
//! A request costs both sides much, and an entry in it costs little. So a request leaves at once only if a client waits for its response.
//! Any other request keeps a distance from the previous one:
//!
//! - [`ASYNC_DELAY`] with only asynchronous sends.
//! - [`DELAY`] with a commit alone. Usually the next entry comes first, and carries the commit.
//! - [`DELAY`] to a *spare* follower: its last entries were committed before it responded. When another follower becomes slow or dies,
//!   the spare one responds before the commit, and is not spare any more.
//!
//! A delay cannot lose a committed message: openraft counts only the responses that have come.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_store::commitlog::{CommitLog, FlushPolicy};
use tokio::sync::watch;

use crate::environment::clock;
use crate::environment::coarse_timer::CoarseTimer;
use crate::log::applied::AppliedView;
use crate::log::log_storage::Appended;
use crate::log::proposer::Proposer;
use crate::log::role::Role;
use crate::options::AckLevel;

/// A follower learns of a commit later by up to this time. When a follower fails, one commit waits for so long.
pub const DELAY: Duration = Duration::from_millis(8);
/// Consumers see an asynchronous send later by this time, and it has a single copy for so much longer.
const ASYNC_DELAY: Duration = Duration::from_millis(1);
/// After a request with so many bytes of entries the next one does not wait. A follower that catches up gets such requests.
const FULL: usize = 256 << 10;
/// A follower's openraft works on 64 requests at once. With more than half as many in flight, requests are spaced so that this number
/// covers the follower's response time. Otherwise a slow fsync would let thousands of small requests queue.
const MAX_UNSPACED: u32 = 32;

/// The state of the leader that sets the pace of all its followers.
#[derive(Clone)]
pub struct Pacing {
    pub appended: watch::Receiver<Appended>,
    pub applied: Arc<AppliedView>,
    /// Has the acknowledgement level.
    pub proposer: Arc<Proposer>,
    /// Has the flush mode.
    pub log: CommitLog,
    pub role: watch::Receiver<Arc<Role>>,
}

impl Pacing {
    /// Whether a follower that confirms the entries up to `index` now is spare.
    ///
    /// With `ackQuorum=all` senders wait for every follower. With `SYNC_FLUSH` every disk has slow moments, and the
    /// quickest follower changes from entry to entry. A single voter commits entries before they have a second copy.
    pub fn is_spare(&self, index: u64) -> bool {
        self.log.progress().flush_policy() == FlushPolicy::Async
            && self.proposer.ack_level() != AckLevel::All
            && self.applied.applied().is_some_and(|at| at.index >= index)
            && self.role.borrow().voters.len() > 1
    }
}

#[derive(Clone, Copy)]
struct SentRequest {
    /// Index of the last entry that the stream has sent.
    last: u64,
    is_full: bool,
    /// The least time until the next request.
    spacing: Duration,
    at: Instant,
}

/// The pace of one stream of requests.
pub struct Pace {
    appended: watch::Receiver<Appended>,
    is_spare: watch::Receiver<bool>,
    /// The last request. `None`: it had no entries.
    sent: Option<SentRequest>,
    timer: CoarseTimer,
}

impl Pace {
    pub fn new(appended: watch::Receiver<Appended>, is_spare: watch::Receiver<bool>) -> Self {
        Self {
            appended,
            is_spare,
            sent: None,
            timer: CoarseTimer::default(),
        }
    }

    /// Notes a request: the index of its last entry, and the bytes of all. `in_flight` requests have no response, and the first of them
    /// was sent at `oldest`.
    pub fn sent(&mut self, last: Option<u64>, bytes: usize, in_flight: usize, oldest: Instant) {
        let (is_full, at) = (bytes >= FULL, clock::now());
        let spacing = match in_flight > MAX_UNSPACED as usize {
            true => DELAY.min(at.saturating_duration_since(oldest) / MAX_UNSPACED),
            false => Duration::ZERO,
        };
        self.sent = last.map(|last| SentRequest {
            last,
            is_full,
            spacing,
            at,
        });
    }

    /// Returns when the next request may be made. Until then openraft must not be asked for one.
    pub async fn ready(&mut self) {
        let Some(sent) = self.sent else {
            return;
        };
        loop {
            let appended = *self.appended.borrow_and_update();
            let is_spare = *self.is_spare.borrow_and_update() && !sent.is_full;
            let due = if is_spare || appended.last <= sent.last {
                sent.at + DELAY
            } else if sent.is_full {
                return;
            } else if appended.awaited > sent.last {
                sent.at + sent.spacing
            } else {
                sent.at + sent.spacing.max(ASYNC_DELAY)
            };
            if clock::now() >= due {
                return;
            }
            tokio::select! {
                biased;
                Ok(()) = self.appended.changed(), if !is_spare => {}
                Ok(()) = self.is_spare.changed(), if is_spare => {}
                () = self.timer.until(Some(due)) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn sync(last: u64) -> Appended {
        let awaited = last;
        Appended { last, awaited }
    }

    /// How long the next request waits after one with entry 1 and so many bytes. `meanwhile` runs after a millisecond.
    async fn wait(
        (is_spare, appended, bytes): (bool, Appended, usize),
        meanwhile: fn(&watch::Sender<bool>, &watch::Sender<Appended>),
    ) -> u128 {
        let (is_spare, appended) = (watch::Sender::new(is_spare), watch::Sender::new(appended));
        let mut pace = Pace::new(appended.subscribe(), is_spare.subscribe());
        pace.sent(Some(1), bytes, 1, clock::now());
        let began = Instant::now();
        let other = async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            meanwhile(&is_spare, &appended);
            std::future::pending().await
        };
        tokio::select! {
            () = pace.ready() => began.elapsed().as_millis(),
            never = other => never,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_follower_that_the_majority_needs_gets_entries_at_once() {
        let delay = DELAY.as_millis();
        assert_eq!(wait((false, sync(2), 100), |_, _| {}).await, 0);
        assert_eq!(wait((true, sync(2), 100), |_, _| {}).await, delay);
        let needed = wait((true, sync(2), 100), |spare, _| {
            _ = spare.send_replace(false)
        });
        assert_eq!(needed.await, 1);
        let late_answer = wait((false, sync(1), 100), |spare, appended| {
            spare.send_replace(true);
            appended.send_replace(sync(2));
        });
        assert_eq!(late_answer.await, delay);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_catches_up_does_not_wait() {
        assert_eq!(wait((true, sync(900), FULL), |_, _| {}).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_waits_for_the_next_entry() {
        assert_eq!(
            wait((false, sync(1), 100), |_, _| {}).await,
            DELAY.as_millis()
        );
        let next = wait((false, sync(1), 100), |_, appended| {
            _ = appended.send_replace(sync(2))
        });
        assert_eq!(next.await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_to_a_slow_follower_are_spaced() {
        let mut pace = Pace::new(watch::channel(sync(2)).1, watch::channel(false).1);
        for (in_flight, expected_ms) in [(32, 0), (33, 3)] {
            let oldest = clock::now();
            tokio::time::sleep(Duration::from_millis(96)).await;
            pace.sent(Some(1), 100, in_flight, oldest);
            let began = Instant::now();
            pace.ready().await;
            assert_eq!(began.elapsed().as_millis(), expected_ms);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn asynchronous_sends_share_a_request() {
        let appended = Appended { last: 2, ..sync(1) };
        let waited = wait((false, appended, 100), |_, _| {}).await;
        assert_eq!(waited, ASYNC_DELAY.as_millis());
    }
}
