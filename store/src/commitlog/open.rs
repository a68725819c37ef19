//! Opening a log: it checks the constants, finds the end ([`super::recovery`]) and starts the threads.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;

use parking_lot::Mutex;

use super::format::{FORMAT_VERSION, MAX_SEGMENT_SIZE, MIN_SEGMENT_SIZE};
use super::marks::{Mark, NEVER_SHORTENED};
use super::ops::{LogOp, SegmentsOp};
use super::options::{Drive, LogOptions};
use super::progress::WriteProgress;
use super::queue_offsets::QueueOffsets;
use super::recovery::recover;
use super::reserve::Reserve;
use super::short_cut::ShortCut;
use super::thread::{flusher_loop, segments_loop, storage_loop};
use super::vote::VoteFile;
use super::writer::SegmentWriter;
use super::{CommitLog, Driver, LogShared};
use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::io_error::{ErrorMeaning, meaning};
use crate::vfs::{FileSystem, is_present};

impl CommitLog {
    /// Opens or creates the log in `dir` and starts its threads. `base` is where the oldest snapshot says that the log
    /// begins. It is used when the log-start file is damaged.
    ///
    /// # Errors
    /// [`StoreError::Refused`] when the directory was made with another segment size or format; I/O; a damaged vote.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: PathBuf,
        options: &LogOptions,
        base: Option<Mark>,
    ) -> Result<CommitLog> {
        check_constants(fs.as_ref(), &dir, options.segment_size)?;
        // Makes names durable that the last process changed and did not sync, before anything depends on them.
        fs.sync_dir(&dir)
            .map_err(|e| StoreError::io(format!("sync {}", dir.display()), e))?;
        let boot = crc32c(options.boot.as_bytes());
        let reserve = Arc::new(Reserve::of(fs.clone(), &dir, options.segment_size));
        let vote = VoteFile::open(fs.as_ref(), &dir.join("vote"))?;
        let saved_vote = vote.current().map(<[u8]>::to_vec);
        let recovered = recover(&fs, &dir, options, base, boot)?;
        let segments = Arc::new(recovered.segments);
        let progress = Arc::new(WriteProgress::default());
        let end = recovered.state.end();
        let first = segments.first_base().unwrap_or(0);
        *progress.noted_start.lock() = recovered.state.purged.map_or(0, |mark| mark.position);
        progress.written.store(end, Ordering::Release);
        progress.durable.store(first, Ordering::Release);

        let shared = Arc::new(LogShared {
            fs: fs.clone(),
            segments: segments.clone(),
            state: Mutex::new(recovered.state),
            progress: progress.clone(),
            committed: AtomicU64::new(0),
            checkpoint_lock: Mutex::new(0),
            damage: Mutex::default(),
            damage_file: Mutex::default(),
            cut_short: recovered.cut_short,
            purges_may_wait: options.drive == Drive::Threads,
            late_purge: Mutex::default(),
            reserve: reserve.clone(),
            dir: dir.clone(),
        });
        recovered
            .damage
            .into_iter()
            .for_each(|range| shared.add_damage(shared.aligned(range)));
        // The scan has written again what an earlier process may have left in the page cache alone. This makes it
        // durable before anything depends on it. Sealed segments were fsynced before the checkpoint that covers them.
        let from = recovered.checked_from.min(end);
        progress
            .durable
            .store(from.max(first.min(end)), Ordering::Release);
        shared.flush_written()?;

        note_never_shortened(fs.as_ref(), &dir, &shared)?;

        let flush = options.flush;
        let mut writer =
            SegmentWriter::new(fs, segments, vote, &dir, flush, progress, reserve, boot)?;
        let (ops, queue) = channel::<LogOp>();
        let (driver, threads) = match options.drive {
            Drive::Caller => {
                let writer = Box::new(writer);
                (Driver::Caller { writer, queue }, None)
            }
            Drive::Threads => {
                let (segments_thread, wake) = channel::<SegmentsOp>();
                let (stop_flusher, stop) = channel();
                writer = writer.with_segments_thread(segments_thread.clone());
                let short_cut = Arc::new(ShortCut::new(writer, options.direct.clone()));
                let (lock, own) = (shared.clone(), short_cut.clone());
                spawn("storage", move || {
                    storage_loop(&own, &queue, &lock.checkpoint_lock);
                })?;
                let (flushed, own) = (shared.clone(), short_cut.clone());
                let every = options.every;
                let flusher = spawn("flusher", move || {
                    flusher_loop(&flushed, &own, &stop, every);
                })?;
                let kept = shared.clone();
                spawn("segments", move || segments_loop(&kept, &wake))?;
                let driver = Driver::Threads {
                    stop_flusher,
                    flusher,
                };
                (driver, Some((segments_thread, short_cut)))
            }
        };
        let (segments_thread, short_cut) = threads.unzip();
        Ok(CommitLog {
            shared,
            driver: Arc::new(Mutex::new(Some(driver))),
            ops,
            short_cut,
            segments_thread,
            vote: Arc::new(Mutex::new(saved_vote)),
        })
    }

    /// Rebuilds the next offset of every queue: from `consumed`, which is as of the entry `applied`, and from the
    /// entries after it.
    ///
    /// # Errors
    /// I/O or damage in that range.
    pub fn rebuild_offsets(&self, applied: Option<u64>, consumed: QueueOffsets) -> Result<()> {
        let (first, last) = {
            let mut state = self.shared.state.lock();
            state.offsets = consumed;
            let Some(last) = state.last else {
                return Ok(());
            };
            let floor = state.purged.map_or(0, |p| p.index + 1);
            (applied.map_or(0, |a| a + 1).max(floor), last.index)
        };
        let mut next = first;
        while next <= last {
            let entries = self.read_entries(next, last + 1, REBUILD_CHUNK)?;
            let Some(newest) = entries.last() else {
                return Err(StoreError::corrupt(
                    "log",
                    format!("no entry {next} while it ends at {last}"),
                ));
            };
            next = newest.header.index + 1;
            let mut state = self.shared.state.lock();
            for entry in &entries {
                state.offsets.adopt(&entry.header, &entry.bytes);
            }
        }
        Ok(())
    }
}

/// Bytes read at once while offsets are rebuilt.
const REBUILD_CHUNK: usize = 8 * 1024 * 1024;

fn check_constants(fs: &dyn FileSystem, dir: &std::path::Path, segment_size: u64) -> Result<()> {
    if !(MIN_SEGMENT_SIZE..=MAX_SEGMENT_SIZE).contains(&segment_size) {
        return Err(StoreError::Refused(format!(
            "mappedFileSizeCommitLog={segment_size} is not in {MIN_SEGMENT_SIZE}..={MAX_SEGMENT_SIZE}"
        )));
    }
    fs.make_dir(dir)
        .map_err(|e| StoreError::io(format!("make {}", dir.display()), e))?;
    let path = dir.join("format");
    let wanted = format!("version={FORMAT_VERSION}\nmappedFileSizeCommitLog={segment_size}\n");
    if !is_present(fs, &path)? {
        return fs
            .replace(&path, wanted.as_bytes())
            .map_err(|e| StoreError::io("write the format file", e));
    }
    let found = fs
        .read(&path)
        .map_err(|e| StoreError::io("read the format file", e))?;
    if found != wanted.as_bytes() {
        return Err(StoreError::Refused(format!(
            "{} was made with other constants ({}), this configuration says ({}); they are fixed when a set is created",
            dir.display(),
            String::from_utf8_lossy(&found).trim().replace('\n', ", "),
            wanted.trim().replace('\n', ", ")
        )));
    }
    Ok(())
}

/// Creates the log-start file of a log that was never purged, because the first purge may come on a full disk. A log of
/// an earlier version gets the file as soon as the disk has room.
fn note_never_shortened(fs: &dyn FileSystem, dir: &Path, shared: &LogShared) -> Result<()> {
    let path = dir.join("log_start");
    if is_present(fs, &path)? || shared.state.lock().purged.is_some() {
        return Ok(());
    }
    match fs.replace(&path, NEVER_SHORTENED) {
        Ok(()) => Ok(()),
        Err(error) if meaning(&error) == ErrorMeaning::NoSpace => Ok(()),
        Err(error) => Err(StoreError::io("make the log-start file", error)),
    }
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<std::thread::JoinHandle<()>> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(run)
        .map_err(|e| StoreError::io("start a storage thread", e))
}
