//! The sets over which a FIFO topic spreads its message groups. Each set stores them with the topic, as a KV config.
//!
//! When a set gets the topic, it notes its *partners*: the sets that are in the same processes, apart from replicas that
//! join or leave. A partner's partner is one, too. Sets share the message groups while they are partners and take messages
//! of the topic. Members are never looked at again, so no change of members moves a group.
//!
//! A process reads from its own replicas which partners take messages. The leader stores that, too, for the processes that
//! have no replica of a partner, or one that is still catching up. If its own process has none, it takes what the other
//! partners have stored.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_raft::Role;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::perm;
use raftmq_store::Command;
use serde::{Deserialize, Serialize};

use super::BrokerSet;

/// The namespace of the KV configs. The key is the topic.
const NAMESPACE: &str = "fifoSets";

/// The record that a set stores with a topic. The names of the fields are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FifoSets {
    /// The sets that shared its processes when it got the topic, itself among them, and their partners.
    pub partners: BTreeSet<String>,
    /// The sets that share the message groups.
    pub sets: BTreeSet<String>,
}

/// Whether a topic takes messages with a message group.
fn has_groups(topic: &TopicConfig) -> bool {
    let message_type = topic.attributes.get("message.type");
    message_type.is_some_and(|name| name == "FIFO" || name == "MIXED")
}

fn name(set: &BrokerSet) -> String {
    set.config().name.clone()
}

/// The peer addresses of a set's members.
fn members(role: &Role) -> BTreeSet<&str> {
    role.members.iter().map(|m| m.peer_addr.as_str()).collect()
}

/// The peer addresses of a set's voters.
fn voters(role: &Role) -> BTreeSet<&str> {
    let voters = role
        .members
        .iter()
        .filter(|m| role.voters.contains(&m.node_id));
    voters.map(|m| m.peer_addr.as_str()).collect()
}

/// Whether every voter of one of two sets is in a process with a replica of the other. Sets change their members one after
/// the other, so their voters differ while a machine joins or leaves.
fn share_processes(one: &Role, other: &Role) -> bool {
    let within =
        |voters: &BTreeSet<&str>, role| !voters.is_empty() && voters.is_subset(&members(role));
    let (own, theirs) = (voters(one), voters(other));
    // Sets of one replica may have different peer ports in one process.
    within(&own, other) || within(&theirs, one) || own.len() == 1 && theirs.len() == 1
}

/// The rule of older programs.
fn have_same_members(one: &Role, other: &Role) -> bool {
    let (own, theirs) = (members(one), members(other));
    own == theirs || own.len() == 1 && theirs.len() == 1
}

/// A set and the siblings that are linked to it, directly or through another sibling.
fn partners(
    set: &BrokerSet,
    siblings: &[Arc<BrokerSet>],
    linked: fn(&Role, &Role) -> bool,
) -> BTreeSet<String> {
    let mut rest: Vec<_> = siblings
        .iter()
        .map(|set| (name(set), set.replica.role()))
        .collect();
    let mut names = BTreeSet::from([name(set)]);
    let mut roles = vec![set.replica.role()];
    while let Some(role) = roles.pop() {
        for (name, other) in rest.extract_if(.., |(_, other)| linked(&role, other)) {
            names.insert(name);
            roles.push(other);
        }
    }
    names
}

/// Whether a replica's state follows its set. One that was removed gets no entries any more.
fn is_current(set: &BrokerSet) -> bool {
    set.replica.has_caught_up() && !set.replica.role().removed
}

impl FifoSets {
    /// The stored record of a topic.
    pub fn stored(set: &BrokerSet, topic: &str) -> Option<Self> {
        serde_json::from_str(&set.state().kv(NAMESPACE, topic)?).ok()
    }

    /// For a topic of an older program, which stored nothing and compared all members for each message.
    pub fn by_members(set: &BrokerSet, siblings: &[Arc<BrokerSet>]) -> Self {
        Self {
            partners: partners(set, siblings, have_same_members),
            sets: BTreeSet::new(),
        }
    }

    /// Adds the sets that take messages of the topic, and removes those that are known not to. `siblings` are the running
    /// sets of this process.
    pub fn updated(mut self, set: &BrokerSet, siblings: &[Arc<BrokerSet>], topic: &str) -> Self {
        let own = name(set);
        for other in siblings {
            let name = name(other);
            let config = other.state().topic(topic);
            if config.is_some_and(|config| perm::is_writable(config.perm)) && other.writable() {
                let lists_this = |theirs: Self| theirs.partners.contains(&own);
                if self.partners.contains(&name)
                    || Self::stored(other, topic).is_some_and(lists_this)
                {
                    self.sets.insert(name);
                }
            } else if self.sets.contains(&name) && is_current(other) {
                self.sets.remove(&name);
            }
        }
        self
    }

    /// Adds the partners of partners, and those of their sets for which this process has no current replica to ask.
    fn merged(mut self, siblings: &[Arc<BrokerSet>], topic: &str) -> Self {
        let current = siblings.iter().filter(|set| is_current(set));
        let known: BTreeSet<_> = current.clone().map(|set| name(set)).collect();
        let takes_groups =
            |set: &&Arc<BrokerSet>| set.state().topic(topic).is_some_and(|t| has_groups(&t));
        let mut rest: Vec<_> = current
            .filter(takes_groups)
            .filter_map(|set| Self::stored(set, topic))
            .collect();
        while let Some(nth) = rest
            .iter()
            .position(|other| !other.partners.is_disjoint(&self.partners))
        {
            let other = rest.swap_remove(nth);
            self.partners.extend(other.partners);
            self.sets.extend(other.sets.difference(&known).cloned());
        }
        self
    }

    fn put(&self, topic: &str) -> Command {
        Command::PutKv {
            namespace: NAMESPACE.to_owned(),
            key: topic.to_owned(),
            // Names can always be written.
            value: serde_json::to_string(self).unwrap_or_default(),
        }
    }
}

/// The command that goes with a change of a topic, if the topic begins or ceases to take message groups.
pub fn with_change(set: &BrokerSet, config: &TopicConfig) -> Option<Command> {
    let topic = &config.topic_name;
    if !has_groups(config) {
        return forget(set, topic);
    }
    if set.state().topic(topic).is_some_and(|now| has_groups(&now)) {
        return None;
    }
    let siblings = &set.siblings();
    let new = FifoSets {
        partners: partners(set, siblings, share_processes),
        sets: BTreeSet::new(),
    };
    let mut new = new.merged(siblings, topic).updated(set, siblings, topic);
    // The topic is not applied here yet.
    new.sets.insert(name(set));
    Some(new.put(topic))
}

/// The command that deletes what is stored with a topic. None: nothing is.
pub fn forget(set: &BrokerSet, topic: &str) -> Option<Command> {
    set.state().kv(NAMESPACE, topic)?;
    Some(Command::DeleteKv {
        namespace: NAMESPACE.to_owned(),
        key: topic.to_owned(),
    })
}

/// The commands that bring the stored sets of all topics up to date. A topic of an older program gets its first ones only
/// when `siblings` are `complete`: all sets of the process, and all caught up.
pub fn updates<'a>(
    set: &'a BrokerSet,
    siblings: &'a [Arc<BrokerSet>],
    complete: bool,
) -> impl Iterator<Item = Command> + 'a {
    let topics = set.state().topics().into_iter();
    let topics = topics.filter(|topic| has_groups(topic));
    topics.filter_map(move |topic| {
        let topic = &topic.topic_name;
        let stored = FifoSets::stored(set, topic);
        let first = || complete.then(|| FifoSets::by_members(set, siblings));
        let now = stored.clone().or_else(first)?.merged(siblings, topic);
        let now = now.updated(set, siblings, topic);
        (stored.as_ref() != Some(&now)).then(|| now.put(topic))
    })
}
