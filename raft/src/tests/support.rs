//! What the tests share: options for small fast sets, messages, an observer that counts.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raftmq_remoting::ByteStr;
use raftmq_remoting::message::{NewMessage, body_crc};
use raftmq_store::version::NEWEST;
use tokio::sync::oneshot;

pub use super::free_port::free_port;
use crate::log::applied::Observer;
use crate::log::proposal::Proposal;
use crate::options::{AckLevel, FlushEvery, FlushMode, Member, Peer, Policy, ReplicaOptions};
use crate::replica::Replica;
use crate::{Arrived, ChangeError, PlacedMessage, ProposeError};

/// Longest wait for something that must happen. Only a failing test waits so long, so it can be generous.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// How long a send may wait for a leader and for its acknowledgement. Several fit into [`PATIENCE`].
pub const SEND_TIMEOUT: Duration = Duration::from_secs(15);

/// The longest election timeout of [`options`]. The lease is nearly as long, so a busy machine does not change the leader.
/// Founding does not wait for it: the first founder campaigns at once. Replacing a leader takes this time.
pub const ELECTION_MAX: Duration = Duration::from_secs(4);

/// The same of [`with_short_elections`].
pub const SHORT_ELECTION_MAX: Duration = Duration::from_millis(1500);

/// Counts what was applied.
#[derive(Default)]
pub struct Counter(pub AtomicUsize);

impl Observer for Counter {
    fn messages_applied(&self, arrived: &[Arrived]) {
        self.0.fetch_add(arrived.len(), Ordering::SeqCst);
    }
    fn topics_changed(&self) {}
    fn groups_changed(&self) {}
    fn timers_changed(&self) {}
}

/// Peers n0..n(count-1) on free ports.
pub fn peers(count: usize) -> Vec<Peer> {
    (0..count)
        .map(|i| Peer {
            name: format!("n{i}"),
            addr: format!("127.0.0.1:{}", free_port()),
        })
        .collect()
}

/// Options of one replica of a set.
pub fn options(dir: &Path, peers: &[Peer], nth: usize) -> ReplicaOptions {
    let own = &peers[nth];
    ReplicaOptions {
        store_dir: dir.join(&own.name),
        segment_size: 1024 * 1024,
        flush: FlushMode::Async,
        flush_every: FlushEvery {
            interval: Duration::from_millis(100),
            ..FlushEvery::default()
        },
        warm_segments: false,
        scrub_rate: 8 << 20,
        catch_up_rate: 0,
        accept_data_loss: false,
        cluster: "TestCluster".into(),
        set: "broker-t".into(),
        self_name: own.name.clone(),
        peers: peers.to_vec(),
        bootstrap: peers.len() == 1,
        peer_bind: own.addr.parse().expect("an address"),
        peer_secret: None,
        peer_advertise: own.addr.clone(),
        former_peer: None,
        client_advertise: format!("127.0.0.1:{}", 20_000 + nth),
        policy: Policy::default(),
        // Also the time within which a heartbeat must be answered to renew the lease.
        heartbeat: Duration::from_millis(150),
        election_min: ELECTION_MAX * 3 / 4,
        election_max: ELECTION_MAX,
        ack_timeout: SEND_TIMEOUT,
        waiting_room: SEND_TIMEOUT,
        waiting_room_bytes: 16 * 1024 * 1024,
    }
}

/// For tests that wait for several elections. They must cope with one more than they cause.
pub fn with_short_elections(options: ReplicaOptions) -> ReplicaOptions {
    ReplicaOptions {
        election_min: SHORT_ELECTION_MAX / 2,
        election_max: SHORT_ELECTION_MAX,
        ..options
    }
}

/// Opens one replica.
pub async fn open(dir: &Path, peers: &[Peer], nth: usize) -> Replica {
    open_with(options(dir, peers, nth)).await
}

/// Opens a replica with these options.
pub async fn open_with(options: ReplicaOptions) -> Replica {
    Replica::open(options, Arc::new(Counter::default()))
        .await
        .expect("opens")
}

/// Opens all replicas of a set.
pub async fn open_all(dir: &Path, peers: &[Peer]) -> Vec<Option<Replica>> {
    open_all_with(dir, peers, |options| options).await
}

/// Opens all replicas of a set with changed options.
pub async fn open_all_with(
    dir: &Path,
    peers: &[Peer],
    change: impl Fn(ReplicaOptions) -> ReplicaOptions,
) -> Vec<Option<Replica>> {
    let mut replicas = Vec::new();
    for nth in 0..peers.len() {
        replicas.push(Some(open_with(change(options(dir, peers, nth))).await));
    }
    replicas
}

/// A message to topic `T`.
pub fn message(queue_id: i32, body: &str) -> NewMessage {
    let body = Bytes::copy_from_slice(body.as_bytes());
    NewMessage {
        topic: ByteStr::from("T"),
        queue_id,
        flag: 0,
        sys_flag: 0,
        born_timestamp: 1,
        born_host: ([127, 0, 0, 1], 1).into(),
        store_host: ([127, 0, 0, 1], 2).into(),
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body_crc: body_crc(&body),
        body,
        properties: Bytes::from_static(b"TAGS\x01a\x02"),
    }
}

/// Proposes messages and waits.
pub async fn send(
    replica: &Replica,
    messages: Vec<NewMessage>,
    ack: Option<AckLevel>,
) -> Result<Vec<PlacedMessage>, ProposeError> {
    let (tx, rx) = oneshot::channel();
    let proposal = Proposal {
        messages,
        commands: Vec::new(),
        ack,
        only_term: None,
        deadline: Instant::now() + SEND_TIMEOUT,
    };
    replica.propose(proposal, move |result| {
        let _ = tx.send(result);
    });
    rx.await.expect("an answer").map(|stored| stored.placed)
}

/// Waits until a condition holds.
pub async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until one of the replicas serves; its place in the list.
pub async fn serving(replicas: &[Option<Replica>]) -> usize {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let found = replicas
            .iter()
            .position(|r| r.as_ref().is_some_and(Replica::is_serving));
        if let Some(nth) = found {
            return nth;
        }
        assert!(Instant::now() < deadline, "no leader");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// As [`serving`], for a new set whose replicas all run: also waits until each knows the leader and has applied the set's
/// version, which is the last entry of the founding.
pub async fn founded(replicas: &[Option<Replica>]) -> usize {
    let ready = |r: &Replica| r.role().leader.is_some() && r.state().set_version() == NEWEST;
    until("the set is founded", || {
        replicas.iter().flatten().all(ready)
    })
    .await;
    serving(replicas).await
}

/// Sends until it is acknowledged, wherever the leader is. After an election the message may be stored twice.
pub async fn send_somewhere(replicas: &[Option<Replica>], body: &str) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let leader = serving(replicas).await;
        let replica = replicas[leader].as_ref().expect("runs");
        match send(replica, vec![message(0, body)], None).await {
            Ok(_) => return,
            Err(error) => assert!(Instant::now() < deadline, "{body}: {error}"),
        }
    }
}

/// Transfers leadership. Asks again while that is refused: on a busy machine the target may answer late, or lag.
pub async fn transfer(leader: &Replica, to: Option<&str>) -> Member {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match leader.transfer_leader(to).await {
            Err(ChangeError::Refused(why)) => assert!(Instant::now() < deadline, "{why}"),
            result => return result.expect("handed over"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Bodies of a queue, as consumers read them.
pub fn bodies(replica: &Replica, queue_id: i32) -> Vec<String> {
    let (min, max) = replica.queue_range("T", queue_id).unwrap_or((0, 0));
    read_bodies(replica, queue_id, min..max).expect("reads")
}

/// As [`bodies`], for these offsets.
pub fn read_bodies(
    replica: &Replica,
    queue_id: i32,
    offsets: std::ops::Range<i64>,
) -> raftmq_store::Result<Vec<String>> {
    let entries = replica.read_queue("T", queue_id, offsets.start, offsets.count())?;
    let body = |entry: &crate::QueueEntry| {
        let bytes = replica.read_record(entry.physical_offset, entry.size)?;
        let view = raftmq_remoting::message::StoredRecord::parse(&bytes).expect("a record");
        assert_eq!(
            (view.queue_offset(), view.physical_offset()),
            (entry.queue_offset, entry.physical_offset)
        );
        Ok(String::from_utf8_lossy(view.body()).into_owned())
    };
    entries.iter().map(body).collect()
}
