//! Keeps a producer's list of queues while a set cannot take messages.
//!
//! Clients list the writable queues of the sets that have an id 0, and a queue selector hashes a key over that list. So a
//! route for clients keeps both, and a send to such a set fails instead of moving its key:
//!
//! - During an election the last master stays in every route. A follower in its place would make sends without a key wait
//!   for the election, while the dead address makes them try another set at once.
//! - An ordered topic keeps a set for as long as it is down or read-only, also across a restart of the name server.
//!
//! `orderTopicConf` is not used for this. It may be stale, and clients that do not sort queues as Java's does would change
//! their list when it appears.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::{BrokerData, QueueData, TopicConfig, TopicRouteData};
use raftmq_remoting::message::perm;
use serde::{Deserialize, Serialize};

use super::{BrokerSet, MASTER_ID, RouteTable};

/// Bytes of all [`OrderedQueues`], which share a file with other records. A set beyond that keeps its queues only in elections.
const MAX_ORDERED_BYTES: usize = 4 << 20;

/// The ordered topics of one set. The names of the fields are stored.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct OrderedQueues {
    cluster: String,
    master: String,
    /// The number of write queues of each topic.
    topics: BTreeMap<String, i32>,
}

impl OrderedQueues {
    fn bytes(&self, set: &str) -> usize {
        const PER_TEXT: usize = 16;
        let texts = self.topics.keys().chain([&self.cluster, &self.master]);
        set.len() + texts.map(|text| text.len() + PER_TEXT).sum::<usize>()
    }
}

/// The ordered topics of all sets, including those that have left.
#[derive(Default)]
pub(super) struct OrderedTopics {
    by_set: BTreeMap<String, OrderedQueues>,
    unsaved: BTreeSet<String>,
}

impl OrderedTopics {
    /// Takes the ordered topics from a leader's registration.
    pub fn register(
        &mut self,
        set: &BrokerSet,
        topics: &BTreeMap<String, TopicConfig>,
        is_deleted: impl Fn(&str) -> bool,
    ) {
        let name = &*set.name;
        let mut new = self.by_set.get(name).cloned().unwrap_or_default();
        new.cluster.clone_from(&set.cluster);
        new.master = set.last_leader.clone().unwrap_or_default();
        new.topics.retain(|topic, _| !is_deleted(topic));
        for (topic, config) in topics {
            if !config.order || config.write_queue_nums <= 0 {
                new.topics.remove(topic);
            } else if perm::is_writable(config.perm) || new.topics.contains_key(topic) {
                // Queues that were read-only from the start are in no producer's list, and must not enter it.
                new.topics.insert(topic.clone(), config.write_queue_nums);
            }
        }
        if self.by_set.get(name) == Some(&new) {
            return;
        }
        self.forget_set(name);
        if new.topics.is_empty() {
            return;
        }
        let others: usize = self.by_set.iter().map(|(set, one)| one.bytes(set)).sum();
        if others + new.bytes(name) > MAX_ORDERED_BYTES {
            tracing::warn!(
                broker = name,
                "there are too many ordered topics: their keys will move while this set is down"
            );
            return;
        }
        self.by_set.insert(name.to_owned(), new);
        self.unsaved.insert(name.to_owned());
    }

    pub fn forget_set(&mut self, set: &str) {
        self.unsaved
            .extend(self.by_set.remove_entry(set).map(|(set, _)| set));
    }

    pub fn forget_topic(&mut self, topic: &str, cluster: Option<&str>) {
        self.by_set.retain(|set, one| {
            if cluster.is_none_or(|name| name == one.cluster) && one.topics.remove(topic).is_some()
            {
                self.unsaved.insert(set.clone());
            }
            !one.topics.is_empty()
        });
    }
}

impl BrokerSet {
    /// The last leader, while the other members may still elect the next one. The slave of a pair never does.
    fn leader_before_election(&self) -> Option<&String> {
        let can_elect = self.members.values().any(|m| !m.is_slave && !m.is_standby);
        (self.last_leader.as_ref()).filter(|_| can_elect && !self.has_missed_fail_over())
    }
}

impl RouteTable {
    /// Completes a result of [`Self::route`] for a remoting client.
    pub(crate) fn keep_queues(&self, topic: &str, route: &mut TopicRouteData) {
        let state = self.state.read();
        let ordered = &state.ordered.by_set;
        let sets = route.broker_datas.iter().zip(&route.queue_datas);
        let mut usable = sets
            .filter(|(set, queues)| {
                set.broker_addrs.contains_key(&MASTER_ID)
                    && perm::is_writable(queues.perm)
                    && queues.write_queue_nums > 0
            })
            .map(|(set, _)| ordered.get(&set.broker_name))
            .peekable();
        // An empty list moves no key, and makes clients request the route with each send, which shortens their pause.
        if usable.peek().is_none() {
            return;
        }
        let is_ordered = usable.flatten().any(|set| set.topics.contains_key(topic));
        for data in &mut route.broker_datas {
            if !data.broker_addrs.contains_key(&MASTER_ID)
                && let Some(set) = state.sets.get(&data.broker_name)
                && let Some(leader) = set.leader_before_election()
            {
                data.broker_addrs.retain(|_, addr| addr != leader);
                data.broker_addrs.insert(MASTER_ID, leader.clone());
            }
        }
        if is_ordered {
            for (name, set) in ordered {
                if let Some(queues) = set.topics.get(topic) {
                    keep_ordered(route, name, set, *queues);
                }
            }
        }
    }

    /// The sets that are not registered and stay in the routes of ordered topics, each with its cluster.
    pub(crate) fn absent_ordered_sets(&self) -> BTreeMap<String, String> {
        let state = self.state.read();
        let sets = state.ordered.by_set.iter();
        sets.filter(|(name, _)| !state.sets.contains_key(*name))
            .map(|(name, set)| (name.clone(), set.cluster.clone()))
            .collect()
    }

    /// Removes a set that is gone for good from the routes of ordered topics.
    pub(crate) fn forget_ordered(&self, set: &str) {
        self.state.write().ordered.forget_set(set);
    }

    /// Passes the record of each set whose ordered topics have changed to `save`, which must not block. None deletes it.
    pub(crate) fn save_ordered(&self, save: impl Fn(String, Option<String>)) {
        let ordered = &mut self.state.write().ordered;
        for set in std::mem::take(&mut ordered.unsaved) {
            let record = ordered.by_set.get(&set);
            save(set, record.and_then(|one| serde_json::to_string(one).ok()));
        }
    }

    /// Creates a table with the records of [`Self::save_ordered`].
    pub(crate) fn with_ordered(saved: BTreeMap<String, String>) -> Self {
        let parse = |(set, text): (String, String)| Some((set, serde_json::from_str(&text).ok()?));
        let table = Self::default();
        table.state.write().ordered.by_set = saved.into_iter().filter_map(parse).collect();
        table
    }
}

fn keep_ordered(route: &mut TopicRouteData, name: &str, set: &OrderedQueues, queues: i32) {
    let found = (route.broker_datas).binary_search_by(|data| data.broker_name.as_str().cmp(name));
    let place = found.unwrap_or_else(|place| {
        let data = BrokerData {
            broker_name: name.to_owned(),
            cluster: set.cluster.clone(),
            ..BrokerData::default()
        };
        route.broker_datas.insert(place, data);
        // Consumers get no queues of a set that has left.
        let data = QueueData {
            broker_name: name.to_owned(),
            write_queue_nums: queues,
            ..QueueData::default()
        };
        route.queue_datas.insert(place, data);
        place
    });
    route.queue_datas[place].perm |= perm::WRITE;
    // Consumers pull from id 0, so after the time of an election that must be a running member, if there is one.
    let addrs = &mut route.broker_datas[place].broker_addrs;
    if !addrs.contains_key(&MASTER_ID) {
        let member = addrs.pop_first().map(|(_, addr)| addr);
        addrs.insert(MASTER_ID, member.unwrap_or_else(|| set.master.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::route_table::Registration;

    #[test]
    fn only_an_ordered_topic_keeps_a_set_that_elects_nobody() {
        let (table, start) = (RouteTable::default(), Instant::now());
        for (set, id) in [("a", 0), ("a", 1), ("b", 0)] {
            let mut registration = Registration {
                cluster: "c".to_owned(),
                broker_name: set.to_owned(),
                addr: format!("{set}:{id}"),
                broker_id: id,
                ..Registration::default()
            };
            registration.claim.members = 3;
            let topics = [("T", false), ("O", true)].map(|(topic, order)| {
                (
                    topic.to_owned(),
                    TopicConfig {
                        order,
                        ..TopicConfig::default()
                    },
                )
            });
            registration
                .body
                .topic_config_serialize_wrapper
                .topic_config_table = topics.into();
            table.register(registration, start).unwrap();
        }
        table.unregister("a", "a:0");
        for (seconds, expected) in [(0, ["a:0"; 2]), (5, ["a:0"; 2]), (10, ["", "a:1"])] {
            table.evict(start + Duration::from_secs(seconds));
            let masters = ["T", "O"].map(|topic| {
                let mut route = table.route(topic, false).unwrap();
                table.keep_queues(topic, &mut route);
                route.broker_datas[0]
                    .broker_addrs
                    .remove(&MASTER_ID)
                    .unwrap_or_default()
            });
            assert_eq!(masters, expected, "{seconds}");
        }
    }
}
