//! Groups that lose unconsumed messages are reported, before and after the deletion. The tests with a bucket are in `expiry` and
//! `tiered_uploads`.

mod uncommon;

use std::collections::BTreeMap;

use raftmq_broker::config::MetricsExporter;
use raftmq_broker_core::set::BrokerSet;
use raftmq_remoting::body::UnconsumedReport;
use raftmq_remoting::codes::request;

use crate::harness::{Client, ResponseExt, SHORT, TIGHT, TestBroker, eventually, got, pop, small};
use crate::http;
use crate::pairs::lone_slave::send;
use crate::pairs::offset_jumps;
use crate::retention::one_short_disk::{COUNT, fill, three, unexpired};
use crate::retention::{self, range};

pub async fn report(client: &Client) -> UnconsumedReport {
    let ext = [("question", UnconsumedReport::QUESTION)];
    client
        .ask_with_ok(request::ADMIN_QUESTION, &ext, "{}")
        .await
        .json()
}

/// Returns the lost messages of `T` by group.
pub async fn losses(client: &Client) -> BTreeMap<String, i64> {
    let losses = report(client).await.losses.into_iter();
    let losses = losses.inspect(|loss| assert_eq!(loss.topic, "T"));
    losses.map(|loss| (loss.group, loss.messages)).collect()
}

pub fn counts(all: &[(&str, i64)]) -> BTreeMap<String, i64> {
    (all.iter().map(|(group, n)| ((*group).to_owned(), *n))).collect()
}

pub async fn group_at(client: &Client, group: &str, offset: i64) {
    client.create_group(group).await;
    client.commit(group, "T", offset).await;
}

async fn wait_for_segments(set: &BrokerSet) {
    let are_sealed = || async { set.replica.boundaries().len() >= 4 };
    eventually("the segments are sealed", are_sealed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_knows_what_each_group_has_lost_to_expiry() {
    let (mut cluster, _disks, leader) = three(|config| {
        small(config);
        (config.metrics_exporter, config.http_port) = (MetricsExporter::Prom, 0);
    })
    .await;
    let (client, set) = (cluster.client(leader), cluster.set(leader).clone());
    send(&client, "Deleted", &["a"]).await;
    fill(&client).await;
    for (group, offset) in [("slow", 2), ("done", COUNT), ("G", 0)] {
        group_at(&client, group, offset).await;
    }
    client.commit("done", "Deleted", 0).await;

    client.delete_topic("Deleted").await;
    client.create_group("new").await;
    let ask = pop(&[("maxMsgNums", "3"), ("queueId", "0")]);
    let popped = got(&client.invoke(ask).await);
    assert_eq!(popped.len(), 3);
    popped[1].ack(&client).await;
    wait_for_segments(&set).await;

    let before = report(&client).await;
    let risks = before.risks.iter();
    let risks = Vec::from_iter(risks.map(|one| (&*one.group, one.messages, one.expires_in_ms)));
    assert_eq!(
        risks,
        [("G", COUNT - 1, Some(0)), ("slow", COUNT - 2, Some(0))]
    );
    assert_eq!(before.losses, []);

    eventually("the segments are deleted", async || {
        client.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        range(&set).0 > 3 && set.replica.boundaries().len() == 1
    })
    .await;
    let first = range(&set).0;
    client.commit("new", "T", first).await;
    let expected = counts(&[("slow", first - 2), ("G", first - 1)]);
    for n in 0..3 {
        let client = cluster.client(n);
        eventually("it counts", async || losses(&client).await == expected).await;
    }
    assert_eq!(report(&client).await.risks, [], "the rest is not sealed");

    drop(set);
    cluster.stop_one(leader).await;
    let next = cluster.wait_for_leader().await;
    let (_, text) = http::get(cluster.service(next), "/metrics").await;
    let is_it = |line: &&str| {
        line.starts_with("raftmq_consumer_lost_messages{")
            && line.contains(r#"consumer_group="slow""#)
    };
    let line = text.lines().find(is_it).expect(&text);
    assert!(line.ends_with(&format!(" {}", first - 2)), "{line}");

    let (client, code) = (cluster.client(next), request::DELETE_SUBSCRIPTIONGROUP);
    client.ask_ok(code, &[("groupName", "slow")]).await;
    assert_eq!(losses(&client).await, counts(&[("G", first - 1)]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_counts_is_the_offset_at_the_deletion() {
    let mut broker = TestBroker::start_with(small).await;
    let (client, set) = (&broker.client, broker.service().set().clone());
    fill(client).await;
    for group in ["just_in_time", "too_late"] {
        group_at(client, group, 0).await;
    }
    wait_for_segments(&set).await;
    client.commit("just_in_time", "T", COUNT).await;
    client.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
    // The queues follow the log a moment later.
    let is_deleted = || async { set.replica.local_start() > 0 };
    eventually("the segments are deleted", is_deleted).await;
    client.commit("too_late", "T", COUNT).await;
    eventually("only one group has lost messages", async || {
        losses(client).await == counts(&[("too_late", range(&set).0)])
    })
    .await;
    drop(set);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_short_majority_loses_messages() {
    let (cluster, disks, leader) = three(unexpired).await;
    let (client, set) = (cluster.client(leader), cluster.set(leader).clone());
    fill(&client).await;
    group_at(&client, "slow", 2).await;
    group_at(&client, "nearly_done", COUNT - 1).await;
    wait_for_segments(&set).await;
    assert_eq!(report(&client).await, UnconsumedReport::default());

    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let of_one = cluster.client(one);
    disks[one].set_used(TIGHT);
    eventually("the tight disk is a risk for one group", async || {
        let risks = report(&of_one).await.risks;
        matches!(&risks[..], [risk] if risk.group == "slow" && risk.is_disk_short)
    })
    .await;
    disks[one].set_used(SHORT);
    let short = cluster.set(one);
    let is_emptied = || async { range(short).0 > 2 && short.replica.boundaries().len() == 1 };
    eventually("one replica deletes alone", is_emptied).await;
    assert_eq!(losses(&of_one).await, counts(&[]));

    disks[other].set_used(SHORT);
    eventually("the set has deleted as much", async || {
        let first = range(short).0;
        range(&set).0 == first && losses(&client).await == counts(&[("slow", first - 2)])
    })
    .await;
    drop(set);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jump_of_offsets_is_no_loss() {
    let mut broker = TestBroker::start_with(small).await;
    send(&broker.client, "T", &["a", "b", "c", "d"]).await;
    group_at(&broker.client, "behind", 1).await;
    group_at(&broker.client, "idle", 4).await;
    offset_jumps::cut_power(&mut broker).await;
    let (client, set) = (&broker.client, broker.service().set().clone());
    let jumped_to = range(&set).1;
    retention::fill(client, "T", 20).await;
    eventually("only messages count", async || {
        client.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        let after = range(&set).0 - jumped_to;
        after > 0 && losses(client).await == counts(&[("behind", after + 3), ("idle", after)])
    })
    .await;
    drop(set);
    broker.stop().await;
}
