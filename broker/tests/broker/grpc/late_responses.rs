//! A response may miss its push consumer's deadline while the connection stays open. Its messages must not be renewed for hours.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use raftmq_proto::rocketmq::Code;

use crate::consume::pop_overlap::long_lease;
use crate::grpc::grpc_client::{Client, Presented, consumer};
use crate::harness::{Cluster, Machine, Send, TestBroker, eventually};

/// Longer than the invisible time of a push consumer.
const EXPIRED_MS: i64 = 65_000;

struct Set {
    cluster: Cluster,
    machines: [Machine; 3],
    ahead_ms: i64,
    follower: usize,
}

impl Set {
    async fn start() -> Self {
        let machines = [(); 3].map(|()| Machine::default());
        let environments = machines.iter().map(Machine::environment).collect();
        let cluster = Cluster::start_on(environments, long_lease).await;
        let leader = cluster.wait_for_leader().await;
        let client = cluster.client(leader);
        client.create_group("G").await;
        client.invoke_ok(Send::to("T").body("held")).await;
        Self {
            cluster,
            machines,
            ahead_ms: 0,
            follower: (leader + 1) % 3,
        }
    }

    /// A push consumer at a follower. It has the attempt id "first", and connected long ago.
    async fn connect(&mut self) -> (Client, Presented) {
        let mut client = Client::new(&self.cluster.addr(self.follower), "a").await;
        (client.auto_renew, client.attempt) = (true, Some("first"));
        let mut stream = client.present(consumer("T")).await;
        stream.hear().await;
        self.pass_invisible_time().await;
        (client, stream)
    }

    async fn pass_invisible_time(&mut self) {
        let set = self.cluster.set(self.cluster.wait_for_leader().await);
        let end = set.now_ms() + EXPIRED_MS;
        self.ahead_ms += EXPIRED_MS;
        for machine in &self.machines {
            machine.set_clock(self.ahead_ms);
        }
        eventually("the time has passed", async || set.now_ms() >= end).await;
    }

    async fn comes_again(&mut self, client: &mut Client) {
        self.pass_invisible_time().await;
        client.attempt = None;
        assert_eq!(client.receive_some("T").await[0].body, "held");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_attempt_ends_the_renewal_of_its_response() {
    let mut set = Set::start().await;
    let (mut client, _stream) = set.connect().await;
    client.receive_some("T").await;
    assert_eq!(client.receive("T", 0).await.0, Code::MessageNotFound);
    set.comes_again(&mut client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_attempt_leaves_the_renewal_alone() {
    let mut set = Set::start().await;
    let (mut client, _stream) = set.connect().await;
    client.receive_some("T").await;
    for attempt in ["second", "second", "third"] {
        client.attempt = Some(attempt);
        assert_eq!(client.receive("T", 0).await.0, Code::MessageNotFound);
        set.pass_invisible_time().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_silence_of_a_go_client_until_its_deadline_ends_the_renewal() {
    let mut set = Set::start().await;
    let (mut client, _stream) = set.connect().await;
    (client.language, client.timeout) = ("GOLANG", Duration::from_secs(15));
    client.receive_some("T").await;
    tokio::time::sleep(client.timeout).await;
    client.attempt = Some("second");
    assert_eq!(client.receive("T", 0).await.0, Code::MessageNotFound);
    set.comes_again(&mut client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_of_the_forwarding_follower_ends_the_renewal() {
    let mut set = Set::start().await;
    let (mut client, mut stream) = set.connect().await;
    client.receive_some("T").await;
    let follower = set.cluster.set(set.follower);
    follower.freeze_ended.notify_waiters();
    stream.hear().await;
    set.comes_again(&mut client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_frozen_opens_its_streams_again() {
    let broker = TestBroker::start().await;
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "a").await;
    let mut stream = client.present(consumer("T")).await;
    stream.hear().await;
    let opened_ms = || {
        let connected = broker.service().door().clients.consumer("G", "a");
        connected.map(|connected| connected.line.opened_ms())
    };
    let before = opened_ms().unwrap();
    let runtime = &broker.service().set().runtime;
    let workers = runtime.metrics().num_workers();
    let all_blocked = Arc::new(Barrier::new(workers));
    for all_blocked in std::iter::repeat_n(all_blocked, workers) {
        runtime.spawn(async move {
            all_blocked.wait();
            std::thread::sleep(Duration::from_secs(4));
        });
    }
    eventually("the stream is new", async || opened_ms() > Some(before)).await;
}
