//! A key keeps its set and queue when a set becomes read-only or stops, and sends without a key go on.

use raftmq_broker_core::set::topics::fifo_sets::FifoSets;
use raftmq_remoting::body::RemovedSet;

use super::*;

const SETS: [&str; 3] = ["a", "b", "c"];
const GROUPS: usize = 24;

async fn put(process: &Host, set: &str, perm: &str, write_queues: &str) {
    let fields = [
        ("perm", perm),
        ("readQueueNums", "2"),
        ("writeQueueNums", write_queues),
        ("attributes", "+message.type=FIFO"),
    ];
    process.admin(set).put_topic("F", &fields).await;
}

async fn until_stored(process: &Host, sets: &[&str]) {
    eventually("the sets are stored", async || {
        sets.iter().all(|name| {
            let stored = FifoSets::stored(process.services[name].set(), "F").unwrap();
            stored.sets.iter().eq(sets) && stored.partners.iter().eq(sets)
        })
    })
    .await;
}

async fn with_fifo_topic() -> Host {
    let process = Host::start(&SETS, |_| {}).await;
    for set in SETS {
        put(&process, set, "6", "2").await;
    }
    until_stored(&process, &SETS).await;
    process
}

/// The set that stores each message group, or `-` for a refusal.
async fn sets_of_groups(process: &Host, entry: &str) -> String {
    let mut client = Client::new(&process.addr(entry), "c").await;
    let mut sets = String::new();
    for n in 0..GROUPS {
        let before = SETS.map(|set| process.stored(set, "F"));
        let code = client.send(of_group(n)).await.status.unwrap().code();
        let grown = (0..3).find(|n| process.stored(SETS[*n], "F") != before[*n]);
        assert_eq!(code, grown.map_or(Code::InternalServerError, |_| Code::Ok));
        sets += grown.map_or("-", |n| SETS[n]);
    }
    sets
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_topic_refuses_its_message_groups() {
    let process = with_fifo_topic().await;
    let before = sets_of_groups(&process, "a").await;
    let mut expected = before.clone();
    for set in SETS {
        put(&process, set, "4", "2").await;
        expected = expected.replace(set, "-");
        assert_eq!(sets_of_groups(&process, "a").await, expected);
    }
    put(&process, "b", "6", "2").await;
    let only_b = before.replace(['a', 'c'], "-");
    assert_eq!(sets_of_groups(&process, "a").await, only_b);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_set_leaves_the_lists_when_it_has_no_write_queues() {
    let process = with_fifo_topic().await;
    let before = sets_of_groups(&process, "a").await;
    process.admin("c").configure("brokerPermission=4").await;
    assert_eq!(
        sets_of_groups(&process, "a").await,
        before.replace('c', "-")
    );
    put(&process, "c", "6", "0").await;
    assert!(!sets_of_groups(&process, "c").await.contains(['c', '-']));
    until_stored(&process, &["a", "b"]).await;

    put(&process, "c", "6", "2").await;
    process.admin("c").configure("brokerPermission=6").await;
    assert_eq!(sets_of_groups(&process, "a").await, before);
    until_stored(&process, &SETS).await;
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_ordered_topic_refuses_remoting_sends() {
    let process = Host::start(&["a"], |_| {}).await;
    let a = process.admin("a");
    a.put_topic("T", &[("order", "true"), ("perm", "4")]).await;
    let response = a.invoke(Send::to("T")).await;
    response.assert_code(response::NO_PERMISSION);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_set_passes_grpc_sends_to_the_others() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    for set in ["a", "b"] {
        topic(&process.admin(set), "T", "NORMAL").await.assert_ok();
    }
    process.admin("a").configure("brokerPermission=4").await;
    let mut client = Client::new(&process.addr("a"), "c").await;
    let sent = client.send(message("T", "01", "x")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    assert_eq!(process.stored("a", "T"), [0, 0]);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_set_finishes_its_messages_and_then_takes_no_new_ones() {
    use crate::transactions::{end, half, send_half};
    let process = Host::start(&["a"], |_| {}).await;
    let a = process.admin("a");
    a.create_group("G").await;
    let sent = a.invoke(Send::to("T")).await;
    let position = i64::from_str_radix(&sent.ext.get("msgId").unwrap()[16..], 16).unwrap();
    let open = send_half(&a, &half("T", "x")).await;
    let delayed = Send::to("T").properties(&[("TIMER_DELAY_MS", "1000")]);
    a.invoke_ok(delayed).await;
    a.configure("brokerPermission=4").await;
    let long_ago = Instant::now() - Duration::from_secs(40);
    process.services["a"].set().note_permission(long_ago);
    a.send("Other", "as in RocketMQ").await;
    a.configure("refuseSendsWhenReadOnly=true").await;
    a.invoke(Send::to("T"))
        .await
        .assert_code(response::NO_PERMISSION);
    end(&a, open, "8").await.assert_ok();
    let position = position.to_string();
    let back = [
        ("group", "G"),
        ("offset", &position),
        ("delayLevel", "1"),
        ("maxReconsumeTimes", "16"),
    ];
    a.ask_ok(request::CONSUMER_SEND_MSG_BACK, &back).await;
    a.invoke_ok(Send::to("%RETRY%G")).await;
    eventually("the timer, the commit and the retries arrive", async || {
        let set = process.services["a"].set();
        [("T", 0), ("T", 2), ("%RETRY%G", 0)].map(|(topic, id)| set.queue_range(topic, id).1)
            == [2, 1, 2]
    })
    .await;
    a.configure("brokerPermission=6").await;
    a.invoke_ok(Send::to("T")).await;
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_share_message_groups_however_they_spell_their_name_server() {
    let names = Names::start().await;
    let port = names.local_addr().port();
    let process = Host::start(&SETS, move |config| {
        let host = if config.name == "c" {
            "localhost"
        } else {
            "127.0.0.1"
        };
        config.namesrv_addr = format!("{host}:{port}");
    })
    .await;
    for set in SETS {
        names.until_routed(set).await;
    }
    for set in SETS {
        put(&process, set, "6", "2").await;
    }
    let at_a = sets_of_groups(&process, "a").await;
    assert_eq!(sets_of_groups(&process, "c").await, at_a);
    until_stored(&process, &SETS).await;
    names.shutdown().await;
    assert_eq!(sets_of_groups(&process, "c").await, at_a);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_gives_the_queues_of_a_stopped_set_only_to_remoting_clients() {
    let names = Names::start().await;
    let addr = names.addr();
    let mut process = Host::start(&["a", "b"], move |c| c.namesrv_addr = addr.clone()).await;
    for set in ["a", "b"] {
        process
            .admin(set)
            .put_topic("T", &[("order", "true")])
            .await;
    }
    let at_names = names.client();
    eventually("both sets are routed", async || {
        at_names
            .route("T")
            .await
            .is_some_and(|route| route.queue_datas.len() == 2)
    })
    .await;
    process.stop_one("b").await;
    eventually("the set has left", async || {
        at_names.route("b").await.is_none()
    })
    .await;
    let relayed = process.admin("a").route("T").await.unwrap();
    assert_eq!(relayed.queue_datas.len(), 2);
    let mut client = Client::new(&process.addr("a"), "c").await;
    assert!(route(&mut client, "T").await.keys().eq(["a"]));
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_message_groups_of_a_lost_set_move_when_it_is_removed() {
    let mut process = with_fifo_topic().await;
    assert!(sets_of_groups(&process, "a").await.contains('c'));
    process.stop_one("c").await;
    let is_listed = |name: &&str| {
        let stored = FifoSets::stored(process.services[name].set(), "F").unwrap();
        stored.sets.contains("c")
    };
    let remaining = ["a", "b"];
    assert!(remaining.iter().all(is_listed));

    let mut record = RemovedSet::default();
    (record.name, record.removed_ms) = ("c".to_owned(), 1);
    for name in remaining {
        let (admin, body) = (process.admin(name), serde_json::to_string(&record).unwrap());
        admin
            .ask_with_ok(request::RECORD_REMOVED_SET, &[], body)
            .await;
    }
    eventually("the set leaves the lists", async || {
        !remaining.iter().any(is_listed)
    })
    .await;
    let mut client = Client::new(&process.addr("a"), "c").await;
    for n in 0..GROUPS {
        let sent = client.send(of_group(n)).await;
        assert_eq!(sent.status.unwrap().code(), Code::Ok, "group {n}");
    }
    process.stop().await;
}
