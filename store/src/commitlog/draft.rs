//! An entry that has no position in the log yet. The propose loop copies messages into its buffer once. `append` stamps
//! that buffer in place. The same buffer is written, replicated and kept for readers.

use std::ops::Range;

use bytes::Bytes;
use raftmq_remoting::ByteStr;
use raftmq_remoting::message::{self, NewMessage, inner_batch};

use super::format::{
    COMMAND_HEADER_LEN, COMMAND_MAGIC, EntryHeader, EntryKind, HEADER_LEN, MAX_ENTRY_LEN,
};
use super::imported::ImportedMessages;
use super::queue_offsets::QueueOffsets;
use crate::command::Command;
use crate::error::{Result, StoreError};
use crate::queue_change::QueueChange;
use crate::storable;
use crate::stored::is_queued;
use crate::version;

/// Where a message was stored: what a SEND_OK tells the producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlacedMessage {
    /// Offset in its consume queue, entries.
    pub queue_offset: i64,
    /// Byte position in the commitlog.
    pub physical_offset: i64,
    /// Milliseconds since the epoch, never less than that of an earlier message.
    pub store_timestamp: i64,
}

/// The position and stamps that `append` gives an entry.
#[derive(Debug, Clone, Copy)]
pub struct EntryPlace {
    /// Raft index.
    pub index: u64,
    /// Raft term.
    pub term: u64,
    /// Byte position.
    pub position: u64,
    /// Position of the previous entry.
    pub previous: u64,
    /// CRC of the previous entry.
    pub previous_crc: u32,
    /// Store time of all its messages.
    pub store_timestamp: i64,
}

/// An entry without its stamps.
#[derive(Debug)]
pub struct Draft {
    kind: EntryKind,
    /// Version of the set that the entry is for.
    set_version: u32,
    buf: Vec<u8>,
    /// The records that change queue offsets, in order.
    steps: Vec<Step>,
    /// The messages of all [`Step::Messages`].
    messages: Vec<DraftMessage>,
    records: u32,
    /// Why no message can be added.
    closed: Option<&'static str>,
}

#[derive(Debug)]
enum Step {
    /// Consecutive messages of a topic.
    Messages(ByteStr, Range<usize>),
    /// A command changes queues.
    Change(Box<QueueChange>),
    /// Messages of another broker.
    Imported(Box<ImportedMessages>),
}

#[derive(Debug)]
struct DraftMessage {
    /// Its record begins here in `buf`.
    at: u32,
    /// `None`: it belongs to no queue.
    queue_id: Option<i32>,
    /// The number of messages in it, if it is a batch that is stored as one.
    inner_batch: Option<u16>,
}

impl Draft {
    /// An empty entry of messages and commands, for a set of the newest version.
    pub fn new(capacity: usize) -> Self {
        Self::with_capacity(EntryKind::Normal, capacity)
    }

    /// An empty entry that every member of a set of this version can apply.
    pub fn for_set(set_version: u32, capacity: usize) -> Self {
        Self {
            set_version,
            ..Self::new(capacity)
        }
    }

    fn with_kind(kind: EntryKind) -> Self {
        Self::with_capacity(kind, HEADER_LEN)
    }

    fn with_capacity(kind: EntryKind, capacity: usize) -> Self {
        let mut buf = Vec::with_capacity(capacity.max(HEADER_LEN));
        buf.resize(HEADER_LEN, 0);
        Self {
            kind,
            set_version: version::NEWEST,
            buf,
            steps: Vec::new(),
            messages: Vec::new(),
            records: 0,
            closed: None,
        }
    }

    /// The same entry. It refuses messages with this reason.
    pub fn without_messages(self, why: &'static str) -> Self {
        Self {
            closed: Some(why),
            ..self
        }
    }

    /// A new leader's first entry.
    pub fn blank() -> Self {
        Self::with_kind(EntryKind::Blank)
    }

    /// A membership entry with the Raft layer's encoding.
    pub fn membership(encoded: &[u8]) -> Self {
        let mut draft = Self::with_kind(EntryKind::Membership);
        draft.push_raw(encoded);
        draft
    }

    fn push_raw(&mut self, payload: &[u8]) {
        let size = (COMMAND_HEADER_LEN + payload.len()) as u32;
        self.buf.extend_from_slice(&size.to_be_bytes());
        self.buf.extend_from_slice(&COMMAND_MAGIC.to_be_bytes());
        self.buf.extend_from_slice(payload);
        self.records += 1;
    }

    /// Adds a message.
    ///
    /// # Errors
    /// [`StoreError::TooLarge`] when the entry would pass [`MAX_ENTRY_LEN`], [`StoreError::Unstorable`] for a message
    /// that could not be applied; the draft is unchanged.
    pub fn push_message(&mut self, message: &NewMessage) -> Result<()> {
        if let Some(why) = self.closed {
            return Err(StoreError::Unstorable(why.to_owned()));
        }
        // Most messages of an entry belong to the topic of the message before them.
        let is_known =
            matches!(self.steps.last(), Some(Step::Messages(topic, _)) if *topic == message.topic);
        match is_known {
            true => storable::queue_id(message.queue_id)?,
            false => storable::message(message, self.set_version)?,
        }
        let inner_batch = inner_batch::count(message.sys_flag, &message.properties);
        if inner_batch.is_some() {
            storable::inner_batches(&message.topic, self.set_version)?;
        }
        self.room_for(message.encoded_len())?;
        let at = self.buf.len() as u32;
        let encoded = message.try_encode_into(&mut self.buf);
        encoded.map_err(|e| StoreError::Unstorable(e.to_string()))?;
        let nth = self.messages.len();
        self.messages.push(DraftMessage {
            at,
            queue_id: is_queued(message.sys_flag).then_some(message.queue_id),
            inner_batch: inner_batch.map(|count| count as u16),
        });
        match self.steps.last_mut() {
            Some(Step::Messages(_, messages)) if is_known => messages.end += 1,
            _ => self
                .steps
                .push(Step::Messages(message.topic.clone(), nth..nth + 1)),
        }
        self.records += 1;
        Ok(())
    }

    /// Adds a state change.
    ///
    /// # Errors
    /// As [`Draft::push_message`].
    pub fn push_command(&mut self, command: &Command) -> Result<()> {
        storable::command(command, self.set_version)?;
        let encoded = command.encode();
        self.room_for(encoded.len() + COMMAND_HEADER_LEN)?;
        self.push_raw(&encoded);
        self.steps
            .extend(QueueChange::of(command).map(|change| Step::Change(Box::new(change))));
        Ok(())
    }

    /// Adds messages from the log of another broker. They lie there one after the other from the position `source` on,
    /// and here as well. They keep their queue offsets and store times.
    ///
    /// # Errors
    /// As [`Draft::push_message`], for the first message that cannot be stored, for one whose queue offset is not after
    /// that of the message before it, and when the entry has messages already, or changes queues.
    pub fn push_imported(&mut self, source: u64, messages: &[u8]) -> Result<()> {
        if !self.steps.is_empty() {
            let why = "imported messages come first in their entry";
            return Err(StoreError::Unstorable(why.to_owned()));
        }
        let checked = ImportedMessages::check(messages, self.set_version)?;
        let imported = Command::Imported {
            source,
            end: source.saturating_add(messages.len() as u64),
        };
        self.room_for(messages.len() + COMMAND_HEADER_LEN + imported.encode().len())?;
        self.push_command(&imported)?;
        let at = self.buf.len();
        self.buf.extend_from_slice(messages);
        self.records += checked.count;
        self.steps.push(Step::Imported(Box::new(checked.at(at))));
        Ok(())
    }

    /// The entry, if the next offsets of its queues are not beyond its imported messages; otherwise an empty one. Two
    /// proposals for the same messages can meet here.
    pub(super) fn or_nothing(self, offsets: &QueueOffsets) -> Self {
        let fits = |step: &Step| match step {
            Step::Imported(messages) => messages.fit(offsets),
            _ => true,
        };
        match self.steps.iter().all(fits) {
            true => self,
            false => Self::for_set(self.set_version, HEADER_LEN),
        }
    }

    fn room_for(&self, more: usize) -> Result<()> {
        let size = self.buf.len() + more;
        if size > MAX_ENTRY_LEN {
            return Err(StoreError::TooLarge {
                size,
                limit: MAX_ENTRY_LEN,
            });
        }
        Ok(())
    }

    /// Whole size, header included, bytes.
    pub fn len(&self) -> usize {
        self.buf.len()
    }

    /// Whether it has no record.
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Takes the queue offsets of its messages, and returns their places. It reads no record, so it is quick.
    pub(super) fn take_offsets(
        &self,
        place: EntryPlace,
        offsets: &mut QueueOffsets,
    ) -> Vec<PlacedMessage> {
        let mut placed = Vec::with_capacity(self.messages.len());
        for step in &self.steps {
            match step {
                Step::Messages(topic, messages) => {
                    let mut next = offsets.of_topic(topic);
                    let place_one = |message: &DraftMessage| {
                        let count = message.inner_batch.map_or(1, i64::from);
                        PlacedMessage {
                            queue_offset: message.queue_id.map_or(0, |id| next.take(id, count)),
                            physical_offset: (place.position + u64::from(message.at)) as i64,
                            store_timestamp: place.store_timestamp,
                        }
                    };
                    placed.extend(self.messages[messages.clone()].iter().map(place_one));
                }
                Step::Change(change) => offsets.change(place.index, change),
                Step::Imported(messages) => placed.push(messages.take_offsets(place, offsets)),
            }
        }
        placed
    }

    /// Stamps the messages with the result of [`Self::take_offsets`], and seals the entry.
    pub(super) fn seal(
        mut self,
        place: EntryPlace,
        placed: &[PlacedMessage],
    ) -> (EntryHeader, Bytes) {
        let mut placed = placed.iter();
        // Imported messages come first, and have one place together.
        for step in &self.steps {
            if let Step::Imported(messages) = step {
                messages.stamp(&mut self.buf, place);
                placed.next();
            }
        }
        for (message, one) in self.messages.iter().zip(placed) {
            let record = &mut self.buf[message.at as usize..];
            message::stamp(
                record,
                one.queue_offset,
                one.physical_offset,
                one.store_timestamp,
            );
            if message.inner_batch.is_some() {
                inner_batch::stamp(record, one.queue_offset);
            }
        }
        let header = EntryHeader {
            size: self.buf.len() as u32,
            index: place.index,
            term: place.term,
            position: place.position,
            previous: place.previous,
            previous_crc: place.previous_crc,
            crc: 0,
            records: self.records,
            kind: self.kind,
        }
        .seal(&mut self.buf);
        (header, Bytes::from(self.buf))
    }
}
