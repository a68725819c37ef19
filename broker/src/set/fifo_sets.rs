//! The sets over which a FIFO topic spreads its message groups. Each set stores them with the topic, as a KV config.
//!
//! When a set gets the topic, it notes its *partners*: the sets whose voters are in the same processes. Two sets share the
//! message groups while both take messages of the topic and one is a partner of the other. Members are never looked at
//! again, so no change of members moves a group.
//!
//! A process reads from its own replicas which partners take messages. The leader stores that, too, for the processes that
//! have no replica of a partner, or one that is still catching up.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_raft::Member;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::perm;
use raftmq_store::Command;
use serde::{Deserialize, Serialize};

use super::BrokerSet;

/// The namespace of the KV configs. The key is the topic.
const NAMESPACE: &str = "fifoSets";

/// What a set stores with a topic. The names of the fields are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FifoSets {
    /// The sets that shared its processes when it got the topic, itself among them.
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

/// The siblings that are in the same processes as a set, going by the members that `counts` selects.
fn partners(
    set: &BrokerSet,
    siblings: &[Arc<BrokerSet>],
    counts: impl Fn(&Member, &[u64]) -> bool,
) -> BTreeSet<String> {
    let processes = |set: &BrokerSet| -> BTreeSet<String> {
        let role = set.replica.role();
        let members = role.members.iter().filter(|m| counts(m, &role.voters));
        members.map(|member| member.peer_addr.clone()).collect()
    };
    let own = processes(set);
    let sharing = siblings.iter().filter(|sibling| {
        let other = processes(sibling);
        // Sets of one replica may have different peer ports in one process.
        own == other || own.len() == 1 && other.len() == 1
    });
    let names = sharing.map(|sibling| name(sibling));
    names.chain([name(set)]).collect()
}

impl FifoSets {
    /// What a set has stored for a topic.
    pub fn stored(set: &BrokerSet, topic: &str) -> Option<Self> {
        serde_json::from_str(&set.state().kv(NAMESPACE, topic)?).ok()
    }

    /// For a topic of an older program, which stored nothing and compared all members for each message.
    pub fn by_members(set: &BrokerSet, siblings: &[Arc<BrokerSet>]) -> Self {
        Self {
            partners: partners(set, siblings, |_, _| true),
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
            } else if self.sets.contains(&name) && other.replica.has_caught_up() {
                self.sets.remove(&name);
            }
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
pub fn with_change(
    set: &BrokerSet,
    siblings: &[Arc<BrokerSet>],
    config: &TopicConfig,
) -> Option<Command> {
    let topic = &config.topic_name;
    if !has_groups(config) {
        return forget(set, topic);
    }
    if set.state().topic(topic).is_some_and(|now| has_groups(&now)) {
        return None;
    }
    // A learner, such as a standby, does not separate a set from the others.
    let is_voter = |member: &Member, voters: &[u64]| voters.contains(&member.node_id);
    let new = FifoSets {
        partners: partners(set, siblings, is_voter),
        sets: BTreeSet::new(),
    };
    let mut new = new.updated(set, siblings, topic);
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
        let now = stored.clone().or_else(first)?.updated(set, siblings, topic);
        (stored.as_ref() != Some(&now)).then(|| now.put(topic))
    })
}
