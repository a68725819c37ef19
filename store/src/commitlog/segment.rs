//! One file of the commitlog: reading, mapping, clearing and syncing it.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::format::segment_name;
use super::recent_reads::RecentReads;
use crate::error::{Result, StoreError};
use crate::io_error::{is_damage, is_no_space};
use crate::mapped;
use crate::testing::sabotage::sync_data;
use crate::vfs::{File, page_cache};

/// Bytes zeroed at once.
const ZEROS: usize = 256 * 1024;

/// The first segment of a log gets its disk space in steps, so that an empty set is small. This is the first step,
/// bytes; half of it holds the largest entry.
const FIRST_STEP: u64 = 32 * 1024 * 1024;

/// Bytes of a segment that should have disk space while the log ends at `end`: all of them, except that the first
/// segment doubles its part whenever half of it is written.
pub(super) fn wanted_space(base: u64, size: u64, end: u64) -> u64 {
    match base {
        0 => (2 * end + 1).next_power_of_two().max(FIRST_STEP).min(size),
        _ => size,
    }
}

/// With so many bytes that wait for their fsync, creating a file can take longer than filling half a segment.
const HEAVY_WRITES: u64 = 32 * 1024 * 1024;

/// Whether the next segment should exist, when this one is written up to `end` and fsynced up to `durable`.
pub(super) fn needs_next(size: u64, end: u64, durable: u64) -> bool {
    end % size >= size / 2 || end.saturating_sub(durable) >= HEAVY_WRITES
}

/// One file of the commitlog.
pub struct Segment {
    /// Position of its first byte.
    pub base: u64,
    /// Its length, bytes.
    pub size: u64,
    /// Its only descriptor.
    pub file: Arc<dyn File>,
    /// Whether an fsync of the file has failed. The content on disk is unknown then, and later fsyncs do not report it.
    unsynced: Mutex<Unsynced>,
    map: OnceLock<Bytes>,
    /// Bytes for which the disk has blocks.
    reserved: AtomicU64,
    /// Shared with everything that was read through the map: a deleted file takes disk space until all of it is
    /// dropped.
    pub(super) used: Arc<()>,
    /// One bit for each range of the sparse index: this process has verified its checksums.
    verified: Vec<AtomicU64>,
    /// Parts that are verified and in memory.
    pub(super) recent: RecentReads,
    /// Locked by the reader that reads ahead.
    pub(super) reading_ahead: Mutex<()>,
}

/// A map that counts as in use.
struct Used {
    map: Bytes,
    _by: Arc<()>,
}

impl AsRef<[u8]> for Used {
    fn as_ref(&self) -> &[u8] {
        &self.map
    }
}

/// The result of the last fsync.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unsynced {
    /// No fsync has failed.
    Nothing,
    /// The disk had no space. Everything since the last successful fsync must be written again.
    ForRoom,
    /// An fsync failed for another reason. Only another process may read the file.
    ForGood,
}

impl Segment {
    pub(super) fn new(base: u64, size: u64, file: Arc<dyn File>, regions: u64) -> Arc<Self> {
        let words = (size / regions / 64 + 1) as usize;
        let segment = Self {
            base,
            size,
            file,
            unsynced: Mutex::new(Unsynced::Nothing),
            map: OnceLock::new(),
            reserved: AtomicU64::new(0),
            used: Arc::default(),
            verified: (0..words).map(|_| AtomicU64::new(0)).collect(),
            recent: RecentReads::default(),
            reading_ahead: Mutex::default(),
        };
        segment.look_at_blocks();
        Arc::new(segment)
    }

    fn look_at_blocks(&self) {
        let taken = self.file.taken().unwrap_or(0);
        self.reserved.store(taken, Ordering::Release);
    }

    /// Whether the disk has the blocks that [`wanted_space`] asks for. Without them a write may find no space.
    pub fn is_reserved(&self, end: u64) -> bool {
        self.reserved.load(Ordering::Acquire) >= wanted_space(self.base, self.size, end)
    }

    /// Reserves blocks for the first `bytes` of the file, where the file system can do that.
    ///
    /// # Errors
    /// I/O, also when the disk is full.
    pub(super) fn reserve(&self, bytes: u64) -> Result<()> {
        let reserved = self.file.allocate(bytes);
        reserved.map_err(|e| {
            StoreError::io(format!("reserve segment {}", segment_name(self.base)), e)
        })?;
        self.look_at_blocks();
        Ok(())
    }

    /// A reference-counted slice of the file, without a copy. Reads it into memory unless it is `resident`.
    ///
    /// # Errors
    /// I/O.
    pub fn view(&self, position: u64, len: usize, resident: bool) -> Result<Bytes> {
        let failed = |e| StoreError::io(format!("read {len} bytes at {position}"), e);
        let at = position - self.base;
        if let Some(view) = self.file.read_view(at, len).map_err(failed)? {
            return Ok(view);
        }
        let at = at as usize;
        let slice = self.map()?.slice(at..at + len);
        if !resident {
            if page_cache::is_required() {
                // This read fails unless all pages are cached. The systemd units do not allow mincore(2).
                self.read_at(position, len)?;
            }
            let _call = crate::vfs::running_calls::RunningCall::begin();
            mapped::make_resident(&slice).map_err(failed)?;
        }
        Ok(slice)
    }

    fn map(&self) -> Result<&Bytes> {
        if let Some(map) = self.map.get() {
            return Ok(map);
        }
        let mapped = self.file.map(self.size);
        let map = mapped
            .map_err(|e| StoreError::io(format!("map segment {}", segment_name(self.base)), e))?;
        let map = Bytes::from_owner(Used {
            map,
            _by: self.used.clone(),
        });
        Ok(self.map.get_or_init(|| map))
    }

    /// Reads bytes at a position of the log. They must lie in this segment.
    ///
    /// # Errors
    /// I/O.
    pub fn read_at(&self, position: u64, len: usize) -> Result<Vec<u8>> {
        let mut buf = vec![0; len];
        let read = self.file.read_exact_at(&mut buf, position - self.base);
        read.map_err(|e| StoreError::io(format!("read {len} bytes at {position}"), e))?;
        Ok(buf)
    }

    /// Makes all writes durable. After a failure it never tries again: the kernel reports a failed write-back once, and
    /// the next fsync of the same descriptor succeeds without it.
    ///
    /// # Errors
    /// I/O, of this call or an earlier one.
    pub fn sync(&self) -> Result<()> {
        let mut unsynced = self.unsynced.lock();
        let failed = |e| StoreError::io(format!("fdatasync segment {}", self.base), e);
        match *unsynced {
            Unsynced::Nothing => {}
            Unsynced::ForRoom => return Err(failed(io::ErrorKind::StorageFull.into())),
            Unsynced::ForGood => {
                let what = format!("an earlier fdatasync of segment {} failed", self.base);
                return Err(StoreError::WriteFailed(what));
            }
        }
        let synced = sync_data(self.file.as_ref()).map_err(failed);
        *unsynced = match &synced {
            Ok(()) => Unsynced::Nothing,
            Err(error) if is_no_space(error) => Unsynced::ForRoom,
            Err(_) => Unsynced::ForGood,
        };
        synced
    }

    /// Everything that an fsync without disk space concerned has been written again.
    pub(super) fn written_again(&self) {
        let mut unsynced = self.unsynced.lock();
        if *unsynced == Unsynced::ForRoom {
            *unsynced = Unsynced::Nothing;
        }
    }

    /// Whether the checksums of the `nth` range were verified.
    pub fn is_verified(&self, nth: u64) -> bool {
        let word = self.verified.get((nth / 64) as usize);
        word.is_some_and(|w| w.load(Ordering::Relaxed) & (1 << (nth % 64)) != 0)
    }

    /// Marks the `nth` range as verified.
    pub fn set_verified(&self, nth: u64) {
        if let Some(word) = self.verified.get((nth / 64) as usize) {
            word.fetch_or(1 << (nth % 64), Ordering::Relaxed);
        }
    }

    /// Makes every range verify its checksums again, because the file was repaired or may be damaged.
    pub fn forget_verified(&self) {
        self.verified
            .iter()
            .for_each(|w| w.store(0, Ordering::Relaxed));
        self.recent.clear();
    }

    /// Makes `[from, to)` read as zeros, so that no byte of a truncated entry comes back.
    pub(super) fn clear(&self, from: u64, to: u64) -> Result<()> {
        if from >= to {
            return Ok(());
        }
        match self.file.zero_range(from - self.base, to - from) {
            Ok(()) => Ok(()),
            Err(e) if e.kind() == io::ErrorKind::Unsupported => self.zero(from, to),
            Err(e) => Err(StoreError::io(format!("clear {from}..{to}"), e)),
        }
    }

    /// As [`Segment::clear`], for the whole rest of the file at a start. On file systems that cannot zero a range, it
    /// stops at the first megabyte of zeros: a segment is written from front to back.
    pub(super) fn clear_rest(&self, from: u64) -> Result<()> {
        const CHUNK: u64 = 1024 * 1024;
        let mut end = self.base + self.size;
        // Zeroing a range reserves it, so the part that needs no disk space yet is cut off instead.
        let wanted = wanted_space(self.base, self.size, from);
        if wanted < self.size && self.file.set_len(wanted).is_ok() {
            let extended = self.file.set_len(self.size);
            extended.map_err(|e| StoreError::io("extend the first segment", e))?;
            self.look_at_blocks();
            end = self.base + wanted;
        }
        if from >= end || self.file.zero_range(from - self.base, end - from).is_ok() {
            return Ok(());
        }
        let mut at = from;
        while at < end {
            let len = (end - at).min(CHUNK);
            let used = match self.read_at(at, len as usize) {
                // There may be no block behind the last byte, and no disk space for one.
                Ok(bytes) => match bytes.iter().rposition(|b| *b != 0) {
                    Some(last) => last as u64 + 1,
                    None => return Ok(()),
                },
                Err(error) if !is_damage(&error) => return Err(error),
                // Unreadable bytes are overwritten.
                Err(_) => len,
            };
            self.zero(at, at + used)?;
            at += len;
        }
        Ok(())
    }

    /// Writes zeros.
    pub(super) fn zero(&self, from: u64, to: u64) -> Result<()> {
        let zeros = Bytes::from(vec![0; ZEROS]);
        let mut at = from;
        while at < to {
            let len = (to - at).min(ZEROS as u64);
            let written = self
                .file
                .write_all_vectored_at(&[zeros.slice(..len as usize)], at - self.base);
            written.map_err(|e| StoreError::io(format!("clear {len} bytes at {at}"), e))?;
            at += len;
        }
        Ok(())
    }
}
