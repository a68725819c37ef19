//! The file that holds the entries of all quiet queues, in blocks. The table says which blocks a queue has.
//!
//! ```text
//! slot = the 20 bytes of an entry | crc u32                                                      (big-endian)
//! ```
//!
//! Slots are used again by other queues. So `crc` also covers the topic, the queue id and the queue offset: after a lost
//! write a reader finds damage, and never the message of another queue. Only a deleted topic of the same name passes the checksum;
//! the scrubber finds that.
//!
//! Architecture invariant: a block is used again only after a table without it is durable.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use parking_lot::Mutex;

use super::ENTRY_LEN;
use super::entry::QueueEntry;
use super::free_space::FreeSpace;
use crate::crc::crc32c;
use crate::error::{Result, StoreError};
use crate::vfs::{File, FileSystem};

/// Bytes of a slot.
const SLOT_LEN: usize = ENTRY_LEN + 4;
/// Slots of the largest block.
pub(super) const MAX_BLOCK: u32 = 8192;
/// No block begins behind this slot.
pub(super) const MAX_SLOT: u64 = 1 << 40;

/// Consecutive slots for consecutive offsets of one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Block {
    /// Queue offset of the first slot.
    pub first: i64,
    /// Number of the first slot in the file.
    pub slot: u64,
    pub len: u32,
}

impl Block {
    pub fn offsets(&self) -> Range<i64> {
        self.first..self.first + i64::from(self.len)
    }

    pub fn slots(&self) -> Range<u64> {
        self.slot..self.slot + u64::from(self.len)
    }

    /// Position of a queue offset in the file, bytes.
    pub fn position_of(&self, offset: i64) -> u64 {
        (self.slot + (offset - self.first) as u64) * SLOT_LEN as u64
    }
}

/// A hash of the topic, and the queue id. The checksum of each slot covers both.
#[derive(Clone, Copy)]
pub(super) struct SlotOwner(u64);

impl SlotOwner {
    pub fn of(topic: &str, queue_id: i32) -> Self {
        Self(u64::from(crc32c(topic.as_bytes())) << 32 | u64::from(queue_id as u32))
    }

    fn crc(self, offset: i64, entry: &[u8]) -> [u8; 4] {
        let mut covered = [0; 16 + ENTRY_LEN];
        covered[..8].copy_from_slice(&self.0.to_be_bytes());
        covered[8..16].copy_from_slice(&offset.to_be_bytes());
        covered[16..].copy_from_slice(entry);
        crc32c(&covered).to_be_bytes()
    }
}

/// See the module's text. The first write creates the file.
pub(super) struct PackedFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    file: Mutex<Option<Arc<dyn File>>>,
    free: Mutex<FreeSpace>,
    /// Blocks that no queue has any more, and that the table on disk may still list.
    released: Mutex<Vec<Block>>,
}

impl PackedFile {
    pub fn new(fs: Arc<dyn FileSystem>, path: PathBuf) -> Self {
        Self {
            fs,
            path,
            file: Mutex::default(),
            free: Mutex::default(),
            released: Mutex::default(),
        }
    }

    /// Closes the file and forgets all blocks, while no queue uses it.
    pub fn reset(&self, free: FreeSpace) {
        *self.file.lock() = None;
        *self.free.lock() = free;
        self.released.lock().clear();
    }

    fn failed(&self, action: &str, error: io::Error) -> StoreError {
        StoreError::io(format!("{action} {}", self.path.display()), error)
    }

    fn open(&self, create: bool) -> io::Result<Arc<dyn File>> {
        match &mut *self.file.lock() {
            Some(file) => Ok(file.clone()),
            none => Ok(none.insert(self.fs.open(&self.path, create)?).clone()),
        }
    }

    /// Bytes of the file; 0 when it is missing.
    pub fn len(&self) -> Result<u64> {
        match self.open(false).and_then(|file| file.len()) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(0),
            len => len.map_err(|e| self.failed("stat", e)),
        }
    }

    pub fn sync(&self) -> io::Result<()> {
        let file = self.file.lock().clone();
        file.map_or(Ok(()), |file| file.sync_data())
    }

    pub fn allocate(&self, first: i64, len: u32) -> Block {
        let slot = self.free.lock().allocate(u64::from(len));
        Block { first, slot, len }
    }

    pub fn release(&self, blocks: impl IntoIterator<Item = Block>) {
        self.released.lock().extend(blocks);
    }

    /// Frees the released blocks if `write_table` succeeds, and cuts unused slots off the end of the file.
    pub fn free_after(&self, write_table: impl FnOnce() -> Result<()>) -> Result<()> {
        let released = std::mem::take(&mut *self.released.lock());
        if let Err(error) = write_table() {
            self.release(released);
            return Err(error);
        }
        if released.is_empty() {
            return Ok(());
        }
        let mut free = self.free.lock();
        released.iter().for_each(|block| free.free(block.slots()));
        let needed = free.end() * SLOT_LEN as u64;
        if self.len()? <= needed {
            return Ok(());
        }
        let cut = self.open(false).and_then(|file| file.set_len(needed));
        cut.map_err(|e| self.failed("cut", e))
    }

    /// Writes consecutive entries of a block.
    pub fn write(&self, owner: SlotOwner, block: Block, run: &[QueueEntry]) -> Result<()> {
        let Some(first) = run.first() else {
            return Ok(());
        };
        let mut bytes = BytesMut::with_capacity(run.len() * SLOT_LEN);
        for entry in run {
            entry.encode(&mut bytes);
            let crc = owner.crc(entry.queue_offset, &bytes[bytes.len() - ENTRY_LEN..]);
            bytes.put_slice(&crc);
        }
        self.write_at(bytes, block.position_of(first.queue_offset))
    }

    /// Empties slots of a block.
    pub fn clear(&self, block: Block, offsets: Range<i64>) -> Result<()> {
        let zeros = BytesMut::zeroed((offsets.end - offsets.start) as usize * SLOT_LEN);
        self.write_at(zeros, block.position_of(offsets.start))
    }

    fn write_at(&self, bytes: BytesMut, position: u64) -> Result<()> {
        self.open(true)
            .and_then(|file| file.write_all_vectored_at(&[bytes.freeze()], position))
            .map_err(|e| self.failed("write", e))
    }

    /// The valid entries among these offsets of a block.
    pub fn read(
        &self,
        owner: SlotOwner,
        block: Block,
        offsets: Range<i64>,
    ) -> Result<Vec<QueueEntry>> {
        let position = block.position_of(offsets.start);
        let read = |bytes: &mut [u8]| self.open(false)?.read_exact_at(bytes, position);
        let mut bytes = vec![0; (offsets.end - offsets.start) as usize * SLOT_LEN];
        if let Err(error) = read(&mut bytes) {
            if error.kind() == io::ErrorKind::WouldBlock {
                return Err(self.failed("read", error));
            }
            // The file may be too short.
            bytes.truncate(self.len()?.saturating_sub(position) as usize);
            if !bytes.is_empty() {
                read(&mut bytes).map_err(|e| self.failed("read", e))?;
            }
        }
        let valid = |(offset, slot): (i64, &[u8; SLOT_LEN])| {
            let (entry, crc) = slot.split_at(ENTRY_LEN);
            QueueEntry::decode(offset, entry).filter(|_| owner.crc(offset, entry) == crc)
        };
        let slots = offsets.zip(bytes.as_chunks::<SLOT_LEN>().0);
        Ok(slots.filter_map(valid).collect())
    }
}
