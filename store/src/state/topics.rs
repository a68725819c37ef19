//! Topics and the version of their table.

use std::sync::Arc;

use raftmq_remoting::body::{DataVersion, TopicConfig};

use super::rows::json;
use super::{AppliedState, TOPIC_VERSION, Touched};
use crate::command::TopicOut;
use crate::error::Result;
use crate::kv::{Batch, Family};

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
        *self.topic_version.read()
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
        self.topics
            .write()
            .insert(config.topic_name.clone(), Arc::new(config));
        self.topics_moved(now_ms, batch, touched)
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
        self.topics_moved(now_ms, batch, touched)
    }

    fn topics_moved(&self, now_ms: i64, batch: &mut Batch, touched: &mut Touched) -> Result<()> {
        let next = Self::next_version(&self.topic_version, now_ms);
        self.put(batch, Family::Meta, TOPIC_VERSION, json(&next)?);
        *self.topic_version.write() = next;
        touched.topics = true;
        Ok(())
    }
}
