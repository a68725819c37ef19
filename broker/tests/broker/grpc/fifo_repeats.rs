//! A FIFO consumer repeats an attempt after a timeout, and the request that it gave up may be served before or after the repeat.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker::Config;
use raftmq_broker_core::consume::pop::delivery::grpc_invisible_ms;
use raftmq_broker_core::consume::pop::{
    PopOutcome, PopPurpose, PopRequest, PoppedMessages, Pops, pop_id,
};
use raftmq_broker_core::consume::waiting::ConsumerRequest;
use raftmq_broker_core::failure::Failure;
use raftmq_proto::rocketmq::{
    ChangeInvisibleDurationRequest, Code, ForwardMessageToDeadLetterQueueRequest, Message,
};
use raftmq_remoting::codes::request;
use raftmq_store::pops::InFlight;
use tokio::sync::oneshot;

use crate::consume::pop_overlap::{HeldSet, long_lease};
use crate::grpc::grpc_client::{Client, named, own, seconds};
use crate::harness::{Send, eventually, got, pop};

/// The ordered group G has the messages "1" and "2" before it.
async fn start(change: fn(&mut Config)) -> HeldSet {
    let set = HeldSet::start(change, 3).await;
    let group = r#"{"groupName":"G","consumeMessageOrderly":true}"#;
    let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
    set.client.ask_with_ok(code, &[], group).await;
    set
}

async fn connect(set: &HeldSet, attempt: &'static str) -> Client {
    let mut client = Client::new(&set.cluster.addr(set.leader), attempt).await;
    client.attempt = Some(attempt);
    client
}

fn bodies(messages: &[Message]) -> Vec<&str> {
    let bodies = messages.iter().map(|one| str::from_utf8(&one.body));
    bodies.map(Result::unwrap).collect()
}

fn in_flight(set: &HeldSet) -> Option<InFlight> {
    let popped = set.cluster.set(set.leader).state().popped();
    popped.in_order("G", "T", 0).map(|(_, one)| one)
}

async fn assert_is_blocked(set: &HeldSet) {
    let (code, _) = connect(set, "b").await.receive("T", 600).await;
    assert_eq!(code, Code::MessageNotFound);
}

/// Cancels a receive between its proposal and its commit.
async fn cancel_receive(set: &mut HeldSet, attempt: &'static str) {
    let before = in_flight(set).map(|one| one.visible_at);
    let mut client = connect(set, attempt).await;
    set.hold_commits().await;
    let replica = set.cluster.set(set.leader).replica.clone();
    let account = &set.cluster.service(set.leader).door().pops.waiting.account;
    let log_end = replica.log_end();
    let is_proposed = async || !account.is_empty() && replica.log_end() != log_end;
    tokio::select! {
        _ = client.receive("T", 600) => panic!("nothing can be committed"),
        () = eventually("it is proposed", is_proposed) => {}
    }
    // This call follows the cancellation on the connection, and is refused at once.
    assert_eq!(client.receive("T", 1).await.0, Code::IllegalInvisibleTime);
    set.release_commits().await;
    let is_applied = async || in_flight(set).map(|one| one.visible_at) != before;
    eventually("it is committed", is_applied).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_repeat_leaves_the_messages_with_their_consumer() {
    let mut set = start(long_lease).await;
    let mut holder = connect(&set, "a").await;
    let held = holder.receive_some("T").await;
    cancel_receive(&mut set, "a").await;
    assert_is_blocked(&set).await;
    for message in &held {
        assert_eq!(holder.ack("T", message).await, Code::Ok);
    }
    assert_eq!(in_flight(&set), None);
    set.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_no_request_of_an_attempt_has_delivered_are_given_back() {
    let mut set = start(long_lease).await;
    for _ in 0..2 {
        cancel_receive(&mut set, "a").await;
        let is_given_back = async || in_flight(&set).is_some_and(|one| one.later.len() == 2);
        eventually("both are given back", is_given_back).await;
    }
    let taken = connect(&set, "b").await.receive_some("T").await;
    assert_eq!(bodies(&taken), ["1", "2"]);
    assert_eq!(own(&taken[0]).delivery_attempt(), 1);
    set.cluster.stop().await;
}

struct Captured(oneshot::Sender<Result<PopOutcome, Failure>>);

impl ConsumerRequest<PopOutcome> for Captured {
    fn is_gone(&self) -> bool {
        false
    }
    fn wait(&mut self) {}
    fn bytes(&self) -> usize {
        0
    }
    fn answer(self: Box<Self>, outcome: Result<PopOutcome, Failure>) {
        let _ = self.0.send(outcome);
    }
}

/// The response to the attempt "a" of the client "a", before it reaches the connection.
pub async fn unsent_response(pops: &Arc<Pops>, auto_renew: bool) -> PoppedMessages {
    let request = PopRequest {
        group: "G".into(),
        topic: "T".into(),
        queue_id: -1,
        count: 32,
        invisible_ms: grpc_invisible_ms(600_000, auto_renew).unwrap(),
        renewed_for: auto_renew.then(|| "a".into()),
        wait: Duration::from_secs(60),
        from_end: false,
        expression: None,
        in_order: Some("a".to_owned()),
        purpose: PopPurpose::Take,
        follows_delivery_mode: true,
        consumer: ([127, 0, 0, 1], 1).into(),
    };
    let (sender, outcome) = oneshot::channel();
    pops.run(request, Box::new(Captured(sender)));
    match outcome.await {
        Ok(Ok(PopOutcome::Messages(messages))) => messages,
        _ => panic!("the request gets no message"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_that_a_repeat_has_overtaken_gives_nothing_back() {
    let set = start(long_lease).await;
    let pops = set.cluster.service(set.leader).door().pops.clone();
    let cancelled = unsent_response(&pops, false).await;
    connect(&set, "a").await.receive_some("T").await;
    pops.give_back_all("G", "T", &cancelled);
    assert_is_blocked(&set).await;
    set.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_handles_of_the_first_response_count_at_the_next_leader() {
    let mut set = start(|_| {}).await;
    let held = connect(&set, "a").await.receive_some("T").await;
    connect(&set, "a").await.receive_some("T").await;
    set.leader = set.followers()[0];
    set.cluster.lead(set.leader).await;
    let mut holder = connect(&set, "a").await;
    assert_eq!(holder.ack("T", &held[0]).await, Code::Ok);
    assert_eq!(in_flight(&set).unwrap().count(), 1);
    let bury = holder.ask(ForwardMessageToDeadLetterQueueRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(&held[1]).receipt_handle().to_owned(),
        ..Default::default()
    });
    let buried = holder.stub.forward_message_to_dead_letter_queue(bury).await;
    assert_eq!(
        buried.unwrap().into_inner().status.unwrap().code(),
        Code::Ok
    );
    assert_eq!(in_flight(&set), None);
    assert_eq!(set.cluster.set(set.leader).queue_range("%DLQ%G", 0), (0, 1));
    set.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_takes_no_further_message_and_keeps_a_changed_invisible_time() {
    let set = start(|_| {}).await;
    let mut holder = connect(&set, "a").await;
    let held = holder.receive_some("T").await;
    let longer = holder.ask(ChangeInvisibleDurationRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(&held[1]).receipt_handle().to_owned(),
        invisible_duration: Some(seconds(7_200)),
        ..Default::default()
    });
    holder.stub.change_invisible_duration(longer).await.unwrap();
    let before = in_flight(&set).unwrap();
    for queue in [0, 1] {
        let send = Send::to("T").queue(queue).body("new");
        set.client.invoke_ok(send).await;
    }
    assert_eq!(bodies(&holder.receive_some("T").await), ["1", "2"]);
    let after = in_flight(&set).unwrap();
    assert!(after.visible_at > before.visible_at);
    assert_eq!((after.later.len(), &after.later), (1, &before.later));
    let taken = connect(&set, "b").await.receive_some("T").await;
    assert_eq!(bodies(&taken), ["new"]);
    set.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_has_all_queues_of_a_response_that_reached_the_size_limit() {
    let set = start(|config| config.max_bytes_memory = 2_000).await;
    let large = Send::to("T").queue(1).body("x".repeat(3_000));
    set.client.invoke_ok(large).await;
    let ordered = |attempt: &str| {
        pop(&[
            ("order", "true"),
            ("attemptId", attempt),
            ("pollTime", "60000"),
        ])
    };
    // The queues are read in a random order, and the large message ends a response.
    for attempt in (0..1_000).map(|nth| format!("attempt-{nth}")) {
        let first = got(&set.client.invoke(ordered(&attempt)).await);
        if first.len() == 3 {
            for _ in 0..40 {
                assert_eq!(got(&set.client.invoke(ordered(&attempt)).await).len(), 3);
            }
            return set.cluster.stop().await;
        }
        for one in first {
            let at_once = [("invisibleTime", "1")];
            let change = one.request(request::CHANGE_MESSAGE_INVISIBLETIME, &at_once);
            set.client.invoke_ok(change).await;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("no response has both queues");
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledgements_count_after_a_repeat_with_an_unknown_outcome() {
    let change = |config: &mut Config| {
        long_lease(config);
        config.ack_timeout_ms = 20_000;
    };
    let mut set = start(change).await;
    let mut holder = connect(&set, "a").await;
    let held = holder.receive_some("T").await;
    let before = in_flight(&set);
    set.hold_commits().await;
    assert_ne!(holder.receive("T", 600).await.0, Code::Ok);
    set.release_commits().await;
    eventually("it is committed", async || in_flight(&set) != before).await;
    for message in &held {
        assert_eq!(holder.ack("T", message).await, Code::Ok);
    }
    assert_eq!(in_flight(&set), None);
    set.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_delivers_a_message_that_the_earlier_response_gave_back() {
    let set = start(|_| {}).await;
    let pops = set.cluster.service(set.leader).door().pops.clone();
    let first = unsent_response(&pops, false).await;
    // As when a response is too large for its last message.
    pops.give_back(pop_id("G", "T", 0, 1, first.pop_time), 2);
    let is_given_back = async || {
        in_flight(&set)
            .unwrap()
            .later(1)
            .is_some_and(|own| own.suspended)
    };
    eventually("it is given back", is_given_back).await;
    let cancelled = unsent_response(&pops, false).await;
    pops.give_back_all("G", "T", &cancelled);
    eventually("it is given back again", is_given_back).await;
    let mut holder = connect(&set, "a").await;
    let held = holder.receive_some("T").await;
    assert_eq!(bodies(&held), ["1", "2"]);
    assert_eq!(holder.ack("T", &held[0]).await, Code::Ok);
    assert_is_blocked(&set).await;
    set.cluster.stop().await;
}
