//! Repeats of delayed messages and of transactions.

use std::time::Duration;

use raftmq_remoting::codes::{request, response};

use super::{WINDOW, bodies, put, recreate, start};
use crate::harness::{Client, ResponseExt, Send, TestBroker, eventually};
use crate::transactions::{answer_check, end, half, send_half};

const COMMIT: &str = "8";
const ROLLBACK: &str = "12";

fn delayed(how: &str, value: &str) -> Send {
    Send::to("T").properties(&[("UNIQ_KEY", "A"), (how, value)])
}

fn pending_timers(broker: &TestBroker) -> usize {
    let timers = broker.service().set().state().timers();
    timers.before(u64::MAX >> 1).unwrap().len()
}

fn half_with(body: &str, more: &[(&str, &str)]) -> Send {
    let pairs = [("TRAN_MSG", "true"), ("PGROUP", "PG"), ("UNIQ_KEY", "M")];
    half("T", body).properties(&[&pairs, more].concat())
}

async fn run(client: &Client, half: &Send, how: &str) {
    let place = send_half(client, half).await;
    end(client, place, how).await.assert_ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_message_is_a_repeat_until_it_is_recalled() {
    let broker = TestBroker::start_with(|config| config.recall = true).await;
    let client = &broker.client;
    put(client, WINDOW).await;
    let timer = delayed("TIMER_DELAY_SEC", "3000");
    let first = client.store(&timer).await;
    assert_eq!(client.store(&timer.clone().queue(1)).await, first);
    assert_eq!(pending_timers(&broker), 1);

    let handle = first.recall_handle.as_deref().unwrap();
    let fields = [("topic", "T"), ("recallHandle", handle)];
    client.ask_ok(request::RECALL_MESSAGE, &fields).await;
    assert_eq!(pending_timers(&broker), 0);
    assert_ne!(client.store(&timer).await.msg_id, first.msg_id);
    assert_eq!(pending_timers(&broker), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_message_is_new_after_its_delivery() {
    let broker = start().await;
    for count in 1..=2 {
        broker.store(&delayed("TIMER_DELAY_MS", "200")).await;
        broker.bodies("T", 0, count).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timer_of_a_deleted_topic_does_not_count_also_after_a_restart() {
    let mut broker = start().await;
    broker.try_put_topic("Other", WINDOW).await.assert_ok();
    let level = delayed("DELAY", "18");
    broker.store(&level).await;
    recreate(&broker.client).await;
    broker.store(&level).await;
    assert_eq!(pending_timers(&broker), 2);
    recreate(&broker.client).await;
    for _ in 0..2 {
        broker.restart().await;
        broker.store(&level).await;
        assert_eq!(pending_timers(&broker), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn twin_transactions_deliver_one_message() {
    let broker = start().await;
    let client = &broker.client;
    // The answer to the first send was lost. The producer commits the second, and is asked about the first.
    let lost = send_half(client, &half_with("asked", &[])).await;
    run(client, &half_with("asked", &[]), COMMIT).await;
    answer_check(client, lost, COMMIT).await.assert_ok();
    // The producer is asked about both at once.
    let one = send_half(client, &half_with("both", &[])).await;
    let other = send_half(client, &half_with("both", &[])).await;
    let ends = tokio::join!(
        answer_check(client, one, COMMIT),
        answer_check(client, other, COMMIT)
    );
    assert_eq!(
        (ends.0.code, ends.1.code),
        (response::SUCCESS, response::SUCCESS)
    );
    for _ in 0..2 {
        run(client, &half_with("on purpose", &[]), COMMIT).await;
        run(client, &half_with("delayed", &[("DELAY", "18")]), COMMIT).await;
    }
    assert_eq!(bodies(client).await, ["asked", "both", "on purpose"]);
    assert_eq!(pending_timers(&broker), 1);
    let state = broker.service().set().state();
    assert!(state.transactions(0, 10).unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_without_a_delivered_equal_twin_delivers() {
    let broker = start().await;
    let client = &broker.client;
    let commit_when_asked = async |half: Send| {
        let place = send_half(client, &half).await;
        answer_check(client, place, COMMIT).await.assert_ok();
    };
    run(client, &half_with("a", &[]), ROLLBACK).await;
    commit_when_asked(half_with("a", &[])).await;
    commit_when_asked(half_with("b", &[])).await;
    commit_when_asked(half_with("a", &[("TAGS", "t")])).await;
    assert_eq!(bodies(client).await, ["a", "b", "a"]);
    recreate(client).await;
    commit_when_asked(half_with("a", &[])).await;
    assert_eq!(bodies(client).await, ["a"]);

    put(client, "+duplicate.window=1").await;
    // No window is shorter than a second, and it ends without any event.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    commit_when_asked(half_with("a", &[])).await;
    assert_eq!(bodies(client).await, ["a", "a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_may_come_later_than_the_window() {
    let broker = start().await;
    let (client, set) = (&broker.client, broker.service().set());
    let began_ms = set.now_ms();
    let lost = send_half(client, &half_with("a", &[])).await;
    run(client, &half_with("a", &[]), COMMIT).await;
    // The shortest window that has both sends.
    let ended_ms = set.now_ms();
    let seconds = (ended_ms - began_ms) / 1_000 + 1;
    put(client, &format!("+duplicate.window={seconds}")).await;
    eventually("the window is over", async || {
        set.now_ms() > ended_ms + seconds * 1_000
    })
    .await;
    answer_check(client, lost, COMMIT).await.assert_ok();
    assert_eq!(bodies(client).await, ["a"]);
}
