//! The command `soak`. The run is a process of this program in namespaces of its own, and leaves a journal.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use raftmq_testbed::TestbedError;
use raftmq_testbed::system::is_root;
use tokio::time::timeout;

use super::programs;
use crate::checker::verdict::{Valid, Verdict};
use crate::run_dir::RunDirLock;
use crate::soak::{self, Options, PAGE, PROGRAMS};
use raftmq_verify::report::Report;

/// How often results and page are written.
const JUDGE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Args)]
pub(super) struct SoakArgs {
    #[command(flatten)]
    options: Options,

    /// Directory of the run: empty, or that of an earlier soak, which is deleted [default: below the directory for temporary files].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqbroker and mqadmin [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Runs nothing, and prints the verdict of the run in --dir, which may have been cut short.
    #[arg(long)]
    judge: bool,

    /// This is the process of the run. Its options are in the journal.
    #[arg(long, hide = true, requires_all = ["dir", "bin_dir"])]
    isolated: bool,
}

/// Runs the command. Programs read the last line.
pub(super) async fn run(args: SoakArgs) -> Result<Valid, TestbedError> {
    let dir = args
        .dir
        .unwrap_or_else(|| std::env::temp_dir().join("raftmq-jepsen/soak"));
    let dir = std::path::absolute(&dir).map_err(TestbedError::io(&dir))?;
    if args.judge {
        return Ok(print(&soak::judge(&dir, None)?, &dir));
    }
    if let (true, Some(bin_dir)) = (args.isolated, &args.bin_dir) {
        return soak::run(bin_dir, &dir).await.map(|()| Valid::True);
    }
    if !is_root() {
        return Err(TestbedError::Failed("soak needs root".to_owned()));
    }
    let bin_dir = programs::directory(args.bin_dir.as_deref(), &PROGRAMS)?;
    let _lock = RunDirLock::acquire(&dir)?;
    soak::prepare(&dir, args.options, programs::version(&bin_dir))?;
    println!("The verdict so far is always in {}.", dir.display());
    // Not in the process of the run: its memory is judged, and the journal grows.
    let mut run = pin!(programs::run_isolated("soak", &dir, &bin_dir, Vec::new()));
    let process = loop {
        match timeout(JUDGE_INTERVAL, &mut run).await {
            Ok(ended) => break ended?,
            Err(_) => drop(soak::judge(&dir, None)?),
        }
    };
    let has_failed = process.ended().is_some_and(|status| !status.success());
    let failure = process.check().err().filter(|_| has_failed);
    let judged = soak::judge(&dir, failure.map(|ended| ended.to_string()))?;
    if judged.0.valid == Valid::True {
        soak::delete_data(&dir)?;
    }
    Ok(print(&judged, &dir))
}

fn print((verdict, report): &(Verdict, Report), dir: &Path) -> Valid {
    println!("{}\n", report.sentences().join("\n"));
    let results = verdict.json();
    let list = |name: &str| results[name].as_array().cloned().unwrap_or_default();
    for name in ["anomalies", "growing", "undecided"] {
        for item in list(name) {
            println!("{name}: {}", item.as_str().unwrap_or_default());
        }
    }
    println!("{}", dir.join(PAGE).display());
    let counts = [
        "seconds",
        "acknowledged",
        "checked",
        "lost",
        "faults",
        "complete",
    ];
    let counts = counts
        .map(|name| format!("{name}={}", results[name]))
        .join(" ");
    let (growing, valid) = (list("growing").len(), results["valid?"].to_string());
    println!(
        "soak: {counts} growing={growing} valid={}",
        valid.trim_matches('"')
    );
    verdict.valid
}
