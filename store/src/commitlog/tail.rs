//! The end of the log in memory: all entries that are not yet in their file, and recent ones up to a limit. Replication
//! and apply read here, without copies.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::format::EntryHeader;

/// An entry with its decoded header.
#[derive(Debug, Clone)]
pub struct RawEntry {
    /// Decoded header.
    pub header: EntryHeader,
    /// The whole entry, header included.
    pub bytes: Bytes,
}

impl RawEntry {
    /// Position after its last byte.
    pub fn end(&self) -> u64 {
        self.header.position + u64::from(self.header.size)
    }
}

/// Memory for the tails of all logs of a process. Each has an equal share.
#[derive(Debug)]
pub struct TailBudget {
    bytes: AtomicUsize,
    tails: AtomicUsize,
}

impl Default for TailBudget {
    /// Without a limit.
    fn default() -> Self {
        Self {
            bytes: AtomicUsize::new(usize::MAX),
            tails: AtomicUsize::new(0),
        }
    }
}

impl TailBudget {
    /// Limits all tails together. A tail shrinks with its next entry.
    pub fn limit_to(&self, bytes: usize) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    fn share(&self) -> usize {
        self.bytes.load(Ordering::Relaxed) / self.tails.load(Ordering::Relaxed).max(1)
    }
}

/// Consecutive entries up to the last one.
#[derive(Debug)]
pub struct LogTail {
    entries: VecDeque<RawEntry>,
    bytes: usize,
    limit: usize,
    budget: Arc<TailBudget>,
}

impl Drop for LogTail {
    fn drop(&mut self) {
        self.budget.tails.fetch_sub(1, Ordering::Relaxed);
    }
}

impl LogTail {
    /// Keeps about `limit` bytes, or its share of the budget if that is less.
    pub fn new(limit: usize, budget: Arc<TailBudget>) -> Self {
        budget.tails.fetch_add(1, Ordering::Relaxed);
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            limit,
            budget,
        }
    }

    /// Adds the new last entry. Drops old entries that lie below `written`.
    pub fn push(&mut self, entry: RawEntry, written: u64) {
        self.bytes += entry.bytes.len();
        self.entries.push_back(entry);
        let limit = self.limit.min(self.budget.share());
        while self.bytes > limit && self.entries.len() > 1 {
            match self.entries.front() {
                Some(front) if front.end() <= written => {
                    self.bytes -= front.bytes.len();
                    self.entries.pop_front();
                }
                _ => break,
            }
        }
    }

    /// Index of its first entry.
    pub fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|e| e.header.index)
    }

    /// Position of its first entry.
    pub fn first_position(&self) -> Option<u64> {
        self.entries.front().map(|e| e.header.position)
    }

    /// The entry at `index`.
    pub fn get(&self, index: u64) -> Option<&RawEntry> {
        let first = self.first_index()?;
        self.entries
            .get(usize::try_from(index.checked_sub(first)?).ok()?)
    }

    /// The entry whose bytes contain `position`.
    pub fn containing(&self, position: u64) -> Option<&RawEntry> {
        let after = self
            .entries
            .partition_point(|e| e.header.position <= position);
        let entry = self.entries.get(after.checked_sub(1)?)?;
        (position < entry.end()).then_some(entry)
    }

    /// Removes and returns the last entry when its index is greater than `last`.
    pub fn pop_after(&mut self, last: Option<u64>) -> Option<RawEntry> {
        let back = self.entries.back()?;
        if last.is_some_and(|last| back.header.index <= last) {
            return None;
        }
        self.bytes -= back.bytes.len();
        self.entries.pop_back()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }
}
