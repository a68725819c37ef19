//! The command `test`: one run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use raftmq_testbed::TestbedError;
use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::faults::production::MACHINES;
use raftmq_testbed::programs::key_value;

use super::JudgeArgs;
use super::programs::{self, SABOTAGED};
use crate::checker::verdict::Valid;
use crate::run::{self, Invocation, RunOptions};
use crate::settings_file::SettingsFile;
use raftmq_verify::report::{self, RunFacts};
use raftmq_verify::settings::{AckLevel, ClientProtocol, FlushMode, ServerKind, Settings};

/// Faults after which the set deletes messages on purpose.
const TRIMS: [&str; 2] = ["trim-past", "disk-taken"];
/// The settings that choose the mode.
const MODE_KEYS: [&str; 3] = ["brokerRole", "ackQuorum", "flushDiskType"];

/// Does one run. When an option is given twice, the last one counts.
#[derive(Args)]
#[command(args_override_self = true)]
pub struct TestArgs {
    /// What the clients do; `workloads` lists all.
    #[arg(long, default_value = "log")]
    workload: String,

    /// Faults, separated by commas; `faults` lists all.
    #[arg(long, value_delimiter = ',')]
    nemesis: Vec<String>,

    /// Length of the time with faults, seconds.
    #[arg(long, default_value_t = 60)]
    seconds: u64,

    /// Seed of everything random [default: a new one, which is printed].
    #[arg(long)]
    seed: Option<u64>,

    /// Which servers to test.
    #[arg(long, value_enum, default_value_t)]
    servers: ServerKind,

    /// Protocol of the clients. Only the workloads log, ordered, max-offset and pop support grpc.
    #[arg(long, value_enum, default_value_t)]
    door: ClientProtocol,

    /// Which replicas must have a message before it is acknowledged.
    #[arg(long, value_enum, default_value_t)]
    ack: AckLevel,

    /// Whether a replica writes a message to the disk before it counts as stored.
    #[arg(long, value_enum, default_value_t)]
    flush: FlushMode,

    /// A broker.conf for all brokers. Its mode decides the promise. The harness brings its own names, addresses and paths; if the file
    /// enables users or enforces TLS, the run is on the production cluster, with its user and certificates.
    #[arg(long = "settings", value_name = "FILE", conflicts_with_all = ["servers", "ack", "flush"])]
    settings_file: Option<PathBuf>,

    /// Runs on the production cluster: three machines, 1 ms apart, with users and TLS. It has three sets unless --sets is given.
    #[arg(long, conflicts_with_all = ["servers", "replicas", "slaves", "witness", "standby"])]
    production: bool,

    /// Broker sets. With several, each process holds a replica of each, and a fault of a process meets all of them.
    #[arg(long, default_value_t = 1, default_value_if("production", "true", "3"), value_parser = clap::value_parser!(u8).range(1..=9))]
    sets: u8,

    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    replicas: u8,

    /// Starts a master and this many slaves, with RocketMQ's settings alone. One is a pair; two become voters.
    #[arg(long, conflicts_with_all = ["replicas", "sets"], value_parser = clap::value_parser!(u8).range(1..=2))]
    slaves: Option<u8>,

    /// Starts two replicas in controller mode. Their witness runs in the name server.
    #[arg(long, conflicts_with_all = ["replicas", "sets", "slaves", "standby"])]
    witness: bool,

    /// Starts three replicas and a standby, which must not have a vote in the end.
    #[arg(long, conflicts_with_all = ["replicas", "sets", "slaves"])]
    standby: bool,

    /// Gives the sets a tiered store, from which consumers read. Faults of the bucket imply it. With faults of the network it needs --production.
    #[arg(long)]
    bucket: bool,

    /// Sets popAnswerBeforeCommit. Messages that were popped just before a fault may then come again early.
    #[arg(long)]
    pop_before_commit: bool,

    /// Queues of the topic. With --production the default is 6.
    #[arg(long, default_value_t = 4, default_value_if("production", "true", "6"), value_parser = clap::value_parser!(u32).range(1..=64))]
    queues: u32,

    /// Client threads. Each does one operation at a time.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(4..=512))]
    concurrency: u32,

    /// Most writes a second; 0 for no limit.
    #[arg(long, default_value_t = 800)]
    rate: u32,

    /// Time from the end of a fault to the next one, seconds. It varies by a half.
    #[arg(long, default_value_t = 4.0)]
    interval: f64,

    /// Length of a fault, seconds. It varies by a half.
    #[arg(long, default_value_t = 5.0)]
    hold: f64,

    /// Lets two faults overlap where that is possible.
    #[arg(long)]
    overlap: bool,

    /// Every queue must take messages within this time after the last fault, ms.
    #[arg(long, default_value_t = 5_000)]
    recovery_limit_ms: u64,

    /// A run with fewer acknowledged operations is undecided.
    #[arg(long, default_value_t = 500)]
    least_ops: u64,

    /// Makes every broker break this promise. The run must then be invalid.
    #[arg(long)]
    sabotage: Option<String>,

    /// Directory of the run [default: below the directory for temporary files].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqnamesrv and mqbroker [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Directory of an older mqbroker. Every replica begins with it; the fault `upgrade` replaces it.
    #[arg(long, value_name = "DIR")]
    old_bin_dir: Option<PathBuf>,

    /// Timers that wait during the whole run and are due in an hour to a year. Only for the workload timer.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=20_000_000))]
    pending_timers: u32,

    /// The folder benches of the sources, for Java servers.
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../benches"))]
    scripts: PathBuf,

    /// Keeps the servers' data even if the run is valid.
    #[arg(long)]
    keep: bool,

    #[command(flatten)]
    judge: JudgeArgs,

    /// Settings of every broker.
    #[arg(last = true, value_name = "KEY=VALUE", value_parser = key_value)]
    settings: Vec<(String, String)>,
}

impl TestArgs {
    /// Reads the file of `--settings`, and sets the flags that follow from it.
    fn apply_settings_file(&mut self) -> Result<SettingsFile, TestbedError> {
        let Some(path) = &self.settings_file else {
            return Ok(SettingsFile::default());
        };
        let file = SettingsFile::read(path)?;
        (self.ack, self.flush) = (file.ack, file.flush);
        self.pop_before_commit |= file.pops_before_commit;
        if file.has_users || file.has_tls {
            if self.slaves.is_some()
                || self.witness
                || self.standby
                || usize::from(self.replicas) != MACHINES
            {
                return Err(TestbedError::Failed(format!(
                    "{} enables users or enforces TLS, which test supports only with {MACHINES} replicas; for other layouts use week --layout",
                    path.display()
                )));
            }
            self.production = true;
        }
        Ok(file)
    }
}

/// Runs the command.
pub async fn run(mut args: TestArgs) -> Result<Valid, TestbedError> {
    let file = args.apply_settings_file()?;
    let seed = args.seed.unwrap_or_else(any_seed);
    let settings = Settings {
        workload: args.workload.clone(),
        servers: args.servers,
        door: args.door,
        ack: args.ack,
        flush: args.flush,
        faults: args.nemesis.clone(),
        seed,
        sets: usize::from(args.sets),
        replicas: match args.slaves {
            Some(slaves) => usize::from(slaves) + 1,
            None if args.witness => 2,
            None => usize::from(args.replicas) + usize::from(args.standby),
        },
        witness: args.witness,
        standby: args.standby,
        slaves: usize::from(args.slaves.unwrap_or(0)),
        queues: args.queues,
        concurrency: args.concurrency,
        rate: args.rate,
        seconds: args.seconds,
        recovery_limit_ms: args.recovery_limit_ms,
        least_ops: args.least_ops,
        trims: args.nemesis.iter().any(|fault| {
            let name = fault.split(':').next().unwrap_or(fault);
            TRIMS.contains(&name)
        }),
        bucket: args.bucket || args.nemesis.iter().any(|f| f.starts_with("bucket-")),
        sabotage: args.sabotage.clone(),
        pop_before_commit: args.pop_before_commit,
        pending_timers: args.pending_timers,
        ..Settings::default()
    };
    let name = format!("{}-{seed}", args.workload);
    let dir = args.dir.clone();
    let dir = dir.unwrap_or_else(|| std::env::temp_dir().join("raftmq-jepsen").join(name));
    let bin_dir = match &args.bin_dir {
        Some(bin_dir) => bin_dir.clone(),
        None => {
            let own = own_bin_dir()?;
            if args.servers == ServerKind::Raftmq {
                programs::ensure(&own, args.sabotage.is_some())?;
            }
            if args.slaves.is_some() {
                programs::directory(None, &["mqadmin"])?;
            }
            own
        }
    };
    let version = match args.servers {
        ServerKind::Raftmq => programs::versions(&bin_dir, args.old_bin_dir.as_deref()),
        ServerKind::JavaDledger | ServerKind::JavaMaster => "Apache RocketMQ".to_owned(),
    };
    let mut notes = Vec::from_iter(file.note());
    if args.production {
        notes.push(
            "The cluster had users, TLS, and a round trip of 1 ms between its machines.".to_owned(),
        );
    }
    if args
        .settings
        .iter()
        .any(|(key, _)| MODE_KEYS.contains(&key.as_str()))
    {
        notes.push("A setting after -- has changed the brokers' mode. The run is still judged by the mode above.".to_owned());
    }
    let invocation = Invocation {
        production: args.production,
        // The report derives the layout and the mode from the settings.
        facts: RunFacts::now(version, String::new(), String::new(), seed),
        notes,
        file_settings: file.kept,
    };
    let mut broker_settings = args.settings.clone();
    if args.pop_before_commit {
        broker_settings.push(("popAnswerBeforeCommit".to_owned(), "true".to_owned()));
    }
    let options = RunOptions {
        bin_dir: match args.sabotage {
            Some(_) => sabotaged(&bin_dir, &dir.join("bin"))?,
            None => bin_dir,
        },
        old_bin_dir: args.old_bin_dir.clone(),
        dir: dir.clone(),
        scripts: args.scripts.clone(),
        interval: seconds(args.interval)?,
        hold: seconds(args.hold)?,
        overlap: args.overlap,
        broker_settings,
        keep: args.keep,
        judge: args.judge.judge(),
    };
    let faults = report::named(&args.nemesis);
    println!(
        "{} with {faults}, seed {seed}, in {}",
        args.workload,
        dir.display()
    );
    let (results, report) = run::test_on(&settings, &options, invocation).await?;
    super::print_run(&results, &report);
    println!("{}", report::words(report.valid));
    Ok(report.valid)
}

fn seconds(seconds: f64) -> Result<Duration, TestbedError> {
    Duration::try_from_secs_f64(seconds).map_err(|e| TestbedError::Failed(e.to_string()))
}

/// A seed from the clock; it only has to differ.
fn any_seed() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |now| u64::from(now.subsec_nanos()) ^ now.as_secs()) % 1_000_000_000
}

/// Makes a directory whose broker is the one that can break promises.
pub(super) fn sabotaged(bin_dir: &Path, dir: &Path) -> Result<PathBuf, TestbedError> {
    std::fs::create_dir_all(dir).map_err(TestbedError::io(dir))?;
    for (name, target) in [("mqbroker", SABOTAGED), ("mqnamesrv", "mqnamesrv")] {
        let target = bin_dir.join(target);
        let target = std::path::absolute(&target).map_err(TestbedError::io(target))?;
        if !target.exists() {
            return Err(TestbedError::Failed(format!(
                "{} is not there; build it: cargo build --release --workspace --features raftmq-broker/sabotage \
                 --bin {SABOTAGED}",
                target.display()
            )));
        }
        let link = dir.join(name);
        // From an earlier run.
        let _ = std::fs::remove_file(&link);
        std::os::unix::fs::symlink(&target, &link).map_err(TestbedError::io(link))?;
    }
    std::path::absolute(dir).map_err(TestbedError::io(dir))
}
