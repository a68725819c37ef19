//! The format of the objects in `cold/`. Each range of the log has one index object, and a data object for each retention time.
//!
//! ```text
//! data       = "RMQD" | version u32 | blocks                                                          (big-endian)
//! block      = stored messages of one queue, unchanged and in order; the blocks of a queue follow each other
//!
//! index      = "RMQI" | version u32 | queue pages | position table | key table | root | extent of the root
//! extent     = offset u64 | length u32 | CRC32C u32
//! name       = length u16 | UTF-8; an empty name repeats the one before it in the page
//! root       = version u32 | start u64 | end u64 | extents of the two directories
//!            | for each queue page: name and id u32 of its first queue | number of its first block u32 | extent
//! queue page = number of its first block u32 | for each queue, by topic and id:
//!              name | id u32 | next offset i64 | data object u8 | blocks u32
//!              | for each block: extent | first offset i64 | next offset i64 | oldest time i64 | newest time i64
//! table      = pages of (key u32 | block number u32), sorted | directory of (first key u32 | extent) for each page
//! ```
//!
//! The key of the position table is a message's distance from the start of the range. That of the key table is the upper half
//! of the local key index's hash, for the unique id and for each key.
//!
//! The manifest has the extent of the root, and every page has the extents of what it refers to. So each byte is verified by a
//! checksum that goes back to the set's log, and the bytes of another object are never mistaken for the right ones. Every
//! decoder takes the extent by which its bytes were fetched.
//!
//! A queue is listed in every index from its first cold message on, also where it has no blocks, until all its cold messages
//! have expired. So its next offsets rise from range to range, and a binary search finds the range of an offset.

mod builder;
mod cursor;
mod layout;
mod queues;
mod table;

use bytes::Bytes;
use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::names::{HALF_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC};
use raftmq_store::commitlog::format::read_u32;
use raftmq_store::crc::crc32c;
pub use raftmq_store::manifest::Extent;

pub use builder::{Builder, PlannedQueue};
pub use layout::{DataPlan, Layout};
pub use queues::{Block, QueueIndex, QueuePage, Root};
pub use table::{Directory, TablePage};

/// The version of both kinds of objects. A later one needs a new set version.
pub const VERSION: u32 = 1;
/// A block has at most so many bytes, unless it is a single message.
pub const BLOCK_LEN: u32 = 256 * 1024;
/// No page and no block is longer. Decoders refuse longer extents, so a reader may allocate what an extent asks for.
pub const MAX_EXTENT_LEN: u32 = raftmq_store::commitlog::format::MAX_ENTRY_LEN as u32;
/// A range has at most so many data objects.
pub const MAX_DATA_OBJECTS: usize = 8;

const DATA_MAGIC: [u8; 4] = *b"RMQD";
const INDEX_MAGIC: [u8; 4] = *b"RMQI";

/// The bytes are not those of the extent, or do not have this format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FormatError(pub &'static str);

/// Whether the messages of a topic go into the bucket. Delayed and half messages do not.
pub fn is_cold_topic(topic: &str) -> bool {
    !matches!(topic, "" | SCHEDULE_TOPIC | TIMER_TOPIC | HALF_TOPIC)
}

/// Returns the first bytes of every data object.
pub fn data_header() -> Vec<u8> {
    [DATA_MAGIC, VERSION.to_be_bytes()].concat()
}

/// Checks that these are the bytes of an extent.
///
/// # Errors
/// Their length or checksum differs.
pub fn verify(extent: Extent, bytes: &[u8]) -> Result<(), FormatError> {
    match bytes.len() == extent.len as usize && crc32c(bytes) == extent.crc {
        true => Ok(()),
        false => Err(FormatError("the checksum is wrong")),
    }
}

/// Returns the key of a log position in the position table of the range that begins at `start`.
pub fn position_key(start: u64, position: u64) -> Option<u32> {
    u32::try_from(position.checked_sub(start)?).ok()
}

/// Returns the key of a message key or unique id in the key table. Different keys can collide.
pub fn message_key(topic: &str, key: &str) -> u32 {
    short_hash(raftmq_store::key_index::key_hash(topic, key))
}

fn short_hash(hash: u64) -> u32 {
    (hash >> 32) as u32
}

/// Splits a block into its messages, without copying them. Each of them can be parsed as a [`StoredRecord`].
///
/// # Errors
/// These are not the bytes of the block.
pub fn decode_block(extent: Extent, bytes: &Bytes) -> Result<Vec<Bytes>, FormatError> {
    verify(extent, bytes)?;
    let (mut messages, mut rest) = (Vec::new(), bytes.clone());
    while !rest.is_empty() {
        let size = read_u32(&rest, 0).map(|size| size as usize);
        let size = size.filter(|size| *size <= rest.len());
        let message = size.map(|size| rest.split_to(size));
        let message = message.filter(|message| StoredRecord::parse(message).is_ok());
        messages.push(message.ok_or(FormatError("a block has an invalid message"))?);
    }
    Ok(messages)
}
