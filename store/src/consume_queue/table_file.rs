//! The table file: the entries that every queue has, as of one applied entry of the log.
//!
//! ```text
//! table = magic u32 | crc u32 | index u64 | position u64 | log start u64 | topics                (big-endian)
//! topic = name length u16 | name | queues u32 | queues x (id u32 | min i64 | max i64 | gaps)
//! gaps  = count u32 | count x (from i64 | to i64)
//! ```
//!
//! Only a table of queues with gaps has `gaps`, and another magic number. `crc` is CRC32C of everything after it. The file is replaced as a whole. A damaged one counts as missing, because
//! the queues can be rebuilt from the log, while a wrong next offset could not be corrected.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut};

use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::stored::{MAX_QUEUE_ID, MAX_QUEUE_OFFSET};
use crate::vfs::FileSystem;

/// "CQT2".
const MAGIC: u32 = 0x4351_5432;
/// "CQT3": with gaps.
const WITH_GAPS: u32 = 0x4351_5433;
/// "CQT1". Programs that wrote it gave every message one queue offset.
const ONE_OFFSET_EACH: u32 = 0x4351_5431;
const PREFIX_LEN: usize = 8;
/// Largest table file, bytes: about fifty million queues.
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
}

impl QueueRow {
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
            && end <= self.max
    }
}

/// Content of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableImage {
    /// The last entry whose messages are in the queues.
    pub index: u64,
    /// Log position after it.
    pub position: u64,
    /// The log start that the queues were trimmed to.
    pub log_start: u64,
    /// Whether a program wrote it that gave every message one queue offset, also those that take several.
    pub one_offset_each: bool,
    /// The queues, grouped by topic.
    pub rows: Vec<QueueRow>,
}

impl TableImage {
    fn encode(&self) -> Vec<u8> {
        let with_gaps = self.rows.iter().any(|row| !row.gaps.is_empty());
        let mut out = Vec::with_capacity(64 + self.rows.len() * 32);
        out.put_u32(if with_gaps { WITH_GAPS } else { MAGIC });
        out.put_u32(0);
        out.put_u64(self.index);
        out.put_u64(self.position);
        out.put_u64(self.log_start);
        for rows in self.rows.chunk_by(|a, b| a.topic == b.topic) {
            let name = rows[0].topic.as_bytes();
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
        let known = [MAGIC, ONE_OFFSET_EACH, WITH_GAPS];
        if !known.contains(&magic) || crc != crc32c(bytes) {
            return None;
        }
        let mut image = TableImage {
            index: bytes.try_get_u64().ok()?,
            position: bytes.try_get_u64().ok()?,
            log_start: bytes.try_get_u64().ok()?,
            one_offset_each,
            rows: Vec::new(),
        };
        while !bytes.is_empty() {
            let len = usize::from(bytes.try_get_u16().ok()?);
            let (name, rest) = bytes.split_at_checked(len)?;
            let topic: Arc<str> = Arc::from(std::str::from_utf8(name).ok()?);
            bytes = rest;
            for _ in 0..bytes.try_get_u32().ok()? {
                let mut row = QueueRow {
                    topic: topic.clone(),
                    id: i32::try_from(bytes.try_get_u32().ok()?).ok()?,
                    min: bytes.try_get_i64().ok()?,
                    max: bytes.try_get_i64().ok()?,
                    gaps: Vec::new(),
                };
                if magic == WITH_GAPS {
                    for _ in 0..bytes.try_get_u32().ok()? {
                        let (from, to) = (bytes.try_get_i64().ok()?, bytes.try_get_i64().ok()?);
                        row.gaps.push(from..to);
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
        };
        let mut image = TableImage {
            index: 7,
            position: 4096,
            log_start: 1024,
            one_offset_each: false,
            rows: vec![row("a", 0, 0, 0), row("a", 9, 3, 5), row("b", 1, 0, 9)],
        };
        for gaps in [vec![], vec![0..2, 4..5]] {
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
