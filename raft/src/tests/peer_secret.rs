//! Replicas refuse callers without the set's secret, and a secret can be introduced and changed while the set serves.

use std::path::Path;

use raftmq_proto::raft as pb;

use super::support::{
    PATIENCE, bodies, message, open_with, options, peers, send, send_somewhere, serving,
    with_short_elections,
};
use crate::environment::Net;
use crate::environment::peer_secret::PeerSecret;
use crate::environment::peer_stream::Purpose;
use crate::options::{Peer, ReplicaOptions};
use crate::replica::Replica;
use crate::rescue::Source;
use crate::wire::dial::dial;

const OLD: &str = "the old secret of this set";
const NEW: &str = "the new secret of this set";

fn secret(secrets: &[&str], required: bool) -> Option<PeerSecret> {
    Some(PeerSecret::new(secrets, required).expect("good secrets"))
}

async fn open(options: ReplicaOptions, peer_secret: Option<PeerSecret>) -> Replica {
    open_with(ReplicaOptions {
        peer_secret,
        ..options
    })
    .await
}

/// Whether a replica answers a caller with this secret.
async fn answers(peer: &Peer, shown: Option<PeerSecret>) -> bool {
    let hello = pb::HelloRequest {
        set: "broker-t".into(),
        ..Default::default()
    };
    let client = dial(&Net::Tcp(shown), &peer.addr, PATIENCE).await;
    match client {
        Ok(mut client) => client.hello(hello).await.is_ok(),
        Err(_) => false,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_get_nothing() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let mut replicas = Vec::new();
    for nth in 0..3 {
        replicas.push(Some(
            open(options(dir.path(), &peers, nth), secret(&[OLD], true)).await,
        ));
    }
    let leader = serving(&replicas).await;
    let led = replicas[leader].as_ref().expect("runs");
    send(led, vec![message(0, "a")], None)
        .await
        .expect("acknowledged");
    for peer in &peers {
        assert!(answers(peer, secret(&[OLD], true)).await, "the control");
        assert!(answers(peer, secret(&[OLD, NEW], true)).await);
        assert!(!answers(peer, None).await, "without a secret");
        assert!(!answers(peer, secret(&[NEW], true)).await, "with another");
        // It knows the secret, and uses another one.
        assert!(!answers(peer, secret(&[NEW, OLD], true)).await);
        let tunnel = secret(&[NEW], false).expect("a secret");
        let connected = tunnel
            .connect(&peer.addr, Purpose::Clients, "broker-t")
            .await;
        assert!(connected.is_err());
    }
    let why = Source::connect(&peers[0].addr, None, None).await.err();
    let why = why.expect("refused");
    assert!(why.contains("if the set has a secret"), "{why}");
    // An unfinished handshake does not delay others.
    let mut silent = Vec::new();
    for _ in 0..200 {
        let connected = tokio::net::TcpStream::connect(&peers[leader].addr).await;
        silent.push(connected.expect("connects"));
    }
    assert!(answers(&peers[leader], secret(&[OLD], true)).await);
    send(led, vec![message(0, "b")], None)
        .await
        .expect("acknowledged");
    assert_eq!(bodies(led, 0), ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_comes_and_is_changed_while_the_set_serves() {
    let dir = tempfile::tempdir().expect("temp dir");
    let peers = peers(3);
    let short = |nth| with_short_elections(options(dir.path(), &peers, nth));
    let mut replicas = Vec::new();
    for nth in 0..3 {
        replicas.push(Some(open(short(nth), None).await));
    }
    let steps = [
        secret(&[OLD], false),
        secret(&[OLD], true),
        secret(&[OLD, NEW], true),
        secret(&[NEW, OLD], true),
        secret(&[NEW], true),
    ];
    let mut sent = Vec::new();
    for (step, shown) in steps.into_iter().enumerate() {
        for nth in 0..3 {
            if let Some(replica) = replicas[nth].take() {
                replica.shutdown().await.expect("closes");
            }
            replicas[nth] = Some(open(short(nth), shown.clone()).await);
            let body = format!("{step}-{nth}");
            send_somewhere(&replicas, &body).await;
            sent.push(body);
        }
    }
    let leader = serving(&replicas).await;
    let kept = bodies(replicas[leader].as_ref().expect("runs"), 0);
    // A message with an unknown outcome may be there twice.
    assert!(sent.iter().all(|body| kept.contains(body)), "{kept:?}");
    assert!(!answers(&peers[0], secret(&[OLD], true)).await);
}

#[test]
fn bad_secrets_are_named() {
    assert!(PeerSecret::new(&["short"], true).is_err_and(|e| e.contains("at least 16")));
    assert!(PeerSecret::new(&["", ""], true).is_err_and(|e| e.contains("1 to 8")));
    let missing = PeerSecret::from_file(Path::new("/nowhere/secret"), true);
    assert!(missing.is_err_and(|e| e.contains("/nowhere/secret")));
    let shown = format!("{:?}", PeerSecret::new(&[OLD], true));
    assert!(!shown.contains("secret of"), "{shown}");
}
