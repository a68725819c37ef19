//! On a topic with `duplicate.window` the id of a message chooses its set, whichever set its producer asks.

mod other_clusters;
mod other_sets;

use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::response;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::message::batch::{self, BatchItem};
use raftmq_remoting::message::sysflag;
use raftmq_remoting::signature::Key;

use super::*;
use crate::harness::{Change, Pull, with_users};

const SETS: [&str; 3] = ["a", "b", "c"];
const WINDOW: (&str, &str) = ("attributes", "+duplicate.window=600");

/// Creates or changes the topic `T`, with two queues unless `changes` say otherwise.
async fn put(admin: &harness::Client, changes: &[(&str, &str)]) {
    let fields = [&[("readQueueNums", "2"), ("writeQueueNums", "2")], changes].concat();
    admin.put_topic("T", &fields).await;
}

/// Waits until every replica of these sets in the process has stored exactly them as the topic's home sets.
async fn until_listed(process: &Host, sets: &[&str]) {
    let has_list = |name: &&str| {
        let set = process.services[name].set();
        let candidates = set.homes.candidates(set);
        let listed = candidates
            .of("T")
            .into_iter()
            .flatten()
            .filter(|one| one.is_listed);
        listed.map(|one| &*one.name).eq(sets.iter().copied()) && set.replica.has_caught_up()
    };
    eventually("the home sets are stored", async || {
        sets.iter().all(has_list)
    })
    .await;
}

async fn with_topic(change: impl Change) -> Host {
    let process = Host::start(&SETS, change).await;
    for name in SETS {
        put(&process.admin(name), &[WINDOW]).await;
    }
    until_listed(&process, &SETS).await;
    process
}

fn with_id(id: &str) -> Send {
    Send::to("T").properties(&[("UNIQ_KEY", id)])
}

/// The set that has stored a message which was sent to the set `asked`.
fn set_in(response: &RemotingCommand, asked: &str) -> String {
    response.assert_ok();
    response.ext.get("homeSet").unwrap_or(asked).to_owned()
}

async fn set_of(process: &Host, asked: &str, send: &Send) -> String {
    set_in(&process.admin(asked).invoke(send).await, asked)
}

/// The sets that store `id-0` to `id-11`.
async fn homes(process: &Host, asked: &str) -> String {
    let mut homes = String::new();
    for n in 0..12 {
        homes += &set_of(process, asked, &with_id(&format!("id-{n}"))).await;
    }
    homes
}

/// The homes of `id-0` to `id-11` among a, b and c. Programs that run side by side must agree on them.
const HOMES: &str = "aaaabbaababc";

/// An id whose home is this set.
fn id_of(set: &str) -> String {
    format!("id-{}", HOMES.find(set).unwrap())
}

fn total(process: &Host, set: &str) -> i64 {
    process.stored(set, "T").iter().sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_at_another_set_is_stored_once() {
    let process = with_topic(|_| {}).await;
    for asked in SETS {
        assert_eq!(homes(&process, asked).await, HOMES, "{asked}");
    }
    let shares = SETS.map(|set| HOMES.matches(set).count() as i64);
    assert_eq!(SETS.map(|set| total(&process, set)), shares);

    for asked in SETS {
        let mut client = Client::new(&process.addr(asked), "c").await;
        for n in 0..12 {
            let sent = client.send(message("T", &format!("id-{n}"), "x")).await;
            assert_eq!(sent.status.unwrap().code(), Code::Ok);
        }
    }
    assert_eq!(SETS.map(|set| total(&process, set)), shares.map(|n| 2 * n));

    // Java gives the envelope of a batch a new id when the application sends it again.
    let item = BatchItem {
        flag: 0,
        body: "in a batch".into(),
        properties: format!("UNIQ_KEY\u{1}{}\u{2}", id_of("c")).into(),
    };
    let body = batch::encode([&item]).unwrap().to_vec();
    for asked in SETS {
        let send = with_id(&id_of(asked)).batch(true).body(body.clone());
        let send = send.code(request::SEND_BATCH_MESSAGE);
        assert_eq!(set_of(&process, asked, &send).await, "c");
    }
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn some_messages_and_topics_keep_their_set() {
    let process = with_topic(|_| {}).await;
    let id = id_of("b");
    let half = [("UNIQ_KEY", &*id), ("TRAN_MSG", "true"), ("PGROUP", "PG")];
    for send in [
        Send::to("T"),
        Send::to("T").properties(&[("UNIQ_KEY", &id), ("__SHARDINGKEY", "k")]),
        Send::to("T")
            .properties(&half)
            .sys_flag(sysflag::TRANSACTION_PREPARED),
    ] {
        assert_eq!(set_of(&process, "a", &send).await, "a");
    }
    for change in [("order", "true"), ("attributes", "+message.type=FIFO")] {
        put(&process.admin("a"), &[change]).await;
        assert_eq!(homes(&process, "a").await, "a".repeat(12), "{change:?}");
        assert!(!homes(&process, "b").await.contains('a'), "{change:?}");
    }
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_ids_of_a_set_that_takes_no_share_move() {
    let process = with_topic(|_| {}).await;
    let c = process.admin("c");
    for change in [
        ("perm", "4"),
        ("writeQueueNums", "0"),
        ("attributes", "-duplicate.window"),
    ] {
        put(&c, &[change]).await;
        let without_c = homes(&process, "a").await;
        for (now, then) in without_c.chars().zip(HOMES.chars()) {
            assert!(
                now != 'c' && (now == then || then == 'c'),
                "{change:?}: {without_c}"
            );
        }
        assert_eq!(homes(&process, "b").await, without_c);
    }
    assert_eq!(homes(&process, "c").await, "c".repeat(12));

    // The queue that the producer has chosen in another set does not exist here.
    put(
        &c,
        &[WINDOW, ("readQueueNums", "1"), ("writeQueueNums", "1")],
    )
    .await;
    let send = with_id(&id_of("c")).queue(1);
    let response = process.admin("a").invoke(&send).await;
    assert_eq!(set_in(&response, "a"), "c");
    assert_eq!(response.ext.get("queueId"), Some("0"));
    c.invoke(&send)
        .await
        .assert_code(response::INVALID_PARAMETER);

    c.delete_topic("T").await;
    assert!(!homes(&process, "a").await.contains('c'));
    assert_eq!(
        process.services["c"].set().state().kv("homeSets", "T"),
        None
    );
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_message_is_recalled_in_its_home_set() {
    let process = with_topic(|config| config.recall = true).await;
    let (a, b) = (process.admin("a"), process.admin("b"));
    let (id, due) = (id_of("b"), (machine_ms() + 3_600_000).to_string());
    let pending = || {
        let timers = process.services["b"].set().state().timers();
        timers
            .like("T", &id, 0, machine_ms() + 7_200_000)
            .unwrap()
            .len()
    };
    let delayed = Send::to("T").properties(&[("UNIQ_KEY", &id), ("TIMER_DELIVER_MS", &due)]);
    let sent = a.invoke(&delayed).await;
    assert_eq!((set_in(&sent, "a").as_str(), pending()), ("b", 1));
    // Clients send a recall to the set that its handle names.
    let handle = sent.ext.get("recallHandle").unwrap();
    let fields = [
        ("producerGroup", "PG"),
        ("topic", "T"),
        ("recallHandle", handle),
    ];
    b.ask_ok(request::RECALL_MESSAGE, &fields).await;
    assert_eq!(pending(), 0);

    // The older form of a recall is a message with an id of its own.
    assert_eq!(
        (set_of(&process, "a", &delayed).await.as_str(), pending()),
        ("b", 1)
    );
    let (own_id, named) = (id_of("c"), format!("T+{id}"));
    let recall = [
        ("UNIQ_KEY", &*own_id),
        ("TIMER_DEL_UNIQKEY", &named),
        ("TIMER_DELIVER_MS", &due),
    ];
    let recall = Send::to("T").properties(&recall);
    assert_eq!(
        (set_of(&process, "a", &recall).await.as_str(), pending()),
        ("b", 0)
    );
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_wait_for_a_home_set_that_is_down_until_the_window_has_passed() {
    let mut process = with_topic(|config| config.waiting_room_ms = 60_000).await;
    let send = with_id(&id_of("b"));
    assert_eq!(set_of(&process, "a", &send).await, "b");
    process.stop_one("b").await;
    let (a, set) = (process.admin("a"), process.services["a"].door().clone());
    let mut grpc = Client::new(&process.addr("a"), "c").await;
    let restart = async {
        eventually("both sends wait", async || set.waiting_room.len() == 2).await;
        process.start_one("b").await;
    };
    let by_grpc = grpc.send(message("T", &id_of("b"), "x"));
    let other = with_id(&id_of("b")).body("another body");
    let (response, by_grpc, ()) = tokio::join!(a.invoke(&other), by_grpc, restart);
    assert_eq!(set_in(&response, "a"), "b");
    assert_eq!(by_grpc.status.unwrap().code(), Code::Ok);
    assert_eq!(SETS.map(|set| total(&process, set)), [0, 3, 0]);
    drop(set);

    process.stop_one("b").await;
    for name in ["a", "c"] {
        put(
            &process.admin(name),
            &[("attributes", "+duplicate.window=1")],
        )
        .await;
    }
    let second_choice = set_of(&process, "a", &send).await;
    assert_ne!(second_choice, "b");
    assert_eq!(set_of(&process, "c", &send).await, second_choice);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_home_set_checks_the_user() {
    let process = Host::start(&SETS, with_users).await;
    let mut roots = Vec::new();
    for name in SETS {
        let root = access::root(&process.addr(name)).await;
        put(&root, &[WINDOW]).await;
        access::user(&root, "alice").await;
        roots.push(root);
    }
    until_listed(&process, &SETS).await;
    let allow = |root| access::allow(root, "alice", "Topic:T", r#"["Pub"]"#);
    allow(&roots[0]).await.assert_ok();
    let alice = harness::Client::as_user(&process.addr("a"), "alice", "alicepass");
    let send = with_id(&id_of("b"));
    let refused = alice.invoke(&send).await;
    refused.assert_code(response::NO_PERMISSION);
    refused.assert_remark_has("from b, the home set");
    allow(&roots[1]).await.assert_ok();
    assert_eq!(set_in(&alice.invoke(&send).await, "a"), "b");
    process.stop().await;
}

/// Sends by gRPC as the user `root`.
async fn send_signed(addr: &str, message: Message) -> Code {
    let mut client = Client::new(addr, "c").await;
    let messages = vec![message];
    let mut request = client.ask(SendMessageRequest { messages });
    let time = "20250101T000000Z";
    let signature = Key::new("rootpass").sign(time.as_bytes());
    let signature = signature.map(|byte| format!("{byte:02X}")).concat();
    let authorization = format!("MQv2-HMAC-SHA1 Credential=root, Signature={signature}");
    let metadata = request.metadata_mut();
    metadata.insert("x-mq-date-time", time.parse().unwrap());
    metadata.insert("authorization", authorization.parse().unwrap());
    let response = client.stub.send_message(request).await.unwrap();
    response.into_inner().status.unwrap().code()
}

/// The process of a learner holds only the set `a`, so the leader of `a` chooses.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_without_the_home_set_lets_its_leader_choose() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let change = move |config: &mut Config| {
        config.namesrv_addr = name_servers.clone();
        with_secret(config);
        with_users(config);
    };
    let process = Host::start(&SETS, change.clone()).await;
    for name in SETS {
        put(&access::root(&process.addr(name)).await, &[WINDOW]).await;
    }
    until_listed(&process, &SETS).await;
    let mut learner = Host::new(&["a"], change);
    learner.open("a", Founding::FromPeers).await;
    let set = learner.services["a"].set();
    eventually("the learner has caught up", async || {
        set.replica.has_caught_up()
    })
    .await;
    let root = access::root(&learner.addr("a")).await;
    for home in SETS {
        let response = root.invoke(with_id(&id_of(home))).await;
        assert_eq!(set_in(&response, "a"), home);
        let sent = send_signed(&learner.addr("a"), message("T", &id_of(home), "x")).await;
        assert_eq!(sent, Code::Ok);
        assert_eq!(total(&process, home), 2, "{home}");
    }
    learner.stop().await;
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_of_three_processes_reaches_the_home_set() {
    let cluster = Host::cluster(&SETS, "", |_| {}).await;
    for name in SETS {
        put(&leading_host(&cluster, name).await.admin(name), &[WINDOW]).await;
    }
    for process in &cluster {
        until_listed(process, &SETS).await;
    }
    let mut places = BTreeSet::new();
    for (process, asked) in cluster
        .iter()
        .flat_map(|process| SETS.map(|set| (process, set)))
    {
        for home in SETS {
            let send = with_id(&id_of(home));
            let response = process.admin(asked).invoke(&send).await;
            assert_eq!(set_in(&response, asked), home);
            let field = |name| response.ext.get(name).unwrap().to_owned();
            places.insert((home, field("queueId"), field("queueOffset")));
            let mut client = Client::new(&process.addr(asked), "c").await;
            let sent = client.send(message("T", &id_of(home), "x")).await;
            assert_eq!(sent.status.unwrap().code(), Code::Ok);
        }
    }
    assert_eq!(places.len(), SETS.len(), "{places:?}");
    for (home, queue, offset) in places {
        let leader = leading_host(&cluster, home).await;
        assert_eq!(total(leader, home), 2, "{home}");
        let pull = Pull::of("T").queue(queue).with("queueOffset", &offset);
        let pulled = leader.admin(home).invoke(&pull).await;
        assert_eq!(harness::records(&pulled)[0].body, "body");
    }
    for process in cluster {
        process.stop().await;
    }
}
