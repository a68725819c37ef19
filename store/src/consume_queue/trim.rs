//! Trimming the front of a queue: entries whose messages the log no longer has, and files without other entries.
//!
//! A file is deleted, or its front freed, only after the table on disk no longer refers to those entries. Otherwise a start
//! after a killed process would find a queue without its first entries, and could not tell whether it was trimmed or damaged.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::entry::QueueEntry;
use super::gaps;
use super::queue::ConsumeQueue;
use super::table::QueueTable;
use super::{ENTRIES_PER_FILE, ENTRY_LEN, file_end, file_of, position_of};
use crate::error::{Result, StoreError};
use crate::io_error::is_damage;

/// Slots read at once.
const CHUNK: i64 = 4096;
/// Entries whose disk space is freed at once. A slow queue would take weeks to leave a whole file behind.
const FREED_AT_ONCE: i64 = 10_000;
const _: () = assert!(ENTRIES_PER_FILE.is_multiple_of(FREED_AT_ONCE as u64));

impl QueueTable {
    /// Raises the first offset of every queue to its first message at or after `log_start`, or to the end when there is
    /// none. Frees the disk space before it. For any thread, beside readers and apply. A queue with an
    /// unreadable slot does not change and counts as damaged.
    ///
    /// # Errors
    /// I/O. The other queues are trimmed all the same.
    pub fn trim(&self, log_start: u64) -> Result<()> {
        let mut shortened: Vec<Arc<ConsumeQueue>> = Vec::new();
        let mut outcome = Ok(());
        for (_, _, queue) in self.queues() {
            match queue.trim(log_start) {
                Ok(true) => shortened.push(queue),
                Ok(false) => {}
                Err(error) if is_damage(&error) => queue.note_damaged(),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        if outcome.is_ok() {
            self.log_start.fetch_max(log_start, Ordering::AcqRel);
        }
        if !shortened.is_empty() {
            self.save_mins(&shortened)?;
            for queue in shortened {
                queue.delete_trimmed()?;
                if let Err(error) = queue.free_front() {
                    tracing::debug!(%error, "expired entries keep their disk space for now");
                }
            }
        }
        outcome
    }

    /// Marks a queue as repaired: [`ConsumeQueue::repair`] got every entry that the log has for it, from `log_start`
    /// on. Earlier entries belong to purged messages. `min` moves past them, because a power cut can keep some of those
    /// slots and lose others.
    pub fn mark_repaired(&self, topic: &str, queue_id: i32, log_start: u64) {
        // If a crash undoes the purge, the next start has to notice that this queue begins too late.
        self.log_start.fetch_max(log_start, Ordering::AcqRel);
        let mut moved = Ok(());
        if let Some(queue) = self.get(topic, queue_id) {
            moved = queue.skip_lost_front(log_start);
        }
        match moved {
            Ok(()) => self.unmark(topic, queue_id),
            Err(error) => {
                tracing::warn!(%error, "a consume queue could not be repaired completely: it stays marked as damaged")
            }
        }
    }
}

impl ConsumeQueue {
    /// Returns the first offset whose message is not before `log_start`. `min` is before it.
    fn first_kept(&self, (min, max): (i64, i64), log_start: u64) -> Result<i64> {
        let (mut low, mut high) = (min + 1, max);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.position(middle)?.is_some_and(|at| at < log_start) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    fn position(&self, offset: i64) -> Result<Option<u64>> {
        let read = self.read_behind_gaps(self.uid(), offset, 1)?;
        Ok(read.first().map(|e| e.physical_offset as u64))
    }

    /// Raises `min`. Returns true when there may be disk space to free.
    fn trim(&self, log_start: u64) -> Result<bool> {
        let untrimmed = || {
            let (min, max) = (self.min(), self.max());
            (min < max && log_start > self.first_position.load(Ordering::Acquire))
                .then_some((min, max))
        };
        // Apply needs the lock. So a first search without it brings the pages into memory, and meets a read that hangs.
        let Some(bounds) = untrimmed() else {
            return Ok(false);
        };
        if self
            .position(bounds.0)
            .is_ok_and(|first| first < Some(log_start))
        {
            let _ = self.first_kept(bounds, log_start);
        }
        let (Some(_files), Some((min, max))) = (self.own_files(), untrimmed()) else {
            return Ok(false);
        };
        let first = self.position(min)?.unwrap_or(log_start);
        if first >= log_start {
            self.first_position.store(first, Ordering::Release);
            return Ok(false);
        }
        // With the same bounds, the search reads the same pages.
        let max = if min == bounds.0 && self.position(bounds.1)? >= Some(log_start) {
            max.min(bounds.1)
        } else {
            max
        };
        let mut low = self.first_kept((min, max), log_start)?;
        let gaps = &self.shared.gaps;
        low = gaps::behind(&gaps.of(&self.topic, self.id), low);
        self.raise_min(low);
        gaps.keep(&self.topic, self.id, low..i64::MAX);
        self.keep_places(low..self.written());
        // The directory may also be left from an interrupted trim.
        let dir = self.shared.queue_dir(&self.topic, self.id);
        Ok(low / FREED_AT_ONCE > min / FREED_AT_ONCE
            || (self.needs_no_files() && self.shared.fs.exists(&dir)))
    }

    fn needs_no_files(&self) -> bool {
        self.shared.packing().is_some() && self.placement.lock().in_files().is_empty()
    }

    /// Deletes the files before the one that contains `min`, also those of an interrupted trim.
    pub(super) fn delete_trimmed(&self) -> Result<()> {
        let Some(_files) = self.own_files() else {
            return Ok(());
        };
        self.keep_places(self.min()..self.written());
        if self.needs_no_files() {
            return self.delete_files();
        }
        let dir = self.shared.queue_dir(&self.topic, self.id);
        let failed = |e| StoreError::io(format!("trim {}", dir.display()), e);
        let kept = self.min();
        let first_byte = (kept * ENTRY_LEN as i64) as u64 - position_of(kept);
        let names = match self.shared.fs.list(&dir) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            names => names.map_err(failed)?,
        };
        for name in names {
            if name.parse::<u64>().is_ok_and(|base| base < first_byte) {
                let removed = self.shared.fs.remove_file(&dir.join(&name));
                removed.map_err(failed)?;
            }
        }
        self.shared.dirty.lock().dir(dir);
        let own = self.uid();
        let doomed = |(uid, number)| uid == own && number < file_of(kept);
        let closed = self.shared.descriptors.lock().remove(doomed);
        drop(closed);
        Ok(())
    }

    /// Punches a hole before `min` into the file that contains it. It always begins at 0, which makes up for an earlier failure.
    fn free_front(&self) -> Result<()> {
        let Some(_files) = self.own_files() else {
            return Ok(());
        };
        let end = self.min() / FREED_AT_ONCE * FREED_AT_ONCE;
        let len = position_of(end);
        if len > 0
            && let Some(file) = self.shared.existing(self.place(self.uid(), file_of(end)))?
        {
            let failed = |e| StoreError::io(format!("punch a hole into {}", self.name()), e);
            file.punch_hole(0, len).map_err(failed)?;
        }
        Ok(())
    }

    /// Raises `min` to the first slot with a valid entry, or to the first entry in memory.
    fn skip_lost_front(&self, log_start: u64) -> Result<()> {
        let Some(_files) = self.own_files() else {
            return Ok(());
        };
        let (min, max) = (self.min(), self.written());
        let failed = |e| StoreError::io(format!("read {}", self.name()), e);
        let (mut at, gaps) = (min, self.gaps());
        while at < max {
            let (block, place_end) = self.placement.lock().find(at);
            let stop = max.min(file_end(at)).min(place_end);
            if let Some(block) = block {
                let mut entries = self.read_block(block, at..stop)?.into_iter();
                if let Some(kept) = entries.find(|e| e.physical_offset as u64 >= log_start) {
                    at = kept.queue_offset;
                    break;
                }
                at = gaps::behind(&gaps, stop).min(max);
                continue;
            }
            let place = self.place(self.uid(), file_of(at));
            let file = self.shared.existing(place)?;
            let len = match &file {
                Some(file) => file.len().map_err(failed)?,
                None => 0,
            };
            let slots = len.saturating_sub(position_of(at)) / ENTRY_LEN as u64;
            let count = (slots as i64).min(CHUNK).min(stop - at);
            let (Some(file), true) = (file, count > 0) else {
                at = gaps::behind(&gaps, stop).min(max);
                continue;
            };
            let mut bytes = vec![0; count as usize * ENTRY_LEN];
            let read = file.read_exact_at(&mut bytes, position_of(at));
            read.map_err(failed)?;
            let mut offsets = (at..).zip(bytes.as_chunks::<ENTRY_LEN>().0);
            let kept = offsets.find(|(offset, slot)| {
                let entry = QueueEntry::decode(*offset, *slot);
                entry.is_some_and(|e| e.physical_offset as u64 >= log_start)
            });
            if let Some((offset, _)) = kept {
                at = offset;
                break;
            }
            at += count;
        }
        if at > min {
            tracing::warn!(queue = %self.name(), min, first = at, "the first entries of a consume queue are lost, and the log no longer has their messages");
            self.raise_min(at);
            self.shared.gaps.keep(&self.topic, self.id, at..i64::MAX);
            self.keep_places(at..max);
        }
        Ok(())
    }
}
