//! The command `week`. Each seed runs as a process of this program in namespaces of its own, and leaves its result in a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use raftmq_testbed::TestbedError;
use raftmq_testbed::system::is_root;
use serde_json::{Value, json};

use super::programs;
use crate::checker::verdict::Valid;
use crate::run_dir::{self, RunDirLock};
use crate::settings_file::SettingsFile;
use crate::week::plan::everyday::EverydayStep;
use crate::week::plan::setup::{Feature, Layout, Setup};
use crate::week::plan::shrink::shrink;
use crate::week::plan::sickness::Sickness;
use crate::week::plan::{ChosenStep, Plan};
use crate::week::report::{self, FACTS, PAGE, SUMMARY};
use crate::week::{self, PROGRAMS, RESULTS, SCRIPT};
use raftmq_verify::settings::{AckLevel, FlushMode};

/// The fields of the results in a result line.
const COUNTS: [(&str, &str); 7] = [
    ("acknowledged", "acknowledged-count"),
    ("lost", "lost-count"),
    ("out_of_order", "out-of-order-count"),
    ("early", "early-count"),
    ("failed_steps", "failed-step-count"),
    ("false_claims", "false-claim-count"),
    ("exempt", "exempt-count"),
];
/// The anomalies of which shrinking keeps the first that a run has. Later ones often follow from earlier ones.
const WORST_FIRST: [&str; 4] = ["panic", "false-claim", "failed-step", "lost"];

#[derive(Args)]
pub struct WeekArgs {
    /// The first seed. A seed chooses the cluster, the steps and their machines.
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// How many seeds to run.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    seeds: u32,

    /// Seeds at a time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,

    /// Does these steps in this order: names, or STEP@MACHINE[+FAULT@MACHINE][:slow] as in a printed plan. jepsen/README.md lists
    /// them [default: eight, by the seed].
    #[arg(long, value_delimiter = ',')]
    steps: Vec<ChosenStep>,

    /// Does everyday steps on README's cluster instead, and checks that its sets behave like one broker. Takes
    /// STEP[@TARGET][:quiet] as in a printed plan; jepsen/README.md lists them [default: eight, by the seed].
    #[arg(long, value_name = "STEPS", value_delimiter = ',', num_args = 0..=1, conflicts_with_all = ["steps", "old_bin_dir"])]
    everyday: Option<Vec<EverydayStep>>,

    /// Also makes machines sick between the steps. The faults are stalls, fsync-hangs, packet-loss, large-packets and cut-link
    /// [default: two, by the seed].
    #[arg(long, value_name = "FAULT@MACHINE", value_delimiter = ',', num_args = 0..=1, conflicts_with = "everyday")]
    sick: Option<Vec<Sickness>>,

    /// The machines [default: by the seed; three with --steps, --with or --settings].
    #[arg(long)]
    layout: Option<Layout>,

    /// Differences from the default settings and load [default: by the seed; none with --steps, --layout or --settings].
    #[arg(long, value_delimiter = ',')]
    with: Vec<Feature>,

    /// Runs on the production cluster: short for --with users,tls,round-trip.
    #[arg(long)]
    production: bool,

    /// A broker.conf for all brokers. Its mode decides the promise. The week brings its own names, addresses and paths, and, if the
    /// file enables users or enforces TLS, its own user and certificates.
    #[arg(long, value_name = "FILE")]
    settings: Option<PathBuf>,

    /// The limit of further runs that shrink the first invalid seed; 0 for none.
    #[arg(long, default_value_t = 40)]
    shrink_runs: usize,

    /// Prints the plan of each seed, and runs nothing.
    #[arg(long)]
    dry_run: bool,

    /// Each seed has the directory seed-N in it, which is emptied first [default: below the directory for temporary files].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqbroker, mqnamesrv, mqadmin and mqstore [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Directory of an older mqbroker. The cluster begins with it, and is upgraded, rolled back and upgraded before the first step.
    #[arg(long)]
    old_bin_dir: Option<PathBuf>,

    /// Keeps the whole directory of a valid run, and not only its report.
    #[arg(long)]
    keep: bool,

    /// This is the process of one seed, and --dir is that seed's directory.
    #[arg(long, hide = true, requires_all = ["dir", "bin_dir"])]
    isolated: bool,
}

/// Runs the command. Programs read the last line.
pub async fn run(args: WeekArgs) -> Result<Valid, TestbedError> {
    let plan = |n| plan(&args, args.seed.wrapping_add(u64::from(n)));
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
    let mut needed = PROGRAMS.to_vec();
    let has_name_server = |plan: Plan| plan.setup.layout != Layout::Three;
    if (0..args.seeds).any(|n| plan(n).is_ok_and(has_name_server)) {
        needed.push("mqnamesrv");
    }
    let bin_dir = programs::directory(args.bin_dir.as_deref(), &needed)?;
    let default_dir = || std::env::temp_dir().join("raftmq-jepsen/week");
    let dir = args.dir.clone().unwrap_or_else(default_dir);
    let dir = std::path::absolute(&dir).map_err(TestbedError::io(&dir))?;

    let runs = stream::iter(0..args.seeds).map(async |n| {
        let plan = plan(n)?;
        let (dir, began) = (dir.join(format!("seed-{}", plan.seed)), Instant::now());
        let _lock = match prepare_dir(&dir) {
            Ok(lock) => lock,
            // No page is written, because the directory is somebody else's.
            Err(error) => {
                eprintln!("seed {}: {error}", plan.seed);
                return Ok((plan, Value::Null));
            }
        };
        let results = run_isolated(&plan, &bin_dir, &dir).await;
        let results = results.unwrap_or_else(|error| {
            eprintln!("seed {}: {error}", plan.seed);
            // The page of the seed's own process has more. Without any page, the line above has the reason.
            if !dir.join(PAGE).exists() {
                let _ = report::write_failure(&plan, &dir, &error);
            }
            Value::Null
        });
        let is_valid = valid(&results) == Valid::True;
        print_sentences(&dir, args.seeds > 1 && is_valid);
        print_seed(&plan, &results, began.elapsed());
        if is_valid && !args.keep {
            keep_only_page(&dir).map_err(TestbedError::io(&dir))?;
        } else {
            println!("    kept in {}", dir.display());
        }
        Ok::<_, TestbedError>((plan, results))
    });
    let all: Vec<_> = runs.buffer_unordered(args.jobs.into()).collect().await;
    let all = all.into_iter().collect::<Result<Vec<_>, _>>()?;
    let invalid = all
        .iter()
        .filter(|(_, results)| valid(results) == Valid::False);
    if let Some((plan, results)) = invalid.min_by_key(|(plan, _)| plan.seed) {
        print_shortest(&args, plan, results, &bin_dir, &dir).await;
    }
    let all = Vec::from_iter(all.into_iter().map(|(_, results)| results));
    let worst = all.iter().map(valid).max().unwrap_or(Valid::Unknown);
    let good = all.iter().filter(|one| valid(one) == Valid::True).count();
    let (seeds, counts) = (all.len(), counts(&all));
    let worst_text = text(worst);
    println!("week: seeds={seeds} valid_seeds={good} {counts} valid={worst_text}");
    Ok(worst)
}

fn plan(args: &WeekArgs, seed: u64) -> Result<Plan, TestbedError> {
    let mut features = args.with.clone();
    if args.production {
        features.extend(Feature::PRODUCTION);
    }
    if let Some(file) = &args.settings {
        features.extend(features_of(&SettingsFile::read(file)?));
    }
    let is_chosen = args.layout.is_some() || !features.is_empty() || args.settings.is_some();
    let setup = is_chosen.then(|| Setup {
        layout: args.layout.unwrap_or_default(),
        features: features.into_iter().collect(),
    });
    let mut plan = match &args.everyday {
        Some(chosen) => Plan::everyday(seed, setup, chosen)?,
        None => Plan::with(seed, setup, &args.steps)?,
    };
    if let Some(chosen) = &args.sick {
        plan.add_sicknesses(chosen)?;
    }
    if let Some(file) = &args.settings {
        plan.settings_file = Some(file.canonicalize().map_err(TestbedError::io(file))?);
    }
    if let Some(dir) = &args.old_bin_dir {
        plan.old_bin_dir = Some(programs::directory(Some(dir), &["mqbroker"])?);
        // Version 1.1.0 has another default.
        if plan.setup.flushes() && !plan.setup.has(Feature::MasterFlushes) {
            plan.setup.features.insert(Feature::SyncFlush);
        }
    }
    Ok(plan)
}

/// The features that the clients and the checker must know about.
fn features_of(file: &SettingsFile) -> impl Iterator<Item = Feature> + use<> {
    let features = [
        (file.has_users, Feature::Users),
        (file.has_tls, Feature::Tls),
        (file.ack == AckLevel::Async, Feature::AsyncMaster),
        (file.flush == FlushMode::Async, Feature::AsyncFlush),
        (
            file.flush == FlushMode::Sync && file.ack == AckLevel::Async,
            Feature::SyncFlush,
        ),
        (file.pops_before_commit, Feature::EarlyPops),
    ];
    features
        .into_iter()
        .filter_map(|(is_set, feature)| is_set.then_some(feature))
}

fn keep_only_page(dir: &Path) -> std::io::Result<()> {
    let page = std::fs::read(dir.join(PAGE))?;
    std::fs::remove_dir_all(dir)?;
    std::fs::create_dir(dir)?;
    std::fs::write(dir.join(PAGE), page)
}

/// Shrinks an invalid plan, and prints the flags and the commands that repeat it.
async fn print_shortest(args: &WeekArgs, plan: &Plan, results: &Value, bin_dir: &Path, dir: &Path) {
    let first = anomalies(results).find(|name| *name != "not-covered");
    let worst = WORST_FIRST
        .into_iter()
        .find(|name| anomalies(results).any(|one| one == *name));
    let Some(anomaly) = worst.or(first).filter(|_| args.shrink_runs > 0) else {
        return;
    };
    println!("Shrinking seed {} for the anomaly {anomaly}.", plan.seed);
    let script_in = |dir: &Path| std::fs::read_to_string(dir.join(SCRIPT)).unwrap_or_default();
    let seed_dir = dir.join(format!("seed-{}", plan.seed));
    let scripts = Mutex::new(BTreeMap::from([(plan.flags(), script_in(&seed_dir))]));
    let runs = AtomicUsize::new(0);
    let fails = async |shorter: &Plan| {
        let dir = seed_dir.with_extension(runs.fetch_add(1, Ordering::Relaxed).to_string());
        let Ok(_lock) = prepare_dir(&dir).inspect_err(|error| eprintln!("{error}")) else {
            return false;
        };
        let results = run_isolated(shorter, bin_dir, &dir)
            .await
            .unwrap_or_default();
        let fails = anomalies(&results).any(|one| one == anomaly);
        if fails {
            scripts.lock().insert(shorter.flags(), script_in(&dir));
        }
        // Only disk space depends on it.
        let _ = std::fs::remove_dir_all(&dir);
        fails
    };
    let flags = shrink(plan.clone(), args.jobs.into(), args.shrink_runs, fails)
        .await
        .flags();
    println!(
        "The shortest plan that has failed: ./jepsen/run week {}",
        flags.join(" ")
    );
    for line in scripts
        .lock()
        .get(&flags)
        .into_iter()
        .flat_map(|s| s.lines())
    {
        println!("    {line}");
    }
}

fn anomalies(results: &Value) -> impl Iterator<Item = &str> {
    let names = results["anomaly-types"].as_array().into_iter().flatten();
    names.filter_map(Value::as_str)
}

fn prepare_dir(dir: &Path) -> Result<RunDirLock, TestbedError> {
    let lock = RunDirLock::acquire(dir)?;
    // A run that was interrupted has only its facts, a valid one only its page, and one of 1.0.0 neither.
    let is_earlier_run = run_dir::file_has(&dir.join(FACTS), "SYNC_FLUSH\"")
        || run_dir::file_has(&dir.join(PAGE), "s week, seed ")
        || run_dir::file_has(&dir.join("commands.log"), " machine 0$ mqbroker ");
    run_dir::clear(dir, is_earlier_run)?;
    Ok(lock)
}

/// Runs one seed in an empty directory, and returns its results.
async fn run_isolated(plan: &Plan, bin_dir: &Path, dir: &Path) -> Result<Value, TestbedError> {
    let version = programs::versions(bin_dir, plan.old_bin_dir.as_deref());
    let (path, facts) = (dir.join(FACTS), json!(report::facts(plan, version)?));
    std::fs::write(&path, facts.to_string()).map_err(TestbedError::io(path))?;
    let process = programs::run_isolated("week", dir, bin_dir, plan.flags()).await?;
    let results = std::fs::read(dir.join(RESULTS)).ok();
    match results.and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
        Some(results) => Ok(results),
        // The error has the end of the process's output.
        None => process.check().map(|()| Value::Null),
    }
}

/// Among many seeds, a valid one gets only its verdict.
fn print_sentences(dir: &Path, is_brief: bool) {
    let Ok(summary) = std::fs::read_to_string(dir.join(SUMMARY)) else {
        return;
    };
    let shown = summary
        .lines()
        .next()
        .filter(|_| is_brief)
        .unwrap_or(&summary);
    println!("{shown}\nReport: {}", dir.join(PAGE).display());
}

fn print_seed(plan: &Plan, results: &Value, took: Duration) {
    let (counts, seconds) = (counts(std::slice::from_ref(results)), took.as_secs());
    let valid = text(valid(results));
    println!("{plan} seconds={seconds} {counts} valid={valid}");
    for name in anomalies(results) {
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

pub(super) fn text(valid: Valid) -> &'static str {
    match valid {
        Valid::True => "true",
        Valid::Unknown => "unknown",
        Valid::False => "false",
    }
}
