//! RaftMQ's own requests to a set that follows another RocketMQ broker: ATTACH_STATUS and ATTACH (7009, 7010).

use std::sync::Arc;

use raftmq_broker_core::attach;
use raftmq_broker_core::failure::{Failure, Reason, Refusal};
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::header::{AttachRequestHeader, AttachStatusRequestHeader};

use super::Door;
use super::call::Call;
use super::reads::with_lease;

/// ATTACH_STATUS.
pub fn status(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: AttachStatusRequestHeader = header!(call);
    call.found(
        local,
        &attach::status(&door.attach, header.topic.as_deref()),
    );
}

/// ATTACH.
pub fn change(door: &Arc<Door>, call: Call) {
    let header: AttachRequestHeader = header!(call);
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        let attach = &door.attach;
        let source = header.source.unwrap_or_default();
        let (client, action) = (call.client, header.action.as_str());
        if action != "plan" {
            tracing::info!(%client, action, source, "an administrator changes how this set follows another broker");
        }
        let done = match action {
            "plan" => match attach.measured_plan(&source).await {
                Ok(plan) => return with_lease(&door, call, |call, lease| call.found(lease, &plan)),
                Err(why) => Err(refusal(why)),
            },
            "follow" => attach.follow(&source, header.accept).await,
            "serve" => attach.serve(header.broker_id.unwrap_or(0)).await,
            "takeOver" => attach.take_over(header.accept, header.accept_data_loss).await,
            "cutHard" => attach.cut_hard().await,
            "release" => attach.release().await,
            other => Err(refusal(format!("there is no action {other:?}"))),
        };
        match done {
            Ok(confirmed) => {
                let shared = door.clone();
                let answer = move || call.found(confirmed, &attach::status(&shared.attach, None));
                door.set.when_registered(answer);
            }
            Err(failure) => door.failed(call, failure),
        }
    }));
}

fn refusal(why: String) -> Failure {
    Refusal::new(Reason::InvalidParameter, why).into()
}
