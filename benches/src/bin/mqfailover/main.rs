//! `mqfailover`: measures how long a broker set takes no writes after a fault of its leader.
//!
//! Each sub-command starts its own cluster, repeats one fault, and prints a table and a last line of key=value.
//! `--json` stores all samples.

mod clusters;
mod experiment;
mod idle;
mod isolate;
mod kill;
mod load;
mod machine;
mod outcome;
mod replace;
mod rolling;
mod sender;
mod steady;
mod throughput;
mod transfer;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand, ValueEnum};
use raftmq_testbed::TestbedError;
use raftmq_testbed::stop::StopSignal;

use outcome::Outcome;

/// Exit status after Ctrl-C, as shells have it.
const INTERRUPTED: u8 = 130;

/// Causes faults in clusters of real processes on this machine and measures how long they take no messages.
#[derive(Parser)]
#[command(name = "mqfailover", version)]
struct Cli {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Kills the leader, or another process of the set (kill -9).
    Kill(kill::KillArgs),
    /// Transfers the leadership.
    Transfer(transfer::TransferArgs),
    /// Stops and starts every replica in turn, under a Java client.
    Rolling(rolling::RollingArgs),
    /// Cuts the leader from the other replicas, but not from its clients. Needs root.
    Isolate(isolate::IsolateArgs),
    /// Stops the leader for some seconds (SIGSTOP).
    Pause(isolate::PauseArgs),
    /// Replaces a replica and its disk by an empty broker.
    Replace(replace::ReplaceArgs),
    /// Kills, drains or cuts off a machine with a replica of every set, and measures what the applications of unmodified
    /// clients with default settings notice.
    Machine(machine::MachineArgs),
    /// Counts the elections at full load without a fault.
    Steady(steady::SteadyArgs),
    /// Measures processor time and memory of brokers without work.
    Idle(idle::IdleArgs),
    /// Compares the throughput of sets in one process with that of a process for each.
    Throughput(throughput::ThroughputArgs),
}

/// The cluster and the load.
#[derive(Args, Clone)]
pub struct ExperimentArgs {
    /// Load during the measurement [default: half; idle with a Java client or Java servers].
    #[arg(long, value_enum)]
    load: Option<Load>,

    /// Messages a second of --load half. Otherwise the maximum is measured first.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: Option<u32>,

    /// Broker sets of three replicas [default: 1; 3 with `machine` and `throughput`]. Other faults than those of machines
    /// affect the first one; clients may send to the others.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=26))]
    sets: Option<u8>,

    /// Three brokers, each with a replica of every set, in place of a broker for each replica. `machine` does so anyway.
    #[arg(long)]
    nodes: bool,

    /// Two replicas in RocketMQ's controller mode, in place of three. Only some sub-commands offer it.
    #[arg(skip)]
    controller: bool,

    /// Which servers to test.
    #[arg(long, value_enum, default_value_t = Peer::Raftmq)]
    peer: Peer,

    /// Directory for data and logs [default: a temporary one that is removed].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqnamesrv, mqbroker and mqbench [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// The folder benches of the sources, with the scripts for Java clients and servers.
    #[arg(long, default_value = "benches")]
    scripts: PathBuf,

    /// Port of the name server. Brokers use ports from 11 above it on [default: free ones].
    #[arg(long)]
    port: Option<u16>,

    /// Seed of the random pauses [default: a new one, which is printed].
    #[arg(long)]
    seed: Option<u64>,

    /// Writes every sample to this file.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,

    /// Settings of every broker.
    #[arg(last = true, value_name = "KEY=VALUE", value_parser = raftmq_testbed::programs::key_value)]
    settings: Vec<(String, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Load {
    /// Only the clients that measure.
    Idle,
    /// Half of the maximum rate with 1 KiB, and a consumer.
    Half,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Peer {
    Raftmq,
    /// Three Java brokers 5.3.3 with DLedger.
    JavaDledger,
    /// A Java master 5.3.3 with a slave on the next machine, for each set. Only for `machine` and `kill --controller`.
    JavaMaster,
}

#[tokio::main]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    match run(cli).await {
        Ok(code) => code,
        Err(e) => {
            eprintln!("mqfailover: {e}");
            ExitCode::FAILURE
        }
    }
}

/// All processes are stopped before this returns, because they belong to the dropped future.
async fn run(cli: Cli) -> Result<ExitCode, TestbedError> {
    let mut stop = StopSignal::new()?;
    let measured = async {
        match cli.what {
            What::Kill(args) => kill::run(args).await,
            What::Transfer(args) => transfer::run(args).await,
            What::Rolling(args) => rolling::run(args).await,
            What::Isolate(args) => isolate::isolate(args).await,
            What::Pause(args) => isolate::pause(args).await,
            What::Replace(args) => replace::run(args).await,
            What::Machine(args) => machine::run(args).await,
            What::Steady(args) => steady::run(args).await,
            What::Idle(args) => idle::run(args).await,
            What::Throughput(args) => throughput::run(args).await,
        }
    };
    let outcome: Result<Outcome, TestbedError> = tokio::select! {
        outcome = measured => outcome,
        () = stop.received() => return Ok(ExitCode::from(INTERRUPTED)),
    };
    outcome?.tell()
}
