//! The processes of one cluster: starting, pausing, and waiting until they are healthy.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raftmq_benches::page_cache::evict;
use raftmq_client::{Message, Producer, ProducerConfig, SendStatus};
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::process::{Program, ServerProcess};
use raftmq_testbed::programs::{CLUSTER_NAME, ServerCommand, Servers};
use raftmq_testbed::security::Security;
use raftmq_testbed::{Cluster, ClusterOptions, Layout, TestbedError};
use serde_json::Value;
use tokio::net::TcpStream;

use super::case::{Case, Conditions, Flush, System, Topology};
use super::{production, rivals};

/// From the start of the processes to the first accepted message; JVMs are slow.
pub const START_LIMIT: Duration = Duration::from_secs(120);
/// Longest time for a broker to stop before it is killed.
const STOP_LIMIT: Duration = Duration::from_secs(60);
/// How often a condition is checked.
pub const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Replicas may elect right after a pause. They count as healthy when so many sends in a row get SEND_OK.
const HEALTHY_SENDS: u32 = 20;
/// Distance from a replica's advertised port to the one it listens on behind a relay. It lies among the replica's own ten ports.
const BEHIND_RELAY: u16 = 3;
/// Distance of the ports of two cases.
const PORT_STEP: u16 = 40;
/// The topic of the first message, and of the loads of sends.
pub const TOPIC: &str = "compare";

/// Paths and ports that all clusters share.
pub struct Paths {
    /// `mqbroker`, `mqnamesrv`, `mqbench`.
    pub bin_dir: PathBuf,
    /// The same of another build.
    pub before: Option<PathBuf>,
    /// The script that starts a server of RocketMQ.
    pub java_run: PathBuf,
    /// The script that starts Kafka, NATS and the drivers.
    pub rivals_run: PathBuf,
    /// Directory for all data. It is removed at the end.
    pub work: PathBuf,
    /// The first port of all clusters; None: free ones.
    pub port: Option<u16>,
}

impl Paths {
    pub fn servers(&self, case: Case) -> Servers {
        match &self.before {
            _ if case == Case::JavaDledger => Servers::JavaDledger(self.java_run.clone()),
            _ if case.system() == System::RocketMq => Servers::JavaMaster(self.java_run.clone()),
            Some(before) if case.is_before() => Servers::RaftMq(before.clone()),
            _ => Servers::RaftMq(self.bin_dir.clone()),
        }
    }

    /// Runs a program of `bin_dir`, at most for `limit`. Returns the JSON in its last line.
    ///
    /// # Errors
    /// It fails, takes too long, or prints no JSON.
    pub async fn tool(
        &self,
        name: &str,
        args: &[String],
        environment: &[(&str, String)],
        limit: Duration,
    ) -> Result<Value, TestbedError> {
        let log = self.work.join(format!("{name}.out"));
        // The program appends to this file.
        let _ = std::fs::remove_file(&log);
        let variables = environment
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        let mut command = ServerCommand {
            path: self.bin_dir.join(name),
            args: args.to_vec(),
            settings: String::new(),
        };
        if !environment.is_empty() {
            command.wrap(&Vec::from_iter(
                std::iter::once("/usr/bin/env".to_owned()).chain(variables),
            ));
        }
        let process = ServerProcess::start(Program {
            name: name.to_owned(),
            path: command.path,
            args: command.args,
            log: log.clone(),
        })?;
        let deadline = Instant::now() + limit;
        let status = loop {
            match process.ended() {
                Some(status) => break status,
                None if Instant::now() >= deadline => {
                    let what = format!("{name} {} did not end", args.join(" "));
                    let seconds = limit.as_secs();
                    return Err(TestbedError::Timeout { what, seconds });
                }
                None => tokio::time::sleep(LOOK_EVERY).await,
            }
        };
        let text = std::fs::read_to_string(&log).map_err(TestbedError::io(&log))?;
        let last = text.lines().last().unwrap_or_default();
        match serde_json::from_str(last) {
            Ok(report) if status.success() => Ok(report),
            _ if status.success() && last.is_empty() => Ok(Value::Null),
            _ => {
                let first = text.lines().next().unwrap_or_default();
                Err(TestbedError::Failed(format!("{name} failed: {first}")))
            }
        }
    }
}

/// Splits flags that have no blanks in their values.
pub fn words(flags: &str) -> Vec<String> {
    flags.split_whitespace().map(str::to_owned).collect()
}

/// A running cluster. Dropping it kills its processes and removes its data.
pub struct Running {
    /// The name server, or all servers separated by commas if there is none.
    pub addr: String,
    /// The processes that store messages.
    servers: Vec<ServerProcess>,
    /// A cluster with a name server on loopback.
    cluster: Option<Cluster>,
    /// A cluster in namespaces.
    production: Option<FaultyCluster>,
    /// The relay between its replicas.
    _relay: Option<ServerProcess>,
    paused: bool,
    /// This field is the last, so that the processes have ended when it is dropped.
    dir: DataDir,
}

struct DataDir(PathBuf);

impl Drop for DataDir {
    fn drop(&mut self) {
        // The end of the program removes what is left.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Running {
    /// Starts a cluster with empty directories. Also returns the time until it accepted a message or, without a name
    /// server, a connection.
    ///
    /// # Errors
    /// A process cannot be started or ends, or the cluster does not serve in time.
    pub async fn start(
        paths: &Paths,
        case: Case,
        conditions: Conditions,
    ) -> Result<(Self, Duration), TestbedError> {
        let dir = DataDir(paths.work.join(case.name()));
        std::fs::create_dir_all(&dir.0).map_err(TestbedError::io(&dir.0))?;
        if conditions.topology != Topology::Loopback {
            return Self::start_in_namespaces(paths, case, conditions, dir).await;
        }
        let mut options = options(paths, case, conditions.flush, &dir.0)?;
        let delay = Some(case.peer_delay(conditions)).filter(|delay| !delay.is_zero());
        options.peers_listen_behind = delay.map_or(0, |_| BEHIND_RELAY);
        let has_java_slave =
            matches!(options.servers, Servers::JavaMaster(_)) && options.replicas > 1;
        let began = Instant::now();
        let ports = options.peer_ports()?;
        let addr = rivals::client_addresses(&ports);
        let (addr, servers, cluster) = match case.system() {
            System::Kafka => (
                addr,
                rivals::start_kafka(paths, &dir.0, &ports).await?,
                None,
            ),
            System::Nats => (addr, rivals::start_nats(paths, &dir.0, &ports)?, None),
            System::Bare => (addr.clone(), vec![bare(paths, &dir.0, addr)?], None),
            System::RaftMq | System::RocketMq => {
                let cluster = Cluster::start(options)?;
                let servers = cluster.processes().cloned().collect();
                (cluster.namesrv_addr(), servers, Some(cluster))
            }
        };
        let running = Self {
            addr,
            servers,
            cluster,
            production: None,
            // The cluster has checked that these ports are free, so it starts first.
            _relay: delay.map(|delay| relay(paths, &ports, delay)).transpose()?,
            paused: false,
            dir,
        };
        if has_java_slave && delay.is_some() {
            running.while_alive(running.send_slave_to(ports[0])).await?;
        }
        running.while_alive(running.first_contact(paths)).await?;
        let took = began.elapsed();
        running.wait_healthy().await?;
        Ok((running, took))
    }

    async fn start_in_namespaces(
        paths: &Paths,
        case: Case,
        conditions: Conditions,
        dir: DataDir,
    ) -> Result<(Self, Duration), TestbedError> {
        let began = Instant::now();
        let cluster = production::start(paths, case, conditions, &dir.0).await?;
        let running = Self {
            addr: cluster.namesrv_addr(),
            servers: (0..cluster.replicas())
                .map(|replica| cluster.process(replica).clone())
                .collect(),
            cluster: None,
            production: Some(cluster),
            _relay: None,
            paused: false,
            dir,
        };
        running.while_alive(running.first_contact(paths)).await?;
        let took = began.elapsed();
        running.wait_healthy().await?;
        if let Some(cluster) = &running.production {
            production::check_protection(cluster).await?;
        }
        Ok((running, took))
    }

    /// Gives a cluster in namespaces this delay and the mode of `case`. One on loopback has had both since its start.
    ///
    /// # Errors
    /// The cluster refuses, or is not whole in time.
    pub async fn adjust(&self, case: Case, peer_delay: Duration) -> Result<(), TestbedError> {
        let Some(cluster) = &self.production else {
            return Ok(());
        };
        cluster.set_round_trip(peer_delay * 2)?;
        // An asynchronous load leaves followers behind, and a pause may move the leaders.
        cluster.wait_whole(START_LIMIT).await?;
        cluster.spread_leaders(START_LIMIT).await?;
        self.while_alive(production::set_mode(cluster, case)).await
    }

    /// The user and the CA for mqbench.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        self.production
            .iter()
            .flat_map(FaultyCluster::environment)
            .collect()
    }

    fn has_name_server(&self) -> bool {
        self.cluster.is_some() || self.production.is_some()
    }

    /// Lets RocketMQ's master advertise the relay's port, before its slave can learn another one. A slave of 5.3.3 that is given
    /// `haMasterAddress` instead never connects.
    async fn send_slave_to(&self, relay_port: u16) -> Result<(), TestbedError> {
        let (Some(cluster), [_, slave]) = (&self.cluster, self.servers.as_slice()) else {
            return Ok(());
        };
        slave.hold(true);
        let master = loop {
            let masters = cluster.admin().masters(CLUSTER_NAME).await;
            match masters.unwrap_or_default().pop() {
                Some((_, addr)) => break addr,
                None => tokio::time::sleep(LOOK_EVERY * 20).await,
            }
        };
        // A change of the permission makes it register at once, and the slave needs seconds to start.
        let port = relay_port.to_string();
        let changes = [("haListenPort", port.as_str()), ("brokerPermission", "6")];
        cluster
            .admin()
            .update_broker_config(&master, &changes)
            .await?;
        slave.hold(false);
        Ok(())
    }

    async fn first_contact(&self, paths: &Paths) -> Result<(), TestbedError> {
        if self.has_name_server() {
            let seconds = START_LIMIT.as_secs() - 10;
            let flags = format!(
                "--mode probe -t {TOPIC} --seconds {seconds} -n {}",
                self.addr
            );
            return paths
                .tool("mqbench", &words(&flags), &self.environment(), START_LIMIT)
                .await
                .map(drop);
        }
        for addr in self.addr.split(',') {
            while TcpStream::connect(addr).await.is_err() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
        Ok(())
    }

    /// Waits for a step of the start. It fails at once when a server ends.
    async fn while_alive(
        &self,
        step: impl Future<Output = Result<(), TestbedError>>,
    ) -> Result<(), TestbedError> {
        let watch = async {
            let deadline = Instant::now() + START_LIMIT;
            while Instant::now() < deadline {
                self.check()?;
                tokio::time::sleep(LOOK_EVERY * 20).await;
            }
            let (what, seconds) = (
                "the cluster did not serve".to_owned(),
                START_LIMIT.as_secs(),
            );
            Err(TestbedError::Timeout { what, seconds })
        };
        tokio::select! {
            done = step => done,
            failed = watch => failed,
        }
    }

    /// # Errors
    /// A server has ended.
    pub fn check(&self) -> Result<(), TestbedError> {
        self.servers.iter().try_for_each(ServerProcess::check)
    }

    /// The drivers of Kafka and NATS wait for all replicas themselves, before each load.
    async fn wait_healthy(&self) -> Result<(), TestbedError> {
        if !self.has_name_server() {
            return Ok(());
        }
        self.while_alive(async {
            if let Some(cluster) = &self.cluster {
                cluster.wait_ready(START_LIMIT).await?;
            }
            while self.servers.len() > 1 && !self.sends_steadily().await? {}
            if let Some(cluster) = self.cluster.as_ref().filter(|c| c.sets().len() > 1) {
                cluster.spread_leaders(START_LIMIT).await?;
            }
            Ok(())
        })
        .await
    }

    async fn sends_steadily(&self) -> Result<bool, TestbedError> {
        let mut config = ProducerConfig::new(&self.addr, "mqcompare");
        if let Some(cluster) = &self.production {
            config.client = cluster.access().config(&self.addr);
        }
        config.send_timeout = Duration::from_secs(1);
        let producer = Producer::new(config)?;
        let mut good = 0;
        while good < HEALTHY_SENDS {
            tokio::time::sleep(LOOK_EVERY).await;
            match producer.send(Message::new(TOPIC, "probe")).await {
                Ok(sent) if sent.status == SendStatus::Ok => good += 1,
                _ => break,
            }
        }
        producer.shutdown().await;
        Ok(good == HEALTHY_SENDS)
    }

    /// Stops the servers (SIGSTOP). Three idle JVMs would use half a processor.
    pub fn pause(&mut self) {
        self.paused = true;
        self.servers.iter().for_each(|server| server.hold(true));
    }

    /// Continues paused servers and waits until they are healthy.
    ///
    /// # Errors
    /// They do not recover in time.
    pub async fn resume(&mut self) -> Result<(), TestbedError> {
        if std::mem::take(&mut self.paused) {
            self.servers.iter().for_each(|server| server.hold(false));
            self.wait_healthy().await?;
        }
        Ok(())
    }

    pub fn pids(&self) -> Vec<u32> {
        self.servers.iter().filter_map(ServerProcess::pid).collect()
    }

    /// The bytes that its files take on the disk.
    pub fn stored_bytes(&self) -> u64 {
        disk_bytes(&self.dir.0)
    }

    /// Stops the brokers in order, drops their files from the page cache and starts them again.
    ///
    /// # Errors
    /// A file cannot be read, or the brokers do not come back in time.
    pub async fn restart_cold(&self) -> Result<(), TestbedError> {
        let deadline = Instant::now() + STOP_LIMIT;
        self.servers.iter().for_each(ServerProcess::ask_to_stop);
        for server in &self.servers {
            while server.ended().is_none() && Instant::now() < deadline {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            server.finish(Instant::now());
        }
        evict(&self.dir.0)?;
        self.servers.iter().try_for_each(ServerProcess::restart)?;
        self.wait_healthy().await
    }
}

/// The systems without a name server use only the ports of the result, which are free.
fn options(
    paths: &Paths,
    case: Case,
    flush: Flush,
    dir: &Path,
) -> Result<ClusterOptions, TestbedError> {
    let mut options = ClusterOptions {
        servers: paths.servers(case),
        dir: dir.to_owned(),
        namesrv_port: 0,
        port_base: 0,
        sets: if case == Case::Raftmq3Sets { 3 } else { 1 },
        replicas: case.replicas(),
        layout: match case {
            Case::RaftmqPair | Case::JavaAsync2 => Layout::MasterAndSlaves,
            Case::Raftmq3Sets => Layout::Nodes,
            _ => Layout::Replicas,
        },
        settings: case.settings(flush),
        namespaces: None,
        peers_listen_behind: 0,
        wrappers: Vec::new(),
    };
    if matches!(case, Case::Raftmq3Secret | Case::Raftmq3Sets) {
        let file = Security::create(dir)?.peer_secret();
        options.settings.push(("peerSecretFile".to_owned(), file));
    }
    match paths.port {
        Some(first) => {
            options.namesrv_port = first.saturating_add(case as u16 * PORT_STEP);
            options.port_base = options.namesrv_port.saturating_add(11);
            options.check_ports()?;
        }
        None => options.choose_ports()?,
    }
    Ok(options)
}

/// Starts a relay in front of every replica's replication port.
fn relay(paths: &Paths, ports: &[u16], delay: Duration) -> Result<ServerProcess, TestbedError> {
    let mut flags = format!("--delay-ms {}", delay.as_secs_f64() * 1e3);
    for port in ports {
        let behind = port.saturating_add(BEHIND_RELAY);
        flags += &format!(" --listen 127.0.0.1:{port} --to 127.0.0.1:{behind}");
    }
    ServerProcess::start(Program {
        name: "mqdelay".to_owned(),
        path: paths.bin_dir.join("mqdelay"),
        args: words(&flags),
        log: paths.work.join("mqdelay.out"),
    })
}

fn bare(paths: &Paths, dir: &Path, addr: String) -> Result<ServerProcess, TestbedError> {
    let file = dir.join("file").to_string_lossy().into_owned();
    ServerProcess::start(Program {
        name: "mqfloor".to_owned(),
        path: paths.bin_dir.join("mqfloor"),
        args: vec!["--listen".to_owned(), addr, "--file".to_owned(), file],
        log: dir.join("mqfloor.out"),
    })
}

/// Bytes on the disk of all files below `dir`. Files may disappear meanwhile.
fn disk_bytes(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let of = |path: PathBuf| match std::fs::symlink_metadata(&path) {
        Ok(meta) if meta.is_dir() => disk_bytes(&path),
        Ok(meta) => meta.blocks() * 512,
        Err(_) => 0,
    };
    entries.map(|entry| of(entry.path())).sum()
}
