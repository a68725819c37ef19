//! From which replica a consumer should read: the leader, unless followers may serve (`slaveReadEnable`) and the
//! consumer is so far behind that its messages have likely left the leader's memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use raftmq_remoting::offset_jump;

use crate::set::BrokerSet;

/// The leader's id in answers.
pub const LEADER: i64 = 0;

/// Whether a queue's first message has this offset: 0, or the first one after a jump.
pub fn is_first_offset(offset: i64) -> bool {
    offset == 0 || offset_jump::is_target(offset)
}

/// Whether no message has expired in a queue that begins at `min`.
pub(crate) fn is_whole_queue(set: &BrokerSet, topic: &str, min: i64) -> bool {
    is_first_offset(min) || set.successor_start(topic) == Some(min)
}

/// See the module's text.
pub struct ReplicaChoice {
    set: Arc<BrokerSet>,
    /// Bytes of the newest messages that are expected to be in memory.
    memory_bytes: AtomicI64,
}

impl ReplicaChoice {
    pub fn new(set: Arc<BrokerSet>) -> Self {
        let percent = set.config().memory_ratio;
        Self {
            set,
            memory_bytes: AtomicI64::new(memory_bytes(percent)),
        }
    }

    /// Whether a position lies so far before the log's end that it has likely left this machine's memory.
    pub fn is_far_behind(&self, position: i64) -> bool {
        let end = self.set.replica.log_range().1;
        end - position > self.memory_bytes.load(Ordering::Relaxed)
    }

    /// Whether a queue still has its first message, and has it in memory.
    pub fn starts_in_memory(&self, topic: &str, queue_id: i32) -> bool {
        let (min, max) = self.set.queue_range(topic, queue_id);
        if !is_whole_queue(&self.set, topic, min) || min == max {
            return false;
        }
        match self.set.queue_entries(topic, queue_id, min, 1) {
            Ok(entries) => {
                let first = entries.local().and_then(|mut entries| entries.pop());
                first.is_some_and(|entry| !self.is_far_behind(entry.physical_offset))
            }
            Err(error) => {
                tracing::error!(topic, queue_id, %error, "the first entry of a queue cannot be read");
                false
            }
        }
    }

    /// Whether [`Self::starts_in_memory`] would wait for the disk.
    pub(crate) fn start_needs_disk(&self, topic: &str, queue_id: i32) -> bool {
        let (set, min) = (&self.set, self.set.queue_range(topic, queue_id).0);
        is_whole_queue(set, topic, min) && set.cached_entries(topic, queue_id, min, 1).is_none()
    }

    /// The id of the replica to read from, for a consumer whose last message lies at `position`. A follower that its group
    /// `prefers` comes first.
    pub fn suggest(&self, prefers: i64, position: i64) -> i64 {
        if !self.set.config().slave_read || !self.is_far_behind(position) {
            return LEADER;
        }
        let role = self.set.replica.role();
        if !role.serving {
            return role.me.broker_id as i64;
        }
        let members = role.members_without_standbys();
        let others = members.filter(|member| member.node_id != role.me.node_id);
        let mut ids = others.map(|member| member.broker_id as i64);
        let first = ids.clone().next();
        let preferred = ids.find(|id| *id == prefers);
        preferred.or(first).unwrap_or(LEADER)
    }

    /// Changes how many bytes are expected to be in memory: for tests, whose messages all are.
    pub fn set_memory_bytes(&self, bytes: i64) {
        self.memory_bytes.store(bytes, Ordering::Relaxed);
    }
}

fn memory_bytes(percent: u64) -> i64 {
    let total = raftmq_server::limits::memory_bytes();
    i64::try_from(total / 100 * percent).unwrap_or(i64::MAX)
}
