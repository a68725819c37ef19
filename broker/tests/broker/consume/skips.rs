//! Deletions and reconnections after which a consumer must not skip messages, with `mqbroker` in a process of its own.

use raftmq_remoting::codes::{request, response};
use serde_json::json;
use tempfile::TempDir;

use super::successors::consume_from;
use crate::harness::{Client, Pull, ResponseExt, Send, command, got, offset_commit, pop};
use crate::process::{Process, address, file};

/// Returns a broker that takes messages, and its address.
async fn start(dir: &TempDir, flags: &[&str]) -> (Process, String) {
    let settings =
        "brokerName=a\nlistenPort=0\nstorePathRootDir=DIR/data\nenablePropertyFilter=true";
    let conf = file(dir, "broker.conf", settings);
    let mut arguments = vec!["-c", conf.as_str()];
    arguments.extend_from_slice(flags);
    let mut process = Process::start(&arguments);
    let addr = address(&process.until("boot success"), "a");
    let client = Client::new(&addr);
    client
        .until_code(Send::to("Ready").command(), response::SUCCESS)
        .await;
    (process, addr)
}

/// The heartbeat of a member of `G` that subscribes to one colour in `T`.
async fn join(client: &Client, colour: &str) {
    join_group(client, colour, "G", "CLUSTERING").await;
}

async fn join_group(client: &Client, colour: &str, group: &str, model: &str) {
    let subscription = json!({"topic": "T", "subString": format!("colour = '{colour}'"),
        "subVersion": 5, "expressionType": "SQL92"});
    let heartbeat = json!({"clientID": colour, "consumerDataSet": [{"groupName": group,
        "consumeType": "CONSUME_PASSIVELY", "messageModel": model,
        "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "subscriptionDataSet": [subscription]}]});
    client
        .ask_with_ok(request::HEART_BEAT, &[], heartbeat.to_string())
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_group_skips_nothing_when_its_topic_is_created_again_after_a_restart() {
    let dir = TempDir::new().expect("a directory");
    let (process, addr) = start(&dir, &["--bootstrap"]).await;
    let (client, consumer) = (Client::new(&addr), Client::new(&addr));
    client.send("T", "old").await;
    client.create_group("G").await;
    join(&consumer, "red").await;
    consumer.commit("G", "T", 1).await;
    consumer.close();
    let members = command(
        request::GET_CONSUMER_CONNECTION_LIST,
        &[("consumerGroup", "G")],
    );
    client
        .until_code(members, response::CONSUMER_NOT_ONLINE)
        .await;
    client.delete_topic("T").await;
    assert_eq!(process.stop(), Some(0));

    let (_process, addr) = start(&dir, &[]).await;
    let client = Client::new(&addr);
    for body in ["a", "b"] {
        client.send("T", body).await;
    }
    client.commit("G", "T", 1).await;
    assert_eq!(consume_from(&client, "T", 0, 1).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clustering_group_without_a_commit_skips_nothing_when_its_topic_is_created_again() {
    let dir = TempDir::new().expect("a directory");
    let (_process, addr) = start(&dir, &["--bootstrap"]).await;
    let client = Client::new(&addr);
    client.send("T", "old").await;
    for (group, model) in [("G", "CLUSTERING"), ("B", "BROADCASTING")] {
        client.create_group(group).await;
        join_group(&client, "red", group, model).await;
    }
    client.delete_topic("T").await;
    for body in ["a", "b"] {
        client.send("T", body).await;
    }
    assert_eq!(consume_from(&client, "T", 0, 1).await, ["a", "b"]);

    let fields = [("topic", "T"), ("withOffsets", "true")];
    let groups = client
        .ask_ok(request::QUERY_TOPIC_CONSUME_BY_WHO, &fields)
        .await;
    let groups: serde_json::Value = groups.json();
    assert_eq!(groups["groupList"], json!(["G"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_skips_nothing_in_the_queues_that_a_topic_gets_back_later() {
    let dir = TempDir::new().expect("a directory");
    let (_process, addr) = start(&dir, &["--bootstrap"]).await;
    let client = Client::new(&addr);
    let eight = [("readQueueNums", "8"), ("writeQueueNums", "8")];
    client.put_topic("T", &eight).await;
    client.send("T", "old").await;
    client.create_group("G").await;
    join(&client, "red").await;
    client.commit("G", "T", 1).await;
    client.delete_topic("T").await;
    client.put_topic("T", &[]).await;
    // A consumer commits its old queues until its next rebalance.
    let leftover = offset_commit("G", "T", 1).with_ext("queueId", "7");
    client.invoke_ok(leftover).await;
    client.put_topic("T", &eight).await;
    for body in ["a", "b"] {
        let send = Send::to("T").queue(7).body(body);
        client.invoke_ok(send.command()).await;
    }
    assert_eq!(consume_from(&client, "T", 7, 1).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_that_races_with_the_deletion_of_its_group_loses_no_message() {
    let dir = TempDir::new().expect("a directory");
    let (_process, addr) = start(&dir, &["--bootstrap"]).await;
    let client = Client::new(&addr);
    let delete = || client.ask_ok(request::DELETE_SUBSCRIPTIONGROUP, &[("groupName", "G")]);
    client.create_group("G").await;
    for round in 0..20 {
        client.send("T", "x").await;
        let _responses = tokio::join!(client.invoke(pop(&[])), delete());
        // If the pop came second, its message is in flight, and another deletion gives it back.
        client.create_group("G").await;
        delete().await;
        client.create_group("G").await;
        let again = got(&client.invoke(pop(&[("pollTime", "5000")])).await);
        assert_eq!(again.len(), 1, "round {round}");
        again[0].ack(&client).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_without_a_version_does_not_get_the_sql_filter_of_another_member() {
    let dir = TempDir::new().expect("a directory");
    let (_process, addr) = start(&dir, &["--bootstrap"]).await;
    let (red, blue) = (Client::new(&addr), Client::new(&addr));
    for (client, colour) in [(&red, "red"), (&blue, "blue")] {
        let send = Send::to("T").properties(&[("colour", colour)]).body(colour);
        client.invoke_ok(&send).await;
        join(client, colour).await;
    }
    let pull = Pull::of("T").group("G").without("subscription");
    let pull = pull.with("sysFlag", "0").with("subVersion", "0");
    let reconnected = Client::new(&addr);
    let refused = reconnected.invoke(&pull).await;
    refused.assert_code(response::SUBSCRIPTION_NOT_LATEST);

    // Without the old connection, the group has only the other member's filter.
    let fields = [("clientID", "red"), ("consumerGroup", "G")];
    red.ask_ok(request::UNREGISTER_CLIENT, &fields).await;
    let refused = reconnected.invoke(&pull).await;
    refused.assert_code(response::SUBSCRIPTION_NOT_LATEST);

    join(&reconnected, "red").await;
    assert_eq!(reconnected.invoke_ok(&pull).await.bodies(), ["red"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcasting_consumer_starts_at_the_first_message_of_a_successors_further_queue() {
    let dir = TempDir::new().expect("a directory");
    let (_process, addr) = start(&dir, &["--bootstrap"]).await;
    let (client, consumer) = (Client::new(&addr), Client::new(&addr));
    client.send("T", "old").await;
    join_group(&consumer, "red", "B", "BROADCASTING").await;
    client.delete_topic("T").await;
    client
        .put_topic("T", &[("readQueueNums", "8"), ("writeQueueNums", "8")])
        .await;
    let first = client.store(Send::to("T").queue(7)).await.queue_offset;
    for (client, end) in [(consumer, first), (client, first + 1)] {
        let response = client
            .ask_ok(request::GET_MAX_OFFSET, &[("topic", "T"), ("queueId", "7")])
            .await;
        assert_eq!(response.ext.get("offset"), Some(end.to_string().as_str()));
    }
}
