//! Background work of a store, on one thread, once a second. It writes the consume queues and their checkpoint, writes
//! snapshots, merges the key index, follows trims, repairs derived files and looks for damage.
//!
//! A trim is carried out in these steps, after the set has decided and applied it:
//! 1. The log and the metadata are fsynced. The newest snapshot at or before the new start becomes the base.
//! 2. Raft may purge the log up to the base. `log_start` is replaced first, then segments are deleted.
//! 3. Consume queues, key index and older snapshots follow within about a second after `log_start`.
//!
//! The way back is in [`earlier_log`].
//!
//! Storing and reading messages never waits for this thread. It logs errors and tries again a second later. If a
//! snapshot cannot be written, its boundary gets none, unless only disk space was missing.

mod earlier_log;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::earlier_log::EarlierLog;
use crate::commitlog::CommitLog;
use crate::consume_queue::QueueTable;
use crate::error::Result;
use crate::io_error::is_no_space;
use crate::key_index::KeyIndex;
use crate::machine::Machine;
use crate::repair;
pub use crate::scrub::HousekeepingCounters;
use crate::scrub::{self, Scrubber};
use crate::snapshots::{SnapshotCheck, Snapshots};
use crate::state::AppliedState;
use crate::store::Store;

/// Time between two ticks.
pub const TICK: Duration = Duration::from_secs(1);
/// Interval of the queues' checkpoint, if anything was applied.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(30);
/// Bytes of log after which the queues get a checkpoint in any case. A start has to read this much again.
const CHECKPOINT_BYTES: u64 = 256 * 1024 * 1024;
/// Bytes of log whose keys one tick indexes again, and one segment at least. The other work must not wait for long.
const INDEXED_AT_ONCE: u64 = 256 * 1024 * 1024;

/// Does the background work.
pub struct Housekeeper {
    log: CommitLog,
    machine: Arc<Mutex<Machine>>,
    queues: Arc<QueueTable>,
    keys: Arc<KeyIndex>,
    snapshots: Arc<Snapshots>,
    state: Arc<AppliedState>,
    scrubber: Scrubber,
    /// The check of all snapshots. It follows each pass over the log, at the same rate.
    checked: Option<SnapshotCheck>,
    scrub_rate: u64,
    progress: Arc<HousekeepingCounters>,
    /// Position up to which this replica alone purges its log.
    own_trim: Arc<AtomicU64>,
    /// The position of a trim that waits for the log's writes, and the position that they must reach.
    waiting_trim: Option<(u64, u64)>,
    checkpoint: (Instant, u64),
    /// The queues may have entries up to this one, while less is applied again.
    queued: Option<u64>,
    /// Queues and key index are trimmed to this position.
    trimmed: u64,
    ticked: Instant,
    /// The part of the log that is being fetched.
    earlier: Option<EarlierLog>,
    /// Gaps of the key index before this position belong to fetched parts, and are no damage.
    fetched_until: u64,
}

impl Housekeeper {
    /// For an opened store. `now` is the first time; [`Housekeeper::tick`] gets the later ones. `scrub_rate` is in
    /// bytes a second, 0 for no scrubbing.
    pub fn new(store: &Store, scrub_rate: u64, now: Instant) -> Self {
        Self {
            log: store.log.clone(),
            machine: store.machine.clone(),
            queues: store.queues.clone(),
            keys: store.keys.clone(),
            snapshots: store.snapshots.clone(),
            state: store.state.clone(),
            scrubber: Scrubber::new(scrub_rate),
            checked: None,
            scrub_rate,
            progress: Arc::default(),
            own_trim: Arc::default(),
            waiting_trim: None,
            checkpoint: (now, 0),
            queued: store.queued,
            trimmed: 0,
            ticked: now,
            earlier: None,
            fetched_until: 0,
        }
    }

    /// Counters for metrics.
    pub fn progress(&self) -> Arc<HousekeepingCounters> {
        self.progress.clone()
    }

    /// Setting this to a position makes this replica alone purge its log before it.
    pub fn own_trim(&self) -> Arc<AtomicU64> {
        self.own_trim.clone()
    }

    /// Does the due work. Returns true when there is a new base snapshot: the log may be purged up to it.
    pub fn tick(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.ticked);
        self.ticked = now;
        warn(
            "refilling the reserve for a full disk",
            self.log.tend_reserve(),
        );
        warn("writing the consume queues", self.queues.relieve());
        warn("writing metadata that waited for disk space", self.settle());
        warn("writing a snapshot", self.write_snapshots());
        warn(
            "the checkpoint of the consume queues",
            self.save_queues(now),
        );
        warn("merging the key index", self.keys.maintain().map(|_| ()));
        let moved = self.move_base().unwrap_or_else(|error| {
            warn("choosing a new start of the log", Err(error));
            false
        });
        warn("purging a fetched part of the log", self.purge_fetched());
        warn("trimming queues, key index and snapshots", self.trim());
        warn("repairing queues and key index", self.repair());
        warn("verifying the store", self.scrub(elapsed));
        moved
    }

    fn scrub(&mut self, elapsed: Duration) -> Result<()> {
        if let Some(check) = &mut self.checked {
            let had_base = self.snapshots.base().is_some();
            let mut budget = scrub::budget(elapsed, self.scrub_rate);
            if self.snapshots.check_on(check, &mut budget)? {
                self.checked = None;
            }
            if had_base && self.snapshots.base().is_none() {
                tracing::error!(
                    log_start = self.log.start(),
                    "the snapshot at the log's start is lost: the log is not purged, and new replicas get the next snapshot"
                );
            }
            return Ok(());
        }
        let passes = self.progress.scrub_passes.load(Ordering::Relaxed);
        let applied = self.applied_position();
        let scrubbed = self.scrubber.run(
            elapsed,
            &self.log,
            &self.queues,
            &self.keys,
            applied,
            &self.progress,
        );
        if self.progress.scrub_passes.load(Ordering::Relaxed) > passes {
            // Parts that were verified before this pass may be damaged since.
            self.log.forget_verified();
            self.checked = Some(self.snapshots.begin_check());
        }
        scrubbed
    }

    fn settle(&self) -> Result<()> {
        let kv = self.machine.lock().kv();
        match kv.settle() {
            // It was logged when the changes began to wait.
            Err(error) if is_no_space(&error) => Ok(()),
            settled => settled,
        }
    }

    fn applied_position(&self) -> u64 {
        let applied = self.machine.lock().applied();
        let written = self.log.progress().written.load(Ordering::Acquire);
        applied.map_or(0, |a| a.position.min(written))
    }

    fn write_snapshots(&self) -> Result<()> {
        loop {
            let pending = self.machine.lock().take_pending();
            let Some(pending) = pending else {
                return Ok(());
            };
            match self.snapshots.write(&pending) {
                Err(error) if is_no_space(&error) => {
                    self.machine.lock().put_back(pending);
                    return Err(error);
                }
                written => written?,
            }
        }
    }

    fn save_queues(&mut self, now: Instant) -> Result<()> {
        let (at, position) = self.checkpoint;
        let applied = self.applied_position();
        let due = now.saturating_duration_since(at) >= CHECKPOINT_EVERY;
        if applied == position || !(due || applied.saturating_sub(position) >= CHECKPOINT_BYTES) {
            return Ok(());
        }
        self.checkpoint = (now, applied);
        let cut = self.machine.lock().cut()?;
        // The checkpoint must not be ahead of the log: applied entries may not be written on this replica yet.
        let written = self.log.progress().written.load(Ordering::Acquire);
        match cut {
            Some(cut) if cut.position() <= written => {
                self.log.flush()?;
                self.queues.checkpoint(cut)
            }
            _ => Ok(()),
        }
    }

    fn move_base(&mut self) -> Result<bool> {
        let wanted = self
            .state
            .trim_to()
            .max(self.own_trim.load(Ordering::Acquire));
        let (start, waiting) = (self.log.start(), self.waiting_trim.take());
        if wanted <= start {
            return Ok(false);
        }
        // The applied entries justify the trim: they have the copies of pending messages, and the list of uploads. So
        // they must be durable first. A waiting trim keeps its target, or steady writes could postpone it forever.
        let applied = self.machine.lock().applied().map_or(0, |a| a.position);
        let waiting = waiting.filter(|(position, _)| start < *position && *position <= wanted);
        let (position, needed) = waiting.unwrap_or((wanted, applied));
        if !self.log.flush_for_trim(needed)? {
            self.waiting_trim = Some((position, needed));
            return Ok(false);
        }
        // Facts that the purged log no longer proves must survive a power cut in the metadata. The machine is not
        // locked meanwhile, because apply would wait for the disk.
        let kv = self.machine.lock().kv();
        match kv.flush() {
            // After a power cut the next start restores the snapshot at the log's start, which is on the disk.
            Err(error) if is_no_space(&error) => {}
            flushed => flushed?,
        }
        // On a full disk the writer needs the space of the earlier segments before it can reach a later start.
        let position = position.min(self.log.purge_limit());
        // This replica may not have a snapshot yet for a trim that it has just applied.
        let moved = self.snapshots.move_base(position);
        if let Some(base) = &moved {
            self.state.note_deletion();
            let mark = base.header.mark;
            tracing::info!(
                position = mark.position,
                index = mark.index,
                "the log before this position can be deleted now"
            );
        }
        Ok(moved.is_some())
    }

    /// Trims everything derived from the log after a purge. Until that is durable, a crash brings the old log back, which
    /// needs its queues and snapshots.
    fn trim(&mut self) -> Result<()> {
        let start = self.log.durable_start();
        if start <= self.trimmed {
            return Ok(());
        }
        self.queues.trim(start)?;
        self.keys.trim(start)?;
        if let Some(base) = self.snapshots.base() {
            self.snapshots
                .remove_before(base.header.mark.position.min(start))?;
        }
        self.trimmed = start;
        Ok(())
    }

    fn repair(&self) -> Result<()> {
        let applied = {
            let machine = self.machine.lock();
            machine.applied().map(|a| a.index)
        };
        let Some(applied) = applied.filter(|applied| Some(*applied) >= self.queued) else {
            return Ok(());
        };
        // No repair succeeds while the log is damaged, and it is tried at every tick.
        let damaged = match self.log.damage().is_empty() {
            true => self.queues.damaged_with_neighbours(),
            false => self.queues.damaged(),
        };
        if !damaged.is_empty() {
            repair::repair_queues(&self.log, &self.queues, &damaged, applied)?;
            let count = damaged.len() as u64;
            self.progress
                .repaired_queues
                .fetch_add(count, Ordering::Relaxed);
        }
        if self.log.progress().no_space() {
            // There is no space for the rebuilt part either.
            return Ok(());
        }
        let segments = (INDEXED_AT_ONCE / self.log.segment_size()).max(1);
        for (from, to) in self.keys.gaps().into_iter().take(segments as usize) {
            let is_damage = to > self.fetched_until;
            if is_damage {
                tracing::warn!(from, to, "a part of the key index is rebuilt from the log");
            }
            repair::repair_keys(&self.log, &self.keys, from, to, applied)?;
            self.progress
                .repaired_indexes
                .fetch_add(u64::from(is_damage), Ordering::Relaxed);
        }
        Ok(())
    }
}

fn warn(what: &str, result: Result<()>) {
    if let Err(error) = result {
        tracing::warn!(%error, "{what} failed: tried again in a second");
    }
}
