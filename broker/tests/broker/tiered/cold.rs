//! A set with a simulated bucket, whose messages leave the local log as soon as they are uploaded.

use std::sync::Arc;

use raftmq_broker::{Config, Service};
use raftmq_broker_core::set::BrokerSet;
use raftmq_bucket::SimulatedBucket;

use crate::harness::{Client, Cluster, Send, deref_to_cluster, eventually, small};

/// Sets segments of 64 KiB, no local retention, and short intervals. The caller sets the URL.
pub fn cools_quickly(config: &mut Config) {
    small(config);
    config.clean_interval_ms = 100;
    config.upload_interval_ms = 50;
}

/// Sends to the topic `Filler` until the present end of the log has left the logs and the queues of all these replicas.
pub async fn make_cold(client: &Client, sets: &[&Arc<BrokerSet>]) {
    let end = sets.iter().map(|set| set.replica.log_range().1).max();
    let end = end.expect("a replica");
    let is_trimmed = || sets.iter().all(|set| set.replica.log_range().0 >= end);
    eventually("the messages have left the log", async || {
        if !is_trimmed() {
            let filler = Send::to("Filler").body(vec![b'f'; 8 << 10]);
            client.invoke(&filler).await;
            tokio::time::sleep(std::time::Duration::from_millis(40)).await;
        }
        is_trimmed()
    })
    .await;
    let has_followed = |set: &&Arc<BrokerSet>| {
        let mut queues = set.state().cold_queues().into_iter();
        queues.all(|(topic, id, _)| {
            let (first, _) = set.local_queue_range(&topic, id);
            let entries = set.replica.read_queue(&topic, id, first, 1);
            entries.is_ok_and(|entries| entries.iter().all(|entry| entry.physical_offset >= end))
        })
    };
    eventually("the queues have followed the log", async || {
        sets.iter().all(has_followed)
    })
    .await;
}

/// The replicas of one set, with a simulated bucket. Each has a cache of its own, as a process does.
pub struct ColdSet {
    cluster: Cluster,
    pub bucket: SimulatedBucket,
}

deref_to_cluster!(ColdSet);

impl ColdSet {
    pub async fn start(replicas: usize) -> Self {
        Self::start_with(replicas, |_| {}).await
    }

    /// Starts the replicas, and waits until the replica 0 leads and the set is attached.
    pub async fn start_with(replicas: usize, change: fn(&mut Config)) -> Self {
        let bucket = SimulatedBucket::new(1);
        let mut cluster = Cluster::new(replicas, move |config| {
            cools_quickly(config);
            change(config);
        });
        for replica in &mut cluster.services {
            replica.mount = Some(("file:///simulated".to_owned(), Arc::new(bucket.clone())));
        }
        cluster.start_all().await;
        cluster.lead(0).await;
        let is_attached = async || cluster.services().all(|one| one.set().tiered.is_shared());
        eventually("the set is attached", is_attached).await;
        Self { cluster, bucket }
    }

    /// Waits until everything that was sent so far is in the bucket only, on all running replicas.
    pub async fn make_cold(&self) {
        let (first, _) = self.running().next().expect("a replica");
        let sets = Vec::from_iter(self.services().map(Service::set));
        make_cold(&self.client(first), &sets).await;
    }
}
