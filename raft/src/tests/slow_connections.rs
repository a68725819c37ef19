//! Sets are founded, elect leaders and replicate although look-ups or handshakes take longer than an election timeout.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use super::support::{founded, open_with, options, peers, send_somewhere, with_short_elections};
use crate::environment::peer_secret::PeerSecret;
use crate::environment::resolver;
use crate::options::{Peer, ReplicaOptions};

/// Longer than a vote or a call of the founding may take.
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
            ..with_short_elections(options(dir.path(), listening, nth))
        };
        replicas.push(Some(open_with(options).await));
    }
    let leader = founded(&replicas).await;
    let gone = replicas[leader].take().expect("runs");
    gone.shutdown().await.expect("closes");
    send_somewhere(&replicas, "after an election").await;
    for replica in replicas.into_iter().flatten() {
        replica.shutdown().await.expect("closes");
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
