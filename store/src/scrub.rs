//! The scrubber reads the whole log slowly, again and again. It verifies every entry's checksum, compares every message
//! with its entry in the consume queue, and verifies the key index of every segment. Wrong derived files are rebuilt
//! from the log. Damage of the log itself is noted, and the Raft layer repairs it from other replicas.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::commitlog::CommitLog;
use crate::commitlog::damage::Damage;
use crate::commitlog::format::{EntryKind, Record, records};
use crate::commitlog::tail::RawEntry;
use crate::consume_queue::{QueueEntry, QueueTable};
use crate::error::{Result, StoreError};
use crate::io_error::is_damage;
use crate::key_index::KeyIndex;
use crate::repair::is_backed;
use crate::stored::queued_view;

/// Bytes read at once.
const CHUNK: usize = 1024 * 1024;
/// The next pass begins when so many bytes could have been read since the last one began. Otherwise a short log with
/// many queues would be read all the time.
const SHORTEST_PASS: u64 = 512 << 20;
/// At most the budget of this many seconds is saved up.
const MAX_ELAPSED: f64 = 5.0;

/// Counters of the background work, for metrics.
#[derive(Debug, Default)]
pub struct HousekeepingCounters {
    /// Bytes of log that were verified since the start.
    pub scrubbed_bytes: AtomicU64,
    /// Present position of the scrubber, bytes.
    pub scrub_position: AtomicU64,
    /// Number of complete passes over the log.
    pub scrub_passes: AtomicU64,
    /// Number of repaired consume queues.
    pub repaired_queues: AtomicU64,
    /// Number of segments whose keys were indexed again.
    pub repaired_indexes: AtomicU64,
}

/// Bytes that may be read for this time, at a rate in bytes a second.
pub fn budget(elapsed: Duration, rate: u64) -> f64 {
    elapsed.as_secs_f64().min(MAX_ELAPSED) * rate as f64
}

/// The scrubber and its position.
pub struct Scrubber {
    rate: u64,
    /// Position of the next entry; `None` at the beginning of a pass.
    at: Option<u64>,
    budget: f64,
}

impl Scrubber {
    /// Reads `rate` bytes a second.
    pub fn new(rate: u64) -> Self {
        Self {
            rate,
            at: None,
            budget: 0.0,
        }
    }

    /// Reads as much as the elapsed time allows.
    pub fn run(
        &mut self,
        elapsed: Duration,
        log: &CommitLog,
        queues: &QueueTable,
        keys: &KeyIndex,
        applied: u64,
        progress: &HousekeepingCounters,
    ) -> Result<()> {
        self.budget += budget(elapsed, self.rate);
        self.budget = self.budget.min(self.rate as f64 * MAX_ELAPSED);
        while self.budget > 0.0 {
            let at = self.at.unwrap_or(0).max(log.start());
            if at >= applied {
                self.at = None;
                self.budget = 0.0;
                let read = at - log.start();
                if read > 0 {
                    progress.scrub_passes.fetch_add(1, Ordering::Relaxed);
                    self.budget = -(SHORTEST_PASS.saturating_sub(read) as f64);
                }
                return Ok(());
            }
            let entries = match log.read_range(at, CHUNK) {
                Ok(entries) => entries,
                Err(error) => {
                    // The damage is noted, so this continues behind it. Between `at` and the next segment there is only
                    // a pad.
                    let next_segment = (at / log.segment_size() + 1) * log.segment_size();
                    let is_here =
                        |d: &Damage| at < d.to && (d.from <= at || d.from == next_segment);
                    let behind = log.damage().into_iter().find(is_here);
                    // A state from a snapshot ends behind the pad of its segment, where no entry is committed yet.
                    let is_pad = matches!(error, StoreError::NotCommitted { .. });
                    if behind.is_none() && is_pad && applied == next_segment {
                        self.at = Some(applied);
                        continue;
                    }
                    self.at = behind.map(|d| d.to);
                    return match behind {
                        Some(_) => Ok(()),
                        None => Err(error),
                    };
                }
            };
            let mut end = at;
            let mut expected = Expected::new();
            for entry in entries.iter().take_while(|e| e.end() <= applied) {
                expect(entry, &mut expected);
                end = entry.end();
            }
            check_queues(&expected, log, queues)?;
            if end == at {
                // The last entries are committed but not applied yet.
                self.at = None;
                return Ok(());
            }
            let size = log.segment_size();
            for nth in at / size..end / size {
                keys.verify(nth * size)?;
            }
            self.at = Some(end);
            self.budget -= (end - at) as f64;
            progress
                .scrubbed_bytes
                .fetch_add(end - at, Ordering::Relaxed);
            progress.scrub_position.store(end, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The entries that the queues must have for a part of the log.
type Expected<'a> = BTreeMap<(&'a str, i32), Vec<QueueEntry>>;

fn expect<'a>(entry: &'a RawEntry, expected: &mut Expected<'a>) {
    if entry.header.kind != EntryKind::Normal {
        return;
    }
    for record in records(&entry.bytes) {
        let Ok(Record::Message { at, bytes }) = record else {
            continue;
        };
        let Some(view) = queued_view(bytes) else {
            continue;
        };
        let physical_offset = (entry.header.position + at as u64) as i64;
        let queue = (view.topic(), view.queue_id());
        let all = QueueEntry::all_of(&view, physical_offset);
        expected.entry(queue).or_default().extend(all);
    }
}

fn check_queues(expected: &Expected<'_>, log: &CommitLog, queues: &QueueTable) -> Result<()> {
    for (&(topic, id), expected) in expected {
        // The topic may have been deleted and created again, with lower offsets.
        let Some(queue) = queues.get(topic, id) else {
            continue;
        };
        for run in expected.chunk_by(|a, b| a.queue_offset + 1 == b.queue_offset) {
            // Trimmed entries, and those of an earlier topic with the same name, are not read.
            let wrong = match queue.read(run[0].queue_offset, run.len()) {
                Ok(found) => found
                    .into_iter()
                    .find(|found| found.contradicts(run, || is_backed(log, (topic, id), found))),
                Err(error) if is_damage(&error) => Some(run[0]),
                Err(error) => return Err(error),
            };
            if let Some(wrong) = wrong {
                let offset = wrong.queue_offset;
                tracing::error!(
                    topic,
                    queue = id,
                    offset,
                    "a consume queue contradicts the log"
                );
                queues.mark_damaged(topic, id);
            }
        }
    }
    Ok(())
}
