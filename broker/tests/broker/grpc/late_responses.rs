//! A response may miss its push consumer's deadline while the connection stays open. Its messages must not be renewed for hours.

use std::time::Duration;

use raftmq_proto::rocketmq::Code;

use crate::consume::pop_overlap::long_lease;
use crate::grpc::grpc_client::{Client, Presented, consumer};
use crate::harness::{Clocks, Cluster, Send};

struct Set {
    cluster: Cluster,
    clocks: Clocks,
    /// The replica that clients connect to, at first a follower.
    entry: usize,
}

impl Set {
    async fn start() -> Self {
        let clocks = Clocks::default();
        let cluster = Cluster::start_on(clocks.environments(), long_lease).await;
        let leader = cluster.wait_for_leader().await;
        let client = cluster.client(leader);
        client.create_group("G").await;
        client.invoke_ok(Send::to("T").body("held")).await;
        Self {
            cluster,
            clocks,
            entry: (leader + 1) % 3,
        }
    }

    /// A push consumer that has the attempt id "first", and has connected long ago.
    async fn connect(&mut self) -> (Client, Presented) {
        let mut client = Client::new(&self.cluster.addr(self.entry), "a").await;
        (client.auto_renew, client.attempt) = (true, Some("first"));
        let mut stream = client.present(consumer("T")).await;
        stream.hear().await;
        self.pass_invisible_time().await;
        (client, stream)
    }

    async fn pass_invisible_time(&mut self) {
        self.clocks.pass_invisible_time(&self.cluster).await;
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
async fn a_cancelled_call_of_a_client_that_repeats_no_attempt_ends_the_renewal() {
    for (at_leader, language, attempt) in [(false, "JAVA", None), (true, "GOLANG", Some("go"))] {
        let mut set = Set::start().await;
        if at_leader {
            set.entry = set.cluster.wait_for_leader().await;
        }
        let (mut client, mut stream) = set.connect().await;
        (client.language, client.attempt) = (language, attempt);
        client.receive_some("T").await;
        set.pass_invisible_time().await;
        assert_eq!(client.receive("T", 0).await.0, Code::MessageNotFound);
        client.cancel_a_receive("T").await;
        stream.hear().await;
        set.comes_again(&mut client).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_of_a_client_with_attempt_ids_leaves_the_renewal_alone() {
    let mut set = Set::start().await;
    let (mut client, _stream) = set.connect().await;
    client.receive_some("T").await;
    client.attempt = Some("second");
    client.cancel_a_receive("T").await;
    for _ in 0..2 {
        assert_eq!(client.receive("T", 0).await.0, Code::MessageNotFound);
        set.pass_invisible_time().await;
    }
}
