//! Follows the masters of the sets at the name servers.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_client::{Admin, ClientConfig};
use raftmq_testbed::TestbedError;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::say;

/// Far more often than applications read routes, so that a pause is the set's and not the client's.
pub const INTERVAL: Duration = Duration::from_millis(100);
/// Then the next name server is tried.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The first so many changes are kept for the report. All are counted.
const MAX_CHANGES: usize = 1_000;

/// A set has got another master.
#[derive(Clone)]
pub struct LeaderChange {
    pub at: Duration,
    pub set: String,
    pub master: String,
}

#[derive(Clone, Default)]
pub struct Seen {
    /// For each set its last addresses with a master, which comes first.
    pub addrs: Vec<Vec<String>>,
    pub changes: Vec<LeaderChange>,
    pub change_count: u64,
}

pub struct Routes {
    admin: Admin,
    began: Instant,
    seen: Mutex<Seen>,
}

impl Routes {
    /// # Errors
    /// The list of name servers is malformed.
    pub fn new(
        config: ClientConfig,
        cluster: &Cluster,
        began: Instant,
    ) -> Result<Self, TestbedError> {
        let config = ClientConfig {
            request_timeout: TIMEOUT,
            ..config
        };
        Ok(Self {
            admin: Admin::with_config(config)?,
            began,
            seen: Mutex::new(Seen {
                addrs: Vec::from_iter(cluster.sets.iter().map(|set| set.addrs.clone())),
                ..Seen::default()
            }),
        })
    }

    pub fn seen(&self) -> Seen {
        self.seen.lock().clone()
    }

    pub fn addrs(&self, set: usize) -> Vec<String> {
        self.seen.lock().addrs[set].clone()
    }

    /// Never returns.
    pub async fn follow(&self, cluster: &Cluster) {
        loop {
            let mut known = self
                .admin
                .cluster_info()
                .await
                .unwrap_or_default()
                .broker_addr_table;
            for (index, set) in cluster.sets.iter().enumerate() {
                let brokers = known.remove(&set.name).unwrap_or_default().broker_addrs;
                if brokers.contains_key(&0) {
                    self.update(index, &set.name, brokers.into_values().collect());
                }
            }
            sleep(INTERVAL).await;
        }
    }

    fn update(&self, index: usize, set: &str, addrs: Vec<String>) {
        let mut seen = self.seen.lock();
        if seen.addrs[index][0] != addrs[0] {
            let (at, set, master) = (self.began.elapsed(), set.to_owned(), addrs[0].clone());
            say(&format!(
                "{:7.1} s  {master} is the master of {set}",
                at.as_secs_f64()
            ));
            seen.change_count += 1;
            if seen.changes.len() < MAX_CHANGES {
                seen.changes.push(LeaderChange { at, set, master });
            }
        }
        seen.addrs[index] = addrs;
    }

    /// Whether every set has a master and as many responding replicas as at the start, and RaftMQ's voters are in sync.
    pub async fn all_replicas_are_back(&self, cluster: &Cluster) -> bool {
        let known = self
            .admin
            .cluster_info()
            .await
            .unwrap_or_default()
            .broker_addr_table;
        for set in &cluster.sets {
            let Some(brokers) = known.get(&set.name).map(|now| &now.broker_addrs) else {
                return false;
            };
            let Some(master) = brokers.get(&0).filter(|_| brokers.len() >= set.addrs.len()) else {
                return false;
            };
            if set.raft.is_some() {
                let Ok(status) = self.admin.raft_status(master).await else {
                    return false;
                };
                let mut replicas = status.replicas.iter().filter(|replica| !replica.standby);
                let voters = set.raft.as_ref().map_or(0, |first| first.voters.len());
                if status.voters.len() < voters
                    || status
                        .witness
                        .as_ref()
                        .is_some_and(|witness| !witness.reachable)
                    || replicas.any(|replica| {
                        !replica.reachable || (replica.voter || replica.slave) && !replica.in_sync
                    })
                {
                    return false;
                }
            }
            for addr in brokers.values().filter(|_| set.raft.is_none()) {
                if self.admin.runtime_info(addr).await.is_err() {
                    return false;
                }
            }
        }
        true
    }
}
