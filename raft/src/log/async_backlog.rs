//! Tracks the uncommitted entries that have acknowledged sends. A fail-over can lose them.
//!
//! Beyond its bounds, an asynchronous send waits for its commit. The lease is no such bound, because heartbeats may pass a link that
//! entries do not.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The longest time between the first and the last acknowledgement in the backlog. It is below the lag at which a leadership transfer
/// is refused.
pub const MAX_AGE: Duration = Duration::from_millis(300);

struct Acknowledged {
    index: u64,
    bytes: u64,
    messages: u64,
    at: Instant,
}

#[derive(Default)]
struct State {
    /// Oldest first.
    entries: VecDeque<Acknowledged>,
    committed: Option<u64>,
    is_closed: bool,
    lost_messages: u64,
}

#[derive(Default)]
pub struct AsyncBacklog {
    /// `asyncMaxUncommittedBytes`.
    max_bytes: AtomicU64,
    state: Mutex<State>,
}

impl AsyncBacklog {
    pub fn set_max_bytes(&self, bytes: u64) {
        self.max_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Adds a persisted entry if its sends may be acknowledged now. `uncommitted` are the bytes of all uncommitted entries.
    pub fn try_add(
        &self,
        index: u64,
        (messages, bytes): (u64, u64),
        uncommitted: u64,
        now: Instant,
    ) -> bool {
        let mut state = self.state.lock();
        let is_old = |oldest: &Acknowledged| now >= oldest.at + MAX_AGE;
        if state.is_closed
            || uncommitted > self.max_bytes.load(Ordering::Relaxed)
            || state.entries.front().is_some_and(is_old)
        {
            return false;
        }
        // The followers can be faster than the leader's disk.
        if Some(index) > state.committed {
            let at = now;
            state.entries.push_back(Acknowledged {
                index,
                bytes,
                messages,
                at,
            });
        }
        true
    }

    pub fn note_committed(&self, index: u64) {
        let mut state = self.state.lock();
        state.committed = Some(index);
        let committed = state.entries.partition_point(|entry| entry.index <= index);
        state.entries.drain(..committed);
    }

    /// Another leader has replaced the entries after `last`.
    pub fn truncate_after(&self, last: Option<u64>) {
        let mut state = self.state.lock();
        let kept = state
            .entries
            .partition_point(|entry| Some(entry.index) <= last);
        let messages: u64 = state
            .entries
            .drain(kept..)
            .map(|entry| entry.messages)
            .sum();
        state.lost_messages += messages;
        drop(state);
        if messages > 0 {
            tracing::error!(
                messages,
                "asynchronously acknowledged messages are lost: the new leader does not have them"
            );
        }
    }

    pub fn lost_messages(&self) -> u64 {
        self.state.lock().lost_messages
    }

    /// Returns the number of messages that a fail-over could lose now.
    pub fn messages(&self) -> u64 {
        self.state
            .lock()
            .entries
            .iter()
            .map(|entry| entry.messages)
            .sum()
    }

    /// Lets all further sends wait for their commit. Returns false if they do already.
    pub fn close(&self) -> bool {
        !std::mem::replace(&mut self.state.lock().is_closed, true)
    }

    /// Its bytes, and the time since its oldest acknowledgement.
    pub fn size(&self, now: Instant) -> (u64, Duration) {
        let entries = &self.state.lock().entries;
        let oldest = entries.front().map_or(now, |entry| entry.at);
        let bytes = entries.iter().map(|entry| entry.bytes).sum();
        (bytes, now.saturating_duration_since(oldest))
    }
}
