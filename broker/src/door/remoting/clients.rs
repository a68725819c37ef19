//! Connected clients: HEART_BEAT (34), UNREGISTER_CLIENT (35), GET_CONSUMER_LIST_BY_GROUP (38) and CHECK_CLIENT_CONFIG
//! (46); for administrators GET_CONSUMER_CONNECTION_LIST (203), GET_PRODUCER_CONNECTION_LIST (204) and
//! GET_ALL_PRODUCER_INFO (328).

use std::sync::Arc;

use raftmq_remoting::body::{
    CheckClientRequestBody, GetConsumerListByGroupResponseBody, HeartbeatData, ProducerTableInfo,
};
use raftmq_remoting::header::{
    GetConsumerConnectionListRequestHeader, GetConsumerListByGroupRequestHeader,
    GetProducerConnectionListRequestHeader, HeartbeatResponseHeader, UnregisterClientRequestHeader,
};

use super::Door;
use super::call::Call;
use super::lines::RemotingLine;
use super::response;
use crate::clients::HeartbeatSender;
use crate::clients::lookup::Producer;
use crate::filter::{BY_CLASS, MessageFilter, is_tag_type};
use crate::set::evidence::LocalState;

/// HEART_BEAT.
pub fn heartbeat(door: &Arc<Door>, call: Call, local: LocalState) {
    let Some((call, data)) = call.body::<HeartbeatData>("heartbeat") else {
        return;
    };
    for consumer in &data.consumer_data_set {
        let subscribed = consumer.subscription_data_set.iter();
        let topics = subscribed.map(|data| data.topic.as_str());
        if let Err(refusal) = door.permit_consumption(&call, &consumer.group_name, topics) {
            return door.deny(call, refusal);
        }
    }
    let sender = HeartbeatSender {
        line: Arc::new(RemotingLine {
            channel: call.channel().clone(),
            user: call.requester.user.clone(),
            rights: door.access.rights(&call.requester),
        }),
        language: call.cmd.language,
        version: call.cmd.version,
    };
    match door.clients.heartbeat(data, sender) {
        Ok(heard) => call.told(
            local,
            &HeartbeatResponseHeader {
                is_support_heart_beat_v2: true,
                is_sub_change: heard.is_sub_change,
            },
        ),
        Err(refusal) => door.failed(call, refusal.into()),
    }
}

/// UNREGISTER_CLIENT.
pub fn unregister(door: &Arc<Door>, mut call: Call, local: LocalState) {
    // The connection identifies the client. RocketMQ accepts a request without a client id, too.
    if call.cmd.ext.get("clientID").is_none() {
        call.cmd.ext.set("clientID", "");
    }
    let header: UnregisterClientRequestHeader = header!(call);
    let (producer, consumer) = (&header.producer_group, &header.consumer_group);
    door.clients.unregister(
        call.channel().id(),
        producer.as_deref(),
        consumer.as_deref(),
    );
    call.ok(local);
}

/// GET_CONSUMER_LIST_BY_GROUP. The answer for an unknown group is an error and not an empty list, so that a client
/// keeps its queues.
pub fn consumer_list(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: GetConsumerListByGroupRequestHeader = header!(call);
    let ids = door.clients.client_ids(&header.consumer_group);
    if ids.is_empty() {
        let remark = format!("no consumer for this group, {}", header.consumer_group);
        return call.error(response::SYSTEM_ERROR, remark);
    }
    call.found(
        local,
        &GetConsumerListByGroupResponseBody {
            consumer_id_list: ids,
        },
    );
}

/// CHECK_CLIENT_CONFIG: whether this broker supports the consumer's filter.
pub fn check_config(door: &Arc<Door>, call: Call, local: LocalState) {
    if call.cmd.body.is_empty() {
        return call.ok(local);
    }
    let Some((call, body)) = call.body::<CheckClientRequestBody>("subscription") else {
        return;
    };
    let wanted = &body.subscription_data;
    if wanted.class_filter_mode {
        return call.error(response::SUBSCRIPTION_PARSE_FAILED, BY_CLASS);
    }
    let kind = &wanted.expression_type;
    if is_tag_type(kind) {
        return call.ok(local);
    }
    if !door.set.config().property_filter {
        let remark = format!("The broker does not support consumer to filter message by {kind}");
        return call.error(response::SYSTEM_ERROR, remark);
    }
    match MessageFilter::new(kind, Some(&wanted.sub_string)) {
        Ok(_) => call.ok(local),
        Err(e) => call.error(response::SUBSCRIPTION_PARSE_FAILED, e.to_string()),
    }
}

/// GET_CONSUMER_CONNECTION_LIST.
pub fn consumers(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: GetConsumerConnectionListRequestHeader = header!(call);
    match door.clients.consumer_connection(&header.consumer_group) {
        Some(body) => call.found(local, &body),
        None => {
            let remark = format!("the consumer group[{}] not online", header.consumer_group);
            call.error(response::CONSUMER_NOT_ONLINE, remark)
        }
    }
}

/// GET_PRODUCER_CONNECTION_LIST.
pub fn producers(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: GetProducerConnectionListRequestHeader = header!(call);
    match door.clients.producer_connection(&header.producer_group) {
        Some(body) => call.found(local, &body),
        None => {
            let remark = format!("the producer group[{}] not exist", header.producer_group);
            call.error(response::SYSTEM_ERROR, remark)
        }
    }
}

/// GET_ALL_PRODUCER_INFO.
pub fn all_producers(door: &Arc<Door>, call: Call, local: LocalState) {
    let all = door.clients.all_producers().into_iter();
    let infos = |clients: Vec<Producer>| clients.into_iter().map(|one| one.info).collect();
    let data = all
        .map(|(group, clients)| (group, infos(clients)))
        .collect();
    call.found(local, &ProducerTableInfo { data });
}
