//! Demands progress during a lasting fault. One machine of the production cluster gets sick and stays so, while RocketMQ's Java
//! [`clients`] send and consume. The [`checker`] compares each client's rate in each set with its rate before the fault.
//! The [`controls`] look for false alarms.

mod checker;
mod clients;
mod controls;
mod faults;
mod rocketmq;
mod target;

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::body::Sickness;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::{RemotingCommand, request_code};
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::hanging_disk::HangingDisk;
use raftmq_testbed::faults::production::MACHINES;
use raftmq_testbed::process::ServerProcess;
use tokio::time::{sleep, timeout};

pub use checker::Report;
use clients::JavaClients;
pub use controls::Control;
pub use faults::LastingFault;
use faults::SICK;
pub use rocketmq::RocketMq;
use target::{SETS, Target};

/// The rates are measured for so long before the fault, and at the end of the run.
const WINDOW: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_secs(1);
/// The topic of [`send_directly`], and the timeout of a Java producer.
const DIRECT_TOPIC: &str = "direct";
const SEND_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs one fault, and measures the clients when it has lasted for `patience`. `variables` lead clients to the cluster.
///
/// # Errors
/// The harness has failed, or the fault has had no effect.
pub async fn run(
    (cluster, disk): (&impl Target, &HangingDisk),
    variables: &[(&str, String)],
    fault: LastingFault,
    patience: Duration,
) -> Result<Report, TestbedError> {
    fault.prepare(cluster).await?;
    cluster.create_topic(DIRECT_TOPIC).await?;
    let mut clients = JavaClients::start(cluster, variables).await?;
    let healthy = window().await;
    let mut leader_changes = Vec::from_iter(SETS.map(|set| (set.to_owned(), 0)));
    let (leader_hits, mut reported_ms) = (Cell::new(0), None);
    let mut direct_sends = Vec::new();
    let observe = async {
        let measure = async {
            sleep(patience).await;
            window().await
        };
        let note_report = async {
            if let Some(cluster) = cluster.as_raftmq() {
                wait_until_named(cluster, fault).await;
                reported_ms = Some(machine_ms());
            }
            std::future::pending().await
        };
        let sick = tokio::select! {
            sick = measure => sick,
            never = note_report => never,
            never = send_directly(cluster, &mut direct_sends) => never,
            never = count_leader_changes(cluster, &mut leader_changes) => never,
        };
        let failed_check = match cluster.as_raftmq() {
            Some(cluster) => cluster.mqadmin("check").await.err(),
            None => None,
        };
        (sick, failed_check.map(|error| error.to_string()))
    };
    let (sick, failed_check) = tokio::select! {
        observed = observe => observed,
        Err(error) = fault.apply(cluster, disk, &leader_hits) => return Err(error),
    };
    if !fault.has_struck(cluster, disk)? {
        return Err(TestbedError::Failed(format!("{fault} has had no effect")));
    }
    (0..MACHINES)
        .flat_map(|machine| cluster.processes(machine))
        .try_for_each(ServerProcess::check)?;
    Ok(checker::check(&checker::Run {
        fault,
        healthy,
        sick,
        events: clients.events()?,
        direct_sends,
        leader_changes,
        leader_hits: leader_hits.get(),
        reported_ms,
        has_check: cluster.as_raftmq().is_some(),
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
            true => join_all((0..SETS.len()).map(is_sick_in))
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

async fn count_leader_changes(cluster: &impl Target, changes: &mut [(String, usize)]) -> ! {
    // Machine N leads set N at first. A deposed leader may still respond, with its old term.
    let mut known = Vec::from_iter((0..changes.len()).map(|machine| (machine, 0)));
    loop {
        let statuses = join_all((0..changes.len()).map(|set| cluster.leader_and_term(set))).await;
        for ((status, (leader, term)), (_, count)) in
            statuses.into_iter().zip(&mut known).zip(&mut *changes)
        {
            if let Some((now, new_term)) = status.filter(|(_, new_term)| *new_term > *term) {
                // The same leader in a later term has needed an election, too.
                *count += usize::from(now != *leader || *term != 0);
                (*leader, *term) = (now, new_term);
            }
        }
        sleep(POLL).await;
    }
}

/// Sends to each set's present leader, and notes the acknowledgements. The Java clients learn of a new leader up to 30 s later.
async fn send_directly(cluster: &impl Target, acknowledged: &mut Vec<(&'static str, i64)>) -> ! {
    let mut request =
        RemotingCommand::request(request_code::SEND_MESSAGE_V2).with_body(vec![0_u8; 2048]);
    // These are the group, topic, default topic and its queues, the queue, system flag, born time and flag.
    let values = [
        DIRECT_TOPIC,
        DIRECT_TOPIC,
        "TBW102",
        "1",
        "0",
        "0",
        "1",
        "0",
    ];
    for (key, value) in ["a", "b", "c", "d", "e", "f", "g", "h"]
        .into_iter()
        .zip(values)
    {
        request.ext.set(key, value);
    }
    let send = async |set: usize| {
        let (leader, _) = cluster.leader_and_term(set).await?;
        let is_accepted = timeout(SEND_TIMEOUT, cluster.accepts(set, leader, request.clone()))
            .await
            .ok()?;
        is_accepted.then(|| (SETS[set], machine_ms()))
    };
    loop {
        acknowledged.extend(
            join_all((0..SETS.len()).map(&send))
                .await
                .into_iter()
                .flatten(),
        );
        sleep(POLL).await;
    }
}
