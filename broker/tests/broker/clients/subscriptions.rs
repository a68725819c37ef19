//! Whose subscription counts when the members of a group disagree, come and go.

use raftmq_remoting::codes::{request, response};
use raftmq_remoting::message::java_hash;
use serde_json::{Value, json};

use crate::harness::{Client, Pull, ResponseExt, Send, TestBroker, text};

/// Go's client counts versions in ns, Java's in ms.
const GO: i64 = 1_700_000_000_000_000_000;
const JAVA: i64 = 1_700_000_060_000;

fn heartbeat(id: &str, tags: &[&str], version: i64) -> Value {
    let codes: Vec<i32> = tags.iter().map(|tag| java_hash(tag)).collect();
    let subscription = json!({"topic": "T", "subString": tags.join(" || "), "tagsSet": tags,
        "codeSet": codes, "subVersion": version, "expressionType": "TAG"});
    json!({"clientID": id, "heartbeatFingerprint": 7, "consumerDataSet": [{"groupName": "G",
        "consumeType": "CONSUME_PASSIVELY", "messageModel": "CLUSTERING",
        "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "subscriptionDataSet": [subscription]}]})
}

async fn join(broker: &TestBroker, heartbeat: Value) -> Client {
    let client = broker.another_client();
    client
        .ask_with_ok(request::HEART_BEAT, &[], heartbeat.to_string())
        .await;
    client
}

async fn leave(client: &Client, id: &str) {
    let fields = [("clientID", id), ("consumerGroup", "G")];
    client.ask_ok(request::UNREGISTER_CLIENT, &fields).await;
}

/// A broker whose topic `T` has a message with the tag `a` and one with `b`.
async fn start() -> TestBroker {
    let broker = TestBroker::start().await;
    for tag in ["a", "b"] {
        let send = Send::to("T").properties(&[("TAGS", tag)]).body(tag);
        broker.invoke_ok(&send).await;
    }
    broker
}

/// The messages that a push consumer gets. Its pulls rely on its heartbeats.
async fn pulled(client: &Client, version: i64) -> Vec<String> {
    let pull = Pull::of("T").group("G");
    let pull = pull.with("sysFlag", "0").without("subscription");
    let pull = pull.with("subVersion", &version.to_string());
    client.invoke_ok(&pull).await.bodies()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_left_does_not_decide_the_filter() {
    let broker = start().await;
    let go = join(&broker, heartbeat("go", &["a"], GO)).await;
    let java = join(&broker, heartbeat("java", &["a", "b"], JAVA)).await;
    leave(&go, "go").await;
    assert_eq!(pulled(&java, JAVA).await, ["a", "b"]);
    let group = [("consumerGroup", "G")];
    let shown = java.ask(request::GET_CONSUMER_CONNECTION_LIST, &group);
    let shown = text(&shown.await);
    assert!(shown.contains(r#""subString":"a || b""#), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_disagree_pull_with_their_own_filters() {
    let broker = start().await;
    let go = join(&broker, heartbeat("go", &["a"], GO)).await;
    let java = join(&broker, heartbeat("java", &["a", "b"], JAVA)).await;
    assert_eq!(pulled(&go, 0).await, ["a"]);
    assert_eq!(pulled(&java, 0).await, ["a", "b"], "by its address");
    assert_eq!(pulled(&broker.client, JAVA).await, ["a", "b"], "by version");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_keeps_its_subscriptions_on_a_new_connection() {
    let broker = start().await;
    let old = join(&broker, heartbeat("java", &["b"], JAVA)).await;
    let mut short = heartbeat("java", &[], 0);
    short["withoutSub"] = true.into();
    short["consumerDataSet"][0]["subscriptionDataSet"] = json!([]);
    let new = join(&broker, short).await;
    leave(&old, "java").await;
    assert_eq!(pulled(&new, JAVA).await, ["b"]);
}

/// `broker.client` has sent no heartbeat, like the new connection of a member.
#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_member_does_not_pull_with_the_filter_of_another() {
    let broker = start().await;
    let _other = join(&broker, heartbeat("other", &["b"], JAVA)).await;
    for version in [0, JAVA - 1] {
        assert_eq!(pulled(&broker.client, version).await, ["a", "b"]);
    }
    let sql = Pull::of("T").group("G").with("sysFlag", "0");
    let sql = sql.with("expressionType", "SQL92").with("subVersion", "1");
    let refused = broker.invoke(&sql).await;
    refused.assert_code(response::SUBSCRIPTION_NOT_LATEST);
}
