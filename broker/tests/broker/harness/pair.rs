//! A master and its slaves, configured as in RocketMQ, with their name server.

use std::sync::Arc;

use raftmq_broker::config::BrokerRole;
use raftmq_broker::{Config, Founding, Service};

use super::{Change, Cluster, Names, Replica, deref_to_cluster, eventually, is_founded};
use crate::free_port::free_port;

/// Broker `n` has `brokerId=n`: 0 is the master, which creates the set when its store is empty.
pub struct Pair {
    cluster: Cluster,
    pub names: Names,
}

deref_to_cluster!(Pair);

impl Pair {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// A master and one slave, in sync.
    pub async fn start_with(change: impl Change) -> Self {
        Self::without_brokers(change).await.started().await
    }

    /// Only the name server runs. There is room for a second slave.
    pub async fn without_brokers(change: impl Change) -> Self {
        // With port 0 a name server keeps no memory of sets.
        let (names, change) = (Names::start_at(free_port()).await, Arc::new(change));
        let broker = |(id, founding)| {
            let (names, change) = (names.addr(), change.clone());
            Replica::new(founding, move |config: &mut Config| {
                (config.namesrv_addr, config.broker_id) = (names.clone(), id);
                change(config);
                if id > 0 {
                    config.role = BrokerRole::Slave;
                }
            })
        };
        let foundings = [
            Founding::Bootstrap,
            Founding::FromPeers,
            Founding::FromPeers,
        ];
        let (services, peers) = ((0..).zip(foundings).map(broker).collect(), String::new());
        let cluster = Cluster { services, peers };
        Self { cluster, names }
    }

    pub async fn started(mut self) -> Self {
        self.start_one(1).await;
        self.start_one(0).await;
        self.in_sync(2).await;
        // A new slave counts as in sync, but the master may be about to leave it out until its first response.
        eventually("the master has heard its slave", || async {
            let master = &self.service(0).set().replica;
            let replicas = master.set_status().await.replicas;
            let last = Some(master.log_end().index);
            replicas
                .iter()
                .all(|one| one.last_contact_ms.is_some() && one.applied >= last)
        })
        .await;
        self.in_sync(2).await;
        self
    }

    pub fn config(&self, n: usize) -> Config {
        self.services[n].config()
    }

    pub async fn start_as(&mut self, n: usize, config: Config, founding: Founding) {
        self.services[n].start_as(config, founding).await;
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
                    && is_founded(service)
            };
            master.is_serving()
                && master.in_sync() == (count, count)
                && self.services().all(has_joined)
        })
        .await;
    }

    pub async fn stop(self) {
        self.cluster.stop().await;
        self.names.shutdown().await;
    }
}
