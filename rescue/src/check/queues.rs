//! Checks the consume queues. Their own files have no checksums, so each entry is compared with its message in the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_remoting::message::StoredRecord;
use raftmq_store::commitlog::format::{EntryKind, MAX_ENTRY_LEN, Record, records};
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::consume_queue::{QueueEntry, QueueTable};
use raftmq_store::stored::queued_view;
use raftmq_store::vfs::ReadOnlyFs;
use raftmq_store::{Command, DecodedCommand, StoreError};

use super::report::Report;
use crate::directory::Directory;
use crate::log::LogFiles;

/// The queues as of their last checkpoint.
pub struct Queues {
    table: Option<QueueTable>,
    /// The last entry that the table covers.
    as_of: u64,
    compared: u64,
    /// The first fault of each queue. It is no damage if the topic was deleted after the table was written, because the files are
    /// then gone, or belong to a successor.
    faults: BTreeMap<(String, i32), String>,
}

impl Queues {
    /// Opens the queues. Without a table there is nothing to compare.
    pub fn open(directory: &Directory, report: &mut Report) -> Self {
        let dir = directory.file("consumequeue");
        let opened = match dir.join("table").exists() {
            true => QueueTable::open(Arc::new(ReadOnlyFs), dir).ok(),
            false => {
                report.note(
                    "consume queues",
                    "no table: rebuilt from the log at the next start",
                );
                None
            }
        };
        let has_table = directory.file("consumequeue/table").exists();
        let as_of = opened.as_ref().and_then(|opened| opened.as_of);
        if has_table && as_of.is_none() {
            report.damage(
                "consume queues",
                "their table cannot be read: rebuilt from the log at the next start",
            );
        }
        // The store discards such a table, and the entries that have changed the files since then are gone.
        let trimmed = directory.log_start().map_or(0, |mark| mark.index);
        let is_outdated = as_of.is_some_and(|(index, _)| index < trimmed);
        if is_outdated {
            report.note(
                "consume queues",
                "their table is older than the log: rebuilt at the next start",
            );
        }
        let opened = opened.filter(|_| !is_outdated);
        let incomplete = opened.iter().flat_map(|opened| &opened.damaged);
        let faults = incomplete
            .map(|queue| (queue.clone(), "files are missing or too short".to_owned()))
            .collect();
        Self {
            table: opened.map(|opened| opened.table),
            as_of: as_of.map_or(0, |(index, _)| index),
            compared: 0,
            faults,
        }
    }

    /// Compares the queues with these entries of the log.
    pub fn compare(&mut self, entries: &[RawEntry], log: &LogFiles) -> anyhow::Result<()> {
        let Some(table) = &self.table else {
            return Ok(());
        };
        let known = entries.iter().take_while(|e| e.header.index <= self.as_of);
        let mut expected: BTreeMap<(&str, i32), Vec<QueueEntry>> = BTreeMap::new();
        for entry in known.filter(|e| e.header.kind == EntryKind::Normal) {
            for record in records(&entry.bytes) {
                let Ok(Record::Message { at, bytes }) = record else {
                    continue;
                };
                if let Some(view) = queued_view(bytes) {
                    let physical_offset = (entry.header.position + at as u64) as i64;
                    expected
                        .entry((view.topic(), view.queue_id()))
                        .or_default()
                        .extend(QueueEntry::all_of(&view, physical_offset));
                }
            }
        }
        for ((topic, id), expected) in expected {
            // The topic may be deleted since.
            let Some(queue) = table.get(topic, id) else {
                continue;
            };
            for run in expected.chunk_by(|a, b| a.queue_offset + 1 == b.queue_offset) {
                let first = run[0].queue_offset;
                let wrong = match queue.read(first, run.len()) {
                    Ok(found) => {
                        self.compared += found.len() as u64;
                        let mut found = found.into_iter();
                        found.find(|found| found.contradicts(run, || is_backed(log, found)))
                    }
                    Err(StoreError::Corrupt { .. }) => Some(run[0]),
                    Err(error) => return Err(error.into()),
                };
                if let Some(QueueEntry { queue_offset, .. }) = wrong {
                    let fault = format!("the entry at offset {queue_offset} contradicts the log");
                    self.faults.entry((topic.to_owned(), id)).or_insert(fault);
                }
            }
        }
        self.excuse_deleted_topics(entries);
        Ok(())
    }

    fn excuse_deleted_topics(&mut self, entries: &[RawEntry]) {
        let is_later =
            |e: &&RawEntry| e.header.index > self.as_of && e.header.kind == EntryKind::Normal;
        for entry in entries.iter().filter(is_later) {
            for record in records(&entry.bytes) {
                if let Ok(Record::Command(bytes)) = record
                    && !self.faults.is_empty()
                    && let DecodedCommand::Known(Command::DeleteTopic { topic, .. }) =
                        Command::read(bytes)
                {
                    self.faults.retain(|(name, _), _| *name != topic);
                }
            }
        }
    }

    /// Reports the result.
    pub fn finish(self, report: &mut Report) {
        for ((topic, id), fault) in &self.faults {
            report.damage("consume queues", format!("{topic}-{id}: {fault}"));
        }
        if let Some(table) = &self.table {
            let (queues, compared) = (table.len(), self.compared);
            report.good(
                "consume queues",
                format!("{queues} queues, {compared} entries compared with the log"),
            );
        }
    }
}

/// Whether the message at the entry's position has exactly this queue entry.
fn is_backed(log: &LogFiles, entry: &QueueEntry) -> bool {
    let size = entry.size as usize;
    let bytes = (size <= MAX_ENTRY_LEN).then(|| log.read(entry.physical_offset as u64, size));
    let Some(bytes) = bytes.flatten() else {
        return false;
    };
    StoredRecord::parse(&bytes).is_ok_and(|view| entry.is_of(&view))
}
