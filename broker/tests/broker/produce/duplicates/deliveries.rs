//! A consumer puts a message back into its topic. That is no repeat, however often it is equal.

use super::*;
use crate::transactions::{end, half, send_half};

/// Clients add the first four to a message that they deliver, and the broker has stored the others with it.
const OF_DELIVERY: [&str; 7] = [
    "MIN_OFFSET",
    "MAX_OFFSET",
    "CONSUME_START_TIME",
    "POP_CK",
    "MSG_REGION",
    "TRACE_ON",
    "CLUSTER",
];

#[tokio::test(flavor = "multi_thread")]
async fn a_delivered_message_is_stored_again_alone_and_in_a_batch() {
    let broker = start().await;
    let batches = broker
        .try_put_topic("B", &format!("{WINDOW},+queue.type=BatchCQ"))
        .await;
    batches.assert_ok();
    for name in OF_DELIVERY {
        let delivered = format!("UNIQ_KEY\u{1}second\u{2}{name}\u{1}0\u{2}");
        let items = [
            item(b"new", b"UNIQ_KEY\x01first\x02"),
            item(b"again", delivered.as_bytes()),
        ];
        let in_batch = |topic| batch(topic, items.concat()).properties(&[("UNIQ_KEY", "E")]);
        let single = Send::to("T").properties(&[("UNIQ_KEY", "A"), (name, "0")]);
        for (kind, one) in [single, in_batch("T"), in_batch("B")].iter().enumerate() {
            let first = broker.store(one).await.queue_offset;
            let second = broker.store(one).await.queue_offset;
            assert!(second > first, "{name}, kind {kind}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivered_message_is_committed_again() {
    let broker = start().await;
    let client = &broker.client;
    for name in OF_DELIVERY {
        let own = [("TRAN_MSG", "true"), ("PGROUP", "PG"), ("UNIQ_KEY", name)];
        let again = half("T", name).properties(&[&own[..], &[(name, "0")]].concat());
        for _ in 0..2 {
            let sent = send_half(client, &again).await;
            end(client, sent, "8").await.assert_ok();
        }
    }
    let twice = Vec::from_iter(OF_DELIVERY.iter().flat_map(|name| [*name; 2]));
    assert_eq!(bodies(client).await, twice);
    let pull = Pull::of("T").queue(2).command();
    let committed = records(&client.invoke(pull).await);
    let mut names = committed.iter().flat_map(|one| &one.properties);
    assert!(names.all(|(name, _)| !name.contains("RAFTMQ")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_was_received_over_grpc_is_stored_again() {
    let broker = start().await;
    broker.create_group("G").await;
    let mut grpc = grpc_client::Client::new(&broker.addr(), "c").await;
    let mut message = grpc_client::message("T", "job", "body");
    for round in 0..3 {
        let sent = grpc.send(message).await;
        assert_eq!(sent.status.unwrap().code(), Code::Ok);
        assert_eq!(bodies(&broker.client).await.len(), round + 1);
        message = grpc.receive("T", 600).await.1.remove(0);
        assert_eq!(grpc.ack("T", &message).await, Code::Ok);
    }
}
