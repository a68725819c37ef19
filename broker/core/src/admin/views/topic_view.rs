//! One topic as a set sees it: its queues, settings, groups and producers. Reads the disk.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::perm;
use raftmq_remoting::version;
use serde_json::Value;

use super::details::{queue_waits_since, times};
use super::question::question;
use super::values::{Big, Known, Maybe, answers};
use crate::admin::consumption::earliest_local_time;
use crate::clients::Clients;
use crate::consume::lag;
use crate::consume::offsets::Offsets;
use crate::set::BrokerSet;
use crate::set::read::lookup::Lookup;

/// Groups in one answer.
const MAX_GROUPS: usize = 1_000;
/// A retention of a century or more is shown as "for ever".
const FOR_EVER_MS: u64 = 100 * 365 * 86_400_000;

question! {
    /// One topic.
    "topic": AskTopic { topic: String } -> Option<TopicHere>
}

question! {
    /// All producers.
    "producers": AskProducers {} -> Vec<ProducerSeen>
}

answers! {
    /// The settings of a topic in one set.
    pub struct TopicSettings {
        set: String,
        read_queues: i32,
        write_queues: i32,
        /// `RW`, `R`, `W` or `-`.
        perm: String,
        #[serde(rename = "type")]
        message_type: String,
        order: bool,
        attributes: BTreeMap<String, String>,
        /// null: the set uses no object storage.
        storage: Option<TopicStorage>,
    }

    /// Where the messages of a topic are in a set with object storage, and how long they are kept.
    pub struct TopicStorage {
        /// The retention in effect, ms; null: for ever.
        retention_ms: Option<Big>,
        /// The topic's shorter `reserve.time` takes effect only when it is set again.
        reserve_time_ignored: bool,
        /// The messages on the leader's disk.
        local_messages: Big,
        /// When the oldest of them was stored; null: there is none.
        local_oldest: Option<Big>,
        /// The messages that are in the bucket only.
        cold_messages: Big,
        /// When the oldest of them was stored; null: there is none.
        cold_oldest: Maybe<Big>,
    }

    /// A queue.
    pub struct TopicQueue {
        set: String,
        queue: i32,
        first: Big,
        end: Big,
        oldest: Maybe<Big>,
        newest: Maybe<Big>,
        readable: bool,
        writable: bool,
    }

    /// A group of the topic.
    pub struct TopicGroup {
        name: String,
        lag: Known<Big>,
        lag_ms: Maybe<Big>,
        members: Known<u32>,
        /// Its members subscribe to the topic now.
        subscribed: bool,
    }

    /// A producer.
    pub struct ProducerSeen {
        group: String,
        client_id: String,
        address: String,
        protocol: String,
        language: String,
        version: String,
        last_seen: Big,
    }

    /// A topic in one set.
    pub struct TopicHere {
        settings: TopicSettings,
        /// All settings, as `TopicConfig`.
        config: Value,
        queues: Vec<TopicQueue>,
        /// The messages in all queues, without their gaps.
        messages: Option<i64>,
        groups: Vec<TopicGroup>,
        producers: Vec<ProducerSeen>,
    }
}

/// A permission as people write it.
pub fn perm_name(told: i32) -> String {
    match (perm::is_readable(told), perm::is_writable(told)) {
        (true, true) => "RW",
        (true, false) => "R",
        (false, true) => "W",
        (false, false) => "-",
    }
    .to_owned()
}

/// A topic's message type; RocketMQ's default without one.
pub fn type_of(config: &TopicConfig) -> String {
    let said = config.attributes.get("message.type").cloned();
    said.unwrap_or_else(|| "UNSPECIFIED".to_owned())
}

/// The topic as this replica knows it. None: there is no such topic.
pub fn here(
    lookup: &Lookup,
    offsets: &Offsets,
    clients: &Clients,
    topic: &str,
) -> Option<TopicHere> {
    let set = offsets.set();
    let config = set.state().topic(topic)?;
    let name = set.config().name.clone();
    let queues = 0..config.read_queue_nums.max(config.write_queue_nums);
    let queues = Vec::from_iter(queues.map(|queue| queue_view(lookup, &config, queue)));
    let online: BTreeSet<String> = clients.groups_of_topic(topic).into_iter().collect();
    let mut groups: BTreeSet<String> = online.clone();
    groups.extend(set.state().groups_with_offsets(topic));
    groups.retain(|group| !clients.has_unsubscribed(group, topic));
    let of_group = |group: String| progress(lookup, offsets, clients, &config, group, &online);
    let producers = clients.all_producers();
    // A producer of gRPC names its topics, and they stand for its group.
    let own = producers.get(topic).into_iter().flatten();
    let own = own.filter(|one| one.protocol == "grpc");
    let count = |one: &TopicQueue| set.count_messages(topic, one.queue, one.first.0..one.end.0);
    Some(TopicHere {
        messages: Some(queues.iter().map(count).sum()),
        settings: TopicSettings {
            set: name.clone(),
            read_queues: config.read_queue_nums,
            write_queues: config.write_queue_nums,
            perm: perm_name(config.perm),
            message_type: type_of(&config),
            order: config.order,
            attributes: config.attributes.clone(),
            storage: (set.tiered.is_attached()).then(|| storage(set, topic, &queues)),
        },
        config: serde_json::to_value(&*config).unwrap_or_default(),
        queues,
        groups: groups.into_iter().take(MAX_GROUPS).map(of_group).collect(),
        producers: own.map(|one| producer(topic, one)).collect(),
    })
}

/// Splits the queues at the beginning of the local log. It needs no request to the bucket.
fn storage(set: &BrokerSet, topic: &str, queues: &[TopicQueue]) -> TopicStorage {
    let (mut local_messages, mut cold_messages) = (0, 0);
    let (mut local_oldest, mut cold_times) = (None, Vec::new());
    for one in queues {
        let (id, first, end) = (one.queue, one.first.0, one.end.0);
        let local_first = set.local_queue_range(topic, id).0.min(end).max(first);
        local_messages += set.count_messages(topic, id, local_first..end);
        cold_messages += set.count_messages(topic, id, first..local_first);
        if local_first < end {
            let time = earliest_local_time(set, topic, id).map(Big);
            local_oldest = local_oldest.into_iter().chain(time).min();
        }
        if first < local_first {
            cold_times.push(&one.oldest);
        }
    }
    let unknown = cold_times.iter().find(|time| time.value().is_none());
    let known = cold_times.iter().filter_map(|time| *time.value()?);
    let rules = set.tiered.retention_rules();
    let retention_ms = u64::try_from(rules.of_topic(topic).as_millis()).ok();
    TopicStorage {
        retention_ms: retention_ms.filter(|ms| *ms < FOR_EVER_MS).map(Big::from),
        reserve_time_ignored: rules.ignored_topics().iter().any(|name| name == topic),
        local_messages: Big(local_messages),
        local_oldest,
        cold_messages: Big(cold_messages),
        cold_oldest: match unknown {
            Some(&time) => time.clone(),
            None => Known::Value(known.min()),
        },
    }
}

fn queue_view(lookup: &Lookup, topic: &TopicConfig, queue: i32) -> TopicQueue {
    let set = lookup.set();
    let (first, end) = set.queue_range(&topic.topic_name, queue);
    let read = times(lookup, &topic.topic_name, queue);
    let time = |ms: i64| Some(ms).filter(|ms| *ms >= 0).map(Big);
    let unreadable = "the messages could not be read";
    TopicQueue {
        set: set.config().name.clone(),
        queue,
        first: Big(first),
        end: Big(end),
        oldest: Known::or(read.map(|(first, _)| time(first)), unreadable),
        newest: Known::or(read.map(|(_, last)| time(last)), unreadable),
        readable: queue < topic.read_queue_nums && perm::is_readable(topic.perm),
        writable: queue < topic.write_queue_nums && perm::is_writable(topic.perm),
    }
}

fn progress(
    lookup: &Lookup,
    offsets: &Offsets,
    clients: &Clients,
    topic: &TopicConfig,
    group: String,
    online: &BTreeSet<String>,
) -> TopicGroup {
    let (set, name) = (offsets.set(), &topic.topic_name);
    let (mut lag, mut since, mut knows) = (0, None, false);
    let slowest = lag::slowest_name(set, clients, &group, name);
    for queue in 0..topic.read_queue_nums {
        let Some(slowest) = &slowest else { break };
        let Some(offset) = set.state().offset(slowest, name, queue) else {
            continue;
        };
        knows = true;
        lag += lag::of_queue(set, slowest, (name, queue), offset);
        let waits = queue_waits_since(lookup, offsets, slowest, name, queue);
        since = since.into_iter().chain(waits).min();
    }
    TopicGroup {
        lag: Known::or(
            knows.then_some(Big(lag)),
            "the group has committed no offset yet",
        ),
        lag_ms: since.map(|ms: i64| Big((set.now_ms() - ms).max(0))).into(),
        members: Known::Value(clients.client_ids(&group).len() as u32),
        subscribed: online.contains(&group),
        name: group,
    }
}

/// All producers that this replica knows.
pub fn producers(clients: &Clients) -> Vec<ProducerSeen> {
    let all = clients.all_producers();
    let seen = all
        .iter()
        .flat_map(|(group, all)| all.iter().map(move |one| producer(group, one)));
    seen.collect()
}

/// A producer as answers show it.
fn producer(group: &str, one: &crate::clients::lookup::Producer) -> ProducerSeen {
    ProducerSeen {
        group: group.to_owned(),
        client_id: one.info.client_id.clone(),
        address: one.info.remote_ip.trim_start_matches('/').to_owned(),
        protocol: one.protocol.to_owned(),
        language: one.info.language.to_lowercase(),
        version: version::describe(one.info.version),
        last_seen: Big(one.info.last_update_timestamp),
    }
}
