//! The leader's lease: for how long a majority has promised not to elect another leader.
//!
//! A majority must have answered a request that was sent less than 0.9 × `electionTimeoutMaxMs` ago ([`quorum_acks`]).
//! The shortest value among the voters counts, because each of them keeps its promise by its own setting.
//! Without a lease the leader acknowledges nothing and serves no reads. A write or an fsync that takes longer than the
//! lease suspends the lease, too. After twice that time the leader stops its heartbeats, so that another replica is
//! elected: the Raft core does not wait for the disk, and would not notice that it hangs.
//!
//! **When the leader dies**, followers campaign when their [`promise`] ends, `electionTimeoutMaxMs` after its last
//! request, or as soon as its process is back (`members/campaign.rs`). The new leader appends a blank entry, and serves
//! when that entry is applied.
//!
//! `log/role.rs` renews the lease. The storage thread and every request that needs the present leader read it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

pub mod promise;
pub mod quorum_acks;

use crate::environment::clock;
use crate::environment::suspended;
use crate::lease::quorum_acks::QuorumAcks;
use raftmq_store::sabotage::{self, Sabotage};

/// Readings of the clocks that have to agree that the machine was suspended. On a busy machine a thread may wait between
/// the two clocks of one reading, which looks the same.
const READINGS: usize = 4;

/// When a majority last acknowledged this leader.
pub struct Lease {
    /// When followers last acknowledged this leader.
    pub acks: QuorumAcks,
    length: Duration,
    state: Mutex<LeaseState>,
    awake: Mutex<Suspension>,
    /// A leadership transfer is under way: another leader may be elected before the lease ends.
    suspended: AtomicBool,
}

#[derive(Clone, Copy)]
enum LeaseState {
    NotLeader,
    /// The only voter: no other replica can be elected.
    Alone,
    Leader {
        acknowledged: Instant,
    },
}

/// When the machine was suspended. Acknowledgements from before that do not count.
struct Suspension {
    /// Time suspended since the boot, at the last check.
    slept: Duration,
    /// When the end of a suspension was noticed.
    woken: Option<Instant>,
}

fn length_for(promise: Duration) -> Duration {
    promise / 10 * 9
}

impl Lease {
    /// `longest_timeout` is the longest election timeout: followers ignore candidates for that long after a heartbeat.
    /// The lease is a tenth shorter, because clocks run at different speeds.
    pub fn new(longest_timeout: Duration) -> Self {
        Self {
            acks: QuorumAcks::default(),
            length: length_for(longest_timeout),
            state: Mutex::new(LeaseState::NotLeader),
            awake: Mutex::new(Suspension {
                slept: suspended::slept(),
                woken: None,
            }),
            suspended: AtomicBool::new(false),
        }
    }

    /// A follower has accepted a request that was sent at `sent`, and elects no other leader for the time `promise`. `None`:
    /// for as long as this leader would, like a witness.
    pub fn note_answer(&self, term: u64, follower: u64, sent: Instant, promise: Option<Duration>) {
        let length = promise.map_or(self.length, length_for);
        let shorter_by = self.length.saturating_sub(length);
        self.acks.note(term, follower, sent, shorter_by);
    }

    /// A leadership transfer begins or ends. Meanwhile another replica may be elected before the lease ends, so the
    /// lease does not count.
    pub fn suspend(&self, suspended: bool) {
        self.suspended.store(suspended, Ordering::SeqCst);
    }

    /// Whether the machine was not suspended since `acknowledged`. `read` returns the time suspended since the boot.
    fn was_awake_since(&self, acknowledged: Instant, mut read: impl FnMut() -> Duration) -> bool {
        let mut awake = self.awake.lock();
        let noticeable = awake.slept + suspended::NOTICEABLE;
        let mut slept = read();
        for _ in 1..READINGS {
            if slept > noticeable {
                slept = read();
            }
        }
        if slept > noticeable {
            tracing::warn!(
                ms = (slept - awake.slept).as_millis() as u64,
                "this machine was suspended: if it leads, a majority has to confirm it again"
            );
            awake.woken = Some(clock::now());
        }
        awake.slept = awake.slept.max(slept);
        awake.woken.is_none_or(|woken| acknowledged > woken)
    }

    /// How long the lease holds after the request that a majority answered.
    pub fn length(&self) -> Duration {
        self.length
    }

    /// This replica leads, and a majority has answered a request that was sent at `acknowledged`.
    pub fn renew(&self, acknowledged: Instant) {
        if self.was_awake_since(acknowledged, suspended::slept) {
            *self.state.lock() = LeaseState::Leader { acknowledged };
        }
    }

    /// This replica leads and is the only voter.
    pub fn alone(&self) {
        *self.state.lock() = LeaseState::Alone;
    }

    /// This replica does not lead.
    pub fn drop_now(&self) {
        *self.state.lock() = LeaseState::NotLeader;
    }

    /// Whether the lease holds: no other leader can exist at this moment.
    pub fn is_valid(&self) -> bool {
        let skip = sabotage::on(Sabotage::SkipLeaseCheck);
        if self.suspended.load(Ordering::SeqCst) && !skip {
            return false;
        }
        match *self.state.lock() {
            LeaseState::NotLeader => false,
            _ if skip => true,
            LeaseState::Alone => true,
            LeaseState::Leader { acknowledged } => {
                clock::since(acknowledged) < self.length
                    && self.was_awake_since(acknowledged, suspended::slept)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_promised_before_the_machine_slept_does_not_count() {
        let lease = Lease::new(Duration::from_secs(10));
        let before = clock::now();
        let slept = suspended::slept();
        assert!(lease.was_awake_since(before, || slept));
        let asleep = slept + Duration::from_millis(300);
        assert!(!lease.was_awake_since(before, || asleep));
        assert!(!lease.was_awake_since(before, || asleep), "nor later");
        std::thread::sleep(Duration::from_millis(2));
        assert!(lease.was_awake_since(clock::now(), || asleep));
    }

    #[test]
    fn a_thread_that_waits_between_two_clocks_does_not_cost_the_lease() {
        let lease = Lease::new(Duration::from_secs(10));
        let (before, slept) = (clock::now(), suspended::slept());
        let mut readings = [Duration::from_millis(300), Duration::ZERO].into_iter();
        let reads = || slept + readings.next().unwrap_or_default();
        assert!(lease.was_awake_since(before, reads));
    }

    #[test]
    fn a_lease_ends_by_itself() {
        // Two leases: a short one could end before a busy machine gets to look at it.
        let long = Lease::new(Duration::from_secs(600));
        assert!(!long.is_valid());
        long.renew(Instant::now());
        assert!(long.is_valid());
        let lease = Lease::new(Duration::from_millis(50));
        lease.renew(Instant::now());
        std::thread::sleep(Duration::from_millis(60));
        assert!(!lease.is_valid());
        lease.alone();
        assert!(lease.is_valid());
        lease.suspend(true);
        assert!(!lease.is_valid(), "given away");
        lease.suspend(false);
        assert!(lease.is_valid());
        lease.drop_now();
        assert!(!lease.is_valid());
    }
}
