//! Replicas that know each other by a secret.

use std::net::SocketAddr;

use raftmq_broker::{BrokerError, Config, Founding, Service};
use raftmq_remoting::message::StoredRecord;

use crate::harness::{Cluster, Send, config, with_secret};

/// A client address as another replica would tell it.
const FORGED: &str = "10.9.8.7:6543";

fn forged(topic: &str) -> raftmq_remoting::RemotingCommand {
    Send::to(topic)
        .command()
        .with_ext("__RAFTMQ_HOP", "1")
        .with_ext("__RAFTMQ_TERM", "1")
        .with_ext("__RAFTMQ_CLIENT", FORGED)
}

async fn born_hosts(cluster: &Cluster, topic: &str) -> Vec<SocketAddr> {
    let leader = cluster.wait_for_leader().await;
    let answer = cluster.client(leader).pull(topic, 0).await;
    let bytes = answer.body.to_bytes();
    StoredRecord::all(&bytes)
        .map(|record| record.expect("a record").born_host())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_passed_on_over_proved_connections_alone() {
    let cluster = Cluster::start_with(with_secret).await;
    let leader = cluster.wait_for_leader().await;
    for n in 0..3 {
        cluster.client(n).invoke_ok(Send::to("T")).await;
    }
    cluster.client(leader).invoke_ok(forged("T")).await;
    let hosts = born_hosts(&cluster, "T").await;
    assert_eq!(hosts.len(), 4);
    assert!(
        hosts.iter().all(|host| host.ip().is_loopback()),
        "{hosts:?}"
    );
    cluster.stop().await;
}

/// What the test above relies on: without a secret the mark is believed.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_secret_whoever_says_so_is_a_replica() {
    let cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    cluster.client(leader).invoke_ok(forged("T")).await;
    let hosts = born_hosts(&cluster, "T").await;
    assert_eq!(hosts, [FORGED.parse().expect("an address")]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_does_not_open_its_peer_port_to_strangers() {
    let dir = tempfile::tempdir().expect("a directory");
    let open = Config {
        bind_address: "0.0.0.0".to_owned(),
        ip1: "10.1.2.3".to_owned(),
        raft_peers: "n0-10.1.2.3:40911;n1-10.1.2.4:40911;n2-10.1.2.5:40911".to_owned(),
        ..config(&dir)
    };
    let refused = Service::start(open, Founding::FromPeers).await.err();
    let said = refused.as_ref().map(ToString::to_string);
    assert!(
        matches!(refused, Some(BrokerError::OpenPeerPort { .. })),
        "{said:?}"
    );
    let said = said.unwrap_or_default();
    assert!(said.contains("peerSecretFile=") && said.contains("peerAuth=off"));
    assert!(!dir.path().join("store").exists(), "nothing was made");
}
