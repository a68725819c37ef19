//! Where the entries of a queue are stored. An offset that one of the queue's blocks covers is in the packed file, and
//! any other is in the queue's own files.
//!
//! Entries do not move. A quiet queue gets a new block when its last one is full, and a busy queue goes on in its own
//! files. Trims take the old blocks or files away, so a queue changes between both forms without a copy.

use std::ops::Range;

use super::entry::QueueEntry;
use super::gaps::within;
use super::packed_file::{Block, MAX_BLOCK, SlotOwner};
use super::queue::ConsumeQueue;
use crate::error::{Result, StoreError};
use crate::io_error::is_damage;

/// Slots of a queue's first block. Each later block doubles its room.
const MIN_BLOCK: u64 = 4;
/// Slots read at once from a damaged block: about a page.
const SALVAGED_AT_ONCE: usize = 128;

/// When entries go to the packed file.
#[derive(Debug, Clone, Copy)]
pub struct PackingLimits {
    /// A table with up to so many queues packs nothing. So an older program opens it without a rebuild.
    pub unpacked_queues: usize,
    /// A queue with so many entries is busy.
    pub busy_entries: i64,
}

impl Default for PackingLimits {
    fn default() -> Self {
        Self {
            unpacked_queues: 256,
            busy_entries: 65_536,
        }
    }
}

/// The blocks of a queue. Only the holder of the queue's `files` lock changes them.
#[derive(Default)]
pub(super) struct Placement {
    /// In offset order, without overlaps.
    blocks: Vec<Block>,
    /// Covers every offset that is in the queue's own files. A new block here would hide entries.
    in_files: Range<i64>,
}

impl Placement {
    /// Of a stored queue. Its offsets that are neither in a block nor in a gap are in its files.
    pub fn stored(blocks: Vec<Block>, offsets: Range<i64>, gaps: &[Range<i64>]) -> Self {
        let mut covered = Vec::from_iter(blocks.iter().map(Block::offsets));
        covered.extend_from_slice(gaps);
        covered.sort_unstable_by_key(|range| range.start);
        let mut placement = Self {
            blocks,
            in_files: 0..0,
        };
        let mut at = offsets.start;
        for range in covered {
            placement.add_to_files(at..range.start.min(offsets.end));
            at = at.max(range.end);
        }
        placement.add_to_files(at..offsets.end);
        placement
    }

    /// The block with an offset, if there is one, and the next offset for which the answer is different.
    pub fn find(&self, offset: i64) -> (Option<Block>, i64) {
        let nth = self.blocks.partition_point(|b| b.offsets().end <= offset);
        match self.blocks.get(nth) {
            Some(block) if block.first <= offset => (Some(*block), block.offsets().end),
            next => (None, next.map_or(i64::MAX, |block| block.first)),
        }
    }

    /// The blocks with some of these offsets, each with its part of them.
    pub fn parts(&self, offsets: Range<i64>) -> impl Iterator<Item = (Block, Range<i64>)> {
        let part = move |block: &Block| (*block, within(&block.offsets(), &offsets));
        let parts = self.blocks.iter().map(part);
        parts.filter(|(_, part)| !part.is_empty())
    }

    /// A range that covers all offsets in the queue's own files.
    pub fn in_files(&self) -> Range<i64> {
        self.in_files.clone()
    }

    fn add_to_files(&mut self, offsets: Range<i64>) {
        let known = self.in_files();
        if known.is_empty() {
            self.in_files = offsets;
        } else if !offsets.is_empty() {
            self.in_files = known.start.min(offsets.start)..known.end.max(offsets.end);
        }
    }

    /// The length of a new block for a write that begins outside of all blocks. `None`: the write goes to the queue's files.
    fn new_block_len(&self, write: &Range<i64>, min: i64, busy_entries: i64) -> Option<u32> {
        let packed = self.parts(min.min(write.start)..i64::MAX);
        let stored = packed.map(|(_, part)| part).chain([self.in_files()]);
        let stored: i64 = stored.map(|part| (part.end - part.start).max(0)).sum();
        if stored >= busy_entries || self.in_files.contains(&write.start) {
            return None;
        }
        let (_, mut end) = self.find(write.start);
        if !self.in_files.is_empty() && write.start < self.in_files.start {
            end = end.min(self.in_files.start);
        }
        let wanted = stored.max(write.end - write.start) as u64;
        let len = wanted
            .clamp(MIN_BLOCK, MAX_BLOCK.into())
            .next_power_of_two();
        Some(len.min((end - write.start) as u64) as u32)
    }
}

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
