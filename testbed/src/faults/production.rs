//! The production cluster: README's three machines with three sets and default settings. Each machine has a network
//! namespace, and is a round trip of 1 ms away from the others. `mqadmin initSecurity` and `--security-dir` secure it.
//!
//! [`ProductionOptions::start`] returns a [`FaultyCluster`], in which "replica N" is machine N:
//!
//! | to | call |
//! |---|---|
//! | connect | [`FaultyCluster::access`], [`FaultyCluster::admin`], [`FaultyCluster::mqadmin`], [`FaultyCluster::environment`] |
//! | end and start a machine | [`FaultyCluster::kill`], [`FaultyCluster::start_replicas`], [`FaultyCluster::wait_whole`] |
//! | cut links | [`FaultyCluster::network`] |
//! | change the delay of a link, or disturb its packets | [`FaultyCluster::set_round_trip`], [`FaultyCluster::relay`] |
//!
//! For comparisons, [`Servers::JavaMaster`] runs one set of RocketMQ on the same links, with the same users and TLS.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use raftmq_bucket::{BucketUrl, S3Options};

use super::packet_relay::PacketRelay;
use super::{FaultyCluster, FaultyClusterOptions};
use crate::TestbedError;
use crate::netns::NetworkNamespaces;
use crate::programs::Servers;
use crate::s3_mock::S3Mock;
use crate::security::Security;
use crate::system::blocking;

pub const MACHINES: usize = 3;
/// The default of `brokerClusterName`.
pub const CLUSTER_NAME: &str = "DefaultCluster";
pub const ROUND_TRIP: Duration = Duration::from_millis(1);
/// The directory with the bucket's objects, in the cluster's directory.
pub const BUCKET_DIR: &str = "bucket";

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ProductionOptions {
    /// Further settings, fewer sets, older binaries, a bucket, and disks and clocks that can fail.
    pub cluster: FaultyClusterOptions,
    /// Authentication and authorization.
    pub users: bool,
    pub tls: bool,
    /// Between any two machines; clients have no delay. With None the packets bypass the relay, with zero they do not.
    pub round_trip: Option<Duration>,
}

impl ProductionOptions {
    /// `bin_dir` has `mqbroker` and `mqadmin`. `dir` gets stores, logs and secrets, and must not have those of another cluster.
    pub fn new(bin_dir: PathBuf, dir: PathBuf) -> Self {
        Self::of(FaultyClusterOptions {
            sets: MACHINES,
            ..FaultyClusterOptions::new(Servers::RaftMq(bin_dir), dir)
        })
    }

    /// With the small segments and the fast scrubber that [`FaultyCluster::start`] uses.
    pub fn for_fault_test(cluster: FaultyClusterOptions) -> Self {
        Self::of(cluster.with_test_settings())
    }

    fn of(cluster: FaultyClusterOptions) -> Self {
        Self {
            cluster,
            users: true,
            tls: true,
            round_trip: Some(ROUND_TRIP),
        }
    }

    /// Starts the cluster. When it returns, machine N leads set N, every name server knows that, and all replicas vote.
    ///
    /// # Errors
    /// The options describe another layout, this process is not root, or the cluster does not serve in time.
    pub async fn start(&self) -> Result<FaultyCluster, TestbedError> {
        let mut cluster = self.cluster.clone();
        let has_other_roles = cluster.master_and_slaves || cluster.witness || cluster.standby;
        let fits = match cluster.servers {
            Servers::RaftMq(_) => {
                cluster.replicas == MACHINES && (1..=MACHINES).contains(&cluster.sets)
            }
            Servers::JavaMaster(_) => cluster.sets == 1,
            Servers::JavaDledger(_) => false,
        };
        if has_other_roles || !fits {
            let why = "the production cluster has one to three sets of three voters, or one RocketMQ master with its slaves";
            return Err(TestbedError::Failed(why.to_owned()));
        }
        cluster.network = true;
        FaultyCluster::launch(cluster, Some(self)).await
    }

    fn security(
        &self,
        cluster: &FaultyClusterOptions,
        network: &NetworkNamespaces,
    ) -> Result<Security, TestbedError> {
        let hosts = Vec::from_iter((0..cluster.replicas).map(|machine| network.host(machine)));
        // The security directory has no CA for clients' certificates.
        let has_own_tls = cluster
            .settings
            .iter()
            .any(|(key, _)| key.starts_with("tls."));
        if let Servers::RaftMq(bin_dir) = &cluster.servers
            && self.users
            && self.tls
            && !has_own_tls
            && cluster.old_bin_dir.is_none()
            && let Some(security) = Security::init(
                bin_dir,
                &cluster.dir.join("security"),
                &hosts,
                &network.own_host(),
            )?
        {
            return Ok(security);
        }
        let mut security = Security::create(&cluster.dir)?;
        if self.users {
            security.add_users()?;
        }
        if self.tls {
            security.add_tls(network.hosts())?;
        }
        Ok(security)
    }

    /// Sets up the links, the secrets and the bucket. `cluster` has the absolute directory.
    pub(super) fn prepare(
        &self,
        cluster: &FaultyClusterOptions,
        network: &NetworkNamespaces,
        relay: &PacketRelay,
    ) -> Result<(Security, Option<S3Mock>), TestbedError> {
        network.use_large_packets()?;
        if let Some(round_trip) = self.round_trip {
            relay.set_delay(&network.links_between_nodes(), round_trip / 2)?;
        }
        let bucket = cluster
            .bucket
            .then(|| start_bucket(cluster, &network.own_host()));
        Ok((
            self.security(cluster, network)?,
            bucket
                .transpose()
                .map_err(TestbedError::io("the S3 mock"))?,
        ))
    }
}

impl FaultyCluster {
    /// Changes the round trip between any two machines. Connections stay open.
    ///
    /// # Errors
    /// The cluster has no network, or the routing rules cannot be created.
    pub fn set_round_trip(&self, round_trip: Duration) -> Result<(), TestbedError> {
        self.relay()?
            .set_delay(&self.network()?.links_between_nodes(), round_trip / 2)
    }

    /// Lets machine N lead set N again, and waits until every name server knows that.
    ///
    /// # Errors
    /// It takes longer than `limit`, or a process has ended by itself.
    pub async fn spread_leaders(&self, limit: Duration) -> Result<(), TestbedError> {
        let (cluster, runtime) = (self.cluster.clone(), tokio::runtime::Handle::current());
        blocking(move || runtime.block_on(cluster.lock().spread_leaders_in_all_routes(limit))).await
    }
}

fn start_bucket(cluster: &FaultyClusterOptions, host: &str) -> io::Result<S3Mock> {
    let dir = cluster.dir.join(BUCKET_DIR);
    std::fs::create_dir(&dir)?;
    let objects = raftmq_bucket::open(&BucketUrl::File(dir), &S3Options::default());
    let addr = format!("{host}:0").parse().map_err(io::Error::other)?;
    S3Mock::start(addr, objects.map_err(io::Error::other)?, cluster.seed)
}
