//! Groups whose retry topics have one name.

use raftmq_remoting::codes::request;

use crate::access::{allow, root, user, with_users};
use crate::harness::{Client, Message, Pull, Send, TestBroker, eventually, records, remark};
use crate::pop::{got, pop};

/// That of the group `shop` for `eu_paid`, of `shop_eu` for `paid`, and of the group `shop_eu_paid`.
const SHARED: &str = "%RETRY%shop_eu_paid";
const SHOP: (&str, &str) = ("shop", "eu_paid");
const SHOP_EU: (&str, &str) = ("shop_eu", "paid");

async fn send(client: &Client, topic: &str, body: &str) {
    let response = client.invoke(Send::to(topic).body(body).command()).await;
    assert_eq!(response.code, 0, "{}", remark(&response));
}

async fn popped(client: &Client, (group, topic): (&str, &str), invisible: &str) -> Vec<String> {
    let fields = [
        ("consumerGroup", group),
        ("topic", topic),
        ("invisibleTime", invisible),
    ];
    let all = got(&client.invoke(pop(&fields)).await);
    all.into_iter().map(|one| one.message.body).collect()
}

/// Pops, and keeps the messages for longer than the test.
async fn take(client: &Client, who: (&str, &str)) -> Vec<String> {
    popped(client, who, "600000").await
}

async fn create_group(client: &Client, name: &str) {
    let body = format!(r#"{{"groupName":"{name}"}}"#);
    let created = client.ask_with(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], body);
    assert_eq!(created.await.code, 0);
}

/// Lets a group miss the acknowledgement of a new message, and waits until that is a retry.
async fn fail(broker: &TestBroker, client: &Client, who: (&str, &str), body: &str) {
    create_group(client, who.0).await;
    send(client, who.1, body).await;
    let state = broker.service().set().state();
    let in_flight = state.popped().messages();
    assert_eq!(popped(client, who, "1").await, [body]);
    let is_back = async || state.popped().messages() == in_flight;
    eventually("the message comes back", is_back).await;
}

async fn pulled(client: &Client, group: &str) -> Vec<Message> {
    let pull = Pull::of(SHARED).with("consumerGroup", group);
    records(&client.invoke(pull.command()).await)
}

fn has_topic(broker: &TestBroker, topic: &str) -> bool {
    broker.service().set().state().topic(topic).is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_comes_later_does_not_get_the_waiting_retries_of_another() {
    let mut broker = TestBroker::start().await;
    fail(&broker, &broker.client, SHOP, "of shop").await;
    assert!(has_topic(&broker, SHARED));
    broker.restart().await;
    let client = &broker.client;
    fail(&broker, client, SHOP_EU, "of shop_eu").await;
    assert!(has_topic(&broker, "%RETRY%shop_eu+paid"));
    assert_eq!(take(client, SHOP_EU).await, ["of shop_eu"]);
    assert_eq!(take(client, SHOP).await, ["of shop"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_pulls_and_one_that_pops_get_their_own_retries() {
    let broker = TestBroker::start_with(|c| c.delay_levels = "1s".parse().unwrap()).await;
    let client = &broker.client;
    fail(&broker, client, SHOP, "popped").await;
    create_group(client, "shop_eu_paid").await;
    // An application has passed the message on with its properties.
    let passed_on = Send::to("T").properties(&[("ORIGIN_GROUP", "shop_eu"), ("KEYS", "k")]);
    assert_eq!(
        client.invoke(passed_on.body("pulled").command()).await.code,
        0
    );
    create_group(client, "shop_eu").await;
    send(client, "paid", "unrelated").await;
    let position = records(&broker.pull("T", 0).await)[0].physical_offset;
    let position = position.to_string();
    let back = [
        ("offset", position.as_str()),
        ("group", "shop_eu_paid"),
        ("delayLevel", "1"),
    ];
    let response = client.ask(request::CONSUMER_SEND_MSG_BACK, &back).await;
    assert_eq!(response.code, 0, "{}", remark(&response));
    broker.bodies(SHARED, 0, 2).await;

    let own = pulled(client, "shop_eu_paid").await;
    assert_eq!(Vec::from_iter(own.iter().map(|one| &*one.body)), ["pulled"]);
    assert_eq!(take(client, SHOP).await, ["popped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_a_retry_topic_gives_no_right_to_the_messages_of_another_group() {
    let broker = TestBroker::start_with(with_users).await;
    let root = root(&broker.addr()).await;
    fail(&broker, &root, SHOP, "secret").await;
    create_group(&root, "shop_eu").await;
    user(&root, "eve").await;
    for resource in ["Group:shop_eu", "Topic:paid"] {
        assert_eq!(allow(&root, "eve", resource, r#"["Sub"]"#).await.code, 0);
    }
    let eve = Client::as_user(&broker.addr(), "eve", "evepass");
    let pull = Pull::of(SHARED).with("consumerGroup", "shop_eu");
    let response = eve.invoke(pull.command()).await;
    assert_ne!(response.code, 16, "{}", remark(&response));
    assert_eq!(records(&response), []);

    let position = pulled(&root, "shop").await[0].physical_offset.to_string();
    let back = [
        ("offset", position.as_str()),
        ("group", "shop_eu"),
        ("delayLevel", "1"),
    ];
    let response = eve.ask(request::CONSUMER_SEND_MSG_BACK, &back).await;
    assert_eq!(response.code, 16, "{}", remark(&response));
    assert!(remark(&response).contains("eu_paid"), "{response:?}");
}
