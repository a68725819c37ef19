//! Changes of leaders and members: a transfer of the leadership, a machine that leads no set, a replica that joins, a
//! replica that leaves. RaftMQ only.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::TestbedError;
use raftmq_remoting::body::{RaftReplica, RaftStatus};

use super::FaultyCluster;
use crate::system::blocking;

/// Longest time of one membership change, the time to catch up included.
const STEP_LIMIT: Duration = Duration::from_secs(120);
/// How often a step is tried or looked at.
const LOOK_EVERY: Duration = Duration::from_millis(100);

impl FaultyCluster {
    /// Transfers the leadership of a set to replica `to`. Returns the name of the leader afterwards.
    ///
    /// # Errors
    /// The set refused, or the transfer failed.
    pub async fn transfer(&self, set: usize, to: usize) -> Result<String, TestbedError> {
        let Some((leader, _)) = self.status_of(set).await else {
            return Err(TestbedError::Failed("nobody leads".into()));
        };
        let addr = &self.addrs_of(set)[leader];
        let after = self.admin.transfer_leader(addr, &format!("n{to}")).await?;
        Ok(after.leader_name)
    }

    /// Lets a machine lead no set, or with `undo` any set again. Returns how many sets it leads afterwards.
    ///
    /// # Errors
    /// One of its sets does not answer, or does not hand over.
    pub async fn drain(&self, machine: usize, undo: bool) -> Result<usize, TestbedError> {
        let mut leads = 0;
        for set in 0..self.sets.len() {
            let addr = &self.addrs_of(set)[machine];
            let after = self.admin.drain_replica(addr, undo).await?;
            leads += usize::from(after.leader_name == format!("n{machine}"));
        }
        Ok(leads)
    }

    /// Hands the leadership of a set to the replica that should have it. Returns whether it has changed.
    ///
    /// # Errors
    /// Nobody leads, or the transfer failed.
    pub async fn rebalance(&self, set: usize) -> Result<bool, TestbedError> {
        let Some((leader, status)) = self.status_of(set).await else {
            return Err(TestbedError::Failed("nobody leads".into()));
        };
        let wanted = status.next_leader;
        if wanted.is_empty() {
            return Ok(false);
        }
        let addr = &self.addrs_of(set)[leader];
        let after = self.admin.transfer_leader(addr, &wanted).await?;
        Ok(after.leader_name == wanted)
    }

    /// The number of the additional replica.
    pub fn spare(&self) -> usize {
        self.replicas()
    }

    /// Starts the additional replica with an empty store and makes it a voter.
    ///
    /// # Errors
    /// It cannot be started, or is no voter in time.
    pub async fn grow(&self) -> Result<(), TestbedError> {
        if self.is_production() {
            let why = "the production cluster has no fourth machine";
            return Err(TestbedError::Failed(why.into()));
        }
        self.members_changed.store(true, Ordering::Relaxed);
        let (cluster, spare, store) = (
            self.cluster.clone(),
            self.spare.clone(),
            self.home(self.spare()),
        );
        blocking(move || {
            let mut spare = spare.lock();
            if spare.is_none() {
                let _ = std::fs::remove_dir_all(&store);
                *spare = Some(cluster.lock().start_spare()?);
            }
            Ok(())
        })
        .await?;
        self.make_voter(self.spare()).await
    }

    /// Waits until a replica has joined and caught up, and makes it a voter.
    ///
    /// # Errors
    /// This takes too long.
    pub async fn make_voter(&self, replica: usize) -> Result<(), TestbedError> {
        self.until(replica, true).await
    }

    /// Removes a replica from the set, kills it and deletes its store.
    ///
    /// # Errors
    /// This takes too long.
    pub async fn shrink(&self, replica: usize) -> Result<(), TestbedError> {
        self.members_changed.store(true, Ordering::Relaxed);
        self.until(replica, false).await?;
        if replica < self.replicas() {
            self.kill(&[replica]).await?;
            return self.wipe(replica).await;
        }
        let (spare, home) = (self.spare.clone(), self.home(replica));
        blocking(move || {
            drop(spare.lock().take());
            let _ = std::fs::remove_dir_all(home);
            Ok(())
        })
        .await
    }

    /// Makes the first replicas voters again and removes the additional one.
    ///
    /// # Errors
    /// This takes too long.
    pub async fn settle_members(&self) -> Result<(), TestbedError> {
        let all: Vec<_> = (0..self.replicas()).collect();
        self.start_replicas(&all).await?;
        for replica in all {
            self.make_voter(replica).await?;
        }
        self.shrink(self.spare()).await?;
        self.members_changed.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Tries until a replica is a voter, or no member at all. The set may refuse for a while, because another change is
    /// in progress or the replica is behind.
    async fn until(&self, replica: usize, votes: bool) -> Result<(), TestbedError> {
        let (deadline, name) = (Instant::now() + STEP_LIMIT, format!("n{replica}"));
        loop {
            if let Some((addr, status)) = self.leader_of_any().await {
                let member = newest(&status, &name);
                let id = member.map_or(String::new(), |m| m.node_id.to_string());
                let _ = match member {
                    None if !votes => return Ok(()),
                    Some(m) if votes && m.voter => return Ok(()),
                    Some(m) if votes && m.reachable => self.admin.add_replica(&addr, &id).await,
                    Some(_) if !votes => self.admin.remove_replica(&addr, &id, false).await,
                    _ => Ok(status),
                };
            }
            if Instant::now() >= deadline {
                let what = if votes { "is no voter" } else { "is a member" };
                return Err(TestbedError::Timeout {
                    what: format!("{name} {what}"),
                    seconds: STEP_LIMIT.as_secs(),
                });
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// The leader's address and status. The additional replica may lead, too.
    async fn leader_of_any(&self) -> Option<(String, RaftStatus)> {
        if let Some((leader, status)) = self.leader_status().await {
            return Some((self.addrs()[leader].clone(), status));
        }
        let addr = self.spare.lock().as_ref()?.addr.clone();
        let status = self.admin.raft_status(&addr).await.ok()?;
        (status.leader_name == status.answered_by).then_some((addr, status))
    }
}

/// Two members may have the same name for a while; the newest one counts.
fn newest<'a>(status: &'a RaftStatus, name: &str) -> Option<&'a RaftReplica> {
    let named = status.replicas.iter().filter(|r| r.name == name);
    named.max_by_key(|r| r.node_id)
}
