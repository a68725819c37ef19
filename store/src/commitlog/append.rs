//! Appending. A leader's drafts get their position and stamps. A follower's entries are checked against the log. Only
//! the Raft core's task calls this. The storage thread gets one operation for each batch.
//!
//! Readers of the tail need the lock of the log's state. So no message record is read or written while it is held. The end of
//! the log does not move meanwhile, because the same task truncates.

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::draft::{Draft, EntryPlace, PlacedMessage};
use super::format::{EntryKind, PAD_HEADER_LEN, pad_header};
use super::log_time::log_time;
use super::ops::{Append, Done, LogOp, Write};
use super::parsed::ParsedEntry;
use super::tail::RawEntry;
use super::{CommitLog, EntryId, LogState};
use crate::error::{Result, StoreError};
use crate::invariant;

/// Entries that one call appends. They reach the storage thread as one operation.
pub struct AppendBatch<'a> {
    pub(super) log: &'a CommitLog,
    pub(super) writes: Vec<Write>,
    /// An entry in it must survive a power cut whatever the flush mode.
    pub(super) durable: bool,
}
impl AppendBatch<'_> {
    /// Appends a draft as the leader: gives it its position and stamps its messages.
    ///
    /// # Errors
    /// [`StoreError::TooLarge`], or an id that does not follow the last one; nothing is appended then.
    pub fn push_draft(
        &mut self,
        id: EntryId,
        draft: Draft,
        now_ms: i64,
    ) -> Result<(RawEntry, Vec<PlacedMessage>)> {
        let shared = &self.log.shared;
        let mut state = shared.state.lock();
        if !follows(&state, id) {
            let last = state.last.map(|last| (last.term, last.index));
            return Err(invariant::violated(format_args!(
                "the new {id:?} does not follow the last term and index, {last:?}"
            )));
        }
        let draft = draft.or_nothing(&state.offsets);
        let position = self.place(state.end(), draft.len())?;
        let last = state.last;
        let store_timestamp = last.map_or(now_ms, |l| log_time(l.store_timestamp, now_ms));
        let place = EntryPlace {
            index: id.index,
            term: id.term,
            position,
            previous: last.map_or(position, |l| l.start),
            previous_crc: last.map_or(0, |l| l.crc),
            store_timestamp,
        };
        let placed = draft.take_offsets(place, &mut state.offsets);
        drop(state);
        let (header, bytes) = draft.seal(place, &placed);
        let parsed = ParsedEntry::of(&header, &bytes);
        let entry = RawEntry { header, bytes };
        let before = last.map_or(0, |l| l.store_timestamp);
        let timestamp = placed
            .last()
            .map_or(before, |message| log_time(before, message.store_timestamp));
        self.finish(&mut shared.state.lock(), entry.clone(), parsed, timestamp);
        Ok((entry, placed))
    }

    /// Appends an entry as a follower: writes the bytes as they came, after checking that they fit. The receiver has
    /// checked their checksum ([`super::format::check_entry`]).
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when the position, the chain or a queue offset contradicts this log: the replica must
    /// stop.
    pub fn push_encoded(&mut self, id: EntryId, entry: RawEntry) -> Result<()> {
        let RawEntry { header, bytes } = entry;
        let parsed = ParsedEntry::of(&header, &bytes);
        let shared = &self.log.shared;
        let mut state = shared.state.lock();
        if !follows(&state, id) {
            return Err(StoreError::corrupt(
                format!("entry {} of term {} from the leader", id.index, id.term),
                format!(
                    "it does not follow {:?}",
                    state.last.as_ref().map(|l| (l.index, l.term))
                ),
            ));
        }
        let position = self.place(state.end(), bytes.len())?;
        let crc = state.last.map_or(0, |l| l.crc);
        let expected = (id.index, id.term, position, crc);
        let found = (
            header.index,
            header.term,
            header.position,
            header.previous_crc,
        );
        if expected != found {
            return Err(StoreError::corrupt(
                format!("entry {} from the leader", id.index),
                format!(
                    "expected (index, term, position, previous crc) {expected:?}, found {found:?}"
                ),
            ));
        }
        state.offsets.follow_parsed(header.index, &bytes, &parsed)?;
        let before = state.last.map_or(0, |l| l.store_timestamp);
        let timestamp = parsed.last_timestamp();
        let timestamp = timestamp.map_or(before, |time| log_time(before, time));
        self.finish(&mut state, RawEntry { header, bytes }, parsed, timestamp);
        Ok(())
    }

    /// Finds the position for an entry of `len` bytes, and adds the pad before it when its segment has no room.
    fn place(&mut self, end: u64, len: usize) -> Result<u64> {
        let size = self.log.shared.segments.size();
        if len as u64 > size {
            return Err(StoreError::TooLarge {
                size: len,
                limit: size as usize,
            });
        }
        let left = size - end % size;
        if len as u64 <= left {
            return Ok(end);
        }
        if left >= PAD_HEADER_LEN as u64 {
            self.writes.push(Write {
                position: end,
                bytes: Bytes::copy_from_slice(&pad_header(left as u32)),
            });
        }
        Ok(end + left)
    }

    fn finish(
        &mut self,
        state: &mut LogState,
        entry: RawEntry,
        parsed: ParsedEntry,
        store_timestamp: i64,
    ) {
        self.writes.push(Write {
            position: entry.header.position,
            bytes: entry.bytes.clone(),
        });
        let written = self.log.shared.progress.written.load(Ordering::Acquire);
        self.durable |= entry.header.kind == EntryKind::Membership;
        state.note(&entry, store_timestamp, self.log.shared.segments.size());
        state.tail.push_parsed(entry, Some(parsed), written);
    }

    /// Submits the writes; calls `done` when they are persisted. The caller may perform small ones itself: then `done`
    /// is called before this returns ([`super::short_cut`]).
    pub fn submit(self, done: Done) {
        let (log, op) = self.operation(done);
        let left = match &log.short_cut {
            Some(short_cut) => short_cut.run(op),
            None => Some(op),
        };
        if let Some(op) = left {
            log.send(op);
        }
    }

    /// As [`Self::submit`], but the storage thread always performs it: for a `done` that does too much for the caller.
    pub fn submit_to_thread(self, done: Done) {
        let (log, op) = self.operation(done);
        log.send(op);
    }
}

impl<'a> AppendBatch<'a> {
    fn operation(self, done: Done) -> (&'a CommitLog, LogOp) {
        let op = LogOp::Append(Append {
            writes: self.writes,
            end: self.log.end(),
            durable: self.durable,
            done,
        });
        (self.log, op)
    }
}

/// Whether this entry can follow the last one: indexes are consecutive, terms never decrease.
fn follows(state: &LogState, id: EntryId) -> bool {
    state
        .last
        .is_none_or(|last| id.index == last.index + 1 && id.term >= last.term)
}
