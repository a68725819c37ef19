//! The retry topics of groups that pop, and the groups that share one.
//!
//! Several groups can have the same name `%RETRY%group_topic`. New retries of such groups go to `%RETRY%group+topic`, which
//! is unique. But the second group may come when the first has retries waiting, and a leader of an earlier version uses the
//! shared name. So no table of owners could be trusted, and each message says whose it is ([`OwnRetries`]).

use std::sync::Arc;

use raftmq_store::AppliedState;

use super::BrokerSet;
use crate::filter::{MessageFilter, OwnRetries};
use crate::names::{PopTopic, RETRY_PREFIX};

/// A group that has a retry topic of a certain name, or had it.
struct Sharer<'a> {
    group: &'a str,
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
        (is_present || has_offset(group, name)).then_some(Sharer { group, is_present })
    };
    splits.chain([(rest, None)]).filter_map(sharer).collect()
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
