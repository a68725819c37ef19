//! Three voters and a standby.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use raftmq_remoting::offset_jump;
use raftmq_remoting::survey::Step;
use raftmq_store::{AppliedState, Command};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::membership::newcomer;
use super::support::{bodies, founded, open_all, open_with, peers, send_somewhere, until};
use crate::identity::CATCHING_UP;
use crate::log::lost_entries;
use crate::members::standby::note_stall;

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_standby_holds_back_no_trim_and_remembers_that_it_was_behind() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let voters = open_all(dir.path(), &peers).await;
    founded(&voters).await;
    let mut options = newcomer(dir.path(), 3);
    options.policy.standby = true;
    let marker = options.store_dir.join(CATCHING_UP);
    let standby = open_with(options.clone()).await;
    standby.suggest_peers(peers.iter().map(|peer| peer.addr.clone()).collect());
    send_somewhere(&voters, "copied").await;
    until("it has a copy", || !bodies(&standby, 0).is_empty()).await;
    let copied = standby.log_end().index;
    standby.shutdown().await.expect("closes");
    drop(standby);

    for _ in 0..10 {
        send_somewhere(&voters, "not copied").await;
    }
    until("the log may be trimmed behind the standby's end", || {
        let leaders = voters.iter().flatten().filter(|one| one.is_serving());
        leaders.filter_map(|one| one.replicated_everywhere()).max() >= Some(copied + 10)
    })
    .await;

    // As after an outage of both sites while the standby was catching up.
    for voter in voters.into_iter().flatten() {
        voter.shutdown().await.expect("closes");
    }
    std::fs::write(&marker, "").expect("written");
    let standby = open_with(options).await;
    until("it knows its set", || standby.role().members.len() == 4).await;
    let survey = standby.survey("broker-t", Vec::new()).await;
    let refusal = survey.expect("a survey").refusal(Step::Promote, false);
    assert!(refusal.expect("refused").contains("still catching up"));
    standby.shutdown().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_save_of_lost_entries_reuses_its_file() {
    let dir = tempfile::tempdir().expect("temp dir");
    let voters = open_all(dir.path(), &peers(1)).await;
    for body in ["a", "b", "c", "d"] {
        send_somewhere(&voters, body).await;
    }
    let shared = voters[0].as_ref().expect("runs").shared();
    let (fs, log) = (shared.environment.storage.fs.as_ref(), &shared.store.log);
    let first = log.read_entries(1, 2, 1).expect("reads")[0].header;
    let save = |last| lost_entries::save(fs, dir.path(), log, &first, last).ok();
    let file = save(3).expect("saved");
    for n in 0..15 {
        std::fs::write(file.with_file_name(format!("{n}-0-0.entries")), "").expect("written");
    }
    assert_eq!([2, 3, 4].map(save), [Some(file.clone()), Some(file), None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lasting_stall_is_a_restriction_until_the_log_changes() {
    let dir = tempfile::tempdir().expect("temp dir");
    let voters = open_all(dir.path(), &peers(1)).await;
    let replica = voters[founded(&voters).await].as_ref().expect("runs");
    let restriction = async || replica.set_status().await.replicas.remove(0).restriction;
    let reported = async {
        while !restriction()
            .await
            .is_some_and(|why| why.contains("timed out"))
        {
            note_stall(replica.shared(), "timed out".to_owned());
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(super::support::PATIENCE, reported)
        .await
        .expect("reported");
    send_somewhere(&voters, "next").await;
    assert_eq!(restriction().await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_bucket_a_standby_takes_a_snapshot_unless_the_offsets_have_jumped() {
    miss_trims(&[false, true]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_also_counts_if_the_standby_has_missed_its_attachment() {
    miss_trims(&[true]).await;
}

/// In each round the set attaches a bucket and trims its log while the standby is down. The argument says whether its offsets jump.
async fn miss_trims(rounds: &[bool]) {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(1);
    let voters = open_all(dir.path(), &peers).await;
    let leader = voters[founded(&voters).await].as_ref().expect("runs");
    let commit = async |command| {
        leader
            .propose_commands(vec![command])
            .await
            .expect("committed");
    };
    let mut options = newcomer(dir.path(), 1);
    options.policy.standby = true;
    for &jumps in rounds {
        let standby = open_with(options.clone()).await;
        standby.suggest_peers(vec![peers[0].addr.clone()]);
        send_somewhere(&voters, "copied").await;
        let end = |one: &crate::Replica| one.queue_range("T", 0).map(|range| range.1);
        until("it has a copy", || end(&standby) == end(leader)).await;
        standby.shutdown().await.expect("closes");
        commit(Command::PutKv {
            namespace: AppliedState::ATTACHMENT_NAMESPACE.to_owned(),
            key: AppliedState::ATTACHED_URL_KEY.to_owned(),
            value: "file:///bucket".to_owned(),
        })
        .await;
        if jumps {
            commit(Command::StartQueue {
                topic: "T".to_owned(),
                queue_id: 0,
                next: offset_jump::target(0, 0),
            })
            .await;
        }
        let beyond = leader.log().end() + (1 << 20);
        for _ in 0..7 {
            send_somewhere(&voters, &"x".repeat(400_000)).await;
        }
        let boundary = || leader.boundaries().last().map_or(0, |one| one.position);
        until("it has a boundary", || boundary() > beyond).await;
        commit(Command::TrimTo {
            position: boundary(),
        })
        .await;
        until("it begins later", || leader.log().start() > beyond).await;
    }
    let marker = options.store_dir.join(CATCHING_UP);
    let _ = std::fs::remove_file(&marker);
    let standby = open_with(options).await;
    let stopped = tokio::time::timeout(super::support::PATIENCE, standby.stopped()).await;
    assert!(format!("{stopped:?}").contains("may have lost messages"));
    assert!(marker.exists() && standby.log().end() < leader.log().start());
}

/// Relays connections, and delays what comes back.
async fn relay_from_afar(listener: TcpListener, to: SocketAddr, delay: Duration) {
    while let Ok((near, _)) = listener.accept().await {
        let Ok(far) = TcpStream::connect(to).await else {
            continue;
        };
        let ((mut near_in, mut near_out), (far_in, mut far_out)) =
            (near.into_split(), far.into_split());
        tokio::spawn(async move { tokio::io::copy(&mut near_in, &mut far_out).await });
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1_024);
        tokio::spawn(async move {
            let (mut far_in, mut bytes) = (far_in, Vec::new());
            while far_in.read_buf(&mut bytes).await.is_ok_and(|n| n > 0) {
                let due = tokio::time::Instant::now() + delay;
                drop(sender.send((due, std::mem::take(&mut bytes))).await);
            }
        });
        tokio::spawn(async move {
            while let Some((due, bytes)) = receiver.recv().await {
                tokio::time::sleep_until(due).await;
                drop(near_out.write_all(&bytes).await);
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distant_standby_of_an_idle_set_is_not_silent() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let voters = open_all(dir.path(), &peers).await;
    founded(&voters).await;
    let mut options = newcomer(dir.path(), 3);
    options.policy.standby = true;
    let relay = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    options.peer_advertise = relay.local_addr().expect("an address").to_string();
    let round_trip = options.heartbeat + Duration::from_millis(20);
    tokio::spawn(relay_from_afar(relay, options.peer_bind, round_trip));
    let standby = open_with(options).await;
    standby.suggest_peers(peers.iter().map(|peer| peer.addr.clone()).collect());
    send_somewhere(&voters, "copied").await;
    until("it has a copy", || !bodies(&standby, 0).is_empty()).await;

    let (began, id) = (Instant::now(), standby.role().me.node_id);
    until("it responds while there is no entry for it", || {
        let leaders = voters.iter().flatten().filter(|one| one.is_serving());
        let progress = leaders.filter_map(|one| {
            let (raft, call) = one.shared().core.get()?;
            one.shared().lag.progress(raft, call.from).remove(&id)
        });
        let silence = progress.map(|one| one.silent_for()).min();
        silence.is_some_and(|time| time.as_secs() == 0) && began.elapsed().as_secs() >= 4
    })
    .await;
    for replica in voters.into_iter().flatten().chain([standby]) {
        replica.shutdown().await.expect("closes");
    }
}
