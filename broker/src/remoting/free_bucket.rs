//! FREE_BUCKET (7011): counts the objects that stay in the bucket only for restores, and lets the set delete them.

use std::sync::Arc;
use std::time::Instant;

use raftmq_remoting::body::FreeBucket;

use super::call::Call;
use super::reads::with_lease;
use super::{Door, response};

pub fn serve(door: &Arc<Door>, call: Call) {
    let set = &door.set;
    let Ok(before) = (call.cmd.ext.get(FreeBucket::BEFORE).map(str::parse)).transpose() else {
        return call.error(
            response::SYSTEM_ERROR,
            "before is not a position of the log",
        );
    };
    if !set.tiered.is_attached() {
        return call.error(response::SYSTEM_ERROR, "the set does not use a bucket");
    }
    let kept = set.tiered.kept_for_restores(before.unwrap_or(u64::MAX));
    let mut body = FreeBucket::default();
    body.set.clone_from(&set.tiered.name);
    (body.objects, body.before, body.needed_until_ms) = (kept.objects, kept.before, kept.until_ms);
    body.restorable_until_ms = set.tiered.backup.complete_until_ms();
    if before.is_none() || kept.objects == 0 {
        return with_lease(door, call, move |call, lease| call.found(lease, &body));
    }
    tracing::warn!(
        client = %call.client,
        objects = kept.objects,
        "an administrator deletes objects that restores may need"
    );
    let (door, deadline) = (door.clone(), Instant::now() + call.left());
    set.commit(vec![kept.free()], deadline, move |stored| match stored {
        Ok(confirmed) => call.found(confirmed, &body),
        Err(failure) => door.failed(call, failure),
    });
}
