//! The commands of `raftmq-jepsen`. Exit status: 0 valid, 1 invalid, 2 undecided or failed.

mod campaign;
mod cluster;
mod hostile;
mod matrix;
mod programs;
mod progress;
mod smoke;
mod soak;
mod test;
mod week;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use raftmq_testbed::TestbedError;
use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::stop::StopSignal;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::checker::verdict::Valid;
use crate::nemesis::catalogue;
use crate::run::{self, JudgeOptions};
use crate::sim::{SimulateArgs, simulate};
use raftmq_verify::report::{self, Report};
use raftmq_verify::workload::Workload;

/// Exit status of an undecided run.
const UNDECIDED: u8 = 2;

/// Tests broker sets under faults and checks what their clients saw.
#[derive(Parser)]
#[command(name = "raftmq-jepsen", version)]
struct Cli {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Does one run.
    Test(Box<test::TestArgs>),
    /// Starts the production cluster: three machines, 1 ms apart, with three sets, users and TLS. Needs root.
    ///
    /// $CLUSTER_DIR/machine-N.pid has the process id of a running machine. SIGUSR1 to $CLUSTER_PID starts those that have ended.
    Cluster(cluster::ClusterArgs),
    /// Judges a stored run again.
    Check(StoredArgs),
    /// Writes the report of a stored run again.
    Report(StoredArgs),
    /// Lists all faults.
    Faults,
    /// Lists all workloads.
    Workloads,
    /// Runs all configurations, one after the other. Continues where it was interrupted.
    Matrix(matrix::MatrixArgs),
    /// Does short runs for a few minutes, and controls that must fail.
    Smoke(smoke::SmokeArgs),
    /// Sends hostile requests to a set: every request of both servers and of the replication port, right and wrong.
    /// Needs no root.
    Enemy(hostile::HostileArgs),
    /// Runs README's cluster for hours under load and faults. Fails on a loss, and when something keeps growing.
    Soak(soak::SoakArgs),
    /// Keeps one machine of the production cluster sick, and demands that RocketMQ's Java clients regain their rates. Needs root.
    Progress(progress::ProgressArgs),
    /// Tests simulated sets instead of real processes.
    Simulate(SimulateArgs),
    /// Runs a cluster through faults, operations and recoveries, and checks what groups received and what commands said.
    Week(week::WeekArgs),
    /// Searches all states of a small model of a set with a witness, and of weaker forms that must fail.
    WitnessModel {
        /// Searches only the two smallest scenarios, and the controls.
        #[arg(long)]
        quick: bool,
    },
}

/// How a history is judged.
#[derive(Args, Clone)]
pub struct JudgeArgs {
    /// Go module of porcupine, which checks registers and queues a second time.
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/porcupine"))]
    porcupine: PathBuf,

    /// Checks the queues with porcupine, too. Without its answer a run is undecided.
    #[arg(long)]
    require_porcupine: bool,
}

impl JudgeArgs {
    fn judge(&self) -> JudgeOptions {
        JudgeOptions {
            porcupine: self.porcupine.clone(),
            porcupine_required: self.require_porcupine,
        }
    }
}

#[derive(Args)]
struct StoredArgs {
    /// Directory of the run.
    dir: PathBuf,

    #[command(flatten)]
    judge: JudgeArgs,
}

/// Runs the command. All servers are stopped before this returns, also after an interrupt.
pub fn main() -> ExitCode {
    let what = match Cli::parse().what {
        // A simulation needs a process without other threads.
        What::Simulate(args) => return simulate(args),
        What::WitnessModel { quick } => return crate::witness_model::run(quick),
        what => what,
    };
    let runtime = match what {
        // Its push consumers call their listeners in order only on one thread.
        What::Week(_) => Builder::new_current_thread().enable_all().build(),
        // One thread for all clients costs the least CPU. Faults and samples may block the main thread.
        What::Soak(_) => Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build(),
        _ => Runtime::new(),
    };
    let done = runtime
        .map_err(TestbedError::io("the runtime"))
        .and_then(|runtime| match what {
            What::Cluster(args) => runtime.block_on(cluster::run(args)),
            what => runtime.block_on(until_stopped(what)).map(exit_code),
        });
    done.unwrap_or_else(|error| {
        eprintln!("raftmq-jepsen: {error}");
        ExitCode::from(UNDECIDED)
    })
}

fn exit_code(valid: Valid) -> ExitCode {
    match valid {
        Valid::True => ExitCode::SUCCESS,
        Valid::False => ExitCode::FAILURE,
        Valid::Unknown => ExitCode::from(UNDECIDED),
    }
}

async fn until_stopped(what: What) -> Result<Valid, TestbedError> {
    let mut stop = StopSignal::new()?;
    tokio::select! {
        done = run(what) => done,
        () = stop.received() => Err(TestbedError::Failed("interrupted".to_owned())),
    }
}

async fn run(what: What) -> Result<Valid, TestbedError> {
    match what {
        // Handled in `main`.
        What::Cluster(_) | What::Simulate(_) | What::WitnessModel { .. } => Ok(Valid::Unknown),
        What::Test(args) => test::run(*args).await,
        What::Check(args) => {
            let valid = check(&args)?;
            println!("{}", report::words(valid));
            Ok(valid)
        }
        What::Report(args) => {
            check(&args)?;
            println!("{}", args.dir.join("report.html").display());
            Ok(Valid::True)
        }
        What::Faults => {
            faults();
            Ok(Valid::True)
        }
        What::Workloads => {
            for (_, name, says) in Workload::ALL {
                println!("{name:12} {says}");
            }
            Ok(Valid::True)
        }
        What::Matrix(args) => {
            programs::ensure(&own_bin_dir()?, false)?;
            matrix::run(&args).await
        }
        What::Enemy(args) => hostile::run(args).await,
        What::Week(args) => week::run(args).await,
        What::Progress(args) => progress::run(args).await,
        What::Soak(args) => soak::run(args).await,
        What::Smoke(args) => {
            programs::ensure(&own_bin_dir()?, args.needs_sabotage())?;
            smoke::run(&args).await
        }
    }
}

fn check(args: &StoredArgs) -> Result<Valid, TestbedError> {
    let (results, report) = run::judge_and_report(&args.dir, &args.judge.judge())?;
    print_run(&results, &report);
    Ok(report.valid)
}

/// Prints the sentences for people, and then the lines that programs read.
fn print_run(results: &Value, report: &Report) {
    println!("{}\n\n{}", report.sentences().join("\n"), summary(results));
}

fn faults() {
    for fault in catalogue() {
        let options = match fault.options {
            [] => String::new(),
            options => format!(":{}", options.join("|")),
        };
        println!("{}{options}\n    {}", fault.name, fault.says);
        if let Some(what) = fault.may_lose {
            println!("    may lose by design: {what}");
        }
    }
}

/// One line for each checker that does not say valid, and the most important numbers.
fn summary(results: &Value) -> String {
    let mut lines = Vec::new();
    for (name, verdict) in results.as_object().into_iter().flatten() {
        let fields = verdict.as_object().into_iter().flatten();
        if Valid::of_json(verdict.get("valid?")) == Valid::True || !verdict.is_object() {
            continue;
        }
        let short =
            fields.filter(|(_, v)| !v.is_array() || v.as_array().is_some_and(|a| a.len() < 4));
        let short: Vec<_> = short.map(|(k, v)| format!("{k}={v}")).collect();
        lines.push(format!("{name}: {}", short.join(" ")));
    }
    let acked = count(results, "acknowledged-count");
    let lost = count(results, "lost-count");
    lines.push(format!("acknowledged {acked}, lost {lost}"));
    lines.join("\n")
}

/// A number of `total-queue`, or of `coverage` when the workload sends nothing.
fn count(results: &Value, field: &str) -> u64 {
    let of = |checker: &str| results.get(checker)?.get(field)?.as_u64();
    of("total-queue").or_else(|| of("coverage")).unwrap_or(0)
}
