//! The command line of `mqverify`.

use std::path::PathBuf;

use clap::{Parser, ValueEnum, value_parser};
use raftmq_client::Profile;
use raftmq_remoting::settings_text::host_and_port;

use super::cleanup::RunId;

const AFTER_HELP: &str = "Exit status: 0 the promise held, 1 it was broken, 2 undecided.\n\n\
    Users and TLS work as in mqadmin: RAFTMQ_CREDENTIALS (else $ROCKETMQ_HOME/conf/tools.yml), RAFTMQ_TLS, \
    RAFTMQ_TLS_CERTIFICATE and RAFTMQ_TLS_KEY. Use a super user.";

/// What a set promises for a message that got SEND_OK.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Promise {
    /// It is never lost, as with SYNC_MASTER.
    Sync,
    /// It may be lost in a fail-over, as with ASYNC_MASTER. The report counts such messages.
    Async,
}

/// Checks that a running RaftMQ or RocketMQ cluster keeps what it acknowledges.
#[derive(Parser)]
#[command(name = "mqverify", version, after_help = AFTER_HELP)]
pub struct Args {
    /// Name servers, separated by ';' [default: as in mqadmin].
    #[arg(short = 'n', long, default_value_t = default_name_servers(), hide_default_value = true)]
    pub namesrv: String,

    /// Selects the cluster if the name servers know several.
    #[arg(short = 'c', long)]
    pub cluster: Option<String>,

    /// Checks only these broker sets, separated by commas.
    #[arg(short = 'b', long, value_delimiter = ',')]
    pub sets: Vec<String>,

    /// Sends for this many seconds.
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u32).range(1..))]
    pub seconds: u32,

    /// Writes report.html and the histories into this directory.
    #[arg(long, default_value = "mqverify")]
    pub dir: PathBuf,

    /// Limits the messages and offset commits a second, in all sets together.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..=10_000))]
    pub rate: u32,

    /// Limits the disk space of the messages on one replica of each set together, in MiB. The rate is lowered to fit.
    #[arg(long, default_value_t = 2_048, value_parser = value_parser!(u32).range(1..))]
    pub budget_mib: u32,

    /// Judges by this promise instead of the cluster's mode.
    #[arg(long)]
    pub promise: Option<Promise>,

    /// Sends the gRPC requests to this address. RocketMQ's proxy is checked only with it.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    pub grpc: Option<String>,

    /// Causes the faults in this YAML file, one at a time.
    #[arg(long, value_name = "FILE")]
    pub faults: Option<PathBuf>,

    /// Waits about this many seconds before each fault, once all replicas are back.
    #[arg(long, default_value_t = 5, requires = "faults", value_parser = value_parser!(u16).range(1..))]
    pub interval: u16,

    /// Heals a fault after about this many seconds.
    #[arg(long, default_value_t = 5, requires = "faults", value_parser = value_parser!(u16).range(..=300))]
    pub hold: u16,

    /// Draws the faults and the requests from this seed [default: a new one].
    #[arg(long)]
    pub seed: Option<u64>,

    /// Waits this many seconds at the end for a set that fails its requests, and as long, but at least 30, for a missing message.
    #[arg(long, default_value_t = 120)]
    pub wait: u16,

    /// Judges a long run in rounds of at most this many seconds, each with new topics.
    #[arg(long, default_value_t = 600, value_parser = value_parser!(u32).range(1..=600))]
    pub round_seconds: u32,

    /// Only deletes the topics and groups that this earlier run has left.
    #[arg(long, value_name = "RUN", conflicts_with_all = ["faults", "seconds"])]
    pub clean_up: Option<RunId>,

    /// Does not ask for confirmation.
    #[arg(short = 'y', long)]
    pub yes: bool,
}

fn default_name_servers() -> String {
    // An unusable profile is reported when the user is read.
    Profile::of_tool()
        .unwrap_or_default()
        .default_name_servers()
}

fn address(text: &str) -> Result<String, &'static str> {
    let addr = host_and_port(text).map(|_| text.to_owned());
    addr.ok_or("one address as HOST:PORT")
}
