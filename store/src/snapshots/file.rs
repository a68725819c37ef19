//! The file format of a snapshot: frames of items, each with a checksum.
//!
//! ```text
//! file   = magic "RMQSNAP1" + frame(header, JSON) + frame(items)... + frame() of no bytes
//! frame  = length u32 | crc32c u32 | bytes
//! item   = family u8 | key length u32 | key | value length u32 | value
//!        | 255 | topic length u32 | topic | 12 | queue id i32, next offset i64                     (big-endian)
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::commitlog::format::read_u32;
use crate::commitlog::marks::Mark;
use crate::commitlog::queue_offsets::QueueOffsets;
use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::kv::{self, Family, Kv, carried};
use crate::vfs::{File, FileSystem};

use super::Snapshot;

pub(super) const MAGIC: &[u8] = b"RMQSNAP1";
/// Bytes collected in one frame. A larger item has a frame of its own.
const FRAME_BYTES: usize = 256 * 1024;
/// Largest frame that is read, bytes.
pub(super) const MAX_FRAME: usize = 64 * 1024 * 1024;
const QUEUE: u8 = 255;
pub(super) const FRAME_HEADER: usize = 8;

/// The header of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// The last entry in the snapshot. The log continues at its position.
    pub mark: Mark,
    /// The membership at that entry, as the Raft layer encoded it.
    pub membership: Option<Vec<u8>>,
}

/// One item of a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub enum SnapshotItem {
    /// A key and its value in the metadata store.
    Pair(Family, Vec<u8>, Vec<u8>),
    /// A key and its value in a family of a later version, with the number of the family: see [`crate::kv::carried`].
    Carried(u8, Vec<u8>, Vec<u8>),
    /// Next offset of a queue.
    Queue(String, i32, i64),
}

/// Writes a snapshot to a file, durably; returns its length.
pub(super) fn write(
    fs: &dyn FileSystem,
    path: &Path,
    header: &SnapshotHeader,
    queues: &QueueOffsets,
    kv: &dyn Kv,
) -> Result<u64> {
    let mut writer = Writer::create(fs, path.to_path_buf())?;
    let json = serde_json::to_vec(header);
    writer.put(&json.map_err(|e| StoreError::Metadata(e.to_string()))?);
    writer.end_frame()?;
    for (topic, id, next) in queues.iter() {
        let mut value = id.to_be_bytes().to_vec();
        value.extend_from_slice(&next.to_be_bytes());
        writer.item(QUEUE, topic.as_bytes(), &value)?;
    }
    for (nth, family) in Family::ALL.into_iter().enumerate() {
        kv::for_each(kv, family, |key, value| {
            let carried = carried::row_of(key).filter(|_| family == Family::Meta);
            let (place, key) = carried.unwrap_or((nth as u8, key));
            writer.item(place, key, value)
        })?;
    }
    writer.finish()
}

struct Writer {
    file: Arc<dyn File>,
    at: u64,
    frame: Vec<u8>,
}

impl Writer {
    fn create(fs: &dyn FileSystem, path: PathBuf) -> Result<Self> {
        let failed = |e| StoreError::io(format!("make {}", path.display()), e);
        if fs.exists(&path) {
            fs.remove_file(&path).map_err(failed)?;
        }
        let file = fs.open(&path, true).map_err(failed)?;
        let mut writer = Self {
            file,
            at: 0,
            frame: Vec::new(),
        };
        writer.write(Bytes::from_static(MAGIC))?;
        writer.frame = vec![0; FRAME_HEADER];
        Ok(writer)
    }

    fn write(&mut self, bytes: Bytes) -> Result<()> {
        let len = bytes.len() as u64;
        self.file
            .write_all_vectored_at(&[bytes], self.at)
            .map_err(|e| StoreError::io("write a snapshot", e))?;
        self.at += len;
        Ok(())
    }

    fn put(&mut self, bytes: &[u8]) {
        self.frame.extend_from_slice(bytes);
    }

    fn item(&mut self, kind: u8, key: &[u8], value: &[u8]) -> Result<()> {
        self.put(&[kind]);
        self.put(&(key.len() as u32).to_be_bytes());
        self.put(key);
        self.put(&(value.len() as u32).to_be_bytes());
        self.put(value);
        if self.frame.len() >= FRAME_BYTES {
            self.end_frame()?;
        }
        Ok(())
    }

    fn end_frame(&mut self) -> Result<()> {
        let mut frame = std::mem::replace(&mut self.frame, vec![0; FRAME_HEADER]);
        let len = (frame.len() - FRAME_HEADER) as u32;
        let crc = crc32c(&frame[FRAME_HEADER..]);
        frame[..4].copy_from_slice(&len.to_be_bytes());
        frame[4..8].copy_from_slice(&crc.to_be_bytes());
        self.write(frame.into())
    }

    fn finish(mut self) -> Result<u64> {
        if self.frame.len() > FRAME_HEADER {
            self.end_frame()?;
        }
        self.end_frame()?;
        self.file
            .sync_data()
            .map_err(|e| StoreError::io("sync a snapshot", e))?;
        Ok(self.at)
    }
}

/// Reads the items of a snapshot, frame by frame.
pub struct SnapshotReader {
    file: Arc<dyn File>,
    at: u64,
    len: u64,
    header: SnapshotHeader,
}

impl SnapshotReader {
    /// Opens a file and reads its header.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when it is not a snapshot; I/O.
    pub fn open(fs: &dyn FileSystem, path: &Path) -> Result<Self> {
        let failed = |e| StoreError::io(format!("read {}", path.display()), e);
        let file = fs.open(path, false).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        let mut magic = vec![0; MAGIC.len()];
        let short = len < MAGIC.len() as u64;
        if !short {
            file.read_exact_at(&mut magic, 0).map_err(failed)?;
        }
        if short || magic != MAGIC {
            return Err(StoreError::corrupt(
                path.display().to_string(),
                "not a snapshot",
            ));
        }
        let mut reader = Self {
            file,
            at: MAGIC.len() as u64,
            len,
            header: SnapshotHeader {
                mark: Mark::default(),
                membership: None,
            },
        };
        let frame = reader.frame()?;
        reader.header = serde_json::from_slice(&frame)
            .map_err(|e| StoreError::corrupt(path.display().to_string(), e.to_string()))?;
        Ok(reader)
    }

    /// Its header.
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Bytes read so far.
    pub(super) fn position(&self) -> u64 {
        self.at
    }

    pub(super) fn snapshot(&self, path: PathBuf) -> Snapshot {
        Snapshot {
            header: self.header.clone(),
            path,
            len: self.len,
        }
    }

    fn frame(&mut self) -> Result<Vec<u8>> {
        let bad = |detail: &str| StoreError::corrupt("snapshot", detail);
        let failed = |e| StoreError::io("read a snapshot", e);
        if self.at + FRAME_HEADER as u64 > self.len {
            return Err(bad("it ends early"));
        }
        let mut head = [0; FRAME_HEADER];
        self.file
            .read_exact_at(&mut head, self.at)
            .map_err(failed)?;
        let size = read_u32(&head, 0).unwrap_or(0) as usize;
        self.at += FRAME_HEADER as u64;
        if size > MAX_FRAME || self.at + size as u64 > self.len {
            return Err(bad("it ends early"));
        }
        let mut bytes = vec![0; size];
        self.file
            .read_exact_at(&mut bytes, self.at)
            .map_err(failed)?;
        if read_u32(&head, 4) != Some(crc32c(&bytes)) {
            return Err(bad("bad checksum"));
        }
        self.at += size as u64;
        Ok(bytes)
    }

    /// The next items; `None` at the end.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`]; I/O.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<Vec<SnapshotItem>>> {
        let frame = self.frame()?;
        if frame.is_empty() {
            return match self.at == self.len {
                true => Ok(None),
                false => Err(StoreError::corrupt("snapshot", "bytes after its end")),
            };
        }
        let mut rest = &frame[..];
        let mut items = Vec::new();
        while !rest.is_empty() {
            items.push(
                item(&mut rest).ok_or_else(|| StoreError::corrupt("snapshot", "a broken item"))?,
            );
        }
        Ok(Some(items))
    }
}

pub(super) fn item(rest: &mut &[u8]) -> Option<SnapshotItem> {
    let (kind, tail) = rest.split_first()?;
    *rest = tail;
    let mut field = || {
        let len = read_u32(rest, 0)? as usize;
        let field = rest.get(4..4 + len)?;
        *rest = &rest[4 + len..];
        Some(field)
    };
    let (key, value) = (field()?, field()?);
    if *kind == QUEUE {
        let id = i32::from_be_bytes(value.get(..4)?.try_into().ok()?);
        let next = i64::from_be_bytes(value.get(4..12)?.try_into().ok()?);
        let topic = std::str::from_utf8(key).ok()?.to_owned();
        return Some(SnapshotItem::Queue(topic, id, next));
    }
    let (key, value) = (key.to_vec(), value.to_vec());
    Some(match Family::ALL.get(usize::from(*kind)) {
        Some(family) => SnapshotItem::Pair(*family, key, value),
        None => SnapshotItem::Carried(*kind, key, value),
    })
}

/// Reads and verifies a whole file; returns its header.
///
/// # Errors
/// [`StoreError::Corrupt`]; I/O.
pub fn check(fs: &dyn FileSystem, path: &Path) -> Result<SnapshotHeader> {
    let mut reader = SnapshotReader::open(fs, path)?;
    while reader.next()?.is_some() {}
    Ok(reader.header)
}
