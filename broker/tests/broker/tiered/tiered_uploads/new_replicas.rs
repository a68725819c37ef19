//! A replica with a new disk relies on the bucket only where that is safe, and only until it has fetched the rest of the log.

use super::{Gate, GatedSet};
use crate::harness::{ROOM, SMALL, TIGHT, eventually, records};
use crate::retention::one_short_disk::unexpired;

/// Starts a set whose leader has uploaded more than four segments.
async fn uploaded() -> GatedSet {
    let machines = GatedSet::start(3, unexpired, Some(Gate::Open)).await;
    machines.send(0, "T", 0..40).await;
    machines.upload_all(0).await;
    machines.backed_up(0).await;
    let leader = machines.set(0);
    eventually("the leader has a later snapshot", async || {
        let newest = leader.replica.boundaries().pop();
        newest.is_some_and(|point| point.position + SMALL >= leader.state().tiered_up_to())
    })
    .await;
    leader.tiered.note_uploads();
    machines
}

/// Gives n1 an empty disk that has no room for a fetch, and returns where its log begins when it votes.
async fn replace_disk(machines: &mut GatedSet) -> u64 {
    machines.services[1].wipe().await;
    machines.disks[1].set_used(TIGHT);
    machines.restart(1, true).await;
    let set = machines.set(1);
    eventually("it votes", async || {
        let role = set.replica.role();
        role.settled && role.voters.contains(&role.me.node_id)
    })
    .await;
    set.replica.local_start()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_begins_before_a_lost_object() {
    let mut machines = uploaded().await;
    // The leader cannot upload the object again.
    machines.set_gates(Gate::Fails);
    let range = machines.set(0).state().cold_ranges()[1].clone();
    std::fs::remove_file(machines.shared_dir.path().join(&range.data[0].name)).unwrap();
    let start = replace_disk(&mut machines).await;
    assert!(start <= range.start, "{start}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_begins_before_the_longest_duplicate_window() {
    let mut machines = uploaded().await;
    let client = machines.client(0);
    client
        .put_topic("T", &[("attributes", "+duplicate.window=3600")])
        .await;
    assert_eq!(replace_disk(&mut machines).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_fetches_the_log_that_the_others_keep() {
    let mut machines = uploaded().await;
    assert!(replace_disk(&mut machines).await > 0);
    machines.disks[1].set_used(ROOM);
    let replica = &machines.set(1).replica;
    eventually("it has the whole log", async || replica.local_start() == 0).await;
    assert!(!replica.lacks_messages(), "lookups would have to wait");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_hands_over_when_its_cold_reads_fail() {
    let mut machines = uploaded().await;
    assert!(replace_disk(&mut machines).await > 0);
    machines.lead(1).await;
    machines.set_gates(Gate::Fails);
    let client = machines.client(1);
    eventually("a replica with the messages leads", async || {
        client.pull("T", 0).await;
        !machines.set(1).replica.role().leads()
    })
    .await;
    let successor = || [0, 2].into_iter().find(|n| machines.set(*n).leads());
    eventually("it serves", async || successor().is_some()).await;
    let successor = successor().unwrap();
    machines
        .change_setting("preferredLeaderId=n1".to_owned())
        .await;
    eventually("it does not hand back", async || {
        let next = machines.set(successor).replica.next_hand_over();
        next.why.contains("lacks the oldest messages")
    })
    .await;
    let client = machines.client(successor);
    assert!(!records(&client.pull("T", 0).await).is_empty());
}
