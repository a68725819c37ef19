//! `--modes` measures the cost of sync and async replication in RaftMQ and RocketMQ, for each flush mode and delay between the replicas.
//!
//! The clusters take turns under one set of conditions, and then under the next. So the [`report`] compares only
//! within a set of conditions.

mod report;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::value_parser;
use raftmq_benches::modes::Load;
use raftmq_testbed::TestbedError;
use raftmq_testbed::system::is_root;
use serde_json::{Value, json};

use super::case::{Case, Conditions, Flush, Topology};
use super::clusters::{self, RunningCases};
use super::results::Results;
use super::run::summary;
use super::servers::Paths;
use super::{Args, facts, table};
use report::Report;

/// In the order of the columns.
const CASES: [Case; 8] = [
    Case::Raftmq3Async,
    Case::Raftmq3Sync,
    Case::Raftmq3All,
    Case::JavaAsync2,
    Case::JavaSync2,
    Case::JavaDledger,
    Case::Raftmq3AsyncBefore,
    Case::Raftmq3Before,
];
const ROUNDS: u32 = 5;
const SECONDS: u64 = 10;
/// At a fixed rate this limit only matters when the cluster cannot keep up.
const MAX_IN_FLIGHT: u32 = 1024;

#[derive(clap::Args)]
#[command(next_help_heading = "The cost of the replication modes")]
pub struct Options {
    /// Measures that instead, by default in 5 rounds of 10 s, which take 80 minutes. --pick and --without choose clusters.
    #[arg(id = "modes", long = "modes", conflicts_with_all = ["only", "rivals", "full", "short", "append", "list"])]
    pub is_wanted: bool,

    /// RaftMQ's cluster. RocketMQ gets the same links and the same protection of clients; DLedger runs only on loopback.
    #[arg(long, requires = "modes", default_value = "loopback")]
    cluster: Topology,

    /// The flush modes.
    #[arg(
        long,
        requires = "modes",
        value_delimiter = ',',
        default_value = "async,sync"
    )]
    flush: Vec<Flush>,

    /// The delays between two replicas in each direction, ms.
    #[arg(long, requires = "modes", value_delimiter = ',', default_value = "0,0.5,2", value_parser = delay)]
    delay_ms: Vec<Duration>,

    /// Other delays for SYNC_FLUSH [default: those of --delay-ms].
    #[arg(long, requires = "modes", value_delimiter = ',', value_parser = delay)]
    sync_flush_delay_ms: Option<Vec<Duration>>,

    /// The rates at which latency is measured, messages a second.
    #[arg(long, requires = "modes", value_delimiter = ',', default_value = "1000", value_parser = value_parser!(u32).range(1..=2_000_000))]
    rates: Vec<u32>,

    /// The numbers of sends in flight at which the rate is measured.
    #[arg(long, requires = "modes", value_delimiter = ',', default_value = "256", value_parser = value_parser!(u32).range(1..=65_536))]
    in_flight: Vec<u32>,
}

fn delay(text: &str) -> Result<Duration, &'static str> {
    let ms = text.parse().ok().filter(|ms| (0.0..=100.0).contains(ms));
    let ms: f64 = ms.ok_or("a number from 0 to 100")?;
    Ok(Duration::from_micros((ms * 1e3).round() as u64))
}

impl Options {
    fn conditions(&self) -> Vec<Conditions> {
        let with = |flush: Flush| {
            let own = self
                .sync_flush_delay_ms
                .as_ref()
                .filter(|_| flush == Flush::Sync);
            let delays = own.unwrap_or(&self.delay_ms).iter().copied();
            delays.map(move |peer_delay| Conditions {
                topology: self.cluster,
                flush,
                peer_delay,
            })
        };
        self.flush.iter().copied().flat_map(with).collect()
    }

    fn loads(&self) -> Vec<Load> {
        let rates = self.rates.iter().copied().map(Load::Rate);
        let in_flight = self.in_flight.iter().copied().map(Load::InFlight);
        rates.chain(in_flight).collect()
    }
}

/// `SYNC_FLUSH, 0.5 ms`
fn name_of(conditions: Conditions) -> String {
    let ms = conditions.peer_delay.as_micros() as f64 / 1e3;
    let flush = conditions.flush.name();
    match conditions.topology {
        Topology::Loopback => format!("{flush}, {ms} ms"),
        _ => format!("{flush}, {} ms round trip", ms * 2.0),
    }
}

/// The name of a load in the results.
fn work_name(conditions: Conditions, load: Load) -> String {
    format!("{}, {load}", name_of(conditions))
}

/// # Errors
/// The flags are wrong, or results cannot be written. Failed measurements are results.
pub async fn run(args: &Args, paths: &Paths) -> Result<(), TestbedError> {
    let is_in = |names: &[String], case: &Case| names.iter().any(|name| name == case.name());
    let is_wanted = |case: &Case| {
        (args.pick.is_empty() || is_in(&args.pick, case)) && !is_in(&args.without, case)
    };
    let on_loopback = args.modes.cluster == Topology::Loopback;
    let available = CASES.into_iter().filter(|case| match case {
        Case::JavaDledger => on_loopback,
        _ => !case.is_before() || args.before.is_some(),
    });
    let cases = Vec::from_iter(available.clone().filter(is_wanted));
    if cases.is_empty() || args.rounds == Some(1) {
        let names = Vec::from_iter(available.map(Case::name)).join(", ");
        let why = format!("--modes needs two rounds or more, and some of these clusters: {names}");
        return Err(TestbedError::Failed(why));
    }
    if !(on_loopback || args.table_only || is_root()) {
        let why = "this --cluster needs root for its network namespaces";
        return Err(TestbedError::Failed(why.to_owned()));
    }
    let mut results = Results::open(&args.results, &args.commit, args.table_only, |_| false)?;
    if !args.table_only {
        measure(args, paths, &cases, &mut results).await?;
    }
    let report = Report::new(&args.modes, &cases, &results, facts(args, &results));
    print!("{}", report.text());
    let page = args.results.with_extension("html");
    if page != args.results {
        std::fs::write(&page, report.html()).map_err(TestbedError::io(&page))?;
        println!("\nThe page with charts: {}", page.display());
    }
    match &args.write {
        Some(document) => table::write_into(document, "make bench-modes", &report.markdown()),
        None => Ok(()),
    }
}

async fn measure(
    args: &Args,
    paths: &Paths,
    cases: &[Case],
    results: &mut Results,
) -> Result<(), TestbedError> {
    let mut running = RunningCases::new(paths, args.first_loads());
    let (began, seconds) = (Instant::now(), args.seconds.unwrap_or(SECONDS));
    for conditions in args.modes.conditions() {
        running.keep_only(conditions, &BTreeSet::from_iter(cases.iter().copied()));
        for round in 1..=args.rounds.unwrap_or(ROUNDS) {
            // Another cluster begins each round, so that none is always the first.
            let turns = cases.iter().cycle().skip(round as usize - 1);
            for case in turns.take(cases.len()).copied() {
                if case.is_java()
                    && running.first_time(case.runs_on(conditions.topology), "all loads")
                {
                    for load in args.modes.loads() {
                        // A new kind of load makes a JVM compile again. A lasting failure is recorded below.
                        let _ = turn(&mut running, case, load, 1).await;
                    }
                }
                // A turn has all loads, because a cluster needs time to recover from each pause.
                for load in args.modes.loads() {
                    let report = turn(&mut running, case, load, seconds).await;
                    let report = report.unwrap_or_else(|error| {
                        running.end(case);
                        json!({"failed": error.to_string()})
                    });
                    let work = work_name(conditions, load);
                    eprintln!(
                        "mqcompare: {:>4} s  round {round}  {:<16} {work}: {}",
                        began.elapsed().as_secs(),
                        case.name(),
                        summary(&report)
                    );
                    let names = (conditions.topology.group(), work.as_str());
                    results.push(names, case, round, Some(seconds), report)?;
                }
                running.make_room(case).await;
            }
        }
    }
    Ok(())
}

async fn turn(
    running: &mut RunningCases<'_>,
    case: Case,
    load: Load,
    seconds: u64,
) -> Result<Value, TestbedError> {
    let (in_flight, flags) = match load {
        Load::Rate(rate) => (MAX_IN_FLIGHT, format!("--rate {rate}")),
        Load::InFlight(count) => (count, String::new()),
    };
    let sends = clusters::Load {
        flags,
        ..clusters::Load::sends(1024, in_flight, seconds)
    };
    running.activate(case).await?;
    running.load(case, &sends.with_lead_in(case)).await
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn in_namespaces_only_another_flush_mode_restarts_the_clusters() {
        let kept = |cluster| {
            let flags = [
                "mqcompare",
                "--modes",
                "--sync-flush-delay-ms=0.5",
                "--cluster",
                cluster,
            ];
            let all = Args::parse_from(flags).modes.conditions();
            Vec::from_iter(all.windows(2).map(|pair| pair[0].can_change_to(pair[1])))
        };
        assert_eq!(kept("production"), [true, true, false]);
        assert_eq!(kept("loopback"), [false; 3]);
    }
}
