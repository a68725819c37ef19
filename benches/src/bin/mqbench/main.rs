//! `mqbench`: load for any RocketMQ broker over the remoting protocol, and what it costs.

mod answer;
mod compare;
mod connection;
mod consume;
mod due_time;
mod end_to_end;
mod in_flight;
mod measure;
mod open_loop;
mod page;
mod pop;
mod probe;
mod processor_speed;
mod produce;
mod puller;
mod report;
mod sender;
mod socket;
mod stats;
mod template;
mod timeline;
mod topics;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use raftmq_client::Admin;
use raftmq_testbed::TestbedError;
use raftmq_testbed::stop::StopSignal;

/// Exit status after Ctrl-C, as shells have it.
const INTERRUPTED: u8 = 130;

/// Sends with a fixed number of messages in flight or at a fixed rate, consumes, or does both. SIGUSR1 ends the
/// measurement early.
#[derive(Parser, Clone)]
#[command(name = "mqbench", version)]
struct Args {
    /// What to do.
    #[arg(long, value_enum, default_value_t = Mode::Produce)]
    mode: Mode,

    /// Name servers, host:port separated by ';' [default: $NAMESRV_ADDR or 127.0.0.1:9876].
    #[arg(short = 'n', long, default_value_t = namesrv(), hide_default_value = true)]
    namesrv: String,

    /// Topic. It is created on every master if it is missing. --mode compare always uses mqbench-compare.
    #[arg(
        short = 't',
        long,
        default_value = "mqbench",
        default_value_if("mode", "compare", compare::TOPIC)
    )]
    topic: String,

    /// Number of topics. Further ones get -1, -2, … after the name.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    topics: u32,

    /// Queues of a topic on each master.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(i32).range(1..=1024))]
    queues: i32,

    /// Sets the topic attribute duplicate.window, seconds; 0 turns it off. Every message has a unique id in any case.
    #[arg(long, value_name = "SECONDS", conflicts_with = "raw_addr")]
    duplicate_window: Option<u32>,

    /// Sends in flight, as if so many threads sent and waited; with --rate, the most. With --mode pop: consumers.
    #[arg(short = 'w', long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    inflight: u32,

    /// Starts this many messages a second, whether answers come or not. Latencies count from the time a message was
    /// due. Failed messages are not sent again.
    #[arg(long, conflicts_with = "messages", value_parser = clap::value_parser!(u32).range(1..=2_000_000))]
    rate: Option<u32>,

    /// Stops after this many messages; --seconds is then the longest time.
    #[arg(long)]
    messages: Option<u64>,

    /// Length of a body, bytes.
    #[arg(short = 's', long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=4_194_304))]
    size: u32,

    /// Messages in one send; from 2 on with SEND_BATCH_MESSAGE.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    send_batch: u32,

    /// Sends need no answer. A message counts when it is written to its connection.
    #[arg(long, requires = "rate")]
    oneway: bool,

    /// Number of tags. Messages get tag0, tag1, … in turn.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    tags: Option<u32>,

    /// Gives each message a key of its own.
    #[arg(long)]
    keys: bool,

    /// Connections to each master. Consumers open as many more.
    #[arg(short = 'c', long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    connections: u32,

    /// Measured time, seconds. In other modes: the longest time. With --mode compare: of each load, by default 2.
    #[arg(long, default_value_t = 10, default_value_if("mode", "compare", "2"), value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,

    /// Time before the measurement, seconds; also a fraction. With --mode compare: by default 0.5.
    #[arg(long, default_value_t = 2.0, default_value_if("mode", "compare", "0.5"), value_parser = warm_up_seconds)]
    warm_up: f64,

    /// Longest wait for an answer, ms.
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(u64).range(1..=600_000))]
    timeout_ms: u64,

    /// Headers in RocketMQ's binary form instead of JSON.
    #[arg(long)]
    binary: bool,

    /// Most messages of one pull or pop.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(i32).range(1..=1024))]
    batch: i32,

    /// With --mode pop: acknowledges each message by a request of its own.
    #[arg(long)]
    single_acks: bool,

    /// With --mode pop: acknowledges nothing, so that messages stay in flight.
    #[arg(long, conflicts_with = "single_acks")]
    no_acks: bool,

    /// Consumer group.
    #[arg(short = 'g', long, default_value = "mqbench")]
    group: String,

    /// With --mode end-to-end: number of consumer groups. Further ones get -1, -2, … after the name. Each group reads
    /// everything.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    consumers: u32,

    /// Tags to consume, separated by ||.
    #[arg(long, default_value = "*")]
    tag: String,

    /// Decodes all consumed messages and compares their checksums.
    #[arg(long)]
    verify: bool,

    /// With --mode produce: sends to this address without a name server.
    #[arg(long, value_name = "HOST:PORT")]
    raw_addr: Option<String>,

    /// Writes a line of JSON for every measured second.
    #[arg(long, value_name = "FILE")]
    timeline: Option<PathBuf>,

    /// Process ids of the servers, separated by commas. Their processor time for each message and their memory are
    /// reported.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,

    /// With --mode report: files of --timeline.
    files: Vec<PathBuf>,

    /// With --mode report and --mode compare: the HTML page.
    #[arg(short = 'o', long, value_name = "FILE", default_value = "mqbench.html")]
    output: PathBuf,

    /// Threads of this program.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,

    /// Prints one line of JSON instead of text.
    #[arg(long)]
    json: bool,

    /// Messages have the property WAIT=false, so the leader responds without waiting for its followers.
    #[arg(skip)]
    no_wait: bool,

    #[command(flatten)]
    compare: compare::Options,
}

impl Args {
    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }
}

fn warm_up_seconds(text: &str) -> Result<f64, &'static str> {
    let seconds = text.parse().ok().filter(|s| (0.0..=3_600.0).contains(s));
    seconds.ok_or("a number from 0 to 3600 is wanted")
}

fn namesrv() -> String {
    std::env::var("NAMESRV_ADDR").unwrap_or_else(|_| "127.0.0.1:9876".to_owned())
}

#[derive(Clone, Copy, ValueEnum)]
enum Mode {
    /// Sends with a fixed number of messages in flight, or at a fixed rate.
    Produce,
    /// Reads the topics to their end.
    Consume,
    /// Reads the topics by POP, as a new group.
    Pop,
    /// Sends, and consumes the same messages.
    EndToEnd,
    /// Waits until a message is accepted.
    Probe,
    /// Prints the topic's masters, set=host:port.
    Masters,
    /// Makes an HTML page of --timeline files.
    Report,
    /// Measures what each acknowledgement level costs on a running RaftMQ cluster.
    Compare,
}

fn main() -> ExitCode {
    let args = Args::parse();
    more_descriptors();
    // One thread needs no coordination and leaves the processors to the servers.
    let runtime = match args.threads {
        1 => tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build(),
        n => tokio::runtime::Builder::new_multi_thread()
            .worker_threads(n.into())
            .enable_all()
            .build(),
    };
    let ended = match runtime {
        Ok(runtime) => runtime.block_on(run(&args)),
        Err(source) => Err(TestbedError::Io {
            path: "threads".into(),
            source,
        }),
    };
    match ended {
        Ok(code) => code,
        Err(e) => {
            eprintln!("mqbench: {e}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: &Args) -> Result<ExitCode, TestbedError> {
    // It has changes to undo after a signal.
    if matches!(args.mode, Mode::Compare) {
        return compare::run(args).await;
    }
    let mut stop = StopSignal::new()?;
    let measured = async {
        Ok(match args.mode {
            Mode::Produce => {
                topics::prepare_topics(args).await?;
                Some(produce::run(args).await?)
            }
            Mode::EndToEnd => {
                topics::prepare_topics(args).await?;
                Some(end_to_end::run(args).await?)
            }
            Mode::Consume => Some(consume::run(args).await?),
            Mode::Pop => Some(pop::run(args).await?),
            Mode::Report => {
                page::write(&args.files, &args.output)?;
                None
            }
            Mode::Compare => None,
            Mode::Probe => {
                probe::run(args).await?;
                None
            }
            Mode::Masters => {
                let admin = Admin::new(&args.namesrv)?;
                for (set, (addr, _)) in topics::masters(&admin, &args.topic).await? {
                    println!("{set}={addr}");
                }
                None
            }
        })
    };
    let report: Result<_, TestbedError> = tokio::select! {
        report = measured => report,
        () = stop.received() => return Ok(ExitCode::from(INTERRUPTED)),
    };
    let Some(report) = report? else {
        return Ok(ExitCode::SUCCESS);
    };
    let done = report.messages > 0;
    if args.json {
        println!("{}", report.to_json());
    } else {
        print!("{report}");
    }
    Ok(if done {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Each connection needs a descriptor, and the default limit may be too low.
fn more_descriptors() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // If the limit stays too low, connecting fails with an error.
    let _ = setrlimit(Resource::Nofile, limit);
}
