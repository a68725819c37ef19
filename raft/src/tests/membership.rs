//! Changes of a set: replicas join, come back with an empty directory, move, are removed or replaced, and leadership is
//! transferred.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::oneshot;

use super::support::{
    Counter, ELECTION_MAX, PATIENCE, bodies, founded, free_port, message, open, open_all,
    open_all_with, open_with, options, peers, send, send_somewhere, serving, transfer, until,
    with_short_elections,
};
use crate::log::proposal::Proposal;
use crate::log::types::Membership;
use crate::members::voter_count;
use crate::options::{AckLevel, Node, Peer, Policy, ReplicaOptions};
use crate::replica::Replica;
use crate::{ChangeError, ProposeError, RaftError, Short, Stored};

/// Removes a replica. Repeats that while it is refused because a remaining replica answers late.
async fn remove(led: &Replica, name: &str) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = led.remove_replica(name, false).await {
        assert!(Instant::now() < deadline, "not in time: {error}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Opens all replicas of a set with these settings.
async fn open_under(dir: &Path, peers: &[Peer], policy: &Policy) -> Vec<Option<Replica>> {
    open_all_with(dir, peers, |options| ReplicaOptions {
        policy: policy.clone(),
        ..options
    })
    .await
}

/// Options of a replica that joins and knows only the set's name.
pub fn newcomer(dir: &Path, nth: usize) -> ReplicaOptions {
    let own = Peer {
        name: format!("dir{nth}"),
        addr: format!("127.0.0.1:{}", free_port()),
    };
    ReplicaOptions {
        peers: Vec::new(),
        bootstrap: false,
        self_name: String::new(),
        client_advertise: format!("127.0.0.1:{}", 21_000 + nth),
        ..options(dir, &[own], 0)
    }
}

/// Sends bodies until told to stop; returns those that were acknowledged, and the longest time between two.
fn load(
    replicas: Vec<Replica>,
    stop: Arc<AtomicBool>,
) -> tokio::task::JoinHandle<(Vec<String>, usize, Duration)> {
    tokio::spawn(async move {
        let (mut sent, mut failed, mut gap) = (Vec::new(), 0, Duration::ZERO);
        let (mut at, mut last, mut n) = (0, Instant::now(), 0);
        while !stop.load(Ordering::Relaxed) {
            let body = format!("load-{n}");
            n += 1;
            // As a broker does: what another replica leads is passed on, once it is known.
            loop {
                match send(&replicas[at], vec![message(0, &body)], None).await {
                    Ok(_) => {
                        gap = gap.max(last.elapsed());
                        last = Instant::now();
                        sent.push(body);
                        break;
                    }
                    Err(ProposeError::NotLeader(leader)) => {
                        at = replicas
                            .iter()
                            .position(|r| r.role().me.node_id == leader.node_id)
                            .expect("a member");
                    }
                    Err(_) => {
                        failed += 1;
                        break;
                    }
                }
            }
        }
        (sent, failed, gap)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_set_admits_no_empty_replica() {
    let dir = tempfile::tempdir().expect("temp dir");
    let first = peers(1);
    let replaced = open_with(options(dir.path(), &first, 0)).await;
    serving(&[Some(replaced.clone())]).await;
    replaced.note_successor(Some("successor:10911".to_owned()));
    let joins = open_with(newcomer(dir.path(), 1)).await;
    joins.suggest_peers(vec![first[0].addr.clone()]);
    until("it is refused", || {
        let why = joins.why_waiting();
        why.is_some_and(|why| why.contains("successor:10911 has replaced"))
    })
    .await;

    // An operator has erased the record of the replacement.
    replaced.note_successor(None);
    until("it has joined", || joins.role().me.node_id == 2).await;
    joins.shutdown().await.expect("closes");
    replaced.shutdown().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_one_grows_by_empty_replicas_that_know_its_name() {
    let dir = tempfile::tempdir().expect("temp dir");
    let first = peers(1);
    let mut founder = options(dir.path(), &first, 0);
    founder.policy.voters = 3;
    let founder = open_with(founder).await;
    let mut replicas = vec![Some(founder.clone())];
    serving(&replicas).await;
    for i in 0..50 {
        let body = format!("before-{i}");
        send(&founder, vec![message(0, &body)], None)
            .await
            .expect("acknowledged");
    }
    for nth in 1..3 {
        let joins = open_with(newcomer(dir.path(), nth)).await;
        assert_eq!(joins.role().me.node_id, 0, "a member of nothing");
        joins.suggest_peers(vec![first[0].addr.clone()]);
        until("joined", || joins.role().me.node_id == nth as u64 + 1).await;
        replicas.push(Some(joins));
        if nth == 1 {
            tokio::time::sleep(Duration::from_millis(1500)).await;
            assert_eq!(
                founder.role().voters,
                [1],
                "two voters survive no more than one"
            );
        }
    }
    until("three voters", || {
        let role = founder.role();
        role.voters == [1, 2, 3] && role.settled
    })
    .await;
    let names: Vec<String> = founder
        .role()
        .members
        .iter()
        .map(|m| m.name.clone())
        .collect();
    assert_eq!(names, ["n0", "n1", "n2"]);

    founder.shutdown().await.expect("closes");
    replicas[0] = None;
    drop(founder);
    let leader = serving(&replicas).await;
    let leader = replicas[leader].clone().expect("runs");
    send(&leader, vec![message(0, "after")], None)
        .await
        .expect("acknowledged");
    assert_eq!(bodies(&leader, 0).len(), 51);

    // Without a peer list and without a flag: the directory knows its set.
    let mut again = options(dir.path(), &first, 0);
    again.bootstrap = false;
    again.peers.clear();
    again.self_name.clear();
    let again = open_with(again).await;
    until("follows", || bodies(&again, 0).len() == 51).await;
    assert_eq!(again.role().me.name, "n0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_gets_as_many_voters_as_were_noted_and_then_no_more() {
    let dir = tempfile::tempdir().expect("temp dir");
    let first = peers(1);
    let founder = open_with(options(dir.path(), &first, 0)).await;
    serving(&[Some(founder.clone())]).await;
    let shared = founder.shared();
    let note = shared.decide(voter_count::note(5), founder.role().term, PATIENCE);
    note.await.expect("noted");
    assert_eq!(founder.set_status().await.wanted_voters, 5);
    let mut joined = Vec::new();
    let mut join = async |nth| {
        let joins = open_with(newcomer(dir.path(), nth)).await;
        joins.suggest_peers(vec![first[0].addr.clone()]);
        until("joined", || joins.role().me.node_id != 0).await;
        let name = joins.role().me.name.clone();
        joined.push(joins);
        name
    };
    // Each removal lowers the wanted number of voters by one.
    for nth in [1, 2] {
        let name = join(nth).await;
        until("in the membership", || {
            founder.role().member(&name).is_some()
        })
        .await;
        remove(&founder, &name).await;
    }
    assert_eq!(voter_count::noted(&shared.store.state), 3);
    join(3).await;
    join(4).await;
    until("three voters", || {
        let role = founder.role();
        role.voters.len() == 3 && role.settled
    })
    .await;
    until("the number is forgotten", || {
        voter_count::noted(&shared.store.state) == 0
    })
    .await;

    let last = founder.role().members[2].name.clone();
    remove(&founder, &last).await;
    join(5).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let role = founder.role();
    assert_eq!((role.members.len(), role.voters.len()), (3, 2), "a standby");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_was_removed_while_it_was_down_ends_at_its_next_start() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_all(dir.path(), &peers).await;
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let other = (leader + 1) % 3;
    let gone = replicas[other].take().expect("runs");
    gone.shutdown().await.expect("closes");
    drop(gone);
    remove(&led, &peers[other].name).await;
    let back = open(dir.path(), &peers, other).await;
    let ended = tokio::time::timeout(PATIENCE, back.stopped()).await;
    let ended = ended.expect("it ends");
    assert!(matches!(ended, RaftError::Hopeless(_)), "{ended}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_directory_comes_back_under_a_new_id_and_takes_its_place() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_all(dir.path(), &peers).await;
    let leader = founded(&replicas).await;
    let other = (leader + 1) % 3;
    let led = replicas[leader].clone().expect("runs");
    send(&led, vec![message(0, "one")], None)
        .await
        .expect("acknowledged");

    // Another directory with the name of a running replica is refused.
    let mut twin = newcomer(dir.path(), 7);
    twin.self_name = peers[other].name.clone();
    let twin = open_with(twin).await;
    twin.suggest_peers(peers.iter().map(|p| p.addr.clone()).collect());
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(twin.role().me.node_id, 0);
    twin.shutdown().await.expect("closes");

    let gone = replicas[other].take().expect("runs");
    let old_id = gone.role().me.node_id;
    gone.shutdown().await.expect("closes");
    drop(gone);
    std::fs::remove_dir_all(dir.path().join(&peers[other].name)).expect("wiped");
    let back = open(dir.path(), &peers, other).await;
    until("a voter again", || {
        let role = led.role();
        role.voters.contains(&4) && !role.members.iter().any(|m| m.node_id == old_id)
    })
    .await;
    until("everything is there", || bodies(&back, 0) == ["one"]).await;
    assert_eq!(led.role().voters.len(), 3);
    assert_eq!(
        led.role().member(&peers[other].name).map(|m| m.node_id),
        Some(4)
    );
    send(&led, vec![message(0, "two")], None)
        .await
        .expect("acknowledged");

    // A start with a damaged log asks all members, not only the founders.
    back.shutdown().await.expect("closes");
    drop(back);
    let back = open(dir.path(), &peers, other).await;
    until("follows", || bodies(&back, 0) == ["one", "two"]).await;
    until("knows its id", || back.role().me.node_id == 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_under_load_without_an_error() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let some = open_all(dir.path(), &peers).await;
    let replicas: Vec<Replica> = some.iter().flatten().cloned().collect();
    let stop = Arc::new(AtomicBool::new(false));
    founded(&some).await;
    let loads = load(replicas.clone(), stop.clone());
    for round in 0..6 {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let leader = serving(&some).await;
        let to = (leader + 1 + round % 2) % 3;
        let next = transfer(&replicas[leader], Some(&peers[to].name)).await;
        assert_eq!(next.name, peers[to].name);
        assert_eq!(serving(&some).await, to);
    }
    let leader = serving(&some).await;
    let same = replicas[leader]
        .transfer_leader(Some(&peers[leader].name))
        .await;
    assert!(same.is_ok(), "it leads already");
    let other = &replicas[(leader + 1) % 3];
    assert!(matches!(
        other.transfer_leader(None).await,
        Err(ChangeError::NotLeader(_))
    ));
    let unknown = replicas[leader].transfer_leader(Some("n9")).await;
    assert!(matches!(unknown, Err(ChangeError::Refused(_))));
    stop.store(true, Ordering::Relaxed);
    let (sent, failed, gap) = loads.await.expect("ends");
    assert_eq!(failed, 0, "of {} sends", sent.len());
    assert!(
        gap < ELECTION_MAX * 3 / 4,
        "a send waited for an election timeout: {gap:?}"
    );
    until("all there", || {
        replicas.iter().all(|r| bodies(r, 0) == sent)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_target_is_refused_and_an_unfinished_transfer_leaves_a_set_that_serves() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_all_with(dir.path(), &peers, with_short_elections).await;
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let dead = (leader + 1) % 3;
    replicas[dead]
        .take()
        .expect("runs")
        .shutdown()
        .await
        .expect("closes");
    let refused = led.transfer_leader(Some(&peers[dead].name)).await;
    assert!(
        matches!(refused, Err(ChangeError::Refused(_))),
        "{refused:?}"
    );
    assert!(led.is_serving(), "nothing has changed");
    send(&led, vec![message(0, "a")], None)
        .await
        .expect("acknowledged");
    let other = transfer(&led, None).await;
    assert_eq!(other.name, peers[(leader + 2) % 3].name);

    // As if the target had died in the middle, or is so slow that it campaigns while the term is closed, and again
    // after that: a leader serves soon, in a later term, and nothing is lost.
    replicas[dead] = Some(open_with(with_short_elections(options(dir.path(), &peers, dead))).await);
    let mut expected = vec!["a".to_owned()];
    for round in 0..6 {
        let led = replicas[serving(&replicas).await].clone().expect("runs");
        let role = led.role();
        let late = role.members.iter().find(|m| m.node_id != role.me.node_id);
        let late = late.filter(|_| round > 0);
        crate::members::transfer::abandon(led.shared(), late).await;
        let led = replicas[serving(&replicas).await].clone().expect("runs");
        assert!(led.role().term > role.term);
        let body = format!("round {round}");
        send_somewhere(&replicas, &body).await;
        expected.push(body);
        let led = replicas[serving(&replicas).await].as_ref().expect("runs");
        let mut stored = bodies(led, 0);
        stored.dedup();
        assert_eq!(stored, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_about_to_stop_does_not_take_the_leadership_back() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_all(dir.path(), &peers).await;
    let leader = founded(&replicas).await;
    let leaves = replicas[leader].clone().expect("runs");
    leaves.stop_leading();
    transfer(&leaves, None).await;
    let next = replicas[serving(&replicas).await].clone().expect("runs");
    let back = next.transfer_leader(Some(&peers[leader].name)).await;
    assert!(matches!(back, Err(ChangeError::Refused(_))), "{back:?}");
    // It still votes: one of the other two is enough to elect a leader.
    let next_name = next.role().me.name.clone();
    let nth = peers
        .iter()
        .position(|p| p.name == next_name)
        .expect("a peer");
    replicas[nth]
        .take()
        .expect("runs")
        .shutdown()
        .await
        .expect("closes");
    let last = replicas[serving(&replicas).await].clone().expect("runs");
    assert_ne!(last.role().me.name, peers[leader].name);
    send(&last, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_replicas_know_it_and_ids_are_not_used_again() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_all(dir.path(), &peers).await;
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let own = led.role().me.name.clone();
    // The leader transfers leadership before it is removed.
    let deadline = Instant::now() + PATIENCE;
    let error = loop {
        match led
            .remove_replica(&own, false)
            .await
            .expect_err("another decides")
        {
            // The other voters answer late.
            ChangeError::Refused(why) => assert!(Instant::now() < deadline, "{why}"),
            error => break error,
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert!(matches!(error, ChangeError::NotLeader(_)), "{error:?}");
    let next = serving(&replicas).await;
    let next = replicas[next].clone().expect("runs");
    remove(&next, &own).await;
    until("it knows", || led.role().removed).await;
    assert_eq!(next.role().voters.len(), 2);
    assert_eq!(next.role().members.len(), 2);
    send(&next, vec![message(0, "two left")], None)
        .await
        .expect("acknowledged");

    led.shutdown().await.expect("closes");
    replicas[leader] = None;
    drop(led);
    let again = Replica::open(
        options(dir.path(), &peers, leader),
        Arc::new(Counter::default()),
    )
    .await;
    assert!(again.is_err(), "its directory was removed");

    let joins = open_with(newcomer(dir.path(), 5)).await;
    joins.suggest_peers(peers.iter().map(|p| p.addr.clone()).collect());
    until("joined", || joins.role().me.node_id != 0).await;
    assert_eq!(joins.role().me.node_id, 4, "three was the highest ever");
    until("caught up", || bodies(&joins, 0) == ["two left"]).await;
    let leader = serving(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    // The leader learns a moment later that a newcomer has caught up.
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = led.add_voter("4").await {
        assert!(Instant::now() < deadline, "not promoted: {error}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(led.role().voters.len(), 3);
    remove(&led, "4").await;
    let last = replicas
        .iter()
        .flatten()
        .find(|r| !r.is_serving())
        .expect("the other")
        .role()
        .me
        .name
        .clone();
    remove(&led, &last).await;
    until("alone", || led.role().voters.len() == 1).await;
    assert!(matches!(
        led.remove_replica(&led.role().me.name, false).await,
        Err(ChangeError::Refused(_))
    ));
    send(&led, vec![message(0, "one left")], None)
        .await
        .expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_replica_that_is_removed_does_not_come_back_by_itself() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let replicas = open_all(dir.path(), &peers).await;
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let gone = replicas[(leader + 1) % 3].clone().expect("runs");
    remove(&led, &gone.role().me.name).await;
    // After three election timeouts without a leader, a replica asks the others about itself.
    tokio::time::sleep(ELECTION_MAX * 3 + Duration::from_secs(3)).await;
    let members: Vec<u64> = led.role().members.iter().map(|m| m.node_id).collect();
    assert_eq!(members.len(), 2, "{members:?}");
    assert!(members.iter().all(|id| *id <= 3), "{members:?}");
    until("it knows", || gone.role().removed).await;
    // Nor when it sends a join request itself.
    let incarnation = gone.shared().identity.lock().incarnation.clone();
    let request = raftmq_proto::raft::JoinRequest {
        set: "broker-t".into(),
        name: gone.role().me.name.clone(),
        incarnation,
        peer_addr: gone.role().me.peer_addr.clone(),
        client_addr: gone.role().me.client_addr.clone(),
        cluster_id: gone.cluster_id().expect("founded"),
        about: Some(gone.shared().compatibility.message()),
        slave_id: None,
        standby: false,
    };
    let answer = crate::members::admission::join(led.shared(), request).await;
    assert!(answer.expect("answered").removed);
    assert_eq!(led.role().members.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_was_cut_off_is_finished_and_the_removed_one_does_not_stay() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let replicas = open_all(dir.path(), &peers).await;
    let led = replicas[founded(&replicas).await].clone().expect("runs");
    let own = led.role().me.node_id;
    let goes = led
        .role()
        .voters
        .iter()
        .copied()
        .find(|id| *id != own)
        .expect("another");
    // As if the leader had ended between the two entries of a removal.
    let (raft, _) = led.shared().leading().expect("leads");
    let nodes: BTreeMap<u64, Node> = {
        let metrics = raft.metrics();
        let seen = metrics.borrow_watched();
        let nodes = seen.membership_config.membership().nodes();
        nodes.map(|(id, node)| (*id, node.clone())).collect()
    };
    let before: BTreeSet<u64> = nodes.keys().copied().collect();
    let after = before.iter().copied().filter(|id| *id != goes).collect();
    let joint = Membership::new(vec![before, after], nodes).expect("a membership");
    raft.append_membership(joint, openraft::EntryPayload::Blank, [])
        .await
        .expect("committed");
    until("one member less", || {
        let role = led.role();
        role.voters.len() == 2 && role.members.iter().all(|m| m.node_id != goes)
    })
    .await;
    let mut all = replicas.iter().flatten();
    let gone = all.find(|r| r.role().me.node_id == goes).expect("it runs");
    until("it knows", || gone.role().removed).await;
    send(&led, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_voter_is_replaced_by_a_standby_and_becomes_one() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let policy = Policy {
        evict_after: Some(Duration::from_secs(4)),
        ..Policy::default()
    };
    let mut replicas = open_under(dir.path(), &peers, &policy).await;
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let standby = open_with(newcomer(dir.path(), 9)).await;
    standby.suggest_peers(peers.iter().map(|p| p.addr.clone()).collect());
    until("joined", || standby.role().me.node_id == 4).await;
    let dead = (leader + 1) % 3;
    let gone = replicas[dead].take().expect("runs");
    let dead_id = gone.role().me.node_id;
    gone.shutdown().await.expect("closes");
    drop(gone);
    until("replaced", || {
        let voters = led.role().voters.clone();
        voters.contains(&4) && !voters.contains(&dead_id) && voters.len() == 3
    })
    .await;
    let back = open(dir.path(), &peers, dead).await;
    send(&led, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
    until("it follows as a standby", || bodies(&back, 0) == ["x"]).await;
    assert!(!back.role().removed);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_moved_is_found_again() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_all(dir.path(), &peers).await;
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let moves = (leader + 1) % 3;
    replicas[moves]
        .take()
        .expect("runs")
        .shutdown()
        .await
        .expect("closes");
    let mut moved = options(dir.path(), &peers, moves);
    let addr = format!("127.0.0.1:{}", free_port());
    moved.peer_bind = addr.parse().expect("an address");
    moved.peer_advertise.clone_from(&addr);
    moved.client_advertise = "127.0.0.1:29999".into();
    let moved = open_with(moved).await;
    until("known", || {
        let role = led.role();
        role.member(&peers[moves].name)
            .is_some_and(|m| m.peer_addr == addr && m.client_addr == "127.0.0.1:29999")
    })
    .await;
    send(&led, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
    until("it follows", || bodies(&moved, 0) == ["x"]).await;
    transfer(&led, Some(&peers[moves].name)).await;

    // A copy of a directory that is in use does not replace the original.
    let leader = &peers[moves].name;
    let mut others = replicas.iter().flatten();
    let original = others
        .find(|r| r.role().me.name != *leader)
        .expect("a follower");
    let name = original.role().me.name.clone();
    let nth = peers.iter().position(|p| p.name == name).expect("a peer");
    copy_dir(&dir.path().join(&name), &dir.path().join("copy"));
    let mut copy = options(dir.path(), &peers, nth);
    copy.store_dir = dir.path().join("copy");
    let addr = format!("127.0.0.1:{}", free_port());
    copy.peer_bind = addr.parse().expect("an address");
    copy.peer_advertise.clone_from(&addr);
    // Files are created and deleted while a replica runs, so a copy may fail.
    if let Ok(copy) = Replica::open(copy, Arc::new(Counter::default())).await {
        tokio::time::sleep(Duration::from_secs(4)).await;
        copy.shutdown().await.expect("closes");
    }
    let known = moved.role().member(&name).map(|m| m.peer_addr.clone());
    assert_eq!(known, Some(peers[nth].addr.clone()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_whose_members_all_moved_finds_itself_by_its_settings() {
    let dir = tempfile::tempdir().expect("temp dir");
    let before = peers(3);
    let replicas = open_all(dir.path(), &before).await;
    let led = replicas[founded(&replicas).await].clone().expect("runs");
    send(&led, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
    drop(led);
    for replica in replicas.into_iter().flatten() {
        replica.shutdown().await.expect("closes");
    }
    let now = peers(3);
    let replicas = open_all(dir.path(), &now).await;
    let led = replicas[serving(&replicas).await].clone().expect("runs");
    assert_eq!(bodies(&led, 0), ["x"]);
    until("the membership says so", || {
        let members = &led.role().members;
        now.iter()
            .all(|p| members.iter().any(|m| m.peer_addr == p.addr))
    })
    .await;
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("made");
    for entry in std::fs::read_dir(from).expect("listed") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().is_ok_and(|t| t.is_dir()) {
            copy_dir(&entry.path(), &target);
        } else if entry.file_name() != "lock" {
            let _ = std::fs::copy(entry.path(), target);
        }
    }
}

/// Sends one message. Returns how it was stored, and how long that took.
async fn stored(replica: &Replica, body: &str) -> (Result<Stored, ProposeError>, Duration) {
    stored_within(PATIENCE, replica, body).await
}

async fn stored_within(
    timeout: Duration,
    replica: &Replica,
    body: &str,
) -> (Result<Stored, ProposeError>, Duration) {
    let (tx, rx) = oneshot::channel();
    let began = Instant::now();
    let proposal = Proposal {
        messages: vec![message(0, body)],
        commands: Vec::new(),
        ack: None,
        only_term: None,
        deadline: began + timeout,
    };
    replica.propose(proposal, move |result| drop(tx.send(result)));
    (rx.await.expect("an answer"), began.elapsed())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_means_every_in_sync_voter() {
    /// Long enough that a busy machine leaves no running voter out.
    const IN_SYNC_TIMEOUT: Duration = Duration::from_secs(3);
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let policy = Policy {
        ack: AckLevel::All,
        in_sync_timeout: IN_SYNC_TIMEOUT,
        min_in_sync: 2,
        ..Policy::default()
    };
    let mut replicas = open_under(dir.path(), &peers, &policy).await;
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    until("everyone keeps up", || led.in_sync() == (3, 3)).await;
    let (result, _) = stored(&led, "all").await;
    assert_eq!(result.map(|s| s.short), Ok(None));

    let dead = (leader + 1) % 3;
    let stopped = Instant::now();
    replicas[dead]
        .take()
        .expect("runs")
        .shutdown()
        .await
        .expect("closes");
    let (result, _) = stored(&led, "two").await;
    let took = stopped.elapsed();
    assert_eq!(result.map(|s| s.short), Ok(Some(Short::SlaveNotAvailable)));
    assert!(
        took >= IN_SYNC_TIMEOUT / 2,
        "it waited for the third: {took:?}"
    );
    assert_eq!(led.in_sync(), (2, 3));
    let mut fastest = Duration::MAX;
    for _ in 0..5 {
        let (result, took) = stored(&led, "at once").await;
        assert_eq!(result.map(|s| s.short), Ok(Some(Short::SlaveNotAvailable)));
        fastest = fastest.min(took);
    }
    assert!(fastest < IN_SYNC_TIMEOUT / 2, "{fastest:?}");

    led.set_policy(Policy {
        min_in_sync: 3,
        ..policy.clone()
    });
    // This is checked from time to time, not for every send.
    let too_few = || led.shared().proposer.in_sync.are_too_few();
    until("too few are in sync", too_few).await;
    let (result, _) = stored(&led, "refused").await;
    assert_eq!(result, Err(ProposeError::NotEnoughInSync));
    led.set_policy(policy);
    until("two are enough", || !too_few()).await;

    replicas[dead] = Some(open(dir.path(), &peers, dead).await);
    until("in sync again", || led.in_sync() == (3, 3)).await;
    let (result, _) = stored(&led, "three").await;
    assert_eq!(result.map(|s| s.short), Ok(None));
    let mut kept = bodies(&led, 0);
    kept.dedup();
    assert_eq!(kept, ["all", "two", "at once", "three"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leaders_own_word_is_bounded() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = Vec::new();
    for nth in 0..3 {
        let mut options = options(dir.path(), &peers, nth);
        options.policy.ack = AckLevel::Leader;
        // The lease holds long enough after the others have stopped.
        options.election_min = PATIENCE / 3;
        options.election_max = PATIENCE / 2;
        replicas.push(open_with(options).await);
    }
    let some: Vec<_> = replicas.iter().cloned().map(Some).collect();
    let leader = founded(&some).await;
    let led = replicas[leader].clone();
    drop(some);
    for (nth, replica) in replicas.iter().enumerate() {
        if nth != leader {
            replica.shutdown().await.expect("closes");
        }
    }
    let (result, _) = stored(&led, "async").await;
    assert!(result.is_ok(), "{result:?}");
    let strict = Policy {
        ack: AckLevel::Leader,
        async_max_uncommitted: 1,
        ..Policy::default()
    };
    led.set_policy(strict);
    let (result, _) = stored_within(Duration::from_secs(3), &led, "async").await;
    assert_eq!(result, Err(ProposeError::Unknown));
}
