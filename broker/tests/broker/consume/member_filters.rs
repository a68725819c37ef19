//! Members with different filters: a connected one loses no message, and the skipped ones of a departed one are reported.

use raftmq_broker_core::consume::stuck_queues;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::{FilterExpression, FilterType, Settings};
use raftmq_remoting::codes::request;
use serde_json::Value;

use super::changing_members::{bodies, pop_tag, send_tags};
use crate::grpc::grpc_client::{self, consumer};
use crate::harness::{
    Client, Cluster, ResponseExt, TestBroker, eventually, got, pop, with_all_views,
};
use crate::http;

/// One list of the report that `mqadmin check` reads.
pub async fn reported(client: &Client, list: &str) -> Vec<Value> {
    let question = [("question", "unconsumed")];
    let report = client.ask_with_ok(request::ADMIN_QUESTION, &question, "{}");
    let report: Value = report.await.json();
    report[list].as_array().expect(list).clone()
}

/// The settings of a consumer of `T` with these tags. Without any, it states no subscription, like Rust's simple consumer.
fn settings(tags: Option<&str>) -> Settings {
    let mut settings = consumer("T");
    let Some(PubSub::Subscription(subscription)) = &mut settings.pub_sub else {
        unreachable!()
    };
    subscription.subscriptions[0].expression = tags.map(|tags| FilterExpression {
        r#type: FilterType::Tag.into(),
        expression: tags.into(),
    });
    (subscription.subscriptions).retain(|one| one.expression.is_some());
    settings
}

async fn a_busy_member_is_awaited(stated: Option<&str>) {
    // Longer than the 30 s for which a pop reserves messages.
    let broker = TestBroker::start_with(|config| config.stuck_queue_seconds = 31).await;
    broker.put_topic("T", &[]).await;
    let mut member = grpc_client::Client::new(&broker.addr(), "c").await;
    let mut stream = member.present(settings(stated)).await;
    stream.hear().await;
    member.tags = "b";
    send_tags(&broker, &["b"]).await;
    assert_eq!(bodies(&member.receive_some("T").await), ["b"]);
    send_tags(&broker, &["b", "a"]).await;
    let stuck = eventually("the wait is reported", async || {
        let request = pop(&[("exp", "a"), ("pollTime", "1000")]);
        assert!(got(&broker.invoke(request).await).is_empty(), "skipped");
        stuck_queues::oldest(broker.service().set()).pop()
    })
    .await;
    assert_eq!((&*stuck.group, &*stuck.topic, stuck.offset), ("G", "T", 1));
    assert_eq!(bodies(&member.receive_some("T").await), ["b"]);
    assert_eq!(pop_tag(&broker, "a").await, ["a"]);
    assert_eq!(stuck_queues::oldest(broker.service().set()), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_visibly_waits_for_a_connected_member_however_long_it_is_busy() {
    tokio::join!(
        a_busy_member_is_awaited(Some("b")),
        a_busy_member_is_awaited(None)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn any_number_of_filters_keep_their_messages_under_any_leader() {
    let cluster = Cluster::start().await;
    cluster.lead(0).await;
    let client = cluster.client(0);
    client.put_topic("T", &[]).await;
    for number in 0..40 {
        assert!(pop_tag(&client, &format!("t{number}")).await.is_empty());
    }
    for (leader, tag) in [(0, "t8"), (0, "t39"), (1, "t38"), (1, "t9")] {
        send_tags(&client, &[tag, "t0"]).await;
        cluster.lead(leader).await;
        let client = cluster.client(leader);
        assert!(pop_tag(&client, "t0").await.is_empty(), "{tag} is skipped");
        assert_eq!(pop_tag(&client, tag).await, [tag]);
        assert_eq!(pop_tag(&client, "t0").await, ["t0"]);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_skipped_messages_of_a_departed_member_are_counted() {
    let broker = TestBroker::start_with(with_all_views).await;
    broker.put_topic("T", &[]).await;
    assert!(pop_tag(&broker, "b").await.is_empty());
    send_tags(&broker, &["b", "nobody", "b", "a"]).await;
    eventually("the group goes on", async || {
        let request = pop(&[("exp", "a"), ("pollTime", "1000")]);
        !got(&broker.invoke(request).await).is_empty()
    })
    .await;
    let rows = reported(&broker, "ofDepartedFilters").await;
    let row = |row: &Value| format!("{} {} {}", row["group"], row["topic"], row["messages"]);
    assert_eq!(Vec::from_iter(rows.iter().map(row)), [r#""G" "T" 2"#]);
    let (_, text) = http::get(broker.service(), "/metrics").await;
    let is_it = |line: &&str| line.starts_with("raftmq_consumer_skipped_messages{");
    let line = text.lines().find(is_it).expect(&text);
    assert!(
        line.contains(r#"reason="departed_filter""#) && line.ends_with(" 2"),
        "{line}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_of_a_replaced_filter_is_counted_by_the_next_leader() {
    let cluster = Cluster::start().await;
    cluster.lead(0).await;
    let client = cluster.client(0);
    client.put_topic("T", &[]).await;
    assert!(pop_tag(&client, "old").await.is_empty());
    send_tags(&client, &["old", "old", "new"]).await;
    cluster.lead(1).await;
    let client = cluster.client(1);
    assert_eq!(pop_tag(&client, "new").await, ["new"]);
    let rows = reported(&client, "ofDepartedFilters").await;
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["messages"])), [2]);
    cluster.stop().await;
}
