//! The command `progress`: a new production cluster for each lasting fault or control, and a line for each result.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::hanging_disk::HangingDisk;
use raftmq_testbed::faults::production::ProductionOptions;
use raftmq_testbed::programs::key_value;

use super::{cluster, programs, week};
use crate::checker::verdict::Valid;
use crate::progress::{self, Control, LastingFault, Report, RocketMq};

#[derive(Args)]
pub(super) struct ProgressArgs {
    /// The faults of machine 0, separated by commas [default: all].
    #[arg(long, value_delimiter = ',')]
    faults: Vec<LastingFault>,

    /// Runs these conditions instead, in which nobody may count as sick and no leader may move [default: all].
    #[arg(long, value_delimiter = ',', num_args = 0..=1, conflicts_with = "faults")]
    controls: Option<Vec<Control>>,

    /// Runs RocketMQ's controller mode through the faults, except read-hangs. jepsen/run fetches its jars.
    #[arg(long, conflicts_with = "controls")]
    rocketmq: bool,

    /// Leaves out RocketMQ's proxies and the gRPC clients, for a slow machine.
    #[arg(long, requires = "rocketmq")]
    no_proxy: bool,

    /// The time from the beginning of a fault until the rates are measured [default: 60; 170 for flapping and no-outgoing].
    /// It is also the length of a control [default: 60; 600 for full-load].
    #[arg(long)]
    seconds: Option<u32>,

    /// Directory of mqbroker, mqadmin and, for the controls, mqbench [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Settings of every broker.
    #[arg(value_name = "KEY=VALUE", value_parser = key_value)]
    settings: Vec<(String, String)>,
}

pub(super) async fn run(args: ProgressArgs) -> Result<Valid, TestbedError> {
    let mut needed = vec!["mqbroker", "mqadmin"];
    needed.extend(args.controls.as_ref().map(|_| "mqbench"));
    let bin_dir = programs::directory(args.bin_dir.as_deref(), &needed)?;
    let seconds = args.seconds.map(u64::from);
    let prepare = |dir: &Path| {
        let disk = HangingDisk::create(dir)?;
        let mut options = ProductionOptions::new(bin_dir.clone(), dir.to_owned());
        options.cluster.settings = args.settings.clone();
        options.cluster.env = disk.environment();
        Ok::<_, TestbedError>((options, disk))
    };
    if let Some(controls) = &args.controls {
        let controls = or_all(controls, Some(Control::OneStalls));
        return run_each("control", &controls, async |control, dir| {
            let (options, disk) = prepare(dir)?;
            let duration = seconds.map_or(control.duration(), Duration::from_secs);
            control.run((options, &disk), &bin_dir, duration).await
        })
        .await;
    }
    let faults = or_all(
        &args.faults,
        args.rocketmq.then_some(LastingFault::ReadHangs),
    );
    run_each("fault", &faults, async |fault, dir| {
        let ((options, disk), patience) = (prepare(dir)?, fault.patience(seconds));
        if args.rocketmq {
            let cluster = RocketMq::start(options.cluster, !args.no_proxy).await?;
            let (controller, variables) = (cluster.controller().await?, cluster.variables());
            let mut report = progress::run((&cluster, &disk), &variables, fault, patience).await?;
            report.figures += &format!(" first_controller={controller}");
            return Ok(report);
        }
        let cluster = options.start().await?;
        let variables = cluster::variables(&cluster)?;
        progress::run((&cluster, &disk), &variables, fault, patience).await
    })
    .await
}

fn or_all<T: ValueEnum + Copy + PartialEq>(chosen: &[T], except: Option<T>) -> Vec<T> {
    let all = T::value_variants().iter().copied();
    match chosen {
        [] => all.filter(|one| Some(*one) != except).collect(),
        _ => chosen.to_vec(),
    }
}

/// Runs each case in a new directory. `key` names a case in the result lines.
async fn run_each<T: Copy + Display>(
    key: &str,
    cases: &[T],
    run_one: impl AsyncFn(T, &Path) -> Result<Report, TestbedError>,
) -> Result<Valid, TestbedError> {
    let mut all = Valid::True;
    for &case in cases {
        let dir = tempfile::Builder::new()
            .prefix("raftmq-progress-")
            .tempdir();
        let dir = dir.map_err(TestbedError::io(std::env::temp_dir()))?;
        let report = run_one(case, dir.path())
            .await
            .unwrap_or_else(|error| Report {
                valid: Valid::Unknown,
                figures: "finished=false".to_owned(),
                findings: vec![format!("error: {error}")],
            });
        println!(
            "{key}={case} {} valid={}",
            report.figures,
            week::text(report.valid)
        );
        report
            .findings
            .iter()
            .for_each(|finding| println!("    {finding}"));
        // The stores take gigabytes.
        let logs = dir.path().with_extension("logs");
        if report.valid != Valid::True && std::fs::rename(dir.path().join("logs"), &logs).is_ok() {
            println!("    logs are kept in {}", logs.display());
        }
        all = all.max(report.valid);
    }
    println!("progress: {key}s={} valid={}", cases.len(), week::text(all));
    Ok(all)
}
