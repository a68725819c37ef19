//! Making queues longer at their front, for a fetched part of the log or the part before a snapshot.
//!
//! The entries are written to the slots before `min`, which nothing reads. Only when all are there, `min` is lowered.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::entry::QueueEntry;
use super::memory_limits::MAX_IN_MEMORY;
use super::queue::ConsumeQueue;
use super::table::QueueTable;
use crate::commitlog::format::Record;
use crate::error::{Result, StoreError};
use crate::queue_change::QueueChange;
use crate::stored::queued_view;

/// The entries that come before those of the queues.
pub struct EarlierEntries {
    table: Arc<QueueTable>,
    topics: HashMap<String, HashMap<i32, QueueFront>, ahash::RandomState>,
    /// Entries that were added since all were written, [`MAX_IN_MEMORY`] at most.
    unwritten: usize,
}

/// The earlier entries of one queue.
struct QueueFront {
    queue: Arc<ConsumeQueue>,
    /// Its first offset when the first entry came. Entries from there on are left out.
    min: i64,
    /// The offsets with an entry, in order. There are several ranges in a queue with gaps.
    offsets: Vec<Range<i64>>,
    unwritten: Vec<QueueEntry>,
}

impl EarlierEntries {
    /// None yet.
    pub fn new(table: Arc<QueueTable>) -> Self {
        Self {
            table,
            topics: HashMap::default(),
            unwritten: 0,
        }
    }

    /// Follows the next record of the log. It is in the entry at `entry_position`.
    pub(crate) fn add_record(&mut self, entry_position: u64, record: Record<'_>) -> Result<()> {
        match record {
            Record::Message { at, bytes } => {
                if let Some(view) = queued_view(bytes) {
                    let position = entry_position + at as u64;
                    let entries = QueueEntry::all_of(&view, position as i64);
                    self.add(view.topic(), view.queue_id(), entries)?;
                }
            }
            Record::Command(bytes) => match QueueChange::read(bytes) {
                Some(QueueChange::Delete(topic)) => self.delete_topic(&topic),
                Some(QueueChange::CutBack(ends)) => {
                    for end in ends {
                        let fronts = self.topics.get_mut(end.topic.as_str());
                        if let Some(front) = fronts.and_then(|all| all.get_mut(&end.queue_id)) {
                            front.cut_back(end.next);
                        }
                    }
                }
                _ => {}
            },
        }
        Ok(())
    }

    /// Adds the entries of the next message. The caller leaves out a topic that was deleted later, if its new queues may
    /// begin above 0.
    ///
    /// # Errors
    /// I/O.
    pub fn add(
        &mut self,
        topic: &str,
        queue_id: i32,
        entries: impl Iterator<Item = QueueEntry>,
    ) -> Result<()> {
        let Some(queue) = self.table.get(topic, queue_id) else {
            return Ok(());
        };
        let fronts = match self.topics.get_mut(topic) {
            Some(fronts) => fronts,
            None => self.topics.entry(topic.to_owned()).or_default(),
        };
        let front = fronts.entry(queue_id).or_insert_with(|| QueueFront {
            min: queue.min(),
            queue,
            offsets: Vec::new(),
            unwritten: Vec::new(),
        });
        for entry in entries {
            self.unwritten += usize::from(front.add(entry));
        }
        match self.unwritten >= MAX_IN_MEMORY {
            true => self.write(),
            false => Ok(()),
        }
    }

    /// The topic is deleted at this place of the log: its messages so far belong to no queue.
    pub fn delete_topic(&mut self, topic: &str) {
        let fronts = self.topics.get_mut(topic).into_iter();
        for front in fronts.flat_map(HashMap::values_mut) {
            front.cut_back(0);
        }
    }

    fn write(&mut self) -> Result<()> {
        self.unwritten = 0;
        let mut fronts = self.topics.values_mut().flat_map(HashMap::values_mut);
        fronts.try_for_each(QueueFront::write)
    }

    /// Lets the queues begin with these entries, for a log that is about to begin at `log_start`. The next checkpoint
    /// makes that durable, and a trim takes it back.
    ///
    /// Offsets without a message become gaps, whatever `_may_have_gaps` says. Every log can have some, and the command
    /// that has skipped them may lie far behind these entries.
    ///
    /// # Errors
    /// I/O; [`StoreError::Refused`] when a queue has lost entries at its front meanwhile.
    pub fn publish(&mut self, log_start: u64, _may_have_gaps: bool) -> Result<()> {
        self.write()?;
        // If a file of changes with the lower first offsets got lost, nothing would show that the queues are too short.
        self.table.saved.lock().row_budget = 0;
        self.table.log_start.store(log_start, Ordering::Release);
        let mut fronts = self.topics.values().flat_map(HashMap::values);
        fronts.try_for_each(QueueFront::publish)
    }

    /// Deletes the files that have only entries which are not published.
    ///
    /// # Errors
    /// I/O. A later trim deletes the rest.
    pub fn discard(self) -> Result<()> {
        let mut fronts = self.topics.values().flat_map(HashMap::values);
        fronts.try_for_each(|front| front.queue.delete_trimmed())
    }
}

impl QueueFront {
    /// Returns false when the entry is left out.
    fn add(&mut self, entry: QueueEntry) -> bool {
        let offset = entry.queue_offset;
        if offset >= self.min {
            return false;
        }
        match self.offsets.last_mut() {
            Some(last) if offset < last.end => return false,
            Some(last) if offset == last.end => last.end += 1,
            _ => self.offsets.push(offset..offset + 1),
        }
        self.unwritten.push(entry);
        true
    }

    /// Removes the entries from the offset `next` on.
    fn cut_back(&mut self, next: i64) {
        self.offsets.retain(|range| range.start < next);
        if let Some(last) = self.offsets.last_mut() {
            last.end = last.end.min(next);
        }
        self.unwritten.retain(|entry| entry.queue_offset < next);
    }

    fn write(&mut self) -> Result<()> {
        let mut entries = std::mem::take(&mut self.unwritten);
        let Some(_files) = self.queue.own_files() else {
            return Ok(());
        };
        // A queue that was cut back uses lower offsets again.
        self.min = self.min.min(self.queue.min());
        entries.retain(|entry| entry.queue_offset < self.min);
        self.queue.write_runs(&entries)
    }

    fn publish(&self) -> Result<()> {
        let queue = &self.queue;
        let Some(_files) = queue.own_files() else {
            return Ok(());
        };
        let min = queue.min();
        if min > self.min {
            return Err(StoreError::Refused(format!(
                "the first offset of {} has changed during the fetch",
                queue.name()
            )));
        }
        let offsets = &self.offsets[..self.offsets.partition_point(|range| range.start < min)];
        let Some(first) = offsets.first() else {
            return Ok(());
        };
        let later = offsets.iter().skip(1).map(|range| range.start).chain([min]);
        let gaps = offsets
            .iter()
            .zip(later)
            .map(|(range, next)| range.end..next);
        let gaps: Vec<_> = gaps.filter(|gap| !gap.is_empty()).collect();
        queue.shared.gaps.prepend(&queue.topic, queue.id, gaps, min);
        queue.lower_min(first.start);
        Ok(())
    }
}
