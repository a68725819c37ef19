//! Groups that consume a topic start at the first message of its new queues.

use raftmq_remoting::codes::{request, response};
use serde_json::json;

use crate::console::change;
use crate::harness::{Client, TestBroker, creation, with_console};

/// The stored offset of a group in a queue of T.
pub async fn offset(client: &Client, group: &str, queue: i32) -> Option<i64> {
    let fields = [
        ("consumerGroup", group),
        ("topic", "T"),
        ("queueId", &queue.to_string()),
        ("setZeroIfNotFound", "false"),
    ];
    let response = client.ask(request::QUERY_CONSUMER_OFFSET, &fields).await;
    response.ext.get("offset")?.parse().ok()
}

async fn put(broker: &TestBroker, fields: &[(&str, &str)]) -> i32 {
    let fields = creation("T", fields);
    let put = broker.ask(request::UPDATE_AND_CREATE_TOPIC, &fields);
    put.await.code
}

#[tokio::test(flavor = "multi_thread")]
async fn added_queues_start_at_zero_for_the_groups_of_the_topic() {
    let broker = TestBroker::start_with(with_console).await;
    let client = &broker.client;
    client.create_group("G").await;
    assert_eq!(put(&broker, &[]).await, response::SUCCESS);
    broker.commit("G", "T", "7").await;
    let more = json!({"readQueues": 6, "writeQueues": 6});
    change(broker.service(), "PUT /topics/T", more).await;
    for (queue, expected) in [
        (0, Some(7)),
        (3, None),
        (4, Some(0)),
        (5, Some(0)),
        (6, None),
    ] {
        assert_eq!(offset(client, "G", queue).await, expected, "{queue}");
    }
    assert_eq!(offset(client, "Other", 4).await, None);

    // A queue that comes back keeps its offset. So many offsets take several entries.
    assert_eq!(
        put(&broker, &[("readQueueNums", "0")]).await,
        response::SUCCESS
    );
    assert_eq!(
        put(&broker, &[("readQueueNums", "2500")]).await,
        response::SUCCESS
    );
    assert_eq!(offset(client, "G", 0).await, Some(7));
    assert_eq!(broker.service().set().state().offsets_of("G").len(), 2500);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_names_the_groups_of_other_sets() {
    let broker = TestBroker::start().await;
    let refused = put(&broker, &[("consumerGroups", "G,no name")]).await;
    assert_eq!(refused, response::INVALID_PARAMETER);
    assert_eq!(
        put(&broker, &[("consumerGroups", "G,H")]).await,
        response::SUCCESS
    );
    for group in ["G", "H"] {
        assert_eq!(offset(&broker.client, group, 3).await, Some(0));
    }
}
