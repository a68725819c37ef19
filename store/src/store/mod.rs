//! Opening the whole store of a replica.
//!
//! The commitlog decides. Everything else is taken back to a point that the log certainly contains, and then updated
//! from the log. This does not need a clean stop; a clean stop only makes the next start shorter. [`Store::open`] takes
//! these steps in this order, because each needs the earlier ones:
//!
//! 1. Lock the directory. Read from `abort` how the last process ended. List the snapshots.
//! 2. Open the log: constants, vote, start, and the sparse indexes up to the checkpoint. Check every entry after it.
//! 3. Open the metadata, the table of consume queues and the key index. After a power cut, delete the index files after
//!    the queue table's position: their messages may not have reached the disk.
//! 4. Complete an interrupted installation of a snapshot.
//! 5. Restore a snapshot if the metadata is missing or does not fit the log. After a power cut, metadata ahead of the
//!    log means that the log lost its end, so this replica may have lost acknowledged entries. After a kill it means
//!    nothing: other replicas had committed entries that this one had not written yet.
//! 6. Open the consume queues as their table says. Without a table they begin empty, or at the offsets of the oldest
//!    undamaged snapshot. If that is not the one at the log's start, the messages before it are put in front.
//! 7. Read the log again, from the older one of queues and key index up to the last applied entry.
//! 8. Compute the next offset of every queue from the queues and the later entries of the log.
//!
//! Later entries are applied when Raft commits them again. If a start must read a damaged part of the log, the Raft
//! layer first gets that part from another replica.

mod install;
mod last_stop;
mod metadata;

pub use self::install::install;
pub use self::last_stop::Stop;

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use self::install::finish_install;
use self::last_stop::{abort_path, doubt_path, mark_running, write_abort};
use self::metadata::{is_ahead, open_metadata, restore_state};
use crate::commitlog::format::parse_segment_name;
use crate::commitlog::reserve::Reserve;
use crate::commitlog::{CommitLog, Drive, FlushPolicy, LogOptions, remove_earlier};
use crate::consume_queue::QueueTable;
use crate::directory::DirectoryLock;
use crate::error::{Result, StoreError};
use crate::io_error::is_no_space;
use crate::key_index::KeyIndex;
use crate::kv::{Kv, RocksKv, RocksShared};
use crate::machine::{Machine, MachineParts};
use crate::repair;
use crate::snapshots::Snapshots;
use crate::state::AppliedState;
use crate::version;
use crate::vfs::{FileSystem, RealFs, is_present};

/// Pause after the first attempt to open a store on a full disk. Each later pause is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// Everything on the disk of one replica.
pub struct Store {
    /// The Raft log with the messages.
    pub log: CommitLog,
    /// The state machine, which applies entries.
    pub machine: Arc<Mutex<Machine>>,
    /// Consume queues, for readers.
    pub queues: Arc<QueueTable>,
    /// The key index.
    pub keys: Arc<KeyIndex>,
    /// Applied state, for readers.
    pub state: Arc<AppliedState>,
    /// The snapshots.
    pub snapshots: Arc<Snapshots>,
    /// How the last process ended.
    pub stop: Stop,
    /// The machine lost power while a process with `ASYNC_FLUSH` ran: its writes without an fsync are lost. The options
    /// of this process do not matter.
    pub unsynced: bool,
    /// The log ends earlier than it once did, or before an applied entry. Acknowledged messages may be missing at its
    /// end.
    pub lost_end: bool,
    /// The last entry whose messages were in the consume queues when they were opened. It is later than the last
    /// applied entry if the metadata was restored.
    pub queued: Option<u64>,
}

/// Opens or creates a metadata store in a directory.
pub type OpenKv = Arc<dyn Fn(&Path) -> Result<Arc<dyn Kv>> + Send + Sync>;

/// The file system and the metadata store that a store uses.
#[derive(Clone)]
pub struct Env {
    /// The file system.
    pub fs: Arc<dyn FileSystem>,
    /// Opens or creates the metadata store in a directory.
    pub open_kv: OpenKv,
}

impl Env {
    /// The real disk and RocksDB. The stores of its clones share memory and background threads.
    pub fn real() -> Self {
        Self::real_within(Arc::new(AtomicUsize::new(usize::MAX)))
    }

    /// As [`Env::real`], with a limit on RocksDB's memory, bytes. It is read when the first store is opened.
    pub fn real_within(memory: Arc<AtomicUsize>) -> Self {
        let shared = OnceLock::new();
        let open_kv = move |dir: &Path| -> Result<Arc<dyn Kv>> {
            let shared = match shared.get() {
                Some(shared) => shared,
                None => {
                    let new = RocksShared::within(memory.load(Ordering::Relaxed))?;
                    shared.get_or_init(|| new)
                }
            };
            Ok(Arc::new(RocksKv::open(dir, shared.clone())?))
        };
        Self {
            fs: Arc::new(RealFs),
            open_kv: Arc::new(open_kv),
        }
    }
}

impl Store {
    /// Opens or creates the store in `dir` on the real disk, and locks it.
    ///
    /// # Errors
    /// [`StoreError::Refused`] when another process has locked it, or when it was made with other constants; I/O;
    /// damage that cannot be repaired on this replica alone.
    pub fn open(dir: &Path, options: &LogOptions) -> Result<(Store, DirectoryLock)> {
        let lock = DirectoryLock::take(dir)?;
        let store = Self::open_on(&Env::real(), dir, options)?;
        Ok((store, lock))
    }

    /// As [`Store::open`], on any file system. On a full disk its writes use the reserve.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open_on(env: &Env, dir: &Path, options: &LogOptions) -> Result<Store> {
        remove_earlier(env.fs.as_ref(), &dir.join("commitlog"));
        let reserve = Reserve::of(env.fs.clone(), &dir.join("commitlog"), options.segment_size);
        if env.fs.exists(dir) {
            reserve.give_up_if_full()?;
        }
        let mut pause = FIRST_PAUSE;
        loop {
            match Self::open_once(env, dir, options) {
                Err(error) if is_no_space(&error) && reserve.halve()? => {
                    tracing::warn!(%error, "the disk is full and the store cannot be opened: trying again");
                    if options.drive == Drive::Threads {
                        // Another program may be taking all space that becomes free.
                        std::thread::sleep(pause);
                        pause *= 2;
                    }
                }
                opened => return opened,
            }
        }
    }

    fn open_once(env: &Env, dir: &Path, options: &LogOptions) -> Result<Store> {
        let fs = env.fs.clone();
        fs.make_dir(dir)
            .map_err(|e| StoreError::io(format!("make {}", dir.display()), e))?;
        // Makes names durable that the last process changed and did not sync, before anything depends on them.
        fs.sync_dir(dir)
            .map_err(|e| StoreError::io(format!("sync {}", dir.display()), e))?;
        let (stop, ran_with) = mark_running(fs.as_ref(), dir, options)?;
        let snapshots = Arc::new(Snapshots::open(fs.clone(), dir.join("snapshots"))?);
        let oldest = snapshots.marks().first().copied();
        let log = CommitLog::open(fs.clone(), dir.join("commitlog"), options, oldest)?;
        let opened = Self::open_derived(env, dir, options, &log, snapshots, stop);
        let opened = opened.map(|store| Store {
            unsynced: stop == Stop::PowerLoss && ran_with == FlushPolicy::Async,
            ..store
        });
        if opened.is_err() {
            log.close();
        }
        opened
    }

    /// Opens only the log, to repair it when the store cannot be opened because of its damage.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open_log(env: &Env, dir: &Path, options: &LogOptions) -> Result<CommitLog> {
        let snapshots = Snapshots::open(env.fs.clone(), dir.join("snapshots"))?;
        let oldest = snapshots.marks().first().copied();
        let log = CommitLog::open(env.fs.clone(), dir.join("commitlog"), options, oldest)?;
        Ok(log)
    }

    fn open_derived(
        env: &Env,
        dir: &Path,
        options: &LogOptions,
        log: &CommitLog,
        snapshots: Arc<Snapshots>,
        stop: Stop,
    ) -> Result<Store> {
        let fs = &env.fs;
        let (kv, state) = open_metadata(env, &dir.join("metadata"), stop)?;
        let opened = QueueTable::open(fs.clone(), dir.join("consumequeue"))?;
        let queues = Arc::new(opened.table);
        let index = dir.join("index");
        if stop == Stop::PowerLoss {
            let safe = opened.as_of.map_or(0, |(_, position)| position);
            drop_unsafe_index(fs.as_ref(), &index, options.segment_size, safe)?;
        }
        let keys = KeyIndex::open(fs.clone(), index, options.segment_size)?;
        if options.drive == Drive::Threads {
            keys.write_beside()?;
        }
        let keys = Arc::new(keys);
        let mut machine = Machine::load(MachineParts {
            kv: kv.clone(),
            state: state.clone(),
            queues: queues.clone(),
            keys: keys.clone(),
            snapshots: snapshots.clone(),
            segment_size: options.segment_size,
        })?;
        // The vote is durable before any entry is applied. Without it this replica could vote again in the same term,
        // and acknowledged entries could be lost with the next failure.
        let applied = machine.applied().map_or(0, |applied| applied.index);
        let (start, last) = log.bounds();
        let (start, last) = (start.map_or(0, |e| e.index), last.map_or(0, |e| e.index));
        if start == last && applied > last && log.vote().is_none() {
            return Err(StoreError::Refused(format!(
                "{}: the state says that {applied} entries were applied, and there is no commitlog: bring it back, or set the whole directory aside; a new replica has to take its place",
                dir.display()
            )));
        }
        let installed = finish_install(log, &snapshots, &mut machine)?;
        // After a kill the marker says what was written. Metadata ahead of that was never acknowledged by this replica.
        let ahead = is_ahead(log, &machine)?;
        let lost_end = log.cut_short()
            || (ahead && stop == Stop::PowerLoss)
            || is_present(fs.as_ref(), &doubt_path(dir))?;
        if lost_end {
            // This comes first: the next steps remove the evidence.
            fs.replace(&doubt_path(dir), b"the end of the log may be missing\n")
                .map_err(|e| StoreError::io("note the doubt", e))?;
        }
        restore_state(log, &snapshots, kv.as_ref(), &mut machine, ahead, dir)?;

        let end = log.end();
        let start = log.start();
        // A table for entries that the log lost is useless: they may have deleted topics whose messages are back now.
        // So is one from before the log's start: only the base snapshot knows what came in between.
        let purged = log.bounds().0.map_or(0, |p| p.index);
        // An older program that was started here once has miscounted the offsets of batches.
        let miscounted = opened.one_offset_each && state.set_version() >= version::INNER_BATCHES;
        // A repair, or an older program, has followed a purge that never became durable. Consumers would skip the messages in
        // between.
        let mut begins_late = queues.trimmed_to() > start;
        if begins_late && !log.damage().is_empty() {
            tracing::error!(
                "the consume queues lack the log's first messages: restart this replica when its log is repaired, to rebuild them"
            );
            begins_late = false;
        }
        let told = |(index, position): &(u64, u64)| {
            (purged..).contains(index) && *position <= end && !miscounted && !begins_late
        };
        let as_of = opened.as_of.filter(told);
        let mut queued = match installed {
            true => machine.applied().map(|a| (a.index, a.position)),
            false => as_of,
        };
        if queued.is_none() {
            tracing::info!("consume queues are rebuilt from the log");
            queues.clear()?;
            let purged = log.bounds().0;
            let base = purged.map_or(Ok(None), |p| snapshots.oldest_sound(p.index))?;
            if purged.is_some() && base.is_none() {
                return Err(StoreError::corrupt(
                    dir.display().to_string(),
                    "the consume queues cannot be rebuilt: no snapshot is left, and the log no longer begins at its first entry; set this directory aside; a new replica has to take its place",
                ));
            }
            if let Some(base) = base {
                machine.start_queues(&mut snapshots.read(&base)?)?;
                let mark = base.header.mark;
                if purged.is_some_and(|p| p.index < mark.index) {
                    // Consumers would take the messages before this snapshot for expired.
                    repair::prepend_to_queues(log, &queues, mark.index)?;
                }
                queued = Some((mark.index, mark.position));
            }
        }
        if keys.covered() > end {
            keys.clear()?;
        }
        if keys.covered() < start {
            keys.reset(start)?;
        }
        // The last process may have ended right after it had put a fetched part in front of the log.
        keys.extend_to(start)?;
        let queued = queued.map(|(index, _)| index);
        machine.replay(log, queued, keys.covered())?;
        let replayed = machine.applied().map(|a| a.index);
        // The queues now have everything up to the later one of both. A restored state catches up by itself.
        let known = queued.max(replayed);
        let damaged = queues.damaged();
        if let (Some(last), false) = (known, damaged.is_empty())
            && let Err(error) = repair::repair_queues(log, &queues, &damaged, last)
        {
            tracing::warn!(%error, "damaged consume queues cannot be rebuilt yet");
        }
        log.rebuild_offsets(known, queues.offsets())?;
        if let Some(index) = known {
            match queues.checkpoint(queues.cut(index, log.position_after(index)?)) {
                // The next start reads more of the log.
                Err(error) if is_no_space(&error) => {
                    tracing::warn!(%error, "the consume queues could not be written: the next start reads more of the log");
                }
                written => written?,
            }
        }
        machine.set_queued(known);
        if let Some(applied) = machine.applied() {
            log.set_committed(applied.position, applied.index);
        }
        if let Some(purged) = log.bounds().0
            && let Some(base) = snapshots.oldest_from(purged.index)
        {
            if base.header.mark.index == purged.index {
                snapshots.move_base(base.header.mark.position);
            } else {
                // The next snapshot is no replacement: the log would be purged up to it, with entries that may exist
                // only here.
                tracing::error!(
                    start,
                    "the snapshot at the log's start is lost: the log is not purged until there is another one"
                );
            }
        }
        tracing::info!(
            ?stop,
            applied = machine.applied().map(|a| a.index),
            start,
            end,
            "store opened"
        );
        Ok(Store {
            log: log.clone(),
            machine: Arc::new(Mutex::new(machine)),
            queues,
            keys,
            state,
            snapshots,
            stop,
            unsynced: false,
            lost_end,
            queued: known,
        })
    }

    /// Settles the consequences of the last stop: marks the directory as used in this boot, and removes `doubt`.
    ///
    /// # Errors
    /// I/O.
    pub fn settle(env: &Env, dir: &Path, options: &LogOptions) -> Result<()> {
        write_abort(env.fs.as_ref(), dir, options)?;
        for doubt in [doubt_path(dir), doubt_path(&dir.join("commitlog"))] {
            if env.fs.exists(&doubt) {
                let failed = |e| StoreError::io(format!("remove {}", doubt.display()), e);
                env.fs.remove_file(&doubt).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Writes everything out, so that the next start has nothing to repair.
    ///
    /// # Errors
    /// I/O: the next start checks then.
    pub fn close(&self, env: &Env, dir: &Path) -> Result<()> {
        let saved = {
            let mut machine = self.machine.lock();
            let saved = machine.save().and_then(|()| machine.kv().flush());
            saved.and_then(|()| machine.cut())
        };
        // Even after an error: nothing may write to the files any more.
        self.log.close();
        // A change of the flush policy that is under way would write `abort` again.
        drop(self.log.progress().policy_change.lock());
        self.machine.lock().kv().close();
        let cut = saved?;
        if let Err(error) = self.keys.flush() {
            // The next start reads the log from the last key in a file.
            tracing::warn!(%error, "the newest keys are not written: the next start indexes them again");
        }
        if let Some(cut) = cut {
            self.queues.checkpoint(cut)?;
        }
        if let Some(reason) = self.log.progress().write_failure() {
            return Err(StoreError::WriteFailed(reason));
        }
        if self.log.is_unwritten() {
            let full = std::io::ErrorKind::StorageFull.into();
            return Err(StoreError::io("write the end of the log", full));
        }
        let failed = |e| StoreError::io("make the store durable", e);
        env.fs.sync_all(dir).map_err(failed)?;
        env.fs.remove_file(&abort_path(dir)).map_err(failed)?;
        env.fs.sync_dir(dir).map_err(failed)
    }
}

/// Deletes index files after a power cut, from the segment on that contains `safe`: they may refer to messages that
/// were never fsynced.
fn drop_unsafe_index(fs: &dyn FileSystem, dir: &Path, segment_size: u64, safe: u64) -> Result<()> {
    if !is_present(fs, dir)? {
        return Ok(());
    }
    let failed = |e| StoreError::io("look through the key index", e);
    for name in fs.list(dir).map_err(failed)? {
        let base = parse_segment_name(&name);
        if base.is_some_and(|base| base + segment_size > safe) {
            fs.remove_dir_all(&dir.join(name)).map_err(failed)?;
        }
    }
    fs.sync_dir(dir).map_err(failed)
}
