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
use raftmq_benches::access;
use raftmq_client::Admin;
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::stop::StopSignal;

/// Exit status after Ctrl-C, as shells have it.
const INTERRUPTED: u8 = 130;

/// Measures throughput and latency: it sends with a fixed number of messages in flight or at a fixed rate, consumes, or does both.
/// SIGUSR1 ends the measurement early.
#[derive(Parser, Clone)]
#[command(name = "mqbench", version, after_help = access::HELP)]
struct Args {
    /// Selects the workload or action.
    #[arg(long, value_enum, default_value_t = Mode::Produce)]
    mode: Mode,

    /// Name servers, host:port separated by ';' [default: $NAMESRV_ADDR or 127.0.0.1:9876].
    #[arg(short = 'n', long, default_value_t = namesrv(), hide_default_value = true)]
    namesrv: String,

    /// Uses this topic, and creates it on every master if none has it. --mode compare always uses mqbench-compare.
    #[arg(
        short = 't',
        long,
        default_value = "mqbench",
        default_value_if("mode", "compare", compare::TOPIC)
    )]
    topic: String,

    /// Uses this many topics. Additional topics get the suffixes -1, -2, …
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    topics: u32,

    /// Creates this many queues per new topic on each master.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(i32).range(1..=1024))]
    queues: i32,

    /// Gives an existing topic --queues queues on every master. Messages in further queues become unreadable.
    #[arg(long, conflicts_with = "raw_addr")]
    update_topic: bool,

    /// Sets the topic attribute duplicate.window in seconds, also of an existing topic; 0 disables it. Every message has a unique ID in any case.
    #[arg(long, value_name = "SECONDS", conflicts_with = "raw_addr")]
    duplicate_window: Option<u32>,

    /// Keeps this many sends in flight, like that many synchronous threads. With --rate it is the upper limit, and with --mode pop
    /// the number of consumers.
    #[arg(short = 'w', long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    inflight: u32,

    /// Sends this many messages per second without waiting for responses. Latency is measured from the scheduled send time. Failed
    /// sends are not retried.
    #[arg(long, conflicts_with = "messages", value_parser = clap::value_parser!(u32).range(1..=2_000_000))]
    rate: Option<u32>,

    /// Stops after this many messages; --seconds is then the time limit.
    #[arg(long)]
    messages: Option<u64>,

    /// Sets the size of a message body in bytes.
    #[arg(short = 's', long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=4_194_304))]
    size: u32,

    /// Puts this many messages into each send. Two or more use SEND_BATCH_MESSAGE.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    send_batch: u32,

    /// Sends one-way, without a response. A message is counted when it is written to its connection.
    #[arg(long, requires = "rate")]
    oneway: bool,

    /// Uses this many tags. Messages get tag0, tag1, … in turn.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    tags: Option<u32>,

    /// Gives each message a unique key.
    #[arg(long)]
    keys: bool,

    /// Opens this many connections to each master. Consumers open the same number again.
    #[arg(short = 'c', long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    connections: u32,

    /// Measures for this many seconds; if the mode can end earlier, it is the time limit. With --mode compare it applies to each load,
    /// and the default is 2.
    #[arg(long, default_value_t = 10, default_value_if("mode", "compare", "2"), value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,

    /// Warms up for this many seconds, which may be a fraction. With --mode compare the default is 0.5.
    #[arg(long, default_value_t = 2.0, default_value_if("mode", "compare", "0.5"), value_parser = warm_up_seconds)]
    warm_up: f64,

    /// Sets the request timeout in milliseconds.
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(u64).range(1..=600_000))]
    timeout_ms: u64,

    /// Encodes headers in RocketMQ's binary format instead of JSON.
    #[arg(long)]
    binary: bool,

    /// Requests at most this many messages in one pull or pop.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(i32).range(1..=1024))]
    batch: i32,

    /// Acknowledges each message in a separate request, with --mode pop.
    #[arg(long)]
    single_acks: bool,

    /// Sends no acknowledgements with --mode pop, so that messages stay in flight.
    #[arg(long, conflicts_with = "single_acks")]
    no_acks: bool,

    /// Consumer group.
    #[arg(short = 'g', long, default_value = "mqbench")]
    group: String,

    /// Uses this many consumer groups with --mode end-to-end. Additional groups get the suffixes -1, -2, … Each group reads all
    /// messages.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=4_096))]
    consumers: u32,

    /// Consumes only these tags, separated by ||.
    #[arg(long, default_value = "*")]
    tag: String,

    /// Decodes all consumed messages and compares their checksums.
    #[arg(long)]
    verify: bool,

    /// Sends to this address without a name server, with --mode produce.
    #[arg(long, value_name = "HOST:PORT")]
    raw_addr: Option<String>,

    /// Writes a line of JSON for every measured second.
    #[arg(long, value_name = "FILE")]
    timeline: Option<PathBuf>,

    /// Reports the memory and the CPU time per message of the server processes with these IDs, separated by commas.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,

    /// With --mode report, reads these files that --timeline has written.
    files: Vec<PathBuf>,

    /// Writes the HTML page of --mode report or --mode compare to this file.
    #[arg(short = 'o', long, value_name = "FILE", default_value = "mqbench.html")]
    output: PathBuf,

    /// Runs the benchmark on this many threads.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: u16,

    /// Prints one line of JSON instead of text.
    #[arg(long)]
    json: bool,

    /// Messages have the property WAIT=false, so the leader responds without waiting for its followers.
    #[arg(skip)]
    no_wait: bool,

    #[arg(skip)]
    access: ClientAccess,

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
    // An unusable profile is reported when the user is read.
    raftmq_client::Profile::of_tool()
        .unwrap_or_default()
        .default_name_servers()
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
        Ok(runtime) => runtime.block_on(run_and_explain(args)),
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

async fn run_and_explain(mut args: Args) -> Result<ExitCode, TestbedError> {
    if matches!(args.mode, Mode::Report) {
        return run(&args).await;
    }
    args.access = access::of_tool()?;
    let ended = run(&args).await;
    // A refused one-way send looks like a successful one.
    let may_be_refused = ended.as_ref().map_or(true, |code| {
        *code == ExitCode::FAILURE || args.oneway && *code == ExitCode::SUCCESS
    });
    let refusal = match &args.raw_addr {
        _ if !may_be_refused => None,
        Some(addr) => access::remoting_refusal(&args.access, addr).await,
        None => access::cluster_refusal(&args.access, &args.namesrv).await,
    };
    if let Some(refusal) = refusal {
        eprintln!("mqbench: {refusal}");
        return ended.and(Ok(ExitCode::FAILURE));
    }
    ended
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
