//! Many new consumer groups that start within a minute.

use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use raftmq_benches::scale::Goal::{AtMost, NoGoal};
use raftmq_remoting::RemotingCommand;
use tokio::time::{Instant, sleep_until};

use crate::Result;
use crate::client::{Client, SETS, TIMEOUT, retry};
use crate::cluster::Cluster;
use crate::report::Report;
use crate::requests::{self, QUEUES, group, retry_topic, topic};
use crate::steady::SteadySends;

/// Fewer groups start at the same rate, and more groups faster.
pub const PER_MINUTE: usize = 16_000;
const TOPICS: usize = 100;
/// The groups share so many connections to each set.
const CLIENTS: usize = 500;
/// For the last groups, which begin at the end of the minute.
const GRACE: Duration = Duration::from_secs(3);

pub async fn measure(cluster: &Cluster, size: usize, report: &Report) -> Result {
    let client = &cluster.client;
    client
        .create_topics(&Vec::from_iter((0..TOPICS).map(topic)), QUEUES)
        .await?;
    let steady = SteadySends::start(cluster).await?;
    let (began, interval) = (
        Instant::now(),
        Duration::from_secs(60) / size.max(PER_MINUTE) as u32,
    );
    let due = stream::iter(0..size).then(|n| async move {
        sleep_until(began + interval * n as u32).await;
        Ok(n)
    });
    let all = due.try_for_each_concurrent(None, |n| async move {
        try_join_all((0..SETS).map(|set| start(client, set, n)))
            .await
            .map(drop)
    });
    let goal = AtMost((interval * size as u32 + GRACE).as_secs_f64());
    report
        .time(
            "all groups have started",
            goal,
            tokio::task::unconstrained(all),
        )
        .await;
    let last = retry_topic(&group(size - 1));
    report
        .time(
            "then the last retry topic is in the routes",
            NoGoal,
            client.wait_for_route(&last),
        )
        .await;
    steady
        .finish(cluster, report, "starts", AtMost(100.0))
        .await
}

/// The requests of a new push consumer, without its pulls.
async fn start(client: &Client, set: usize, number: usize) -> Result {
    let (group, topic, id) = (&group(number), &topic(number % TOPICS), number % CLIENTS);
    let call =
        |request: RemotingCommand| retry(TIMEOUT, move || client.call(set, id, request.clone()));
    call(requests::heartbeat(id, group, topic)).await?;
    call(requests::members(group)).await?;
    try_join_all((0..QUEUES).map(|queue| call(requests::query_offset(group, topic, queue))))
        .await?;
    try_join_all((0..QUEUES).map(|queue| call(requests::commit_offset(group, topic, queue, 0))))
        .await?;
    Ok(())
}
