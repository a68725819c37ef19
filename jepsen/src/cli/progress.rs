//! The command `progress`: a new production cluster for each lasting fault, and a line for each result.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::hanging_disk::HangingDisk;
use raftmq_testbed::faults::production::ProductionOptions;
use raftmq_testbed::programs::key_value;

use super::{cluster, programs, week};
use crate::checker::verdict::Valid;
use crate::progress::{self, LastingFault, Report};

#[derive(Args)]
pub(super) struct ProgressArgs {
    /// The faults of machine 0, separated by commas [default: all].
    #[arg(long, value_delimiter = ',')]
    faults: Vec<LastingFault>,

    /// The time from the beginning of a fault until the rates are measured [default: 60; 170 for flapping and no-outgoing].
    #[arg(long)]
    seconds: Option<u32>,

    /// Directory of mqbroker and mqadmin [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Settings of every broker.
    #[arg(value_name = "KEY=VALUE", value_parser = key_value)]
    settings: Vec<(String, String)>,
}

pub(super) async fn run(args: ProgressArgs) -> Result<Valid, TestbedError> {
    let bin_dir = programs::directory(args.bin_dir.as_deref(), &["mqbroker", "mqadmin"])?;
    let faults = match &args.faults[..] {
        [] => LastingFault::value_variants(),
        faults => faults,
    };
    let mut all = Valid::True;
    for &fault in faults {
        let dir = tempfile::Builder::new()
            .prefix("raftmq-progress-")
            .tempdir();
        let dir = dir.map_err(TestbedError::io(std::env::temp_dir()))?;
        let report = run_one(&args, &bin_dir, dir.path(), fault)
            .await
            .unwrap_or_else(|error| Report {
                valid: Valid::Unknown,
                figures: "finished=false".to_owned(),
                findings: vec![format!("error: {error}")],
            });
        println!(
            "fault={fault} {} valid={}",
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
    println!(
        "progress: faults={} valid={}",
        faults.len(),
        week::text(all)
    );
    Ok(all)
}

async fn run_one(
    args: &ProgressArgs,
    bin_dir: &Path,
    dir: &Path,
    fault: LastingFault,
) -> Result<Report, TestbedError> {
    let disk = HangingDisk::create(dir)?;
    let mut options = ProductionOptions::new(bin_dir.to_owned(), dir.to_owned());
    options.cluster.settings = args.settings.clone();
    options.cluster.env = disk.environment();
    let cluster = options.start().await?;
    let patience = args.seconds.map_or(fault.patience(), |seconds| {
        Duration::from_secs(seconds.into())
    });
    progress::run(
        (&cluster, &disk),
        &cluster::variables(&cluster)?,
        fault,
        patience,
    )
    .await
}
