//! The queues of a topic at each broker set, and their memory.
//!
//! There may be a million topics, and most of them are at few sets. So each topic has a sorted list and not a map. There may also be
//! hundreds of sets with the same topics, so a change at one set must not visit the entries of the others.

use std::sync::Arc;

use raftmq_remoting::body::QueueData;
use serde_json::Value;

/// A topic's queues at one set.
pub(super) struct TopicQueues {
    /// Shared by all topics of the set.
    pub broker_name: Arc<str>,
    pub perm: i32,
    pub read_queue_nums: i32,
    pub write_queue_nums: i32,
    pub topic_sys_flag: i32,
    /// The static topic's mapping at this broker, as it was registered.
    pub mapping: Option<Box<Value>>,
}

impl TopicQueues {
    pub fn data(&self) -> QueueData {
        QueueData {
            broker_name: (*self.broker_name).to_owned(),
            perm: self.perm,
            read_queue_nums: self.read_queue_nums,
            topic_sys_flag: self.topic_sys_flag,
            write_queue_nums: self.write_queue_nums,
        }
    }

    pub fn bytes(&self) -> usize {
        let mapping = self.mapping.as_deref().map_or(0, value_bytes);
        size_of::<Self>() + mapping
    }
}

/// A topic's queues at all sets, by broker name.
#[derive(Default)]
pub(super) struct Queues(Vec<TopicQueues>);

impl Queues {
    fn place(&self, broker_name: &str) -> Result<usize, usize> {
        self.0
            .binary_search_by(|at| (*at.broker_name).cmp(broker_name))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &TopicQueues> {
        self.0.iter()
    }

    pub fn get_mut(&mut self, broker_name: &str) -> Option<&mut TopicQueues> {
        let place = self.place(broker_name).ok()?;
        self.0.get_mut(place)
    }

    pub fn has(&self, broker_name: &str) -> bool {
        self.place(broker_name).is_ok()
    }

    /// Sets the topic's queues at a set, and returns those that they replace.
    pub fn put(&mut self, at: TopicQueues) -> Option<TopicQueues> {
        match self.place(&at.broker_name) {
            Ok(place) => Some(std::mem::replace(&mut self.0[place], at)),
            Err(place) => {
                self.0.reserve_exact(1);
                self.0.insert(place, at);
                None
            }
        }
    }

    pub fn remove(&mut self, broker_name: &str) -> Option<TopicQueues> {
        let place = self.place(broker_name).ok()?;
        Some(self.0.remove(place))
    }

    pub fn retain(&mut self, keep: impl FnMut(&TopicQueues) -> bool) {
        self.0.retain(keep);
    }

    /// Memory they take, roughly.
    pub fn bytes(&self) -> usize {
        self.iter().map(TopicQueues::bytes).sum()
    }
}

/// Memory a topic takes beside its queues, roughly.
pub(super) fn topic_bytes(topic: &str) -> usize {
    const FIXED: usize = 96;
    FIXED + topic.len()
}

/// Memory a mapping takes, roughly.
pub(super) fn value_bytes(value: &Value) -> usize {
    const MEMBER: usize = 64;
    let own = match value {
        Value::String(text) => text.len(),
        Value::Array(values) => values.iter().map(value_bytes).sum(),
        Value::Object(members) => {
            let member =
                |(name, value): (&String, &Value)| MEMBER + name.len() + value_bytes(value);
            members.iter().map(member).sum()
        }
        _ => 0,
    };
    size_of::<Value>() + own
}
