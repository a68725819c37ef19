//! The bound for messages that the leader stores again in one entry: timers, half messages, retries and dead letters.

use crate::set::BrokerSet;

/// Bytes of messages in one such entry.
const MAX_BYTES: usize = 1 << 20;

/// The room that an entry has left. An entry that exceeded a segment would be refused at every attempt.
pub(crate) struct EntryRoom {
    limit: usize,
    used: usize,
}

impl EntryRoom {
    pub fn new(set: &BrokerSet) -> Self {
        Self {
            limit: MAX_BYTES.min(set.config().segment_size as usize / 2),
            used: 0,
        }
    }

    /// Returns whether a message fits. The first one always does, and none does after one that did not.
    pub fn take(&mut self, bytes: usize) -> bool {
        let is_first = self.used == 0;
        self.used += bytes;
        is_first || !self.is_exceeded()
    }

    pub fn is_exceeded(&self) -> bool {
        self.used > self.limit
    }
}
