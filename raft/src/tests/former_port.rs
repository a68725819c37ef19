//! A set that had a process of its own moves to the peer port that all sets of a process share.

use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::support::{Counter, bodies, founded, message, options, peers, send, serving, until};
use crate::ReplicaOptions;
use crate::environment::Environment;
use crate::options::Peer;
use crate::replica::Replica;

async fn open(process: &Environment, options: ReplicaOptions) -> Replica {
    let opened = Replica::open_on(process.clone(), options, Arc::new(Counter::default()));
    opened.await.expect("opens")
}

/// The address of a member, as each of the running replicas knows it.
fn known(replicas: &[Option<Replica>], name: &str) -> Vec<String> {
    let of = |replica: &Replica| {
        let role = replica.role();
        role.member(name).map(|member| member.peer_addr.clone())
    };
    replicas.iter().flatten().filter_map(of).collect()
}

/// The options of the set `moved` with this list of peers.
fn moved(dir: &Path, peers: &[Peer], nth: usize) -> ReplicaOptions {
    ReplicaOptions {
        set: "moved".into(),
        ..options(&dir.join("moved"), peers, nth)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_is_reached_at_its_former_peer_port_until_every_member_knows_the_new_one() {
    let dir = tempfile::tempdir().expect("temp dir");
    let processes = [(); 3].map(|()| Environment::for_sets(2));
    // The first set stays at the common ports.
    let (common, mut own) = (peers(3), peers(3));
    let (mut stays, mut replicas) = (Vec::new(), Vec::new());
    for (nth, process) in processes.iter().enumerate() {
        stays.push(open(process, options(dir.path(), &common, nth)).await);
        replicas.push(Some(open(process, moved(dir.path(), &own, nth)).await));
    }
    let leader = founded(&replicas).await;
    let led = replicas[leader].clone().expect("runs");
    let [moves, sleeps] = [1, 2].map(|n| (leader + n) % 3);
    let name = own[moves].name.clone();
    until("all know each other", || known(&replicas, &name).len() == 3).await;
    for gone in [moves, sleeps] {
        let replica = replicas[gone].take().expect("runs");
        replica.shutdown().await.expect("closes");
    }

    let former = std::mem::replace(&mut own[moves].addr, common[moves].addr.clone());
    let options = ReplicaOptions {
        former_peer: Some(former.clone()),
        ..moved(dir.path(), &own, moves)
    };
    replicas[moves] = Some(open(&processes[moves], options).await);
    let is_open = || TcpListener::bind(&former).is_err();
    assert!(is_open());
    send(&led, vec![message(0, "x")], None)
        .await
        .expect("acknowledged");
    // Longer than it takes when nobody is missing.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(is_open(), "a member that is down may know no other port");
    assert_eq!(known(&replicas, &name), [former.clone(), former.clone()]);

    replicas[sleeps] = Some(open(&processes[sleeps], moved(dir.path(), &own, sleeps)).await);
    let new = common[moves].addr.clone();
    until("all know the new port", || {
        known(&replicas, &name) == [new.clone(), new.clone(), new.clone()]
    })
    .await;
    until("the former one is closed", || !is_open()).await;
    let served = serving(&replicas).await;
    let served = replicas[served].as_ref().expect("runs");
    send(served, vec![message(0, "y")], None)
        .await
        .expect("acknowledged");
    let at_new = replicas[moves].as_ref().expect("runs");
    until("it follows", || bodies(at_new, 0) == ["x", "y"]).await;
    for replica in stays.into_iter().chain(replicas.into_iter().flatten()) {
        replica.shutdown().await.expect("closes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_whose_former_peer_port_is_taken_moves_to_the_new_one() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (process, new) = (Environment::real(), peers(1));
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let former = taken.local_addr().expect("an address").to_string();
    let options = ReplicaOptions {
        former_peer: Some(former),
        ..moved(dir.path(), &new, 0)
    };
    let replica = open(&process, options).await;
    assert_eq!(*replica.shared().told_peer_addr.lock(), new[0].addr);
    until("it serves", || replica.is_serving()).await;
    replica.shutdown().await.expect("closes");
}
