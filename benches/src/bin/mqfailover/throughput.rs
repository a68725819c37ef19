//! The throughput of sets whose replicas share processes, beside that of a process for each replica. Both clusters run
//! one after the other, again and again, so that a slower moment of the machine meets both.

use clap::Args;
use raftmq_benches::samples::Samples;
use raftmq_testbed::TestbedError;
use serde_json::json;

use crate::ExperimentArgs;
use crate::clusters::{self, bin_dir};
use crate::load::mqbench;
use crate::outcome::Outcome;

/// Sets unless another number is given.
const SETS: u8 = 3;

#[derive(Args)]
pub struct ThroughputArgs {
    /// Number of runs of each cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    times: u32,

    /// Length of each, seconds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,

    /// Compares two replicas and a witness with three replicas instead, each in a process of its own.
    #[arg(long)]
    controller: bool,

    #[command(flatten)]
    experiment: ExperimentArgs,
}

/// Measures both.
///
/// # Errors
/// A cluster does not start, or mqbench fails.
pub async fn run(args: ThroughputArgs) -> Result<Outcome, TestbedError> {
    let sets = args.experiment.sets.unwrap_or(SETS);
    let seconds = args.seconds.to_string();
    let load = ["-t", "Throughput", "--warm-up", "2", "--seconds", &seconds];
    let (mut together, mut apart) = (Samples::default(), Samples::default());
    for number in 1..=args.times {
        for (is_first, rates) in [(true, &mut together), (false, &mut apart)] {
            let experiment = ExperimentArgs {
                sets: Some(sets),
                nodes: is_first && !args.controller,
                controller: is_first && args.controller,
                ..args.experiment.clone()
            };
            let running = clusters::start(&experiment, None).await?;
            let report = mqbench(&bin_dir(&experiment)?, &running.cluster, &load).await?;
            running.cluster.stop();
            rates.push(report["messages_per_second"].as_f64().unwrap_or_default());
        }
        println!("{number} of {} runs of each", args.times);
    }
    let median = |rates: &Samples| rates.percentile(50).unwrap_or(f64::NAN);
    let (one, several) = (median(&together), median(&apart));
    let ratio = one / several;
    let (key, other_key, row, other_row) = match args.controller {
        true => (
            "witness",
            "three",
            "two replicas and a witness",
            "three replicas",
        ),
        false => (
            "together",
            "apart",
            "replicas of all sets in one process",
            "a process for each replica",
        ),
    };
    Ok(Outcome {
        title: "messages a second".to_owned(),
        last: format!("sets={sets} {key}={one:.0} {other_key}={several:.0} ratio={ratio:.2}"),
        good: true,
        raw: json!({"sets": sets, key: one, other_key: several}),
        rows: vec![(row, together), (other_row, apart)],
        file: args.experiment.json,
    })
}
