//! `mqbroker` processes on loopback, for tests that choose each command line as an operator does.
//!
//! The programs must be built, in the directory of the test program. Only tests use this module, so it panics on errors.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::{LOOPBACK, PORT_STEP, SECOND_PORT, SECRET, own_bin_dir};
use crate::process::{Program, ServerProcess};
use crate::programs::CONSOLE_PORT;
use crate::system::free_port::{free_port, free_ports_at};

/// `--cluster` puts the name server so far below the port for clients.
pub const NAME_SERVER_BELOW: u16 = 1035;
/// The distance of a set's external port above its port for clients.
const EXTERNAL_PORT: u16 = 4;
/// Ports are reserved for so many sets of a process.
const SETS: u16 = 6;
/// The longest wait for a process to listen or to end; the machine may have much else to do.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Settings of every broker, unless its arguments have the same key.
const DEFAULTS: [&str; 7] = [
    "bindAddress=127.0.0.1",
    "brokerIP1=127.0.0.1",
    "grpcServerPort=0",
    "consolePort=0",
    "mappedFileSizeCommitLog=1048576",
    // The disk of the machine that tests may be nearly full.
    "diskSpaceCleanForciblyRatio=100",
    "diskSpaceWarningLevelRatio=100",
];

/// `127.0.0.1:port`
pub fn address(port: u16) -> String {
    format!("{LOOPBACK}:{port}")
}

/// Reserves all ports that a broker process may use. Returns its first set's port for clients.
pub fn first_port() -> u16 {
    let first = NAME_SERVER_BELOW;
    let clients = (0..SETS).map(|set| first + set * PORT_STEP);
    let of_sets = clients.flat_map(|port| [port - SECOND_PORT, port, port + EXTERNAL_PORT]);
    let offsets = Vec::from_iter(of_sets.chain([0, first + 1, first + CONSOLE_PORT]));
    free_ports_at(&offsets) + first
}

/// A server that is killed when it is dropped. If the test has failed, its output is printed then.
pub struct TestProcess {
    process: ServerProcess,
    log: PathBuf,
}

impl TestProcess {
    /// Starts `mqbroker` on a store. Its output goes to a new file beside the store, with the extension `log`.
    pub fn broker(store: &Path, arguments: &[&str]) -> Self {
        Self::broker_with(&[], store, arguments)
    }

    fn broker_with(environment: &[String], store: &Path, arguments: &[&str]) -> Self {
        let is_given = |default: &str| {
            let key = default.split_inclusive('=').next().unwrap_or(default);
            arguments.iter().any(|argument| argument.starts_with(key))
        };
        let defaults = DEFAULTS.into_iter().filter(|default| !is_given(default));
        let root = format!("storePathRootDir={}", store.display());
        let all = [arguments, &[&root], &Vec::from_iter(defaults)].concat();
        Self::start(environment, "mqbroker", &all, store.with_extension("log"))
    }

    fn start(environment: &[String], name: &str, arguments: &[&str], log: PathBuf) -> Self {
        let program = own_bin_dir().expect("a directory").join(name);
        assert!(
            program.is_file(),
            "{name} is not built: run ./test, or cargo build --release --workspace"
        );
        // The file may not exist. A process that still runs keeps writing to the old one.
        let _ = std::fs::remove_file(&log);
        // A name server in the developer's environment must not learn of the test's brokers.
        let program = program.to_string_lossy();
        let variables = Vec::from_iter(environment.iter().map(String::as_str));
        let line = [
            &["-u", "NAMESRV_ADDR"],
            &variables[..],
            &[&program],
            arguments,
        ]
        .concat();
        let process = ServerProcess::start(Program {
            name: name.to_owned(),
            path: "/usr/bin/env".into(),
            args: line.into_iter().map(str::to_owned).collect(),
            log: log.clone(),
        });
        let process = process.expect("the process starts");
        Self { process, log }
    }

    /// Waits until the process has refused to start, and returns its output.
    pub fn refusal(self) -> String {
        assert!(!self.succeeds(), "it has ended without an error");
        self.output()
    }

    /// Waits for the end of the process.
    fn succeeds(&self) -> bool {
        wait_for("the process ends", || self.process.ended()).success()
    }

    fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for TestProcess {
    fn drop(&mut self) {
        self.process.kill();
        if std::thread::panicking() {
            eprintln!("{}:\n{}", self.log.display(), self.output());
        }
    }
}

fn wait_for<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Machines that keep their ports and their stores over restarts. They are numbered from 0.
pub struct LoopbackMachines {
    running: Vec<Option<TestProcess>>,
    /// The `mqnamesrv` of all machines, and its address.
    separate_name_server: Option<(TestProcess, String)>,
    /// The port for clients of each machine's first set.
    pub ports: Vec<u16>,
    /// The file with the secret of the replicas.
    pub secret: PathBuf,
    pub dir: TempDir,
    settings: Vec<String>,
    /// `NAME=value` for each broker.
    environment: Vec<String>,
}

impl LoopbackMachines {
    /// Machines on which nothing runs yet. Each broker gets these `key=value` settings.
    pub fn new(count: usize, settings: &[&str]) -> Self {
        let dir = TempDir::new().expect("a directory");
        let secret = dir.path().join(SECRET);
        std::fs::write(&secret, "for this test alone").expect("written");
        Self {
            running: (0..count).map(|_| None).collect(),
            separate_name_server: None,
            environment: Vec::new(),
            ports: (0..count).map(|_| first_port()).collect(),
            secret,
            dir,
            settings: settings.iter().map(|text| (*text).to_owned()).collect(),
        }
    }

    /// Starts all machines with one `--cluster` line.
    pub fn start(count: usize) -> Self {
        Self::start_with(count, &[])
    }

    /// As [`Self::start`], with these `key=value` settings.
    pub fn start_with(count: usize, settings: &[&str]) -> Self {
        let mut machines = Self::new(count, settings);
        machines.start_all();
        machines
    }

    /// Starts only an `mqnamesrv`. Brokers that start later register there, and get these `key=value` settings.
    pub fn with_name_server(count: usize, settings: &[&str]) -> Self {
        let mut machines = Self::new(count, settings);
        let (port, file) = (free_port(), machines.dir.path().join("namesrv.conf"));
        let kv = file.with_extension("json");
        let text = format!(
            "listenPort={port}\nbindAddress={LOOPBACK}\nkvConfigPath={}\n",
            kv.display()
        );
        std::fs::write(&file, text).expect("written");
        let line = ["-c", &file.to_string_lossy()];
        let process = TestProcess::start(&[], "mqnamesrv", &line, file.with_extension("log"));
        let addr = address(port);
        wait_for("the name server listens", || TcpStream::connect(&addr).ok());
        machines.settings.push(format!("namesrvAddr={addr}"));
        machines.separate_name_server = Some((process, addr));
        machines
    }

    pub fn start_all(&mut self) {
        (0..self.ports.len()).for_each(|machine| self.start_one(machine));
    }

    /// Starts a machine with a `--cluster` line that lists all machines.
    pub fn start_one(&mut self, machine: usize) {
        self.start_as(machine, &self.cluster_line(machine, self.ports.len()));
    }

    /// The arguments of a machine in a `--cluster` of the first `listed` ones.
    pub fn cluster_line(&self, machine: usize, listed: usize) -> Vec<String> {
        let (list, own) = (self.addrs()[..listed].join(","), self.addr(machine));
        let secret = self.secret.to_string_lossy();
        let line = ["--cluster", &list, "--self", &own, "--secret", &secret];
        line.map(str::to_owned).into()
    }

    /// Starts a machine with these arguments, after killing the broker that still runs there.
    pub fn start_as(&mut self, machine: usize, arguments: &[impl AsRef<str>]) {
        self.kill(machine);
        self.running[machine] = Some(self.broker(machine, arguments));
    }

    /// Starts a broker with a machine's port and store. The caller owns it.
    pub fn broker(&self, machine: usize, arguments: &[impl AsRef<str>]) -> TestProcess {
        let port = format!("listenPort={}", self.ports[machine]);
        let mut line = Vec::from_iter(arguments.iter().map(AsRef::as_ref));
        // `--cluster` takes the port from its list.
        if !line.contains(&"--cluster") {
            line.push(&port);
        }
        line.extend(self.settings.iter().map(String::as_str));
        TestProcess::broker_with(&self.environment, &self.store(machine), &line)
    }

    /// Stops a machine's broker with SIGTERM. It must end without an error.
    pub fn stop(&mut self, machine: usize) {
        stop(&[self.running[machine].take().expect("it runs")]);
    }

    /// As [`Self::stop`], for all brokers that run.
    pub fn stop_all(&mut self) {
        stop(&Vec::from_iter(
            self.running.iter_mut().filter_map(Option::take),
        ));
    }

    pub fn kill(&mut self, machine: usize) {
        self.running[machine] = None;
    }

    /// Freezes a machine's broker with SIGSTOP, or lets it continue.
    pub fn hold(&self, machine: usize, hold: bool) {
        self.process(machine).hold(hold);
    }

    /// The running broker of a machine.
    pub fn process(&self, machine: usize) -> &ServerProcess {
        &self.running[machine].as_ref().expect("it runs").process
    }

    /// Brokers that start from now on get these variables.
    pub fn set_environment(&mut self, variables: Vec<(String, String)>) {
        self.environment = variables
            .into_iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
    }

    pub fn kill_all(&mut self) {
        self.running.fill_with(|| None);
    }

    pub fn delete_store(&self, machine: usize) {
        std::fs::remove_dir_all(self.store(machine)).expect("deleted");
    }

    pub fn delete_all_stores(&self) {
        (0..self.ports.len()).for_each(|machine| self.delete_store(machine));
    }

    pub fn store(&self, machine: usize) -> PathBuf {
        self.dir.path().join(format!("store-{machine}"))
    }

    /// The address of the name server that a machine runs, or of the separate one.
    pub fn name_server(&self, machine: usize) -> String {
        match &self.separate_name_server {
            Some((_, addr)) => addr.clone(),
            None => address(self.ports[machine] - NAME_SERVER_BELOW),
        }
    }

    /// The address for clients of a machine's first set.
    pub fn addr(&self, machine: usize) -> String {
        address(self.ports[machine])
    }

    /// [`Self::addr`] of each machine.
    pub fn addrs(&self) -> Vec<String> {
        self.ports.iter().copied().map(address).collect()
    }

    pub fn peer_addr(&self, machine: usize) -> String {
        address(self.ports[machine] + 1)
    }

    /// The port for clients of a machine's set with this number.
    pub fn port(&self, machine: usize, number: usize) -> u16 {
        self.ports[machine] + PORT_STEP * number as u16
    }

    /// The address at which a machine listens for the external port with this index.
    pub fn external_addr(&self, machine: usize, index: u16) -> String {
        address(self.port(machine, index.into()) + EXTERNAL_PORT)
    }
}

fn stop(brokers: &[TestProcess]) {
    for broker in brokers {
        broker.process.ask_to_stop();
    }
    for broker in brokers {
        assert!(broker.succeeds(), "a broker has ended with an error");
    }
}
