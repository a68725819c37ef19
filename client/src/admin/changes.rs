//! Changes that span the sets of a cluster and its name servers. `mqadmin` and the console make them through this module.
//!
//! A name server gets a change only after a set has accepted it: the sets check the user's permission.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use raftmq_remoting::body::{
    GroupList, SetMessageRequestModeRequestBody, SubscriptionGroupConfig, TopicConfig,
};
use raftmq_remoting::header::{
    CloneGroupOffsetRequestHeader, DeleteTopicRequestHeader, ResetOffsetRequestHeader,
};
use raftmq_remoting::{RemotingCommand, json, request_code};

use super::transport::{BrokerSet, Failure, Responses, Transport, send_each};
use super::{brokers, groups, routes, topics};
use crate::error::ClientError;

/// A topic or group in one set. `before` is None if the set does not have it.
pub struct Change<T> {
    pub set: BrokerSet,
    pub before: Option<T>,
    pub after: T,
}

/// The outcome of a change of a topic.
#[derive(Default)]
pub struct TopicOutcome {
    pub sets: Responses,
    /// Name servers that still have the old route or order configuration.
    pub name_servers: Vec<Failure>,
    /// Sets that did not list the topic's consumer groups. A group known only there may skip the new queues' first messages.
    pub groups_unknown: Vec<Failure>,
    /// The order configuration, if it was written.
    pub order_conf: Option<String>,
}

impl TopicOutcome {
    /// The warnings with which sets have accepted the change, with the names of these sets.
    pub fn warnings(&self) -> Vec<(String, String)> {
        self.sets.warnings()
    }
}

/// The value that most sets have, and the first one of equally frequent values. A set that lacks a topic, group or user starts from it.
pub fn most_common<'a, T: PartialEq>(values: impl IntoIterator<Item = &'a T>) -> Option<&'a T> {
    let values = Vec::from_iter(values);
    let count = |value: &&T| values.iter().filter(|other| *other == value).count();
    values.iter().copied().rev().max_by_key(count)
}

fn send_to_all<'a>(
    transport: &'a dyn Transport,
    sets: &'a [BrokerSet],
    cmd: &RemotingCommand,
) -> BoxFuture<'a, Responses> {
    send_each(transport, sets.iter().map(|set| (set, cmd.clone())))
}

/// The groups that have committed offsets for a topic in these sets, and the sets that do not respond.
pub async fn consumer_groups(
    transport: &dyn Transport,
    sets: &[BrokerSet],
    topic: &str,
) -> (Vec<String>, Vec<Failure>) {
    let cmd = topics::groups_request(topic).with_ext("withOffsets", "true");
    let mut responses = send_to_all(transport, sets, &cmd).await;
    let mut groups = BTreeSet::new();
    for response in responses.accepted {
        match response.body::<GroupList>() {
            Ok(list) => groups.extend(list.group_list),
            Err(error) => responses.failed.push((response.name, error)),
        }
    }
    (Vec::from_iter(groups), responses.failed)
}

/// Creates or changes a topic. Groups that consume it in other sets start at the first message of each new queue.
///
/// `attributes` are changes like `+key=value,-key`; without them, those between `before` and `after` are sent. With `order`
/// the name servers get the number of queues of each set.
pub fn put_topic<'a>(
    transport: &'a dyn Transport,
    topic: &'a str,
    changes: &'a [Change<TopicConfig>],
    attributes: Option<&'a str>,
    order: bool,
) -> BoxFuture<'a, TopicOutcome> {
    Box::pin(async move {
        let (mut outcome, mut groups) = (TopicOutcome::default(), Vec::new());
        if changes.iter().any(|change| change.before.is_none()) {
            let sets = routes::sets_of(transport, topic).await;
            (groups, outcome.groups_unknown) = consumer_groups(transport, &sets, topic).await;
        }
        let writable = changes.iter().filter(|one| one.after.write_queue_nums > 0);
        let targets = Vec::from_iter(writable.map(|one| one.set.name.as_str()));
        let mut requests = Vec::new();
        for change @ Change { set, before, after } in changes {
            let text = attributes.map(|text| super::topic_plan::attributes_for(text, change));
            let cmd = topics::put_request(before.as_ref(), after, text.as_deref(), &groups);
            requests.push((set, topics::with_target_sets(cmd, &targets)));
        }
        outcome.sets = send_each(transport, requests).await;
        if order && !outcome.sets.accepted.is_empty() {
            let mut queues = BTreeMap::new();
            for Change { set, after, .. } in changes {
                if outcome.sets.accepted.iter().any(|one| one.name == set.name) {
                    queues.insert(set.name.clone(), Some(after.write_queue_nums));
                }
            }
            (outcome.order_conf, outcome.name_servers) =
                routes::update_order_conf(transport, topic, queues).await;
        }
        outcome
    })
}

/// Notes for the operator about `duplicate.window`, from a topic's settings in each of its sets.
pub fn duplicate_notes(topic: &str, sets: &[(&str, TopicConfig)]) -> Vec<String> {
    let those = |test: fn(&TopicConfig) -> bool| {
        let found = sets.iter().filter(|(_, config)| test(config));
        Vec::from_iter(found.map(|(name, _)| *name))
    };
    let without = those(|config| config.duplicate_window().is_none());
    let mut notes = Vec::new();
    if sets.len() < 2 || without.len() == sets.len() {
        return notes;
    }
    if !without.is_empty() {
        notes.push(format!(
            "{topic} has no duplicate.window in {}. A message that is sent or retried there can be stored twice; set the \
             attribute for the whole cluster with -c",
            without.join(", ")
        ));
    }
    if those(TopicConfig::has_home_sets).len() > 1 {
        notes.push(format!(
            "with duplicate.window the id of a message chooses its set and queue, so queue selectors do not keep the order \
             on {topic}. For ordered messages use -o true or +message.type=FIFO"
        ));
    }
    notes
}

/// Deletes a topic in these sets, and then their part of its route and order configuration. `others_keep_it`: it stays in
/// the other sets of the cluster.
pub fn delete_topic<'a>(
    transport: &'a dyn Transport,
    cluster: &'a str,
    sets: &'a [BrokerSet],
    topic: &'a str,
    others_keep_it: bool,
) -> BoxFuture<'a, TopicOutcome> {
    Box::pin(async move {
        let header = DeleteTopicRequestHeader {
            topic: topic.to_owned(),
        };
        let cmd = RemotingCommand::request_with(request_code::DELETE_TOPIC_IN_BROKER, &header);
        let mut outcome = TopicOutcome {
            sets: send_to_all(transport, sets, &cmd).await,
            ..TopicOutcome::default()
        };
        if !sets.is_empty() && outcome.sets.failed.is_empty() {
            let only = others_keep_it.then_some(sets);
            let mut failed = routes::delete(transport, cluster, topic, only).await;
            let gone = BTreeMap::from_iter(sets.iter().map(|set| (set.name.clone(), None)));
            failed.extend(routes::update_order_conf(transport, topic, gone).await.1);
            outcome.name_servers = Vec::from_iter(BTreeMap::from_iter(failed));
        }
        outcome
    })
}

/// Creates or changes a consumer group.
pub fn put_group<'a>(
    transport: &'a dyn Transport,
    changes: &'a [Change<SubscriptionGroupConfig>],
) -> BoxFuture<'a, Responses> {
    let changes = changes.iter();
    let requests = changes.map(|change| (&change.set, groups::put_request(&change.after)));
    send_each(transport, requests)
}

/// Deletes a consumer group, and with `clean_offset` its offsets.
pub fn delete_group<'a>(
    transport: &'a dyn Transport,
    sets: &'a [BrokerSet],
    group: &str,
    clean_offset: bool,
) -> BoxFuture<'a, Responses> {
    let cmd = groups::delete_request(group, clean_offset);
    send_to_all(transport, sets, &cmd)
}

/// Resets a group's offsets. Each set turns the time into offsets itself, and responds with a `ResetOffsetBody`.
pub fn reset_offsets<'a>(
    transport: &'a dyn Transport,
    sets: &'a [BrokerSet],
    header: &ResetOffsetRequestHeader,
) -> BoxFuture<'a, Responses> {
    let cmd = RemotingCommand::request_with(request_code::INVOKE_BROKER_TO_RESET_OFFSET, header);
    send_to_all(transport, sets, &cmd)
}

/// Copies the offsets that a group has in a topic to another group.
pub fn clone_offsets<'a>(
    transport: &'a dyn Transport,
    sets: &'a [BrokerSet],
    header: &CloneGroupOffsetRequestHeader,
) -> BoxFuture<'a, Responses> {
    let cmd = RemotingCommand::request_with(request_code::CLONE_GROUP_OFFSET, header);
    send_to_all(transport, sets, &cmd)
}

/// Sets whether a group consumes a topic by POP or by PULL.
pub fn set_consume_mode<'a>(
    transport: &'a dyn Transport,
    sets: &'a [BrokerSet],
    mode: &SetMessageRequestModeRequestBody,
) -> BoxFuture<'a, Responses> {
    let cmd = RemotingCommand::request(request_code::SET_MESSAGE_REQUEST_MODE);
    send_to_all(transport, sets, &cmd.with_body(json::to_bytes(mode)))
}

/// Changes settings. An empty value restores that of the settings file.
///
/// # Errors
/// [`ClientError::Invalid`] for a key or value that does not fit on a `key=value` line.
pub fn update_settings<'a>(
    transport: &'a dyn Transport,
    sets: &'a [BrokerSet],
    values: &[(&str, &str)],
) -> Result<BoxFuture<'a, Responses>, ClientError> {
    let cmd = brokers::update_request(request_code::UPDATE_BROKER_CONFIG, values)?;
    Ok(send_to_all(transport, sets, &cmd))
}
