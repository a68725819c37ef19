//! Message positions by key: RocketMQ's `IndexFile`, in another format. The index is derived from the commitlog and
//! divided like the log's segments. So it expires with them, and a query for a time range reads only the segments of
//! that time.
//!
//! One thread adds messages to a run in memory. Another thread sorts a full run and writes it to a file. Adding waits
//! only when several more runs are full before that is done. In the background the runs of a complete segment are merged into
//! one sealed file. The index stores hashes of keys. Different keys can have the same hash, so a query reads each
//! message and compares the key itself.
//!
//! A crash loses the run in memory: [`KeyIndex::covered`] says from where messages must be added again. Damage loses
//! whole files: [`KeyIndex::gaps`] lists the segments to read again for [`KeyIndex::rebuild`].
//!
//! On a full disk full runs wait in memory. If there are too many, the oldest one is dropped, and its segment
//! becomes a gap.

mod descriptors;
mod file;
mod format;
mod inspect;
mod merge;
mod rebuild;
mod recover;
mod run_thread;
mod shared;
mod start;
mod state;
#[cfg(test)]
mod tests;
mod write;

pub use crate::key_hash::{hashes, key_hash};
pub use format::MessageKeys;
pub use inspect::{Inspected, inspect, segments};
pub use rebuild::GapBuilder;

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;

use crate::commitlog::format::{MAX_SEGMENT_SIZE, MIN_SEGMENT_SIZE};
use crate::error::{Result, StoreError};
use crate::vfs::FileSystem;
use descriptors::Descriptors;
use run_thread::RunThread;
use shared::IndexShared;
use state::RunLimits;

/// Entries of a full run.
pub const RUN_ENTRIES: usize = 32_768;
/// Bytes of log after which a run is written even if it is not full, unless another one is being written.
pub const RUN_BYTES: u64 = 64 * 1024 * 1024;
/// Files that queries keep open.
pub const MAX_DESCRIPTORS: usize = 64;

/// Figures for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyIndexStats {
    /// Entries in files and in memory.
    pub entries: u64,
    /// Files.
    pub files: u64,
    /// Their bytes on disk.
    pub bytes: u64,
}

/// The key index of a replica. One thread adds messages, any thread queries, and one thread maintains the files.
pub struct KeyIndex {
    shared: Arc<IndexShared>,
}

impl KeyIndex {
    /// Opens or creates the index in `dir`, for a log with segments of `segment_size` bytes (64 KiB to 2 GiB). Deletes
    /// damaged and torn files: the messages in them are then listed by [`KeyIndex::gaps`], or come after
    /// [`KeyIndex::covered`].
    ///
    /// # Errors
    /// I/O; [`StoreError::Refused`] for an invalid segment size.
    pub fn open(fs: Arc<dyn FileSystem>, dir: PathBuf, segment_size: u64) -> Result<KeyIndex> {
        let limits = RunLimits {
            entries: RUN_ENTRIES,
            bytes: RUN_BYTES,
        };
        Self::open_with(fs, dir, segment_size, limits)
    }

    fn open_with(
        fs: Arc<dyn FileSystem>,
        dir: PathBuf,
        segment_size: u64,
        limits: RunLimits,
    ) -> Result<KeyIndex> {
        if !(MIN_SEGMENT_SIZE..=MAX_SEGMENT_SIZE).contains(&segment_size) {
            return Err(StoreError::Refused(format!(
                "a segment of {segment_size} bytes is not in [{MIN_SEGMENT_SIZE}, {MAX_SEGMENT_SIZE}]"
            )));
        }
        let state = recover::recover(fs.as_ref(), &dir, segment_size, limits)?;
        let shared = IndexShared {
            fs,
            dir,
            segment_size,
            state: Mutex::new(state),
            writer: Mutex::new(()),
            run: Mutex::new(()),
            beside: RunThread::default(),
            maintenance: Mutex::new(()),
            descriptors: Descriptors::new(MAX_DESCRIPTORS),
            epoch: AtomicU64::new(0),
        };
        Ok(KeyIndex {
            shared: Arc::new(shared),
        })
    }

    /// The files cover the log before this position, except for purged parts and gaps. After a restart the caller adds
    /// the messages from here on. It can be less than the start of the log when files were lost: then the caller calls
    /// [`KeyIndex::trim`] or [`KeyIndex::reset`] first.
    pub fn covered(&self) -> u64 {
        self.shared.state.lock().covered()
    }

    /// Ranges `[from, to)` of complete segments that must be read from the log again, oldest first. Each lies in one
    /// segment. Their remaining files still answer queries.
    pub fn gaps(&self) -> Vec<(u64, u64)> {
        self.shared.state.lock().gaps()
    }

    /// Deletes everything and begins at `position`: after a snapshot was installed, or when the log does not begin at
    /// 0. Adding works again after an earlier failure.
    ///
    /// # Errors
    /// I/O. The next start deletes the rest.
    pub fn reset(&self, position: u64) -> Result<()> {
        self.shared.reset(position)
    }

    /// Whether adding this many keys, of messages that end at `position`, may write and fsync a file.
    pub fn may_write(&self, position: u64, keys: usize) -> bool {
        let state = self.shared.state.lock();
        // The keys may fill one run, and a segment's end may cut off another.
        let waits = state.pending.len() + 1 >= self.shared.max_pending();
        waits && state.fills(position, keys)
    }

    /// Adds keys and empties `keys`. Positions never decrease, and all keys of a message come together. Messages before
    /// the last known position were added earlier and are ignored. May write a run.
    ///
    /// # Errors
    /// I/O; after that always [`StoreError::WriteFailed`].
    pub fn add(&self, keys: &mut MessageKeys) -> Result<()> {
        let added = self.shared.add(&keys.0);
        keys.0.clear();
        added
    }

    /// Declares that all messages before `position` were added. May write a run.
    ///
    /// # Errors
    /// As [`KeyIndex::add`].
    pub fn advance(&self, position: u64) -> Result<()> {
        self.shared.advance(position)
    }

    /// Writes the run in memory whatever its size, at a clean stop. Messages at or after the last position of
    /// [`KeyIndex::advance`] stay in memory.
    ///
    /// # Errors
    /// As [`KeyIndex::add`].
    pub fn flush(&self) -> Result<()> {
        self.shared.flush()
    }

    /// Writes the run that waits for disk space, and merges the files of complete segments; returns the number of
    /// segments. For a background thread.
    ///
    /// # Errors
    /// I/O. Nothing is lost.
    pub fn maintain(&self) -> Result<usize> {
        self.shared.maintain()
    }

    /// Calls `visit` with the positions of messages that may have the key and a store time in `[begin_ms, end_ms]`,
    /// newest first, until it returns `Break`. A few messages may have another key with the same hash, so the caller
    /// compares the key. A damaged file becomes a gap, and the query continues without it.
    ///
    /// # Errors
    /// Errors of `visit`.
    pub fn query(
        &self,
        topic: &str,
        key: &str,
        begin_ms: i64,
        end_ms: i64,
        visit: &mut dyn FnMut(u64) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let hash = key_hash(topic, key);
        self.shared.query(hash, begin_ms, end_ms, visit)
    }

    /// Deletes segments that end at or before `log_start`.
    ///
    /// # Errors
    /// I/O.
    pub fn trim(&self, log_start: u64) -> Result<()> {
        self.shared.trim(log_start)
    }

    /// Lets the index begin with a log that has got earlier segments. They become [`KeyIndex::gaps`].
    ///
    /// # Errors
    /// I/O. They are gaps all the same, until the next start.
    pub fn extend_to(&self, log_start: u64) -> Result<()> {
        self.shared.extend_to(log_start)
    }

    /// Deletes everything. The index begins at 0 then.
    ///
    /// # Errors
    /// I/O.
    pub fn clear(&self) -> Result<()> {
        self.shared.reset(0)
    }

    /// Rebuilds one of [`KeyIndex::gaps`]. The caller adds all messages of the log in `[from, to)` in order, and then
    /// finishes.
    pub fn rebuild(&self, from: u64, to: u64) -> GapBuilder {
        GapBuilder::new(self.shared.clone(), from, to)
    }

    /// Verifies all checksums in the files of the segment at `base`; returns whether all were right. Deletes a damaged
    /// file and makes its segment a gap, as soon as the segment is complete.
    ///
    /// # Errors
    /// I/O errors that do not concern the content of a file.
    pub fn verify(&self, base: u64) -> Result<bool> {
        self.shared.verify(base)
    }

    /// Store time (milliseconds) and position of the last message with a key; zeros when there is none.
    pub fn last(&self) -> (i64, u64) {
        self.shared.state.lock().last
    }

    /// Entries, files, bytes on disk.
    pub fn stats(&self) -> KeyIndexStats {
        self.shared.state.lock().stats()
    }
}
