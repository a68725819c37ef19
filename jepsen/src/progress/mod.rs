//! Demands progress during a lasting fault. One machine of the production cluster gets sick and stays so, while RocketMQ's Java
//! [`clients`] send and consume. The [`checker`] compares each client's rate in each set with its rate before the fault.
//! The [`controls`] look for false alarms.

mod checker;
mod clients;
mod controls;
mod faults;

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::body::Sickness;
use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::hanging_disk::HangingDisk;
use tokio::time::sleep;

pub use checker::Report;
use clients::JavaClients;
pub use controls::Control;
pub use faults::LastingFault;
use faults::SICK;

/// The rates are measured for so long before the fault, and at the end of the run.
const WINDOW: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_secs(1);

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
    let (leader_hits, mut reported_ms) = (Cell::new(0), None);
    let observe = async {
        let measure = async {
            sleep(patience).await;
            window().await
        };
        let note_report = async {
            wait_until_named(cluster, fault).await;
            reported_ms = Some(machine_ms());
            std::future::pending().await
        };
        let sick = tokio::select! {
            sick = measure => sick,
            never = note_report => never,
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
        Err(error) = fault.apply(cluster, disk, &leader_hits) => return Err(error),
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
        leader_hits: leader_hits.get(),
        reported_ms,
        failed_check,
    }))
}

async fn window() -> std::ops::Range<i64> {
    let from = machine_ms();
    sleep(WINDOW).await;
    from..machine_ms()
}

/// Waits until a peer calls the machine sick in the runtime figures from which `check` and the metric come. A silent machine is not sick,
/// so it is named by any warning of `check`.
async fn wait_until_named(cluster: &FaultyCluster, fault: LastingFault) {
    let name = format!("n{SICK}");
    let is_sick_in = async |set| {
        let (admin, peer) = (cluster.admin(), &cluster.addrs_of(set)[SICK + 1]);
        let (id, _) = Sickness::from_table(&admin.runtime_info(peer).await.ok()?)
            .reasons
            .pop_first()?;
        let replicas = admin.raft_status(peer).await.ok()?.replicas;
        Some(
            replicas
                .iter()
                .any(|one| one.node_id == id && one.name == name),
        )
    };
    let warns =
        |line: &str| (line.contains("WARN ") || line.contains("FAIL ")) && line.contains(&name);
    loop {
        sleep(POLL).await;
        let is_named = match fault.makes_sick() {
            true => join_all((0..cluster.sets().len()).map(is_sick_in))
                .await
                .contains(&Some(true)),
            false => cluster
                .mqadmin("check")
                .await
                .is_err_and(|output| output.to_string().lines().any(warns)),
        };
        if is_named {
            return;
        }
    }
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
        sleep(POLL).await;
    }
}
