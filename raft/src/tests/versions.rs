//! Replicas with different programs and constants in one set: they compare them at the first contact, and refuse a
//! replica that does not fit. The set's version is raised.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::raft::ReadLogRequest;
use raftmq_remoting::message::{NewMessage, inner_batch, sysflag};
use raftmq_store::commitlog::format::{
    COMMAND_HEADER_LEN, COMMAND_MAGIC, EntryHeader, EntryKind, HEADER_LEN,
};
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::commitlog::{EntryId, FlushPolicy, LogOptions};
use raftmq_store::version::{INNER_BATCHES, NEWEST};
use raftmq_store::{Env, Store};

use super::support::{
    Counter, PATIENCE, bodies, founded, message, options, peers, send, send_somewhere, serving,
    transfer, until,
};
use crate::environment::Environment;
use crate::options::{Peer, ReplicaOptions};
use crate::replica::Replica;
use crate::rescue::alone::drafts;
use crate::wire::Call;
use crate::wire::dial::dial;
use crate::{ChangeError, Command, ProposeError, RaftError};

/// Opens a replica whose program knows set versions up to `newest`.
async fn open_as(newest: u32, options: ReplicaOptions) -> Result<Replica, RaftError> {
    let environment = Environment {
        newest_version: newest,
        ..Environment::real()
    };
    Replica::open_on(environment, options, Arc::new(Counter::default())).await
}

async fn set_of(dir: &Path, peers: &[Peer], newest: [u32; 3]) -> Vec<Option<Replica>> {
    let mut replicas = Vec::new();
    for (nth, newest) in newest.into_iter().enumerate() {
        let opened = open_as(newest, options(dir, peers, nth)).await;
        replicas.push(Some(opened.expect("opens")));
    }
    replicas
}

fn version(replica: &Replica) -> u32 {
    replica.state().set_version()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_older_than_the_previous_release_is_reported_and_stops_nobody() {
    let dir = tempfile::tempdir().expect("temp dir");
    let replicas = set_of(dir.path(), &peers(3), [NEWEST, NEWEST, 11]).await;
    let [first, second, old] = [0, 1, 2].map(|nth| replicas[nth].as_ref().expect("runs"));
    let reported = |replica: &Replica| replica.shared().unsupported_peers.node_ids();
    for (next_leader, reporter) in [(first, first), (old, second)] {
        let leader = replicas[serving(&replicas).await].as_ref().expect("runs");
        until("it is a member", || next_leader.role().me.node_id != 0).await;
        if !next_leader.role().leads() {
            transfer(leader, Some(&next_leader.role().me.name)).await;
        }
        until("the old binary is reported", || reported(reporter) == [3]).await;
    }
    send_somewhere(&replicas, "beside an old binary").await;
    assert_eq!(reported(old), [0u64; 0]);
    for replica in replicas.iter().flatten() {
        replica.shutdown().await.expect("closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fresh_set_begins_with_the_newest_version() {
    let dir = tempfile::tempdir().expect("temp dir");
    let alone = peers(1);
    let one = open_as(NEWEST, options(dir.path(), &alone, 0)).await;
    let one = one.expect("opens");
    until("raised", || version(&one) == NEWEST).await;

    let peers = peers(3);
    let all = set_of(&dir.path().join("three"), &peers, [NEWEST; 3]).await;
    until("raised everywhere", || {
        all.iter().flatten().all(|r| version(r) == NEWEST)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fresh_set_gets_its_version_without_a_founder_that_stops_at_once() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = set_of(dir.path(), &peers, [NEWEST; 3]).await;
    let shared: Vec<_> = replicas
        .iter()
        .flatten()
        .map(|r| r.shared().clone())
        .collect();
    // Nobody raises the version before the founder has stopped.
    let mut held = Vec::new();
    for replica in &shared {
        held.push(replica.changing.lock().await);
    }
    let stops = (serving(&replicas).await + 1) % 3;
    let stopped = replicas[stops].take().expect("runs");
    assert_eq!(version(&stopped), 0);
    stopped.shutdown().await.expect("closes");
    drop((stopped, held));
    drop(shared);
    until("raised without it", || {
        replicas.iter().flatten().all(|r| version(r) == NEWEST)
    })
    .await;

    let older = open_as(NEWEST - 1, options(dir.path(), &peers, stops)).await;
    let error = older.err().expect("an older program does not start");
    assert!(matches!(error, RaftError::Hopeless(_)), "{error}");
    replicas[stops] = Some(super::support::open(dir.path(), &peers, stops).await);
    until("raised at the founder that is back", || {
        replicas.iter().flatten().all(|r| version(r) == NEWEST)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_version_is_raised_when_every_member_knows_it_and_no_older_program_comes_back() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = set_of(dir.path(), &peers, [NEWEST, NEWEST, 0]).await;
    let led = replicas[serving(&replicas).await].clone().expect("runs");
    if led.role().me.name == "n2" {
        transfer(&led, Some("n0")).await;
    }
    let led = replicas[serving(&replicas).await].clone().expect("runs");
    let refused = led.finalize_upgrade().await;
    assert!(
        matches!(&refused, Err(ChangeError::Refused(why)) if why.contains("n2 knows versions up to 0")),
        "{refused:?}"
    );
    replicas[2]
        .take()
        .expect("runs")
        .shutdown()
        .await
        .expect("closes");
    let silent = led.finalize_upgrade().await;
    assert!(
        matches!(&silent, Err(ChangeError::Refused(why)) if why.contains("n2 does not answer")),
        "{silent:?}"
    );
    assert_eq!(version(&led), 0);

    let n2 = open_as(NEWEST, options(dir.path(), &peers, 2))
        .await
        .expect("opens");
    until("raised", || version(&n2) == 0 && n2.role().leader.is_some()).await;
    let led = loop {
        let led = replicas[serving(&replicas).await].clone().expect("runs");
        match led.finalize_upgrade().await {
            Ok(()) => break led,
            Err(error) => tracing::info!(%error, "again"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    until("raised everywhere", || {
        version(&led) == NEWEST && version(&n2) == NEWEST
    })
    .await;
    let status = led.set_status().await;
    assert_eq!(status.set_version, NEWEST);
    assert!(
        status
            .replicas
            .iter()
            .all(|r| r.newest_version == Some(NEWEST))
    );

    n2.shutdown().await.expect("closes");
    drop(n2);
    let older = open_as(0, options(dir.path(), &peers, 2)).await;
    let error = older.err().expect("an older program does not start");
    assert!(
        matches!(&error, RaftError::Hopeless(why) if why.contains("this program knows versions up to 0")),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_raise_neither_a_newcomer_nor_a_wiped_member_with_the_older_program_is_taken_in()
{
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    // A newcomer with the older program.
    let mut replicas = set_of(dir.path(), &peers, [NEWEST, NEWEST, NEWEST]).await;
    until("raised", || {
        replicas.iter().flatten().all(|r| version(r) == NEWEST)
    })
    .await;
    let leader = serving(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let own = Peer {
        name: "n7".into(),
        addr: format!("127.0.0.1:{}", super::support::free_port()),
    };
    let joins = ReplicaOptions {
        peers: Vec::new(),
        bootstrap: false,
        ..options(dir.path(), &[own], 0)
    };
    let old = open_as(0, joins).await.expect("opens");
    old.suggest_peers(peers.iter().map(|p| p.addr.clone()).collect());
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(old.role().me.node_id, 0, "not taken in");
    assert_eq!(led.role().members.len(), 3);
    old.shutdown().await.expect("closes");

    // The same for a wiped member with its old name and the older program.
    let other = (leader + 1) % 3;
    replicas[other]
        .take()
        .expect("runs")
        .shutdown()
        .await
        .expect("closes");
    std::fs::remove_dir_all(dir.path().join(&peers[other].name)).expect("wiped");
    let old = open_as(0, options(dir.path(), &peers, other))
        .await
        .expect("opens");
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(old.role().me.node_id, 0, "not taken in");
    send(&led, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_size_that_is_not_the_sets_is_refused_before_anything_is_written() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut all = Vec::new();
    for nth in 0..3 {
        let mut options = options(dir.path(), &peers, nth);
        options.segment_size <<= u32::from(nth == 1);
        all.push(open_as(NEWEST, options).await.expect("opens"));
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(
        all.iter().all(|r| r.cluster_id().is_none()),
        "nothing is founded"
    );
    all.remove(1).shutdown().await.expect("closes");
    std::fs::remove_dir_all(dir.path().join("n1")).expect("wiped");
    all.push(
        open_as(NEWEST, options(dir.path(), &peers, 1))
            .await
            .expect("opens"),
    );
    let all: Vec<_> = all.into_iter().map(Some).collect();
    let led = all[serving(&all).await].clone().expect("runs");
    let own = Peer {
        name: "n9".into(),
        addr: format!("127.0.0.1:{}", super::support::free_port()),
    };
    let joins = ReplicaOptions {
        peers: Vec::new(),
        bootstrap: false,
        segment_size: 2 << 20,
        ..options(dir.path(), &[own], 0)
    };
    let joins = open_as(NEWEST, joins).await.expect("opens");
    joins.suggest_peers(peers.iter().map(|p| p.addr.clone()).collect());
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(joins.role().me.node_id, 0, "not taken in");
    assert_eq!(led.role().members.len(), 3);
    send(&led, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
    assert_eq!(bodies(&led, 0), ["x"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_one_message_as_soon_as_every_member_can_read_it() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let older = INNER_BATCHES - 1;
    let mut replicas = set_of(dir.path(), &peers, [NEWEST, NEWEST, older]).await;
    until("the founders' version", || {
        replicas.iter().flatten().all(|r| version(r) == older)
    })
    .await;
    let batch = NewMessage {
        sys_flag: sysflag::INNER_BATCH | sysflag::NEED_UNWRAP,
        properties: inner_batch::with_count(b"", 3),
        ..message(0, "batch")
    };
    let led = replicas[serving(&replicas).await].clone().expect("runs");
    let refused = send(&led, vec![batch.clone()], None).await;
    assert!(
        matches!(&refused, Err(ProposeError::Unstorable(why)) if why.contains("finalizeUpgrade")),
        "{refused:?}"
    );
    send(&led, vec![message(0, "a")], None)
        .await
        .expect("acknowledged");

    let n2 = replicas[2].take().expect("runs");
    n2.shutdown().await.expect("closes");
    drop((n2, led));
    replicas[2] = Some(
        open_as(NEWEST, options(dir.path(), &peers, 2))
            .await
            .expect("opens"),
    );
    let led = loop {
        let led = replicas[serving(&replicas).await].clone().expect("runs");
        match led.finalize_upgrade().await {
            Ok(()) => break led,
            Err(error) => tracing::info!(%error, "again"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    let placed = send(&led, vec![batch, message(0, "b")], None).await;
    let placed = placed.expect("acknowledged");
    let offsets: Vec<i64> = placed.iter().map(|placed| placed.queue_offset).collect();
    assert_eq!(offsets, [1, 4]);
    until("applied everywhere", || {
        let range = |r: &Replica| r.queue_range("T", 0);
        replicas.iter().flatten().all(|r| range(r) == Some((0, 5)))
    })
    .await;
    // Whichever offset is asked for, the message there is the batch.
    for replica in replicas.iter().flatten() {
        let entries = replica.read_queue("T", 0, 1, 3).expect("reads");
        for entry in &entries {
            let read = replica.read_queued("T", 0, entry).expect("reads");
            assert_eq!(inner_batch::queue_offsets(&read), Some(1..4));
        }
        assert_eq!(entries.len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_missed_the_raise_gets_no_entries_until_it_has_the_newer_program() {
    let (dir, peers) = (tempfile::tempdir().expect("temp dir"), peers(3));
    let mut replicas = set_of(dir.path(), &peers, [NEWEST, NEWEST, NEWEST - 1]).await;
    until("the founders' version", || {
        replicas.iter().flatten().all(|r| version(r) == NEWEST - 1)
    })
    .await;
    replicas[2]
        .take()
        .expect("runs")
        .shutdown()
        .await
        .expect("closes");
    // As if it had agreed with the newer program, and was then stopped and downgraded.
    let led = replicas[serving(&replicas).await].clone().expect("runs");
    let raise = Command::SetVersion { version: NEWEST };
    led.propose_commands(vec![raise]).await.expect("applied");
    send_somewhere(&replicas, "x").await;

    let old = open_as(NEWEST - 1, options(dir.path(), &peers, 2)).await;
    let old = old.expect("opens");
    let (shared, leader) = (old.shared(), led.role().me.clone());
    let call = Call {
        to: leader.node_id,
        ..shared.core.get().expect("a member").1.clone()
    };
    let client = dial(&shared.environment.net, &leader.peer_addr, PATIENCE).await;
    let request = call.sign(ReadLogRequest::default()).expect("signed");
    let answer = client.expect("connects").read_log(request).await;
    let refusal = answer.expect_err("refused");
    assert!(
        refusal.message().contains("n2 needs a newer program"),
        "{refusal}"
    );
    // The leader tries several times meanwhile.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!((version(&old), bodies(&old, 0).len()), (NEWEST - 1, 0));
    old.shutdown().await.expect("closes");

    let upgraded = super::support::open(dir.path(), &peers, 2).await;
    until("it catches up", || !bodies(&upgraded, 0).is_empty()).await;
}

/// Appends an entry that only a newer program could have proposed to the log of a stopped replica.
fn append_unknown_command(options: &ReplicaOptions) {
    let log_options = LogOptions::new(options.segment_size, FlushPolicy::Sync);
    let log = Store::open_log(&Env::real(), &options.store_dir, &log_options).expect("opens");
    let EntryId { term, index } = log.bounds().1.expect("entries");
    let last = log.read_entries(index, index + 1, 1).expect("reads")[0].header;
    let command = Command::SetVersion {
        version: NEWEST + 1,
    }
    .encode();
    let mut bytes = vec![0; HEADER_LEN];
    bytes.extend(((COMMAND_HEADER_LEN + command.len()) as u32).to_be_bytes());
    bytes.extend(COMMAND_MAGIC.to_be_bytes());
    bytes.extend(command);
    let index = index + 1;
    let header = EntryHeader {
        size: bytes.len() as u32,
        index,
        position: log.end(),
        previous: last.position,
        previous_crc: last.crc,
        records: 1,
        kind: EntryKind::Normal,
        ..last
    };
    let (header, bytes) = (header.seal(&mut bytes), bytes.into());
    let written = log.wait(|done| {
        let mut batch = log.append();
        batch.push_encoded(EntryId { term, index }, RawEntry { header, bytes })?;
        batch.submit(done);
        Ok(())
    });
    written.expect("written");
    log.close();
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_applied_from_an_unknown_command_on_even_after_a_restart() {
    let dir = tempfile::tempdir().expect("temp dir");
    let options = options(dir.path(), &peers(1), 0);
    let first = open_as(NEWEST, options.clone()).await.expect("opens");
    founded(&[Some(first.clone())]).await;
    send(&first, vec![message(0, "before")], None)
        .await
        .expect("acknowledged");
    first.shutdown().await.expect("closes");
    append_unknown_command(&options);
    for _ in 0..2 {
        let replica = open_as(NEWEST, options.clone()).await.expect("opens");
        until("it says why it does not serve", || {
            replica.shared().applied.newer().is_some() && !replica.is_serving()
        })
        .await;
        assert_eq!(version(&replica), NEWEST);
        assert_eq!(bodies(&replica, 0), ["before"]);
        replica.shutdown().await.expect("closes");
    }
}

#[test]
fn a_recovery_leaves_out_only_the_queues_whose_names_cannot_be_stored_any_more() {
    let bytes = |topics: &[&str]| {
        let start = |topic: &&str| Command::StartQueue {
            topic: (*topic).to_owned(),
            queue_id: 0,
            next: 7,
        };
        let commands: Vec<_> = topics.iter().map(start).collect();
        drafts(&commands, NEWEST).expect("an entry")[0].len()
    };
    assert_eq!(bytes(&["A", ".old", "B"]), bytes(&["A", "B"]));
}
