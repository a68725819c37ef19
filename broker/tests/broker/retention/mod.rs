//! Old messages go: from the log, the queues and the index, on every replica.

pub mod clocks;
mod expiry;
mod full_disks;
pub mod one_short_disk;
mod short_disk;
mod short_disks_in_turn;
pub mod unconsumed;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raftmq_broker_core::set::BrokerSet;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::PullMessageResponseHeader;

use crate::harness::{
    Client, Cluster, Machine, ResponseExt, SMALL, Send, TIMEOUT, TestBroker, eventually, header,
    records, remark, small, timer_passes, timers_are_done,
};

/// Messages of 8 KiB over some seconds, as the log is cut at most once a second.
pub async fn fill(client: &Client, topic: &str, count: usize) {
    for n in 0..count {
        let body = format!("{n:05}{}", "x".repeat(8 << 10));
        client.send(topic, &body).await;
        tokio::time::sleep(Duration::from_millis(60)).await;
    }
}

pub fn range(broker: &BrokerSet) -> (i64, i64) {
    broker.replica.queue_range("T", 0).unwrap_or((0, 0))
}

/// Waits until the log's beginning has not moved for some rounds.
async fn settled(brokers: &[&Arc<BrokerSet>]) {
    let starts = || -> Vec<(i64, i64)> {
        let one = |b: &&Arc<BrokerSet>| (b.replica.log_range().0, range(b).0);
        brokers.iter().map(one).collect()
    };
    let (mut seen, mut since) = (starts(), Instant::now());
    let end = Instant::now() + TIMEOUT;
    while since.elapsed() < Duration::from_millis(2_500) {
        assert!(Instant::now() < end, "still moving: {seen:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
        let now = starts();
        if now != seen {
            (seen, since) = (now, Instant::now());
        }
    }
}

async fn number(client: &Client, code: i32, field: &str, more: &[(&str, &str)]) -> i64 {
    let mut ext = vec![("topic", "T"), ("queueId", "0")];
    ext.extend_from_slice(more);
    let answer = client.ask_ok(code, &ext).await;
    answer.ext.get(field).unwrap().parse().unwrap()
}

/// Pulls all there is from an offset on; numbers of the messages.
async fn pull_all(client: &Client, mut offset: i64) -> Vec<usize> {
    let mut found = Vec::new();
    loop {
        let answer = client.pull("T", offset).await;
        match answer.code {
            response::SUCCESS => {}
            response::PULL_NOT_FOUND => return found,
            code => panic!("{code}: {}", remark(&answer)),
        }
        for m in records(&answer) {
            assert_eq!(m.queue_offset, offset, "no gap");
            offset += 1;
            found.extend(m.body.get(..5).and_then(|n| n.parse::<usize>().ok()));
        }
    }
}

/// Pulls from 0 on, again and again, for as long as the flag is up; no answer may be an error.
async fn keep_pulling(client: Client, go_on: Arc<AtomicBool>) -> usize {
    let (mut offset, mut pulls) = (0, 0);
    while go_on.load(Ordering::Relaxed) {
        let answer = client.pull("T", offset).await;
        offset = match answer.code {
            response::SUCCESS | response::PULL_OFFSET_MOVED => {
                header::<PullMessageResponseHeader>(&answer).next_begin_offset
            }
            response::TOPIC_NOT_EXIST | response::PULL_NOT_FOUND => 0,
            code => panic!("{code}: {}", remark(&answer)),
        };
        pulls += 1;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    pulls
}

/// Fills the topic `T`, and deletes the expired messages on every replica.
pub async fn fill_and_expire(cluster: &Cluster, leader: usize, count: usize) {
    fill(&cluster.client(leader), "T", count).await;
    // The manual delete arrives at a follower and is the master's to do; another master would have to be asked again.
    let through = cluster.client((leader + 1) % 3);
    eventually("the log of each replica begins later", async || {
        let answer = through.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        assert_eq!(
            (answer.code, answer.body.is_empty()),
            (response::SUCCESS, true)
        );
        cluster
            .services()
            .all(|s| s.set().replica.log_range().0 > 2 * SMALL as i64 && range(s.set()).0 > 0)
    })
    .await;
    let (_, max) = range(cluster.set(leader));
    assert_eq!(max, count as i64);
    let brokers: Vec<_> = cluster.services().map(|s| s.set()).collect();
    settled(&brokers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_messages_are_deleted_on_every_replica_while_a_consumer_pulls() {
    const COUNT: usize = 60;
    let cluster = Cluster::start_with(small).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    let go_on = Arc::new(AtomicBool::new(true));
    let pulling = tokio::spawn(keep_pulling(cluster.client(leader), go_on.clone()));
    fill_and_expire(&cluster, leader, COUNT).await;

    // The offsets of expired messages are answered as moved. The other messages are there.
    let answer = client.pull("T", 0).await;
    let head: PullMessageResponseHeader = header(&answer);
    answer.assert_is(response::PULL_OFFSET_MOVED, "OFFSET_TOO_SMALL");
    assert!(head.min_offset > 0 && head.next_begin_offset == head.min_offset);
    let min = number(&client, request::GET_MIN_OFFSET, "offset", &[]).await;
    assert!(min >= head.min_offset, "{min} {}", head.min_offset);
    let found = pull_all(&client, min).await;
    assert_eq!(found, (min as usize..COUNT).collect::<Vec<_>>());
    let time = number(
        &client,
        request::GET_EARLIEST_MSG_STORETIME,
        "timestamp",
        &[],
    )
    .await;
    assert!(time > 1_700_000_000_000);
    let at = time.to_string();
    for at in ["0", at.as_str()] {
        let search = request::SEARCH_OFFSET_BY_TIMESTAMP;
        let offset = number(&client, search, "offset", &[("timestamp", at)]).await;
        assert!(offset >= min, "{at}: {offset}");
    }
    let table = client.runtime_info().await;
    assert!(table.table["commitLogMinOffset"].parse::<u64>().unwrap() >= 2 * SMALL);
    assert!(
        table.table["earliestMessageTimeStamp"]
            .parse::<i64>()
            .unwrap()
            >= time
    );

    go_on.store(false, Ordering::Relaxed);
    assert!(pulling.await.unwrap() > 50);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_message_outlives_its_segment_and_comes_once_at_its_time() {
    const MINUTE: i64 = 60_000;
    let machines = [(); 3].map(|()| Machine::default());
    let environments = machines.iter().map(Machine::environment).collect();
    let cluster = Cluster::start_on(environments, |config| {
        small(config);
        config.delay_levels = "30m".parse().unwrap();
    })
    .await;
    let leader = cluster.wait_for_leader().await;
    let (client, set) = (cluster.client(leader), cluster.set(leader));
    let delayed = Send::to("Later")
        .properties(&[("DELAY", "1"), ("KEYS", "k"), ("TAGS", "t")])
        .body("later");
    let earliest = set.now_ms() + 30 * MINUTE - 100;
    client.invoke_ok(delayed).await;
    let due_times = || {
        let timers = set.state().timers().before(u64::MAX >> 1).unwrap();
        Vec::from_iter(timers.iter().map(|timer| timer.deliver_at_ms))
    };
    let due = due_times();
    assert_eq!(due.len(), 1);
    assert!(due[0] > earliest, "{due:?}");
    fill_and_expire(&cluster, leader, 60).await;
    assert_eq!(due_times(), due, "it is still pending, for the same time");

    let pass = |minutes| machines.iter().for_each(|one| one.sleep(minutes * MINUTE));
    pass(25);
    eventually("the time has passed", async || {
        set.now_ms() > due[0] - 5 * MINUTE
    })
    .await;
    timer_passes(&client, 100).await;
    assert!(client.stored_bodies("Later").await.is_empty(), "not yet");
    pass(5);
    let delivered = async || records(&client.pull("Later", 0).await).pop();
    let message = eventually("it is delivered", delivered).await;
    assert_eq!((message.body.as_str(), message.queue_offset), ("later", 0));
    assert_eq!(message.property("KEYS"), Some("k"));
    assert_eq!(message.property("TIMER_OUT_MS"), None);
    timers_are_done(cluster.service(leader)).await;
    let answer = client.pull("Later", 0).await;
    assert_eq!(records(&answer).len(), 1, "delivered once");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_was_away_comes_back_to_a_shorter_log() {
    // Any disk is short, so that the trim does not wait for the replica that is away.
    let mut cluster = Cluster::start_with(|c| {
        small(c);
        c.file_reserved_hours = 72;
        c.clean_forcibly = true;
        c.disk_clean_forcibly = 1;
    })
    .await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    fill(&client, "T", 5).await;
    let away = (leader + 1) % 3;
    cluster.stop_one(away).await;
    client.create_group("G").await;
    fill(&client, "T", 55).await;
    eventually("the log begins after what the replica has", async || {
        cluster
            .services()
            .all(|s| s.set().replica.log_range().0 > 2 * SMALL as i64 && range(s.set()).0 > 5)
    })
    .await;

    cluster.start_one(away).await;
    eventually("it has caught up", async || {
        let broker = cluster.set(away);
        range(broker).1 == 60 && broker.state().group("G").is_some()
    })
    .await;
    let (master, other) = (cluster.set(leader), cluster.set(away));
    assert!(range(other).0 > 5, "{:?}", range(other));
    let from = range(other).0.max(range(master).0);
    let entries = |broker: &BrokerSet| broker.replica.read_queue("T", 0, from, 100).unwrap();
    let expected = entries(master);
    assert!(!expected.is_empty());
    assert_eq!(entries(other), expected);
    for entry in expected {
        let read = |broker: &BrokerSet| {
            broker
                .replica
                .read_record(entry.physical_offset, entry.size)
        };
        // What is given up between the two looks is given up by one sooner than by the other.
        if let (Ok(a), Ok(b)) = (read(master), read(other)) {
            assert_eq!(a, b);
        }
    }

    // It can lead, and serves what the others have.
    cluster.stop_one(leader).await;
    let next = cluster.wait_for_leader().await;
    let client = cluster.client(next);
    fill(&client, "T", 1).await;
    // It may have deleted alone before the set did. The next round of retention settles that.
    eventually("the set has deleted as much as its leader", async || {
        !cluster.set(next).replica.lacks_messages()
    })
    .await;
    let min = number(&client, request::GET_MIN_OFFSET, "offset", &[]).await;
    assert!(min > 5, "{min}");
    assert_eq!(
        number(&client, request::GET_MAX_OFFSET, "offset", &[]).await,
        61
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_replica_keeps_its_shorter_log() {
    let mut broker = TestBroker::start_with(small).await;
    fill(&broker.client, "T", 40).await;
    assert_eq!(range(broker.service().set()).0, 0, "nobody has asked yet");
    let ask = request::DELETE_EXPIRED_COMMITLOG;
    broker.ask_ok(ask, &[]).await;
    eventually("the queue begins later", async || {
        range(broker.service().set()).0 > 0
    })
    .await;
    let clean = request::CLEAN_EXPIRED_CONSUMEQUEUE;
    let answer = broker.ask(clean, &[]).await;
    assert_eq!(
        (answer.code, answer.body.is_empty()),
        (response::SUCCESS, true)
    );
    let before = range(broker.service().set());
    broker.restart().await;
    settled(&[broker.service().set()]).await;
    let after = range(broker.service().set());
    assert!(after.0 >= before.0 && after.1 == 40, "{before:?} {after:?}");
    let found = pull_all(&broker.client, after.0).await;
    assert_eq!(found, (after.0 as usize..40).collect::<Vec<_>>());
    let sent = broker.send("T", "next").await;
    assert_eq!(sent.ext.get("queueOffset"), Some("40"));
    broker
        .pull("T", 0)
        .await
        .assert_code(response::PULL_OFFSET_MOVED);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_messages_that_are_lost_hold_neither_the_others_nor_the_log() {
    let mut broker = TestBroker::start_with(|c| {
        small(c);
        c.delay_levels = "20s 22s".parse().unwrap();
    })
    .await;
    let delayed = |level, body| {
        let properties = [("DELAY", level)];
        let delayed = Send::to("Later").properties(&properties).body(body);
        delayed.command()
    };
    for _ in 0..300 {
        broker.invoke_ok(delayed("1", "damaged")).await;
    }
    fill(&broker.client, "T", 25).await;
    broker.invoke_ok(delayed("2", "good")).await;
    // Before the first is due.
    broker.stop().await;
    let segments = broker.store_dir().join("commitlog").join("segments");
    for base in [0, SMALL] {
        let path = segments.join(format!("{base:020}"));
        let mut bytes = std::fs::read(&path).unwrap();
        let found: Vec<_> = (0..bytes.len() - 7)
            .filter(|at| bytes[*at..].starts_with(b"damaged"))
            .collect();
        assert!(!found.is_empty(), "{base}");
        found.into_iter().for_each(|at| bytes[at] = b'D');
        std::fs::write(&path, bytes).unwrap();
    }
    broker.start_again().await;
    // Meanwhile it becomes due.
    fill(&broker.client, "T", 60).await;
    assert_eq!(broker.bodies("Later", 0, 1).await, ["good"]);
    let ask = request::DELETE_EXPIRED_COMMITLOG;
    broker.ask_ok(ask, &[]).await;
    eventually("the log begins behind them", async || {
        let broker = broker.service().set();
        broker.replica.log_range().0 as u64 >= 2 * SMALL
    })
    .await;
    broker.stop().await;
}
