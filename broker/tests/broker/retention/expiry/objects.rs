//! Objects leave the manifest with their last visible message, and the bucket when no restore needs them.

use std::collections::BTreeSet;

use raftmq_broker_core::set::BrokerSet;
use raftmq_tiered::attachment::Attachment;
use raftmq_tiered::names::{Area, SetFolder};

use super::{
    Fixture, first_offset, pull_all, put_topic, rounds, wait_for_first_offset, with_short_log,
};
use crate::harness::{eventually, transfer};

/// The data objects whose newest message belongs to one of these topics.
fn listed(set: &BrokerSet, topics: &[&str]) -> BTreeSet<String> {
    let ranges = set.state().cold_ranges();
    let objects = ranges.iter().flat_map(|range| &range.data);
    let own = objects.filter(|object| topics.contains(&object.newest.topic.as_str()));
    own.map(|object| object.name.clone()).collect()
}

async fn wait_until_cold(set: &BrokerSet, topic: &str, next: i64) {
    eventually("the messages are in the bucket only", async || {
        set.replica.local_queue_range(topic, 0).unwrap().0 >= next
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_follows_the_present_retention_of_its_last_topic() {
    let fixture = Fixture::start(with_short_log).await;
    let (client, set) = (fixture.client().await, fixture.leader().await);
    let topics = ["Kept", "Shortened", "Expired"];
    for topic in topics {
        put_topic(&client, topic, "+reserve.time=5").await;
    }
    fixture.fill(&topics, 8).await;
    wait_until_cold(&set, "Expired", 8).await;
    let objects = listed(&set, &topics);
    assert!(!objects.is_empty());

    put_topic(&client, "Kept", "+reserve.time=60").await;
    put_topic(&client, "Shortened", "+reserve.time=1").await;
    fixture.pass_hours(2).await;
    wait_for_first_offset(&set, "Shortened", 8).await;
    assert_eq!(first_offset(&set, "Expired"), 0);
    fixture.pass_hours(4).await;
    wait_for_first_offset(&set, "Expired", 8).await;
    // An object that had only the other topics would be deleted by then.
    fixture.pass_hours(25).await;
    pull_all(&client, "Kept", 0..8).await;
    let needed = listed(&set, &topics);
    assert!(!needed.is_empty());

    // A topic of the same name does not keep the objects of the deleted one.
    client.delete_topic("Kept").await;
    client.send("Kept", "again").await;
    eventually("the objects are dropped", async || {
        listed(&set, &topics).is_disjoint(&objects)
    })
    .await;
    fixture.pass_hours(23).await;
    let stored = fixture.cold_objects().await;
    assert!(needed.is_subset(&stored), "a restore needs them");
    fixture.pass_hours(2).await;
    eventually("the objects are deleted and forgotten", async || {
        let dropped = set.state().dropped_objects();
        fixture.cold_objects().await.is_disjoint(&objects)
            && dropped.iter().all(|(name, _)| !objects.contains(name))
    })
    .await;
    pull_all(&client, "Filler", 0..8).await;
    pull_all(&client, "Kept", 0..1).await;
    fixture.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_block_expires_message_by_message_and_a_lost_index_keeps_nothing_for_ever() {
    let fixture = Fixture::start(with_short_log).await;
    let (client, set) = (fixture.client().await, fixture.leader().await);
    put_topic(&client, "T", "+reserve.time=10").await;
    for _ in 0..3 {
        client.send("T", "rare").await;
        fixture.pass_hours(2).await;
    }
    fixture.fill(&["Filler"], 8).await;
    wait_until_cold(&set, "T", 3).await;
    fixture.pass_hours(5).await;
    wait_for_first_offset(&set, "T", 1).await;
    fixture.pass_hours(2).await;
    wait_for_first_offset(&set, "T", 2).await;
    pull_all(&client, "T", 2..3).await;

    let range = set.state().cold_ranges()[0].clone();
    std::fs::remove_file(fixture.bucket.path().join(&range.index.name)).unwrap();
    // The next index shows where the queue goes on, once the whole range has expired.
    fixture.pass_hours(4).await;
    wait_for_first_offset(&set, "T", 3).await;
    rounds(&set).await;
    assert!(set.tiered.expiry_status().error.is_some());
    assert_eq!(set.state().cold_ranges()[0], range);
    fixture.pass_hours(72).await;
    eventually("all ranges are dropped", async || {
        set.state().cold_ranges().is_empty()
    })
    .await;
    fixture.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_deletes_orphans_of_its_own_cluster_id_only() {
    let fixture = Fixture::start(with_short_log).await;
    fixture.fill(&["T"], 8).await;
    let (first, folder) = (fixture.leader().await, fixture.folder().await);
    let (bucket, term) = (first.tiered.bucket().unwrap(), first.replica.role().term);
    let foreign = SetFolder::new(&folder.broker_name, "another-cluster");
    let orphan = folder.new_name(Area::Cold, 0, term, "data");
    let others = [
        folder.new_name(Area::Cold, 0, term + 1_000, "data"),
        foreign.new_name(Area::Cold, 0, term, "data"),
        format!("{}/notes.txt", folder.area(Area::Cold)),
    ];
    for name in others.iter().chain([&orphan]) {
        bucket.put(name, "x".into()).await.unwrap();
    }
    // A restored set drops objects of its former cluster id.
    let (names, now_ms) = (vec![others[1].clone()], first.now_ms());
    let dropped = vec![raftmq_store::Command::DropOrphans { names, now_ms }];
    first.replica.propose_commands(dropped).await.unwrap();

    let leader = fixture.cluster.wait_for_leader().await;
    let next = (leader + 1) % 3;
    transfer(fixture.cluster.service(leader), &format!("n{next}")).await;
    let set = fixture.cluster.set(next);
    eventually("the orphan is dropped", async || {
        (set.state().dropped_objects().iter()).any(|(name, _)| *name == orphan)
    })
    .await;
    let exists = |name: &String| fixture.bucket.path().join(name).exists();
    fixture.pass_hours(23).await;
    assert!(exists(&orphan));
    fixture.pass_hours(2).await;
    eventually("nothing waits for its deletion", async || {
        set.state().dropped_objects().is_empty()
    })
    .await;
    assert!(!exists(&orphan) && others.iter().all(exists));
    pull_all(&fixture.client().await, "T", 0..8).await;
    fixture.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_objects_stay_until_their_messages_have_expired() {
    let fixture = Fixture::start(with_short_log).await;
    let (client, first) = (fixture.client().await, fixture.leader().await);
    put_topic(&client, "T", "+reserve.time=200").await;
    fixture.fill(&["T"], 16).await;
    wait_until_cold(&first, "T", 16).await;
    let ranges = first.state().cold_ranges();
    let mut objects: BTreeSet<String> = ranges.iter().flat_map(|r| r.names()).cloned().collect();
    // The age of the data in this range is unknown without its index.
    std::fs::remove_file(fixture.bucket.path().join(&ranges[1].index.name)).unwrap();
    objects.remove(&ranges[1].index.name);

    let id = Attachment::of(first.state()).unwrap().id;
    let abandon = format!("tieredStoreAbandon={id}");
    client.configure(abandon).await;
    eventually("the set is attached anew", async || {
        Attachment::of(first.state()).is_some_and(|now| now.id != id) && first.tiered.is_shared()
    })
    .await;
    let leader = fixture.cluster.wait_for_leader().await;
    let next = (leader + 1) % 3;
    transfer(fixture.cluster.service(leader), &format!("n{next}")).await;
    rounds(fixture.cluster.set(next)).await;
    for hours in [100, 50, 25] {
        fixture.pass_hours(hours).await;
    }
    assert!(objects.is_subset(&fixture.cold_objects().await));

    for hours in [50, 25, 25] {
        fixture.pass_hours(hours).await;
    }
    eventually("the expired objects are deleted", async || {
        objects.is_disjoint(&fixture.cold_objects().await)
    })
    .await;
    fixture.cluster.stop().await;
}
