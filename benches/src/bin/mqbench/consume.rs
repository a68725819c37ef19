//! Reads topics: every queue from its first message to its end at the start of the run. [`start`] reads on from there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use raftmq_client::{ClientConfig, MessageQueue, PullConsumer};
use raftmq_testbed::TestbedError;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::Args;
use super::connection::Connection;
use super::measure;
use super::produce::{self, serialize};
use super::puller::{HOLD_MS, MAX_QUEUES, PullOptions, Puller};
use super::report::Report;
use super::stats::Shared;
use super::topics::{self, TopicPlan, for_each};

/// Reads the topics, or as much as the time allows.
///
/// # Errors
/// A topic has no route, or the offsets of a queue cannot be read.
pub async fn run(args: &Args) -> Result<Report, TestbedError> {
    let shared = Arc::new(Shared::new(args.timeout()));
    let mut tasks = JoinSet::new();
    let plan = topics::find(args, &mut tasks).await?;
    let ranges = ranges(args, &plan).await?;
    let work: Vec<_> = ranges
        .into_iter()
        .filter(|(_, first, end)| first < end)
        .map(|(queue, first, end)| (queue, first, Some(end)))
        .collect();
    let pulls = pulls(args, false, work.len());
    if work.is_empty() {
        pulls.all_done.notify_one();
    }
    let lanes = start(
        args,
        &shared,
        &plan,
        &pulls,
        std::slice::from_ref(&args.group),
        &work,
    )?;
    for (lane, puller) in lanes {
        tasks.spawn(lane.run(puller));
    }
    let done = pulls.all_done.notified();
    let measured = measure::measure(args, &shared, Duration::ZERO, done).await?;
    tasks.shutdown().await;
    Ok(produce::report("consume", args, measured))
}

/// The options of all pulls. `left`: the number of queues with an end.
pub fn pulls(args: &Args, hold: bool, left: usize) -> Arc<PullOptions> {
    Arc::new(PullOptions {
        serialize: serialize(args),
        batch: args.batch,
        expression: args.tag.clone(),
        hold,
        verify: args.verify,
        left: AtomicUsize::new(left),
        all_done: Notify::new(),
    })
}

/// All queues with their first offset and their end.
///
/// # Errors
/// The offsets cannot be read.
pub async fn ranges(
    args: &Args,
    plan: &TopicPlan,
) -> Result<Vec<(MessageQueue, i64, i64)>, TestbedError> {
    let consumer = Arc::new(PullConsumer::new(
        ClientConfig::of_tool(&args.namesrv)?,
        &args.group,
    )?);
    let queues = for_each(&plan.topics, |topic| {
        let consumer = consumer.clone();
        async move { Ok(consumer.queues(&topic).await?) }
    })
    .await?
    .concat();
    let ranges = for_each(&queues, |queue| {
        let consumer = consumer.clone();
        async move {
            let first = consumer.min_offset(&queue).await?;
            let end = consumer.max_offset(&queue).await?;
            Ok((queue, first, end))
        }
    })
    .await?;
    consumer.shutdown().await;
    Ok(ranges)
}

/// A connection for each share of every group's queues.
///
/// # Errors
/// There are too many queues.
pub fn start(
    args: &Args,
    shared: &Arc<Shared>,
    plan: &TopicPlan,
    pulls: &Arc<PullOptions>,
    groups: &[String],
    queues: &[(MessageQueue, i64, Option<i64>)],
) -> Result<Vec<(Connection, Puller)>, TestbedError> {
    let mut sets: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for queue in queues {
        sets.entry(&queue.0.broker_name).or_default().push(queue);
    }
    let mut lanes = Vec::new();
    for group in groups {
        for (set, queues) in &sets {
            let count = queues.len().min(args.connections as usize);
            if queues.len().div_ceil(count) > MAX_QUEUES {
                let what = "too many queues for so few connections";
                return Err(TestbedError::Failed(what.to_owned()));
            }
            for number in 0..count {
                let own = queues.iter().skip(number).step_by(count);
                let own = own.map(|(queue, offset, end)| pulls.queue(group, queue, *offset, *end));
                let hold = if pulls.hold { HOLD_MS } else { 0 };
                let lane = Connection {
                    set: (*set).to_owned(),
                    shared: shared.clone(),
                    routes: plan.routes.clone(),
                    access: args.access.clone(),
                    tail: Default::default(),
                    patience: shared.timeout + Duration::from_millis(hold),
                };
                let own = own.collect::<Result<_, _>>()?;
                lanes.push((lane, Puller::new(shared.clone(), pulls.clone(), own)));
            }
        }
    }
    Ok(lanes)
}
