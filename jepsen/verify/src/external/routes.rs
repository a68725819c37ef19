//! Follows the masters of the sets at the name servers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_client::{Admin, ClientConfig};
use raftmq_remoting::body::RaftReplica;
use raftmq_remoting::response_code::REQUEST_CODE_NOT_SUPPORTED;
use raftmq_testbed::TestbedError;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::say;

/// Far more often than applications read routes, so that a pause is the set's and not the client's.
pub const INTERVAL: Duration = Duration::from_millis(100);
/// Then the next name server is tried.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A slave of RocketMQ has caught up if it has what its master had this long ago.
const SLAVE_LAG: Duration = Duration::from_millis(300);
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

    /// A set of the cluster that lacks its master, or a replica that responds and has caught up.
    pub async fn degraded_set<'a>(&self, cluster: &'a Cluster) -> Option<&'a str> {
        let mut known = self
            .admin
            .cluster_info()
            .await
            .unwrap_or_default()
            .broker_addr_table;
        for (set, size) in &cluster.sizes {
            let brokers = known.remove(set).unwrap_or_default().broker_addrs;
            if brokers.len() < *size || self.is_in_sync(&brokers).await != Some(true) {
                return Some(set);
            }
        }
        None
    }

    async fn is_in_sync(&self, brokers: &BTreeMap<i64, String>) -> Option<bool> {
        let master = brokers.get(&0)?;
        let status = match self.admin.raft_status(master).await {
            Err(error) if error.code() == Some(REQUEST_CODE_NOT_SUPPORTED) => {
                let end = self.end_of_log(master).await?;
                sleep(SLAVE_LAG).await;
                let ends = join_all(brokers.values().map(|addr| self.end_of_log(addr))).await;
                return Some(ends.into_iter().all(|own| own >= Some(end)));
            }
            status => status.ok()?,
        };
        let is_back = |replica: &RaftReplica| {
            replica.standby
                || replica.reachable && (replica.in_sync || !replica.voter && !replica.slave)
        };
        Some(
            status.replicas.iter().all(is_back)
                && status.voters.len() >= status.wanted_voters as usize
                && status.witness.iter().all(|witness| witness.reachable),
        )
    }

    async fn end_of_log(&self, addr: &str) -> Option<u64> {
        let runtime = self.admin.runtime_info(addr).await.ok()?;
        runtime.get("commitLogMaxOffset")?.parse().ok()
    }
}
