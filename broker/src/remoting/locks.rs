//! LOCK_BATCH_MQ (41) and UNLOCK_BATCH_MQ (42).

use std::sync::Arc;
use std::time::Instant;

use raftmq_broker_core::consume::locks::check_names;
use raftmq_broker_core::failure::Refusal;
use raftmq_remoting::body::{LockBatchRequestBody, LockBatchResponseBody};

use super::Door;
use super::call::Call;
use super::reads::with_lease;

fn permit(door: &Door, call: &Call, body: &LockBatchRequestBody) -> Result<(), Refusal> {
    let topics = body.mq_set.iter().map(|queue| queue.topic.as_str());
    door.permit_consumption(call, &body.consumer_group, topics)
}

/// LOCK_BATCH_MQ.
pub fn lock(door: &Arc<Door>, call: Call) {
    let Some((call, body)) = call.body::<LockBatchRequestBody>("lock request") else {
        return;
    };
    if let Err(refusal) = permit(door, &call, &body) {
        return door.deny(call, refusal);
    }
    with_lease(door, call, |call, lease| {
        let (group, client_id) = (&body.consumer_group, &body.client_id);
        if let Err(refusal) = check_names(group, client_id, &body.mq_set) {
            return door.failed(call, refusal.into());
        }
        // Locks are bounded, so locks of queues that do not exist would crowd out others.
        let mut queues = body.mq_set;
        queues.retain(|queue| {
            let topic = door.set.state().topic(&queue.topic);
            let count = topic.map_or(0, |t| t.read_queue_nums.max(t.write_queue_nums));
            (0..count).contains(&queue.queue_id)
        });
        let granted = door.locks.lock(group, client_id, queues, Instant::now());
        call.found(
            lease,
            &LockBatchResponseBody {
                lock_ok_mq_set: granted,
            },
        );
    });
}

/// UNLOCK_BATCH_MQ.
pub fn unlock(door: &Arc<Door>, call: Call) {
    let Some((call, body)) = call.body::<LockBatchRequestBody>("unlock request") else {
        return;
    };
    if let Err(refusal) = permit(door, &call, &body) {
        return door.deny(call, refusal);
    }
    door.locks
        .unlock(&body.consumer_group, &body.client_id, &body.mq_set);
    // A oneway request must not wait for the lease: it could start again after its client's next lock.
    if !call.is_oneway() {
        door.finish(call, door.set.lease());
    }
}
