//! Statistics of topics and consumers: GET_TOPIC_STATS_INFO (202), GET_CONSUME_STATS (208), QUERY_TOPIC_CONSUME_BY_WHO
//! (300), VIEW_BROKER_STATS_DATA (315).

use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_broker_core::admin::consumption::{self, ShownOffset};
use raftmq_broker_core::set::topics::new_queues::WITH_OFFSETS;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::body::GroupList;
use raftmq_remoting::header::{
    GetConsumeStatsRequestHeader, GetTopicStatsInfoRequestHeader,
    QueryTopicConsumeByWhoRequestHeader, ViewBrokerStatsDataRequestHeader, extra,
};

use super::Door;
use super::call::{Call, found};
use super::reads::look_up;
use super::response;

/// GET_TOPIC_STATS_INFO.
pub fn topic_stats(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: GetTopicStatsInfoRequestHeader = header!(call);
    let Some(topic) = door.set.state().topic(&header.topic) else {
        let remark = format!("topic[{}] not exist", header.topic);
        return call.error(response::TOPIC_NOT_EXIST, remark);
    };
    look_up(door, call, move |_, lookup| {
        Ok(found(local, &consumption::topic_stats(lookup, &topic)?))
    });
}

/// The topics that a request names; None: it names none.
fn named(header: &GetConsumeStatsRequestHeader) -> Option<BTreeSet<String>> {
    let said = |text: &Option<String>| text.clone().filter(|t| !t.trim().is_empty());
    if let Some(list) = said(&header.topic_list) {
        let topics = list.split(';').map(str::trim).filter(|t| !t.is_empty());
        return Some(topics.map(str::to_owned).collect());
    }
    said(&header.topic).map(|topic| BTreeSet::from([topic]))
}

/// GET_CONSUME_STATS.
pub fn consume_stats(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: GetConsumeStatsRequestHeader = header!(call);
    let shown = match call.cmd.ext.contains(extra::REAL_OFFSETS) {
        true => ShownOffset::Real,
        false => ShownOffset::ForLag,
    };
    look_up(door, call, move |door, lookup| {
        let (offsets, clients) = (&door.offsets, &door.clients);
        let (group, topics) = (&header.consumer_group, named(&header));
        let stats = consumption::of_group(lookup, offsets, clients, group, topics, shown)?;
        Ok(found(local, &stats))
    });
}

/// QUERY_TOPIC_CONSUME_BY_WHO: the groups that are online or have an offset.
pub fn consumed_by(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: QueryTopicConsumeByWhoRequestHeader = header!(call);
    let mut group_list = BTreeSet::from_iter(door.set.state().groups_with_offsets(&header.topic));
    if !call.cmd.ext.contains(WITH_OFFSETS) {
        group_list.extend(door.clients.groups_of_topic(&header.topic));
    }
    call.found(local, &GroupList { group_list });
}

/// VIEW_BROKER_STATS_DATA of this replica. Without any event the answer is an error, which RocketMQ's tools expect.
pub fn view_stats(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: ViewBrokerStatsDataRequestHeader = header!(call);
    let (name, key) = (&header.stats_name, &header.stats_key);
    let items = &door.set.stats.items;
    match items.view(name, key, &door.set.config().cluster) {
        Some(data) => call.found(local, &data),
        None => {
            let remark = format!("The stats <{name}> <{key}> not exist");
            call.error(response::SYSTEM_ERROR, remark);
        }
    }
}
