//! Counts the messages that one copy of a log has behind the end of another one.

use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::survey::{LogEnd, Surplus};
use raftmq_store::commitlog::format::{EntryKind, Record, records};
use raftmq_store::commitlog::tail::RawEntry;

/// The bytes of log after which the count stops.
const MAX_BYTES: usize = 64 << 20;

/// A count in progress. It gets the entries of the longer copy in their order.
#[derive(Debug)]
pub struct Tally {
    shorter: LogEnd,
    longer: LogEnd,
    next: u64,
    bytes: usize,
    /// The longer copy has the last entry of the shorter one, so both are equal up to there.
    continues: bool,
    counted: Surplus,
}

impl Tally {
    /// Begins a count between two ends.
    pub fn new(shorter: LogEnd, longer: LogEnd) -> Self {
        Self {
            shorter,
            longer,
            next: shorter.index,
            bytes: 0,
            continues: false,
            counted: Surplus::default(),
        }
    }

    /// The index of the entry that it needs next. `None`: the count is over.
    pub fn next_index(&self) -> Option<u64> {
        (self.next <= self.longer.index && self.bytes < MAX_BYTES).then_some(self.next)
    }

    /// Counts the messages of an entry, unless the shorter copy has it.
    pub fn add(&mut self, entry: &RawEntry) {
        let header = &entry.header;
        if header.index < self.next {
            return;
        }
        self.next = header.index.saturating_add(1);
        self.bytes += entry.bytes.len();
        if (header.term, header.index) == (self.shorter.term, self.shorter.index) {
            self.continues = true;
        } else if header.kind == EntryKind::Normal {
            for record in records(&entry.bytes) {
                if let Ok(Record::Message { bytes, .. }) = record
                    && let Ok(message) = StoredRecord::parse(bytes)
                {
                    self.counted.last_ms = message.store_timestamp();
                    if self.counted.messages == 0 {
                        self.counted.first_ms = self.counted.last_ms;
                    }
                    self.counted.messages += 1;
                }
            }
        }
    }

    /// The result so far. `None`: it says nothing.
    pub fn surplus(&self) -> Option<Surplus> {
        let is_exact = self.continues && self.next > self.longer.index;
        (is_exact || self.counted.messages > 0).then_some(Surplus {
            is_exact,
            ..self.counted
        })
    }
}
