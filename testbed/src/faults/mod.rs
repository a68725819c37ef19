//! A cluster of real processes whose network, disks, clocks, files and members can be made to fail.
//!
//! - [`FaultyCluster`] starts and ends the processes; its methods are spread over the files below.
//! - [`production`] starts it as the cluster that users run.
//! - [`replica`]: processes, power, store directories. [`release`]: old programs. [`status`]: who leads, which replica is behind. [`membership`]:
//!   members.
//! - [`disk`], [`hanging_disk`], [`file_damage`], [`machine`] (boot id and clock), [`packet_relay`] and [`packet`] (late, lost, changed
//!   packets) make one kind of fault each. [`crate::netns`] cuts links.
//!
//! With several sets each process holds a replica of each, as on one machine, and a fault of a process meets all of
//! them. Methods that name no set are about the first one.
//!
//! The caller decides when a fault happens. All faults but kills and pauses need root. Dropping the cluster ends its
//! processes and removes its mounts and namespaces.

mod clients;
pub mod disk;
pub mod file_damage;
pub mod hanging_disk;
pub mod machine;
pub mod membership;
pub mod packet;
pub mod packet_relay;
pub mod production;
pub mod release;
pub mod replica;
mod slaves;
mod status;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::cluster::{Broker, process_name, set_name};
use crate::netns::NetworkNamespaces;
use crate::process::ServerProcess;
use crate::programs::{MAX_REPLICAS, Servers};
use crate::s3_mock::S3Mock;
use crate::security::Security;
use crate::{Cluster, ClusterOptions, Layout, TestbedError};
use parking_lot::Mutex;
use raftmq_client::{Admin, ClientConfig};

use crate::system::{blocking, is_root};
use disk::{ReplicaDisk, SharedMounts};
use machine::FakeMachine;
use packet_relay::PacketRelay;
use production::ProductionOptions;

/// The names of all objects in [`FaultyCluster::bucket`] begin with this folder.
pub const BUCKET_PREFIX: &str = "faults";
/// Longest time until a new set serves; JVMs are slow.
const READY_LIMIT: Duration = Duration::from_secs(120);
/// Time limit of one request about the state of a server.
const REQUEST_LIMIT: Duration = Duration::from_secs(1);
/// Settings of RaftMQ's brokers unless others are given: small segments, so that a run fills many, and a fast scrubber.
const RAFTMQ_SETTINGS: [(&str, &str); 2] = [
    ("mappedFileSizeCommitLog", "1048576"),
    ("scrubBytesPerSecond", "67108864"),
];
/// Settings of Apache's brokers: segments that fit on a small disk.
const JAVA_SETTINGS: [(&str, &str); 1] = [("mappedFileSizeCommitLog", "67108864")];

/// Which files lie on file systems of their own, for faults of power and disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OwnDisks {
    #[default]
    Nobody,
    /// All files of a broker process.
    Processes,
    /// In each process the files of the last of several sets.
    LastSet,
}

/// Which cluster to start.
#[derive(Clone, Debug)]
pub struct FaultyClusterOptions {
    pub servers: Servers,
    /// 1 to 9.
    pub sets: usize,
    /// 1 to 9.
    pub replicas: usize,
    /// The only set starts as a master and its slaves: [`Layout::MasterAndSlaves`].
    pub master_and_slaves: bool,
    /// The name server runs a witness for the only set: [`Layout::Controller`].
    pub witness: bool,
    /// The last replica of the only set is a standby: [`Layout::Standby`].
    pub standby: bool,
    /// For settings, logs and data; new or empty.
    pub dir: PathBuf,
    /// Network namespaces, for faults of links and packets.
    pub network: bool,
    pub disks: OwnDisks,
    /// Size of each, MiB.
    pub disk_mib: u64,
    /// libfaketime, for faults of clocks.
    pub clocks: bool,
    /// An S3 mock as the tiered store, for faults of the bucket.
    pub bucket: bool,
    /// For the random faults of packets and of the bucket.
    pub seed: u64,
    /// Settings of every broker. They replace the defaults.
    pub settings: Vec<(String, String)>,
    /// Environment variables of every broker.
    pub env: Vec<(String, String)>,
    /// Directory of an older `mqbroker`. With it, every replica begins as that program; see [`release`].
    pub old_bin_dir: Option<PathBuf>,
}

impl FaultyClusterOptions {
    /// Three replicas on loopback.
    pub fn new(servers: Servers, dir: PathBuf) -> Self {
        Self {
            servers,
            sets: 1,
            replicas: 3,
            master_and_slaves: false,
            witness: false,
            standby: false,
            dir,
            network: false,
            disks: OwnDisks::Nobody,
            disk_mib: 2048,
            clocks: false,
            bucket: false,
            seed: 0,
            settings: Vec::new(),
            env: Vec::new(),
            old_bin_dir: None,
        }
    }

    fn with_test_settings(mut self) -> Self {
        let own: &[(&str, &str)] = match self.servers {
            Servers::RaftMq(_) => &RAFTMQ_SETTINGS,
            _ => &JAVA_SETTINGS,
        };
        let mut own = Vec::from_iter(own.iter().map(|&(k, v)| (k.to_owned(), v.to_owned())));
        own.retain(|(key, _)| self.settings.iter().all(|(k, _)| k != key));
        self.settings.splice(0..0, own);
        self
    }

    fn layout(&self) -> Layout {
        match self.sets {
            0 | 1 if self.master_and_slaves => Layout::MasterAndSlaves,
            0 | 1 if self.witness => Layout::Controller,
            0 | 1 if self.standby => Layout::Standby,
            0 | 1 => Layout::Replicas,
            _ => Layout::Nodes,
        }
    }

    /// The name of a broker process: `broker-a-n1` or `node-1`.
    fn process_name(&self, replica: usize) -> String {
        process_name(self.layout(), 0, replica)
    }
}

/// See the module's text. Several tasks may use it at once.
pub struct FaultyCluster {
    /// Locked for one action at a time, always on a thread that may block.
    cluster: Arc<Mutex<Cluster>>,
    /// Its broker processes, for callers that must not wait for the lock.
    processes: Vec<ServerProcess>,
    spare: Arc<Mutex<Option<Broker>>>,
    /// A fault has changed the members.
    members_changed: AtomicBool,
    machines: Vec<FakeMachine>,
    admin: Arc<Admin>,
    relay: Option<PacketRelay>,
    bucket: Option<S3Mock>,
    disks: Arc<Vec<ReplicaDisk>>,
    _shared: Option<SharedMounts>,
    namespaces: Option<Arc<NetworkNamespaces>>,
    sets: Vec<BrokerSet>,
    namesrv: String,
    /// Only the production cluster has it.
    security: Option<Security>,
    options: FaultyClusterOptions,
}

struct BrokerSet {
    name: String,
    /// Client addresses of its replicas.
    addrs: Vec<String>,
}

impl FaultyCluster {
    /// Starts all processes and waits until the set takes messages.
    ///
    /// # Errors
    /// A fault needs root or a missing package, or the set does not serve in time.
    pub async fn start(options: FaultyClusterOptions) -> Result<Self, TestbedError> {
        Self::launch(options, None).await
    }

    async fn launch(
        mut options: FaultyClusterOptions,
        production: Option<&ProductionOptions>,
    ) -> Result<Self, TestbedError> {
        if !(1..=MAX_REPLICAS).contains(&options.replicas) {
            let why = format!("a set has 1 to {MAX_REPLICAS} replicas");
            return Err(TestbedError::Failed(why));
        }
        if options.disks == OwnDisks::LastSet && options.sets < 2 {
            let why = "a disk for one set needs several sets";
            return Err(TestbedError::Failed(why.into()));
        }
        if (options.network || options.disks != OwnDisks::Nobody) && !is_root() {
            let why = "namespaces and disks of the replicas' own need root";
            return Err(TestbedError::Failed(why.into()));
        }
        if options.bucket && options.network && production.is_none() {
            let why = "brokers in network namespaces cannot reach the bucket, which is on loopback";
            return Err(TestbedError::Failed(why.into()));
        }
        std::fs::create_dir_all(&options.dir).map_err(TestbedError::io(&options.dir))?;
        let dir = std::path::absolute(&options.dir).map_err(TestbedError::io(&options.dir))?;
        options.dir = dir;
        let made = options.clone();
        let (shared, disks, machines, namespaces, relay) = blocking(move || prepare(&made)).await?;
        let (security, bucket, settings) = match (production, &namespaces, &relay) {
            (Some(production), Some(network), Some(relay)) => {
                let (security, bucket) = production.prepare(&options, network, relay)?;
                (Some(security), bucket, options.settings.clone())
            }
            _ => {
                let bucket = options.bucket.then(|| S3Mock::in_memory(options.seed));
                let bucket = bucket
                    .transpose()
                    .map_err(TestbedError::io("the S3 mock"))?;
                (None, bucket, options.clone().with_test_settings().settings)
            }
        };
        let is_java = !matches!(options.servers, Servers::RaftMq(_));
        let wrapper = |machine: &FakeMachine| {
            let mut command = machine.wrapper(options.network, is_java);
            if !options.env.is_empty() {
                command.push("/usr/bin/env".to_owned());
                command.extend(options.env.iter().map(|(k, v)| format!("{k}={v}")));
            }
            command
        };
        let mut wrappers: Vec<Vec<String>> = machines.iter().map(wrapper).collect();
        if let Some(old) = &options.old_bin_dir {
            for (replica, command) in wrappers.iter_mut().enumerate() {
                command.extend(release::begin_old(&options.dir, replica, old)?);
            }
        }
        let of_bucket = bucket.iter().flat_map(|mock| mock.settings(BUCKET_PREFIX));
        let of_bucket = of_bucket.map(|(key, value)| (key.to_owned(), value));
        let mut cluster = ClusterOptions {
            servers: options.servers.clone(),
            dir: options.dir.clone(),
            namesrv_port: 0,
            port_base: 0,
            sets: options.sets,
            replicas: options.replicas,
            layout: options.layout(),
            settings: of_bucket.chain(settings).collect(),
            namespaces: namespaces.clone(),
            peers_listen_behind: 0,
            wrappers,
        };
        let cluster = match security.clone() {
            Some(security) if !is_java => Cluster::start_with_cluster_line(cluster, &security)?,
            security => {
                cluster.choose_ports()?;
                blocking(move || Cluster::start_with_files(cluster, security.as_ref())).await?
            }
        };
        let mut ready = cluster.wait_ready(READY_LIMIT).await;
        if ready.is_ok() && production.is_some() {
            ready = cluster.spread_leaders_in_all_routes(READY_LIMIT).await;
        }
        let namesrv = cluster.namesrv_addr();
        let admin = Admin::with_config(ClientConfig {
            request_timeout: REQUEST_LIMIT,
            ..cluster.client()?
        })?;
        let sets = cluster.sets().into_iter().map(|name| {
            let brokers = cluster.brokers.iter().filter(|b| b.set == name);
            BrokerSet {
                addrs: brokers.map(|b| b.addr.clone()).collect(),
                name,
            }
        });
        let started = Self {
            sets: sets.collect(),
            processes: cluster.processes().cloned().collect(),
            security,
            cluster: Arc::new(Mutex::new(cluster)),
            spare: Arc::default(),
            members_changed: AtomicBool::new(false),
            machines,
            admin: Arc::new(admin),
            relay,
            bucket,
            disks: Arc::new(disks),
            _shared: shared,
            namespaces,
            namesrv,
            options,
        };
        // The cluster exists now, so dropping it undoes everything when the start failed.
        ready?;
        if started.is_production()
            || !matches!(started.options.layout(), Layout::Replicas | Layout::Nodes)
        {
            // Replicas that join count only when they have caught up.
            started.wait_whole(READY_LIMIT).await?;
        }
        Ok(started)
    }

    /// Whether this is the [`production`] cluster.
    pub fn is_production(&self) -> bool {
        self.security.is_some()
    }

    /// The process of a replica. It panics if there is no such replica.
    pub fn process(&self, replica: usize) -> &ServerProcess {
        &self.processes[replica]
    }

    /// `host:port` of the name servers, separated by `;`.
    pub fn namesrv_addr(&self) -> String {
        self.namesrv.clone()
    }

    /// Client addresses of the first set's replicas, by number.
    pub fn addrs(&self) -> Vec<String> {
        self.addrs_of(0).to_vec()
    }

    /// The same of any set.
    pub fn addrs_of(&self, set: usize) -> &[String] {
        self.sets.get(set).map_or(&[], |s| &s.addrs)
    }

    /// The first set's name.
    pub fn set(&self) -> &str {
        self.sets.first().map_or("", |s| &s.name)
    }

    /// The names of all sets.
    pub fn sets(&self) -> Vec<String> {
        self.sets.iter().map(|s| s.name.clone()).collect()
    }

    /// The number of replicas of each set.
    pub fn replicas(&self) -> usize {
        self.options.replicas
    }

    /// The options it was started with.
    pub fn options(&self) -> &FaultyClusterOptions {
        &self.options
    }

    /// Whether the servers are RaftMQ's.
    pub fn is_raftmq(&self) -> bool {
        matches!(self.options.servers, Servers::RaftMq(_))
    }

    /// Administrative calls with a time limit of a second.
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// The network namespaces.
    ///
    /// # Errors
    /// The cluster was started without them.
    pub fn network(&self) -> Result<&Arc<NetworkNamespaces>, TestbedError> {
        let missing = || TestbedError::Failed("the cluster has no network of its own".into());
        self.namespaces.as_ref().ok_or_else(missing)
    }

    /// The relay that disturbs packets.
    ///
    /// # Errors
    /// The cluster was started without a network.
    pub fn relay(&self) -> Result<&PacketRelay, TestbedError> {
        let missing = || TestbedError::Failed("the cluster has no network of its own".into());
        self.relay.as_ref().ok_or_else(missing)
    }

    /// The bucket of the tiered store.
    ///
    /// # Errors
    /// The cluster was started without one.
    pub fn bucket(&self) -> Result<&S3Mock, TestbedError> {
        let missing = || TestbedError::Failed("the cluster has no bucket".into());
        self.bucket.as_ref().ok_or_else(missing)
    }

    /// The directory of the replica's process.
    fn home(&self, replica: usize) -> PathBuf {
        self.options.dir.join(self.options.process_name(replica))
    }

    /// The replica's store.
    pub fn store_dir(&self, replica: usize) -> PathBuf {
        self.store_dir_of(0, replica)
    }

    /// The `storePathRootDir` of the replica's process.
    pub fn store_root(&self, replica: usize) -> PathBuf {
        self.home(replica).join("store")
    }

    /// The store of any set's replica.
    pub fn store_dir_of(&self, set: usize, replica: usize) -> PathBuf {
        let root = self.store_root(replica);
        match self.sets.get(set) {
            Some(set) if self.sets.len() > 1 || self.is_production() => set_dir(&root, &set.name),
            _ => root,
        }
    }

    /// The output of the replica's process. (A Java server writes its own log into the replica's directory.)
    pub fn log_file(&self, replica: usize) -> PathBuf {
        let name = format!("{}.log", self.options.process_name(replica));
        self.options.dir.join("logs").join(name)
    }

    /// Ends every fault and starts every process that does not run. [`Self::wait_whole`] finds replicas that end by
    /// themselves.
    ///
    /// # Errors
    /// A fault cannot be ended. The others were ended all the same.
    pub async fn heal_all(&self) -> Result<(), TestbedError> {
        let disks = self.disks.clone();
        let thawed = blocking(move || {
            disks
                .iter()
                .try_for_each(|d| d.thaw().and_then(|()| d.free()))
        });
        let thawed = thawed.await;
        if let Some(bucket) = &self.bucket {
            bucket.set_faults(Default::default());
        }
        let relayed = self.relay.as_ref().map_or(Ok(()), PacketRelay::end);
        let linked = self.namespaces.as_ref().map_or(Ok(()), |n| n.heal_all());
        let clocks = self.machines.iter().try_for_each(|b| b.set_clock(0.0));
        let all: Vec<_> = (0..self.replicas()).collect();
        let resumed = self.hold(&all, false).await;
        let started = self.start_replicas(&all).await;
        let named = self.start_namesrv().await;
        thawed.and(relayed).and(linked).and(clocks)?;
        resumed.and(started).and(named)?;
        if self.members_changed.load(Ordering::Relaxed) {
            self.settle_members().await?;
        }
        Ok(())
    }

    /// Stops every process, in order where that is possible. The files stay until the cluster is dropped.
    pub async fn stop(&self) {
        let (cluster, spare, disks) =
            (self.cluster.clone(), self.spare.clone(), self.disks.clone());
        let ended = blocking(move || {
            disks.iter().try_for_each(ReplicaDisk::thaw)?;
            drop(spare.lock().take());
            cluster.lock().end();
            Ok(())
        });
        if let Err(error) = ended.await {
            eprintln!("not everything has ended in order: {error}");
        }
    }
}

impl Drop for FaultyCluster {
    fn drop(&mut self) {
        // A process that waits for a frozen disk cannot be killed.
        for disk in self.disks.iter() {
            let _ = disk.thaw();
        }
        drop(self.spare.lock().take());
        let cluster = self.cluster.lock();
        cluster.processes().for_each(ServerProcess::kill);
        cluster.namesrv.kill();
        if self.options.clocks {
            machine::sweep();
        }
    }
}

/// Where a process keeps one of several sets, below its `storePathRootDir`.
fn set_dir(root: &Path, set: &str) -> PathBuf {
    root.join("sets").join(set)
}

type Prepared = (
    Option<SharedMounts>,
    Vec<ReplicaDisk>,
    Vec<FakeMachine>,
    Option<Arc<NetworkNamespaces>>,
    Option<PacketRelay>,
);

/// Makes what the processes need before they start.
fn prepare(options: &FaultyClusterOptions) -> Result<Prepared, TestbedError> {
    let dir = &options.dir;
    let own_disks = options.disks != OwnDisks::Nobody;
    let (mut shared, mut disks, mut machines) = (None, Vec::new(), Vec::new());
    if own_disks {
        shared = Some(SharedMounts::make(dir)?);
    }
    for replica in 0..options.replicas {
        let name = options.process_name(replica);
        if own_disks {
            let image = dir.join(format!("{name}.img"));
            if image.exists() {
                let why = format!("{} is another run's", image.display());
                return Err(TestbedError::Failed(why));
            }
            let home = dir.join(&name);
            let place = match options.disks {
                OwnDisks::LastSet => set_dir(&home.join("store"), &set_name(options.sets - 1)),
                OwnDisks::Processes | OwnDisks::Nobody => home,
            };
            disks.push(ReplicaDisk::make(image, place, options.disk_mib)?);
        }
        machines.push(FakeMachine::make(dir, &name, own_disks, options.clocks)?);
    }
    let (mut namespaces, mut relay) = (None, None);
    if options.network {
        // One more namespace, for the additional replica.
        let made = Arc::new(NetworkNamespaces::make(options.replicas + 1)?);
        relay = Some(PacketRelay::make(made.clone(), options.seed)?);
        namespaces = Some(made);
    }
    Ok((shared, disks, machines, namespaces, relay))
}
