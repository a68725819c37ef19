//! Topics with `duplicate.window`: a repeated send is stored once, and no other send is dropped.

mod deliveries;
mod fail_over;
mod waiting_messages;

use std::time::Duration;

use futures_util::future::join_all;
use raftmq_broker::config::MetricsExporter;
use raftmq_proto::rocketmq::{Code, SendMessageRequest};
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::SendMessageResponseHeader;
use raftmq_remoting::message::sysflag;
use serde_json::json;
use tokio::sync::oneshot;

use crate::console;
use crate::grpc::grpc_client;
use crate::harness::{
    Client, Pull, ResponseExt, Send, TIMEOUT, TestBroker, eventually, header, records, remark,
    small, with_console,
};
use crate::produce::batches::{batch, item};
use crate::retention;

/// Longer than any test.
const WINDOW: &str = "+duplicate.window=600";

/// Creates or changes the topic T.
pub async fn put(client: &Client, attributes: &str) {
    client.try_put_topic("T", attributes).await.assert_ok();
}

async fn recreate(client: &Client) {
    client.delete_topic("T").await;
    put(client, WINDOW).await;
}

async fn start() -> TestBroker {
    let broker = TestBroker::start().await;
    put(&broker.client, WINDOW).await;
    broker
}

fn message(id: &str, body: &str) -> Send {
    Send::to("T").properties(&[("UNIQ_KEY", id)]).body(body)
}

fn stored(answer: &RemotingCommand) -> SendMessageResponseHeader {
    answer.assert_ok();
    header(answer)
}

/// Sends all in this order on one connection, without waiting for answers in between.
async fn send_at_once(client: &Client, all: impl Iterator<Item = Send>) -> Vec<i64> {
    let channel = client.channel().await;
    let answers = all.map(|send| {
        let (tx, rx) = oneshot::channel();
        channel.invoke_with(send.command(), TIMEOUT, move |answer| drop(tx.send(answer)));
        rx
    });
    let answers = join_all(Vec::from_iter(answers)).await.into_iter();
    let offset = |answer: Result<Result<_, _>, _>| stored(&answer.unwrap().unwrap()).queue_offset;
    answers.map(offset).collect()
}

/// The bodies in all queues of T.
pub async fn bodies(client: &Client) -> Vec<String> {
    let mut all = Vec::new();
    for queue in ["0", "1", "2", "3"] {
        let pull = Pull::of("T").queue(queue).command();
        let answer = client.invoke(pull).await;
        all.extend(records(&answer).into_iter().map(|message| message.body));
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_gets_the_answer_of_its_first_copy_and_is_counted() {
    let broker = TestBroker::start_with(|config| {
        config.metrics_exporter = MetricsExporter::Prom;
        config.http_port = 0;
    })
    .await;
    let client = &broker.client;
    let has_metric = async |name: &str, value: &str| {
        let (_, text) = crate::http::get(broker.service(), "/metrics").await;
        let mut lines = text.lines();
        lines.any(|line| line.starts_with(name) && line.ends_with(value))
    };
    broker.send("Plain", "x").await;
    assert!(has_metric("raftmq_duplicate_table_bytes", " 0").await);
    put(client, WINDOW).await;

    let pairs = [("UNIQ_KEY", "A"), ("TAGS", "t"), ("own", "1")];
    let first = Send::to("T").properties(&pairs).queue(1);
    let answer = client.store(&first).await;
    // A Go client's retry: another connection, queue, born time and order of the properties.
    let again = first.properties(&[pairs[2], pairs[0], pairs[1]]);
    let again = again.queue(2).born(1_700_000_000_999);
    assert_eq!(broker.another_client().store(&again).await, answer);
    assert_eq!(bodies(client).await, ["body"]);
    assert!(has_metric("raftmq_duplicates_dropped_total", " 1").await);
    assert!(has_metric("raftmq_duplicate_window_held_seconds", " 600").await);

    put(client, "-duplicate.window").await;
    client.store(&again).await;
    assert_eq!(bodies(client).await.len(), 2);
    assert!(has_metric("raftmq_duplicate_table_bytes", " 0").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_that_differ_or_have_no_id_are_all_stored() {
    let broker = start().await;
    let first = message("A", "body");
    let from = |addr: &str| first.clone().with("__RAFTMQ_CLIENT", addr);
    let all = [
        first.clone(),
        message("B", "body"),
        message("A", "other"),
        first.clone().flag(8),
        first.clone().sys_flag(sysflag::COMPRESSED),
        first
            .clone()
            .properties(&[("UNIQ_KEY", "A"), ("TAGS", "t")]),
        first
            .clone()
            .properties(&[("UNIQ_KEY", "A"), ("TAGS", "u")]),
        from("127.0.0.2:1"),
        Send::to("T"),
        Send::to("T"),
    ];
    for (offset, one) in all.iter().enumerate() {
        assert_eq!(broker.store(one).await.queue_offset, offset as i64);
    }
    let plain = first.topic("Plain");
    broker.store(&plain).await;
    assert_eq!(broker.store(&plain).await.queue_offset, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_with_another_trace_context_is_a_repeat() {
    let broker = start().await;
    let with = |name, value| Send::to("T").properties(&[("UNIQ_KEY", "A"), (name, value)]);
    let first = broker.store(&with("traceparent", "1")).await;
    for name in [
        "traceparent",
        "tracestate",
        "uber-trace-id",
        "X-B3-SpanId",
        "x-b3-traceid",
        "b3",
        "sw8",
        "sw8-x",
    ] {
        assert_eq!(broker.store(&with(name, "2")).await, first, "{name}");
    }
    assert_eq!(broker.store(&with("b3x", "2")).await.queue_offset, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_in_a_queue_that_nobody_reads_does_not_count() {
    let broker = start().await;
    let client = &broker.client;
    client.store(&message("A", "a").queue(3)).await;
    client
        .put_topic("T", &[("readQueueNums", "2"), ("writeQueueNums", "4")])
        .await;
    assert_eq!(client.store(&message("A", "a")).await.queue_id, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_object_with_a_thousand_bodies_loses_nothing() {
    let broker = start().await;
    let all = (0..1_000).map(|n| message("A", &n.to_string()));
    let offsets = send_at_once(&broker.client, all).await;
    assert_eq!(offsets, Vec::from_iter(0..1_000));
}

/// Properties are not hashed, so every second message here has the same hash and waits for its comparison.
#[tokio::test(flavor = "multi_thread")]
async fn a_constant_hash_loses_nothing_and_keeps_the_order() {
    let broker = start().await;
    let all = (0..200).map(|n| match n % 2 {
        0 => Send::to("T").properties(&[("UNIQ_KEY", "A"), ("n", &n.to_string())]),
        _ if n % 4 == 1 => Send::to("T"),
        _ => message(&n.to_string(), "new"),
    });
    let offsets = send_at_once(&broker.client, all).await;
    assert_eq!(offsets, Vec::from_iter(0..200));
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_that_are_in_flight_together_are_stored_once() {
    let broker = start().await;
    let clients = [(); 4].map(|()| broker.another_client());
    let twice = || (0..200).map(|n| message(&(n / 2).to_string(), "body"));
    let answers = join_all(clients.iter().map(|client| send_at_once(client, twice()))).await;
    for offsets in &answers {
        assert_eq!(*offsets, Vec::from_iter((0..200).map(|n| n / 2)));
    }
    assert_eq!(broker.service().set().queue_range("T", 0), (0, 100));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_compared_as_a_whole() {
    let broker = start().await;
    let client = &broker.client;
    let of = |ids: &[&str]| {
        let one = |id: &&str| item(id.as_bytes(), format!("UNIQ_KEY\u{1}{id}\u{2}").as_bytes());
        batch("T", ids.iter().flat_map(one).collect())
    };
    // Java 4.9 has ids only inside. Java 5 gives the batch another one whenever the application sends it.
    let first = client.store(&of(&["a", "b"])).await;
    assert_eq!(client.store(&of(&["a", "b"])).await, first);
    let with_id = |id| of(&["c", "d"]).properties(&[("UNIQ_KEY", id)]);
    let second = client.store(&with_id("X")).await;
    let repeated = client.store(&with_id("Y")).await;
    assert_eq!(repeated.msg_id, second.msg_id);
    assert_eq!(repeated.queue_offset, second.queue_offset);
    client.store(&of(&["a", "e"])).await;
    let without_ids = batch("T", item(b"go", b""));
    for _ in 0..2 {
        client.store(&without_ids).await;
    }
    let expected = ["a", "b", "c", "d", "a", "e", "go", "go"];
    assert_eq!(bodies(client).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_is_stored_as_one_message_is_stored_once() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    put(client, &format!("{WINDOW},+queue.type=BatchCQ")).await;
    client.store(&message("before", "x")).await;
    let inner = batch("T", [item(b"a", b""), item(b"b", b"")].concat());
    let inner = inner.properties(&[("UNIQ_KEY", "X")]);
    let first = client.store(&inner).await;
    assert_eq!(client.store(&inner).await, first);
    assert_eq!(broker.service().set().queue_range("T", 0), (0, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_request_is_checked_message_by_message() {
    let broker = start().await;
    broker
        .put_topic("T", &[("readQueueNums", "1"), ("writeQueueNums", "1")])
        .await;
    let mut client = grpc_client::Client::new(&broker.addr(), "c").await;
    let mut offsets = async |ids: &[&str]| {
        let one = |id: &&str| grpc_client::message("T", id, "body");
        let messages = ids.iter().map(one).collect();
        let request = client.ask(SendMessageRequest { messages });
        let answer = client.stub.send_message(request).await.unwrap();
        let answer = answer.into_inner();
        assert_eq!(answer.status.unwrap().code(), Code::Ok);
        Vec::from_iter(answer.entries.iter().map(|entry| entry.offset))
    };
    assert_eq!(offsets(&["A", "A", "B"]).await, [0, 0, 1]);
    assert_eq!(offsets(&["B", "C", "A"]).await, [1, 2, 0]);
    assert_eq!(bodies(&broker.client).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_after_the_window_is_stored() {
    let broker = start().await;
    broker.store(&message("A", "body")).await;
    put(&broker.client, "+duplicate.window=1").await;
    // No window is shorter than a second, and it ends without any event.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    let again = broker.store(&message("A", "body")).await;
    assert_eq!(again.queue_offset, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_in_a_deleted_topic_or_a_removed_queue_does_not_count() {
    let broker = start().await;
    let client = &broker.client;
    // This topic keeps the table alive.
    client.try_put_topic("Other", WINDOW).await.assert_ok();
    client.store(&message("A", "a")).await;
    recreate(client).await;
    // It takes the queue offset that the first copy had.
    client.store(&message("B", "b")).await;
    client.store(&message("A", "a")).await;
    assert_eq!(bodies(client).await, ["b", "a"]);

    client.store(&message("C", "c").queue(3)).await;
    client
        .put_topic("T", &[("readQueueNums", "1"), ("writeQueueNums", "1")])
        .await;
    assert_eq!(client.store(&message("C", "c")).await.queue_id, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_copy_does_not_count() {
    let broker = TestBroker::start_with(small).await;
    let client = &broker.client;
    put(client, WINDOW).await;
    client.store(&message("A", "a")).await;
    retention::fill(client, "Other", 30).await;
    eventually("the first copy is deleted", async || {
        client.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        broker.service().set().queue_range("T", 0).0 == 1
    })
    .await;
    assert_eq!(client.store(&message("A", "a")).await.queue_offset, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_reads_the_window_from_the_log() {
    let mut broker = TestBroker::start_with(|config| config.segment_size = 4 << 20).await;
    put(&broker.client, WINDOW).await;
    // They take several segments, and several steps of reading.
    let all = || (0..24).map(|n| message(&n.to_string(), "").body(vec![n as u8; 512 << 10]));
    let first = send_at_once(&broker.client, all()).await;
    broker.restart().await;
    assert_eq!(send_at_once(&broker.client, all()).await, first);
    assert_eq!(broker.service().set().queue_range("T", 0), (0, 24));
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_values_and_the_brokers_own_topics_are_refused() {
    let broker = TestBroker::start().await;
    for value in ["", "-1", "3601", "1.5", "30s"] {
        let answer = broker
            .try_put_topic("T", &format!("+duplicate.window={value}"))
            .await;
        let why = format!("value is not a number from 0 to 3600: {value}. key: duplicate.window");
        assert_eq!(remark(&answer), why);
    }
    for (topic, why) in [
        ("%RETRY%G", "retry or dead letter topic"),
        ("%DLQ%G", "retry or dead letter topic"),
        ("TBW102", "system topic"),
        ("SCHEDULE_TOPIC_XXXX", "system topic"),
    ] {
        let answer = broker.try_put_topic(topic, WINDOW).await;
        answer.assert_remark_has(why);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_sets_the_window_and_can_undo_that() {
    let broker = TestBroker::start_with(with_console).await;
    let service = broker.service();
    let topic = || service.set().state().topic("T").unwrap();
    console::change(service, "PUT /topics/T", json!({"duplicateWindow": 0})).await;
    assert!(!topic().attributes.contains_key("duplicate.window"));
    let done = console::change(service, "PUT /topics/T", json!({"duplicateWindow": 30})).await;
    assert_eq!(topic().duplicate_window(), Some(Duration::from_secs(30)));
    console::change(service, "PUT /topics/T", done["undo"]["body"].clone()).await;
    assert_eq!(topic().duplicate_window(), None);
}
