//! The settings create each super user once.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding};
use raftmq_raft::environment::Environment;
use raftmq_remoting::body::UserInfo;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::json;
use raftmq_store::Command;

use crate::harness::{
    Client, Cluster, Names, Replica, TestBroker, eventually, with_secret, with_users,
};

fn accounts(first: &'static str, inner: &'static str) -> impl Fn(&mut Config) + Send + Sync {
    let account = |name| format!(r#"{{"username":"{name}","password":"{name}pass"}}"#);
    move |config| {
        with_users(config);
        with_secret(config);
        config.init_user = account(first).parse().unwrap();
        config.inner_client = account(inner).parse().unwrap();
    }
}

async fn log_in(addr: &str, name: &str) -> Client {
    let client = Client::as_user(addr, name, &format!("{name}pass"));
    eventually("the user exists", async || {
        client.ask(request::AUTH_LIST_USER, &[]).await.code == response::SUCCESS
    })
    .await;
    client
}

/// The names that this user sees, once it exists. One entry creates all users of the settings.
async fn users(addr: &str, name: &str) -> Vec<String> {
    let response = log_in(addr, name)
        .await
        .ask_ok(request::AUTH_LIST_USER, &[])
        .await;
    let users: Vec<UserInfo> = json::from_slice(&response.body.to_bytes()).unwrap();
    users.into_iter().filter_map(|user| user.username).collect()
}

async fn replace_with_ops(addr: &str, names: &[&str]) {
    let body = r#"{"password":"opspass","userType":"Super"}"#;
    let first = log_in(addr, names[0]).await;
    first
        .ask_with_ok(request::AUTH_CREATE_USER, &[("username", "ops")], body)
        .await;
    let ops = log_in(addr, "ops").await;
    for name in names {
        ops.ask_ok(request::AUTH_DELETE_USER, &[("username", name)])
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_does_not_create_a_deleted_user() {
    let mut cluster = Cluster::start_with(accounts("root", "inner")).await;
    let leader = cluster.wait_for_leader().await;
    replace_with_ops(&cluster.addr(leader), &["root", "inner"]).await;
    let next = (leader + 1) % 3;
    cluster.change(accounts("root", "second"));
    cluster.restart(next).await;
    cluster.lead(next).await;
    assert_eq!(
        users(&cluster.addr(next), "second").await,
        ["ops", "second"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_name_lets_the_operator_in_once() {
    let mut broker = TestBroker::start_with(accounts("root", "inner")).await;
    replace_with_ops(&broker.addr(), &["root", "inner"]).await;
    broker.replica.change = Arc::new(accounts("rescue", "inner"));
    broker.restart().await;
    assert_eq!(users(&broker.addr(), "rescue").await, ["ops", "rescue"]);

    replace_with_ops(&broker.addr(), &["rescue"]).await;
    broker.replica.change = Arc::new(accounts("rescue", "second"));
    broker.restart().await;
    assert_eq!(users(&broker.addr(), "second").await, ["ops", "second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_an_older_binary_deleted_stays_deleted() {
    const RECORDS: &str = "usedUserNames";
    let mut broker = TestBroker::start_with(accounts("root", "inner")).await;
    replace_with_ops(&broker.addr(), &["root"]).await;
    let forget = ["root", "inner", "ops"].map(|name| Command::DeleteKv {
        namespace: RECORDS.to_owned(),
        key: name.to_owned(),
    });
    let has_records = |broker: &TestBroker| !broker.service().set().state().kvs(RECORDS).is_empty();
    let set = broker.service().set();
    set.propose(
        forget.into(),
        std::time::Instant::now() + crate::harness::TIMEOUT,
        |_| {},
    );
    eventually("no name is recorded", async || !has_records(&broker)).await;
    broker.replica.change = Arc::new(accounts("root", "added"));
    broker.restart().await;
    eventually("the names are recorded", async || has_records(&broker)).await;
    assert_eq!(
        users(&broker.addr(), "added").await,
        ["added", "inner", "ops"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_added_set_inherits_the_super_users_of_its_own_cluster() {
    let process = Shared::new(Environment::real());
    let start = |name: &'static str, cluster: &'static str| {
        let replica = Replica::new(Founding::Bootstrap, move |config: &mut Config| {
            with_users(config);
            (config.name, config.cluster) = (name.to_owned(), cluster.to_owned());
        });
        replica.in_process(&process).started()
    };
    let first = start("a", "Shop").await;
    replace_with_ops(&first.addr().to_string(), &["root"]).await;
    let (added, foreign) = (start("b", "Shop").await, start("c", "Other").await);
    assert_eq!(users(&added.addr().to_string(), "ops").await, ["ops"]);
    assert_eq!(users(&foreign.addr().to_string(), "root").await, ["root"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_on_new_machines_does_not_create_a_deleted_user() {
    let names = Names::start().await;
    let start = |name: &'static str, first: &'static str, inner: &'static str| {
        let namesrv_addr = names.addr();
        let replica = Replica::new(Founding::Bootstrap, move |config: &mut Config| {
            accounts(first, inner)(config);
            (config.name, config.namesrv_addr) = (name.to_owned(), namesrv_addr.clone());
        });
        replica.started()
    };
    let first = start("a", "root", "inner").await;
    replace_with_ops(&first.addr().to_string(), &["root"]).await;
    names.until_routed("a").await;
    let added = start("b", "root", "inner").await;
    assert_eq!(
        users(&added.addr().to_string(), "inner").await,
        ["inner", "ops"]
    );
    let separate = start("c", "boss", "own").await;
    assert_eq!(
        users(&separate.addr().to_string(), "own").await,
        ["boss", "own"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_without_its_first_users_has_no_route_and_rejects_no_user() {
    start_with_delayed_users(true).await;
    start_with_delayed_users(false).await;
}

async fn start_with_delayed_users(checks_passwords: bool) {
    let (names, process) = (Names::start().await, Shared::new(Environment::real()));
    // The users are created only after this set has started or is gone.
    process.remoting.expect("late");
    let namesrv_addr = names.addr();
    let replica = Replica::new(Founding::Bootstrap, move |config: &mut Config| {
        with_users(config);
        config.authentication = checks_passwords;
        config.namesrv_addr.clone_from(&namesrv_addr);
    });
    let replica = replica.in_process(&process).started().await;
    let set = replica.set();
    eventually("the set has its system topics", async || {
        set.replica.is_serving() && set.state().topic_count() > 1
    })
    .await;
    // Time for a registration.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (addr, topic) = (replica.addr().to_string(), &set.config().name.clone());
    let root = Client::as_user(&addr, "root", "rootpass");
    let code = root.ask(request::AUTH_LIST_USER, &[]).await.code;
    let has_route = names.client().route(topic).await.is_some();
    assert_eq!((code, has_route), (response::SERVICE_NOT_AVAILABLE, false));

    process.remoting.forget("late");
    names.until_routed(topic).await;
    root.ask_ok(request::AUTH_LIST_USER, &[]).await;
    let unknown = Client::as_user(&addr, "eve", "evepass");
    let response = unknown.ask(request::AUTH_LIST_USER, &[]).await;
    assert_eq!(response.code, response::NO_PERMISSION);
}
