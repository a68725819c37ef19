//! What a delivered message says about its way, and what happens when an application sends it on with all its properties.

use raftmq_remoting::codes::request;
use raftmq_remoting::message::sysflag;

use crate::consume::retries::quick;
use crate::grpc::grpc_client::{self, own};
use crate::harness::{Message, Pull, ResponseExt, Send, TestBroker, records};
use crate::produce::batches::{batch, item};
use crate::transactions::{end, half, send_half};

/// Waits for the message at an offset of queue 0.
async fn delivered(broker: &TestBroker, topic: &str, offset: i64) -> Message {
    broker.bodies(topic, offset, 1).await;
    records(&broker.pull(topic, offset).await).remove(0)
}

fn copy_to(topic: &str, message: &Message, changed: &[(&str, &str)]) -> Send {
    let pairs = message.properties.iter().map(|(k, v)| (&**k, &**v));
    let pairs = pairs.filter(|(name, _)| changed.iter().all(|(new, _)| new != name));
    Send::to(topic).properties(&Vec::from_iter(pairs.chain(changed.iter().copied())))
}

/// Sends a message to a new topic, and returns it if it is there at once.
async fn at_once(broker: &TestBroker, topic: &str, send: Send) -> Option<Message> {
    broker.store(send).await;
    records(&broker.pull(topic, 0).await).pop()
}

async fn give_back(broker: &TestBroker, group: &str, message: &Message, level: &str) {
    let position = message.physical_offset.to_string();
    let fields = [
        ("offset", position.as_str()),
        ("group", group),
        ("delayLevel", level),
        ("maxReconsumeTimes", "2"),
    ];
    broker
        .ask_ok(request::CONSUMER_SEND_MSG_BACK, &fields)
        .await;
}

async fn committed(broker: &TestBroker) -> Message {
    let sent = send_half(&broker.client, &half("T", "paid")).await;
    end(&broker.client, sent, "8").await.assert_ok();
    let pull = Pull::of("T").queue(2).command();
    records(&broker.invoke(pull).await).remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_message_that_is_sent_on_begins_no_transaction() {
    let broker = TestBroker::start().await;
    let message = committed(&broker).await;
    assert_eq!(message.property("TRAN_MSG"), Some("TRUE"));
    // Java's producer sets the flag of a half message, other programs leave that of the commit, or set none.
    for (topic, group, flag) in [
        ("A", "PG", sysflag::TRANSACTION_PREPARED),
        ("B", "PG", sysflag::TRANSACTION_COMMIT),
        ("C", "bridge", 0),
    ] {
        let send = copy_to(topic, &message, &[]).producer_group(group);
        let copy = at_once(&broker, topic, send.sys_flag(flag)).await;
        assert_eq!(copy.expect(topic).property("TRAN_MSG"), None);
    }
    // A transactional producer writes the property anew. A half message that was given up has that value, too.
    for (topic, group) in [("D", "PG"), ("E", "bridge")] {
        let send = copy_to(topic, &message, &[("TRAN_MSG", "true")]).producer_group(group);
        assert_eq!(
            at_once(&broker, topic, send.sys_flag(sysflag::TRANSACTION_PREPARED)).await,
            None
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn over_grpc_a_committed_message_has_its_type_and_can_be_sent_on() {
    use raftmq_proto::rocketmq::{Code, MessageType};
    let broker = TestBroker::start().await;
    committed(&broker).await;
    broker.create_group("G").await;
    let mut grpc = grpc_client::Client::new(&broker.addr(), "c").await;
    let mut message = grpc.receive("T", 600).await.1.remove(0);
    assert_eq!(own(&message).message_type(), MessageType::Transaction);
    for kind in ["NORMAL", "TRANSACTION"] {
        grpc_client::topic(&broker.client, kind, kind).await;
        message.topic = Some(grpc_client::named(kind));
        let sent = grpc.send(message.clone()).await;
        assert_eq!(sent.status.unwrap().code(), Code::Ok, "{kind}");
        assert_eq!(grpc.receive(kind, 600).await.1.len(), 1, "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delay_that_has_passed_does_not_begin_again() {
    let broker = TestBroker::start_with(quick).await;
    broker
        .store(Send::to("T").properties(&[("TIMER_DELAY_SEC", "1")]))
        .await;
    let mut message = delivered(&broker, "T", 0).await;
    let due = message.property("TIMER_OUT_MS").unwrap().to_owned();

    let another = copy_to("Later", &message, &[("TIMER_DELAY_SEC", "600")]);
    assert_eq!(at_once(&broker, "Later", another).await, None);

    give_back(&broker, "G", &message, "0").await;
    let retry = delivered(&broker, "%RETRY%G", 0).await;
    assert_eq!(retry.property("TIMER_DELAY_SEC"), None);
    assert_eq!(retry.property("TIMER_OUT_MS"), Some(due.as_str()));
    assert!(retry.properties.iter().all(|(k, _)| !k.contains("RAFTMQ")));

    give_back(&broker, "G", &message, "-1").await;
    let dead = delivered(&broker, "%DLQ%G", 0).await;
    assert!(
        at_once(&broker, "D", copy_to("D", &dead, &[]))
            .await
            .is_some()
    );

    for hop in ["A", "B"] {
        let copy = at_once(&broker, hop, copy_to(hop, &message, &[])).await;
        message = copy.expect(hop);
        assert_eq!(message.property("TIMER_OUT_MS"), Some(due.as_str()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_delay_on_a_delivered_timer_counts() {
    let broker = TestBroker::start_with(quick).await;
    let second = [("TIMER_DELAY_SEC", "1")];
    broker.store(Send::to("T").properties(&second)).await;
    let message = delivered(&broker, "T", 0).await;
    let forwarded = at_once(&broker, "A", copy_to("A", &message, &[])).await;
    give_back(&broker, "G", &message, "0").await;
    let retry = delivered(&broker, "%RETRY%G", 0).await;
    let due = message.property("TIMER_OUT_MS").unwrap();
    let later = (due.parse::<i64>().unwrap() + 600_000).to_string();
    for (topic, received, delay) in [
        ("T", &message, second[0]),
        ("A", &forwarded.unwrap(), second[0]),
        ("B", &retry, second[0]),
        ("B", &message, ("TIMER_DELAY_SEC", "2")),
        ("B", &message, ("TIMER_DELAY_MS", "600000")),
        ("B", &message, ("TIMER_DELIVER_MS", &later)),
    ] {
        // The delay level of a retry would count before a timer.
        let copy = copy_to(topic, received, &[delay, ("DELAY", "0")]);
        let sent = broker.store(copy).await;
        assert!(sent.recall_handle.is_some(), "{topic} {delay:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_names_the_delay_level_that_was_used() {
    let broker = TestBroker::start_with(quick).await;
    broker
        .store(Send::to("T").properties(&[("DELAY", "99")]))
        .await;
    let mut message = delivered(&broker, "T", 0).await;
    assert_eq!(message.property("DELAY"), Some("5"));
    for (offset, level) in [(0, "3"), (1, "4")] {
        give_back(&broker, "G", &message, "0").await;
        message = delivered(&broker, "%RETRY%G", offset).await;
        assert_eq!(message.property("DELAY"), Some(level));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_has_all_its_retries_for_the_dead_letters_of_another() {
    let broker = TestBroker::start_with(quick).await;
    broker
        .store(Send::to("%DLQ%billing").reconsume_times(17))
        .await;
    let mut message = delivered(&broker, "%DLQ%billing", 0).await;
    for offset in 0..2 {
        give_back(&broker, "repair", &message, "1").await;
        message = delivered(&broker, "%RETRY%repair", offset).await;
        assert_eq!(i64::from(message.reconsume_times), 18 + offset);
    }
    give_back(&broker, "repair", &message, "1").await;
    let dead = delivered(&broker, "%DLQ%repair", 0).await;
    assert!(dead.properties.iter().all(|(k, _)| !k.contains("RAFTMQ")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_may_go_to_a_dead_letter_topic_and_its_response_has_its_id() {
    let broker = TestBroker::start().await;
    let items = [item(b"one", b""), item(b"two", b"")].concat();
    let send = batch("%DLQ%G", items).properties(&[("UNIQ_KEY", "B")]);
    let sent = broker.store(send).await;
    assert_eq!(sent.transaction_id.as_deref(), Some("B"));
    assert_eq!(broker.bodies("%DLQ%G", 0, 2).await, ["one", "two"]);
}
