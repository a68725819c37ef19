//! Demands progress during a lasting fault. One machine of the production cluster gets sick and stays so, while RocketMQ's Java
//! [`clients`] send and consume. The [`checker`] compares each client's rate in each set with its rate before the fault.

mod checker;
mod clients;
mod faults;

use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::hanging_disk::HangingDisk;
use tokio::time::sleep;

pub use checker::Report;
use clients::JavaClients;
pub use faults::LastingFault;

/// The rates are measured for so long before the fault, and at the end of the run.
const WINDOW: Duration = Duration::from_secs(20);
const LEADER_POLL: Duration = Duration::from_secs(1);

/// Runs one fault, and measures the clients when it has lasted for `patience`. `variables` lead clients to the cluster.
///
/// # Errors
/// The harness has failed, or the fault has had no effect.
pub async fn run(
    (cluster, disk): (&FaultyCluster, &HangingDisk),
    variables: &[(&str, String)],
    fault: LastingFault,
    patience: Duration,
) -> Result<Report, TestbedError> {
    fault.prepare(cluster).await?;
    let mut clients = JavaClients::start(cluster, variables).await?;
    let healthy = window().await;
    let mut leader_changes = Vec::from_iter(cluster.sets().into_iter().map(|set| (set, 0)));
    let observe = async {
        let measure = async {
            sleep(patience).await;
            window().await
        };
        let sick = tokio::select! {
            sick = measure => sick,
            never = count_leader_changes(cluster, &mut leader_changes) => never,
        };
        (
            sick,
            cluster
                .mqadmin("check")
                .await
                .err()
                .map(|error| error.to_string()),
        )
    };
    let (sick, failed_check) = tokio::select! {
        observed = observe => observed,
        Err(error) = fault.apply(cluster, disk) => return Err(error),
    };
    if !fault.has_struck(cluster, disk)? {
        return Err(TestbedError::Failed(format!("{fault} has had no effect")));
    }
    cluster.check_processes().await?;
    Ok(checker::check(&checker::Run {
        fault,
        healthy,
        sick,
        events: clients.events()?,
        leader_changes,
        failed_check,
    }))
}

async fn window() -> std::ops::Range<i64> {
    let from = machine_ms();
    sleep(WINDOW).await;
    from..machine_ms()
}

async fn count_leader_changes(cluster: &FaultyCluster, changes: &mut [(String, usize)]) -> ! {
    // Machine N leads set N at first. A deposed leader may still respond, with its old term.
    let mut known = Vec::from_iter((0..changes.len()).map(|machine| (machine, 0)));
    loop {
        let statuses = join_all((0..changes.len()).map(|set| cluster.status_of(set))).await;
        for ((status, (leader, term)), (_, count)) in
            statuses.into_iter().zip(&mut known).zip(&mut *changes)
        {
            if let Some((now, status)) = status.filter(|(_, status)| status.term > *term) {
                // The same leader in a later term has needed an election, too.
                *count += usize::from(now != *leader || *term != 0);
                (*leader, *term) = (now, status.term);
            }
        }
        sleep(LEADER_POLL).await;
    }
}
