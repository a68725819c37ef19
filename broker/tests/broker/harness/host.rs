//! Replicas of several sets that share what the sets of one process share.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding};
use raftmq_raft::environment::Environment;

use super::cluster::serves;
use super::{Change, Client, Replica, eventually, is_founded, peers, with_secret};

/// A process with a replica of each of several sets.
pub struct Host {
    /// The replicas that run, by the name of their set.
    pub services: BTreeMap<&'static str, Replica>,
    stopped: BTreeMap<&'static str, Replica>,
}

impl Host {
    /// Its replicas are not started yet.
    pub fn new(sets: &[&'static str], change: impl Change) -> Self {
        let (process, change) = (Shared::new(Environment::real()), Arc::new(change));
        let replica = |&name: &&'static str| {
            process.grpc.expect(name);
            process.remoting.expect(name);
            let change = change.clone();
            let replica = Replica::new(Founding::Bootstrap, move |config: &mut Config| {
                config.name = name.to_owned();
                change(config);
            });
            (name, replica.in_process(&process))
        };
        Self {
            services: BTreeMap::new(),
            stopped: sets.iter().map(replica).collect(),
        }
    }

    /// With sets of one replica.
    pub async fn start(sets: &[&'static str], change: impl Change) -> Self {
        let mut host = Self::new(sets, change);
        for name in sets {
            host.start_one(name).await;
        }
        host
    }

    /// Three hosts, each with a replica of each set. All sets use the same peer ports.
    pub async fn cluster(
        sets: &[&'static str],
        name_servers: &str,
        change: fn(&mut Config),
    ) -> Vec<Self> {
        let (peers, mut cluster) = (peers(3), Vec::new());
        for n in 0..3 {
            let (peers, name_servers) = (peers.clone(), name_servers.to_owned());
            let mut host = Self::new(sets, move |config| {
                with_secret(config);
                config.namesrv_addr = name_servers.clone();
                (config.raft_peers, config.raft_self_id) = (peers.clone(), format!("n{n}"));
                change(config);
            });
            for name in sets {
                host.open(name, Founding::FromPeers).await;
            }
            cluster.push(host);
        }
        for name in sets {
            leading_host(&cluster, name).await;
            for host in &cluster {
                host.until_ready(name).await;
            }
        }
        cluster
    }

    /// Starts a set of one replica, and waits until it is ready.
    pub async fn start_one(&mut self, name: &'static str) {
        self.open(name, Founding::Bootstrap).await;
        eventually("the set has a master", async || self.leads(name)).await;
        self.until_ready(name).await;
    }

    /// Starts its replica of a set, and waits for nothing.
    pub async fn open(&mut self, name: &'static str, founding: Founding) {
        let mut replica = self.stopped.remove(name).expect("a stopped set");
        replica.founding = founding;
        self.services.insert(name, replica.started().await);
    }

    /// Waits until its replica has applied the creation of the set, and is registered if there are name servers.
    pub async fn until_ready(&self, name: &str) {
        let (service, set) = (&self.services[name], self.services[name].set());
        let is_registered = || !set.config().has_name_servers() || !set.registrations.is_empty();
        eventually("the replica is ready", async || {
            is_founded(service) && is_registered()
        })
        .await;
    }

    /// Whether its replica runs and leads the set.
    pub fn leads(&self, name: &str) -> bool {
        self.services.get(name).is_some_and(|own| serves(own))
    }

    pub fn addr(&self, name: &str) -> String {
        self.services[name].addr().to_string()
    }

    pub fn admin(&self, name: &str) -> Client {
        self.services[name].client()
    }

    /// Messages of a topic in each queue of a set.
    pub fn stored(&self, name: &str, topic: &str) -> Vec<i64> {
        let set = self.services[name].set();
        (0..2).map(|id| set.queue_range(topic, id).1).collect()
    }

    /// Messages of a set that are received and not acknowledged.
    pub fn in_flight(&self, name: &str) -> u64 {
        let (mut all, set) = (0, self.services[name].set());
        let popped = set.state().popped();
        popped.each(|_, _, _, messages| all += messages as u64);
        all
    }

    pub async fn stop_one(&mut self, name: &str) {
        let (name, mut replica) = self.services.remove_entry(name).expect("running");
        replica.stop().await;
        self.stopped.insert(name, replica);
    }

    pub async fn stop(mut self) {
        for replica in self.services.values_mut() {
            replica.stop().await;
        }
    }
}

/// Waits for the host that leads a set.
pub async fn leading_host<'a>(cluster: &'a [Host], name: &str) -> &'a Host {
    let leader = async || cluster.iter().find(|host| host.leads(name));
    eventually("the set has a master", leader).await
}
