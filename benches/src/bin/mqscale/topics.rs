//! Many topics and as many groups, with one message and one offset in each queue of each set.

use std::collections::HashSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use raftmq_benches::scale::Goal::{AtMost, NoGoal};

use crate::Result;
use crate::client::{SETS, ensure};
use crate::cluster::{Cluster, words};
use crate::report::Report;
use crate::requests::{self, QUEUES, group, topic};
use crate::steady::SteadySends;

/// A new broker allocates its next segment in the background.
const SETTLE: Duration = Duration::from_secs(2);
const JAVA_ADMIN: &str = "org.apache.rocketmq.tools.command.MQAdminStartup";

pub async fn measure(cluster: &mut Cluster, size: usize, report: &Report) -> Result {
    tokio::time::sleep(SETTLE).await;
    let (_, empty_bytes) = largest_store(cluster);
    fill(cluster, size, report).await?;

    // Without the steady sends, whose own cost is above the goal.
    let cpu = cluster.cpu_percent(Duration::from_secs(15)).await;
    report.figure(
        "processor time, first 15 s after the load",
        "%",
        NoGoal,
        cpu,
    );
    let cpu = cluster.cpu_percent(Duration::from_secs(10)).await;
    report.figure("processor time, next 10 s", "%", AtMost(5.0), cpu);
    let (files, bytes) = largest_store(cluster);
    report.count("files on a machine", AtMost(2_000.0), files);
    let more = (bytes as f64 - empty_bytes as f64) / 1e6;
    report.figure(
        "disk on a machine, more than when empty",
        "MB",
        AtMost(200.0),
        Ok(more),
    );

    administer(cluster, size, report).await?;
    kill(cluster, size, report).await
}

async fn fill(cluster: &Cluster, size: usize, report: &Report) -> Result {
    let (client, steady) = (&cluster.client, SteadySends::start(cluster).await?);
    let topics = Vec::from_iter((0..size).map(topic));
    report
        .step("creating the topics", client.create_topics(&topics, QUEUES))
        .await?;
    report
        .step("creating the groups", client.create_groups(size))
        .await?;
    let (owner, queue) = (|n: usize| n / SETS / QUEUES, |n: usize| n / SETS % QUEUES);
    let send = |n| requests::send(&topics[owner(n)], queue(n), n, "x", None);
    report
        .step(
            "a message to each queue",
            client.pipeline(size * SETS * QUEUES, send),
        )
        .await?;
    let commit = |n| requests::commit_offset(&group(owner(n)), &topics[owner(n)], queue(n), 1);
    report
        .step(
            "an offset for each queue",
            client.pipeline(size * SETS * QUEUES, commit),
        )
        .await?;
    steady.finish(cluster, report, "filling", NoGoal).await
}

async fn administer(cluster: &Cluster, size: usize, report: &Report) -> Result {
    let (client, steady) = (&cluster.client, SteadySends::start(cluster).await?);
    let new_topic = async {
        let config = requests::topic_config(&topic(size), QUEUES);
        let masters = Vec::from_iter((0..SETS).map(|set| client.master(set)));
        try_join_all(
            masters
                .iter()
                .map(|addr| client.admin.create_topic_at(addr, &config)),
        )
        .await?;
        client.wait_for_route(&config.topic_name).await
    };
    report
        .time("a new topic is in the routes", AtMost(1.0), new_topic)
        .await;
    if cluster.system.is_raftmq() {
        report
            .time("mqadmin check", AtMost(5.0), mqadmin(cluster, "check"))
            .await;
    } else {
        // RocketMQ's tool finds the groups by their retry topics.
        let names = Vec::from_iter((0..size).map(|n| requests::retry_topic(&group(n))));
        report
            .time(
                "creating the retry topics",
                NoGoal,
                client.create_topics(&names, 1),
            )
            .await;
    }
    let progress = async { lists_all_groups(&mqadmin(cluster, "consumerProgress").await?, size) };
    report
        .time("mqadmin consumerProgress", AtMost(5.0), progress)
        .await;
    steady
        .finish(cluster, report, "administration", NoGoal)
        .await
}

async fn kill(cluster: &mut Cluster, size: usize, report: &Report) -> Result {
    let _steady = SteadySends::start(cluster).await?;
    let machine = cluster.first_master().await?;
    if cluster.system.is_raftmq() {
        let fail_over = async {
            cluster.machines[machine].process.kill();
            cluster.wait_for_send(0).await
        };
        report.time("fail-over", AtMost(0.7), fail_over).await;
    } else {
        cluster.machines[machine].process.kill();
    }
    let before = cluster.statuses().await?;
    let back = async {
        cluster.restart(machine, "")?;
        cluster.wait_for_replicas(machine, &before).await?;
        cluster.wait_for_send(0).await?;
        cluster.client.wait_for_route(&topic(size - 1)).await
    };
    report
        .time("a killed machine serves again", AtMost(5.0), back)
        .await;
    Ok(())
}

/// Runs the system's own `mqadmin`.
async fn mqadmin(cluster: &Cluster, command: &str) -> Result<String> {
    let args = words(&format!(
        "{command} -n {}",
        cluster.client.name_servers.join(";")
    ));
    if cluster.system.is_raftmq() {
        return cluster
            .tool(command, cluster.bin_dir.join("mqadmin"), args)
            .await;
    }
    let home = cluster.dir.path().join("mqadmin").display().to_string();
    let args = [vec![home, JAVA_ADMIN.to_owned()], args].concat();
    cluster.tool(command, cluster.java_run.clone(), args).await
}

fn lists_all_groups(output: &str, size: usize) -> Result {
    let names: HashSet<_> = output
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    let listed = (0..size).filter(|n| names.contains(&*group(*n))).count();
    ensure(
        listed == size,
        &format!("it lists {listed} of {size} groups"),
    )
}

/// The most files and the most bytes that a machine has.
fn largest_store(cluster: &Cluster) -> (usize, u64) {
    let stores = cluster
        .machines
        .iter()
        .map(|machine| disk_use(&machine.store));
    stores.fold((0, 0), |most, one| (most.0.max(one.0), most.1.max(one.1)))
}

/// Files and allocated bytes below `dir`. Files may disappear meanwhile.
fn disk_use(dir: &Path) -> (usize, u64) {
    let (mut files, mut bytes) = (0, 0);
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        let inside = if metadata.is_dir() {
            disk_use(&entry.path())
        } else {
            (1, 0)
        };
        files += inside.0;
        bytes += inside.1 + metadata.blocks() * 512;
    }
    (files, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_listing_without_some_groups_does_not_count() {
        let output = "#Group #Diff\nscale-group-0 0\nscale-group-1 0\nscale-group-20 0\nno answer for scale-group-2";
        assert!(lists_all_groups(output, 2).is_ok());
        assert!(lists_all_groups(output, 3).is_err());
    }
}
