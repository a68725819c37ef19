use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::SendMessageResponseHeader;

use crate::harness::{ResponseExt, Send, TestBroker, header, records, remark};

pub fn item(body: &[u8], properties: &[u8]) -> Vec<u8> {
    let total = (4 * 5 + body.len() + 2 + properties.len()) as i32;
    let mut out = Vec::new();
    for n in [total, 0, 0, 0, body.len() as i32] {
        out.extend_from_slice(&n.to_be_bytes());
    }
    out.extend_from_slice(body);
    out.extend_from_slice(&(properties.len() as i16).to_be_bytes());
    out.extend_from_slice(properties);
    out
}

pub fn batch(topic: &str, body: Vec<u8>) -> Send {
    Send::to(topic)
        .batch(true)
        .body(body)
        .code(request::SEND_BATCH_MESSAGE)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_stored_in_order_as_messages() {
    let broker = TestBroker::start().await;
    let body = [
        item(b"one", b"UNIQ_KEY\x01U1\x02"),
        item(b"two", b""),
        item(b"three", b"TAGS\x01t\x02"),
    ]
    .concat();
    let answer = broker
        .invoke_ok(batch("T", body).properties(&[("env", "e")]))
        .await;
    let sent: SendMessageResponseHeader = header(&answer);
    assert_eq!(sent.queue_offset, 0);
    assert_eq!(sent.msg_id.split(',').count(), 3);
    let messages = records(&broker.pull("T", 0).await);
    let bodies: Vec<_> = messages
        .iter()
        .map(|m| (m.queue_offset, m.body.as_str()))
        .collect();
    assert_eq!(bodies, [(0, "one"), (1, "two"), (2, "three")]);
    assert_eq!(messages[0].property("UNIQ_KEY"), Some("U1"));
    assert_eq!(messages[2].property("TAGS"), Some("t"));
    assert!(
        messages
            .iter()
            .all(|m| m.property("env") == Some("e") && m.property("TRACE_ON") == Some("true"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_header_says_what_is_a_batch_not_the_code() {
    let broker = TestBroker::start().await;
    let two = [item(b"a", b""), item(b"b", b"")].concat();
    let answer = broker
        .invoke(batch("T", two).code(request::SEND_MESSAGE_V2))
        .await;
    assert_eq!(
        header::<SendMessageResponseHeader>(&answer)
            .msg_id
            .split(',')
            .count(),
        2
    );
    let one = batch("T", item(b"a", b"")).batch(false);
    broker.invoke_ok(&one).await;
    assert_eq!(records(&broker.pull("T", 2).await).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_batches_are_refused_whole() {
    let broker = TestBroker::start().await;
    broker.send("T", "x").await;
    let good = item(b"ok", b"");
    let mut short = good.clone();
    short.extend_from_slice(&good[..10]);
    let mut negative = good.clone();
    negative[16..20].copy_from_slice(&(-5_i32).to_be_bytes());
    let mut beyond = good.clone();
    beyond[16..20].copy_from_slice(&1_000_000_i32.to_be_bytes());
    #[rustfmt::skip]
    let cases = [
        ("cut off", batch("T", short), response::SYSTEM_ERROR),
        ("negative inner length", batch("T", negative), response::SYSTEM_ERROR),
        ("inner length beyond the body", batch("T", beyond), response::SYSTEM_ERROR),
        ("empty", batch("T", Vec::new()), response::MESSAGE_ILLEGAL),
        ("retry topic", batch("%RETRY%G", good.clone()), response::MESSAGE_ILLEGAL),
        ("delay", batch("T", good.clone()).properties(&[("DELAY", "1")]), response::MESSAGE_ILLEGAL),
        ("transaction", batch("T", good).properties(&[("TRAN_MSG", "true")]), response::NO_PERMISSION),
    ];
    for (name, send, code) in cases {
        let answer = broker.invoke(&send).await;
        assert_eq!(answer.code, code, "{name}: {}", remark(&answer));
    }
    assert_eq!(records(&broker.pull("T", 0).await).len(), 1);
}

/// GBK, say. RocketMQ stores the bytes, and every consumer reads the replacement character for them; the property is there.
#[tokio::test(flavor = "multi_thread")]
async fn a_property_that_is_no_text_is_garbled_and_not_dropped() {
    let broker = TestBroker::start().await;
    let body = item(
        b"x",
        b"name\x01\xc4\xe3\xba\xc3!\x02TAGS\x01t\xff\x02KEYS\x01k\xff\x02",
    );
    broker.invoke_ok(batch("T", body)).await;
    let message = records(&broker.pull("T", 0).await).remove(0);
    let name = message.property("name").expect("there");
    assert!(
        name.starts_with('\u{fffd}') && name.ends_with('!'),
        "{name}"
    );
    assert_eq!(message.property("TAGS"), Some("t\u{fffd}"));
    assert_eq!(message.property("KEYS"), Some("k\u{fffd}"));
}

/// 1.5 MB on the wire that stood for 2 GB, built before they were refused.
#[tokio::test(flavor = "multi_thread")]
async fn an_envelope_that_many_messages_share_counts_for_each_of_them() {
    let broker = TestBroker::start().await;
    let body = item(b"", b"").repeat(65_536);
    let large = batch("T", body).properties(&[("p", &"x".repeat(30_000))]);
    let answer = broker.invoke(&large).await;
    answer.assert_code(response::MESSAGE_ILLEGAL);
    broker.invoke_ok(batch("T", item(b"x", b""))).await;
}

/// Java 5 gives a batch an id, and with automatic batching the keys of all its messages.
#[tokio::test(flavor = "multi_thread")]
async fn each_message_of_a_batch_has_its_own_id_and_keys() {
    let broker = TestBroker::start().await;
    let items = [
        item(b"a", b"UNIQ_KEY\x01U0\x02KEYS\x01k0\x02own\x01mine\x02"),
        item(b"b", b"UNIQ_KEY\x01U1\x02KEYS\x01k1\x02"),
        item(b"c", b"UNIQ_KEY\x01U2\x02"),
    ];
    let envelope = [("UNIQ_KEY", "E"), ("KEYS", "k0 k1"), ("own", "common")];
    let without_any = [item(b"d", b""), item(b"e", b"")];
    for body in [items.concat(), without_any.concat()] {
        let send = batch("T", body).properties(&envelope);
        broker.invoke_ok(&send).await;
    }
    let stored = records(&broker.pull("T", 0).await);
    let stored = stored.iter().map(|message| {
        let pairs = message.properties.iter().map(|(k, v)| format!("{k}={v}"));
        let mut pairs = Vec::from_iter(pairs);
        let stamps = pairs.split_off(pairs.len() - 3).join(",");
        assert_eq!(
            stamps,
            "MSG_REGION=DefaultRegion,CLUSTER=DefaultCluster,TRACE_ON=true"
        );
        pairs.sort();
        pairs.join(",")
    });
    let expected = [
        "KEYS=k0,UNIQ_KEY=U0,own=mine",
        "KEYS=k1,UNIQ_KEY=U1,own=common",
        "UNIQ_KEY=U2,own=common",
        "KEYS=k0 k1,UNIQ_KEY=E,own=common",
        "KEYS=k0 k1,UNIQ_KEY=E-1,own=common",
    ];
    assert_eq!(Vec::from_iter(stored), expected);
}
