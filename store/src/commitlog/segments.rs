//! The segment files: RocketMQ's `MappedFileQueue`. All have the same size. Each is named by the position of its first
//! byte.
//!
//! The next file is created and allocated before it is needed. So an append neither waits for the file system nor fails
//! half-way on a full disk. Purged files are deleted by another thread than the storage thread.
//!
//! A log can be purged only at the boundary between two segments. So the second segment is created even if the disk has
//! no space for all of it: then the first one can be deleted, and there is space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::{FairMutex, Mutex, RwLock};

use super::damage::Damage;
use super::format::{parse_segment_name, segment_name};
pub use super::segment::Segment;
use super::segment::wanted_space;
use crate::error::{Result, StoreError};
use crate::io_error::is_no_space;
use crate::recent_times::RecentTimes;
use crate::vfs::FileSystem;

/// One part in so many of a segment is enough disk space for the begin of the second segment, its snapshot and the
/// metadata, until the first segment is deleted.
const LEAST_PART: u64 = 8;

/// All segments, oldest first.
pub struct Segments {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    size: u64,
    /// Bytes of a range that is verified at once.
    region: u64,
    list: RwLock<Vec<Arc<Segment>>>,
    /// Locked while a file is created, by the storage thread or by the segments thread. Files that end at or before this
    /// position were purged and are not created again. The lock is fair, so the writer waits for one deletion, not for all.
    making: FairMutex<u64>,
    /// An fsync found no disk space.
    unsynced: AtomicBool,
    /// Segments that left the list and whose files are still to be deleted, in order.
    doomed: Mutex<Vec<u64>>,
    /// Segments that left the list and may still be in use.
    leaving: Mutex<Vec<Weak<()>>>,
    /// Writes zeros to a new file, so that no later fsync has to convert unwritten extents.
    warm: bool,
    /// How long the fsyncs of appended entries took.
    pub(super) fsync_times: Mutex<RecentTimes>,
}

/// The segments as found on disk.
pub struct OpenedSegments {
    /// The files.
    pub segments: Segments,
    /// Ranges without data, because a file is missing or too short. They mean nothing beyond the end of the log.
    pub damage: Vec<Damage>,
}

impl Segments {
    /// Opens the files in `dir`, of a log that begins at `start`. Earlier files are left over from an interrupted
    /// purge. Creates missing files and extends short ones, both with zeros.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] for a file at an impossible position or a file that is too long; I/O.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: PathBuf,
        size: u64,
        region: u64,
        start: u64,
        warm: bool,
    ) -> Result<OpenedSegments> {
        fs.make_dir(&dir)
            .map_err(|e| StoreError::io(format!("make {}", dir.display()), e))?;
        let names = fs
            .list(&dir)
            .map_err(|e| StoreError::io(format!("list {}", dir.display()), e))?;
        let segments = Self {
            fs,
            dir,
            size,
            region,
            list: RwLock::new(Vec::new()),
            making: FairMutex::new(0),
            unsynced: AtomicBool::new(false),
            doomed: Mutex::new(Vec::new()),
            leaving: Mutex::default(),
            warm,
            fsync_times: Mutex::default(),
        };
        let mut damage = Vec::new();
        let mut list: Vec<Arc<Segment>> = Vec::new();
        let mut next = start / size * size;
        for base in names.iter().filter_map(|n| parse_segment_name(n)) {
            if base % size != 0 {
                return Err(StoreError::corrupt(
                    segments.path(base).display().to_string(),
                    format!("segments start at multiples of {size}"),
                ));
            }
            if base + size <= start {
                segments.doomed.lock().push(base);
                continue;
            }
            while next < base {
                damage.push(Damage::new(next, next + size));
                list.push(segments.make(next, false)?);
                next += size;
            }
            let (segment, len) = segments.open_one(base)?;
            if len < size {
                damage.push(Damage::new(base + len, base + size));
            }
            list.push(segment);
            next = base + size;
        }
        *segments.list.write() = list;
        segments.unlink_doomed()?;
        Ok(OpenedSegments { segments, damage })
    }

    /// Opens a file, and returns its length, too. It is not added to the list.
    pub(super) fn open_one(&self, base: u64) -> Result<(Arc<Segment>, u64)> {
        let path = self.path(base);
        let failed = |e| StoreError::io(format!("open {}", path.display()), e);
        let file = self.fs.open(&path, false).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        if len > self.size {
            return Err(StoreError::corrupt(
                path.display().to_string(),
                format!("{len} bytes, not {}", self.size),
            ));
        }
        if len < self.size {
            file.allocate(self.size).map_err(failed)?;
        }
        Ok((Segment::new(base, self.size, file, self.region), len))
    }

    fn path(&self, base: u64) -> PathBuf {
        self.dir.join(segment_name(base))
    }

    /// Bytes of each file.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Directory of the files.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The segment that contains a position.
    pub fn containing(&self, position: u64) -> Option<Arc<Segment>> {
        let list = self.list.read();
        let first = list.first()?.base;
        let nth = position.checked_sub(first)? / self.size;
        list.get(usize::try_from(nth).ok()?).cloned()
    }

    /// Makes every range of every segment verify its checksums again.
    pub fn forget_verified(&self) {
        self.list.read().iter().for_each(|s| s.forget_verified());
    }

    /// Base positions, oldest first. The last file may have been created ahead.
    pub fn bases(&self) -> Vec<u64> {
        self.list.read().iter().map(|s| s.base).collect()
    }

    /// First position of the first file.
    pub fn first_base(&self) -> Option<u64> {
        self.list.read().first().map(|s| s.base)
    }

    /// Whether the first file begins at this position, and no purged one waits for its deletion.
    pub fn begins_at(&self, position: u64) -> bool {
        let _making = self.making.lock();
        self.first_base() == Some(position) && self.doomed.lock().is_empty()
    }

    /// Adds the segments that come right before the first one.
    pub fn prepend(&self, earlier: Vec<Arc<Segment>>) {
        self.list.write().splice(..0, earlier);
    }

    /// Deletes files before the first segment, as far as possible.
    pub fn remove_unlisted(&self, bases: impl Iterator<Item = u64>) {
        self.doomed.lock().extend(bases);
        if let Err(error) = self.unlink_doomed() {
            tracing::warn!(%error, "a fetched segment could not be deleted yet");
        }
    }

    /// The segment for a write at `position`. Creates it when it is the next one. `None` when it was purged.
    ///
    /// # Errors
    /// [`StoreError::Io`], also when the disk is full. Nothing has changed then.
    pub fn ensure(&self, position: u64) -> Result<Option<Arc<Segment>>> {
        if let Some(segment) = self.containing(position) {
            return Ok(Some(segment));
        }
        let given_up = self.making.lock();
        // The segments thread may have created it meanwhile.
        if let Some(segment) = self.containing(position) {
            return Ok(Some(segment));
        }
        let base = position / self.size * self.size;
        match base + self.size <= *given_up {
            true => Ok(None),
            false => self.make_next(base).map(Some),
        }
    }

    /// Creates the segment after the one at `last`, if that is still the last one: the log may have been truncated or
    /// restarted.
    ///
    /// # Errors
    /// As [`Segments::ensure`].
    pub fn make_behind(&self, last: u64) -> Result<()> {
        let _making = self.making.lock();
        let is_last = self.list.read().last().is_some_and(|s| s.base == last);
        match is_last {
            true => self.make_next(last + self.size).map(|_| ()),
            false => Ok(()),
        }
    }

    /// Creates the next segment. The caller holds `making`.
    fn make_next(&self, base: u64) -> Result<Arc<Segment>> {
        if self.doomed.lock().contains(&base) {
            self.unlink(base)?;
        }
        let is_second = self.list.read().len() == 1;
        let segment = self.make(base, is_second)?;
        let mut list = self.list.write();
        if let Some(last) = list.last() {
            assert_eq!(
                last.base + self.size,
                segment.base,
                "segments are made one after the other"
            );
        }
        list.push(segment.clone());
        Ok(segment)
    }

    /// Creates a file. `is_second`: it may have less disk space than its length.
    fn make(&self, base: u64, is_second: bool) -> Result<Arc<Segment>> {
        let path = self.path(base);
        let failed = |e| StoreError::io(format!("make segment {}", path.display()), e);
        // Some file systems take all free space before they report that it is not enough. Other writers would meet a
        // full disk.
        let space = self.fs.space(&self.dir).ok();
        let available = space.map_or(u64::MAX, |space| match space.total {
            0 => u64::MAX,
            _ => space.available,
        });
        let part = self.size / LEAST_PART;
        let fits = match is_second {
            true => available >= self.size + part,
            false => available >= self.size,
        };
        let begins = is_second && available >= part;
        if !(fits || begins) {
            return Err(failed(io::ErrorKind::StorageFull.into()));
        }
        let file = self.fs.open(&path, true).map_err(failed)?;
        let sized = match fits {
            true if self.warm => file.allocate(self.size),
            true => file
                .allocate(wanted_space(base, self.size, base))
                .and_then(|()| file.set_len(self.size)),
            false => file.set_len(self.size),
        };
        if let Err(error) = sized {
            // An empty file is not a segment: it would look like a truncated one.
            drop(file);
            let removed = self.fs.remove_file(&path);
            if let Err(second) = removed {
                tracing::warn!(error = %second, path = %path.display(), "cannot remove a file that could not be allocated");
            }
            return Err(failed(error));
        }
        let segment = Segment::new(base, self.size, file, self.region);
        if self.warm && fits {
            segment.zero(base, base + self.size)?;
            segment.file.sync_data().map_err(failed)?;
        }
        self.fs.sync_dir(&self.dir).map_err(failed)?;
        Ok(segment)
    }

    /// Fsyncs `[from, to)` where files exist; returns how far. Purged segments need no fsync.
    ///
    /// # Errors
    /// I/O.
    pub fn sync(&self, from: u64, to: u64) -> Result<u64> {
        let mut position = from.max(self.first_base().unwrap_or(0));
        while position < to {
            let Some(segment) = self.containing(position) else {
                break;
            };
            self.sync_timed(&segment).inspect_err(|error| {
                if is_no_space(error) {
                    self.unsynced.store(true, Ordering::Release);
                }
            })?;
            position = to.min(segment.base + segment.size);
        }
        // The first segment begins behind `to` when a purge has overtaken the writes.
        Ok(position.min(to))
    }

    /// Fsyncs one segment, and records how long that took.
    pub(super) fn sync_timed(&self, segment: &Segment) -> Result<()> {
        let began = Instant::now();
        segment.sync()?;
        self.fsync_times.lock().record(began.elapsed());
        Ok(())
    }

    /// Whether an fsync found no disk space: see [`Segment::written_again`].
    pub fn has_unsynced(&self) -> bool {
        self.unsynced.load(Ordering::Acquire)
    }

    /// Everything that an fsync without disk space concerned has been written again.
    pub fn written_again(&self) {
        self.unsynced.store(false, Ordering::Release);
        self.list.read().iter().for_each(|s| s.written_again());
    }

    /// Checks that the disk has space for the rest of the segment in which `written` lies, or for its next step, and some
    /// more, and reserves it if possible.
    ///
    /// # Errors
    /// I/O: "no space left" when it has not.
    pub fn expect_room_behind(&self, written: u64) -> Result<()> {
        let Some(segment) = self.containing(written).filter(|s| !s.is_reserved(written)) else {
            return Ok(());
        };
        let failed = |e| StoreError::io("look at the disk of the log", e);
        let space = self.fs.space(&self.dir).map_err(failed)?;
        let wanted = wanted_space(segment.base, segment.size, written);
        let rest = segment.base + wanted - written;
        match space.available >= rest + wanted / LEAST_PART {
            true => segment.reserve(wanted),
            false => Err(failed(io::ErrorKind::StorageFull.into())),
        }
    }

    /// Bytes of purged segments that still take disk space.
    pub fn not_yet_free(&self) -> u64 {
        let mut leaving = self.leaving.lock();
        leaving.retain(|used| used.strong_count() > 0);
        // Most segments that wait for deletion are in use by no reader.
        let segments = leaving.len().max(self.doomed.lock().len());
        segments as u64 * self.size
    }

    /// Removes the segments that end at or before `start` from the list, for good. [`Segments::unlink_doomed`] deletes
    /// the files.
    pub fn give_up(&self, start: u64) {
        {
            let mut given_up = self.making.lock();
            *given_up = start.max(*given_up);
        }
        self.forget(|base| base + self.size <= start);
    }

    /// Removes the segments for which `doomed(base)` holds from the list. [`Segments::unlink_doomed`] deletes the
    /// files.
    pub fn forget(&self, doomed: impl Fn(u64) -> bool) {
        // Waits until a segment that is being created is in the list.
        let _making = self.making.lock();
        let mut list = self.list.write();
        let leaving = list.iter().filter(|s| doomed(s.base));
        let leaving = leaving.map(|s| Arc::downgrade(&s.used));
        self.leaving.lock().extend(leaving);
        let mut gone: Vec<u64> = list.iter().map(|s| s.base).filter(|b| doomed(*b)).collect();
        list.retain(|s| !doomed(s.base));
        let oldest_go = match (gone.first(), list.first()) {
            (Some(gone), Some(kept)) => *gone < kept.base,
            _ => true,
        };
        // Old segments are deleted oldest first, new ones newest first. So a killed process leaves no hole.
        if !oldest_go {
            gone.reverse();
        }
        self.doomed.lock().extend(gone);
    }

    /// Deletes the files of removed segments.
    ///
    /// # Errors
    /// I/O. The next call or start tries the rest again.
    pub fn unlink_doomed(&self) -> Result<()> {
        while self.unlink_next()? {}
        Ok(())
    }

    /// Deletes the next removed segment; returns whether there are more.
    ///
    /// # Errors
    /// I/O.
    pub fn unlink_next(&self) -> Result<bool> {
        let _making = self.making.lock();
        let Some(base) = self.doomed.lock().first().copied() else {
            return Ok(false);
        };
        self.unlink(base)?;
        if !self.doomed.lock().is_empty() {
            return Ok(true);
        }
        let synced = self.fs.sync_dir(&self.dir);
        synced.map_err(|e| StoreError::io("sync the commitlog directory", e))?;
        Ok(false)
    }

    /// Deletes a removed segment. The caller holds `making`.
    fn unlink(&self, base: u64) -> Result<()> {
        for path in [self.index_path(base), self.path(base)] {
            if self.fs.exists(&path) {
                let removed = self.fs.remove_file(&path);
                removed.map_err(|e| StoreError::io(format!("delete {}", path.display()), e))?;
            }
        }
        self.doomed.lock().retain(|doomed| *doomed != base);
        Ok(())
    }

    /// Path of a segment's sparse index.
    pub fn index_path(&self, base: u64) -> PathBuf {
        self.dir.join(format!("{}.idx", segment_name(base)))
    }
}
