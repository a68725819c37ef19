//! When a majority last acknowledged the leader.
//!
//! With each request that a follower accepts, it promises to elect no other leader for a while. The lease begins when
//! that request was *sent*. Answers come in the order of the requests, one for each, so the sender knows when the
//! answered request was sent.
//!
//! openraft's own figure (`last_quorum_acked`) does not know that a follower's promise may be shorter than the leader's.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::layout::QuorumSet;

/// See the module's text.
#[derive(Default)]
pub struct QuorumAcks(Mutex<Term>);

/// The answers to the leader of one term.
#[derive(Default)]
struct Term {
    number: u64,
    /// When the last answered request was sent, and by how much that promise shortens the lease, by follower.
    sent: BTreeMap<u64, (Instant, Duration)>,
}

impl QuorumAcks {
    /// A follower has accepted a request that the leader of `term` sent at `sent`. Its promise allows a lease that is
    /// `shorter_by` less than the leader's setting.
    pub fn note(&self, term: u64, follower: u64, sent: Instant, shorter_by: Duration) {
        let mut known = self.0.lock();
        if term > known.number {
            *known = Term {
                number: term,
                sent: BTreeMap::new(),
            };
        }
        if term == known.number {
            let last = known.sent.entry(follower).or_insert((sent, shorter_by));
            *last = (sent, shorter_by).max(*last);
        }
    }

    /// When a majority of the voters last acknowledged `leader`, the leader of `term`. While the membership changes,
    /// both the old and the new voters need a majority. The leader itself counts at any time. `None`: too few have
    /// answered in this term.
    ///
    /// If a voter's promise is shorter than the leader's, the time is earlier by the difference, so that the lease ends in time.
    pub fn majority(
        &self,
        term: u64,
        voters: &[BTreeSet<u64>],
        leader: u64,
        now: Instant,
    ) -> Option<Instant> {
        let known = self.0.lock();
        let sent = |voter: u64| match voter == leader {
            true => Some(now),
            false => known.sent.get(&voter).map(|(sent, _)| *sent),
        };
        if term != known.number {
            return None;
        }
        let reached = QuorumSet::of_halves(voters).reached(sent)?;
        let answers = voters.iter().flatten().filter_map(|id| known.sent.get(id));
        let shorter_by = answers.map(|(_, shorter_by)| *shorter_by).max();
        (reached).checked_sub(shorter_by.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: u64 = 7;
    const ME: u64 = 1;

    struct Set {
        start: Instant,
        acks: QuorumAcks,
    }

    impl Set {
        fn new() -> Self {
            let start = Instant::now();
            let acks = QuorumAcks::default();
            Self { start, acks }
        }

        fn at(&self, s: u64) -> Instant {
            self.start + Duration::from_secs(s)
        }

        fn note(&self, term: u64, follower: u64, s: u64) {
            self.acks.note(term, follower, self.at(s), Duration::ZERO);
        }

        /// Seconds, at second 100.
        fn majority(&self, term: u64, voters: &[&[u64]]) -> Option<u64> {
            let voters: Vec<BTreeSet<u64>> = voters
                .iter()
                .map(|half| half.iter().copied().collect())
                .collect();
            let at = self.acks.majority(term, &voters, ME, self.at(100))?;
            Some(at.duration_since(self.start).as_secs())
        }
    }

    #[test]
    fn the_lease_begins_when_a_majority_was_asked_last() {
        let set = Set::new();
        assert_eq!(set.majority(TERM, &[&[1, 2, 3]]), None);
        set.note(TERM, 2, 10);
        assert_eq!(set.majority(TERM, &[&[1, 2, 3]]), Some(10));
        assert_eq!(set.majority(TERM, &[&[1, 2, 3, 4, 5]]), None);
        set.note(TERM, 3, 30);
        assert_eq!(set.majority(TERM, &[&[1, 2, 3]]), Some(30));
        assert_eq!(set.majority(TERM, &[&[1, 2, 3, 4]]), Some(10));
        set.note(TERM, 3, 20);
        let three = set.majority(TERM, &[&[1, 2, 3]]);
        assert_eq!(
            three,
            Some(30),
            "heartbeats and entries overtake each other"
        );
        // Learners and former voters do not count.
        set.note(TERM, 9, 90);
        assert_eq!(set.majority(TERM, &[&[1, 2, 3]]), Some(30));
        assert_eq!(set.majority(TERM, &[&[1, 2]]), Some(10));
        // A leader that leaves the set does not count.
        assert_eq!(set.majority(TERM, &[&[2, 3]]), Some(10));
    }

    #[test]
    fn while_the_membership_changes_both_halves_have_to_stand_by_the_leader() {
        let set = Set::new();
        for (follower, s) in [(2, 50), (3, 40), (4, 5)] {
            set.note(TERM, follower, s);
        }
        assert_eq!(set.majority(TERM, &[&[1, 2, 3], &[1, 4, 5]]), Some(5));
        assert_eq!(set.majority(TERM, &[&[1, 2, 3], &[1, 5, 6]]), None);
    }

    #[test]
    fn the_shortest_promise_of_a_voter_counts_until_that_voter_gives_a_longer_one() {
        let set = Set::new();
        let shorter = |id, s, by| set.acks.note(TERM, id, set.at(s), Duration::from_secs(by));
        set.note(TERM, 2, 50);
        shorter(3, 40, 9);
        shorter(4, 40, 20);
        assert_eq!(
            set.majority(TERM, &[&[1, 2, 3]]),
            Some(41),
            "4 is a learner"
        );
        set.note(TERM, 3, 30);
        assert_eq!(set.majority(TERM, &[&[1, 2, 3]]), Some(41));
        set.note(TERM, 3, 45);
        assert_eq!(set.majority(TERM, &[&[1, 2, 3]]), Some(50));
    }

    #[test]
    fn a_new_term_begins_with_nothing() {
        let set = Set::new();
        set.note(TERM, 2, 50);
        assert_eq!(set.majority(TERM + 1, &[&[1, 2, 3]]), None);
        set.note(TERM + 1, 3, 60);
        set.note(TERM, 2, 70);
        assert_eq!(set.majority(TERM, &[&[1, 2, 3]]), None);
        assert_eq!(set.majority(TERM + 1, &[&[1, 2, 3]]), Some(60));
        assert_eq!(set.majority(TERM + 1, &[&[1, 2]]), None);
    }
}
