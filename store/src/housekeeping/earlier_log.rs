//! Puts a part of the log back in front of it, while the store is in use. The replica had deleted that part alone, or
//! never had it, and gets it from another one. The work is in proportion to the part.
//!
//! The part begins at a snapshot of the other replica, or with the set's first entry. While it is collected, nothing
//! reads its segments and its entries of consume queues. Then:
//!
//! 1. The queues begin earlier, durably. The snapshot is added to the others.
//! 2. The log begins earlier ([`crate::commitlog::CommitLog::prepend`]).
//! 3. The key index begins earlier. The new segments are gaps, which the next ticks fill.
//!
//! A crash before step 2 leaves the old log with derived files that begin too early, as an interrupted trim does. After
//! a crash before step 3 the start takes that step.
//!
//! Raft does not learn of the new start until the replica starts again: see [`crate::snapshots::Snapshots::for_raft`].

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::{Housekeeper, warn};
use crate::commitlog::format::{EntryKind, Record, records};
use crate::commitlog::tail::RawEntry;
use crate::commitlog::{EarlierSegments, EntryId};
use crate::consume_queue::{EarlierEntries, TableCut};
use crate::error::{Result, StoreError};
use crate::snapshots::Snapshot;
use crate::state::AppliedState;
use crate::stored::queued_view;

/// A part that is being collected.
pub(super) struct EarlierLog {
    segments: EarlierSegments,
    queues: EarlierEntries,
    snapshot: Option<Snapshot>,
}

fn start_has_moved() -> StoreError {
    StoreError::Refused("the log's start has moved during the fetch".to_owned())
}

impl EarlierLog {
    fn add(&mut self, entries: &[Bytes], state: &AppliedState) -> Result<()> {
        let added = self.segments.add(entries)?;
        let mut normal = added.iter().filter(|e| e.header.kind == EntryKind::Normal);
        normal.try_for_each(|entry| self.queue(entry, state))
    }

    fn queue(&mut self, entry: &RawEntry, state: &AppliedState) -> Result<()> {
        let position = entry.header.position;
        // The command that made a message void, or deleted its topic, may lie behind the part.
        let is_gone = |at: usize, bytes: &[u8]| {
            let deletion = queued_view(bytes).and_then(|view| state.topic_deletion(view.topic()));
            state.is_void(position + at as u64) || deletion > Some(entry.end())
        };
        for record in records(&entry.bytes).filter_map(Result::ok) {
            if !matches!(record, Record::Message { at, bytes } if is_gone(at, bytes)) {
                self.queues.add_record(position, record)?;
            }
        }
        Ok(())
    }
}

impl Housekeeper {
    /// Begins to collect the part between a received snapshot and the log; from the set's first entry on without a
    /// snapshot. The caller keeps the snapshot's file until the end.
    ///
    /// # Errors
    /// As [`crate::commitlog::CommitLog::begin_earlier`]; [`StoreError::Refused`] while a purge is not durable.
    pub fn begin_fetch(&mut self, snapshot: Option<Snapshot>) -> Result<()> {
        self.discard_fetch();
        if self.log.durable_start() != self.log.start() {
            return Err(start_has_moved());
        }
        let start = snapshot.as_ref().map(|snapshot| snapshot.header.mark);
        let segments = self.log.begin_earlier(start)?;
        self.trim()?;
        self.earlier = Some(EarlierLog {
            segments,
            queues: EarlierEntries::new(self.queues.clone()),
            snapshot,
        });
        Ok(())
    }

    /// Adds the next entries. Returns the position from which entries are missing; `None` when the part is complete.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`]: an entry is damaged, or of another log. [`StoreError::Refused`]: the log was trimmed.
    /// I/O. The part is deleted then.
    pub fn add_fetched(&mut self, entries: &[Bytes]) -> Result<Option<u64>> {
        let part = self.earlier.as_mut().ok_or_else(start_has_moved)?;
        let added = part.add(entries, &self.state);
        let next = added.map(|()| part.segments.next_position());
        next.inspect_err(|_| self.discard_fetch())
    }

    /// Lets the log begin with the complete part. False: the store is not ready for it, call it again soon.
    ///
    /// # Errors
    /// [`StoreError::Refused`]: the log was trimmed, or is about to be. I/O. The part is deleted then, and the log is as
    /// before.
    pub fn finish_fetch(&mut self) -> Result<bool> {
        let snapshots = self.snapshots.clone();
        let _no_installation = snapshots.lock_start();
        let finished = match self.cut_for_fetch() {
            Ok(Some(cut)) => self.put_back(cut),
            Ok(None) => return Ok(false),
            Err(error) => Err(error),
        };
        self.discard_fetch();
        finished.map(|()| true)
    }

    /// The ends of the queues for their checkpoint; `None` while there can be none, or a purge is not finished.
    fn cut_for_fetch(&self) -> Result<Option<TableCut>> {
        let part = self.earlier.as_ref().ok_or_else(start_has_moved)?;
        let (end, base) = (part.segments.range().end, self.snapshots.base());
        if self.log.start() != end || base.is_some_and(|base| base.header.mark.position != end) {
            return Err(start_has_moved());
        }
        let cut = self.machine.lock().cut()?;
        let written = self.log.progress().written.load(Ordering::Acquire);
        let is_ready = |cut: &TableCut| {
            cut.position() <= written
                && Some(cut.index()) >= self.queued
                && self.log.is_purge_finished()
        };
        Ok(cut.filter(is_ready))
    }

    fn put_back(&mut self, cut: TableCut) -> Result<()> {
        let EarlierLog {
            segments,
            mut queues,
            snapshot,
        } = self.earlier.take().ok_or_else(start_has_moved)?;
        let (range, purged) = (segments.range(), self.log.bounds().0);
        let put_back = (|| {
            let forget = |position| (position <= range.end).then_some(0);
            let own_trim = &self.own_trim;
            let forgotten = own_trim.try_update(Ordering::AcqRel, Ordering::Acquire, forget);
            forgotten.map_err(|_| start_has_moved())?;
            queues.publish(range.start, true)?;
            self.log.flush()?;
            self.queues.checkpoint(cut)?;
            if let Some(snapshot) = &snapshot {
                self.snapshots.add_received(snapshot.clone())?;
            }
            self.log.prepend(segments)
        })();
        // After a failure the next trim takes everything back. Not if the log-start file may be the new one.
        if self.log.progress().write_failure().is_none() {
            self.trimmed = range.start;
        }
        if put_back.is_err() {
            warn("deleting fetched entries of queues", queues.discard());
            return put_back;
        }
        let base = snapshot.map(|snapshot| snapshot.header.mark.position);
        self.snapshots.lower_base(base, purged.map(|id| id.index));
        self.fetched_until = self.fetched_until.max(range.end);
        if let Err(error) = self.keys.extend_to(range.start) {
            tracing::warn!(%error, "the new start of the key index is not written: the next start indexes the fetched part again");
        }
        Ok(())
    }

    /// Deletes the part that is being collected, if there is one.
    pub fn discard_fetch(&mut self) {
        if let Some(part) = self.earlier.take() {
            warn("deleting fetched entries of queues", part.queues.discard());
        }
        self.log.discard_earlier();
    }

    /// Purges a fetched part up to the base snapshot: Raft takes it for purged already. Deletes a part that no longer
    /// ends where the log begins.
    pub(super) fn purge_fetched(&mut self) -> Result<()> {
        let base = self.snapshots.base().map(|base| base.header.mark);
        if let Some(mark) = base.filter(|mark| mark.position > self.log.start())
            && Some(mark.index) <= self.snapshots.purged_for_raft()
        {
            let (term, index) = (mark.term, mark.index);
            // The log reports a failed write by itself.
            let done = Box::new(|_| {});
            self.log.purge(EntryId { term, index }, Some(mark), done)?;
        }
        let is_outdated = |part: &EarlierLog| part.segments.range().end != self.log.start();
        if self.earlier.as_ref().is_some_and(is_outdated) {
            self.discard_fetch();
        }
        Ok(())
    }
}
