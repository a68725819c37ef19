//! The work on a stored message before a gRPC consumer gets it.

use std::io::Write;

use flate2::write::ZlibEncoder;
use raftmq_proto::rocketmq::{ChangeInvisibleDurationRequest, Code, Message, MessageQueue};
use raftmq_remoting::codes::request;
use raftmq_remoting::message::sysflag;

use crate::grpc::grpc_client::{Client, named, own, seconds};
use crate::harness::{Send, TestBroker, records};
use crate::produce::batches::{batch, item};

async fn start() -> (TestBroker, Client) {
    let broker = TestBroker::start_with(|config| config.max_message_size = 65_536).await;
    broker.create_group("G").await;
    let client = Client::new(&broker.addr(), "c").await;
    (broker, client)
}

fn compressed(body: Vec<u8>) -> Send {
    Send::to("T").sys_flag(sysflag::COMPRESSED).body(body)
}

fn bodies(messages: &[Message]) -> Vec<&[u8]> {
    messages.iter().map(|one| &one.body[..]).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_size_limit_is_for_the_stored_body() {
    let (broker, mut client) = start().await;
    let body = br#"{"a":1},"#.repeat(25_000);
    let mut encoder = ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&body).unwrap();
    broker
        .invoke_ok(compressed(encoder.finish().unwrap()))
        .await;
    let (_, got) = client.receive("T", 600).await;
    assert!(bodies(&got) == [&body[..]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_cannot_be_decompressed_does_not_pass_as_the_message() {
    let (broker, mut client) = start().await;
    broker.send("T", "before").await;
    broker.invoke_ok(compressed(b"no zlib".to_vec())).await;
    broker.send("T", "after").await;

    let queue = MessageQueue {
        topic: Some(named("T")),
        ..Default::default()
    };
    let mut pulls = Vec::new();
    for offset in 0..3 {
        let (code, messages, next) = client.pull(Some(queue.clone()), offset).await;
        pulls.push((code, messages.len(), next));
    }
    let damaged = (Code::MessageCorrupted, 0, 2);
    assert_eq!(pulls, [(Code::Ok, 1, 1), damaged, (Code::Ok, 1, 3)]);

    let (_, got) = client.receive("T", 600).await;
    assert_eq!(bodies(&got), [&b"before"[..], b"after"]);
    assert_eq!(broker.bodies("%DLQ%G", 0, 1).await, ["no zlib"]);
    // The group's own dead letters do not go round.
    assert!(client.receive("%DLQ%G", 600).await.1.is_empty());
    broker.send("%DLQ%G", "readable").await;
    assert_eq!(client.receive("%DLQ%G", 600).await.1.len(), 1);
    assert_eq!(records(&broker.pull("%DLQ%G", 0).await).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_message_has_an_id_of_its_own() {
    let (broker, mut client) = start().await;
    broker
        .invoke_ok(batch("T", [item(b"1", b""), item(b"2", b"")].concat()))
        .await;
    let (_, got) = client.receive("T", 600).await;
    let [first, second] = [0, 1].map(|nth| &own(&got[nth]).message_id);
    assert!(!first.is_empty() && first != second, "{first} {second}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_attempts_at_a_dead_letter_begin_anew() {
    const DEAD: &str = "%DLQ%billing";
    let (broker, mut client) = start().await;
    let config = r#"{"groupName":"G","retryMaxTimes":1}"#;
    let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
    broker.ask_with_ok(code, &[], config).await;
    broker
        .invoke_ok(Send::to(DEAD).reconsume_times(17).body("dead"))
        .await;
    for attempt in 1..=2 {
        let got = client.receive(DEAD, 600).await.1;
        assert_eq!(own(&got[0]).delivery_attempt(), attempt);
        assert!(got[0].user_properties.is_empty());
        let change = client.ask(ChangeInvisibleDurationRequest {
            group: Some(named("G")),
            topic: Some(named(DEAD)),
            receipt_handle: own(&got[0]).receipt_handle().to_owned(),
            invisible_duration: Some(seconds(0)),
            ..Default::default()
        });
        client.stub.change_invisible_duration(change).await.unwrap();
    }
    assert!(client.receive(DEAD, 600).await.1.is_empty());
    assert_eq!(broker.bodies("%DLQ%G", 0, 1).await, ["dead"]);
}
