//! `Budget`: how much memory connections may use. All client ports of a process share one.
//!
//! **Charged memory.** The budget is charged for buffers as bytes arrive (never for a length that a peer announces), for requests until they
//! are answered, and for answers until they are written. Slices of the log are free for their first second. Then they are copied, because each
//! of them keeps a whole log entry in memory. A connection settles its account after each read that changed it, and when it gives back
//! [`STEP`]. The sweeper settles the rest.
//!
//! **When the budget is used up**, connections are not read, so TCP slows their clients down. No request is refused, and none is dropped. Every
//! connection makes progress:
//! - The memory of a connection below its floor ([`Budget::floor`]) does not count. So small requests always arrive, such as heartbeats and those
//!   of administrators.
//! - A few replicas that pass requests on have a higher floor ([`PEER_FLOOR`]).
//! - A few connections at a time get a pass to finish their current frame ([`PASSES`]): the oldest frames first, slow ones last.
//! - The sweeper ([`crate::sweeper`]) closes a connection that does not use its pass, that needs more than [`SLOW_FRAME_MS`] for a frame, or that
//!   does not read its answers.
//!
//! **Growing memory is charged first** ([`Budget::take`]): the buffer of a frame, a batch that is taken apart, a large answer. The check and the
//! charge are one step, so a thousand connections that grow at the same moment exceed the budget by one of them. A buffer waits. A batch or an
//! answer is refused with SYSTEM_BUSY.
//!
//! **Not charged here.** The handler accounts for requests that wait for something to happen, such as a pull for a message
//! ([`crate::handler::Replier::wait`]). The ports for health, metrics and other replicas do not use this budget.

use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering};

use tokio::sync::Notify;

/// Bytes that all client connections of a process may hold, except on a large machine. With more, they are not read.
pub const INBOUND_BYTES: usize = 96 * 1024 * 1024;
/// Sum of the floors of all connections, in bytes.
const FLOORS: usize = 32 * 1024 * 1024;
/// Least and greatest floor of a connection, in bytes.
const FLOOR: std::ops::RangeInclusive<usize> = 4 * 1024..=64 * 1024;
/// Floor of a connection over which a replica passes requests on, in bytes.
pub const PEER_FLOOR: usize = 4 * 1024 * 1024;
/// Connections that can have that floor.
pub const MAX_PEERS: usize = 8;
/// Frames that may be finished at the same time while the budget is used up. Each can have 16 MiB.
pub(crate) const PASSES: usize = 2;
/// How long a pass lasts: 16 MiB at 32 MiB/s.
pub(crate) const PASS_MS: u64 = 500;
/// A frame that takes longer is slow. Slow connections are closed first when memory is short.
pub(crate) const SLOW_FRAME_MS: u64 = 5_000;
/// A frame of which nothing arrives for so long, though the server reads, is stuck. Its connection is closed first when memory is short.
pub(crate) const STUCK_FRAME_MS: u64 = 1_000;
/// A frame that takes longer closes its connection in any case.
pub(crate) const FRAME_DEADLINE_MS: u64 = 60_000;
/// A change of this size is settled at once, in bytes. Smaller ones wait for the next read.
pub(crate) const STEP: usize = 16 * 1024;

/// See the module's text.
#[derive(Debug)]
pub struct Budget {
    limit: isize,
    /// Sum of all charges. Below zero only while two connections settle.
    used: AtomicIsize,
    connections: AtomicUsize,
    peers: AtomicUsize,
    /// Connections that are not read because the budget is used up.
    paused: AtomicUsize,
    room: Notify,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(INBOUND_BYTES)
    }
}

impl Budget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            limit: isize::try_from(limit).unwrap_or(isize::MAX),
            used: AtomicIsize::new(0),
            connections: AtomicUsize::new(0),
            peers: AtomicUsize::new(0),
            paused: AtomicUsize::new(0),
            room: Notify::new(),
        }
    }

    /// For connections that this process has opened.
    pub fn unlimited() -> Self {
        Self::new(usize::MAX)
    }

    /// Bytes charged.
    pub fn used(&self) -> usize {
        usize::try_from(self.used.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Bytes it has.
    pub fn limit(&self) -> usize {
        self.limit as usize
    }

    /// Connections that are not read because the budget is used up.
    pub fn paused(&self) -> usize {
        self.paused.load(Ordering::Relaxed)
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= self.limit
    }

    /// Charges `more` bytes, unless the budget is used up. One such step at most exceeds it.
    pub(crate) fn take(&self, more: usize) -> bool {
        let more = isize::try_from(more).unwrap_or(isize::MAX);
        let charge = |used: isize| (used < self.limit).then(|| used.saturating_add(more));
        let taken = self
            .used
            .try_update(Ordering::Relaxed, Ordering::Relaxed, charge);
        taken.is_ok()
    }

    /// Bytes that a connection may always hold.
    pub fn floor(&self) -> usize {
        let each = FLOORS / self.connections.load(Ordering::Relaxed).max(1);
        each.clamp(*FLOOR.start(), *FLOOR.end())
    }

    /// Charges the difference between what a connection was charged and what it holds.
    pub(crate) fn settle(&self, charged: usize, holds: usize) {
        // Both are sizes of memory in this process, so they are below isize::MAX.
        let change = (holds as isize).wrapping_sub(charged as isize);
        if change != 0 {
            self.used.fetch_add(change, Ordering::Relaxed);
        }
        if self.paused() > 0 {
            self.pass_on_room();
        }
    }

    /// Wakes one connection that waits for room, if there is room. That connection wakes the next one after its read.
    pub(crate) fn pass_on_room(&self) {
        if !self.is_used_up() {
            self.room.notify_one();
        }
    }

    /// Wakes all connections that wait for room: some of them may have a pass now.
    pub(crate) fn look_again(&self) {
        self.room.notify_waiters();
    }

    pub(crate) fn join(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn leave(&self, charged: usize, peer: bool) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
        if peer {
            self.peers.fetch_sub(1, Ordering::Relaxed);
        }
        self.settle(charged, 0);
    }

    /// Takes one of the places for connections with [`PEER_FLOOR`].
    pub(crate) fn take_peer(&self) -> bool {
        let more = |n| (n < MAX_PEERS).then_some(n + 1);
        let taken = self
            .peers
            .try_update(Ordering::Relaxed, Ordering::Relaxed, more);
        taken.is_ok()
    }

    /// Waits until there may be room.
    pub(crate) async fn room(&self) {
        struct Paused<'a>(&'a Budget);
        impl Drop for Paused<'_> {
            fn drop(&mut self) {
                self.0.paused.fetch_sub(1, Ordering::Relaxed);
            }
        }
        self.paused.fetch_add(1, Ordering::Relaxed);
        let _paused = Paused(self);
        // Nobody wakes a connection for room that appeared before it was counted. The sweeper does within 20 ms.
        self.room.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_charged_is_given_back() {
        let budget = Budget::new(1000);
        budget.join();
        budget.settle(0, 900);
        assert!(!budget.is_used_up());
        budget.settle(900, 1000);
        assert!(budget.is_used_up());
        budget.leave(1000, false);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn many_that_grow_at_once_exceed_it_by_one_step() {
        let budget = Budget::new(1000);
        std::thread::scope(|threads| {
            for _ in 0..8 {
                threads.spawn(|| (0..100).for_each(|_| _ = budget.take(300)));
            }
        });
        assert_eq!(budget.used(), 1200);
    }

    #[test]
    fn floors_share_what_is_kept_for_them() {
        let budget = Budget::default();
        assert_eq!(budget.floor(), *FLOOR.end());
        (0..1_000_000).for_each(|_| budget.join());
        assert_eq!(budget.floor(), *FLOOR.start());
    }

    #[test]
    fn peers_have_a_few_places() {
        let budget = Budget::default();
        assert!((0..MAX_PEERS).all(|_| budget.take_peer()));
        assert!(!budget.take_peer());
        budget.join();
        budget.leave(0, true);
        assert!(budget.take_peer());
    }
}
