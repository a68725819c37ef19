//! A set with a simulated bucket, whose messages leave the local log as soon as they are uploaded.

use std::sync::Arc;

use raftmq_broker::replica::Shared;
use raftmq_broker::set::{BrokerSet, Place};
use raftmq_broker::{Config, Founding, LostLogEnd, Service};
use raftmq_bucket::SimulatedBucket;
use raftmq_raft::environment::Environment;
use raftmq_tiered::TieredStore;
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{self, Client, Send, eventually};
use crate::replicas::transfer;

/// Sets segments of 64 KiB, no local retention, and short intervals. The caller sets the URL.
pub fn cools_quickly(config: &mut Config) {
    crate::retention::small(config);
    config.clean_interval_ms = 100;
    config.upload_interval_ms = 50;
}

/// Sends to the topic `Filler` until the present end of the log has left the logs and the queues of all these replicas.
pub async fn make_cold(client: &Client, sets: &[&Arc<BrokerSet>]) {
    let end = sets.iter().map(|set| set.replica.log_range().1).max();
    let end = end.expect("a replica");
    let is_trimmed = || sets.iter().all(|set| set.replica.log_range().0 >= end);
    eventually("the messages have left the log", || async {
        if !is_trimmed() {
            let filler = Send::to("Filler").body(vec![b'f'; 8 << 10]);
            client.invoke(filler.command()).await;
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
    eventually("the queues have followed the log", || async {
        sets.iter().all(has_followed)
    })
    .await;
}

/// The replicas of one set. Each has a cache of its own, as a process does.
pub struct ColdSet {
    pub bucket: SimulatedBucket,
    services: Vec<Option<Service>>,
    dirs: Vec<TempDir>,
    peers: String,
    change: fn(&mut Config),
}

impl ColdSet {
    /// Starts the replicas, and waits until the replica 0 leads and the set is attached.
    pub async fn start(replicas: usize) -> Self {
        Self::start_with(replicas, |_| {}).await
    }

    pub async fn start_with(replicas: usize, change: fn(&mut Config)) -> Self {
        let peers = (0..replicas).map(|n| format!("n{n}-127.0.0.1:{}", free_port()));
        let mut cold = Self {
            bucket: SimulatedBucket::new(1),
            services: (0..replicas).map(|_| None).collect(),
            dirs: (0..replicas).map(|_| TempDir::new().unwrap()).collect(),
            peers: peers.collect::<Vec<_>>().join(";"),
            change,
        };
        for n in 0..replicas {
            cold.restart(n).await;
        }
        cold.lead(0).await;
        eventually("the set is attached", || async {
            cold.sets().iter().all(|set| set.tiered.is_shared())
        })
        .await;
        cold
    }

    pub async fn stop(&mut self, n: usize) {
        if let Some(service) = self.services[n].take() {
            service.stop().await.unwrap();
        }
    }

    /// Starts a replica, or starts it again with an empty cache and on another client port.
    pub async fn restart(&mut self, n: usize) {
        self.stop(n).await;
        let mut config = Config {
            raft_peers: self.peers.clone(),
            raft_self_id: format!("n{n}"),
            tiered_url: "file:///simulated".to_owned(),
            ..harness::config(&self.dirs[n])
        };
        cools_quickly(&mut config);
        (self.change)(&mut config);
        let shared = Shared::new(Environment::real());
        let bucket = Arc::new(self.bucket.clone());
        shared.use_tiered_store(TieredStore::new(config.tiered_url.clone(), bucket));
        let (founding, place) = (Founding::FromPeers, Place::default());
        let started = Service::start_in(shared, config, founding, LostLogEnd::Wait, place);
        self.services[n] = Some(started.await.expect("a replica starts"));
    }

    pub fn service(&self, n: usize) -> &Service {
        self.services[n].as_ref().expect("running")
    }

    pub fn set(&self, n: usize) -> &Arc<BrokerSet> {
        self.service(n).set()
    }

    fn sets(&self) -> Vec<&Arc<BrokerSet>> {
        self.services.iter().flatten().map(Service::set).collect()
    }

    pub fn client(&self, n: usize) -> Client {
        Client::new(&self.service(n).addr().to_string())
    }

    /// Makes a replica the leader.
    pub async fn lead(&self, n: usize) {
        let replica = &self.set(n).replica;
        eventually("the replica leads", || async {
            let mut running = self.services.iter().flatten();
            let leader = running.find(|s| s.set().replica.is_serving() && harness::is_founded(s));
            if let Some(leader) = leader.filter(|_| !replica.role().leads()) {
                transfer(leader, &format!("n{n}")).await;
            }
            replica.is_serving() && harness::is_founded(self.service(n))
        })
        .await;
    }

    /// Waits until everything that was sent so far is in the bucket only, on all running replicas.
    pub async fn make_cold(&self) {
        let running = self.services.iter().position(Option::is_some);
        make_cold(&self.client(running.expect("a replica")), &self.sets()).await;
    }
}

impl Drop for ColdSet {
    fn drop(&mut self) {
        self.services.iter().flatten().for_each(harness::end);
    }
}
