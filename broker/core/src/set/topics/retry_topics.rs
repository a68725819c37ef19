//! The retry topics of groups that pop, and the groups that share one.
//!
//! Several groups can have the same name `%RETRY%group_topic`. New retries of such groups go to `%RETRY%group+topic`, which
//! is unique. But the second group may come when the first has retries waiting, and a leader of an earlier version uses the
//! shared name. So no table of owners could be trusted, and each message says whose it is ([`OwnRetries`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_remoting::body::TopicConfig;
use raftmq_store::{AppliedState, OffsetCommit};

use crate::filter::{LiveRetries, MessageFilter, OwnRetries};
use crate::names::{PopTopic, RETRY_PREFIX, retry_topic};
use crate::set::BrokerSet;

/// A group that has a retry topic of a certain name, or had it.
struct Sharer<'a> {
    group: &'a str,
    /// The topic that it pops. None: the name is that of its retry topic for pulls.
    topic: Option<&'a str>,
    /// False: only its offset in the retry topic is left.
    is_present: bool,
}

/// The groups whose retries may lie in the topic `name`.
fn sharers<'a>(state: &AppliedState, name: &'a str) -> Vec<Sharer<'a>> {
    let Some(rest) = name.strip_prefix(RETRY_PREFIX).filter(|r| !r.contains('+')) else {
        return Vec::new();
    };
    let has_offset = |group: &str, topic: &str| state.offset(group, topic, 0).is_some();
    let splits = rest.match_indices('_');
    let splits = splits.map(|(at, _)| (&rest[..at], Some(&rest[at + 1..])));
    let sharer = |(group, topic): (&'a str, Option<&'a str>)| {
        let exists =
            state.group(group).is_some() && topic.is_none_or(|topic| state.topic(topic).is_some());
        // A group that was deleted without its offsets goes on from them when it is created again.
        let is_present = exists || topic.is_some_and(|topic| has_offset(group, topic));
        (is_present || has_offset(group, name)).then_some(Sharer {
            group,
            topic,
            is_present,
        })
    };
    splits.chain([(rest, None)]).filter_map(sharer).collect()
}

/// The existing groups whose POP retries may lie in the topic `name`, each with the topic that it pops.
pub(crate) fn popping_groups<'a>(state: &AppliedState, name: &'a str) -> Vec<(&'a str, &'a str)> {
    let all = sharers(state, name).into_iter();
    let existing = all.filter(|one| one.is_present && state.group(one.group).is_some());
    existing
        .filter_map(|one| Some((one.group, one.topic?)))
        .collect()
}

/// The topic in which a group's next retry of a message of `topic` is stored.
pub(crate) fn for_new(set: &BrokerSet, group: &str, topic: &str) -> String {
    let name = PopTopic::RetryV1.topic(group, topic);
    let is_shared = (sharers(set.state(), &name).iter()).any(|one| one.group != group);
    match is_shared || set.config().retry_topic_v2 {
        true => PopTopic::RetryV2.topic(group, topic),
        false => name,
    }
}

/// The filter with which a group reads its retry topic `name`. None: no other group shares it, so `wanted` will do.
pub(crate) fn own_messages(
    state: &AppliedState,
    group: &str,
    name: &str,
    wanted: &MessageFilter,
) -> Option<MessageFilter> {
    let all = sharers(state, name).into_iter();
    let others = all.filter(|one| one.group != group);
    let others: Vec<String> = others.map(|one| one.group.to_owned()).collect();
    (!others.is_empty()).then(|| {
        MessageFilter::Retries(Arc::new(OwnRetries {
            group: group.to_owned(),
            others,
            wanted: wanted.clone(),
        }))
    })
}

/// As [`own_messages`], and without the retries of deleted topics and groups.
pub(crate) fn live_messages(
    state: &Arc<AppliedState>,
    group: &str,
    name: &str,
    wanted: MessageFilter,
) -> MessageFilter {
    MessageFilter::Live(Arc::new(LiveRetries {
        wanted: own_messages(state, group, name, &wanted).unwrap_or(wanted),
        state: state.clone(),
    }))
}

/// The existing topics in which a group finds its retries of `topic`.
pub(crate) fn existing(state: &AppliedState, group: &str, topic: &str) -> Vec<Arc<TopicConfig>> {
    let names = [PopTopic::RetryV1, PopTopic::RetryV2].map(|form| form.topic(group, topic));
    names.iter().filter_map(|name| state.topic(name)).collect()
}

/// The offsets with which a group has passed all messages of a retry topic.
pub(crate) fn ends(set: &BrokerSet, group: &str, retries: &TopicConfig) -> Vec<OffsetCommit> {
    let end = |queue_id| OffsetCommit {
        group: group.to_owned(),
        topic: retries.topic_name.clone(),
        queue_id,
        offset: set.queue_range(&retries.topic_name, queue_id).1,
    };
    (0..retries.read_queue_nums).map(end).collect()
}

/// The topics whose retries a group may have, as its offsets show them.
pub(crate) fn consumed_by(state: &AppliedState, group: &str) -> BTreeSet<String> {
    let prefix = retry_topic(group);
    let origin = |commit: OffsetCommit| {
        let rest = commit.topic.strip_prefix(&prefix);
        let origin = rest.and_then(|rest| rest.strip_prefix(['_', '+']));
        origin.unwrap_or(&commit.topic).to_owned()
    };
    state.offsets_of(group).into_iter().map(origin).collect()
}

/// How retries go away with their group or their topic.
#[derive(Default)]
pub(crate) struct Removal {
    /// The retry topics to delete.
    pub topics: BTreeSet<String>,
    /// A retry topic that another group still needs stays, and these offsets pass its messages.
    pub offsets: Vec<OffsetCommit>,
}

impl Removal {
    /// For the retries of these groups and topics, which all go away together.
    pub fn of(set: &BrokerSet, leaving: &BTreeSet<(String, String)>) -> Self {
        let stays = |one: &Sharer<'_>| {
            let leaves = |topic: &str| leaving.contains(&(one.group.to_owned(), topic.to_owned()));
            one.is_present && !one.topic.is_some_and(leaves)
        };
        let mut removal = Self::default();
        for (group, topic) in leaving {
            for retries in existing(set.state(), group, topic) {
                if sharers(set.state(), &retries.topic_name).iter().any(stays) {
                    removal.offsets.extend(ends(set, group, &retries));
                } else {
                    removal.topics.insert(retries.topic_name.clone());
                }
            }
        }
        removal
    }
}
