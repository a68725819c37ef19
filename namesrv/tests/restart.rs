//! A name server that has just started gives a complete route or none.

#[allow(dead_code)]
#[path = "../../raft/src/tests/free_port.rs"]
mod free_port;
mod support;

use raftmq_namesrv::{NameServer, NamesrvConfig};
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::body::TopicRouteData;
use raftmq_remoting::header::extra::REGISTER_PERIOD;
use support::{Fixture, PATIENCE, client, registration, request, send, start, table};
use tokio::time::timeout;

fn config(dir: &tempfile::TempDir) -> NamesrvConfig {
    NamesrvConfig::load(&dir.path().join("namesrv.conf")).unwrap()
}

async fn register(f: &Fixture, set: &str, id: i64, period_ms: &str) {
    let cmd = registration(set, id, &format!("{set}:{id}")).with_ext(REGISTER_PERIOD, period_ms);
    let answer = f
        .call(cmd.with_body(table(1, &["T1", "T2"]).encode()))
        .await;
    assert_eq!(answer.code, 0, "{answer:?}");
}

/// A name server that knew the sets `a` and `b` before its restart. `between` runs while it is down.
async fn restarted(period_of_b: &str, between: fn(&NamesrvConfig)) -> Fixture {
    let f = start(&format!("listenPort={}", free_port::free_port())).await;
    assert_eq!(
        f.ask(105, &[("topic", "T1")]).await.code,
        17,
        "it remembers no set"
    );
    register(&f, "a", 0, "60000").await;
    register(&f, "b", 0, period_of_b).await;
    let Fixture { server, dir, .. } = f;
    server.shutdown().await;
    between(&config(&dir));
    Fixture {
        server: NameServer::start(config(&dir)).await.unwrap(),
        client: client(),
        dir,
    }
}

fn assert_not_ready(answer: &RemotingCommand, waits_for: &str) {
    let remark =
        format!("name server not ready: it has just started and waits for {waits_for} to register");
    assert_eq!((answer.code, answer.remark.as_deref()), (1, Some(&*remark)));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_and_no_list_until_every_known_set_has_a_master() {
    let f = restarted("60000", |_| {}).await;
    let addr = f.server.local_addr();
    let route = || request(105, &[("topic", "T1")]);
    assert_not_ready(&send(&client(), addr, route()).await, "a, b");

    register(&f, "a", 0, "60000").await;
    register(&f, "b", 1, "60000").await;
    let of_broker = f.client.channel(&addr.to_string()).await.unwrap();
    for code in [105, 106, 206] {
        assert_not_ready(&f.ask(code, &[("topic", "T1")]).await, "b");
    }
    let members = [("clusterName", "C"), ("brokerName", "a")];
    assert!(f.text(901, &members).await.contains("a:0"));

    // Only a closed connection moves a Java client to the next name server.
    let java = client();
    let of_client = java.channel(&addr.to_string()).await.unwrap();
    assert_not_ready(&of_client.invoke(route(), PATIENCE).await.unwrap(), "b");
    timeout(PATIENCE, of_client.closed()).await.unwrap();
    assert!(!of_broker.is_closed());

    register(&f, "b", 0, "60000").await;
    assert_eq!(f.route("T1").await.unwrap().queue_datas.len(), 2);
    assert_eq!(f.ask(105, &[("topic", "Other")]).await.code, 17);
}

/// The clock of the hold is real, so a very slow machine may refuse the request. It never gets a part.
#[tokio::test(flavor = "multi_thread")]
async fn an_early_request_is_answered_when_the_sets_are_back() {
    let f = restarted("60000", |_| {}).await;
    register(&f, "a", 0, "60000").await;
    let (answer, ()) =
        tokio::join!(biased; f.ask(105, &[("topic", "T1")]), register(&f, "b", 0, "60000"));
    if answer.code != 0 {
        return assert_not_ready(&answer, "b");
    }
    let route: TopicRouteData = raftmq_remoting::json::from_slice(&answer.body.to_bytes()).unwrap();
    assert_eq!(route.queue_datas.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_stays_away_is_awaited_for_its_period_only() {
    let f = restarted("300", |_| {}).await;
    register(&f, "a", 0, "60000").await;
    // Held until then, or asked after it.
    assert_eq!(f.route("T1").await.unwrap().queue_datas.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_list_of_sets_does_not_stop_the_start() {
    let damage =
        |config: &NamesrvConfig| std::fs::write(config.sets_path().unwrap(), "{\"conf").unwrap();
    let f = restarted("60000", damage).await;
    assert_eq!(f.ask(105, &[("topic", "T1")]).await.code, 17);
}
