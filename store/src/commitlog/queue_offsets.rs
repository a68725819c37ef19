//! The next offset of every queue: RocketMQ's `topicQueueTable`. Here it is a function of the log alone, the same on
//! leader and followers. `append` increases it, `truncate_after` restores it.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use super::format::{EntryHeader, EntryKind, Record, records};
use super::parsed::{ParsedEntry, ParsedMessage, Part, Queueing};
use crate::command::import::QueueEnd;
use crate::error::{Result, StoreError};
use crate::queue_change::{ImportedRun, QueueChange};
use crate::stored::{MAX_QUEUE_ID, queued_view};

/// What is needed to undo a change when its entry is truncated.
#[derive(Debug)]
struct Changed {
    /// Index of the entry.
    index: u64,
    what: QueueUndo,
}

#[derive(Debug)]
enum QueueUndo {
    /// A topic was deleted. It had these offsets.
    Deleted(String, Vec<i64>),
    /// A queue went on at another offset than the one after its last message.
    Moved { to: QueueEnd, before: i64 },
}

/// Next offsets by topic and queue id.
#[derive(Debug, Default)]
pub struct QueueOffsets {
    next: HashMap<String, Vec<i64>, ahash::RandomState>,
    /// Changes by entries that may still be truncated, in log order.
    changes: VecDeque<Changed>,
}

/// The next offsets of the queues of one topic.
pub(super) struct TopicOffsets<'a>(&'a mut Vec<i64>);

impl<'a> TopicOffsets<'a> {
    /// Returns the offset for the next message of this queue, and increases it by `count`, the offsets that it takes.
    pub fn take(&mut self, queue_id: i32, count: i64) -> i64 {
        let slot = TopicOffsets(self.0).slot(queue_id);
        std::mem::replace(slot, slot.saturating_add(count))
    }

    fn slot(self, queue_id: i32) -> &'a mut i64 {
        let id = queue_id.clamp(0, MAX_QUEUE_ID) as usize;
        if self.0.len() <= id {
            self.0.resize(id + 1, 0);
        }
        &mut self.0[id]
    }
}

impl QueueOffsets {
    /// Sets the next offset of a queue.
    pub fn set(&mut self, topic: &str, queue_id: i32, next: i64) {
        *self.slot(topic, queue_id) = next;
    }

    /// Sets the next offsets of all queues of a topic.
    pub(crate) fn set_topic(&mut self, topic: &str, next: Vec<i64>) {
        self.next.insert(topic.to_owned(), next);
    }

    /// The next offset; 0 for a queue without messages.
    pub fn get(&self, topic: &str, queue_id: i32) -> i64 {
        self.next
            .get(topic)
            .and_then(|queues| queues.get(queue_id.max(0) as usize))
            .copied()
            .unwrap_or(0)
    }

    /// All queues that have had messages.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        self.next.iter().flat_map(|(topic, next)| {
            next.iter()
                .enumerate()
                .filter(|(_, n)| **n > 0)
                .map(move |(id, n)| (topic.as_str(), id as i32, *n))
        })
    }

    fn slot(&mut self, topic: &str, queue_id: i32) -> &mut i64 {
        self.of_topic(topic).slot(queue_id)
    }

    pub(super) fn of_topic(&mut self, topic: &str) -> TopicOffsets<'_> {
        // A new topic is looked up twice: the entry API would need an owned key every time.
        if !self.next.contains_key(topic) {
            self.next.insert(topic.to_owned(), Vec::new());
        }
        let Some(queues) = self.next.get_mut(topic) else {
            unreachable!("inserted above")
        };
        TopicOffsets(queues)
    }

    /// Follows a command of the entry at `index`.
    pub(crate) fn change(&mut self, index: u64, change: &QueueChange) {
        match change {
            QueueChange::Delete(topic) => {
                if let Some(queues) = self.next.remove(topic) {
                    let what = QueueUndo::Deleted(topic.clone(), queues);
                    self.changes.push_back(Changed { index, what });
                }
            }
            QueueChange::Skip(end) => {
                let before = self.get(&end.topic, end.queue_id);
                self.move_to(index, end.clone(), end.next.max(before));
            }
            QueueChange::CutBack(ends) => {
                for end in ends {
                    let before = self.get(&end.topic, end.queue_id);
                    self.move_to(index, end.clone(), end.next.min(before));
                }
            }
            QueueChange::Keep(_) => {}
        }
    }

    /// Lets a queue go on at an offset, and notes where it was.
    fn move_to(&mut self, index: u64, end: QueueEnd, next: i64) {
        let slot = self.slot(&end.topic, end.queue_id);
        let before = std::mem::replace(slot, next);
        if before != next {
            let to = QueueEnd { next, ..end };
            let what = QueueUndo::Moved { to, before };
            self.changes.push_back(Changed { index, what });
        }
    }

    /// Adds a message of another broker. It may leave offsets out.
    pub(super) fn take_imported(
        &mut self,
        index: u64,
        topic: &str,
        queue_id: i32,
        offsets: Range<i64>,
    ) {
        if self.get(topic, queue_id) != offsets.start {
            let end = QueueEnd {
                topic: topic.to_owned(),
                queue_id,
                next: offsets.start,
            };
            self.move_to(index, end, offsets.start);
        }
        self.set(topic, queue_id, offsets.end);
    }

    /// Adds an entry that the leader sent, or that a start read back. Its queue offsets must be the next ones.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when a message's queue offset is not the next one. Records that no version can read are
    /// ignored, as apply ignores them.
    pub fn follow(&mut self, header: &EntryHeader, entry: &[u8]) -> Result<()> {
        self.follow_parsed(header.index, entry, &ParsedEntry::of(header, entry))
    }

    /// As [`Self::follow`], for the entry at `index`. It reads only the bytes of commands.
    pub(super) fn follow_parsed(
        &mut self,
        index: u64,
        entry: &[u8],
        parsed: &ParsedEntry,
    ) -> Result<()> {
        let mut run = ImportedRun::default();
        for part in parsed.parts() {
            match part {
                Part::Messages(topic, messages) => {
                    let (imported, own) = run.split(messages, |message| message.size as usize);
                    for message in imported.iter().filter(|m| m.queueing == Queueing::Queued) {
                        if !self.take_later(index, topic, message.queue_id, message.queue_offsets())
                        {
                            self.follow_messages(index, topic, std::slice::from_ref(message))?;
                        }
                    }
                    self.follow_messages(index, topic, own)?;
                }
                Part::Command(place) => self.follow_command(index, &entry[place], &mut run),
                Part::Unreadable(place) => _ = run.has(place.len()),
            }
        }
        Ok(())
    }

    /// Adds messages that must have the next offsets of their queues.
    fn follow_messages(
        &mut self,
        index: u64,
        topic: &str,
        messages: &[ParsedMessage],
    ) -> Result<()> {
        let mut next = self.of_topic(topic);
        for message in messages.iter().filter(|m| m.queueing == Queueing::Queued) {
            let (id, found) = (message.queue_id, message.queue_offset);
            let expected = next.take(id, message.offsets.into());
            if found != expected {
                return Err(StoreError::corrupt(
                    format!("entry {index}"),
                    format!("queue offset {found} of {topic}-{id}, expected {expected}"),
                ));
            }
        }
        Ok(())
    }

    /// Adds an imported message unless its offset is before the next one.
    fn take_later(&mut self, index: u64, topic: &str, id: i32, offsets: Range<i64>) -> bool {
        let later = offsets.start >= self.get(topic, id);
        if later {
            self.take_imported(index, topic, id, offsets);
        }
        later
    }

    /// Adds an entry during a rebuild. The consume queues may already hold its messages.
    pub fn adopt(&mut self, header: &EntryHeader, entry: &[u8]) {
        if header.kind != EntryKind::Normal {
            return;
        }
        let mut run = ImportedRun::default();
        for record in records(entry) {
            match record {
                Ok(Record::Message { bytes, .. }) => {
                    let imported = run.has(bytes.len());
                    if let Some(view) = queued_view(bytes) {
                        if imported
                            && self.take_later(
                                header.index,
                                view.topic(),
                                view.queue_id(),
                                view.queue_offsets(),
                            )
                        {
                            continue;
                        }
                        let next = view.queue_offsets().end;
                        self.set(view.topic(), view.queue_id(), next);
                    }
                }
                Ok(Record::Command(bytes)) => self.follow_command(header.index, bytes, &mut run),
                Err(_) => {}
            }
        }
    }

    /// Applies a command to the table. `run` gets the imported messages behind it.
    fn follow_command(&mut self, index: u64, bytes: &[u8], run: &mut ImportedRun) {
        match QueueChange::read(bytes) {
            Some(QueueChange::Keep(bytes)) => run.begin(bytes),
            Some(change) => self.change(index, &change),
            None => {}
        }
    }

    /// Undoes the last entry of the log.
    pub fn undo(&mut self, header: &EntryHeader, entry: &[u8]) {
        if header.kind != EntryKind::Normal {
            return;
        }
        let all: Vec<_> = records(entry).filter_map(Result::ok).collect();
        for record in all.into_iter().rev() {
            match record {
                Record::Message { bytes, .. } => {
                    if let Some(view) = queued_view(bytes) {
                        self.set(view.topic(), view.queue_id(), view.queue_offset());
                        self.undo_move(header.index, view.topic(), view.queue_id());
                    }
                }
                Record::Command(bytes) => {
                    if let Some(change) = QueueChange::read(bytes) {
                        self.undo_change(header.index, &change);
                    }
                }
            }
        }
    }

    fn undo_change(&mut self, index: u64, change: &QueueChange) {
        match change {
            QueueChange::Delete(topic) => {
                let is_it = |changed: &Changed| {
                    changed.index == index
                        && matches!(&changed.what, QueueUndo::Deleted(name, _) if name == topic)
                };
                if self.changes.back().is_some_and(is_it)
                    && let Some(Changed { what, .. }) = self.changes.pop_back()
                    && let QueueUndo::Deleted(topic, queues) = what
                {
                    self.next.insert(topic, queues);
                }
            }
            QueueChange::Skip(end) => self.undo_move(index, &end.topic, end.queue_id),
            QueueChange::CutBack(ends) => {
                let ends = ends.iter().rev();
                ends.for_each(|end| self.undo_move(index, &end.topic, end.queue_id));
            }
            QueueChange::Keep(_) => {}
        }
    }

    /// Undoes the last change if that entry moved this queue to where it is.
    fn undo_move(&mut self, index: u64, topic: &str, queue_id: i32) {
        let next = self.get(topic, queue_id);
        if let Some(Changed { index: at, what }) = self.changes.back()
            && let QueueUndo::Moved { to, before } = what
            && (*at, to.next, to.queue_id, to.topic.as_str()) == (index, next, queue_id, topic)
        {
            let before = *before;
            self.changes.pop_back();
            self.set(topic, queue_id, before);
        }
    }

    /// Drops what is needed to undo entries up to `index`: they are committed.
    pub fn forget_undo(&mut self, index: u64) {
        while self.changes.front().is_some_and(|c| c.index <= index) {
            self.changes.pop_front();
        }
    }
}
