//! When a popping group sent its first request for a topic. Every set starts the group at the earliest such time.
//!
//! The replica that gets the request notes it in memory, which needs no leader. The leader stores the time with the group's first
//! offsets, for sets that the group reaches later. Replicas exchange ages instead of times, so their clocks need not agree.
//!
//! The time of a broadcasting member stays as long as the member. It also starts the member in later queues, sets and successors.

use std::time::{Duration, Instant};

use ahash::HashMap;
use parking_lot::Mutex;
use raftmq_store::Command;
use raftmq_store::group_member::{group_of, is_member};

use super::BrokerSet;
use crate::names;

/// The key is [`pair_key`]. The value is the set's time of the first request, in ms.
const NAMESPACE: &str = "raftmq.pops.starts";
/// The key is a broadcasting member that has expired here. The value is the time of that, in ms.
const EXPIRED_MEMBERS: &str = "raftmq.pops.expiredMembers";
/// The key is a group that had offsets when it began to broadcast. The value is the time of that, in ms.
const CHANGED_GROUPS: &str = "raftmq.pops.changedToBroadcast";
/// Requests in memory, and how long each one is kept if its group does not start.
const MAX_NOTED: usize = 65_536;
const NOTED_FOR: Duration = Duration::from_secs(3_600);
/// Stored times, and how long each one is kept. That is the default retention of messages.
const MAX_STORED: usize = 16_384;
const STORED_FOR_MS: i64 = 72 * 3_600_000;

/// The key of a KV config about a group and a topic. Neither name contains a blank.
pub(crate) fn pair_key(group: &str, topic: &str) -> String {
    format!("{group} {topic}")
}

struct FirstRequest {
    at: Instant,
    /// The group's last deletion at that time. The request does not count for a successor of the group.
    deletion: Option<u64>,
}

/// The first requests of groups that have no offset here yet, by [`pair_key`].
#[derive(Default)]
pub(super) struct FirstRequests(Mutex<HashMap<String, FirstRequest>>);

impl BrokerSet {
    /// Notes a permitted request of a group that pops, if the group has not started in this set.
    pub fn note_group_request(&self, group: &str, topic: &str, at: Instant) {
        let state = self.state();
        if state.offset(group, topic, 0).is_some()
            || state.topic(topic).is_none()
            || !names::is_group_name(group_of(group))
        {
            return;
        }
        let (key, deletion) = (pair_key(group, topic), state.group_deletion(group));
        let mut all = self.first_requests.0.lock();
        let is_first = match all.get(&key) {
            Some(known) => known.deletion != deletion || at < known.at,
            None => all.len() < MAX_NOTED,
        };
        if is_first {
            all.insert(key, FirstRequest { at, deletion });
        }
    }

    /// The time since a group's first request, as far as this replica knows, in ms.
    pub(crate) fn group_age_ms(&self, group: &str, topic: &str) -> Option<i64> {
        let (state, key) = (self.state(), pair_key(group, topic));
        let has_started = is_member(group) || state.offset(group, topic, 0).is_some();
        let stored = has_started.then(|| state.kv(NAMESPACE, &key)).flatten();
        let stored = stored.and_then(|ms| ms.parse().ok());
        let deletion = state.group_deletion(group);
        let all = self.first_requests.0.lock();
        let noted = all.get(&key).filter(|noted| noted.deletion == deletion);
        let noted = noted.map(|noted| noted.at.elapsed().as_millis() as i64);
        noted.max(stored.map(|ms: i64| self.now_ms().saturating_sub(ms)))
    }

    /// Forgets the requests of groups that have started, or are unlikely to.
    pub(crate) fn expire_group_requests(&self) {
        self.first_requests.0.lock().retain(|key, noted| {
            let (group, topic) = key.split_once(' ').unwrap_or_default();
            noted.at.elapsed() < NOTED_FOR && self.state().offset(group, topic, 0).is_none()
        });
    }
}

/// The command that stores the time of a group's first request.
pub(crate) fn store(group: &str, topic: &str, at_ms: i64) -> Command {
    Command::PutKv {
        namespace: NAMESPACE.to_owned(),
        key: pair_key(group, topic),
        value: at_ms.to_string(),
    }
}

fn group_in(key: &str) -> &str {
    key.split_once(' ').unwrap_or_default().0
}

/// The broadcasting members with a stored time, each with the command that removes it. A member has one for each topic.
pub(crate) fn of_members(set: &BrokerSet) -> impl Iterator<Item = (String, Command)> + use<> {
    let keys = set.state().kvs(NAMESPACE).into_iter().map(|(key, _)| key);
    keys.filter(|key| is_member(group_in(key))).map(|key| {
        let (member, namespace) = (group_in(&key).to_owned(), NAMESPACE.to_owned());
        (member, Command::DeleteKv { namespace, key })
    })
}

/// The command that stores the expiry of a member. Other sets may still have its first request, which is no start for it here.
pub(crate) fn store_expiry(member: &str, at_ms: i64) -> Command {
    Command::PutKv {
        namespace: EXPIRED_MEMBERS.to_owned(),
        key: member.to_owned(),
        value: at_ms.to_string(),
    }
}

/// When a member has last expired in this set.
pub(crate) fn expiry_ms(set: &BrokerSet, member: &str) -> Option<i64> {
    set.state().kv(EXPIRED_MEMBERS, member)?.parse().ok()
}

/// The command that stores a group's change to broadcasting. None: it broadcasts already, or has no offsets to continue from.
pub(crate) fn store_change_to_broadcast(set: &BrokerSet, group: &str) -> Option<Command> {
    let is_needed = !set.broadcasts(group) && !set.state().offsets_of(group).is_empty();
    is_needed.then(|| Command::PutKv {
        namespace: CHANGED_GROUPS.to_owned(),
        key: group.to_owned(),
        value: set.now_ms().to_string(),
    })
}

/// When a group with offsets has last begun to broadcast.
pub(crate) fn change_to_broadcast_ms(set: &BrokerSet, group: &str) -> Option<i64> {
    set.state().kv(CHANGED_GROUPS, group)?.parse().ok()
}

/// The broadcasting groups whose [`change_to_broadcast_ms`] is later than `since_ms`.
pub(crate) fn changed_to_broadcast_since(set: &BrokerSet, since_ms: i64) -> Vec<String> {
    let mut all = set.state().kvs(CHANGED_GROUPS);
    all.retain(|(group, ms)| {
        ms.parse().is_ok_and(|ms: i64| ms > since_ms) && set.broadcasts(group)
    });
    all.into_iter().map(|(group, _)| group).collect()
}

/// The commands that remove the oldest stored times, except the starts of members.
pub(crate) fn expired(set: &BrokerSet) -> impl Iterator<Item = Command> + use<> {
    let oldest =
        [NAMESPACE, EXPIRED_MEMBERS, CHANGED_GROUPS].map(|namespace| oldest(set, namespace));
    oldest.into_iter().flatten()
}

fn oldest(set: &BrokerSet, namespace: &'static str) -> impl Iterator<Item = Command> + use<> {
    let stored = set.state().kvs(namespace).into_iter();
    let mut all: Vec<(i64, String)> = stored
        .filter(|(key, _)| !is_member(group_in(key)))
        .map(|(key, ms)| (ms.parse().unwrap_or(0), key))
        .collect();
    all.sort_unstable();
    let limit = set.now_ms() - STORED_FOR_MS;
    let old = all.partition_point(|(at_ms, _)| *at_ms < limit);
    all.truncate(old.max(all.len().saturating_sub(MAX_STORED)));
    all.into_iter().map(move |(_, key)| Command::DeleteKv {
        namespace: namespace.to_owned(),
        key,
    })
}
