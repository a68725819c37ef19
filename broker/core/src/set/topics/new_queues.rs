//! Consumer offsets for the queues that a topic gets.
//!
//! A group without an offset in a queue counts as a new group, and may start at the queue's end. So every group that
//! already consumes the topic gets the offset 0 there, before clients can see the queue.
//!
//! A topic that is created again starts at the offset 0, but a running consumer still has the offset of the deleted topic in its
//! memory. So its group gets the offset 0 as a reset (`deleted_topics`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use raftmq_remoting::body::TopicConfig;
use raftmq_store::{Command, OffsetCommit};

use super::deleted_topics;
use crate::failure::Failure;
use crate::set::BrokerSet;
use crate::set::write::evidence::Confirmed;

/// Header field of a request that creates topics: the groups that consume them in other sets, separated by commas.
pub const CONSUMER_GROUPS: &str = "consumerGroups";
/// Header field of QUERY_TOPIC_CONSUME_BY_WHO: only groups with committed offsets. Broadcasting groups have none.
pub const WITH_OFFSETS: &str = "withOffsets";

/// Offsets in one proposal, which bounds an entry's size.
const MAX_OFFSETS: usize = 1_024;

/// The queues that a change adds to a topic, and the groups that start at their first message.
pub struct NewQueues {
    topic: String,
    ids: Range<i32>,
    groups: BTreeSet<String>,
    /// Those of the groups whose consumers may still have offsets of a deleted topic of this name.
    outdated: BTreeSet<String>,
}

impl NewQueues {
    /// `elsewhere` are groups that consume the topic in sets of other processes.
    /// None: the change adds no queue.
    pub fn of(set: &BrokerSet, config: &TopicConfig, elsewhere: &[String]) -> Option<Self> {
        let topic = config.topic_name.clone();
        let before = set.state().topic(&topic);
        let ids = before.map_or(0, |before| before.read_queue_nums)..config.read_queue_nums;
        if ids.is_empty() {
            return None;
        }
        let mut siblings = set.siblings();
        siblings.retain(|other| other.shares_routes_with(set));
        let sets = siblings.iter().map(Arc::as_ref).chain([set]);
        let groups = sets.flat_map(|set| set.state().groups_with_offsets(&topic));
        let mut groups: BTreeSet<String> = groups.chain(elsewhere.iter().cloned()).collect();
        let mut outdated = deleted_topics::groups(set, &topic);
        // Also when the topic exists: a send may have created it again with fewer queues than it had.
        outdated.retain(|group| set.has_group(group));
        groups.extend(outdated.iter().cloned());
        Some(Self {
            topic,
            ids,
            groups,
            outdated,
        })
    }

    /// A retry topic is consumed from its beginning, so it needs offsets only if its consumers have those of a deleted one.
    pub(crate) fn of_retry_topic(set: &BrokerSet, config: &TopicConfig) -> Option<Self> {
        match deleted_topics::groups(set, &config.topic_name).is_empty() {
            true => None,
            false => Self::of(set, config, &[]),
        }
    }

    /// The offsets that are not stored yet. A queue that the topic had once before may have some.
    fn missing<'a>(&'a self, set: &'a BrokerSet) -> impl Iterator<Item = OffsetCommit> + 'a {
        let groups = self.groups.iter();
        let all = groups.flat_map(|group| self.ids.clone().map(move |id| (group, id)));
        all.filter(|(group, id)| set.state().offset(group, &self.topic, *id).is_none())
            .map(|(group, queue_id)| OffsetCommit {
                group: group.clone(),
                topic: self.topic.clone(),
                queue_id,
                offset: 0,
            })
    }
}

/// The commands that store the first [`MAX_OFFSETS`] missing offsets of new queues, and the number of these offsets.
pub(crate) fn assignments(set: &BrokerSet, queues: &[NewQueues]) -> (Vec<Command>, usize) {
    let mut plain: Vec<OffsetCommit> = Vec::new();
    let mut resets: Vec<OffsetCommit> = Vec::new();
    for new in queues {
        let room = MAX_OFFSETS - plain.len() - resets.len();
        for one in new.missing(set).take(room) {
            match new.outdated.contains(&one.group) {
                true => resets.push(one),
                false => plain.push(one),
            }
        }
    }
    let count = plain.len() + resets.len();
    let mut assign = Vec::new();
    for (offsets, reset) in [(plain, false), (resets, true)] {
        if !offsets.is_empty() {
            assign.push(Command::AssignOffsets { offsets, reset });
        }
    }
    (assign, count)
}

/// Proposes the offsets of new queues, and with the last of them the `commands` that change the topics. `done` runs when
/// they are applied.
pub fn propose(
    set: &Arc<BrokerSet>,
    queues: Vec<NewQueues>,
    commands: Vec<Command>,
    deadline: Instant,
    done: Box<dyn FnOnce(Result<Confirmed, Failure>) + Send>,
) {
    let (mut assign, count) = assignments(set, &queues);
    if count < MAX_OFFSETS {
        assign.extend(commands);
        return set.commit(assign, deadline, done);
    }
    let shared = set.clone();
    set.commit(assign, deadline, move |result| match result {
        // This runs on a Raft thread, which must not search the offsets.
        Ok(_) => {
            let runtime = shared.runtime.clone();
            runtime.spawn(async move { propose(&shared, queues, commands, deadline, done) });
        }
        failed => done(failed),
    });
}
