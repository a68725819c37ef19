//! A cluster of real processes: one name server and broker sets. [`Layout`] says which replicas share a process.
//!
//! Every process has a settings file with RocketMQ's keys and a log file in the cluster's directory. Dropping the
//! [`Cluster`] ends all of them.

use std::collections::BTreeSet;
use std::iter;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_client::{Admin, ClientConfig, Credentials};
use serde::Deserialize;
use tokio::net::TcpSocket;

use crate::error::TestbedError;
use crate::netns::{IP, NetworkNamespaces};
use crate::process::ServerProcess;
use crate::programs::{BrokerPlace, CONSOLE_PORT, ServerCommand, Servers};
pub use crate::programs::{CLUSTER_NAME, MAX_REPLICAS};
use crate::security::Security;

mod cluster_line;
pub mod loopback;
pub(crate) mod status;

/// Most sets: they are called broker-a to broker-z.
pub const MAX_SETS: usize = 26;
/// The setting that names a set's first user.
const FIRST_USER: &str = "initAuthenticationUser";
/// The address of all servers that have no network namespace.
const LOOPBACK: &str = "127.0.0.1";
/// Distance of the client ports of two brokers. Each broker also uses the port two below and the one above.
pub const PORT_STEP: u16 = 10;
/// Distance of the second client port below the first.
const SECOND_PORT: u16 = 2;
/// Distance of the controller's port above the name server's, as in RocketMQ's examples.
const CONTROLLER_PORT: u16 = 2;
/// File with the secret that replicas prove to each other.
const SECRET: &str = "peer.secret";
/// How long the processes may take to stop in order.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// The value of [`FIRST_USER`], in both spellings that brokers read.
#[derive(Deserialize)]
struct FirstUser {
    #[serde(alias = "username", alias = "accessKey")]
    name: String,
    #[serde(alias = "secretKey")]
    password: String,
}

/// Which replicas share a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Layout {
    /// None: `broker-a-n0`, `broker-a-n1`, …
    #[default]
    Replicas,
    /// Replica 0 of every set is in `node-0`, replica 1 in `node-1`: a node stands for a machine. RaftMQ only.
    Nodes,
    /// As [`Layout::Replicas`], with RocketMQ's settings alone: replica 0 is the master, the others are slaves. RaftMQ only.
    MasterAndSlaves,
    /// As [`Layout::Replicas`], in RocketMQ's controller mode. The name server runs the controller, which for RaftMQ is a witness.
    Controller,
    /// As [`Layout::Replicas`], and the last replica runs with `raftStandby=true`. RaftMQ only.
    Standby,
}

/// Which cluster to start.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub servers: Servers,
    /// For settings, logs and data. Data of an earlier run is used again.
    pub dir: PathBuf,
    pub namesrv_port: u16,
    /// Client port of the first broker. Those of the others follow in steps of 10.
    pub port_base: u16,
    /// 1 to [`MAX_SETS`].
    pub sets: usize,
    /// Replicas of each set, 1 to [`MAX_REPLICAS`]. So many nodes there are, too.
    pub replicas: usize,
    pub layout: Layout,
    /// Settings of every broker. They replace the defaults.
    pub settings: Vec<(String, String)>,
    /// A namespace for each broker process. Without them all servers use loopback.
    pub namespaces: Option<Arc<NetworkNamespaces>>,
    /// Distance of the port on which the replicas listen for each other above the one they advertise. A relay sits
    /// between the two.
    pub peers_listen_behind: u16,
    /// For each broker process a command that starts it: it gets the broker's program and arguments as its last arguments
    /// and must run them with `exec`. Processes without a command are started directly.
    pub wrappers: Vec<Vec<String>>,
}

/// The directory of this program, and of the servers.
///
/// # Errors
/// The system does not tell the path of this program.
pub fn own_bin_dir() -> Result<PathBuf, TestbedError> {
    let own = std::env::current_exe().map_err(TestbedError::io("this program"))?;
    let dir = own.parent().unwrap_or(Path::new("."));
    // Cargo puts tests and benchmarks into `build/PACKAGE/HASH/out`, below the directory of the binaries.
    let build = dir.ancestors().nth(3);
    let build = build.filter(|build| build.ends_with("build") && dir.ends_with("out"));
    let Some(binaries) = build.and_then(Path::parent) else {
        return Ok(dir.to_owned());
    };
    // `./test --fast` keeps its binaries in another directory.
    let chosen = std::env::var_os("RAFTMQ_TEST_BIN_DIR");
    Ok(chosen.map_or_else(|| binaries.to_owned(), PathBuf::from))
}

impl ClusterOptions {
    /// The process of a broker. Brokers are numbered set after set.
    fn process_of(&self, broker: usize) -> usize {
        match self.layout {
            Layout::Replicas | Layout::MasterAndSlaves | Layout::Controller | Layout::Standby => {
                broker
            }
            Layout::Nodes => broker % self.replicas,
        }
    }

    /// Client port. The sets of a node follow each other in steps of [`PORT_STEP`].
    fn port(&self, broker: usize) -> Option<u16> {
        let place = match self.layout {
            Layout::Replicas | Layout::MasterAndSlaves | Layout::Controller | Layout::Standby => {
                broker
            }
            Layout::Nodes => broker % self.replicas * self.sets + broker / self.replicas,
        };
        u16::try_from(place)
            .ok()?
            .checked_mul(PORT_STEP)?
            .checked_add(self.port_base)
    }

    /// The replication ports that the replicas advertise.
    ///
    /// # Errors
    /// There are not enough ports.
    pub fn peer_ports(&self) -> Result<Vec<u16>, TestbedError> {
        let ports = self.ports()?;
        Ok(ports.into_iter().skip(3).step_by(3).collect())
    }

    /// Every port that the cluster uses.
    fn ports(&self) -> Result<Vec<u16>, TestbedError> {
        let mut ports = vec![self.namesrv_port];
        for broker in 0..self.sets * self.replicas {
            let port = self
                .port(broker)
                .filter(|p| *p > SECOND_PORT && *p < u16::MAX - self.servers.peer_port());
            let port = port.ok_or_else(|| {
                TestbedError::Failed(format!("no room for all ports from {} on", self.port_base))
            })?;
            ports.extend([port - SECOND_PORT, port, port + self.servers.peer_port()]);
        }
        Ok(ports)
    }

    /// Checks that all ports of the cluster are free.
    ///
    /// # Errors
    /// A port is taken, or is used twice.
    pub fn check_ports(&self) -> Result<(), TestbedError> {
        let ports = self.ports()?;
        if ports.iter().collect::<BTreeSet<_>>().len() < ports.len() {
            return Err(TestbedError::Failed(format!(
                "port {} of the name server is one of the brokers', too",
                self.namesrv_port
            )));
        }
        // The client ports of the brokers stand between their second and their peer ports.
        let consoles = ports
            .iter()
            .skip(2)
            .step_by(3)
            .map(|p| p.saturating_add(CONSOLE_PORT));
        let others = consoles.chain(self.controller_port());
        let ports: Vec<u16> = others.chain(ports.iter().copied()).collect();
        match ports.into_iter().find(|p| !is_free(*p)) {
            Some(taken) => Err(TestbedError::PortTaken(taken)),
            None => Ok(()),
        }
    }

    /// Chooses free ports in a range that no usual program uses.
    ///
    /// # Errors
    /// No range is free.
    pub fn choose_ports(&mut self) -> Result<(), TestbedError> {
        // Ephemeral ports (32768 and up) are avoided: clients could take them while a broker restarts.
        for base in (20_000..30_000_u16).step_by(100) {
            self.namesrv_port = base;
            self.port_base = base + 11;
            if self.check_ports().is_ok() {
                return Ok(());
            }
        }
        Err(TestbedError::Failed(
            "no free ports between 20000 and 30000".to_owned(),
        ))
    }

    /// Name, sets and replica number of every broker process.
    fn processes(&self) -> Vec<(String, Range<usize>, usize)> {
        let sets: Vec<_> = match self.layout {
            Layout::Replicas | Layout::MasterAndSlaves | Layout::Controller | Layout::Standby => {
                (0..self.sets).map(|set| set..set + 1).collect()
            }
            Layout::Nodes => iter::once(0..self.sets).collect(),
        };
        let replicas = |sets: Range<usize>| {
            (0..self.replicas).map(move |replica| {
                let name = process_name(self.layout, sets.start, replica);
                (name, sets.clone(), replica)
            })
        };
        sets.into_iter().flat_map(replicas).collect()
    }

    /// The command of a process that holds one replica of each of these sets.
    fn process(&self, name: &str, sets: Range<usize>, replica: usize) -> Option<ServerCommand> {
        let first = sets.start * self.replicas;
        let port = self.port(first + replica)?;
        let has_standby = self.layout == Layout::Standby;
        let is_standby = has_standby && replica + 1 == self.replicas;
        // The founders do not list the standby, which joins them later.
        let listed = self.replicas - usize::from(has_standby && !is_standby);
        let peers = (first..first + listed)
            .map(|broker| Some((self.host(broker), self.port(broker)?)))
            .collect::<Option<Vec<_>>>()?;
        let place = BrokerPlace {
            name,
            sets: &sets.map(set_name).collect::<Vec<_>>(),
            replica,
            host: &self.host(first + replica),
            port,
            peers: &peers,
            namesrv: &self.namesrv_addr(),
            dir: &self.dir,
        };
        let mut settings = self.settings.clone();
        if (first, replica) != (0, 0) {
            // A port that was chosen belongs to the first process.
            settings.retain(|(key, _)| key != "consolePort");
        }
        if is_standby {
            settings.push(("raftStandby".to_owned(), "true".to_owned()));
        }
        if self.peers_listen_behind > 0 {
            settings.push(
                self.servers
                    .behind_relay(&place, self.peers_listen_behind)?,
            );
        }
        if self.has_secret() {
            let file = self.dir.join(SECRET).to_string_lossy().into_owned();
            settings.push(("peerSecretFile".to_owned(), file));
        }
        let mut command = match self.layout {
            Layout::MasterAndSlaves => self.servers.master_or_slave(&place, settings),
            Layout::Controller => {
                (self.servers).controlled(&place, &self.controller_addr()?, settings)
            }
            Layout::Replicas | Layout::Nodes | Layout::Standby => {
                self.servers.broker(&place, &settings)
            }
        };
        self.wrap(self.process_of(first + replica), &mut command);
        Some(command)
    }

    /// Makes a broker's command run in its wrapper and its namespace.
    fn wrap(&self, process: usize, command: &mut ServerCommand) {
        if let Some(wrapper) = self.wrappers.get(process) {
            command.wrap(wrapper);
        }
        if let Some(namespaces) = &self.namespaces {
            let name = namespaces.name(process);
            command.wrap(&[IP, "netns", "exec", &name].map(str::to_owned));
        }
    }

    /// Replicas on a network that others can reach need a secret, unless they run with RocketMQ's files.
    fn has_secret(&self) -> bool {
        self.namespaces.is_some()
            && matches!(self.servers, Servers::RaftMq(_))
            && matches!(
                self.layout,
                Layout::Replicas | Layout::Nodes | Layout::Standby
            )
    }

    /// Writes the settings file and starts the program.
    fn start(&self, name: String, command: ServerCommand) -> Result<ServerProcess, TestbedError> {
        let file = self.dir.join(format!("{name}.conf"));
        std::fs::write(&file, &command.settings).map_err(TestbedError::io(&file))?;
        let log = self.dir.join("logs").join(format!("{name}.log"));
        ServerProcess::start(command.program(name, &file, log))
    }

    fn host(&self, broker: usize) -> String {
        match &self.namespaces {
            Some(all) => all.host(self.process_of(broker)),
            None => LOOPBACK.to_owned(),
        }
    }

    /// A client configuration for administrators: the first user of the settings if there is one, otherwise the
    /// environment's.
    ///
    /// # Errors
    /// The environment names an unusable file.
    pub fn client(&self) -> Result<ClientConfig, TestbedError> {
        let mut config = ClientConfig::of_tool(self.namesrv_addr())?;
        let first = self
            .settings
            .iter()
            .rev()
            .find(|(key, _)| key == FIRST_USER);
        let first: Option<FirstUser> = first.and_then(|(_, text)| serde_json::from_str(text).ok());
        if let Some(user) = first {
            config.credentials = Some(Credentials::new(user.name, &user.password));
        }
        Ok(config)
    }

    fn namesrv_host(&self) -> String {
        match &self.namespaces {
            Some(all) => all.own_host(),
            None => LOOPBACK.to_owned(),
        }
    }

    fn namesrv_addr(&self) -> String {
        format!("{}:{}", self.namesrv_host(), self.namesrv_port)
    }

    fn controller_port(&self) -> Option<u16> {
        let port = self.namesrv_port.saturating_add(CONTROLLER_PORT);
        (self.layout == Layout::Controller).then_some(port)
    }

    fn controller_addr(&self) -> Option<String> {
        Some(format!(
            "{}:{}",
            self.namesrv_host(),
            self.controller_port()?
        ))
    }
}

/// `broker-a`, `broker-b`, …
pub(crate) fn set_name(set: usize) -> String {
    let letter = u8::try_from(set).map_or('z', |n| char::from(b'a' + n.min(25)));
    format!("broker-{letter}")
}

/// The name of the process with this replica of a set.
pub(crate) fn process_name(layout: Layout, set: usize, replica: usize) -> String {
    match layout {
        Layout::Replicas | Layout::MasterAndSlaves | Layout::Controller | Layout::Standby => {
            format!("{}-n{replica}", set_name(set))
        }
        Layout::Nodes => format!("node-{replica}"),
    }
}

fn is_free(port: u16) -> bool {
    probe_port(port).is_ok()
}

/// Fails if a server has the port. The socket does not listen: a process that another thread is starting holds a copy of it for a
/// moment, and that must not take the port.
fn probe_port(port: u16) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

/// One replica.
pub struct Broker {
    /// `broker-a`
    pub set: String,
    /// `host:port` for clients.
    pub addr: String,
    /// With [`Layout::Nodes`], replicas of other sets are in it, too.
    pub process: ServerProcess,
}

/// A running cluster.
pub struct Cluster {
    pub namesrv: ServerProcess,
    /// The brokers, set after set.
    pub brokers: Vec<Broker>,
    options: ClusterOptions,
    admin: Admin,
    client: ClientConfig,
}

impl Cluster {
    /// Writes the settings and starts every process. The cluster may not serve yet: see [`Self::wait_ready`].
    ///
    /// # Errors
    /// A port is taken, a file cannot be written, or a program cannot be started. No process is left running then.
    pub fn start(options: ClusterOptions) -> Result<Self, TestbedError> {
        Self::start_with_files(options, None)
    }

    /// As [`Self::start`]. Only RocketMQ's servers get their security this way.
    pub(crate) fn start_with_files(
        options: ClusterOptions,
        java_security: Option<&Security>,
    ) -> Result<Self, TestbedError> {
        let start = |name, mut command| {
            if let Some(security) = java_security {
                security.protect_java_server(&mut command);
            }
            options.start(name, command)
        };
        if options.layout == Layout::Nodes && !matches!(options.servers, Servers::RaftMq(_)) {
            let why = "a Java broker holds one replica of one set";
            return Err(TestbedError::Failed(why.to_owned()));
        }
        options.check_ports()?;
        let logs = options.dir.join("logs");
        std::fs::create_dir_all(&logs).map_err(TestbedError::io(&logs))?;
        if options.has_secret() {
            let file = options.dir.join(SECRET);
            std::fs::write(&file, "replicas of a cluster for measurements")
                .map_err(TestbedError::io(&file))?;
        }
        let mut command =
            options
                .servers
                .namesrv(&options.dir, &options.namesrv_host(), options.namesrv_port);
        if let Some(addr) = options.controller_addr() {
            command.add_controller(&options.dir, &addr);
        }
        let namesrv = start("namesrv".to_owned(), command)?;
        let mut processes = Vec::new();
        for (name, sets, replica) in options.processes() {
            if let Some(command) = options.process(&name, sets, replica) {
                processes.push(start(name, command)?);
            }
        }
        let brokers = (0..options.sets * options.replicas).filter_map(|broker| {
            Some(Broker {
                set: set_name(broker / options.replicas),
                addr: format!("{}:{}", options.host(broker), options.port(broker)?),
                process: processes.get(options.process_of(broker))?.clone(),
            })
        });
        let brokers = brokers.collect();
        let client = match java_security {
            Some(security) => security.access().config(&options.namesrv_addr()),
            None => options.client()?,
        };
        let admin = Admin::with_config(ClientConfig {
            request_timeout: Duration::from_secs(2),
            ..client.clone()
        })?;
        Ok(Self {
            namesrv,
            brokers,
            options,
            admin,
            client,
        })
    }

    /// `host:port` of the name server.
    pub fn namesrv_addr(&self) -> String {
        self.client.namesrv_addrs.clone()
    }

    /// As [`ClusterOptions::client`].
    ///
    /// # Errors
    /// The same.
    pub fn client(&self) -> Result<ClientConfig, TestbedError> {
        Ok(self.client.clone())
    }

    /// A client for administrative calls.
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// The names of the sets, in order.
    pub fn sets(&self) -> Vec<String> {
        (0..self.options.sets).map(set_name).collect()
    }

    /// The broker processes. With [`Layout::Replicas`] each broker has one of its own.
    pub fn processes(&self) -> impl Iterator<Item = &ServerProcess> {
        let count = match self.options.layout {
            Layout::Replicas | Layout::MasterAndSlaves | Layout::Controller | Layout::Standby => {
                self.brokers.len()
            }
            Layout::Nodes => self.options.replicas,
        };
        self.brokers.iter().take(count).map(|b| &b.process)
    }

    /// The index of the broker at `addr` in [`Self::brokers`].
    pub fn broker_at(&self, addr: &str) -> Option<usize> {
        self.brokers.iter().position(|b| b.addr == addr)
    }

    /// # Errors
    /// A process has ended that was not killed here.
    pub fn check_processes(&self) -> Result<(), TestbedError> {
        self.namesrv.check()?;
        self.processes().try_for_each(ServerProcess::check)
    }

    /// Deletes the directory of a stopped broker and removes these keys from its settings.
    ///
    /// # Errors
    /// A file cannot be removed, read or written.
    pub fn wipe_broker(&self, broker: usize, without: &[&str]) -> Result<(), TestbedError> {
        let Some(name) = self.brokers.get(broker).map(|b| b.process.name()) else {
            return Ok(());
        };
        let data = self.options.dir.join(name);
        std::fs::remove_dir_all(&data).map_err(TestbedError::io(data))?;
        let file = self.options.dir.join(format!("{name}.conf"));
        let settings = std::fs::read_to_string(&file).map_err(TestbedError::io(&file))?;
        let kept = settings.lines().filter(|line| {
            let key = line.split_once('=').map_or(*line, |(key, _)| key);
            !without.contains(&key)
        });
        let kept: String = kept.map(|line| format!("{line}\n")).collect();
        std::fs::write(&file, kept).map_err(TestbedError::io(file))
    }

    /// Starts one more broker in the only set. It has no list of replicas and finds the set through the name server.
    /// The other methods do not count it as a replica.
    ///
    /// # Errors
    /// There is no port for it, or it cannot be started.
    pub fn start_spare(&self) -> Result<Broker, TestbedError> {
        let (options, replica) = (&self.options, self.options.replicas);
        let name = process_name(Layout::Replicas, 0, replica);
        let one_set = options.sets == 1 && options.layout == Layout::Replicas;
        let made = options.process(&name, 0..1, replica);
        let (Some(mut command), Some(port), true) = (made, options.port(replica), one_set) else {
            return Err(TestbedError::Failed(format!("no room for {name}")));
        };
        let addr = format!("{}:{port}", options.host(replica));
        let settings = command.settings.lines();
        let kept = settings.filter(|line| !line.starts_with("raftPeers="));
        command.settings = kept.map(|line| format!("{line}\n")).collect();
        Ok(Broker {
            set: set_name(0),
            addr,
            process: options.start(name, command)?,
        })
    }

    /// Stops all processes in order: first the brokers, then the name server. A process that does not end in time is
    /// killed.
    pub fn stop(mut self) {
        self.end();
    }

    /// As [`Self::stop`]. Later calls to the cluster fail.
    pub fn end(&mut self) {
        let deadline = Instant::now() + STOP_GRACE;
        self.processes().for_each(ServerProcess::ask_to_stop);
        for process in self.processes() {
            process.finish(deadline);
        }
        self.namesrv.ask_to_stop();
        self.namesrv
            .finish(deadline.max(Instant::now() + Duration::from_secs(1)));
        self.admin.shutdown();
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn options() -> ClusterOptions {
        ClusterOptions {
            servers: Servers::RaftMq("/nowhere".into()),
            dir: "/data".into(),
            namesrv_port: 9876,
            port_base: 10911,
            sets: 2,
            replicas: 3,
            layout: Layout::Replicas,
            settings: Vec::new(),
            namespaces: None,
            peers_listen_behind: 0,
            wrappers: Vec::new(),
        }
    }

    #[test]
    fn every_broker_has_ports_of_its_own() {
        for layout in [Layout::Replicas, Layout::Nodes] {
            let options = ClusterOptions {
                layout,
                ..options()
            };
            let ports: BTreeSet<_> = options.ports().unwrap().into_iter().collect();
            assert_eq!(ports.len(), 19);
        }
    }

    #[test]
    fn a_node_holds_a_replica_of_every_set() {
        let options = ClusterOptions {
            layout: Layout::Nodes,
            ..options()
        };
        let processes = options.processes();
        assert_eq!(processes.len(), 3);
        let (name, sets, replica) = processes[1].clone();
        assert_eq!((name.as_str(), &sets, replica), ("node-1", &(0..2), 1));
        let settings = options.process(&name, sets, replica).unwrap().settings;
        for line in [
            "brokerNames=broker-a;broker-b",
            "listenPort=10931",
            "raftSelfId=n1",
            "raftPeers=n0-127.0.0.1:10912;n1-127.0.0.1:10932;n2-127.0.0.1:10952",
        ] {
            assert!(settings.lines().any(|l| l == line), "{line} in\n{settings}");
        }
        // Replica 1 of the second set: the node's port and 10.
        assert_eq!((options.process_of(4), options.port(4)), (1, Some(10_941)));
    }

    #[test]
    fn a_master_and_its_slave_get_no_setting_about_raft() {
        let options = ClusterOptions {
            layout: Layout::MasterAndSlaves,
            settings: vec![("brokerRole".to_owned(), "ASYNC_MASTER".to_owned())],
            ..options()
        };
        for (replica, role) in ["ASYNC_MASTER", "SLAVE"].into_iter().enumerate() {
            let file = options.process("b", 0..1, replica).unwrap().settings;
            let about_replicas = |line: &&str| {
                ["raft", "peer", "brokerRole", "brokerId"]
                    .iter()
                    .any(|key| line.starts_with(key))
            };
            let lines: BTreeSet<_> = file
                .lines()
                .filter(about_replicas)
                .map(str::to_owned)
                .collect();
            assert_eq!(
                lines,
                [format!("brokerId={replica}"), format!("brokerRole={role}")].into()
            );
        }
    }

    #[test]
    fn ports_that_cannot_be_are_refused() {
        let high = ClusterOptions {
            port_base: 65_500,
            ..options()
        };
        assert!(matches!(high.ports(), Err(TestbedError::Failed(_))));
        let same = ClusterOptions {
            namesrv_port: 10_912,
            ..options()
        };
        assert!(matches!(same.check_ports(), Err(TestbedError::Failed(_))));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let taken = listener.local_addr().unwrap().port();
        let taken_options = ClusterOptions {
            namesrv_port: taken,
            // Another test's cluster could hold a broker's port, which would be reported first.
            sets: 0,
            ..options()
        };
        assert!(
            matches!(taken_options.check_ports(), Err(TestbedError::PortTaken(p)) if p == taken)
        );
    }

    #[test]
    fn a_probe_that_is_still_open_does_not_take_its_port() {
        let probe = probe_port(0).unwrap();
        let addr = probe.local_addr().unwrap();
        assert!(is_free(addr.port()));
        let _server = TcpListener::bind(addr).unwrap();
        assert!(!is_free(addr.port()));
    }
}
