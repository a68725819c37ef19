//! RECORD_REMOVED_SET and STOP_REMOVED_SET (7012, 7013): the last steps of `mqadmin removeSet`.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::set::{blocking, removed_sets};
use raftmq_broker_core::task::boxed;
use raftmq_remoting::body::RemovedSet;

use super::call::Call;
use super::{Door, response};

/// Stores that another set was removed.
pub fn record(door: &Arc<Door>, call: Call) {
    let Some((call, record)) = call.body::<RemovedSet>("removed set") else {
        return;
    };
    match door.set.record_removal(record) {
        Ok(command) => {
            let shared = door.clone();
            door.set
                .commit(vec![command], call.deadline, move |result| {
                    shared.finish(call, result)
                });
        }
        Err(refusal) => door.failed(call, refusal.into()),
    }
}

/// Makes the process stop this replica permanently. A process without another set learns of the removal only in this way.
pub fn stop(door: &Arc<Door>, call: Call, local: LocalState) {
    let Some((call, record)) = call.body::<RemovedSet>("removed set") else {
        return;
    };
    let is_other = |id: String| !record.cluster_id.is_empty() && id != record.cluster_id;
    if record.name != door.set.config().name || door.set.replica.cluster_id().is_some_and(is_other)
    {
        return call.error(
            response::INVALID_PARAMETER,
            "this replica belongs to another set",
        );
    }
    if let Err(refusal) = door.process.container() {
        return door.failed(call, refusal.into());
    }
    let (door, dir) = (door.clone(), PathBuf::from(&door.set.config().store_dir));
    door.set.runtime.clone().spawn(boxed(async move {
        match blocking(move || removed_sets::mark(&dir)).await {
            Some(Ok(())) => {
                call.ok(local);
                door.is_removed.store(true, Ordering::Relaxed);
            }
            Some(Err(error)) => call.error(
                response::SYSTEM_ERROR,
                format!("cannot mark the directory: {error}"),
            ),
            None => call.refuse("the process ends"),
        }
    }));
}
