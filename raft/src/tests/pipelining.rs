//! Sends while entries or their responses are held on the network, and heartbeats pass.

use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::membership::newcomer;
use super::support::{
    bodies, founded, message, open_with, options, peers, send, serving, transfer, until,
};
use crate::log::async_backlog::MAX_AGE;
use crate::options::{AckLevel, Policy, ReplicaOptions};
use crate::replica::Replica;

/// Time for something that must not happen.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Entries,
    Responses,
}

type Held = watch::Receiver<Option<Direction>>;

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    direction: Option<Direction>,
    mut held: Held,
) -> std::io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    while let read @ 1.. = from.read(&mut buffer).await? {
        let _ = held
            .wait_for(|held| held.is_none() || *held != direction)
            .await;
        to.write_all(&buffer[..read]).await?;
    }
    to.shutdown().await
}

async fn relay(listener: TcpListener, to: String, held: Held) {
    while let Ok((mut near, _)) = listener.accept().await {
        let (to, held) = (to.clone(), held.clone());
        tokio::spawn(async move {
            let (mut far, mut first) = (TcpStream::connect(to).await?, [1]);
            near.set_nodelay(true)?;
            far.set_nodelay(true)?;
            near.peek(&mut first).await?;
            let of = |direction| (first == [0]).then_some(direction);
            let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
            tokio::try_join!(
                copy(from_near, to_far, of(Direction::Entries), held.clone()),
                copy(from_far, to_near, of(Direction::Responses), held),
            )
        });
    }
}

async fn put_behind_relay(addr: &mut String, held: Held) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let front = listener.local_addr().expect("an address").to_string();
    tokio::spawn(relay(listener, std::mem::replace(addr, front), held));
}

struct Set {
    leader: Replica,
    followers: Vec<Option<Replica>>,
    held: watch::Sender<Option<Direction>>,
    _dir: TempDir,
}

impl Set {
    async fn holding(direction: Direction) -> Self {
        let (dir, listening) = (tempfile::tempdir().expect("temp dir"), peers(3));
        let (mut known, held) = (listening.clone(), watch::Sender::new(None));
        for peer in &mut known {
            put_behind_relay(&mut peer.addr, held.subscribe()).await;
        }
        let mut followers = Vec::new();
        for (nth, own) in known.iter().enumerate() {
            let options = ReplicaOptions {
                peers: known.clone(),
                peer_advertise: own.addr.clone(),
                ..options(dir.path(), &listening, nth)
            };
            followers.push(Some(open_with(options).await));
        }
        let leader = founded(&followers).await;
        let leader = followers[leader].take().expect("runs");
        // Afterwards openraft no longer searches for the end of the followers' logs.
        let everywhere = send(&leader, vec![message(1, "first")], Some(AckLevel::All));
        everywhere.await.expect("is stored");
        held.send_replace(Some(direction));
        Self {
            leader,
            followers,
            held,
            _dir: dir,
        }
    }

    /// Returns when the message is in the leader's log. The task ends with its acknowledgement.
    async fn append(&self, body: &'static str, ack: AckLevel) -> JoinHandle<()> {
        let (leader, before) = (self.leader.clone(), log_end(&self.leader));
        let acknowledged = tokio::spawn(async move {
            send(&leader, vec![message(0, body)], Some(ack))
                .await
                .expect("is stored");
        });
        until("the entry is appended", || log_end(&self.leader) > before).await;
        acknowledged
    }

    async fn send_async(&self, body: &'static str) {
        self.append(body, AckLevel::Leader)
            .await
            .await
            .expect("is acknowledged");
    }

    /// Asserts that the task ends only when the network is released.
    async fn release_for<T>(&self, task: JoinHandle<T>) -> T {
        tokio::time::sleep(PAUSE).await;
        assert!(!task.is_finished());
        self.held.send_replace(None);
        task.await.expect("succeeds")
    }

    async fn bodies_of_next_leader(&self) -> Vec<String> {
        let next = &self.followers[serving(&self.followers).await];
        bodies(next.as_ref().expect("runs"), 0)
    }

    async fn stop(self) {
        for replica in self.followers.iter().flatten().chain([&self.leader]) {
            replica.shutdown().await.expect("closes");
        }
    }
}

fn log_end(replica: &Replica) -> u64 {
    replica.shared().store.log.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_reach_the_followers_without_any_response() {
    let set = Set::holding(Direction::Responses).await;
    let mut last = None;
    for _ in 0..20 {
        last = Some(set.append("sync", AckLevel::Majority).await);
        let has_it = |follower| log_end(follower) == log_end(&set.leader);
        until("a follower has it", || {
            set.followers.iter().flatten().any(has_it)
        })
        .await;
    }
    set.release_for(last.expect("was sent")).await;
    assert_eq!(bodies(&set.leader, 0).len(), 20);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_async_send_waits_for_no_follower_until_the_backlog_is_old() {
    let set = Set::holding(Direction::Entries).await;
    let earlier = set.append("sync", AckLevel::Majority).await;
    set.send_async("async").await;
    assert!(!earlier.is_finished() && bodies(&set.leader, 0).is_empty());
    tokio::time::sleep(MAX_AGE).await;
    let (bytes, age) = set.leader.async_backlog();
    assert!(bytes > 0 && age >= MAX_AGE);
    set.release_for(set.append("slowed", AckLevel::Leader).await)
        .await;
    assert_eq!(bodies(&set.leader, 0), ["sync", "async", "slowed"]);
    assert_eq!(set.leader.async_backlog(), (0, Duration::ZERO));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_async_send_beyond_the_byte_limit_waits_for_its_commit() {
    let set = Set::holding(Direction::Entries).await;
    set.leader.set_policy(Policy {
        async_max_uncommitted: 50,
        ..Policy::default()
    });
    set.release_for(set.append("slowed", AckLevel::Leader).await)
        .await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_waits_for_acknowledged_async_sends() {
    let set = Set::holding(Direction::Entries).await;
    set.send_async("async").await;
    let leader = set.leader.clone();
    set.release_for(tokio::spawn(async move { transfer(&leader, None).await }))
        .await;
    assert_eq!(set.bodies_of_next_leader().await, ["async"]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_without_a_transfer_waits_for_acknowledged_async_sends() {
    let set = Set::holding(Direction::Entries).await;
    set.send_async("async").await;
    let leader = set.leader.clone();
    let stopped = set.release_for(tokio::spawn(async move { leader.shutdown().await }));
    stopped.await.expect("closes");
    assert_eq!(set.leader.async_backlog().0, 0);
    assert_eq!(set.bodies_of_next_leader().await, ["async"]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_master_waits_for_its_slave() {
    let (dir, held) = (
        tempfile::tempdir().expect("temp dir"),
        watch::Sender::new(None),
    );
    let of_master = options(dir.path(), &peers(1), 0);
    let leader = open_with(of_master.clone()).await;
    founded(&[Some(leader.clone())]).await;
    let mut of_slave = newcomer(dir.path(), 1);
    of_slave.policy.slave_id = Some(1);
    put_behind_relay(&mut of_slave.peer_advertise, held.subscribe()).await;
    let slave = open_with(of_slave).await;
    slave.suggest_peers(vec![of_master.peer_advertise]);
    until("the slave has joined", || {
        leader.role().is_pair_master() && log_end(&slave) == log_end(&leader)
    })
    .await;
    held.send_replace(Some(Direction::Entries));
    let set = Set {
        leader: leader.clone(),
        followers: vec![Some(slave.clone())],
        held,
        _dir: dir,
    };
    set.send_async("async").await;
    let end = log_end(&leader);
    let stopped = set.release_for(tokio::spawn(async move { leader.shutdown().await }));
    stopped.await.expect("closes");
    assert!(log_end(&slave) >= end);
    set.stop().await;
}
