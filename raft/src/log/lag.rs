//! How far the other members are behind the leader, in messages and time. Ten times a second the leader notes where its
//! log ends and how many messages it has stored. The notes and a follower's last entry tell what the follower misses.
//!
//! A follower measures its own lag in the same way, from the commit index in the leader's requests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use raftmq_store::commitlog::CommitLog;
use tokio::sync::watch;

use crate::environment::clock;
use crate::log::Raft;
use crate::log::role::Role;

/// Time between two notes.
const EVERY: Duration = Duration::from_millis(100);
/// Notes kept: ten minutes. For a longer lag the figures are lower limits.
const KEPT: usize = 6_000;

#[derive(Clone, Copy)]
struct Note {
    at: Instant,
    /// The last entry at that moment.
    index: u64,
    /// Messages stored until then.
    messages: u64,
}

/// How far a member has replicated the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The last entry that it has persisted; 0 for none.
    pub matched: u64,
    /// Messages it misses.
    pub lag_messages: u64,
    /// Age of the first entry it misses, to within [`EVERY`].
    pub lag: Duration,
    /// Time since its last answer; `None`: it never answered.
    pub contact: Option<Duration>,
}

impl FollowerProgress {
    /// Time since its last answer; the longest time if it never answered.
    pub fn silent_for(&self) -> Duration {
        self.contact.unwrap_or(Duration::MAX)
    }
}

/// A follower's own view of its lag.
#[derive(Default)]
struct OwnLag {
    /// Commit indexes of the leader that the own log has not reached, and when each was noted. Oldest first.
    missing: VecDeque<(u64, Instant)>,
    /// The own log has reached one since the start. Until then the lag is unknown: it may be days.
    known: bool,
}

impl OwnLag {
    fn note(&mut self, leader_commit: u64, last_index: u64, now: Instant) {
        // A set that has accepted a loss commits less than it had.
        let kept = self
            .missing
            .partition_point(|(index, _)| *index <= leader_commit);
        self.missing.truncate(kept);
        let newest = self.missing.back().map_or(0, |(index, _)| *index);
        if leader_commit > newest && self.missing.len() < KEPT {
            self.missing.push_back((leader_commit, now));
        }
        let reached = self
            .missing
            .partition_point(|(index, _)| *index <= last_index);
        self.missing.drain(..reached);
        self.known |= reached > 0;
    }

    fn at(&self, now: Instant) -> Option<Duration> {
        let since = self.missing.front().map_or(now, |(_, at)| *at);
        self.known.then(|| now.saturating_duration_since(since))
    }
}

/// See the module's text.
#[derive(Default)]
pub struct ReplicationLag {
    /// The term of the newest leader that was heard, and the highest commit index that it has sent; 0: none.
    leader_commit: Mutex<(u64, u64)>,
    own: Mutex<OwnLag>,
    notes: Mutex<VecDeque<Note>>,
    stamped: Arc<AtomicU64>,
    /// The term this replica leads in, and since when.
    led_since: Mutex<Option<(u64, Instant)>>,
    /// When this replica led last.
    last_led: Mutex<Option<Instant>>,
}

impl ReplicationLag {
    /// The counter that `append` raises.
    pub fn stamped(&self) -> Arc<AtomicU64> {
        self.stamped.clone()
    }

    /// Notes the commit index in a request of a leader. Entries that have waited on their way carry an older one than
    /// the heartbeats, so only a later term can lower it.
    pub fn note_leader_commit(&self, term: u64, index: u64) {
        let mut newest = self.leader_commit.lock();
        *newest = (term, index).max(*newest);
    }

    /// For how long this replica has been missing a committed entry. `None`: it has not caught up since its start.
    pub fn own(&self) -> Option<Duration> {
        self.own.lock().at(clock::now())
    }

    /// Called every [`EVERY`]: the term in which this replica leads, if it does, and where its log ends.
    pub fn look(&self, leads_in: Option<u64>, last_index: u64) {
        // A leader has every committed entry.
        let committed = match leads_in {
            Some(_) => last_index,
            None => self.leader_commit.lock().1,
        };
        self.own.lock().note(committed, last_index, clock::now());
        let mut since = self.led_since.lock();
        let Some(term) = leads_in else {
            self.clear();
            *since = None;
            return;
        };
        if since.is_none_or(|(led, _)| led != term) {
            self.clear();
            *since = Some((term, clock::now()));
        }
        drop(since);
        *self.last_led.lock() = Some(clock::now());
        self.note(last_index);
    }

    /// For how long this replica has led.
    pub fn led_for(&self) -> Duration {
        let since = *self.led_since.lock();
        since.map_or(Duration::ZERO, |(_, since)| clock::since(since))
    }

    /// How long ago this replica led; `None`: never since its start.
    pub fn last_led(&self) -> Option<Duration> {
        self.last_led.lock().map(clock::since)
    }

    /// Notes where the log ends.
    fn note(&self, index: u64) {
        let mut notes = self.notes.lock();
        if notes.len() >= KEPT {
            notes.pop_front();
        }
        notes.push_back(Note {
            at: clock::now(),
            index,
            messages: self.stamped.load(Ordering::Relaxed),
        });
    }

    /// Forgets everything: this replica does not lead, or has just begun to.
    fn clear(&self) {
        self.notes.lock().clear();
    }

    /// Messages and time that a member with entries up to `matched` misses, when the log ends with `last`.
    fn behind(&self, matched: u64, last: u64) -> (u64, Duration) {
        if matched >= last {
            return (0, Duration::ZERO);
        }
        let notes = self.notes.lock();
        let stamped = self.stamped.load(Ordering::Relaxed);
        // The first note with an entry that the member misses.
        let nth = notes.partition_point(|note| note.index <= matched);
        let known = nth.checked_sub(1).and_then(|before| notes.get(before));
        let messages = known
            .or(notes.front())
            .map_or(0, |n| stamped - n.messages.min(stamped));
        let lag = notes
            .get(nth)
            .map_or(Duration::ZERO, |n| clock::since(n.at));
        (messages, lag)
    }

    /// Returns the age of the entry after `index`, or zero if there is none or this replica does not lead.
    pub fn age_after(&self, index: u64) -> Duration {
        self.behind(index, u64::MAX).1
    }

    /// All other members, by node id; empty when this replica does not lead.
    pub fn progress(&self, raft: &Raft, own: u64) -> BTreeMap<u64, FollowerProgress> {
        let metrics = raft.data_metrics();
        let seen = metrics.borrow_watched();
        let Some(replication) = &seen.replication else {
            return BTreeMap::new();
        };
        let last = seen.last_log.as_ref().map_or(0, |id| id.index);
        let contact = |id: &u64| {
            let heard = seen.heartbeat.as_ref()?.get(id)?.as_ref()?;
            Some((**heard).elapsed())
        };
        let others = replication.iter().filter(|(id, _)| **id != own);
        others
            .map(|(id, matched)| {
                let matched = matched.as_ref().map_or(0, |id| id.index);
                let (lag_messages, lag) = self.behind(matched, last);
                let progress = FollowerProgress {
                    matched,
                    lag_messages,
                    lag,
                    contact: contact(id),
                };
                (*id, progress)
            })
            .collect()
    }
}

/// Calls [`ReplicationLag::look`] for the life of the replica.
pub async fn run(lag: Arc<ReplicationLag>, role: watch::Receiver<Arc<Role>>, log: CommitLog) {
    loop {
        tokio::time::sleep(EVERY).await;
        let leads_in = {
            let role = role.borrow();
            role.leads().then_some(role.term)
        };
        lag.look(leads_in, log.bounds().1.map_or(0, |last| last.index));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_lags_by_the_age_of_the_oldest_commit_that_it_misses() {
        let (mut lag, start) = (OwnLag::default(), Instant::now());
        let mut after = |seconds, leader_commit, last_index| {
            let now = start + Duration::from_secs(seconds);
            lag.note(leader_commit, last_index, now);
            lag.at(now).map(|lag| lag.as_secs())
        };
        assert_eq!(after(0, 0, 5), None, "no leader was heard");
        assert_eq!(after(1, 100, 5), None, "it copies an old log");
        assert_eq!(after(2, 200, 50), None);
        assert_eq!(after(5, 300, 100), Some(3));
        assert_eq!(after(20, 300, 250), Some(15));
        assert_eq!(after(21, 300, 300), Some(0));
        assert_eq!(after(99, 300, 300), Some(0), "an idle set has no lag");
        assert_eq!(after(100, 310, 300), Some(0));
        assert_eq!(after(199, 301, 301), Some(0), "entry 310 was lost for good");
    }

    #[test]
    fn what_is_missing_is_counted_from_the_last_note_before_it() {
        let clock = ReplicationLag::default();
        for (index, messages) in [(10, 100), (20, 250), (20, 250), (30, 400)] {
            clock.stamped.store(messages, Ordering::Relaxed);
            clock.note(index);
        }
        assert_eq!(clock.behind(30, 30), (0, Duration::ZERO));
        assert_eq!(clock.behind(20, 30).0, 150);
        assert_eq!(clock.behind(25, 30).0, 150, "rounded up to the note before");
        assert_eq!(clock.behind(3, 30).0, 300, "at least");
        std::thread::sleep(Duration::from_millis(20));
        assert!(clock.behind(20, 30).1 >= Duration::from_millis(20));
        assert_eq!(clock.behind(30, 31).1, Duration::ZERO, "too new for a note");
        clock.clear();
        assert_eq!(clock.behind(3, 30), (0, Duration::ZERO));
    }
}
