//! A set that was brought back has as many voters again as it had, by itself.

use std::path::{Path, PathBuf};

use raftmq_raft::rescue::Identity;
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::codes::request;
use raftmq_remoting::json;
use raftmq_store::vfs::ReadOnlyFs;

use crate::harness::Cluster;
use crate::harness::{Client, Pair, Send};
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

/// Restores a backup of the stopped store `from` into the emptied directory `to`.
fn back_up_and_restore(from: &Path, to: &Path) {
    let temp = tempfile::tempdir().unwrap();
    let backup = temp.path().join("backup");
    mqstore(&[&"backup", &from, &backup]).good();
    std::fs::remove_dir_all(to).unwrap();
    mqstore(&[&"restore", &backup, &to, &"--replace"]).good();
}

/// Whether the broker opens the peer port of this store to other machines without a secret.
fn is_open_for_slaves(dir: &Path) -> bool {
    let identity = Identity::read(&ReadOnlyFs, dir).unwrap().unwrap();
    identity.membership.unwrap().founded_by_itself
}

/// A stopped pair, with the stores of its master and its slave.
async fn stopped_pair() -> (Pair, [PathBuf; 2]) {
    let mut pair = Pair::start().await;
    pair.stop_one(0).await;
    pair.stop_one(1).await;
    let stores = [0, 1].map(|n| PathBuf::from(pair.config(n).store_dir));
    (pair, stores)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pair_stays_open_for_slaves_if_it_is_restored_before_they_have_joined_again() {
    let (pair, [master, slave]) = stopped_pair().await;
    mqstore(&[&"recover-alone", &slave, &"--yes"]).good();
    back_up_and_restore(&slave, &master);
    assert!(is_open_for_slaves(&master));
    back_up_and_restore(&master, &master);
    assert!(is_open_for_slaves(&master));
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_never_had_slaves_is_not_opened_for_them() {
    let cluster = stopped().await;
    let dir = store(&cluster, 0);
    mqstore(&[&"recover-alone", &dir, &"--yes"]).good();
    back_up_and_restore(&dir, &dir);
    assert!(!is_open_for_slaves(&dir));
    cluster.stop().await;
}

// Other systems have only one loopback address.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_replica_records_its_address_though_its_peer_port_is_closed_there() {
    let (mut pair, [master, _]) = stopped_pair().await;
    back_up_and_restore(&master, &master);
    let mut config = pair.config(0);
    config.ip1 = "127.0.0.2".to_owned();
    config.peer_bind = "127.0.0.1".to_owned();
    pair.start_as(0, config, raftmq_broker::Founding::FromPeers)
        .await;
    let set = pair.set(0);
    patiently("the membership has the client address", async || {
        set.replica.role().me.client_addr == set.client_addr
    })
    .await;
    pair.stop().await;
}
