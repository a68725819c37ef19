//! The state of the sets as clients see it: who leads, and whether all replicas are up to date.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::TestbedError;
use crate::proc_stat::ProcessUsage;
use raftmq_remoting::body::{RaftReplica, RaftStatus};
use tokio::task::JoinSet;

use super::FaultyCluster;
use crate::cluster::status::{missing_replica, runtime_number};
use crate::system::blocking;

/// How often the state is checked.
const LOOK_EVERY: Duration = Duration::from_millis(50);

impl FaultyCluster {
    /// The leader.
    pub async fn leader(&self) -> Option<usize> {
        self.leader_of(0).await
    }

    /// The leader of a set. RaftMQ's replicas are asked themselves, and the one with the highest term counts; otherwise
    /// the name server's master.
    pub async fn leader_of(&self, set: usize) -> Option<usize> {
        let told = match self.is_raftmq() {
            true => self.status_of(set).await,
            false => None,
        };
        match told {
            Some((leader, _)) => Some(leader),
            None => self.master(set).await,
        }
    }

    /// The leader's number and its view of the set.
    pub async fn leader_status(&self) -> Option<(usize, RaftStatus)> {
        self.status_of(0).await
    }

    /// The same of any set.
    pub async fn status_of(&self, set: usize) -> Option<(usize, RaftStatus)> {
        let mut asked = JoinSet::new();
        for (replica, addr) in self.addrs_of(set).iter().cloned().enumerate() {
            let admin = Arc::clone(&self.admin);
            asked.spawn(async move { (replica, admin.raft_status(&addr).await) });
        }
        let answers = asked.join_all().await.into_iter();
        let leaders = answers.filter_map(|(replica, status)| Some((replica, status.ok()?)));
        leaders
            .filter(|(_, s)| !s.leader_name.is_empty() && s.leader_name == s.answered_by)
            .max_by_key(|(_, s)| s.term)
    }

    /// The replica that says it leads, and its term.
    pub async fn elected_leader(&self) -> Option<(usize, u64)> {
        let (leader, status) = self.leader_status().await?;
        Some((leader, status.term))
    }

    /// Why a replica is not up to date or may not vote; None when all is well.
    pub async fn missing_on(&self, replica: usize) -> Option<String> {
        let Some((leader, status)) = self.leader_status().await else {
            return Some("nobody leads".to_owned());
        };
        let (end, has) = (self.log_end(leader).await, self.log_end(replica).await);
        if has.is_none() || has < end {
            return Some(format!("n{replica} has {has:?} of {end:?} bytes"));
        }
        let addr = self.addrs_of(0).get(replica)?;
        let mut here = status.replicas.iter();
        match here.find(|r| &r.client_addr == addr && r.reachable && self.has_its_role(r)) {
            None => Some(format!("n{replica} is no voter that can be reached")),
            Some(r) if !r.restriction.is_empty() => Some(r.restriction.clone()),
            Some(_) => None,
        }
    }

    /// A standby must not vote, and the slave of a pair need not. Every other replica must.
    fn has_its_role(&self, replica: &RaftReplica) -> bool {
        let is_last = self.addrs_of(0).last() == Some(&replica.client_addr);
        match self.options.standby && is_last {
            true => !replica.voter,
            false => replica.voter || self.is_pair(),
        }
    }

    /// The master that the name server knows.
    async fn master(&self, set: usize) -> Option<usize> {
        let (info, set) = (self.admin.cluster_info().await.ok()?, self.sets.get(set)?);
        let addrs = &info.broker_addr_table.get(&set.name)?.broker_addrs;
        let master = addrs.get(&0)?;
        set.addrs.iter().position(|a| a == master)
    }

    /// The end of a replica's log, bytes; None when it does not answer.
    pub async fn log_end(&self, replica: usize) -> Option<i64> {
        let addr = self.addrs_of(0).get(replica)?;
        runtime_number(&self.admin, addr, "commitLogMaxOffset").await
    }

    /// The start of a replica's log, bytes.
    pub async fn log_start(&self, replica: usize) -> Option<i64> {
        let addr = self.addrs_of(0).get(replica)?;
        runtime_number(&self.admin, addr, "commitLogMinOffset").await
    }

    /// Changes settings of a running replica.
    ///
    /// # Errors
    /// It does not answer, or refuses.
    pub async fn configure(
        &self,
        replica: usize,
        settings: &[(&str, &str)],
    ) -> Result<(), TestbedError> {
        let addr = &self.addrs_of(0)[replica];
        Ok(self.admin.update_broker_config(addr, settings).await?)
    }

    /// Checks that all processes run that were not ended here.
    ///
    /// # Errors
    /// One has ended by itself; the error has the end of its log.
    pub async fn check_processes(&self) -> Result<(), TestbedError> {
        let cluster = self.cluster.clone();
        blocking(move || cluster.lock().check_processes()).await
    }

    /// Resident memory of a replica's process, bytes; None when it does not run.
    pub async fn resident_bytes(&self, replica: usize) -> Option<u64> {
        let cluster = self.cluster.clone();
        let pid = blocking(move || {
            let cluster = cluster.lock();
            Ok(cluster.brokers.get(replica).and_then(|b| b.process.pid()))
        });
        Some(ProcessUsage::of(pid.await.ok()??)?.rss)
    }

    /// Waits until every replica runs, is registered, may vote, and has what the leader had a moment before.
    ///
    /// # Errors
    /// It takes longer than `limit`, or a process has ended by itself.
    pub async fn wait_whole(&self, limit: Duration) -> Result<(), TestbedError> {
        let deadline = Instant::now() + limit;
        loop {
            let cluster = self.cluster.clone();
            blocking(move || cluster.lock().check_processes()).await?;
            let missing = match self.missing().await {
                None => return Ok(()),
                Some(missing) => missing,
            };
            if Instant::now() >= deadline {
                return Err(TestbedError::Timeout {
                    what: missing,
                    seconds: limit.as_secs(),
                });
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Why a set is not whole; None when all are.
    async fn missing(&self) -> Option<String> {
        for set in 0..self.sets.len() {
            if let Some(missing) = self.missing_in(set).await {
                return Some(match self.sets.len() {
                    1 => missing,
                    _ => format!("{}: {missing}", self.sets[set].name),
                });
            }
        }
        None
    }

    async fn missing_in(&self, set: usize) -> Option<String> {
        let Some(leader) = self.leader_of(set).await else {
            return Some("nobody leads".to_owned());
        };
        let (name, addrs) = (&self.sets[set].name, self.addrs_of(set));
        match missing_replica(&self.admin, name, &addrs[leader], addrs).await {
            None if self.is_raftmq() => self.not_voting(set).await,
            missing => missing,
        }
    }

    /// The first replica that is no voter or may not vote.
    async fn not_voting(&self, set: usize) -> Option<String> {
        let Some((_, status)) = self.status_of(set).await else {
            return Some("nobody leads".to_owned());
        };
        for addr in self.addrs_of(set) {
            let mut here = status.replicas.iter();
            match here.find(|r| &r.client_addr == addr && r.reachable && self.has_its_role(r)) {
                None => return Some(format!("{addr} cannot be reached, or has the wrong role")),
                Some(r) if !r.restriction.is_empty() => {
                    return Some(format!("{addr} may not vote: {}", r.restriction));
                }
                Some(_) => {}
            }
        }
        (status.replicas.len() > self.replicas())
            .then(|| format!("the set has {} replicas", status.replicas.len()))
    }
}
