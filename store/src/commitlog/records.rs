//! Reading stored messages for consumers. Any thread may read.
//!
//! A message in the tail is a slice of memory. An older one is a slice of the mapped segment. Before a reader gets it,
//! the checksums around it are verified, once for each range and process, and its pages are read into memory. So
//! sending it neither waits for the disk nor meets an unreadable page. Damage is noted and not served. The scrubber
//! finds bytes that rot after the check, and makes the checks start again.
//!
//! A reader whose messages lie close together reads ahead. Its next pulls, and those of other queues and groups, find
//! their messages in that stretch ([`super::recent_reads`]) and need no thread that may wait for the disk.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;

use super::entry_index::POINT_EVERY;
use super::format::{PAD_HEADER_LEN, read_u32};
use super::reader::{EntryReader, Found};
use super::segments::Segment;
use super::{CommitLog, LogShared};
use crate::error::{Result, StoreError};
use crate::io_error::is_damage;
use crate::vfs::page_cache;

/// Largest stored message, bytes: a record with a body of 4 MiB and full properties is far below.
const MAX_RECORD_LEN: u32 = 24 * 1024 * 1024;

/// Largest gap between two records that are read together, bytes. A second system call costs as much as reading the
/// gap.
const MAX_GAP: u64 = 32 * 1024;
/// Largest stretch of wanted records that are read together, bytes.
const MAX_STRETCH: u64 = 256 * 1024;
/// A reader that reads ahead reads so many times the stretch that it wants.
const READ_AHEAD: u64 = 8;

/// Bytes of the log that are in memory: an entry of the tail, or a verified part of a mapped segment. A reader of
/// several records keeps it from one record to the next. Most records then need no lock and no search.
#[derive(Default)]
pub struct LogWindow {
    position: u64,
    bytes: Bytes,
    is_mapped: bool,
}

impl LogWindow {
    /// Whether the last record that was read lies in a mapped file.
    pub fn is_mapped(&self) -> bool {
        self.is_mapped
    }

    fn has(&self, record: &Range<u64>) -> bool {
        self.position <= record.start && record.end <= self.position + self.bytes.len() as u64
    }

    /// Reads a part of a segment into memory, unless it is `resident`.
    fn of_file(segment: &Segment, part: Range<u64>, resident: bool) -> Result<Self> {
        Ok(Self {
            position: part.start,
            bytes: segment.view(part.start, (part.end - part.start) as usize, resident)?,
            is_mapped: true,
        })
    }
}

impl CommitLog {
    /// Whether the tail certainly has the record at this position.
    pub fn is_hot(&self, position: u64) -> bool {
        self.shared
            .state
            .lock()
            .tail
            .first_position()
            .is_some_and(|first| position >= first)
    }

    /// Whether a committed record can be read without the disk. Then `window` has it.
    pub fn is_in_memory(&self, position: u64, size: u32, window: &mut LogWindow) -> bool {
        let Some(record) = self.committed_range(position, size) else {
            return false;
        };
        if window.has(&record) {
            return true;
        }
        let found = self.shared.tail_window(position);
        match found.or_else(|| self.recent_window(&record)) {
            Some(found) if found.has(&record) => {
                *window = found;
                true
            }
            _ => false,
        }
    }

    /// The stored message of `size` bytes at `position`, without a copy. A message that is no longer in the tail is
    /// verified and read into memory first: not for async threads unless [`CommitLog::is_hot`].
    ///
    /// # Errors
    /// [`StoreError::NotCommitted`]. [`StoreError::NotLocal`] when the range is purged. [`StoreError::Corrupt`] when it
    /// is damaged.
    pub fn read_record(&self, position: u64, size: u32) -> Result<Bytes> {
        self.read_first(std::iter::once((position, size)), &mut LogWindow::default())
    }

    /// As [`CommitLog::read_record`], for the first of these records (position and size). The caller wants the others
    /// next, so those close behind the first are read into `window` with it. Async threads may call it after
    /// [`CommitLog::is_in_memory`].
    ///
    /// # Errors
    /// As [`CommitLog::read_record`]; [`StoreError::Corrupt`] when there is no record.
    pub fn read_first(
        &self,
        mut records: impl Iterator<Item = (u64, u32)>,
        window: &mut LogWindow,
    ) -> Result<Bytes> {
        let Some((position, size)) = records.next() else {
            return Err(StoreError::corrupt("log", "no record is asked for"));
        };
        if !self.is_in_memory(position, size, window) {
            let Some(record) = self.committed_range(position, size) else {
                return Err(self.out_of_range(position));
            };
            let wanted_until = end_of_stretch(position, record.end, records);
            *window = self.read_window(record, wanted_until)?;
        }
        let at = (position - window.position) as usize;
        Ok(window.bytes.slice(at..at + size as usize))
    }

    /// Fills `window` as [`CommitLog::read_first`] does. It returns false instead of waiting for the disk, and for any error.
    pub fn fill_window_from_cache(
        &self,
        records: impl Iterator<Item = (u64, u32)>,
        window: &mut LogWindow,
    ) -> bool {
        page_cache::only(|| self.read_first(records, window)).is_ok()
    }

    fn committed_range(&self, position: u64, size: u32) -> Option<Range<u64>> {
        let end = position.saturating_add(u64::from(size));
        let committed = self.shared.committed.load(Ordering::Acquire);
        (end <= committed && size <= MAX_RECORD_LEN).then_some(position..end)
    }

    /// The stretch with this record, if a reader has just read it into memory.
    fn recent_window(&self, record: &Range<u64>) -> Option<LogWindow> {
        let segment = self.shared.segments.containing(record.start)?;
        let stretch = segment.recent.containing(record, Instant::now())?;
        let stretch = stretch.start.max(self.start())..stretch.end;
        (stretch.start <= record.start)
            .then(|| LogWindow::of_file(&segment, stretch, true).ok())
            .flatten()
    }

    /// Reads a record that was not found in memory. The caller wants further records up to `wanted_until`.
    fn read_window(&self, record: Range<u64>, wanted_until: u64) -> Result<LogWindow> {
        let position = record.start;
        let beyond = |what| Err(StoreError::corrupt(format!("position {position}"), what));
        if let Some(entry) = self.shared.tail_window(position) {
            return match entry.has(&record) {
                // It was committed a moment ago.
                true => Ok(entry),
                false => beyond("a record beyond its entry"),
            };
        }
        let segment = self.shared.segments.containing(position);
        let Some(segment) = segment.filter(|_| position >= self.start()) else {
            return Err(self.out_of_range(position));
        };
        if record.end > segment.base + segment.size {
            return beyond("a record beyond its segment");
        }
        let good = self.shared.verify(&segment, position)?;
        // If this fails, a later record or a gap may be damaged: this record is then read alone.
        if wanted_until > record.end
            && record.end <= good.end
            && let Ok(stretch) = self
                .shared
                .read_stretch(&segment, good, position..wanted_until)
        {
            return Ok(stretch);
        }
        LogWindow::of_file(&segment, record, false)
            .map_err(|error| self.shared.unreadable(position, error))
    }

    /// The stored message that begins at `position`. Its own first bytes tell its size.
    ///
    /// # Errors
    /// As [`CommitLog::read_record`]; [`StoreError::Corrupt`] when no message begins there.
    pub fn read_record_at(&self, position: u64) -> Result<Bytes> {
        let head = self.read_record(position, PAD_HEADER_LEN as u32)?;
        let size = read_u32(&head, 0).unwrap_or(0);
        let bytes = self.read_record(position, size)?;
        let view = raftmq_remoting::message::StoredRecord::parse(&bytes)
            .map_err(|e| StoreError::corrupt(format!("position {position}"), e.to_string()))?;
        if view.physical_offset() as u64 != position {
            return Err(StoreError::corrupt(
                format!("position {position}"),
                "no message starts here",
            ));
        }
        Ok(bytes)
    }

    /// As [`CommitLog::read_record_at`], but it never waits for the disk. It returns `None` instead, and for any error.
    pub fn read_cached_record_at(&self, position: u64) -> Option<Bytes> {
        page_cache::only(|| self.read_record_at(position)).ok()
    }

    pub(super) fn out_of_range(&self, position: u64) -> StoreError {
        let start = self.start();
        let is_purged = position < start;
        let (position, min) = (position as i64, start as i64);
        let max = self.shared.committed.load(Ordering::Acquire) as i64;
        match is_purged {
            true => StoreError::NotLocal { position, min, max },
            false => StoreError::NotCommitted { position, min, max },
        }
    }
}

/// The end of a range that begins with the record `[position, end)` and has these records without wide gaps.
fn end_of_stretch(position: u64, end: u64, records: impl Iterator<Item = (u64, u32)>) -> u64 {
    let most = position.saturating_add(MAX_STRETCH).max(end);
    let mut until = end;
    for (next, size) in records {
        let next_end = next.saturating_add(u64::from(size));
        if next_end == until {
            // Another queue offset of the same batch.
            continue;
        }
        if next < until || next - until > MAX_GAP || next_end > most {
            break;
        }
        until = next_end;
    }
    until
}

impl LogShared {
    /// Turns a failed read of committed bytes into damage, and notes it.
    fn unreadable(&self, position: u64, error: StoreError) -> StoreError {
        if !is_damage(&error) {
            return error;
        }
        self.note_damage(position);
        StoreError::corrupt(format!("log at {position}"), error.to_string())
    }

    /// The entry of the tail that has this position.
    fn tail_window(&self, position: u64) -> Option<LogWindow> {
        let state = self.state.lock();
        state.tail.containing(position).map(|entry| LogWindow {
            position: entry.header.position,
            bytes: entry.bytes.clone(),
            is_mapped: false,
        })
    }

    /// Verifies the `wanted` bytes and some behind them, as far as they are good, and reads them into memory. `good` are
    /// the verified bytes around the first record.
    fn read_stretch(
        &self,
        segment: &Segment,
        mut good: Range<u64>,
        wanted: Range<u64>,
    ) -> Result<LogWindow> {
        // The queues of a topic reach the end of a stretch together. One reader reads ahead for all.
        let ahead = segment.reading_ahead.try_lock();
        let length = (wanted.end - wanted.start) * ahead.as_ref().map_or(1, |_| READ_AHEAD);
        let until = (wanted.start + length).min(segment.base + segment.size);
        // The last range of the index still grows: it would be verified from its start for each entry.
        let readable = self.readable();
        let last = self.state.lock().index.at_or_before_position(readable);
        while good.end < until.min(last.map_or(0, |point| point.position)) {
            match self.verify(segment, good.end) {
                Ok(more) if more.end > good.end => good.end = more.end,
                _ => break,
            }
        }
        // Records of other queues may begin a little earlier.
        let stretch = good.start.max(wanted.start.saturating_sub(MAX_GAP))..good.end.min(until);
        let window = LogWindow::of_file(segment, stretch.clone(), false)?;
        segment.recent.note(stretch, Instant::now());
        Ok(window)
    }

    /// Verifies the checksums of the entries around a position, once for each range of the sparse index. Returns the
    /// bytes that are known to be good.
    fn verify(&self, segment: &Segment, position: u64) -> Result<Range<u64>> {
        let size = self.segments.size();
        let committed = self.readable();
        let (first, next) = {
            let state = self.state.lock();
            let first = state.index.at_or_before_position(position);
            (first, state.index.after_position(position))
        };
        let Some(first) = first.filter(|p| p.position >= segment.base) else {
            return Err(StoreError::corrupt(
                format!("position {position}"),
                "no entry is known to begin before it in its segment",
            ));
        };
        // Uncommitted entries may not be written yet, or may be truncated at this moment.
        let next = next.filter(|p| p.position <= committed);
        let last_of_segment = next.is_some_and(|p| p.position / size != first.position / size);
        let end = match next {
            Some(next) if !last_of_segment => next.position,
            _ => (segment.base + size).min(committed),
        };
        let nth = (first.position - segment.base) / POINT_EVERY;
        if segment.is_verified(nth) {
            return Ok(first.position..end);
        }
        let mut reader = EntryReader::new(&self.segments, first.position).until(end);
        while reader.position() < end {
            match reader.next()? {
                Found::Entry(entry) if entry.header.position >= end => break,
                Found::Entry(entry) => {
                    // Damage behind a valid entry does not affect it.
                    if entry.header.position <= position && position < entry.end() && next.is_none()
                    {
                        return Ok(first.position..entry.end());
                    }
                }
                // Only a pad is left of this segment. The next segment is not part of the question.
                Found::Nothing if reader.position() >= end => break,
                Found::Nothing => {
                    let at = reader.position();
                    self.note_damage(at);
                    if at > position {
                        return Ok(first.position..at);
                    }
                    return Err(StoreError::corrupt(
                        format!("log at {at}"),
                        "damaged; it is repaired from the other replicas of the set",
                    ));
                }
            }
        }
        if next.is_some() {
            segment.set_verified(nth);
        }
        Ok(first.position..end)
    }
}
