//! Messages of another broker in the draft of an entry. They bring their queue offsets and store times. Only their
//! positions are stamped.

use std::collections::HashMap;

use raftmq_remoting::ByteStr;
use raftmq_remoting::message::{StoredRecord, move_record};

use super::draft::{EntryPlace, PlacedMessage};
use super::format::read_u32;
use super::queue_offsets::QueueOffsets;
use crate::error::{Result, StoreError};
use crate::storable;
use crate::stored::{has_queue, is_queued};

/// The messages that one queue gets.
#[derive(Debug)]
struct QueuePart {
    topic: ByteStr,
    queue_id: i32,
    /// Offset of the first message.
    first: i64,
    /// Offset after the last message.
    next: i64,
}

/// Messages that lie one after the other in the log of another broker.
#[derive(Debug)]
pub(super) struct ImportedMessages {
    /// Where they begin in the draft.
    at: usize,
    /// Number of messages.
    pub count: u32,
    len: usize,
    queues: Vec<QueuePart>,
    /// Store time of the last message, milliseconds since the epoch.
    last_stored_ms: i64,
}

impl ImportedMessages {
    /// Checks that a set of this version can store them.
    ///
    /// # Errors
    /// [`StoreError::Unstorable`].
    pub fn check(messages: &[u8], set_version: u32) -> Result<Self> {
        let mut all = Self {
            at: 0,
            count: 0,
            len: messages.len(),
            queues: Vec::new(),
            last_stored_ms: 0,
        };
        let mut places: HashMap<(&str, i32), usize, ahash::RandomState> = HashMap::default();
        let mut topic = "";
        for record in StoredRecord::all(messages) {
            let view = record.map_err(|e| StoreError::Unstorable(e.to_string()))?;
            all.count += 1;
            all.last_stored_ms = view.store_timestamp();
            // Most messages have the topic of the message before them.
            if view.topic() != topic {
                storable::topic(view.topic(), set_version)?;
                topic = view.topic();
            }
            if !is_queued(view.sys_flag()) {
                continue;
            }
            let (queue_id, offsets) = (view.queue_id(), view.queue_offsets());
            let refuse = |why: &str| {
                let offset = offsets.start;
                let what = format!("the message at offset {offset} of {topic}-{queue_id} {why}");
                Err(StoreError::Unstorable(what))
            };
            if !has_queue(&view) {
                return refuse("has no queue");
            }
            let place = *places.entry((topic, queue_id)).or_insert_with(|| {
                all.queues.push(QueuePart {
                    topic: ByteStr::from(topic),
                    queue_id,
                    first: offsets.start,
                    next: offsets.start,
                });
                all.queues.len() - 1
            });
            let part = &mut all.queues[place];
            if offsets.start < part.next {
                return refuse("comes after a later one");
            }
            part.next = offsets.end;
        }
        Ok(all)
    }

    /// The same messages, which begin here in the draft.
    pub fn at(self, at: usize) -> Self {
        Self { at, ..self }
    }

    /// Whether none of them belongs to a queue that is beyond it already.
    pub fn fit(&self, offsets: &QueueOffsets) -> bool {
        let fits = |part: &QueuePart| offsets.get(&part.topic, part.queue_id) <= part.first;
        self.queues.iter().all(fits)
    }

    /// Gives them their positions in the entry `buf`.
    pub fn stamp(&self, buf: &mut [u8], place: EntryPlace) {
        let (mut at, end) = (self.at, self.at + self.len);
        while at < end {
            let size = read_u32(buf, at).unwrap_or(0) as usize;
            move_record(&mut buf[at..at + size], (place.position + at as u64) as i64);
            at += size;
        }
    }

    /// Moves their queues behind them. Returns the place of the first one.
    pub fn take_offsets(&self, place: EntryPlace, offsets: &mut QueueOffsets) -> PlacedMessage {
        for part in &self.queues {
            let taken = part.first..part.next;
            offsets.take_imported(place.index, &part.topic, part.queue_id, taken);
        }
        PlacedMessage {
            queue_offset: self.queues.first().map_or(0, |part| part.first),
            physical_offset: (place.position + self.at as u64) as i64,
            store_timestamp: self.last_stored_ms,
        }
    }
}
