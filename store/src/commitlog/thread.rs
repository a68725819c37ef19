//! The three threads of a commitlog.
//!
//! - `storage` performs writes in call order.
//! - `flusher` fsyncs with `ASYNC_FLUSH`, and writes the checkpoint. It runs every `flushIntervalCommitLog` (500 ms).
//!   It fsyncs when `flushCommitLogLeastPages` (4) wait, and in any case after `flushCommitLogThoroughInterval` (10 s).
//!   Votes and memberships do not wait for it: they are always fsynced at once. Between two fsyncs of a busy log it
//!   starts the write-back in small steps ([`super::write_back`]).
//! - `segments` creates the next segment when the present one is half full, or earlier under heavy writes. So an append
//!   neither waits for it nor fails half-way on a full disk. It also deletes purged segments, so that deletions never delay writes.
//!
//! A full disk ends none of them: they try again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::ops::{LogOp, Purge, SegmentsOp};
use super::segment::needs_next;
use super::short_cut::ShortCut;
use super::write_back::WriteBack;
use super::writer::{LOOK_FOR_SPACE, SegmentWriter, replace_log_start};
use super::{FlushEvery, LogShared};
use crate::error::{Result, StoreError};
use crate::io_error::is_no_space;

/// Operations performed in one group. It limits how long the first one waits for its answer.
const MAX_GROUP: usize = 1024;

/// Runs until the sender is gone.
pub(super) fn storage_loop(shared: &ShortCut, queue: &Receiver<LogOp>, checkpoint: &Mutex<u64>) {
    let mut waiting = 0;
    loop {
        let first = match waiting {
            0 => queue.recv().map_err(|_| RecvTimeoutError::Disconnected),
            _ => queue.recv_timeout(LOOK_FOR_SPACE),
        };
        let first = match first {
            Ok(op) => Some(op),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let performed = shared.busy(|writer| {
            let performed = run_group(writer, first, queue, checkpoint);
            waiting = writer.waiting();
            performed
        });
        shared.performed(performed);
    }
}

/// Performs the waiting operations, `first`, and the queued ones; returns how many were performed.
pub(super) fn run_group(
    writer: &mut SegmentWriter,
    first: Option<LogOp>,
    queue: &Receiver<LogOp>,
    checkpoint: &Mutex<u64>,
) -> usize {
    let mut group: Vec<LogOp> = first.into_iter().collect();
    while group.len() < MAX_GROUP {
        match queue.try_recv() {
            Ok(op) => group.push(op),
            Err(_) => break,
        }
    }
    let all = writer.waiting() + group.len();
    writer.queue(group);
    // Truncations and restarts replace the checkpoint. The flusher must not write an older one afterwards.
    let mut guard = writer.moves_back().then(|| checkpoint.lock());
    if let Some(since) = &mut guard {
        // The sparse indexes on disk may contain removed entries: all are written again.
        **since = 0;
    }
    writer.perform();
    all - writer.waiting()
}

/// Runs every interval, and once more when it is told to stop.
pub(super) fn flusher_loop(
    shared: &Arc<LogShared>,
    writer: &ShortCut,
    stop: &Receiver<()>,
    every: FlushEvery,
) {
    let mut checkpointed = Instant::now();
    let mut flushed = Instant::now();
    let mut write_back = WriteBack::default();
    loop {
        let stopping = write_back.wait(shared, stop, every.interval);
        let waiting = shared.unflushed();
        if stopping || waiting >= every.least_bytes || flushed.elapsed() >= every.thorough {
            let flushed_now = match shared.flush_written() {
                Err(error) if is_no_space(&error) => writer.busy(|w| w.write_unsynced_again()),
                flushed => flushed,
            };
            match flushed_now {
                Ok(()) => flushed = Instant::now(),
                Err(error) if is_no_space(&error) => {
                    tracing::warn!(%error, "the disk is full: the log is not synced yet");
                    if stopping {
                        shared.progress.unwritten.store(true, Ordering::Release);
                    }
                }
                Err(error) => {
                    shared.progress.fail_writes(&error.to_string());
                    return;
                }
            }
        }
        if stopping || checkpointed.elapsed() >= CHECKPOINT_EVERY {
            checkpointed = Instant::now();
            if let Err(error) = shared.save_checkpoint() {
                // Only the next start gets slower.
                tracing::warn!(%error, "the checkpoint could not be written: the next start checks more of the log");
            }
        }
        if stopping {
            return;
        }
    }
}

/// The next start has to check at most this much of the log, measured in time.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(5);

/// Runs until the sender is gone. It is woken when the next segment is needed, and for purges.
pub(super) fn segments_loop(shared: &Arc<LogShared>, wake: &Receiver<SegmentsOp>) {
    // Whether more segments are to be deleted. It deletes one at a time, because openraft's core waits for purges.
    let mut more = false;
    loop {
        let woken = if more {
            match wake.try_recv() {
                Err(TryRecvError::Empty) => Ok(SegmentsOp::Look),
                woken => woken.map_err(|_| RecvTimeoutError::Disconnected),
            }
        } else if shared.progress.no_space() || shared.late_purge.lock().is_some() {
            wake.recv_timeout(LOOK_FOR_SPACE)
        } else {
            wake.recv().map_err(|_| RecvTimeoutError::Disconnected)
        };
        if shared.progress.closing.load(Ordering::Acquire) {
            return;
        }
        match woken {
            Ok(SegmentsOp::Purge(purge, done)) => done(shared.purge_files(purge)),
            Ok(SegmentsOp::Look) | Err(RecvTimeoutError::Timeout) => shared.purge_late(),
            Err(RecvTimeoutError::Disconnected) => return,
        }
        more = shared.keep();
    }
}

impl LogShared {
    /// Deletes one purged segment, and creates the next segment if it will be needed soon. Returns whether more are to
    /// be deleted.
    pub(super) fn keep(&self) -> bool {
        let more = self.segments.unlink_next().unwrap_or_else(|error| {
            tracing::warn!(%error, "an expired segment could not be deleted yet");
            false
        });
        // The reserve comes first. Otherwise messages would take the free space, and the next start on a full disk
        // would find none.
        if self.progress.no_space()
            && let Err(error) = self.reserve.tend()
        {
            tracing::warn!(%error, "the reserve for a full disk could not be refilled");
        }
        match self.make_ahead() {
            Ok(true) => self.progress.has_room(),
            // The writer creates it when it needs it, and reports a full disk.
            Ok(false) => {}
            Err(error) if is_no_space(&error) => self.progress.set_no_space(true),
            // The writer will meet the same error and stop the replica.
            Err(error) => tracing::error!(%error, "the next log segment could not be created"),
        }
        more
    }

    /// Purges the segments before a position, later if it is not possible yet. It does not wait: openraft's core waits
    /// for the answer, and it also sends the heartbeats. Only the next start would still see the purged entries.
    pub(super) fn purge_files(&self, purge: Purge) -> std::result::Result<(), String> {
        *self.late_purge.lock() = Some(purge);
        self.purge_late();
        self.progress.write_failure().map_or(Ok(()), Err)
    }

    /// Tries a postponed purge again.
    pub(super) fn purge_late(&self) {
        let mut late = self.late_purge.lock();
        let Some(purge) = &*late else {
            return;
        };
        match self.try_purge(purge) {
            Ok(true) => *late = None,
            Ok(false) => {}
            Err(error) if is_no_space(&error) => {
                tracing::warn!(%error, "the disk is full: old log segments are deleted a little later");
                self.reserve.ask();
            }
            Err(error) => {
                *late = None;
                self.progress.fail_writes(&error.to_string());
            }
        }
    }

    /// The highest start for which a purge does not wait for the writer.
    pub(super) fn purge_limit(&self) -> u64 {
        if !self.purges_may_wait {
            return u64::MAX;
        }
        let written = self.progress.written.load(Ordering::Acquire);
        // A write may wait for the segment at the start. The segments before it give it the disk space.
        written.max(self.progress.waits_at.load(Ordering::Acquire))
    }

    /// Writes the new start of the log, and removes the segments before it from the list. Returns false while the files
    /// do not reach that start: applied entries may not be written on this replica yet.
    fn try_purge(&self, purge: &Purge) -> Result<bool> {
        let (progress, start) = (&self.progress, purge.start);
        if self.purge_limit() < start {
            return Ok(false);
        }
        let fs = self.fs.as_ref();
        replace_log_start(fs, &self.dir, progress, start, &purge.log_start)?;
        self.segments.give_up(start);
        let mut damage = self.damage.lock();
        if damage.iter().any(|d| d.from < start) {
            damage.retain(|d| d.from >= start);
            drop(damage);
            if let Err(error) = self.save_damage() {
                tracing::warn!(%error, "the list of damaged ranges could not be updated after a purge");
            }
        }
        Ok(true)
    }

    /// Creates the next segment if it will be needed soon. Returns whether the segment for the next write exists.
    fn make_ahead(&self) -> Result<bool> {
        let size = self.segments.size();
        let written = self.progress.written.load(Ordering::Acquire);
        let durable = self.progress.durable.load(Ordering::Acquire);
        let base = written / size * size;
        // The present segment comes before the next one.
        self.segments.expect_room_behind(written)?;
        // The writer creates a missing segment itself, and it may be waiting for disk space. At most one segment is
        // created ahead.
        match self.segments.containing(base).is_some() {
            // A group that waits for disk space is not written yet.
            true if needs_next(size, written, durable) || self.progress.no_space() => {
                self.segments.make_behind(base)?;
            }
            false if self.progress.no_space() && base > 0 => {
                self.segments.make_behind(base - size)?;
            }
            _ => {}
        }
        Ok(self.segments.containing(base).is_some())
    }

    /// Bytes written and not fsynced.
    fn unflushed(&self) -> u64 {
        let written = self.progress.written.load(Ordering::Acquire);
        written.saturating_sub(self.progress.durable.load(Ordering::Acquire))
    }

    /// Fsyncs all segments between the durable and the written position.
    pub(super) fn flush_written(&self) -> Result<()> {
        // After a failed write or fsync nothing counts as durable any more.
        if let Some(reason) = self.progress.write_failure() {
            return Err(StoreError::WriteFailed(reason));
        }
        // Without the lock, the epoch could be from after a truncation and the positions from before it.
        let moving = self.progress.moving.lock();
        let epoch = self.progress.epoch.load(Ordering::Acquire);
        let written = self.progress.written.load(Ordering::Acquire);
        let durable = self.progress.durable.load(Ordering::Acquire);
        drop(moving);
        let position = self.segments.sync(durable, written)?;
        // A truncation in between means that these positions hold other bytes. The next call fsyncs them.
        let _moving = self.progress.moving.lock();
        if self.progress.epoch.load(Ordering::Acquire) == epoch {
            self.progress.durable.fetch_max(position, Ordering::AcqRel);
        }
        Ok(())
    }
}
