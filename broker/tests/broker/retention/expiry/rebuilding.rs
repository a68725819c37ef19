//! A wiped replica votes as soon as it has copied what the bucket lacks.

use std::sync::Arc;

use raftmq_broker::Config;
use raftmq_broker_core::set::BrokerSet;

use super::{Fixture, new_bucket, pull_all, with_store};
use crate::harness::{ROOM, SMALL, Send, TIGHT, eventually, transfer};

/// With this limit a disk that is [`TIGHT`] has no room for a fetch, so a log stays as it has begun.
fn with_limit(config: &mut Config) {
    with_store(config);
    config.clean_forcibly = true;
    (config.disk_clean_forcibly, config.disk_warning) = (85, 95);
}

/// Wipes a follower, and waits until it votes again. `used` is the percentage of its disk that is in use then.
async fn rebuild(fixture: &mut Fixture, n: usize, used: u64) -> Arc<BrokerSet> {
    let leader = fixture.leader().await;
    eventually("the leader offers a later snapshot", async || {
        let needed_from = leader.replica.needed_from();
        let newest = leader
            .replica
            .boundaries()
            .last()
            .map(|point| point.position);
        newest.is_some_and(|newest| newest + SMALL >= needed_from) && needed_from > 0
    })
    .await;
    leader.tiered.note_uploads();
    fixture.cluster.stop_one(n).await;
    std::fs::remove_dir_all(fixture.cluster.plain(n).store_dir).unwrap();
    fixture.disks[n].set_used(used);
    fixture.cluster.start_one(n).await;
    let set = fixture.cluster.set(n).clone();
    eventually("it votes", async || {
        let role = set.replica.role();
        role.settled && role.voters.contains(&role.me.node_id)
    })
    .await;
    set
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_replica_begins_behind_the_uploads_and_leads() {
    let mut fixture = Fixture::start(with_limit).await;
    fixture.fill(&["T"], 40).await;
    let leader = fixture.cluster.wait_for_leader().await;
    let n = (leader + 1) % 3;
    let set = rebuild(&mut fixture, n, TIGHT).await;
    let start = set.replica.local_start();
    assert!(start >= 3 * SMALL, "{start}");
    assert!(!set.replica.lacks_messages());

    transfer(fixture.cluster.service(leader), &format!("n{n}")).await;
    eventually("it serves", async || set.leads()).await;
    let term = set.replica.role().term;
    pull_all(&fixture.cluster.client(n), "T", 0..40).await;
    // It continues both uploads.
    fixture.fill(&["T"], 10).await;
    // A leader that lacks messages would hand over within three seconds.
    tokio::time::sleep(std::time::Duration::from_secs(4)).await;
    assert_eq!((set.leads(), set.replica.role().term), (true, term));
    assert_eq!(set.replica.local_start(), start, "it has fetched nothing");
    fixture.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_replica_begins_before_the_first_delayed_message() {
    let mut fixture = Fixture::start(with_limit).await;
    fixture.fill(&["T"], 20).await;
    let (client, first) = (fixture.client().await, fixture.leader().await);
    // The leader's log no longer begins with the first entry, so a new replica needs a snapshot in any case.
    eventually("the log can begin later", async || {
        first.replica.boundaries().len() >= 2
    })
    .await;
    let position = first.replica.boundaries()[0].position;
    let trim = vec![raftmq_store::Command::TrimTo { position }];
    first.replica.propose_commands(trim).await.unwrap();
    let delayed = Send::to("Later").properties(&[("TIMER_DELAY_SEC", "3600")]);
    client.invoke_ok(&delayed).await;
    let timers = || first.state().timers().before(u64::MAX).unwrap();
    let pending = timers();
    fixture.fill(&["T"], 30).await;

    let leader = fixture.cluster.wait_for_leader().await;
    let n = (leader + 1) % 3;
    let set = rebuild(&mut fixture, n, TIGHT).await;
    let segment = pending[0].physical_offset as u64 / SMALL * SMALL;
    assert_eq!(set.replica.local_start(), segment);
    assert_eq!(timers(), pending, "nothing was written again");
    transfer(fixture.cluster.service(leader), &format!("n{n}")).await;
    eventually("it serves", async || set.leads()).await;
    fixture.pass_hours(2).await;
    pull_all(&fixture.cluster.client(n), "Later", 0..1).await;
    fixture.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_replica_that_cannot_read_the_bucket_fetches_the_whole_log() {
    let mut fixture = Fixture::start(with_store).await;
    fixture.fill(&["T"], 30).await;
    let n = (fixture.cluster.wait_for_leader().await + 1) % 3;
    // Its settings name another directory.
    let _unshared = new_bucket();
    let set = rebuild(&mut fixture, n, ROOM).await;
    assert_eq!(set.replica.local_start(), 0);
    fixture.cluster.stop().await;
}
