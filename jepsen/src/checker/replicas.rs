//! Compares the files of all replicas after they were stopped. All commitlogs have the same bytes and end in zeros.
//! They may begin at different positions, and may end with different Raft entries, because stopping the set changes its
//! leader. Every consume queue has exactly the entries that its log implies, with all twenty bytes.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raftmq_remoting::message::{StoredRecord, properties, sysflag, tags_code};
use raftmq_remoting::names::{SCHEDULE_TOPIC, TIMER_TOPIC};
use raftmq_store::commitlog::format::{EntryHeader, EntryKind, Record, records};
use raftmq_store::consume_queue::{ENTRIES_PER_FILE, ENTRY_LEN, QueueTable};
use raftmq_store::vfs::ReadOnlyFs;
use raftmq_store::{Command, DecodedCommand};
use serde_json::json;

use super::log_files::{LogEnd, LogWalker};
use super::verdict::{Anomalies, Valid, Verdict};

/// The directory of a longer topic has another name, so the topic is skipped.
const LONGEST_DIRECTORY: usize = 255;

/// Differences that are allowed.
#[derive(Clone, Copy)]
pub struct AllowedDifferences {
    /// What was not flushed may be missing from a log, while queues still refer to it.
    pub unflushed_lost: bool,
    /// When the replicas were told to stop, ms since 1970. A replica that stopped early may lack messages that were
    /// stored later, for example delayed ones.
    pub stopped_ms: i64,
}

impl AllowedDifferences {
    /// Only Raft entries at the end may differ.
    pub const NOTHING: Self = Self {
        unflushed_lost: false,
        stopped_ms: i64::MAX,
    };
}

/// See the module's text. `stores` are the `storePathRootDir` of the replicas; none may run.
pub fn check(stores: &[PathBuf], may: AllowedDifferences) -> Verdict {
    let mut found = Anomalies::default();
    let mut ends = Vec::new();
    let checked = compare(stores, may.stopped_ms, &mut found, &mut ends);
    let common = checked.as_ref().map_or(u64::MAX, |(_, common)| *common);
    let mut messages = Vec::new();
    let mut derived = || {
        for (replica, store) in stores.iter().enumerate() {
            messages.push(queues(replica, store, common, &mut found)?);
        }
        Ok::<(), std::io::Error>(())
    };
    let allowed: &[&str] = if may.unflushed_lost {
        &["queue-beyond-log"]
    } else {
        &[]
    };
    match checked.and_then(|(entries, _)| derived().map(|()| entries)) {
        Ok(entries) => {
            let verdict = found
                .verdict(allowed)
                .with("entries-compared", entries)
                .with("log-ends", ends)
                .with("queue-entries-compared", messages);
            match entries {
                // The first leader always writes an entry.
                0 => verdict.at_least(Valid::Unknown),
                _ => verdict,
            }
        }
        Err(error) => Verdict::unknown(format!("the replicas' files cannot be read: {error}")),
    }
}

/// Whether an entry has no message from before the replicas were stopped.
fn may_be_missing(header: &EntryHeader, bytes: &[u8], stopped_ms: i64) -> bool {
    let may = |record| match record {
        Ok(Record::Command(_)) => true,
        Ok(Record::Message { bytes, .. }) => {
            StoredRecord::parse(bytes).is_ok_and(|m| m.store_timestamp() >= stopped_ms)
        }
        Err(_) => false,
    };
    header.kind != EntryKind::Normal || records(bytes).all(may)
}

/// Compares the logs from the first position that all have. Returns the number of common entries and the end of the
/// last one.
fn compare(
    stores: &[PathBuf],
    stopped_ms: i64,
    found: &mut Anomalies,
    ends: &mut Vec<u64>,
) -> std::io::Result<(u64, u64)> {
    let mut walks = Vec::new();
    for store in stores {
        walks.push(LogWalker::new(store)?);
    }
    let start = walks.iter().map(LogWalker::start).max().unwrap_or(0);
    for walk in &mut walks {
        walk.skip_before(start)?;
    }
    let (mut compared, mut common) = (0, start);
    // After the first difference only entries without messages may follow.
    let mut same = true;
    while same {
        let mut all = Vec::with_capacity(walks.len());
        for walk in &mut walks {
            all.push(walk.next()?);
        }
        let first = all.first().copied().flatten();
        same = first.is_some() && all.iter().all(|e| e.map(|e| e.1) == first.map(|e| e.1));
        compared += u64::from(same);
        if let Some((header, _)) = first.filter(|_| same) {
            common = header.position + u64::from(header.size);
        }
        if !same {
            for (replica, entry) in all.into_iter().enumerate() {
                beyond(replica, entry, stopped_ms, found);
            }
        }
    }
    for (replica, walk) in walks.iter_mut().enumerate() {
        while let Some(entry) = walk.next()? {
            beyond(replica, Some(entry), stopped_ms, found);
        }
        ends.push(walk.position());
        if let LogEnd::Bad(why) = walk.end()? {
            found.add("bad-entry", || json!({"replica": replica, "why": why}));
        }
    }
    Ok((compared, common))
}

/// Checks an entry that not every replica has.
fn beyond(
    replica: usize,
    entry: Option<(EntryHeader, &[u8])>,
    stopped_ms: i64,
    found: &mut Anomalies,
) {
    if let Some((header, bytes)) = entry
        && !may_be_missing(&header, bytes, stopped_ms)
    {
        found.add("divergent-log", || {
            json!({"position": header.position, "replica": replica,
                "index": header.index, "term": header.term})
        });
    }
}

/// Position, size and tags code of a message in its queue.
type Slot = (i64, u32, i64);

/// The files of all queues, read on demand.
struct QueueFiles {
    dir: PathBuf,
    files: HashMap<(String, i32, u64), Vec<u8>>,
    /// Of a store with packed queues: only its table knows where their entries are.
    table: Option<QueueTable>,
}

impl QueueFiles {
    /// The entry at an offset; None where none was written.
    fn entry(&mut self, topic: &str, queue: i32, offset: u64) -> Option<Slot> {
        if let Some(table) = &self.table {
            let entry = table
                .get(topic, queue)?
                .read(offset as i64, 1)
                .ok()?
                .pop()?;
            let slot = (entry.physical_offset, entry.size, entry.tags_code);
            return (entry.queue_offset == offset as i64).then_some(slot);
        }
        let first_byte = offset / ENTRIES_PER_FILE * ENTRIES_PER_FILE * ENTRY_LEN as u64;
        let dir = &self.dir;
        let file = self
            .files
            .entry((topic.to_owned(), queue, first_byte))
            .or_insert_with(|| {
                let name = format!("{topic}/{queue}/{first_byte:020}");
                std::fs::read(dir.join(name)).unwrap_or_default()
            });
        let at = usize::try_from(offset % ENTRIES_PER_FILE).ok()? * ENTRY_LEN;
        let bytes = file.get(at..at + ENTRY_LEN)?;
        let slot = (
            i64::from_be_bytes(bytes[..8].try_into().ok()?),
            u32::from_be_bytes(bytes[8..12].try_into().ok()?),
            i64::from_be_bytes(bytes[12..].try_into().ok()?),
        );
        (slot != (0, 0, 0)).then_some(slot)
    }
}

/// The tags code of a message in its queue. For waiting delayed messages this is the due time.
fn code(view: &StoredRecord<'_>) -> i64 {
    let waits = matches!(view.topic(), SCHEDULE_TOPIC | TIMER_TOPIC);
    let due = view.property(properties::TIMER_OUT_MS).filter(|_| waits);
    let due = due.and_then(|due| due.parse().ok());
    due.unwrap_or_else(|| tags_code(view.property(properties::TAGS)))
}

/// For each deleted topic the position after its last deletion. Queues have no messages from before.
fn deletions(store: &Path) -> std::io::Result<HashMap<String, u64>> {
    let mut deleted = HashMap::new();
    let mut walk = LogWalker::new(store)?;
    while let Some((header, bytes)) = walk.next()? {
        if header.kind != EntryKind::Normal {
            continue;
        }
        // In an entry, a deletion is alone or comes before messages.
        for record in records(bytes).map_while(Result::ok) {
            if let Record::Command(bytes) = record
                && let DecodedCommand::Known(Command::DeleteTopic { topic, .. }) =
                    Command::read(bytes)
            {
                deleted.insert(topic, header.position + u64::from(header.size));
            }
        }
    }
    Ok(deleted)
}

/// Compares a log with the consume queues beside it. Not every log continues after `common`. Returns the number of
/// entries.
fn queues(
    replica: usize,
    store: &Path,
    common: u64,
    found: &mut Anomalies,
) -> std::io::Result<u64> {
    let deleted = deletions(store)?;
    let mut walk = LogWalker::new(store)?;
    let dir = store.join("consumequeue");
    let open = || QueueTable::open(Arc::new(ReadOnlyFs), dir.clone()).ok();
    let opened = dir.join("queues.packed").exists().then(open).flatten();
    let mut files = QueueFiles {
        dir,
        table: opened.map(|opened| opened.table),
        files: HashMap::new(),
    };
    let clean = !store.join("abort").exists();
    let mut compared = 0;
    let mut ends: BTreeMap<(String, i32), u64> = BTreeMap::new();
    while let Some((header, bytes)) = walk.next()? {
        if header.kind != EntryKind::Normal {
            continue;
        }
        for record in records(bytes) {
            let (at, message) = match record {
                Ok(Record::Message { at, bytes }) => (at, bytes),
                Ok(Record::Command(_)) => continue,
                Err(error) => {
                    let why = error.to_string();
                    found.add("bad-record", || json!({"replica": replica, "why": why}));
                    break;
                }
            };
            let Ok(view) = StoredRecord::parse(message) else {
                found.add(
                    "bad-record",
                    || json!({"replica": replica, "position": header.position}),
                );
                continue;
            };
            let transaction = sysflag::transaction_type(view.sys_flag());
            if transaction == sysflag::TRANSACTION_PREPARED
                || transaction == sysflag::TRANSACTION_ROLLBACK
            {
                continue;
            }
            // A batch that is one message has several offsets.
            let offsets = view.queue_offsets();
            let (Ok(first), Ok(end_of_message)) =
                (u64::try_from(offsets.start), u64::try_from(offsets.end))
            else {
                continue;
            };
            let (topic, queue) = (view.topic().to_owned(), view.queue_id());
            let position = header.position + at as u64;
            let gone = deleted.get(&topic).is_some_and(|at| position < *at);
            if gone || topic.len() > LONGEST_DIRECTORY {
                continue;
            }
            let wanted = (position as i64, message.len() as u32, code(&view));
            for offset in first..end_of_message {
                let is = files.entry(&topic, queue, offset);
                compared += 1;
                // Queue files are written late; a killed replica rebuilds the rest from its log. Messages that a leader
                // stored after the others had stopped were never committed.
                let behind = is.is_none() && (!clean || header.position >= common);
                if (is != Some(wanted) && !behind) || view.physical_offset() != wanted.0 {
                    found.add("queue-differs", || {
                        json!({"replica": replica, "topic": topic, "queue": queue, "offset": offset,
                            "log": wanted, "file": is})
                    });
                }
            }
            let end = ends.entry((topic, queue)).or_default();
            *end = end_of_message.max(*end);
        }
    }
    for ((topic, queue), end) in ends {
        if let Some(is) = files.entry(&topic, queue, end) {
            found.add("queue-beyond-log", || {
                json!({"replica": replica, "topic": topic, "queue": queue, "offset": end, "file": is})
            });
        }
    }
    Ok(compared)
}

#[cfg(test)]
mod tests;
