//! README's cluster as its operator sees it: command lines on machines, `mqadmin` and `mqstore`.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;
use raftmq_testbed::machines::Machines;
use raftmq_testbed::system::blocking;

use super::plan::{FOUNDERS, Plan, Step};

pub const SEGMENT_MIB: usize = 4;
const PEER_PORT: u16 = 10912;
const NAME_SERVER_PORT: u16 = 9876;
/// Lines of a command's output in the transcript and in a finding.
const SHOWN_LINES: usize = 20;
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
    /// The run is undecided.
    #[error(transparent)]
    Harness(#[from] TestbedError),
}

pub struct Cluster {
    pub machines: Machines,
    /// Machines in use: the founders, and later a fourth one.
    pub size: usize,
    pub sets: Vec<&'static str>,
    /// Command lines have DNS names instead of addresses.
    uses_names: bool,
    bin_dir: PathBuf,
    pub dir: PathBuf,
    /// Every command and its output.
    transcript: File,
    began: Instant,
}

impl Cluster {
    /// Makes the machines that a plan needs, and the secret. Nothing runs yet.
    pub async fn prepare(plan: &Plan, bin_dir: &Path, dir: &Path) -> Result<Self, TestbedError> {
        let count = FOUNDERS + plan.count(&[Step::MoveSets]);
        let spare = plan.count(&[Step::NewAddress, Step::Replace]);
        let machines = Machines::make(dir, count, spare).await?;
        let transcript = dir.join("commands.log");
        let cluster = Self {
            machines,
            size: FOUNDERS,
            sets: vec!["broker-a", "broker-b", "broker-c"],
            uses_names: plan.count(&[Step::SlowDns]) > 0,
            bin_dir: bin_dir.to_owned(),
            dir: dir.to_owned(),
            transcript: File::create(&transcript).map_err(TestbedError::io(&transcript))?,
            began: Instant::now(),
        };
        let make_secret = "umask 077; head -c 32 /dev/urandom | base64 > \"$0\"";
        raftmq_testbed::system::run_program("sh", ["-c", make_secret, &cluster.secret()])?;
        Ok(cluster)
    }

    pub fn secret(&self) -> String {
        format!("{}/peer.secret", self.dir.display())
    }

    /// The default of `storePathRootDir`.
    pub fn store(&self, machine: usize) -> PathBuf {
        self.machines.home(machine).join("store")
    }

    fn host(&self, machine: usize) -> String {
        match self.uses_names {
            true => Machines::name(machine),
            false => self.machines.address(machine),
        }
    }

    /// The first client port of a machine in `clusterList`. The port of a replica that was moved away is closed.
    pub async fn client_addr(&self, machine: usize) -> Result<String, StepError> {
        let list = self.mqadmin("clusterList").await?;
        let host = format!("{}:", self.host(machine));
        let addr = list.split_whitespace().find(|word| word.starts_with(&host));
        let missing = || StepError::Product(format!("clusterList lacks machine {machine}"));
        addr.map(str::to_owned).ok_or_else(missing)
    }

    pub fn peer_addr(&self, machine: usize) -> String {
        format!("{}:{PEER_PORT}", self.host(machine))
    }

    fn founders(&self) -> Vec<String> {
        (0..FOUNDERS).map(|machine| self.host(machine)).collect()
    }

    /// Starts a machine's broker: with README's line, or with the manual's line for a fourth machine.
    pub fn start(&mut self, machine: usize) -> Result<(), TestbedError> {
        let mut line = match machine < FOUNDERS {
            true => vec![
                "--cluster".to_owned(),
                self.founders().join(","),
                "--secret".to_owned(),
                self.secret(),
            ],
            false => vec![
                "-n".to_owned(),
                name_servers(&self.founders()),
                "brokerName=broker-a".to_owned(),
                format!("raftSelfId=n{machine}"),
                format!("brokerIP1={}", self.host(machine)),
                "registerAtMemberNameServers=true".to_owned(),
                format!("peerSecretFile={}", self.secret()),
            ],
        };
        // The only override. A default segment is as large as the whole disk, and no run would fill one.
        line.push(format!("mappedFileSizeCommitLog={}", SEGMENT_MIB << 20));
        self.note(&format!("machine {machine}$ mqbroker {}", line.join(" ")));
        let program = self.bin_dir.join("mqbroker");
        self.machines.start(machine, &program, &line)
    }

    pub fn start_all(&mut self) -> Result<(), TestbedError> {
        (0..self.size).try_for_each(|machine| self.start(machine))
    }

    pub fn kill(&mut self, machine: usize) {
        self.note(&format!("machine {machine}: kill -9"));
        self.machines.kill(machine);
    }

    pub fn kill_all(&mut self) {
        (0..self.size).for_each(|machine| self.kill(machine));
    }

    /// Deletes the store of a machine whose broker has ended.
    pub fn wipe(&self, machine: usize) -> Result<(), TestbedError> {
        let store = self.store(machine);
        self.note(&format!("machine {machine}$ rm -r {}", store.display()));
        std::fs::remove_dir_all(&store).map_err(TestbedError::io(store))
    }

    /// Adds a line to the transcript.
    pub fn note(&self, text: &str) {
        let seconds = self.began.elapsed().as_secs_f64();
        // The transcript is for people; the verdict does not depend on it.
        let _ = writeln!(&self.transcript, "{seconds:6.1} {text}");
    }

    /// Runs `mqadmin` once with these arguments, separated by blanks. Returns its output.
    pub async fn mqadmin(&self, args: &str) -> Result<String, StepError> {
        self.run("mqadmin", &args.split(' ').collect::<Vec<_>>())
            .await
    }

    /// Runs a program once. Returns its output; an exit status other than 0 is a finding.
    pub async fn run(&self, program: &str, args: &[&str]) -> Result<String, StepError> {
        let line = format!("{program} {}", args.join(" "));
        self.note(&format!("$ {line}"));
        let mut command = Command::new("/usr/bin/timeout");
        command
            .args(["--signal=KILL", &COMMAND_LIMIT.as_secs().to_string()])
            .arg(self.bin_dir.join(program))
            .args(args)
            .env_clear()
            .env("NAMESRV_ADDR", name_servers(&self.founders()))
            .stdin(Stdio::null());
        let output = blocking(move || command.output().map_err(TestbedError::io("timeout")));
        let output = output.await?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let notable = text.lines().filter(|line| !line.starts_with("OK "));
        let notable: Vec<_> = notable.take(SHOWN_LINES).collect();
        self.note(&format!("{}\n{}", output.status, notable.join("\n")));
        match output.status.success() {
            true => Ok(text),
            false => Err(StepError::Product(format!(
                "{line}: {}: {}",
                output.status,
                notable.join("; ")
            ))),
        }
    }

    /// Waits until `mqadmin check` has no warning. A broker that ends by itself is a finding.
    pub async fn wait_until_healthy(&self, limit: Duration) -> Result<(), StepError> {
        let check = format!("check -b {}", self.sets.join(" -b "));
        let began = Instant::now();
        loop {
            tokio::time::sleep(POLL).await;
            for process in (0..self.size).filter_map(|machine| self.machines.process(machine)) {
                let running = process.check();
                running.map_err(|ended| StepError::Product(ended.to_string()))?;
            }
            match self.mqadmin(&check).await {
                Err(StepError::Product(_)) if began.elapsed() < limit => {}
                Err(StepError::Product(why)) => {
                    let seconds = limit.as_secs();
                    let why = format!("not healthy within {seconds} s: {why}");
                    return Err(StepError::Product(why));
                }
                checked => return checked.map(drop),
            }
        }
    }
}

/// `NAMESRV_ADDR` for these hosts.
pub fn name_servers(hosts: &[String]) -> String {
    let addrs = hosts.iter().map(|h| format!("{h}:{NAME_SERVER_PORT}"));
    addrs.collect::<Vec<_>>().join(";")
}
