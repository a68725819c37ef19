//! Groups whose members differ in their filter or protocol.

use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::{
    FilterExpression, FilterType, Message, MessageQueue, NotifyClientTerminationRequest,
};
use raftmq_remoting::codes::request;

use super::successors::{consume_from, join, leave, position};
use crate::grpc::grpc_client::{self, consumer, named, own};
use crate::harness::{
    Client, Cluster, Host, ResponseExt, Send, TestBroker, eventually, got, pop, records, send_back,
    text,
};

pub fn bodies(messages: &[Message]) -> Vec<String> {
    let mut all = Vec::from_iter(
        messages
            .iter()
            .map(|one| String::from_utf8_lossy(&one.body).into_owned()),
    );
    all.sort();
    all
}

pub(super) async fn send_tags(client: &Client, tags: &[&str]) {
    for tag in tags {
        client
            .invoke_ok(Send::to("T").properties(&[("TAGS", tag)]).body(*tag))
            .await;
    }
}

pub(super) async fn pop_tag(client: &Client, tag: &str) -> Vec<String> {
    let popped = got(&client.invoke(pop(&[("exp", tag)])).await);
    popped.into_iter().map(|one| one.message.body).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_consumer_does_not_get_another_tag_with_the_same_hash() {
    let broker = TestBroker::start().await;
    broker.create_group("G").await;
    send_tags(&broker, &["BB", "Aa", "BB"]).await;
    let mut client = grpc_client::Client::new(&broker.addr(), "c").await;
    client.tags = "x || Aa";
    assert_eq!(bodies(&client.receive("T", 30).await.1), ["Aa"]);
    let queue = MessageQueue {
        topic: Some(named("T")),
        ..Default::default()
    };
    assert_eq!(bodies(&client.pull(Some(queue), 0).await.1), ["Aa"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_keeps_the_messages_of_a_member_that_has_not_reached_it_yet() {
    let cluster = Cluster::start().await;
    cluster.lead(0).await;
    let client = cluster.client(0);
    client.put_topic("T", &[]).await;
    for tag in ["a", "b"] {
        assert!(pop_tag(&client, tag).await.is_empty());
    }
    send_tags(&client, &["b", "a"]).await;
    cluster.lead(1).await;
    let client = cluster.client(1);
    assert!(pop_tag(&client, "a").await.is_empty());
    assert_eq!(pop_tag(&client, "b").await, ["b"]);
    assert_eq!(pop_tag(&client, "a").await, ["a"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connected_member_gets_its_messages_from_a_set_that_it_has_not_polled() {
    let broker = TestBroker::start().await;
    broker.put_topic("T", &[]).await;
    let (mut member, mut settings) = (
        grpc_client::Client::new(&broker.addr(), "c").await,
        consumer("T"),
    );
    let Some(PubSub::Subscription(subscription)) = &mut settings.pub_sub else {
        unreachable!()
    };
    subscription.subscriptions[0].expression = Some(FilterExpression {
        r#type: FilterType::Tag.into(),
        expression: "b".into(),
    });
    let mut stream = member.present(settings).await;
    stream.hear().await;
    send_tags(&broker, &["a", "b"]).await;
    assert_eq!(pop_tag(&broker, "a").await, ["a"]);
    member.tags = "b";
    assert_eq!(bodies(&member.receive("T", 30).await.1), ["b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_follow_a_group_from_remoting_to_grpc() {
    let broker = TestBroker::start_with(|c| c.delay_levels = "1s".parse().unwrap()).await;
    broker.create_group("G").await;
    join(&broker, "CLUSTERING", &["T", "U", "%RETRY%G"]).await;
    // This one cannot move, because it names no topic.
    broker
        .until_code(Send::to("%RETRY%G").body("stray"), 0)
        .await;
    for topic in ["U", "T"] {
        broker
            .invoke_ok(send_back(position(&broker, topic, topic).await, "G", "1"))
            .await;
        broker.commit("G", topic, 1).await;
    }
    broker.bodies("%RETRY%G", 0, 3).await;
    leave(&broker).await;

    let mut client = grpc_client::Client::new(&broker.addr(), "c").await;
    let mut stream = client.present(consumer("T")).await;
    stream.hear().await;
    let stats = broker
        .ask_ok(request::GET_CONSUME_STATS, &[("consumerGroup", "G")])
        .await;
    assert!(
        text(&stats).contains("\"%RETRY%G\""),
        "the lag omits the retries: {}",
        text(&stats)
    );
    for topic in ["T", "U"] {
        let messages = client.receive_some(topic).await;
        assert_eq!(bodies(&messages), [topic]);
        assert_eq!(own(&messages[0]).delivery_attempt(), 2);
    }
    let next = broker
        .service()
        .set()
        .state()
        .offset("G", "%RETRY%G", 0)
        .unwrap();
    assert_eq!(consume_from(&broker, "%RETRY%G", 0, next).await, ["stray"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_messages_follow_a_group_from_pops_to_pulls() {
    let broker = TestBroker::start().await;
    broker.create_group("G").await;
    for (topic, order) in [("T", "false"), ("U", "true")] {
        broker.send(topic, topic).await;
        let request = pop(&[("topic", topic), ("order", order), ("invisibleTime", "100")]);
        assert_eq!(broker.invoke_ok(request).await.bodies(), [topic]);
    }
    join(&broker, "CLUSTERING", &["T", "U", "%RETRY%G"]).await;
    let both =
        async || Some(records(&broker.pull("%RETRY%G", 0).await)).filter(|all| all.len() >= 2);
    let retries = eventually("the retries have moved", both).await;
    let found = retries
        .iter()
        .map(|one| (one.body.as_str(), one.property("RETRY_TOPIC")));
    assert_eq!(Vec::from_iter(found), [("T", Some("T")), ("U", Some("U"))]);
    assert!(pop_tag(&broker, "*").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_further_set_keeps_the_messages_of_a_member_that_does_not_know_it_yet() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let (old, new) = (process.admin("a"), process.admin("b"));
    old.put_topic("T", &[]).await;
    for tag in ["x", "y"] {
        assert!(pop_tag(&old, tag).await.is_empty());
    }
    for set in [&old, &new] {
        send_tags(set, &["x", "y"]).await;
    }
    assert_eq!(
        [pop_tag(&new, "x").await, pop_tag(&new, "y").await],
        [["x"], ["y"]]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receive_replaces_the_filter_of_older_settings() {
    let broker = TestBroker::start().await;
    send_tags(&broker, &["a", "b"]).await;
    let mut member = grpc_client::Client::new(&broker.addr(), "c").await;
    let mut stream = member.present(consumer("T")).await;
    stream.hear().await;
    member.tags = "b";
    assert_eq!(bodies(&member.receive("T", 30).await.1), ["b"]);

    // A consumer that has said goodbye is not running.
    let goodbye = member.ask(NotifyClientTerminationRequest {
        group: Some(named("G")),
    });
    member
        .stub
        .notify_client_termination(goodbye)
        .await
        .unwrap();
    broker.delete_topic("T").await;
    assert_eq!(broker.store(Send::to("T")).await.queue_offset, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_member_reserves_its_messages_in_every_set() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    for set in ["a", "b"].map(|set| process.admin(set)) {
        set.put_topic("T", &[]).await;
        assert!(pop_tag(&set, "x").await.is_empty());
    }
    let mut member = grpc_client::Client::new(&process.addr("a"), "c").await;
    member.tags = "y";
    assert!(member.receive("T", 30).await.1.is_empty());
    send_tags(&process.admin("b"), &["x", "y"]).await;
    assert_eq!(pop_tag(&process.admin("b"), "x").await, ["x"]);
    assert_eq!(bodies(&member.receive("T", 30).await.1), ["y"]);
}
