//! A set that has a `tieredStoreUrl` and is not attached keeps its log for the retention of the bucket.

use raftmq_broker::Config;
use raftmq_tiered::attachment::Attachment;

use super::{Gate, GatedSet, uploading};
use crate::harness::{any_hour, eventually, small};

/// Segments leave the disks at once and at any hour. The bucket keeps their messages for 72 hours.
fn short_local_time(config: &mut Config) {
    small(config);
    config.delete_when = any_hour();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_that_adds_a_bucket_deletes_nothing() {
    // No replica has a longer `fileReservedTime`, which would keep the messages by itself.
    let mut machines = GatedSet::start(3, small, None).await;
    machines.send(0, "T", 0..30).await;
    eventually("every log can be cut", async || {
        (0..3).all(|n| machines.set(n).replica.boundaries().len() > 1)
    })
    .await;
    machines.change(uploading(short_local_time));
    machines.restart(0, true).await;
    machines.lead(0).await;
    machines.rounds_pass().await;
    assert_eq!(machines.set(0).state().trim_to(), 0);

    // A leader that does not have the URL yet follows the replica that has it.
    machines.restart(1, false).await;
    machines.lead(1).await;
    machines.rounds_pass().await;
    assert_eq!(machines.set(1).state().trim_to(), 0);

    machines.lead(0).await;
    (machines.change_setting("tieredStoreFileReservedTime=0".to_owned())).await;
    machines.trimmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_bucket_leaves_the_longest_retention_in_force() {
    let machines = GatedSet::start(1, short_local_time, Some(Gate::Open)).await;
    let (set, client) = (machines.set(0), machines.client(0));
    let put_topic = async |attributes| {
        client.put_topic("T", &[("attributes", attributes)]).await;
    };
    put_topic("+reserve.time=720").await;
    machines.set_gates(Gate::ReadOnly);
    machines.send(0, "T", 0..30).await;
    let id = Attachment::of(set.state()).unwrap().id;
    let settings = format!("tieredStoreAbandon={id}\ntieredStoreFileReservedTime=0");
    machines.change_setting(settings).await;
    eventually("the set is detached", async || !set.tiered.is_attached()).await;
    machines.rounds_pass().await;
    assert_eq!(set.state().trim_to(), 0);
    put_topic("-reserve.time").await;
    machines.trimmed().await;
}
