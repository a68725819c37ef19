//! A topic whose messages choose their set stays out of sets that cannot pass these messages to each other.

use raftmq_remoting::command::RemotingCommand;

use super::spread_topics::create_without_sets;
use super::*;
use crate::harness::{creation, remark};

const SPREADING: [&str; 3] = [
    "+message.type=FIFO",
    "+message.type=MIXED",
    "+duplicate.window=30",
];

/// The sets `a` and `c` in one process, and `b` in another.
async fn two_processes(names: &Names) -> [Host; 2] {
    let addr = names.addr();
    let change = move |config: &mut Config| {
        config.namesrv_addr = addr.clone();
        config.mixed_message_type = true;
    };
    let first = Host::start(&["a", "c"], change.clone()).await;
    [first, Host::start(&["b"], change).await]
}

/// Sends the request of RocketMQ's tools, which address one set at a time.
async fn put(set: &harness::Client, topic: &str, fields: &[(&str, &str)]) -> RemotingCommand {
    set.ask(request::UPDATE_AND_CREATE_TOPIC, &creation(topic, fields))
        .await
}

#[track_caller]
fn assert_refused(response: &RemotingCommand) {
    assert_eq!(response.code, response::ILLEGAL_OPERATION, "{response:?}");
    assert!(remark(response).contains("-b SET"), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spread_topic_is_refused_in_a_set_of_other_processes() {
    let names = Names::start().await;
    let [first, second] = two_processes(&names).await;
    let (a, b, c) = (first.admin("a"), second.admin("b"), first.admin("c"));
    for (topic, attribute) in ["F", "M", "W"].into_iter().zip(SPREADING) {
        let spread = [("attributes", attribute)];
        put(&a, topic, &spread).await.assert_ok();
        put(&c, topic, &spread).await.assert_ok();
        assert_refused(&put(&b, topic, &spread).await);
        // RocketMQ's tools send no attribute with a change of the queues.
        assert_refused(&put(&b, topic, &[]).await);
        assert!(second.services["b"].set().state().topic(topic).is_none());

        // The topic can move.
        for set in [&a, &c] {
            put(set, topic, &[("writeQueueNums", "0")])
                .await
                .assert_ok();
        }
        put(&b, topic, &spread).await.assert_ok();
        assert_refused(&put(&a, topic, &[]).await);
    }
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_of_several_processes_gets_no_attribute_that_spreads_it() {
    let names = Names::start().await;
    let [first, second] = two_processes(&names).await;
    let (a, b) = (first.admin("a"), second.admin("b"));
    put(&a, "T", &[]).await.assert_ok();
    // A read-only set can become writable again without a change of the topic.
    put(&b, "T", &[("perm", "4")]).await.assert_ok();
    for attribute in SPREADING {
        assert_refused(&put(&a, "T", &[("attributes", attribute)]).await);
    }
    let ordered = [("attributes", SPREADING[2]), ("order", "true")];
    put(&a, "T", &ordered).await.assert_ok();
    assert_refused(&put(&a, "T", &[("order", "false")]).await);
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_topic_of_an_older_release_can_still_be_changed() {
    let names = Names::start().await;
    let [first, second] = two_processes(&names).await;
    create_without_sets(&first, "a", "F").await;
    create_without_sets(&second, "b", "F").await;
    let (a, routes) = (first.admin("a"), names.client());
    eventually("both sets have the topic", async || {
        let stored = first.services["a"].set().state().kv("fifoSets", "F");
        let route = routes.route("F").await;
        stored.is_some() && route.is_some_and(|route| route.queue_datas.len() == 2)
    })
    .await;
    put(&a, "F", &[("perm", "4")]).await.assert_ok();
    for change in [
        ("perm", "6"),
        ("writeQueueNums", "9"),
        ("attributes", SPREADING[0]),
        ("attributes", SPREADING[2]),
    ] {
        let response = put(&a, "F", &[change]).await;
        response.assert_ok();
        assert!(remark(&response).contains("stored in both"), "{change:?}");
    }
    first.stop().await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_topic_is_spread_while_its_other_sets_are_unknown() {
    let names = Names::start().await;
    let addr = names.addr();
    let host = Host::start(&["a"], move |config| config.namesrv_addr = addr.clone()).await;
    names.shutdown().await;
    let response = put(&host.admin("a"), "F", &[("attributes", SPREADING[0])]).await;
    response.assert_code(response::SERVICE_NOT_AVAILABLE);
    put(&host.admin("a"), "T", &[]).await.assert_ok();
    host.stop().await;
}
