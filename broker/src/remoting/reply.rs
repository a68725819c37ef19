//! Replies of the request-reply pattern: SEND_REPLY_MESSAGE (324, 325).
//!
//! A request is an ordinary message that names the waiting client (REPLY_TO_CLIENT). The broker sends the reply over
//! that client's connection (PUSH_REPLY_MESSAGE_TO_CLIENT, 326). With `storeReplyMessageEnable` it also stores the
//! reply in its topic, even if the client did not get it. Only the leader does this, because producers send heartbeats
//! to no other replica, or to one that shares them.

use std::sync::Arc;

use raftmq_broker_core::access::policy::{Action, Resource};
use raftmq_broker_core::message::properties::rebuild;
use raftmq_broker_core::names;
use raftmq_broker_core::produce::{Found, find_queue, find_topic, stored_reply};
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::ByteStr;
use raftmq_remoting::channel::RemotingError;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{
    ReplyMessageRequestHeader, SendMessageRequestHeader, SendMessageResponseHeader,
};
use raftmq_remoting::message::offset_msg_id;
use raftmq_remoting::message::properties::{self, self as prop};

use super::Door;
use super::call::Call;
use super::client_calls::CLIENT_TIME;
use super::lines::RemotingLine;
use super::response;
use super::send::{answer, outgoing, refuse};

/// SEND_REPLY_MESSAGE, SEND_REPLY_MESSAGE_V2.
pub fn reply(door: &Arc<Door>, call: Call, local: LocalState) {
    let header = match SendMessageRequestHeader::decode_for(call.cmd.code, &call.cmd.ext) {
        Ok(header) => header,
        Err(e) => return call.bad_header(e),
    };
    // Every user may reply to a request. A reply may be stored, so another topic than that for replies needs the
    // permission to send.
    if !names::is_reply_topic(&door.set.config(), &header.topic)
        && let Err(refusal) = door.permit(&call, Resource::topic(&header.topic), &[Action::Pub])
    {
        return door.deny(call, refusal);
    }
    let out = outgoing(&call, header.clone());
    let topic = match find_topic(&door.set, &out) {
        Ok(Found::Topic(topic)) => topic,
        Ok(Found::Create(config)) => {
            let shared = door.clone();
            return door
                .set
                .create_topic(config, move |failure| shared.failed(call, failure));
        }
        Err(refusal) => return refuse(door, call, refusal),
    };
    match find_queue(&out, &topic) {
        Ok(queue_id) => push(door, call, local, header, queue_id),
        Err(refusal) => refuse(door, call, refusal),
    }
}

fn push(
    door: &Arc<Door>,
    call: Call,
    local: LocalState,
    header: SendMessageRequestHeader,
    queue_id: i32,
) {
    let sent = header.properties.clone().map(ByteStr::into_bytes);
    let sent = sent.unwrap_or_default();
    let Some(client) = properties::get(&sent, prop::REPLY_TO_CLIENT).map(str::to_owned) else {
        let why = format!(
            "reply message properties[{}] is null",
            prop::REPLY_TO_CLIENT
        );
        return finish(door, call, local, header, queue_id, Some(why));
    };
    let line = door.clients.producer(&client);
    let Some(line) = line.as_deref().and_then(RemotingLine::of) else {
        let why = format!("push reply message fail, channel of <{client}> not found.");
        return finish(door, call, local, header, queue_id, Some(why));
    };
    let pushed = pushed_header(door, &call, &header, &sent);
    let command = RemotingCommand::request_with(request::PUSH_REPLY_MESSAGE_TO_CLIENT, &pushed)
        .with_body(call.cmd.body.to_bytes());
    let shared = door.clone();
    let answered = move |result: Result<RemotingCommand, RemotingError>| {
        let taken = result.as_ref().is_ok_and(response::is_success);
        if let Err(e) = &result {
            tracing::debug!(%client, error = %e, "a reply could not be handed over");
        }
        // RocketMQ's words, without a blank after the client.
        let why = (!taken).then(|| format!("push reply message to {client}fail."));
        finish(&shared, call, local, header, queue_id, why);
    };
    line.invoke_with(command, CLIENT_TIME, answered);
}

fn pushed_header(
    door: &Door,
    call: &Call,
    header: &SendMessageRequestHeader,
    sent: &[u8],
) -> ReplyMessageRequestHeader {
    let now = door.set.now_ms();
    let (config, now_text) = (door.set.config(), now.to_string());
    let added = [
        (prop::PUSH_REPLY_TIME, now_text.as_str()),
        (prop::MSG_REGION, config.region.as_str()),
        (
            prop::TRACE_ON,
            if config.trace_on { "true" } else { "false" },
        ),
    ];
    let text = rebuild(sent, &[], &added);
    ReplyMessageRequestHeader {
        producer_group: header.producer_group.clone(),
        topic: header.topic.clone(),
        default_topic: header.default_topic.clone(),
        default_topic_queue_nums: header.default_topic_queue_nums,
        queue_id: header.queue_id,
        sys_flag: header.sys_flag,
        born_timestamp: header.born_timestamp,
        flag: header.flag,
        properties: ByteStr::from_utf8(text).ok(),
        reconsume_times: header.reconsume_times,
        unit_mode: header.unit_mode,
        born_host: call.client.to_string(),
        store_host: door.set.store_host.to_string(),
        store_timestamp: now,
    }
}

/// Stores the reply if the settings ask for it, and answers. `failed` says why the client did not get the reply.
fn finish(
    door: &Arc<Door>,
    call: Call,
    local: LocalState,
    header: SendMessageRequestHeader,
    queue_id: i32,
    failed: Option<String>,
) {
    let told = move |id: String, queue_offset: i64| SendMessageResponseHeader {
        msg_id: id,
        queue_id,
        queue_offset,
        ..Default::default()
    };
    let outcome = match failed {
        // Clients cannot read an answer without these fields.
        None => answer(door, response::success(local)).with_header(&told("0".to_owned(), 0)),
        Some(why) => answer(door, response::SYSTEM_ERROR).with_remark(why),
    };
    let message = match door.set.config().store_replies && !door.set.has_no_room_for_sends() {
        true => stored_reply(&door.set, outgoing(&call, header), queue_id),
        false => None,
    };
    let Some(message) = message else {
        return call.reply(outcome);
    };
    let store_host = door.set.store_host;
    let proposal = door.set.messages(vec![message], true, call.deadline);
    door.set
        .replica
        .propose(proposal, move |result| match result {
            Ok(kept) => {
                let place = kept.placed.first().map(|p| {
                    let id = offset_msg_id(store_host, p.physical_offset);
                    told(id, p.queue_offset)
                });
                call.reply(match place {
                    Some(place) => outcome.with_header(&place),
                    None => outcome,
                });
            }
            // The waiting client has its reply, so this is no error for the one that replies.
            Err(e) => {
                tracing::warn!(error = %e, "a reply was not stored");
                call.reply(outcome)
            }
        });
}
