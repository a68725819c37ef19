//! Topics, for administrators: create, change, delete and read them (17, 18, 215, 5002, 351, 305).

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use raftmq_broker_core::access::policy::{Action, Resource};
use raftmq_broker_core::admin::reserve_time;
use raftmq_broker_core::admin::topics::{self, TopicAttributes};
use raftmq_broker_core::failure::Refusal;
use raftmq_broker_core::forward::split_topics::{self, PARTNERS, TARGET_SETS};
use raftmq_broker_core::forward::topic_groups::{TopicElsewhere, TopicGroups};
use raftmq_broker_core::names;
use raftmq_broker_core::set::topics::new_queues::CONSUMER_GROUPS;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::body::{
    CreateTopicListRequestBody, DeleteTopicListRequestBody, TopicConfig, TopicFilterType, TopicList,
};
use raftmq_remoting::header::{
    CreateTopicRequestHeader, DeleteTopicRequestHeader, GetTopicConfigRequestHeader,
};

use super::Door;
use super::call::{self, Call};
use super::response;

/// Topics of one request whose groups or routes are queried at the same time.
const MAX_QUERIES: usize = 64;
/// The longest time for these queries. Tools wait 5 s for a response.
const MAX_QUERY_TIME: Duration = Duration::from_secs(3);

/// UPDATE_AND_CREATE_TOPIC.
pub fn put(door: &Arc<Door>, call: Call) {
    let header: CreateTopicRequestHeader = header!(call);
    let Some(filter) = TopicFilterType::from_name(&header.topic_filter_type) else {
        let filter = &header.topic_filter_type;
        let remark = format!("topicFilterType = [{filter}] value invalid");
        return call.error(response::SYSTEM_ERROR, remark);
    };
    let config = TopicConfig {
        topic_name: header.topic,
        read_queue_nums: header.read_queue_nums,
        write_queue_nums: header.write_queue_nums,
        perm: header.perm,
        topic_filter_type: filter,
        topic_sys_flag: header.topic_sys_flag.unwrap_or(0),
        order: header.order,
        attributes: BTreeMap::new(),
    };
    let changes = TopicAttributes::Changes(header.attributes.unwrap_or_default());
    put_all(door, call, vec![(config, changes)]);
}

/// UPDATE_AND_CREATE_TOPIC_LIST: all or none.
pub fn put_list(door: &Arc<Door>, call: Call) {
    if let Some((call, body)) = call.body::<CreateTopicListRequestBody>("topic list") {
        let mut names = body
            .topic_config_list
            .iter()
            .map(|config| &config.topic_name);
        let may = |name: &String| door.permit(&call, Resource::topic(name), &[Action::Create]);
        if let Err(refusal) = names.try_for_each(may) {
            return door.deny(call, refusal);
        }
        let all = body.topic_config_list.into_iter();
        put_all(
            door,
            call,
            all.map(|config| (config, TopicAttributes::Whole)).collect(),
        );
    }
}

/// The names in a field of a request. None: it has no such field.
fn names_in(call: &Call, field: &str) -> Option<Vec<String>> {
    let names = call.cmd.ext.get(field)?.split_terminator(',');
    Some(names.map(str::to_owned).collect())
}

fn put_all(door: &Arc<Door>, call: Call, all: Vec<(TopicConfig, TopicAttributes)>) {
    let named_groups = names_in(&call, CONSUMER_GROUPS);
    let (mut new, mut spreading) = (Vec::new(), Vec::new());
    for (config, attributes) in &all {
        // The change itself reports invalid attributes.
        let Ok(attributes) = attributes.applied(&door.set, config) else {
            continue;
        };
        let changed = TopicConfig {
            attributes,
            ..config.clone()
        };
        let is_new = door.set.state().topic(&changed.topic_name).is_none();
        if is_new || split_topics::adds_set(&door.set, &changed) {
            new.push(changed.clone());
        }
        if split_topics::begins_to_spread(&door.set, &changed) {
            spreading.push(changed);
        }
    }
    if new.is_empty() && spreading.is_empty() || !door.set.config().has_name_servers() {
        return put_with_consumers(door, call, all, |_| named_groups.as_deref().unwrap_or(&[]));
    }
    let shared = door.clone();
    door.set.runtime.spawn(boxed(async move {
        let time = (call.left() / 2).min(MAX_QUERY_TIME);
        let targets = names_in(&call, TARGET_SETS).unwrap_or_default();
        let found = tokio::try_join!(
            query_other_sets(&shared, new, time),
            refuse_splits(&shared, spreading, &targets, time)
        );
        match found {
            // RocketMQ's tools do not name the groups that consume a topic in other sets.
            Ok((found, ())) => put_with_consumers(&shared, call, all, |topic| {
                let queried = found.get(topic).map(|found| found.groups.as_slice());
                named_groups.as_deref().or(queried).unwrap_or(&[])
            }),
            Err(refusal) => shared.failed(call, refusal.into()),
        }
    }));
}

/// Queries the other sets about the topics that this one is about to get. Late responses are left out.
async fn query_other_sets(
    door: &Door,
    topics: Vec<TopicConfig>,
    time: Duration,
) -> Result<BTreeMap<String, TopicElsewhere>, Refusal> {
    let query = |changed: TopicConfig| async move {
        let (set, topic) = (&door.set, &changed.topic_name);
        let found = door.topic_groups.elsewhere(topic).await;
        if split_topics::adds_set(set, &changed) && !split_topics::begins_to_spread(set, &changed) {
            split_topics::check_further_set(set, topic, &found.spread_in)?;
        }
        Ok::<_, Refusal>((changed.topic_name, found))
    };
    let found = stream::iter(topics)
        .map(query)
        .buffer_unordered(MAX_QUERIES);
    let found = found.take_until(tokio::time::sleep(time));
    found.boxed().try_collect().await
}

/// Refuses changes with which topics begin to spread their messages, unless all sets of each topic share these.
async fn refuse_splits(
    door: &Door,
    topics: Vec<TopicConfig>,
    targets: &[String],
    time: Duration,
) -> Result<(), Refusal> {
    let held = &Vec::from_iter(door.siblings.all().into_iter().map(|(name, _)| name));
    let check = |changed: TopicConfig| async move {
        split_topics::check(&door.set, &door.routes, &changed, (targets, held)).await
    };
    let checks = stream::iter(topics)
        .map(check)
        .buffer_unordered(MAX_QUERIES);
    let checked = tokio::time::timeout(time, checks.boxed().try_collect()).await;
    checked.unwrap_or_else(|_| Err(split_topics::undecided()))
}

fn put_with_consumers<'a>(
    door: &Arc<Door>,
    call: Call,
    all: Vec<(TopicConfig, TopicAttributes)>,
    consumers: impl Fn(&str) -> &'a [String],
) {
    let (shared, deadline) = (door.clone(), call.deadline);
    let names = Vec::from_iter(all.iter().map(|(config, _)| config.topic_name.clone()));
    let mut configs = all.iter().map(|(config, _)| config);
    let hidden = configs.find_map(|config| topics::hiding_warning(&door.set, config));
    topics::put_with_consumers(&door.set, all, consumers, deadline, move |put| {
        let reserve = reserve_time::warning(&shared.set, &names).filter(|_| put.is_ok());
        if let Some(warning) = &reserve {
            tracing::warn!("{warning}");
        }
        let finish = |door: &Arc<Door>, call, put: Result<_, _>, split: Option<String>| {
            let warnings = hidden.into_iter().chain(reserve).chain(split);
            let warning = warnings.reduce(|first, second| format!("{first}. {second}"));
            door.finish_with_warning(call, put, warning);
        };
        let mut spread = names;
        spread.retain(|topic| split_topics::partners(&shared.set, topic).is_some());
        if put.is_err() || spread.is_empty() {
            return finish(&shared, call, put, None);
        }
        shared.set.runtime.clone().spawn(boxed(async move {
            let split = split_warning(&shared, spread, call.left() / 2).await;
            finish(&shared, call, put, split);
        }));
    });
}

/// The warning for the first of these topics that is found to be split. It is logged, because RocketMQ's tools do not print it.
async fn split_warning(door: &Door, topics: Vec<String>, time: Duration) -> Option<String> {
    let query =
        |topic: String| async move { split_topics::warning(&door.set, &door.routes, &topic).await };
    let found = stream::iter(topics).map(query).buffered(MAX_QUERIES);
    let mut found = found.filter_map(std::future::ready).boxed();
    let warning = tokio::time::timeout(time, found.next()).await.ok()??;
    tracing::warn!("{warning}");
    Some(warning)
}

/// DELETE_TOPIC_IN_BROKER.
pub fn delete(door: &Arc<Door>, call: Call) {
    // RocketMQ treats a missing topic as an empty name.
    let header: DeleteTopicRequestHeader = call.cmd.header().unwrap_or_default();
    delete_all(door, call, BTreeSet::from([header.topic]));
}

/// DELETE_TOPIC_IN_BROKER_LIST: all or none.
pub fn delete_list(door: &Arc<Door>, call: Call) {
    let Some((call, body)) = call.body::<DeleteTopicListRequestBody>("topic list") else {
        return;
    };
    if body.topic_list.is_empty() {
        let remark = "The specified topic list is blank.";
        return call.error(response::INVALID_PARAMETER, remark);
    }
    let all = match topics::distinct(body.topic_list) {
        Ok(all) => all,
        Err(refusal) => return door.failed(call, refusal.into()),
    };
    let may = |name: &String| door.permit(&call, Resource::topic(name), &[Action::Delete]);
    if let Err(refusal) = all.iter().try_for_each(may) {
        return door.deny(call, refusal);
    }
    delete_all(door, call, all);
}

fn delete_all(door: &Arc<Door>, call: Call, all: BTreeSet<String>) {
    let (shared, deadline) = (door.clone(), call.deadline);
    topics::delete(&door.set, &door.clients, all, deadline, move |deleted| {
        shared.finish(call, deleted)
    });
}

/// QUERY_TOPIC_GROUPS.
pub fn groups(door: &Arc<Door>, call: Call, local: LocalState) {
    let found = TopicGroups::of_process(&door.set, &call.cmd);
    call.found(local, &found);
}

/// GET_TOPIC_CONFIG.
pub fn get(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: GetTopicConfigRequestHeader = header!(call);
    match door.set.state().topic(&header.topic) {
        Some(config) => {
            let mut found = call::found(local, config.as_ref());
            if call.cmd.ext.contains(PARTNERS)
                && let Some(partners) = split_topics::partners(&door.set, &header.topic)
            {
                found = found.with_ext(PARTNERS, &serde_json::json!(partners).to_string());
            }
            call.reply(found);
        }
        None => {
            let remark = format!("No topic in this broker. topic: {}", header.topic);
            call.error(response::TOPIC_NOT_EXIST, remark)
        }
    }
}

/// GET_SYSTEM_TOPIC_LIST_FROM_BROKER.
pub fn system_topics(door: &Arc<Door>, call: Call, local: LocalState) {
    call.found(
        local,
        &TopicList {
            broker_addr: None,
            topic_list: names::system_topics(&door.set.config())
                .into_iter()
                .collect(),
        },
    );
}
