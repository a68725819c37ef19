//! `mqscale`: measures README's cluster at production size, one dimension at a time.
//!
//! Each dimension has a module, and gets a new [`cluster`] with [`steady`] sends beside its own load. [`requests`] builds
//! requests, [`client`] sends them, and [`report`] prints and stores the figures.

mod client;
mod cluster;
mod connections;
mod consumers;
mod due_timers;
mod groups;
mod name_server;
mod queues;
mod report;
mod requests;
mod steady;
mod timers;
mod topics;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, ValueEnum};
use raftmq_benches::scale::{Case, FILE_NAME, Goal};
use raftmq_testbed::programs::key_value;
use raftmq_testbed::stop::StopSignal;
use rustix::process::{Resource, getrlimit, setrlimit};

use cluster::{Cluster, System};
use consumers::Protocol;
use report::Report;

/// Errors are only reported, so their type does not matter.
type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Exit status after Ctrl-C, as shells have it.
const INTERRUPTED: u8 = 130;

/// Loads three machines with three sets, with 1000 sends a second beside the load, and prints each figure beside its goal.
/// The last line is missed=N: RaftMQ's figures that failed or missed their goal. The exit status is 1 if there are any.
#[derive(Parser)]
#[command(name = "mqscale", version, args_override_self = true)]
struct Args {
    /// The dimensions to measure [default: all].
    #[arg(value_enum)]
    dimensions: Vec<Dimension>,

    /// Sizes, in percent of each dimension's goal.
    #[arg(long, value_delimiter = ',', default_value = "10,100", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    percent: Vec<u32>,

    /// Sizes as numbers of topics, timers, connections and so on.
    #[arg(long, value_delimiter = ',', conflicts_with = "percent", requires = "dimensions", value_parser = clap::value_parser!(u32).range(1..))]
    size: Vec<u32>,

    /// The systems to measure, one after the other.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "raftmq")]
    system: Vec<System>,

    /// The folder with mqbroker, mqnamesrv, mqadmin and mqbench [default: that of this program].
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,

    /// A further setting of every broker.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// Longest time for one step, seconds. Storing the waiting timers may take four times as long.
    #[arg(long, default_value_t = 150, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,

    /// Keeps each cluster's stores and logs, and prints where they are.
    #[arg(long)]
    keep: bool,

    /// Prints each figure as a line of JSON, and no last line.
    #[arg(long)]
    json: bool,

    /// Lines of JSON, one for each figure. Those of other systems, dimensions and sizes are kept.
    #[arg(long, default_value = FILE_NAME)]
    results: PathBuf,

    /// The commit and the date that label the results.
    #[arg(long, default_value = "unknown")]
    commit: String,

    /// The script that starts a Java server.
    #[arg(long, default_value = "benches/java-peer/run")]
    java_run: PathBuf,

    /// Runs as a load process with this share of the consumers.
    #[arg(long, hide = true)]
    consumers: Option<String>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Dimension {
    /// 16 000 topics and groups, with a message and an offset in each queue.
    Topics,
    /// 10^7 timers that wait for up to 40 days while the log is trimmed.
    Timers,
    /// 10^6 timers that are due in the same second.
    DueTimers,
    /// Sends over 10 000 queues of each set.
    Queues,
    /// 16 000 groups that start within a minute.
    Groups,
    /// 18 000 connections with 60 000 waiting pulls.
    Connections,
    /// 10 000 gRPC consumers; RaftMQ only.
    Grpc,
    /// One name server, and 300 simulated brokers with 10 000 topics each.
    NameServer,
}

impl Dimension {
    fn sizes(self, args: &Args) -> Vec<usize> {
        let goal = match self {
            Self::Topics => 16_000,
            Self::Timers => 10_000_000,
            Self::DueTimers => 1_000_000,
            Self::Queues | Self::Grpc => 10_000,
            Self::Groups => groups::PER_MINUTE,
            Self::Connections => 18_000,
            Self::NameServer => 300,
        };
        match args.size.is_empty() {
            true => Vec::from_iter(args.percent.iter().map(|p| goal * *p as usize / 100)),
            false => Vec::from_iter(args.size.iter().map(|size| *size as usize)),
        }
    }

    async fn measure(self, args: &Args, system: System, size: usize, report: &Report) -> Result {
        let mut settings = match self {
            Self::Timers => timers::settings(),
            _ => Vec::new(),
        };
        settings.extend(args.set.clone());
        let start = Cluster::start(args, system, settings, self == Self::NameServer);
        let mut running = report.step("starting the cluster", start).await?;
        let cluster = &mut running;
        let outcome = match self {
            Self::Topics => topics::measure(cluster, size, report).await,
            Self::Timers => timers::measure(cluster, size, report).await,
            Self::DueTimers => due_timers::measure(cluster, size, report).await,
            Self::Queues => queues::measure(cluster, size, report).await,
            Self::Groups => groups::measure(cluster, size, report).await,
            Self::Connections => {
                connections::measure(cluster, Protocol::Remoting, size, report).await
            }
            Self::Grpc => connections::measure(cluster, Protocol::Grpc, size, report).await,
            Self::NameServer => name_server::measure(cluster, size, report).await,
        };
        let goal = match self {
            Self::Topics => Goal::AtMost(600.0),
            _ => Goal::NoGoal,
        };
        report.figure(
            "anonymous memory of a process, peak",
            "MiB",
            goal,
            Ok(cluster.peak_memory_mib()),
        );
        // A server that has died explains any other error.
        let outcome = cluster.check().and(outcome);
        // Very many files can take longer than the measurement.
        report
            .time("removing the cluster", Goal::NoGoal, async {
                drop(running);
                Ok(())
            })
            .await;
        outcome
    }
}

fn name(value: impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map_or_else(String::new, |value| value.get_name().to_owned())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    run(&Args::parse()).await.unwrap_or_else(|error| {
        eprintln!("mqscale: {error}");
        ExitCode::FAILURE
    })
}

async fn run(args: &Args) -> Result<ExitCode> {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files)?;
    if let Some(share) = &args.consumers {
        return consumers::run(serde_json::from_str(share)?).await;
    }
    let mut stop = StopSignal::new()?;
    let missed = tokio::select! {
        // Everything that was started ends with the future that holds it.
        missed = measure_all(args) => missed?,
        () = stop.received() => return Ok(ExitCode::from(INTERRUPTED)),
    };
    if !args.json {
        println!("missed={missed}");
    }
    Ok(ExitCode::from(u8::from(missed > 0)))
}

async fn measure_all(args: &Args) -> Result<usize> {
    let dimensions = match args.dimensions.is_empty() {
        true => Dimension::value_variants(),
        false => &args.dimensions,
    };
    let mut missed = 0;
    for &system in &args.system {
        // RocketMQ's brokers do not speak gRPC.
        for &dimension in dimensions
            .iter()
            .filter(|d| system.is_raftmq() || **d != Dimension::Grpc)
        {
            for size in dimension.sizes(args) {
                let case = Case {
                    system: name(system),
                    dimension: name(dimension),
                    size,
                };
                let (report, began) = (Report::begin(args, case)?, Instant::now());
                let outcome = dimension.measure(args, system, size, &report).await;
                let seconds = outcome.map(|()| began.elapsed().as_secs_f64());
                report.figure("the whole run", "s", Goal::NoGoal, seconds);
                if system.is_raftmq() {
                    missed += report.missed();
                }
            }
        }
    }
    Ok(missed)
}
