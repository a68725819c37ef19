//! The command `week`. Each seed runs as a process of this program in namespaces of its own, and leaves its result in a file.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::{StreamExt, stream};
use raftmq_testbed::TestbedError;
use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::machines::isolated;
use raftmq_testbed::process::{Program, ServerProcess};
use raftmq_testbed::system::is_root;
use serde_json::Value;

use super::programs;
use crate::checker::verdict::Valid;
use crate::week::plan::{Plan, Step};
use crate::week::{self, PROGRAMS, RESULTS};

/// How often the end of a seed's process is looked for.
const POLL: Duration = Duration::from_millis(200);
/// The fields of the results in a result line.
const COUNTS: [(&str, &str); 5] = [
    ("acknowledged", "acknowledged-count"),
    ("lost", "lost-count"),
    ("out_of_order", "out-of-order-count"),
    ("early", "early-count"),
    ("failed_steps", "failed-step-count"),
];

#[derive(Args)]
pub struct WeekArgs {
    /// The first seed. A seed chooses the steps and their machines.
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// How many seeds to run.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    seeds: u32,

    /// Seeds at a time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,

    /// Does these steps in this order, each at most once [default: four faults and four operations, by the seed].
    #[arg(long, value_delimiter = ',')]
    steps: Vec<Step>,

    /// Prints the plan of each seed, and runs nothing.
    #[arg(long)]
    dry_run: bool,

    /// Each seed has the directory seed-N in it, which is emptied first [default: below the directory for temporary files].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqbroker, mqadmin and mqstore [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Keeps the directory of a valid run, too.
    #[arg(long)]
    keep: bool,

    /// This is the process of one seed, and --dir is that seed's directory.
    #[arg(long, hide = true, requires_all = ["dir", "bin_dir"])]
    isolated: bool,
}

/// Runs the command. Programs read the last line.
pub async fn run(args: WeekArgs) -> Result<Valid, TestbedError> {
    let plan = |n| Plan::new(args.seed.wrapping_add(u64::from(n)), &args.steps);
    let first = plan(0)?;
    if let (true, Some(dir), Some(bin_dir)) = (args.isolated, &args.dir, &args.bin_dir) {
        return week::run(&first, bin_dir, dir).await;
    }
    if args.dry_run {
        for n in 0..args.seeds {
            println!("{}", plan(n)?);
        }
        return Ok(Valid::True);
    }
    if !is_root() {
        return Err(TestbedError::Failed("week needs root".to_owned()));
    }
    let bin_dir = bin_dir(&args)?;
    let default_dir = || std::env::temp_dir().join("raftmq-jepsen/week");
    let dir = args.dir.clone().unwrap_or_else(default_dir);
    let dir = std::path::absolute(&dir).map_err(TestbedError::io(&dir))?;

    let runs = stream::iter(0..args.seeds).map(async |n| {
        let plan = plan(n)?;
        let (dir, began) = (dir.join(format!("seed-{}", plan.seed)), Instant::now());
        let results = run_isolated(&args, plan.seed, &bin_dir, &dir).await;
        let results = results.unwrap_or_else(|error| {
            eprintln!("seed {}: {error}", plan.seed);
            Value::Null
        });
        print_seed(&plan, &results, began.elapsed());
        if valid(&results) == Valid::True && !args.keep {
            std::fs::remove_dir_all(&dir).map_err(TestbedError::io(&dir))?;
        } else {
            println!("    kept in {}", dir.display());
        }
        Ok::<_, TestbedError>(results)
    });
    let all: Vec<_> = runs.buffer_unordered(args.jobs.into()).collect().await;
    let all = all.into_iter().collect::<Result<Vec<_>, _>>()?;
    let worst = all.iter().map(valid).max().unwrap_or(Valid::Unknown);
    let good = all.iter().filter(|one| valid(one) == Valid::True).count();
    let (seeds, counts) = (all.len(), counts(&all));
    let worst_text = text(worst);
    println!("week: seeds={seeds} valid_seeds={good} {counts} valid={worst_text}");
    Ok(worst)
}

fn bin_dir(args: &WeekArgs) -> Result<PathBuf, TestbedError> {
    let bin_dir = match &args.bin_dir {
        Some(given) => std::path::absolute(given).map_err(TestbedError::io(given))?,
        None => {
            let own = own_bin_dir()?;
            programs::build_under_cargo(&own, &PROGRAMS)?;
            own
        }
    };
    let mut paths = PROGRAMS.iter().map(|name| bin_dir.join(name));
    match paths.find(|path| !path.is_file()) {
        Some(missing) => Err(TestbedError::NoProgram(missing)),
        None => Ok(bin_dir),
    }
}

/// Runs one seed and returns its results.
async fn run_isolated(
    args: &WeekArgs,
    seed: u64,
    bin_dir: &Path,
    dir: &Path,
) -> Result<Value, TestbedError> {
    if dir.exists() {
        std::fs::remove_dir_all(dir).map_err(TestbedError::io(dir))?;
    }
    std::fs::create_dir_all(dir).map_err(TestbedError::io(dir))?;
    let mut line = vec![
        "week".to_owned(),
        "--isolated".to_owned(),
        format!("--seed={seed}"),
        format!("--dir={}", dir.display()),
        format!("--bin-dir={}", bin_dir.display()),
    ];
    line.extend(args.steps.iter().map(|step| format!("--steps={step}")));
    let process = ServerProcess::start(isolated(Program {
        name: "the run".to_owned(),
        path: std::env::current_exe().map_err(TestbedError::io("this program"))?,
        args: line,
        log: dir.join("run.log"),
    }))?;
    while process.ended().is_none() {
        tokio::time::sleep(POLL).await;
    }
    let results = std::fs::read(dir.join(RESULTS)).ok();
    match results.and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
        Some(results) => Ok(results),
        // The error has the end of the process's output.
        None => process.check().map(|()| Value::Null),
    }
}

fn print_seed(plan: &Plan, results: &Value, took: Duration) {
    let (counts, seconds) = (counts(std::slice::from_ref(results)), took.as_secs());
    let valid = text(valid(results));
    println!("{plan} seconds={seconds} {counts} valid={valid}");
    let anomalies = results["anomaly-types"].as_array().into_iter().flatten();
    for name in anomalies.filter_map(Value::as_str) {
        let count = &results[format!("{name}-count")];
        println!("    {name} ({count}), first: {}", results[name][0]);
    }
}

fn counts(all: &[Value]) -> String {
    let sum = |field: &str| -> u64 { all.iter().filter_map(|one| one[field].as_u64()).sum() };
    let counts = COUNTS.map(|(name, field)| format!("{name}={}", sum(field)));
    counts.join(" ")
}

fn valid(results: &Value) -> Valid {
    Valid::of_json(results.get("valid?"))
}

fn text(valid: Valid) -> &'static str {
    match valid {
        Valid::True => "true",
        Valid::Unknown => "unknown",
        Valid::False => "false",
    }
}
