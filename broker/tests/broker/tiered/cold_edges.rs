//! Requests and gauges at the border between the local log and the tiered store.

use std::time::Duration;

use raftmq_remoting::codes::{request, response};
use raftmq_remoting::message::{StoredRecord, offset_msg_id, parse_offset_msg_id};

use crate::access::{allow, root, user};
use crate::harness::{Client, ResponseExt, eventually, records, remark, with_metrics, with_users};
use crate::produce::duplicates;
use crate::tiered::cold::{ColdSet, make_cold};
use crate::tiered::cold_pops::{broken, send};
use crate::transactions::{announce, half, impatient, send_half};

async fn gauge(cold: &ColdSet, name: &str) -> f64 {
    let (_, text) = crate::http::get(cold.service(0), "/metrics").await;
    let line = text.lines().find(|line| line.starts_with(name));
    line.unwrap().rsplit_once(' ').unwrap().1.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_transaction_is_resumed_by_those_who_may() {
    let cold = ColdSet::start_with(1, |config| {
        with_users(config);
        impatient(config);
    })
    .await;
    let addr = cold.addr(0);
    let root = root(&addr).await;
    for (name, topic) in [("alice", "Topic:T"), ("bob", "Topic:Other")] {
        user(&root, name).await;
        allow(&root, name, topic, r#"["Update"]"#).await.assert_ok();
    }
    announce(&root).await;
    send_half(&root, &half("T", "never")).await;
    let given_up = || root.pull("TRANS_CHECK_MAX_TIME_TOPIC", 0);
    eventually("it is given up", async || {
        given_up().await.code == response::SUCCESS
    })
    .await;
    let position = records(&given_up().await)[0].physical_offset;
    make_cold(&root, &[cold.set(0)]).await;
    for (name, topic, position, code) in [
        ("bob", "Other", position, response::NO_PERMISSION),
        ("alice", "T", position + 1, response::SYSTEM_ERROR),
        ("alice", "T", position, 0),
    ] {
        let client = Client::as_user(&addr, name, &format!("{name}pass"));
        let id = offset_msg_id(cold.set(0).store_host, position);
        let fields = [("topic", topic), ("msgId", &id)];
        let answer = client
            .ask(request::RESUME_CHECK_HALF_MESSAGE, &fields)
            .await;
        assert_eq!(answer.code, code, "{name}: {}", remark(&answer));
    }
    let halves = cold.set(0).queue_range("RMQ_SYS_TRANS_HALF_TOPIC", 0);
    assert!(halves.1 >= 2, "a new half message is stored");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_within_the_local_log_is_found_while_the_bucket_fails() {
    let cold = ColdSet::start(1).await;
    let (client, set) = (&cold.client(0), cold.set(0));
    send(client, 0..20, 1).await;
    cold.make_cold().await;
    // The following segments are uploaded, and stay in the log.
    client.configure("fileReservedTime=1").await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    let time = set.now_ms();
    send(client, 20..150, 1).await;
    eventually("local messages are in the bucket, too", async || {
        let ranges = set.state().cold_ranges();
        ranges.last().is_some_and(|range| range.newest_ms >= time)
    })
    .await;
    let [failing, _] = broken();
    cold.bucket.set_faults(failing);
    for (time, boundary, offset) in [(time, "lower", "20"), (time - 1, "upper", "19")] {
        let time = time.to_string();
        let fields = [
            ("topic", "T"),
            ("queueId", "0"),
            ("timestamp", &time),
            ("boundaryType", boundary),
        ];
        let answer = client
            .ask(request::SEARCH_OFFSET_BY_TIMESTAMP, &fields)
            .await;
        assert_eq!(answer.ext.get("offset"), Some(offset), "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_held_duplicate_window_ends_with_the_local_log() {
    let cold = ColdSet::start_with(1, with_metrics).await;
    let (client, set) = (&cold.client(0), cold.set(0));
    duplicates::put(client, "+duplicate.window=3600").await;
    let before = set.now_ms();
    send(client, 0..1, 1).await;
    cold.make_cold().await;
    let held = gauge(&cold, "raftmq_duplicate_window_held_seconds").await;
    assert!(held * 1e3 <= (set.now_ms() - before + 1) as f64, "{held}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_backlog_has_not_expired_and_shows_its_real_age() {
    let cold = ColdSet::start_with(1, with_metrics).await;
    let (client, set) = (&cold.client(0), cold.set(0));
    let ids = send(client, 0..3, 1).await;
    let position = parse_offset_msg_id(&ids[1]).unwrap().1;
    let record = client.pull("T", 1).await;
    let record = record.body.to_bytes();
    let stored_ms = StoredRecord::parse(&record).unwrap().store_timestamp();
    client.create_group("Late").await;
    client.commit("Late", "T", 1).await;
    // The newest cold message is younger by this time.
    tokio::time::sleep(Duration::from_secs(1)).await;
    cold.make_cold().await;

    let in_bucket = set.replica.oldest_position()..set.replica.local_start();
    assert!(in_bucket.contains(&(position as u64)), "{in_bucket:?}");

    eventually("the gauge has the age of the message", async || {
        let age_ms = (set.now_ms() - stored_ms) as f64;
        gauge(&cold, "rocketmq_consumer_lag_latency_milliseconds").await >= age_ms
    })
    .await;
}
