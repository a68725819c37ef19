//! With a bucket a group loses messages when they expire, and not when they leave the disks.

use std::collections::BTreeMap;

use raftmq_remoting::codes::request;
use serde_json::json;

use super::{Fixture, put_topic, wait_for_first_offset, with_short_log};
use crate::harness::eventually;
use crate::retention::unconsumed::{counts, group_at, losses, report};

async fn wait_for_losses(fixture: &Fixture, expected: BTreeMap<String, i64>) {
    eventually(&format!("the losses are {expected:?}"), async || {
        losses(&fixture.client().await).await == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expiry_is_announced_and_counted_until_a_group_is_abandoned() {
    let fixture = Fixture::start(with_short_log).await;
    let (client, set) = (fixture.client().await, fixture.leader().await);
    put_topic(&client, "T", "+reserve.time=8").await;
    fixture.fill(&["T"], 10).await;
    group_at(&client, "stopped", 2).await;
    group_at(&client, "stuck", 4).await;
    let is_cold = || async { set.local_queue_range("T", 0).0 == 10 };
    eventually("the messages have left the disk", is_cold).await;
    fixture.pass_hours(5).await;
    assert_eq!(report(&fixture.client().await).await, Default::default());

    fixture.pass_hours(2).await;
    eventually("both groups are warned", async || {
        let risks = report(&fixture.client().await).await.risks;
        let is_soon = |ms: Option<i64>| ms.is_some_and(|ms| (1..=3_600_000).contains(&ms));
        let soon = risks.iter().filter(|risk| is_soon(risk.expires_in_ms));
        BTreeMap::from_iter(soon.map(|risk| (risk.group.clone(), risk.messages)))
            == counts(&[("stopped", 8), ("stuck", 6)])
    })
    .await;
    fixture.client().await.send("T", "later").await;
    fixture.pass_hours(2).await;
    wait_for_losses(&fixture, counts(&[("stopped", 8), ("stuck", 6)])).await;
    fixture.pass_hours(7).await;
    wait_for_losses(&fixture, counts(&[("stopped", 9), ("stuck", 7)])).await;
    fixture.pass_hours(25).await;
    wait_for_losses(&fixture, counts(&[])).await;

    // From now on only a group with a consumer counts.
    let subscription = json!({"topic": "T", "subString": "*", "expressionType": "TAG"});
    let consumer = json!({"groupName": "stuck", "messageModel": "CLUSTERING", "subscriptionDataSet": [subscription]});
    let heartbeat = json!({"clientID": "c", "consumerDataSet": [consumer]}).to_string();
    let consumers = [0, 1, 2].map(|n| fixture.cluster.client(n));
    for consumer in &consumers {
        consumer
            .ask_with_ok(request::HEART_BEAT, &[], heartbeat.clone())
            .await;
    }
    fixture.client().await.send("T", "last").await;
    fixture.pass_hours(7).await;
    let risks = report(&fixture.client().await).await.risks;
    assert_eq!(
        Vec::from_iter(risks.iter().map(|one| &one.group)),
        ["stuck"]
    );
    fixture.pass_hours(2).await;
    wait_for_first_offset(&set, "T", 12).await;
    wait_for_losses(&fixture, counts(&[("stuck", 1)])).await;
    fixture.cluster.stop().await;
}
