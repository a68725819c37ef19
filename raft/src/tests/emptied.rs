//! A process that an operator empties leads only while no other voter can.

use std::time::{Duration, Instant};

use super::support::{
    PATIENCE, message, open_all, open_all_with, open_with, options, peers, send, serving, until,
    with_short_elections,
};
use crate::replica::Replica;

/// Waits until one of the replicas leads, and an emptied one only if `also` says so.
async fn led_by(replicas: &[Option<Replica>], also: bool) -> usize {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let leader = serving(replicas).await;
        let replica = replicas[leader].as_ref().expect("runs");
        let is_emptied = replica.shared().eligibility.gives_up_leading();
        if (also || !is_emptied) && send(replica, vec![message(0, "x")], None).await.is_ok() {
            return leader;
        }
        assert!(Instant::now() < deadline, "an emptied replica still leads");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_process_leads_only_while_no_other_voter_can() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_all_with(dir.path(), &peers, with_short_elections).await;
    let first = led_by(&replicas, false).await;
    let emptied = replicas[first].clone().expect("runs");
    emptied.give_up_leading(true);
    let second = led_by(&replicas, false).await;

    // The third one takes over from a dead leader. On a busy machine the emptied one may lead for a moment before.
    let dead = replicas[second].take().expect("runs");
    dead.shutdown().await.expect("closes");
    let third = led_by(&replicas, false).await;
    assert_eq!(third, 3 - first - second);
    replicas[second] =
        Some(open_with(with_short_elections(options(dir.path(), &peers, second))).await);

    // Nobody else may lead: it does, a little later.
    let last = replicas[second].as_ref().expect("runs");
    last.give_up_leading(true);
    let dead = replicas[third].take().expect("runs");
    dead.shutdown().await.expect("closes");
    let leader = led_by(&replicas, true).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(led_by(&replicas, true).await, leader, "it stays there");

    // The other one is willing again.
    let other = 3 - third - leader;
    let willing = replicas[other].as_ref().expect("runs");
    willing.give_up_leading(false);
    assert_eq!(led_by(&replicas, false).await, other);
    for replica in replicas.into_iter().flatten() {
        replica.shutdown().await.expect("closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_one_keeps_its_leader() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(1);
    let replicas = open_all(dir.path(), &peers).await;
    serving(&replicas).await;
    let only = replicas[0].as_ref().expect("runs");
    only.give_up_leading(true);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(only.is_serving());
    assert_eq!(only.next_hand_over().to, None);
    let sent = send(only, vec![message(0, "x")], None).await;
    sent.expect("acknowledged");
    only.shutdown().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_replica_does_not_get_the_leadership_because_it_is_preferred() {
    let dir = tempfile::tempdir().expect("temp dir");
    let replicas = open_all_with(dir.path(), &peers(3), |mut options| {
        options.policy.preferred_leader = Some("n0".to_owned());
        options
    })
    .await;
    let preferred = replicas[0].as_ref().expect("runs");
    preferred.give_up_leading(true);
    led_by(&replicas, false).await;
    let next = || replicas.iter().flatten().map(Replica::next_hand_over);
    until("the leader keeps the leadership", || {
        next().any(|next| next.why.contains("is being emptied"))
    })
    .await;
    preferred.give_up_leading(false);
    until("it leads after the drain", || preferred.is_serving()).await;
    for replica in replicas.into_iter().flatten() {
        replica.shutdown().await.expect("closes");
    }
}
