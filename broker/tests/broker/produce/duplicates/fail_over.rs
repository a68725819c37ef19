//! Repeats across changes of the leader, and at each acknowledgement level.

use raftmq_broker::config::{BrokerRole, FlushDiskType};
use raftmq_proto::rocketmq::Code;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::SendMessageResponseHeader;
use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::{WINDOW, bodies, message, put, stored};
use crate::grpc::grpc_client;
use crate::harness::{
    Client, Cluster, Pair, Send, TestBroker, eventually, header, peers, small, transfer,
};
use crate::process::{Process, address, file};
use crate::replica::late_joiners;
use crate::retention;

/// Sends until the message is acknowledged, as an application does.
async fn insist(client: &Client, send: &Send) -> SendMessageResponseHeader {
    eventually("the send is acknowledged", async || {
        client.invoke(send).await.code == response::SUCCESS
    })
    .await;
    client.store(send).await
}

/// A set whose followers are stopped, and whose leader has appended a message that it cannot commit.
async fn with_uncommitted_message() -> (Cluster, usize, JoinHandle<()>) {
    let mut cluster = Cluster::start_with(|config| config.drain_timeout_ms = 0).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    put(&client, WINDOW).await;
    for follower in (0..3).filter(|n| *n != leader) {
        cluster.stop_one(follower).await;
    }
    let replica = &cluster.set(leader).replica;
    let before = replica.write_progress().0;
    let first = tokio::spawn(async move {
        client.try_invoke(message("A", "a")).await;
    });
    // On a slow machine the lease may be over, and the send is refused.
    eventually("the message is written", async || {
        replica.write_progress().0 > before || first.is_finished()
    })
    .await;
    (cluster, leader, first)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_uncommitted_first_copy_that_survives_is_found() {
    let (mut cluster, old, first) = with_uncommitted_message().await;
    cluster.stop_one(old).await;
    first.abort();
    // Of these two only the old leader can be elected, because its log is longer.
    cluster.start_one(old).await;
    cluster.start_one((old + 1) % 3).await;
    let client = cluster.client(cluster.wait_for_leader().await);
    assert_eq!(insist(&client, &message("A", "a")).await.queue_offset, 0);
    assert_eq!(bodies(&client).await, ["a"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_first_copy_does_not_block_its_retry() {
    let (mut cluster, old, first) = with_uncommitted_message().await;
    cluster.stop_one(old).await;
    first.abort();
    for follower in (0..3).filter(|n| *n != old) {
        cluster.start_one(follower).await;
    }
    let leader = cluster.wait_for_leader().await;
    insist(&cluster.client(leader), &message("B", "b")).await;
    let retry = insist(&cluster.client(leader), &message("A", "a")).await;
    assert_eq!(retry.queue_offset, 1);

    // The old leader gets both messages as a follower, and knows them when it leads again.
    cluster.start_one(old).await;
    let leader = cluster.wait_for_leader().await;
    transfer(cluster.service(leader), &format!("n{old}")).await;
    let client = cluster.client(cluster.wait_for_leader().await);
    assert_eq!(insist(&client, &message("A", "a")).await.queue_offset, 1);
    assert_eq!(bodies(&client).await, ["b", "a"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_began_with_a_snapshot_knows_the_later_messages() {
    let first = TestBroker::start_with(small).await;
    put(&first.client, WINDOW).await;
    retention::fill(&first.client, "Other", 30).await;
    eventually("the log begins later", async || {
        first
            .client
            .ask(request::DELETE_EXPIRED_COMMITLOG, &[])
            .await;
        first.service().set().replica.log_range().0 > 0
    })
    .await;
    first.client.store(&message("A", "a")).await;
    let second = late_joiners::second(&first).await;
    late_joiners::lead(first.service(), &second, "n1").await;
    let client = second.client();
    assert_eq!(insist(&client, &message("A", "a")).await.queue_offset, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_of_an_uncommitted_message_is_not_acknowledged() {
    let (cluster, leader, first) = with_uncommitted_message().await;
    let client = cluster.client(leader);
    let answer = client.try_invoke(message("A", "a"));
    let answer = tokio::time::timeout(std::time::Duration::from_secs(1), answer).await;
    assert!(
        answer
            .ok()
            .flatten()
            .is_none_or(|answer| answer.code != response::SUCCESS)
    );
    first.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_is_dropped_with_an_asynchronous_master_and_with_synchronous_flushes() {
    let asynchronous = TestBroker::start_with(|config| config.role = BrokerRole::AsyncMaster);
    let flushing = TestBroker::start_with(|config| config.flush = FlushDiskType::Sync);
    for broker in [asynchronous.await, flushing.await] {
        put(&broker.client, WINDOW).await;
        let first = broker.store(&message("A", "a")).await;
        assert_eq!(broker.store(&message("A", "a")).await, first);
        assert_eq!(bodies(&broker.client).await, ["a"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_is_no_success_while_the_slave_lacks_its_first_copy() {
    let mut pair = Pair::start_with(|config| config.ack_timeout_ms = 3_000).await;
    let client = pair.client(0);
    eventually("the topic is created", async || {
        client.try_put_topic("T", WINDOW).await.code == response::SUCCESS
    })
    .await;
    pair.stop_one(1).await;
    let lacking = [response::FLUSH_SLAVE_TIMEOUT, response::SLAVE_NOT_AVAILABLE];
    for _ in 0..2 {
        eventually("the master stores it", async || {
            let answer = client.invoke(message("A", "a")).await;
            assert_ne!(answer.code, response::SUCCESS);
            lacking.contains(&answer.code)
                && header::<SendMessageResponseHeader>(&answer).queue_offset == 0
        })
        .await;
    }
    pair.start_one(1).await;
    pair.in_sync(2).await;
    eventually("the slave has it", async || {
        client.invoke(message("A", "a")).await.code == response::SUCCESS
    })
    .await;
    assert_eq!(bodies(&client).await, ["a"]);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_is_refused_while_too_few_replicas_are_in_sync() {
    let mut cluster =
        Cluster::start_with(|config| (config.all_ack, config.min_in_sync) = (true, 3)).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    put(&client, WINDOW).await;
    let first = message("A", "a");
    eventually("all replicas have it", async || {
        client.invoke(&first).await.code == response::SUCCESS
    })
    .await;
    cluster.stop_one((leader + 1) % 3).await;
    let set = cluster.set(leader);
    let like_a_send = set.messages(Vec::new(), true, set.own_deadline());
    eventually("too few are in sync", async || {
        set.replica.has_too_few_in_sync_for(&like_a_send)
    })
    .await;
    let new = client.invoke(message("B", "b")).await;
    let repeat = client.invoke(&first).await;
    assert_ne!(new.code, response::SUCCESS);
    assert_eq!((repeat.code, repeat.remark), (new.code, new.remark));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_repeats_a_send_whose_answer_is_lost() {
    send_through_a_follower_of_a_paused_leader(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_repeats_a_send_whose_leader_stays_silent() {
    send_through_a_follower_of_a_paused_leader(false).await;
}

async fn send_through_a_follower_of_a_paused_leader(is_killed: bool) {
    let dir = TempDir::new().unwrap();
    let peers = peers(3);
    let start = |n: usize| {
        let settings = format!(
            "listenPort=0\nstorePathRootDir=DIR/{n}\nraftPeers={peers}\nraftSelfId=n{n}\n\
             brokerRole=SYNC_MASTER\nackTimeoutMs=50000\nwaitingRoomMs=50000"
        );
        Process::start(&["-c", &file(&dir, &format!("{n}.conf"), &settings)])
    };
    let mut processes = Vec::from_iter((0..3).map(start));
    let ready = |process: &mut Process| address(&process.until("boot success"), "broker-a");
    let addrs = Vec::from_iter(processes.iter_mut().map(ready));
    let clients = Vec::from_iter(addrs.iter().map(|addr| Client::new(addr)));
    eventually("the topic is created", async || {
        clients[0].try_put_topic("T", WINDOW).await.code == response::SUCCESS
    })
    .await;
    // Only the leader serves a request that is marked as forwarded.
    let marked = message("before", "before").with("__RAFTMQ_HOP", "1");
    let mut leader = 0;
    while clients[leader].invoke(&marked).await.code != response::SUCCESS {
        leader = (leader + 1) % 3;
    }
    let (client, addr) = (&clients[(leader + 1) % 3], &addrs[(leader + 1) % 3]);
    eventually("the follower knows the topic", async || {
        let topic = [("topic", "T")];
        client.ask(request::GET_TOPIC_CONFIG, &topic).await.code == response::SUCCESS
    })
    .await;
    // These connect the follower to the leader.
    let mut grpc = grpc_client::Client::new(addr, "c").await;
    grpc.send(grpc_client::message("T", "G0", "before")).await;
    client.store(&message("before", "before")).await;

    processes[leader].pause();
    let kill = async {
        // The follower reads the requests of a connection in order, so it has forwarded the send when it answers this.
        assert!(client.reaches().await);
        if is_killed {
            drop(processes.remove(leader));
        }
    };
    let (by_grpc, by_remoting, ()) = tokio::join!(
        grpc.send(grpc_client::message("T", "G1", "grpc")),
        client.invoke(message("R1", "remoting")),
        kill
    );
    stored(&by_remoting);
    assert_eq!(by_grpc.status.unwrap().code(), Code::Ok);
    let mut all = bodies(client).await;
    all.sort();
    assert_eq!(all, ["before", "before", "grpc", "remoting"]);
}
