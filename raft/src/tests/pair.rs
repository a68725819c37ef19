//! A master and its slave. The master has a simulated disk, which can lose power.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_store::testing::{Crash, KvDisk, SimFs};
use raftmq_store::vfs::FileSystem;
use raftmq_store::{Command, Env, version};
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::membership::newcomer;
use super::support::{
    Counter, PATIENCE, SEND_TIMEOUT, bodies, message, open_with, options, peers, until,
    with_short_elections,
};
use crate::environment::Environment;
use crate::members::membership::{MembershipChange, NAMESPACE};
use crate::{AckLevel, FlushEvery, Policy, Proposal, RaftError, Replica, ReplicaOptions, Short};
use raftmq_remoting::offset_jump::MIN_JUMP;

/// The master's machine.
struct Machine {
    fs: SimFs,
    kv: Arc<KvDisk>,
    boots: u32,
}

impl Machine {
    fn environment(&self) -> Environment {
        let kv = self.kv.clone();
        Environment {
            storage: Env {
                fs: Arc::new(self.fs.clone()),
                open_kv: Arc::new(move |_| kv.open()),
            },
            boot: format!("boot {}", self.boots),
            ..Environment::real()
        }
    }
}

struct Pair {
    dir: TempDir,
    machine: Machine,
    of_master: ReplicaOptions,
    of_slave: ReplicaOptions,
    master: Replica,
    slave: Replica,
    /// The bodies for which both have answered.
    acknowledged: Vec<String>,
}

fn slave_options(dir: &TempDir, nth: usize, id: u64) -> ReplicaOptions {
    with_short_elections(ReplicaOptions {
        self_name: format!("slave{id}"),
        policy: Policy {
            slave_id: Some(id),
            takes_masters_ack: true,
            ..Policy::default()
        },
        ..newcomer(dir.path(), nth)
    })
}

async fn join(options: ReplicaOptions, at: &ReplicaOptions) -> Replica {
    let replica = open_with(options).await;
    replica.suggest_peers(vec![at.peer_advertise.clone()]);
    replica
}

async fn open_on(environment: Environment, options: ReplicaOptions) -> Replica {
    let opened = Replica::open_on(environment, options, Arc::new(Counter::default()));
    opened.await.expect("opens")
}

/// Sends one message. `None` is SEND_OK.
async fn send(replica: &Replica, body: &str) -> Option<Short> {
    let (tx, rx) = oneshot::channel();
    let proposal = Proposal {
        messages: vec![message(0, body)],
        commands: Vec::new(),
        ack: None,
        only_term: None,
        deadline: Instant::now() + SEND_TIMEOUT,
    };
    replica.propose(proposal, move |result| drop(tx.send(result)));
    rx.await.expect("an answer").expect("stored").short
}

async fn waits(replica: &Replica, for_what: &str) {
    let says = || {
        replica
            .why_waiting()
            .is_some_and(|why| why.contains(for_what))
    };
    until(for_what, says).await;
    assert!(!replica.is_serving());
}

async fn gives_up(slave: &Replica, why: &str) {
    let ended = tokio::time::timeout(PATIENCE, slave.stopped()).await;
    let ended = ended.expect("the slave stops");
    let says = matches!(&ended, RaftError::Hopeless(said) if said.contains(why));
    assert!(says, "{ended}");
}

impl Pair {
    async fn start(ack: AckLevel) -> Self {
        let dir = TempDir::new().expect("a directory");
        let machine = Machine {
            fs: SimFs::new(1),
            kv: Arc::default(),
            boots: 0,
        };
        let mut of_master = with_short_elections(options(dir.path(), &peers(1), 0));
        of_master.policy.ack = ack;
        of_master.flush_every = FlushEvery {
            interval: Duration::from_secs(3600),
            ..FlushEvery::default()
        };
        let of_slave = slave_options(&dir, 1, 1);
        let master = open_on(machine.environment(), of_master.clone()).await;
        let slave = join(of_slave.clone(), &of_master).await;
        let joined = || master.role().is_pair_master() && slave.role().is_slave();
        until("the slave has joined", joined).await;
        Self {
            dir,
            machine,
            of_master,
            of_slave,
            master,
            slave,
            acknowledged: Vec::new(),
        }
    }

    /// Sends until so many messages are acknowledged. On a busy machine the slave may be left out for a while.
    async fn send_ok(&mut self, count: usize) {
        until("the master serves", || self.master.is_serving()).await;
        let (wanted, deadline) = (self.acknowledged.len() + count, Instant::now() + PATIENCE);
        while self.acknowledged.len() < wanted {
            assert_eq!(self.slave.ended(), None);
            let terms = [&self.master, &self.slave].map(|replica| replica.role().term);
            assert!(
                Instant::now() < deadline,
                "no SEND_OK in the terms {terms:?}"
            );
            let body = format!("{:04}", self.acknowledged.len()).repeat(500);
            match send(&self.master, &body).await {
                None => self.acknowledged.push(body),
                Some(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    async fn has_all(&self, replica: &Replica) {
        until("all acknowledged messages are there", || {
            let there = bodies(replica, 0);
            self.acknowledged.iter().all(|body| there.contains(body))
        })
        .await;
    }

    /// Ends the master. Returns a second copy of the disk as it was left.
    async fn crash(&mut self, how: Crash, seed: u64) -> SimFs {
        let (next, copy) = (
            self.machine.fs.crash(how, seed),
            self.machine.fs.crash(how, seed),
        );
        // It cannot write any more.
        let _ = self.master.shutdown().await;
        self.machine.fs = next;
        if how == Crash::Power {
            self.machine.boots += 1;
            self.machine.kv = Arc::default();
        }
        copy
    }

    async fn start_master(&mut self, accept_data_loss: bool) {
        let options = ReplicaOptions {
            accept_data_loss,
            ..self.of_master.clone()
        };
        self.master = open_on(self.machine.environment(), options).await;
    }

    /// Both are down, and the master has certainly lost acknowledged messages. Returns the disk that had them.
    async fn lose_tail(&mut self) -> SimFs {
        self.send_ok(3).await;
        let earlier = self.crash(Crash::Kill, 0).await;
        self.start_master(false).await;
        self.send_ok(20).await;
        self.has_all(&self.slave).await;
        let later = self.crash(Crash::Power, 0).await;
        self.machine.fs = earlier;
        self.slave.shutdown().await.expect("closes");
        later
    }

    /// The slave starts with entries that it has stored and not applied.
    fn forget_applied(&self) {
        for derived in ["metadata", "consumequeue", "index"] {
            std::fs::remove_dir_all(self.of_slave.store_dir.join(derived)).expect("removed");
        }
    }

    async fn stop(self) {
        for replica in [self.master, self.slave] {
            replica.shutdown().await.expect("closes");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_loses_power_loses_no_acknowledged_message() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    for seed in 0..2 {
        pair.send_ok(30).await;
        pair.crash(Crash::Power, seed).await;
        pair.start_master(false).await;
        until("it serves", || pair.master.is_serving()).await;
        pair.has_all(&pair.master).await;
    }
    pair.send_ok(1).await;
    pair.has_all(&pair.slave).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_without_its_tail_waits_for_the_slave_and_gets_unapplied_entries_too() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.lose_tail().await;
    pair.start_master(false).await;
    waits(&pair.master, "--accept-data-loss").await;
    // The wait survives a restart in the same boot.
    pair.crash(Crash::Kill, 0).await;
    pair.start_master(false).await;
    waits(&pair.master, "slave1").await;

    // The slave comes back at another address.
    pair.forget_applied();
    let moved = ReplicaOptions {
        store_dir: pair.of_slave.store_dir.clone(),
        ..slave_options(&pair.dir, 2, 1)
    };
    pair.slave = open_with(moved).await;
    pair.send_ok(1).await;
    pair.has_all(&pair.master).await;
    pair.has_all(&pair.slave).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_master_serves_without_its_slave_and_says_so() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.send_ok(3).await;
    pair.slave.shutdown().await.expect("closes");
    let alone = Some(Short::SlaveNotAvailable);
    assert_eq!(send(&pair.master, "alone").await, alone);
    pair.crash(Crash::Kill, 0).await;
    pair.start_master(false).await;
    assert_eq!(send(&pair.master, "still alone").await, alone);
    pair.slave = open_with(pair.of_slave.clone()).await;
    pair.send_ok(1).await;
    pair.has_all(&pair.slave).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_keeps_what_its_master_has_given_up() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.lose_tail().await;
    pair.start_master(true).await;
    let alone = Some(Short::SlaveNotAvailable);
    assert_eq!(send(&pair.master, "in their place").await, alone);
    for has_applied in [true, false] {
        if !has_applied {
            pair.forget_applied();
        }
        pair.slave = open_with(pair.of_slave.clone()).await;
        let end = pair.slave.log().end();
        gives_up(&pair.slave, "differs from its master's").await;
        assert!(end > pair.master.log().end() && pair.slave.log().end() == end);
        assert_eq!(send(&pair.master, "not confirmed").await, alone);
        pair.slave.shutdown().await.expect("closes");
    }
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_notices_a_master_on_an_old_copy_of_its_directory() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.lose_tail().await;
    // Nothing tells the master, and it uses a term a second time.
    pair.machine.boots -= 1;
    pair.start_master(false).await;
    for _ in 0..5 {
        send(&pair.master, "in their place").await;
    }
    pair.slave = open_with(pair.of_slave.clone()).await;
    gives_up(&pair.slave, "differs from its master's").await;
    pair.has_all(&pair.slave).await;
    pair.stop().await;
}

/// In its next term the master finds the slave's last log id in its own log, and sends only later entries.
#[tokio::test(flavor = "multi_thread")]
async fn a_slave_notices_a_master_on_an_old_copy_with_a_much_longer_log() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.lose_tail().await;
    pair.machine.boots -= 1;
    pair.start_master(false).await;
    for _ in 0..100 {
        send(&pair.master, "in their place").await;
    }
    pair.master.shutdown().await.expect("closes");
    pair.start_master(false).await;
    pair.slave = open_with(pair.of_slave.clone()).await;
    gives_up(&pair.slave, "differs from its master's").await;
    pair.stop().await;
}

/// A killed master may have sent entries that it never wrote. To the slave they look like these.
#[tokio::test(flavor = "multi_thread")]
async fn a_slave_drops_unapplied_entries_for_a_master_whose_log_is_whole() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    let later = pair.lose_tail().await;
    // A master that has only failed to write entries keeps its vote. With the older one it would write others in their term.
    let vote = pair.of_master.store_dir.join("commitlog/vote");
    let bytes = later.read(&vote).expect("the vote");
    pair.machine.fs.replace(&vote, &bytes).expect("written");
    pair.acknowledged.truncate(3);
    pair.forget_applied();
    pair.machine.boots -= 1;
    pair.start_master(false).await;
    until("it serves", || pair.master.is_serving()).await;
    pair.slave = open_with(pair.of_slave.clone()).await;
    pair.send_ok(1).await;
    pair.has_all(&pair.slave).await;
    assert_eq!(pair.slave.ended(), None);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_replaces_only_messages_that_the_set_has_deleted() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.send_ok(3).await;
    pair.has_all(&pair.slave).await;
    pair.slave.shutdown().await.expect("closes");
    for _ in 0..15 {
        send(&pair.master, &"x".repeat(200_000)).await;
    }
    until("a boundary", || !pair.master.boundaries().is_empty()).await;
    let position = pair.master.boundaries()[0].position;
    pair.master.trim_alone(position);
    until("it is trimmed", || pair.master.log().start() > 0).await;
    pair.slave = open_with(pair.of_slave.clone()).await;
    gives_up(&pair.slave, "have not expired").await;
    pair.has_all(&pair.slave).await;
    pair.slave.shutdown().await.expect("closes");

    let expire = vec![Command::TrimTo { position }];
    pair.master.propose_commands(expire).await.expect("applied");
    pair.slave = open_with(pair.of_slave.clone()).await;
    pair.send_ok(1).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_elected_slave_acknowledges_as_its_master_did() {
    let mut pair = Pair::start(AckLevel::Leader).await;
    let second = join(slave_options(&pair.dir, 2, 2), &pair.of_master).await;
    let slaves = [pair.slave.clone(), second.clone()];
    let votes = |slave: &Replica| slave.role().voters.len() == 3 && slave.role().settled;
    until("all vote", || slaves.iter().all(votes)).await;
    let ids = second
        .role()
        .members
        .iter()
        .map(|m| m.broker_id)
        .collect::<Vec<_>>();
    assert_eq!(ids, [3, 1, 2], "the master makes way for each brokerId");
    pair.crash(Crash::Kill, 0).await;
    let as_master = |slave: &Replica| {
        slave.is_serving() && slave.shared().proposer.ack_level() == AckLevel::Leader
    };
    until("a slave leads", || slaves.iter().any(as_master)).await;

    // A master's file names no replica.
    let wiped = with_short_elections(newcomer(pair.dir.path(), 3));
    pair.master = join(wiped, &pair.of_slave).await;
    until("the wiped master has its old place", || {
        let role = pair.master.role();
        role.members.len() == 3 && role.voters.contains(&role.me.node_id)
    })
    .await;
    assert_eq!(pair.master.role().me.name, "n0");
    let prefers = |slave: &Replica| slave.next_hand_over().why.starts_with("n0 should lead");
    until("it is preferred", || {
        slaves.iter().any(prefers) || pair.master.is_serving()
    })
    .await;
    second.shutdown().await.expect("closes");
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_joins_an_older_set_after_its_upgrade() {
    let dir = TempDir::new().expect("a directory");
    let of_master = options(dir.path(), &peers(1), 0);
    let older = Environment {
        newest_version: version::SLAVES - 1,
        ..Environment::real()
    };
    let master = open_on(older, of_master.clone()).await;
    until("it is founded", || master.state().set_version() > 0).await;
    let slave = join(slave_options(&dir, 1, 1), &of_master).await;
    waits(&slave, "finalizeUpgrade").await;
    master.shutdown().await.expect("closes");
    let master = open_with(of_master).await;
    until("it serves", || master.is_serving()).await;
    assert_eq!(master.role().members.len(), 1);
    master.finalize_upgrade().await.expect("raised");
    until("it has joined", || slave.role().is_slave()).await;
    for replica in [master, slave] {
        replica.shutdown().await.expect("closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_lost_power_uses_no_queue_offset_again() {
    let end = |replica: &Replica| replica.queue_range("T", 0).map_or(0, |(_, max)| max);
    for accept_data_loss in [false, true] {
        let mut pair = Pair::start(AckLevel::Majority).await;
        pair.send_ok(3).await;
        pair.slave.shutdown().await.expect("closes");
        let earlier = pair.crash(Crash::Kill, 0).await;
        pair.start_master(false).await;
        for _ in 0..5 {
            send(&pair.master, "read and lost").await;
        }
        let consumed = end(&pair.master);
        assert!(consumed < MIN_JUMP, "a killed master leaves no gap");
        pair.crash(Crash::Power, 0).await;
        pair.machine.fs = earlier;
        pair.start_master(accept_data_loss).await;
        if !accept_data_loss {
            waits(&pair.master, "slave1").await;
            pair.crash(Crash::Kill, 0).await;
            pair.start_master(false).await;
            pair.slave = open_with(pair.of_slave.clone()).await;
        }
        until("it serves", || pair.master.is_serving()).await;
        let first = end(&pair.master);
        assert!(first >= MIN_JUMP);
        send(&pair.master, "new").await;
        let next = pair.master.read_queue("T", 0, consumed, 1).expect("reads");
        assert_eq!(next[0].queue_offset, first);
        if !accept_data_loss {
            until("the slave has the gap", || end(&pair.slave) == first + 1).await;
            pair.slave.shutdown().await.expect("closes");
        }
        pair.master.shutdown().await.expect("closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_swap_keeps_the_old_master_as_the_slave() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.send_ok(1).await;
    let slave = pair.slave.role().me.node_id;
    pair.slave.shutdown().await.expect("closes");
    let (raft, _) = pair.master.shared().core.get().expect("a core").clone();
    let swap = MembershipChange::ReplaceAllVoters([slave].into());
    tokio::select! {
        done = raft.change_membership(swap, true) => panic!("committed without the slave: {done:?}"),
        () = until("both vote", || pair.master.role().voters.len() == 2) => {}
    }
    pair.slave = open_with(pair.of_slave.clone()).await;
    until("the roles are swapped", || {
        let is_master = pair.slave.is_serving() && pair.slave.role().is_pair_master();
        is_master && pair.master.role().is_slave()
    })
    .await;
    pair.master.shutdown().await.expect("closes");
    let alone = Some(Short::SlaveNotAvailable);
    assert_eq!(send(&pair.slave, "on one disk").await, alone);
    pair.slave.shutdown().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_that_lost_power_votes_for_the_master_of_an_interrupted_swap() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.send_ok(1).await;
    let slave = pair.slave.role().me.node_id;
    pair.slave.shutdown().await.expect("closes");
    std::fs::write(pair.of_slave.store_dir.join("quarantine"), "").expect("written");
    let (raft, _) = pair.master.shared().core.get().expect("a core").clone();
    let swap = MembershipChange::ReplaceAllVoters([slave].into());
    tokio::select! {
        done = raft.change_membership(swap, true) => panic!("committed without the slave: {done:?}"),
        () = until("both vote", || pair.master.role().voters.len() == 2) => {}
    }
    pair.master.shutdown().await.expect("closes");
    pair.start_master(false).await;
    pair.slave = open_with(pair.of_slave.clone()).await;
    let is_master = || pair.slave.is_serving() && pair.slave.role().is_pair_master();
    until("the roles are swapped", is_master).await;
    pair.has_all(&pair.slave).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_master_stops_leading_when_the_new_one_dies_before_it_leads() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.send_ok(1).await;
    let shared = pair.master.shared().clone();
    let no_transfer = shared.changing.lock().await;
    let (raft, _) = shared.core.get().expect("a core");
    let swap = MembershipChange::ReplaceAllVoters([pair.slave.role().me.node_id].into());
    raft.change_membership(swap, true).await.expect("committed");
    pair.slave.shutdown().await.expect("closes");
    drop(no_transfer);
    let can_be_promoted = || pair.master.is_slave_without_master();
    until("it is a slave without a master", can_be_promoted).await;
    pair.slave = open_with(pair.of_slave.clone()).await;
    until("the new master serves", || pair.slave.is_serving()).await;
    pair.has_all(&pair.slave).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_master_stops_leading_when_the_new_one_dies_between_the_halves_of_a_swap() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.send_ok(1).await;
    let shared = pair.master.shared().clone();
    let no_change = shared.changing.lock().await;
    let (raft, _) = shared.core.get().expect("a core");
    let slave = pair.slave.role().me.node_id;
    for voters in [2, 1] {
        pair.slave.shutdown().await.expect("closes");
        let swap = MembershipChange::ReplaceAllVoters([slave].into());
        tokio::select! {
            done = raft.change_membership(swap, true) => panic!("ended without the slave: {done:?}"),
            () = until("it is appended", || pair.master.role().voters.len() == voters) => {}
        }
        if voters == 2 {
            pair.slave = open_with(pair.of_slave.clone()).await;
            let is_applied =
                || crate::members::membership::applied_membership(&shared, raft, 0).is_ok();
            until("the first half is applied", is_applied).await;
            assert!(!pair.master.is_serving(), "it is losing its vote");
        }
    }
    drop(no_change);
    let can_be_promoted = || pair.master.is_slave_without_master();
    until("it is a slave without a master", can_be_promoted).await;
    pair.slave = open_with(pair.of_slave.clone()).await;
    until("the new master serves", || pair.slave.is_serving()).await;
    pair.has_all(&pair.slave).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_sync_replicas_two_counts_for_a_bootstrapped_set_once_it_has_had_a_slave() {
    for ack in [AckLevel::Majority, AckLevel::All] {
        let dir = TempDir::new().expect("a directory");
        let mut of_master = options(dir.path(), &peers(1), 0);
        (of_master.policy.ack, of_master.policy.needs_second_copy) = (ack, true);
        let master = open_with(of_master.clone()).await;
        assert_eq!(send(&master, "as ever").await, None);
        let slave = join(slave_options(&dir, 1, 1), &of_master).await;
        let logged = || master.state().kv(NAMESPACE, "ack").is_some();
        until("the guarantees are in the log", logged).await;
        until("the slave has joined", || master.role().members.len() == 2).await;
        slave.shutdown().await.expect("closes");
        master
            .remove_replica("slave1", true)
            .await
            .expect("removed");
        until("it is alone", || master.role().members.len() == 1).await;
        let alone = Some(Short::SlaveNotAvailable);
        assert_eq!(send(&master, "on one disk").await, alone);
        master.shutdown().await.expect("closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_that_is_restarted_with_a_masters_settings_stays_a_slave() {
    let mut pair = Pair::start(AckLevel::Majority).await;
    pair.send_ok(1).await;
    pair.has_all(&pair.slave).await;
    pair.slave.shutdown().await.expect("closes");
    pair.master.shutdown().await.expect("closes");
    pair.of_slave.policy = Policy::default();
    let slave = open_with(pair.of_slave.clone()).await;
    until("it knows its role", || slave.role().is_slave()).await;
    // A voter would have campaigned by then.
    tokio::time::sleep(pair.of_slave.election_max * 3).await;
    assert!(slave.role().is_slave() && !slave.is_serving());
    pair.has_all(&slave).await;
    slave.shutdown().await.expect("closes");
}
