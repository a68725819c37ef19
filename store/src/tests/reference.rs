//! The expected result: the whole log applied to an empty store, without any crash.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_remoting::message::{StoredRecord, properties};

use crate::Store;
use crate::command::{Command, DecodedCommand};
use crate::commitlog::format::{EntryHeader, EntryKind, Record, records};
use crate::consume_queue::QueueEntry;
use crate::kv::{Batch, MemoryKv};
use crate::state::{AppliedState, Touched};
use crate::stored::is_queued;

/// The expected derived state.
pub struct Reference {
    queues: BTreeMap<(String, i32), Vec<QueueEntry>>,
    ends: BTreeMap<(String, i32), i64>,
    keys: BTreeMap<(String, String), Vec<u64>>,
    state: AppliedState,
}

impl Reference {
    /// Computes it from these entries, beginning with the log's first one.
    pub fn of(entries: &[Bytes]) -> Self {
        let mut queues: BTreeMap<(String, i32), Vec<QueueEntry>> = BTreeMap::new();
        let mut ends: BTreeMap<(String, i32), i64> = BTreeMap::new();
        let mut keys: BTreeMap<(String, String), Vec<u64>> = BTreeMap::new();
        let state = AppliedState::load(Arc::new(MemoryKv::default())).expect("empty");
        for bytes in entries {
            let header = EntryHeader::decode(bytes).expect("an entry");
            if header.kind != EntryKind::Normal {
                continue;
            }
            for record in records(bytes) {
                match record.expect("a record") {
                    Record::Message { at, bytes } => {
                        let view = StoredRecord::parse(bytes).expect("a message");
                        let position = (header.position + at as u64) as i64;
                        let topic = view.topic().to_owned();
                        let unique = view.property(properties::UNIQ_KEY).into_iter();
                        let more = view.property(properties::KEYS).unwrap_or_default();
                        for key in unique.chain(properties::split_keys(more)) {
                            let key = (topic.clone(), key.to_owned());
                            keys.entry(key).or_default().push(position as u64);
                        }
                        if is_queued(view.sys_flag()) {
                            let name = (topic, view.queue_id());
                            ends.insert(name.clone(), view.queue_offsets().end);
                            let queue = queues.entry(name).or_default();
                            queue.extend(QueueEntry::all_of(&view, position));
                        }
                    }
                    Record::Command(bytes) => {
                        let DecodedCommand::Known(command) = Command::read(bytes) else {
                            panic!("no command: {bytes:?}")
                        };
                        match &command {
                            Command::DeleteTopic { topic, .. } => {
                                queues.retain(|(name, _), _| name != topic);
                                ends.retain(|(name, _), _| name != topic);
                            }
                            Command::StartQueue {
                                topic,
                                queue_id,
                                next,
                            } => {
                                let name = (topic.clone(), *queue_id);
                                queues.entry(name.clone()).or_default();
                                let end = ends.entry(name).or_default();
                                *end = (*end).max(*next);
                            }
                            Command::RewindImport {
                                from, queues: cut, ..
                            } => {
                                for end in cut {
                                    let name = (end.topic.clone(), end.queue_id);
                                    let queue = queues.entry(name.clone()).or_default();
                                    queue.retain(|entry| entry.queue_offset < end.next);
                                    ends.insert(name, end.next);
                                }
                                let void = *from..header.position;
                                keys.values_mut()
                                    .for_each(|all| all.retain(|p| !void.contains(p)));
                            }
                            _ => {}
                        }
                        let (at, mut touched) = (header.position, Touched::default());
                        let applied = state.apply(command, at, &mut Batch::default(), &mut touched);
                        applied.expect("applies");
                    }
                }
            }
        }
        Self {
            queues,
            ends,
            keys,
            state,
        }
    }

    /// The next offset of every queue.
    pub fn ends(self) -> BTreeMap<(String, i32), i64> {
        self.ends
    }

    /// Whether a queue keeps a void message that lies before this position. Random imports can do that, real ones cannot.
    pub fn queues_void_before(&self, end: u64) -> bool {
        let positions = self.queues.values().flatten();
        let mut positions = positions.map(|entry| entry.physical_offset as u64);
        positions.any(|position| position < end && self.state.is_void(position))
    }

    /// Number of gaps between messages of a queue.
    pub fn gaps(&self) -> usize {
        let queues = self.queues.values();
        let follows = |pair: &&[QueueEntry]| pair[0].queue_offset + 1 < pair[1].queue_offset;
        queues
            .map(|queue| queue.windows(2).filter(follows).count())
            .sum()
    }

    /// Compares a store that has applied exactly those entries. The error names the difference.
    pub fn check(&self, store: &Store) -> Result<(), String> {
        let start = store.log.start();
        let names: Vec<(String, i32)> = store
            .queues
            .queues()
            .iter()
            .map(|(topic, id, _)| (topic.to_string(), *id))
            .collect();
        for (topic, id) in names {
            if !self.queues.contains_key(&(topic.clone(), id)) {
                let max = store.queues.get(&topic, id).map_or(0, |q| q.max());
                if max > 0 {
                    return Err(format!("queue {topic}-{id} should not be there"));
                }
            }
        }
        for ((topic, id), expected) in &self.queues {
            let end = self.ends.get(&(topic.clone(), *id)).copied().unwrap_or(0);
            let Some(queue) = store.queues.get(topic, *id) else {
                // A snapshot leaves out queues at offset 0.
                match end {
                    0 => continue,
                    _ => return Err(format!("no queue {topic}-{id}")),
                }
            };
            if queue.max() != end {
                return Err(format!(
                    "queue {topic}-{id} ends at {}, not {end}",
                    queue.max(),
                ));
            }
            let kept = expected
                .iter()
                .filter(|e| e.physical_offset as u64 >= start);
            let first = kept.clone().map(|e| e.queue_offset).next();
            // The first offset follows the log's start with the next housekeeping.
            if queue.min() > first.unwrap_or(end) {
                return Err(format!(
                    "queue {topic}-{id} begins too late: {}",
                    queue.min()
                ));
            }
            let from = first.unwrap_or(queue.max());
            let found = queue
                .read(from, expected.len())
                .map_err(|e| format!("queue {topic}-{id}: {e}"))?;
            if !found.iter().eq(kept.clone()) {
                let other = found.iter().zip(kept).find(|(a, b)| a != b);
                return Err(format!(
                    "queue {topic}-{id} differs from the log: {other:?}"
                ));
            }
        }
        for ((topic, key), expected) in &self.keys {
            let expected: Vec<u64> = expected
                .iter()
                .rev()
                .copied()
                .filter(|p| *p >= start)
                .collect();
            let found = crate::key_query::query(
                &store.keys,
                &store.log,
                topic,
                key,
                (i64::MIN, i64::MAX),
                usize::MAX,
                &|position| store.state.is_void(position),
            )
            .map_err(|e| e.to_string())?;
            let found: Vec<u64> = found
                .iter()
                .map(|r| StoredRecord::parse(r).expect("a record").physical_offset() as u64)
                .collect();
            if found != expected {
                let mut candidates = Vec::new();
                let _ = store
                    .keys
                    .query(topic, key, i64::MIN, i64::MAX, &mut |position| {
                        let read = store.log.read_record_at(position).map(|r| r.len());
                        candidates.push((position, read.map_err(|e| e.to_string())));
                        Ok(std::ops::ControlFlow::Continue(()))
                    });
                let found = (found, candidates);
                return Err(format!("key {key} of {topic}: {found:?}, not {expected:?}"));
            }
        }
        let topics = |state: &AppliedState| {
            let mut names: Vec<_> = state
                .topics()
                .iter()
                .map(|t| t.topic_name.clone())
                .collect();
            names.sort();
            names
        };
        if store.state.imported() != self.state.imported() {
            return Err(format!(
                "the import differs: {:?}, not {:?}",
                store.state.imported(),
                self.state.imported()
            ));
        }
        if topics(&store.state) != topics(&self.state) {
            return Err("topics differ".to_owned());
        }
        if store.state.topic_version() != self.state.topic_version() {
            return Err("topic versions differ".to_owned());
        }
        let offsets = |state: &AppliedState| {
            let mut all: Vec<_> = state
                .offsets_of("g")
                .into_iter()
                .map(|o| (o.topic, o.queue_id, o.offset))
                .collect();
            all.sort();
            all
        };
        let resets = |state: &AppliedState| {
            let mut resets = state.resets();
            assert_eq!(resets.len(), state.reset_count());
            resets.sort_by(|a, b| (&a.topic, a.queue_id).cmp(&(&b.topic, b.queue_id)));
            resets
        };
        if resets(&store.state) != resets(&self.state) {
            return Err(format!(
                "resets differ: {:?}, not {:?}",
                resets(&store.state),
                resets(&self.state)
            ));
        }
        if offsets(&store.state) != offsets(&self.state) {
            return Err(format!(
                "consumer offsets differ: {:?}, not {:?}",
                offsets(&store.state),
                offsets(&self.state)
            ));
        }
        Ok(())
    }
}

/// Directory of the store on the simulated disk.
pub fn dir() -> &'static Path {
    Path::new("/data/store")
}
