//! Queue offsets jump when a committed end of the log may be lost, and at no other time.

use std::path::Path;

use tempfile::TempDir;

use super::earlier_log::fetch_all;
use super::support::{
    PATIENCE, bodies, founded, open_all_with, open_with, options, peers, send_somewhere, serving,
    until, with_short_elections,
};
use crate::rescue::go_alone;
use crate::{Peer, Replica, ReplicaOptions};
use raftmq_remoting::offset_jump::MIN_JUMP;

/// Makes a stopped directory look as if its machine had lost power.
fn cut_power(dir: &Path, peer: &Peer) {
    let abort = dir.join(&peer.name).join("abort");
    std::fs::write(abort, "an earlier boot\nflushDiskType=ASYNC_FLUSH\n").expect("written");
}

fn end(replica: &Replica) -> i64 {
    replica.queue_range("T", 0).map_or(0, |(_, max)| max)
}

async fn leaders_end(replicas: &[Option<Replica>]) -> i64 {
    end(replicas[serving(replicas).await].as_ref().expect("runs"))
}

async fn stop(replicas: &mut [Option<Replica>]) {
    for replica in replicas.iter_mut().filter_map(Option::take) {
        replica.shutdown().await.expect("closes");
    }
}

async fn start(dir: &Path, peers: &[Peer]) -> Vec<Option<Replica>> {
    open_all_with(dir, peers, with_short_elections).await
}

/// A set in which every replica has applied a message.
async fn with_message(dir: &Path, peers: &[Peer]) -> Vec<Option<Replica>> {
    let replicas = start(dir, peers).await;
    founded(&replicas).await;
    send_somewhere(&replicas, "first").await;
    let has_it = || replicas.iter().flatten().all(|replica| end(replica) > 0);
    until("all have the message", has_it).await;
    replicas
}

/// Waits until no replica would cause a jump in an election.
async fn settled(dir: &Path, peers: &[Peer]) {
    let files = ["quarantine", "jump-pending"];
    let is_clear = |peer: &Peer| files.iter().all(|f| !dir.join(&peer.name).join(f).exists());
    until("all have caught up", || peers.iter().all(is_clear)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_jump_once_after_all_replicas_lost_power() {
    for count in [1, 3] {
        let (dir, peers) = (TempDir::new().expect("a directory"), peers(count));
        let dir = dir.path();
        stop(&mut with_message(dir, &peers).await).await;
        peers.iter().for_each(|peer| cut_power(dir, peer));
        let mut replicas = start(dir, &peers).await;
        let jumped = leaders_end(&replicas).await;
        assert!((MIN_JUMP..1 << 53).contains(&jumped), "{count}: {jumped}");

        settled(dir, &peers).await;
        let jumped = leaders_end(&replicas).await;
        stop(&mut replicas).await;
        let mut replicas = start(dir, &peers).await;
        assert_eq!(leaders_end(&replicas).await, jumped, "a restart");
        stop(&mut replicas).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_of_one_replica_and_a_fail_over_cause_no_jump() {
    let (dir, peers) = (TempDir::new().expect("a directory"), peers(3));
    let dir = dir.path();
    let mut replicas = with_message(dir, &peers).await;
    for _ in 0..2 {
        let leader = serving(&replicas).await;
        stop(&mut replicas[leader..=leader]).await;
        cut_power(dir, &peers[leader]);
        let options = with_short_elections(options(dir, &peers, leader));
        replicas[leader] = Some(open_with(options).await);
        settled(dir, &peers).await;
        assert!(leaders_end(&replicas).await < MIN_JUMP);
    }
    stop(&mut replicas).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_needed_the_vote_of_a_forgetful_replica_jumps() {
    let (dir, peers) = (TempDir::new().expect("a directory"), peers(3));
    let dir = dir.path();
    let mut replicas = with_message(dir, &peers).await;
    // The forgetful replica has the shortest log, so it can only vote.
    stop(&mut replicas[..1]).await;
    send_somewhere(&replicas, "second").await;
    stop(&mut replicas).await;
    cut_power(dir, &peers[0]);
    let of = |nth| with_short_elections(options(dir, &peers, nth));
    let accepting = ReplicaOptions {
        accept_data_loss: true,
        ..of(0)
    };
    // The doubt outlasts the start that has accepted the loss.
    open_with(accepting).await.shutdown().await.expect("closes");

    let mut replicas = vec![Some(open_with(of(0)).await), Some(open_with(of(1)).await)];
    assert!(leaders_end(&replicas).await >= MIN_JUMP);
    stop(&mut replicas).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_returns_with_the_lost_messages_stops_and_says_so() {
    let (dir, peers) = (TempDir::new().expect("a directory"), peers(3));
    let (dir, earlier) = (dir.path(), TempDir::new().expect("a directory"));
    stop(&mut with_message(dir, &peers).await).await;
    for peer in &peers[..2] {
        let mut copy = std::process::Command::new("cp");
        let copied = copy.arg("-a").arg(dir.join(&peer.name)).arg(earlier.path());
        assert!(copied.status().expect("cp runs").success());
        cut_power(earlier.path(), peer);
    }
    let mut replicas = start(dir, &peers).await;
    send_somewhere(&replicas, "lost").await;
    until("all have it", || {
        replicas.iter().flatten().all(|r| end(r) > 1)
    })
    .await;
    stop(&mut replicas).await;

    let mut others = Vec::new();
    for nth in 0..2 {
        let accepting = ReplicaOptions {
            accept_data_loss: true,
            ..with_short_elections(options(earlier.path(), &peers, nth))
        };
        others.push(Some(open_with(accepting).await));
    }
    for _ in 0..5 {
        send_somewhere(&others, "in place of the lost one").await;
    }
    let returned = open_with(with_short_elections(options(dir, &peers, 2))).await;
    let ended = tokio::time::timeout(PATIENCE, returned.stopped()).await;
    let ended = ended.expect("it stops").to_string();
    assert!(ended.contains("may have the only copy"), "{ended}");
    stop(&mut others).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_successors_of_one_log_use_different_offsets() {
    let (dir, peers) = (TempDir::new().expect("a directory"), peers(3));
    let dir = dir.path();
    stop(&mut with_message(dir, &peers).await).await;
    let mut highest = 1;
    for nth in 0..2 {
        let options = with_short_elections(options(dir, &peers, nth));
        let names = (options.set.as_str(), options.self_name.as_str());
        go_alone(&options.store_dir, options.segment_size, names, &mut |_| {}).expect("recovered");
        let mut alone = [Some(open_with(options).await)];
        assert!(leaders_end(&alone).await > highest);
        send_somewhere(&alone, "new").await;
        highest = leaders_end(&alone).await;
        stop(&mut alone).await;
        // The offsets of a jump advance twice a second.
        tokio::time::sleep(std::time::Duration::from_millis(600)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_fetches_the_messages_before_a_jump_back() {
    let (dir, peers) = (TempDir::new().expect("a directory"), peers(3));
    let dir = dir.path();
    stop(&mut with_message(dir, &peers).await).await;
    peers.iter().for_each(|peer| cut_power(dir, peer));
    let mut replicas = start(dir, &peers).await;
    for nth in 0..5 {
        send_somewhere(&replicas, &nth.to_string().repeat(400_000)).await;
    }
    let all = || replicas.iter().flatten();
    let has_boundaries = || all().all(|replica| replica.boundaries().len() >= 2);
    until("all have their boundaries", has_boundaries).await;
    let nth = serving(&replicas).await;
    let [leader, other] = [nth, (nth + 1) % 3].map(|n| replicas[n].as_ref().expect("runs"));
    let (sent, start) = (bodies(leader, 0), leader.boundaries()[1].position);
    leader.trim_alone(start);
    let first = || leader.local_queue_range("T", 0).map_or(0, |(min, _)| min);
    until("it begins behind the jump", || first() >= MIN_JUMP).await;
    fetch_all(leader, other).await;
    assert!(bodies(leader, 0) == sent);
    stop(&mut replicas).await;
}
