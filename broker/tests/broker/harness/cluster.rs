//! The replicas of one set.

use std::sync::Arc;

use raftmq_broker::{Config, Founding, Service};
use raftmq_broker_core::set::BrokerSet;
use raftmq_raft::ChangeError;
use raftmq_raft::environment::Environment;

use super::{Change, Client, Replica, config, eventually, is_founded};
use crate::free_port::free_port;

/// Replica `n` has the name `n0`, `n1`, and so on.
pub struct Cluster {
    pub services: Vec<Replica>,
    pub(super) peers: String,
}

/// A value for `raftPeers` with free ports.
pub fn peers(count: usize) -> String {
    let peers = (0..count).map(|n| format!("n{n}-127.0.0.1:{}", free_port()));
    peers.collect::<Vec<_>>().join(";")
}

impl Cluster {
    /// Replicas that are not started yet.
    pub fn new(count: usize, change: impl Change) -> Self {
        let replica = |_| Replica::new(Founding::FromPeers, |_| {});
        let mut cluster = Self {
            services: (0..count).map(replica).collect(),
            peers: peers(count),
        };
        cluster.change(change);
        cluster
    }

    /// Replaces the change of the settings for all later starts.
    pub fn change(&mut self, change: impl Change) {
        let change = Arc::new(change);
        for (n, replica) in self.services.iter_mut().enumerate() {
            let (peers, change) = (self.peers.clone(), change.clone());
            replica.change = Arc::new(move |config| {
                (config.raft_peers, config.raft_self_id) = (peers.clone(), format!("n{n}"));
                change(config);
            });
        }
    }

    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Starts three replicas, and waits for their leader.
    pub async fn start_with(change: impl Change) -> Self {
        let machines = [(); 3].map(|()| Environment::real());
        Self::start_on(machines.into(), change).await
    }

    /// As [`Self::start_with`], on machines of their own.
    pub async fn start_on(environments: Vec<Environment>, change: impl Change) -> Self {
        let mut cluster = Self::new(environments.len(), change);
        for (replica, environment) in cluster.services.iter_mut().zip(environments) {
            replica.environment = Some(environment);
        }
        cluster.start_all().await;
        eventually("the set is created", async || {
            cluster.services().all(is_founded)
        })
        .await;
        cluster.wait_for_leader().await;
        cluster
    }

    /// Does not wait for a leader.
    pub async fn start_all(&mut self) {
        for replica in &mut self.services {
            replica.start().await;
        }
    }

    pub async fn start_one(&mut self, n: usize) {
        self.services[n].start().await;
    }

    /// Starts a replica with these settings.
    pub async fn start_as(&mut self, n: usize, config: Config) {
        self.services[n].start_as(config, Founding::FromPeers).await;
    }

    pub async fn stop_one(&mut self, n: usize) {
        self.services[n].stop().await;
    }

    /// The replica gets empty caches and another client port.
    pub async fn restart(&mut self, n: usize) {
        self.stop_one(n).await;
        self.start_one(n).await;
    }

    pub async fn stop(mut self) {
        for replica in &mut self.services {
            replica.stop().await;
        }
    }

    /// A replica's settings without any change.
    pub fn plain(&self, n: usize) -> Config {
        Config {
            raft_peers: self.peers.clone(),
            raft_self_id: format!("n{n}"),
            ..self.alone(n)
        }
    }

    /// A replica's settings without the list of its peers.
    pub fn alone(&self, n: usize) -> Config {
        config(&self.services[n].dir)
    }

    pub fn service(&self, n: usize) -> &Service {
        &self.services[n]
    }

    pub fn set(&self, n: usize) -> &Arc<BrokerSet> {
        self.services[n].set()
    }

    pub fn addr(&self, n: usize) -> String {
        self.services[n].addr().to_string()
    }

    pub fn client(&self, n: usize) -> Client {
        self.services[n].client()
    }

    /// The replicas that run, with their numbers.
    pub fn running(&self) -> impl Iterator<Item = (usize, &Service)> {
        let all = self.services.iter().enumerate();
        all.filter_map(|(n, replica)| Some((n, replica.running()?)))
    }

    /// The replicas that run.
    pub fn services(&self) -> impl Iterator<Item = &Service> {
        self.services.iter().filter_map(Replica::running)
    }

    /// Waits until a replica serves, and all that run know it as their leader.
    pub async fn wait_for_leader(&self) -> usize {
        eventually("the set has a leader", async || {
            let (n, leader) = self.running().find(|(_, service)| serves(service))?;
            let id = leader.set().replica.role().me.node_id;
            let knows =
                |s: &Service| s.set().replica.role().leader.as_ref().map(|l| l.node_id) == Some(id);
            self.services().all(knows).then_some(n)
        })
        .await
    }

    /// Makes a replica the leader.
    pub async fn lead(&self, n: usize) {
        let is_ready = |service: &Service| serves(service) && is_founded(service);
        eventually("the replica leads", async || {
            let leader = self.services().find(|service| is_ready(service));
            if let Some(leader) = leader.filter(|_| !self.set(n).replica.role().leads()) {
                // A transfer may fail shortly after a restart, and is tried again.
                let name = format!("n{n}");
                let _ = leader.set().replica.transfer_leader(Some(&name)).await;
            }
            is_ready(self.service(n))
        })
        .await;
    }
}

/// Whether a replica is the leader of its set, and has the system groups.
pub(super) fn serves(service: &Service) -> bool {
    let set = service.set();
    set.replica.is_serving() && set.state().group("CID_RMQ_SYS_TRANS").is_some()
}

/// Transfers leadership. Asks again while that is refused: on a busy machine the target may answer late, or lag.
pub async fn transfer(leader: &Service, to: &str) {
    eventually("the transfer is accepted", || async {
        match leader.set().replica.transfer_leader(Some(to)).await {
            Ok(_) => true,
            Err(ChangeError::Refused(_)) => false,
            Err(error) => panic!("{error}"),
        }
    })
    .await;
}

/// Gives a fixture the methods of its field `cluster`.
macro_rules! deref_to_cluster {
    ($fixture:ty) => {
        impl std::ops::Deref for $fixture {
            type Target = $crate::harness::Cluster;

            fn deref(&self) -> &Self::Target {
                &self.cluster
            }
        }

        impl std::ops::DerefMut for $fixture {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.cluster
            }
        }
    };
}

pub(crate) use deref_to_cluster;
