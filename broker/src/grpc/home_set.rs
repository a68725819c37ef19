//! Finds the home set of a gRPC send: [`crate::services::home_set`].

use std::sync::Arc;

use prost::Message as _;
use raftmq_proto::rocketmq::{
    Message, MessageType, SendMessageRequest, SendMessageResponse, Status,
};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response};

use super::GrpcDoor;
use super::call::{Unary, copy};
use super::caller::{Caller, is_from_follower, leave_set, metadata_bytes};
use super::codes::{self, Code};
use super::permission::RequiresPermission;
use super::send::was_delivered;
use crate::services::home_set::{self, Choice};

/// Marks a send whose home set was chosen.
const HOME: &str = "x-raftmq-home";

/// Whether a send to this set may have a home set. A replica that is catching up cannot tell yet.
pub fn may_apply(asked: &GrpcDoor) -> bool {
    let set = &asked.set;
    !set.homes.candidates(set).is_empty()
        || !asked.siblings.is_alone() && !set.replica.has_caught_up()
}

/// Answers a send in its home set.
pub async fn serve(
    asked: Arc<GrpcDoor>,
    mut request: Request<SendMessageRequest>,
) -> Result<Response<SendMessageResponse>, tonic::Status> {
    match door_of(asked.clone(), &mut request).await {
        Ok(Some(door)) => door.unary(request).await,
        Ok(None) => {
            let elected = |left| {
                let mut request = copy(&request);
                request.set_timeout(left);
                Box::pin(serve_as_leader(asked.clone(), request))
            };
            Box::pin(asked.forward_undecided(&request, elected)).await
        }
        Err(status) => Ok(Response::new(request.get_ref().refuse(status))),
    }
}

/// Answers a send that this replica had left to its leader before it was elected. None: it does not lead any more.
async fn serve_as_leader(
    asked: Arc<GrpcDoor>,
    mut request: Request<SendMessageRequest>,
) -> Option<Response<SendMessageResponse>> {
    match door_of(asked, &mut request).await {
        Ok(door) => door?.unary(request).await.ok(),
        Err(status) => Some(Response::new(request.get_ref().refuse(status))),
    }
}

/// The door that serves a send, which is prepared for that door. None: this replica cannot choose, and its leader has to.
///
/// # Errors
/// The send has waited in vain for a replica that can choose, or for the start of the home set.
async fn door_of(
    asked: Arc<GrpcDoor>,
    request: &mut Request<SendMessageRequest>,
) -> Result<Option<Arc<GrpcDoor>>, Status> {
    let mut until = None;
    loop {
        let is_forwarded = is_from_follower(request.metadata());
        let leads = asked.set.leads();
        let home = match choose(&asked, request) {
            None => return Ok(Some(asked)),
            Some(Choice::Asked) => Some(asked.clone()),
            Some(Choice::Other(home)) => {
                if is_forwarded {
                    leave_set(request.metadata_mut());
                }
                Some(home)
            }
            Some(Choice::Open) if is_forwarded || leads => return Ok(Some(asked)),
            Some(Choice::Open) if knows_leader(&asked) => return Ok(None),
            // This replica may be elected while the send waits, and has to choose then.
            Some(Choice::Open | Choice::Wait) => None,
        };
        if let Some(home) = home {
            request
                .metadata_mut()
                .insert(HOME, MetadataValue::from_static("1"));
            return Ok(Some(home));
        }
        let room = &asked.waiting_room;
        let until = match until {
            Some(until) => until,
            None => {
                let caller = Caller::of(&asked, SendMessageRequest::NAME, request)?;
                *until.insert(room.time_limit(caller.arrived, caller.deadline))
            }
        };
        let bytes = metadata_bytes(request.metadata()) + request.get_ref().encoded_len();
        let waited = room.wait(bytes, until).await;
        waited.map_err(|refused| codes::status(Code::InternalServerError, refused.remark()))?;
    }
}

/// Whether this replica serves, or another one leads.
fn knows_leader(door: &GrpcDoor) -> bool {
    let role = door.set.replica.role();
    role.serving || role.leader.is_some() && !role.leads()
}

/// None: the send stays in the set that it has reached.
fn choose(asked: &GrpcDoor, request: &Request<SendMessageRequest>) -> Option<Choice<GrpcDoor>> {
    let (metadata, messages) = (request.metadata(), &request.get_ref().messages);
    if metadata.contains_key(HOME) || messages.iter().any(keeps_its_set) {
        return None;
    }
    if !asked.set.replica.has_caught_up() {
        return Some(Choice::Open);
    }
    let first = messages.first()?;
    let topic = first.topic.as_ref()?.name.as_str();
    let id = first.system_properties.as_ref()?.message_id.as_str();
    let all = asked.set.homes.candidates(&asked.set);
    // The certificate of a client that has called a follower is not here, so the home set needs a signature.
    let has_proof = !is_from_follower(metadata) || metadata.contains_key("authorization");
    let can_pass = |home: &GrpcDoor| {
        home_set::can_serve(home, home.hops_need_secret) && (has_proof || !home.access.is_on())
    };
    Some(home_set::choose(
        asked,
        &asked.siblings,
        (topic, id),
        all.of(topic)?,
        can_pass,
    ))
}

/// A half message is ended in the set that got it, and a message group chooses the set itself. A message that was delivered
/// before is stored wherever it arrives.
fn keeps_its_set(message: &Message) -> bool {
    let own = message.system_properties.as_ref();
    own.is_some_and(|own| {
        own.message_type() == MessageType::Transaction
            || !own.message_group().is_empty()
            || was_delivered(own)
    })
}
