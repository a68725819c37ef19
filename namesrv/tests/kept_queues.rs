//! A producer's list of queues survives the loss of a master, and routes lose the topics that a leader has deleted.

#[allow(dead_code)]
#[path = "../../raft/src/tests/free_port.rs"]
mod free_port;
mod support;

use raftmq_remoting::header::extra::{
    DELETED_TOPICS, OWN_ADDRESSES, PARTIAL_TOPICS, REGISTER_PERIOD, REMOVED_SETS,
};
use raftmq_remoting::header::set_memory;
use raftmq_remoting::{RemotingCommand, request_code as code};
use support::{Fixture, registration, start, table};

const ALL: &str = "a:8 b:8";

/// A member of a RaftMQ set. Its topic `O` is ordered, and has this permission and so many write queues.
fn member(set: &str, id: i64, topics: &[&str], of_ordered: (i32, i32)) -> RemotingCommand {
    static COUNTER: std::sync::atomic::AtomicI64 = std::sync::atomic::AtomicI64::new(1);
    let mut body = table(1, topics);
    let wrapper = &mut body.topic_config_serialize_wrapper;
    wrapper.data_version.counter = COUNTER.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    if let Some(topic) = wrapper.topic_config_table.get_mut("O") {
        topic.order = true;
        (topic.perm, topic.write_queue_nums) = of_ordered;
    }
    registration(set, id, &format!("{set}:{id}"))
        .with_ext("__RAFTMQ_MEMBERS", "3")
        .with_ext(REGISTER_PERIOD, "0")
        .with_body(body.encode())
}

fn leader(set: &str, topics: &[&str]) -> RemotingCommand {
    member(set, 0, topics, (6, 8))
}

async fn two_sets() -> Fixture {
    let f = start(&format!(
        "scanNotActiveBrokerInterval=600000\nlistenPort={}",
        free_port::free_port()
    ))
    .await;
    for set in ["a", "b"] {
        f.call(leader(set, &["O", "T", "U"])).await;
        f.call(member(set, 1, &[], (6, 8))).await;
    }
    f
}

async fn leave(f: &Fixture, set: &str, id: i64) {
    let mut cmd = registration(set, id, &format!("{set}:{id}"));
    cmd.code = code::UNREGISTER_BROKER;
    assert_eq!(f.call(cmd).await.code, 0);
}

/// The queues that a producer hashes over.
async fn queues(f: &Fixture, topic: &str) -> String {
    let route = f.route(topic).await.unwrap_or_default();
    assert_eq!(route.order_topic_conf, None);
    let sets = route.queue_datas.iter().zip(&route.broker_datas);
    let sets = sets.filter(|(q, set)| q.perm & 2 != 0 && set.broker_addrs.contains_key(&0));
    let sets = sets.map(|(q, _)| format!("{}:{}", q.broker_name, q.write_queue_nums));
    Vec::from_iter(sets).join(" ")
}

const ORDER_CONF: [(&str, &str); 3] = [
    ("namespace", "ORDER_TOPIC_CONFIG"),
    ("key", "O"),
    ("value", "b:2;a:4"),
];

#[tokio::test(flavor = "multi_thread")]
async fn an_election_changes_no_route() {
    let f = two_sets().await;
    let before = [f.route("T").await, f.route("O").await];
    leave(&f, "a", 0).await;
    assert_eq!([f.route("T").await, f.route("O").await], before);
    let of_admin = [("topic", "T"), (OWN_ADDRESSES, "admin")];
    let of_admin = f.text(code::GET_ROUTEINFO_BY_TOPIC, &of_admin).await;
    assert!(!of_admin.contains("a:0"), "{of_admin}");
    leave(&f, "b", 0).await;
    assert_eq!(queues(&f, "T").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_slave_of_a_pair_keeps_its_consumers() {
    let f = two_sets().await;
    let slave = member("a", 1, &["O", "T", "U"], (6, 8));
    f.call(slave.with_ext("enableActingMaster", "true")).await;
    f.call(leader("a", &["O", "T", "U"])).await;
    leave(&f, "a", 0).await;
    assert_eq!([queues(&f, "T").await, queues(&f, "O").await], ["b:8", ALL]);
    let route = f.route("O").await.unwrap();
    assert_eq!(route.broker_datas[0].broker_addrs[&0], "a:1");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_topic_keeps_a_set_that_is_down_until_it_is_erased() {
    let mut f = two_sets().await;
    // This configuration is stale, and no client has ever got it.
    f.text(code::PUT_KV_CONFIG, &ORDER_CONF).await;
    leave(&f, "a", 0).await;
    leave(&f, "a", 1).await;
    assert_eq!([queues(&f, "T").await, queues(&f, "O").await], ["b:8", ALL]);

    let config = raftmq_namesrv::NamesrvConfig::load(&f.dir.path().join("namesrv.conf")).unwrap();
    f.client = support::client();
    f.server.shutdown().await;
    f.server = raftmq_namesrv::NameServer::start(config).await.unwrap();
    f.call(leader("b", &["O", "T"])).await;
    assert_eq!(queues(&f, "O").await, ALL);

    let erase = [("namespace", set_memory::NAMESPACE), ("key", "a")];
    f.text(code::DELETE_KV_CONFIG, &erase).await;
    assert_eq!(queues(&f, "O").await, "b:8");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_topic_keeps_a_read_only_set_until_it_has_no_write_queues() {
    let f = two_sets().await;
    // The last one was never writable with these queues, as after an upgrade.
    for (of_ordered, expected) in [((4, 8), ALL), ((4, 0), "b:8"), ((4, 8), "b:8")] {
        f.call(member("a", 0, &["O", "T"], of_ordered)).await;
        assert_eq!(queues(&f, "O").await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_forgotten_with_its_order_configuration() {
    let f = two_sets().await;
    f.text(code::PUT_KV_CONFIG, &ORDER_CONF).await;
    let has_conf = async || {
        // Changes are written in their order.
        let other = [("namespace", "n"), ("key", "k"), ("value", "v")];
        f.text(code::PUT_KV_CONFIG, &other).await;
        f.ask(code::GET_KV_CONFIG, &ORDER_CONF).await.code == 0
    };
    f.call(leader("a", &["T", "U"])).await;
    assert_eq!(queues(&f, "O").await, "b:8");
    assert!(has_conf().await);
    let partial = leader("b", &[]).with_ext(PARTIAL_TOPICS, "true");
    f.call(partial.with_ext(DELETED_TOPICS, "O,U")).await;
    assert_eq!(f.route("O").await, None);
    assert_eq!([queues(&f, "T").await, queues(&f, "U").await], [ALL, "a:8"]);
    assert!(!has_conf().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_newest_table_of_a_leader_deletes_topics() {
    let delayed = leader("a", &["X", "Y"]);
    let f = two_sets().await;
    let of_rocketmq = registration("a", 0, "a:0").with_body(table(2, &["X"]).encode());
    for cmd in [
        delayed,
        leader("a", &[]).with_ext(PARTIAL_TOPICS, "true"),
        member("a", 1, &["X", "Y"], (6, 8)),
        of_rocketmq,
    ] {
        assert_eq!(f.call(cmd).await.code, 0);
        assert_eq!(queues(&f, "T").await, ALL);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_absent_set_is_listed_until_a_leader_reports_its_removal() {
    let f = two_sets().await;
    f.call(leader("lone", &["O", "T"]).with_ext("__RAFTMQ_MEMBERS", "1"))
        .await;
    let conf = [ORDER_CONF[0], ORDER_CONF[1], ("value", "a:8;lone:8")];
    f.text(code::PUT_KV_CONFIG, &conf).await;
    leave(&f, "lone", 0).await;
    let is_in = async |namespace| {
        // Each of the two files writes its changes in their order.
        let unknown = [("namespace", set_memory::NAMESPACE), ("key", "unknown")];
        f.text(code::DELETE_KV_CONFIG, &unknown).await;
        let other = [("namespace", "n"), ("key", "k"), ("value", "v")];
        f.text(code::PUT_KV_CONFIG, &other).await;
        f.text(code::GET_KVLIST_BY_NAMESPACE, &[("namespace", namespace)])
            .await
            .contains("lone")
    };
    assert!(is_in(set_memory::NAMESPACE).await);
    f.call(leader("b", &["O", "T"]).with_ext(REMOVED_SETS, "old,lone"))
        .await;
    assert_eq!(queues(&f, "O").await, ALL);
    assert!(!is_in(set_memory::NAMESPACE).await && !is_in(conf[0].1).await);
}
