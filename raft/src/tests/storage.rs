//! Damaged and lost data of a set: damage is repaired from the other replicas, the end of a log is lost in a power cut,
//! and snapshots follow a trim.

use std::path::Path;
use std::time::{Duration, Instant};

use super::support::{
    PATIENCE, SHORT_ELECTION_MAX, bodies, founded, message, open, open_with, options, peers, send,
    send_somewhere, serving, transfer, until, with_short_elections,
};
use crate::options::{Peer, ReplicaOptions};
use crate::replica::Replica;
use crate::{Command, FlushMode};

const SEGMENT: u64 = 64 * 1024;

fn small(dir: &Path, peers: &[Peer], nth: usize) -> ReplicaOptions {
    ReplicaOptions {
        segment_size: SEGMENT,
        ..options(dir, peers, nth)
    }
}

async fn open_small(dir: &Path, peers: &[Peer], nth: usize) -> Replica {
    open_with(small(dir, peers, nth)).await
}

/// Opens a replica after a power cut. The tests then wait for several election timeouts.
async fn open_after_cut(dir: &Path, peers: &[Peer], nth: usize) -> Replica {
    open_with(with_short_elections(small(dir, peers, nth))).await
}

/// Sends `count` messages of 2 KiB, each until it is acknowledged.
async fn fill(replicas: &[Option<Replica>], sent: &mut Vec<String>, count: usize) {
    for _ in 0..count {
        let body = format!("{:06}", sent.len()).repeat(350);
        send_somewhere(replicas, &body).await;
        sent.push(body);
    }
}

async fn open_three(dir: &Path, peers: &[Peer]) -> Vec<Option<Replica>> {
    let mut replicas = Vec::new();
    for nth in 0..3 {
        replicas.push(Some(open_small(dir, peers, nth).await));
    }
    founded(&replicas).await;
    replicas
}

/// Waits until every replica has the longest present log. Returns the end of that log.
async fn until_all_have_it(replicas: &[Option<Replica>]) -> u64 {
    let ends = replicas.iter().flatten().map(|r| r.log_range().1);
    let end = ends.max().unwrap_or(0);
    until("all have it", || {
        replicas.iter().flatten().all(|r| r.log_range().1 >= end)
    })
    .await;
    end as u64
}

async fn close(replica: &mut Option<Replica>) {
    if let Some(replica) = replica.take() {
        replica.shutdown().await.expect("closes");
    }
}

pub fn flip(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).expect("reads");
    bytes[at] ^= 0x20;
    std::fs::write(path, bytes).expect("writes");
}

/// A second replica joins a set of one that has a wrong bit in this segment (`None`: in the newest). It becomes a voter
/// and can lead.
async fn grows_behind_damage(segment_number: Option<u64>) {
    let dir = tempfile::tempdir().expect("temp dir");
    let first = peers(1);
    let mut replicas = vec![Some(open_small(dir.path(), &first, 0).await)];
    let mut sent = Vec::new();
    fill(&replicas, &mut sent, 200).await;
    let end = |replicas: &[Option<Replica>]| {
        let end = replicas[0].as_ref().map_or(0, |r| r.log_range().1);
        end as u64
    };
    while end(&replicas) % SEGMENT < 40_000 {
        fill(&replicas, &mut sent, 1).await;
    }
    let damaged = segment_number.unwrap_or(end(&replicas) / SEGMENT);
    close(&mut replicas[0]).await;
    flip(&segment(dir.path(), "n0", damaged), 30_000);
    replicas[0] = Some(open_small(dir.path(), &first, 0).await);
    serving(&replicas).await;
    let founder = replicas[0].clone().expect("runs");

    let mut options = super::membership::newcomer(dir.path(), 1);
    options.segment_size = SEGMENT;
    let counter = std::sync::Arc::new(super::support::Counter::default());
    let joins = Replica::open(options, counter).await.expect("opens");
    joins.suggest_peers(vec![first[0].addr.clone()]);
    // It asks for entries that no replica has.
    until("the damage was met", || founder.damaged_ranges() == 1).await;
    fill(&replicas, &mut sent, 10).await;
    let next = |replica: &Replica| replica.queue_range("T", 0).map_or(0, |(_, next)| next);
    until("it has what is sent now", || {
        next(&joins) == sent.len() as i64
    })
    .await;
    assert!(joins.log_range().0 as u64 > damaged * SEGMENT + 30_000);
    let (min, _) = joins.queue_range("T", 0).expect("a queue");
    assert_eq!(bodies(&joins, 0), sent[min as usize..]);

    let name = joins.role().me.name.clone();
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = founder.add_voter(&name).await {
        assert!(Instant::now() < deadline, "it does not vote: {error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    fill(&replicas, &mut sent, 5).await;
    // No replica can repair the damage, so it does not keep a replica from leading.
    assert_eq!((founder.damaged_ranges(), founder.restriction()), (1, None));
    replicas.push(Some(joins));
    for (leader, name) in [(1, name.as_str()), (0, "n0")] {
        let led = replicas[serving(&replicas).await].clone().expect("runs");
        transfer(&led, Some(name)).await;
        until("it leads", || {
            replicas[leader].as_ref().is_some_and(Replica::is_serving)
        })
        .await;
        fill(&replicas, &mut sent, 5).await;
    }
    assert_eq!(next(&founder), sent.len() as i64);
    drop(founder);
    for replica in &mut replicas {
        close(replica).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_one_with_a_damaged_log_grows() {
    grows_behind_damage(Some(3)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_one_whose_newest_segment_is_damaged_grows() {
    grows_behind_damage(None).await;
}

fn segment(dir: &Path, name: &str, nth: u64) -> std::path::PathBuf {
    let base = nth * SEGMENT;
    dir.join(name)
        .join(format!("commitlog/segments/{base:020}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_repaired_from_the_other_replicas() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_three(dir.path(), &peers).await;
    let mut sent = Vec::new();
    fill(&replicas, &mut sent, 200).await;
    let follower = (serving(&replicas).await + 1) % 3;
    let name = format!("n{follower}");
    // The segments that are damaged below must be there.
    until_all_have_it(&replicas).await;
    close(&mut replicas[follower]).await;
    // A flipped bit, a missing file, and a file without its end.
    flip(&segment(dir.path(), &name, 1), 30_000);
    std::fs::remove_file(segment(dir.path(), &name, 2)).expect("removed");
    let short = std::fs::OpenOptions::new()
        .write(true)
        .open(segment(dir.path(), &name, 3))
        .expect("opens");
    short.set_len(20_000).expect("cut");
    fill(&replicas, &mut sent, 20).await;

    replicas[follower] = Some(open_small(dir.path(), &peers, follower).await);
    let replica = replicas[follower].clone().expect("runs");
    until("everything is there and whole", || {
        replica.damaged_ranges() == 0
            && replica
                .queue_range("T", 0)
                .is_some_and(|(_, max)| max == sent.len() as i64)
    })
    .await;
    // The scrubber or the first reader finds the damage.
    until("every message can be read", || {
        let (min, max) = replica.queue_range("T", 0).unwrap_or_default();
        let entries = replica.read_queue("T", 0, min, (max - min) as usize);
        let entries = entries.unwrap_or_default();
        entries.len() == sent.len()
            && entries
                .iter()
                .all(|entry| replica.read_queued("T", 0, entry).is_ok())
    })
    .await;
    assert_eq!(bodies(&replica, 0), sent);
    for replica in &mut replicas {
        close(replica).await;
    }
    for nth in 0..4 {
        let good = std::fs::read(segment(
            dir.path(),
            &format!("n{}", (follower + 1) % 3),
            nth,
        ));
        let repaired = std::fs::read(segment(dir.path(), &name, nth));
        assert!(
            good.expect("reads") == repaired.expect("reads"),
            "segment {nth} is not byte-identical"
        );
    }
}

/// As after a power cut: another boot, and the last entries are gone.
fn lose_power(dir: &Path, name: &str, keep: u64) {
    let store = dir.join(name);
    std::fs::write(store.join("abort"), "another boot").expect("writes");
    let log = store.join("commitlog");
    for file in ["checkpoint", "marker"] {
        let _ = std::fs::remove_file(log.join(file));
    }
    let mut at = keep;
    for file in std::fs::read_dir(log.join("segments")).expect("lists") {
        let path = file.expect("an entry").path();
        let base = path
            .file_name()
            .and_then(|n| n.to_str()?.parse::<u64>().ok());
        let Some(base) = base else {
            std::fs::remove_file(&path).expect("removes a sparse index");
            continue;
        };
        at = keep.max(base);
        if at < base + SEGMENT {
            let mut bytes = std::fs::read(&path).expect("reads");
            bytes[(at - base) as usize..].fill(0);
            std::fs::write(&path, bytes).expect("writes");
        }
    }
    assert!(at >= keep);
}

#[tokio::test(flavor = "multi_thread")]
async fn who_lost_its_end_in_a_power_cut_does_not_elect_a_leader_without_it() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_three(dir.path(), &peers).await;
    let mut sent = Vec::new();
    fill(&replicas, &mut sent, 20).await;
    until_all_have_it(&replicas).await;
    // One replica is down while the two others acknowledge the rest.
    let leader = serving(&replicas).await;
    let (away, loser) = ((leader + 1) % 3, (leader + 2) % 3);
    close(&mut replicas[away]).await;
    let before = replicas[leader].as_ref().map_or(0, |r| r.log_range().1) as u64;
    fill(&replicas, &mut sent, 20).await;
    close(&mut replicas[loser]).await;
    close(&mut replicas[leader]).await;
    lose_power(dir.path(), &format!("n{loser}"), before);

    // The replica that lost its end and the one that was down are a majority, and both lack acknowledged messages.
    replicas[away] = Some(open_after_cut(dir.path(), &peers, away).await);
    replicas[loser] = Some(open_after_cut(dir.path(), &peers, loser).await);
    tokio::time::sleep(SHORT_ELECTION_MAX * 7).await;
    assert!(
        replicas.iter().flatten().all(|r| !r.is_serving()),
        "a leader without acknowledged messages"
    );
    assert!(dir.path().join(format!("n{loser}/quarantine")).exists());
    // With the third replica all messages are there again.
    replicas[leader] = Some(open_after_cut(dir.path(), &peers, leader).await);
    let now = serving(&replicas).await;
    assert_eq!(bodies(replicas[now].as_ref().expect("runs"), 0), sent);
    let quarantine = dir.path().join(format!("n{loser}/quarantine"));
    until("the loser has caught up and votes again", || {
        !quarantine.exists()
    })
    .await;
    fill(&replicas, &mut sent, 5).await;
    for replica in &mut replicas {
        close(replica).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_power_cut_of_all_the_most_complete_log_is_elected() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_three(dir.path(), &peers).await;
    let mut sent = Vec::new();
    fill(&replicas, &mut sent, 20).await;
    let early = until_all_have_it(&replicas).await;
    fill(&replicas, &mut sent, 20).await;
    let full = serving(&replicas).await;
    for replica in &mut replicas {
        close(replica).await;
    }
    for nth in 0..3 {
        let keep = if nth == full { u64::MAX / 2 } else { early };
        if nth == full {
            std::fs::write(dir.path().join(format!("n{nth}/abort")), "another boot")
                .expect("writes");
        } else {
            lose_power(dir.path(), &format!("n{nth}"), keep);
        }
    }
    // The two replicas that lost their end wait for the third one.
    for nth in (0..3).filter(|nth| *nth != full) {
        replicas[nth] = Some(open_after_cut(dir.path(), &peers, nth).await);
    }
    tokio::time::sleep(SHORT_ELECTION_MAX * 7).await;
    assert!(
        replicas.iter().flatten().all(|r| !r.is_serving()),
        "they wait for all"
    );
    replicas[full] = Some(open_after_cut(dir.path(), &peers, full).await);
    let leader = serving(&replicas).await;
    assert_eq!(leader, full, "the most complete log");
    assert_eq!(bodies(replicas[leader].as_ref().expect("runs"), 0), sent);
    fill(&replicas, &mut sent, 5).await;
    for replica in &mut replicas {
        close(replica).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_was_away_past_the_trimmed_log_catches_up_through_a_snapshot() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = open_three(dir.path(), &peers).await;
    let mut sent = Vec::new();
    fill(&replicas, &mut sent, 10).await;
    let leader = serving(&replicas).await;
    let away = (leader + 1) % 3;
    close(&mut replicas[away]).await;
    // A boundary's snapshot is written by the housekeeping: one a second.
    for _ in 0..5 {
        fill(&replicas, &mut sent, 60).await;
        tokio::time::sleep(Duration::from_millis(1200)).await;
    }
    let leader = serving(&replicas).await;
    let replica = replicas[leader].clone().expect("runs");
    until("snapshots at the boundaries", || {
        replica.boundaries().len() >= 3
    })
    .await;
    let target = replica.boundaries()[2].position;
    let trim = Command::TrimTo { position: target };
    replica.propose_commands(vec![trim]).await.expect("applied");
    let running: Vec<Replica> = replicas.iter().flatten().cloned().collect();
    until("the log begins later on both", || {
        running.iter().all(|r| r.log_range().0 as u64 >= target)
    })
    .await;
    until("the queue follows", || {
        running
            .iter()
            .all(|r| r.queue_range("T", 0).is_some_and(|(min, _)| min > 10))
    })
    .await;

    replicas[away] = Some(open_small(dir.path(), &peers, away).await);
    let back = replicas[away].clone().expect("runs");
    until("it has everything that is kept", || {
        back.queue_range("T", 0)
            .is_some_and(|(min, max)| min > 10 && max == sent.len() as i64)
    })
    .await;
    let (min, _) = back.queue_range("T", 0).expect("a queue");
    assert_eq!(bodies(&back, 0), sent[min as usize..]);
    fill(&replicas, &mut sent, 10).await;
    until("it goes on with the others", || {
        back.queue_range("T", 0)
            .is_some_and(|(_, max)| max == sent.len() as i64)
    })
    .await;
    drop((back, replica, running));
    // And all of it survives a restart.
    for (nth, replica) in replicas.iter_mut().enumerate() {
        close(replica).await;
        *replica = Some(open_small(dir.path(), &peers, nth).await);
    }
    fill(&replicas, &mut sent, 3).await;
    let leader = serving(&replicas).await;
    let (min, max) = replicas[leader]
        .as_ref()
        .and_then(|r| r.queue_range("T", 0))
        .expect("a queue");
    assert_eq!(max, sent.len() as i64);
    assert_eq!(
        bodies(replicas[leader].as_ref().expect("runs"), 0),
        sent[min as usize..]
    );
    for replica in &mut replicas {
        close(replica).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_without_its_vote_is_refused() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(1);
    let mut replicas = vec![Some(open(dir.path(), &peers, 0).await)];
    serving(&replicas).await;
    send(
        replicas[0].as_ref().expect("runs"),
        vec![message(0, "x")],
        None,
    )
    .await
    .expect("acknowledged");
    close(&mut replicas[0]).await;
    std::fs::remove_file(dir.path().join("n0/commitlog/vote")).expect("removed");
    let mut again = options(dir.path(), &peers, 0);
    again.flush = FlushMode::Sync;
    let opened = Replica::open(
        again,
        std::sync::Arc::new(super::support::Counter::default()),
    )
    .await;
    assert!(opened.is_err_and(|e| e.to_string().contains("no vote")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_snapshot_at_the_log_s_start_is_fetched_from_another_replica() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let processes = [(); 3].map(|()| crate::environment::Environment::for_sets(2));
    let open_set = async |set: &str, dir: &Path, nth: usize| {
        let mut options = options(dir, &peers, nth);
        (options.set, options.segment_size) = (set.to_owned(), SEGMENT);
        let observer = std::sync::Arc::new(super::support::Counter::default());
        let opened = Replica::open_on(processes[nth].clone(), options, observer).await;
        Some(opened.expect("opens"))
    };
    // Another set is the first one at each peer port.
    let (mut others, mut replicas) = (Vec::new(), Vec::new());
    for nth in 0..3 {
        others.push(open_set("first", &dir.path().join("first"), nth).await);
        replicas.push(open_set("second", dir.path(), nth).await);
    }
    let mut sent = Vec::new();
    // A boundary for which all replicas have a snapshot: each replica lacks some of them.
    let everywhere = |replicas: &[Option<Replica>]| {
        let positions = |r: &Replica| r.boundaries().into_iter().map(|b| b.position);
        let mut all = replicas
            .iter()
            .flatten()
            .map(|r| positions(r).collect::<Vec<_>>());
        let first = all.next().unwrap_or_default();
        let rest: Vec<_> = all.collect();
        let common = |p: &u64| rest.iter().all(|positions| positions.contains(p));
        first.into_iter().find(common)
    };
    let target = loop {
        fill(&replicas, &mut sent, 40).await;
        tokio::time::sleep(Duration::from_millis(1200)).await;
        if let Some(position) = everywhere(&replicas) {
            break position;
        }
        assert!(sent.len() < 1_000, "no boundary is everywhere");
    };
    let leader = serving(&replicas).await;
    let trim = Command::TrimTo { position: target };
    let led = replicas[leader].clone().expect("runs");
    led.propose_commands(vec![trim]).await.expect("applied");
    drop(led);
    until("the log begins there on all", || {
        let mut all = replicas.iter().flatten();
        all.all(|r| r.log_range().0 as u64 == target)
    })
    .await;
    let loses = (leader + 1) % 3;
    close(&mut replicas[loses]).await;
    let name = &peers[loses].name;
    let base = dir
        .path()
        .join(name)
        .join(format!("snapshots/{target:020}.snap"));
    let good = std::fs::read(&base).expect("the base snapshot");
    flip(&base, 10);
    replicas[loses] = open_set("second", dir.path(), loses).await;
    until("it is back", || {
        std::fs::read(&base).is_ok_and(|now| now == good)
    })
    .await;
    for replica in replicas.iter_mut().chain(&mut others) {
        close(replica).await;
    }
}
