//! A snapshot later than the start of the log, for a follower that cannot get the log from there: the snapshot at the
//! log's start is lost, or a part of the log is damaged and no other member has it.
//!
//! Such a follower never gets the messages before its snapshot. Delayed and half messages among them are still to be
//! delivered, and this follower may become the leader that has to do it. So the broker writes them again at the end of
//! the log first, and the snapshot waits for that.
//!
//! With a tiered store, a follower without a usable log gets a later snapshot too, because it need not copy what the
//! bucket has. Nothing is written again for it: its snapshot lies before the first delayed or half message. The tiered
//! store verifies its objects first ([`UploadCheck`]).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_store::commitlog::CommitLog;
use raftmq_store::snapshots::{Snapshot as Stored, Snapshots};
use raftmq_store::{AppliedState, Machine, Store, StoreError};
use tokio::sync::watch;

use crate::eligibility::Eligibility;
use crate::environment::{blocking, clock};
use crate::lease::Lease;
use crate::log::applied::AppliedView;
use crate::log::role::Role;
use crate::log::snapshot::{Snapshot, SnapshotFile, meta_of};
use crate::log::types::LogId;
use crate::log::unreadable::UnreadableEntries;

/// Pause between two looks for delayed and half messages.
const LOOK: Duration = Duration::from_millis(500);
/// Without a leader nothing can be written again, and the set may need the waiting replica to elect one.
const WITHOUT_LEADER: Duration = Duration::from_secs(3);
/// Longest wait.
const LONGEST: Duration = Duration::from_secs(600);
/// A check that has held a follower back is not repeated for so long. The search for the end of a follower's log takes several
/// steps, and a bucket that hangs would delay each of them.
const CHECK_AGAIN: Duration = Duration::from_secs(30);

/// Takes the position before which the log is uploaded, and returns the latest one at which a new replica may begin.
pub type UploadCheck = Arc<dyn Fn(u64) -> BoxFuture<'static, u64> + Send + Sync>;

/// A snapshot after the start of the log, with the proof that a follower may do without the log before it: the objects of that part
/// were just verified, or no member can read the entries that the follower needs. Only this module constructs it.
pub struct JustifiedSnapshot(Snapshot);

impl JustifiedSnapshot {
    /// Returns the last entry that the snapshot covers.
    pub fn last(&self) -> Option<LogId> {
        self.0.meta.last_log_id
    }

    /// Returns the snapshot for sending.
    pub fn into_snapshot(self) -> Snapshot {
        self.0
    }
}

/// Finds such snapshots, and holds them back until they are complete.
pub struct LaterSnapshots {
    log: CommitLog,
    machine: Arc<Mutex<Machine>>,
    snapshots: Arc<Snapshots>,
    state: Arc<AppliedState>,
    eligibility: Arc<Eligibility>,
    applied: Arc<AppliedView>,
    lease: Arc<Lease>,
    role: watch::Receiver<Arc<Role>>,
    /// No delayed or half message may be left before this position: the broker writes them again. 0: no follower waits.
    clear_before: watch::Sender<u64>,
    /// The tiered store has the messages and a backup of the log before this position.
    pub uploaded_before: AtomicU64,
    /// Without it no follower begins behind the uploads.
    pub upload_check: Mutex<Option<UploadCheck>>,
    /// When a check has last returned an earlier position, and which one.
    held_back: Mutex<Option<(Instant, u64)>>,
    /// Damaged entries that followers need.
    pub unreadable: Arc<UnreadableEntries>,
}

impl LaterSnapshots {
    /// Over the parts of one replica.
    pub fn new(
        store: &Store,
        eligibility: Arc<Eligibility>,
        applied: Arc<AppliedView>,
        lease: Arc<Lease>,
        role: watch::Receiver<Arc<Role>>,
    ) -> Self {
        Self {
            log: store.log.clone(),
            machine: store.machine.clone(),
            snapshots: store.snapshots.clone(),
            state: store.state.clone(),
            eligibility,
            applied,
            lease,
            role,
            clear_before: watch::Sender::default(),
            uploaded_before: AtomicU64::new(0),
            upload_check: Mutex::default(),
            held_back: Mutex::default(),
            unreadable: Arc::default(),
        }
    }

    /// Follows the position before which no delayed or half message may be left; 0 for none.
    pub fn watch_clear_before(&self) -> watch::Receiver<u64> {
        self.clear_before.subscribe()
    }

    /// A snapshot behind all damage, for a follower that needs the entry `next`; `None` while another member may still
    /// have the damaged part.
    pub async fn beyond_damage(&self, next: u64) -> Option<JustifiedSnapshot> {
        let damage = self.log.damage();
        let end = damage.iter().map(|range| range.to).max()?;
        if !self.eligibility.is_beyond_repair() {
            return None;
        }
        let marks = self.snapshots.marks();
        let later = marks
            .iter()
            .find(|mark| mark.position >= end && mark.index >= next);
        let found = match later.and_then(|mark| self.snapshots.oldest_from(mark.index)) {
            Some(found) => Ok(found),
            None => self.write_present().await,
        };
        found
            .and_then(|stored| self.open(stored))
            .inspect_err(|error| tracing::warn!(%error, "there is no snapshot behind the damage"))
            .ok()
    }

    fn open(&self, stored: Stored) -> Result<JustifiedSnapshot, StoreError> {
        Ok(JustifiedSnapshot(Snapshot {
            meta: meta_of(&stored)?,
            snapshot: SnapshotFile::permanent(self.snapshots.fs().clone(), stored.path),
        }))
    }

    /// The newest snapshot at or before a position that is later than the start of the log.
    fn newest_until(&self, position: u64) -> Option<Stored> {
        let (before, size) = (position.saturating_add(1), self.log.segment_size());
        let found = self.snapshots.boundary_before(before, size)?;
        let purged = self.log.bounds().0.map(|id| id.index);
        let purged = purged.max(self.snapshots.purged_for_raft());
        (Some(found.header.mark.index) > purged).then_some(found)
    }

    /// Whether this entry lies before a snapshot that has only uploaded segments before it.
    pub fn is_uploaded(&self, index: u64) -> bool {
        let newest = self.newest_until(self.uploaded_before.load(Ordering::Relaxed));
        newest.is_some_and(|stored| index <= stored.header.mark.index)
    }

    /// The newest snapshot that has only verified uploads and no delayed or half message before it. `None`: that is the
    /// start of the log.
    pub async fn beyond_uploads(&self) -> Option<JustifiedSnapshot> {
        let first_pending = self.first_pending(self.checked_uploads().await?).await?;
        let opened = self.open(self.newest_until(first_pending)?);
        opened
            .inspect_err(|error| tracing::warn!(%error, "a snapshot cannot be opened"))
            .ok()
    }

    async fn checked_uploads(&self) -> Option<u64> {
        let uploaded = self.uploaded_before.load(Ordering::Relaxed);
        let held_back = *self.held_back.lock();
        if let Some((_, position)) = held_back.filter(|(at, _)| clock::since(*at) < CHECK_AGAIN) {
            return Some(position.min(uploaded));
        }
        let check = self.upload_check.lock().clone()?;
        let checked = check(uploaded).await;
        *self.held_back.lock() = (checked < uploaded).then(|| (clock::now(), checked));
        Some(checked.min(uploaded))
    }

    /// Writes a snapshot of the present state: the damage lies in the newest segment.
    async fn write_present(&self) -> Result<Stored, StoreError> {
        let (machine, snapshots) = (self.machine.clone(), self.snapshots.clone());
        let written = blocking::run(move || {
            let index = Machine::write_snapshot(&machine)?.index;
            let written = snapshots.newest_until(index);
            written
                .filter(|stored| stored.header.mark.index == index)
                .ok_or_else(|| StoreError::corrupt("snapshot", "gone right after it was written"))
        });
        written
            .await
            .unwrap_or_else(|e| Err(StoreError::Refused(e.to_string())))
    }

    /// Returns when this replica no longer replicates to `member` as the leader of `term`.
    pub async fn until_not_replicated(&self, term: u64, member: u64) {
        let replicates = |role: &Role| {
            role.term == term && role.leads() && role.members.iter().any(|m| m.node_id == member)
        };
        let mut role = self.role.clone();
        // The role is published a moment after the replication has begun.
        let _ = role.wait_for(|r| r.term > term || replicates(r)).await;
        let _ = role.wait_for(|r| !replicates(r)).await;
    }

    /// Waits until no delayed or half message is left before this snapshot. The wait has limits: the set may need the
    /// follower to write anything, and only a member that is gone may have such a message.
    pub async fn until_complete(&self, snapshot: &Snapshot) {
        let last = snapshot.meta.last_log_id.map(|id| id.index);
        let marks = self.snapshots.marks();
        let Some(mark) = marks.into_iter().find(|mark| Some(mark.index) == last) else {
            return;
        };
        let position = mark.position;
        let began = clock::now();
        let mut served = began;
        while position > self.log.start() && self.has_pending_before(position).await {
            if self.role.borrow().serving && self.lease.is_valid() {
                served = clock::now();
            }
            if clock::since(served) >= WITHOUT_LEADER || clock::since(began) >= LONGEST {
                tracing::error!(
                    position,
                    "a follower begins at this position without some delayed or half messages from before"
                );
                break;
            }
            let news = self.clear_before.send_if_modified(|wanted| {
                let more = *wanted < position;
                *wanted = position.max(*wanted);
                more
            });
            if news {
                tracing::info!(
                    position,
                    "a follower will begin at this position: first the delayed and half messages from before are written again"
                );
            }
            tokio::time::sleep(LOOK).await;
        }
        self.clear_before
            .send_if_modified(|wanted| std::mem::take(wanted) != 0);
    }

    /// Whether there is, or may be, a delayed or half message before a position.
    async fn has_pending_before(&self, position: u64) -> bool {
        let applied = self.applied.applied().map_or(0, |mark| mark.position);
        applied < position || self.first_pending(position).await != Some(position)
    }

    /// The position of the first delayed or half message, or `limit` if none lies before that. `None`: it is unknown.
    async fn first_pending(&self, limit: u64) -> Option<u64> {
        let state = self.state.clone();
        let found = blocking::run(move || {
            let half = state.transactions(0, 1)?.into_iter().map(|h| h.position);
            let timers = state.timers().first_before(limit, 1)?.into_iter();
            let positions = half.chain(timers.map(|key| key.physical_offset));
            Ok::<_, StoreError>(positions.map(|at| at as u64).fold(limit, u64::min))
        });
        found.await.ok()?.ok()
    }
}
