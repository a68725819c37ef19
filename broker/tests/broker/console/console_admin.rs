//! Conditional creation, refusals, resets and name server failures in the console's API.

use raftmq_remoting::codes::request;
use serde_json::{Value, json};

use crate::clients::answering::{Answering, NEW};
use crate::console::{ask, change, console};
use crate::free_port::free_port;
use crate::harness::{TestBroker, eventually, with_console, with_users};

/// `alice:alicepass`.
const ALICE: &str = "Authorization: Basic YWxpY2U6YWxpY2VwYXNz\r\n";
const ONLY_IF_NEW: &str = "If-None-Match: *\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_put_is_refused_for_a_name_that_exists() {
    let mut broker = TestBroker::start_with(with_console).await;
    let (addr, state) = (console(broker.service()), broker.service().set().state());
    let stored = |field| match field {
        "readQueues" => state.topic("orders").map(|topic| topic.read_queue_nums),
        _ => state.group("billing").map(|group| group.retry_max_times),
    };
    for (put, field) in [
        ("PUT /topics/orders", "readQueues"),
        ("PUT /groups/billing", "maxRetries"),
    ] {
        let created = ask(addr, put, ONLY_IF_NEW, &json!({field: 4})).await;
        assert_eq!(created.status, 200, "{put}: {}", created.json);
        for put in [put, &format!("{put}?preview=true")] {
            let refused = ask(addr, put, ONLY_IF_NEW, &json!({field: 8})).await;
            assert_eq!((refused.status, refused.code()), (412, "exists"), "{put}");
        }
        assert_eq!(stored(field), Some(4));
        change(broker.service(), put, json!({field: 8})).await;
        assert_eq!(stored(field), Some(8));
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_permission_is_no_outage() {
    let mut broker = TestBroker::start_with(|config| {
        with_users(config);
        with_console(config);
    })
    .await;
    let root = crate::access::root(&broker.addr()).await;
    crate::access::user(&root, "alice").await;
    for path in [
        "/overview",
        "/sets",
        "/sets/broker-a",
        "/elections",
        "/history",
        "/settings",
        "/settings/fileReservedTime/history",
    ] {
        let get = format!("GET {path}");
        let refused = ask(console(broker.service()), &get, ALICE, &Value::Null).await;
        assert_eq!(
            (refused.status, refused.code()),
            (403, "forbidden"),
            "{path}"
        );
    }
    broker.stop().await;
}

/// Such consumers get offsets for the request's time, whatever offset the request has.
#[tokio::test(flavor = "multi_thread")]
async fn consumers_that_reset_themselves_go_to_the_start_and_not_to_the_end() {
    let mut broker = TestBroker::start_with(|config| {
        with_console(config);
        config.server_side_reset = false;
    })
    .await;
    let service = broker.service();
    change(service, "PUT /topics/T", json!({"writeQueues": 1})).await;
    change(service, "PUT /groups/G", json!({})).await;
    for body in ["one", "two", "three"] {
        broker.send("T", body).await;
    }
    eventually("they are applied", async || {
        service.set().queue_range("T", 0).1 == 3
    })
    .await;
    broker.commit("G", "T", "2").await;
    let mut consumer = Answering::start(&broker.addr(), "c1", NEW, |_| None).await;
    let start = json!({"topic": "T", "to": "start"});
    let done = change(service, "POST /groups/G/reset", start).await;
    // This consumer never commits the new offset.
    let warning = &done["warnings"][0];
    assert_eq!(warning["code"], "resetReturned", "{done}");
    assert_eq!(warning["args"]["now"], "2");
    let notice = consumer.asked(request::RESET_CONSUMER_CLIENT_OFFSET).await;
    let offsets = String::from_utf8_lossy(&notice.body.to_bytes()).into_owned();
    assert!(offsets.ends_with(":0}}"), "{offsets}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_in_seconds_is_refused() {
    let mut broker = TestBroker::start_with(with_console).await;
    broker.send("T", "one").await;
    change(broker.service(), "PUT /groups/G", json!({})).await;
    let reset = json!({"topic": "T", "to": {"time": "1800000000"}});
    for (what, body) in [
        ("POST /groups/G/reset", reset),
        ("GET /messages?topic=T&begin=1800000000", Value::Null),
        ("GET /messages?topic=T&end=1800000000", Value::Null),
    ] {
        let answer = ask(console(broker.service()), what, "", &body).await;
        assert_eq!(answer.status, 400, "{what}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_that_is_down_is_a_warning() {
    let mut broker = TestBroker::start_with(|config| {
        with_console(config);
        config.namesrv_addr = format!("127.0.0.1:{}", free_port());
    })
    .await;
    let name_server = broker.service().set().config().namesrv_addr.clone();
    for (what, body) in [
        ("PUT /topics/T", json!({"order": true})),
        ("DELETE /topics/T", json!({})),
    ] {
        let warnings = &change(broker.service(), what, body).await["warnings"];
        assert_eq!(
            warnings.as_array().map(Vec::len),
            Some(1),
            "{what}: {warnings}"
        );
        assert_eq!(warnings[0]["args"]["address"], name_server, "{what}");
    }
    assert!(broker.service().set().state().topic("T").is_none());
    broker.stop().await;
}
