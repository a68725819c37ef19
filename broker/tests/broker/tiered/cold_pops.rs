//! POP and gRPC's ReceiveMessage reach the messages that are in the tiered store only.

use std::ops::Range;
use std::time::{Duration, Instant};

use raftmq_bucket::Faults;
use raftmq_proto::rocketmq::{Code, ForwardMessageToDeadLetterQueueRequest};
use raftmq_remoting::codes::{request, response};

use crate::grpc::grpc_client::{self, message, named, own};
use crate::harness::{
    Client, Got, Pull, ResponseExt, Send, TIMEOUT, creation, eventually, fast_at_least_once, got,
    pop, pop_all, records,
};
use crate::tiered::cold::ColdSet;

/// Sends messages of 1 KiB to the topic T, in turn to so many queues. Each has its number as its body, its key `k…` and its
/// id `ID…`, and the key `all`. Every tenth has the tag `ten`. Returns their offset ids.
pub async fn send(client: &Client, numbers: Range<i64>, queues: i64) -> Vec<String> {
    let mut ids = Vec::new();
    for n in numbers {
        let (number, keys, id) = (n.to_string(), format!("all k{n}"), format!("ID{n}"));
        let tag = if n % 10 == 0 { "ten" } else { "other" };
        let properties = [
            ("TAGS", tag),
            ("n", &number),
            ("KEYS", &keys),
            ("UNIQ_KEY", &id),
        ];
        let send = Send::to("T").queue(n % queues);
        let send = send.properties(&properties).body(format!("{n:<1024}"));
        let answer = client.invoke_ok(&send).await;
        ids.push(answer.ext.get("msgId").unwrap().to_owned());
    }
    ids
}

pub fn number(body: &str) -> i64 {
    body.trim().parse().unwrap()
}

/// A bucket that fails, and one that returns wrong bytes.
pub fn broken() -> [Faults; 2] {
    [(1.0, 0.0), (0.0, 1.0)].map(|(error, wrong_bytes)| Faults {
        error,
        wrong_bytes,
        ..Faults::default()
    })
}

pub fn hanging() -> Faults {
    Faults {
        hang: 1.0,
        ..Faults::default()
    }
}

fn numbers(all: &[Got]) -> Vec<i64> {
    all.iter().map(|one| number(&one.message.body)).collect()
}

fn sorted(all: &[Got]) -> Vec<i64> {
    let mut numbers = numbers(all);
    numbers.sort_unstable();
    numbers
}

/// Pops and acknowledges so many messages.
async fn consume(client: &Client, count: usize, own: &[(&str, &str)]) -> Vec<Got> {
    let (mut all, end) = (Vec::new(), Instant::now() + TIMEOUT);
    while all.len() < count {
        assert!(Instant::now() < end, "{} of {count}", all.len());
        let request = pop(&[&[("pollTime", "30000")], own].concat());
        for one in got(&client.invoke(request).await) {
            if !own.iter().any(|(name, _)| *name == "consumerGroup") {
                one.ack(client).await;
            }
            all.push(one);
        }
    }
    all
}

async fn time_out(client: &Client, one: &Got) {
    let code = request::CHANGE_MESSAGE_INVISIBLETIME;
    client
        .invoke_ok(one.request(code, &[("invisibleTime", "1")]))
        .await;
}

/// Waits until a cold read has failed once more.
async fn until_a_read_fails(cold: &ColdSet) {
    let store = cold.set(0).tiered.store.clone().unwrap();
    let before = store.reads.status().failures;
    eventually("a read fails", async || {
        store.reads.status().failures > before
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_backlog_of_many_queues_is_popped_once_and_filtered() {
    let cold = ColdSet::start_with(1, |config| config.property_filter = true).await;
    let client = &cold.client(0);
    let queues = creation("T", &[("readQueueNums", "20"), ("writeQueueNums", "20")]);
    client.ask(request::UPDATE_AND_CREATE_TOPIC, &queues).await;
    send(client, 0..300, 20).await;
    cold.make_cold().await;
    send(client, 300..320, 20).await;

    assert_eq!(
        sorted(&consume(client, 320, &[]).await),
        Vec::from_iter(0..320)
    );
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
    let by_tag = consume(client, 32, &[("consumerGroup", "Tag"), ("exp", "ten")]).await;
    assert_eq!(sorted(&by_tag), Vec::from_iter((0..320).step_by(10)));
    let sql = [
        ("consumerGroup", "Sql"),
        ("expType", "SQL92"),
        ("exp", "n IN ('7', '299', '301')"),
    ];
    assert_eq!(sorted(&consume(client, 3, &sql).await), [7, 299, 301]);
}

/// Waiting pops are also checked twice a second, so the response alone proves no wake-up.
#[tokio::test(flavor = "multi_thread")]
async fn an_arriving_block_wakes_a_pop() {
    let mut cold = ColdSet::start(1).await;
    send(&cold.client(0), 0..10, 1).await;
    cold.make_cold().await;
    let mut round = 0;
    fast_at_least_once(Duration::from_millis(400), async || {
        cold.restart(0).await;
        cold.lead(0).await;
        cold.bucket.set_faults(Faults {
            latency: Duration::from_millis(5),
            ..Faults::default()
        });
        round += 1;
        let (client, group, began) = (cold.client(0), format!("G{round}"), Instant::now());
        consume(&client, 1, &[("consumerGroup", &group)]).await;
        began.elapsed()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_queue_is_popped_in_order_also_when_messages_come_again() {
    let cold = ColdSet::start(1).await;
    let client = &cold.client(0);
    send(client, 0..100, 1).await;
    let in_order = [("order", "true"), ("maxMsgNums", "5")];
    let first = got(&client.invoke(pop(&in_order)).await);
    assert_eq!(numbers(&first), [0, 1, 2, 3, 4]);
    cold.make_cold().await;
    send(client, 100..105, 1).await;

    let [failing, _] = broken();
    cold.bucket.set_faults(failing);
    first[0].ack(client).await;
    for one in &first[1..] {
        time_out(client, one).await;
    }
    let waits = pop(&[("order", "true"), ("pollTime", "600")]);
    assert!(got(&client.invoke(waits).await).is_empty());
    cold.bucket.set_faults(Faults::default());
    assert_eq!(
        numbers(&consume(client, 104, &in_order).await),
        Vec::from_iter(1..105)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_bucket_moves_no_offset_and_holds_up_no_local_queue() {
    let cold = ColdSet::start(1).await;
    let client = &cold.client(0);
    send(client, 0..20, 1).await;
    cold.make_cold().await;
    let peek = [
        ("consumerGroup", "G"),
        ("topic", "T"),
        ("queueId", "0"),
        ("maxMsgNums", "3"),
    ];
    for (n, faults) in broken().into_iter().enumerate() {
        cold.bucket.set_faults(faults);
        send(client, 101 + 2 * n as i64..102 + 2 * n as i64, 2).await;
        assert_eq!(
            numbers(&consume(client, 1, &[]).await),
            [101 + 2 * n as i64]
        );
        let peeked = client.ask(request::PEEK_MESSAGE, &peek).await;
        peeked.assert_code(response::SYSTEM_BUSY);
        assert_eq!(cold.set(0).state().offset("G", "T", 0), Some(0));
    }
    cold.bucket.set_faults(Faults::default());
    let notice = [
        ("consumerGroup", "G"),
        ("topic", "T"),
        ("queueId", "-1"),
        ("pollTime", "50000"),
    ];
    let born = raftmq_remoting::clock::machine_ms().to_string();
    let notice = [&notice[..], &[("bornTime", &born)]].concat();
    let notice = client.ask(request::NOTIFICATION, &notice).await;
    assert_eq!(notice.ext.get("hasMsg"), Some("true"));
    let peeked = records(&client.ask(request::PEEK_MESSAGE, &peek).await);
    assert_eq!(number(&peeked[0].body), 0);
    assert_eq!(
        sorted(&consume(client, 20, &[]).await),
        Vec::from_iter(0..20)
    );

    send(client, 200..210, 1).await;
    cold.make_cold().await;
    cold.bucket.set_faults(hanging());
    send(client, 301..302, 2).await;
    assert_eq!(numbers(&consume(client, 1, &[]).await), [301]);
    assert_eq!(cold.set(0).state().offset("G", "T", 0), Some(20));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_popped_message_that_has_left_the_log_comes_back_or_is_acknowledged() {
    let cold = ColdSet::start(1).await;
    let client = &cold.client(0);
    send(client, 0..3, 1).await;
    let popped = pop_all(client, 3).await;
    cold.make_cold().await;
    let in_flight = || cold.set(0).state().popped().in_flight("G", "T", 0);

    popped[0].ack(client).await;
    for faults in broken() {
        cold.bucket.set_faults(faults);
        time_out(client, &popped[1]).await;
        until_a_read_fails(&cold).await;
        assert_eq!(in_flight(), 2);
    }
    cold.bucket.set_faults(Faults::default());
    let back = consume(client, 1, &[]).await;
    assert_eq!(
        (numbers(&back), back[0].message.reconsume_times),
        (vec![1], 1)
    );
    popped[2].ack(client).await;
    assert_eq!(in_flight(), 0);
}

/// A round of revivals looks at the 1024 earliest pops.
#[tokio::test(flavor = "multi_thread")]
async fn cold_messages_that_cannot_be_read_do_not_hold_up_the_revival_of_others() {
    const POPS: usize = 1_030;
    let cold = ColdSet::start(1).await;
    let client = &cold.client(0);
    let send_and_pop = async |count| {
        let mut popped = Vec::new();
        for _ in 0..count {
            client.invoke(Send::to("T").body("7")).await;
            popped.extend(pop_all(client, 1).await);
        }
        popped
    };
    let old = send_and_pop(POPS).await;
    cold.make_cold().await;
    cold.bucket.set_faults(hanging());
    for one in &old {
        time_out(client, one).await;
    }
    time_out(client, &send_and_pop(1).await[0]).await;
    assert_eq!(consume(client, 1, &[]).await.len(), 1);
    assert_eq!(cold.set(0).state().popped().in_flight("G", "T", 0), POPS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_consumer_receives_cold_messages_and_gives_one_up() {
    let cold = ColdSet::start(1).await;
    let mut client = grpc_client::Client::new(&cold.addr(0), "c").await;
    cold.client(0).create_group("G").await;
    let one_queue = creation("T", &[("readQueueNums", "1"), ("writeQueueNums", "1")]);
    (cold
        .client(0)
        .ask(request::UPDATE_AND_CREATE_TOPIC, &one_queue))
    .await;
    client.send(message("T", "01", "bad")).await;
    let (_, first) = client.receive("T", 3_600).await;
    client.send(message("T", "02", "good")).await;
    cold.make_cold().await;

    let give_up = ForwardMessageToDeadLetterQueueRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(&first[0]).receipt_handle().to_owned(),
        message_id: "01".to_owned(),
        ..Default::default()
    };
    let forward = async || {
        let (mut stub, request) = (client.stub.clone(), client.ask(give_up.clone()));
        let response = stub.forward_message_to_dead_letter_queue(request).await;
        response.unwrap().into_inner().status.unwrap().code()
    };
    let [failing, _] = broken();
    cold.bucket.set_faults(failing);
    assert_eq!(forward().await, Code::TooManyRequests);
    assert_eq!(cold.set(0).state().popped().in_flight("G", "T", 0), 1);
    cold.bucket.set_faults(Faults::default());
    eventually("it is forwarded", async || forward().await == Code::Ok).await;
    assert_eq!(cold.set(0).queue_range("%DLQ%G", 0), (0, 1));
    let pull = Pull::of("%DLQ%G").command();
    assert_eq!(records(&cold.client(0).invoke(pull).await)[0].body, "bad");

    let second = loop {
        match client.receive("T", 3_600).await {
            (Code::MessageNotFound, _) => {}
            (_, second) => break second,
        }
    };
    assert_eq!(own(&second[0]).message_id, "02");
    assert_eq!(client.ack("T", &second[0]).await, Code::Ok);
}
