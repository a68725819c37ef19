use std::time::{Duration, Instant};

use raftmq_remoting::clock::machine_ms;

use crate::harness::{Cluster, Send, TIMEOUT, TestBroker, eventually, records, timers_are_done};

#[tokio::test(flavor = "multi_thread")]
async fn level_one_waits_a_second() {
    // A message that waited for any other level would not come in time.
    let broker = TestBroker::start_with(|c| c.delay_levels = "1s 1h".parse().unwrap()).await;
    broker.send("T", "now").await;
    let start = Instant::now();
    let delayed =
        Send::to("T")
            .queue(0)
            .properties(&[("DELAY", "1"), ("TAGS", "t"), ("KEYS", "k")]);
    let answer = broker.invoke_ok(delayed.body("later")).await;
    assert_eq!(
        answer.ext.get("queueId"),
        Some("0"),
        "the queue it will go to"
    );
    let is_early = records(&broker.pull("T", 0).await).len() > 1
        && start.elapsed() < Duration::from_millis(950);
    assert!(!is_early, "not yet");
    assert_eq!(broker.bodies("T", 1, 1).await, ["later"]);
    let took = start.elapsed();
    assert!(took >= Duration::from_millis(950), "{took:?}");
    let m = records(&broker.pull("T", 1).await).remove(0);
    assert_eq!(m.property("DELAY"), Some("1"), "as RocketMQ leaves it");
    assert_eq!(m.property("TIMER_OUT_MS"), None);
    assert_eq!(
        (m.property("KEYS"), m.property("TAGS")),
        (Some("k"), Some("t"))
    );
    assert_eq!(
        (m.property("REAL_TOPIC"), m.property("REAL_QID")),
        (Some("T"), Some("0"))
    );
    timers_are_done(broker.service()).await;
    assert_eq!(
        records(&broker.pull("T", 0).await).len(),
        2,
        "delivered once"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_level_is_no_delay() {
    let broker = TestBroker::start().await;
    for level in ["0", "-1"] {
        let send = Send::to("T").properties(&[("DELAY", level)]).body(level);
        broker.invoke_ok(&send).await;
    }
    assert_eq!(records(&broker.pull("T", 0).await).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_message_survives_a_restart() {
    let mut broker = TestBroker::start().await;
    broker.send("T", "now").await;
    let delayed = Send::to("T").properties(&[("DELAY", "1")]).body("later");
    broker.invoke_ok(&delayed).await;
    broker.restart().await;
    assert_eq!(broker.bodies("T", 1, 1).await, ["later"]);
    timers_are_done(broker.service()).await;
    assert_eq!(
        records(&broker.pull("T", 0).await).len(),
        2,
        "delivered once"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn many_delayed_messages_arrive_once_each() {
    let broker = TestBroker::start().await;
    broker.send("T", "now").await;
    for n in 0..300 {
        let send = Send::to("T")
            .properties(&[("DELAY", "1")])
            .body(format!("d{n}"));
        broker.invoke_ok(&send).await;
    }
    let mut bodies = Vec::new();
    let end = Instant::now() + TIMEOUT;
    while bodies.len() < 300 && Instant::now() < end {
        let answer = broker.pull("T", 1 + bodies.len() as i64).await;
        bodies.extend(records(&answer).into_iter().map(|m| m.body));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    timers_are_done(broker.service()).await;
    assert_eq!(records(&broker.pull("T", 301).await).len(), 0);
    bodies.sort();
    bodies.dedup();
    assert_eq!(bodies.len(), 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_of_arbitrary_times() {
    let broker = TestBroker::start().await;
    // The times lie seconds apart, so that slow sends do not change their order.
    let now = machine_ms();
    let start = Instant::now();
    let at = |name: &'static str, value: i64| {
        Send::to("T").properties(&[(name, value.to_string().as_str())])
    };
    for (send, body) in [
        (at("TIMER_DELAY_SEC", 7), "third"),
        (at("TIMER_DELIVER_MS", now + 4_000), "second"),
        (at("TIMER_DELIVER_MS", now - 5), "now"),
        (at("TIMER_DELAY_MS", 700), "first"),
    ] {
        broker.invoke_ok(send.body(body)).await;
    }
    let sent = machine_ms();
    let at_once = records(&broker.pull("T", 0).await);
    assert_eq!(at_once[0].body, "now");
    assert_eq!(
        broker.bodies("T", 0, 4).await,
        ["now", "first", "second", "third"]
    );
    let took = start.elapsed();
    assert!(took >= Duration::from_millis(6_950), "{took:?}");
    let last = records(&broker.pull("T", 3).await).remove(0);
    let due: i64 = last.property("TIMER_OUT_MS").unwrap().parse().unwrap();
    assert!(
        due < sent + 7_500,
        "due {} ms after it was sent",
        due - sent
    );
    let message = records(&broker.pull("T", 1).await).remove(0);
    assert_eq!(message.property("TIMER_DELAY_MS"), Some("700"));
    let times = ["TIMER_ENQUEUE_MS", "TIMER_OUT_MS", "TIMER_DEQUEUE_MS"];
    let times = times.map(|name| message.property(name).map(|at| at.parse::<i64>().unwrap()));
    assert!(times[0].is_some() && times.is_sorted(), "{times:?}");
}

fn own_levels(config: &mut raftmq_broker::Config) {
    config.delay_levels = "1h 2s 1h".parse().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn levels_of_ones_own_outlive_the_master() {
    let mut cluster = Cluster::start_with(own_levels).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    let start = Instant::now();
    for (level, body) in [("0", "now"), ("1", "an hour"), ("2", "two seconds")] {
        let send = Send::to("T").properties(&[("DELAY", level)]).body(body);
        client.invoke_ok(&send).await;
    }
    cluster.stop_one(leader).await;
    let next = cluster.wait_for_leader().await;
    let client = cluster.client(next);
    // By its own levels, too.
    let send = Send::to("T").properties(&[("DELAY", "2")]).body("again");
    client.invoke_ok(&send).await;
    let bodies = async || {
        let answer = client.pull("T", 0).await;
        let found = records(&answer).into_iter().map(|m| m.body);
        found.collect::<Vec<_>>()
    };
    eventually("both are there", async || bodies().await.len() == 3).await;
    assert!(start.elapsed() >= Duration::from_millis(1_950));
    assert_eq!(bodies().await, ["now", "two seconds", "again"]);
    cluster.stop().await;
}
