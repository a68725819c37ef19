//! Where the entries of a queue are stored. An offset that one of the queue's blocks covers is in the packed file, and
//! any other is in the queue's own files.
//!
//! Entries do not move. A quiet queue gets a new block when its last one is full, and a busy queue goes on in its own
//! files. Trims take the old blocks or files away, so a queue changes between both forms without a copy.

use std::ops::Range;

use super::gaps::within;
use super::packed_file::{Block, MAX_BLOCK};

/// Slots of a queue's first block. Each later block doubles its room.
const MIN_BLOCK: u64 = 4;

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
    pub blocks: Vec<Block>,
    /// Covers every offset that is in the queue's own files. A new block here would hide entries.
    pub in_files: Range<i64>,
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

    pub fn add_to_files(&mut self, offsets: Range<i64>) {
        let known = self.in_files();
        if known.is_empty() {
            self.in_files = offsets;
        } else if !offsets.is_empty() {
            self.in_files = known.start.min(offsets.start)..known.end.max(offsets.end);
        }
    }

    /// The length of a new block for a write that begins outside of all blocks. `None`: the write goes to the queue's files.
    pub fn new_block_len(&self, write: &Range<i64>, min: i64, busy_entries: i64) -> Option<u32> {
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
