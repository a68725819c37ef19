//! Ordered pops that arrive while an earlier pop of their queue is not committed.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::network::ROUND_TRIP;
use super::operations::prepare;
use super::set::SimulatedSet;
use crate::harness::{Client, Got, got, pop};

async fn start() -> (SimulatedSet, Client) {
    // Ordered pops must ignore this setting.
    let set = SimulatedSet::start(|config| config.pop_answer_before_commit = true).await;
    let client = set.client(set.leader);
    prepare(&client).await;
    (set, client)
}

async fn pop_one(client: &Client, attempt: &str) -> Got {
    let request = pop(&[
        ("order", "true"),
        ("queueId", "0"),
        ("maxMsgNums", "1"),
        ("pollTime", "600000"),
        ("attemptId", attempt),
    ]);
    got(&client.invoke_ok(request).await).remove(0)
}

#[tokio::test(start_paused = true)]
async fn the_next_consumer_waits_for_the_acknowledgement() {
    let (_set, client) = start().await;
    let mut first = Box::pin(pop_one(&client, "first"));
    assert!(timeout(ROUND_TRIP / 2, &mut first).await.is_err());
    let mut second = Box::pin(pop_one(&client, "second"));
    assert!(timeout(5 * ROUND_TRIP, &mut second).await.is_err());
    first.await.ack(&client).await;
    assert_eq!(second.await.message.queue_offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_attempt_gets_the_same_message() {
    let (_set, client) = start().await;
    let repeat = async {
        sleep(ROUND_TRIP / 2).await;
        timeout(2 * ROUND_TRIP, pop_one(&client, "same")).await
    };
    let (first, repeat) = tokio::join!(pop_one(&client, "same"), repeat);
    assert_eq!(first.message.queue_offset, 0);
    assert_eq!(repeat.expect("woken by the commit").message.queue_offset, 0);
}

#[tokio::test(start_paused = true)]
async fn requests_of_one_attempt_share_one_response() {
    let (_set, client) = start().await;
    let take = async |delay| {
        sleep(delay).await;
        let request = pop(&[
            ("order", "true"),
            ("maxMsgNums", "1"),
            ("pollTime", "600000"),
            ("attemptId", "same"),
        ]);
        let all = got(&client.invoke_ok(request).await);
        Vec::from_iter(all.iter().map(|one| one.message.queue_id))
    };
    let delays = [Duration::ZERO, Duration::ZERO, ROUND_TRIP / 2];
    let queues = timeout(10 * ROUND_TRIP, join_all(delays.map(take))).await;
    let queues = queues.expect("each outcome wakes the next request");
    assert_eq!(queues, vec![vec![queues[0][0]]; 3]);
}
