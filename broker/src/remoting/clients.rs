//! Connected clients: HEART_BEAT (34), UNREGISTER_CLIENT (35), GET_CONSUMER_LIST_BY_GROUP (38) and CHECK_CLIENT_CONFIG
//! (46); for administrators GET_CONSUMER_CONNECTION_LIST (203), GET_PRODUCER_CONNECTION_LIST (204) and
//! GET_ALL_PRODUCER_INFO (328).

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::clients::lookup::Producer;
use raftmq_broker_core::clients::lost::Sighting;
use raftmq_broker_core::clients::sharing::Departure;
use raftmq_broker_core::clients::{GroupName, HeartbeatSender};
use raftmq_broker_core::filter::{BY_CLASS, MessageFilter, is_tag_type};
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::body::{
    CheckClientRequestBody, GetConsumerListByGroupResponseBody, HeartbeatData, ProducerTableInfo,
};
use raftmq_remoting::codes::request;
use raftmq_remoting::header::{
    GetConsumerConnectionListRequestHeader, GetConsumerListByGroupRequestHeader,
    GetProducerConnectionListRequestHeader, HeartbeatResponseHeader, UnregisterClientRequestHeader,
};
use raftmq_remoting::message::properties::{self, REPLY_TO_CLIENT};

use super::Door;
use super::call::Call;
use super::lines::RemotingLine;
use super::response;

/// Longest wait of a heartbeat for the leader. Clients wait 3 s for the response.
const LEADER_TIME: Duration = Duration::from_secs(1);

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
    match door.clients.heartbeat(data, sender(door, &call)) {
        Ok(heard) => when_leader_knows(door, move || {
            call.told(
                local,
                &HeartbeatResponseHeader {
                    is_support_heart_beat_v2: true,
                    is_sub_change: heard.is_sub_change,
                },
            );
        }),
        Err(refusal) => door.failed(call, refusal.into()),
    }
}

fn sender(door: &Door, call: &Call) -> HeartbeatSender {
    HeartbeatSender {
        line: Arc::new(RemotingLine::new(door, call.channel(), &call.requester)),
        language: call.cmd.language,
        version: call.cmd.version,
    }
}

/// Responds when the leader knows of a change of this replica's clients, because the client's next request goes to it.
fn when_leader_knows(door: &Door, respond: impl FnOnce() + Send + 'static) {
    let Some(delivered) = door.clients.delivered_to_leader() else {
        return respond();
    };
    door.set.runtime.spawn(boxed(async move {
        let _ = tokio::time::timeout(LEADER_TIME, delivered).await;
        respond();
    }));
}

/// Looks whether a request comes from a lost client on a new connection.
pub fn recognize(door: &Door, call: &Call) {
    if call.is_passed_on || call.channel().is_closed() {
        return;
    }
    let ext = &call.cmd.ext;
    let (group, properties) = match call.cmd.code {
        request::PULL_MESSAGE
        | request::LITE_PULL_MESSAGE
        | request::POP_MESSAGE
        | request::GET_CONSUMER_LIST_BY_GROUP => {
            (ext.get("consumerGroup").map(GroupName::Consumers), None)
        }
        request::SEND_MESSAGE | request::END_TRANSACTION => {
            let group = ext.get("producerGroup").map(GroupName::Producers);
            (group, ext.get("properties"))
        }
        request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE => {
            (ext.get("a").map(GroupName::Producers), ext.get("i"))
        }
        _ => return,
    };
    let Some(group) = group else { return };
    let seen = Sighting {
        line: call.channel().id(),
        user: call.requester.user.as_deref(),
        ip: call.client.ip(),
        group,
        client_id: properties.and_then(|text| properties::get(text.as_bytes(), REPLY_TO_CLIENT)),
    };
    door.clients.recognize(&seen, || sender(door, call));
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
    if let Some(group) = consumer {
        door.clients.departed(&Departure {
            group: group.to_string(),
            client_id: header.client_id.to_string(),
            user: call.requester.user.as_deref().map(str::to_owned),
        });
    }
    when_leader_knows(door, move || call.ok(local));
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
