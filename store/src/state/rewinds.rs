//! The log position at which consumer offsets last did anything but advance: a reset, a commit that is not ahead, the
//! deletion of a topic or a group.
//!
//! The slave of a pair takes commits while its master is gone, and hands them over later. Such a commit must not undo a
//! rewind that the slave did not know of.
//!
//! The positions are KV configs under a hash of the names, so their number is bounded although they outlive topics and
//! groups. A collision only drops a slave's commit, and messages come twice.

use super::{AppliedState, Touched};
use crate::command::{Command, OffsetCommit};
use crate::crc::crc32c;
use crate::kv::Batch;
use crate::version;

const NAMESPACE: &str = "raftmq.rewinds";
/// The KV config with the master's acknowledgement level, which the log has before a slave joins. Other sets note no rewinds.
const HAS_SLAVE: (&str, &str) = ("raftmq.set", "ack");
/// Positions that are stored at most.
const BUCKETS: u32 = 1 << 16;

/// An empty name stands for all groups, or for all topics.
fn bucket(group: &str, topic: &str) -> String {
    let hash = crc32c(format!("{group}\0{topic}").as_bytes());
    (hash % BUCKETS).to_string()
}

impl AppliedState {
    /// Whether an entry at or after this log position has reset or deleted the offsets of a group in a topic.
    pub fn was_rewound_since(&self, group: &str, topic: &str, position: u64) -> bool {
        let scopes = [(group, topic), (group, ""), ("", topic)];
        scopes.into_iter().any(|(group, topic)| {
            let at = self.kv(NAMESPACE, &bucket(group, topic));
            at.and_then(|at| at.parse::<u64>().ok()) >= Some(position)
        })
    }

    /// Notes the rewinds of a command at the log position `at`, before it is applied.
    pub(super) fn note_rewinds(&self, command: &Command, at: u64, batch: &mut Batch) {
        if self.set_version() < version::SLAVES || self.kv(HAS_SLAVE.0, HAS_SLAVE.1).is_none() {
            return;
        }
        let of_queue = |one: &OffsetCommit| bucket(&one.group, &one.topic);
        let mut buckets: Vec<String> = match command {
            Command::DeleteTopic { topic, .. } => vec![bucket("", topic)],
            Command::DeleteGroup { group, .. } => vec![bucket(group, "")],
            Command::AssignOffsets { offsets, .. } => offsets.iter().map(of_queue).collect(),
            Command::CommitOffsets { offsets } => {
                let is_not_ahead = |one: &&OffsetCommit| {
                    self.offset(&one.group, &one.topic, one.queue_id) >= Some(one.offset)
                };
                offsets.iter().filter(is_not_ahead).map(of_queue).collect()
            }
            _ => return,
        };
        buckets.dedup();
        for key in buckets {
            // No observer reads these.
            let unobserved = &mut Touched::default();
            self.put_kv(NAMESPACE.to_owned(), key, at.to_string(), batch, unobserved);
        }
    }
}
