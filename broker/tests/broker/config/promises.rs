//! Replicas with different settings files: the flush mode, `inSyncReplicas` and access control stay those of the set.

use std::path::Path;

use raftmq_broker::config::FlushDiskType;
use raftmq_broker::{Config, Founding, Service};
use raftmq_client::admin::health::Level;
use raftmq_proto::rocketmq::Code;
use raftmq_remoting::codes::{request, response};

use crate::access::root;
use crate::admin::findings::{finds, is_healthy};
use crate::grpc::grpc_client;
use crate::harness::{
    Client, Cluster, Pair, Pull, ResponseExt, Send, eventually, records, text, transfer,
    with_secret, with_users,
};
use crate::pairs::lone_slave::{MASTER, SLAVE, alone, applied, quick, send};
use crate::pairs::successors::{ask_to_promote, promote};

/// Waits until the file `abort` has this flush mode. It tells the next start what a power cut may have cost.
async fn runs_with(service: &Service, mode: &str) {
    let path = Path::new(&service.set().config().store_dir).join("abort");
    let line = format!("flushDiskType={mode}\n");
    eventually(&format!("the replica runs with {mode}"), async || {
        std::fs::read_to_string(&path).is_ok_and(|noted| noted.ends_with(&line))
    })
    .await;
}

async fn has_promised(service: &Service, key: &str) {
    eventually("the promise is in the log", async || {
        service.set().replica.promised().contains_key(key)
    })
    .await;
}

fn strict(config: &mut Config) {
    (config.flush, config.in_sync) = (FlushDiskType::Sync, 2);
}

fn cached(config: &mut Config) {
    config.flush = FlushDiskType::Async;
}

fn strict_master(config: &mut Config) {
    quick(config);
    cached(config);
    if config.broker_id == 0 {
        strict(config);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_slave_keeps_the_flush_mode_and_the_copies_of_its_master() {
    let mut pair = Pair::start_with(strict_master).await;
    let master = pair.client(MASTER);
    master.until_code(Send::to("T"), response::SUCCESS).await;
    runs_with(pair.service(SLAVE), "SYNC_FLUSH").await;
    let texts = ["flushDiskType", "SYNC_FLUSH on n0", "ASYNC_FLUSH on slave1"];
    finds(&master, Level::Warn, &texts).await;
    pair.stop_one(MASTER).await;
    alone(&pair).await;
    promote(&mut pair).await;

    let successor = pair.client(SLAVE);
    let first = successor.invoke(Send::to("T")).await;
    first.assert_code(response::SLAVE_NOT_AVAILABLE);
    runs_with(pair.service(SLAVE), "SYNC_FLUSH").await;
    let shown = text(&successor.ask(request::GET_BROKER_CONFIG, &[]).await);
    assert!(shown.contains("flushDiskType=SYNC_FLUSH"), "{shown}");
    finds(&successor, Level::Warn, &["-k inSyncReplicas -v 1"]).await;

    successor.configure("inSyncReplicas=1").await;
    successor.until_code(Send::to("T"), response::SUCCESS).await;
    successor.configure("flushDiskType=ASYNC_FLUSH").await;
    runs_with(pair.service(SLAVE), "ASYNC_FLUSH").await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_without_a_flush_mode_follows_its_master_and_causes_no_warning() {
    let pair = Pair::start_with(|config: &mut Config| {
        if config.broker_id != 0 {
            config.flush = FlushDiskType::OfMaster;
        }
    })
    .await;
    runs_with(pair.service(SLAVE), "SYNC_FLUSH").await;
    let shown = text(
        &pair
            .client(SLAVE)
            .ask(request::GET_BROKER_CONFIG, &[])
            .await,
    );
    assert!(shown.contains("flushDiskType=SYNC_FLUSH"), "{shown}");
    is_healthy(&pair.client(MASTER)).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_set_keeps_the_flush_mode_and_the_copies() {
    let mut cluster = Cluster::start_with(strict).await;
    let leader = cluster.wait_for_leader().await;
    cluster
        .client(leader)
        .until_code(Send::to("T"), response::SUCCESS)
        .await;
    has_promised(cluster.service(leader), "inSyncReplicas").await;
    for n in [1, 2, 0] {
        cluster.stop_one((leader + n) % 3).await;
    }
    let config = cluster.alone(leader);
    let (dir, names) = (Path::new(&config.store_dir), (config.group(), "n0"));
    let made = raftmq_raft::rescue::go_alone(dir, config.segment_size, names, &mut |_| {});
    let notes = made.unwrap().notes.concat();
    assert!(notes.contains("-k inSyncReplicas -v 1"), "{notes}");
    cluster.start_as(leader, config).await;
    cluster.wait_for_leader().await;
    let first = cluster.client(leader).invoke(Send::to("T")).await;
    first.assert_code(response::SLAVE_NOT_AVAILABLE);
    runs_with(cluster.service(leader), "SYNC_FLUSH").await;
    cluster.stop().await;
}

/// Restarts a replica with changed settings, and waits for a leader.
async fn restart(cluster: &mut Cluster, n: usize, change: fn(&mut Config)) {
    cluster.stop_one(n).await;
    let mut config = cluster.plain(n);
    change(&mut config);
    cluster.start_as(n, config).await;
    let replica = &cluster.set(n).replica;
    eventually("it has caught up", async || replica.has_caught_up()).await;
    cluster.wait_for_leader().await;
}

async fn lead(cluster: &Cluster, n: usize) {
    let leader = cluster.wait_for_leader().await;
    transfer(cluster.service(leader), &format!("n{n}")).await;
    assert_eq!(cluster.wait_for_leader().await, n);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_flush_mode_changes_in_both_directions_with_rolling_restarts() {
    let mut cluster = Cluster::start_with(cached).await;
    lead(&cluster, 0).await;
    restart(&mut cluster, 1, strict).await;
    lead(&cluster, 1).await;
    for n in 0..3 {
        runs_with(cluster.service(n), "SYNC_FLUSH").await;
    }
    lead(&cluster, 0).await;
    // Another leader does not take the mode back, and neither does a restart of a replica that has inherited it.
    restart(&mut cluster, 2, cached).await;
    runs_with(cluster.service(2), "SYNC_FLUSH").await;

    restart(&mut cluster, 1, cached).await;
    for n in 0..3 {
        runs_with(cluster.service(n), "ASYNC_FLUSH").await;
    }
    is_healthy(&cluster.client(0)).await;
    cluster.stop().await;
}

fn users_at_master(config: &mut Config) {
    quick(config);
    with_secret(config);
    if config.broker_id == 0 {
        with_users(config);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_without_the_access_control_of_its_set_serves_no_client_by_itself() {
    let mut pair = Pair::start_with(users_at_master).await;
    let admin = root(&pair.addr(MASTER)).await;
    send(&admin, "T", &["secret"]).await;
    applied(&pair, SLAVE, "T", 1).await;
    let addr = pair.addr(SLAVE);
    let (stranger, user) = (
        Client::new(&addr),
        Client::as_user(&addr, "root", "rootpass"),
    );
    let pull = || Pull::of("T").command();
    assert_eq!(records(&user.invoke(pull()).await).len(), 1, "forwarded");
    stranger
        .invoke(pull())
        .await
        .assert_code(response::NO_PERMISSION);

    pair.stop_one(MASTER).await;
    alone(&pair).await;
    let refused = stranger.invoke(pull()).await;
    refused.assert_code(response::SERVICE_NOT_AVAILABLE);
    refused.assert_remark_has("authenticationEnabled=true");
    assert_ne!(
        stranger.ask(request::GET_ALL_TOPIC_CONFIG, &[]).await.code,
        response::SUCCESS
    );
    assert_ne!(ask_to_promote(&pair, SLAVE).await.code, response::SUCCESS);
    let mut grpc = grpc_client::Client::new(&addr, "stranger").await;
    let route = raftmq_proto::rocketmq::QueryRouteRequest {
        topic: Some(grpc_client::named("T")),
        ..Default::default()
    };
    let route = grpc.ask(route);
    let status = grpc.stub.query_route(route).await.unwrap().into_inner();
    assert!(status.status.unwrap().message.contains("serves no client"));

    pair.start_as(MASTER, pair.config(MASTER), Founding::FromPeers)
        .await;
    let admin = root(&pair.addr(MASTER)).await;
    finds(&admin, Level::Warn, &["slave1 of", "serves no client"]).await;
    let swap = pair.set(MASTER).replica.transfer_leader(Some("slave1"));
    let refused = swap.await.unwrap_err().to_string();
    assert!(refused.contains("access control"), "{refused}");
    pair.stop().await;
}

fn closed(config: &mut Config) {
    with_secret(config);
    with_users(config);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_the_access_control_of_its_set_serves_no_client() {
    let mut cluster = Cluster::start_with(closed).await;
    let leader = cluster.wait_for_leader().await;
    let admin = root(&cluster.addr(leader)).await;
    send(&admin, "T", &["secret"]).await;
    has_promised(cluster.service(leader), "authorizationEnabled").await;
    for n in [1, 2, 0] {
        cluster.stop_one((leader + n) % 3).await;
    }
    let config = cluster.alone(leader);
    let (dir, names) = (Path::new(&config.store_dir), (config.group(), "n0"));
    raftmq_raft::rescue::go_alone(dir, config.segment_size, names, &mut |_| {}).unwrap();
    cluster.start_as(leader, config).await;
    cluster.wait_for_leader().await;
    for command in [Pull::of("T").command(), Send::to("T").command()] {
        let refused = cluster.client(leader).invoke(command).await;
        refused.assert_code(response::SERVICE_NOT_AVAILABLE);
    }
    let addr = cluster.addr(leader);
    let mut grpc = grpc_client::Client::new(&addr, "stranger").await;
    assert_eq!(grpc.receive("T", 30).await.0, Code::InternalServerError);

    // It takes the promise over with the settings, and withdraws it without them.
    cluster.stop_one(leader).await;
    let mut config = cluster.alone(leader);
    with_users(&mut config);
    cluster.start_as(leader, config).await;
    let admin = root(&cluster.addr(leader)).await;
    let set = cluster.set(leader);
    let own = format!("[{}]", set.replica.role().me.node_id);
    eventually("the log has the file of this replica", async || {
        let holders = set.state().kv("raftmq.set", "authorizationEnabled");
        holders.is_some_and(|holders| holders.contains(&own))
    })
    .await;
    admin.until_code(Send::to("T"), response::SUCCESS).await;
    cluster.stop_one(leader).await;
    cluster.start_as(leader, cluster.alone(leader)).await;
    cluster
        .client(leader)
        .until_code(Send::to("T"), response::SUCCESS)
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn access_control_is_switched_off_with_rolling_restarts() {
    fn open(config: &mut Config) {
        with_secret(config);
        config.slave_read = true;
    }
    let mut cluster = Cluster::start_with(closed).await;
    lead(&cluster, 0).await;
    let admin = root(&cluster.addr(0)).await;
    send(&admin, "T", &["secret"]).await;
    let state = cluster.set(0).state().clone();
    let has_all = |(key, value): &(String, String)| {
        key == "authenticationEnabled" && value.contains("[1,2,3]")
    };
    eventually("the log has the files of all replicas", async || {
        state.kvs("raftmq.set").iter().any(has_all)
    })
    .await;
    drop(state);

    restart(&mut cluster, 1, open).await;
    let pulled = cluster.client(1).pull("T", 0).await;
    pulled.assert_code(response::NO_PERMISSION);
    restart(&mut cluster, 2, open).await;
    // The set goes on while the last replica with access control restarts.
    let stranger = cluster.client(1);
    eventually("most files have no access control", async || {
        stranger.pull("T", 0).await.code == response::SUCCESS
    })
    .await;
    cluster.stop_one(0).await;
    stranger.until_code(Send::to("T"), response::SUCCESS).await;
    cluster.stop().await;
}
