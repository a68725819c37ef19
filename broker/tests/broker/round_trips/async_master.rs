//! Requests that follow an asynchronous send before it is committed.

use raftmq_broker::config::BrokerRole;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::request;
use tokio::time::{Instant, sleep};

use super::network::ROUND_TRIP;
use super::operations::prepare;
use super::set::SimulatedSet;
use crate::harness::{Client, Pull, ResponseExt, Send, records, send_back};
use crate::transactions::{end, half, send_half};

async fn start() -> (SimulatedSet, Client) {
    let set = SimulatedSet::start(|config| config.role = BrokerRole::AsyncMaster).await;
    let client = set.client(set.leader);
    prepare(&client).await;
    (set, client)
}

#[tokio::test(start_paused = true)]
async fn transactions_are_stored_in_the_order_of_their_commits() {
    let (_set, client) = start().await;
    let applied = send_half(&client, &half("Sent", "second")).await;
    sleep(2 * ROUND_TRIP).await;
    let early = send_half(&client, &half("Sent", "first")).await;
    let (first, second) = tokio::join!(end(&client, early, "8"), async {
        sleep(ROUND_TRIP / 10).await;
        end(&client, applied, "8").await
    });
    first.assert_ok();
    second.assert_ok();
    let stored = records(&client.invoke(Pull::of("Sent").queue(2)).await);
    assert_eq!([&stored[0].body, &stored[1].body], ["first", "second"]);
}

/// Its consumer commits an offset beyond the message, maybe at the next leader.
#[tokio::test(start_paused = true)]
async fn a_retry_waits_for_its_commit() {
    let (_set, client) = start().await;
    let position = records(&client.invoke(Pull::of("T")).await)[0].physical_offset;
    // This creates the retry topic.
    client.invoke_ok(send_back(position, "G", "0")).await;
    for retry in [
        send_back(position, "G", "0"),
        Send::to("%RETRY%G").command(),
    ] {
        let began = Instant::now();
        client.invoke_ok(retry).await;
        assert!(began.elapsed() >= ROUND_TRIP);
    }
}

#[tokio::test(start_paused = true)]
async fn a_recall_does_not_take_an_earlier_message_with_the_same_id() {
    let (_set, client) = start().await;
    client.configure("recallMessageEnable=true").await;
    let second = (machine_ms() / 1000 + 20) * 1000;
    let delayed = |body: &str, at: i64| {
        let properties = [("UNIQ_KEY", "SAME"), ("TIMER_DELIVER_MS", &at.to_string())];
        Send::to("Sent").properties(&properties).body(body)
    };
    client.store(delayed("kept", second + 100)).await;
    sleep(2 * ROUND_TRIP).await;
    let sent = client.store(delayed("recalled", second + 200)).await;
    let handle = sent.recall_handle.expect("a handle");
    let fields = [
        ("producerGroup", "PG"),
        ("topic", "Sent"),
        ("recallHandle", &*handle),
    ];
    client.ask_ok(request::RECALL_MESSAGE, &fields).await;
    assert_eq!(client.bodies("Sent", 0, 1).await, ["kept"]);
}
