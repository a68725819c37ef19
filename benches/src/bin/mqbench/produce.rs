//! Sends messages. Each connection has its share of the requests in flight. With a fixed rate, a clock uses all
//! connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raftmq_remoting::SerializeType;
use raftmq_testbed::TestbedError;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::connection::Connection;
use super::measure::{self, Measured};
use super::report::{Counted, Report};
use super::sender::{DueRequests, Requests, Sender};
use super::stats::{Shared, Stats};
use super::template::{Shape, Template};
use super::topics::{self, TopicPlan};
use super::{Args, open_loop};

/// Most bytes of all request templates.
const MAX_TEMPLATES: usize = 512 << 20;
/// Time for the last bytes before the connections are closed. Otherwise the servers would see resets.
pub const LINGER: Duration = Duration::from_millis(100);
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Warms up, measures and stops.
///
/// # Errors
/// The topic has no master.
pub async fn run(args: &Args) -> Result<Report, TestbedError> {
    let shared = Arc::new(Shared::new(args.timeout()));
    let mut tasks = JoinSet::new();
    let plan = topics::find(args, &mut tasks).await?;
    let lanes = start(args, &shared, &plan, &mut tasks)?;
    measure::connected(&shared, lanes.count).await;
    lanes.begin(args, &shared, &mut tasks);
    let warm_up = Duration::from_secs_f64(args.warm_up);
    let mut measured = measure::measure(args, &shared, warm_up, std::future::pending()).await?;
    finish(&shared, &mut measured.total).await;
    sleep(LINGER).await;
    tasks.shutdown().await;
    Ok(report("produce", args, measured))
}

/// The report of a run: about sent messages, or about consumed ones in the modes "consume" and "pop".
pub fn report(mode: &'static str, args: &Args, measured: Measured) -> Report {
    let Measured {
        time,
        total,
        spent,
        slow_share,
    } = measured;
    let (messages, bytes) = match mode {
        "consume" | "pop" => (total.consumed, total.bytes),
        _ => (total.sent, total.sent * u64::from(args.size)),
    };
    Report::from(Counted {
        mode,
        topic: args.topic.clone(),
        time,
        messages,
        bytes,
        slow_share,
        total,
        spent,
        with_servers: !args.pids.is_empty(),
    })
}

/// Connections that are being opened.
pub struct Connections {
    pub count: usize,
    /// The due messages of each connection, for the clock.
    due: Vec<Arc<DueRequests>>,
}

/// Starts the connections. With a fixed rate nothing is sent before [`Connections::begin`].
///
/// # Errors
/// The messages are too long.
pub fn start(
    args: &Args,
    shared: &Arc<Shared>,
    plan: &TopicPlan,
    tasks: &mut JoinSet<()>,
) -> Result<Connections, TestbedError> {
    let shape = Shape {
        body: body(args.size),
        serialize: serialize(args),
        batch: args.send_batch,
        oneway: args.oneway,
        keys: args.keys,
        no_wait: args.no_wait,
        run_id: shared.run_id,
        user: args.access.user.clone(),
    };
    let sets = requests(args, plan, &shape)?;
    let count = args.connections as usize * sets.len();
    let mut due = Vec::new();
    let numbered = (0..count).zip(sets.iter().cycle());
    for (number, (set, requests)) in numbered {
        let clock = args.rate.map(|_| Arc::new(DueRequests::default()));
        due.extend(clock.clone());
        // With fewer senders than connections, the last connections have none.
        let inflight = args.inflight as usize;
        let share = inflight / count + usize::from(number < inflight % count);
        let lane = Connection {
            set: set.clone(),
            shared: shared.clone(),
            routes: plan.routes.clone(),
            access: args.access.clone(),
            tail: shape.tail(),
            patience: shared.timeout,
        };
        let senders = if clock.is_some() { 0 } else { share as u32 };
        let sender = Sender::new(shared.clone(), requests.clone(), number, senders, clock);
        tasks.spawn(lane.run(sender));
    }
    Ok(Connections { count, due })
}

impl Connections {
    /// Starts the clock, if there is one.
    pub fn begin(self, args: &Args, shared: &Arc<Shared>, tasks: &mut JoinSet<()>) {
        let Some(rate) = args.rate else { return };
        let limit = args.inflight as usize;
        let pace = open_loop::run(shared.clone(), self.due, rate, args.send_batch, limit);
        tasks.spawn(async move {
            if let Err(e) = pace.await {
                eprintln!("mqbench: {e}");
            }
        });
    }
}

/// Stops sending. Waits for requests of the clock, because the slowest answers come last.
pub async fn finish(shared: &Shared, total: &mut Stats) {
    shared.stop.store(true, Ordering::Relaxed);
    let deadline = Instant::now() + shared.timeout;
    while shared.under_way.load(Ordering::Relaxed) > 0 && Instant::now() < deadline {
        sleep(LOOK_EVERY).await;
    }
    shared.stats.lock().drain_into(total);
}

/// The format of headers.
pub fn serialize(args: &Args) -> SerializeType {
    match args.binary {
        true => SerializeType::RocketMq,
        false => SerializeType::Json,
    }
}

fn body(size: u32) -> Bytes {
    (0..size)
        .map(|i| b'a' + u8::try_from(i % 26).unwrap_or(0))
        .collect()
}

/// The requests for every set.
fn requests(
    args: &Args,
    plan: &TopicPlan,
    shape: &Shape,
) -> Result<Vec<(String, Arc<Requests>)>, TestbedError> {
    let tags: Vec<_> = match args.tags {
        None => vec![None],
        Some(count) => (0..count).map(|n| Some(format!("tag{n}"))).collect(),
    };
    let (mut sets, mut bytes) = (Vec::new(), 0);
    for (set, queues) in &plan.sets {
        let mut templates = Vec::new();
        for (topic, queues) in plan.topics.iter().zip(queues) {
            for tag in &tags {
                let template = Template::new(shape, set, topic, tag.as_deref(), *queues)?;
                bytes += template.len();
                if bytes > MAX_TEMPLATES {
                    let what = "too many topics, tags and messages of a request together";
                    return Err(TestbedError::Failed(what.to_owned()));
                }
                templates.push(template);
            }
        }
        let requests = Requests {
            templates,
            queues: queues.clone(),
            tags: tags.len(),
            batch: args.send_batch,
            oneway: args.oneway,
        };
        sets.push((set.clone(), Arc::new(requests)));
    }
    Ok(sets)
}
