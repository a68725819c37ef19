//! RESEND_DEAD_LETTERS (7030): RaftMQ's own request, which the console sends. The field `consumerGroup` names the group. The
//! bodies are a [`ResendRequest`] and its response in JSON.

use std::sync::Arc;

use raftmq_broker_core::access::policy::{Action, Resource};
use raftmq_broker_core::admin::resend::ResendRequest;
use raftmq_broker_core::failure::Refusal;
use raftmq_broker_core::names;
use raftmq_broker_core::task::boxed;

use super::Door;
use super::call::Call;
use super::response::{self, Response};

/// RESEND_DEAD_LETTERS.
pub fn serve(door: &Arc<Door>, call: Call) {
    let group = call.cmd.ext.get("consumerGroup").unwrap_or_default();
    if !names::is_group_name(group) {
        let remark = "consumerGroup is not the name of a consumer group";
        return call.error(response::INVALID_PARAMETER, remark);
    }
    let group = group.to_owned();
    let Some((call, request)) = call.body::<ResendRequest>("resend request") else {
        return;
    };
    if let Err(refusal) = permit(door, &call, &group, &request) {
        return door.deny(call, refusal);
    }
    let action = match &request {
        ResendRequest::Status | ResendRequest::Preview(_) | ResendRequest::Mark { .. } => None,
        ResendRequest::Start { .. } => Some("start"),
        ResendRequest::Cancel => Some("cancel"),
        ResendRequest::One { .. } => Some("one"),
    };
    let audited = action.map(|action| {
        let topic = request.topic().unwrap_or_default();
        format!("consumerGroup={group} action={action} topic={topic}")
    });
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        let user = call.requester.user.as_deref().map(str::to_owned);
        match door.resends.serve(&group, user, request).await {
            Ok((confirmed, answer)) => {
                if let Some(fields) = audited {
                    door.note_change(&call.requester, call.cmd.code, &fields);
                }
                // Names and numbers can always be written.
                let body = serde_json::to_vec(&answer).unwrap_or_default();
                call.reply(Response::success(confirmed).with_body(body));
            }
            Err(failure) => door.failed(call, failure),
        }
    }));
}

/// A resend needs what its user would need to read the dead letters and to send them.
fn permit(door: &Door, call: &Call, group: &str, request: &ResendRequest) -> Result<(), Refusal> {
    let dead_letters = names::dlq_topic(group);
    let read = [Action::Sub, Action::Get];
    door.permit(call, Resource::topic(&dead_letters), &read)?;
    if matches!(request, ResendRequest::Status) {
        return Ok(());
    }
    door.permit(call, Resource::group(group), &[Action::Sub])?;
    let Some(topic) = request.topic() else {
        return Ok(());
    };
    let send = match names::is_retry_topic(topic) {
        true => Action::Sub,
        false => Action::Pub,
    };
    door.permit(call, Resource::topic(topic), &[send])
}
