//! One time for the whole set. Messages are stamped, delivered and deleted by it, so that one wrong clock cannot delete
//! messages or deliver them too early.
//!
//! The agreed time is the time that the clocks of a majority of the voters have reached ([`clocks`] has the rules).
//! Voters send their clocks with their answers to votes and heartbeats, so a new leader knows the clocks of a majority.
//! Between two readings the agreed time advances with the monotonic clock. The leader sends it with its heartbeats, and
//! the next leader continues it.

mod clocks;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_store::sabotage::{self, Sabotage};

use crate::environment::{Environment, clock};
use clocks::{Clocks, Reading};

/// Time between two readings of this machine's clock.
const LOOK: Duration = Duration::from_secs(1);

/// The agreed time, and the clocks of the set as one replica knows them.
pub struct AgreedTime {
    /// This machine's clock, ms since 1970.
    machine_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// For how long this machine was suspended since its boot.
    slept: Arc<dyn Fn() -> Duration + Send + Sync>,
    began: Instant,
    slept_before: Duration,
    /// The agreed time minus the time since the start, µs.
    agreed: AtomicI64,
    /// The time by which messages expire, minus the time since the start, µs.
    expiry: AtomicI64,
    clocks: Mutex<Clocks>,
}

impl AgreedTime {
    /// At the start of a replica. `last_stored_ms`: the time of the last message in its log.
    pub fn new(environment: &Environment, last_stored_ms: Option<i64>) -> Self {
        let own_ms = (environment.machine_ms)();
        let clocks = Clocks::new(own_ms, last_stored_ms);
        Self {
            machine_ms: environment.machine_ms.clone(),
            slept: environment.slept.clone(),
            began: clock::now(),
            slept_before: (environment.slept)(),
            agreed: AtomicI64::new(clocks.agreed()),
            expiry: AtomicI64::new(clocks.expiry(0)),
            clocks: Mutex::new(clocks),
        }
    }

    /// Time since the start, µs, with the time suspended. The clocks are read in this order, so that the result lies
    /// within this call even if the thread is interrupted.
    fn passed(&self) -> i64 {
        let awake = clock::since(self.began);
        let asleep = (self.slept)().saturating_sub(self.slept_before);
        (awake + asleep).as_micros() as i64
    }

    /// A moment of [`clock::now`] as time since the start, µs.
    fn passed_at(&self, moment: Instant, now: i64) -> i64 {
        now - clock::since(moment).as_micros() as i64
    }

    /// The agreed time, ms since 1970. A follower continues the time that the leader sent last.
    pub fn now_ms(&self) -> i64 {
        let agreed = self.agreed.load(Ordering::Relaxed);
        agreed.saturating_add(self.passed()).div_euclid(1_000)
    }

    /// The agreed time for the followers. `None`: it comes from this machine's clock alone.
    pub fn to_tell_ms(&self) -> Option<i64> {
        let is_agreed = self.clocks.lock().is_agreed();
        is_agreed.then(|| self.now_ms())
    }

    /// When this replica started, by the agreed time, ms since 1970.
    pub fn started_ms(&self) -> i64 {
        self.agreed.load(Ordering::Relaxed).div_euclid(1_000)
    }

    /// The time by which messages expire, ms since 1970. It is earlier than the agreed time as long as only one clock
    /// supports that.
    pub fn expiry_ms(&self) -> i64 {
        let expiry = self.expiry.load(Ordering::Relaxed);
        expiry.saturating_add(self.passed()).div_euclid(1_000)
    }

    /// This machine's own clock, for the other replicas, ms since 1970.
    pub fn machine_ms(&self) -> i64 {
        (self.machine_ms)()
    }

    fn change(&self, passed: i64, change: impl FnOnce(&mut Clocks)) {
        let mut clocks = self.clocks.lock();
        change(&mut clocks);
        let (agreed, expiry) = match sabotage::on(Sabotage::TrustOwnClock) {
            true => (clocks.own(), clocks.own()),
            false => (clocks.agreed(), clocks.expiry(passed)),
        };
        self.agreed.store(agreed, Ordering::Relaxed);
        self.expiry.store(expiry, Ordering::Relaxed);
    }

    /// Sets the voters; `me` is this replica.
    pub fn set_voters(&self, me: u64, voters: &[u64]) {
        let passed = self.passed();
        self.change(passed, |clocks| clocks.set_voters(me, voters, passed));
        self.look();
    }

    /// A voter has answered a request that was sent at `sent`. `clock_ms` is its clock.
    pub fn heard(&self, voter: u64, clock_ms: Option<i64>, sent: Instant) {
        let Some(ms) = clock_ms else { return };
        let passed = self.passed();
        let reading = Reading {
            ms,
            after: self.passed_at(sent, passed),
            before: passed,
        };
        self.change(passed, |clocks| clocks.heard(voter, reading, passed));
    }

    /// A leader has sent a request. Only heartbeats have the agreed time.
    pub fn told(&self, agreed_ms: Option<i64>) {
        let Some(ms) = agreed_ms else { return };
        let passed = self.passed();
        self.change(passed, |clocks| clocks.told(ms, passed));
    }

    /// Reads this machine's clock.
    pub fn look(&self) {
        let after = self.passed();
        let ms = (self.machine_ms)();
        let before = self.passed();
        let reading = Reading { ms, after, before };
        self.change(before, |clocks| clocks.look(reading, before));
    }
}

/// Reads this machine's clock again and again, for the life of the replica.
pub async fn run(time: Arc<AgreedTime>) {
    loop {
        tokio::time::sleep(LOOK).await;
        time.look();
    }
}
