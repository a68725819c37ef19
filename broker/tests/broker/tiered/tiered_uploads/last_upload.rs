//! After a clean stop of all brokers the backup has every acknowledged message.

use futures_util::future::join_all;

use super::{Gate, GatedSet};
use crate::harness::{Replica, eventually};
use crate::retention::one_short_disk::unexpired;

/// Starts three replicas, and sends a message that no regular upload takes. Returns the end of the log, too.
async fn with_pending_message() -> (GatedSet, u64) {
    let machines = GatedSet::start(3, unexpired, Some(Gate::Open)).await;
    machines.backed_up(0).await;
    let setting = "tieredStoreUploadInterval=600000".to_owned();
    machines.change_setting(setting).await;
    let set = machines.set(0).clone();
    eventually("an entry waits for its upload", async || {
        machines.send(0, "T", 0..1).await;
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        set.tiered.backup.backed_up_to() < set.replica.applied_log().positions.end
    })
    .await;
    (machines, set.replica.applied_log().positions.end)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_last_uploads_without_a_majority() {
    let (mut machines, end) = with_pending_message().await;
    let folder = machines.folder();
    join_all(machines.services[1..].iter_mut().map(Replica::stop)).await;
    let is_alone = || async { !machines.set(0).replica.is_serving() };
    eventually("the lease has run out", is_alone).await;
    machines.stop_one(0).await;
    assert!(machines.backup(folder).await.plan(None).unwrap().bytes() >= end);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_hands_over_does_not_rely_on_the_next_one() {
    let (mut machines, end) = with_pending_message().await;
    let folder = machines.folder();
    for bucket in &machines.buckets[1..] {
        bucket.gate.send_replace(Gate::ReadOnly);
    }
    machines.lead(1).await;
    join_all(machines.services.iter_mut().map(Replica::stop)).await;
    assert!(machines.backup(folder).await.plan(None).unwrap().bytes() >= end);
}
