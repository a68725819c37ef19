//! The queue of a message group. All messages of a group lie in one queue, whatever set the producer has chosen: the
//! libraries of RocketMQ choose by different hashes.
//!
//! First the group has a set, among those that have the topic, by rendezvous hashing. So a topic that comes to one more
//! set, or leaves one, moves only the groups of that set. Then it has a queue of that set, as in RocketMQ's proxy.
//!
//! The sets are stored with the topic ([`raftmq_broker_core::set::topics::topic_sets`]). A set that starts, has stopped or has no replica in this
//! process keeps its groups. Another process serves them, or they are refused. A read-only set keeps them, too, and refuses them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raftmq_broker_core::names::is_retry_topic;
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::duplicates::home_sets::{ById, HomeSets};
use raftmq_broker_core::set::topics::fifo_sets::{self, FifoSets};
use raftmq_broker_core::set::topics::topic_sets::{Spread, weight};
use raftmq_proto::rocketmq::Message;
use raftmq_remoting::body::QueueData;
use raftmq_remoting::message::java_hash;

use super::GrpcDoor;

/// How often a leader looks whether the topics of the sets in its process have changed.
const LOOK: Duration = Duration::from_millis(250);
/// Topics in one proposal, which bounds an entry's size.
const MAX_UPDATES: usize = 256;

/// The message group that all messages of a request share. RocketMQ accepts a request with different groups, and gives it any queue.
pub fn of(messages: &[Message]) -> Option<&str> {
    let (first, others) = messages.split_first()?;
    let group = of_one(first)?;
    let is_shared = others.iter().all(|other| of_one(other) == Some(group));
    is_shared.then_some(group)
}

pub fn of_one(message: &Message) -> Option<&str> {
    let own = message.system_properties.as_ref()?;
    own.message_group
        .as_deref()
        .filter(|group| !group.is_empty())
}

/// The sets that run in this process.
fn running(here: &GrpcDoor) -> Vec<Arc<BrokerSet>> {
    let doors = here.siblings.doors();
    doors.iter().map(|door| door.set.clone()).collect()
}

/// The name of the set for a group of a topic. None: no set of this process has the topic.
pub fn set_of(here: &GrpcDoor, topic: &str, group: &str) -> Option<String> {
    let siblings = running(here);
    let has_topic = |set: &&Arc<BrokerSet>| set.state().topic(topic).is_some();
    let doors = here.doors_for(topic);
    let others = doors.iter().map(|door| &door.set);
    let with_topic = [&here.set].into_iter().chain(others).find(has_topic);
    let set = with_topic.unwrap_or(&here.set);
    let stored = FifoSets::stored(set, topic).unwrap_or_else(|| not_stored(here, &siblings, topic));
    let sets = stored.updated(set, &siblings, topic).sets;
    // A set where the topic is read-only refuses the message, and says why.
    among(Vec::from_iter(sets), group).or_else(|| Some(with_topic?.config().name.clone()))
}

/// Whether a process that is still catching up can tell the sets of a topic. Its stored list may be an early one, which only
/// its own replicas of the other sets complete.
pub fn knows_sets(here: &GrpcDoor, topic: &str) -> bool {
    let knows =
        |set: &Arc<BrokerSet>| set.state().topic(topic).is_some() || set.replica.has_caught_up();
    let holds = |stored: FifoSets| stored.partners.iter().all(|set| here.siblings.has(set));
    !here.siblings.is_alone()
        && running(here).iter().all(knows)
        && FifoSets::stored(&here.set, topic).is_none_or(holds)
}

/// Whether a set of this process has stored a list in which every partner has the topic. A replica that is replaying its log
/// passes earlier lists, which would move message groups.
pub fn lists_all_partners(here: &GrpcDoor, topic: &str) -> bool {
    let sets = running(here);
    let mut lists = sets.iter().filter_map(|set| FifoSets::stored(set, topic));
    lists.any(|list| list.partners.is_subset(&list.sets))
}

/// The sets of a topic that has none stored, as older programs find them. Those that do not run have it if its route says
/// so.
fn not_stored(here: &GrpcDoor, siblings: &[Arc<BrokerSet>], topic: &str) -> FifoSets {
    let mut found = FifoSets::by_members(&here.set, siblings);
    let route = here.routes.known(topic);
    for (name, door) in here.siblings.all() {
        let has_topic = |data: &QueueData| data.broker_name == name;
        let route = route.as_ref();
        if door.is_none() && route.is_none_or(|route| route.queue_datas.iter().any(has_topic)) {
            found.sets.insert(name);
        }
    }
    found
}

/// Keeps the stored sets of FIFO topics and of topics with home sets up to date while this replica leads; for the life of the set.
pub async fn store_fifo_sets(here: Arc<GrpcDoor>) {
    let (mut stored_for, mut counters) = (None, Vec::new());
    loop {
        tokio::time::sleep(LOOK).await;
        here.set.homes.look_for_leaders(&here.set);
        here.set.note_permission(Instant::now());
        let role = here.set.replica.role();
        if !role.serving {
            continue;
        }
        let siblings = running(&here);
        let complete = siblings.len() == here.siblings.all().len()
            && siblings.iter().all(|set| set.replica.has_caught_up());
        let versions = siblings.iter().map(|set| {
            let stored = set.changes.kv_configs.load(Ordering::Acquire);
            let is_open = (set.writable(), ById::is_open(set));
            let cluster = (
                set.is_in_cluster_of(&here.set),
                set.is_apart_from(&here.set),
            );
            (stored, is_open, cluster, set.replica.has_caught_up())
        });
        let seen = Some((role.term, complete, versions.collect::<Vec<_>>()));
        let now = siblings
            .iter()
            .map(|set| set.state().topic_version().counter);
        let before = std::mem::replace(&mut counters, now.collect());
        let mut since = siblings.iter().zip(before);
        if seen == stored_for && since.all(|(set, counter)| only_retry_topics_changed(set, counter))
        {
            continue;
        }
        stored_for = None;
        let updates = fifo_sets::updates(&here.set, &siblings, complete);
        let updates = updates.chain(HomeSets::updates(&here.set, &siblings, complete));
        let commands: Vec<_> = updates.take(MAX_UPDATES).collect();
        if commands.is_empty() {
            stored_for = seen;
            continue;
        }
        let proposal = here.set.entry(role.term, Vec::new(), commands);
        if let Some(Err(error)) = here.set.proposed(proposal).await {
            tracing::debug!(%error, "the sets of topics are not stored yet");
        }
    }
}

/// Each new consumer group adds a retry topic, which is no reason to visit all topics.
fn only_retry_topics_changed(set: &BrokerSet, since: i64) -> bool {
    let is_plain_retry = |name: &String| {
        is_retry_topic(name)
            && set
                .state()
                .topic(name)
                .is_some_and(|topic| topic.attributes.is_empty())
    };
    let changed = set.state().topics_changed_since(since);
    changed.is_some_and(|names| names.iter().all(is_plain_retry))
}

/// The one of these sets that a group belongs to.
pub fn among<S: AsRef<str>>(sets: Vec<S>, group: &str) -> Option<S> {
    sets.into_iter()
        .max_by_key(|set| weight(java_hash(set.as_ref()), java_hash(group)))
}

/// The queue of a group among those of its set: jump consistent hash (Lamping and Veach, 2014) with the random numbers
/// of RocketMQ's proxy.
pub fn queue(group: &str, queues: i32) -> i32 {
    bucket(java_hash(group).into(), queues)
}

fn bucket(key: i64, buckets: i32) -> i32 {
    let (mut state, mut found) = (key as u64, 0_i64);
    loop {
        state = state
            .wrapping_mul(2_862_933_555_777_941_757)
            .wrapping_add(1);
        let drawn = ((state >> 33) as f64 + 1.0) / (1_u64 << 31) as f64;
        let next = ((found + 1) as f64 / drawn) as i64;
        if !(0..i64::from(buckets)).contains(&next) {
            return found as i32;
        }
        found = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `com.google.common.hash.Hashing.consistentHash(long, int)` says.
    #[test]
    fn groups_have_the_queues_that_rocketmq_gives_them() {
        assert_eq!(bucket(0, 1), 0);
        for (key, buckets, expected) in [
            (1, 1, 0),
            (42, 57, 43),
            (0xDEAD_10CC, 1, 0),
            (0xDEAD_10CC, 666, 361),
            (256, 1024, 520),
        ] {
            assert_eq!(bucket(key, buckets), expected, "{key} {buckets}");
        }
        // With one more queue only a few groups move.
        let moved = (0..1_000).filter(|key| bucket(*key, 8) != bucket(*key, 9));
        assert!((60..170).contains(&moved.count()));
    }

    /// These numbers decide where groups lie, so no program may compute others.
    #[test]
    fn groups_are_spread_over_the_sets_and_stay_there() {
        let sets = ["broker-a", "broker-b", "broker-c"];
        let of = |group: &str, sets: &[&'static str]| among(sets.to_vec(), group).unwrap();
        let first = (0..8).map(|n| &of(&format!("order-{n}"), &sets)[7..]);
        assert_eq!(first.collect::<String>(), "cacbbbaa");
        let groups: Vec<String> = (0..3_000).map(|n| format!("order-{n}")).collect();
        for set in sets {
            let own = groups.iter().filter(|group| of(group, &sets) == set);
            assert!((900..1_100).contains(&own.count()), "{set}");
        }
        for group in groups {
            let before = of(&group, &sets[..2]);
            let now = of(&group, &sets);
            assert!(now == before || now == "broker-c", "{group}");
        }
    }
}
