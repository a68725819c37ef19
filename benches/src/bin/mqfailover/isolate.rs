//! A leader that runs on but may no longer lead: its links to the other replicas are cut, its process is stopped for
//! some seconds, or its disk hangs. Measures what it still acknowledges, when the others take over, and whether
//! consumers see any offset decrease.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use raftmq_benches::samples::{Figure, Samples, ms};
use raftmq_testbed::TestbedError;
use raftmq_testbed::load::prober::Regressions;
use raftmq_testbed::netns::NetworkNamespaces;
use raftmq_testbed::process::ServerProcess;
use raftmq_testbed::system::run_program;
use serde::Serialize;
use serde_json::json;

use crate::ExperimentArgs;
use crate::clusters::REPLICAS;
use crate::experiment::{Experiment, ExperimentClients};
use crate::outcome::Outcome;

/// Longest wait for another leader.
const LIMIT: Duration = Duration::from_secs(60);
/// How long a cut lasts after another leader has acknowledged a send, and how long the old one is watched afterwards.
const WATCH: Duration = Duration::from_secs(2);
/// Interval of looks at the name server's route.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Longest random pause before a fault.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct IsolateArgs {
    /// Number of faults.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    times: u32,

    #[command(flatten)]
    experiment: ExperimentArgs,
}

#[derive(Args)]
pub struct PauseArgs {
    /// Number of faults.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1000))]
    times: u32,

    /// How long the leader is stopped, seconds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,

    /// Stops not the process but the file system of its store (fsfreeze, root). Every broker's directory below --dir
    /// must be a file system.
    #[arg(long, requires = "dir")]
    freeze: bool,

    #[command(flatten)]
    experiment: ExperimentArgs,
}

/// One fault; times in ms from its start.
#[derive(Serialize)]
struct Time {
    victim: String,
    /// Until another replica acknowledged a send.
    others_ms: f64,
    /// Until the old leader's last acknowledgement of something it stored itself; 0 when there was none.
    last_ack_ms: f64,
    /// The same from when it could act again; held leaders only.
    late_ack_ms: Option<f64>,
    /// Ends of the queue that went back: the replica asked, ms from the cut or the end of the hold until it was asked and until it
    /// answered, the end, and the one known before.
    went_back: Vec<(usize, f64, f64, i64, i64)>,
    /// How often the route named the old leader again after another one.
    routed_back: u32,
}

/// Cuts links and repairs them.
///
/// # Errors
/// The process is not root, or the cluster does not start or recover.
pub async fn isolate(args: IsolateArgs) -> Result<Outcome, TestbedError> {
    let sets = match args.experiment.nodes {
        true => 1,
        false => usize::from(args.experiment.sets.unwrap_or(1)),
    };
    let namespaces = Arc::new(NetworkNamespaces::make(REPLICAS * sets)?);
    let clients = ExperimentClients {
        namespaces: Some(namespaces.clone()),
        ..ExperimentClients::default()
    };
    let mut experiment = Experiment::start(&args.experiment, &clients).await?;
    println!("{}", experiment.describe());
    let mut times = Vec::new();
    for _ in 0..args.times {
        experiment.settle(PAUSE).await?;
        let victim = experiment.master().await?;
        let before = Instant::now();
        namespaces.cut(victim)?;
        experiment.prober.look_after(Instant::now(), victim);
        let others = experiment.first_ack(LIMIT).await?.acked - before;
        let routed_back = watch_route(&experiment, victim).await?;
        let last = experiment.prober.last_by(victim);
        namespaces.heal(victim)?;
        times.push(Time {
            victim: experiment.name(victim).0,
            others_ms: ms(others),
            last_ack_ms: since(before, last),
            late_ack_ms: None,
            went_back: went_back(&experiment, before),
            routed_back,
        });
        say(&times);
    }
    finish(experiment, args.experiment, "isolated", times).await
}

/// Stops and continues the leader.
///
/// # Errors
/// The cluster does not start or recover.
pub async fn pause(args: PauseArgs) -> Result<Outcome, TestbedError> {
    let mut experiment = Experiment::start(&args.experiment, &ExperimentClients::default()).await?;
    println!("{}", experiment.describe());
    let mut times = Vec::new();
    for _ in 0..args.times {
        experiment.settle(PAUSE).await?;
        let victim = experiment.master().await?;
        let before = Instant::now();
        let mut pause = Pause::begin(&args, &experiment, victim)?;
        experiment.prober.look_after(Instant::now(), victim);
        let others = experiment.first_ack(LIMIT).await?.acked - before;
        tokio::time::sleep(Duration::from_secs(args.seconds).saturating_sub(before.elapsed()))
            .await;
        // Old answers have left the sockets by now.
        let held = experiment.prober.last_by(victim);
        let awake = Instant::now();
        pause.end()?;
        let routed_back = watch_route(&experiment, victim).await?;
        let late = experiment.prober.last_by(victim).filter(|at| *at > awake);
        times.push(Time {
            victim: experiment.name(victim).0,
            others_ms: ms(others),
            last_ack_ms: since(before, held),
            late_ack_ms: late.map(|at| ms(at - awake)),
            went_back: went_back(&experiment, awake),
            routed_back,
        });
        say(&times);
    }
    let what = if args.freeze { "hung" } else { "held" };
    finish(experiment, args.experiment, what, times).await
}

/// A process or a disk that is stopped until this is ended or dropped.
enum Pause {
    Process(ServerProcess),
    /// `None` after the thaw.
    Disk(Option<PathBuf>),
}

impl Pause {
    fn begin(
        args: &PauseArgs,
        experiment: &Experiment,
        victim: usize,
    ) -> Result<Self, TestbedError> {
        let Some(dir) = args.experiment.dir.as_ref().filter(|_| args.freeze) else {
            let process = experiment.cluster.brokers[victim].process.clone();
            process.hold(true);
            return Ok(Self::Process(process));
        };
        let disk = dir.join(experiment.name(victim).0);
        let device = |path: &Path| {
            path.metadata()
                .map(|m| m.dev())
                .map_err(TestbedError::io(path))
        };
        // fsfreeze takes any directory, and would freeze the host's file system.
        if device(&disk)? == device(dir)? {
            return Err(TestbedError::Failed(format!(
                "--freeze needs a separate file system at {}",
                disk.display()
            )));
        }
        run_program("fsfreeze", ["-f".as_ref(), disk.as_os_str()])?;
        Ok(Self::Disk(Some(disk)))
    }

    fn end(&mut self) -> Result<(), TestbedError> {
        match self {
            Self::Process(process) => process.hold(false),
            Self::Disk(frozen) => {
                if let Some(disk) = frozen {
                    run_program("fsfreeze", ["-u".as_ref(), disk.as_os_str()])?;
                }
                *frozen = None;
            }
        }
        Ok(())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            eprintln!("the disk is still frozen: {error}");
        }
    }
}

/// How often the name server names `old` again within [`WATCH`], after it has named another leader.
async fn watch_route(experiment: &Experiment, old: usize) -> Result<u32, TestbedError> {
    let old = experiment.cluster.brokers.get(old).map(|b| b.addr.clone());
    let (mut moved, mut back) = (false, 0);
    let until = Instant::now() + WATCH;
    while Instant::now() < until {
        let master = experiment.cluster.master(&experiment.set).await?;
        match master.is_some() && master != old {
            true => moved = true,
            false if moved => back += 1,
            false => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(back)
}

fn went_back(experiment: &Experiment, from: Instant) -> Vec<(usize, f64, f64, i64, i64)> {
    let signed = |at: Instant| {
        ms(at.saturating_duration_since(from)) - ms(from.saturating_duration_since(at))
    };
    let all = experiment.prober.end_regressions().into_iter();
    all.map(|b| {
        (
            b.asked,
            signed(b.issued),
            signed(b.answered),
            b.end,
            b.known,
        )
    })
    .collect()
}

fn since(from: Instant, to: Option<Instant>) -> f64 {
    to.map_or(0.0, |to| ms(to.saturating_duration_since(from)))
}

fn say(times: &[Time]) {
    if let Some(time) = times.last() {
        println!(
            "{}: {}, its last acknowledgement after {} ms, the others' first after {} ms{}",
            times.len(),
            time.victim,
            Figure(Some(time.last_ack_ms)),
            Figure(Some(time.others_ms)),
            time.late_ack_ms.map_or(String::new(), |ms| format!(
                ", ACKNOWLEDGED {ms} ms AFTER IT WOKE"
            )),
        );
    }
}

async fn finish(
    mut experiment: Experiment,
    args: ExperimentArgs,
    what: &str,
    times: Vec<Time>,
) -> Result<Outcome, TestbedError> {
    experiment.wait_whole().await?;
    let facts = experiment.facts();
    let totals = experiment.finish().await?;
    let others: Samples = times.iter().map(|t| t.others_ms).collect();
    let last: Samples = times.iter().map(|t| t.last_ack_ms).collect();
    let late = times.iter().filter(|t| t.late_ack_ms.is_some()).count();
    let routed_back: u32 = times.iter().map(|t| t.routed_back).sum();
    let line = format!(
        "{what}={} last_ack_max_ms={:.0} others_p50_ms={:.0} others_p99_ms={:.0} late_acks={late} routed_back={routed_back} \
         sends_back={} ends_back={} acked={} lost={}",
        times.len(),
        last.percentile(100).unwrap_or_default(),
        others.percentile(50).unwrap_or_default(),
        others.percentile(99).unwrap_or_default(),
        totals.back.sends,
        totals.back.ends,
        totals.acked,
        totals.lost,
    );
    Ok(Outcome {
        title: "ms".to_owned(),
        rows: vec![
            ("the old leader's last acknowledgement", last),
            ("the others' first acknowledgement", others),
        ],
        last: line,
        good: totals.lost == 0
            && late == 0
            && routed_back == 0
            && totals.back == Regressions::default(),
        raw: json!({"setup": facts, "times": times, "back": totals.back, "acked": totals.acked, "lost": totals.lost}),
        file: args.json,
    })
}
