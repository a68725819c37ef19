//! The facts that the log and apply need about the records of an entry.
//!
//! A replica parses an entry once, when it appends it: the bytes have just been checksummed then, and are in the
//! processor's cache. By the time of the commit they have left the cache, and each look at a record would wait for memory.
//! The result depends on the entry's bytes alone, so apply can also parse an entry that it has read from a file.

use std::ops::Range;

use raftmq_remoting::message::{FIXED_LENGTH, StoredRecord, properties};

use super::format::{self, COMMAND_HEADER_LEN, EntryHeader, EntryKind, HEADER_LEN, Record};
use crate::key_hash::UniqueIdHasher;
use crate::stored::{has_keys, has_queue, is_queued, queue_tags_code};

/// The records of one entry. Consecutive messages of one topic form a group, so work for a topic is done once for them.
#[derive(Debug, Default)]
pub struct ParsedEntry {
    parts: Vec<StoredPart>,
    messages: Vec<ParsedMessage>,
    /// The topics of the groups, one after the other.
    topics: String,
    /// Why the rest of the entry is not a record.
    cut_off: Option<String>,
}

/// A [`Part`] without references. An entry is shorter than 4 GiB.
#[derive(Debug)]
enum StoredPart {
    Messages {
        topic: Range<u32>,
        messages: Range<u32>,
    },
    Command(Range<u32>),
    Unreadable(Range<u32>),
}

/// One or several records. Ranges count from the first byte of the entry.
pub(crate) enum Part<'a> {
    /// Consecutive messages of this topic; at least one.
    Messages(&'a str, &'a [ParsedMessage]),
    /// An encoded command.
    Command(Range<usize>),
    /// A message record that no version can read.
    Unreadable(Range<usize>),
}

/// Whether a message gets an entry in a consume queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Queueing {
    Queued,
    /// It is a prepared or rolled back message of a transaction.
    NotQueued,
    /// No queue can have its queue id or its offset.
    Impossible,
}

/// A readable message.
#[derive(Debug, Clone)]
pub(crate) struct ParsedMessage {
    /// Where its record begins in the entry.
    pub at: u32,
    pub size: u32,
    pub queue_id: i32,
    /// The number of queue offsets that it takes.
    pub offsets: u16,
    pub queueing: Queueing,
    /// The key index needs its property KEYS. Those keys are not hashed here, because an entry may have millions.
    pub has_user_keys: bool,
    pub queue_offset: i64,
    /// The value for its consume queue.
    pub tags_code: i64,
    pub store_timestamp: i64,
    /// The hash of its unique id, if the key index needs it.
    pub unique_hash: Option<u64>,
}

impl ParsedMessage {
    fn of<'a>(view: &StoredRecord<'a>, at: usize, ids: &mut UniqueIdHasher<'a>) -> Self {
        let names = [properties::TAGS, properties::UNIQ_KEY, properties::KEYS];
        let [tags, unique, keys] = properties::get_all(view.properties(), names);
        let tags = tags.and_then(|tags| std::str::from_utf8(tags).ok());
        let (offsets, is_indexed) = (view.queue_offsets(), has_keys(view));
        Self {
            at: at as u32,
            size: view.total_size() as u32,
            queue_id: view.queue_id(),
            offsets: (offsets.end - offsets.start) as u16,
            queueing: match has_queue(view) {
                true => Queueing::Queued,
                false if is_queued(view.sys_flag()) => Queueing::Impossible,
                false => Queueing::NotQueued,
            },
            has_user_keys: is_indexed && keys.is_some(),
            queue_offset: offsets.start,
            tags_code: queue_tags_code(view, tags),
            store_timestamp: view.store_timestamp(),
            unique_hash: unique.filter(|_| is_indexed).map(|id| ids.hash(id)),
        }
    }

    /// Its record in the entry.
    pub fn place(&self) -> Range<usize> {
        self.at as usize..self.at as usize + self.size as usize
    }

    /// The queue offsets that it takes.
    pub fn queue_offsets(&self) -> Range<i64> {
        self.queue_offset..self.queue_offset + i64::from(self.offsets)
    }
}

impl ParsedEntry {
    /// Parses a whole entry. Only a normal entry has parts.
    pub fn of(header: &EntryHeader, entry: &[u8]) -> Self {
        let mut parsed = Self::default();
        if header.kind != EntryKind::Normal {
            return parsed;
        }
        let mut ids = UniqueIdHasher::new("");
        let (mut last_topic, mut next) = (None, HEADER_LEN);
        for record in format::records(entry) {
            let (at, bytes) = match record {
                Ok(Record::Message { at, bytes }) => (at, bytes),
                Ok(Record::Command(bytes)) => {
                    let at = next + COMMAND_HEADER_LEN;
                    (last_topic, next) = (None, at + bytes.len());
                    parsed.parts.push(StoredPart::Command(narrow(at..next)));
                    continue;
                }
                Err(error) => {
                    parsed.cut_off = Some(error.to_string());
                    break;
                }
            };
            next = at + bytes.len();
            let Ok(view) = StoredRecord::parse(bytes) else {
                last_topic = None;
                parsed.parts.push(StoredPart::Unreadable(narrow(at..next)));
                continue;
            };
            if parsed.messages.is_empty() {
                // The header's count is not trusted.
                let most = (entry.len() - at) / FIXED_LENGTH;
                let expected = most.min(header.records as usize);
                parsed.messages.reserve_exact(expected);
            }
            if last_topic.replace(view.topic()) != Some(view.topic()) {
                ids = UniqueIdHasher::new(view.topic());
                parsed.begin_group(view.topic());
            }
            parsed.messages.push(ParsedMessage::of(&view, at, &mut ids));
            if let Some(StoredPart::Messages { messages, .. }) = parsed.parts.last_mut() {
                messages.end += 1;
            }
        }
        parsed
    }

    fn begin_group(&mut self, topic: &str) {
        let (at, first) = (self.topics.len(), self.messages.len());
        self.topics.push_str(topic);
        self.parts.push(StoredPart::Messages {
            topic: narrow(at..self.topics.len()),
            messages: narrow(first..first),
        });
    }

    /// The records in their order.
    pub(crate) fn parts(&self) -> impl DoubleEndedIterator<Item = Part<'_>> {
        self.parts.iter().map(|part| match part {
            StoredPart::Messages { topic, messages } => {
                Part::Messages(&self.topics[widen(topic)], &self.messages[widen(messages)])
            }
            StoredPart::Command(place) => Part::Command(widen(place)),
            StoredPart::Unreadable(place) => Part::Unreadable(widen(place)),
        })
    }

    /// Why the bytes behind the last part are not a record; `None` when there are no such bytes.
    pub(crate) fn cut_off(&self) -> Option<&str> {
        self.cut_off.as_deref()
    }

    /// The same result as [`super::log_time::last_timestamp`].
    pub(super) fn last_timestamp(&self) -> Option<i64> {
        let mut parts = self.parts().rev();
        match parts.find(|part| !matches!(part, Part::Command(_)))? {
            Part::Messages(_, messages) => messages.last().map(|last| last.store_timestamp),
            _ => None,
        }
    }

    /// The memory that it takes, bytes.
    pub(super) fn memory(&self) -> usize {
        self.parts.capacity() * size_of::<StoredPart>()
            + self.messages.capacity() * size_of::<ParsedMessage>()
            + self.topics.capacity()
    }
}

fn narrow(range: Range<usize>) -> Range<u32> {
    range.start as u32..range.end as u32
}

fn widen(range: &Range<u32>) -> Range<usize> {
    range.start as usize..range.end as usize
}
