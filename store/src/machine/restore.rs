//! Rebuilding the state: from the log at a start, from a snapshot when the metadata does not fit the log, and as a
//! whole when a snapshot is installed.

use std::ops::ControlFlow;

use raftmq_remoting::message::StoredRecord;

use super::{APPLIED, MEMBERSHIP, Machine, read_left_out};
use crate::commitlog::CommitLog;
use crate::commitlog::format::Record;
use crate::consume_queue::QueueEntry;
use crate::error::Result;
use crate::io_error::is_no_space;
use crate::kv::{Batch, Family, carried};
use crate::queue_change::{ImportedRun, QueueChange};
use crate::snapshots::{SnapshotItem, SnapshotReader};
use crate::stored::has_queue;

/// Pairs deleted at once.
const RESTORE_CHUNK: usize = 4096;
/// Queue entries staged at once during a replay.
const REPLAY_BATCH: usize = 1024;

impl Machine {
    /// Brings queues and key index up to `applied`, at a start. The queues lack the entries after `queued`. The key
    /// index lacks the messages from the position `indexed` on.
    ///
    /// # Errors
    /// I/O or damage.
    pub(crate) fn replay(
        &mut self,
        log: &CommitLog,
        queued: Option<u64>,
        indexed: u64,
    ) -> Result<()> {
        let Some(applied) = self.applied else {
            return Ok(());
        };
        let from = match queued {
            Some(queued) => log.index_at(indexed).min(queued + 1),
            None => 0,
        };
        let mut staged = 0;
        let (mut run, mut run_entry) = (ImportedRun::default(), None);
        log.visit_records(from, applied.index, |entry, record| {
            let queues = queued.is_none_or(|queued| entry.header.index > queued);
            if run_entry.replace(entry.header.index) != Some(entry.header.index) {
                run = ImportedRun::default();
            }
            match record {
                Record::Message { at, bytes } => {
                    let imported = run.has(bytes.len());
                    let Ok(view) = StoredRecord::parse(bytes) else {
                        return Ok(ControlFlow::Continue(()));
                    };
                    let physical_offset = (entry.header.position + at as u64) as i64;
                    if physical_offset as u64 >= indexed {
                        self.index_keys(&view, physical_offset as u64)?;
                    }
                    if queues && has_queue(&view) {
                        let entries = QueueEntry::all_of(&view, physical_offset);
                        self.stage(view.topic(), view.queue_id(), entries, imported)?;
                        staged += view.queue_offsets().count();
                    }
                }
                Record::Command(bytes) => match QueueChange::read(bytes) {
                    Some(QueueChange::Keep(bytes)) => run.begin(bytes),
                    Some(change) if queues => self.change_queues(change)?,
                    _ => {}
                },
            }
            if staged >= REPLAY_BATCH {
                staged = 0;
                self.parts.keys.add(&mut self.keys)?;
                self.publish()?;
                self.parts.queues.keep_bound()?;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        // A snapshot may end at the beginning of a segment that does not exist yet.
        let end = applied.position.min(log.end());
        self.parts.keys.add(&mut self.keys)?;
        self.parts.keys.advance(end.max(indexed))?;
        self.publish()
    }

    /// Deletes all metadata. Everything is applied again from the log's first entry.
    pub(crate) fn wipe(&mut self) -> Result<()> {
        self.clear_kv()?;
        self.batch = Batch::default();
        self.applied = None;
        self.membership = None;
        self.left_out = 0;
        self.parts.state.reload()
    }

    fn clear_kv(&self) -> Result<()> {
        let kv = &self.parts.kv;
        let mut batch = Batch::default();
        batch.delete(Family::Meta, APPLIED);
        kv.write(&batch)?;
        for family in Family::ALL {
            loop {
                let pairs = kv.scan(family, &[], RESTORE_CHUNK)?;
                if pairs.is_empty() {
                    break;
                }
                let mut batch = Batch::default();
                pairs
                    .into_iter()
                    .for_each(|(key, _)| batch.delete(family, key));
                kv.write(&batch)?;
            }
        }
        Ok(())
    }

    /// Replaces the metadata by a snapshot's. Queues and key index do not change. If the process is killed in between,
    /// `applied` is missing and the next start restores again.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`], I/O.
    pub fn restore(&mut self, mut snapshot: SnapshotReader) -> Result<()> {
        self.clear_kv()?;
        let kv = &self.parts.kv;
        while let Some(items) = snapshot.next()? {
            let mut batch = Batch::default();
            for item in items {
                match item {
                    SnapshotItem::Pair(Family::Meta, key, _) if key == APPLIED => {}
                    SnapshotItem::Pair(family, key, value) => batch.put(family, key, value),
                    SnapshotItem::Carried(place, key, value) => {
                        batch.put(Family::Meta, carried::key_of(place, &key), value);
                    }
                    SnapshotItem::Queue(..) => {}
                }
            }
            kv.write(&batch)?;
        }
        let header = snapshot.header().clone();
        self.batch = Batch::default();
        if let Some(membership) = &header.membership {
            self.batch.put(Family::Meta, MEMBERSHIP, membership.clone());
        }
        for pending in std::mem::take(&mut self.pending) {
            self.discard(pending);
        }
        self.left_out = read_left_out(kv.as_ref())?;
        self.applied = Some(header.mark);
        self.membership = header.membership;
        self.save()?;
        match self.parts.kv.flush() {
            // The changes wait in memory. If the process is killed before they are written, the next start restores
            // again.
            Err(error) if is_no_space(&error) => {}
            flushed => flushed?,
        }
        self.parts.state.reload()
    }

    /// Replaces everything by an installed snapshot. The queues are empty and continue at the snapshot's offsets.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`], I/O.
    pub fn install(&mut self, mut queues: SnapshotReader, pairs: SnapshotReader) -> Result<()> {
        self.parts.state.note_installation();
        self.staged.clear();
        self.queued = None;
        self.parts.queues.clear()?;
        self.start_queues(&mut queues)?;
        self.parts.keys.reset(pairs.header().mark.position)?;
        self.restore(pairs)?;
        if let Some(cut) = self.cut()? {
            self.parts.queues.checkpoint(cut)?;
        }
        Ok(())
    }

    /// Lets the queues begin at a snapshot's offsets.
    pub(crate) fn start_queues(&mut self, snapshot: &mut SnapshotReader) -> Result<()> {
        while let Some(items) = snapshot.next()? {
            for item in items {
                if let SnapshotItem::Queue(topic, id, next) = item {
                    self.parts
                        .queues
                        .get_or_create(&topic, id)?
                        .start_at(next)?;
                }
            }
        }
        Ok(())
    }
}
