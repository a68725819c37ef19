//! Timers that one entry ends, with the messages that it stores for them.

use bytes::Bytes;
use raftmq_raft::Proposal;
use raftmq_remoting::message::{NewMessage, StoredRecord};
use raftmq_store::{Command, StoreError, TimerKey};

use crate::set::BrokerSet;
use crate::set::read::timed_reads::is_hang;
use crate::set::write::entry_room::EntryRoom;

/// Timers in one proposal.
pub const MAX_BATCH: usize = 256;

/// The message of a due timer.
pub enum DueMessage {
    Deliver(Box<NewMessage>),
    /// Its topic was deleted, or it names none: the timer ends without a message.
    Drop,
    /// It cannot be read now, and is tried again.
    Unreadable,
    /// As [`Self::Unreadable`], because the disk does not respond.
    Hangs,
}

/// Timers that end together.
#[derive(Default)]
pub struct TimerBatch {
    pub keys: Vec<TimerKey>,
    /// Messages that are stored for them.
    pub messages: Vec<NewMessage>,
    /// Timers whose message cannot be read now.
    pub unreadable: Vec<TimerKey>,
    /// The reads of these unreadable timers hang.
    pub hanging: Vec<TimerKey>,
}

impl TimerBatch {
    /// The timers, and the entry that ends them in this term.
    pub fn proposal(self, set: &BrokerSet, term: u64) -> (Vec<TimerKey>, Proposal) {
        let keys = self.keys.clone();
        let done = Command::TimerDone { keys: self.keys };
        (keys, set.entry(term, self.messages, vec![done]))
    }
}

/// Reads the messages of these timers, as many as fit into one proposal. `make` turns each into the message to store. It
/// gets the timer, the message's bytes and the message. The caller holds the set's `deletion_lock` until it has proposed the batch.
pub fn read_batch(
    set: &BrokerSet,
    timers: Vec<TimerKey>,
    make: impl Fn(&BrokerSet, &TimerKey, &Bytes, &StoredRecord<'_>) -> DueMessage,
) -> TimerBatch {
    let (mut batch, mut room) = (TimerBatch::default(), EntryRoom::new(set));
    for key in timers {
        match read(set, &key, &make) {
            DueMessage::Deliver(message) if !room.take(message.encoded_len()) => break,
            DueMessage::Deliver(message) => {
                batch.messages.push(*message);
                batch.keys.push(key);
            }
            DueMessage::Drop => batch.keys.push(key),
            DueMessage::Unreadable => batch.unreadable.push(key),
            DueMessage::Hangs => {
                batch.unreadable.push(key);
                batch.hanging.push(key);
            }
        }
    }
    batch
}

fn read(
    set: &BrokerSet,
    key: &TimerKey,
    make: impl Fn(&BrokerSet, &TimerKey, &Bytes, &StoredRecord<'_>) -> DueMessage,
) -> DueMessage {
    let position = key.physical_offset;
    let bytes = match set.timed_record_at(position) {
        Ok(bytes) => bytes,
        Err(e) if is_hang(&e) => return DueMessage::Hangs,
        // It lies before this replica's log. Retention logs how many such messages there are.
        Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => {
            return DueMessage::Unreadable;
        }
        Err(e) => {
            tracing::error!(position, error = %e, "a delayed message cannot be read");
            return DueMessage::Unreadable;
        }
    };
    match StoredRecord::parse(&bytes) {
        Ok(record) if set.state().predates_deletion(&record) => DueMessage::Drop,
        Ok(record) => make(set, key, &bytes, &record),
        Err(e) => {
            tracing::error!(position, error = %e, "a delayed message cannot be decoded");
            DueMessage::Unreadable
        }
    }
}
