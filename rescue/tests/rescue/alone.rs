//! `recover-alone`: one of three goes on, and the others never come back into its set.

use std::time::{Duration, Instant};

use raftmq_broker::{Config, Founding, Service};
use raftmq_remoting::codes::request;

use crate::free_port::free_port;
use crate::harness::Cluster;
use crate::harness::{Client, Pull, Send, TIMEOUT, eventually, records, remark};
use crate::tool::{mqstore, tree};
use crate::with_bucket::next_offset;

/// Starts a broker on a directory that belongs to a set of one, and waits until it serves.
pub async fn serve(config: Config) -> Service {
    let service = Service::start(config, Founding::FromPeers).await;
    let service = service.expect("a broker starts");
    let end = Instant::now() + TIMEOUT;
    while !service.set().replica.is_serving() {
        assert!(Instant::now() < end, "it does not lead");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    service
}

/// Bodies of queue 0, all of them.
pub async fn all_bodies(client: &Client, topic: &str) -> Vec<String> {
    let (mut bodies, mut offset) = (Vec::new(), 0);
    loop {
        let pull = Pull::of(topic).offset(offset);
        let answer = client.invoke(pull.command()).await;
        // 20 leads over a jump of the offsets.
        if ![0, 20].contains(&answer.code) || next_offset(&answer) <= offset {
            return bodies;
        }
        offset = next_offset(&answer);
        bodies.extend(records(&answer).into_iter().map(|m| m.body));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_goes_on_and_the_others_never_come_back_into_it() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    let mut sent = Vec::new();
    for n in 0..200 {
        let body = format!("message-{n}");
        let answer = client
            .invoke(Send::to("T").body(body.clone()).command())
            .await;
        assert_eq!(answer.code, 0, "{}", remark(&answer));
        sent.push(body);
    }
    let group = r#"{"groupName":"G"}"#;
    let made = client.ask_with(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], group);
    assert_eq!(made.await.code, 0);
    let commit = [
        ("consumerGroup", "G"),
        ("topic", "T"),
        ("queueId", "0"),
        ("commitOffset", "77"),
    ];
    assert_eq!(
        client
            .ask(request::UPDATE_CONSUMER_OFFSET, &commit)
            .await
            .code,
        0
    );
    let old_id = cluster.service(leader).set().replica.cluster_id();
    let term = cluster.service(leader).set().replica.role().term;
    let (survivor, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let state = cluster.service(survivor).set().state().clone();
    eventually("the survivor has applied everything", || async {
        state.offset("G", "T", 0) == Some(77)
    })
    .await;
    drop(state);
    // The one that goes on may be the one that was in doubt.
    cluster.stop_one(survivor).await;
    let dir = std::path::PathBuf::from(cluster.alone(survivor).store_dir);
    std::fs::write(
        dir.join("quarantine"),
        "the end of the log may be missing\n",
    )
    .unwrap();

    let before = tree(&dir);
    let why = mqstore(&[&"recover-alone", &dir, &"--yes"]).refused();
    assert!(why.contains("answers at 127.0.0.1:"), "{why}");
    cluster.stop_one(leader).await;
    cluster.stop_one(other).await;
    let asked = mqstore(&[&"recover-alone", &dir]);
    assert!(asked.out.contains("could not be queried"), "{asked:#?}");
    assert!(asked.refused().contains("nothing was changed"));
    assert!(tree(&dir) == before, "nothing is changed before a yes");

    // Killed after the new cluster id was written: the same command finishes it.
    let half = tempfile::tempdir().unwrap();
    for (path, (bytes, _)) in &before {
        let to = half.path().join(path.strip_prefix(&dir).unwrap());
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        std::fs::write(to, bytes).unwrap();
    }
    let path = half.path().join("identity");
    let mut identity: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    identity["membership"]["cluster_id"] = "new".into();
    identity["membership"]["node_id"] = 4.into();
    let itself = identity["membership"]["members"][survivor][1].clone();
    identity["membership"]["members"] = serde_json::json!([[4, itself]]);
    std::fs::write(&path, identity.to_string()).unwrap();
    mqstore(&[&"recover-alone", &half.path(), &"--yes"]).good();
    mqstore(&[&"check", &half.path()]).good();

    let said = mqstore(&[&"recover-alone", &dir, &"--yes"]).good();
    assert!(said.contains("The end of this log is in doubt"), "{said}");
    mqstore(&[&"check", &dir]).good();
    let again = mqstore(&[&"recover-alone", &dir, &"--yes"]).refused();
    assert!(again.contains("a set of one replica already"), "{again}");

    // With its old file: the others know where it is.
    cluster.start_one(survivor).await;
    assert_eq!(cluster.wait_for_leader().await, survivor);
    let alone = cluster.services[survivor].take().unwrap();
    let replica = &alone.set().replica;
    assert_ne!(replica.cluster_id(), old_id);
    assert!(
        replica.role().term > term + (1 << 40),
        "far above any old term"
    );
    let client = Client::new(&alone.addr().to_string());
    assert_eq!(all_bodies(&client, "T").await, sent);
    let query = [("consumerGroup", "G"), ("topic", "T"), ("queueId", "0")];
    let offset = client.ask(request::QUERY_CONSUMER_OFFSET, &query).await;
    assert_eq!(offset.ext.get("offset"), Some("77"));

    // The others come back, a majority of the old set, and know where the survivor was.
    cluster.start_one(leader).await;
    cluster.start_one(other).await;
    cluster.wait_for_leader().await;
    let answer = client.invoke(Send::to("T").body("after").command()).await;
    assert_eq!(answer.code, 0, "{}", remark(&answer));
    tokio::time::sleep(Duration::from_secs(3)).await;
    let role = alone.set().replica.role();
    assert!(alone.set().replica.is_serving());
    assert_eq!((role.members.len(), role.voters.len()), (1, 1));
    let old = cluster.client(leader);
    assert_eq!(
        all_bodies(&old, "T").await,
        sent,
        "neither set gets the other's messages"
    );
    cluster.stop_one(leader).await;
    cluster.stop_one(other).await;

    // A new directory joins as usual.
    let mut joins = cluster_config(&alone);
    let newcomer = tempfile::tempdir().unwrap();
    joins.store_dir = newcomer.path().join("store").to_string_lossy().into_owned();
    joins.raft_self_id = "fresh".to_owned();
    let own = format!("127.0.0.1:{}", free_port());
    joins.raft_peers = format!("fresh-{own};other-{}", peer_addr(&alone));
    let joined = Service::start(joins, Founding::FromPeers)
        .await
        .expect("starts");
    let end = Instant::now() + TIMEOUT;
    let range = |service: &Service| service.set().replica.queue_range("T", 0);
    while range(&joined) != range(&alone) {
        assert!(Instant::now() < end, "it does not catch up");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    joined.stop().await.unwrap();
    alone.stop().await.unwrap();
}

fn cluster_config(of: &Service) -> Config {
    Config::clone(&of.set().config())
}

/// Where a replica says that others reach it.
fn peer_addr(of: &Service) -> String {
    of.set().replica.role().me.peer_addr.clone()
}
