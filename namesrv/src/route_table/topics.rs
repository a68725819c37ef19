//! Changes of topics by administrators: deletion, registration of one topic, write permission of a whole set.

use raftmq_remoting::body::QueueData;
use raftmq_remoting::message::perm;
use raftmq_remoting::names::OFFSET_MOVED_TOPIC;

use super::queues::topic_bytes;
use super::{MAX_BYTES, RouteTable, TopicQueues};

impl RouteTable {
    /// DELETE_TOPIC_IN_NAMESRV: removes a topic, everywhere or from the sets of one cluster. It comes back if a broker still registers it.
    pub fn delete_topic(&self, topic: &str, cluster: Option<&str>) {
        let mut state = self.state.write();
        let state = &mut *state;
        state.ordered.forget_topic(topic, cluster);
        let Some(mut brokers) = state.topics.remove(topic) else {
            return;
        };
        state.bytes -= topic_bytes(topic) + brokers.bytes();
        if let Some(cluster) = cluster {
            brokers.retain(|at| {
                let set = state.sets.get(&*at.broker_name);
                set.is_none_or(|s| s.cluster != cluster)
            });
            if !brokers.is_empty() {
                state.bytes += topic_bytes(topic) + brokers.bytes();
                state.topics.insert(topic.to_owned(), brokers);
            }
        }
    }

    /// REGISTER_TOPIC_IN_NAMESRV: sets the queues of one topic at the sets in `queues`. Unknown sets are skipped. False: the table is full.
    pub fn register_topic(&self, topic: &str, queues: Vec<QueueData>) -> bool {
        let mut state = self.state.write();
        let state = &mut *state;
        let known = queues.into_iter().filter_map(|q| {
            let set = state.sets.get(&q.broker_name)?;
            Some(TopicQueues {
                broker_name: set.name.clone(),
                perm: if set.write_wiped {
                    q.perm & !perm::WRITE
                } else {
                    q.perm
                },
                read_queue_nums: q.read_queue_nums,
                write_queue_nums: q.write_queue_nums,
                topic_sys_flag: q.topic_sys_flag,
                mapping: None,
            })
        });
        let known = Vec::from_iter(known);
        if known.is_empty() {
            return true;
        }
        if state.bytes >= MAX_BYTES {
            return false;
        }
        for at in known {
            state.put(topic.to_owned(), at);
        }
        true
    }

    /// WIPE_WRITE_PERM_OF_BROKER: removes write permission from all topics of a set, until an administrator restores it or the whole set has left.
    /// Registrations do not restore it. Returns the number of topics.
    pub fn wipe_write_permission(&self, broker_name: &str) -> usize {
        let mut state = self.state.write();
        if let Some(set) = state.sets.get_mut(broker_name) {
            set.write_wiped = true;
        }
        state.edit_permissions(broker_name, |p| p & !perm::WRITE)
    }

    /// Whether no set of a cluster has write permission. It looks at a topic that every broker has and no operator can change.
    pub(crate) fn is_read_only(&self, cluster: &str) -> bool {
        let state = self.state.read();
        let queues = state
            .topics
            .get(OFFSET_MOVED_TOPIC)
            .into_iter()
            .flat_map(|sets| sets.iter());
        let of_cluster = queues.filter(|one| {
            state
                .sets
                .get(&*one.broker_name)
                .is_some_and(|set| set.cluster == cluster)
        });
        of_cluster.map(|one| perm::is_writable(one.perm)).max() == Some(false)
    }

    /// ADD_WRITE_PERM_OF_BROKER: makes all topics of a set readable and writable. Returns their number.
    pub fn add_write_permission(&self, broker_name: &str) -> usize {
        let mut state = self.state.write();
        if let Some(set) = state.sets.get_mut(broker_name) {
            set.write_wiped = false;
        }
        state.edit_permissions(broker_name, |_| perm::READ | perm::WRITE)
    }
}
