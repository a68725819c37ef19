//! Reads of the store and of the applied state.
//!
//! A log has three starts. Raft's purge point says which entries can be replicated, and only `log/` uses it.
//! [`Replica::local_start`] is the first position in this replica's files. [`Replica::oldest_position`] is where the
//! messages of the set begin, and only a message before it has expired.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use raftmq_remoting::layout::MemberKind;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::commitlog::LogWindow;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::consume_queue::QueueEntry;
use raftmq_store::time_index::{self, Boundary};
use raftmq_store::vfs::Space;
use raftmq_store::{AppliedState, StoreError, housekeeping, key_query};

use crate::environment::{blocking, clock};
use crate::members::log_ranges;
use crate::options::Member;
use crate::repair::earlier_log::{self, FetchLimits, Fetched};
use crate::replica::Replica;

/// A learner that was silent for so long does not keep the log from being deleted.
const LEARNER_HOLDS: Duration = Duration::from_secs(3600);
/// Pause between two checks of the applied position.
const LOOK_FOR_APPLIED: Duration = Duration::from_millis(1);

/// A position at which the log could begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrimPoint {
    /// Byte position.
    pub position: u64,
    /// The last entry before it.
    pub index: u64,
    /// Time of the last message before it, milliseconds since the epoch.
    pub store_timestamp: i64,
}

impl Replica {
    /// The applied state.
    pub fn state(&self) -> &Arc<AppliedState> {
        &self.shared.store.state
    }

    /// First and next offset of a queue in the set, as clients see it; `None` before its first message.
    pub fn queue_range(&self, topic: &str, queue_id: i32) -> Option<(i64, i64)> {
        let (local_first, end) = self.local_queue_range(topic, queue_id)?;
        Some((
            self.first_offset(topic, queue_id, local_first).min(end),
            end,
        ))
    }

    /// The first offset of a queue in the set. A tiered store puts it before the first local offset, and the retention of a
    /// topic may put it after that. The caller reads `local_first` beforehand, because a segment is listed in the manifest
    /// before it leaves the log.
    pub fn first_offset(&self, topic: &str, queue_id: i32, local_first: i64) -> i64 {
        let agreed = self.state().first_offset(topic, queue_id);
        agreed.unwrap_or(local_first)
    }

    /// The first position in this replica's files.
    pub fn local_start(&self) -> u64 {
        self.shared.store.log.start()
    }

    /// The start of the log to which the consume queues were last trimmed. They follow the log within a second or so.
    pub fn queues_start(&self) -> u64 {
        self.shared.store.queues.trimmed_to()
    }

    /// The position before which every message of the set has expired. It is 0 while this replica cannot know.
    pub fn oldest_position(&self) -> u64 {
        // Read first: the log may become shorter at any time.
        let local_start = self.local_start();
        match self.lacks_messages() {
            true => 0,
            false => local_start.min(self.state().cold_start().unwrap_or(u64::MAX)),
        }
    }

    /// Tells an expired message from one that only this replica lacks.
    fn note_expiry(&self, error: StoreError) -> StoreError {
        match error {
            StoreError::NotLocal { position, min, max }
                if (position as u64) < self.oldest_position() =>
            {
                StoreError::Expired { position, min, max }
            }
            other => other,
        }
    }

    /// First and next offset of the part of a queue that [`Replica::read_queue`] has; `None` before its first message.
    pub fn local_queue_range(&self, topic: &str, queue_id: i32) -> Option<(i64, i64)> {
        self.shared
            .store
            .queues
            .get(topic, queue_id)
            .map(|queue| (queue.min(), queue.max()))
    }

    /// The offsets within a queue that have no message, in order. Narrow gaps before the local log may be missing.
    pub fn queue_gaps(&self, topic: &str, queue_id: i32) -> Vec<std::ops::Range<i64>> {
        let Some(queue) = self.shared.store.queues.get(topic, queue_id) else {
            return Vec::new();
        };
        let (local_gaps, local_first) = (queue.gaps(), queue.min());
        let Some(cold) = self.state().cold_queue(topic, queue_id) else {
            return local_gaps;
        };
        let mut gaps = self.state().cold_gaps(topic, queue_id);
        if cold.end < local_first && !self.lacks_messages() {
            gaps.push(cold.end..local_first);
        }
        // The bucket and the local queue overlap, and each answers for its side of the first local offset.
        let cold = gaps.into_iter().map(|g| g.start..g.end.min(local_first));
        let local = (local_gaps.into_iter()).map(|g| g.start.max(local_first)..g.end);
        cold.chain(local).filter(|gap| !gap.is_empty()).collect()
    }

    /// The first offset at or after `offset` that has a message or will get one: a queue may have gaps.
    pub fn skip_gap(&self, topic: &str, queue_id: i32, offset: i64) -> i64 {
        let queue = self.shared.store.queues.get(topic, queue_id);
        queue.map_or(offset, |queue| queue.skip_gap(offset))
    }

    /// Index of the last entry that this replica knows to be committed, if it is not applied here yet. A follower may
    /// have applied it already.
    pub fn committed_ahead(&self) -> Option<u64> {
        let (raft, _) = self.shared.core.get()?;
        let committed = raft.metrics().borrow_watched().local_committed?.index;
        (self.applied_index() < Some(committed)).then_some(committed)
    }

    /// Whether this replica has applied what the set had committed when it started. Until then its state may be of any
    /// age, or empty. So may that of a removed replica.
    pub fn has_caught_up(&self) -> bool {
        let first = self.shared.eligibility.first_commit();
        let role = self.role();
        let has_led = !role.leads() && self.last_led().is_some();
        let has_followed = first.is_some() && self.applied_index() >= first;
        !role.removed && (role.serving || has_led || has_followed)
    }

    /// Whether the applied state is older than the entry that has added this replica. It may then be the state of another cluster,
    /// from whose backup this set was restored. Unlike the role, this is up to date when the observer is called.
    pub fn is_before_admission(&self) -> bool {
        let Some((highest_id, _)) = self.shared.applied.member(0) else {
            return false;
        };
        let identity = self.shared.identity.lock();
        (identity.membership.as_ref()).is_some_and(|own| own.node_id > highest_id)
    }

    pub(super) fn applied_index(&self) -> Option<u64> {
        self.shared.applied.applied().map(|mark| mark.index)
    }

    /// Waits until an entry is applied here. False: it took longer than `longest`.
    pub async fn applied_up_to(&self, index: u64, longest: Duration) -> bool {
        let began = clock::now();
        while self.applied_index() < Some(index) {
            if clock::since(began) >= longest {
                return false;
            }
            tokio::time::sleep(LOOK_FOR_APPLIED).await;
        }
        true
    }

    /// As [`Replica::read_queue`]. It returns `None` instead of waiting for the disk.
    pub fn read_queue_cached(
        &self,
        topic: &str,
        queue_id: i32,
        from: i64,
        max: usize,
    ) -> Option<Vec<QueueEntry>> {
        let queue = self.shared.store.queues.get(topic, queue_id);
        queue.map_or(Some(Vec::new()), |queue| queue.read_cached(from, max))
    }

    /// Entries of a queue. If an async thread has to wait for the disk here, its other tasks move to another thread.
    ///
    /// # Errors
    /// I/O.
    pub fn read_queue(
        &self,
        topic: &str,
        queue_id: i32,
        from: i64,
        max: usize,
    ) -> Result<Vec<QueueEntry>, StoreError> {
        match self.shared.store.queues.get(topic, queue_id) {
            Some(queue) => queue
                .read_cached(from, max)
                .map_or_else(|| blocking::in_place(|| queue.read(from, max)), Ok),
            None => Ok(Vec::new()),
        }
    }

    /// A stored message, without a copy.
    ///
    /// # Errors
    /// [`StoreError::NotCommitted`], [`StoreError::NotLocal`] or [`StoreError::Expired`].
    pub fn read_record(&self, physical_offset: i64, size: u32) -> Result<Bytes, StoreError> {
        self.shared
            .store
            .log
            .read_record(physical_offset as u64, size)
            .map_err(|error| self.note_expiry(error))
    }

    /// The message of a queue entry, without a copy. The message has to match the entry, because a consume queue has no
    /// checksums.
    ///
    /// # Errors
    /// [`StoreError::NotLocal`] or [`StoreError::Expired`]. [`StoreError::Corrupt`]: the entry or the log is damaged,
    /// and will be repaired in the background.
    pub fn read_queued(
        &self,
        topic: &str,
        queue_id: i32,
        entry: &QueueEntry,
    ) -> Result<Bytes, StoreError> {
        self.read_first_queued(topic, queue_id, entry, [], &mut LogWindow::default())
    }

    /// As [`Replica::read_queued`], for a caller that will read the entries `next` after it. Near ones are read into
    /// `window`, too.
    ///
    /// # Errors
    /// As [`Replica::read_queued`].
    pub fn read_first_queued<'a>(
        &self,
        topic: &str,
        queue_id: i32,
        entry: &'a QueueEntry,
        next: impl IntoIterator<Item = &'a QueueEntry>,
        window: &mut LogWindow,
    ) -> Result<Bytes, StoreError> {
        let records = std::iter::once(entry).chain(next);
        let records = records.map(|entry| (entry.physical_offset as u64, entry.size));
        let read = self.shared.store.log.read_first(records, window);
        match &read {
            Ok(bytes) if is_of(bytes, topic, queue_id, entry) => return read,
            Err(StoreError::NotLocal { .. }) => return read.map_err(|e| self.note_expiry(e)),
            _ => {}
        }
        if self.shared.store.log.damage().is_empty() {
            self.shared.store.queues.mark_damaged(topic, queue_id);
        }
        match read {
            Ok(_) | Err(StoreError::NotCommitted { .. }) => Err(StoreError::corrupt(
                format!("consume queue {topic}-{queue_id}"),
                format!("entry {} is not what the log says", entry.queue_offset),
            )),
            Err(error) => Err(error),
        }
    }

    /// The stored message that starts at a position.
    ///
    /// # Errors
    /// As [`Replica::read_record`], or [`StoreError::Corrupt`] when none starts there.
    pub fn read_record_at(&self, physical_offset: i64) -> Result<Bytes, StoreError> {
        let (store, position) = (&self.shared.store, physical_offset as u64);
        match store.state.is_void(position) {
            true => Err(StoreError::corrupt(
                format!("position {position}"),
                "the broker from which it was imported has lost this message",
            )),
            false => store
                .log
                .read_record_at(position)
                .map_err(|error| self.note_expiry(error)),
        }
    }

    /// Whether the message of a queue entry can be read without the disk. Then `window` has it.
    pub fn is_in_memory(&self, entry: &QueueEntry, window: &mut LogWindow) -> bool {
        let log = &self.shared.store.log;
        log.is_in_memory(entry.physical_offset as u64, entry.size, window)
    }

    /// Whether a record is in the newest part of the log, which stays in memory.
    pub fn is_hot(&self, physical_offset: i64) -> bool {
        self.shared.store.log.is_hot(physical_offset as u64)
    }

    /// Queue offset by store time, within the local log. It reads files, so async threads must not call it.
    ///
    /// # Errors
    /// I/O or damage.
    pub fn offset_at(
        &self,
        topic: &str,
        queue_id: i32,
        timestamp_ms: i64,
        boundary: Boundary,
    ) -> Result<i64, StoreError> {
        match self.shared.store.queues.get(topic, queue_id) {
            Some(queue) => {
                time_index::offset_at(&self.shared.store.log, &queue, timestamp_ms, boundary)
                    .map_err(|error| self.note_expiry(error))
            }
            None => Ok(0),
        }
    }

    /// How full the disk of the store is.
    ///
    /// # Errors
    /// I/O.
    pub fn space(&self) -> Result<Space, StoreError> {
        let dir = &self.shared.options.store_dir;
        let space = self.shared.environment.storage.fs.space(dir);
        space.map_err(|e| StoreError::io(format!("look at {}", dir.display()), e))
    }

    /// Bytes of deleted segments that still use disk space, because answers that no client reads hold them.
    pub fn not_yet_free(&self) -> u64 {
        self.shared.store.log.not_yet_free()
    }

    /// Positions at which the log could begin, oldest first.
    pub fn boundaries(&self) -> Vec<TrimPoint> {
        let marks = self.shared.store.snapshots.marks();
        let point = |m: Mark| TrimPoint {
            position: m.position,
            index: m.index,
            store_timestamp: m.store_timestamp,
        };
        marks.into_iter().map(point).collect()
    }

    /// On the leader: the last entry that every member has. Learners that were silent for long do not count: they would
    /// keep the log for ever, and they get a snapshot if they come back. Members that need a damaged entry do not count
    /// either.
    pub fn replicated_everywhere(&self) -> Option<u64> {
        let (raft, call) = self.shared.core.get()?;
        let role = self.role();
        let long_led = self.shared.lag.led_for() >= LEARNER_HOLDS;
        let progress = self.shared.lag.progress(raft, call.from);
        if progress.is_empty() {
            return None;
        }
        let unreadable = &self.controls.later_snapshots.unreadable;
        let stopped =
            |matched| unreadable.contains(matched + 1) || matched == 0 && unreadable.contains(0);
        let layout = role.layout();
        let holding = progress
            .iter()
            .filter(|(id, member)| {
                let gone = long_led && member.silent_for() >= LEARNER_HOLDS;
                let is_awaited = match layout.kind(**id) {
                    Some(MemberKind::Voter | MemberKind::PromotedStandby) => true,
                    Some(MemberKind::Slave | MemberKind::Learner) | None => !gone,
                    Some(MemberKind::Witness | MemberKind::Standby) => false,
                };
                is_awaited && !stopped(member.matched)
            })
            .map(|(_, member)| member.matched);
        Some(holding.min().unwrap_or(u64::MAX))
    }

    /// Deletes the log before `position` on this replica only.
    pub fn trim_alone(&self, position: u64) {
        let own_trim = &self.controls.housekeeping.own_trim;
        own_trim.fetch_max(position, Ordering::AcqRel);
    }

    /// Whether this replica's log begins later than the set has decided, and another member may have the part in between.
    /// Then a message before the log's start does not count as expired. [`Replica::member_logs`] finds out when no member
    /// has that part.
    pub fn lacks_messages(&self) -> bool {
        log_ranges::lacks_messages(&self.shared)
    }

    /// Fetches the last part of the log that this replica lacks from a member, and puts it in front of the log. The
    /// replica votes and serves meanwhile. One fetch at a time.
    ///
    /// # Errors
    /// Why it has failed. The log is as before, and the fetched files are deleted.
    pub fn fetch_earlier_log(
        &self,
        from: Member,
        limits: FetchLimits,
    ) -> BoxFuture<'static, Result<Fetched, String>> {
        let housekeeper = self.controls.housekeeping.housekeeper.clone();
        let fetch = earlier_log::fetch(self.shared.clone(), housekeeper, from, limits);
        Box::pin(fetch)
    }

    /// Notes that the caller fetches what this replica lacks. A learner becomes a voter only after that.
    pub fn note_fetcher(&self) {
        let has_fetcher = &self.shared.log_space.has_fetcher;
        has_fetcher.store(true, Ordering::Relaxed);
    }

    /// Notes that all messages before this position have expired, so that this replica is not reported as lacking them.
    pub fn note_expired_before(&self, position: u64) {
        let expired_before = &self.shared.log_space.expired_before;
        expired_before.store(position, Ordering::Relaxed);
    }

    /// Notes that nothing before this start of the log is fetched for now. A learner may become a voter without it.
    pub fn note_fetch_ended(&self, log_start: u64) {
        let ended_at = &self.shared.log_space.fetch_ended_at;
        ended_at.store(log_start, Ordering::Relaxed);
    }

    /// Whether the disk is so full that messages are deleted before they expire.
    pub fn is_short_of_space(&self) -> bool {
        self.shared.log_space.is_short.load(Ordering::Relaxed)
    }

    /// Sets [`Replica::is_short_of_space`], which the other members learn when they ask.
    pub fn set_short_of_space(&self, is_short: bool) {
        let space = &self.shared.log_space;
        space.is_short.store(is_short, Ordering::Relaxed);
    }

    /// The position before which this replica wants to delete its log; 0: it does not.
    pub fn wanted_start(&self) -> u64 {
        self.shared.log_space.wanted_start.load(Ordering::Relaxed)
    }

    /// Sets [`Replica::wanted_start`], which the other members learn when they ask.
    pub fn set_wanted_start(&self, position: u64) {
        let space = &self.shared.log_space;
        space.wanted_start.store(position, Ordering::Relaxed);
    }

    /// Notes that the applied state has no delayed or half message before a position. The other members learn it when they
    /// ask.
    pub fn note_no_pending_before(&self, position: u64) {
        let known = &self.shared.log_space.no_pending_before;
        known.fetch_max(position, Ordering::Relaxed);
    }

    /// Stored messages with a key or unique id, newest first, `max` at most. It reads files, so async threads must not
    /// call it.
    ///
    /// # Errors
    /// I/O or damage.
    pub fn query_keys(
        &self,
        topic: &str,
        key: &str,
        (begin_ms, end_ms): (i64, i64),
        max: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        let store = &self.shared.store;
        let is_void = |position| store.state.is_void(position);
        let (keys, log) = (&store.keys, &store.log);
        key_query::query(keys, log, topic, key, (begin_ms, end_ms), max, &is_void)
    }

    /// Reads the next part of the log into [`AppliedState::recent_sends`]. It reads files, so async threads must not call it.
    pub fn fill_recent_sends(&self) {
        let store = &self.shared.store;
        let applied = || store.machine.lock().applied();
        let recent = store.state.recent_sends();
        recent.fill_some(&store.log, applied, self.now_ms());
    }

    /// Time and position of the last message in the key index.
    pub fn last_indexed(&self) -> (i64, u64) {
        self.shared.store.keys.last()
    }

    /// Counters of the housekeeping.
    pub fn housekeeping(&self) -> Option<Arc<housekeeping::HousekeepingCounters>> {
        Some(self.controls.housekeeping.progress.clone())
    }

    /// Watches the position at which another replica will begin; 0 for none. That replica waits until the leader has
    /// written the delayed and half messages before this position again.
    pub fn watch_beginning(&self) -> tokio::sync::watch::Receiver<u64> {
        self.controls.later_snapshots.watch_clear_before()
    }

    /// Whether parts of the log are damaged, and no other member has them.
    pub fn is_beyond_repair(&self) -> bool {
        self.shared.eligibility.is_beyond_repair()
    }

    /// Number of damaged ranges of the log.
    pub fn damaged_ranges(&self) -> usize {
        self.shared.store.log.damage().len()
    }

    /// Byte positions up to which the log is written, and up to which it survives a power cut.
    pub fn write_progress(&self) -> (u64, u64) {
        let progress = self.shared.store.log.progress();
        let [written, durable] = [&progress.written, &progress.durable];
        (
            written.load(Ordering::Relaxed),
            durable.load(Ordering::Relaxed),
        )
    }

    /// Byte positions of the start of the local log, and of the end of the last applied entry.
    pub fn log_range(&self) -> (i64, i64) {
        let applied = self
            .shared
            .store
            .machine
            .try_lock()
            .and_then(|m| m.applied())
            .map(|a| a.position);
        let end = applied.unwrap_or_else(|| self.shared.store.log.end());
        (self.local_start() as i64, end as i64)
    }
}

/// Whether a stored message is the message of a queue entry.
fn is_of(bytes: &[u8], topic: &str, queue_id: i32, entry: &QueueEntry) -> bool {
    let own_size = bytes.get(..4).map(|size| size == entry.size.to_be_bytes());
    own_size == Some(true)
        && StoredRecord::parse(bytes).is_ok_and(|view| {
            view.queue_offsets().contains(&entry.queue_offset)
                && view.physical_offset() == entry.physical_offset
                && view.queue_id() == queue_id
                && view.topic() == topic
        })
}
