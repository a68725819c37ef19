//! Steps back of the set's time. They happen when a majority of the clocks, or the only one, was ahead and is corrected.
//!
//! A delay is stored as the time when it ends. After a step back that time would come too late. So the leader notices the
//! step, and delays are made shorter by it. Times that a client has named stay as they are.

use std::sync::Arc;
use std::time::Duration;

use raftmq_raft::Role;
use raftmq_store::commitlog::CLOCK_WAS_AHEAD_MS;
use tokio::sync::watch;

use super::BrokerSet;

/// How often the time is checked.
const LOOK: Duration = Duration::from_secs(1);
/// A delay that began within this time before the step may have begun after it, ms.
const UNSURE_MS: i64 = 2_000;

/// A step back of the set's time.
#[derive(Clone, Copy, Debug)]
pub struct ClockStep {
    /// The term in which this replica leads.
    pub term: u64,
    pub by_ms: i64,
    /// The time after it.
    now_ms: i64,
    /// When the step before this one was, by the time that was wrong.
    steady_since_ms: i64,
}

impl ClockStep {
    /// Whether a delay that began at this time began by the wrong time. One that is older than the step before this one may have
    /// the right time.
    pub fn concerns(&self, began_ms: i64) -> bool {
        let before = self.steady_since_ms..self.now_ms - UNSURE_MS;
        began_ms > self.now_ms || before.contains(&began_ms)
    }
}

/// Waits for the steps, one after the other.
pub struct ClockSteps {
    set: Arc<BrokerSet>,
    role: watch::Receiver<Arc<Role>>,
    term: u64,
    /// When this replica started, by the set's time at the last check.
    started_ms: i64,
    steady_since_ms: i64,
}

impl ClockSteps {
    pub fn new(set: Arc<BrokerSet>) -> Self {
        Self {
            role: set.replica.watch_role(),
            set,
            term: 0,
            started_ms: 0,
            steady_since_ms: 0,
        }
    }

    /// The next step while this replica leads; `None`: the replica has ended.
    pub async fn next(&mut self) -> Option<ClockStep> {
        loop {
            let (serving, term) = {
                let role = self.role.borrow_and_update();
                (role.serving, role.term)
            };
            if !serving {
                self.role.changed().await.ok()?;
                continue;
            }
            if term != self.term {
                self.begin(term);
            }
            if let Some(step) = self.look() {
                return Some(step);
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    fn begin(&mut self, term: u64) {
        let replica = &self.set.replica;
        (self.term, self.steady_since_ms) = (term, replica.now_ms());
        // A message that is newer than now was stored before a step that this leader has not seen.
        let ahead = replica.last_stored_ms().unwrap_or(0) - self.steady_since_ms;
        self.started_ms = replica.started_ms() + ahead.max(0);
    }

    fn look(&mut self) -> Option<ClockStep> {
        let (before, since) = (self.started_ms, self.steady_since_ms);
        let now_ms = self.set.now_ms();
        self.started_ms = self.set.replica.started_ms();
        let by_ms = before - self.started_ms;
        if by_ms.abs() <= CLOCK_WAS_AHEAD_MS {
            return None;
        }
        self.steady_since_ms = now_ms;
        (by_ms > 0).then_some(ClockStep {
            term: self.term,
            by_ms,
            now_ms,
            steady_since_ms: since,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_concerns_delays_that_began_by_the_wrong_time() {
        const MINUTE: i64 = 60_000;
        // From 100 to 40 minutes; there was another step at 10.
        let step = ClockStep {
            term: 1,
            by_ms: 60 * MINUTE,
            now_ms: 40 * MINUTE,
            steady_since_ms: 10 * MINUTE,
        };
        for (began, expected) in [(99, true), (41, true), (39, true), (10, true), (9, false)] {
            assert_eq!(step.concerns(began * MINUTE), expected, "{began}");
        }
        assert!(!step.concerns(step.now_ms), "perhaps right after it");
    }
}
