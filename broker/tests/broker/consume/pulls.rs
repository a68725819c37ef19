use std::time::{Duration, Instant};

use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::PullMessageResponseHeader;

use crate::harness::{
    Cluster, Pull, ResponseExt, Send, TestBroker, eventually, fast_at_least_once, header, records,
    remark,
};

/// Code, status name, next offset, bounds.
async fn status(broker: &TestBroker, pull: Pull) -> (i32, String, i64, (i64, i64)) {
    let answer = broker.invoke(&pull).await;
    let h: PullMessageResponseHeader = header(&answer);
    assert_eq!(h.suggest_which_broker_id, 0);
    (
        answer.code,
        remark(&answer).to_owned(),
        h.next_begin_offset,
        (h.min_offset, h.max_offset),
    )
}

/// The broker has lost its disk, and the consumer still has the offsets of the old one.
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_of_a_wiped_broker_starts_at_the_first_new_message() {
    let broker = TestBroker::start().await;
    for body in ["a", "b", "c"] {
        broker.send("T", body).await;
    }
    broker.client.create_group("CG").await;
    let next = async || {
        let (code, _, next, _) = status(&broker, Pull::of("T").offset(1000).held(100)).await;
        assert_eq!(code, response::PULL_OFFSET_MOVED);
        next
    };
    assert_eq!(next().await, 0);
    for (commit, expected) in [(1000, 0), (2, 2)] {
        broker.client.commit("CG", "T", commit).await;
        assert_eq!(next().await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_status_has_its_code() {
    let broker = TestBroker::start().await;
    for body in ["a", "b", "c"] {
        broker.send("T", body).await;
    }
    let of = |offset: i64| Pull::of("T").offset(offset);
    assert_eq!(
        status(&broker, of(0)).await,
        (response::SUCCESS, "FOUND".into(), 3, (0, 3))
    );
    assert_eq!(
        status(&broker, of(2)).await,
        (response::SUCCESS, "FOUND".into(), 3, (0, 3))
    );
    assert_eq!(
        status(&broker, of(3)).await,
        (
            response::PULL_NOT_FOUND,
            "OFFSET_OVERFLOW_ONE".into(),
            3,
            (0, 3)
        )
    );
    assert_eq!(
        status(&broker, of(1000)).await,
        (
            response::PULL_OFFSET_MOVED,
            "OFFSET_OVERFLOW_BADLY".into(),
            3,
            (0, 3)
        )
    );
    assert_eq!(
        status(&broker, of(-5)).await,
        (
            response::PULL_OFFSET_MOVED,
            "OFFSET_TOO_SMALL".into(),
            0,
            (0, 3)
        )
    );
    let empty = |offset: i64| of(offset).queue(3);
    assert_eq!(
        status(&broker, empty(0)).await,
        (
            response::PULL_NOT_FOUND,
            "NO_MESSAGE_IN_QUEUE".into(),
            0,
            (0, 0)
        )
    );
    assert_eq!(
        status(&broker, empty(5)).await,
        (
            response::PULL_OFFSET_MOVED,
            "NO_MESSAGE_IN_QUEUE".into(),
            0,
            (0, 0)
        )
    );
    let other = of(1).with("subscription", "TagX");
    assert_eq!(
        status(&broker, other).await,
        (
            response::PULL_RETRY_IMMEDIATELY,
            "NO_MATCHED_MESSAGE".into(),
            3,
            (0, 3)
        )
    );
    let lite = of(0).code(request::LITE_PULL_MESSAGE);
    assert_eq!(status(&broker, lite).await.0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_pulls_are_refused_with_rocketmqs_codes() {
    let broker = TestBroker::start().await;
    broker.send("T", "a").await;
    #[rustfmt::skip]
    let cases: Vec<(&str, Pull, i32, &str)> = vec![
        ("group missing", Pull::of("T").without("consumerGroup"), response::SYSTEM_ERROR, "consumerGroup"),
        ("offset mistyped", Pull::of("T").with("queueOffset", "x"), response::SYSTEM_ERROR, "queueOffset"),
        ("no such topic", Pull::of("Nope"), response::TOPIC_NOT_EXIST, "topic[Nope] not exist"),
        ("queue too high", Pull::of("T").queue(50), response::INVALID_PARAMETER, "queueId[50] is illegal"),
        ("queue negative", Pull::of("T").queue(-1), response::INVALID_PARAMETER, "queueId[-1] is illegal"),
        ("illegal group", Pull::of("T").group("a b"), response::SUBSCRIPTION_GROUP_NOT_EXIST, "subscription group [a b] does not exist"),
        ("nobody online", Pull::of("T").with("sysFlag", "0"), response::SUBSCRIPTION_NOT_EXIST, "group info not exist"),
        ("bad subscription", Pull::of("T").with("subscription", "||"), response::SUBSCRIPTION_PARSE_FAILED, "parse the consumer's subscription failed"),
        ("sql", Pull::of("T").with("expressionType", "SQL92"), response::SYSTEM_ERROR, "filter message by SQL92"),
        ("unknown filter", Pull::of("T").with("expressionType", "FOO"), response::SYSTEM_ERROR, "filter message by FOO"),
    ];
    for (name, pull, code, part) in cases {
        let answer = broker.invoke(&pull).await;
        assert_eq!(answer.code, code, "{name}: {}", remark(&answer));
        assert!(
            remark(&answer).contains(part),
            "{name}: {}",
            remark(&answer)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_are_filtered_by_their_hash() {
    let broker = TestBroker::start().await;
    for (tag, body) in [("A", "1"), ("B", "2"), ("A", "3"), ("C", "4")] {
        broker
            .invoke(Send::to("T").properties(&[("TAGS", tag)]).body(body))
            .await;
    }
    broker.send("T", "untagged").await;
    let pull = |tags: &str| Pull::of("T").with("subscription", tags).command();
    let bodies = async |tags| broker.invoke(pull(tags)).await.bodies();
    assert_eq!(bodies("A").await, ["1", "3"]);
    assert_eq!(bodies("B || C").await, ["2", "4"]);
    assert_eq!(bodies("*").await.len(), 5);
    let answer = broker.invoke(pull("A")).await;
    assert_eq!(
        header::<PullMessageResponseHeader>(&answer).next_begin_offset,
        5,
        "past what does not match"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_are_bounded_by_count_and_bytes() {
    let broker = TestBroker::start().await;
    for n in 0..40 {
        broker.send("T", &format!("m{n}")).await;
    }
    let count = |answer| records(&answer).len();
    assert_eq!(
        count(broker.invoke(Pull::of("T").with("maxMsgNums", "100")).await),
        32
    );
    assert_eq!(
        count(broker.invoke(Pull::of("T").with("maxMsgNums", "5")).await),
        5
    );
    assert_eq!(
        count(broker.invoke(Pull::of("T").with("maxMsgNums", "0")).await),
        1
    );
    let big = "x".repeat(200 << 10);
    for _ in 0..3 {
        broker.send("Big", &big).await;
    }
    let answer = broker.pull("Big", 0).await;
    assert_eq!(records(&answer).len(), 1, "256 KiB, but always one");
    assert_eq!(
        header::<PullMessageResponseHeader>(&answer).next_begin_offset,
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_commits_the_offset_it_carries() {
    let broker = TestBroker::start().await;
    broker.send("T", "a").await;
    broker.send("T", "b").await;
    let mut round = 0;
    fast_at_least_once(Duration::from_secs(2), async || {
        round += 1;
        let group = format!("CG{round}");
        let pull = Pull::of("T")
            .offset(1)
            .with("sysFlag", "5")
            .group(&group)
            .with("commitOffset", "1");
        broker.invoke_ok(&pull).await;
        let query = [
            ("consumerGroup", group.as_str()),
            ("topic", "T"),
            ("queueId", "0"),
            ("setZeroIfNotFound", "false"),
        ];
        let start = Instant::now();
        eventually("the offset is committed", async || {
            broker
                .ask(request::QUERY_CONSUMER_OFFSET, &query)
                .await
                .ext
                .get("offset")
                == Some("1")
        })
        .await;
        start.elapsed()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumption_can_be_switched_off() {
    let broker = TestBroker::start().await;
    broker.send("T", "a").await;
    let group = r#"{"groupName":"CG","consumeEnable":false}"#;
    broker
        .ask_with(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], group)
        .await;
    let answer = broker.pull("T", 0).await;
    answer.assert_is(
        response::NO_PERMISSION,
        "subscription group no permission, CG",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn who_is_far_behind_reads_from_a_follower() {
    let cluster = Cluster::start_with(|config| config.slave_read = true).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    for body in ["a", "b", "c"] {
        client.invoke_ok(Send::to("T").body(body).command()).await;
    }
    let pull = async |n: usize, offset: i64| {
        let pull = Pull::of("T").offset(offset).command();
        let answer = cluster.client(n).invoke(pull).await;
        let told: PullMessageResponseHeader = header(&answer);
        let bodies = records(&answer).into_iter().map(|m| m.body);
        (told.suggest_which_broker_id, bodies.collect::<Vec<_>>())
    };
    assert_eq!(pull(leader, 0).await.0, 0, "its messages are in memory");

    for service in cluster.services() {
        service.door().pulls.replicas.set_memory_bytes(-1);
    }
    let id = |n: usize| cluster.set(n).replica.role().me.broker_id as i64;
    let followers: Vec<usize> = (0..3).filter(|n| *n != leader).collect();
    let (told, _) = pull(leader, 0).await;
    assert!(
        told > 0 && followers.iter().any(|n| id(*n) == told),
        "{told}"
    );
    for follower in followers {
        let state = cluster.set(follower);
        eventually("the follower has them", async || {
            state.replica.queue_range("T", 0) == Some((0, 3))
        })
        .await;
        // The master names one of them, whoever asks: this answer is the follower's own.
        let served = pull(follower, 1).await;
        assert_eq!(served, (id(follower), vec!["b".into(), "c".into()]));
        assert_eq!(pull(follower, 3).await, (0, vec![]), "that the master says");
        let replicas = &cluster.service(follower).door().pulls.replicas;
        replicas.set_memory_bytes(i64::MAX);
        assert_eq!(pull(follower, 1).await.0, 0, "it has caught up");
    }
    cluster.stop().await;
}
