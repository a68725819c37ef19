use std::time::{Duration, Instant};

use raftmq_remoting::codes::response;
use raftmq_remoting::header::PullMessageResponseHeader;

use crate::harness::{
    LONG_HOLD_MS, Pull, ResponseExt, Send, TestBroker, fast_at_least_once, header, held_pulls,
    records,
};

async fn held(
    broker: &TestBroker,
    pull: Pull,
) -> tokio::task::JoinHandle<(raftmq_remoting::RemotingCommand, Instant)> {
    held_pulls(broker.service(), 0).await;
    let client = broker.another_client();
    let task = tokio::spawn(async move {
        let answer = client.invoke(&pull).await;
        (answer, Instant::now())
    });
    held_pulls(broker.service(), 1).await;
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_wakes_a_held_pull() {
    let broker = TestBroker::start().await;
    broker.send("T", "first").await;
    let mut offset = 0;
    // Held pulls are also checked periodically, so the response alone proves no wake-up.
    fast_at_least_once(Duration::from_millis(50), async || {
        offset += 1;
        let pull = held(&broker, Pull::of("T").offset(offset).held(LONG_HOLD_MS)).await;
        assert!(!pull.is_finished());
        broker.send("T", "next").await;
        let sent = Instant::now();
        let (answer, at) = pull.await.unwrap();
        answer.assert_ok();
        assert_eq!(records(&answer)[0].body, "next");
        at.saturating_duration_since(sent)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_pull_times_out_with_not_found() {
    let broker = TestBroker::start().await;
    broker.send("T", "first").await;
    fast_at_least_once(Duration::from_millis(2_500), async || {
        let start = Instant::now();
        let answer = broker.invoke(Pull::of("T").offset(1).held(700)).await;
        let took = start.elapsed();
        answer.assert_code(response::PULL_NOT_FOUND);
        assert_eq!(
            header::<PullMessageResponseHeader>(&answer).next_begin_offset,
            1
        );
        assert!(took >= Duration::from_millis(650), "{took:?}");
        took
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_queue_is_waited_for() {
    let broker = TestBroker::start().await;
    broker.send("T", "elsewhere").await;
    let pull = held(&broker, Pull::of("T").queue(2).held(LONG_HOLD_MS)).await;
    broker.invoke(Send::to("T").queue(2).body("here")).await;
    let (answer, _) = pull.await.unwrap();
    assert_eq!(records(&answer)[0].body, "here");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_wanted_tag_wakes() {
    let broker = TestBroker::start().await;
    broker.send("T", "first").await;
    let pull = held(
        &broker,
        Pull::of("T")
            .offset(1)
            .with("subscription", "Yes")
            .held(LONG_HOLD_MS),
    )
    .await;
    broker
        .invoke(Send::to("T").properties(&[("TAGS", "No")]))
        .await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!pull.is_finished());
    broker
        .invoke(Send::to("T").properties(&[("TAGS", "Yes")]).body("wanted"))
        .await;
    let (answer, _) = pull.await.unwrap();
    let messages = records(&answer);
    assert_eq!((messages.len(), messages[0].body.as_str()), (1, "wanted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unwanted_messages_move_a_held_pull_on() {
    let broker = TestBroker::start().await;
    broker.send("T", "first").await;
    let pull = held(
        &broker,
        Pull::of("T")
            .offset(1)
            .with("subscription", "Yes")
            .held(LONG_HOLD_MS),
    )
    .await;
    broker
        .invoke(Send::to("T").properties(&[("TAGS", "No")]))
        .await;
    let (answer, _) = pull.await.unwrap();
    assert_eq!(
        answer.code,
        response::PULL_RETRY_IMMEDIATELY,
        "looked at again every 5 s"
    );
    assert_eq!(
        header::<PullMessageResponseHeader>(&answer).next_begin_offset,
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn without_long_polling_the_wait_is_short() {
    let broker = TestBroker::start_with(|c| {
        c.long_polling = false;
        c.short_polling_ms = 200;
    })
    .await;
    broker.send("T", "first").await;
    let answer = broker
        .invoke(Pull::of("T").offset(1).held(LONG_HOLD_MS))
        .await;
    answer.assert_code(response::PULL_NOT_FOUND);
}
