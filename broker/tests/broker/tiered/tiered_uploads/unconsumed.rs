//! A short disk that deletes segments before their upload takes messages from the middle of a queue.

use super::{Gate, GatedSet};
use crate::harness::{SHORT, eventually};
use crate::retention::one_short_disk::unexpired;
use crate::retention::unconsumed::{counts, group_at, losses};

#[tokio::test(flavor = "multi_thread")]
async fn only_the_messages_that_missed_the_bucket_are_lost() {
    let machines = GatedSet::start(1, unexpired, Some(Gate::Open)).await;
    let (client, set) = (machines.client(0), machines.set(0));
    machines.send(0, "T", 0..10).await;
    machines.upload_all(0).await;
    group_at(&client, "early", 3).await;
    machines.set_gates(Gate::Fails);
    machines.send(0, "T", 10..30).await;
    group_at(&client, "within", 12).await;
    machines.disks[0].set_used(SHORT);
    eventually("the deleted part counts", async || {
        let first = set.local_queue_range("T", 0).0;
        let expected = counts(&[("early", first - 10), ("within", first - 12)]);
        first > 20 && losses(&client).await == expected
    })
    .await;
    assert_eq!(set.queue_range("T", 0), (0, 30));
}
