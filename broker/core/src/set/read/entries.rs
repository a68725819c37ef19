//! Reads entries of a consume queue. Services use nothing else for that, and a test of the source checks it.
//!
//! Asked for an offset that has left the log, a consume queue returns later entries. A caller that took them would skip the messages
//! that are in the bucket or at another member.

use raftmq_store::StoreError;
use raftmq_store::consume_queue::QueueEntry;

use super::expiring::{self, Location};
use crate::set::BrokerSet;

/// The entries of a queue from an offset on.
#[non_exhaustive]
pub enum Entries {
    /// They begin later only if no message exists in between.
    Local(Vec<QueueEntry>),
    InBucket,
    AtMember,
}

impl Entries {
    /// `None`: the first message is not in this replica's log.
    pub fn local(self) -> Option<Vec<QueueEntry>> {
        match self {
            Self::Local(entries) => Some(entries),
            Self::InBucket | Self::AtMember => None,
        }
    }
}

impl BrokerSet {
    /// Reads at most `count` entries from `offset` on.
    ///
    /// # Errors
    /// I/O or damage.
    pub fn queue_entries(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        count: usize,
    ) -> Result<Entries, StoreError> {
        let entries = self.replica.read_queue(topic, queue_id, offset, count)?;
        Ok(self.located(topic, queue_id, offset, entries))
    }

    /// As [`Self::queue_entries`]. It returns `None` instead of waiting for the disk.
    pub fn cached_entries(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        count: usize,
    ) -> Option<Entries> {
        let entries = self
            .replica
            .read_queue_cached(topic, queue_id, offset, count)?;
        Some(self.located(topic, queue_id, offset, entries))
    }

    /// As [`Self::queue_entries`]. It gives up if the disk hangs ([`super::timed_reads`]).
    pub(crate) fn timed_entries(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        count: usize,
    ) -> Result<Entries, StoreError> {
        let entries = self.timed_queue(topic, queue_id, offset, count)?;
        Ok(self.located(topic, queue_id, offset, entries))
    }

    fn located(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        entries: Vec<QueueEntry>,
    ) -> Entries {
        if entries
            .first()
            .is_some_and(|first| first.queue_offset <= offset)
        {
            return Entries::Local(entries);
        }
        // The offset is located after the read, because the queue may be trimmed at any time.
        match expiring::locate(self, topic, queue_id, offset) {
            Location::Bucket => Entries::InBucket,
            Location::Member => Entries::AtMember,
            Location::Local | Location::Expired => Entries::Local(entries),
        }
    }

    /// The entry of the first message at or after `offset`. `None`: there is none, it is not in this replica's log, or the read failed.
    pub fn local_entry(&self, topic: &str, queue_id: i32, offset: i64) -> Option<QueueEntry> {
        let entries = self.queue_entries(topic, queue_id, offset, 1).ok()?;
        entries.local()?.pop()
    }
}
