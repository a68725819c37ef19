//! Sets are founded, elect leaders and replicate although look-ups or handshakes take longer than an election timeout.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};

use super::support::{Counter, message, options, peers, send, serving};
use crate::environment::peer_secret::PeerSecret;
use crate::environment::resolver;
use crate::options::{Peer, ReplicaOptions};
use crate::replica::Replica;

/// Longer than the election timeouts below, and than a call of the founding may take.
const DELAY: Duration = Duration::from_millis(1200);

/// The replicas listen at `listening`, and know each other as `known`.
async fn founds_and_fails_over(listening: &[Peer], known: &[Peer], secret: Option<PeerSecret>) {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut replicas = Vec::new();
    for (nth, own) in known.iter().enumerate() {
        let options = ReplicaOptions {
            peers: known.to_vec(),
            peer_advertise: own.addr.clone(),
            peer_secret: secret.clone(),
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
            ..options(dir.path(), listening, nth)
        };
        let opened = Replica::open(options, Arc::new(Counter::default())).await;
        replicas.push(Some(opened.expect("opens")));
    }
    let leader = acknowledging(&replicas).await;
    // Without the founding entries the two others could not elect each other.
    let has_members = |replica: &Replica| replica.role().members.len() == 3;
    let deadline = Instant::now() + Duration::from_secs(60);
    while !replicas.iter().flatten().all(has_members) {
        assert!(Instant::now() < deadline, "a follower gets no entries");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let gone = replicas[leader].take().expect("runs");
    gone.shutdown().await.expect("closes");
    acknowledging(&replicas).await;
    for replica in replicas.into_iter().flatten() {
        replica.shutdown().await.expect("closes");
    }
}

/// Waits until a replica acknowledges a message; its place in the list.
async fn acknowledging(replicas: &[Option<Replica>]) -> usize {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let leader = serving(replicas).await;
        let replica = replicas[leader].as_ref().expect("runs");
        match send(replica, vec![message(0, "a")], None).await {
            Ok(_) => return leader,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_look_ups_do_not_stop_elections() {
    let listening = peers(3);
    let mut known = listening.clone();
    for peer in &mut known {
        let real: SocketAddr = peer.addr.parse().expect("an address");
        peer.addr = format!("{}.invalid:{}", peer.name, real.port());
        resolver::inject(&peer.addr, move |_| {
            std::thread::sleep(DELAY);
            Ok(vec![real])
        });
    }
    founds_and_fails_over(&listening, &known, None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_handshakes_do_not_stop_elections() {
    let listening = peers(3);
    let mut known = listening.clone();
    for peer in &mut known {
        let relay = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let front = relay.local_addr().expect("an address").to_string();
        tokio::spawn(relay_late(relay, std::mem::replace(&mut peer.addr, front)));
    }
    let secret = PeerSecret::new(&["the secret of this set"], true).expect("a good secret");
    founds_and_fails_over(&listening, &known, Some(secret)).await;
}

/// Passes each connection on after [`DELAY`].
async fn relay_late(listener: TcpListener, to: String) {
    while let Ok((mut near, _)) = listener.accept().await {
        let to = to.clone();
        tokio::spawn(async move {
            tokio::time::sleep(DELAY).await;
            let mut far = TcpStream::connect(to).await?;
            near.set_nodelay(true)?;
            far.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut near, &mut far).await
        });
    }
}
