//! AUTHORIZE_NAMESRV_CHANGE (7014): decides whether a user may make the request that a name server has received.
//! The body is the frame of that request.

use std::sync::Arc;

use raftmq_broker_core::access::policy::Action::{Create, Delete, Update};
use raftmq_broker_core::access::policy::{Resource, ResourceKind};
use raftmq_broker_core::access::{ClaimedIdentity, RequestName, Requester};
use raftmq_broker_core::failure::{Reason, Refusal};
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_client::admin::ORDER_NAMESPACE;
use raftmq_remoting::codes::request;
use raftmq_remoting::header::extra;
use raftmq_remoting::{RemotingCommand, frame};

use super::Door;
use super::call::Call;
use super::response::{self, Response};

/// The fields that name what a request changes.
const AUDITED: [&str; 4] = ["topic", "brokerName", "namespace", "key"];

pub fn authorize(door: &Arc<Door>, call: Call, local: LocalState) {
    if !door.access.authenticates() {
        return call.error(
            response::SERVICE_NOT_AVAILABLE,
            "this broker verifies no users",
        );
    }
    let body = call.cmd.body.to_bytes();
    let change = frame::decode_frame(body.slice(size_of::<u32>().min(body.len())..));
    let from = call
        .cmd
        .ext
        .get(extra::CLIENT_IP)
        .and_then(|ip| ip.parse().ok());
    let (Ok(change), Some(from)) = (change, from) else {
        return call.error(
            response::SYSTEM_ERROR,
            "the change or its client's address is missing",
        );
    };
    let claimed = ClaimedIdentity {
        signer: change.ext.get(extra::ACCESS_KEY),
        certificate: call.cmd.ext.get(extra::CLIENT_COMMON_NAME),
    };
    let mut requester = Requester { user: None, from };
    let user = door
        .access
        .authenticate(RequestName::Code(change.code), claimed, |key| {
            key.has_signed(&change)
        });
    let verdict = user.and_then(|user| {
        requester.user = user;
        permit(door, &requester, &change)
    });
    match verdict {
        Ok(()) => {
            let fields = AUDITED
                .iter()
                .filter_map(|key| Some(format!("{key}={}", change.ext.get(key)?)));
            door.note_change(&requester, change.code, &Vec::from_iter(fields).join(" "));
            call.reply(Response::success(local).with_ext(extra::IS_ALLOWED, "true"));
        }
        Err(refusal) if refusal.reason == Reason::NoPermission => {
            let name = request::name(change.code).unwrap_or_default();
            door.access.audit.refused(&requester, name, &refusal.remark);
            call.reply(
                Response::success(local)
                    .with_ext(extra::IS_ALLOWED, "false")
                    .with_remark(refusal.remark),
            );
        }
        Err(refusal) => door.failed(call, refusal.into()),
    }
}

/// Creating or deleting a topic includes its route and its order, so those need no further permission.
fn permit(door: &Door, requester: &Requester, change: &RemotingCommand) -> Result<(), Refusal> {
    let field = |key| change.ext.get(key).unwrap_or_default();
    let config = door.set.config();
    let (resource, actions): (_, &[_]) = match change.code {
        request::DELETE_TOPIC_IN_NAMESRV => (Resource::topic(field("topic")), &[Delete]),
        request::REGISTER_TOPIC_IN_NAMESRV => (Resource::topic(field("topic")), &[Create, Delete]),
        request::PUT_KV_CONFIG | request::DELETE_KV_CONFIG
            if field("namespace") == ORDER_NAMESPACE =>
        {
            (Resource::topic(field("key")), &[Create, Delete])
        }
        _ => (
            Resource {
                kind: ResourceKind::Cluster,
                name: &config.cluster,
            },
            &[Update],
        ),
    };
    door.access
        .permit(RequestName::Code(change.code), requester, resource, actions)
}
