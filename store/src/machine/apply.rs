//! What a committed entry does. Messages go to their consume queues and to the key index, commands to [`AppliedState`].
//!
//! Architecture invariant: every entry can be applied. Its bytes alone decide the result, which is the same on every
//! replica. Records that no version can read, and messages for which no queue can exist, are skipped, counted and
//! logged. Only I/O errors stop a replica, and entries of a later version: those are never skipped. They are refused
//! ([`StoreError::Newer`]) before any part of them takes effect.
//!
//! [`AppliedState`]: crate::state::State

use std::sync::Arc;

use raftmq_remoting::message::StoredRecord;

use super::{Arrived, Effects, LEFT_OUT, Machine};
use crate::command::{Command, DecodedCommand};
use crate::commitlog::format::{self, EntryHeader, EntryKind, Record};
use crate::commitlog::marks::Mark;
use crate::commitlog::parsed::{ParsedEntry, Part};
use crate::commitlog::tail::RawEntry;
use crate::commitlog::{EntryId, log_time};
use crate::consume_queue::{ConsumeQueue, QueueMove};
use crate::error::{Result, StoreError};
use crate::invariant;
use crate::kv::Family;
use crate::queue_change::{ImportedRun, QueueChange};

/// An estimate. Most messages have fewer keys.
const KEYS_OF_A_MESSAGE: usize = 4;

impl Machine {
    /// Moves past an entry without records, whose bytes are not at hand: a blank one or a membership.
    pub fn apply_without_records(&mut self, id: EntryId, membership: Option<&[u8]>) {
        let before = self.applied.unwrap_or_default();
        let mark = Mark {
            index: id.index,
            term: id.term,
            crc: 0,
            ..before
        };
        self.moved(mark, membership);
    }

    /// Applies one entry of the log. It becomes visible and is saved with [`Machine::finish`].
    ///
    /// # Errors
    /// [`StoreError::Newer`]: this version cannot apply the entry, also after a restart. No part of it took effect.
    /// I/O: the replica must stop. The entry counts as not applied.
    pub fn apply(
        &mut self,
        entry: &RawEntry,
        membership: Option<&[u8]>,
        effects: &mut Effects,
    ) -> Result<()> {
        let parsed = ParsedEntry::of(&entry.header, &entry.bytes);
        self.apply_parsed(entry, &parsed, membership, effects)?;
        effects.arrived.extend(Arrived::all_of(&parsed));
        Ok(())
    }

    /// As [`Machine::apply`], with the parsed form of this entry. It does not fill [`Effects::arrived`]: a caller that needs
    /// the list makes it with [`Arrived::all_of`].
    ///
    /// # Errors
    /// As [`Machine::apply`].
    pub fn apply_parsed(
        &mut self,
        entry: &RawEntry,
        parsed: &ParsedEntry,
        membership: Option<&[u8]>,
        effects: &mut Effects,
    ) -> Result<()> {
        let id = EntryId {
            term: entry.header.term,
            index: entry.header.index,
        };
        if self.applied.is_some_and(|a| a.index + 1 != id.index) {
            return Err(invariant::violated(format_args!(
                "entry {} is applied after {:?}",
                id.index,
                self.applied.map(|a| a.index)
            )));
        }
        let mut commands = commands_of(entry, parsed)?.into_iter();
        self.freeze_at_boundary(entry.header.position)?;
        let mut newest = self.applied.map_or(0, |a| a.store_timestamp);
        self.sends.clear();
        let mut run = ImportedRun::default();
        for part in parsed.parts() {
            match part {
                Part::Messages(topic, messages) => {
                    let (imported, own) = run.split(messages, |message| message.size as usize);
                    self.apply_imported(entry, topic, imported)?;
                    self.apply_messages(entry, topic, own, effects)?;
                    let times = messages.iter().map(|message| message.store_timestamp);
                    newest = times.fold(newest, log_time);
                }
                Part::Command(_) => match commands.next() {
                    Some(Ok(command)) => {
                        if let Command::Imported { source, end } = &command {
                            run.begin(end.saturating_sub(*source));
                        }
                        self.apply_command(&entry.header, command, effects)?;
                    }
                    Some(Err(why)) => self.leave_out(entry, &why),
                    None => {}
                },
                Part::Unreadable(place) => {
                    run.has(place.len());
                    if let Err(error) = StoredRecord::parse(&entry.bytes[place]) {
                        self.leave_out(entry, &error.to_string());
                    }
                }
            }
        }
        if let Some(why) = parsed.cut_off() {
            self.leave_out(entry, why);
        }
        self.parts.state.recent_sends().note(entry, &self.sends);
        if self.indexing {
            let added = self.parts.keys.add(&mut self.keys);
            let advanced = added.and_then(|()| self.parts.keys.advance(entry.end()));
            self.keep_indexing(advanced);
        }
        let mark = Mark {
            index: id.index,
            term: id.term,
            start: entry.header.position,
            position: entry.end(),
            crc: entry.header.crc,
            store_timestamp: newest,
        };
        self.moved(mark, membership);
        Ok(())
    }

    /// Follows the trims in an entry that cannot be applied yet because the disk is full: they free disk space. The log
    /// keeps everything after the last snapshot of this replica.
    pub fn follow_trims(&self, entry: &RawEntry) {
        if entry.header.kind != EntryKind::Normal {
            return;
        }
        for record in format::records(&entry.bytes) {
            if let Ok(Record::Command(bytes)) = record
                && let DecodedCommand::Known(Command::TrimTo { position }) = Command::read(bytes)
            {
                self.parts.state.follow_trim(position);
            }
        }
    }

    /// Counts a record without an effect. Its bytes alone decide this.
    pub(super) fn leave_out(&mut self, entry: &RawEntry, why: &str) {
        let (index, position) = (entry.header.index, entry.header.position);
        tracing::error!(index, position, why, "a record of the log has no effect");
        self.left_out = self.left_out.saturating_add(1);
        let count = self.left_out.to_be_bytes();
        self.batch.put(Family::Meta, LEFT_OUT, count);
    }

    /// Whether applying this many records, up to the position `end`, may wait for the disk. It does so when the
    /// metadata is frozen at the boundary of a segment, and when a run of the key index is full.
    pub fn may_wait_for_disk(&self, end: u64, records: usize) -> bool {
        let size = self.parts.segment_size;
        let from = self.applied.map_or(0, |applied| applied.position);
        from / size != end / size || self.parts.keys.may_write(end, records * KEYS_OF_A_MESSAGE)
    }

    /// Stops indexing after an error. The next start indexes the missing messages.
    pub(super) fn keep_indexing(&mut self, result: Result<()>) {
        if let Err(error) = result {
            tracing::error!(%error, "the key index has failed: new messages cannot be found by key until the next start");
            self.indexing = false;
        }
    }

    fn apply_command(
        &mut self,
        header: &EntryHeader,
        command: Command,
        effects: &mut Effects,
    ) -> Result<()> {
        let end = header.position + u64::from(header.size);
        self.parts.state.recent_sends().follow(&command, end);
        if Some(header.index) > self.queued
            && let Some(change) = QueueChange::of(&command)
        {
            self.change_queues(change)?;
        }
        let (state, at) = (&self.parts.state, header.position);
        let log_ms = self.applied.map_or(0, |applied| applied.store_timestamp);
        state.apply_to_manifest(&command, (at, log_ms), &mut self.batch)?;
        state.record_deletion(&command, end, &mut self.batch);
        state.apply(command, at, &mut self.batch, &mut effects.touched)
    }

    /// Carries out what a command does to queues.
    pub(super) fn change_queues(&mut self, change: QueueChange) -> Result<()> {
        match change {
            // Staged entries of the topic are dropped with its queues. So this needs no write, and works on a full disk.
            QueueChange::Delete(topic) => {
                self.staged.retain(|queue| *queue.topic != *topic);
                self.parts.queues.remove_topic(&topic)?;
            }
            QueueChange::Skip(end) => {
                let queues = &self.parts.queues;
                let queue = queues.get_or_create(&end.topic, end.queue_id)?;
                self.stage_move(queue, QueueMove::Skip(end.next));
            }
            QueueChange::CutBack(ends) => {
                for end in ends {
                    if let Some(queue) = self.parts.queues.get(&end.topic, end.queue_id) {
                        self.stage_move(queue, QueueMove::CutBack(end.next));
                    }
                }
            }
            QueueChange::Keep(_) => {}
        }
        Ok(())
    }

    fn stage_move(&mut self, queue: Arc<ConsumeQueue>, to: QueueMove) {
        if queue.stage_move(to) {
            self.staged.push(queue);
        }
    }
}

/// The commands of an entry in order; an unreadable one as the reason.
///
/// # Errors
/// [`StoreError::Newer`].
fn commands_of(
    entry: &RawEntry,
    parsed: &ParsedEntry,
) -> Result<Vec<std::result::Result<Command, String>>> {
    let commands = parsed.parts().filter_map(|part| match part {
        Part::Command(place) => Some(Command::read(&entry.bytes[place])),
        _ => None,
    });
    let commands = commands.map(|reading| match reading {
        DecodedCommand::Known(command) => Ok(Ok(command)),
        DecodedCommand::Unreadable(why) => Ok(Err(why)),
        DecodedCommand::Newer(what) => Err(StoreError::Newer(format!(
            "{what} in entry {}",
            entry.header.index
        ))),
    });
    commands.collect()
}
