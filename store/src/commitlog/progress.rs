//! How far the files are written and fsynced, and whether writing has stopped.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{FairMutex, Mutex};

use crate::error::Result;
use crate::invariant;

/// When an append counts as persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlushPolicy {
    /// `SYNC_FLUSH`: after `fdatasync`.
    Sync,
    /// `ASYNC_FLUSH`: after the write to the page cache. The flusher fsyncs later.
    Async,
}

/// Called with the reason.
pub(super) type ToldReason = Box<dyn Fn(&str) + Send + Sync>;

/// A callback without arguments.
pub(super) type Told = Box<dyn Fn() + Send + Sync>;

/// How far the files are written and fsynced. Any thread reads it.
#[derive(Default)]
pub struct WriteProgress {
    /// Everything before this position is in the files, perhaps only in the page cache.
    pub written: AtomicU64,
    /// Everything before this position survives a power cut.
    pub durable: AtomicU64,
    /// The writer fsyncs each group before it answers. This changes only under [`Self::group`].
    pub(super) syncs: AtomicBool,
    /// Locked while a group of appends is written. It is fair, so that a busy writer does not delay a change of the flush mode.
    pub(super) group: FairMutex<()>,
    /// Locked while the flush policy and the file `abort` are changed.
    pub(crate) policy_change: Mutex<()>,
    /// Counts truncations. A position that was read before a truncation may mean other bytes after it.
    pub(super) epoch: AtomicU64,
    /// Locked while the flusher reads the positions or raises `durable`, and while a truncation lowers them.
    pub(super) moving: Mutex<()>,
    write_failure: Mutex<Option<String>>,
    /// When the present write or fsync began.
    pub(super) busy_since: Mutex<Option<Instant>>,
    /// The disk had no room for a write or for the next segment. New messages are refused until it has.
    pub(super) no_space: AtomicBool,
    /// Begin of the segment that a write waits for. Everything before it is in the files. 0 when no write waits.
    pub(super) waits_at: AtomicU64,
    /// The writer has operations that wait for disk space.
    pub(super) writer_waits: AtomicBool,
    /// The position in the log-start file.
    pub(super) noted_start: Mutex<u64>,
    /// The log was closed while writes waited for disk space.
    pub(super) unwritten: AtomicBool,
    /// The log is being closed: writes no longer wait for disk space.
    pub(super) closing: AtomicBool,
    /// Called when the log stops writing for good.
    pub(super) on_write_failure: OnceLock<ToldReason>,
    /// Called when damage is found.
    pub(super) damaged: OnceLock<Told>,
}

impl std::fmt::Debug for WriteProgress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Progress")
            .field("written", &self.written)
            .field("durable", &self.durable)
            .finish_non_exhaustive()
    }
}

impl WriteProgress {
    /// The flush policy in force.
    pub fn flush_policy(&self) -> FlushPolicy {
        match self.syncs.load(Ordering::Acquire) {
            true => FlushPolicy::Sync,
            false => FlushPolicy::Async,
        }
    }

    /// Checks `durable ≤ written ≤ end` before the writer raises `written` to `end`. Only the writer may call it: it alone
    /// changes `written`, and it sees appends and truncations in the order in which they moved the end.
    pub(super) fn check_order(&self, end: u64) -> Result<()> {
        let durable = self.durable.load(Ordering::Acquire);
        let written = self.written.load(Ordering::Acquire);
        match durable <= written && written <= end {
            true => Ok(()),
            false => Err(invariant::violated(format_args!(
                "the log is durable to {durable}, written to {written}, and ends at {end}"
            ))),
        }
    }

    /// The reason why the log has stopped writing; `None` while it writes.
    pub fn write_failure(&self) -> Option<String> {
        self.write_failure.lock().clone()
    }

    /// Stops all writing for good. The first reason is kept.
    pub fn fail_writes(&self, reason: &str) {
        let mut guard = self.write_failure.lock();
        if guard.is_none() {
            tracing::error!(
                reason,
                "a write to the disk failed: this replica writes and acknowledges nothing any more"
            );
            *guard = Some(reason.to_owned());
            drop(guard);
            if let Some(told) = self.on_write_failure.get() {
                told(reason);
            }
        }
    }

    /// How long the present write or fsync has taken. A long time means that the disk hangs. Waiting for disk space
    /// does not count.
    pub fn stuck_for(&self) -> Duration {
        match *self.busy_since.lock() {
            Some(since) if !self.no_space() => since.elapsed(),
            _ => Duration::ZERO,
        }
    }

    /// Whether the disk has no room for the next segment.
    pub fn no_space(&self) -> bool {
        self.no_space.load(Ordering::Acquire)
    }

    /// Whether the log before the position `end` waits for disk space, or the present write has taken `limit` or longer.
    pub fn is_blocked(&self, end: u64, limit: Duration) -> bool {
        let waits = self.writer_waits.load(Ordering::Acquire);
        waits && self.written.load(Ordering::Acquire) < end || self.stuck_for() >= limit
    }

    /// The next writes have disk space. Keeps the state "no space" while an earlier write still waits.
    pub(super) fn has_room(&self) {
        if !self.writer_waits.load(Ordering::Acquire) {
            self.set_no_space(false);
        }
    }

    pub(super) fn set_no_space(&self, full: bool) {
        if self.no_space.swap(full, Ordering::AcqRel) != full {
            if full {
                tracing::error!(
                    "the disk has no space for the next log segment: messages are refused until it has"
                );
            } else {
                tracing::info!("the disk has space for the log again");
            }
        }
    }
}
