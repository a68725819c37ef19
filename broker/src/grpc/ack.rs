//! Calls about messages that a consumer has received: AckMessage, ChangeInvisibleDuration and
//! ForwardMessageToDeadLetterQueue.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_broker_core::consume::pop::delivery::grpc_changed_ms;
use raftmq_broker_core::consume::pop::handle::Handle;
use raftmq_broker_core::consume::pop::{DeadLetter, InvisibleTimeChange};
use raftmq_proto::rocketmq::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, AckMessageResultEntry,
    ChangeInvisibleDurationRequest, ChangeInvisibleDurationResponse,
    ForwardMessageToDeadLetterQueueRequest, ForwardMessageToDeadLetterQueueResponse, Status,
};
use raftmq_store::pops::{PopAck, bit};
use tonic::{Request, Response};

use super::GrpcDoor;
use super::call::{Unary, outcome};
use super::caller::Caller;
use super::codes::{self, Code, Refused};
use super::message::length;
use super::receive::bad_invisible_time;
use super::route::{group_of, topic_of};
use super::sets::of_handle;

/// Acknowledgements in one request.
const MAX_ACKS: usize = 4_096;

fn unreadable(text: &str) -> Status {
    let shown: String = text.chars().take(64).collect();
    let why = format!("{shown:?} is no receipt handle");
    codes::status(Code::InvalidReceiptHandle, why)
}

/// Acknowledges messages, which may be of several sets. Each set gets those of its own.
pub async fn of_all_sets(
    door: &Arc<GrpcDoor>,
    request: Request<AckMessageRequest>,
) -> Result<Response<AckMessageResponse>, tonic::Status> {
    let set = |entry: &AckMessageEntry| of_handle(&entry.receipt_handle).map(Cow::into_owned);
    let entries = &request.get_ref().entries;
    if entries.len() > MAX_ACKS
        || entries
            .windows(2)
            .all(|pair| set(&pair[0]) == set(&pair[1]))
    {
        return door.dispatch(request).await;
    }
    let (metadata, extensions, call) = request.into_parts();
    let mut sets: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (nth, entry) in call.entries.iter().enumerate() {
        sets.entry(set(entry)).or_default().push(nth);
    }
    let ask = |own: &Vec<usize>| {
        let part = AckMessageRequest {
            entries: own.iter().map(|nth| call.entries[*nth].clone()).collect(),
            ..call.clone()
        };
        door.dispatch(Request::from_parts(
            metadata.clone(),
            extensions.clone(),
            part,
        ))
    };
    let answers = join_all(sets.values().map(ask)).await;
    let mut results = vec![AckMessageResultEntry::default(); call.entries.len()];
    for (own, answer) in sets.values().zip(answers) {
        let answer = answer?.into_inner();
        for (at, nth) in own.iter().enumerate() {
            let entry = &call.entries[*nth];
            // A refused request has a status and no entries.
            let refused = || AckMessageResultEntry {
                message_id: entry.message_id.clone(),
                receipt_handle: entry.receipt_handle.clone(),
                status: answer.status.clone(),
            };
            results[*nth] = answer.entries.get(at).cloned().unwrap_or_else(refused);
        }
    }
    let statuses = results.iter().filter_map(|entry| entry.status.as_ref());
    Ok(Response::new(AckMessageResponse {
        status: Some(codes::of_all(statuses, "ack message result is empty")),
        entries: results,
    }))
}

impl Unary for AckMessageRequest {
    type Answer = AckMessageResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/AckMessage";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<AckMessageResponse, Refused> {
        let topic = topic_of(door, self.topic.as_ref())?;
        let group = group_of(self.group.as_ref())?;
        let group = door.set.popping_name(&group, &caller.client_id);
        if self.entries.len() > MAX_ACKS {
            let why = format!("more than {MAX_ACKS} acknowledgements in one request");
            return Err(Refused::new(Code::BadRequest, why));
        }
        let (mut acks, mut entries) = (Vec::new(), Vec::new());
        for entry in &self.entries {
            let handle = Handle::read(&entry.receipt_handle);
            let refusal = match &handle {
                None => Some(unreadable(&entry.receipt_handle)),
                Some(handle) => {
                    let id = handle.pop(&group, &topic);
                    let lives = door.pops.find(&id, handle.offset).is_some();
                    let bits = bit(id.start, handle.offset).unwrap_or(0);
                    acks.push(PopAck { id, bits });
                    let expired =
                        || codes::status(Code::InvalidReceiptHandle, "receipt handle is expired");
                    (!lives && handle.is_over(door.set.now_ms())).then(expired)
                }
            };
            entries.push(AckMessageResultEntry {
                message_id: entry.message_id.clone(),
                receipt_handle: entry.receipt_handle.clone(),
                status: refusal,
            });
        }
        let confirmed = outcome(door, |done| door.pops.ack(acks, caller.deadline, done)).await?;
        for entry in &mut entries {
            entry.status.get_or_insert_with(|| codes::ok(confirmed));
        }
        let statuses = entries.iter().filter_map(|entry| entry.status.as_ref());
        Ok(AckMessageResponse {
            status: Some(codes::of_all(statuses, "ack message result is empty")),
            entries,
        })
    }

    fn refuse(&self, status: Status) -> AckMessageResponse {
        AckMessageResponse {
            status: Some(status),
            entries: Vec::new(),
        }
    }
}

impl Unary for ChangeInvisibleDurationRequest {
    type Answer = ChangeInvisibleDurationResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/ChangeInvisibleDuration";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<ChangeInvisibleDurationResponse, Refused> {
        let topic = topic_of(door, self.topic.as_ref())?;
        let group = group_of(self.group.as_ref())?;
        let group = door.set.popping_name(&group, &caller.client_id);
        let wish_ms = self.invisible_duration.as_ref().map_or(0, length);
        let invisible_ms = grpc_changed_ms(wish_ms).map_err(bad_invisible_time)?;
        let Some(handle) = Handle::read(&self.receipt_handle) else {
            return Err(Refused::With(unreadable(&self.receipt_handle)));
        };
        let id = handle.pop(&group, &topic);
        let Some(id) = door.pops.find(&id, handle.offset) else {
            let why = "the message is not in flight any more";
            return Err(Refused::new(Code::InvalidReceiptHandle, why));
        };
        if !self.suspend() && door.pops.is_pushed_to_member(&id) {
            // As in RocketMQ's broadcasting, a failure is not retried.
            let bits = bit(id.start, handle.offset).unwrap_or(0);
            let acks = vec![PopAck { id, bits }];
            let ended = outcome(door, |done| door.pops.ack(acks, caller.deadline, done));
            return Ok(self.refuse(codes::ok(ended.await?)));
        }
        let change = InvisibleTimeChange {
            id,
            offset: handle.offset,
            invisible_ms,
            suspended: self.suspend(),
        };
        let changed = outcome(door, |done| door.pops.change(change, caller.deadline, done));
        let (confirmed, pop_time, invisible_ms) = changed.await?;
        // The old handle stays valid, too.
        let handle = Handle {
            pop_time,
            invisible_ms,
            ..handle
        };
        Ok(ChangeInvisibleDurationResponse {
            status: Some(codes::ok(confirmed)),
            receipt_handle: handle.to_string(),
        })
    }

    /// The answer repeats the request's handle, which stays valid, because clients keep the answer's handle without
    /// checking the status.
    fn refuse(&self, status: Status) -> ChangeInvisibleDurationResponse {
        ChangeInvisibleDurationResponse {
            status: Some(status),
            receipt_handle: self.receipt_handle.clone(),
        }
    }
}

impl Unary for ForwardMessageToDeadLetterQueueRequest {
    type Answer = ForwardMessageToDeadLetterQueueResponse;
    const PATH: &'static str =
        "/apache.rocketmq.v2.MessagingService/ForwardMessageToDeadLetterQueue";
    const REPEATABLE: bool = true;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<ForwardMessageToDeadLetterQueueResponse, Refused> {
        let topic = topic_of(door, self.topic.as_ref())?;
        let group = group_of(self.group.as_ref())?;
        let group = door.set.popping_name(&group, &caller.client_id);
        let Some(handle) = Handle::read(&self.receipt_handle) else {
            return Err(Refused::With(unreadable(&self.receipt_handle)));
        };
        let dead = DeadLetter {
            id: handle.pop(&group, &topic),
            offset: handle.offset,
            topic,
        };
        let confirmed = outcome(door, |done| door.pops.bury(dead, caller.deadline, done)).await?;
        Ok(self.refuse(codes::ok(confirmed)))
    }

    fn refuse(&self, status: Status) -> ForwardMessageToDeadLetterQueueResponse {
        ForwardMessageToDeadLetterQueueResponse {
            status: Some(status),
        }
    }
}
