//! Reads the state of the cluster that is measured. Nothing here changes it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::response_code;
use raftmq_testbed::TestbedError;
use tokio::time::sleep;

use super::disks::Disk;
use super::level::{Layout, Level};

pub const ACK_QUORUM: &str = "ackQuorum";
/// Longest wait for an election, or for followers that catch up after a load.
pub const PATIENCE: Duration = Duration::from_secs(30);
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A broker set as it was before the comparison.
pub struct Set {
    pub name: String,
    /// The client addresses of all replicas.
    pub replicas: Vec<String>,
    /// Those of the standbys among them.
    pub standbys: Vec<String>,
    pub layout: Layout,
    pub is_sync_flush: bool,
    /// A replica has `brokerRole=SLAVE`. When it leads, it takes its level from the log, where a temporary one would stay.
    pub has_slaves: bool,
    /// The level of its clients.
    pub level: Level,
    /// The value of `ackQuorum` that undoes a change. An empty one puts the settings files in force again.
    pub undo_value: String,
}

pub struct Cluster {
    pub admin: Admin,
    pub name: String,
    pub sets: Vec<Set>,
}

impl Cluster {
    /// Without a name, the name servers must know exactly one cluster.
    ///
    /// # Errors
    /// A set has no master, is not healthy, or is none of RaftMQ.
    pub async fn read(admin: Admin, name: Option<&str>) -> Result<Self, TestbedError> {
        let clusters = Vec::from_iter(admin.cluster_info().await?.cluster_addr_table.into_keys());
        let name = match (name, &clusters[..]) {
            (Some(name), _) => name.to_owned(),
            (None, [only]) => only.clone(),
            (None, []) => return Err(failed("no broker is registered")),
            (None, _) => {
                let names = clusters.join(", ");
                return Err(failed(format!("choose one of {names} with --cluster")));
            }
        };
        let mut sets = Vec::new();
        let brokers = admin.brokers(&name).await?;
        for replicas in brokers.chunk_by(|a, b| a.0 == b.0) {
            let set = &replicas[0].0;
            let master = replicas.iter().find(|(_, id, _)| *id == 0);
            let (.., addr) = master.ok_or_else(|| failed(format!("{set} has no master")))?;
            sets.push(Set::read(&admin, set, addr).await?);
        }
        Ok(Self { admin, name, sets })
    }

    /// Returns the disk of every replica, once each has caught up with its leader.
    ///
    /// # Errors
    /// A set does not become healthy, or a replica does not report its disk.
    pub async fn disks_when_healthy(&self) -> Result<Vec<Disk>, TestbedError> {
        let mut disks = Vec::new();
        for set in &self.sets {
            let (began, mut end) = (Instant::now(), None);
            let status = loop {
                match set.caught_up(&self.admin, &mut end).await {
                    Err(_) if began.elapsed() < PATIENCE => sleep(RETRY_PAUSE).await,
                    status => break status?,
                }
            };
            for addr in status.replicas.iter().map(|replica| &replica.client_addr) {
                let (settings, runtime) = tokio::try_join!(
                    self.admin.broker_config(addr),
                    self.admin.runtime_info(addr)
                )?;
                let disk = Disk::read(&set.name, addr, &settings, &runtime);
                disks.push(disk.ok_or_else(|| failed(format!("{addr} reports no disk space")))?);
            }
        }
        Ok(disks)
    }
}

impl Set {
    async fn read(admin: &Admin, name: &str, master: &str) -> Result<Self, TestbedError> {
        let status = admin
            .raft_status(master)
            .await
            .map_err(|error| match error.code() {
                None | Some(response_code::NO_PERMISSION) => failed(format!("{name}: {error}")),
                Some(_) => failed(format!(
                    "{name} reports no Raft status, which only RaftMQ has: {error}"
                )),
            })?;
        check_health(&status)?;
        let (settings, runtime) =
            tokio::try_join!(admin.broker_config(master), admin.runtime_info(master))?;
        let setting = |key: &str| settings.get(key).map_or("", String::as_str);
        let level = Level::from_str(setting(ACK_QUORUM), true);
        if setting("brokerRole") == "SLAVE" && level.is_err() {
            let why = "is led by a former slave, whose level is not known: set its ackQuorum first";
            return Err(failed(format!("{name} {why}")));
        }
        let standbys = status
            .replicas
            .iter()
            .filter(|one| one.standby && !one.voter);
        Ok(Self {
            name: name.to_owned(),
            has_slaves: status.replicas.iter().any(|replica| replica.slave),
            replicas: Vec::from_iter(status.replicas.iter().map(|r| r.client_addr.clone())),
            standbys: Vec::from_iter(standbys.map(|replica| replica.client_addr.clone())),
            layout: match status.voters.len() {
                1 if status.is_pair() => Layout::Pair,
                // No send waits for a standby or a learner.
                0 | 1 => Layout::Single,
                _ => Layout::Elected,
            },
            is_sync_flush: setting("flushDiskType") == "SYNC_FLUSH",
            undo_value: match is_overridden(&runtime) {
                true => setting(ACK_QUORUM).to_owned(),
                false => String::new(),
            },
            level: level.unwrap_or(match setting("brokerRole") {
                _ if setting("allAckInSyncStateSet") == "true" => Level::All,
                "ASYNC_MASTER" => Level::Leader,
                _ => Level::Majority,
            }),
        })
    }

    /// The leader's status, if all replicas have the log up to `end`. The first call sets `end`, because other clients may go on sending.
    async fn caught_up(
        &self,
        admin: &Admin,
        end: &mut Option<i64>,
    ) -> Result<RaftStatus, TestbedError> {
        let status = self.at_any_replica(async |addr| admin.raft_status(addr).await);
        let mut status = status.await?;
        let mut replicas = status.replicas.iter();
        let leader = replicas.find(|replica| replica.node_id == status.leader_id);
        let leader = leader.ok_or_else(|| failed(format!("{} has no leader", self.name)))?;
        if status.answered_by != status.leader_name {
            status = admin.raft_status(&leader.client_addr).await?;
        }
        check_health(&status)?;
        let indexes = || status.replicas.iter().map(|replica| replica.last_index);
        let end = *end.get_or_insert(indexes().max().unwrap_or(0));
        match indexes().all(|index| index >= end) {
            true => Ok(status),
            false => Err(failed(format!("a replica of {} lags", self.name))),
        }
    }

    /// Tries one replica after the other.
    ///
    /// # Errors
    /// That of the last replica.
    pub async fn at_any_replica<T>(
        &self,
        request: impl AsyncFn(&str) -> Result<T, ClientError>,
    ) -> Result<T, TestbedError> {
        let mut last = failed(format!("{} has no replica", self.name));
        for addr in &self.replicas {
            match request(addr).await {
                Ok(response) => return Ok(response),
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    }
}

/// Whether `ackQuorum` was set at run time.
fn is_overridden(runtime: &BTreeMap<String, String>) -> bool {
    let keys = runtime
        .get("overriddenSettings")
        .map_or("", |keys| keys.trim_matches(['[', ']']));
    keys.split(',').any(|key| key == ACK_QUORUM)
}

/// With a replica missing, `ackQuorum=all` would fail the sends of other clients, and that replica's disk cannot be watched.
fn check_health(status: &RaftStatus) -> Result<(), TestbedError> {
    let mut replicas = status.replicas.iter();
    match replicas.find(|replica| !replica.reachable || (replica.voter && !replica.in_sync)) {
        Some(replica) => Err(failed(format!(
            "the replica {} of {} is not in sync: see mqadmin check",
            replica.name, status.set
        ))),
        None => Ok(()),
    }
}

pub fn failed(why: impl Into<String>) -> TestbedError {
    TestbedError::Failed(why.into())
}
