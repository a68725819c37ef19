//! The commitlog: RocketMQ's message log and the Raft log in one.
//!
//! [`CommitLog`] is a cheap handle. One storage thread writes; the caller performs small appends itself (`short_cut`).
//! Any thread reads.
//!
//! Invariants, asserted where they are kept:
//! - Indexes are consecutive. Terms never decrease. Every entry repeats the CRC of the entry before it.
//! - `durable ≤ written ≤ end`. Maps are read below `written`, and only for committed entries.
//! - No truncation removes a committed entry.
//! - The next offset of every queue is a function of the log: only `append` and `truncate_after` change it.

mod append;
mod checkpoint;
mod cut_off;
pub mod damage;
pub mod draft;
pub mod entry_index;
pub mod format;
mod imported;
mod log_time;
pub mod marks;
mod open;
mod ops;
mod options;
pub(crate) mod parsed;
mod prepend;
mod progress;
pub mod queue_offsets;
mod read;
mod reader;
mod recent_reads;
mod records;
mod recovery;
pub(crate) mod reserve;
mod rewrite;
mod sealed;
mod segment;
mod segments;
mod short_cut;
mod shorten;
pub mod tail;
mod thread;
mod visit;
pub mod vote;
mod write_back;
mod writer;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

pub use self::append::AppendBatch;
use self::damage::Damage;
use self::entry_index::EntryIndex;
pub use self::log_time::{CLOCK_WAS_AHEAD_MS, log_time};
use self::marks::Mark;
pub use self::ops::Done;
use self::ops::{Append, LogOp, Purge, SegmentsOp};
pub use self::options::{Drive, FlushEvery, FlushPolicy, LogOptions};
pub use self::parsed::ParsedEntry;
pub use self::prepend::EarlierSegments;
pub(crate) use self::prepend::remove_earlier;
pub use self::progress::WriteProgress;
use self::queue_offsets::QueueOffsets;
pub use self::records::LogWindow;
use self::reserve::Reserve;
use self::segments::Segments;
pub use self::short_cut::DirectWrites;
use self::short_cut::ShortCut;
pub use self::tail::TailBudget;
use self::tail::{LogTail, RawEntry};
use self::writer::SegmentWriter;
use crate::error::Result;
use crate::io_error::is_no_space;
use crate::vfs::FileSystem;

/// Index and term of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The term comes first, because Raft orders log ids by it.
    pub term: u64,
    /// Number of the entry in the log.
    pub index: u64,
}

struct LogState {
    /// The last purged entry.
    purged: Option<Mark>,
    /// The last entry; the last purged one when the log is empty.
    last: Option<Mark>,
    index: EntryIndex,
    tail: LogTail,
    offsets: QueueOffsets,
    /// Truncations that are not performed on the files yet. Until then `durable` may count bytes of removed entries.
    truncating: u32,
    /// Index of the last committed entry.
    committed_index: Option<u64>,
}

impl LogState {
    fn end(&self) -> u64 {
        self.last.map_or(0, |l| l.position)
    }

    /// The newest indexed entry that ends at or before `end`: the next start can begin its checks there.
    fn checkpoint_at(&self, end: u64) -> Option<Mark> {
        let last = self.last?;
        let below = end.min(last.position).checked_sub(1)?.min(last.start);
        let point = self.index.at_or_before_position(below)?;
        Some(Mark {
            index: point.index,
            term: last.term,
            start: point.position,
            position: point.position,
            crc: 0,
            store_timestamp: last.store_timestamp,
        })
    }

    /// Makes it the last entry. The caller adds it to the tail.
    fn note(&mut self, entry: &RawEntry, store_timestamp: i64, segment_size: u64) {
        let h = &entry.header;
        self.index.add(h.index, h.position, segment_size);
        self.last = Some(Mark {
            index: h.index,
            term: h.term,
            start: h.position,
            position: entry.end(),
            crc: h.crc,
            store_timestamp,
        });
    }
}

struct LogShared {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    segments: Arc<Segments>,
    state: Mutex<LogState>,
    progress: Arc<WriteProgress>,
    /// Everything before this position is committed and may be read through maps.
    committed: AtomicU64,
    /// Locked while the checkpoint file changes. Holds the base of the segment that the last checkpoint lay in.
    checkpoint_lock: Mutex<u64>,
    /// Damaged ranges, oldest first.
    damage: Mutex<Vec<Damage>>,
    /// Locked while the damage file is written.
    damage_file: Mutex<()>,
    /// The last start cut off more than a torn write.
    cut_short: bool,
    /// A thread performs purges. It may wait for earlier writes.
    purges_may_wait: bool,
    /// A purge that is not performed on the files yet.
    late_purge: Mutex<Option<Purge>>,
    /// Disk space that is kept for writes on a full disk.
    reserve: Arc<Reserve>,
}

/// Performs the writes.
enum Driver {
    Threads {
        stop_flusher: Sender<()>,
        flusher: JoinHandle<()>,
    },
    Caller {
        writer: Box<SegmentWriter>,
        queue: Receiver<LogOp>,
    },
}

/// A handle to the log of one replica.
#[derive(Clone)]
pub struct CommitLog {
    shared: Arc<LogShared>,
    driver: Arc<Mutex<Option<Driver>>>,
    ops: Sender<LogOp>,
    /// Lets the caller perform small writes without waking the storage thread.
    short_cut: Option<Arc<ShortCut>>,
    segments_thread: Option<Sender<SegmentsOp>>,
    vote: Arc<Mutex<Option<Vec<u8>>>>,
}

impl CommitLog {
    /// The last purged entry and the last entry.
    pub fn bounds(&self) -> (Option<EntryId>, Option<EntryId>) {
        let state = self.shared.state.lock();
        let id = |m: &Mark| EntryId {
            term: m.term,
            index: m.index,
        };
        (state.purged.as_ref().map(id), state.last.as_ref().map(id))
    }

    /// Position after the last entry.
    pub fn end(&self) -> u64 {
        self.shared.state.lock().end()
    }

    /// Store time of the last message, milliseconds since the epoch; `None` before the first message.
    pub fn last_stored_ms(&self) -> Option<i64> {
        let last = self.shared.state.lock().last;
        last.map(|mark| mark.store_timestamp)
            .filter(|time| *time > 0)
    }

    /// First position that the log still has.
    pub fn start(&self) -> u64 {
        let purged = self.shared.state.lock().purged.map_or(0, |m| m.position);
        purged.max(self.shared.segments.first_base().unwrap_or(0))
    }

    /// As [`CommitLog::start`], after a crash. A purge reaches the files later, and may wait for disk space.
    pub(crate) fn durable_start(&self) -> u64 {
        let noted = *self.shared.progress.noted_start.lock();
        let first = self.shared.segments.first_base().unwrap_or(0);
        noted.max(first).min(self.start())
    }

    /// The highest start for which a purge does not wait for the writer.
    pub(crate) fn purge_limit(&self) -> u64 {
        self.shared.purge_limit()
    }

    /// Calls `told` once, with the reason, when the log stops writing for good.
    pub fn on_write_failure(&self, told: impl Fn(&str) + Send + Sync + 'static) {
        let _ = self.shared.progress.on_write_failure.set(Box::new(told));
    }

    /// Calls `told` whenever damage is found.
    pub fn on_damage(&self, told: impl Fn() + Send + Sync + 'static) {
        let _ = self.shared.progress.damaged.set(Box::new(told));
    }

    /// Makes every range verify its checksums again at the next read.
    pub fn forget_verified(&self) {
        self.shared.segments.forget_verified();
    }

    /// Index of an entry at or before a byte position; 0 when no such entry is known.
    pub fn index_at(&self, position: u64) -> u64 {
        let state = self.shared.state.lock();
        let point = state.index.at_or_before_position(position);
        point.map_or(0, |p| p.index)
    }

    /// How far the files are written and fsynced.
    pub fn progress(&self) -> &WriteProgress {
        &self.shared.progress
    }

    /// How long the latest fsyncs of appended entries took.
    pub fn fsync_times(&self) -> crate::recent_times::RecentTimes {
        self.shared.segments.fsync_times.lock().clone()
    }

    /// The bytes at the end of the log that stay in memory.
    pub fn tail_limit(&self) -> usize {
        self.shared.state.lock().tail.limit()
    }

    /// Bytes of log that are written but not committed.
    pub fn uncommitted(&self) -> u64 {
        let written = self.shared.progress.written.load(Ordering::Acquire);
        written.saturating_sub(self.shared.committed.load(Ordering::Acquire))
    }

    /// Marks the entries before `position` as committed; `index` is the last of them.
    pub fn set_committed(&self, position: u64, index: u64) {
        let mut state = self.shared.state.lock();
        state.offsets.forget_undo(index);
        state.committed_index = state.committed_index.max(Some(index));
        // A snapshot may end at the beginning of a segment that does not exist yet.
        let position = position.min(state.end());
        self.shared.committed.fetch_max(position, Ordering::AcqRel);
    }

    /// Starts an append; [`AppendBatch::submit`] ends it.
    pub fn append(&self) -> AppendBatch<'_> {
        AppendBatch {
            log: self,
            writes: Vec::new(),
            durable: false,
        }
    }

    /// The parsed form of an entry, for apply. The log has it only once, and only for an entry in memory. Otherwise the entry is
    /// parsed now.
    pub fn take_parsed(&self, entry: &RawEntry) -> ParsedEntry {
        let kept = self.shared.state.lock().tail.take_parsed(&entry.header);
        kept.unwrap_or_else(|| ParsedEntry::of(&entry.header, &entry.bytes))
    }

    /// Performs the waiting operations when no thread does ([`Drive::Caller`]). Returns the number of groups.
    pub fn step(&self) -> usize {
        let mut driver = self.driver.lock();
        let Some(Driver::Caller { writer, queue }) = driver.as_mut() else {
            return 0;
        };
        let mut groups = 0;
        if writer.waiting() > 0 || self.shared.segments.has_unsynced() {
            thread::run_group(writer, None, queue, &self.shared.checkpoint_lock);
            groups += 1;
        }
        while let Ok(first) = queue.try_recv() {
            thread::run_group(writer, Some(first), queue, &self.shared.checkpoint_lock);
            groups += 1;
        }
        self.shared.purge_late();
        while self.shared.keep() {}
        groups
    }

    /// Changes the flush policy. After a change to [`FlushPolicy::Sync`], every append that was ever answered is durable.
    pub(crate) fn set_flush_policy(&self, policy: FlushPolicy) -> Result<()> {
        let (progress, syncs) = (&self.shared.progress, policy == FlushPolicy::Sync);
        if syncs {
            // Most of the work is done while appends go on.
            self.flush()?;
        }
        let _between_groups = progress.group.lock();
        if syncs {
            self.flush()?;
        }
        progress.syncs.store(syncs, Ordering::Release);
        Ok(())
    }

    /// Fsyncs everything written so far.
    ///
    /// # Errors
    /// I/O. Unless the disk is full, the log accepts no further writes then.
    pub fn flush(&self) -> Result<()> {
        let flushed = self.shared.flush_written();
        flushed.inspect_err(|error| {
            if !is_no_space(error) {
                self.shared.progress.fail_writes(&error.to_string());
            }
        })
    }

    /// Fsyncs everything written so far, and returns whether a trim that relies on the entries before `position` may
    /// go on. It does not wait for them to be written. On a full disk the trim always goes on, because it makes the space
    /// that the writes wait for.
    ///
    /// # Errors
    /// As [`CommitLog::flush`], except for a full disk.
    pub(crate) fn flush_for_trim(&self, position: u64) -> Result<bool> {
        let progress = &self.shared.progress;
        // A state from a snapshot may end at the beginning of a segment that does not exist yet.
        let position = position.min(self.end());
        let is_written = progress.written.load(Ordering::Acquire) >= position;
        match self.flush() {
            Ok(()) => Ok(is_written || progress.writer_waits.load(Ordering::Acquire)),
            Err(error) if is_no_space(&error) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Bytes that the existing segments have left for appends.
    pub fn place_left(&self) -> u64 {
        let end = self.end();
        let last = self.shared.segments.bases().last().copied();
        last.map_or(0, |last| (last + self.segment_size()).saturating_sub(end))
    }

    /// Bytes of purged segments that still take disk space: they are being deleted, or a reader holds them.
    pub fn not_yet_free(&self) -> u64 {
        self.shared.segments.not_yet_free()
    }

    /// Creates or refills the reserve for a full disk, when the disk has room for it.
    ///
    /// # Errors
    /// I/O.
    pub fn tend_reserve(&self) -> Result<()> {
        self.shared.reserve.tend()
    }

    /// Whether the log was closed while writes waited for disk space. The newest entries are not in the files then.
    pub fn is_unwritten(&self) -> bool {
        self.shared.progress.unwritten.load(Ordering::Acquire)
    }

    /// Writes the checkpoint and the sparse indexes now.
    ///
    /// # Errors
    /// I/O. It only makes the next start slower.
    pub fn checkpoint(&self) -> Result<()> {
        self.shared.save_checkpoint()
    }

    /// Persists the vote after everything that was queued before it.
    pub fn save_vote(&self, bytes: Vec<u8>, done: Done) {
        *self.vote.lock() = Some(bytes.clone());
        self.send(LogOp::SaveVote { bytes, done });
    }

    /// The last vote that [`CommitLog::save_vote`] got, or that the start found.
    pub fn vote(&self) -> Option<Vec<u8>> {
        self.vote.lock().clone()
    }

    fn send(&self, op: LogOp) {
        if let Some(short_cut) = &self.short_cut {
            short_cut.queued();
        }
        if let Err(failed) = self.ops.send(op) {
            let done = match failed.0 {
                LogOp::Append(Append { done, .. })
                | LogOp::Truncate { done, .. }
                | LogOp::Restart { done, .. }
                | LogOp::SaveVote { done, .. } => done,
            };
            done(Err("the storage thread has ended".to_owned()));
        }
    }

    /// The next offset of a queue, as the log implies it.
    pub fn next_queue_offset(&self, topic: &str, queue_id: i32) -> i64 {
        self.shared.state.lock().offsets.get(topic, queue_id)
    }

    /// Writes everything out, fsyncs, saves the checkpoint and ends the threads. Later operations fail.
    pub fn close(&self) {
        self.step();
        let Some(driver) = self.driver.lock().take() else {
            return;
        };
        self.shared.progress.closing.store(true, Ordering::Release);
        let Driver::Threads {
            stop_flusher,
            flusher,
        } = driver
        else {
            if let Err(error) = self.flush() {
                tracing::warn!(%error, "the log was not closed cleanly");
                self.shared
                    .progress
                    .unwritten
                    .store(true, Ordering::Release);
            } else if let Err(error) = self.checkpoint() {
                tracing::warn!(%error, "the checkpoint could not be written: the next start checks more of the log");
            }
            return;
        };
        // A barrier: when it is answered, everything queued before it is written.
        let (tx, rx) = std::sync::mpsc::channel();
        let done: Done = Box::new(move |_| {
            let _ = tx.send(());
        });
        let barrier = LogOp::Append(Append {
            writes: Vec::new(),
            end: self.end(),
            durable: false,
            done,
        });
        if self.ops.send(barrier).is_ok() {
            let _ = rx.recv_timeout(CLOSE_WAIT);
        }
        if let Some(short_cut) = &self.short_cut {
            short_cut.close();
        }
        let _ = stop_flusher.send(());
        if flusher.join().is_err() {
            tracing::error!("the flusher thread panicked");
        }
        if let Some(segments_thread) = &self.segments_thread {
            let _ = segments_thread.send(SegmentsOp::Look);
        }
        // The storage thread ends when the last handle is dropped; nothing waits for it.
    }

    /// Whether [`CommitLog::close`] was called.
    pub fn is_closed(&self) -> bool {
        self.shared.progress.closing.load(Ordering::Acquire)
    }

    /// `mappedFileSizeCommitLog`, bytes.
    pub fn segment_size(&self) -> u64 {
        self.shared.segments.size()
    }

    /// Directory of the segments.
    pub fn dir(&self) -> &Path {
        self.shared.segments.dir()
    }
}

/// Longest time that closing waits for queued writes.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

impl LogShared {
    fn anchor_path(&self) -> PathBuf {
        self.dir.join("anchor")
    }

    fn checkpoint_path(&self) -> PathBuf {
        self.dir.join("checkpoint")
    }
}
