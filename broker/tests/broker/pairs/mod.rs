//! A name server, a master and its slaves in one process, with the settings of RocketMQ's files.

pub mod lone_slave;
pub mod offset_jumps;
mod pair_files;
pub mod successors;
mod surveys;

use raftmq_broker::config::BrokerRole;
use raftmq_broker::{Config, Founding, Service};
use raftmq_namesrv::{NameServer, NamesrvConfig};
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{self, Client, config, eventually};

/// Broker `n` has `brokerId=n`: 0 is the master.
pub struct Pair {
    pub services: [Option<Service>; 3],
    pub names_addr: String,
    dirs: [TempDir; 3],
    change: fn(&mut Config),
    names: Option<NameServer>,
    _names_dir: TempDir,
}

impl Pair {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// A master and one slave, in sync.
    pub async fn start_with(change: fn(&mut Config)) -> Self {
        let mut pair = Self::without_brokers(change).await;
        pair.start_one(1).await;
        pair.start_one(0).await;
        pair.in_sync(2).await;
        pair
    }

    pub async fn without_brokers(change: fn(&mut Config)) -> Self {
        let names_dir = TempDir::new().unwrap();
        // With port 0 a name server keeps no memory of sets.
        let names = NameServer::start(NamesrvConfig {
            listen_port: free_port(),
            kv_config_path: names_dir.path().join("kv.json"),
            ..Default::default()
        });
        let names = names.await.unwrap();
        Self {
            services: [None, None, None],
            names_addr: format!("127.0.0.1:{}", names.local_addr().port()),
            dirs: [(); 3].map(|()| TempDir::new().unwrap()),
            change,
            names: Some(names),
            _names_dir: names_dir,
        }
    }

    pub fn config(&self, n: usize) -> Config {
        let mut config = Config {
            namesrv_addr: self.names_addr.clone(),
            broker_id: n as i64,
            ..config(&self.dirs[n])
        };
        (self.change)(&mut config);
        if n > 0 {
            config.role = BrokerRole::Slave;
        }
        config
    }

    /// Starts a broker, or starts it again. An empty master founds a set.
    pub async fn start_one(&mut self, n: usize) {
        let founding = match n {
            0 => Founding::Bootstrap,
            _ => Founding::FromPeers,
        };
        self.start_as(n, self.config(n), founding).await;
    }

    pub async fn start_as(&mut self, n: usize, config: Config, founding: Founding) {
        let started = Service::start(config, founding).await;
        self.services[n] = Some(started.expect("a broker starts"));
    }

    pub async fn stop_one(&mut self, n: usize) {
        if let Some(service) = self.services[n].take() {
            service.stop().await.unwrap();
        }
    }

    /// Stops a broker and deletes its store.
    pub async fn wipe(&mut self, n: usize) {
        self.stop_one(n).await;
        self.dirs[n] = TempDir::new().unwrap();
    }

    pub fn service(&self, n: usize) -> &Service {
        self.services[n].as_ref().expect("running")
    }

    pub fn client(&self, n: usize) -> Client {
        Client::new(&self.service(n).addr().to_string())
    }

    /// Waits until the master has so many members, itself included, and all that run are members and in sync.
    pub async fn in_sync(&self, count: usize) {
        eventually("the slaves are in sync", || async {
            let master = &self.service(0).set().replica;
            let members = master.role().members.clone();
            let has_joined = |service: &Service| {
                let role = service.set().replica.role();
                role.members == members
                    && members.contains(&role.me)
                    && role.me.client_addr == service.set().client_addr
                    && harness::is_founded(service)
            };
            master.is_serving()
                && master.in_sync() == (count, count)
                && self.services.iter().flatten().all(has_joined)
        })
        .await;
    }

    pub async fn stop(mut self) {
        for n in 0..self.services.len() {
            self.stop_one(n).await;
        }
        self.names.take().expect("running").shutdown().await;
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        self.services.iter().flatten().for_each(harness::end);
    }
}
