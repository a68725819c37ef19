//! The soak's cluster: the production cluster with a bucket, and with disks that can lose power.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raftmq_client::{Admin, ClientConfig};
use raftmq_remoting::body::RaftStatus;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::production::{BUCKET_DIR, CLUSTER_NAME, ProductionOptions};
use raftmq_testbed::faults::{FaultyCluster, OwnDisks};
use raftmq_testbed::programs::key_value;

use super::options::{MACHINES, Options, SETS};

pub(super) const CLUSTER: &str = CLUSTER_NAME;
/// The time that the cluster gets to become healthy: two periods of registration at the name servers.
pub(super) const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(500);
const DISK_MIB: u64 = 1024;

pub(super) struct Cluster {
    pub machines: FaultyCluster,
    pub bucket_dir: PathBuf,
    pub admin: Admin,
    /// RocketMQ's clients read routes and send heartbeats every 30 s, which is longer than a fault.
    pub client_config: ClientConfig,
}

impl Cluster {
    pub async fn start(
        options: &Options,
        bin_dir: &Path,
        dir: &Path,
    ) -> Result<Self, TestbedError> {
        let mut fixture = ProductionOptions::new(bin_dir.to_owned(), dir.to_owned());
        if !options.production {
            (fixture.users, fixture.tls, fixture.round_trip) = (false, false, None);
        }
        let cluster = &mut fixture.cluster;
        (cluster.disks, cluster.disk_mib) = (OwnDisks::Processes, DISK_MIB);
        (cluster.bucket, cluster.seed) = (true, options.seed);
        for setting in options.broker_settings() {
            cluster
                .settings
                .push(key_value(&setting).map_err(TestbedError::Failed)?);
        }
        let machines = fixture.start().await?;
        let client_config = ClientConfig {
            poll_name_server_interval: Duration::from_secs(2),
            heartbeat_broker_interval: Duration::from_secs(5),
            ..machines.access().config(&machines.namesrv_addr())
        };
        Ok(Self {
            machines,
            bucket_dir: dir.join(BUCKET_DIR),
            admin: Admin::with_config(client_config.clone())?,
            client_config,
        })
    }

    pub async fn mqadmin(&self, args: &str) -> Result<(), TestbedError> {
        self.machines.mqadmin(args).await.map(drop)
    }

    /// Waits until every set has a leader, and a voter in sync on each machine. `mqadmin check` would also warn of the short retention.
    pub async fn wait_until_healthy(&self) -> Result<(), TestbedError> {
        let began = Instant::now();
        loop {
            match self.check_health().await {
                Err(_) if began.elapsed() < RECOVERY_LIMIT => tokio::time::sleep(POLL).await,
                result => return result,
            }
        }
    }

    async fn check_health(&self) -> Result<(), TestbedError> {
        let masters = self.admin.masters(CLUSTER).await?;
        if masters.len() < SETS {
            return Err(TestbedError::Failed(format!(
                "the only masters are {masters:?}"
            )));
        }
        for (_, addr) in masters {
            let RaftStatus {
                set,
                voters,
                in_sync,
                ..
            } = self.admin.raft_status(&addr).await?;
            if voters.len() != MACHINES || in_sync.len() != MACHINES {
                let why = format!("{set} has the voters {voters:?}, and {in_sync:?} are in sync");
                return Err(TestbedError::Failed(why));
            }
        }
        Ok(())
    }
}
