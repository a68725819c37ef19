//! Consume queues: they list the messages of the log that belong to a topic and queue id. They are derived from
//! committed entries. Only apply adds to them; any thread reads them. The layout is RocketMQ's: 20 bytes for an entry
//! (physical offset i64, size u32, tags code i64), 300 000 entries in a file, and files named by the position of their
//! first byte. A batch that is one message has the same entry at each of its queue offsets. In a large table the
//! quiet queues share one file instead ([`placement`]).
//!
//! The table file says which entries every queue has, as of one applied entry. Entries applied later are rebuilt from
//! the log. The newest entries are in memory and are written later. All queues share a limited number of open files.
//!
//! Architecture invariant: nothing here is fsynced on the path that acknowledges messages. A checkpoint first makes the
//! files durable and then the table that refers to them.

mod blocks;
mod checkpoint;
mod descriptors;
mod entry;
mod free_space;
mod gaps;
mod memory_limits;
mod moves;
mod packed_file;
mod placement;
mod prepend;
mod queue;
mod save;
mod saved_table;
mod shared;
mod table;
mod table_file;
mod tail;
mod trim;
mod unsynced;
mod write_behind;

#[cfg(test)]
mod tests;

pub use checkpoint::TableCut;
pub use descriptors::MAX_OPEN_FILES;
pub use entry::QueueEntry;
pub use memory_limits::{MAX_IN_MEMORY, MAX_TAIL};
pub(crate) use moves::QueueMove;
pub use placement::PackingLimits;
pub use prepend::EarlierEntries;
pub use queue::ConsumeQueue;
pub use table::{OpenedTable, QueueTable};

use crate::stored::MAX_QUEUE_OFFSET;

/// Bytes of an entry.
pub const ENTRY_LEN: usize = 20;
/// Entries in a file.
pub const ENTRIES_PER_FILE: u64 = 300_000;
const _: () = assert!(MAX_QUEUE_OFFSET == i64::MAX / ENTRY_LEN as i64 - ENTRIES_PER_FILE as i64);

/// Number of the file that contains an offset. Offsets are never negative here.
fn file_of(offset: i64) -> u64 {
    offset as u64 / ENTRIES_PER_FILE
}

/// Position of an offset in its file, bytes.
fn position_of(offset: i64) -> u64 {
    offset as u64 % ENTRIES_PER_FILE * ENTRY_LEN as u64
}

/// First offset after the file that contains `offset`.
fn file_end(offset: i64) -> i64 {
    ((file_of(offset) + 1) * ENTRIES_PER_FILE) as i64
}
