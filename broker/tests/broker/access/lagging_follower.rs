//! A follower that has not applied the latest changes of the users.

use std::io::ErrorKind::StorageFull;
use std::sync::Arc;

use raftmq_raft::environment::Environment;
use raftmq_remoting::codes::{request, response};
use raftmq_store::testing::{Fault, FaultOp, FaultyFs};
use raftmq_store::vfs::RealFs;

use super::{allow, root, user};
use crate::harness::{Client, Cluster, Send, TestBroker, eventually, with_secret, with_users};

/// Lets a failed test end.
struct SickDisk(Arc<FaultyFs>);

impl Drop for SickDisk {
    fn drop(&mut self) {
        self.0.heal();
    }
}

async fn start() -> (Cluster, [Arc<FaultyFs>; 3]) {
    let disks = [(); 3].map(|()| Arc::new(FaultyFs::new(Arc::new(RealFs))));
    let machines = disks.iter().map(|disk| {
        let mut machine = Environment::real();
        machine.storage.fs = disk.clone();
        machine
    });
    let cluster = Cluster::start_on(machines.collect(), |config: &mut raftmq_broker::Config| {
        with_users(config);
        with_secret(config);
    })
    .await;
    (cluster, disks)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_with_a_hung_disk_authenticates_with_its_successors_users() {
    let (cluster, disks) = start().await;
    let old = cluster.wait_for_leader().await;
    let at_old = root(&cluster.addr(old)).await;
    user(&at_old, "alice").await;
    disks[old].arm(Fault::Hang);
    let sick = SickDisk(disks[old].clone());
    // An idle disk does not hang.
    let send = tokio::spawn(async move { at_old.try_invoke(Send::to("T")).await });
    let new = eventually("another replica leads", async || {
        (0..3).find(|n| *n != old && cluster.set(*n).replica.is_serving())
    })
    .await;
    let (alice, body) = ([("username", "alice")], r#"{"password":"new"}"#);
    let at_new = root(&cluster.addr(new)).await;
    at_new
        .ask_with_ok(request::AUTH_UPDATE_USER, &alice, body)
        .await;
    let client = Client::as_user(&cluster.addr(old), "alice", "alicepass");
    eventually("the old password is rejected", async || {
        client.ask(request::UNREGISTER_CLIENT, &[]).await.code == response::NO_PERMISSION
    })
    .await;
    drop(sick);
    send.abort();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_hung_disk_authenticates_with_the_leaders_users() {
    uses_the_leaders_users(|disk| disk.arm(Fault::Hang)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_full_disk_authenticates_with_the_leaders_users() {
    uses_the_leaders_users(|disk| disk.fail_on(FaultOp::Write, "segments/", StorageFull)).await;
}

async fn uses_the_leaders_users(fault: fn(&FaultyFs)) {
    let (cluster, disks) = start().await;
    let leader = cluster.wait_for_leader().await;
    let follower = (leader + 1) % 3;
    let root = root(&cluster.addr(leader)).await;
    let accepts = async |name: &str, password: &str| {
        let client = Client::as_user(&cluster.addr(follower), name, password);
        client.ask(request::UNREGISTER_CLIENT, &[]).await.code != response::NO_PERMISSION
    };
    user(&root, "alice").await;
    user(&root, "bob").await;
    eventually("the follower has the users", async || {
        accepts("bob", "bobpass").await && !accepts("bob", "wrong").await
    })
    .await;

    fault(&disks[follower]);
    let sick = SickDisk(disks[follower].clone());
    let change_password = async |old: &str, new: &str| {
        let (alice, body) = (
            [("username", "alice")],
            format!(r#"{{"password":"{new}"}}"#),
        );
        root.ask_with_ok(request::AUTH_UPDATE_USER, &alice, body)
            .await;
        eventually("the follower accepts the new password", async || {
            accepts("alice", new).await
        })
        .await;
        assert!(!accepts("alice", old).await);
    };
    let applied = |n| cluster.set(n).replica.applied_position();
    let (mut password, filler) = ("alicepass".to_owned(), "x".repeat(1 << 20));
    // The follower applies entries from memory until its buffers are full.
    for round in 0.. {
        assert!(round < 30, "the follower does not lag");
        let (before, new) = (applied(leader), format!("password{round}"));
        change_password(&password, &new).await;
        password = new;
        if applied(follower) <= before {
            break;
        }
        for _ in 0..8 {
            root.send("T", &filler).await;
        }
    }
    user(&root, "carol").await;
    allow(&root, "carol", "Topic:T", r#"["Get"]"#).await;
    root.ask_with_ok(request::AUTH_DELETE_USER, &[("username", "bob")], "")
        .await;
    eventually("the deleted user is rejected", async || {
        !accepts("bob", "bobpass").await
    })
    .await;
    let carol = Client::as_user(&cluster.addr(follower), "carol", "carolpass");
    let response = carol
        .ask(request::GET_TOPIC_CONFIG, &[("topic", "T")])
        .await;
    assert_ne!(response.code, response::NO_PERMISSION, "{response:?}");

    drop(sick);
    eventually("the follower catches up", async || {
        applied(follower) == applied(leader)
    })
    .await;
    change_password(&password, "last").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_secret_nobody_gets_the_stored_users() {
    let mut broker = TestBroker::start().await;
    let as_replica = [("__RAFTMQ_HOP", "1")];
    let response = broker.ask(request::QUERY_STORED_USERS, &as_replica).await;
    assert_eq!(response.code, response::NO_PERMISSION);
    broker.stop().await;
}
