//! The format of an index file. It consists of blocks of 4 KiB with a checksum each. So a lookup verifies everything
//! that it uses and still reads only a few blocks.
//!
//! ```text
//! file    = header block | entry blocks
//! block   = 4 080 bytes | block number u64 | 0 u32 | CRC32C u32 of all before it     (big-endian)
//! header  = magic u32 | version u32 | segment base u64 | segment size u64 | first u64 | end u64 | count u64
//!         | min timestamp i64 | max timestamp i64 | last position u64 | last timestamp i64
//!         | CRC32C u32 of all entry blocks | zeros
//! entries = up to 255 of (hash u64 | offset in the segment u32 | ms after the min timestamp u32), zeros
//! ```
//!
//! Entries are sorted by hash and position, without duplicates. A time that is more than 49 days after the minimum does
//! not fit into 32 bits. It is stored as `u32::MAX` and stands for all times up to the maximum. So a query by time may
//! return such a message wrongly, but never misses it.

use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::key_hash::hashes;

/// Bytes of a block.
pub const BLOCK: usize = 4096;
/// Bytes of an entry.
pub const ENTRY_LEN: usize = 16;
/// Entries in a full block.
pub const BLOCK_ENTRIES: usize = PAYLOAD / ENTRY_LEN;

const PAYLOAD: usize = BLOCK - 16;
const CRC_AT: usize = BLOCK - 4;
/// "KIX1"
const MAGIC: u32 = 0x4B49_5831;
const VERSION: u32 = 1;

/// One key of one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyEntry {
    /// Hash of topic and key.
    pub hash: u64,
    /// Byte position of the message in the log.
    pub position: u64,
    /// Store time, milliseconds. Read from a file, it can be too early when it is far from the minimum.
    pub timestamp: i64,
}

/// The header of an index file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexHeader {
    /// First position of the segment.
    pub base: u64,
    /// Bytes of a segment.
    pub segment_size: u64,
    /// The file has every key of the log in `[first, end)`.
    pub first: u64,
    /// First position that the file does not cover.
    pub end: u64,
    /// Number of entries.
    pub count: u64,
    /// Times of the entries.
    pub span: TimeSpan,
    /// CRC32C over all entry blocks.
    pub entries_crc: u32,
}

/// Times of a set of entries, milliseconds. Without meaning for an empty set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeSpan {
    /// Earliest store time.
    pub min: i64,
    /// Latest store time.
    pub max: i64,
    /// Position of the last message.
    pub last_position: u64,
    /// Its store time.
    pub last_timestamp: i64,
}

impl TimeSpan {
    /// The times of one entry.
    pub fn of(entry: &KeyEntry) -> Self {
        TimeSpan {
            min: entry.timestamp,
            max: entry.timestamp,
            last_position: entry.position,
            last_timestamp: entry.timestamp,
        }
    }

    /// The times of both sets.
    pub fn join(one: Option<TimeSpan>, other: TimeSpan) -> TimeSpan {
        let Some(one) = one else { return other };
        let last = if other.last_position >= one.last_position {
            other
        } else {
            one
        };
        TimeSpan {
            min: one.min.min(other.min),
            max: one.max.max(other.max),
            ..last
        }
    }
}

impl IndexHeader {
    /// Number of entry blocks in the file.
    pub fn blocks(&self) -> u64 {
        self.count.div_ceil(BLOCK_ENTRIES as u64)
    }

    /// Length of the file, bytes; `None` beyond 64 bits.
    pub fn file_len(&self) -> Option<u64> {
        self.blocks().checked_add(1)?.checked_mul(BLOCK as u64)
    }

    /// Whether an entry may have a store time in `[begin, end]`.
    pub fn overlaps(&self, begin: i64, end: i64) -> bool {
        self.count > 0 && self.span.min <= end && self.span.max >= begin
    }

    /// The header block.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(BLOCK);
        out.extend_from_slice(&MAGIC.to_be_bytes());
        out.extend_from_slice(&VERSION.to_be_bytes());
        for word in [
            self.base,
            self.segment_size,
            self.first,
            self.end,
            self.count,
            self.span.min as u64,
            self.span.max as u64,
            self.span.last_position,
            self.span.last_timestamp as u64,
        ] {
            out.extend_from_slice(&word.to_be_bytes());
        }
        out.extend_from_slice(&self.entries_crc.to_be_bytes());
        seal_block(&mut out, 0);
        out
    }

    /// Decodes a header block. The caller checks that it belongs to its file.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`].
    pub fn decode(block: &[u8], what: &str) -> Result<Self> {
        check_block(block, 0, what)?;
        if u32_at(block, 0) != MAGIC || u32_at(block, 4) != VERSION {
            return Err(StoreError::corrupt(what, "wrong magic number or version"));
        }
        Ok(IndexHeader {
            base: u64_at(block, 8),
            segment_size: u64_at(block, 16),
            first: u64_at(block, 24),
            end: u64_at(block, 32),
            count: u64_at(block, 40),
            span: TimeSpan {
                min: u64_at(block, 48) as i64,
                max: u64_at(block, 56) as i64,
                last_position: u64_at(block, 64),
                last_timestamp: u64_at(block, 72) as i64,
            },
            entries_crc: u32_at(block, 80),
        })
    }

    /// Appends an entry of this file to `out`.
    pub fn encode_entry(&self, entry: &KeyEntry, out: &mut Vec<u8>) {
        let after_min = entry.timestamp.abs_diff(self.span.min);
        out.extend_from_slice(&entry.hash.to_be_bytes());
        out.extend_from_slice(&((entry.position - self.base) as u32).to_be_bytes());
        out.extend_from_slice(&u32::try_from(after_min).unwrap_or(u32::MAX).to_be_bytes());
    }

    /// The `nth` entry of a verified block, and the latest possible store time.
    pub fn decode_entry(&self, block: &[u8], nth: usize) -> (KeyEntry, i64) {
        let at = nth * ENTRY_LEN;
        let after_min = u32_at(block, at + 12);
        let timestamp = self.span.min.saturating_add(i64::from(after_min));
        let latest = match after_min {
            u32::MAX => self.span.max,
            _ => timestamp,
        };
        let entry = KeyEntry {
            hash: u64_at(block, at),
            position: self.base + u64::from(u32_at(block, at + 8)),
            timestamp,
        };
        (entry, latest)
    }
}

/// Fills a block with zeros and appends its number and checksum.
pub fn seal_block(block: &mut Vec<u8>, number: u64) {
    block.resize(PAYLOAD, 0);
    block.extend_from_slice(&number.to_be_bytes());
    block.extend_from_slice(&[0; 4]);
    let crc = crc32c(block);
    block.extend_from_slice(&crc.to_be_bytes());
}

/// Verifies the checksum and the number of a block.
///
/// # Errors
/// [`StoreError::Corrupt`].
pub fn check_block(block: &[u8], number: u64, what: &str) -> Result<()> {
    if block.len() != BLOCK
        || u32_at(block, CRC_AT) != crc32c(&block[..CRC_AT])
        || u64_at(block, PAYLOAD) != number
    {
        return Err(StoreError::corrupt(
            what,
            format!("checksum or number of block {number}"),
        ));
    }
    Ok(())
}

/// Keys of consecutive messages.
#[derive(Debug, Default)]
pub struct MessageKeys(pub(super) Vec<KeyEntry>);

impl MessageKeys {
    /// Adds a message's unique id and each blank-separated key.
    pub fn push(
        &mut self,
        topic: &str,
        unique: Option<&[u8]>,
        keys: Option<&[u8]>,
        position: u64,
        store_timestamp_ms: i64,
    ) {
        let entry = |hash| KeyEntry {
            hash,
            position,
            timestamp: store_timestamp_ms,
        };
        self.0.extend(hashes(topic, unique, keys).map(entry));
    }

    /// Adds a key of a message by its hash.
    pub(crate) fn push_hash(&mut self, hash: u64, position: u64, store_timestamp_ms: i64) {
        self.0.push(KeyEntry {
            hash,
            position,
            timestamp: store_timestamp_ms,
        });
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut word = [0; 4];
    word.copy_from_slice(&bytes[at..at + 4]);
    u32::from_be_bytes(word)
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut word = [0; 8];
    word.copy_from_slice(&bytes[at..at + 8]);
    u64::from_be_bytes(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn far_times_are_never_missed() {
        let span = TimeSpan {
            min: i64::MIN,
            max: i64::MAX,
            last_position: 70,
            last_timestamp: 0,
        };
        let header = IndexHeader {
            base: 64,
            segment_size: 65536,
            first: 64,
            end: 128,
            count: 1,
            span,
            entries_crc: 7,
        };
        assert_eq!(
            IndexHeader::decode(&header.encode(), "h").expect("good"),
            header
        );
        for timestamp in [i64::MIN, i64::MIN + 5, 0, i64::MAX] {
            let entry = KeyEntry {
                hash: 9,
                position: 70,
                timestamp,
            };
            let mut block = Vec::new();
            header.encode_entry(&entry, &mut block);
            let (read, latest) = header.decode_entry(&block, 0);
            assert_eq!((read.hash, read.position), (9, 70));
            assert!(read.timestamp <= timestamp && timestamp <= latest);
        }
    }
}
