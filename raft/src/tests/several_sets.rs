//! Three processes that each hold one replica of three sets, on one peer port each.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_store::testing::{Fault, FaultyFs};
use raftmq_store::vfs::RealFs;
use raftmq_store::{Arrived, Env, version};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;

use super::support::{
    Counter, PATIENCE, bodies, founded, options, peers, send_somewhere, serving, until,
    with_short_elections,
};
use crate::environment::peer_secret::PeerSecret;
use crate::environment::peer_stream::{PeerStream, Purpose};
use crate::environment::{Environment, Net};
use crate::log::applied::Observer;
use crate::options::Peer;
use crate::replica::Replica;
use crate::rescue::Source;
use crate::wire::Call;
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::dial;
use crate::{RaftError, ReplicaOptions};

const SETS: [&str; 3] = ["broker-a", "broker-b", "broker-c"];
const SECRET: &str = "the secret of all these sets";

/// The sets and the processes that hold them.
struct Cluster {
    dir: TempDir,
    peers: Vec<Peer>,
    /// One for each process; `None` while it is dead.
    processes: Vec<Option<Environment>>,
    /// By set, then by process.
    replicas: Vec<Vec<Option<Replica>>>,
}

fn set_options(dir: &Path, peers: &[Peer], set: usize, process: usize) -> ReplicaOptions {
    ReplicaOptions {
        set: SETS[set].into(),
        ..with_short_elections(options(&dir.join(SETS[set]), peers, process))
    }
}

impl Cluster {
    async fn start() -> Self {
        Self::start_on([(); 3].map(|()| Environment::for_sets(3))).await
    }

    async fn start_on(processes: [Environment; 3]) -> Self {
        let mut cluster = Self {
            dir: tempfile::tempdir().expect("temp dir"),
            peers: peers(3),
            processes: processes.map(Some).into(),
            replicas: vec![vec![None, None, None]; 3],
        };
        for process in 0..3 {
            for set in 0..3 {
                cluster.open(set, process).await;
            }
        }
        for replicas in &cluster.replicas {
            founded(replicas).await;
        }
        cluster
    }

    async fn try_open(&self, set: usize, process: usize) -> Result<Replica, RaftError> {
        let options = set_options(self.dir.path(), &self.peers, set, process);
        let environment = self.processes[process].clone().expect("it runs");
        Replica::open_on(environment, options, Arc::new(Counter::default())).await
    }

    async fn open(&mut self, set: usize, process: usize) {
        let opened = self.try_open(set, process).await;
        self.replicas[set][process] = Some(opened.expect("opens"));
    }

    /// Sends until it is acknowledged.
    async fn send(&self, set: usize, body: &str) {
        send_somewhere(&self.replicas[set], body).await;
    }

    /// Waits until a replica has all of these.
    async fn has(&self, set: usize, process: usize, sent: &[&str]) {
        let replica = self.replicas[set][process].as_ref().expect("runs");
        until("it has caught up", || {
            let found = bodies(replica, 0);
            sent.iter().all(|body| found.iter().any(|b| b == body))
        })
        .await;
    }

    /// Ends all replicas. Those of other tests would be slower otherwise.
    async fn end(self) {
        for replica in self.replicas.into_iter().flatten().flatten() {
            replica.shutdown().await.expect("closes");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_process_is_replaced_in_every_set_and_comes_back() {
    let mut cluster = Cluster::start().await;
    for set in 0..3 {
        cluster.send(set, "before").await;
    }
    let dead = serving(&cluster.replicas[0]).await;
    for replicas in &mut cluster.replicas {
        replicas[dead] = None;
    }
    cluster.processes[dead] = None;
    for set in 0..3 {
        cluster.send(set, "without it").await;
    }
    cluster.processes[dead] = Some(Environment::for_sets(3));
    for set in 0..3 {
        let deadline = Instant::now() + PATIENCE;
        // The dead process may still hold its files for a moment.
        cluster.replicas[set][dead] = loop {
            match cluster.try_open(set, dead).await {
                Ok(replica) => break Some(replica),
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        cluster.has(set, dead, &["before", "without it"]).await;
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_leaves_a_process_and_comes_back_while_the_others_serve() {
    let mut cluster = Cluster::start().await;
    for round in ["first", "second"] {
        cluster.send(0, round).await;
        let gone = cluster.replicas[0][0].take().expect("runs");
        gone.shutdown().await.expect("closes");
        for set in 0..3 {
            cluster.send(set, "meanwhile").await;
        }
        // Somebody may still hold the old replica.
        cluster.open(0, 0).await;
        assert!(gone.role().term > 0);
        cluster.has(0, 0, &[round, "meanwhile"]).await;
        cluster.has(1, 0, &["meanwhile"]).await;
    }
    // When all have left, nothing runs in the process, and its port is free.
    let process = cluster.processes[0].take().expect("runs");
    let runtime = process.process.runtime().expect("runs").metrics();
    for replicas in &mut cluster.replicas {
        let gone = replicas[0].take().expect("runs");
        gone.shutdown().await.expect("closes");
    }
    let port = std::net::TcpListener::bind(&cluster.peers[0].addr);
    port.expect("is free");
    until("its tasks have ended", || runtime.num_alive_tasks() == 0).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_hangs_or_fails_stops_its_set_alone() {
    let mut cluster = Cluster::start().await;
    let leader = serving(&cluster.replicas[0]).await;
    let process = cluster.processes[leader].clone().expect("runs");
    // The same process, and another disk for the first set.
    let gone = cluster.replicas[0][leader].take().expect("runs");
    gone.shutdown().await.expect("closes");
    let disk = Arc::new(FaultyFs::new(Arc::new(RealFs)));
    let on_it = Environment {
        storage: Env {
            fs: disk.clone(),
            ..process.storage.clone()
        },
        ..process
    };
    let options = set_options(cluster.dir.path(), &cluster.peers, 0, leader);
    let opened = Replica::open_on(on_it, options, Arc::new(Counter::default())).await;
    let on_it = opened.expect("opens");
    cluster.replicas[0][leader] = Some(on_it.clone());
    cluster.send(0, "before").await;
    cluster.has(0, leader, &["before"]).await;

    disk.arm(Fault::Hang);
    for round in ["1", "2", "3"] {
        for set in 0..3 {
            cluster.send(set, round).await;
        }
    }
    // Also those that this process leads.
    for (set, name) in SETS.iter().enumerate().skip(1) {
        let here = cluster.replicas[set][leader].clone().expect("runs");
        let to = here.role().me.name.clone();
        let deadline = Instant::now() + PATIENCE;
        while !here.is_serving() {
            let now = serving(&cluster.replicas[set]).await;
            let now = cluster.replicas[set][now].as_ref().expect("runs");
            let _ = now.transfer_leader(Some(&to)).await;
            assert!(Instant::now() < deadline, "it does not lead {name}");
        }
        cluster.send(set, "beside a disk that hangs").await;
    }
    disk.heal();
    cluster.has(0, leader, &["1", "2", "3"]).await;

    disk.arm(Fault::Write { after: 0 });
    cluster.send(0, "after a failed write").await;
    let ended = tokio::time::timeout(PATIENCE, on_it.stopped()).await;
    ended.expect("its replica has ended");
    for set in 0..3 {
        cluster.send(set, "beside a dead disk").await;
    }
    // The process opens the set again.
    let _ = on_it.shutdown().await;
    cluster.open(0, leader).await;
    cluster.has(0, leader, &["beside a dead disk"]).await;
    cluster.end().await;
}

/// Notes the connections that it gets.
#[derive(Default)]
struct Door(Mutex<Vec<PeerStream>>);

impl Observer for Door {
    fn messages_applied(&self, _: &[Arrived]) {}
    fn topics_changed(&self) {}
    fn groups_changed(&self) {}
    fn timers_changed(&self) {}
    fn forwarding(&self, over: PeerStream) {
        self.0.lock().push(over);
    }
}

/// Opens sets of one replica in one process, at one port. Returns its address.
async fn open_alone(
    dir: &Path,
    peer_secret: &PeerSecret,
    doors: &[Arc<Door>],
) -> (Vec<Replica>, Environment, String) {
    let (peers, process, mut replicas) = (peers(1), Environment::for_sets(2), Vec::new());
    for (set, door) in doors.iter().enumerate() {
        let options = ReplicaOptions {
            peer_secret: Some(peer_secret.clone()),
            ..set_options(dir, &peers, set, 0)
        };
        let opened = Replica::open_on(process.clone(), options, door.clone()).await;
        replicas.push(opened.expect("opens"));
    }
    (replicas, process, peers[0].addr.clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_reaches_the_set_that_it_names_or_else_the_first_one() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peer_secret = PeerSecret::new(&[SECRET], true).expect("a good secret");
    let doors = [(); 2].map(|()| Arc::new(Door::default()));
    let (replicas, _process, addr) = open_alone(dir.path(), &peer_secret, &doors).await;
    let net = Net::Tcp(Some(peer_secret.clone()));
    let mut client = dial(&net, &addr, PATIENCE).await.expect("answers");

    // The message names the set, and the metadata do not.
    for (set, replica) in SETS.iter().zip(&replicas) {
        until("it is founded", || replica.cluster_id().is_some()).await;
        let hello = pb::HelloRequest {
            set: (*set).into(),
            ..Default::default()
        };
        let answer = client.hello(hello).await.expect("answers").into_inner();
        assert_eq!(Some(answer.cluster_id), replica.cluster_id(), "{set}");
    }
    let stranger = pb::HelloRequest {
        set: "broker-z".into(),
        ..Default::default()
    };
    let refused = client.hello(stranger).await.expect_err("not here");
    assert_eq!(refused.code(), tonic::Code::PermissionDenied);
    // Nothing names a set.
    let copied = Source::connect(&addr, Some(&peer_secret), None)
        .await
        .expect("answers");
    assert_eq!(copied.set, SETS[0]);
    // The metadata name the set.
    let call = |set: &str, replica: &Replica| Call {
        set: set.into(),
        cluster_id: replica.cluster_id().expect("founded"),
        from: 1,
        to: 1,
        compatibility: Arc::new(Compatibility::own(1024 * 1024, version::NEWEST)),
    };
    for (set, replica) in SETS.iter().zip(&replicas) {
        let signed = call(set, replica).sign(pb::StandingRequest::default());
        client.standing(signed.expect("signs")).await.expect(set);
    }
    let signed = call("broker-z", &replicas[0]).sign(pb::StandingRequest::default());
    let refused = client.standing(signed.expect("signs")).await;
    assert_eq!(
        refused.expect_err("not here").code(),
        tonic::Code::Unavailable
    );

    // Connections with requests of clients.
    let connect = async |peer_secret: &PeerSecret, set: &str| {
        let connected = peer_secret.connect(&addr, Purpose::Clients, set).await;
        let mut stream = connected.expect("connects");
        stream.write_all(b"x").await.expect("writes");
        stream
    };
    let got = || [0, 1].map(|door: usize| doors[door].0.lock().len());
    let _first = connect(&peer_secret, SETS[1]).await;
    until("the second set has it", || got() == [0, 1]).await;
    let _nobody = connect(&peer_secret, "broker-z").await;
    let _second = connect(&peer_secret, SETS[0]).await;
    until("the first set has it", || got() == [1, 1]).await;
    for replica in replicas {
        replica.shutdown().await.expect("closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_with_different_secrets_do_not_share_a_port() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peer_secret = |secret| PeerSecret::new(&[secret], true).expect("a good secret");
    let door = [Arc::new(Door::default())];
    let (replicas, process, addr) = open_alone(dir.path(), &peer_secret(SECRET), &door).await;
    let at = |addr: &str, secret| {
        let peer = Peer {
            name: "n0".into(),
            addr: addr.to_owned(),
        };
        let options = ReplicaOptions {
            peer_secret: Some(peer_secret(secret)),
            ..set_options(dir.path(), &[peer], 1, 0)
        };
        Replica::open_on(process.clone(), options, Arc::new(Door::default()))
    };
    let other = "the secret of another set";
    let refused = at(&addr, other).await.err().expect("refused").to_string();
    assert!(refused.contains("another secret"), "{refused}");

    // With a port of its own, its secret is asked for everywhere.
    let own = peers(1).remove(0).addr;
    let another = at(&own, other).await.expect("opens");
    let says = async |addr: &str, secret| {
        let net = Net::Tcp(Some(peer_secret(secret)));
        let mut client = dial(&net, addr, PATIENCE).await.expect("answers");
        let hello = pb::HelloRequest {
            set: SETS[1].into(),
            ..Default::default()
        };
        client.hello(hello).await.map(|_| ()).map_err(|s| s.code())
    };
    assert_eq!(says(&own, other).await, Ok(()));
    assert_eq!(
        says(&addr, SECRET).await,
        Err(tonic::Code::PermissionDenied)
    );
    for replica in replicas.iter().chain([&another]) {
        replica.shutdown().await.expect("closes");
    }
}
