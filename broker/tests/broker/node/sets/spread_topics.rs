//! Topics on several sets: message groups stay where they are, and consumer groups miss nothing of a further set.

use raftmq_remoting::body::TopicConfig;
use raftmq_store::Command;

use super::*;
use crate::admin::new_queues::offset;
use crate::harness::{Replica, with_console};

const SETS: [&str; 3] = ["a", "b", "c"];
const GROUPS: usize = 12;

/// Sends a message of each group to an address. Returns the queue of each, as a number over all sets.
pub async fn places(leaders: &Host, addr: &str) -> Vec<usize> {
    let counts = || SETS.map(|name| leaders.stored(name, "F")).concat();
    let mut client = Client::new(addr, "c").await;
    let mut places = Vec::new();
    for n in 0..GROUPS {
        let (before, end) = (counts(), Instant::now() + PATIENCE);
        loop {
            let status = client.send(of_group(n)).await.status.unwrap();
            if status.code() == Code::Ok {
                break;
            }
            assert!(Instant::now() < end, "{status:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let mut queues = counts().into_iter().zip(before);
        places.push(queues.position(|(now, then)| now > then).unwrap());
    }
    places
}

/// Waits until each set has stored these sets for the topic.
pub async fn until_stored(process: &Host, sets: &str) {
    eventually("the sets are stored", async || {
        let stored = |service: &Replica| service.set().state().kv("fifoSets", "F");
        let mut all = process.services.values().map(stored);
        all.all(|text| text.is_some_and(|text| text.contains(&format!(r#""sets":{sets}"#))))
    })
    .await;
}

/// Creates a FIFO topic as an older program does, which stores no sets and refuses none.
pub async fn create_without_sets(process: &Host, name: &str, topic: &str) {
    let set = process.services[name].set();
    let config = TopicConfig {
        topic_name: topic.to_owned(),
        read_queue_nums: 2,
        write_queue_nums: 2,
        attributes: [("message.type".to_owned(), "FIFO".to_owned())].into(),
        ..Default::default()
    };
    let now_ms = set.now_ms();
    let commands = vec![Command::PutTopic { config, now_ms }];
    let proposal = set.commands(commands, Instant::now() + PATIENCE);
    set.proposed(proposal).await.unwrap().unwrap();
}

async fn a_learner_joins(has_secret: bool, is_old_topic: bool) {
    let server = Names::start().await;
    let name_servers = server.addr();
    let change = move |config: &mut Config| {
        config.namesrv_addr = name_servers.clone();
        if has_secret {
            with_secret(config);
        }
    };
    let process = Host::start(&SETS, change.clone()).await;
    for name in SETS {
        match is_old_topic {
            true => create_without_sets(&process, name, "F").await,
            false => topic(&process.admin(name), "F", "FIFO").await.assert_ok(),
        }
    }
    let before = places(&process, &process.addr("a")).await;
    let used: BTreeSet<_> = before.iter().map(|queue| queue / 2).collect();
    assert_eq!(used.len(), SETS.len(), "{before:?}");
    until_stored(&process, r#"["a","b","c"]"#).await;

    let mut learner = Host::new(&["a"], change);
    learner.open("a", Founding::FromPeers).await;
    // It has neither the topic nor the other sets yet.
    assert_eq!(places(&process, &learner.addr("a")).await, before);
    eventually("the learner has caught up", async || {
        learner.services["a"].set().replica.has_caught_up()
    })
    .await;
    for addr in [process.addr("a"), process.addr("b"), learner.addr("a")] {
        assert_eq!(places(&process, &addr).await, before, "{addr}");
    }
    learner.stop().await;
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_moves_no_message_group() {
    a_learner_joins(true, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_moves_no_message_group_of_an_older_topic_or_without_a_secret() {
    a_learner_joins(false, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_groups_of_a_set_that_gives_up_the_topic_move() {
    let process = Host::start(&SETS, |_| {}).await;
    for name in SETS {
        topic(&process.admin(name), "F", "FIFO").await.assert_ok();
    }
    let (a, c) = (process.addr("a"), process.admin("c"));
    let before = places(&process, &a).await;
    c.put_topic("F", &[("perm", "4"), ("writeQueueNums", "0")])
        .await;
    let without_c = places(&process, &a).await;
    for (now, then) in without_c.iter().zip(&before) {
        assert!(*now < 4 && (now == then || *then >= 4), "{without_c:?}");
    }
    until_stored(&process, r#"["a","b"]"#).await;

    c.delete_topic("F").await;
    assert_eq!(
        process.services["c"].set().state().kv("fifoSets", "F"),
        None
    );
    assert_eq!(places(&process, &process.addr("c")).await, without_c);
    topic(&c, "F", "FIFO").await.assert_ok();
    assert_eq!(places(&process, &a).await, before);
    process.stop().await;
}

/// A request of RocketMQ's tools names no groups.
#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_one_set_gets_all_messages_of_a_further_set() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let (a, b) = (process.admin("a"), process.admin("b"));
    a.create_group("G").await;
    b.create_group("G").await;
    topic(&a, "T", "NORMAL").await.assert_ok();
    let mut client = Client::new(&process.addr("a"), "c").await;
    a.invoke_ok(Send::to("T")).await;
    let queue = queues(&mut client, "T").await.remove("a").unwrap();
    assert_eq!(receive(&mut client, &queue).await.1.len(), 1);

    topic(&b, "T", "NORMAL").await.assert_ok();
    assert_eq!(
        [offset(&b, "G", 0).await, offset(&b, "G", 1).await],
        [Some(0); 2]
    );
    for _ in 0..3 {
        b.invoke_ok(Send::to("T")).await;
    }
    let queue = queues(&mut client, "T").await.remove("b").unwrap();
    assert_eq!(receive(&mut client, &queue).await.1.len(), 3);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_names_the_groups_of_sets_in_other_processes() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let change = move |config: &mut Config| {
        config.namesrv_addr = name_servers.clone();
        with_console(config);
    };
    let there = Host::start(&["a"], change.clone()).await;
    let a = there.admin("a");
    a.put_topic("T", &[("consumerGroups", "G")]).await;
    let here = Host::start(&["b"], change).await;
    let wanted = json!({"sets": ["b"], "writeQueues": 2});
    console::change(&here.services["b"], "PUT /topics/T", wanted).await;
    assert_eq!(offset(&here.admin("b"), "G", 1).await, Some(0));
    here.stop().await;
    there.stop().await;
}
