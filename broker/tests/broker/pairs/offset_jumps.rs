//! Clients and tools see as little of a jump of queue offsets as the protocol allows.

use raftmq_raft::Command;
use raftmq_remoting::body::{ConsumeStats, OffsetWrapper, TopicStatsTable};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::offset_jump::MIN_JUMP;
use raftmq_remoting::{json, offset_jump};

use crate::harness::{Client, Pull, ResponseExt, Send, TestBroker, got, pop};
use crate::pairs::lone_slave::{next_offset, send};
use crate::tiered::cold::ColdSet;

/// Restarts the broker as if its machine had lost power.
pub async fn cut_power(broker: &mut TestBroker) {
    broker.stop().await;
    let abort = broker.store_dir().join("abort");
    std::fs::write(abort, "an earlier boot\nflushDiskType=ASYNC_FLUSH\n").unwrap();
    broker.start_again().await;
    assert!(broker.service().set().queue_range("T", 0).1 >= MIN_JUMP);
}

/// The group's progress in each queue of `T`.
async fn progress(client: &Client, group: &str) -> Vec<OffsetWrapper> {
    let ext = [("consumerGroup", group), ("topic", "T")];
    let stats: ConsumeStats = client.ask(request::GET_CONSUME_STATS, &ext).await.json();
    stats.offset_table.values().cloned().collect()
}

async fn lag(client: &Client, group: &str) -> i64 {
    let queues = progress(client, group).await;
    let lags = queues.iter().map(|q| q.broker_offset - q.consumer_offset);
    lags.sum()
}

async fn bound(client: &Client, code: i32, queue: &str) -> i64 {
    let answer = client
        .ask(code, &[("topic", "T"), ("queueId", queue)])
        .await;
    answer.ext.get("offset").unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jump_is_no_lag_and_stored_offsets_stay_within_their_queues() {
    let mut broker = TestBroker::start().await;
    send(&broker.client, "T", &["a", "b", "c", "d"]).await;
    for (group, offset) in [("behind", 1), ("idle", 4)] {
        broker.create_group(group).await;
        broker.commit(group, "T", offset).await;
    }
    cut_power(&mut broker).await;
    let client = &broker.client;

    // Java's lite pull consumer commits its old offset again and again.
    client.commit("idle", "T", 4).await;
    assert_eq!(lag(client, "idle").await, 0);
    assert_eq!(lag(client, "behind").await, 3);
    let behind = &progress(client, "behind").await[0];
    // Tools copy this offset, and judge by it whether a message was consumed.
    assert_eq!(behind.consumer_offset, 1);
    assert!(progress(client, "idle").await[0].last_timestamp > 0);

    // Java's seek refuses an offset outside these bounds. Queue 1 was empty.
    for (queue, stored) in [("0", 4), ("0", 7), ("1", 0)] {
        let min = bound(client, request::GET_MIN_OFFSET, queue).await;
        let max = bound(client, request::GET_MAX_OFFSET, queue).await;
        assert!((min..=max).contains(&stored), "{queue}: {min} to {max}");
    }
    let answer = client.ask(request::GET_TOPIC_STATS_INFO, &[("topic", "T")]);
    let stats: TopicStatsTable = json::from_slice(&answer.await.body.to_bytes()).unwrap();
    let first_queue = stats.offset_table.values().next().unwrap();
    assert!(first_queue.last_update_timestamp > 0);

    send(client, "T", &["e", "f"]).await;
    assert_eq!(lag(client, "idle").await, 2);
    assert_eq!(lag(client, "behind").await, 5);
}

/// A consumer has read at a restored copy that had the set's name for a while, and is back at the real set.
#[tokio::test(flavor = "multi_thread")]
async fn an_offset_of_a_later_generation_skips_no_message() {
    let mut rehearsal = TestBroker::start().await;
    send(&rehearsal.client, "T", &["a"]).await;
    cut_power(&mut rehearsal).await;
    let foreign = rehearsal.service().set().queue_range("T", 0).1;

    let broker = TestBroker::start().await;
    let client = &broker.client;
    send(client, "T", &["a", "b", "c"]).await;
    client.create_group("CG").await;
    for expected in [&["a", "b", "c"][..], &["b", "c"]] {
        client.commit("CG", "T", foreign).await;
        let answer = client.pull("T", foreign).await;
        answer.assert_code(response::PULL_OFFSET_MOVED);
        let pull = Pull::of("T").offset(next_offset(&answer));
        assert_eq!(client.invoke(&pull).await.bodies(), expected);
        client.commit("CG", "T", 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_tag_finds_each_message_around_a_jump_once() {
    let mut broker = TestBroker::start().await;
    let tagged = |body| Send::to("T").properties(&[("TAGS", "t")]).body(body);
    for body in ["a", "b", "c", "d"] {
        if body == "c" {
            cut_power(&mut broker).await;
        }
        broker.invoke_ok(tagged(body)).await;
    }
    let end = i64::MAX.to_string();
    let ext = [
        ("topic", "T"),
        ("key", "t"),
        ("indexType", "T"),
        ("maxNum", "32"),
        ("beginTimestamp", "0"),
        ("endTimestamp", &end),
    ];
    let mut found = broker.ask(request::QUERY_MESSAGE, &ext).await.bodies();
    found.sort();
    assert_eq!(found, ["a", "b", "c", "d"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_an_offset_skips_nothing_behind_a_recent_jump() {
    let cold = ColdSet::start(1).await;
    let (client, set) = (cold.client(0), cold.set(0));
    send(&client, "T", &["restored"]).await;
    // A new group gets a whole queue that is in memory.
    cold.make_cold().await;
    let start = async |group: &str, from: &str| {
        let heartbeat = format!(
            r#"{{"clientID":"c","consumerDataSet":[{{"groupName":"{group}","consumeType":"CONSUME_PASSIVELY",
                "messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_{from}","subscriptionDataSet":[]}}]}}"#
        );
        client
            .ask_with_ok(request::HEART_BEAT, &[], heartbeat)
            .await;
        let ext = [("consumerGroup", group), ("topic", "T"), ("queueId", "0")];
        let response = client.ask(request::QUERY_CONSUMER_OFFSET, &ext).await;
        response
            .ext
            .get("offset")
            .map(|n| n.parse::<i64>().unwrap())
    };
    for (hours_ago, is_recent) in [(25, false), (23, true)] {
        let next = offset_jump::target(0, set.now_ms() - hours_ago * 3_600_000);
        let (topic, queue_id) = ("T".to_owned(), 0);
        let jump = vec![Command::StartQueue {
            topic,
            queue_id,
            next,
        }];
        let proposal = set.commands(jump, set.own_deadline());
        set.proposed(proposal).await.unwrap().unwrap();
        send(&client, "T", &["a", "b", "c"]).await;

        assert_eq!(
            start("last", "LAST_OFFSET").await,
            is_recent.then_some(next)
        );
        assert_eq!(start("first", "FIRST_OFFSET").await, None);
        assert_eq!(start("time", "TIMESTAMP").await, None);
        let ext = [
            ("consumerGroup", "silent"),
            ("topic", "T"),
            ("queueId", "0"),
        ];
        let response = client.ask(request::QUERY_CONSUMER_OFFSET, &ext).await;
        assert_eq!(response.ext.get("offset"), is_recent.then_some("0"));
        let group = format!("pop{hours_ago}");
        let from_end = pop(&[("consumerGroup", &group), ("initMode", "1")]);
        let popped = got(&client.invoke(from_end).await).len();
        assert_eq!(popped, if is_recent { 3 } else { 1 });
    }
}
