//! Many consumers that wait for messages, each on a connection of its own, while a machine is killed.
//!
//! The [`crate::consumers`] run in load processes. One counts as served when it has received a message that was sent for
//! the present stage.

use std::path::PathBuf;
use std::time::Duration;

use raftmq_benches::scale::Goal::{AtMost, NoGoal};
use raftmq_testbed::process::ServerProcess;

use crate::Result;
use crate::client::{SETS, ensure, retry};
use crate::cluster::Cluster;
use crate::consumers::{Progress, Protocol, Share, Stage, TOPICS};
use crate::report::Report;
use crate::requests::{self, topic};
use crate::steady::SteadySends;

/// Stays below the smallest usual hard limit of open files, 4096.
const PER_PROCESS: usize = 3_000;

struct LoadProcesses {
    all: Vec<(ServerProcess, PathBuf)>,
    protocol: Protocol,
    /// Pulls or receive calls of all consumers.
    polls: usize,
    limit: Duration,
}

pub async fn measure(
    cluster: &mut Cluster,
    protocol: Protocol,
    size: usize,
    report: &Report,
) -> Result {
    let client = &cluster.client;
    client
        .create_topics(&Vec::from_iter((0..TOPICS).map(topic)), protocol.queues())
        .await?;
    client
        .create_groups(protocol.group_of(size - 1) + 1)
        .await?;
    let steady = SteadySends::start(cluster).await?;
    // Ends before the step does, so that the error says how many were served.
    let load = LoadProcesses::start(cluster, protocol, size, report.limit.mul_f64(0.9))?;
    report.count("long polls", NoGoal, load.polls);
    report
        .step("all are connected", load.wait_for(Stage::Connected))
        .await?;
    report
        .step("all are served", load.serve(cluster, Stage::BeforeKill))
        .await?;
    steady.finish(cluster, report, "connecting", NoGoal).await?;

    let steady = SteadySends::start(cluster).await?;
    let cpu = cluster.cpu_percent(Duration::from_secs(10)).await;
    report.figure("waiting: processor time", "%", NoGoal, cpu);
    steady.finish(cluster, report, "waiting", NoGoal).await?;
    report.count(
        "errors of consumers before the kill",
        NoGoal,
        load.progress()?.iter().map(|p| p.errors).sum(),
    );

    let _steady = SteadySends::start(cluster).await?;
    let machine = cluster.first_master().await?;
    let served = async {
        cluster.machines[machine].process.kill();
        if !cluster.system.is_raftmq() {
            // No other broker has its queues.
            cluster.restart(machine, "")?;
        }
        cluster.wait_for_send(0).await?;
        load.serve(cluster, Stage::AfterKill).await
    };
    report
        .time("all are served again after a kill", AtMost(10.0), served)
        .await;
    Ok(())
}

impl LoadProcesses {
    fn start(cluster: &Cluster, protocol: Protocol, size: usize, limit: Duration) -> Result<Self> {
        let mut all = Vec::new();
        for first in (0..size).step_by(PER_PROCESS) {
            let share = Share {
                protocol,
                name_servers: cluster.client.name_servers.clone(),
                numbers: first..size.min(first + PER_PROCESS),
            };
            let args = vec!["--consumers".to_owned(), serde_json::to_string(&share)?];
            let program = cluster.program(
                &format!("consumers-{first}"),
                std::env::current_exe()?,
                args,
            );
            all.push((ServerProcess::start(program.clone())?, program.log));
        }
        let polls = (0..size).map(|number| protocol.polls_of(number)).sum();
        Ok(Self {
            all,
            protocol,
            polls,
            limit,
        })
    }

    fn progress(&self) -> Result<Vec<Progress>> {
        let of = |(process, log): &(ServerProcess, PathBuf)| {
            process.check()?;
            let output = std::fs::read_to_string(log)?;
            // The last line may be incomplete.
            let last = output
                .lines()
                .rev()
                .find_map(|line| serde_json::from_str(line).ok());
            Ok(last.unwrap_or_default())
        };
        self.all.iter().map(of).collect()
    }

    async fn wait_for(&self, stage: Stage) -> Result {
        retry(self.limit, || async {
            let all = self.progress()?;
            let reached: usize = all.iter().map(|p| p.reached[stage as usize]).sum();
            let error = all
                .iter()
                .find_map(|p| p.last_error.as_deref())
                .unwrap_or("none");
            ensure(
                reached == self.polls,
                &format!(
                    "only {reached} of {} long polls; last error: {error}",
                    self.polls
                ),
            )
        })
        .await
    }

    /// Sends a message to each queue, and waits until every long poll has received one.
    async fn serve(&self, cluster: &Cluster, stage: Stage) -> Result {
        let queues = self.protocol.queues();
        let send = |n| {
            requests::send(
                &topic(n / SETS / queues),
                n / SETS % queues,
                n,
                vec![stage as u8],
                None,
            )
        };
        cluster
            .client
            .pipeline(SETS * TOPICS * queues, send)
            .await?;
        self.wait_for(stage).await
    }
}
