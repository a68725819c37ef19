//! The cluster as its operator sees it: command lines on machines, `mqadmin` and `mqstore`.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_client::{Admin, ClientConfig, ClientError};
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::faults::hanging_disk::{DiskCall, HangingDisk};
use raftmq_testbed::faults::production::ROUND_TRIP;
use raftmq_testbed::machines::Machines;
use raftmq_testbed::security::Security;
use raftmq_testbed::system::blocking;
use tokio::task::JoinSet;

use super::plan::setup::{Feature, Layout};
use super::plan::sickness::SickFault;
use super::plan::{FOUNDERS, Plan, Step};
use super::settings::{SECURED_HOST, Settings};
use super::{SCRIPT, balancer};
use crate::settings_file::SettingsFile;

pub const CLUSTER: &str = "DefaultCluster";
/// The machines of every week. In layouts other than README's, the fourth one has the name server.
pub const MACHINES: usize = FOUNDERS + 2;
/// One more machine, whose disk has the bucket in a week that fills it.
pub const FILE_SERVER: usize = MACHINES;
const PEER_PORT: u16 = 10912;
const NAME_SERVER_PORT: u16 = 9876;
/// Lines of a command's output in the transcript and in a finding.
const SHOWN_LINES: usize = 30;
/// The longest run of a command.
const COMMAND_LIMIT: Duration = Duration::from_secs(90);
/// The time that a cluster gets to become healthy: two periods of registration at the name servers.
pub const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
pub const POLL: Duration = Duration::from_secs(1);

/// Why a step was not done.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// The product did not do what the manual says. The run is invalid.
    #[error("{0}")]
    Product(String),
    /// The product has reported something that is not true. The run is invalid.
    #[error("{0}")]
    FalseClaim(String),
    /// The run is undecided.
    #[error(transparent)]
    Harness(#[from] TestbedError),
}

impl From<ClientError> for StepError {
    fn from(error: ClientError) -> Self {
        Self::Product(format!("a client's request failed: {error}"))
    }
}

/// The end of a command.
pub struct Output {
    line: String,
    pub status: ExitStatus,
    /// Its stdout and stderr.
    pub text: String,
}

impl Output {
    /// The lines that are no `OK` of `mqadmin check`.
    pub fn notable(&self) -> impl Iterator<Item = &str> {
        self.text.lines().filter(|line| !line.starts_with("OK "))
    }

    pub fn failure(&self) -> StepError {
        let shown = Vec::from_iter(self.notable().take(SHOWN_LINES)).join("; ");
        StepError::Product(format!("{}: {}: {shown}", self.line, self.status))
    }

    /// The text of a command that must succeed.
    pub fn required(self) -> Result<String, StepError> {
        match self.status.success() {
            true => Ok(self.text),
            false => Err(self.failure()),
        }
    }
}

/// A fault may strike while a command runs, so all methods share the cluster.
pub struct Cluster {
    pub machines: Mutex<Machines>,
    pub settings: Mutex<Settings>,
    /// Command lines have DNS names instead of addresses.
    uses_names: bool,
    layout: Layout,
    bin_dir: PathBuf,
    pub dir: PathBuf,
    /// Every command and its output.
    transcript: File,
    /// Only what changes the cluster.
    script: File,
    /// Only a plan with a hanging fsync has it.
    hanging_disk: Option<HangingDisk>,
    began: Instant,
    _balancer: Option<JoinSet<()>>,
}

impl Cluster {
    /// Makes the machines that a plan needs, the secrets and the bucket. No broker runs yet.
    pub async fn prepare(plan: &Plan, bin_dir: &Path, dir: &Path) -> Result<Self, TestbedError> {
        let spare = plan.count(&[Step::NewAddress, Step::Replace]);
        let mut machines = Machines::make(dir, MACHINES + 1, spare).await?;
        if plan.setup.has(Feature::FewFiles) {
            machines.forbid_more_open_files();
        }
        if plan.setup.has(Feature::RoundTrip) {
            machines.set_round_trip(ROUND_TRIP)?;
        }
        let file = plan.read_settings_file()?;
        let security = secure(plan, file.as_ref(), &machines, bin_dir, dir)?;
        let mut settings = Settings::new(plan, dir.to_owned(), security, machines.own_host());
        if let Some(file) = file {
            let path = dir.join("broker.conf");
            std::fs::write(&path, file.text()).map_err(TestbedError::io(&path))?;
            settings.file = Some(path);
        }
        if plan.count(&[Step::BucketFull]) > 0 {
            settings.share = machines.home(FILE_SERVER);
        }
        let bucket = settings.bucket_dir();
        std::fs::create_dir(&bucket).map_err(TestbedError::io(bucket))?;
        let create = |name: &str| File::create(dir.join(name)).map_err(TestbedError::io(name));
        let mut balancer = None;
        if plan.setup.has(Feature::ExternalAddress) {
            let brokers = (0..MACHINES).map(Machines::name).collect();
            balancer = Some(balancer::start(&machines.own_host(), brokers).await?);
        }
        let hangs = plan
            .sicknesses
            .iter()
            .any(|one| one.fault == SickFault::FsyncHangs);
        Ok(Self {
            machines: Mutex::new(machines),
            settings: Mutex::new(settings),
            uses_names: plan.count(&[Step::SlowDns]) > 0,
            layout: plan.setup.layout,
            bin_dir: bin_dir.to_owned(),
            dir: dir.to_owned(),
            transcript: create("commands.log")?,
            script: create(SCRIPT)?,
            hanging_disk: hangs.then(|| HangingDisk::create(dir)).transpose()?,
            began: Instant::now(),
            _balancer: balancer,
        })
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.settings.lock().setup.has(feature)
    }

    /// The default of `storePathRootDir`.
    pub fn store(&self, machine: usize) -> PathBuf {
        self.machines.lock().home(machine).join("store")
    }

    /// The directory of a set in a store.
    pub fn set_dir(&self, machine: usize, set: &str) -> PathBuf {
        let store = self.store(machine);
        let dir = store.join("sets").join(set);
        match set == "broker-a" && !dir.exists() {
            true => store,
            false => dir,
        }
    }

    pub fn host(&self, machine: usize) -> String {
        match self.uses_names {
            true => Machines::name(machine),
            false => self.machines.lock().address(machine),
        }
    }

    /// `NAMESRV_ADDR`, with each machine as `host` names it.
    fn name_servers(&self, host: impl Fn(usize) -> String) -> String {
        let machines: &[usize] = match self.layout {
            Layout::Three => &[0, 1, 2],
            Layout::Single | Layout::Pair => &[FOUNDERS],
            Layout::Witness => &[0, 1, FOUNDERS],
            Layout::Standby => &[0, 1, 2, FOUNDERS],
        };
        let address = |machine: &usize| format!("{}:{NAME_SERVER_PORT}", host(*machine));
        Vec::from_iter(machines.iter().map(address)).join(";")
    }

    /// Returns the applications' configuration: DNS names, a user and TLS.
    pub fn client_config(&self) -> ClientConfig {
        self.access().config(&self.name_servers(Machines::name))
    }

    pub fn access(&self) -> ClientAccess {
        self.settings.lock().security.access().clone()
    }

    /// Reads what an operator would look up with `mqadmin`.
    pub async fn look_up<T>(
        &self,
        query: impl AsyncFnOnce(&Admin) -> Result<T, ClientError>,
    ) -> Result<T, StepError> {
        let admin = Admin::with_config(self.client_config())?;
        let found = query(&admin).await;
        admin.shutdown();
        Ok(found?)
    }

    /// The broker id and client address of a machine's first replica. The port of one that was moved away is closed.
    pub async fn first_replica(&self, machine: usize) -> Result<(i64, String), StepError> {
        let brokers = self.look_up(async |admin| admin.brokers(CLUSTER).await);
        let host = format!("{}:", self.host(machine));
        let mut brokers = brokers.await?.into_iter();
        let found = brokers.find(|(_, _, addr)| addr.starts_with(&host));
        let missing = || StepError::Product(format!("the name server lacks machine {machine}"));
        found.map(|(_, id, addr)| (id, addr)).ok_or_else(missing)
    }

    pub async fn client_addr(&self, machine: usize) -> Result<String, StepError> {
        Ok(self.first_replica(machine).await?.1)
    }

    pub fn name_server(&self, machine: usize) -> String {
        format!("{}:{NAME_SERVER_PORT}", self.host(machine))
    }

    pub fn peer_addr(&self, machine: usize) -> String {
        format!("{}:{PEER_PORT}", self.host(machine))
    }

    /// README's brokers have their name servers in their own process.
    pub fn start_name_server(&self) -> Result<(), TestbedError> {
        match self.layout {
            Layout::Three => Ok(()),
            Layout::Single | Layout::Pair => {
                let args = self.settings.lock().security.name_server_settings();
                self.start_program(FOUNDERS, "mqnamesrv", &args)
            }
            Layout::Witness | Layout::Standby => self.start(FOUNDERS),
        }
    }

    pub fn start(&self, machine: usize) -> Result<(), TestbedError> {
        let hosts = Vec::from_iter((0..MACHINES).map(|machine| self.host(machine)));
        let name_servers = self.name_servers(|machine| hosts[machine].clone());
        let args = (self.settings.lock()).arguments(machine, &hosts, &name_servers);
        let old_bin_dir = self.settings.lock().old_bin_dir.clone();
        let program = old_bin_dir.unwrap_or_default().join("mqbroker");
        self.start_program(machine, &program.to_string_lossy(), &args)
    }

    /// `name` is an absolute path, or the name of one of the binaries under test.
    fn start_program(
        &self,
        machine: usize,
        name: &str,
        args: &[String],
    ) -> Result<(), TestbedError> {
        self.action(&format!("machine {machine}$ {}", shell_line(name, args)));
        let program = self.bin_dir.join(name);
        let Some(disk) = &self.hanging_disk else {
            return self.machines.lock().start(machine, &program, args);
        };
        let mut line = Vec::from_iter(disk.environment().iter().map(|(k, v)| format!("{k}={v}")));
        line.push(program.display().to_string());
        line.extend_from_slice(args);
        self.machines
            .lock()
            .start(machine, Path::new("/usr/bin/env"), &line)
    }

    /// No fsync of the machine's present process returns any more.
    pub fn hang_fsyncs(&self, machine: usize) -> Result<(), TestbedError> {
        match (&self.hanging_disk, self.machines.lock().process(machine)) {
            (Some(disk), Some(process)) => disk.hang(process, DiskCall::Sync, "/"),
            _ => Err(TestbedError::Failed(format!(
                "machine {machine} has no process that can hang"
            ))),
        }
    }

    pub fn start_each(&self, machines: &[usize]) -> Result<(), TestbedError> {
        machines.iter().try_for_each(|machine| self.start(*machine))
    }

    /// Whether the machine has a process that was not killed.
    pub fn is_started(&self, machine: usize) -> bool {
        self.machines.lock().process(machine).is_some()
    }

    pub fn kill(&self, machine: usize) {
        if self.is_started(machine) {
            self.action(&format!("machine {machine}: kill -9"));
            self.machines.lock().kill(machine);
        }
    }

    /// Freezes the process of a machine, or lets it continue.
    pub fn hold(&self, machine: usize, hold: bool) {
        let signal = if hold { "STOP" } else { "CONT" };
        self.action(&format!("machine {machine}: kill -{signal}"));
        if let Some(process) = self.machines.lock().process(machine) {
            process.hold(hold);
        }
    }

    pub fn kill_each(&self, machines: &[usize]) {
        machines.iter().for_each(|machine| self.kill(*machine));
    }

    /// Deletes the store of a machine whose broker has ended.
    pub fn wipe(&self, machine: usize) -> Result<(), TestbedError> {
        self.remove(machine, &self.store(machine))
    }

    pub fn remove(&self, machine: usize, dir: &Path) -> Result<(), TestbedError> {
        if !dir.exists() {
            return Ok(());
        }
        self.action(&format!("machine {machine}$ rm -r {}", dir.display()));
        std::fs::remove_dir_all(dir).map_err(TestbedError::io(dir))
    }

    pub fn rename(&self, from: &Path, to: &Path) -> Result<(), TestbedError> {
        self.action(&format!("$ mv {} {}", from.display(), to.display()));
        std::fs::rename(from, to).map_err(TestbedError::io(from))
    }

    /// Adds a line to the transcript.
    pub fn note(&self, text: &str) {
        self.write(&self.transcript, text);
    }

    /// Adds a line to the transcript and to the script.
    pub fn action(&self, text: &str) {
        self.note(text);
        self.write(&self.script, text);
    }

    fn write(&self, mut file: &File, text: &str) {
        let seconds = self.began.elapsed().as_secs_f64();
        // These files are for people; the verdict does not depend on them.
        let _ = writeln!(file, "{seconds:6.1} {text}");
    }

    /// Runs `mqadmin` once with these arguments, separated by blanks. It must succeed.
    pub async fn mqadmin(&self, args: &str) -> Result<String, StepError> {
        self.try_mqadmin(args).await?.required()
    }

    pub async fn try_mqadmin(&self, args: &str) -> Result<Output, TestbedError> {
        self.run("mqadmin", &Vec::from_iter(args.split(' '))).await
    }

    /// Runs `mqstore` once, with the replicas' secret if the command takes it.
    pub async fn mqstore(&self, args: &[&str]) -> Result<Output, TestbedError> {
        let (secret, has_secret) = {
            let settings = self.settings.lock();
            (settings.secret(), settings.has_secret)
        };
        let mut args = args.to_vec();
        if has_secret && ["backup", "recover-alone"].contains(&args[0]) {
            args.extend(["--peer-secret-file", &secret]);
        }
        self.run("mqstore", &args).await
    }

    /// Whether a command has an option. The programs may be those of an older release.
    pub async fn has_option(
        &self,
        program: &str,
        command: &str,
        option: &str,
    ) -> Result<bool, TestbedError> {
        let help = self.execute(program, &[command, "--help"]).await?;
        let has_option = help.status.success() && help.text.contains(option);
        if !has_option {
            self.action(&format!(
                "this {program} has no {command} {option}, so it is left out"
            ));
        }
        Ok(has_option)
    }

    async fn run(&self, program: &str, args: &[&str]) -> Result<Output, TestbedError> {
        let line = format!("$ {}", shell_line(program, args));
        match args[0] {
            "check" | "getBrokerConfig" => self.note(&line),
            _ => self.action(&line),
        }
        let output = self.execute(program, args).await?;
        let shown = Vec::from_iter(output.notable().take(SHOWN_LINES)).join("\n");
        self.note(format!("{}\n{shown}", output.status).trim_end());
        Ok(output)
    }

    async fn execute(&self, program: &str, args: &[&str]) -> Result<Output, TestbedError> {
        let mut command = Command::new("/usr/bin/timeout");
        command
            .args(["--signal=KILL", &COMMAND_LIMIT.as_secs().to_string()])
            .arg(self.bin_dir.join(program))
            .args(args)
            .env_clear()
            .env("NAMESRV_ADDR", self.name_servers(|m| self.host(m)))
            .stdin(Stdio::null());
        command.envs(self.settings.lock().security.environment());
        let output = blocking(move || command.output().map_err(TestbedError::io("timeout")));
        let output = output.await?;
        Ok(Output {
            line: shell_line(program, args),
            status: output.status,
            text: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        })
    }

    /// A broker or name server that has ended by itself is a finding.
    pub fn check_processes(&self) -> Result<(), StepError> {
        let machines = self.machines.lock();
        let mut processes = (0..MACHINES).filter_map(|machine| machines.process(machine));
        let ended = processes.find_map(|process| process.check().err());
        ended.map_or(Ok(()), |ended| Err(StepError::Product(ended.to_string())))
    }
}

/// The production cluster is secured by `mqadmin initSecurity`. Single protections, other layouts and older brokers need single settings.
fn secure(
    plan: &Plan,
    file: Option<&SettingsFile>,
    machines: &Machines,
    bin_dir: &Path,
    dir: &Path,
) -> Result<Security, TestbedError> {
    let (has_users, has_tls) = (plan.setup.has(Feature::Users), plan.setup.has(Feature::Tls));
    if has_users
        && has_tls
        && plan.setup.layout == Layout::Three
        && plan.old_bin_dir.is_none()
        && !file.is_some_and(SettingsFile::has_client_auth)
        && let Some(security) = Security::init(
            bin_dir,
            &dir.join("security"),
            &[SECURED_HOST.to_owned()],
            &machines.hosts().join(","),
        )?
    {
        return Ok(security);
    }
    let mut security = Security::create(dir)?;
    if has_users {
        security.add_users()?;
    }
    if has_tls {
        security.add_tls(machines.hosts())?;
    }
    Ok(security)
}

/// A command as a person would type it.
fn shell_line(program: &str, args: &[impl AsRef<str>]) -> String {
    let mut line = program.to_owned();
    for arg in args.iter().map(AsRef::as_ref) {
        line += &match arg.is_empty() || arg.contains([';', '"', ' ']) {
            true => format!(" '{arg}'"),
            false => format!(" {arg}"),
        };
    }
    line
}
