//! GET_BROKER_HA_STATUS (907): what `mqadmin haStatus` shows of a set.

use std::sync::Arc;

use super::Door;
use super::call::Call;
use crate::admin::replication::replication;
use crate::set::evidence::LocalState;
use crate::task::boxed;

/// GET_BROKER_HA_STATUS.
pub fn status(door: &Arc<Door>, call: Call, local: LocalState) {
    let set = door.set.clone();
    let runtime = set.runtime.clone();
    runtime.spawn(boxed(
        async move { call.found(local, &replication(&set).await) },
    ));
}
