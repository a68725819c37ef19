//! An entry of a queue and its 20 bytes.

use bytes::{BufMut, BytesMut};
use raftmq_remoting::message::{StoredRecord, properties};

use super::ENTRY_LEN;
use crate::stored::queue_tags_code;

/// One entry of a queue: where the message lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueEntry {
    /// Offset in this queue, entries.
    pub queue_offset: i64,
    /// Byte position in the commitlog.
    pub physical_offset: i64,
    /// Bytes of the stored message.
    pub size: u32,
    /// Java hash of the message's tags, 0 without tags. For a delayed message the time when it is due.
    pub tags_code: i64,
}

impl QueueEntry {
    /// The entries of a stored message: one at each of its queue offsets. A batch has several.
    pub fn all_of(
        view: &StoredRecord<'_>,
        physical_offset: i64,
    ) -> impl Iterator<Item = Self> + use<> {
        let first = Self::first_of(view, physical_offset);
        view.queue_offsets().map(move |offset| first.at(offset))
    }

    /// Whether it is an entry of this message, which lies at its position.
    pub fn is_of(&self, view: &StoredRecord<'_>) -> bool {
        let first = Self::first_of(view, self.physical_offset);
        view.queue_offsets().contains(&self.queue_offset) && first.at(self.queue_offset) == *self
    }

    /// Whether this entry of a queue contradicts the consecutive entries that a part of the log gives for that queue. `is_backed`
    /// says whether the log has its message.
    ///
    /// A topic that is created again begins at the same offsets. So a later message may have replaced the expected one. An earlier one
    /// is the deleted topic's, which a lost write has left in a reused slot.
    pub fn contradicts(&self, expected: &[Self], is_backed: impl FnOnce() -> bool) -> bool {
        let nth = expected.first().map(|e| self.queue_offset - e.queue_offset);
        match nth.and_then(|nth| expected.get(usize::try_from(nth).ok()?)) {
            Some(expected) if expected == self => false,
            Some(expected) if expected.physical_offset > self.physical_offset => true,
            _ => !is_backed(),
        }
    }

    /// An entry of zeros. Readers take its slot for one that was never written.
    pub(super) fn empty(queue_offset: i64) -> Self {
        Self {
            queue_offset,
            physical_offset: 0,
            size: 0,
            tags_code: 0,
        }
    }

    /// The same at another queue offset.
    pub(crate) fn at(self, queue_offset: i64) -> Self {
        Self {
            queue_offset,
            ..self
        }
    }

    /// The entry at a message's first queue offset.
    pub(crate) fn first_of(view: &StoredRecord<'_>, physical_offset: i64) -> Self {
        Self {
            queue_offset: view.queue_offset(),
            physical_offset,
            size: view.total_size() as u32,
            tags_code: queue_tags_code(view, view.property(properties::TAGS)),
        }
    }

    /// Appends its 20 bytes.
    pub(super) fn encode(&self, out: &mut BytesMut) {
        out.put_i64(self.physical_offset);
        out.put_u32(self.size);
        out.put_i64(self.tags_code);
    }

    /// Reads its bytes. `None` for a slot that was never written, and for invalid bytes.
    pub(super) fn decode(queue_offset: i64, bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; ENTRY_LEN] = bytes.try_into().ok()?;
        let entry = Self {
            queue_offset,
            physical_offset: i64::from_be_bytes(bytes[..8].try_into().ok()?),
            size: u32::from_be_bytes(bytes[8..12].try_into().ok()?),
            tags_code: i64::from_be_bytes(bytes[12..].try_into().ok()?),
        };
        (entry.size > 0 && entry.physical_offset >= 0).then_some(entry)
    }
}
