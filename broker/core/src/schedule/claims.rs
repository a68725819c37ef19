//! Claims of timers: no timer is delivered, moved or recalled twice in a term.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raftmq_store::TimerKey;

use crate::set::per_term::PerTerm;

/// How long timers with unreadable messages are skipped, so that timers due after them are delivered.
const SKIP: Duration = Duration::from_secs(5);

/// The same for each of them, so that very many are not read again all the time.
const SKIP_EACH: Duration = Duration::from_micros(100);

/// Timers that must not be proposed: those whose proposal in this term has no known outcome, and those that are being recalled.
/// The lock is held from reading timers until the outcome of their proposal.
#[derive(Default)]
pub struct TimerClaims(PerTerm<ClaimedTimers>);

#[derive(Default)]
struct ClaimedTimers {
    unknown: BTreeSet<TimerKey>,
    skipped: Option<SkippedTimers>,
}

/// Due timers with unreadable messages. Timers that are due after them are delivered, however many they are.
struct SkippedTimers {
    /// The last of them. Every due timer before it was read.
    last: TimerKey,
    count: u32,
    at: Instant,
}

impl TimerClaims {
    /// Has to be called first after locking. False: a later term has begun.
    #[must_use]
    pub fn enter(&mut self, term: u64) -> bool {
        self.0.enter(term).is_some()
    }

    pub fn is_unknown(&self, key: &TimerKey) -> bool {
        self.0.latest().unknown.contains(key)
    }

    /// Skips `count` more due timers, up to `last`, for a while.
    pub fn skip(&mut self, last: TimerKey, count: usize) {
        let skipped = &mut self.0.latest_mut().skipped;
        let before = skipped.as_ref().map_or(0, |known| known.count);
        *skipped = Some(SkippedTimers {
            last,
            count: before.saturating_add(count as u32),
            at: Instant::now(),
        });
    }

    /// The last timer that is skipped; `None`: all are read again.
    pub fn skipped(&mut self) -> Option<TimerKey> {
        let is_over =
            |known: &mut SkippedTimers| known.at.elapsed() >= SKIP.max(SKIP_EACH * known.count);
        let skipped = &mut self.0.latest_mut().skipped;
        skipped.take_if(is_over);
        skipped.as_ref().map(|known| known.last)
    }

    /// How many proposals have no known outcome.
    pub fn unknown(&self) -> usize {
        self.0.latest().unknown.len()
    }

    pub fn add_unknown(&mut self, keys: Vec<TimerKey>) {
        self.0.latest_mut().unknown.extend(keys);
    }

    /// Removes timers that were added in this term, after the outcome of their proposal.
    pub fn release(&mut self, term: u64, keys: &[TimerKey]) {
        if let Some(claimed) = self.0.enter(term) {
            for key in keys {
                claimed.unknown.remove(key);
            }
        }
    }

    /// All claimed timers.
    pub fn all(&self) -> Vec<TimerKey> {
        self.0.latest().unknown.iter().copied().collect()
    }

    /// Removes the timers of [`Self::all`] that are not `pending` any more.
    pub fn settle(&mut self, pending: Vec<TimerKey>) {
        self.0.latest_mut().unknown = pending.into_iter().collect();
    }

    /// Removes due timers that are not pending any more. `due` are the first `limit` pending ones after `after`.
    pub fn settle_due(
        &mut self,
        after: Option<TimerKey>,
        due: &[TimerKey],
        now_ms: i64,
        limit: usize,
    ) {
        let unknown = &mut self.0.latest_mut().unknown;
        if unknown.is_empty() {
            return;
        }
        let last = due.last().copied();
        let pending: BTreeSet<&TimerKey> = due.iter().collect();
        unknown.retain(|key| {
            let seen =
                Some(*key) > after && (due.len() < limit || last.is_some_and(|last| *key <= last));
            key.deliver_at_ms > now_ms || !seen || pending.contains(key)
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raftmq_store::AppliedState;
    use raftmq_store::kv::{Batch, Family, Kv, MemoryKv};

    use super::*;

    fn key(at: i64) -> TimerKey {
        TimerKey {
            deliver_at_ms: at,
            physical_offset: at * 10,
        }
    }

    #[test]
    fn an_unknown_outcome_is_kept_until_the_timer_is_seen_gone() {
        let mut claims = TimerClaims::default();
        assert!(claims.enter(3));
        claims.add_unknown(vec![key(1), key(2), key(5), key(9)]);
        // 1 is gone, 2 pends, 5 is beyond what was looked at, 9 is not due.
        claims.settle_due(None, &[key(2), key(3)], 8, 2);
        assert_eq!(
            [1, 2, 5, 9].map(|n| claims.is_unknown(&key(n))),
            [false, true, true, true]
        );
        // With room left in the answer, all that is due was looked at.
        claims.settle_due(None, &[key(2), key(3)], 8, 4);
        assert!(!claims.is_unknown(&key(5)) && claims.is_unknown(&key(9)));
        assert_eq!(claims.all(), [key(2), key(9)]);
        claims.settle(vec![key(9)]);
        assert!(!claims.is_unknown(&key(2)) && claims.is_unknown(&key(9)));
        assert!(claims.enter(3) && claims.is_unknown(&key(9)));
        claims.add_unknown(vec![key(7)]);
        claims.release(3, &[key(7)]);
        assert!(!claims.is_unknown(&key(7)) && claims.is_unknown(&key(9)));
        assert!(claims.enter(4));
        assert!(!claims.is_unknown(&key(9)), "the next term knows");
        claims.add_unknown(vec![key(9)]);
        assert!(!claims.enter(3), "too late");
        claims.release(3, &[key(9)]);
        assert!(claims.is_unknown(&key(9)));
    }

    #[test]
    fn timers_are_delivered_that_are_due_after_many_unreadable_ones() {
        const MANY: i64 = 150_000;
        let (kv, mut batch) = (Arc::new(MemoryKv::default()), Batch::default());
        for n in 1..=MANY + 1 {
            batch.put(Family::Timers, key(n).encode(), Vec::new());
        }
        kv.write(&batch).unwrap();
        let state = AppliedState::load(kv).unwrap();
        let (mut claims, mut batches) = (TimerClaims::default(), 0);
        assert!(claims.enter(1));
        loop {
            let due = match claims.skipped() {
                None => state.timers().due(MANY + 1, 256),
                Some(after) => state.timers().due_after(after, MANY + 1, 256),
            };
            let due = due.unwrap();
            if due.contains(&key(MANY + 1)) {
                break;
            }
            batches += 1;
            assert!(batches < MANY, "the same ones again and again");
            claims.skip(*due.last().unwrap(), due.len());
        }
    }

    #[test]
    fn a_skipped_timer_stays_claimed() {
        let mut claims = TimerClaims::default();
        assert!(claims.enter(1));
        claims.add_unknown(vec![key(1), key(5)]);
        claims.skip(key(3), 2);
        let after = claims.skipped();
        assert_eq!(after, Some(key(3)));
        claims.settle_due(after, &[], 8, 4);
        assert_eq!(claims.all(), [key(1)], "it was looked for 5, not for 1");
        assert!(claims.enter(2));
        assert_eq!(claims.skipped(), None, "another term tries them again");
    }
}
