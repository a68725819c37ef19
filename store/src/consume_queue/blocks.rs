//! A queue's reads and writes of its blocks in the packed file, as its `Placement` directs them.

use std::ops::Range;

use super::entry::QueueEntry;
use super::gaps::within;
use super::packed_file::{Block, SlotOwner};
use super::queue::ConsumeQueue;
use crate::error::{Result, StoreError};
use crate::io_error::is_damage;

/// Slots read at once from a damaged block: about a page.
const SALVAGED_AT_ONCE: usize = 128;

impl ConsumeQueue {
    fn slot_owner(&self) -> SlotOwner {
        SlotOwner::of(&self.topic, self.id)
    }

    /// The valid entries among these offsets of a block.
    pub(super) fn read_block(&self, block: Block, offsets: Range<i64>) -> Result<Vec<QueueEntry>> {
        self.shared.packed.read(self.slot_owner(), block, offsets)
    }

    /// Writes the first of some consecutive entries, as far as they have the same place. Returns their number.
    pub(super) fn write_some(&self, run: &[QueueEntry]) -> Result<usize> {
        let first = run[0].queue_offset;
        let (block, end) = self.choose_place(first..first + run.len() as i64);
        let run = &run[..(end - first) as usize];
        let Some(block) = block else {
            self.placement.lock().add_to_files(first..end);
            return self.write_to_files(run).map(|()| run.len());
        };
        match self.shared.packed.write(self.slot_owner(), block, run) {
            // A bad sector in the same page.
            Err(error) if is_damage(&error) => {
                self.unpack(block, &error)?;
                self.write_to_files(run)?;
            }
            written => written?,
        }
        self.shared.dirty.lock().packed = true;
        Ok(run.len())
    }

    /// The block for the beginning of a write, or `None` for the queue's files, and the end of the part that goes there.
    fn choose_place(&self, write: Range<i64>) -> (Option<Block>, i64) {
        let packing = self.shared.packing();
        let mut placement = self.placement.lock();
        let (block, end) = placement.find(write.start);
        let len = packing
            .filter(|_| block.is_none())
            .and_then(|limits| placement.new_block_len(&write, self.min(), limits.busy_entries));
        let Some(len) = len else {
            return (block, end.min(write.end));
        };
        let block = self.shared.packed.allocate(write.start, len);
        let nth = placement.blocks.partition_point(|b| b.first < block.first);
        placement.blocks.reserve_exact(1);
        placement.blocks.insert(nth, block);
        drop(placement);
        self.note_changed();
        (Some(block), block.offsets().end.min(write.end))
    }

    /// Empties the packed slots of these offsets.
    pub(super) fn clear_packed(&self, offsets: Range<i64>) -> Result<()> {
        let parts = Vec::from_iter(self.placement.lock().parts(offsets));
        for (block, part) in parts {
            self.shared.packed.clear(block, part)?;
            self.shared.dirty.lock().packed = true;
        }
        Ok(())
    }

    /// Gives up the places of all offsets outside of `kept`.
    pub(super) fn keep_places(&self, kept: Range<i64>) {
        let mut placement = self.placement.lock();
        placement.in_files = within(&placement.in_files, &kept);
        let is_unused = |block: &mut Block| within(&block.offsets(), &kept).is_empty();
        let unused = Vec::from_iter(placement.blocks.extract_if(.., is_unused));
        placement.blocks.shrink_to_fit();
        drop(placement);
        // First, so that the checkpoint that frees the blocks also writes this queue's row.
        self.note_changed();
        self.shared.packed.release(unused);
    }

    /// Reads all its packed entries, so that it counts as damaged if one is wrong.
    pub(super) fn check_blocks(&self) {
        let offsets = self.min()..self.written();
        let parts = Vec::from_iter(self.placement.lock().parts(offsets));
        for (_, part) in parts {
            // Other errors say nothing about the entries.
            let _ = self.read(part.start, (part.end - part.start) as usize);
        }
    }

    pub(super) fn has_blocks(&self) -> bool {
        !self.placement.lock().blocks.is_empty()
    }

    /// Moves the blocks that the disk cannot read to the queue's own files.
    pub(super) fn unpack_unreadable(&self) -> Result<()> {
        let offsets = self.min()..self.written();
        let parts = Vec::from_iter(self.placement.lock().parts(offsets));
        for (block, part) in parts {
            match self.read_block(block, part) {
                Err(error) if is_damage(&error) => {
                    let files = self.own_files();
                    if files.is_some() && self.placement.lock().blocks.contains(&block) {
                        self.unpack(block, &error)?;
                    }
                }
                read => drop(read?),
            }
        }
        Ok(())
    }

    /// Copies the readable entries of a block to the queue's own files. The rest is written again from the log. The block
    /// is not released, so that no other queue gets the bad sector.
    #[cold]
    fn unpack(&self, block: Block, error: &StoreError) -> Result<()> {
        tracing::error!(%error, queue = %self.name(), "a block of the packed consume queues is unreadable: its queue gets a file");
        let written = within(&block.offsets(), &(0..self.written()));
        self.placement.lock().add_to_files(block.offsets());
        for at in written.clone().step_by(SALVAGED_AT_ONCE) {
            let part = at..written.end.min(at + SALVAGED_AT_ONCE as i64);
            // Whatever an earlier process left in the file must not stand in for a lost entry.
            self.write_to_files(&Vec::from_iter(part.clone().map(QueueEntry::empty)))?;
            match self.read_block(block, part) {
                Err(error) if is_damage(&error) => self.note_damaged(),
                read => self.write_to_files(&read?)?,
            }
        }
        self.placement.lock().blocks.retain(|kept| *kept != block);
        self.note_changed();
        Ok(())
    }

    /// Whether a packed file of this length has the slots of all entries.
    pub(super) fn fits_packed_file(&self, len: u64) -> bool {
        let placement = self.placement.lock();
        let mut parts = placement.parts(self.min()..self.max());
        parts.all(|(block, part)| {
            let end = self.end_before(part.end);
            end <= part.start || block.position_of(end) <= len
        })
    }
}
