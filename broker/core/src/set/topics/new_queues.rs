//! Creates the queues of topics, with the consumer offsets in them. Only an import bypasses this, because its source decides both.
//!
//! A group without an offset in a queue counts as a new group, and may start at the queue's end. So every group that
//! already consumes the topic gets the queue's first offset, before clients can see the queue. That is 0, except in the successor of
//! a deleted topic (`deletions`), and after a recent jump of queue offsets.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use raftmq_remoting::body::TopicConfig;
use raftmq_store::{Command, OffsetCommit};

use super::deleted_topics;
use crate::failure::Failure;
use crate::names;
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
    /// The queues that consumers see from now on.
    ids: Range<i32>,
    /// The topic's number of queues, with those that only producers see.
    count: i32,
    first_offset: i64,
    /// The offset of the groups. It ignores a jump, because a queue that only producers saw may have messages before that.
    group_offset: i64,
    groups: BTreeSet<String>,
    /// Those of the groups that need a reset, because the topic reuses the offsets that they have from a deleted one.
    outdated: BTreeSet<String>,
}

impl NewQueues {
    /// `elsewhere` are groups that consume the topic in sets of other processes.
    /// None: the change adds no queue.
    pub fn of(set: &BrokerSet, config: &TopicConfig, elsewhere: &[String]) -> Option<Self> {
        let topic = config.topic_name.clone();
        let before = set.state().topic(&topic);
        let ids =
            before.as_ref().map_or(0, |before| before.read_queue_nums)..config.read_queue_nums;
        let count = config.read_queue_nums.max(config.write_queue_nums);
        let successor_start = set.successor_start(&topic);
        let has_more =
            before.is_none_or(|before| before.write_queue_nums < config.write_queue_nums);
        // The set may have lost an earlier creation of these queues, and running consumers still have their offsets from it.
        let jump = set
            .last_recent_jump()
            .filter(|_| !names::has_system_name(&topic));
        if ids.is_empty() && successor_start.is_none() && !(has_more && jump.is_some()) {
            return None;
        }
        let first_offset = successor_start.max(jump).unwrap_or(0);
        let siblings = set.others_in_routes();
        let sets = siblings.iter().map(Arc::as_ref).chain([set]);
        let groups = sets.flat_map(|set| set.state().groups_with_offsets(&topic));
        let mut groups: BTreeSet<String> = groups.chain(elsewhere.iter().cloned()).collect();
        if names::is_retry_topic(&topic) {
            // Clients read a retry topic from its beginning.
            groups.clear();
        }
        let mut outdated = deleted_topics::groups(set, &topic);
        // Also when the topic exists: a send may have created it again with fewer queues than it had.
        outdated.retain(|group| set.has_group(group));
        groups.extend(outdated.iter().cloned());
        if successor_start.is_some() {
            outdated.clear();
        }
        Some(Self {
            topic,
            ids,
            count,
            first_offset,
            group_offset: successor_start.unwrap_or(0),
            groups,
            outdated,
        })
    }

    /// The commands for the queues that do not reach their first offset yet.
    fn starts<'a>(&'a self, set: &'a BrokerSet) -> impl Iterator<Item = Command> + 'a {
        let is_below = |id: &i32| set.queue_range(&self.topic, *id).1 < self.first_offset;
        (0..self.count)
            .filter(is_below)
            .map(|queue_id| Command::StartQueue {
                topic: self.topic.clone(),
                queue_id,
                next: self.first_offset,
            })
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
                offset: self.group_offset,
            })
    }
}

/// Topics to create or change, and other commands for the same entry.
#[derive(Default)]
pub(crate) struct TopicChanges {
    queues: Vec<NewQueues>,
    pub commands: Vec<Command>,
}

impl TopicChanges {
    /// `elsewhere` are groups that consume the topic in sets of other processes.
    pub fn put(&mut self, set: &BrokerSet, config: TopicConfig, elsewhere: &[String]) {
        self.queues.extend(NewQueues::of(set, &config, elsewhere));
        let now_ms = set.now_ms();
        self.commands.push(Command::PutTopic { config, now_ms });
    }

    pub fn propose(
        self,
        set: &Arc<BrokerSet>,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        propose(set, self.queues, self.commands, deadline, Box::new(done));
    }
}

/// The commands that create one of the broker's own topics within another entry, which has room for [`MAX_OFFSETS`] offsets.
pub(crate) fn within_entry(set: &BrokerSet, config: TopicConfig) -> Vec<Command> {
    let mut changes = TopicChanges::default();
    changes.put(set, config, &[]);
    [assignments(set, &changes.queues).0, changes.commands].concat()
}

/// The commands that store the first [`MAX_OFFSETS`] missing offsets of new queues and of their groups, and the number of these offsets.
fn assignments(set: &BrokerSet, queues: &[NewQueues]) -> (Vec<Command>, usize) {
    let starts = queues.iter().flat_map(|new| new.starts(set));
    let mut assign: Vec<Command> = starts.take(MAX_OFFSETS).collect();
    let mut plain: Vec<OffsetCommit> = Vec::new();
    let mut resets: Vec<OffsetCommit> = Vec::new();
    for new in queues {
        let room = MAX_OFFSETS - assign.len() - plain.len() - resets.len();
        for one in new.missing(set).take(room) {
            match new.outdated.contains(&one.group) {
                true => resets.push(one),
                false => plain.push(one),
            }
        }
    }
    let count = assign.len() + plain.len() + resets.len();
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
