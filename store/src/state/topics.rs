//! Topics and the version of their table.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use raftmq_remoting::body::{DataVersion, TopicConfig};

use super::rows::json;
use super::{AppliedState, TOPIC_VERSION, Touched};
use crate::command::TopicOut;
use crate::error::Result;
use crate::kv::{Batch, Family};

/// The latest changes of topics that are remembered.
const MAX_CHANGES: usize = 4_096;

/// The version of the topic table, and the changes that led to it.
#[derive(Default)]
pub(super) struct TopicVersion {
    current: DataVersion,
    /// One topic for each step of the counter, the latest last. They are not stored.
    changed: VecDeque<String>,
}

impl From<DataVersion> for TopicVersion {
    fn from(current: DataVersion) -> Self {
        Self {
            current,
            changed: VecDeque::new(),
        }
    }
}

impl TopicVersion {
    fn advance(&mut self, topic: &str, now_ms: i64) -> DataVersion {
        if self.changed.len() == MAX_CHANGES {
            self.changed.pop_front();
        }
        self.changed.push_back(topic.to_owned());
        self.current = AppliedState::next_version(self.current, now_ms);
        self.current
    }

    fn changed_since(&self, counter: i64) -> Option<BTreeSet<String>> {
        let steps = usize::try_from(self.current.counter.checked_sub(counter)?).ok()?;
        let first = self.changed.len().checked_sub(steps)?;
        Some(self.changed.range(first..).cloned().collect())
    }
}

impl AppliedState {
    /// One topic.
    pub fn topic(&self, name: &str) -> Option<Arc<TopicConfig>> {
        self.topics.read().get(name).cloned()
    }

    /// All topics, unsorted.
    pub fn topics(&self) -> Vec<Arc<TopicConfig>> {
        self.topics.read().values().cloned().collect()
    }

    /// Version of the topic table. `state_version` is 0 here; the broker sets it to its term when it registers.
    pub fn topic_version(&self) -> DataVersion {
        self.topic_version.read().current
    }

    /// Number of topics.
    pub fn topic_count(&self) -> usize {
        self.topics.read().len()
    }

    /// The topics that were created, changed or deleted since the version had this counter. None: that is too long ago.
    pub fn topics_changed_since(&self, counter: i64) -> Option<BTreeSet<String>> {
        self.topic_version.read().changed_since(counter)
    }

    pub(super) fn put_topic(
        &self,
        config: TopicConfig,
        now_ms: i64,
        batch: &mut Batch,
        touched: &mut Touched,
    ) -> Result<()> {
        let key = config.topic_name.as_bytes();
        self.put(batch, Family::Topics, key, json(&TopicOut(&config))?);
        let name = config.topic_name.clone();
        self.topics.write().insert(name.clone(), Arc::new(config));
        self.topics_moved(&name, now_ms, batch, touched)
    }

    /// Deletes a topic and its consumer offsets.
    pub(super) fn delete_topic(
        &self,
        topic: &str,
        now_ms: i64,
        batch: &mut Batch,
        touched: &mut Touched,
    ) -> Result<()> {
        self.delete(batch, Family::Topics, topic.as_bytes());
        self.topics.write().remove(topic);
        self.forget_offsets_of_topic(topic, batch);
        self.popped.forget(|_, name| name == topic, batch);
        self.topics_moved(topic, now_ms, batch, touched)
    }

    fn topics_moved(
        &self,
        topic: &str,
        now_ms: i64,
        batch: &mut Batch,
        touched: &mut Touched,
    ) -> Result<()> {
        let next = self.topic_version.write().advance(topic, now_ms);
        self.put(batch, Family::Meta, TOPIC_VERSION, json(&next)?);
        touched.topics = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_of_topics_are_listed_completely_or_not_at_all() {
        let mut version = TopicVersion::from(DataVersion {
            counter: 7,
            ..DataVersion::default()
        });
        assert_eq!(version.changed_since(7), Some(BTreeSet::new()));
        assert_eq!(
            (version.changed_since(6), version.changed_since(8)),
            (None, None)
        );
        for n in 0..=MAX_CHANGES {
            version.advance(&n.to_string(), 0);
        }
        assert_eq!(version.changed_since(7), None);
        let all_but_first = (1..=MAX_CHANGES).map(|n| n.to_string());
        assert_eq!(version.changed_since(8), Some(all_but_first.collect()));
    }
}
