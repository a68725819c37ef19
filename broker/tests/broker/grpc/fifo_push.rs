//! A push consumer of an ordered group blocks a queue only while it may be working on its messages.

use raftmq_proto::rocketmq::{
    ChangeInvisibleDurationRequest, Code, Message, NotifyClientTerminationRequest,
};
use raftmq_remoting::codes::request;

use crate::grpc::fifo_repeats::unsent_response;
use crate::grpc::grpc_client::{Client, Presented, consumer, named, own, seconds};
use crate::harness::{Clocks, Cluster, PATIENCE, Send, eventually};

const MESSAGES: usize = 40;

struct Set {
    cluster: Cluster,
    clocks: Clocks,
}

struct PushConsumer {
    client: Client,
    _stream: Presented,
}

impl Set {
    /// One queue with more messages than fit into one response.
    async fn start() -> Self {
        let clocks = Clocks::default();
        let cluster = Cluster::start_on(clocks.environments(), |_| {}).await;
        let client = cluster.client(cluster.wait_for_leader().await);
        let group = r#"{"groupName":"G","consumeMessageOrderly":true}"#;
        let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
        client.ask_with_ok(code, &[], group).await;
        for number in 0..MESSAGES {
            client
                .invoke_ok(Send::to("T").body(number.to_string()))
                .await;
        }
        Self { cluster, clocks }
    }

    async fn connect(&self, id: &'static str) -> PushConsumer {
        let addr = self.cluster.addr(self.cluster.wait_for_leader().await);
        let mut client = Client::new(&addr, id).await;
        client.auto_renew = true;
        let mut stream = client.present(consumer("T")).await;
        stream.hear().await;
        PushConsumer {
            client,
            _stream: stream,
        }
    }

    async fn pass_invisible_time(&mut self) {
        self.clocks.pass_invisible_time(&self.cluster).await;
    }

    /// The time counts from a request at which the leader knows of the new connection, and it checks those once a second.
    async fn redelivers_from(&mut self, next: usize, consumer: &mut PushConsumer) {
        for _ in 0..10 {
            self.pass_invisible_time().await;
            let (_, messages) = consumer.client.receive("T", 0).await;
            if let Some(first) = messages.first() {
                assert_eq!(first.body, next.to_string());
                consumer.ack(&messages).await;
                return consumer.consumes_in_order_from(next + messages.len()).await;
            }
        }
        panic!("the queue is blocked");
    }

    async fn keeps_its_queue_from(&mut self, other: &mut PushConsumer) {
        for _ in 0..3 {
            self.pass_invisible_time().await;
            other.gets_nothing().await;
        }
    }

    /// A consumer whose first response has arrived, and whose repeat of that attempt was cancelled.
    async fn cancel_a_repeat(&mut self) -> (PushConsumer, Vec<Message>) {
        let mut first = self.connect("a").await;
        first.client.attempt = Some("a");
        self.pass_invisible_time().await;
        let messages = first.receive().await;
        let leader = self.cluster.service(self.cluster.wait_for_leader().await);
        let pops = &leader.door().pops;
        pops.give_back_all("G", "T", &unsent_response(pops, true).await);
        (first, messages)
    }

    async fn fail_over(&mut self) {
        let leader = self.cluster.wait_for_leader().await;
        self.cluster.stop_one(leader).await;
    }

    async fn reset(&self, offset: &str) {
        let client = self.cluster.client(self.cluster.wait_for_leader().await);
        let fields = [
            ("topic", "T"),
            ("group", "G"),
            ("timestamp", "0"),
            ("isForce", "true"),
            ("queueId", "0"),
            ("offset", offset),
        ];
        client
            .ask_ok(request::INVOKE_BROKER_TO_RESET_OFFSET, &fields)
            .await;
    }
}

impl PushConsumer {
    async fn receive(&mut self) -> Vec<Message> {
        let poll = async {
            loop {
                let (_, messages) = self.client.receive("T", 0).await;
                if !messages.is_empty() {
                    return messages;
                }
            }
        };
        let received = tokio::time::timeout(PATIENCE, poll).await;
        received.expect("the queue is not blocked")
    }

    async fn ack(&mut self, messages: &[Message]) {
        for message in messages {
            assert_eq!(self.client.ack("T", message).await, Code::Ok);
        }
    }

    async fn gets_nothing(&mut self) {
        assert_eq!(self.client.receive("T", 0).await.1.len(), 0);
    }

    async fn consumes_in_order_from(&mut self, mut next: usize) {
        while next < MESSAGES {
            let messages = self.receive().await;
            for message in &messages {
                assert_eq!(message.body, next.to_string());
                next += 1;
            }
            self.ack(&messages).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_keeps_its_queue_until_it_is_killed() {
    let mut set = Set::start().await;
    let (mut first, mut second) = (set.connect("a").await, set.connect("b").await);
    // A pop in the millisecond of the connection counts as possibly lost.
    set.pass_invisible_time().await;
    first.receive().await;
    set.pass_invisible_time().await;
    second.gets_nothing().await;
    drop(first);
    second.consumes_in_order_from(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_with_a_backlog_frees_the_queue_before_the_invisible_time() {
    stop_with_a_backlog(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_frees_the_queue_although_the_stream_ends_first() {
    stop_with_a_backlog(true).await;
}

async fn stop_with_a_backlog(stream_ends_first: bool) {
    let set = Set::start().await;
    let mut first = set.connect("a").await;
    let messages = first.receive().await;
    first.ack(&messages[..3]).await;
    let PushConsumer {
        mut client,
        _stream: stream,
    } = first;
    if stream_ends_first {
        drop(stream);
        // The poll gives the broker time to notice.
        set.connect("c").await.gets_nothing().await;
    }
    let group = Some(named("G"));
    let stop = client.ask(NotifyClientTerminationRequest { group });
    client.stub.notify_client_termination(stop).await.unwrap();
    let mut second = set.connect("b").await;
    let again = second.receive().await;
    assert_eq!(again[0].body, "3");
    // The end of the invisible time would count as an attempt.
    assert_eq!(own(&again[0]).delivery_attempt(), 1);
    second.ack(&again).await;
    second.consumes_in_order_from(3 + again.len()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_is_blocked_in_the_store_is_freed_after_a_start() {
    let mut set = Set::start().await;
    set.connect("a").await.receive().await;
    for replica in 0..3 {
        set.cluster.restart(replica).await;
    }
    set.pass_invisible_time().await;
    set.connect("b").await.consumes_in_order_from(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_that_is_lost_in_a_fail_over_comes_again() {
    let mut set = Set::start().await;
    set.connect("a").await.receive().await;
    set.fail_over().await;
    let mut same = set.connect("a").await;
    set.redelivers_from(0, &mut same).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_reconnection_does_not_prolong_the_wait_for_a_lost_response() {
    let mut set = Set::start().await;
    let mut other = set.connect("b").await;
    set.connect("a").await.receive().await;
    other.gets_nothing().await;
    let _same = set.connect("a").await;
    set.pass_invisible_time().await;
    assert_eq!(other.client.receive("T", 0).await.1.len(), 32);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_keeps_its_queue_after_a_fail_over_while_it_acknowledges() {
    let mut set = Set::start().await;
    let messages = set.connect("a").await.receive().await;
    set.fail_over().await;
    let (mut same, mut other) = (set.connect("a").await, set.connect("b").await);
    set.pass_invisible_time().await;
    // This leader has seen no acknowledgement yet.
    other.gets_nothing().await;
    set.pass_invisible_time().await;
    same.ack(&messages[..1]).await;
    other.gets_nothing().await;
    // The other acknowledgements may have been lost with the leader.
    set.redelivers_from(1, &mut other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_keeps_what_it_gets_by_a_repeat_after_a_fail_over() {
    let mut set = Set::start().await;
    let mut first = set.connect("a").await;
    first.client.attempt = Some("a");
    first.receive().await;
    set.fail_over().await;
    let (mut same, mut other) = (set.connect("a").await, set.connect("b").await);
    same.client.attempt = Some("a");
    set.pass_invisible_time().await;
    same.receive().await;
    set.keeps_its_queue_from(&mut other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_cancelled_repeat_the_messages_of_a_silent_consumer_come_again() {
    let mut set = Set::start().await;
    let mut other = set.connect("b").await;
    let _first = set.cancel_a_repeat().await;
    other.gets_nothing().await;
    set.redelivers_from(0, &mut other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_cancelled_repeat_a_consumer_that_acknowledges_keeps_its_queue() {
    let mut set = Set::start().await;
    let mut other = set.connect("b").await;
    let (mut first, messages) = set.cancel_a_repeat().await;
    first.ack(&messages[..1]).await;
    set.keeps_its_queue_from(&mut other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_cancelled_repeat_a_consumer_that_repeats_again_keeps_its_queue() {
    let mut set = Set::start().await;
    let mut other = set.connect("b").await;
    let (mut first, _) = set.cancel_a_repeat().await;
    first.receive().await;
    set.keeps_its_queue_from(&mut other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_only_an_unread_repeat_has_delivered_is_not_renewed() {
    let mut set = Set::start().await;
    let mut only = set.connect("a").await;
    set.pass_invisible_time().await;
    only.client.attempt = Some("a");
    let messages = only.receive().await;
    let leader = set.cluster.service(set.cluster.wait_for_leader().await);
    let (pops, popped) = (&leader.door().pops, leader.set().state().popped());
    let (id, _) = popped.in_order("G", "T", 0).unwrap();
    // As when a response is too large for its last message.
    pops.give_back(id.clone(), 31);
    let is_given_back = async || popped.get(&id).unwrap().later(31).is_some();
    eventually("it is given back", is_given_back).await;
    unsent_response(pops, true).await;
    only.ack(&messages[..31]).await;
    only.client.attempt = None;
    set.redelivers_from(31, &mut only).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_a_live_consumer_gives_back_come_again() {
    let set = Set::start().await;
    let mut only = set.connect("a").await;
    let messages = only.receive().await;
    let (last, earlier) = messages.split_last().unwrap();
    only.ack(earlier).await;
    let change = only.client.ask(ChangeInvisibleDurationRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(last).receipt_handle().to_owned(),
        invisible_duration: Some(seconds(0)),
        ..Default::default()
    });
    only.client
        .stub
        .change_invisible_duration(change)
        .await
        .unwrap();
    only.consumes_in_order_from(earlier.len()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_frees_a_queue_from_the_messages_that_a_consumer_holds() {
    let set = Set::start().await;
    let (mut first, mut second) = (set.connect("a").await, set.connect("b").await);
    first.receive().await;
    set.reset("5").await;
    assert_eq!(second.receive().await[0].body, "5");
    set.reset("0").await;
    first.consumes_in_order_from(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_into_the_messages_of_a_dead_consumer_keeps_the_order() {
    let mut set = Set::start().await;
    set.connect("a").await.receive().await;
    set.reset("5").await;
    set.pass_invisible_time().await;
    set.connect("b").await.consumes_in_order_from(5).await;
}
