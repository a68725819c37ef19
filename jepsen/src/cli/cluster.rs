//! The command `cluster`: the production cluster for a person or a script.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant};

use clap::{Args, value_parser};
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::production::{CLUSTER_NAME, MACHINES, ProductionOptions};
use raftmq_testbed::netns::{Link, NetworkEnd};
use raftmq_testbed::programs::key_value;
use raftmq_testbed::stop::StopSignal;
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::programs;

/// How often the processes are checked.
const POLL: Duration = Duration::from_millis(100);
/// The time that an interrupted command gets to clean up.
const STOP_GRACE: Duration = Duration::from_secs(10);
/// As in a shell after Ctrl-C.
const INTERRUPTED: u8 = 130;
const MAX_ROUND_TRIP_MS: f64 = 10_000.0;
/// The default of `grpcServerPort`.
const GRPC_PORT: u16 = 8081;
/// Values from the caller's environment would belong to another cluster.
const ACCESS_VARIABLES: [&str; 6] = [
    "RAFTMQ_CREDENTIALS",
    "RAFTMQ_TLS",
    "RAFTMQ_TLS_CERTIFICATE",
    "RAFTMQ_TLS_KEY",
    "ACCESS_KEY",
    "SECRET_KEY",
];

#[derive(Args)]
pub(super) struct ClusterArgs {
    /// The round trip between any two machines, in milliseconds [default: 1].
    #[arg(long, value_name = "MS", value_parser = round_trip)]
    round_trip_ms: Option<Duration>,

    /// Packets between the machines bypass the relay that delays them.
    #[arg(long, conflicts_with = "round_trip_ms")]
    no_relay: bool,

    /// The round trip of one link, such as 0-2=30 or clients-1=0.5. It may be repeated.
    #[arg(long, value_name = "END-END=MS", value_parser = link)]
    link: Vec<(Link, Duration)>,

    /// Disables authentication and authorization.
    #[arg(long)]
    no_users: bool,

    /// Accepts clients without TLS.
    #[arg(long)]
    no_tls: bool,

    /// Broker sets.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=3))]
    sets: u8,

    /// A new or empty directory for stores and logs, which is kept [default: a temporary one].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqbroker [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Settings of every broker.
    #[arg(value_name = "KEY=VALUE", value_parser = key_value)]
    settings: Vec<(String, String)>,

    /// Runs this command with the cluster's variables, and exits with its status [default: prints them, and serves until Ctrl-C].
    #[arg(last = true)]
    command: Vec<OsString>,
}

fn round_trip(text: &str) -> Result<Duration, String> {
    let ms = text
        .parse::<f64>()
        .ok()
        .filter(|ms| (0.0..=MAX_ROUND_TRIP_MS).contains(ms));
    let ms = ms.ok_or_else(|| format!("expected 0 to {MAX_ROUND_TRIP_MS} milliseconds"))?;
    Ok(Duration::from_secs_f64(ms / 1000.0))
}

fn link(text: &str) -> Result<(Link, Duration), String> {
    let end = |name: &str| match name {
        "clients" => Some(NetworkEnd::Outside),
        _ => name
            .parse()
            .ok()
            .filter(|n| *n < MACHINES)
            .map(NetworkEnd::Node),
    };
    let parsed = text.split_once('=').and_then(|(ends, ms)| {
        let (from, to) = ends.split_once('-')?;
        Some((end(from)?, end(to)?, ms))
    });
    match parsed {
        Some((from, to, ms)) if from != to => Ok(((from, to), round_trip(ms)?)),
        _ => Err("expected END-END=MS, with two of 0, 1, 2 and clients".to_owned()),
    }
}

pub(super) async fn run(args: ClusterArgs) -> Result<ExitCode, TestbedError> {
    let mut stop = StopSignal::new()?;
    let mut restart = signal(SignalKind::user_defined1()).map_err(TestbedError::io("SIGUSR1"))?;
    let temporary = tempfile::Builder::new().prefix("raftmq-cluster.").tempdir();
    let temporary = temporary.map_err(TestbedError::io(std::env::temp_dir()))?;
    let dir = args
        .dir
        .clone()
        .unwrap_or_else(|| temporary.path().to_owned());
    let cluster = tokio::select! {
        started = start(&args, dir) => started?,
        () = stop.received() => return Ok(INTERRUPTED.into()),
    };
    write_pids(&cluster)?;
    let variables = variables(&cluster)?;
    let mut child = match args.command.split_first() {
        Some((program, args)) => Some(Script::start(program, args, variables)?),
        None => {
            print(&variables).map_err(TestbedError::io("stdout"))?;
            None
        }
    };
    loop {
        tokio::select! {
            () = stop.received() => return Ok(child.map_or(ExitCode::SUCCESS, |_| INTERRUPTED.into())),
            _ = restart.recv() => {
                cluster.start_replicas(&Vec::from_iter(0..MACHINES)).await?;
                write_pids(&cluster)?;
            }
            () = sleep(POLL) => {}
        }
        reap(&cluster)?;
        if let Some(status) = child.as_mut().and_then(Script::status) {
            return Ok(status.into());
        }
    }
}

async fn start(args: &ClusterArgs, dir: PathBuf) -> Result<FaultyCluster, TestbedError> {
    if dir.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        return Err(TestbedError::Failed(format!(
            "{} is not empty",
            dir.display()
        )));
    }
    let bin_dir = programs::directory(args.bin_dir.as_deref(), &["mqbroker", "mqadmin"])?;
    let mut options = ProductionOptions::new(bin_dir, dir);
    options.users = !args.no_users;
    options.tls = !args.no_tls;
    options.round_trip = args
        .round_trip_ms
        .or(options.round_trip)
        .filter(|_| !args.no_relay);
    options.cluster.sets = args.sets.into();
    options.cluster.settings = args.settings.clone();
    let cluster = options.start().await?;
    for &((from, to), round_trip) in &args.link {
        cluster
            .relay()?
            .set_delay(&[(from, to), (to, from)], round_trip / 2)?;
    }
    Ok(cluster)
}

/// The variables of RaftMQ's tools and of the scripts in `interop/`.
pub(super) fn variables(
    cluster: &FaultyCluster,
) -> Result<Vec<(&'static str, String)>, TestbedError> {
    let network = cluster.network()?;
    let endpoints = (0..MACHINES).map(|machine| format!("{}:{GRPC_PORT}", network.host(machine)));
    let pids = (0..MACHINES).filter_map(|machine| cluster.process(machine).pid());
    let mut variables = cluster.environment();
    variables.extend([
        ("ENDPOINTS", Vec::from_iter(endpoints).join(";")),
        ("CLUSTER", CLUSTER_NAME.to_owned()),
        ("CLUSTER_DIR", cluster.options().dir.display().to_string()),
        ("CLUSTER_PID", std::process::id().to_string()),
        (
            "BROKER_PIDS",
            Vec::from_iter(pids.map(|pid| pid.to_string())).join(","),
        ),
    ]);
    if let Some((name, password)) = cluster.access().user {
        variables.extend([("ACCESS_KEY", name), ("SECRET_KEY", password)]);
    }
    Ok(variables)
}

fn print(variables: &[(&str, String)]) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    for (name, value) in variables {
        writeln!(out, "export {name}='{}'", value.replace('\'', r"'\''"))?;
    }
    writeln!(out, "# READY. Ctrl-C removes the cluster.")
}

/// Only a running machine has a file, so that a script never signals a process id that was reused.
fn write_pids(cluster: &FaultyCluster) -> Result<(), TestbedError> {
    for machine in 0..MACHINES {
        let path = cluster.options().dir.join(format!("machine-{machine}.pid"));
        let new = path.with_extension("new");
        let done = match cluster.process(machine).pid() {
            Some(pid) => {
                std::fs::write(&new, format!("{pid}\n")).and_then(|()| std::fs::rename(&new, &path))
            }
            None if path.exists() => std::fs::remove_file(&path),
            None => Ok(()),
        };
        done.map_err(TestbedError::io(path))?;
    }
    Ok(())
}

/// Notices brokers that have ended, and reports those that nobody has stopped or killed.
fn reap(cluster: &FaultyCluster) -> Result<(), TestbedError> {
    for process in (0..MACHINES).map(|machine| cluster.process(machine)) {
        if let (Some(status), Err(ended)) = (process.ended(), process.check()) {
            if !status.success() && status.signal() != Some(Signal::KILL.as_raw()) {
                eprintln!("raftmq-jepsen: {ended}");
            }
            process.kill();
            write_pids(cluster)?;
        }
    }
    Ok(())
}

/// The user's command. Dropping it ends the process.
struct Script(Child);

impl Script {
    fn start(
        program: &OsString,
        args: &[OsString],
        variables: Vec<(&str, String)>,
    ) -> Result<Self, TestbedError> {
        let mut command = Command::new(program);
        for name in ACCESS_VARIABLES {
            command.env_remove(name);
        }
        let child = command.args(args).envs(variables).spawn();
        child.map(Self).map_err(TestbedError::io(program))
    }

    /// Its exit status as a shell reports it; None while it runs.
    fn status(&mut self) -> Option<u8> {
        let status = self.0.try_wait().ok()??;
        let code = status
            .code()
            .or(status.signal().map(|signal| 128 + signal))?;
        u8::try_from(code).ok()
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        // These calls fail only when the process has ended.
        if self.status().is_none() {
            let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        }
        let deadline = Instant::now() + STOP_GRACE;
        while self.status().is_none() && Instant::now() < deadline {
            std::thread::sleep(POLL);
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
