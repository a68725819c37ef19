//! `mqdemo`: kills and drains brokers of a replicated cluster on this machine under load. With `--serve` it only runs a
//! cluster.

mod course;
mod demo;
mod machines;
mod run;
mod serve;
mod show;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use raftmq_testbed::cluster::{MAX_REPLICAS, MAX_SETS, own_bin_dir};
use raftmq_testbed::programs::Servers;
use raftmq_testbed::stop::StopSignal;
use raftmq_testbed::{ClusterOptions, Layout, TestbedError};

/// `pollNameServerInterval` of the clients of a single set.
const ROUTE_POLL_MS: u64 = 200;
/// Exit status after Ctrl-C, as shells have it.
const INTERRUPTED: u8 = 130;

/// Runs three brokers that hold three sets together. Under load it kills one with -9 and drains another, and counts
/// failed sends and lost messages.
#[derive(Parser, Clone)]
#[command(name = "mqdemo", version)]
struct Args {
    /// Kills the leader of a single set. Plain output. The last line is acked=… consumed=… lost=… duplicated=… election_ms=… gap_ms=…
    #[arg(long, conflicts_with = "serve")]
    check: bool,

    /// Kills the leader of a single set this many times, and restarts it each time.
    #[arg(long, value_name = "N", conflicts_with = "serve", value_parser = clap::value_parser!(u32).range(1..=1000))]
    kills: Option<u32>,

    /// Runs two replicas and a witness in place of three replicas. Without --serve, it kills the leader of a single set.
    #[arg(long, conflicts_with_all = ["replicas", "nodes"])]
    witness: bool,

    /// Leaves the cluster running after the demonstration, until Ctrl-C.
    #[arg(long, conflicts_with_all = ["serve", "check"])]
    stay: bool,

    /// Writes a picture of the run to this file.
    #[arg(long, value_name = "FILE", conflicts_with = "serve")]
    svg: Option<PathBuf>,

    /// Runs a cluster in the foreground until Ctrl-C.
    #[arg(long)]
    serve: bool,

    /// Number of broker sets with --serve.
    #[arg(long, default_value_t = 1, requires = "serve", value_parser = in_range(MAX_SETS))]
    sets: usize,

    /// Number of brokers with --serve. Each holds a replica of every set [default: a broker for each replica].
    #[arg(long, requires = "serve", conflicts_with = "replicas", value_parser = in_range(MAX_REPLICAS))]
    nodes: Option<usize>,

    /// Replicas of each set.
    #[arg(long, default_value_t = 3, value_parser = in_range(MAX_REPLICAS))]
    replicas: usize,

    /// Directory for data and logs [default: a temporary one that is removed].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqnamesrv and mqbroker [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// Port of the name server [default: 9876 with --serve, otherwise a free one].
    #[arg(long, value_name = "PORT")]
    namesrv_port: Option<u16>,

    /// Port of the first broker. The others follow in steps of 10 [default: 10911 with --serve, otherwise free ones].
    #[arg(long, value_name = "PORT")]
    port_base: Option<u16>,

    /// Messages a second.
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,

    /// Kills the leader of a single set, whose clients have this pollNameServerInterval [default: 200; 30000 with several
    /// sets].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(10..=60_000))]
    route_poll_ms: Option<u64>,

    /// Settings of every broker.
    #[arg(last = true, value_name = "KEY=VALUE", value_parser = raftmq_testbed::programs::key_value)]
    settings: Vec<(String, String)>,
}

impl Args {
    /// Whether the demonstration is that of a single set.
    fn has_one_set(&self) -> bool {
        self.check || self.witness || self.kills.is_some() || self.route_poll_ms.is_some()
    }
}

fn in_range(max: usize) -> impl Fn(&str) -> Result<usize, String> + Clone {
    move |text| match text.parse() {
        Ok(n) if (1..=max).contains(&n) => Ok(n),
        _ => Err(format!("a number from 1 to {max} is wanted")),
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    match run(args).await {
        Ok(code) => code,
        Err(e) => {
            eprintln!("mqdemo: {e}");
            ExitCode::FAILURE
        }
    }
}

/// All processes are stopped before this returns, because they belong to the dropped futures.
async fn run(args: Args) -> Result<ExitCode, TestbedError> {
    let mut stop = StopSignal::new()?;
    let (options, _temporary) = options(&args)?;
    if args.serve {
        serve::serve(options, &mut stop).await?;
        return Ok(ExitCode::SUCCESS);
    }
    if !args.has_one_set() {
        let machines = machines::Machines {
            rate: args.rate,
            stay: args.stay,
            svg: args.svg,
        };
        return tokio::select! {
            ended = machines.run(options) => ended,
            () = stop.received() => Ok(ExitCode::from(INTERRUPTED)),
        };
    }
    let demo = demo::Demo {
        plain: args.check,
        kills: args.kills,
        rate: args.rate,
        route_poll: Duration::from_millis(args.route_poll_ms.unwrap_or(ROUTE_POLL_MS)),
        stay: args.stay,
        svg: args.svg,
    };
    tokio::select! {
        ended = demo.run(options) => ended,
        () = stop.received() => Ok(ExitCode::from(INTERRUPTED)),
    }
}

fn options(args: &Args) -> Result<(ClusterOptions, Option<tempfile::TempDir>), TestbedError> {
    let (dir, temporary) = match &args.dir {
        // The servers may run longer than our working directory exists.
        Some(dir) => (
            std::path::absolute(dir).map_err(TestbedError::io(dir))?,
            None,
        ),
        None => {
            let temporary = tempfile::Builder::new()
                .prefix("raftmq-demo.")
                .tempdir()
                .map_err(TestbedError::io(std::env::temp_dir()))?;
            (temporary.path().to_owned(), Some(temporary))
        }
    };
    let (layout, sets) = match args.serve {
        _ if args.witness => (Layout::Controller, args.sets),
        true if args.nodes.is_some() => (Layout::Nodes, args.sets),
        false if !args.has_one_set() => (Layout::Nodes, machines::SETS),
        _ => (Layout::Replicas, args.sets),
    };
    let mut options = ClusterOptions {
        servers: Servers::RaftMq(match &args.bin_dir {
            Some(dir) => dir.clone(),
            None => own_bin_dir()?,
        }),
        dir,
        namesrv_port: 9876,
        port_base: 10911,
        sets,
        replicas: match args.witness {
            true => 2,
            false => args.nodes.unwrap_or(args.replicas),
        },
        layout,
        settings: args.settings.clone(),
        namespaces: None,
        peers_listen_behind: 0,
        wrappers: Vec::new(),
    };
    if !args.serve {
        options.choose_ports()?;
    }
    options.namesrv_port = args.namesrv_port.unwrap_or(options.namesrv_port);
    options.port_base = args.port_base.unwrap_or(options.port_base);
    Ok((options, temporary))
}
