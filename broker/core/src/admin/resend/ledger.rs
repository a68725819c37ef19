//! The stored state of a consumer group's resends: one KV config for each group.

use raftmq_remoting::message::StoredRecord;
use raftmq_store::Command;
use serde::{Deserialize, Serialize};

use super::ranges::OffsetRanges;
use crate::names;
use crate::set::BrokerSet;
use crate::set::read::timed_reads::is_hang;

/// The key is the name of the group.
const NAMESPACE: &str = "deadLetterResends";
/// Brokers store all dead letters of a group in this queue.
pub const QUEUE: i32 = 0;
/// Ranges of resent offsets that a group keeps. Beyond that the oldest marks are dropped.
const MAX_MARKED_RANGES: usize = 1_024;

/// A job in one set.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Job {
    /// The same in all sets: when the job was started, ms since 1970.
    pub id: i64,
    pub state: JobState,
    pub user: Option<String>,
    /// None: the group's retry topic.
    pub topic: Option<String>,
    pub per_second: u32,
    pub pending: OffsetRanges,
    pub total: i64,
    pub sent: i64,
    /// Dead letters that have expired, or cannot be resent.
    pub skipped: i64,
    /// The first topics to which it has sent.
    pub topics: Vec<String>,
    /// Why the job has failed, or the last dead letter was skipped.
    pub error: Option<String>,
}

/// The job of several sets has the highest state of its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum JobState {
    Done,
    Cancelled,
    Failed,
    Running,
}

impl JobState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
            Self::Running => "running",
        }
    }
}

impl Job {
    pub fn end(&mut self, state: JobState) {
        self.state = state;
        self.pending = OffsetRanges::default();
    }
}

/// The marks and the latest job of a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// Offsets of the dead letters that were resent.
    pub resent: OffsetRanges,
    pub job: Option<Job>,
    /// Offset and log position of the newest dead letter when this was stored. If the dead letter topic is deleted and created
    /// again, the same offsets belong to other messages.
    newest: Option<(i64, i64)>,
    /// The end of the log when this was stored. It tells the same for dead letters that are in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log_end: Option<u64>,
}

impl Ledger {
    /// The state as far as it is about dead letters that still exist. Reads the disk.
    pub fn load(set: &BrokerSet, group: &str) -> Self {
        let Some(mut ledger) = Self::stored(set, group) else {
            return Self::default();
        };
        let topic = names::dlq_topic(group);
        let (min, max) = set.queue_range(&topic, QUEUE);
        let is_same_queue = ledger.newest.is_none_or(|(offset, position)| {
            offset < max && position_of(set, &topic, offset).is_none_or(|now| now == position)
        });
        let is_deleted = |log_end| log_end < set.state().topic_birth(&topic);
        if !is_same_queue || ledger.log_end.is_some_and(is_deleted) {
            return Self::default();
        }
        ledger.resent.remove(0..min);
        ledger
    }

    fn stored(set: &BrokerSet, group: &str) -> Option<Self> {
        serde_json::from_str(&set.state().kv(NAMESPACE, group)?).ok()
    }

    /// The groups that have a stored state, and whether it has a running job.
    pub fn groups(set: &BrokerSet) -> Vec<(String, bool)> {
        let all = set.state().kvs(NAMESPACE).into_iter();
        all.map(|(group, text)| {
            let ledger: Self = serde_json::from_str(&text).unwrap_or_default();
            (group, ledger.running().is_some())
        })
        .collect()
    }

    pub fn running(&self) -> Option<&Job> {
        let job = self.job.as_ref();
        job.filter(|job| job.state == JobState::Running)
    }

    /// The command that stores it. Reads the disk.
    pub fn put(&mut self, set: &BrokerSet, group: &str) -> Command {
        let topic = names::dlq_topic(group);
        let last = set.last_before(&topic, QUEUE, set.queue_range(&topic, QUEUE).1);
        let newest = position_of(set, &topic, last).map(|position| (last, position));
        self.newest = newest.or(self.newest);
        let log_end = || set.replica.log_range().1 as u64;
        self.log_end = set.tiered.is_attached().then(log_end);
        self.resent.keep_highest(MAX_MARKED_RANGES);
        Command::PutKv {
            namespace: NAMESPACE.to_owned(),
            key: group.to_owned(),
            // Names and numbers can always be written.
            value: serde_json::to_string(self).unwrap_or_default(),
        }
    }

    pub fn delete(group: &str) -> Command {
        Command::DeleteKv {
            namespace: NAMESPACE.to_owned(),
            key: group.to_owned(),
        }
    }
}

/// The log position of a dead letter.
pub fn position_of(set: &BrokerSet, topic: &str, offset: i64) -> Option<i64> {
    let entry = set.local_entry(topic, QUEUE, offset.max(0))?;
    (entry.queue_offset == offset).then_some(entry.physical_offset)
}

/// Whether a message is a dead letter that was resent. Reads the disk.
pub fn is_resent(set: &BrokerSet, record: &StoredRecord<'_>) -> bool {
    let group = record.topic().strip_prefix(names::DLQ_PREFIX);
    group.is_some_and(|group| {
        let resent = Ledger::load(set, group).resent;
        record.queue_id() == QUEUE && resent.contains(record.queue_offset())
    })
}

/// How many of a group's dead letters were resent. Reads the disk.
pub fn resent_count(set: &BrokerSet, group: &str) -> i64 {
    let Some(stored) = Ledger::stored(set, group) else {
        return 0;
    };
    // The console lists all groups together, so it gets an unchecked count while the read of this queue hangs.
    if let Some((offset, _)) = stored.newest
        && let Err(error) = set.timed_entries(&names::dlq_topic(group), QUEUE, offset, 1)
        && is_hang(&error)
    {
        return stored.resent.count();
    }
    Ledger::load(set, group).resent.count()
}
