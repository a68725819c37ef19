//! Kills the leader with kill -9, again and again, and measures how long the set, the name server's route and a Java
//! client are affected.
//!
//! The killed process starts again only after all of them have recovered, so its return helps none of them. With
//! `--restart-after` it returns at once, as under a service manager. The next kill waits until the set is whole, and then
//! for a random time, so that kills do not coincide with timers.

use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use raftmq_benches::samples::{Figure, Samples, ms};
use raftmq_testbed::TestbedError;
use serde::Serialize;
use serde_json::json;

use crate::experiment::{Experiment, ExperimentClients};
use crate::outcome::Outcome;
use crate::sender::{JavaGap, epoch_us};
use crate::{ExperimentArgs, Peer};

/// Longest wait for another master or an acknowledgement: longer than two route updates of a Java client.
const LIMIT: Duration = Duration::from_secs(90);
/// Longest wait for another master after a restart.
const OTHER_MASTER: Duration = Duration::from_secs(5);
/// Longest random pause before a kill. With a client that reads routes more rarely: its interval.
const PAUSE: Duration = Duration::from_millis(500);
/// Longer than a leader's lease, so that a leader which has lost its majority is noticed.
const DOWN: Duration = Duration::from_secs(1);
/// A restarted replica does not vote for so long, with the default settings.
const VOTES_AFTER: Duration = Duration::from_millis(600);

#[derive(Args)]
pub struct KillArgs {
    /// Number of kills [default: 50; with Java servers 10].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    kills: Option<u32>,

    /// Starts the killed process again after so many ms. With --nodes the last set is measured, which it opens last.
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(0..=60_000))]
    restart_after: Option<u64>,

    /// Two brokers in RocketMQ's controller mode. The name server runs the controller, which for RaftMQ is the witness.
    #[arg(long, conflicts_with = "nodes")]
    controller: bool,

    /// The process that is killed.
    #[arg(long, value_enum, default_value_t = Victim::Leader)]
    victim: Victim,

    /// Whose outage the last line reports. The set's own is always measured.
    #[arg(long, value_enum, default_value_t = Client::Probe)]
    client: Client,

    #[command(flatten)]
    experiment: ExperimentArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Victim {
    Leader,
    Follower,
    /// The name server, and with --controller the controller in it.
    Namesrv,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Client {
    /// A prober that asks each replica every 10 ms.
    Probe,
    /// The Java client 5.3.3 with pollNameServerInterval=1000.
    #[value(name = "java-1s")]
    Java1s,
    /// The same client with its default of 30 s.
    #[value(name = "java-30s")]
    Java30s,
}

impl Client {
    fn poll(self) -> Option<Duration> {
        match self {
            Self::Probe => None,
            Self::Java1s => Some(Duration::from_secs(1)),
            Self::Java30s => Some(Duration::from_secs(30)),
        }
    }
}

/// The effects of one kill; times in ms from the kill.
#[derive(Serialize)]
struct Kill {
    victim: String,
    /// Until a replica acknowledged a send.
    set_ms: f64,
    /// Until the name server's route had another master. None: the restarted replica leads again.
    route_ms: Option<f64>,
    /// The longest pause of an application with RaftMQ's client, which reads its routes every 200 ms.
    load_pause_ms: Option<f64>,
    java: Option<JavaGap>,
}

/// Kills and measures.
///
/// # Errors
/// The cluster does not start or recover.
pub async fn run(mut args: KillArgs) -> Result<Outcome, TestbedError> {
    if args.controller && args.experiment.peer == Peer::JavaDledger {
        let why = "DLedger has no controller: take --peer java-master";
        return Err(TestbedError::Failed(why.to_owned()));
    }
    args.experiment.controller = args.controller;
    let is_java = args.experiment.peer != Peer::Raftmq;
    let times = args.kills.unwrap_or(if is_java { 10 } else { 50 });
    let clients = ExperimentClients {
        java_poll: args.client.poll(),
        last_set: args.restart_after.is_some() && args.experiment.nodes,
        ..ExperimentClients::default()
    };
    let mut experiment = Experiment::start(&args.experiment, &clients).await?;
    println!("{}", experiment.describe());
    let facts = experiment.facts();
    let pause = args.client.poll().unwrap_or(PAUSE).max(PAUSE);
    let mut kills = Vec::new();
    for number in 1..=times {
        experiment.wait_whole().await?;
        tokio::time::sleep(VOTES_AFTER).await;
        experiment.settle(pause).await?;
        let restart_after = args.restart_after.map(Duration::from_millis);
        let kill = match args.victim {
            Victim::Leader => one(&mut experiment, restart_after).await?,
            victim => kill_other(&mut experiment, victim).await?,
        };
        println!(
            "kill {number}: {} dead, acknowledged after {} ms, routed after {} ms{}",
            kill.victim,
            Figure(Some(kill.set_ms)),
            Figure(kill.route_ms),
            kill.java.as_ref().map_or(String::new(), |j| format!(
                ", Java after {} ms ({} failed)",
                Figure(Some(j.set_ms)),
                j.failed
            )),
        );
        kills.push(kill);
    }
    experiment.wait_whole().await?;
    let failed = experiment.failed();
    let totals = experiment.finish().await?;
    println!(
        "{} acknowledged; {failed} attempts of the load failed",
        totals.acked
    );

    let set: Samples = kills.iter().map(|k| k.set_ms).collect();
    let java = |of: fn(&JavaGap) -> f64| kills.iter().filter_map(move |k| k.java.as_ref().map(of));
    let java_set: Samples = java(|j| j.set_ms).collect();
    let told = if java_set.is_empty() { &set } else { &java_set };
    let last = format!(
        "kills={times} p50_ms={:.0} p99_ms={:.0} lost={}",
        told.percentile(50).unwrap_or(f64::NAN),
        told.percentile(99).unwrap_or(f64::NAN),
        totals.lost
    );
    let rows = vec![
        (
            "kill to route",
            kills.iter().filter_map(|k| k.route_ms).collect(),
        ),
        (
            "acknowledgement to route",
            kills
                .iter()
                .filter_map(|k| Some(k.route_ms? - k.set_ms))
                .collect(),
        ),
        (
            "longest pause of the load (200 ms poll)",
            kills.iter().filter_map(|k| k.load_pause_ms).collect(),
        ),
        ("Java client: to the set again", java_set.clone()),
        ("Java client: to any set", java(|j| j.any_ms).collect()),
        (
            "Java client: longest pause",
            java(|j| j.longest_pause_ms).collect(),
        ),
        (
            "Java client: failed sends (number)",
            java(|j| j.failed as f64).collect(),
        ),
        ("the set itself: kill to acknowledgement", set.clone()),
    ];
    Ok(Outcome {
        title: "ms".to_owned(),
        rows,
        last,
        good: totals.lost == 0,
        raw: json!({"setup": facts, "kills": kills, "acked": totals.acked, "lost": totals.lost}),
        file: args.experiment.json,
    })
}

/// Kills a process that does not lead, and keeps it down for [`DOWN`] after the next acknowledgement.
async fn kill_other(experiment: &mut Experiment, victim: Victim) -> Result<Kill, TestbedError> {
    let (leader, cluster) = (experiment.master().await?, &experiment.cluster);
    let mut brokers = cluster.brokers.iter().enumerate();
    let follower = brokers.find(|(n, broker)| *n != leader && broker.set == experiment.set);
    let process = match follower.filter(|_| victim == Victim::Follower) {
        Some((_, follower)) => &follower.process,
        None => &cluster.namesrv,
    };
    let killed = Instant::now();
    process.kill();
    experiment.prober.look_after(Instant::now(), usize::MAX);
    experiment.forget_gaps();
    let ack = experiment.first_ack(LIMIT).await?;
    tokio::time::sleep(DOWN).await;
    let load_pause_ms = experiment.load_gap().map(ms);
    process.restart()?;
    Ok(Kill {
        victim: process.name().to_owned(),
        set_ms: ms(ack.acked - killed),
        route_ms: None,
        load_pause_ms,
        java: None,
    })
}

async fn one(
    experiment: &mut Experiment,
    restart_after: Option<Duration>,
) -> Result<Kill, TestbedError> {
    let victim = experiment.master().await?;
    let replicas = experiment.cluster.brokers.len() / experiment.cluster.sets().len();
    let broker = &mut experiment.cluster.brokers[victim];
    let (name, addr) = (broker.process.name().to_owned(), broker.addr.clone());
    let (killed, killed_us) = (Instant::now(), epoch_us());
    // This returns when the process is gone. Later requests can only be answered by the other replicas.
    broker.process.kill();
    let dead_us = epoch_us();
    // A restarted replica may be elected again.
    let not_by = restart_after.map_or(victim % replicas, |_| usize::MAX);
    experiment.prober.look_after(Instant::now(), not_by);
    experiment.forget_gaps();
    let cluster = &experiment.cluster;
    let restart = async {
        let Some(after) = restart_after else {
            return Ok(());
        };
        tokio::time::sleep_until((killed + after).into()).await;
        cluster.brokers[victim].process.restart()
    };
    let route = async {
        let limit = restart_after.map_or(LIMIT, |after| after + OTHER_MASTER);
        match cluster.wait_new_master(&experiment.set, &addr, limit).await {
            Ok(_) => Ok(Some(killed.elapsed())),
            Err(_) if restart_after.is_some() => Ok(None),
            Err(error) => Err(error),
        }
    };
    let (ack, route, ()) = tokio::try_join!(experiment.first_ack(LIMIT), route, restart)?;
    let java = match &mut experiment.java {
        Some(java) => Some(
            java.gap(&experiment.set, (killed_us, dead_us), LIMIT)
                .await?,
        ),
        None => None,
    };
    // The load's client reads its route a little later.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let load_pause_ms = experiment.load_gap().map(ms);
    experiment.cluster.brokers[victim].process.restart()?;
    Ok(Kill {
        victim: name,
        set_ms: ms(ack.acked - killed),
        route_ms: route.map(ms),
        load_pause_ms,
        java,
    })
}
