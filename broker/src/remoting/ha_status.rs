//! GET_BROKER_HA_STATUS (907): what `mqadmin haStatus` shows of a set.

use std::sync::Arc;

use raftmq_broker_core::admin::replication::replication;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::task::boxed;

use super::Door;
use super::call::Call;

/// GET_BROKER_HA_STATUS.
pub fn status(door: &Arc<Door>, call: Call, local: LocalState) {
    let set = door.set.clone();
    let runtime = set.runtime.clone();
    runtime.spawn(boxed(
        async move { call.found(local, &replication(&set).await) },
    ));
}
