//! Many timers that wait while the log is trimmed, and while a wiped machine comes back.

use std::time::Duration;

use raftmq_benches::scale::Goal::{AtLeast, AtMost, NoGoal};
use raftmq_remoting::body::{RaftReplica, RaftRole};
use raftmq_remoting::clock::machine_ms;
use tokio::time::sleep;

use crate::Result;
use crate::client::{SETS, TIMEOUT, ensure, retry};
use crate::cluster::Cluster;
use crate::report::Report;
use crate::requests::{self, QUEUES};
use crate::steady::SteadySends;

const DAY_MS: i64 = 86_400_000;
const DAYS: i64 = 40;
const SEGMENT: i64 = 64 << 20;
/// Three rounds of the cleaner.
const OBSERVED: Duration = Duration::from_secs(30);

pub fn settings() -> Vec<(String, String)> {
    let hours = Vec::from_iter((0..24).map(|hour| format!("{hour:02}")));
    let settings = [
        ("mappedFileSizeCommitLog", SEGMENT.to_string()),
        ("timerMaxDelaySec", (DAYS * DAY_MS / 1000).to_string()),
        ("deleteWhen", hours.join(";")),
    ];
    settings.map(|(key, value)| (key.to_owned(), value)).into()
}

pub async fn measure(cluster: &mut Cluster, size: usize, report: &Report) -> Result {
    let (client, topics) = (&cluster.client, [requests::topic(0)]);
    client.create_topics(&topics, QUEUES).await?;
    let steady = SteadySends::start(cluster).await?;
    let first_ms = machine_ms() + DAY_MS;
    let send = |n: usize| {
        // A large step scatters the times: ascending ones would be the cheapest for a sorted store.
        let due_ms = first_ms + n as i64 * 2_082_534_653 % ((DAYS - 1) * DAY_MS);
        requests::send(&topics[0], n / SETS % QUEUES, n, "x", Some(due_ms))
    };
    report
        .step_within(
            report.limit * 4,
            "storing the timers",
            client.pipeline(size, send),
        )
        .await?;
    steady.finish(cluster, report, "filling", NoGoal).await?;

    let steady = SteadySends::start(cluster).await?;
    let cpu = cluster.cpu_percent(Duration::from_secs(10)).await;
    report.figure("waiting: processor time", "%", NoGoal, cpu);
    steady
        .finish(cluster, report, "waiting", AtMost(100.0))
        .await?;
    // RocketMQ has no replicas here, and its trims do not keep waiting timers.
    if cluster.system.is_raftmq() {
        trim(cluster, report).await?;
        wipe(cluster, report).await?;
        let waiting = cluster.client.runtime_numbers("timerCongestNum").await;
        let waiting = waiting.map(|sets| sets.iter().sum::<u64>() as f64);
        report.figure("timers that still wait", "", AtLeast(size as f64), waiting);
    }
    Ok(())
}

/// From the Raft status: a request for the runtime information may count all timers, which would be a load of its own.
async fn leaders(cluster: &Cluster) -> Result<Vec<RaftReplica>> {
    retry(TIMEOUT, || async {
        let replicas = cluster
            .statuses()
            .await?
            .into_iter()
            .flat_map(|set| set.replicas);
        let leaders = Vec::from_iter(replicas.filter(|r| r.role == RaftRole::Leader));
        ensure(leaders.len() == SETS, "a set has no leader").map(|()| leaders)
    })
    .await
}

async fn trim(cluster: &Cluster, report: &Report) -> Result {
    let client = &cluster.client;
    // Only full segments are trimmed, and a small load fills none.
    while leaders(cluster)
        .await?
        .iter()
        .any(|r| r.last_position <= SEGMENT)
    {
        let filler = |n| requests::send(&requests::topic(0), 0, n, vec![0; 1 << 20], None);
        client.pipeline(SETS * 4, filler).await?;
    }
    let written = async || {
        Result::<i64>::Ok(
            leaders(cluster)
                .await?
                .iter()
                .map(|r| r.last_position)
                .sum(),
        )
    };
    let (before, steady) = (written().await?, SteadySends::start(cluster).await?);
    for addr in cluster
        .machines
        .iter()
        .flat_map(|machine| (0..SETS).map(|set| machine.replica(set)))
    {
        retry(TIMEOUT, || async {
            Ok(client
                .admin
                .update_broker_config(&addr, &[("fileReservedTime", "0")])
                .await?)
        })
        .await?;
    }
    let trimmed = retry(Duration::MAX, || async {
        sleep(Duration::from_secs(1)).await;
        ensure(
            leaders(cluster).await?.iter().all(|r| r.log_start > 0),
            "no trim",
        )
    });
    let trimmed = report.time("every set has trimmed its log", NoGoal, trimmed);
    let (cpu, ()) = tokio::join!(cluster.cpu_percent(OBSERVED), trimmed);
    report.figure("trims: processor time", "%", NoGoal, cpu);
    let more = written()
        .await
        .map(|after| after.saturating_sub(before) as f64 / 1e6);
    report.figure("trims: written to the logs", "MB", NoGoal, more);
    steady.finish(cluster, report, "trims", AtMost(100.0)).await
}

async fn wipe(cluster: &mut Cluster, report: &Report) -> Result {
    let _steady = SteadySends::start(cluster).await?;
    let machine = cluster.first_master().await?;
    cluster.machines[machine].process.kill();
    std::fs::remove_dir_all(&cluster.machines[machine].store)?;
    let before = cluster.statuses().await?;
    cluster.restart(machine, "fileReservedTime=0")?;
    let back = cluster.wait_for_replicas(machine, &before);
    report
        .time(
            "a wiped machine votes again in all sets",
            AtMost(120.0),
            back,
        )
        .await;
    Ok(())
}
