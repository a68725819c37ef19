//! The unused slots of the packed file. The list is not stored: a start derives it from the blocks in the table.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Unused ranges of slots. No two are adjacent.
#[derive(Default)]
pub(super) struct FreeSpace {
    /// Start → length.
    by_start: BTreeMap<u64, u64>,
    /// Length and start.
    by_len: BTreeSet<(u64, u64)>,
    /// All slots from here on are unused.
    end: u64,
}

impl FreeSpace {
    /// Everything except these ranges. `None` when two of them overlap.
    pub fn around(mut used: Vec<Range<u64>>) -> Option<Self> {
        used.sort_unstable_by_key(|range| range.start);
        let mut free = Self::default();
        for range in used {
            free.insert(free.end, range.start.checked_sub(free.end)?);
            free.end = range.end;
        }
        Some(free)
    }

    /// The slot after the last used one.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Takes `len` slots from the shortest range that has them, and returns the first one.
    pub fn allocate(&mut self, len: u64) -> u64 {
        let Some(&(found, start)) = self.by_len.range((len, 0)..).next() else {
            self.end += len;
            return self.end - len;
        };
        self.remove(start);
        self.insert(start + len, found - len);
        start
    }

    /// Gives allocated slots back.
    pub fn free(&mut self, mut range: Range<u64>) {
        range.end += self.remove(range.end);
        if let Some((&start, &len)) = self.by_start.range(..range.start).next_back()
            && start + len == range.start
        {
            range.start -= self.remove(start);
        }
        match range.end == self.end {
            true => self.end = range.start,
            false => self.insert(range.start, range.end - range.start),
        }
    }

    fn insert(&mut self, start: u64, len: u64) {
        if len > 0 {
            self.by_start.insert(start, len);
            self.by_len.insert((len, start));
        }
    }

    /// Returns the length of the range that began there, or 0.
    fn remove(&mut self, start: u64) -> u64 {
        let len = self.by_start.remove(&start).unwrap_or(0);
        self.by_len.remove(&(len, start));
        len
    }
}
