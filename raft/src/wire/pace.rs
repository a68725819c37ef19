//! When the leader sends its next request to a follower.
//!
//! A request costs both sides much, and an entry in it costs little. So three kinds of requests wait for [`DELAY`]:
//!
//! - A request with a commit alone. Usually the next entry comes first, and carries the commit.
//! - A request with only asynchronous sends, shortly after another one (`log/log_storage.rs`).
//! - A request to a *spare* follower: its last entries were committed before it answered. The majority does not wait for
//!   this follower, so it gets several entries at once, writes them with one call and answers once. When another
//!   follower becomes slow or dies, the spare one answers before the commit, and is not spare any more.
//!
//! A delay cannot lose a message: openraft counts only the answers that have come.

use std::sync::Arc;
use std::time::Duration;

use raftmq_store::commitlog::{CommitLog, FlushPolicy};
use tokio::sync::watch;

use crate::environment::clock;
use crate::environment::coarse_timer::CoarseTimer;
use crate::log::applied::AppliedView;
use crate::log::proposer::Proposer;
use crate::options::AckLevel;

/// Consumers on a follower see a message later by this time. When a follower fails, one commit waits for so long.
pub const DELAY: Duration = Duration::from_millis(2);
/// After a request with so many bytes of entries the next one does not wait. A follower that catches up gets such requests.
const FULL: usize = 256 << 10;

/// The state of the leader that sets the pace of all its followers.
#[derive(Clone)]
pub struct Pacing {
    /// Index of the last entry that the majority should get at once.
    pub urgent: watch::Receiver<u64>,
    pub applied: Arc<AppliedView>,
    /// Has the acknowledgement level.
    pub proposer: Arc<Proposer>,
    /// Has the flush mode.
    pub log: CommitLog,
}

impl Pacing {
    /// Whether a follower that confirms the entries up to `index` now is spare.
    ///
    /// With `ackQuorum=all` senders wait for every follower. With `SYNC_FLUSH` every disk has slow moments, and the
    /// quickest follower changes from entry to entry.
    pub fn is_spare(&self, index: u64) -> bool {
        self.log.progress().flush_policy() == FlushPolicy::Async
            && self.proposer.ack_level() != AckLevel::All
            && self.applied.applied().is_some_and(|at| at.index >= index)
    }
}

/// The pace of one stream of requests.
pub struct Pace {
    urgent: watch::Receiver<u64>,
    is_spare: watch::Receiver<bool>,
    /// Index of the last entry of the last request, and the bytes of its entries. `None`: it had none.
    sent: Option<(u64, usize)>,
    timer: CoarseTimer,
}

impl Pace {
    /// See [`Pacing::urgent`].
    pub fn new(urgent: watch::Receiver<u64>, is_spare: watch::Receiver<bool>) -> Self {
        Self {
            urgent,
            is_spare,
            sent: None,
            timer: CoarseTimer::default(),
        }
    }

    /// Notes a request: the index of its last entry, and the bytes of all.
    pub fn sent(&mut self, last: Option<u64>, bytes: usize) {
        self.sent = last.map(|last| (last, bytes));
    }

    /// Returns when the next request may be made. Until then openraft must not be asked for one.
    pub async fn ready(&mut self) {
        let Some((newest, bytes)) = self.sent else {
            return;
        };
        let is_needed = async {
            loop {
                let _ = self.is_spare.wait_for(|is| !is || bytes >= FULL).await;
                let _ = self.urgent.wait_for(|last| *last > newest).await;
                // The answer to the last request may have come meanwhile.
                let is_spare = *self.is_spare.borrow() && self.is_spare.has_changed().is_ok();
                if !is_spare || bytes >= FULL {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = is_needed => {}
            () = self.timer.until(Some(clock::now() + DELAY)) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// How long the next request waits after one with entry 1 and so many bytes. `meanwhile` runs after a millisecond.
    async fn wait(
        (is_spare, urgent, bytes): (bool, u64, usize),
        meanwhile: fn(&watch::Sender<bool>, &watch::Sender<u64>),
    ) -> u128 {
        let (is_spare, urgent) = (watch::Sender::new(is_spare), watch::Sender::new(urgent));
        let mut pace = Pace::new(urgent.subscribe(), is_spare.subscribe());
        pace.sent(Some(1), bytes);
        let began = Instant::now();
        let other = async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            meanwhile(&is_spare, &urgent);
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
        assert_eq!(wait((false, 2, 100), |_, _| {}).await, 0);
        assert_eq!(wait((true, 2, 100), |_, _| {}).await, delay);
        let needed = wait((true, 2, 100), |spare, _| _ = spare.send_replace(false));
        assert_eq!(needed.await, 1);
        let late_answer = wait((false, 1, 100), |spare, urgent| {
            spare.send_replace(true);
            urgent.send_replace(2);
        });
        assert_eq!(late_answer.await, delay);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_catches_up_does_not_wait() {
        assert_eq!(wait((true, 900, FULL), |_, _| {}).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_waits_for_the_next_entry() {
        assert_eq!(wait((false, 1, 100), |_, _| {}).await, DELAY.as_millis());
        let next = wait((false, 1, 100), |_, urgent| _ = urgent.send_replace(2));
        assert_eq!(next.await, 1);
    }
}
