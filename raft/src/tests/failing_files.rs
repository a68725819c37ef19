//! Replicas with files that cannot be read, written or deleted for a while.

use std::io::ErrorKind::{Other, OutOfMemory, PermissionDenied, StorageFull};
use std::path::PathBuf;
use std::sync::Arc;

use raftmq_remoting::names::HALF_TOPIC;
use raftmq_store::commitlog::FlushPolicy;
use raftmq_store::testing::{Fault, FaultOp, FaultyFs};
use raftmq_store::vfs::{FileSystem, RealFs};
use tempfile::TempDir;
use tokio::time::timeout;

use super::membership::newcomer;
use super::storage::flip;
use super::support::{
    Counter, PATIENCE, bodies, founded, message, options, peers, send, send_somewhere, until,
    with_short_elections,
};
use crate::environment::Environment;
use crate::identity::Identity;
use crate::log::snapshot::{Snapshot, SnapshotFile, meta_of};
use crate::members::promises::SETTINGS_NAMESPACE;
use crate::members::transfer::abandon;
use crate::wire::later_snapshot::LaterSnapshots;
use crate::{Command, FlushMode, RaftError, Replica, ReplicaOptions};
use raftmq_remoting::offset_jump::MIN_JUMP;

const SEGMENT: u64 = 64 * 1024;

/// The disk and the settings of one replica.
struct Host {
    disk: Arc<FaultyFs>,
    options: ReplicaOptions,
    _dir: TempDir,
}

impl Host {
    fn new(options: impl FnOnce(&TempDir) -> ReplicaOptions) -> Self {
        let dir = TempDir::new().expect("a directory");
        Self {
            disk: Arc::new(FaultyFs::new(Arc::new(RealFs))),
            options: ReplicaOptions {
                segment_size: SEGMENT,
                // The scrubber would meet faults that are meant for other readers.
                scrub_rate: 0,
                ..with_short_elections(options(&dir))
            },
            _dir: dir,
        }
    }

    /// For the only voter of a set, which leads however busy the machine is.
    fn founder() -> Self {
        Self::new(|dir| options(dir.path(), &peers(1), 0))
    }

    fn learner(nth: usize) -> Self {
        Self::new(|dir| newcomer(dir.path(), nth))
    }

    async fn open(&self) -> Replica {
        let mut environment = Environment::real();
        environment.storage.fs = self.disk.clone();
        let observer = Arc::new(Counter::default());
        let opened = Replica::open_on(environment, self.options.clone(), observer);
        timeout(PATIENCE, opened)
            .await
            .expect("in time")
            .expect("opens")
    }

    async fn lead(&self) -> Replica {
        let replica = self.open().await;
        founded(&[Some(replica.clone())]).await;
        replica
    }

    async fn join(&self, leader: &Replica) -> Replica {
        let replica = self.open().await;
        replica.suggest_peers(vec![leader.role().me.peer_addr.clone()]);
        replica
    }

    fn path(&self, name: &str) -> PathBuf {
        self.options.store_dir.join(name)
    }

    fn known_members(&self) -> usize {
        let identity = Identity::read(&RealFs, &self.options.store_dir).expect("reads");
        let belongs = identity.and_then(|identity| identity.membership);
        belongs.map_or(0, |belongs| belongs.members.len())
    }

    /// Makes the stopped directory look as if its machine had lost power.
    fn cut_power(&self) {
        std::fs::write(self.path("abort"), "an earlier boot").expect("written");
    }

    async fn until_failed(&self) {
        until("the fault is met", || self.disk.failures() > 0).await;
    }

    async fn heal(&self) {
        self.until_failed().await;
        self.disk.heal();
    }

    /// Waits until a failed write has stopped the replica, and heals the disk.
    async fn until_stopped_by_failure(&self, replica: Replica) {
        stopped(&replica).await;
        let changes = timeout(PATIENCE, replica.shared().changing.lock()).await;
        drop(changes.expect("a change of the membership ends with the core"));
        assert!(replica.shutdown().await.is_err());
        drop(replica);
        self.heal().await;
    }

    async fn restart_after_failure(&self, replica: Replica) -> Replica {
        self.until_stopped_by_failure(replica).await;
        self.lead().await
    }
}

async fn stopped(replica: &Replica) -> RaftError {
    timeout(PATIENCE, replica.stopped()).await.expect("stops")
}

async fn close<const N: usize>(replicas: [Replica; N]) {
    for replica in replicas {
        replica.shutdown().await.expect("closes");
    }
}

/// Sends one message, and more until the log reaches `position`.
async fn fill_to(leader: &Replica, position: u64) {
    loop {
        let body = format!("{:020}", end(leader)).repeat(400);
        send_somewhere(&[Some(leader.clone())], &body).await;
        if leader.log_range().1 as u64 > position {
            return;
        }
    }
}

fn end(replica: &Replica) -> i64 {
    replica.queue_range("T", 0).map_or(0, |(_, max)| max)
}

async fn follows(follower: &Replica, leader: &Replica) {
    fill_to(leader, 0).await;
    until("it has the newest message", || end(follower) == end(leader)).await;
}

/// A leader and a learner whose logs reach `position`.
async fn two(position: u64) -> ([Host; 2], [Replica; 2]) {
    let hosts = [Host::founder(), Host::learner(1)];
    let leader = hosts[0].lead().await;
    let learner = hosts[1].join(&leader).await;
    fill_to(&leader, position).await;
    until("both know the members", || {
        hosts.iter().all(|host| host.known_members() == 2)
    })
    .await;
    follows(&learner, &leader).await;
    (hosts, [leader, learner])
}

fn segment(nth: u64) -> String {
    format!("commitlog/segments/{:020}", nth * SEGMENT)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantine_lasts_until_its_file_can_be_deleted() {
    let ([_first, host], [leader, learner]) = two(0).await;
    close([learner]).await;
    host.cut_power();
    host.disk
        .fail_on(FaultOp::Remove, "quarantine", PermissionDenied);
    let learner = host.open().await;
    host.until_failed().await;
    let is_quarantined = || learner.shared().eligibility.is_quarantined();
    assert!(is_quarantined());
    host.heal().await;
    until("the quarantine ends", || !is_quarantined()).await;
    assert!(!host.path("quarantine").exists());
    close([learner, leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_jump_even_if_the_pending_jump_cannot_be_written_or_deleted() {
    for (op, kind) in [
        (FaultOp::Write, StorageFull),
        (FaultOp::Remove, PermissionDenied),
    ] {
        let host = Host::founder();
        let leader = host.lead().await;
        fill_to(&leader, 0).await;
        close([leader]).await;
        host.cut_power();
        host.disk.fail_on(op, "jump-pending", kind);
        let leader = host.lead().await;
        assert!(end(&leader) >= MIN_JUMP, "{op:?}");
        host.heal().await;
        close([leader]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jump_that_the_log_could_not_store_is_made_after_the_restart() {
    let host = Host::founder();
    let leader = host.lead().await;
    fill_to(&leader, 0).await;
    host.disk
        .fail_on(FaultOp::Write, "jump-pending", StorageFull);
    host.disk.fail_on(FaultOp::Write, "segments/", Other);
    leader.shared().eligibility.jump.raise();
    let leader = host.restart_after_failure(leader).await;
    assert!(end(&leader) >= MIN_JUMP);
    close([leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founding_that_the_log_could_not_store_is_finished_after_the_restart() {
    let host = Host::founder();
    host.disk.fail_on(FaultOp::Write, "segments/", Other);
    let leader = host.restart_after_failure(host.open().await).await;
    fill_to(&leader, 0).await;
    close([leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_save_the_end_of_its_term_stops() {
    let host = Host::founder();
    let leader = host.lead().await;
    fill_to(&leader, 0).await;
    let sent = bodies(&leader, 0);
    host.disk.fail_on(FaultOp::Write, "commitlog/vote", Other);
    timeout(PATIENCE, abandon(leader.shared(), None))
        .await
        .expect("returns");
    let leader = host.restart_after_failure(leader).await;
    assert_eq!(bodies(&leader, 0), sent);
    close([leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_that_the_log_could_not_store_is_repeated_after_the_restart() {
    let ([mut host, _second], [leader, second]) = two(0).await;
    let third_host = Host::learner(2);
    let third = third_host.join(&leader).await;
    follows(&third, &leader).await;
    host.disk.fail_on(FaultOp::Write, "segments/", Other);
    host.options.policy.voters = 3;
    leader.shared().policy.write().voters = 3;
    host.until_stopped_by_failure(leader).await;
    // The learners may have got the entry, and then one of them can win the election.
    let all = [host.open().await, second, third];
    until("all vote, and one serves", || {
        all.iter().all(|r| r.role().voters.len() == 3) && all.iter().any(Replica::is_serving)
    })
    .await;
    close(all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_members_is_written_when_the_disk_has_room_again() {
    let (host, other) = (Host::founder(), Host::learner(1));
    let leader = host.lead().await;
    until("it knows itself", || host.known_members() == 1).await;
    host.disk.fail_on(FaultOp::Write, "identity", StorageFull);
    let learner = other.join(&leader).await;
    follows(&learner, &leader).await;
    host.heal().await;
    until("the file has both", || host.known_members() == 2).await;
    close([learner, leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_cannot_record_its_removal_learns_it_at_every_start() {
    let ([_first, host], [leader, learner]) = two(0).await;
    let name = learner.role().me.name.clone();
    close([learner]).await;
    leader.remove_replica(&name, true).await.expect("removed");
    for _ in 0..2 {
        host.disk.fail_on(FaultOp::Write, "identity", StorageFull);
        let removed = host.open().await;
        until("it knows", || removed.role().removed).await;
        host.heal().await;
        close([removed]).await;
    }
    assert_eq!(leader.role().members.len(), 1);
    close([leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_master_stops_even_if_it_cannot_record_its_successor() {
    let host = Host::founder();
    let master = host.lead().await;
    host.disk.fail_on(FaultOp::Write, "replaced", StorageFull);
    master.stop_for_promoted_slave("the slave's address");
    host.heal().await;
    assert!(matches!(stopped(&master).await, RaftError::Hopeless(_)));
    assert!(send(&master, vec![message(0, "late")], None).await.is_err());
    // This file alone would make the next start a new generation.
    assert!(!host.path("promoted").exists());
    close([master]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_keeps_syncing_until_it_has_recorded_the_weaker_flush_mode() {
    let mut host = Host::founder();
    host.options.flush = FlushMode::Sync;
    let leader = host.lead().await;
    host.disk.fail_on(FaultOp::Write, "/abort", StorageFull);
    let setting = Command::PutKv {
        namespace: SETTINGS_NAMESPACE.into(),
        key: "flushDiskType".into(),
        value: "ASYNC_FLUSH".into(),
    };
    leader
        .propose_commands(vec![setting])
        .await
        .expect("applied");
    // An attempt writes twice: to a new file, and over the old one.
    until("an attempt has failed", || host.disk.failures() >= 2).await;
    let policy = || leader.shared().store.log.progress().flush_policy();
    assert_eq!(policy(), FlushPolicy::Sync);
    host.heal().await;
    until("the mode changes", || policy() == FlushPolicy::Async).await;
    close([leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_is_replaced_and_follows_afterwards() {
    let peers = peers(3);
    let mut hosts = [0, 1, 2].map(|nth| Host::new(|dir| options(dir.path(), &peers, nth)));
    let mut replicas = Vec::new();
    for host in &mut hosts {
        // The storage thread writes then, so the core could go on sending heartbeats.
        host.options.flush = FlushMode::Sync;
        replicas.push(Some(host.open().await));
    }
    let nth = founded(&replicas).await;
    let hung = replicas[nth].take().expect("runs");
    hosts[nth].disk.arm(Fault::Hang);
    let _ = send(&hung, vec![message(0, "hangs")], None).await;
    send_somewhere(&replicas, "after").await;
    hosts[nth].disk.heal();
    until("it follows", || {
        bodies(&hung, 0).iter().any(|body| body == "after")
    })
    .await;
    for replica in replicas.into_iter().flatten().chain([hung]) {
        close([replica]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_of_the_log_is_repeated_until_it_can_be_written() {
    let ([_first, host], [leader, learner]) = two(3 * SEGMENT).await;
    close([learner]).await;
    // After a restart the messages are read from the files.
    let learner = host.open().await;
    follows(&learner, &leader).await;
    host.disk
        .fail_on(FaultOp::Write, &(segment(1) + "$"), StorageFull);
    let file = RealFs.open(&host.path(&segment(1)), false).expect("opens");
    file.write_all_vectored_at(&["damage".into()], 30_000)
        .expect("written");
    learner.shared().store.log.forget_verified();
    let entries = learner.read_queue("T", 0, 0, 100).expect("reads");
    assert!(
        entries
            .iter()
            .any(|entry| learner.read_queued("T", 0, entry).is_err())
    );
    host.heal().await;
    until("it is repaired", || learner.damaged_ranges() == 0).await;
    assert!(bodies(&learner, 0) == bodies(&leader, 0));
    close([learner, leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_must_read_damaged_segments_waits_until_all_are_repaired() {
    let ([_first, host], [leader, learner]) = two(4 * SEGMENT).await;
    close([learner]).await;
    for nth in [0, 2] {
        flip(&host.path(&segment(nth)), 30_000);
    }
    std::fs::remove_dir_all(host.path("consumequeue")).expect("removed");
    host.disk
        .fail_on(FaultOp::Write, &(segment(0) + "$"), StorageFull);
    let (learner, ()) = tokio::join!(host.open(), host.heal());
    follows(&learner, &leader).await;
    assert!(bodies(&learner, 0) == bodies(&leader, 0));
    close([learner, leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_base_snapshot_is_asked_for_until_a_member_can_read_it() {
    let ([first, host], [leader, learner]) = two(SEGMENT).await;
    let trim = Command::TrimTo { position: SEGMENT };
    leader.propose_commands(vec![trim]).await.expect("applied");
    until("both have purged", || {
        [&first, &host]
            .iter()
            .all(|host| !host.path(&segment(0)).exists())
    })
    .await;
    close([learner]).await;
    let base = host.path(&format!("snapshots/{SEGMENT:020}.snap"));
    let good = std::fs::read(&base).expect("the base snapshot");
    std::fs::remove_file(&base).expect("removed");
    first.disk.fail_on(FaultOp::Read, ".snap", OutOfMemory);
    let learner = host.open().await;
    first.heal().await;
    until("it is back", || {
        std::fs::read(&base).is_ok_and(|now| now == good)
    })
    .await;
    close([learner, leader]).await;
}

/// A set of one whose newest segment is damaged, so that a new replica needs a snapshot of the present state.
async fn damaged_founder() -> (Host, Replica) {
    let host = Host::founder();
    let leader = host.lead().await;
    // Smaller metadata is frozen in memory, not in a directory.
    for nth in 0..10 {
        let setting = Command::PutKv {
            namespace: "n".into(),
            key: nth.to_string(),
            value: "v".repeat(60_000),
        };
        leader
            .propose_commands(vec![setting])
            .await
            .expect("applied");
    }
    fill_to(&leader, 10 * SEGMENT + 50_000).await;
    close([leader]).await;
    flip(&host.path(&segment(10)), 20_000);
    let leader = host.lead().await;
    (host, leader)
}

#[tokio::test(flavor = "multi_thread")]
async fn attempts_to_write_a_snapshot_behind_damage_leave_nothing_on_a_full_disk() {
    let ((host, leader), other) = (damaged_founder().await, Host::learner(1));
    host.disk.fail_on(FaultOp::Write, "snapshots/", StorageFull);
    let learner = other.join(&leader).await;
    host.until_failed().await;
    // The next attempt freezes another state.
    fill_to(&leader, 0).await;
    host.heal().await;
    follows(&learner, &leader).await;
    until("only whole snapshots are left", || {
        let names = RealFs.list(&host.path("snapshots")).expect("lists");
        names.iter().all(|name| name.ends_with(".snap"))
    })
    .await;
    close([learner, leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_arrives_incomplete_is_refused_and_sent_again() {
    let ((host, leader), other) = (damaged_founder().await, Host::learner(1));
    host.disk.fail_on(FaultOp::Read, ".snap", OutOfMemory);
    other
        .disk
        .fail_on(FaultOp::Remove, "incoming-", PermissionDenied);
    let learner = other.join(&leader).await;
    other.heal().await;
    assert_eq!(learner.log_range().0, 0);
    host.heal().await;
    follows(&learner, &leader).await;
    close([learner]).await;
    let learner = other.open().await;
    assert!(!other.path("snapshots/incoming-0.tmp").exists());
    close([learner, leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_snapshot_stops_waiting_for_half_messages_when_no_leader_serves() {
    let host = Host::founder();
    let leader = host.lead().await;
    let mut half = message(0, "half");
    half.topic = HALF_TOPIC.into();
    send(&leader, vec![half], None).await.expect("acknowledged");
    fill_to(&leader, SEGMENT).await;
    until("there is a snapshot", || !leader.boundaries().is_empty()).await;
    let shared = leader.shared();
    let stored = shared.store.snapshots.oldest_from(0).expect("a snapshot");
    let snapshot = Snapshot {
        meta: meta_of(&stored).expect("readable"),
        snapshot: SnapshotFile::permanent(host.disk.clone(), stored.path),
    };
    let role = tokio::sync::watch::Sender::new(leader.role());
    let later = LaterSnapshots::new(
        &shared.store,
        shared.eligibility.clone(),
        shared.applied.clone(),
        shared.lease.clone(),
        role.subscribe(),
    );
    let mut asked = later.watch_clear_before();
    let depose = async {
        drop(asked.wait_for(|position| *position == SEGMENT).await);
        role.send_replace(Arc::default());
    };
    let both = async { tokio::join!(later.until_complete(&snapshot), depose) };
    timeout(PATIENCE, both)
        .await
        .expect("asks for the messages, and gives up");
    assert_eq!(*asked.borrow(), 0);
    close([leader]).await;
}
