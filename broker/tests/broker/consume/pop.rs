//! Consuming by POP: as Java's client does it, with handles it puts together itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raftmq_proto::rocketmq::Code;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::{ChangeInvisibleTimeResponseHeader, PopMessageResponseHeader};
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand};
use tokio::task::JoinHandle;

use crate::grpc::grpc_client;
use crate::harness::{
    Client, Cluster, Got, LONG_HOLD_MS, ResponseExt, SMALL, Send, TIMEOUT, TestBroker, command,
    eventually, fast_at_least_once, got, header, pop, pop_all, remark, small, text,
};
use crate::retention;

fn bodies(all: &[Got]) -> Vec<&str> {
    let mut bodies: Vec<&str> = all.iter().map(|one| one.message.body.as_str()).collect();
    bodies.sort_unstable();
    bodies
}

/// Starts a pop that does not expire during a test, and returns when the broker holds it.
async fn waiting_pop(broker: &TestBroker, own: &[(&str, &str)]) -> JoinHandle<RemotingCommand> {
    let account = &broker.service().door().pops.waiting.account;
    eventually("no pop waits", async || account.is_empty()).await;
    let hold = LONG_HOLD_MS.to_string();
    let request = pop(&[own, &[("pollTime", &hold)]].concat());
    let client = broker.another_client();
    let held = tokio::spawn(async move { client.invoke(request).await });
    eventually("the pop waits", async || account.len() == 1).await;
    held
}

/// Repeats a pop until it gets messages. It must get them once their invisible time is over.
async fn when_visible(
    client: &Client,
    request: impl Fn() -> RemotingCommand,
    invisible_ms: u64,
) -> RemotingCommand {
    let due = Instant::now() + Duration::from_millis(invisible_ms + 100);
    eventually("the messages come again", async || {
        let is_due = Instant::now() >= due;
        let answer = client.invoke(request()).await;
        let has_messages = !got(&answer).is_empty();
        assert!(has_messages || !is_due, "they are still invisible");
        has_messages.then_some(answer)
    })
    .await
}

async fn send(client: &Client, bodies: impl IntoIterator<Item = &str>) {
    for (n, body) in bodies.into_iter().enumerate() {
        client.store(Send::to("T").queue(n % 4).body(body)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_one_consumers_until_its_time_is_over() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    send(client, ["a", "b", "c", "d", "e", "f"]).await;
    let waited = Instant::now();
    let first = got(&client.invoke(pop(&[("invisibleTime", "4000")])).await);
    assert_eq!(bodies(&first), ["a", "b", "c", "d", "e", "f"]);
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
    for one in first.iter().filter(|one| one.message.body != "c") {
        one.ack(client).await;
        // A consumer may repeat an acknowledgement.
        one.ack(client).await;
    }
    let again = pop_all(client, 1).await;
    assert!(waited.elapsed() >= Duration::from_millis(3_900));
    let back = &again[0].message;
    assert_eq!((back.body.as_str(), back.topic.as_str()), ("c", "T"));
    assert_eq!(back.reconsume_times, 1);
    assert!(back.property("1ST_POP_TIME").is_some());
    assert_eq!(back.property("ORIGIN_GROUP"), Some("G"));
    again[0].ack(client).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_group_gets_a_young_queue_whole_also_after_a_restart() {
    let mut broker = TestBroker::start().await;
    send(&broker.client, ["early"; 8]).await;
    // This empties the log's own buffer, which is far smaller than the machine's memory.
    broker.restart().await;
    let all = got(&broker.invoke(pop(&[("initMode", "1")])).await);
    assert_eq!(all.len(), 8);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_pop_of_a_group_decides_its_start_in_all_queues() {
    let broker = TestBroker::start().await;
    broker.service().door().pops.replicas.set_memory_bytes(-1);
    send(&broker.client, ["old"; 4]).await;
    send(&broker.client, ["last"; 4]).await;
    let one = pop(&[("initMode", "1"), ("maxMsgNums", "1")]);
    assert_eq!(bodies(&got(&broker.invoke(one).await)), ["last"]);
    send(&broker.client, ["new"; 4]).await;
    let rest = got(&broker.invoke(pop(&[("initMode", "1")])).await);
    assert_eq!(
        bodies(&rest),
        ["last", "last", "last", "new", "new", "new", "new"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn pops_without_a_polling_time_find_a_backlog_on_disk() {
    let mut broker = TestBroker::start().await;
    let fill = async |client: &Client, queue| {
        for _ in 0..128 {
            client
                .store(Send::to("T").queue(queue).body(vec![0; 64 << 10]))
                .await;
        }
    };
    fill(&broker, 0).await;
    broker.stop().await;
    broker.start_again().await;
    // A round serves the consumers of this queue from memory.
    fill(&broker, 1).await;
    let consumers = (0..32).map(async |nth| {
        let one = || pop(&[("maxMsgNums", "1"), ("queueId", ["0", "1"][nth % 2])]);
        for _ in 0..8 {
            let began = Instant::now();
            let response = broker.invoke(one()).await;
            // On a very slow machine a pop may reach the limit of its wait.
            assert!(
                response.code == response::SUCCESS || began.elapsed() >= Duration::from_secs(1),
                "{}",
                response.code
            );
        }
    });
    futures_util::future::join_all(consumers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_waits_for_a_message() {
    let broker = TestBroker::start().await;
    send(&broker.client, ["a"]).await;
    assert_eq!(pop_all(&broker.client, 1).await.len(), 1);
    // Waiting pops are also checked every 5 s, so the response alone proves no wake-up.
    fast_at_least_once(Duration::from_secs(1), async || {
        let held = waiting_pop(&broker, &[]).await;
        send(&broker.client, ["b"]).await;
        let sent = Instant::now();
        assert_eq!(bodies(&got(&held.await.unwrap())), ["b"]);
        sent.elapsed()
    })
    .await;
    let answer = broker.invoke(pop(&[("pollTime", "300")])).await;
    answer.assert_code(response::POLLING_TIMEOUT);
    let late = (machine_ms() - 10_000).to_string();
    let answer = broker.invoke(pop(&[("bornTime", &late)])).await;
    assert_eq!(answer.code, response::POLLING_TIMEOUT, "given up already");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_has_disconnected_gets_no_message() {
    let broker = TestBroker::start().await;
    send(&broker.client, ["a"]).await;
    assert_eq!(pop_all(&broker.client, 1).await.len(), 1);
    let (service, hold) = (broker.service(), LONG_HOLD_MS.to_string());
    let account = &service.door().pops.waiting.account;
    let heartbeat = r#"{"clientID":"gone","consumerDataSet":[{"groupName":"G"}]}"#;
    let heartbeat = RemotingCommand::request(request::HEART_BEAT).with_body(heartbeat);
    // The sweep of waiting pops would hide the fault in some rounds.
    for _ in 0..10 {
        let remoting = RemotingClient::new(ClientOptions::default(), None);
        let channel = remoting.channel(&service.addr().to_string()).await.unwrap();
        channel.invoke(heartbeat.clone(), TIMEOUT).await.unwrap();
        channel.invoke_with(pop(&[("pollTime", &hold)]), TIMEOUT, drop);
        eventually("the pop waits", async || account.len() == 1).await;
        remoting.close();
        eventually("the broker has noticed", async || {
            let (code, group) = (
                request::GET_CONSUMER_CONNECTION_LIST,
                ("consumerGroup", "G"),
            );
            broker.client.ask(code, &[group]).await.code == response::CONSUMER_NOT_ONLINE
        })
        .await;
        send(&broker.client, ["b"]).await;
        assert_eq!(bodies(&pop_all(&broker.client, 1).await), ["b"]);
        eventually("no pop waits", async || account.is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_given_another_time() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    send(client, ["a", "b"]).await;
    let all = pop_all(client, 2).await;
    let sooner = all[0].request(
        request::CHANGE_MESSAGE_INVISIBLETIME,
        &[("invisibleTime", "200")],
    );
    let asked = machine_ms();
    let answer = client.invoke(sooner).await;
    let changed: ChangeInvisibleTimeResponseHeader = header(&answer);
    // It counts from the pop, whose time names it.
    let visible_at = changed.pop_time + changed.invisible_time;
    assert!(
        (asked - 5_000..=machine_ms() + 200).contains(&visible_at),
        "{}",
        visible_at - asked
    );
    let back = pop_all(client, 1).await;
    assert_eq!(back[0].message.body, all[0].message.body);
    // Then the old handle ends nothing any more.
    all[0].ack(client).await;
    back[0].ack(client).await;
    // Until then it is as good as the new one.
    let sooner = all[1].request(
        request::CHANGE_MESSAGE_INVISIBLETIME,
        &[("invisibleTime", "3000")],
    );
    client.invoke_ok(sooner).await;
    all[1].ack(client).await;
    let popped = broker.service().set().state().popped();
    eventually("no message is in flight", async || popped.messages() == 0).await;
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_in_order_waits_for_what_was_taken() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    for body in ["a", "b", "c"] {
        broker.send("T", body).await;
    }
    let ask = |attempt: &str, count: &str, time: &str| {
        pop(&[
            ("order", "true"),
            ("attemptId", attempt),
            ("maxMsgNums", count),
            ("invisibleTime", time),
        ])
    };
    let first = got(&client.invoke(ask("1", "2", "4000")).await);
    assert_eq!(bodies(&first), ["a", "b"]);
    assert!(got(&client.invoke(ask("2", "2", "4000")).await).is_empty());
    // The answer was lost: the same again, at once.
    let same = got(&client.invoke(ask("1", "2", "4000")).await);
    assert_eq!(bodies(&same), ["a", "b"]);
    same[0].ack(client).await;
    assert!(got(&client.invoke(ask("3", "2", "4000")).await).is_empty());
    let answer = when_visible(client, || ask("4", "1", "600000"), 4_000).await;
    let again = got(&answer);
    assert_eq!(bodies(&again), ["b"]);
    let info: PopMessageResponseHeader = header(&answer);
    assert_eq!(info.order_count_info.as_deref(), Some("0 0 1;0 qo0%1 1"));
    let held = waiting_pop(&broker, &[("order", "true"), ("attemptId", "5")]).await;
    again[0].ack(client).await;
    assert_eq!(bodies(&got(&held.await.unwrap())), ["c"]);
}

/// The request that a consumer has given up may be served after its repeat.
#[tokio::test(flavor = "multi_thread")]
async fn the_handles_of_an_attempt_stay_valid_when_it_is_served_again() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    for body in ["a", "b", "c"] {
        broker.send("T", body).await;
    }
    let take = async |attempt: &str| {
        let own = [("order", "true"), ("attemptId", attempt)];
        got(&client.invoke(pop(&own)).await)
    };
    let popped = broker.service().set().state().popped();
    let (first, second) = (take("1").await, take("1").await);
    let third = take("1").await;
    assert_eq!(bodies(&third), ["a", "b", "c"]);
    first[0].ack(client).await;
    second[1].ack(client).await;
    assert_eq!(popped.messages(), 1);

    let sooner = [("invisibleTime", "1")];
    let sooner = first[2].request(request::CHANGE_MESSAGE_INVISIBLETIME, &sooner);
    client.invoke_ok(sooner).await;
    eventually("it comes again", async || !take("2").await.is_empty()).await;
    // Another attempt has the message now, so the old handles no longer count.
    assert_eq!(bodies(&take("2").await), ["c"]);
    for old in [&first, &second, &third] {
        old[2].ack(client).await;
    }
    assert_eq!(popped.messages(), 1);
}

/// As from RocketMQ: first the messages that come again, then the next ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_pop_in_order_goes_on_behind_what_comes_again() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    let ask = |time: &str| pop(&[("order", "true"), ("invisibleTime", time)]);
    let in_order = |all: &[Got]| -> Vec<String> {
        let bodies = all.iter().map(|one| one.message.body.clone());
        bodies.collect()
    };
    for body in ["a", "b"] {
        broker.send("T", body).await;
    }
    assert_eq!(got(&client.invoke(ask("300")).await).len(), 2);
    for body in ["c", "d"] {
        broker.send("T", body).await;
    }
    tokio::time::sleep(Duration::from_millis(400)).await;
    let answer = client.invoke(ask("4000")).await;
    let all = got(&answer);
    assert_eq!(in_order(&all), ["a", "b", "c", "d"]);
    let info: PopMessageResponseHeader = header(&answer);
    let counts = info.order_count_info;
    assert_eq!(counts.as_deref(), Some("0 0 0;0 qo0%0 1;0 qo0%1 1"));
    // Messages of either part that are not acknowledged come again, and hold up the rest.
    all[0].ack(client).await;
    all[2].ack(client).await;
    broker.send("T", "e").await;
    assert!(got(&client.invoke(ask("4000")).await).is_empty());
    let rest = got(&when_visible(client, || ask("30000"), 4_000).await);
    assert_eq!(in_order(&rest), ["b", "d", "e"]);
    for one in &rest {
        one.ack(client).await;
    }
    broker.send("T", "f").await;
    assert_eq!(in_order(&got(&client.invoke(ask("4000")).await)), ["f"]);
}

/// Asks so often over one connection, with some fields of its own; the codes of the answers, as they come.
async fn ask_often(client: &Client, count: usize, own: &[(&str, &str)]) -> Arc<Mutex<Vec<i32>>> {
    let channel = client.channel().await;
    let codes = Arc::new(Mutex::new(Vec::new()));
    for _ in 0..count {
        let codes = codes.clone();
        channel.invoke_with(pop(own), Duration::from_secs(100), move |answer| {
            codes
                .lock()
                .unwrap()
                .extend(answer.map(|answer| answer.code));
        });
    }
    codes
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_pops_leave_room_for_messages() {
    let broker = TestBroker::start().await;
    send(&broker.client, ["first"]).await;
    let first = pop_all(&broker.client, 1).await;
    first[0].ack(&broker.client).await;
    let large = "x".repeat(1_000_000);
    let own = [("pollTime", "60000"), ("large", large.as_str())];
    let clients = [(); 3].map(|()| broker.another_client());
    for client in &clients {
        ask_often(client, 8, &own).await;
    }
    let door = broker.service().door().clone();
    let account = &door.pops.waiting.account;
    eventually("all wait", async || account.len() == 24).await;
    eventually("others do not pay for them", async || {
        door.request_memory.used() < 1 << 20
    })
    .await;
    // They have given up all that their answers do not need.
    assert!(
        (24 * 100..24 * 4_096).contains(&account.bytes()),
        "{}",
        account.bytes()
    );
    for _ in 0..10 {
        let large = Send::to("OTHER").body(vec![b'x'; 100_000]);
        broker.invoke_ok(&large).await;
    }
    clients.iter().for_each(Client::close);
    eventually("their places are free", async || {
        (account.len(), account.bytes()) == (0, 0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pops_that_have_no_room_to_wait_are_told_so() {
    let broker = TestBroker::start_with(|config| config.property_filter = true).await;
    send(&broker.client, ["first"]).await;
    let filter = format!("a = '{}'", "x".repeat(60_000));
    let own = [
        ("pollTime", "60000"),
        ("expType", "SQL92"),
        ("exp", filter.as_str()),
    ];
    let client = broker.another_client();
    let codes = ask_often(&client, 400, &own).await;
    let account = broker.service().door().pops.waiting.account.clone();
    eventually("all wait or are refused", async || {
        let refused = codes.lock().unwrap().len();
        refused > 50 && refused + account.len() == 400
    })
    .await;
    let codes = codes.lock().unwrap().clone();
    assert!(codes.iter().all(|code| *code == response::POLLING_FULL));
    assert!(account.len() > 100, "{}", account.len());
    client.close();
    send(&broker.client, ["last"]).await;
}

/// The order in which four messages with a priority are popped, after first "2" and then "9" have come back.
async fn order_of_priorities(settings: fn(&mut raftmq_broker::config::Config)) -> Vec<String> {
    let broker = TestBroker::start_with(settings).await;
    let client = &broker.client;
    client
        .put_topic("T", &[("attributes", "+message.type=PRIORITY")])
        .await;
    let send = async |priority: &str, other: (&str, &str)| {
        let properties = [("_SYS_MSG_PRIORITY_", priority), other];
        let send = Send::to("T").properties(&properties).body(priority);
        client.invoke_ok(&send).await;
    };
    for priority in ["2", "9"] {
        send(priority, ("TAGS", "a")).await;
    }
    let (late, soon) = (
        [("maxMsgNums", "1")],
        [("maxMsgNums", "1"), ("invisibleTime", "1")],
    );
    let urgent = got(&client.invoke(pop(&late)).await);
    assert_eq!(
        (bodies(&urgent), urgent[0].message.queue_id),
        (vec!["9"], 3)
    );
    assert_eq!(bodies(&got(&client.invoke(pop(&soon)).await)), ["2"]);
    let popped = broker.service().set().state().popped();
    eventually("2 has come back", async || popped.messages() == 1).await;
    let sooner = [("invisibleTime", "1")];
    let sooner = urgent[0].request(request::CHANGE_MESSAGE_INVISIBLETIME, &sooner);
    client.invoke_ok(sooner).await;
    eventually("9 has come back", async || popped.messages() == 0).await;
    for priority in ["0", "1"] {
        send(priority, ("TAGS", "a")).await;
    }
    let mut order = Vec::new();
    for _ in 0..4 {
        let next = got(&client.invoke(pop(&late)).await);
        order.push(next[0].message.body.clone());
        next[0].ack(client).await;
    }
    // Messages of another kind have none.
    send("3", ("__SHARDINGKEY", "k")).await;
    let other = pop_all(client, 1).await;
    assert_eq!(other[0].message.property("_SYS_MSG_PRIORITY_"), None);
    order
}

#[tokio::test(flavor = "multi_thread")]
async fn the_most_urgent_comes_first_and_retries_follow_the_settings() {
    let orders = tokio::join!(
        order_of_priorities(|_| {}),
        order_of_priorities(|config| config.separate_retry_queues = true),
        order_of_priorities(|config| config.priority_retry_percent = 100),
    );
    assert_eq!(orders.0, ["1", "0", "2", "9"]);
    assert_eq!(orders.1, ["1", "0", "9", "2"]);
    assert_eq!(orders.2, ["2", "9", "1", "0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_stays_so_whoever_leads() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client((leader + 1) % 3);
    let sent: Vec<String> = (0..20).map(|n| format!("{n:02}")).collect();
    send(&client, sent.iter().map(String::as_str)).await;
    let mut all = Vec::new();
    while all.len() < 20 {
        let answer = client.invoke(pop(&[("invisibleTime", "10000")])).await;
        all.extend(got(&answer));
    }
    let (done, left) = all.split_at(12);
    for one in done {
        one.ack(&client).await;
    }
    cluster.stop_one(leader).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    let back = pop_all(&client, left.len()).await;
    assert_eq!(bodies(&back), bodies(left));
    for one in &back {
        one.ack(&client).await;
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(got(&client.invoke(pop(&[])).await).is_empty());
    cluster.stop().await;
}

/// A leader that was cut off or paused does not know what its successor has handed out or created. It had confirmed the
/// acknowledgements of such messages, and the messages came again.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_its_lease_confirms_nothing_that_it_does_not_know() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    send(&client, ["one"]).await;
    let one = pop_all(&client, 1).await.remove(0);
    one.ack(&client).await;
    let without_effect = [
        one.request(request::ACK_MESSAGE, &[]),
        one.request(
            request::CHANGE_MESSAGE_INVISIBLETIME,
            &[("invisibleTime", "1000")],
        ),
        command(request::DELETE_TOPIC_IN_BROKER, &[("topic", "unknown")]),
        command(
            request::DELETE_SUBSCRIPTIONGROUP,
            &[("groupName", "unknown")],
        ),
    ];
    for asked in &without_effect {
        client.invoke_ok(asked.clone()).await;
    }

    let leader = cluster.wait_for_leader().await;
    for follower in (0..3).filter(|n| *n != leader) {
        cluster.stop_one(follower).await;
    }
    let (client, set) = (cluster.client(leader), cluster.set(leader));
    eventually("the lease runs out", async || !set.replica.is_serving()).await;
    // Each waits for a leader in vain.
    let answers = futures_util::future::join_all(without_effect.map(|asked| client.invoke(asked)));
    let codes: Vec<i32> = answers.await.iter().map(|answer| answer.code).collect();
    assert_eq!(codes, [response::SERVICE_NOT_AVAILABLE; 4]);
    cluster.stop().await;
}

/// Over both protocols.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_set_is_consumed_when_one_of_its_founders_stops_at_once() {
    let mut cluster = Cluster::new(3, |_| {});
    cluster.start_all().await;
    let leader = cluster.wait_for_leader().await;
    cluster.stop_one((leader + 1) % 3).await;
    let client = cluster.client((leader + 2) % 3);
    client.create_group("G").await;
    send(&client, ["a", "b"]).await;
    let popped = pop_all(&client, 2).await;
    assert_eq!(bodies(&popped), ["a", "b"]);
    for one in &popped {
        one.ack(&client).await;
    }
    send(&client, ["c"]).await;
    let addr = cluster.addr(leader);
    let (code, got) = grpc_client::Client::new(&addr, "c")
        .await
        .receive("T", 30)
        .await;
    assert_eq!((code, got[0].body.as_ref()), (Code::Ok, &b"c"[..]));
    client.close();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_consumers_share_the_queues_and_get_each_message_once() {
    let broker = TestBroker::start().await;
    let sent: Vec<String> = (0..400).map(|n| format!("{n:03}")).collect();
    send(&broker.client, sent.iter().map(String::as_str)).await;
    let consumers: Vec<_> = (0..16)
        .map(|_| {
            let client = broker.another_client();
            tokio::spawn(async move {
                let mut mine = Vec::new();
                loop {
                    let wanted = [("maxMsgNums", "5"), ("pollTime", "300")];
                    let all = got(&client.invoke(pop(&wanted)).await);
                    if all.is_empty() {
                        return mine;
                    }
                    for one in all {
                        one.ack(&client).await;
                        mine.push(one.message.body);
                    }
                }
            })
        })
        .collect();
    let mut all = Vec::new();
    for consumer in consumers {
        all.extend(consumer.await.unwrap());
    }
    assert_eq!(all.len(), 400);
    assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_resets_and_administration() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    for (body, tag) in [("a", "x"), ("b", "y"), ("c", "x")] {
        let send = Send::to("T").properties(&[("TAGS", tag)]).body(body);
        client.invoke(&send).await;
    }
    let answer = client.ask(
        request::NOTIFICATION,
        &[
            ("consumerGroup", "G"),
            ("topic", "T"),
            ("queueId", "-1"),
            ("pollTime", "0"),
            ("bornTime", "0"),
        ],
    );
    assert_eq!(answer.await.ext.get("hasMsg"), Some("true"));
    let found = got(&client.invoke(pop(&[("exp", "x")])).await);
    assert_eq!(bodies(&found), ["a", "c"]);
    let stats = client.ask(request::GET_CONSUME_STATS, &[("consumerGroup", "G")]);
    let stats = text(&stats.await);
    assert!(stats.contains(r#""consumerOffset":0"#), "{stats}");
    assert!(stats.contains(r#""pullOffset":3"#), "{stats}");
    for one in &found {
        one.ack(client).await;
    }
    let reset = [
        ("topic", "T"),
        ("group", "G"),
        ("timestamp", "0"),
        ("isForce", "true"),
    ];
    client
        .ask_ok(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset)
        .await;
    assert_eq!(bodies(&pop_all(client, 3).await), ["a", "b", "c"]);
    for (own, code) in [
        (("maxMsgNums", "33"), response::INVALID_PARAMETER),
        (("queueId", "99"), response::INVALID_PARAMETER),
        (("topic", "nothing"), response::TOPIC_NOT_EXIST),
        (("maxMsgNums", "-1"), response::POLLING_TIMEOUT),
        (("invisibleTime", "-1"), response::POLLING_TIMEOUT),
    ] {
        assert_eq!(client.invoke(pop(&[own])).await.code, code, "{own:?}");
    }
    for (own, code) in [
        (("extraInfo", "nonsense"), response::SYSTEM_ERROR),
        (("offset", "77"), response::NO_MESSAGE),
        (("queueId", "77"), response::MESSAGE_ILLEGAL),
    ] {
        let fields = found[0].fields(&[]);
        let mut fields: BTreeMap<_, _> = fields.into_iter().collect();
        fields.insert(own.0.to_owned(), own.1.to_owned());
        let fields: Vec<_> = fields
            .iter()
            .map(|(k, v)| (k.as_str(), v.as_str()))
            .collect();
        let answer = client.ask(request::ACK_MESSAGE, &fields).await;
        assert_eq!(answer.code, code, "{own:?}: {}", remark(&answer));
    }
    let mode = r#"{"topic":"T","consumerGroup":"G","mode":"POP","popShareQueueNum":0}"#;
    client
        .ask_with_ok(request::SET_MESSAGE_REQUEST_MODE, &[], mode)
        .await;
    let asked = r#"{"topic":"T","consumerGroup":"G","clientId":"c","strategyName":"AVG","messageModel":"CLUSTERING"}"#;
    let answer = client.ask_with(request::QUERY_ASSIGNMENT, &[], asked);
    let answer = text(&answer.await);
    assert!(
        answer.contains(r#""mode":"POP""#) && answer.contains(r#""queueId":-1"#),
        "{answer}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_nobody_acknowledged_comes_again_when_a_group_no_longer_consumes_in_order() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    for body in ["a", "b", "c"] {
        broker.send("T", body).await;
    }
    let ordered = [
        ("order", "true"),
        ("maxMsgNums", "2"),
        ("invisibleTime", "4000"),
    ];
    assert_eq!(
        bodies(&got(&client.invoke(pop(&ordered)).await)),
        ["a", "b"]
    );
    // Others see what follows until then.
    assert_eq!(bodies(&pop_all(client, 1).await), ["c"]);
    let again = pop_all(client, 2).await;
    assert_eq!(bodies(&again), ["a", "b"]);
    for one in &again {
        one.ack(client).await;
    }
    let long = "i".repeat(256);
    let answer = client
        .invoke(pop(&[("order", "true"), ("attemptId", &long)]))
        .await;
    answer.assert_code(response::INVALID_PARAMETER);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_in_order_goes_on_when_what_it_waits_for_has_expired() {
    let broker = TestBroker::start_with(small).await;
    let set = broker.service().set().clone();
    let client = &broker.client;
    broker.send("T", "a").await;
    let ask = pop(&[("order", "true"), ("invisibleTime", "1000")]);
    assert_eq!(bodies(&got(&client.invoke(ask).await)), ["a"]);
    retention::fill(client, "OTHER", 30).await;
    eventually("it is deleted", async || {
        client.ask(request::DELETE_EXPIRED_COMMITLOG, &[]).await;
        retention::range(&set).0 > 0
    })
    .await;
    broker.send("T", "b").await;
    let ask = pop(&[("order", "true"), ("pollTime", "10000")]);
    assert_eq!(bodies(&got(&client.invoke(ask).await)), ["b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_does_not_pass_the_messages_of_a_member_with_another_filter() {
    let broker = TestBroker::start().await;
    let tagged = |tag| {
        Send::to("T")
            .queue(0)
            .properties(&[("TAGS", tag)])
            .body(tag)
    };
    let popped = async |tags: &str| got(&broker.invoke(pop(&[("exp", tags)])).await);
    broker.invoke_ok(tagged("b")).await;
    assert_eq!(bodies(&popped("b").await), ["b"]);
    // The member that wants `b` is between two pops, and nobody wants `c`.
    let held = waiting_pop(&broker, &[("exp", "a")]).await;
    for tag in ["c", "b", "a"] {
        broker.invoke_ok(tagged(tag)).await;
    }
    let set = broker.service().set();
    let has_moved = async || set.state().offset("G", "T", 0) > Some(1);
    eventually("the waiting pop has passed a message", has_moved).await;
    let wanted = pop(&[("exp", "b"), ("pollTime", "5000")]);
    assert_eq!(bodies(&got(&broker.invoke(wanted).await)), ["b"]);
    assert_eq!(bodies(&got(&held.await.unwrap())), ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_waits_for_a_busy_member_as_long_as_that_member_pops() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    // Priorities fix the order of the queues, so a member that gets an urgent message does not read the others.
    client
        .put_topic("T", &[("attributes", "+message.type=PRIORITY")])
        .await;
    let send = async |priority: &str, tag: &str, body: &str| {
        let properties = [("_SYS_MSG_PRIORITY_", priority), ("TAGS", tag)];
        let send = Send::to("T").properties(&properties).body(body);
        client.invoke_ok(&send).await;
    };
    let popped = async |tag: &str, poll_ms: &str| {
        let request = pop(&[("exp", tag), ("maxMsgNums", "1"), ("pollTime", poll_ms)]);
        got(&client.invoke(request).await)
    };
    send("0", "b", "reserved").await;
    send("0", "a", "behind").await;
    // The queue stays at one message for longer than the 30 s for which a single pop reserves it.
    for second in 0..32 {
        send("3", "b", "urgent").await;
        assert_eq!(bodies(&popped("b", "5000").await), ["urgent"]);
        let passed = popped("a", "0").await;
        assert!(passed.is_empty(), "skipped after {second} s");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(bodies(&popped("b", "5000").await), ["reserved"]);
    assert_eq!(bodies(&popped("a", "5000").await), ["behind"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_passes_a_long_backlog_within_one_pop() {
    let broker = TestBroker::start().await;
    let tagged = |tag| Send::to("T").properties(&[("TAGS", tag)]).body(tag);
    // One round examines 800 messages. At a round every 5 s the pop would expire.
    for _ in 0..80 {
        let sends = (0..100).map(|_| broker.invoke_ok(tagged("other")));
        futures_util::future::join_all(sends).await;
    }
    broker.invoke_ok(tagged("wanted")).await;
    let request = pop(&[("exp", "wanted"), ("pollTime", "20000")]);
    assert_eq!(bodies(&got(&broker.invoke(request).await)), ["wanted"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_that_is_larger_than_a_segment_comes_back() {
    let broker = TestBroker::start_with(|config| config.segment_size = SMALL).await;
    let body = "x".repeat(SMALL as usize / 8);
    for _ in 0..16 {
        broker.send("T", &body).await;
    }
    let first = broker.invoke(pop(&[("invisibleTime", "100")])).await;
    assert_eq!(got(&first).len(), 16);
    assert_eq!(pop_all(&broker, 16).await.len(), 16);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_pop_does_not_pass_a_message_that_cannot_be_read() {
    let mut broker = TestBroker::start_with(|config| config.segment_size = SMALL).await;
    for _ in 0..4 {
        broker.send("T", &"x".repeat(40_000)).await;
    }
    let request = || pop(&[("order", "true"), ("attemptId", "one")]);
    let first = got(&broker.invoke(request()).await);
    assert_eq!(first.len(), 4);
    broker.stop().await;
    let at = first[1].message.physical_offset as u64 + 1_000;
    let segment = format!("commitlog/segments/{:020}", at - at % SMALL);
    let path = broker.store_dir().join(segment);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[(at % SMALL) as usize] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    broker.start_again().await;
    assert_eq!(got(&broker.invoke(request()).await).len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_waits_for_a_message_with_its_tag() {
    let broker = TestBroker::start().await;
    let send = |tag| broker.invoke_ok(Send::to("T").properties(&[("TAGS", tag)]));
    let has_message = async |kind, text| {
        let fields = [
            ("consumerGroup", "G"),
            ("topic", "T"),
            ("queueId", "-1"),
            ("pollTime", "0"),
            ("bornTime", "0"),
            ("expType", kind),
            ("exp", text),
        ];
        let response = broker.ask_ok(request::NOTIFICATION, &fields).await;
        response.ext.get("hasMsg") == Some("true")
    };
    send("x").await;
    assert!(has_message("TAG", "x || y").await && has_message("TAG", "*").await);
    assert!(!has_message("TAG", "y").await);
    assert!(has_message("SQL92", "a = 1").await);
    // Only a pop moves the offset over more messages than one look examines.
    for _ in 0..10 {
        futures_util::future::join_all((0..100).map(|_| send("x"))).await;
    }
    send("y").await;
    assert!(has_message("TAG", "y").await);
}
