//! Moving the end of a queue without a message: over offsets that never had one, or back over messages that are void.
//!
//! A move is staged among the entries of the present batch, as an entry without a size. So readers see it together with
//! them.

use std::sync::atomic::Ordering;

use super::entry::QueueEntry;
use super::gaps;
use super::queue::ConsumeQueue;
use crate::error::Result;

/// In place of a position: [`QueueMove::Skip`].
const SKIP: i64 = -1;
/// In place of a position: [`QueueMove::CutBack`].
const CUT: i64 = -2;

/// A new end of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueMove {
    /// The queue goes on at a higher offset.
    Skip(i64),
    /// The entries from this offset on are taken out.
    CutBack(i64),
}

impl QueueEntry {
    fn of_move(to: QueueMove) -> Self {
        let (queue_offset, physical_offset) = match to {
            QueueMove::Skip(next) => (next, SKIP),
            QueueMove::CutBack(next) => (next, CUT),
        };
        Self {
            queue_offset,
            physical_offset,
            size: 0,
            tags_code: 0,
        }
    }

    /// Whether it moves the end of its queue, and is no entry of a message.
    pub(super) fn is_move(&self) -> bool {
        self.size == 0
    }
}

impl ConsumeQueue {
    /// Adds a move to the present batch, unless it would change nothing. Returns true when the batch begins with it.
    pub(crate) fn stage_move(&self, to: QueueMove) -> bool {
        let mut tail = self.tail.lock();
        let end = tail.end().unwrap_or_else(|| self.max());
        let moves = match to {
            QueueMove::Skip(next) => next > end,
            QueueMove::CutBack(next) => next < end,
        };
        moves && tail.stage(QueueEntry::of_move(to))
    }

    /// Adds the entry of a message of another broker to the present batch. Its offset may leave a gap. Returns true when
    /// the batch begins with it.
    pub(crate) fn stage_imported(&self, entry: QueueEntry) -> bool {
        let moved = self.stage_move(QueueMove::Skip(entry.queue_offset));
        self.stage(entry) || moved
    }

    /// Writes staged entries and carries out the moves among them. Can be repeated after an error.
    ///
    /// # Errors
    /// I/O. Readers do not see the entries that were not written.
    pub(super) fn write_moving(&self, staged: &[QueueEntry]) -> Result<()> {
        for part in staged.chunk_by(|a, b| a.is_move() == b.is_move()) {
            match part.first() {
                Some(first) if first.is_move() => {
                    // No entry may wait in memory behind a gap.
                    self.write_out()?;
                    part.iter().for_each(|one| self.move_end(one));
                }
                _ => self.write(part)?,
            }
        }
        Ok(())
    }

    fn move_end(&self, wanted: &QueueEntry) {
        let Some(_files) = self.own_files() else {
            return;
        };
        let (min, max, next) = (self.min(), self.max(), wanted.queue_offset);
        let gaps = &self.shared.gaps;
        if wanted.physical_offset == SKIP && next > max {
            match min == max {
                true => self.raise_min(next),
                false => gaps.push(&self.topic, self.id, max..next),
            }
            self.max.store(next, Ordering::Release);
        } else if wanted.physical_offset == CUT && next < max {
            self.lower_min(next);
            self.max.store(next, Ordering::Release);
            gaps.keep(&self.topic, self.id, min..next);
        }
        self.note_changed();
    }

    /// The offsets within the queue that have no message, in order.
    pub fn gaps(&self) -> Vec<std::ops::Range<i64>> {
        self.shared.gaps.of(&self.topic, self.id)
    }

    /// The end of the gap in which `offset` lies, or else `offset`.
    pub fn skip_gap(&self, offset: i64) -> i64 {
        gaps::behind(&self.shared.gaps.of(&self.topic, self.id), offset)
    }

    /// The offset after the last message before `offset`.
    pub fn end_before(&self, offset: i64) -> i64 {
        gaps::before(&self.shared.gaps.of(&self.topic, self.id), offset)
    }
}
