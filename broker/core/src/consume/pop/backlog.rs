//! Tells on any replica whether a pop at the leader may find messages. So a consumer can wait for several sets without a held pop.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ahash::HashMap;
use parking_lot::Mutex;
use raftmq_raft::Arrived;
use tokio::sync::Notify;

use super::Pops;
use crate::consume::offsets::unread;
use crate::names::{PopTopic, retry_topic};

/// A group's backlog in a set. It has another value whenever a message has arrived, or was popped or acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog(u64);

/// The tasks to wake when a topic gets a message. Each belongs to a consumer that has a seat in an account, which bounds them.
#[derive(Default)]
pub struct Watchers {
    /// By topic, and then by the address of the `Notify`.
    topics: Mutex<HashMap<String, HashMap<usize, Arc<Notify>>>>,
    count: AtomicUsize,
}

impl Watchers {
    pub fn is_empty(&self) -> bool {
        self.count.load(Ordering::SeqCst) == 0
    }

    /// Runs on a Raft thread.
    pub fn arrived(&self, messages: &[Arrived]) {
        if self.is_empty() {
            return;
        }
        let topics = self.topics.lock();
        for run in messages.chunk_by(|a, b| a.topic == b.topic) {
            let watchers = topics.get(run[0].topic.as_str()).into_iter();
            watchers
                .flat_map(HashMap::values)
                .for_each(|one| one.notify_one());
        }
    }
}

/// A topic and the retry topics from which a group gets its messages again.
pub struct GroupTopics {
    group: String,
    topics: [String; 4],
}

impl GroupTopics {
    pub fn new(group: &str, topic: &str) -> Self {
        let [own, first, second] = PopTopic::ALL.map(|kind| kind.topic(group, topic));
        Self {
            group: group.to_owned(),
            topics: [own, first, second, retry_topic(group)],
        }
    }
}

/// Notifies of new messages until it is dropped.
pub struct Watch<'a> {
    watchers: &'a Watchers,
    topics: &'a [String],
    id: usize,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let mut all = self.watchers.topics.lock();
        for topic in self.topics {
            if all
                .get_mut(topic)
                .is_some_and(|own| own.remove(&self.id).is_some() && own.is_empty())
            {
                all.remove(topic);
            }
        }
        self.watchers.count.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Pops {
    /// Notifies `arrival` of each message that this replica applies in these topics.
    pub fn watch<'a>(&'a self, of: &'a GroupTopics, arrival: &Arc<Notify>) -> Watch<'a> {
        let (watchers, topics, id) = (&self.watchers, &of.topics, Arc::as_ptr(arrival).addr());
        watchers.count.fetch_add(1, Ordering::SeqCst);
        let mut all = watchers.topics.lock();
        for topic in topics {
            all.entry(topic.clone())
                .or_default()
                .insert(id, arrival.clone());
        }
        Watch {
            watchers,
            topics,
            id,
        }
    }

    /// None: as far as this replica has applied the log, a pop would find nothing and change nothing.
    pub fn backlog(&self, of: &GroupTopics) -> Option<Backlog> {
        let (set, group, mut hasher) = (&self.set, of.group.as_str(), None);
        if !self.is_readable(&of.topics[0]) {
            return None;
        }
        let popped = set.state().popped();
        let is_new = set.state().offset(group, &of.topics[0], 0).is_none();
        for topic in &of.topics {
            for queue_id in set.read_queues(topic) {
                let (unread, in_flight) = (
                    unread(set, group, topic, queue_id),
                    popped.in_flight(group, topic, queue_id),
                );
                // An ordered message becomes visible again without being stored again.
                let may_return = in_flight > 0 && popped.in_order(group, topic, queue_id).is_some();
                if is_new || may_return || !unread.is_empty() {
                    (queue_id, unread, in_flight)
                        .hash(hasher.get_or_insert_with(DefaultHasher::new));
                }
            }
        }
        hasher.map(|hasher| Backlog(hasher.finish()))
    }
}
