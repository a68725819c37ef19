//! A group has one start and one wait, however many sets its topic has.

use futures_util::future::join_all;

use super::*;
use crate::consume::changing_members::bodies;
use crate::harness::{fast_at_least_once, got, pop};

const FROM_END: [(&str, &str); 1] = [("initMode", "1")];

/// No queue counts as young, so a new group starts at the end.
fn with_old_queues(config: &mut Config) {
    config.memory_ratio = 0;
}

/// Two processes with one set each.
async fn apart(names: &Names, change: fn(&mut Config)) -> [Host; 2] {
    let name_servers = names.addr();
    let change = move |config: &mut Config| {
        config.namesrv_addr.clone_from(&name_servers);
        with_old_queues(config);
        change(config);
    };
    [
        Host::start(&["a"], change.clone()).await,
        Host::start(&["b"], change).await,
    ]
}

async fn send_old(sets: &[&harness::Client]) {
    for set in sets {
        for _ in 0..3 {
            set.send("T", "old").await;
        }
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
}

/// Sends three messages, and expects that a first pop gets them without the backlog.
async fn expect_later_messages(set: &harness::Client) {
    for body in ["1", "2", "3"] {
        set.send("T", body).await;
    }
    let popped = got(&set.invoke(pop(&FROM_END)).await);
    let popped = Vec::from_iter(popped.iter().map(|one| one.message.body.as_str()));
    assert_eq!(
        popped.strip_prefix(&["old"]).unwrap_or(&popped),
        ["1", "2", "3"]
    );
}

/// Starts a receive, and returns when the broker holds it.
async fn waiting_receive(host: &Host, set: &str) -> tokio::task::JoinHandle<Vec<Message>> {
    let mut client = Client::new(&host.addr(set), "c").await;
    client.poll_seconds = 20;
    let receive = tokio::spawn(async move { client.receive("T", 600).await.1 });
    let account = &host.services[set].door().pops.waiting.account;
    eventually("the receive waits", async || !account.is_empty()).await;
    receive
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_receive_gets_the_message_of_any_set_at_any_replica() {
    let sets = ["a", "b"];
    let cluster = Host::cluster(&sets, "", |_| {}).await;
    for set in sets {
        cluster[0].admin(set).put_topic("T", &[]).await;
        let has_topic = |host: &Host| host.services[set].set().state().topic("T").is_some();
        eventually("the topic is applied", async || {
            cluster.iter().all(has_topic)
        })
        .await;
    }
    for (host, set) in cluster.iter().flat_map(|host| sets.map(|set| (host, set))) {
        fast_at_least_once(Duration::from_secs(2), async || {
            let (receive, began) = (waiting_receive(host, "a").await, Instant::now());
            host.admin(set).send("T", set).await;
            let messages = receive.await.unwrap();
            assert_eq!(bodies(&messages), [set]);
            let mut client = Client::new(&host.addr("a"), "c").await;
            assert_eq!(client.ack("T", &messages[0]).await, Code::Ok);
            assert_eq!(leading_host(&cluster, set).await.in_flight(set), 0);
            began.elapsed()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_waiting_receives_share_a_burst_of_another_set() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    for set in ["a", "b"] {
        process.admin(set).put_topic("T", &[]).await;
    }
    let receives = join_all((0..4).map(|_| waiting_receive(&process, "a"))).await;
    let producer = process.admin("b");
    join_all((0..4 * 32).map(|_| async { producer.send("T", "x").await })).await;
    for messages in join_all(receives).await {
        assert!(!messages.unwrap().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_receive_gets_nothing_from_a_set_that_refuses_its_user() {
    let process = Host::start(&["a", "b", "c"], |config| {
        if config.name == "b" {
            with_users(config);
        }
    })
    .await;
    access::root(&process.addr("b"))
        .await
        .send("T", "secret")
        .await;
    for set in ["a", "c"] {
        process.admin(set).put_topic("T", &[]).await;
    }
    let mut client = Client::new(&process.addr("a"), "c").await;
    assert_eq!(client.receive("T", 30).await.0, Code::MessageNotFound);
    process.admin("c").send("T", "open").await;
    assert_eq!(bodies(&client.receive_some("T").await), ["open"]);
    assert_eq!(process.in_flight("b"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receive_gets_the_message_of_a_set_in_another_process() {
    let names = Names::start().await;
    let [here, there] = apart(&names, with_secret).await;
    here.admin("a").put_topic("T", &[]).await;
    there.admin("b").send("T", "far").await;
    let mut client = Client::new(&here.addr("a"), "c").await;
    let messages = client.receive_some("T").await;
    assert_eq!(bodies(&messages), ["far"]);
    assert_eq!(
        (client.ack("T", &messages[0]).await, there.in_flight("b")),
        (Code::Ok, 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_was_down_starts_a_group_at_its_first_request() {
    let mut process = Host::start(&["a", "b"], with_old_queues).await;
    send_old(&[&process.admin("a"), &process.admin("b")]).await;
    process.stop_one("b").await;
    process.admin("a").invoke(pop(&FROM_END)).await;
    process.stop_one("a").await;
    for set in ["a", "b"] {
        process.start_one(set).await;
    }
    expect_later_messages(&process.admin("b")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_request_counts_although_its_set_has_no_leader() {
    let mut cluster = Host::cluster(&["a", "b"], "", with_old_queues).await;
    send_old(&[&cluster[0].admin("a"), &cluster[0].admin("b")]).await;
    let last = cluster
        .iter()
        .position(|host| !host.leads("a") && !host.leads("b"))
        .unwrap();
    for other in [1, 2] {
        cluster[(last + other) % 3].stop_one("a").await;
    }
    let set = cluster[last].services["a"].set();
    eventually("the set has no leader", async || {
        !set.replica.hears_leader()
    })
    .await;
    let refused = cluster[last].admin("a").invoke(pop(&FROM_END)).await;
    assert_ne!(refused.code, response::SUCCESS);
    expect_later_messages(&cluster[last].admin("b")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_of_a_consumer_start_its_group_in_other_processes_too() {
    for change in [with_secret, |_: &mut Config| {}] {
        let names = Names::start().await;
        let [here, there] = apart(&names, change).await;
        send_old(&[&here.admin("a"), &there.admin("b")]).await;
        let mut client = Client::new(&here.addr("a"), "c").await;
        client.present(consumer("T")).await.hear().await;
        expect_later_messages(&there.admin("b")).await;
        expect_later_messages(&here.admin("a")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_at_the_first_offset_and_a_stored_offset_win() {
    let process = Host::start(&["a", "b", "c"], with_old_queues).await;
    let [a, b, c] = ["a", "b", "c"].map(|set| process.admin(set));
    send_old(&[&a, &b, &c]).await;
    a.invoke(pop(&FROM_END)).await;
    assert_eq!(got(&b.invoke(pop(&[])).await).len(), 3);
    c.create_group("G").await;
    c.commit("G", "T", 1).await;
    assert_eq!(got(&c.invoke(pop(&FROM_END)).await).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_gets_offsets_when_rocketmqs_tool_brings_its_topic_to_another_process() {
    let names = Names::start().await;
    let secured = |config: &mut Config| {
        with_secret(config);
        with_users(config);
    };
    let [here, there] = apart(&names, secured).await;
    let (a, b) = (
        access::root(&here.addr("a")).await,
        access::root(&there.addr("b")).await,
    );
    a.send("T", "x").await;
    a.create_group("G").await;
    a.commit("G", "T", 1).await;
    b.put_topic("T", &[]).await;
    expect_later_messages(&b).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_receive_gets_nothing_from_a_topic_that_has_become_write_only() {
    let process = Host::start(&["a"], |_| {}).await;
    let admin = process.admin("a");
    admin.put_topic("T", &[]).await;
    let receive = waiting_receive(&process, "a").await;
    admin.put_topic("T", &[("perm", "2")]).await;
    admin.send("T", "x").await;
    assert!(receive.await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_busy_at_one_set_reserves_its_messages_in_the_others() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let [a, b] = ["a", "b"].map(|set| process.admin(set));
    let tagged = |tag| {
        harness::Send::to("T")
            .properties(&[("TAGS", tag)])
            .body(tag)
    };
    for set in [&a, &b] {
        set.invoke_ok(tagged("x")).await;
        assert_eq!(got(&set.invoke(pop(&[("exp", "x")])).await).len(), 1);
        set.invoke_ok(tagged("y")).await;
    }
    let mut member = Client::new(&process.addr("a"), "c").await;
    member.tags = "y";
    assert_eq!(bodies(&member.receive("T", 600).await.1), ["y"]);
    let pops = &process.services["b"].door().pops;
    eventually("the other set knows the filter", async || {
        pops.have_different_filters("G", "T")
    })
    .await;
    assert!(got(&b.invoke(pop(&[("exp", "x")])).await).is_empty());
    assert_eq!(bodies(&member.receive("T", 600).await.1), ["y"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_receive_notices_that_another_set_is_readable_again() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let [a, b] = ["a", "b"].map(|set| process.admin(set));
    a.put_topic("T", &[]).await;
    fast_at_least_once(Duration::from_secs(3), async || {
        b.put_topic("T", &[("perm", "2")]).await;
        let (receive, began) = (waiting_receive(&process, "a").await, Instant::now());
        b.send("T", "x").await;
        b.put_topic("T", &[("perm", "6")]).await;
        assert_eq!(bodies(&receive.await.unwrap()), ["x"]);
        began.elapsed()
    })
    .await;
}
