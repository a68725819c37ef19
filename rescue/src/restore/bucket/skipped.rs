//! Measures which queue offsets a skipped part of the log had, from the offsets of the messages before and behind it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use anyhow::bail;
use raftmq_store::Command;
use raftmq_store::commitlog::format::{EntryKind, Record, records};
use raftmq_store::commitlog::queue_offsets::QueueOffsets;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::snapshots::{SnapshotItem, SnapshotReader};
use raftmq_store::stored::queued_view;
use raftmq_store::vfs::ReadOnlyFs;
use raftmq_tiered::backup::restore::Gap;
use raftmq_tiered::format::is_cold_topic;

use crate::time;

/// A gap and the messages that are known to have been in it.
pub struct Skipped {
    pub gap: Gap,
    /// The topic, the queue id and the offsets.
    lost: Vec<(String, i32, Range<i64>)>,
}

impl Skipped {
    /// The commands that let the queues go on behind the lost offsets.
    pub fn commands(&self) -> Vec<Command> {
        let skip = |(topic, queue_id, offsets): &(String, i32, Range<i64>)| Command::StartQueue {
            topic: topic.clone(),
            queue_id: *queue_id,
            next: offsets.end,
        };
        self.lost.iter().map(skip).collect()
    }

    /// Describes the loss for the operator.
    pub fn statement(&self) -> String {
        let Gap {
            indexes, positions, ..
        } = &self.gap;
        let after = self.gap.after_ms.map(time::show);
        let mut text = format!(
            "the entries {} to {} were skipped (positions {} to {}). The set had committed them between {} and {}. Their \
            messages are lost, and so are their changes of topics, groups, users, settings and consumer offsets:",
            indexes.start,
            indexes.end - 1,
            positions.start,
            positions.end,
            after.as_deref().unwrap_or("the start of the restored log"),
            time::show(self.gap.until_ms)
        );
        let mut pending = 0;
        for (topic, id, Range { start, end }) in &self.lost {
            match is_cold_topic(topic) {
                true => {
                    text += &format!(
                        "\n  {topic}, queue {id}: the offsets {start} to {}",
                        end - 1
                    )
                }
                false => pending += end - start,
            }
        }
        if pending > 0 {
            text += &format!("\n  delayed and half messages: up to {pending}");
        }
        text + "\n  A queue without a later message may have lost its last messages, which cannot be counted."
    }
}

/// Follows the queue offsets through a log with gaps.
pub struct Scan {
    ends: QueueOffsets,
    /// The ends of the queues that have had a message since the last gap.
    seen: QueueOffsets,
    /// The gaps that lie ahead, the next one last.
    ahead: Vec<Gap>,
    passed: Vec<Skipped>,
    /// The topics that have messages behind a gap.
    topics: BTreeSet<String>,
}

impl Scan {
    /// Begins behind the snapshot in this file, or with the first entry of a log.
    pub fn begin(snapshot: Option<&Path>, gaps: &[Gap]) -> anyhow::Result<Self> {
        let mut ends = QueueOffsets::default();
        if let Some(path) = snapshot {
            let mut reader = SnapshotReader::open(&ReadOnlyFs, path)?;
            while let Some(items) = reader.next()? {
                for item in items {
                    if let SnapshotItem::Queue(topic, id, next) = item {
                        ends.set(&topic, id, next);
                    }
                }
            }
        }
        Ok(Self {
            ends,
            seen: QueueOffsets::default(),
            ahead: gaps.iter().rev().cloned().collect(),
            passed: Vec::new(),
            topics: BTreeSet::new(),
        })
    }

    /// Takes the next entry that the backup has.
    pub fn add(&mut self, entry: &RawEntry) -> anyhow::Result<()> {
        let index = entry.header.index;
        if let Some(gap) = self.ahead.pop_if(|gap| gap.indexes.end <= index) {
            let lost = Vec::new();
            self.passed.push(Skipped { gap, lost });
            self.seen = QueueOffsets::default();
        }
        let is_normal = entry.header.kind == EntryKind::Normal;
        if let Some(skipped) = self.passed.last_mut().filter(|_| is_normal) {
            let messages = records(&entry.bytes).filter_map(|record| match record {
                Ok(Record::Message { bytes, .. }) => queued_view(bytes),
                _ => None,
            });
            for message in messages {
                let (topic, id, first) =
                    (message.topic(), message.queue_id(), message.queue_offset());
                if self.seen.get(topic, id) > 0 {
                    continue;
                }
                self.seen.set(topic, id, first + 1);
                self.topics.insert(topic.to_owned());
                let end = self.ends.get(topic, id);
                if first < end {
                    let time = skipped.gap.after_ms.map(time::show);
                    let way_out =
                        time.map(|time| format!(". --until {time} restores what lies before it"));
                    bail!(
                        "the damaged part cannot be skipped, because the topic {topic} was deleted there and then used again{}",
                        way_out.unwrap_or_default()
                    );
                } else if first > end {
                    skipped.lost.push((topic.to_owned(), id, end..first));
                    self.ends.set(topic, id, first);
                }
            }
        }
        Ok(self.ends.follow(&entry.header, &entry.bytes)?)
    }

    /// Returns all gaps in order, and the topics that have messages behind one and were not deleted afterwards.
    pub fn finish(mut self) -> (Vec<Skipped>, BTreeSet<String>) {
        // With `--until` the restore may end before the first entry behind a gap.
        let unreached = self.ahead.into_iter().rev();
        self.passed.extend(unreached.map(|gap| Skipped {
            gap,
            lost: Vec::new(),
        }));
        self.passed.iter_mut().for_each(|one| {
            one.lost.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
        });
        let existing: BTreeSet<&str> = self.ends.iter().map(|(topic, ..)| topic).collect();
        (self.topics).retain(|topic| is_cold_topic(topic) && existing.contains(topic.as_str()));
        (self.passed, self.topics)
    }
}
