//! The table file: the entries that every queue has, as of one applied entry of the log.
//!
//! ```text
//! table  = magic u32 | crc u32 | index u64 | position u64 | log start u64 | generation u64 | topics   (big-endian)
//! topic  = name length u16 | name | queues u32 | queues x (id u32 | min i64 | max i64 | gaps | blocks)
//! gaps   = count u32 | count x (from i64 | to i64)
//! blocks = count u32 | count x (first offset i64 | first slot u64 | slots u32)
//! ```
//!
//! The magic number says whether there are `gaps`, and whether there are `generation` and `blocks`. A table gets the
//! oldest form that can hold it. The file of changes has the same format: a topic without queues was deleted.
//!
//! `crc` is CRC32C of everything after it. The file is replaced as a whole. A damaged one counts as missing, because the
//! queues can be rebuilt from the log, while a wrong next offset could not be corrected.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut};

use super::packed_file::{Block, MAX_BLOCK, MAX_SLOT};
use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::stored::{MAX_QUEUE_ID, MAX_QUEUE_OFFSET};
use crate::vfs::FileSystem;

/// "CQT2".
const MAGIC: u32 = 0x4351_5432;
/// "CQT3": with gaps.
const WITH_GAPS: u32 = 0x4351_5433;
/// "CQT4": with gaps, blocks and a generation.
const WITH_BLOCKS: u32 = 0x4351_5434;
/// "CQT1". Programs that wrote it gave every message one queue offset.
const ONE_OFFSET_EACH: u32 = 0x4351_5431;
const PREFIX_LEN: usize = 8;
const BLOCK_LEN: usize = 20;
/// Largest table file, bytes: twenty million queues with one block each.
const MAX_LEN: u64 = 1024 * 1024 * 1024;

/// One queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct QueueRow {
    pub topic: Arc<str>,
    pub id: i32,
    pub min: i64,
    pub max: i64,
    /// Offsets without a message, in order.
    pub gaps: Vec<Range<i64>>,
    /// Its blocks in the packed file, in order.
    pub blocks: Vec<Block>,
}

impl QueueRow {
    pub fn name(&self) -> (Arc<str>, i32) {
        (self.topic.clone(), self.id)
    }

    fn has_sound_blocks(&self) -> bool {
        let is_sound = |block: &Block| {
            (0..=MAX_QUEUE_OFFSET).contains(&block.first)
                && (1..=MAX_BLOCK).contains(&block.len)
                && block.slot <= MAX_SLOT
        };
        self.blocks.iter().all(is_sound)
            && self.blocks.is_sorted_by(|a, b| a.offsets().end <= b.first)
    }

    fn is_sound(&self) -> bool {
        let mut end = 0;
        let gaps = self.gaps.iter().all(|gap| {
            let follows = end <= gap.start && gap.start < gap.end;
            end = gap.end;
            follows
        });
        self.id <= MAX_QUEUE_ID
            && (0..=self.max).contains(&self.min)
            && self.max <= MAX_QUEUE_OFFSET
            && gaps
            && self.has_sound_blocks()
            && end <= self.max
    }
}

/// Content of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TableImage {
    /// The last entry whose messages are in the queues.
    pub index: u64,
    /// Log position after it.
    pub position: u64,
    /// The log start that the queues were trimmed to.
    pub log_start: u64,
    /// Whether a program wrote it that gave every message one queue offset, also those that take several.
    pub one_offset_each: bool,
    /// Ties a file of changes to its table. 0 in a table that can have neither blocks nor changes.
    pub generation: u64,
    /// In a file of changes: the topics whose rows in the table no longer count.
    pub removed_topics: BTreeSet<Arc<str>>,
    /// The queues.
    pub rows: Vec<QueueRow>,
}

impl TableImage {
    fn encode(&self) -> Vec<u8> {
        let with_blocks = self.generation > 0;
        let with_gaps = with_blocks || self.rows.iter().any(|row| !row.gaps.is_empty());
        let mut out = Vec::with_capacity(64 + self.rows.len() * 32);
        out.put_u32(match (with_blocks, with_gaps) {
            (true, _) => WITH_BLOCKS,
            (false, true) => WITH_GAPS,
            (false, false) => MAGIC,
        });
        out.put_u32(0);
        out.put_u64(self.index);
        out.put_u64(self.position);
        out.put_u64(self.log_start);
        if with_blocks {
            out.put_u64(self.generation);
        }
        let removed = self.removed_topics.iter().map(|topic| (topic, &[][..]));
        let topics = self.rows.chunk_by(|a, b| a.topic == b.topic);
        for (topic, rows) in removed.chain(topics.map(|rows| (&rows[0].topic, rows))) {
            let name = topic.as_bytes();
            out.put_u16(name.len() as u16);
            out.put_slice(name);
            out.put_u32(rows.len() as u32);
            for row in rows {
                out.put_u32(row.id as u32);
                out.put_i64(row.min);
                out.put_i64(row.max);
                if with_gaps {
                    out.put_u32(row.gaps.len() as u32);
                    for gap in &row.gaps {
                        out.put_i64(gap.start);
                        out.put_i64(gap.end);
                    }
                }
                if with_blocks {
                    out.put_u32(row.blocks.len() as u32);
                    for block in &row.blocks {
                        out.put_i64(block.first);
                        out.put_u64(block.slot);
                        out.put_u32(block.len);
                    }
                }
            }
        }
        let crc = crc32c(&out[PREFIX_LEN..]);
        out[4..PREFIX_LEN].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// `None` for invalid bytes.
    fn decode(mut bytes: &[u8]) -> Option<TableImage> {
        let magic = bytes.try_get_u32().ok()?;
        let crc = bytes.try_get_u32().ok()?;
        let one_offset_each = magic == ONE_OFFSET_EACH;
        let known = [MAGIC, ONE_OFFSET_EACH, WITH_GAPS, WITH_BLOCKS];
        if !known.contains(&magic) || crc != crc32c(bytes) {
            return None;
        }
        let mut image = TableImage {
            index: bytes.try_get_u64().ok()?,
            position: bytes.try_get_u64().ok()?,
            log_start: bytes.try_get_u64().ok()?,
            one_offset_each,
            ..TableImage::default()
        };
        if magic == WITH_BLOCKS {
            image.generation = u64::try_from(bytes.try_get_i64().ok()?).ok()?;
        }
        while !bytes.is_empty() {
            let len = usize::from(bytes.try_get_u16().ok()?);
            let (name, rest) = bytes.split_at_checked(len)?;
            let topic: Arc<str> = Arc::from(std::str::from_utf8(name).ok()?);
            bytes = rest;
            let queues = bytes.try_get_u32().ok()?;
            if queues == 0 {
                image.removed_topics.insert(topic.clone());
            }
            for _ in 0..queues {
                let mut row = QueueRow {
                    topic: topic.clone(),
                    id: i32::try_from(bytes.try_get_u32().ok()?).ok()?,
                    min: bytes.try_get_i64().ok()?,
                    max: bytes.try_get_i64().ok()?,
                    gaps: Vec::new(),
                    blocks: Vec::new(),
                };
                if matches!(magic, WITH_GAPS | WITH_BLOCKS) {
                    for _ in 0..bytes.try_get_u32().ok()? {
                        let (from, to) = (bytes.try_get_i64().ok()?, bytes.try_get_i64().ok()?);
                        row.gaps.push(from..to);
                    }
                }
                if magic == WITH_BLOCKS {
                    let count = bytes.try_get_u32().ok()? as usize;
                    row.blocks.reserve_exact(count.min(bytes.len() / BLOCK_LEN));
                    for _ in 0..count {
                        row.blocks.push(Block {
                            first: bytes.try_get_i64().ok()?,
                            slot: bytes.try_get_u64().ok()?,
                            len: bytes.try_get_u32().ok()?,
                        });
                    }
                }
                if !row.is_sound() {
                    return None;
                }
                image.rows.push(row);
            }
        }
        Some(image)
    }

    /// Reads the file; `None` when there is none.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when it is damaged; I/O.
    pub fn read(fs: &dyn FileSystem, path: &Path) -> Result<Option<TableImage>> {
        let failed = |e| StoreError::io(format!("read {}", path.display()), e);
        let file = match fs.open(path, false) {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(failed(e)),
        };
        let len = file.len().map_err(failed)?;
        if len > MAX_LEN {
            return Err(StoreError::corrupt(
                path.display().to_string(),
                format!("{len} bytes, more than any table has"),
            ));
        }
        let mut bytes = vec![0; len as usize];
        file.read_exact_at(&mut bytes, 0).map_err(failed)?;
        let image = TableImage::decode(&bytes);
        let damaged = || {
            StoreError::corrupt(
                path.display().to_string(),
                "wrong magic number, checksum or rows",
            )
        };
        image.map(Some).ok_or_else(damaged)
    }

    /// Replaces the file durably.
    ///
    /// # Errors
    /// [`StoreError::TooLarge`] beyond a GiB; I/O, after which the old file or the new one is there.
    pub fn write(&self, fs: &dyn FileSystem, path: &Path) -> Result<()> {
        let bytes = self.encode();
        if bytes.len() as u64 > MAX_LEN {
            return Err(StoreError::TooLarge {
                size: bytes.len(),
                limit: MAX_LEN as usize,
            });
        }
        let replaced = fs.replace(path, &bytes);
        replaced.map_err(|e| StoreError::io(format!("replace {}", path.display()), e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_back_and_any_flipped_bit_is_seen() {
        let row = |topic: &str, id, min, max| QueueRow {
            topic: topic.into(),
            id,
            min,
            max,
            gaps: Vec::new(),
            blocks: Vec::new(),
        };
        let mut image = TableImage {
            index: 7,
            position: 4096,
            log_start: 1024,
            rows: vec![row("a", 0, 0, 0), row("a", 9, 3, 5), row("b", 1, 0, 9)],
            ..TableImage::default()
        };
        for (gaps, generation) in [(vec![], 0), (vec![0..2, 4..5], 0), (vec![], 3)] {
            image.generation = generation;
            if generation > 0 {
                let (first, slot, len) = (2, 16, 4);
                image.rows[1].blocks.push(Block { first, slot, len });
                image.removed_topics.insert("a".into());
            }
            image.rows[2].gaps = gaps;
            let bytes = image.encode();
            assert_eq!(TableImage::decode(&bytes).as_ref(), Some(&image));
            for at in 0..bytes.len() {
                let mut damaged = bytes.clone();
                damaged[at] ^= 0x10;
                assert_eq!(TableImage::decode(&damaged), None, "byte {at}");
                assert_eq!(TableImage::decode(&bytes[..at]), None, "{at} bytes");
            }
        }
    }
}
