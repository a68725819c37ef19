//! A set that was brought back has as many voters again as it had, by itself.

use std::path::PathBuf;

use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::codes::request;
use raftmq_remoting::json;

use crate::harness::Cluster;
use crate::harness::{Client, Send};
use crate::tool::{mqstore, patiently};

/// Three replicas that have a message and were stopped.
async fn stopped() -> Cluster {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    let answer = client.invoke(Send::to("T").body("one").command()).await;
    assert_eq!(answer.code, 0);
    for n in 0..3 {
        cluster.stop_one(n).await;
    }
    cluster
}

fn store(cluster: &Cluster, n: usize) -> PathBuf {
    PathBuf::from(cluster.alone(n).store_dir)
}

async fn status(client: &Client) -> RaftStatus {
    let answer = client.ask(request::RAFT_STATUS, &[]).await;
    json::from_slice(&answer.body.to_bytes()).expect("a status")
}

/// Starts n0, on a store that was brought back, and then the others, which are empty.
async fn grows_back(cluster: &mut Cluster) {
    cluster.start_one(0).await;
    assert_eq!(cluster.wait_for_leader().await, 0);
    let client = cluster.client(0);
    let alone = status(&client).await;
    assert_eq!((alone.voters.len(), alone.wanted_voters), (1, 3));
    cluster.start_one(1).await;
    cluster.start_one(2).await;
    patiently("all three vote", async || {
        let status = status(&client).await;
        status.voters.len() == 3 && status.wanted_voters == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_set_of_three_gets_three_voters_by_itself() {
    let mut cluster = stopped().await;
    let temp = tempfile::tempdir().unwrap();
    let backup = temp.path().join("backup");
    mqstore(&[&"backup", &store(&cluster, 1), &backup]).good();
    for n in 0..3 {
        std::fs::remove_dir_all(store(&cluster, n)).unwrap();
    }
    let to = store(&cluster, 0);
    let said = mqstore(&[&"restore", &backup, &to, &"--raft-self-id", &"n0"]).good();
    assert!(said.contains("The set had 3 voters"), "{said}");
    grows_back(&mut cluster).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_one_replica_goes_on_with_gets_three_voters_by_itself() {
    let mut cluster = stopped().await;
    for n in 1..3 {
        std::fs::remove_dir_all(store(&cluster, n)).unwrap();
    }
    let said = mqstore(&[&"recover-alone", &store(&cluster, 0), &"--yes"]).good();
    assert!(said.contains("The set had 3 voters"), "{said}");
    grows_back(&mut cluster).await;
    cluster.stop().await;
}
