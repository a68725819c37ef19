//! The log position of the last deletion of each topic and group. It separates a deleted one from its successor with the same name.
//!
//! The positions are KV configs. The leader removes the oldest ones, which bounds their number.

use raftmq_remoting::message::{StoredRecord, properties};
use raftmq_remoting::names::{
    CHECK_MAX_TIME_TOPIC, HALF_TOPIC, RETRY_PREFIX, SCHEDULE_TOPIC, TIMER_TOPIC,
};

use super::{AppliedState, Touched};
use crate::command::Command;
use crate::kv::Batch;
use crate::version;

impl AppliedState {
    /// The namespace with the positions of [`Self::topic_deletion`], by topic.
    pub const TOPIC_DELETIONS: &str = "raftmq.topicDeletions";
    /// The namespace with the positions of [`Self::group_deletion`], by group.
    pub const GROUP_DELETIONS: &str = "raftmq.groupDeletions";

    /// The end of the entry that last deleted a topic.
    pub fn topic_deletion(&self, topic: &str) -> Option<u64> {
        self.kv(Self::TOPIC_DELETIONS, topic)?.parse().ok()
    }

    /// The end of the entry that last deleted a group with its offsets. A group that keeps its offsets stays the same group.
    pub fn group_deletion(&self, group: &str) -> Option<u64> {
        self.kv(Self::GROUP_DELETIONS, group)?.parse().ok()
    }

    /// Whether the topic of a message, or the group of a retry, was deleted after the message was stored.
    ///
    /// Code that copies a message must leave such a one out, because the copy would get a position after the deletion.
    pub fn predates_deletion(&self, record: &StoredRecord<'_>) -> bool {
        let position = u64::try_from(record.physical_offset()).ok();
        let is_deleted = |topic: &str| position < self.topic_deletion(topic);
        let real_topic = record.property(properties::REAL_TOPIC);
        let topic = match record.topic() {
            SCHEDULE_TOPIC | TIMER_TOPIC | HALF_TOPIC | CHECK_MAX_TIME_TOPIC => real_topic,
            own => Some(own),
        };
        // A POP retry has no such real topic. It is deleted with its retry topic.
        let retry_group = real_topic.filter(|_| real_topic == topic);
        let retry_group = retry_group.and_then(|name| name.strip_prefix(RETRY_PREFIX));
        topic.is_some_and(is_deleted)
            || retry_group.is_some_and(|group| {
                position < self.group_deletion(group)
                    || (record.property(properties::RETRY_TOPIC)).is_some_and(is_deleted)
            })
    }

    /// Records a command that deletes a topic or a group. Its entry ends at `entry_end`.
    pub(crate) fn record_deletion(&self, command: &Command, entry_end: u64, batch: &mut Batch) {
        let (namespace, name) = match command {
            Command::DeleteTopic { topic, .. } => (Self::TOPIC_DELETIONS, topic),
            Command::DeleteGroup {
                group,
                clean_offset: true,
                ..
            } => (Self::GROUP_DELETIONS, group),
            _ => return,
        };
        // An import deletes a topic only to restart its queues. The source broker decides which timers are pending.
        if self.set_version() >= version::DELETIONS && !self.is_importing() {
            let (position, unobserved) = (entry_end.to_string(), &mut Touched::default());
            self.put_kv(namespace.into(), name.clone(), position, batch, unobserved);
        }
    }
}
