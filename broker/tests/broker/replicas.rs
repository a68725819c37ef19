//! Three replicas in one process.

use std::time::{Duration, Instant};

use raftmq_broker::{Config, Founding, Service};
use raftmq_raft::ChangeError;
use raftmq_raft::environment::Environment;
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{self, Client, TIMEOUT, config};

pub struct Cluster {
    pub services: Vec<Option<Service>>,
    dirs: Vec<TempDir>,
    peers: String,
    change: fn(&mut Config),
    /// What each replica takes for its machine.
    environments: Vec<Environment>,
}

impl Cluster {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(change: fn(&mut Config)) -> Self {
        let machines = [(); 3].map(|()| Environment::real());
        Self::start_on(machines.into(), change).await
    }

    /// On machines of their own.
    pub async fn start_on(environments: Vec<Environment>, change: fn(&mut Config)) -> Self {
        let cluster = Self::open(environments, change).await;
        harness::eventually("every replica has applied the founding", || async {
            cluster
                .running()
                .all(|(_, service)| harness::is_founded(service))
        })
        .await;
        cluster.wait_for_leader().await;
        cluster
    }

    /// Does not wait for the founding, for tests that disturb it.
    pub async fn start_unfinished() -> Self {
        Self::open(
            vec![
                Environment::real(),
                Environment::real(),
                Environment::real(),
            ],
            |_| {},
        )
        .await
    }

    async fn open(environments: Vec<Environment>, change: fn(&mut Config)) -> Self {
        let peers: Vec<String> = (0..3)
            .map(|n| format!("n{n}-127.0.0.1:{}", free_port()))
            .collect();
        let mut cluster = Self {
            services: (0..3).map(|_| None).collect(),
            dirs: (0..3).map(|_| TempDir::new().unwrap()).collect(),
            peers: peers.join(";"),
            change,
            environments,
        };
        for n in 0..3 {
            cluster.start_one(n).await;
        }
        cluster
    }

    /// Starts a replica, or starts it again.
    pub async fn start_one(&mut self, n: usize) {
        let mut config = self.plain(n);
        (self.change)(&mut config);
        self.start_as(n, config).await;
    }

    /// Starts a replica with these settings.
    pub async fn start_as(&mut self, n: usize, config: Config) {
        let started =
            Service::start_on(self.environments[n].clone(), config, Founding::FromPeers).await;
        self.services[n] = Some(started.expect("a replica starts"));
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
        config(&self.dirs[n])
    }

    pub async fn stop_one(&mut self, n: usize) {
        if let Some(service) = self.services[n].take() {
            service.stop().await.unwrap();
        }
    }

    pub fn service(&self, n: usize) -> &Service {
        self.services[n].as_ref().expect("running")
    }

    pub fn running(&self) -> impl Iterator<Item = (usize, &Service)> {
        self.services
            .iter()
            .enumerate()
            .filter_map(|(n, s)| s.as_ref().map(|s| (n, s)))
    }

    /// Waits until a replica serves, and all that run know it as their leader.
    pub async fn wait_for_leader(&self) -> usize {
        let end = Instant::now() + TIMEOUT;
        loop {
            let leader = self.running().find(|(_, s)| {
                s.set().replica.is_serving() && s.set().state().group("CID_RMQ_SYS_TRANS").is_some()
            });
            if let Some((n, leader)) = leader {
                let id = leader.set().replica.role().me.node_id;
                let knows = |s: &Service| {
                    s.set().replica.role().leader.as_ref().map(|l| l.node_id) == Some(id)
                };
                if self.running().all(|(_, s)| knows(s)) {
                    return n;
                }
            }
            assert!(Instant::now() < end, "no leader");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub fn client(&self, n: usize) -> Client {
        Client::new(&self.service(n).addr().to_string())
    }

    pub async fn stop(mut self) {
        for service in std::mem::take(&mut self.services).into_iter().flatten() {
            service.stop().await.unwrap();
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.services.iter().flatten().for_each(harness::end);
    }
}

/// Transfers leadership. Asks again while that is refused: on a busy machine the target may answer late, or lag.
pub async fn transfer(leader: &Service, to: &str) {
    harness::eventually("the transfer is accepted", || async {
        match leader.set().replica.transfer_leader(Some(to)).await {
            Ok(_) => true,
            Err(ChangeError::Refused(_)) => false,
            Err(error) => panic!("{error}"),
        }
    })
    .await;
}
