//! Topics with `queue.type=BatchCQ`: a batch is one message there.

use std::time::Duration;

use raftmq_remoting::RemotingCommand;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::{PullMessageResponseHeader, SendMessageResponseHeader};
use raftmq_remoting::message::{parse_offset_msg_id, sysflag};

use crate::harness::{
    Client, Got, Pull, ResponseExt, Send, TestBroker, creation, got, header, pop, pop_all, records,
    remark, send_back,
};
use crate::produce::batches::{batch, item};

async fn start() -> TestBroker {
    let broker = TestBroker::start().await;
    broker
        .put_topic("T", &[("attributes", "+queue.type=BatchCQ")])
        .await;
    broker
}

/// A batch of so many messages with this unique id.
fn of(id: &str, count: usize) -> Send {
    let items = (0..count).map(|nth| item(format!("{id}{nth}").as_bytes(), b"KEYS\x01k\x02"));
    let body = items.collect::<Vec<_>>().concat();
    batch("T", body).properties(&[("UNIQ_KEY", id), ("WAIT", "true")])
}

/// The unique ids of an answer's messages, and the next offset.
fn ids(answer: &RemotingCommand) -> (Vec<String>, i64) {
    answer.assert_ok();
    let id = |message: &crate::harness::Message| message.property("UNIQ_KEY").unwrap().to_owned();
    let next = header::<PullMessageResponseHeader>(answer).next_begin_offset;
    (records(answer).iter().map(id).collect(), next)
}

/// Batches of 3 and 2 with a message between them.
async fn fill(client: &Client) -> SendMessageResponseHeader {
    let first = client.store(&of("a", 3)).await;
    let single = Send::to("T").properties(&[("UNIQ_KEY", "single")]);
    assert_eq!(client.store(&single).await.queue_offset, 3);
    assert_eq!(client.store(&of("b", 2)).await.queue_offset, 4);
    first
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_has_one_id_and_is_read_at_each_of_its_offsets() {
    let mut broker = start().await;
    let min_offset = async |client: &Client| {
        let queue = [("topic", "T"), ("queueId", "0")];
        let response = client.ask(request::GET_MIN_OFFSET, &queue).await;
        response.ext.get("offset").map(str::to_owned)
    };
    assert_eq!(min_offset(&broker.client).await.as_deref(), Some("-1"));
    let first = fill(&broker.client).await;
    assert_eq!(min_offset(&broker.client).await.as_deref(), Some("0"));
    assert_eq!(first.batch_uniq_id.as_deref(), Some("a"));
    assert_eq!(first.transaction_id.as_deref(), Some("a"));
    assert_eq!((first.queue_offset, first.msg_id.contains(',')), (0, false));
    for _ in 0..2 {
        let client = &broker.client;
        let queue = [("topic", "T"), ("queueId", "0")];
        let max = client.ask(request::GET_MAX_OFFSET, &queue).await;
        assert_eq!(max.ext.get("offset"), Some("6"));
        for (offset, found) in [
            (0, "a single b"),
            (2, "a single b"),
            (3, "single b"),
            (4, "b"),
            (5, "b"),
        ] {
            let (ids, next) = ids(&broker.pull("T", offset).await);
            assert_eq!((ids.join(" ").as_str(), next), (found, 6), "{offset}");
        }
        // The limit counts what is in a batch, and the first one comes whole.
        for (count, found, next) in [
            ("1", "a", 3),
            ("3", "a", 3),
            ("4", "a single", 4),
            ("5", "a single", 4),
            ("6", "a single b", 6),
        ] {
            let pull = Pull::of("T").offset(1).with("maxMsgNums", count);
            let (ids, end) = ids(&client.invoke(&pull).await);
            assert_eq!((ids.join(" ").as_str(), end), (found, next), "{count}");
        }
        let messages = records(&broker.pull("T", 0).await);
        let own = |nth: usize, name| messages[nth].property(name);
        assert_eq!(
            (own(0, "INNER_NUM"), own(0, "INNER_BASE")),
            (Some("3"), Some("0"))
        );
        assert_eq!(
            (own(2, "INNER_NUM"), own(2, "INNER_BASE")),
            (Some("2"), Some("4"))
        );
        assert_eq!(
            (own(1, "INNER_NUM"), own(0, "TRACE_ON")),
            (None, Some("true"))
        );
        assert!(messages[0].body.contains("a0") && messages[0].body.contains("a2"));
        broker.restart().await;
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_type_of_a_topics_queues_stays_and_other_batches_are_taken_apart_or_refused() {
    let broker = start().await;
    let client = &broker.client;
    for change in ["+queue.type=SimpleCQ", "+queue.type=BatchCQ", "-queue.type"] {
        let ext = creation("T", &[("attributes", change)]);
        let answer = client.ask(request::UPDATE_AND_CREATE_TOPIC, &ext).await;
        answer.assert_code(response::SYSTEM_ERROR);
        answer.assert_remark_has("unchangeable");
    }
    client.put_topic("T", &[]).await;
    // Without an id of its own it cannot be one message.
    let apart = client.store(&of("a", 2).raw_properties("")).await;
    assert_eq!(
        (apart.msg_id.split(',').count(), apart.batch_uniq_id),
        (2, None)
    );
    for (name, refused) in [
        (
            "delayed",
            of("b", 2).properties(&[("UNIQ_KEY", "b"), ("DELAY", "1")]),
        ),
        (
            "says how many",
            of("b", 2).properties(&[("UNIQ_KEY", "b"), ("INNER_NUM", "9")]),
        ),
        ("compressed", of("b", 2).sys_flag(sysflag::COMPRESSED)),
        ("too many", of("b", 32_768)),
        (
            "single",
            Send::to("T").sys_flag(sysflag::INNER_BATCH | sysflag::NEED_UNWRAP),
        ),
    ] {
        let answer = client.invoke(&refused).await;
        assert_eq!(
            answer.code,
            response::MESSAGE_ILLEGAL,
            "{name}: {}",
            remark(&answer)
        );
    }
    assert_eq!(client.store(&of("c", 32_767)).await.queue_offset, 2);
    assert_eq!(ids(&broker.pull("T", 20_000).await).1, 32_769);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_message_of_a_batch_cannot_be_given_back() {
    let broker = start().await;
    let client = &broker.client;
    let sent = fill(client).await;
    let (_, position) = parse_offset_msg_id(&sent.msg_id).expect("an offset id");
    let answer = client.invoke(send_back(position, "G", "1")).await;
    // Java's client then sends the message itself to the retry topic.
    answer.assert_code(response::SYSTEM_ERROR);
    answer.assert_remark_has("batch");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_popped_batch_is_acknowledged_as_one_and_comes_again_as_one() {
    let broker = start().await;
    let client = &broker.client;
    fill(client).await;
    let id = |one: &Got| one.message.property("UNIQ_KEY").unwrap().to_owned();
    let short = ("invisibleTime", "4000");
    let first = got(&client.invoke(pop(&[short, ("maxMsgNums", "2")])).await);
    assert_eq!(first.iter().map(id).collect::<Vec<_>>(), ["a"]);
    let rest = got(&client.invoke(pop(&[short])).await);
    assert_eq!(rest.iter().map(id).collect::<Vec<_>>(), ["single", "b"]);
    for one in &rest {
        one.ack(client).await;
    }
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
    let again = pop_all(client, 1).await;
    let message = &again[0].message;
    assert_eq!((id(&again[0]).as_str(), message.reconsume_times), ("a", 1));
    assert_eq!(message.property("INNER_NUM"), Some("3"));
    assert_eq!(message.body, records(&broker.pull("T", 0).await)[0].body);
    again[0].ack(client).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
    // In the retry topic it has as many offsets, so that a consumer who takes it apart finds each free.
    let retries = broker.service().set().queue_range(&again[0].topic, 0);
    assert_eq!(retries, (0, 3));
}
