//! RocketMQ's files for a master and its slaves, as clients and operators see them.

use raftmq_broker::config::BrokerRole;
use raftmq_broker::replica::prospect;
use raftmq_broker::{Config, Founding, Service};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::tls::{ClientCertificates, TlsMode};

use crate::harness::{Pair, Send, eventually, with_secret, with_users};

async fn send(pair: &Pair) -> i32 {
    pair.client(0).invoke(Send::to("T")).await.code
}

/// On a busy machine the slave may be left out for a while.
async fn send_ok(pair: &Pair) {
    eventually("SEND_OK", async || send(pair).await == response::SUCCESS).await;
}

async fn is_registered(pair: &Pair, n: usize) {
    let (names, addr) = (pair.names.client(), pair.addr(n));
    eventually("it is registered with its brokerId", async || {
        let brokers = names.route("T").await.map(|route| route.broker_datas);
        let mut brokers = brokers.into_iter().flatten();
        brokers.any(|set| set.broker_addrs.get(&(n as i64)) == Some(&addr))
    })
    .await;
}

async fn waits(pair: &Pair, n: usize, for_what: &str) {
    eventually(for_what, async || {
        let why = pair.set(n).replica.why_waiting();
        why.is_some_and(|why| why.contains(for_what))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sync_master_waits_for_its_slave_and_a_wiped_slave_takes_its_old_place() {
    let mut pair = Pair::start().await;
    send_ok(&pair).await;
    let end = |pair: &Pair, n| pair.set(n).replica.log().end();
    let before = end(&pair, 0);
    send_ok(&pair).await;
    assert!(end(&pair, 1) > before);
    is_registered(&pair, 1).await;

    pair.services[1].wipe().await;
    assert_eq!(send(&pair).await, response::SLAVE_NOT_AVAILABLE);
    pair.start_one(1).await;
    pair.in_sync(2).await;
    send_ok(&pair).await;
    is_registered(&pair, 1).await;
    let role = pair.set(0).replica.role();
    let names: Vec<&str> = role.members.iter().map(|m| m.name.as_str()).collect();
    assert_eq!((names, role.voters.len()), (vec!["n0", "slave1"], 1));

    let master = pair.client(0);
    let change = master.ask_with(request::UPDATE_BROKER_CONFIG, &[], "brokerRole=SLAVE");
    assert_ne!(change.await.code, response::SUCCESS);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_async_master_does_not_wait_and_a_wiped_one_names_the_promotion() {
    let mut pair = Pair::start_with(|config| config.role = BrokerRole::AsyncMaster).await;
    pair.stop_one(1).await;
    assert_eq!(send(&pair).await, response::SUCCESS);
    pair.services[0].wipe().await;
    // It has other ports now.
    pair.start_one(1).await;
    pair.start_as(0, pair.config(0), Founding::FromPeers).await;
    waits(&pair, 0, "mqadmin electMaster --brokerName broker-a -b 1").await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_in_sync_replicas_two_one_disk_is_never_enough() {
    let mut pair = Pair::without_brokers(|config| config.in_sync = 2).await;
    pair.config(0).check().expect("accepted");
    // This name server remembers no sets, so the master waits for one registration period.
    let mut master = pair.config(0);
    master.register_period_ms = 1_000;
    pair.start_as(0, master, Founding::automatic()).await;
    pair.in_sync(1).await;
    assert_eq!(send(&pair).await, response::SLAVE_NOT_AVAILABLE);
    pair.start_one(1).await;
    send_ok(&pair).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_slaves_become_voters_unless_raft_replicas_is_one() {
    let mut pair = Pair::start_with(|config| config.replicas = 1).await;
    pair.start_one(2).await;
    pair.in_sync(3).await;
    send_ok(&pair).await;
    is_registered(&pair, 2).await;
    pair.stop_one(2).await;
    send_ok(&pair).await;
    let voters = |pair: &Pair| pair.set(0).replica.role().voters.len();
    assert_eq!(voters(&pair), 1);

    pair.start_one(2).await;
    let master = pair.client(0);
    master.configure("raftReplicas=0").await;
    eventually("all vote", async || voters(&pair) == 3).await;
    send_ok(&pair).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pair_does_without_a_secret_only_while_its_client_port_is_open() {
    let protections: [fn(&mut Config); 3] = [
        with_users,
        |config| config.tls_mode = TlsMode::Enforcing,
        |config| {
            config.tls_clients = ClientCertificates::Optional;
            config.tls_clients_trusted = "clients.pem".to_owned();
        },
    ];
    let mut pair = Pair::without_brokers(|_| {}).await;
    let open = Config {
        peer_bind: "0.0.0.0".to_owned(),
        ..pair.config(1)
    };
    prospect(&open, Founding::FromPeers).expect("a slave may open its peer port");
    let standby = Config {
        role: BrokerRole::SyncMaster,
        ..open.clone()
    };
    prospect(&standby, Founding::FromPeers).expect_err("no other replica may");

    // At a join.
    let mut with_tls = pair.config(0);
    with_tls.tls_mode = TlsMode::Enforcing;
    pair.start_as(0, with_tls, Founding::Bootstrap).await;
    pair.start_one(1).await;
    waits(&pair, 1, "peerSecretFile").await;
    pair.stop_one(0).await;
    pair.start_one(0).await;
    pair.in_sync(2).await;

    // At later starts.
    for n in [1, 0] {
        pair.stop_one(n).await;
        for protect in protections {
            let mut config = pair.config(n);
            protect(&mut config);
            let refused = Service::start(config, Founding::FromPeers).await.err();
            let said = refused.expect("refused").to_string();
            assert!(said.contains("peerSecretFile"), "{said}");
        }
        let mut config = pair.config(n);
        with_users(&mut config);
        with_secret(&mut config);
        prospect(&config, Founding::FromPeers).expect("with a secret it would start");
    }
    pair.stop().await;
}
