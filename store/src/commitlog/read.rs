//! Reading entries of the log, for replication and apply. Any thread may read.

use std::sync::atomic::Ordering;

use super::reader::{EntryReader, Found};
use super::tail::RawEntry;
use super::{CommitLog, LogShared, LogState};
use crate::error::{Result, StoreError};

impl CommitLog {
    /// Entries `[from, to)` that are in memory, up to `max_bytes` but at least one; `None` when the first one is not in
    /// memory.
    pub fn read_tail(&self, from: u64, to: u64, max_bytes: usize) -> Option<Vec<RawEntry>> {
        let state = self.shared.state.lock();
        if state.purged.is_some_and(|p| from <= p.index) {
            return None;
        }
        state.tail.get(from)?;
        let mut bytes = 0;
        let mut out = Vec::new();
        for index in from..to {
            let Some(entry) = state.tail.get(index) else {
                break;
            };
            bytes += entry.bytes.len();
            if bytes > max_bytes && !out.is_empty() {
                break;
            }
            out.push(entry.clone());
        }
        Some(out)
    }

    /// Entries `[from, to)` that the log has, up to `max_bytes` but at least one. Reads files: not for async threads.
    ///
    /// # Errors
    /// I/O. [`StoreError::Corrupt`] for an entry that the log has and the file does not.
    pub fn read_entries(&self, from: u64, to: u64, max_bytes: usize) -> Result<Vec<RawEntry>> {
        let (first, last, tail_first, start) = {
            let state = self.shared.state.lock();
            let Some(last) = state.last else {
                return Ok(Vec::new());
            };
            let first = state.purged.map_or(0, |p| p.index + 1);
            let start = state.index.at_or_before(from.max(first));
            (first, last.index, state.tail.first_index(), start)
        };
        let from = from.max(first);
        let to = to.min(last + 1);
        if from >= to {
            return Ok(Vec::new());
        }
        if tail_first.is_some_and(|t| t <= from)
            && let Some(entries) = self.read_tail(from, to, max_bytes)
        {
            return Ok(entries);
        }
        let Some(point) = start else {
            // The log does not begin at 0: this replica never had its first entries.
            return self.read_entries_after_gap(from, to, max_bytes);
        };
        let file_to = tail_first.map_or(to, |t| to.min(t));
        let mut out = self
            .shared
            .read_files(point.position, from, file_to, max_bytes)?;
        let bytes: usize = out.iter().map(|e| e.bytes.len()).sum();
        if out.last().is_some_and(|e| e.header.index + 1 == file_to)
            && file_to < to
            && bytes < max_bytes
            && let Some(more) = self.read_tail(file_to, to, max_bytes - bytes)
        {
            out.extend(more);
        }
        Ok(out)
    }

    fn read_entries_after_gap(
        &self,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> Result<Vec<RawEntry>> {
        let first = self.shared.state.lock().tail.first_index();
        match first {
            Some(first) if first < to => Ok(self
                .read_tail(first.max(from), to, max_bytes)
                .unwrap_or_default()),
            _ => Ok(Vec::new()),
        }
    }

    /// Position after the entry `index`; the end of the log when it has no such entry.
    ///
    /// # Errors
    /// I/O or damage.
    pub fn position_after(&self, index: u64) -> Result<u64> {
        let (purged, last) = self.bounds();
        if purged.is_some_and(|p| index <= p.index) {
            return Ok(self.start());
        }
        if last.is_none_or(|last| last.index <= index) {
            return Ok(self.end());
        }
        let entries = self.read_entries(index, index + 1, 1)?;
        Ok(entries.first().map_or(self.end(), |e| e.end()))
    }
}

impl LogShared {
    /// The files hold final bytes up to here. Committed entries may not be written on this replica yet.
    pub(super) fn readable(&self) -> u64 {
        let committed = self.committed.load(Ordering::Acquire);
        committed.min(self.progress.written.load(Ordering::Acquire))
    }

    /// The files do not change any more up to here. Uncommitted entries may be truncated at any time, but not during a
    /// start, when no entry is known to be committed.
    pub(super) fn settled(&self) -> u64 {
        match self.readable() {
            0 => self.progress.durable.load(Ordering::Acquire),
            committed => committed,
        }
    }

    /// Entries `[from, to)` from memory and files, with the state locked: for truncations only.
    pub(super) fn collect_entries(
        &self,
        state: &LogState,
        from: u64,
        to: u64,
    ) -> Result<Vec<RawEntry>> {
        let mut out = Vec::new();
        let tail_first = state.tail.first_index().unwrap_or(to).min(to);
        let first = state.purged.map_or(0, |p| p.index + 1);
        if from < tail_first
            && let Some(point) = state.index.at_or_before(from.max(first))
        {
            out = self.read_files(point.position, from, tail_first, usize::MAX)?;
        }
        out.extend((tail_first.max(from)..to).filter_map(|i| state.tail.get(i).cloned()));
        Ok(out)
    }

    /// Entries `[from, to)` from the files. Begins to read at `position`.
    fn read_files(
        &self,
        position: u64,
        from: u64,
        to: u64,
        max_bytes: usize,
    ) -> Result<Vec<RawEntry>> {
        let mut reader = EntryReader::new(&self.segments, position);
        let mut out: Vec<RawEntry> = Vec::new();
        let mut bytes = 0;
        while out.last().map_or(from, |e| e.header.index + 1) < to {
            match reader.next()? {
                Found::Entry(entry) if entry.header.index < from => {}
                Found::Entry(entry) => {
                    bytes += entry.bytes.len();
                    if bytes > max_bytes && !out.is_empty() {
                        break;
                    }
                    out.push(entry);
                }
                Found::Nothing => {
                    let at = reader.position();
                    if at < self.settled() {
                        self.note_damage(at);
                    }
                    return Err(StoreError::corrupt(
                        format!("log at {at}"),
                        format!("entries {from}..{to} are missing or damaged"),
                    ));
                }
            }
        }
        Ok(out)
    }
}
