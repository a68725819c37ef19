//! Write-behind. Apply only publishes entries in memory, which touches no file. A queue's newest entries are written
//! when it has many (`MAX_TAIL`), when all queues together have too many (`MAX_IN_MEMORY`), and before every
//! checkpoint.
//!
//! Architecture invariant: an entry below `max` is always in memory or in its file. It leaves memory after the write,
//! and readers look into memory first. Only one thread at a time writes a queue's files: it holds the queue's `files`
//! lock, and never the lock of the tail meanwhile.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::entry::QueueEntry;
use super::queue::ConsumeQueue;
use super::table::QueueTable;
use crate::error::Result;
use crate::io_error::is_no_space;
use crate::stored::MAX_QUEUE_OFFSET;

/// Entries copied and written at once.
const CHUNK: usize = 4096;

impl QueueTable {
    /// Makes the staged entries of these queues visible. Removes a queue from `staged` when that is done. For the apply
    /// thread.
    ///
    /// # Errors
    /// I/O. A full disk is an error only for entries that leave a gap. Nothing is lost: the caller can repeat the call.
    pub fn publish(&self, staged: &mut Vec<Arc<ConsumeQueue>>) -> Result<()> {
        let limits = *self.limits.lock();
        while let Some(queue) = staged.last() {
            let added = queue.publish()?;
            let (len, list) = {
                let mut tail = queue.tail.lock();
                let len = tail.published().len();
                (len, len > 0 && !std::mem::replace(&mut tail.listed, true))
            };
            if list {
                self.waiting.lock().push_back(queue.clone());
            }
            // Only once for every `limits.tail` entries. On a full disk every batch would try in vain.
            if len / limits.tail > len.saturating_sub(added) / limits.tail {
                match queue.write_out() {
                    Err(error) if is_no_space(&error) => {
                        tracing::warn!(%error, "the disk is full: the newest entries of consume queues stay in memory");
                    }
                    written => written?,
                }
            }
            staged.pop();
        }
        Ok(())
    }

    /// Writes the oldest entries while twice the allowed number is in memory. It writes at most as many times as
    /// entries were published since the last call. For the apply thread.
    ///
    /// # Errors
    /// I/O, also a full disk. The caller can repeat the call.
    pub fn keep_bound(&self) -> Result<()> {
        let bound = 2 * self.limits.lock().in_memory;
        while self.in_memory() > bound && self.write_oldest()? {}
        Ok(())
    }

    /// Writes the oldest entries when too many are in memory. For any thread.
    ///
    /// # Errors
    /// I/O. Unwritten entries stay in memory.
    pub fn relieve(&self) -> Result<()> {
        let limit = self.limits.lock().in_memory;
        if self.in_memory() <= limit {
            return Ok(());
        }
        // Each queue once: apply may add entries as fast as this writes them.
        let waiting = self.waiting.lock().len();
        for _ in 0..waiting {
            if self.in_memory() <= limit / 2 {
                break;
            }
            self.write_oldest()?;
        }
        Ok(())
    }

    /// Writes the entries of all queues in the list. Deleted queues leave the list here at the latest.
    pub(super) fn write_all(&self) -> Result<()> {
        let waiting = self.waiting.lock().len();
        for _ in 0..waiting {
            self.write_oldest()?;
        }
        Ok(())
    }

    /// Returns false when no queue waits.
    fn write_oldest(&self) -> Result<bool> {
        let Some(queue) = self.waiting.lock().pop_front() else {
            return Ok(false);
        };
        queue.tail.lock().listed = false;
        let written = queue.write_out();
        queue.tail.lock().trim_room();
        if written.is_err() && !std::mem::replace(&mut queue.tail.lock().listed, true) {
            self.waiting.lock().push_front(queue);
        }
        written.map(|()| true)
    }

    /// Number of entries that are in no file yet.
    pub fn in_memory(&self) -> usize {
        self.shared.in_memory.load(Ordering::Acquire)
    }

    /// Sets lower limits, so that short tests reach them.
    #[cfg(test)]
    pub(crate) fn set_limits(&self, tail: usize, in_memory: usize) {
        *self.limits.lock() = super::memory_limits::MemoryLimits { tail, in_memory };
    }
}

impl ConsumeQueue {
    /// Makes the staged entries visible and returns how many are in no file yet. Entries that leave a gap are written
    /// at once.
    fn publish(&self) -> Result<usize> {
        let mut tail = self.tail.lock();
        if self.is_gone() {
            tail.drop_staged();
            return Ok(0);
        }
        let staged = tail.staged();
        let (max, added) = (self.max(), staged.len());
        let expected = staged.iter().zip(max..=MAX_QUEUE_OFFSET);
        let follows = |(e, o): &(&QueueEntry, i64)| e.queue_offset == *o && !e.is_move();
        if expected.filter(follows).count() == added {
            tail.publish();
            self.shared.in_memory.fetch_add(added, Ordering::AcqRel);
            self.max.store(max + added as i64, Ordering::Release);
            drop(tail);
            self.note_changed();
            return Ok(added);
        }
        let staged = staged.to_vec();
        drop(tail);
        self.write_moving(&staged)?;
        self.tail.lock().drop_staged();
        Ok(0)
    }

    /// Writes the entries that are in no file yet. Leaves out those that were trimmed meanwhile.
    ///
    /// # Errors
    /// I/O. Unwritten entries stay in memory.
    pub(super) fn write_out(&self) -> Result<()> {
        let Some(_files) = self.own_files() else {
            return Ok(());
        };
        loop {
            let chunk = {
                let tail = self.tail.lock();
                let published = tail.published();
                published[..published.len().min(CHUNK)].to_vec()
            };
            if chunk.is_empty() {
                return Ok(());
            }
            let trimmed = chunk.partition_point(|e| e.queue_offset < self.min());
            self.write_runs(&chunk[trimmed..])?;
            self.tail.lock().forget(chunk.len());
            self.shared
                .in_memory
                .fetch_sub(chunk.len(), Ordering::AcqRel);
        }
    }

    /// Drops the entries that are in no file: the queue ends or restarts.
    pub(super) fn drop_tail(&self) {
        let mut tail = self.tail.lock();
        let count = tail.published().len();
        tail.forget(count);
        tail.drop_staged();
        self.shared.in_memory.fetch_sub(count, Ordering::AcqRel);
    }

    /// First offset that is in no file. It does not change while the caller holds `files`.
    pub(super) fn written(&self) -> i64 {
        let tail = self.tail.lock();
        let first = tail.published().first().map(|e| e.queue_offset);
        first.unwrap_or_else(|| self.max())
    }
}
