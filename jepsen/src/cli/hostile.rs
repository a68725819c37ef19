//! The command `enemy`: sends hostile requests to a set of real processes on loopback.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use raftmq_testbed::TestbedError;
use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::programs::Servers;

use super::programs;
use super::test::sabotaged;
use crate::checker::verdict::Valid;
use crate::hostile::replay::replay;
use crate::hostile::run::{self, HostilePlan};
use crate::hostile::unauthorized;
use crate::run_dir::{self, RunDirLock};
use raftmq_testbed::faults::FaultyClusterOptions;

#[derive(Args)]
pub struct HostileArgs {
    /// Seed of all requests.
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Most requests.
    #[arg(long, default_value_t = 10_000_000)]
    requests: u64,

    /// Longest time of the attack, seconds.
    #[arg(long, default_value_t = 120)]
    seconds: u64,

    /// Connections at a time.
    #[arg(long, default_value_t = 24)]
    connections: usize,

    /// Restarts of replicas during the attack.
    #[arg(long, default_value_t = 3)]
    restarts: u32,

    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    replicas: u8,

    /// Makes every broker break this promise. The run must then be invalid.
    #[arg(long)]
    sabotage: Option<String>,

    /// Sends the requests kept in DIR again, and prints the first one after which a process has ended.
    #[arg(long, value_name = "DIR")]
    replay: Option<PathBuf>,

    /// Directory of the run [default: below the directory for temporary files].
    #[arg(long)]
    dir: Option<PathBuf>,

    /// Directory of mqnamesrv and mqbroker [default: the one of this program].
    #[arg(long)]
    bin_dir: Option<PathBuf>,

    /// The set requires users. Requests are unsigned, or signed by a user without any permission.
    #[arg(long)]
    outsider: bool,

    /// Keeps the stores of a valid run, too.
    #[arg(long)]
    keep: bool,
}

/// Runs the command. Programs read the last line.
pub async fn run(args: HostileArgs) -> Result<Valid, TestbedError> {
    let name = format!("enemy-{}", args.seed);
    let dir = args.dir.clone();
    let dir = dir.unwrap_or_else(|| std::env::temp_dir().join("raftmq-jepsen").join(name));
    let bin_dir = match &args.bin_dir {
        Some(bin_dir) => bin_dir.clone(),
        None => {
            let own = own_bin_dir()?;
            programs::ensure(&own, args.sabotage.is_some())?;
            own
        }
    };
    let bin_dir = match args.sabotage {
        Some(_) => sabotaged(&bin_dir, &dir.join("bin"))?,
        None => bin_dir,
    };
    let _lock = RunDirLock::acquire(&dir)?;
    run_dir::clear(&dir.join("set"), dir.join("set/logs/namesrv.log").exists())?;
    let mut options = FaultyClusterOptions::new(Servers::RaftMq(bin_dir), dir.join("set"));
    options.replicas = args.replicas.into();
    options.seed = args.seed;
    if args.outsider {
        let secret = dir.join("peer.secret");
        let text = "replicas that hostile requests are sent to\n";
        std::fs::write(&secret, text).map_err(TestbedError::io(&secret))?;
        let settings = unauthorized::settings(&secret.to_string_lossy());
        options.settings.extend(settings);
    }
    if let Some(sabotage) = &args.sabotage {
        options
            .env
            .push(("RAFTMQ_SABOTAGE".to_owned(), sabotage.clone()));
    }
    if let Some(kept) = &args.replay {
        let found = replay(kept, options).await?;
        return Ok(match found {
            None => {
                println!("every process lives");
                Valid::True
            }
            Some(request) => {
                println!("{}", String::from_utf8_lossy(&request));
                Valid::False
            }
        });
    }
    println!("seed {}, in {}", args.seed, dir.display());
    let plan = HostilePlan {
        seed: args.seed,
        requests: args.requests,
        limit: Duration::from_secs(args.seconds),
        connections: args.connections,
        restarts: args.restarts,
        keep: args.keep,
        outsider: args.outsider,
    };
    let outcome = run::run(&plan, options).await?;
    outcome
        .findings
        .iter()
        .for_each(|finding| println!("{finding}"));
    println!("{outcome}");
    Ok(outcome.valid())
}
