//! The sets over which a topic spreads its messages: by their message group ([`super::fifo_sets`]) or by their id
//! ([`crate::set::duplicates::home_sets`]). Each set stores them with the topic, as a KV config.
//!
//! When a set gets the topic, it notes its *partners*: the sets of its cluster that are in the same processes, apart
//! from replicas that join or leave. A partner's partner is one, too. Sets share the messages while they are partners and take messages
//! of the topic. Members are never looked at again, so no change of members moves a group or an id.
//!
//! A process reads from its own replicas which partners take messages. The leader stores that, too, for the processes that
//! have no replica of a partner, or one that is still catching up. If its own process has none, it takes what the other
//! partners have stored.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::Arc;

use raftmq_raft::Role;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::perm;
use raftmq_remoting::random::splitmix64;
use raftmq_store::Command;
use serde::{Deserialize, Serialize};

use crate::set::BrokerSet;

/// A reason to spread the messages of a topic over its sets.
pub trait Spread: Clone + PartialEq + 'static {
    /// The namespace of the KV configs. The key is the topic.
    const NAMESPACE: &'static str;

    /// Whether a set that becomes read-only keeps its share, and refuses those messages, until it has no write queues.
    const KEEPS_SHARE: bool = false;

    /// Whether a read-only set stays a partner until it is removed, because requests may concern the messages that it has.
    const STAYS_PARTNER: bool = false;

    /// Whether a topic is spread for this reason.
    fn applies(topic: &TopicConfig) -> bool;

    /// Whether a writable topic of a set gets a share of the messages.
    fn takes_share(topic: &TopicConfig) -> bool;

    /// Whether a set gets shares of any topic now.
    fn is_open(set: &BrokerSet) -> bool {
        set.writable()
    }
}

/// The record that a set stores with a topic. The names of the fields are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSets<S> {
    /// The sets that shared its processes when it got the topic, itself among them, and their partners.
    pub partners: BTreeSet<String>,
    /// The sets that share the messages.
    pub sets: BTreeSet<String>,
    #[serde(skip)]
    spread: PhantomData<S>,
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
    let members = |role: &Role| {
        BTreeSet::from_iter(role.members_without_standbys().map(|m| m.peer_addr.clone()))
    };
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
        .filter(|other| other.is_in_cluster_of(set))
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
pub fn is_current(set: &BrokerSet) -> bool {
    set.replica.has_caught_up() && !set.replica.role().removed
}

impl<S: Spread> TopicSets<S> {
    fn of_partners(partners: BTreeSet<String>) -> Self {
        Self {
            partners,
            sets: BTreeSet::new(),
            spread: PhantomData,
        }
    }

    /// Whether a set gets a share of a topic's messages, as far as this replica of it knows.
    pub fn takes_share(set: &BrokerSet, topic: &str) -> bool {
        let takes =
            |topic: Arc<TopicConfig>| perm::is_writable(topic.perm) && S::takes_share(&topic);
        set.state().topic(topic).is_some_and(takes) && S::is_open(set)
    }

    /// Whether a set keeps its share although it is read-only. Its own record says whether it had one, so all sets agree.
    fn keeps_share(set: &BrokerSet, topic: &str) -> bool {
        S::KEEPS_SHARE
            && set
                .state()
                .topic(topic)
                .is_some_and(|t| t.write_queue_nums > 0)
            && Self::stored(set, topic).is_some_and(|own| own.sets.contains(&name(set)))
    }

    /// The stored record of a topic.
    pub fn stored(set: &BrokerSet, topic: &str) -> Option<Self> {
        serde_json::from_str(&set.state().kv(S::NAMESPACE, topic)?).ok()
    }

    /// For a topic of an older program, which stored nothing and compared all members for each message.
    pub fn by_members(set: &BrokerSet, siblings: &[Arc<BrokerSet>]) -> Self {
        Self::of_partners(partners(set, siblings, have_same_members))
    }

    /// Adds the sets that take messages of the topic, and removes those that are known not to. `siblings` are the running
    /// sets of this process.
    pub fn updated(mut self, set: &BrokerSet, siblings: &[Arc<BrokerSet>], topic: &str) -> Self {
        let own = name(set);
        let is_here = |other: &String| siblings.iter().any(|set| set.config().name == *other);
        let exists = |other: &String| is_here(other) || set.removed_set(other).is_none();
        self.sets.retain(exists);
        if S::STAYS_PARTNER {
            self.partners.retain(exists);
        }
        for other in siblings {
            let name = name(other);
            if !other.is_in_cluster_of(set) {
                // Older programs have made such sets partners.
                if other.is_apart_from(set) {
                    self.sets.remove(&name);
                }
            } else if Self::takes_share(other, topic) || Self::keeps_share(other, topic) {
                let lists_this = |theirs: Self| theirs.partners.contains(&own);
                if self.partners.contains(&name)
                    || Self::stored(other, topic).is_some_and(lists_this)
                {
                    self.sets.insert(name);
                }
            } else if is_current(other) {
                self.sets.remove(&name);
                // A set is read-only before it is retired. If it stays after all, its own record makes it a partner again.
                if !S::STAYS_PARTNER && !other.writable() && set.writable() {
                    self.partners.remove(&name);
                }
            }
        }
        self
    }

    /// Adds the partners of partners, and those of their sets for which this process has no current replica to ask.
    fn merged(mut self, own: &BrokerSet, siblings: &[Arc<BrokerSet>], topic: &str) -> Self {
        let current = siblings.iter().filter(|set| is_current(set));
        let known: BTreeSet<_> = current.clone().map(|set| name(set)).collect();
        let is_spread =
            |set: &&Arc<BrokerSet>| set.state().topic(topic).is_some_and(|t| S::applies(&t));
        let mut rest: Vec<_> = current
            .filter(|set| is_spread(set) && set.is_in_cluster_of(own))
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
            namespace: S::NAMESPACE.to_owned(),
            key: topic.to_owned(),
            // Names can always be written.
            value: serde_json::to_string(self).unwrap_or_default(),
        }
    }

    /// Whether the set takes spread messages of a topic after this change, and takes none now. Permissions do not count, because
    /// they are changed for a while, and also for a whole set.
    pub fn begins_with(set: &BrokerSet, changed: &TopicConfig) -> bool {
        let takes = |topic: &TopicConfig| S::applies(topic) && topic.write_queue_nums > 0;
        let now = set.state().topic(&changed.topic_name);
        takes(changed) && !now.is_some_and(|now| takes(&now))
    }

    /// The sets with which this one would share the messages of a topic, itself among them.
    pub fn possible_partners(set: &BrokerSet, topic: &str) -> BTreeSet<String> {
        let siblings = &set.siblings();
        let mut list = Self::of_partners(partners(set, siblings, share_processes));
        if let Some(stored) = Self::stored(set, topic) {
            list.partners.extend(stored.partners);
        }
        let list = list.merged(set, siblings, topic);
        let partners = list.partners.clone();
        &partners | &list.updated(set, siblings, topic).sets
    }

    /// The command that goes with a change of a topic, if the topic begins or ceases to be spread.
    pub fn with_change(set: &BrokerSet, config: &TopicConfig) -> Option<Command> {
        let topic = &config.topic_name;
        if !S::applies(config) {
            return Self::forget(set, topic);
        }
        if set.state().topic(topic).is_some_and(|now| S::applies(&now)) {
            return None;
        }
        let siblings = &set.siblings();
        let new = Self::of_partners(partners(set, siblings, share_processes));
        let mut new = new
            .merged(set, siblings, topic)
            .updated(set, siblings, topic);
        // The topic is not applied here yet.
        if perm::is_writable(config.perm) && set.writable() {
            new.sets.insert(name(set));
        } else {
            new.sets.remove(&name(set));
        }
        Some(new.put(topic))
    }

    /// The command that deletes what is stored with a topic. None: nothing is.
    pub fn forget(set: &BrokerSet, topic: &str) -> Option<Command> {
        set.state().kv(S::NAMESPACE, topic)?;
        Some(Command::DeleteKv {
            namespace: S::NAMESPACE.to_owned(),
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
        let topics = topics.filter(|topic| S::applies(topic));
        topics.filter_map(move |topic| {
            let topic = &topic.topic_name;
            let stored = Self::stored(set, topic);
            let first = || complete.then(|| Self::by_members(set, siblings));
            let now = stored.clone().or_else(first)?.merged(set, siblings, topic);
            let now = now.updated(set, siblings, topic);
            (stored.as_ref() != Some(&now)).then(|| now.put(topic))
        })
    }
}

/// The weight of a set for a key in rendezvous hashing, from the `java_hash` of both. The key belongs to the set with the
/// highest weight. All programs must compute the same numbers.
pub fn weight(set_hash: i32, key_hash: i32) -> u64 {
    let wide = |hash: i32| u64::from(hash.cast_unsigned());
    splitmix64(&mut (wide(set_hash) << 32 | wide(key_hash)))
}
