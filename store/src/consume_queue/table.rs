//! All queues of a replica, by topic.

use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};

use super::memory_limits::MemoryLimits;
use super::placement::{PackingLimits, Placement};
use super::queue::ConsumeQueue;
use super::saved_table::SavedTable;
use super::shared::TableShared;
use crate::commitlog::queue_offsets::QueueOffsets;
use crate::error::{Result, StoreError};
use crate::io_error::is_damage;
use crate::stored::MAX_QUEUE_ID;
use crate::vfs::FileSystem;

type TopicQueues = Vec<Option<Arc<ConsumeQueue>>>;
type Topics = HashMap<Arc<str>, TopicQueues, ahash::RandomState>;

/// Queues by topic and id.
pub struct QueueTable {
    pub(super) shared: Arc<TableShared>,
    pub(super) topics: RwLock<Topics>,
    /// Queues with entries in memory; the one that has waited longest comes first. Some may have been written since.
    pub(super) waiting: Mutex<VecDeque<Arc<ConsumeQueue>>>,
    pub(super) limits: Mutex<MemoryLimits>,
    /// Counts calls of [`QueueTable::cut`].
    pub(super) cuts: AtomicU64,
    /// The log start that the queues were trimmed to.
    pub(super) log_start: AtomicU64,
    /// Locked for a whole checkpoint. Names the fsync that failed.
    pub(super) write_failure: Mutex<Option<String>>,
    /// Locked while the table file is read or written.
    pub(super) saved: Mutex<SavedTable>,
}

/// A table as found on disk.
pub struct OpenedTable {
    /// The queues.
    pub table: QueueTable,
    /// Raft index of the last entry whose messages are in the queues, and the log position after it. `None` without a
    /// valid table file: there are no queues then, and all must be rebuilt.
    pub as_of: Option<(u64, u64)>,
    /// Whether a program wrote the table that gave every message one queue offset, also those that take several.
    pub one_offset_each: bool,
    /// Queues whose last file is missing or too short.
    pub damaged: Vec<(String, i32)>,
}

impl QueueTable {
    /// Opens the queues that the table file in `dir` lists. Without a valid one it deletes everything in `dir`.
    ///
    /// # Errors
    /// I/O.
    pub fn open(fs: Arc<dyn FileSystem>, dir: PathBuf) -> Result<OpenedTable> {
        let table = Self {
            shared: TableShared::new(fs, dir),
            topics: RwLock::default(),
            waiting: Mutex::default(),
            limits: Mutex::default(),
            cuts: AtomicU64::new(0),
            log_start: AtomicU64::new(0),
            write_failure: Mutex::default(),
            saved: Mutex::default(),
        };
        let shared = &table.shared;
        let image = table.saved.lock().load(shared);
        let image = match image {
            Err(error) if matches!(error, StoreError::Corrupt { .. }) || is_damage(&error) => {
                tracing::warn!(%error, "the table of consume queues is damaged: all queues are rebuilt from the log");
                None
            }
            image => image?,
        };
        let Some(image) = image else {
            shared.remove_all()?;
            return Ok(OpenedTable {
                table,
                as_of: None,
                one_offset_each: false,
                damaged: Vec::new(),
            });
        };
        // Writes after the last checkpoint may never have been synced.
        shared.dirty.lock().everything();
        table.log_start.store(image.log_start, Ordering::Release);
        let packed_len = shared.packed.len()?;
        for row in image.rows {
            let queue = table.insert(row.topic, row.id, row.min, row.max);
            *queue.placement.lock() = Placement::stored(row.blocks, row.min..row.max, &row.gaps);
            for gap in row.gaps {
                shared.gaps.push(&queue.topic, queue.id, gap);
            }
            if !queue.reaches_its_end()? || !queue.fits_packed_file(packed_len) {
                queue.note_damaged();
            }
        }
        let damaged = table.damaged();
        let one_offset_each = image.one_offset_each;
        Ok(OpenedTable {
            table,
            as_of: Some((image.index, image.position)),
            one_offset_each,
            damaged,
        })
    }

    /// Sets other limits for packing. With low ones, tests with few queues use the packed file.
    pub fn set_packing_limits(&self, limits: PackingLimits) {
        *self.shared.packing_limits.lock() = limits;
    }

    /// Adds a queue with the entries `[min, max)`, unless it exists. Returns the queue.
    fn insert(&self, topic: Arc<str>, id: i32, min: i64, max: i64) -> Arc<ConsumeQueue> {
        let mut topics = self.topics.write();
        let topic = match topics.get_key_value(&topic) {
            Some((topic, _)) => topic.clone(),
            None => topic,
        };
        let queues = topics.entry(topic.clone()).or_default();
        let nth = id as usize;
        if queues.len() <= nth {
            queues.resize(nth + 1, None);
        }
        let create = || {
            self.shared.queue_count.fetch_add(1, Ordering::Relaxed);
            let queue = ConsumeQueue::new(self.shared.clone(), topic, id, min, max);
            queue.note_changed();
            queue
        };
        queues[nth].get_or_insert_with(create).clone()
    }

    /// The queue, if it has ever had a message.
    pub fn get(&self, topic: &str, queue_id: i32) -> Option<Arc<ConsumeQueue>> {
        let id = usize::try_from(queue_id).ok()?;
        self.topics.read().get(topic)?.get(id)?.clone()
    }

    /// The queue. Creates it when it does not exist.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] for a queue id outside of `0..=MAX_QUEUE_ID`.
    pub fn get_or_create(&self, topic: &str, queue_id: i32) -> Result<Arc<ConsumeQueue>> {
        if let Some(queue) = self.get(topic, queue_id) {
            return Ok(queue);
        }
        if !(0..=MAX_QUEUE_ID).contains(&queue_id) {
            return Err(StoreError::corrupt(
                format!("message of {topic}"),
                format!("queue id {queue_id}"),
            ));
        }
        Ok(self.insert(topic.into(), queue_id, 0, 0))
    }

    /// Deletes a topic's queues and their files, also those of an earlier process. Waits for a trim that works on one
    /// of them.
    ///
    /// # Errors
    /// I/O.
    pub fn remove_topic(&self, topic: &str) -> Result<()> {
        let removed = self.topics.write().remove(topic).unwrap_or_default();
        if !removed.is_empty() {
            let mut changes = self.shared.changes.lock();
            changes.removed_topics.insert(topic.into());
        }
        self.retire(&removed);
        let mut damaged = self.shared.damaged.lock();
        damaged.retain(|(name, _)| **name != *topic);
        drop(damaged);
        self.shared.gaps.forget(|name| name == topic);
        self.shared.remove_dir(&self.shared.topic_dir(topic))
    }

    /// Takes queues out of use, so that their files can be deleted.
    fn retire(&self, queues: &TopicQueues) {
        let mut uids = Vec::with_capacity(queues.len());
        for queue in queues.iter().flatten() {
            queue.retire();
            uids.push(queue.uid());
        }
        self.shared
            .queue_count
            .fetch_sub(uids.len(), Ordering::Relaxed);
        uids.sort_unstable();
        let doomed = |(uid, _)| uids.binary_search(&uid).is_ok();
        let closed = self.shared.descriptors.lock().remove(doomed);
        drop(closed);
    }

    /// Deletes all queues and the table file, to rebuild them from the log. Earlier cuts become invalid.
    ///
    /// # Errors
    /// I/O.
    pub fn clear(&self) -> Result<()> {
        let mut saved = self.saved.lock();
        saved.first_valid_cut = self.cuts.load(Ordering::Acquire);
        saved.row_budget = 0;
        self.log_start.store(0, Ordering::Release);
        let removed = std::mem::take(&mut *self.topics.write());
        removed.values().for_each(|queues| self.retire(queues));
        self.shared.damaged.lock().clear();
        self.shared.gaps.forget(|_| true);
        self.shared.remove_all()
    }

    /// Next offset of every queue.
    pub fn offsets(&self) -> QueueOffsets {
        let mut offsets = QueueOffsets::default();
        let next = |queue: &Option<Arc<ConsumeQueue>>| queue.as_ref().map_or(0, |q| q.max());
        for (topic, queues) in self.topics.read().iter() {
            offsets.set_topic(topic, queues.iter().map(next).collect());
        }
        offsets
    }

    /// All queues, grouped by topic.
    pub fn queues(&self) -> Vec<(Arc<str>, i32, Arc<ConsumeQueue>)> {
        let topics = self.topics.read();
        let all = topics.values().flatten().flatten();
        all.map(|queue| (queue.topic.clone(), queue.id, queue.clone()))
            .collect()
    }

    /// Number of queues.
    pub fn len(&self) -> usize {
        self.shared.queue_count.load(Ordering::Relaxed)
    }

    /// Whether there are no queues.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The log start that the queues were last trimmed to; 0 before the first trim.
    pub fn trimmed_to(&self) -> u64 {
        self.log_start.load(Ordering::Acquire)
    }

    /// Queues with unreadable or wrong entries.
    pub fn damaged(&self) -> Vec<(String, i32)> {
        let damaged = self.shared.damaged.lock();
        let named = damaged.iter().map(|(topic, id)| (topic.to_string(), *id));
        named.collect()
    }

    /// As [`QueueTable::damaged`], after a search of the packed file if one of them uses it. A bad page there damages dozens of queues,
    /// and each repair reads the whole log.
    pub fn damaged_with_neighbours(&self) -> Vec<(String, i32)> {
        let is_packed =
            |(topic, id): &(String, i32)| self.get(topic, *id).is_some_and(|q| q.has_blocks());
        if self.damaged().iter().any(is_packed) {
            self.queues()
                .iter()
                .for_each(|(.., queue)| queue.check_blocks());
        }
        self.damaged()
    }

    /// Marks a queue as damaged. Does nothing when it does not exist.
    pub fn mark_damaged(&self, topic: &str, queue_id: i32) {
        if let Some(queue) = self.get(topic, queue_id) {
            queue.note_damaged();
        }
    }

    pub(super) fn unmark(&self, topic: &str, queue_id: i32) {
        let key = (Arc::from(topic), queue_id);
        self.shared.damaged.lock().remove(&key);
    }
}
