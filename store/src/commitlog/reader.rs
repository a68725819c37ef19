//! Sequential reading of entries from segment files with `pread`, for recovery and for followers that are far behind.

use std::sync::Arc;

use bytes::Bytes;

use super::format::{EntryHeader, HEADER_LEN, PAD_HEADER_LEN, PAD_MAGIC, check_entry, read_u32};
use super::segments::{Segment, Segments};
use super::tail::RawEntry;
use crate::error::Result;
use crate::io_error::is_damage;

/// Bytes read at once.
const CHUNK: usize = 256 * 1024;
/// Bytes read at once when the caller needs them all.
const MAX_CHUNK: u64 = 1024 * 1024;

/// The bytes at a position.
#[derive(Debug)]
pub enum Found {
    /// A whole entry with a good checksum.
    Entry(RawEntry),
    /// No valid entry: the end of the log, other bytes, or unreadable ones.
    Nothing,
}

/// Reads one entry after the other.
pub struct EntryReader<'a> {
    segments: &'a Segments,
    position: u64,
    segment: Option<Arc<Segment>>,
    chunk: Bytes,
    chunk_at: u64,
    /// Up to this position it reads only the bytes that it needs, because some bytes before it are unreadable.
    careful_until: u64,
    /// The caller reads the entries before this position, and no others.
    until: Option<u64>,
}

impl<'a> EntryReader<'a> {
    /// Begins at `position`, where an entry or a pad must begin.
    pub fn new(segments: &'a Segments, position: u64) -> Self {
        Self {
            segments,
            position,
            segment: None,
            chunk: Bytes::new(),
            chunk_at: 0,
            careful_until: 0,
            until: None,
        }
    }

    /// For a caller that reads all entries before `end`, and no others.
    pub fn until(self, end: u64) -> Self {
        Self {
            until: Some(end),
            ..self
        }
    }

    /// Position of the next entry.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The next entry. Skips pads.
    ///
    /// # Errors
    /// I/O errors that say nothing about these bytes. Invalid and unreadable bytes are [`Found::Nothing`].
    pub fn next(&mut self) -> Result<Found> {
        let size = self.segments.size();
        loop {
            let left = size - self.position % size;
            if left < PAD_HEADER_LEN as u64 {
                self.position += left;
                continue;
            }
            let Some(head) = self.peek(HEADER_LEN.min(left as usize))? else {
                return Ok(Found::Nothing);
            };
            if read_u32(&head, 0) == Some(PAD_MAGIC) {
                if read_u32(&head, 4) != Some(left as u32) {
                    return Ok(Found::Nothing);
                }
                self.position += left;
                continue;
            }
            let Some(header) = EntryHeader::decode(&head) else {
                return Ok(Found::Nothing);
            };
            if u64::from(header.size) > left || header.position != self.position {
                return Ok(Found::Nothing);
            }
            let Some(bytes) = self.peek(header.size as usize)? else {
                return Ok(Found::Nothing);
            };
            if check_entry(&bytes).is_err() {
                return Ok(Found::Nothing);
            }
            self.position += u64::from(header.size);
            return Ok(Found::Entry(RawEntry { header, bytes }));
        }
    }

    /// Returns `len` bytes at the present position, which does not change.
    fn peek(&mut self, len: usize) -> Result<Option<Bytes>> {
        let offset = self.position.wrapping_sub(self.chunk_at) as usize;
        if self.position >= self.chunk_at && offset + len <= self.chunk.len() {
            return Ok(Some(self.chunk.slice(offset..offset + len)));
        }
        let here = |s: &Arc<Segment>| s.base <= self.position && self.position < s.base + s.size;
        if !self.segment.as_ref().is_some_and(here) {
            self.segment = self.segments.containing(self.position);
        }
        let Some(segment) = &self.segment else {
            return Ok(None);
        };
        let left = (segment.base + segment.size - self.position) as usize;
        let ahead = match self.until {
            _ if self.position < self.careful_until => len,
            Some(end) => len.max(end.saturating_sub(self.position).min(MAX_CHUNK) as usize),
            None => len.max(CHUNK),
        };
        let mut read = segment.read_at(self.position, ahead.min(left));
        if ahead > len && read.as_ref().is_err_and(is_damage) {
            // The bytes that are needed may lie before the bad sector.
            self.careful_until = self.position + ahead as u64;
            read = segment.read_at(self.position, len.min(left));
        }
        self.chunk = match read {
            Ok(bytes) => bytes.into(),
            Err(error) if is_damage(&error) => {
                tracing::warn!(%error, "a part of the log cannot be read");
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        self.chunk_at = self.position;
        Ok((self.chunk.len() >= len).then(|| self.chunk.slice(..len)))
    }
}
