//! `mqcompare`: measures RaftMQ's modes beside Apache RocketMQ, Kafka and NATS on this machine.
//!
//! [`works`] lists what is measured, [`case`] the clusters, and [`plan`] chooses among them. [`servers`] starts one cluster,
//! [`clusters`] keeps them all, and [`run`] loads them in turn, with mqbench or a [`driver`]. [`results`] stores the reports,
//! [`table`] and [`page`] show them, and [`goals`] judges them. [`scale_tables`] adds the figures of `mqscale` to the page.
//! [`modes`] is another comparison on the same clusters, or on the [`production`] cluster. [`before`] compares two builds.

mod before;
mod case;
mod clusters;
mod curves;
mod driver;
mod goals;
mod modes;
mod page;
mod plan;
mod production;
mod results;
mod rivals;
mod run;
mod scale_tables;
mod servers;
mod table;
mod works;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use raftmq_benches::scale;
use raftmq_testbed::TestbedError;
use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::stop::StopSignal;

use case::Case;
use clusters::FirstLoads;
use plan::Plan;
use results::Results;
use run::Run;
use servers::Paths;
use works::Group;

/// Exit status after Ctrl-C, as shells have it.
const INTERRUPTED: u8 = 130;

/// Runs our brokers and others side by side, loads them in turn, and writes one table and one HTML page. The last line
/// is key=value: ratios of median sends with 1 KiB and 64 in flight, and our processor time a message with 1024.
#[derive(Parser)]
#[command(name = "mqcompare", version)]
struct Args {
    /// Groups to measure [default: all].
    #[arg(long, value_enum, num_args = 1.., value_delimiter = ',')]
    only: Vec<Group>,

    /// Clusters and works to leave out, by the names that --list shows.
    #[arg(long, num_args = 1.., value_parser = known_name)]
    without: Vec<String>,

    /// Measures only these clusters, only these works, or both.
    #[arg(long, num_args = 1.., value_parser = known_name)]
    pick: Vec<String>,

    /// Also Kafka, NATS JetStream, and RaftMQ with RocketMQ's Java client. benches/rivals/install installs them.
    #[arg(long)]
    rivals: bool,

    /// The directory with mqbroker, mqnamesrv, mqbench, mqdelay and mqfloor [default: that of this binary].
    #[arg(long, value_name = "DIR", value_parser = build_dir)]
    bin_dir: Option<PathBuf>,

    /// Also clusters of another build: the directory with its mqbroker and mqnamesrv.
    #[arg(long, value_name = "DIR", value_parser = build_dir)]
    before: Option<PathBuf>,

    /// The whole matrix, 5 rounds of 3 s; without it what matters most, 3 rounds of 2 s.
    #[arg(long)]
    full: bool,

    /// The default.
    #[arg(long, conflicts_with = "full")]
    short: bool,

    /// Rounds.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,

    /// Time of each load, s; up to one more before it is not measured.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: Option<u64>,

    /// How long a Java broker is loaded before it is measured, s. The load goes on while its rate rises.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(1..=600))]
    first_load: u64,

    /// The same for ours, s.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=600))]
    own_first_load: u64,

    /// The same for Kafka, s. RocketMQ's Java client gets a third of it.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=600))]
    kafka_first_load: u64,

    /// Shows groups, works and cases, and ends.
    #[arg(long)]
    list: bool,

    /// Keeps the results of cells that are not measured now.
    #[arg(long)]
    append: bool,

    /// Measures nothing: only the table and the page, of the results that are there.
    #[arg(long)]
    table_only: bool,

    /// Lines of JSON, one for each load. The page is written beside them, as .html.
    #[arg(
        long,
        default_value = "compare.jsonl",
        default_value_if("modes", "true", "modes.jsonl")
    )]
    results: PathBuf,

    /// A document whose table is replaced.
    #[arg(long)]
    write: Option<PathBuf>,

    /// What is measured and when, for the table.
    #[arg(long, default_value = "unknown")]
    commit: String,

    /// The script that starts a Java server.
    #[arg(long, default_value = "benches/java-peer/run")]
    java_run: PathBuf,

    /// The script that starts Kafka, NATS and the drivers.
    #[arg(long, default_value = "benches/rivals/run")]
    rivals_run: PathBuf,

    /// Ports from here on, 1000 of them [default: free ones].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1024..=64_000))]
    port: Option<u16>,

    #[command(flatten)]
    modes: modes::Options,
}

impl Args {
    fn first_loads(&self) -> FirstLoads {
        FirstLoads {
            own: self.own_first_load,
            rocketmq: self.first_load,
            kafka: self.kafka_first_load,
        }
    }
}

fn known_name(name: &str) -> Result<String, &'static str> {
    let has = |work: &works::Work| work.name == name;
    match works::WORKS.iter().any(has) || Case::ALL.iter().any(|case| case.name() == name) {
        true => Ok(name.to_owned()),
        false => Err("no cluster and no work has this name: see --list"),
    }
}

fn build_dir(dir: &str) -> Result<PathBuf, String> {
    let dir = std::path::absolute(dir).map_err(|e| e.to_string())?;
    match ["mqbroker", "mqnamesrv"]
        .into_iter()
        .find(|name| !dir.join(name).is_file())
    {
        Some(name) => Err(format!("there is no {name} in it")),
        None => Ok(dir),
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Args::parse()).await {
        Ok(code) => code,
        Err(e) => {
            eprintln!("mqcompare: {e}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: Args) -> Result<ExitCode, TestbedError> {
    let plan = Plan::of(&args);
    if args.list {
        list(&plan);
        return Ok(ExitCode::SUCCESS);
    }
    let mut stop = StopSignal::new()?;
    let work = tempfile::Builder::new()
        .prefix("raftmq-compare.")
        .tempdir()
        .map_err(TestbedError::io(std::env::temp_dir()))?;
    let paths = Paths {
        bin_dir: args.bin_dir.clone().map_or_else(own_bin_dir, Ok)?,
        java_run: std::path::absolute(&args.java_run).map_err(TestbedError::io(&args.java_run))?,
        rivals_run: std::path::absolute(&args.rivals_run)
            .map_err(TestbedError::io(&args.rivals_run))?,
        before: args.before.clone(),
        work: work.path().to_owned(),
        port: args.port,
    };
    if args.modes.is_wanted {
        return tokio::select! {
            done = modes::run(&args, &paths) => done.map(|()| ExitCode::SUCCESS),
            () = stop.received() => Ok(ExitCode::from(INTERRUPTED)),
        };
    }
    if plan.jobs.is_empty() && !args.table_only {
        let why =
            "these flags leave nothing to measure: see --list, --rivals, --before and --modes";
        return Err(TestbedError::Failed(why.to_owned()));
    }
    let keep = args.append || args.table_only;
    let mut results = Results::open(&args.results, &args.commit, keep, |line| {
        plan.replaces(line)
    })?;
    let run = Run::new(&paths, &plan, &mut results);
    tokio::select! {
        // Everything that was started ends with the future that holds it.
        done = run.all() => done?,
        () = stop.received() => return Ok(ExitCode::from(INTERRUPTED)),
    }
    let facts = facts(&args, &results);
    let table = table::markdown(&results, &facts, table::notes(&results));
    println!("{table}");
    let page = args.results.with_extension("html");
    if page != args.results {
        let scale_file = args.results.with_file_name(scale::FILE_NAME);
        // The file may be something else, even these results.
        let figures = scale::read(&scale_file).unwrap_or_else(|error| {
            eprintln!("mqcompare: the page has no figures of mqscale: {error}");
            Vec::new()
        });
        let html = page::html(&results, &facts, &scale_tables::html(&figures));
        std::fs::write(&page, html).map_err(TestbedError::io(&page))?;
        println!("The page with charts: {}", page.display());
    }
    if let Some(document) = &args.write {
        // The manual says what was measured, and not what the developers aim at.
        let notes = table::notes(&results).filter(|(title, _)| *title != table::GOALS);
        let table = table::markdown(&results, &facts, notes);
        table::write_into(document, "make bench-compare", &table)?;
    }
    println!("{}", table::last_line(&results));
    Ok(ExitCode::SUCCESS)
}

fn list(plan: &Plan) {
    for jobs in plan.jobs.chunk_by(|a, b| a.work.group == b.work.group) {
        println!("{}", jobs[0].work.group.name());
        for job in jobs {
            let cases: Vec<_> = job.cases.iter().map(|c| c.name()).collect();
            println!("  {}: {}", job.work.name, cases.join(", "));
        }
    }
    println!("\nclusters");
    for case in Case::ALL {
        println!("  {}: {}", case.name(), case.description());
    }
}

/// What the figures belong to.
fn facts(args: &Args, results: &Results) -> Vec<String> {
    let file = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|l| l.starts_with(name));
        let value = line.and_then(|l| l.split_once(':'));
        value.map_or_else(String::new, |(_, v)| v.trim().to_owned())
    };
    let memory = field(&file("/proc/meminfo"), "MemTotal");
    let memory = memory.trim_end_matches(" kB").parse().unwrap_or(0.0) / 1_048_576.0;
    let mut of: Vec<_> = results.all.iter().map(|l| l.commit.as_str()).collect();
    of.sort();
    of.dedup();
    // A page of the manual describes the code that it comes with.
    let commits = match args.write {
        Some(_) => String::new(),
        None => format!(" Commit {}.", of.join(", ")),
    };
    vec![format!(
        "{} processors ({}), {memory:.0} GiB, Linux {}; load average {} at the end.{commits}",
        std::thread::available_parallelism().map_or(0, usize::from),
        field(&file("/proc/cpuinfo"), "model name"),
        file("/proc/sys/kernel/osrelease").trim(),
        file("/proc/loadavg").split(' ').next().unwrap_or_default(),
    )]
}
