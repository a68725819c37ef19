//! Two replicas and a witness, over real connections. The simulation has the power cuts and the partitions.

use std::time::{Duration, Instant};

use raftmq_store::commitlog::FlushPolicy;
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::membership::newcomer;
use super::support::{
    SEND_TIMEOUT, SHORT_ELECTION_MAX, bodies, free_port, message, open_with, options, peers,
    send_somewhere, serving, until, with_short_elections,
};
use crate::witness::{Witness, WitnessOptions};
use crate::{ChangeError, Policy, Proposal, ProposeError, Replica, ReplicaOptions, Short};

struct Set {
    dir: TempDir,
    options: Vec<ReplicaOptions>,
    replicas: Vec<Option<Replica>>,
    of_witness: WitnessOptions,
    witness: Option<Witness>,
}

impl Set {
    /// Returns when the witness lists both replicas. They are a master and its slave at first if `is_pair`.
    async fn start(is_pair: bool, change: fn(&mut Policy)) -> Self {
        let dir = TempDir::new().expect("a directory");
        let of_witness = WitnessOptions {
            dir: dir.path().join("witness"),
            bind: ([127, 0, 0, 1], free_port()).into(),
            peer_secret: None,
        };
        let peers = peers(if is_pair { 1 } else { 2 });
        let mut all = Vec::from_iter((0..peers.len()).map(|nth| options(dir.path(), &peers, nth)));
        if is_pair {
            all.push(newcomer(dir.path(), 1));
            all[1].policy.slave_id = Some(1);
        }
        for options in &mut all {
            options.policy.witness = Some(of_witness.bind.to_string());
            change(&mut options.policy);
        }
        let mut set = Self {
            witness: Some(Witness::start(of_witness.clone()).expect("starts")),
            options: all.into_iter().map(with_short_elections).collect(),
            replicas: vec![None, None],
            of_witness,
            dir,
        };
        set.open(0).await;
        set.open(1).await;
        set.until_listed(2).await;
        set
    }

    async fn open(&mut self, nth: usize) {
        let replica = open_with(self.options[nth].clone()).await;
        replica.suggest_peers(
            self.options
                .iter()
                .map(|o| o.peer_advertise.clone())
                .collect(),
        );
        self.replicas[nth] = Some(replica);
    }

    async fn close(&mut self, nth: usize) {
        let replica = self.replicas[nth].take().expect("runs");
        replica.shutdown().await.expect("closes");
    }

    fn replica(&self, nth: usize) -> &Replica {
        self.replicas[nth].as_ref().expect("runs")
    }

    /// Waits until the witness lists so many replicas, and returns the leader.
    async fn until_listed(&self, count: usize) -> usize {
        let lists = |r: &Replica| r.sync_state_set().is_some_and(|ids| ids.len() == count);
        let is_ready = |r: &Replica| lists(r) && r.is_serving() && r.role().settled;
        until("the replicas are listed", || {
            self.replicas.iter().flatten().any(is_ready)
        })
        .await;
        serving(&self.replicas).await
    }

    /// An election may store a message twice.
    async fn until_stored(&self, nth: usize, expected: &[&str]) {
        until("the messages are there", || {
            let mut found = bodies(self.replica(nth), 0);
            found.dedup();
            found == expected
        })
        .await;
    }
}

/// Sends one message. `None` is SEND_OK.
async fn send(replica: &Replica) -> Result<Option<Short>, ProposeError> {
    let (tx, rx) = oneshot::channel();
    let proposal = Proposal {
        messages: vec![message(0, "x")],
        commands: Vec::new(),
        ack: None,
        only_term: None,
        deadline: Instant::now() + SEND_TIMEOUT,
    };
    replica.propose(proposal, move |result| drop(tx.send(result)));
    rx.await.expect("a response").map(|stored| stored.short)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pair_gets_a_witness_and_its_slave_takes_over() {
    let mut set = Set::start(true, |_| {}).await;
    send_somewhere(&set.replicas, "both").await;
    let first = set.until_listed(2).await;
    set.close(first).await;
    send_somewhere(&set.replicas, "alone").await;
    let flush = |set: &Set| set.replica(1 - first).log().progress().flush_policy();
    assert_eq!(flush(&set), FlushPolicy::Sync);
    set.open(first).await;
    set.until_listed(2).await;
    until("ASYNC_FLUSH is back", || flush(&set) == FlushPolicy::Async).await;
    set.until_stored(first, &["both", "alone"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_and_a_standby_with_messages_that_the_leader_has_deleted_stop_and_report_it() {
    let mut set = Set::start(false, |_| {}).await;
    let mut standby = with_short_elections(newcomer(set.dir.path(), 2));
    standby.policy.standby = true;
    set.options.push(standby);
    set.replicas.push(None);
    set.open(2).await;
    send_somewhere(&set.replicas, "unexpired").await;
    for nth in 0..3 {
        set.until_stored(nth, &["unexpired"]).await;
    }
    until("the standby knows the witness", || {
        set.replica(2).role().witness.is_some()
    })
    .await;
    let leader = set.until_listed(2).await;
    set.close(2).await;
    set.close(1 - leader).await;
    for _ in 0..7 {
        send_somewhere(&set.replicas, &"x".repeat(400_000)).await;
    }
    let alone = set.replica(leader).clone();
    until("it has boundaries", || alone.boundaries().len() >= 3).await;
    let start = alone.boundaries()[1].position;
    alone.trim_alone(start);
    until("it begins later", || alone.log().start() == start).await;
    let reported = async {
        for nth in [1 - leader, 2] {
            set.open(nth).await;
            set.replica(nth).stopped().await;
            set.close(nth).await;
        }
        loop {
            let replicas = alone.set_status().await.replicas.into_iter();
            let reasons = replicas.filter_map(|one| one.restriction);
            if reasons
                .filter(|why| why.contains("cannot continue"))
                .count()
                == 2
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let reported = tokio::time::timeout(super::support::PATIENCE, reported).await;
    reported.expect("both stop, and the leader knows why");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_not_listed_waits_for_the_other_one() {
    let mut set = Set::start(false, |_| {}).await;
    let leader = set.until_listed(2).await;
    set.close(1 - leader).await;
    send_somewhere(&set.replicas, "on one disk").await;
    let listed = set.replica(leader).role().me.node_id;
    set.close(leader).await;
    // The list has to survive this, too.
    set.witness.take().expect("runs").shutdown().await;
    set.witness = Some(Witness::start(set.of_witness.clone()).expect("starts"));
    set.open(1 - leader).await;
    let stale = set.replica(1 - leader);
    let end = Instant::now() + SHORT_ELECTION_MAX * 3;
    while Instant::now() < end {
        assert_eq!(stale.leads_in(), None);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let witness = stale.set_status().await.witness.expect("a witness");
    assert!(witness.sync_state_set.is_err() || witness.sync_state_set == Ok(vec![listed]));
    set.open(leader).await;
    set.until_stored(1 - leader, &["on one disk"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_witness_replaces_a_lost_one() {
    let mut set = Set::start(false, |_| {}).await;
    set.witness.take().expect("runs").shutdown().await;
    send_somewhere(&set.replicas, "without a witness").await;
    std::fs::remove_dir_all(&set.of_witness.dir).expect("removed");
    let empty = Witness::start(set.of_witness.clone()).expect("starts");
    assert!(Witness::start(set.of_witness.clone()).is_err(), "locked");
    let is_added = |replica: &Replica| {
        let witness = replica.role().witness.clone();
        witness.is_some_and(|witness| witness.incarnation == empty.incarnation())
    };
    until("it is a member", || {
        set.replicas.iter().flatten().all(is_added)
    })
    .await;
    let leader = set.until_listed(2).await;
    set.close(leader).await;
    send_somewhere(&set.replicas, "with the new one").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_replica_takes_the_place_of_the_witness_and_gives_it_back() {
    let mut set = Set::start(false, |_| {}).await;
    let mut third = with_short_elections(newcomer(set.dir.path(), 2));
    third.policy = set.options[0].policy.clone();
    set.options.push(third);
    set.replicas.push(None);
    set.open(2).await;
    until("three replicas vote", || {
        let role = set.replica(0).role();
        role.settled && role.voters.len() == 3 && role.witness.is_none()
    })
    .await;
    send_somewhere(&set.replicas, "on three").await;
    let name = set.replica(2).role().me.name.clone();
    set.close(2).await;
    while set.replica(0).role().members.len() == 3 {
        let leader = set.replica(serving(&set.replicas).await);
        // It may be busy with an earlier attempt.
        let _ = leader.remove_replica(&name, true).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let leader = set.until_listed(2).await;
    let removed = set.replica(leader).remove_replica("witness", false).await;
    assert!(matches!(removed, Err(ChangeError::Refused(why)) if why.contains("added again")));
    set.close(leader).await;
    set.until_stored(1 - leader, &["on three"]).await;
    send_somewhere(&set.replicas, "on one").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_that_demand_two_copies_get_no_send_ok_from_one() {
    let cases: [(fn(&mut Policy), _); 2] = [
        (|p| p.min_in_sync = 2, Err(ProposeError::NotEnoughInSync)),
        (
            |p| p.needs_second_copy = true,
            Ok(Some(Short::SlaveNotAvailable)),
        ),
    ];
    for (change, expected) in cases {
        let mut set = Set::start(false, change).await;
        let leader = set.until_listed(2).await;
        set.close(1 - leader).await;
        let end = Instant::now() + super::support::PATIENCE;
        loop {
            let response = send(set.replica(leader)).await;
            assert!(response != Ok(None) && Instant::now() < end, "{response:?}");
            if response == expected {
                break;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_witness_saves_what_is_committed_and_reports_a_disk_that_fails() {
    let set = Set::start(false, |_| {}).await;
    let leader = set.replica(set.until_listed(2).await);
    for _ in 0..10 {
        send_somewhere(&set.replicas, "x").await;
    }
    let last = leader.log_end().index;
    let saved = || {
        let bytes = std::fs::read(set.of_witness.dir.join("witness.json")).ok()?;
        let file: serde_json::Value = serde_json::from_slice(&bytes).ok()?;
        file["sets"].as_object()?.values().next()?["committed"][1].as_u64()
    };
    until("the file has the last entry", || saved() >= Some(last)).await;
    std::fs::rename(&set.of_witness.dir, set.dir.path().join("gone")).expect("moved");
    let end = Instant::now() + super::support::PATIENCE;
    loop {
        let listed = leader.set_status().await.witness.map(|w| w.sync_state_set);
        if matches!(&listed, Some(Err(why)) if why.contains("cannot write")) {
            return;
        }
        assert!(Instant::now() < end, "{listed:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The witness of the golden store of set version 8.
#[tokio::test]
async fn the_file_of_the_first_witness_is_read() {
    let dir = TempDir::new().expect("a directory");
    let packed = "../store/tests/data/v8/witness-follower.tar.gz";
    let mut tar = std::process::Command::new("tar");
    let unpacked = tar.args(["-xzf", packed, "-C"]).arg(dir.path()).status();
    assert!(unpacked.expect("tar is there").success());
    let dir = dir.path().join("witness");
    let read = || {
        let bytes = std::fs::read(dir.join("witness.json")).expect("the file");
        serde_json::from_slice::<serde_json::Value>(&bytes).expect("JSON")
    };
    let before = read();
    let options = WitnessOptions {
        dir: dir.clone(),
        bind: ([127, 0, 0, 1], 0).into(),
        peer_secret: None,
    };
    let witness = Witness::start(options.clone()).expect("starts");
    assert_eq!(before["incarnation"], witness.incarnation());
    assert_eq!(read(), before, "it writes all that it has read");
    witness.shutdown().await;
    std::fs::write(dir.join("witness.json"), "{").expect("written");
    let refused = Witness::start(options).err().expect("refused");
    assert!(refused.to_string().contains("delete it"), "{refused}");
}
