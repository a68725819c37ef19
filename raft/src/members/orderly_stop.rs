//! Beside a witness, every commit waits for the only follower. So a follower announces its stop, and keeps acknowledging until the
//! leader has taken it out of the [sync state set](super::sync_state).

use std::time::Duration;

use raftmq_proto::raft as pb;
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::environment::clock;
use crate::shared::Shared;
use crate::wire::dial::dial;
use crate::wire::{self, Call};

/// This header makes a status request an announcement.
const STOPPING: &str = "raftmq-stopping";
/// The stop is delayed by at most this time, because the witness may be down.
const MAX_WAIT: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_millis(10);
/// A follower that responds so long after its announcement has started again.
const LAST_RESPONSES: Duration = Duration::from_secs(1);

/// Tells the leader that this replica stops, and waits until no commit needs it.
pub async fn announce(shared: &Shared) {
    let role = shared.role.borrow().clone();
    let (Some(leader), Some((_, call))) = (&role.leader, shared.core.get()) else {
        return;
    };
    if role.witness.is_none() || leader.node_id == call.from || !role.voters.contains(&call.from) {
        return;
    }
    let call = Call {
        to: leader.node_id,
        ..call.clone()
    };
    let announced = async {
        let mut request = call.sign(pb::StandingRequest {
            compares_logs: true,
            ..Default::default()
        })?;
        (request.metadata_mut()).insert(STOPPING, MetadataValue::from_static("true"));
        let mut client = dial(&shared.environment.net, &leader.peer_addr, MAX_WAIT).await?;
        client.standing(request).await?;
        Ok::<(), Status>(())
    };
    if let Ok(Err(status)) = tokio::time::timeout(MAX_WAIT, announced).await {
        tracing::debug!(%status, "the leader has not confirmed the stop of this replica");
    }
}

/// If a status request announces a stop, this returns when the witness no longer lists the caller.
pub async fn await_release(shared: &Shared, metadata: &MetadataMap) {
    if !metadata.contains_key(STOPPING) {
        return;
    }
    let (caller, began) = (wire::caller(metadata), clock::now());
    // When the whole set stops, both replicas stay listed, so that either can start without the other.
    let continues = || shared.role.borrow().leads() && !shared.eligibility.is_stopping();
    while continues() && clock::since(began) < MAX_WAIT {
        *shared.witness.announced_stop.lock() = Some((caller, clock::now()));
        let listed = shared.witness.single_copy.recorded();
        if listed.is_some_and(|ids| !ids.contains(&caller)) {
            return;
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Whether this follower has announced its stop and has not returned. `silence` is the time since its last response.
pub fn has_stopped(shared: &Shared, follower: u64, silence: Duration) -> bool {
    let announced = *shared.witness.announced_stop.lock();
    announced.is_some_and(|(id, at)| {
        id == follower && clock::since(at).saturating_sub(silence) < LAST_RESPONSES
    })
}
