use raftmq_remoting::codes::{request, response};

use crate::harness::{ResponseExt, Send, TestBroker, command, eventually};

fn key<'a>(group: &'a str, topic: &'a str, queue: &'a str) -> Vec<(&'a str, &'a str)> {
    vec![
        ("consumerGroup", group),
        ("topic", topic),
        ("queueId", queue),
    ]
}

async fn broker_with_group() -> TestBroker {
    let broker = TestBroker::start().await;
    broker.create_group("G").await;
    for body in ["a", "b", "c"] {
        broker.send("T", body).await;
    }
    broker
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_is_told_where_it_may_begin() {
    let broker = broker_with_group().await;
    let query = async |ext: &[(&str, &str)]| broker.ask(request::QUERY_CONSUMER_OFFSET, ext).await;
    let answer = query(&key("New", "T", "0")).await;
    assert_eq!(
        (answer.code, answer.ext.get("offset")),
        (response::SUCCESS, Some("0")),
        "the queue's first message is in memory"
    );
    let mut strict = key("New", "T", "0");
    strict.push(("setZeroIfNotFound", "false"));
    query(&strict).await.assert_code(response::QUERY_NOT_FOUND);
    assert_eq!(
        query(&key("New", "T", "3")).await.code,
        response::QUERY_NOT_FOUND,
        "an empty queue"
    );
    assert_eq!(
        query(&key("New", "T", "77")).await.code,
        response::QUERY_NOT_FOUND,
        "no such queue"
    );
    assert_eq!(
        query(&key("New", "Nope", "0")).await.code,
        response::QUERY_NOT_FOUND,
        "no such topic"
    );
    query(&[("consumerGroup", "New")])
        .await
        .assert_code(response::SYSTEM_ERROR);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_consumer_gets_the_end_of_an_empty_queue_with_its_first_request() {
    let broker = broker_with_group().await;
    let heartbeat = r#"{"clientID":"c","consumerDataSet":[{"groupName":"G","consumeType":"CONSUME_PASSIVELY",
        "messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_LAST_OFFSET"}]}"#;
    broker
        .client
        .ask_with_ok(request::HEART_BEAT, &[], heartbeat)
        .await;
    let response = broker
        .ask(request::QUERY_CONSUMER_OFFSET, &key("G", "T", "3"))
        .await;
    assert_eq!(response.ext.get("offset"), Some("0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_somebody_waits_for_is_read_at_once() {
    let broker = broker_with_group().await;
    let commit = async |queue: &str, offset: &str| {
        let mut ext = key("G", "T", queue);
        ext.push(("commitOffset", offset));
        broker.ask(request::UPDATE_CONSUMER_OFFSET, &ext).await
    };
    for offset in ["1", "3", "2"] {
        commit("0", offset).await.assert_ok();
        let answer = broker
            .ask(request::QUERY_CONSUMER_OFFSET, &key("G", "T", "0"))
            .await;
        assert_eq!(answer.ext.get("offset"), Some(offset));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn oneway_commits_arrive_in_order() {
    let broker = broker_with_group().await;
    let commit = |offset: &str| {
        let mut ext = key("G", "T", "0");
        ext.push(("commitOffset", offset));
        command(request::UPDATE_CONSUMER_OFFSET, &ext)
    };
    for offset in ["1", "2", "3"] {
        broker.oneway(commit(offset)).await;
    }
    eventually("the last commit is applied", async || {
        let answer = broker
            .ask(request::QUERY_CONSUMER_OFFSET, &key("G", "T", "0"))
            .await;
        answer.ext.get("offset") == Some("3")
    })
    .await;
    // A waited-for commit comes after the oneway before it.
    broker.oneway(commit("1")).await;
    broker.invoke_ok(commit("2")).await;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    let answer = broker
        .ask(request::QUERY_CONSUMER_OFFSET, &key("G", "T", "0"))
        .await;
    assert_eq!(answer.ext.get("offset"), Some("2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_commits_are_refused_with_rocketmqs_codes() {
    let broker = broker_with_group().await;
    let mut ext = key("Nobody", "T", "0");
    ext.push(("commitOffset", "1"));
    let answer = broker.ask(request::UPDATE_CONSUMER_OFFSET, &ext).await;
    answer.assert_is(
        response::SUBSCRIPTION_GROUP_NOT_EXIST,
        "Group Nobody not exist!",
    );
    let mut ext = key("G", "Nope", "0");
    ext.push(("commitOffset", "1"));
    let answer = broker.ask(request::UPDATE_CONSUMER_OFFSET, &ext).await;
    answer.assert_is(response::TOPIC_NOT_EXIST, "Topic Nope not exist!");
    let answer = broker
        .ask(request::UPDATE_CONSUMER_OFFSET, &key("G", "T", "0"))
        .await;
    answer.assert_is(response::INVALID_PARAMETER, "Offset is null, topic is T");
    let mut ext = key("G", "T", "-1");
    ext.push(("commitOffset", "1"));
    broker
        .ask(request::UPDATE_CONSUMER_OFFSET, &ext)
        .await
        .assert_code(response::INVALID_PARAMETER);
}

#[tokio::test(flavor = "multi_thread")]
async fn bounds_of_queues() {
    let broker = broker_with_group().await;
    let offset = async |code, topic: &str, queue: &str| {
        let answer = broker
            .ask_ok(code, &[("topic", topic), ("queueId", queue)])
            .await;
        answer.ext.get("offset").unwrap().parse::<i64>().unwrap()
    };
    assert_eq!(offset(request::GET_MAX_OFFSET, "T", "0").await, 3);
    assert_eq!(offset(request::GET_MIN_OFFSET, "T", "0").await, 0);
    for (topic, queue) in [("T", "3"), ("T", "99"), ("T", "-1"), ("Nope", "0")] {
        assert_eq!(offset(request::GET_MAX_OFFSET, topic, queue).await, 0);
        assert_eq!(offset(request::GET_MIN_OFFSET, topic, queue).await, 0);
    }
    let earliest = async |topic: &str, queue: &str| {
        let answer = broker
            .ask(
                request::GET_EARLIEST_MSG_STORETIME,
                &[("topic", topic), ("queueId", queue)],
            )
            .await;
        answer.ext.get("timestamp").unwrap().parse::<i64>().unwrap()
    };
    assert!(earliest("T", "0").await > 1_700_000_000_000);
    assert_eq!(earliest("T", "3").await, -1);
    assert_eq!(earliest("Nope", "0").await, -1);
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_by_time() {
    let broker = TestBroker::start().await;
    broker.send("T", "a").await;
    tokio::time::sleep(std::time::Duration::from_millis(30)).await;
    broker.invoke_ok(Send::to("T")).await;
    let bytes = broker.pull("T", 1).await.body.to_bytes();
    let second = raftmq_remoting::message::StoredRecord::parse(&bytes)
        .unwrap()
        .store_timestamp();
    let search = async |topic: &str, time: i64, boundary: &str| {
        let time = time.to_string();
        let ext = [
            ("topic", topic),
            ("queueId", "0"),
            ("timestamp", time.as_str()),
            ("boundaryType", boundary),
        ];
        let answer = broker
            .ask_ok(request::SEARCH_OFFSET_BY_TIMESTAMP, &ext)
            .await;
        answer.ext.get("offset").unwrap().parse::<i64>().unwrap()
    };
    assert_eq!(search("T", 0, "lower").await, 0);
    assert_eq!(search("T", second, "LOWER").await, 1);
    assert_eq!(search("T", second - 1, "").await, 1);
    assert_eq!(search("T", second + 1_000_000, "lower").await, 2);
    assert_eq!(search("Nope", 0, "lower").await, 0);
    let mistyped = [("topic", "T"), ("queueId", "0"), ("timestamp", "x")];
    broker
        .ask(request::SEARCH_OFFSET_BY_TIMESTAMP, &mistyped)
        .await
        .assert_code(response::SYSTEM_ERROR);
}
