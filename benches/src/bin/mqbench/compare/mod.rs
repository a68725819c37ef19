//! `--mode compare`: measures the acknowledgement levels in turn on a running cluster, which may have data and other clients.
//!
//! [`cluster`] and [`disks`] read its state, and [`changes`] makes and undoes every change. Each [`load`] of the [`plan`] gives a
//! sample, from which the [`report`] and its [`conclusion`] follow. The brokers measure the [`floor`].

mod changes;
mod cluster;
mod conclusion;
mod disks;
mod floor;
mod level;
mod load;
mod plan;
mod report;

use std::io::Write;
use std::process::ExitCode;

use clap::value_parser;
use raftmq_benches::modes::Load;
use raftmq_client::{Admin, ClientConfig};
use raftmq_testbed::TestbedError;
use raftmq_testbed::stop::StopSignal;
use tokio::signal::unix::{SignalKind, signal};

use crate::{Args, INTERRUPTED};
use changes::Changes;
use cluster::{Cluster, failed};
use floor::Timings;
use level::Level;
use plan::Plan;
use report::Report;

/// The samples of one entry of `--levels`.
type Series = raftmq_benches::modes::figures::Series<Level>;

pub const TOPIC: &str = "mqbench-compare";

#[derive(clap::Args, Clone)]
#[command(next_help_heading = "With --mode compare")]
pub struct Options {
    /// Compares these acknowledgement levels, each with the one before it. A level that is given twice is a control: both results
    /// must be equal.
    #[arg(long, value_delimiter = ',', default_value = "leader,majority,all")]
    levels: Vec<Level>,

    /// Measures latency at these rates, in messages per second.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000", value_parser = value_parser!(u32).range(1..=2_000_000))]
    rates: Vec<u32>,

    /// Sends only at --rates. It leaves out the loads at full speed, and so does not measure the highest rate.
    #[arg(long)]
    rates_only: bool,

    /// Reports as the highest rate the fastest load whose p99 latency is at most this many milliseconds.
    #[arg(long, default_value_t = 10.0, value_parser = milliseconds)]
    p99_ms: f64,

    /// Runs each load this many times at each level. More rounds give narrower confidence intervals.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(2..=1000))]
    rounds: u16,

    /// Limits the disk space of the messages on one replica, in MiB. They stay on disk until they expire.
    #[arg(long, default_value_t = 16_384, value_parser = value_parser!(u64).range(1..=1 << 30))]
    budget_mib: u64,

    /// Selects the cluster if the name servers know several.
    #[arg(long)]
    cluster: Option<String>,

    /// Does not ask for confirmation.
    #[arg(short = 'y', long)]
    yes: bool,
}

fn milliseconds(text: &str) -> Result<f64, &'static str> {
    let ms = text.parse().ok().filter(|ms| *ms > 0.0 && *ms <= 60_000.0);
    ms.ok_or("a number above 0, up to 60000")
}

/// # Errors
/// The cluster is not fit for a comparison, it failed, or a change could not be undone.
pub async fn run(args: &Args) -> Result<ExitCode, TestbedError> {
    check_flags(args)?;
    let read_cluster = async || {
        let admin = Admin::with_config(ClientConfig::of_tool(&args.namesrv)?)?;
        Cluster::read(admin, args.compare.cluster.as_deref()).await
    };
    let cluster = read_cluster().await?;
    let mut changes = Changes::new(args, &cluster).await?;
    let (plan, announcement) = Plan::new(args, &cluster.disks_when_healthy().await?)?;
    inform(&format!("{announcement}\n{}", changes.announcement()));
    if !args.compare.yes && !is_confirmed() {
        return Err(failed("nothing was changed; -y confirms"));
    }
    // The prompt may have waited for long.
    let present = read_cluster().await?;
    if Changes::new(args, &present).await?.announcement() != changes.announcement() {
        return Err(failed("the cluster has changed meanwhile: start again"));
    }

    // From here on no signal but SIGKILL and SIGQUIT ends the program before it has undone its changes.
    let mut stop = StopSignal::new()?;
    let mut hang_up = signal(SignalKind::hangup()).map_err(TestbedError::io("SIGHUP"))?;
    let series = |level: &Level| Series {
        level: *level,
        rounds: Vec::new(),
    };
    let mut all = Vec::from_iter(args.compare.levels.iter().map(series));
    let mut timings = Timings::default();
    let ended = tokio::select! {
        ended = measure(args, &cluster, &plan, &mut changes, &mut all, &mut timings) => ended.map(|()| ExitCode::SUCCESS),
        () = stop.received() => Ok(ExitCode::from(INTERRUPTED)),
        _ = hang_up.recv() => Ok(ExitCode::from(INTERRUPTED)),
    };
    let undone = changes.undo().await;
    match (&undone, &ended) {
        (Ok(()), _) => inform("ackQuorum is as it was, and the topic is deleted."),
        (Err(_), Err(error)) => inform(&error.to_string()),
        (Err(_), Ok(_)) => {}
    }
    // Two complete rounds give intervals, also when the run has ended early.
    let written = match all[0].rounds.len() {
        0 | 1 => Ok(()),
        _ => write(args, &Report::new(args, &cluster, all, &timings)),
    };
    undone.and(written).and(ended)
}

/// These flags would let the loads send more than is planned, or elsewhere.
fn check_flags(args: &Args) -> Result<(), TestbedError> {
    let flags = [
        // Its topic keeps a second comparison from taking a temporary level for the set's own.
        ("--topic", args.topic != TOPIC),
        ("--rate", args.rate.is_some()),
        ("--messages", args.messages.is_some()),
        ("--topics", args.topics > 1),
        ("--send-batch", args.send_batch > 1),
        ("--duplicate-window", args.duplicate_window.is_some()),
        ("--update-topic", args.update_topic),
        ("--raw-addr", args.raw_addr.is_some()),
        ("--timeline", args.timeline.is_some()),
        ("--tags", args.tags.is_some()),
        ("--keys", args.keys),
    ];
    match flags.into_iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => Err(failed(format!("{flag} does not apply to --mode compare"))),
        None if args.compare.levels.len() < 2 => Err(failed("--levels needs two levels or more")),
        None => Ok(()),
    }
}

/// Adds each round to `all` when it is complete.
async fn measure(
    args: &Args,
    cluster: &Cluster,
    plan: &Plan,
    changes: &mut Changes<'_>,
    all: &mut [Series],
    timings: &mut Timings,
) -> Result<(), TestbedError> {
    changes.create_topic().await?;
    let (rounds, mut sent) = (usize::from(args.compare.rounds), 0);
    // Under a heavier load, the brokers would measure their queues instead of the floor.
    let lightest = args.compare.rates.iter().copied().min().map(Load::Rate);
    for round in 0..rounds {
        inform(&format!("round {} of {rounds}", round + 1));
        let mut samples = vec![Vec::new(); all.len()];
        for load in &plan.loads {
            // Another level begins each round, so that none always follows the same load.
            for turn in (0..all.len()).map(|turn| (turn + round) % all.len()) {
                let share = plan.share_for_next_load(sent, &cluster.disks_when_healthy().await?)?;
                let before = match lightest == Some(*load) {
                    true => Some(floor::snapshot(cluster).await),
                    false => None,
                };
                changes.prepare(all[turn].level).await?;
                let sample = load::run(args, all[turn].level, *load, share).await?;
                // A replica may have failed, and other clients must not wait for it during the next check.
                changes.pause().await?;
                if let Some(before) = before {
                    timings.add(&before, &floor::snapshot(cluster).await);
                }
                if sent == 0 && sample.p99_ms == 0.0 && !sample.errors.is_empty() {
                    let errors = Vec::from_iter(sample.errors.into_keys()).join(", ");
                    return Err(failed(format!("the first sends failed: {errors}")));
                }
                sent += sample.messages;
                samples[turn].push(sample);
            }
        }
        for (series, samples) in all.iter_mut().zip(samples) {
            series.rounds.push(samples);
        }
    }
    Ok(())
}

fn write(args: &Args, report: &Report) -> Result<(), TestbedError> {
    let text = match args.json {
        true => serde_json::to_string(report).map_err(|e| failed(e.to_string()))? + "\n",
        false => report.text(),
    };
    let printed = std::io::stdout().write_all(text.as_bytes());
    std::fs::write(&args.output, report.html()).map_err(TestbedError::io(&args.output))?;
    inform(&format!("The page is {}.", args.output.display()));
    printed.map_err(TestbedError::io("standard output"))
}

/// `eprintln!` would panic when the terminal is gone, and leave the changes in place.
fn inform(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

fn is_confirmed() -> bool {
    eprint!("Go on? [y/N] ");
    let mut line = String::new();
    let is_read = std::io::stdin().read_line(&mut line).is_ok();
    is_read && ["y", "yes"].contains(&&*line.trim().to_lowercase())
}
