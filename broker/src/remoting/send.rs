//! SEND_MESSAGE, SEND_MESSAGE_V2 and SEND_BATCH_MESSAGE (10, 310, 320), RECALL_MESSAGE (370).

use std::sync::Arc;

use raftmq_broker_core::config::Config;
use raftmq_broker_core::failure::{Failure, Refusal};
use raftmq_broker_core::message::duplicates::checked_id;
use raftmq_broker_core::produce::{Outgoing, Sent};
use raftmq_broker_core::task::boxed;
use raftmq_raft::ProposeError;
use raftmq_remoting::codes::request::{SEND_BATCH_MESSAGE, SEND_MESSAGE, SEND_MESSAGE_V2};
use raftmq_remoting::frame::Value;
use raftmq_remoting::header::{
    RecallMessageRequestHeader, RecallMessageResponseHeader, SendMessageRequestHeader, extra,
};
use raftmq_remoting::message::push_offset_msg_id;

use super::Door;
use super::call::{Call, Home};
use super::codes::code;
use super::response::{self, Code, Response};

/// The first client version whose `maxReconsumeTimes` counts (V3_4_9).
const VERSION_WITH_MAX_RECONSUME: i32 = 121;

/// The limit of deliveries that the client has set, if its version may set one.
pub fn max_tries(call: &Call, asked: Option<i32>) -> Option<i32> {
    asked.filter(|_| call.cmd.version >= VERSION_WITH_MAX_RECONSUME)
}

/// The message of a call.
pub fn outgoing(call: &Call, header: SendMessageRequestHeader) -> Outgoing {
    Outgoing {
        max_tries: max_tries(call, header.max_reconsume_times),
        topic: header.topic,
        producer_group: header.producer_group,
        default_topic: header.default_topic,
        default_topic_queue_nums: header.default_topic_queue_nums,
        queue_id: match call.home {
            // The client has chosen among the queues of another set.
            Home::Other(_) => -1,
            Home::Open | Home::Asked => header.queue_id,
        },
        sys_flag: header.sys_flag,
        flag: header.flag,
        born_timestamp: header.born_timestamp,
        properties: header.properties.unwrap_or_default(),
        reconsume_times: header.reconsume_times,
        unit_mode: header.unit_mode,
        batch: header.batch,
        body: call.cmd.body.to_bytes(),
        client: call.client,
        who: call.requester.clone(),
    }
}

/// SEND_MESSAGE, SEND_MESSAGE_V2, SEND_BATCH_MESSAGE.
pub fn send(door: &Arc<Door>, mut call: Call) {
    let header = match SendMessageRequestHeader::decode_for(call.cmd.code, &call.cmd.ext) {
        Ok(header) => header,
        Err(e) => return call.bad_header(e),
    };
    let prepared = match door.produce.prepare(outgoing(&call, header)) {
        Ok(prepared) => prepared,
        Err(refusal) => return refuse(door, call, refusal),
    };
    let charged = call.charged();
    let memory = prepared.memory();
    if memory > 0 && !call.grow(memory) {
        return door.failed(call, ProposeError::Busy.into());
    }
    let (shared, arrived, deadline) = (door.clone(), call.arrived, call.deadline);
    door.produce
        .store_in_turn(prepared, arrived, deadline, move |result| match result {
            Ok(sent) => answer_stored(&shared, call, &sent),
            Err(Failure::Refused(refusal)) => refuse(&shared, call, refusal),
            Err(failure) => {
                // The memory is charged again when the call starts again.
                call.shrink(charged);
                shared.failed(call, failure);
            }
        });
}

/// An answer with the two fields that Java clients expect in every answer to a send.
pub fn answer(door: &Door, code: Code) -> Response {
    let config = door.set.config();
    Response::new(code)
        .with_ext(extra::MSG_REGION, &config.region)
        .with_ext(extra::TRACE_ON, trace_on(&config))
}

/// Answers a send whose message is not stored.
pub fn refuse(door: &Door, call: Call, refusal: Refusal) {
    let answer = answer(door, code(refusal.reason)).with_remark(refusal.remark);
    call.reply(answer);
}

/// Answers with the message's place: [`SendMessageResponseHeader`](raftmq_remoting::header::SendMessageResponseHeader),
/// and the fields of [`answer`].
fn answer_stored(door: &Door, call: Call, sent: &Sent) {
    let placed = &sent.placed;
    let mut msg_id = String::with_capacity(placed.len() * 33);
    for p in placed {
        if !msg_id.is_empty() {
            msg_id.push(',');
        }
        push_offset_msg_id(door.set.store_host, p.physical_offset, &mut msg_id);
    }
    let code = response::stored(sent.confirmed, sent.short);
    let config = door.set.config();
    let queue_offset = placed.first().map_or(0, |p| p.queue_offset);
    let mut fields = Vec::with_capacity(8);
    fields.extend([
        (extra::MSG_REGION, Value::Text(&config.region)),
        (extra::TRACE_ON, Value::Text(trace_on(&config))),
        ("msgId", Value::Text(&msg_id)),
        ("queueId", Value::Number(sent.queue_id.into())),
        ("queueOffset", Value::Number(queue_offset)),
    ]);
    let unique_id = sent.unique_id.as_deref();
    let is_elsewhere = matches!(call.home, Home::Other(_));
    let optional = [
        ("transactionId", unique_id),
        ("batchUniqId", unique_id.filter(|_| sent.is_batch)),
        ("recallHandle", sent.recall_handle.as_deref()),
        (extra::HOME_SET, is_elsewhere.then(|| config.name.as_str())),
    ];
    for (name, value) in optional {
        fields.extend(value.map(|text| (name, Value::Text(text))));
    }
    call.reply_with(code, &fields);
}

fn trace_on(config: &Config) -> &'static str {
    if config.trace_on { "true" } else { "false" }
}

/// RECALL_MESSAGE.
pub fn recall(door: &Arc<Door>, call: Call) {
    let header: RecallMessageRequestHeader = header!(call);
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        let region = |code| {
            let region = &door.set.config().region;
            Response::new(code).with_ext(extra::MSG_REGION, region)
        };
        let (topic, handle) = (&header.topic, &header.recall_handle);
        match door.timers.recall(topic, handle, call.deadline).await {
            Ok((confirmed, msg_id)) => {
                let header = RecallMessageResponseHeader { msg_id };
                call.reply(region(response::success(confirmed)).with_header(&header));
            }
            Err(Failure::Refused(refusal)) => {
                call.reply(region(code(refusal.reason)).with_remark(refusal.remark));
            }
            Err(failure) => door.failed(call, failure),
        }
    }));
}

/// Whether a call is a send that the next leader would recognise as a repeat, however long it waits for that leader.
pub fn may_repeat(door: &Door, call: &Call) -> bool {
    let cmd = &call.cmd;
    let window = || {
        let header = SendMessageRequestHeader::decode_for(cmd.code, &cmd.ext).ok()?;
        let topic = door.set.state().topic(&header.topic)?;
        let (properties, body) = (header.properties.unwrap_or_default(), cmd.body.to_bytes());
        checked_id(&topic, properties.as_bytes(), header.batch.then_some(&body))?;
        topic.duplicate_window()
    };
    let waits_until = door.waiting_room.time_limit(call.arrived, call.deadline);
    matches!(
        cmd.code,
        SEND_MESSAGE | SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE
    ) && window().is_some_and(|window| waits_until <= call.arrived + window)
}
