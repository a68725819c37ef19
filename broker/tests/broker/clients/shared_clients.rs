//! Behind one address a client reaches one replica, and the replicas share their clients.

use std::time::{Duration, Instant};

use raftmq_broker::Config;
use raftmq_remoting::body::{ConsumerConnection, GetConsumerListByGroupResponseBody};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::json;

use crate::access::{allow, root, user};
use crate::clients::answering::{Answering, NEW};
use crate::harness::{
    Client, Cluster, Pull, ResponseExt, Send, command, eventually, remark, text, transfer,
    with_secret, with_users,
};
use crate::transactions::{half, send_half};

const NOTICE: i32 = request::NOTIFY_CONSUMER_IDS_CHANGED;

fn behind_one_address(config: &mut Config) {
    config.external_address = "127.0.0.1:1".to_owned();
    config.transaction_timeout_ms = 100;
    config.transaction_check_interval_ms = 200;
    config.transaction_check_max = 10_000;
    config.server_side_reset = false;
}

fn answers(cmd: &RemotingCommand) -> Option<RemotingCommand> {
    let status = r#"{"messageQueueTable":{{"brokerName":"b","queueId":0,"topic":"T"}:7}}"#;
    let body = match cmd.code {
        request::GET_CONSUMER_RUNNING_INFO => r#"{"jstack":"main"}"#,
        request::GET_CONSUMER_STATUS_FROM_CLIENT => status,
        _ => "",
    };
    Some(RemotingCommand::response(response::SUCCESS).with_body(body))
}

/// A cluster with the topic T, its leader and its followers.
async fn start() -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start_with(behind_one_address).await;
    let leader = cluster.wait_for_leader().await;
    cluster.client(leader).invoke_ok(Send::to("T")).await;
    (cluster, [0, 1, 2].map(|n| (leader + n) % 3))
}

async fn connect(cluster: &Cluster, n: usize, id: &str) -> Answering {
    Answering::start(&cluster.addr(n), id, NEW, answers).await
}

fn ids_at(cluster: &Cluster, n: usize) -> Vec<String> {
    cluster.service(n).door().clients.client_ids("G")
}

async fn all_list(cluster: &Cluster, ids: &[&str]) {
    eventually(&format!("every replica lists {ids:?}"), async || {
        cluster.running().all(|(n, _)| ids_at(cluster, n) == ids)
    })
    .await;
}

async fn all_have_lost(cluster: &Cluster) {
    eventually("every replica has lost clients", async || {
        cluster.services().all(|s| s.door().clients.has_lost())
    })
    .await;
}

/// Joins and departures that a replica has seen in the group. Each one makes the group rebalance.
fn changes_at(cluster: &Cluster, n: usize) -> usize {
    cluster.service(n).door().clients.events("G").len()
}

/// A push consumer's pull, which relies on the subscription of its heartbeat.
fn pull() -> RemotingCommand {
    let pull = Pull::of("T").group("G");
    let pull = pull.with("sysFlag", "0").with("subVersion", "5");
    pull.without("subscription").command()
}

fn is_served(answer: &RemotingCommand) -> bool {
    [
        response::SUCCESS,
        response::PULL_NOT_FOUND,
        response::PULL_RETRY_IMMEDIATELY,
    ]
    .contains(&answer.code)
}

fn reply_to(id: &str) -> RemotingCommand {
    let reply = Send::to("DefaultCluster_REPLY_TOPIC").code(request::SEND_REPLY_MESSAGE_V2);
    reply.properties(&[("REPLY_TO_CLIENT", id)]).command()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_serves_and_reaches_the_clients_of_a_follower() {
    let (cluster, [leader, holder, other]) = start().await;
    let mut c1 = connect(&cluster, holder, "c1").await;
    all_list(&cluster, &["c1"]).await;
    let admin = cluster.client(leader);
    let answer = c1.invoke(pull()).await;
    assert!(is_served(&answer), "{}", remark(&answer));
    eventually("the leader makes the retry topic", async || {
        let state = cluster.set(leader).state();
        state.topic("%RETRY%G").is_some()
    })
    .await;

    let group = [("consumerGroup", "G"), ("clientId", "c1")];
    let info = admin.ask(request::GET_CONSUMER_RUNNING_INFO, &group).await;
    assert_eq!(text(&info), r#"{"jstack":"main"}"#, "{}", remark(&info));
    let asked = c1.asked(request::GET_CONSUMER_RUNNING_INFO).await;
    assert!(!asked.ext.iter().any(|(name, _)| name.contains("RAFTMQ")));
    let fields = [("group", "G"), ("topic", "T")];
    let status = admin.ask(request::INVOKE_BROKER_TO_GET_CONSUMER_STATUS, &fields);
    assert!(text(&status.await).contains("\"c1\""));
    admin.invoke_ok(reply_to("c1")).await;
    c1.asked(request::PUSH_REPLY_MESSAGE_TO_CLIENT).await;
    send_half(&admin, &half("T", "open")).await;
    c1.asked(request::CHECK_TRANSACTION_STATE).await;
    for queue in ["0", "1", "2", "3"] {
        let commit = command(request::UPDATE_CONSUMER_OFFSET, &group).with_ext("topic", "T");
        let commit = commit
            .with_ext("queueId", queue)
            .with_ext("commitOffset", "0");
        admin.invoke_ok(commit).await;
    }
    let reset = command(request::INVOKE_BROKER_TO_RESET_OFFSET, &fields);
    let reset = reset
        .with_ext("timestamp", "-1")
        .with_ext("isForce", "true");
    admin.invoke_ok(reset).await;
    c1.asked(request::RESET_CONSUMER_CLIENT_OFFSET).await;

    // A client with a connection to each replica is listed once.
    let mut c2 = Vec::new();
    for n in [other, leader, holder] {
        c2.push(connect(&cluster, n, "c2").await);
    }
    c1.asked(NOTICE).await;
    all_list(&cluster, &["c1", "c2"]).await;
    let listed = admin
        .ask(request::GET_CONSUMER_CONNECTION_LIST, &group)
        .await;
    let listed: ConsumerConnection = listed.json();
    let addrs: Vec<_> = listed
        .connection_set
        .into_iter()
        .map(|c| c.client_addr)
        .collect();
    let mut expected = [&c1, &c2[1]].map(|c| c.channel.local().to_string());
    expected.sort();
    assert_eq!(addrs, expected);
    assert_eq!(changes_at(&cluster, leader), 2);

    c1.channel.close("the client ends");
    all_list(&cluster, &["c2"]).await;
    for connection in &c2 {
        let leave = command(request::UNREGISTER_CLIENT, &[("consumerGroup", "G")]);
        connection.invoke_ok(leave).await;
    }
    all_list(&cluster, &[]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_outlives_the_leader_that_had_its_connection() {
    let (mut cluster, [holder, next, other]) = start().await;
    let _old = connect(&cluster, holder, "c1").await;
    all_list(&cluster, &["c1"]).await;
    transfer(cluster.service(holder), &format!("n{next}")).await;
    cluster.stop_one(holder).await;
    all_have_lost(&cluster).await;
    assert_eq!(cluster.wait_for_leader().await, next);

    // The client comes back without a heartbeat, at a replica that has never had one.
    cluster.start_one(holder).await;
    all_have_lost(&cluster).await;
    all_list(&cluster, &["c1"]).await;
    let mut back = cluster.client(holder);
    eventually("its pull is served", async || {
        let answer = back.invoke(pull()).await;
        assert_ne!(answer.code, response::SUBSCRIPTION_NOT_EXIST);
        is_served(&answer)
    })
    .await;
    send_half(&back, &half("T", "open")).await;
    back.pushed(request::CHECK_TRANSACTION_STATE).await;
    let admin = cluster.client(next);
    let who = [("consumerGroup", "G"), ("clientId", "c1")];
    admin
        .oneway(command(request::GET_CONSUMER_RUNNING_INFO, &who))
        .await;
    back.pushed(request::GET_CONSUMER_RUNNING_INFO).await;
    assert_eq!([next, other].map(|n| changes_at(&cluster, n)), [1, 1]);

    // It ends, and is not waited for.
    back.close();
    eventually("the leader drops it", async || {
        ids_at(&cluster, next).is_empty()
    })
    .await;
    assert!(
        cluster
            .service(next)
            .door()
            .clients
            .producer("c1")
            .is_none()
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_clients_of_one_machine_keep_their_places_until_they_confirm_or_leave_them() {
    let (mut cluster, [leader, holder, other]) = start().await;
    let mut old = Vec::new();
    for id in ["c1", "c2", "c3", "c4"] {
        old.push(connect(&cluster, holder, id).await);
    }
    all_list(&cluster, &["c1", "c2", "c3", "c4"]).await;
    cluster.stop_one(holder).await;
    for n in [leader, other] {
        let clients = &cluster.service(n).door().clients;
        let is_lost = |id: &&str| clients.producer(id).is_none();
        eventually("all are lost", async || {
            ["c1", "c2", "c3", "c4"].iter().all(is_lost)
        })
        .await;
    }
    all_have_lost(&cluster).await;

    // Nobody can tell whose connection this is. It gets notices, and is no further member.
    let mut unnamed = cluster.client(other);
    eventually("it is told to look at its group", async || {
        assert!(is_served(&unnamed.invoke(pull()).await));
        !unnamed.pushes.is_empty()
    })
    .await;
    unnamed.pushed(NOTICE).await;
    let list = unnamed.ask(
        request::GET_CONSUMER_LIST_BY_GROUP,
        &[("consumerGroup", "G")],
    );
    let list: GetConsumerListByGroupResponseBody =
        json::from_slice(&list.await.body.to_bytes()).unwrap();
    assert_eq!(list.consumer_id_list, ["c1", "c2", "c3", "c4"]);

    // A request names its client, and the reply finds it.
    let mut c4 = cluster.client(other);
    let asks = Send::to("T").properties(&[("REPLY_TO_CLIENT", "c4")]);
    eventually("the leader knows the connection", async || {
        c4.invoke_ok(&asks).await;
        cluster
            .service(leader)
            .door()
            .clients
            .producer("c4")
            .is_some()
    })
    .await;
    let replier = cluster.client(leader);
    replier.oneway(reply_to("c4")).await;
    c4.pushed(request::PUSH_REPLY_MESSAGE_TO_CLIENT).await;

    let _c1 = connect(&cluster, leader, "c1").await;
    assert_eq!(changes_at(&cluster, leader), 4, "nobody has joined or left");
    let leave = [("consumerGroup", "G"), ("clientID", "c2")];
    let c2 = cluster.client(other);
    c2.ask_ok(request::UNREGISTER_CLIENT, &leave).await;
    unnamed.pushed(NOTICE).await;
    all_list(&cluster, &["c1", "c3", "c4"]).await;

    let clients = &cluster.service(leader).door().clients;
    clients.expire(Instant::now() + Duration::from_secs(41));
    assert_eq!(ids_at(&cluster, leader), ["c1"]);
    assert!(!clients.has_lost());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_client_nor_another_user_takes_the_place_of_a_replica_or_of_a_lost_client() {
    let mut cluster = Cluster::start_with(|config| {
        behind_one_address(config);
        with_users(config);
        with_secret(config);
    })
    .await;
    let leader = cluster.wait_for_leader().await;
    let holder = (leader + 1) % 3;
    let addr = cluster.addr(leader);
    let admin = root(&addr).await;
    user(&admin, "eve").await;
    allow(&admin, "eve", "Topic:*", r#"["Pub"]"#)
        .await
        .assert_ok();
    let as_replica = command(request::SHARE_CLIENTS, &[("__RAFTMQ_HOP", "1")]);
    admin
        .invoke(as_replica)
        .await
        .assert_code(response::NO_PERMISSION);

    let client = root(&cluster.addr(holder)).await;
    let body = r#"{"clientID":"c1","producerDataSet":[{"groupName":"PG"}]}"#;
    client.ask_with_ok(request::HEART_BEAT, &[], body).await;
    let clients = cluster.service(leader).door().clients.clone();
    eventually("it is shared", async || clients.producer("c1").is_some()).await;
    cluster.stop_one(holder).await;
    eventually("it is lost", async || clients.has_lost()).await;

    let asks = Send::to("T").properties(&[("REPLY_TO_CLIENT", "c1")]);
    let eve = Client::as_user(&addr, "eve", "evepass");
    eve.invoke_ok(&asks).await;
    assert!(clients.producer("c1").is_none());
    eve.ask_with_ok(request::HEART_BEAT, &[], body).await;
    assert!(
        clients.producer("c1").is_none(),
        "the lost client keeps its claim"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_that_cannot_be_read_is_refused() {
    let broker = crate::harness::TestBroker::start().await;
    let unmarked = broker.ask(request::SHARE_CLIENTS, &[]).await;
    unmarked.assert_code(response::NO_PERMISSION);
    let marked = [("__RAFTMQ_HOP", "1")];
    let answer = broker
        .ask_with(request::SHARE_CLIENTS, &marked, "{\"cut\":7}\n[")
        .await;
    answer.assert_remark_has("cannot be read");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_a_replica_sends_away_stays_in_its_group() {
    let (cluster, [leader, ..]) = start().await;
    let old = connect(&cluster, leader, "c1").await;
    all_list(&cluster, &["c1"]).await;
    let clients = &cluster.service(leader).door().clients;
    let line = clients.producer("c1").expect("connected");
    clients.cut(line.id());
    line.close("another replica serves it better");
    old.channel.closed().await;
    all_have_lost(&cluster).await;
    let back = cluster.client(leader);
    let answer = back.invoke(pull()).await;
    assert!(is_served(&answer), "{}", remark(&answer));
    assert_eq!([0, 1, 2].map(|n| changes_at(&cluster, n)), [1; 3]);
    cluster.stop().await;
}
