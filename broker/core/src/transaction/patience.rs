//! Decides whether a transaction is checked or given up. A new leader gives up none before its producer had time to find it.
//!
//! A producer sends heartbeats only to the master in its route. So a new leader that knows no producer of a group cannot conclude
//! that there is none. The answer to the former leader's last check may be lost, too, so each leader makes a last check itself.
//!
//! A new leader does not wait for its regular rounds. It makes an early one when its term begins, and another one whenever a producer
//! that it has missed is connected. These repeat the last check without counting it again, so changes of the leader use up no checks.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_store::PendingTransaction;

/// Clients read their routes every 30 s, and send a heartbeat every 30 s. One of the two may fail once.
const FIND_LEADER: Duration = Duration::from_secs(90);
/// Last checks that one round remembers. Further transactions get another check in the next round.
const MAX_LAST_CHECKS: usize = 1 << 20;

/// Missing producers that a leader remembers. The transactions of further ones wait for a regular round.
const MAX_MISSING: usize = 4_096;

/// The producer group of a transaction, and its topic.
pub type Producer = (String, String);

/// The transactions that a round is for.
pub enum Round {
    Regular,
    /// The early round at the begin of a term.
    First,
    /// An early round for the transactions of these producers.
    Of(HashSet<Producer>),
}

/// The action of a round for a transaction that is old enough for a check.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing is counted, because its producer may not have found this leader yet.
    Wait,
    Check,
    GiveUp,
}

/// The state that the rounds of one term share.
pub struct Patience {
    pub term: u64,
    leads_since: Instant,
    last_checks: Mutex<LastChecks>,
    missing: Mutex<HashSet<Producer>>,
}

/// The positions of the transactions that have had their last check.
#[derive(Default)]
struct LastChecks {
    of_previous_round: HashSet<i64>,
    of_this_round: HashSet<i64>,
}

impl Patience {
    pub fn new(term: u64, leads_since: Instant) -> Self {
        Self {
            term,
            leads_since,
            last_checks: Mutex::default(),
            missing: Mutex::default(),
        }
    }

    /// Notes that a transaction could not be checked, because no such producer is connected.
    pub fn note_missing(&self, group: &str, topic: &str) {
        let mut missing = self.missing.lock();
        if missing.len() < MAX_MISSING && self.leads_since.elapsed() < FIND_LEADER {
            missing.insert((group.to_owned(), topic.to_owned()));
        }
    }

    /// Takes the missing producers that are connected now.
    pub fn take_found(&self, is_connected: impl Fn(&Producer) -> bool) -> HashSet<Producer> {
        self.missing.lock().extract_if(is_connected).collect()
    }

    pub fn begin_round(&self) {
        let mut last = self.last_checks.lock();
        last.of_previous_round = std::mem::take(&mut last.of_this_round);
    }

    /// Notes checks that are counted in the log.
    pub fn note_checks(&self, checked: &[PendingTransaction], max_checks: u32) {
        let last = &mut self.last_checks.lock().of_this_round;
        let ended = checked.iter().filter(|one| one.checks >= max_checks);
        let room = MAX_LAST_CHECKS - last.len();
        last.extend(ended.take(room).map(|one| one.position));
    }

    pub fn step(
        &self,
        pending: &PendingTransaction,
        max_checks: u32,
        has_producer: bool,
        now: Instant,
    ) -> Step {
        let last = &self.last_checks.lock().of_previous_round;
        if pending.checks >= max_checks && last.contains(&pending.position) {
            Step::GiveUp
        } else if has_producer || now >= self.leads_since + FIND_LEADER {
            Step::Check
        } else {
            Step::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_without_any_producer_is_given_up_in_the_end() {
        let start = Instant::now();
        let patience = Patience::new(1, start);
        let mut pending = PendingTransaction {
            position: 7,
            since_ms: 0,
            checks: 0,
        };
        let steps = [30, 89, 90, 91, 92].map(|seconds| {
            patience.begin_round();
            let step = patience.step(&pending, 2, false, start + Duration::from_secs(seconds));
            if step == Step::Check {
                pending.checks += 1;
                patience.note_checks(std::slice::from_ref(&pending), 2);
            }
            step
        });
        use Step::{Check, GiveUp, Wait};
        assert_eq!(steps, [Wait, Wait, Check, Check, GiveUp]);
    }
}
