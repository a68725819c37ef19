//! The command `smoke`: short runs that must be valid, and for each promise a run with brokers that break it, which
//! must be invalid. It needs root.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::PossibleValuesParser;
use raftmq_testbed::TestbedError;
use serde_json::Value;

use super::campaign;
use crate::checker::queue_porcupine;
use crate::checker::verdict::Valid;

/// One run.
struct Run {
    name: &'static str,
    args: &'static str,
    control: Option<Control>,
}

/// A broken promise and the checkers that must notice it.
struct Control {
    /// The promise that a sabotaged broker breaks, or a `KEY=VALUE` that weakens the brokers unknown to the checkers.
    sabotage: &'static str,
    /// At least one of these must find it. A run that is invalid for another reason does not count.
    shown_by: &'static [&'static str],
}

/// A run that must be valid.
const fn run_of(name: &'static str, args: &'static str) -> Run {
    Run {
        name,
        args,
        control: None,
    }
}

/// A run that must be invalid.
const fn control(
    name: &'static str,
    args: &'static str,
    sabotage: &'static str,
    shown_by: &'static [&'static str],
) -> Run {
    Run {
        name,
        args,
        control: Some(Control { sabotage, shown_by }),
    }
}

/// Shows a forgotten vote.
const VOTE: &str = "--workload max-offset --nemesis restart-beside-isolated-leader --seconds 26 --hold 1.5 --interval 1 --concurrency 48";
/// Shows a lease that is not checked.
const LEASE: &str = "--workload max-offset --nemesis isolate-leader --seconds 14";

/// Shows that a replica trusts its own clock.
const CLOCK: &str = "--workload log --nemesis clock-days:leader --seconds 14 --hold 8 --interval 1";

/// One of three sets loses its disk in a process that holds them all.
const SETS: &str = "--workload log --nemesis set-disk:leader,transfer --sets 3 --queues 6 --seconds 12 --hold 2 --interval 1";

/// The leaders of three sets move all the time, while machines with a leader are cut off.
const STORM: &str = "--workload log --nemesis drain,transfer,isolate-leader --sets 3 --queues 6 --seconds 18 --hold 3 --interval 1";

/// A pair's master loses its disk, and the slave is promoted.
const LOST_MASTER: &str = "--slaves 1 --nemesis lose-master --flush async --seconds 16";

/// Senders retry at other sets while the leaders of three sets die, stall and move.
const DUPLICATES: &str = "--workload duplicates --nemesis kill:leader,pause:leader,transfer --sets 3 --queues 6 --flush async --seconds 14 --hold 2 --interval 1";

/// Consumers of three sets read from a bucket that misbehaves, while leaders die and stall.
const BUCKET: &str = "--nemesis bucket-errors,bucket-slow,bucket-wrong-bytes,bucket-drop-writes,bucket-lose,kill:leader,pause:leader --overlap --sets 3 --queues 6 --flush async --seconds 45 --hold 2 --interval 1";

/// Nothing can be uploaded for a while, so a segment that is trimmed then is lost.
const BUCKET_DOWN: &str = "--nemesis bucket-down,bucket-hang,kill:leader --overlap --sets 3 --queues 6 --flush async --seconds 24 --hold 4 --interval 1";

/// All runs. Some come with and without the broken promise.
const RUNS: [Run; 32] = [
    run_of(
        "kill-and-pause",
        "--workload log --door grpc --nemesis kill:leader,pause:leader --flush async --seconds 16",
    ),
    run_of(
        "partitions",
        "--workload register --nemesis partition-leader --seconds 14",
    ),
    run_of(
        "power",
        "--workload log --nemesis power:all,power:leader --seconds 18",
    ),
    run_of("pop", "--workload pop --nemesis kill:leader --seconds 10"),
    run_of(
        "pop-before-commit",
        "--workload pop --pop-before-commit --nemesis kill:leader,pause:leader --seconds 16 --hold 2 --interval 1",
    ),
    run_of(
        "pop-fifo",
        "--workload pop-fifo --nemesis kill:leader --seconds 10",
    ),
    run_of("vote", VOTE),
    run_of("lease", LEASE),
    run_of("clock", CLOCK),
    run_of("sets", SETS),
    run_of("storm", STORM),
    run_of("duplicates", DUPLICATES),
    run_of("bucket", BUCKET),
    run_of("bucket-down", BUCKET_DOWN),
    run_of(
        "pair",
        "--slaves 1 --nemesis kill:leader,kill:follower,isolate-leader,wipe-rejoin:follower,swap-master --flush async --seconds 26 --hold 2 --interval 1",
    ),
    run_of(
        "pair-power",
        "--slaves 1 --nemesis power:leader,power:follower --flush async --seconds 16 --hold 2",
    ),
    run_of("pair-lost-master", LOST_MASTER),
    run_of(
        "two-slaves",
        "--slaves 2 --nemesis kill:leader,power:leader,wipe-rejoin:leader --flush async --seconds 20 --hold 2 --interval 1",
    ),
    run_of(
        "witness",
        "--witness --nemesis kill:leader,kill:follower,power:all --seconds 20 --hold 2 --interval 1",
    ),
    run_of(
        "standby",
        "--standby --nemesis kill:leader,isolate-leader --seconds 16 --hold 2",
    ),
    control(
        "control-pair",
        LOST_MASTER,
        "brokerRole=ASYNC_MASTER",
        &["total-queue"],
    ),
    control(
        "control-ack",
        "--workload log --nemesis isolate-leader --seconds 14",
        "ack-before-commit",
        &["total-queue", "log-linear", "consumed-then-lost"],
    ),
    control(
        "control-fsync",
        "--workload log --nemesis power:all --seconds 14",
        "ignore-fsync",
        &["total-queue", "log-linear", "consumed-then-lost"],
    ),
    control(
        "control-vote",
        VOTE,
        "forget-vote",
        &["total-queue", "log-linear", "stale-max-offset", "replicas"],
    ),
    control(
        "control-lease",
        LEASE,
        "skip-lease-check",
        &["log-linear", "stale-max-offset"],
    ),
    control(
        "control-clock",
        CLOCK,
        "trust-own-clock",
        &["total-queue", "log-linear", "consumed-then-lost"],
    ),
    control(
        "control-duplicates",
        DUPLICATES,
        "trust-hash",
        &["total-queue"],
    ),
    control(
        "control-bucket",
        BUCKET_DOWN,
        "trim-before-upload",
        &["total-queue"],
    ),
    control(
        "control-witness",
        "--witness --nemesis power:all --seconds 14",
        "ignore-fsync",
        &["total-queue", "log-linear", "consumed-then-lost"],
    ),
    control(
        "control-standby",
        "--standby --nemesis isolate-leader --seconds 14",
        "ack-before-commit",
        &["total-queue", "log-linear", "consumed-then-lost"],
    ),
    control("control-sets", SETS, "end-together", &["other-sets"]),
    control(
        "control-storm",
        STORM,
        "ack-before-commit",
        &["total-queue", "log-linear", "consumed-then-lost"],
    ),
];

/// Arguments of all runs.
const COMMON: &str = "--interval 2 --hold 4 --recovery-limit-ms 8000";
/// Longest time of one run. Usually it is far shorter.
const LIMIT: Duration = Duration::from_secs(150);
/// Runs that a control gets to be caught. Some broken promises do harm only if a fault strikes at the right moment: an early
/// acknowledgement loses nothing if the entry in flight has reached a follower. A run that must be valid is never repeated.
const CONTROL_ATTEMPTS: u64 = 5;

#[derive(Args)]
pub struct SmokeArgs {
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Directory of all runs [default: below the directory for temporary files].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Leaves out runs with brokers that break a promise. Those brokers need a build of their own.
    #[arg(long)]
    without_controls: bool,

    /// Makes only the runs with these names, such as `sets,power`. `controls` stands for all controls.
    #[arg(long, value_delimiter = ',', value_parser = run_names())]
    only: Vec<String>,

    /// Without porcupine's answer a run is undecided. This is the default where Go is installed.
    #[arg(long)]
    require_porcupine: bool,
}

impl SmokeArgs {
    fn runs(&self) -> impl Iterator<Item = &'static Run> {
        RUNS.iter()
            .filter(|run| run.control.is_none() || !self.without_controls)
            .filter(|run| self.only.is_empty() || self.only.iter().any(|name| run.is_named(name)))
    }

    /// Whether one of the chosen runs needs `mqbroker-sabotaged`.
    pub fn needs_sabotage(&self) -> bool {
        let mut controls = self.runs().filter_map(|run| run.control.as_ref());
        controls.any(|control| !control.sabotage.contains('='))
    }
}

/// Runs the command. Programs read the last line.
pub async fn run(args: &SmokeArgs) -> Result<Valid, TestbedError> {
    let dir = args.dir.clone();
    let dir = dir.unwrap_or_else(|| std::env::temp_dir().join("raftmq-jepsen").join("smoke"));
    let (mut worst, mut acked, mut lost, mut caught) = (Valid::True, 0, 0, 0);
    let go = args.require_porcupine || campaign::has_go();
    let runs: Vec<&Run> = args.runs().collect();
    for run in &runs {
        let name = run.name;
        for attempt in 0..CONTROL_ATTEMPTS {
            println!("== {name}");
            let began = Instant::now();
            let words = words(run, args.seed.wrapping_add(attempt), go);
            let place = dir.join(name);
            let test = campaign::test(&words, &place);
            let Ok(done) = tokio::time::timeout(LIMIT, test).await else {
                eprintln!("{name} did not end");
                worst = worst.max(Valid::Unknown);
                break;
            };
            let done = done?;
            println!("{name} took {} s", began.elapsed().as_secs());
            let Some(control) = &run.control else {
                worst = worst.max(done.valid);
                acked += done.count("acknowledged-count");
                lost += done.count("lost-count");
                break;
            };
            let found = done.findings();
            let what = format!("{}: found by {}", control.sabotage, found.join(", "));
            // Another seed would hide a disagreement.
            if let Some(why) = porcupine_objection(&done.results) {
                println!("not caught, {what}; {why}");
                worst = worst.max(Valid::Unknown);
                break;
            }
            let outcome = control.outcome(done.valid, &found);
            if outcome == Valid::True {
                caught += 1;
                println!("caught, {what}");
                break;
            }
            if attempt + 1 < CONTROL_ATTEMPTS {
                println!("trying the next seed, {what}");
            } else {
                println!("not caught, {what}");
                worst = worst.max(outcome);
            }
        }
    }
    println!(
        "valid={} runs={} acked={acked} lost={lost} controls_caught={caught}/{}",
        worst == Valid::True,
        runs.len(),
        runs.iter().filter(|run| run.control.is_some()).count()
    );
    Ok(worst)
}

/// Why porcupine does not confirm our verdict on the queues. The run's own verdict does not show that if it is invalid.
fn porcupine_objection(results: &Value) -> Option<&str> {
    let verdict = results.get(queue_porcupine::NAME)?;
    let is_undecided = Valid::of_json(verdict.get("valid?")) == Valid::Unknown;
    is_undecided.then(|| verdict["why"].as_str().unwrap_or_default())
}

fn run_names() -> PossibleValuesParser {
    PossibleValuesParser::new(RUNS.iter().map(|run| run.name).chain(["controls"]))
}

impl Run {
    fn is_named(&self, name: &str) -> bool {
        name == self.name || name == "controls" && self.control.is_some()
    }
}

impl Control {
    /// A control that is valid, or is found by other checkers, counts as a failure.
    fn outcome(&self, valid: Valid, found: &[String]) -> Valid {
        match valid {
            Valid::Unknown => Valid::Unknown,
            Valid::False if found.iter().any(|f| self.shown_by.contains(&f.as_str())) => {
                Valid::True
            }
            _ => Valid::False,
        }
    }
}

fn words(run: &Run, seed: u64, go: bool) -> Vec<String> {
    // The run's own arguments come last and override the common ones.
    let all = COMMON.split(' ').chain(run.args.split(' '));
    let mut words: Vec<String> = all.map(str::to_owned).collect();
    words.extend(["--seed".to_owned(), seed.to_string()]);
    if go {
        words.push("--require-porcupine".to_owned());
    }
    if let Some(Control { sabotage, .. }) = run.control {
        let flag = if sabotage.contains('=') {
            "--"
        } else {
            "--sabotage"
        };
        words.extend([flag, sabotage].map(str::to_owned));
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_counts_only_when_the_right_ones_find_it() {
        let control = RUNS.iter().find_map(|run| run.control.as_ref()).unwrap();
        let found =
            |names: &[&str]| -> Vec<String> { names.iter().map(|n| (*n).to_owned()).collect() };
        let outcome = |valid, names: &[&str]| control.outcome(valid, &found(names));
        assert_eq!(
            outcome(Valid::False, &["recovery", "total-queue"]),
            Valid::True
        );
        for other in ["recovery", "panics", "coverage"] {
            assert_eq!(outcome(Valid::False, &[other]), Valid::False);
        }
        assert_eq!(outcome(Valid::True, &[]), Valid::False);
        assert_eq!(outcome(Valid::Unknown, &[]), Valid::Unknown);
    }

    #[test]
    fn a_control_needs_a_decision_of_porcupine_if_that_ran() {
        let results = |valid: Valid| serde_json::json!({"valid?": false, "queue-porcupine": {"valid?": valid.json(), "why": "late"}});
        assert_eq!(porcupine_objection(&results(Valid::Unknown)), Some("late"));
        assert_eq!(porcupine_objection(&results(Valid::False)), None);
        assert_eq!(porcupine_objection(&Value::Null), None);
    }
}
