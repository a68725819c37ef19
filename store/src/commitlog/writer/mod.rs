//! The segment writer takes operations in call order and performs them. In a broker a thread drives it
//! ([`super::thread`]); a test calls [`SegmentWriter::run`].
//!
//! **Group commit.** Callers queue operations and continue. The thread takes all waiting operations at once. It writes
//! consecutive appends with one `pwritev` for each segment. With `SYNC_FLUSH` one `fdatasync` then covers them all,
//! while the next group gathers in the queue. After that it answers every operation.
//!
//! **Order.** Votes, appends and truncations never overtake each other: openraft requires it. After a failed write or
//! fsync the writer stops for good: the content of the file is unknown then, so it never tries again.
//!
//! **A full disk** is not a failure. The operation that found no space waits, with all later ones, and everything is
//! written again: none of it was acknowledged. Only votes do not wait. They need no space, and openraft's core, which
//! purges old segments, waits for them. A vote that is in the file before entries of an earlier term promises nothing
//! new.

mod shorten;

pub(super) use shorten::replace_log_start;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::time::Duration;

use bytes::Bytes;

use super::marks::Marker;
use super::ops::{Append, LogOp, SegmentsOp, Write};
use super::options::FlushPolicy;
use super::progress::WriteProgress;
use super::reserve::Reserve;
use super::segment::{needs_next, wanted_space};
use super::segments::{Segment, Segments};
use super::vote::VoteFile;
use crate::error::{Result, StoreError};
use crate::io_error::is_no_space;
use crate::vfs::{File, FileSystem};

/// Performs operations in order.
pub struct SegmentWriter {
    fs: Arc<dyn FileSystem>,
    segments: Arc<Segments>,
    vote: VoteFile,
    dir: PathBuf,
    progress: Arc<WriteProgress>,
    reserve: Arc<Reserve>,
    /// Operations that are not performed yet, in order. Empty after each run, except when operations wait for disk
    /// space.
    waiting: VecDeque<LogOp>,
    /// Bytes of the log may be in a file up to this position, also bytes that must be written again.
    touched: u64,
    /// Segments written since the last fsync in this group.
    dirty: Vec<Arc<Segment>>,
    marker: Arc<dyn File>,
    boot: u32,
    /// Wakes the segments thread, which creates the next segment. Without it the writer creates segments when it needs
    /// them.
    segments_thread: Option<Sender<SegmentsOp>>,
    /// The position in the log for which the segments thread was last asked to look for disk space.
    asked_at: u64,
    /// Whether the disk has space for the rest of the segment that was written last.
    is_reserved: bool,
}

/// Under heavy writes the segments thread is woken once for so many bytes.
const ASK_STEP: u64 = 8 * 1024 * 1024;

/// How often a full disk is checked again.
pub(super) const LOOK_FOR_SPACE: Duration = Duration::from_millis(200);

impl SegmentWriter {
    /// How far the files are.
    pub(super) fn progress(&self) -> &Arc<WriteProgress> {
        &self.progress
    }

    /// Writes to these opened files.
    #[allow(clippy::too_many_arguments)]
    pub fn new(
        fs: Arc<dyn FileSystem>,
        segments: Arc<Segments>,
        vote: VoteFile,
        dir: &Path,
        policy: FlushPolicy,
        progress: Arc<WriteProgress>,
        reserve: Arc<Reserve>,
        boot: u32,
    ) -> Result<Self> {
        let path = dir.join("marker");
        let marker = fs
            .open(&path, true)
            .map_err(|e| StoreError::io(format!("open {}", path.display()), e))?;
        (progress.syncs).store(policy == FlushPolicy::Sync, Ordering::Release);
        Ok(Self {
            fs,
            segments,
            vote,
            dir: dir.to_path_buf(),
            progress,
            reserve,
            waiting: VecDeque::new(),
            touched: 0,
            dirty: Vec::new(),
            marker,
            boot,
            segments_thread: None,
            asked_at: u64::MAX,
            is_reserved: true,
        })
    }

    /// Fsyncs the marker. When the log gets shorter, an older marker must not come back after a power cut.
    fn sync_marker(&self) -> Result<()> {
        let synced = self.marker.sync_data();
        synced.map_err(|e| StoreError::io("sync the marker", e))
    }

    /// Whether an operation only copies at most `most` bytes into the page cache. It creates nothing, needs no fsync
    /// and does not wait.
    pub(super) fn is_a_copy(&self, op: &LogOp, most: usize) -> bool {
        let LogOp::Append(Append {
            writes,
            durable: false,
            ..
        }) = op
        else {
            return false;
        };
        let bytes: usize = writes.iter().map(|w| w.bytes.len()).sum();
        let has_segment = |w: &Write| self.segments.containing(w.position).is_some();
        self.progress.flush_policy() == FlushPolicy::Async
            && bytes <= most
            && writes.iter().all(has_segment)
    }

    /// Lets the segments thread create segments ahead.
    pub fn with_segments_thread(mut self, segments_thread: Sender<SegmentsOp>) -> Self {
        self.segments_thread = Some(segments_thread);
        self
    }

    /// Writes into the marker how far the log is written. Does not fsync it.
    fn mark(&self, written: u64) -> Result<()> {
        let marker = Marker {
            written,
            durable: self.progress.durable.load(Ordering::Acquire).min(written),
            boot: self.boot,
        };
        let bytes = Bytes::copy_from_slice(&marker.encode());
        self.marker
            .write_all_vectored_at(&[bytes], 0)
            .map_err(|e| StoreError::io("write the marker", e))
    }

    /// Number of operations that wait for disk space, with those behind them.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Whether a queued operation moves the end or the start of the log back.
    pub(super) fn moves_back(&self) -> bool {
        let moves_back = |op: &LogOp| matches!(op, LogOp::Truncate { .. } | LogOp::Restart { .. });
        self.waiting.iter().any(moves_back)
    }

    /// Queues operations.
    pub(super) fn queue(&mut self, ops: impl IntoIterator<Item = LogOp>) {
        self.waiting.extend(ops);
    }

    /// Takes back an operation that found no disk space, when it is the only one.
    pub(super) fn take_back(&mut self) -> Option<LogOp> {
        debug_assert!(
            self.waiting.len() <= 1,
            "the short cut is for one at a time"
        );
        self.waiting.pop_front()
    }

    /// Performs a group and answers every operation.
    pub fn run(&mut self, ops: Vec<LogOp>) {
        self.queue(ops);
        self.perform();
    }

    /// Performs the queued operations and answers them. An operation that finds no disk space stays queued, with all
    /// later ones.
    pub(super) fn perform(&mut self) {
        if let Err(error) = self.write_unsynced_again() {
            if self.has_to_wait(&error) {
                return self.wait();
            }
            let _ = self.settle(Err(error));
        }
        while let Some(op) = self.waiting.pop_front() {
            let done = match op {
                LogOp::Append(first) => self.append(first),
                other => self.run_one(other),
            };
            if !done {
                return self.wait();
            }
        }
        // The segments thread decides whether there is space for more than the waiting operations.
        if self.progress.writer_waits.swap(false, Ordering::AcqRel) {
            self.progress.waits_at.store(0, Ordering::Release);
            self.reserve.answered();
        }
    }

    /// The first queued operation found no disk space. Votes are saved all the same. Appends that a queued truncation
    /// removes need not be written.
    fn wait(&mut self) {
        self.progress.writer_waits.store(true, Ordering::Release);
        self.progress.set_no_space(true);
        if let Some(segments_thread) = &self.segments_thread {
            let _ = segments_thread.send(SegmentsOp::Look);
        }
        let written = self.progress.written.load(Ordering::Acquire);
        let mut kept = VecDeque::with_capacity(self.waiting.len());
        let mut vote_waits = false;
        for op in std::mem::take(&mut self.waiting) {
            match op {
                // An earlier vote that waits must not overwrite a later one.
                LogOp::SaveVote { .. } if vote_waits => kept.push_back(op),
                LogOp::SaveVote { .. } => {
                    self.run_one(op);
                    // If the vote found no space either, it is queued again.
                    vote_waits = !self.waiting.is_empty();
                    kept.append(&mut self.waiting);
                }
                LogOp::Truncate { end, .. } => {
                    forget_from(&mut kept, end, written);
                    kept.push_back(op);
                }
                LogOp::Restart { .. } => {
                    forget_from(&mut kept, 0, written);
                    kept.push_back(op);
                }
                LogOp::Append(_) => kept.push_back(op),
            }
        }
        self.waiting = kept;
    }

    /// Whether an operation is tried again instead of being answered.
    fn has_to_wait(&self, error: &StoreError) -> bool {
        is_no_space(error) && !self.progress.closing.load(Ordering::Acquire)
    }

    /// Performs an append with the appends after it. Returns false when the disk is full; they are queued again then.
    fn append(&mut self, first: Append) -> bool {
        let mut group = vec![first];
        while let Some(LogOp::Append(_)) = self.waiting.front()
            && let Some(LogOp::Append(next)) = self.waiting.pop_front()
        {
            group.push(next);
        }
        let result = self.write_group(&group);
        if result.as_ref().is_err_and(|e| self.has_to_wait(e)) {
            let again = group.into_iter().rev().map(LogOp::Append);
            again.for_each(|op| self.waiting.push_front(op));
            return false;
        }
        let result = self.settle(result);
        for append in group {
            (append.done)(result.clone());
        }
        true
    }

    /// Performs another operation. Returns false when the disk is full; it is queued again then.
    fn run_one(&mut self, op: LogOp) -> bool {
        let result = match &op {
            LogOp::Truncate {
                end, checkpoint, ..
            } => self.truncate(*end, *checkpoint),
            LogOp::Restart {
                start, log_start, ..
            } => self.restart(*start, log_start),
            LogOp::SaveVote { bytes, .. } => self.check().and_then(|()| self.vote.save(bytes)),
            LogOp::Append(_) => Ok(()),
        };
        if let Err(error) = &result
            && self.has_to_wait(error)
        {
            self.reserve.ask();
            self.waiting.push_front(op);
            return false;
        }
        let result = self.settle(result);
        match op {
            LogOp::Truncate { done, .. }
            | LogOp::Restart { done, .. }
            | LogOp::SaveVote { done, .. }
            | LogOp::Append(Append { done, .. }) => done(result),
        }
        true
    }

    fn check(&self) -> Result<()> {
        if self.progress.unwritten.load(Ordering::Acquire) {
            return Err(closed_full());
        }
        self.progress
            .write_failure()
            .map_or(Ok(()), |reason| Err(StoreError::WriteFailed(reason)))
    }

    fn settle(&self, result: Result<()>) -> std::result::Result<(), String> {
        result.map_err(|error| {
            let text = error.to_string();
            match is_no_space(&error) {
                // The log is being closed. The next start finds what was written.
                true => self.progress.unwritten.store(true, Ordering::Release),
                false => self.progress.fail_writes(&text),
            }
            text
        })
    }

    fn write_group(&mut self, group: &[Append]) -> Result<()> {
        self.check()?;
        let progress = self.progress.clone();
        let _one_policy = progress.group.lock();
        let end = group.last().map_or(0, |last| last.end);
        progress.check_order(end)?;
        self.dirty.clear();
        let mut run: Vec<Bytes> = Vec::new();
        let mut run_at = 0;
        let mut run_end = 0;
        for write in group.iter().flat_map(|append| &append.writes) {
            let same_segment =
                run_at / self.segments.size() == write.position / self.segments.size();
            if !run.is_empty() && (run_end != write.position || !same_segment) {
                self.write_run(&run, run_at)?;
                run.clear();
            }
            if run.is_empty() {
                run_at = write.position;
            }
            run_end = write.position + write.bytes.len() as u64;
            run.push(write.bytes.clone());
        }
        if !run.is_empty() {
            self.write_run(&run, run_at)?;
        }
        if self.progress.flush_policy() == FlushPolicy::Sync {
            for segment in std::mem::take(&mut self.dirty) {
                // Everything without an fsync belongs to this group and has just been written.
                segment.written_again();
                self.asking(self.segments.sync_timed(&segment))?;
            }
            self.progress.durable.store(end, Ordering::Release);
        }
        self.progress.written.store(end, Ordering::Release);
        if self.progress.flush_policy() == FlushPolicy::Async
            && group.iter().any(|append| append.durable)
        {
            let durable = self.progress.durable.load(Ordering::Acquire);
            let position = self.asking(self.segments.sync(durable, end))?;
            self.progress.durable.fetch_max(position, Ordering::AcqRel);
        }
        self.asking(self.mark(end))?;
        self.look_ahead(end);
        Ok(())
    }

    /// Asks for the next segment when it is needed, and for disk space once for each step of a segment
    /// that lacks it.
    fn look_ahead(&mut self, end: u64) {
        let size = self.segments.size();
        let base = end / size * size;
        let half = base + size / 2;
        let due = match needs_next(size, end, self.progress.durable.load(Ordering::Acquire)) {
            true if end >= half => half,
            // Once for each step, because an fsync may end before the segments thread looks.
            true => end - end % ASK_STEP + 1,
            false if !self.is_reserved => base + wanted_space(base, size, end) / 2 - 1,
            false => return,
        };
        if let Some(segments_thread) = &self.segments_thread
            && self.asked_at != due
        {
            self.asked_at = due;
            let _ = segments_thread.send(SegmentsOp::Look);
        }
    }

    /// Asks the reserve for space when this operation found none. Segments do not use the reserve.
    fn asking<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|error| {
            if is_no_space(error) {
                self.reserve.ask();
            }
        })
    }

    fn write_run(&mut self, run: &[Bytes], position: u64) -> Result<()> {
        let segment = match self.segments.ensure(position) {
            // The segment was purged while this waited: its entries were applied, and no queue refers to them any more.
            Ok(None) => return Ok(()),
            Ok(Some(segment)) => segment,
            Err(error) => {
                if is_no_space(&error) {
                    self.progress.waits_at.store(position, Ordering::Release);
                }
                return Err(error);
            }
        };
        let len: u64 = run.iter().map(|bytes| bytes.len() as u64).sum();
        self.is_reserved = segment.is_reserved(position + len);
        self.touched = self.touched.max(position + len);
        let written = segment
            .file
            .write_all_vectored_at(run, position - segment.base);
        self.asking(written.map_err(|e| StoreError::io(format!("write at {position}"), e)))?;
        if self.progress.flush_policy() == FlushPolicy::Sync
            && self.dirty.last().is_none_or(|d| d.base != segment.base)
        {
            self.dirty.push(segment);
        }
        Ok(())
    }

    /// Writes the bytes that are not durable again. After an fsync without disk space it is unknown which pages the
    /// disk has, and the next fsync would not report it.
    pub(super) fn write_unsynced_again(&mut self) -> Result<()> {
        if !self.segments.has_unsynced() {
            return Ok(());
        }
        self.check()?;
        let durable = self.progress.durable.load(Ordering::Acquire);
        let written = self.progress.written.load(Ordering::Acquire);
        self.asking(super::rewrite::write_again(
            &self.segments,
            durable,
            written,
        ))?;
        self.segments.written_again();
        let position = self.asking(self.segments.sync(durable, written))?;
        self.progress.durable.fetch_max(position, Ordering::AcqRel);
        Ok(())
    }
}

/// Removes the bytes from `end` on from waiting appends. Bytes that are already written stay for the truncation.
fn forget_from(waiting: &mut VecDeque<LogOp>, end: u64, written: u64) {
    for op in waiting {
        if let LogOp::Append(append) = op {
            append.writes.retain(|write| write.position < end);
            append.end = append.end.min(end.max(written));
        }
    }
}

fn closed_full() -> StoreError {
    StoreError::io(
        "the log was closed while its disk was full",
        std::io::ErrorKind::StorageFull.into(),
    )
}
