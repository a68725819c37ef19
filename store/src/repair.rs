//! Repairing files that are derived from the log: writing them again from it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use raftmq_remoting::message::{StoredRecord, properties};

use crate::commitlog::CommitLog;
use crate::commitlog::format::Record;
use crate::consume_queue::{ConsumeQueue, EarlierEntries, MAX_IN_MEMORY, QueueEntry, QueueTable};
use crate::error::Result;
use crate::key_index::KeyIndex;
use crate::queue_change::QueueChange;
use crate::stored::{has_keys, queued_view};

/// Entries of one queue written at once by a repair.
const REPAIR_BATCH: usize = 4096;

/// Whether the message at the entry's position belongs to this queue and has exactly this entry.
pub(crate) fn is_backed(log: &CommitLog, queue: (&str, i32), entry: &QueueEntry) -> bool {
    let Ok(bytes) = log.read_record_at(entry.physical_offset as u64) else {
        return false;
    };
    StoredRecord::parse(&bytes)
        .is_ok_and(|view| (view.topic(), view.queue_id()) == queue && entry.is_of(&view))
}

/// Puts the messages of the log up to the entry `last` in front of queues that begin behind that entry.
pub(crate) fn prepend_to_queues(
    log: &CommitLog,
    queues: &Arc<QueueTable>,
    last: u64,
) -> Result<()> {
    let mut earlier = EarlierEntries::new(queues.clone());
    log.visit_records(0, last, |entry, record| {
        earlier.add_record(entry.header.position, record)?;
        Ok(ControlFlow::Continue(()))
    })?;
    earlier.publish(log.start(), true)
}

/// Writes the entries of damaged queues again, up to the last applied entry.
pub fn repair_queues(
    log: &CommitLog,
    queues: &QueueTable,
    damaged: &[(String, i32)],
    applied: u64,
) -> Result<()> {
    tracing::warn!(
        queues = damaged.len(),
        "consume queues are rebuilt from the log"
    );
    for queue in damaged
        .iter()
        .filter_map(|(topic, id)| queues.get(topic, *id))
    {
        queue.give_up_unreadable()?;
    }
    let wanted: BTreeSet<(&str, i32)> = damaged.iter().map(|(t, id)| (t.as_str(), *id)).collect();
    let mut found: BTreeMap<(String, i32), Vec<QueueEntry>> = BTreeMap::new();
    let write = |key: &(String, i32), entries: &mut Vec<QueueEntry>| -> Result<()> {
        if let Some(queue) = queues.get(&key.0, key.1) {
            leave_newer(log, (&key.0, key.1), &queue, entries);
            queue.repair(entries)?;
        }
        entries.clear();
        Ok(())
    };
    let deleted = last_deletions(log, damaged, applied)?;
    // A damaged packed file damages very many queues at once.
    let mut collected = 0;
    log.visit_records(0, applied, |entry, record| {
        let Record::Message { at, bytes } = record else {
            return Ok(ControlFlow::Continue(()));
        };
        let view = queued_view(bytes);
        let view = view.filter(|view| wanted.contains(&(view.topic(), view.queue_id())));
        let position = entry.header.position + at as u64;
        if let Some(view) = view.filter(|view| deleted.get(view.topic()) < Some(&position)) {
            let physical_offset = position as i64;
            let key = (view.topic().to_owned(), view.queue_id());
            let entries = found.entry(key.clone()).or_default();
            entries.extend(QueueEntry::all_of(&view, physical_offset));
            if entries.len() >= REPAIR_BATCH {
                write(&key, entries)?;
            }
            collected += view.queue_offsets().count();
            if collected >= MAX_IN_MEMORY {
                collected = 0;
                for (key, mut entries) in std::mem::take(&mut found) {
                    write(&key, &mut entries)?;
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    for (key, entries) in &mut found {
        write(key, entries)?;
    }
    for (topic, id) in damaged {
        queues.mark_repaired(topic, *id, log.start());
    }
    Ok(())
}

/// For each of these topics, the position of the last message before its last deletion. Its messages up to there have the
/// same queue offsets as later ones. If a repair wrote them, readers would get them meanwhile, and for good after a crash.
fn last_deletions<'a>(
    log: &CommitLog,
    queues: &'a [(String, i32)],
    applied: u64,
) -> Result<BTreeMap<&'a str, u64>> {
    let mut last = BTreeMap::from_iter(queues.iter().map(|(topic, _)| (topic.as_str(), 0)));
    let mut message = 0;
    log.visit_records(0, applied, |entry, record| {
        match record {
            Record::Message { at, .. } => message = entry.header.position + at as u64,
            Record::Command(bytes) => {
                if let Some(QueueChange::Delete(topic)) = QueueChange::read(bytes)
                    && let Some(position) = last.get_mut(topic.as_str())
                {
                    *position = message;
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(last)
}

/// Removes entries for which the queue has newer ones. The offsets of a topic that was created again begin at 0, and
/// the log may still have messages of the earlier topic.
fn leave_newer(
    log: &CommitLog,
    name: (&str, i32),
    queue: &ConsumeQueue,
    entries: &mut Vec<QueueEntry>,
) {
    let Some(first) = entries.first().map(|entry| entry.queue_offset) else {
        return;
    };
    let present = queue.read(first, entries.len()).unwrap_or_default();
    entries.retain(|entry| {
        let found = present.binary_search_by_key(&entry.queue_offset, |one| one.queue_offset);
        found.ok().is_none_or(|nth| {
            present[nth].physical_offset <= entry.physical_offset
                || !is_backed(log, name, &present[nth])
        })
    });
}

/// Indexes the keys of a range of the log again.
pub fn repair_keys(
    log: &CommitLog,
    keys: &KeyIndex,
    from: u64,
    to: u64,
    applied: u64,
) -> Result<()> {
    let mut builder = keys.rebuild(from, to);
    log.visit_records(log.index_at(from), applied, |entry, record| {
        let Record::Message { at, bytes } = record else {
            return Ok(ControlFlow::Continue(()));
        };
        let position = entry.header.position + at as u64;
        if position >= to {
            return Ok(ControlFlow::Break(()));
        }
        // Apply skips unreadable messages, so they have no keys.
        let Ok(view) = StoredRecord::parse(bytes) else {
            return Ok(ControlFlow::Continue(()));
        };
        if position >= from && has_keys(&view) {
            let names = [properties::UNIQ_KEY, properties::KEYS];
            let [unique, keys] = properties::get_all(view.properties(), names);
            let time = view.store_timestamp();
            builder.add(view.topic(), unique, keys, position, time)?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    builder.finish()
}
