//! A case on the links of the testbed's production cluster. Its mode and its delay change while it runs.

use std::path::Path;

use raftmq_client::{Admin, Message, Producer, ProducerConfig};
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::production::ProductionOptions;

use super::case::{Case, Conditions, Topology};
use super::servers::{LOOK_EVERY, Paths, TOPIC};

const JAVA_SETTINGS: [(&str, &str); 2] = [
    // Otherwise it refuses sends that have waited for 200 ms, and a load with a failed send has no figure.
    ("brokerFastFailureEnable", "false"),
    // The slave's connection must outlast the turns of the other clusters.
    ("haHousekeepingInterval", "3600000"),
];

/// # Errors
/// This process is not root, or the cluster does not serve in time.
pub async fn start(
    paths: &Paths,
    case: Case,
    conditions: Conditions,
    dir: &Path,
) -> Result<FaultyCluster, TestbedError> {
    let is_production = conditions.topology == Topology::Production;
    let mut options = ProductionOptions::new(paths.bin_dir.clone(), dir.to_owned());
    (options.users, options.tls) = (is_production, is_production);
    let cluster = &mut options.cluster;
    cluster.servers = paths.servers(case);
    cluster.replicas = case.replicas();
    cluster.settings = case.settings(conditions.flush);
    if case.is_java() || !is_production {
        cluster.sets = 1;
    }
    if case.is_java() {
        let settings = JAVA_SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned()));
        cluster.settings.extend(settings);
    }
    options.start().await
}

/// Gives every set the replication mode of `case`, and waits until its master reports it.
///
/// # Errors
/// A master refuses.
pub async fn set_mode(cluster: &FaultyCluster, case: Case) -> Result<(), TestbedError> {
    let mode = match case.of_this_build() {
        Case::JavaAsync2 => [("brokerRole", "ASYNC_MASTER"), ("inSyncReplicas", "1")],
        Case::JavaSync2 => [("brokerRole", "SYNC_MASTER"), ("inSyncReplicas", "2")],
        Case::Raftmq3Async => [("brokerRole", "ASYNC_MASTER"), ("ackQuorum", "leader")],
        Case::Raftmq3All => [("brokerRole", "SYNC_MASTER"), ("ackQuorum", "all")],
        _ => [("brokerRole", "SYNC_MASTER"), ("ackQuorum", "majority")],
    };
    // The cluster's own client gives up too soon for a cold JVM.
    let admin = Admin::with_config(cluster.access().config(&cluster.namesrv_addr()))?;
    for set in 0..cluster.sets().len() {
        let master = &cluster.addrs_of(set)[set];
        loop {
            let config = admin.broker_config(master).await?;
            if mode
                .iter()
                .all(|(key, value)| config.get(*key).is_some_and(|v| v == value))
            {
                break;
            }
            admin.update_broker_config(master, &mode).await?;
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
    admin.shutdown();
    Ok(())
}

/// RocketMQ ignores a setting that it does not know, and would then be measured without the cost of its protection.
///
/// # Errors
/// A client is served that lacks the cluster's user or TLS.
pub async fn check_protection(cluster: &FaultyCluster) -> Result<(), TestbedError> {
    let config = |access: &ClientAccess| access.config(&cluster.namesrv_addr());
    let served = |what| {
        Err(TestbedError::Failed(format!(
            "the cluster serves a client without {what}"
        )))
    };
    let (mut unsigned, mut plaintext) = (cluster.access(), cluster.access());
    if unsigned.user.take().is_some() {
        let mut producer = ProducerConfig::new(cluster.namesrv_addr(), "mqcompare");
        producer.client = config(&unsigned);
        let producer = Producer::new(producer)?;
        let sent = producer.send(Message::new(TOPIC, "unsigned")).await;
        producer.shutdown().await;
        match sent {
            Ok(_) => return served("a user"),
            Err(error) => eprintln!("mqcompare: an unsigned send is refused: {error}"),
        }
    }
    if plaintext.tls.take().is_some() {
        // A send would fail at the name server already.
        let admin = Admin::with_config(config(&plaintext))?;
        match admin.runtime_info(&cluster.addrs()[0]).await {
            Ok(_) => return served("TLS"),
            Err(error) => eprintln!("mqcompare: a plaintext request is refused: {error}"),
        }
    }
    Ok(())
}
