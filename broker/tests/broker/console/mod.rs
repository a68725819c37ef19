//! The console's JSON API over its port, with real brokers behind it.

mod console_access;
mod console_admin;
mod console_changes;
mod console_gaps;
pub mod raw_http;
mod scope;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use raftmq_broker::{Config, Service};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::tls::crypto;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::harness::{
    Cluster, ResponseExt, Send, TestBroker, eventually, with_console, with_users,
};

fn with_console_and_users(config: &mut Config) {
    with_users(config);
    with_console(config);
}

/// An answer of the console.
pub struct Answer {
    pub status: u16,
    head: String,
    pub json: Value,
}

impl Answer {
    /// The code of an error.
    pub fn code(&self) -> &str {
        self.json["error"]["code"].as_str().unwrap_or_default()
    }

    fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }
}

async fn send(addr: SocketAddr, head: &str, body: &[u8]) -> Answer {
    let mut stream = TcpStream::connect(addr).await.expect("the console's port");
    let length = body.len();
    let head = format!("{head}Content-Length: {length}\r\nConnection: close\r\n\r\n");
    // A refused request is not read to its end.
    let _ = stream.write_all(head.as_bytes()).await;
    let _ = stream.write_all(body).await;
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let (head, body) = answer.split_once("\r\n\r\n").expect("an answer");
    // Small answers have one chunk at most.
    let body = match head.to_lowercase().contains("transfer-encoding: chunked") {
        true => body.split_once("\r\n").map_or("", |(_, rest)| rest),
        false => body,
    };
    Answer {
        status: head[9..12].parse().expect("a status"),
        json: serde_json::from_str(body.trim_end_matches("0\r\n\r\n")).unwrap_or_default(),
        head: head.to_owned(),
    }
}

/// A request as the console's own page sends it.
pub async fn ask(addr: SocketAddr, what: &str, more: &str, body: &Value) -> Answer {
    let (method, path) = what.split_once(' ').expect("a method and a path");
    let head =
        format!("{method} /api/v1{path} HTTP/1.1\r\nHost: localhost\r\nX-RaftMQ: 1\r\n{more}");
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    send(addr, &head, body.as_bytes()).await
}

pub fn console(service: &Service) -> SocketAddr {
    service.console_addr().expect("a console")
}

pub async fn get(service: &Service, path: &str) -> Value {
    let answer = ask(console(service), &format!("GET {path}"), "", &Value::Null).await;
    assert_eq!(answer.status, 200, "{path}: {}", answer.json);
    answer.json
}

pub async fn change(service: &Service, what: &str, body: Value) -> Value {
    let answer = ask(console(service), what, "", &body).await;
    assert_eq!(answer.status, 200, "{what} {body}: {}", answer.json);
    answer.json
}

fn is_unknown(value: &Value) -> bool {
    value["unknown"].as_str().is_some_and(|why| !why.is_empty())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_shows_what_a_broker_has() {
    let mut broker = TestBroker::start_with(with_console).await;
    for body in ["one", "two", "three"] {
        broker.send("Orders", body).await;
    }
    let service = broker.service();
    change(service, "PUT /groups/billing", json!({})).await;
    broker.commit("billing", "Orders", "1").await;

    let me = get(service, "/me").await;
    assert_eq!(
        (&me["user"], &me["mayChange"]),
        (&Value::Null, &json!(true))
    );
    let overview = get(service, "/overview").await;
    assert_eq!(overview["setsWithLeader"], 1, "{overview}");
    assert_eq!(overview["oneMoreFailure"]["code"], "singleReplica");
    let sets = get(service, "/sets").await;
    let set = &sets["items"][0];
    assert_eq!(
        (&set["name"], &set["leader"]),
        (&json!("broker-a"), &json!("n0"))
    );
    assert_eq!(set["replicas"][0]["lagBytes"], "0");
    assert!(
        set["replicas"][0]["disk"]["usedPercent"].is_number(),
        "{set}"
    );

    let topics = get(service, "/topics?q=order").await;
    assert_eq!(topics["total"], 1, "{topics}");
    let row = &topics["items"][0];
    assert_eq!(
        (&row["name"], &row["messages"]),
        (&json!("Orders"), &json!("3"))
    );
    assert!(row["oldest"].is_string() && row["groups"] == 1, "{row}");
    let topic = get(service, "/topics/Orders").await;
    assert_eq!(topic["queueList"][0]["end"], "3", "{topic}");
    assert_eq!(topic["groupList"][0]["lag"], "2", "{topic}");

    let groups = get(service, "/groups?sort=lag&desc=true").await;
    let row = &groups["items"][0];
    assert_eq!(
        (&row["name"], &row["lag"]),
        (&json!("billing"), &json!("2")),
        "{groups}"
    );
    assert!(row["lagMs"].is_string() && row["members"] == 0, "{row}");
    let group = get(service, "/groups/billing").await;
    assert_eq!(group["queueList"][0]["committed"], "1", "{group}");
    for path in ["/groups/billing/history", "/topics/Orders/history"] {
        // The first point comes at the next full minute.
        assert_eq!(get(service, path).await["stepMs"], "60000", "{path}");
    }

    let missing = ask(console(service), "GET /topics/Nothing", "", &Value::Null).await;
    assert_eq!((missing.status, missing.code()), (404, "notFound"));
    let described = get(service, "/openapi.json").await;
    assert!(described["paths"]["/topics/{topic}"]["delete"].is_object());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_found_by_time_id_and_key() {
    let mut broker = TestBroker::start_with(with_console).await;
    for n in 0..5 {
        let id = format!("id{n}");
        let properties = [
            ("UNIQ_KEY", id.as_str()),
            ("KEYS", "same"),
            ("TAGS", if n % 2 == 0 { "even" } else { "odd" }),
        ];
        // The producer's clock is years ahead. The life of its messages still begins with their birth.
        let sent = Send::to("Orders")
            .born(4_000_000_000_000)
            .body(format!("body {n}"))
            .properties(&properties);
        broker.invoke_ok(&sent).await;
    }
    let service = broker.service();
    let starts = |found: &Value| -> Vec<String> {
        let items = found["items"].as_array().expect("messages").iter();
        items
            .map(|one| one["start"].as_str().unwrap().to_owned())
            .collect()
    };
    // In two parts.
    let first = get(service, "/messages?topic=Orders&limit=3").await;
    assert_eq!(starts(&first), ["body 0", "body 1", "body 2"]);
    let next = first["next"].as_str().expect("more");
    let rest = get(
        service,
        &format!("/messages?topic=Orders&limit=3&after={next}"),
    )
    .await;
    assert_eq!(starts(&rest), ["body 3", "body 4"]);
    assert_eq!(
        (&rest["next"], &rest["searched"]["complete"]),
        (&Value::Null, &json!(true))
    );
    let newest = get(service, "/messages?topic=Orders&newest=true&tag=odd").await;
    assert_eq!(starts(&newest), ["body 3", "body 1"]);
    eventually("the index has the keys", async || {
        let found = get(service, "/messages?topic=Orders&key=same").await;
        starts(&found).len() == 5
    })
    .await;
    let one = get(service, "/messages?id=id3").await;
    assert_eq!(starts(&one), ["body 3"]);

    let place = format!(
        "/messages/broker-a/{}",
        one["items"][0]["position"].as_str().unwrap()
    );
    let message = get(service, &place).await;
    assert_eq!(message["body"]["content"], "body 3");
    assert_eq!(message["properties"]["TAGS"], "odd");
    let life = get(service, &format!("{place}/life")).await;
    assert_eq!(life["events"][1]["what"], "stored", "{life}");
    let none = ask(
        console(service),
        "GET /messages/broker-a/1",
        "",
        &Value::Null,
    )
    .await;
    assert_eq!(none.status, 404);

    // A live view begins at the end.
    let tail = get(service, "/messages/tail?topic=Orders").await;
    assert!(starts(&tail).is_empty());
    broker.send("Orders", "new").await;
    let next = tail["next"].as_str().unwrap();
    let tail = get(
        service,
        &format!("/messages/tail?topic=Orders&after={next}"),
    )
    .await;
    assert_eq!(starts(&tail), ["new"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_has_a_preview_and_a_way_back() {
    let mut broker = TestBroker::start_with(with_console).await;
    let service = broker.service();
    let wanted = json!({"readQueues": 6, "writeQueues": 6});
    let preview = change(service, "PUT /topics/New?preview=true", wanted.clone()).await;
    assert_eq!(preview["changes"][0]["set"], "broker-a", "{preview}");
    assert!(
        broker.service().set().state().topic("New").is_none(),
        "only a preview"
    );
    let done = change(service, "PUT /topics/New", wanted).await;
    assert_eq!(done["undo"]["method"], "DELETE", "{done}");
    let queues = |service: &Service| {
        let topic = service.set().state().topic("New");
        topic.map(|topic| topic.read_queue_nums)
    };
    assert_eq!(queues(service), Some(6));
    let done = change(service, "PUT /topics/New", json!({"readQueues": 2})).await;
    assert_eq!(
        (queues(service), &done["warnings"][0]["code"]),
        (Some(2), &json!("queuesShrink"))
    );
    let undo = &done["undo"];
    let what = format!(
        "{} {}",
        undo["method"].as_str().unwrap(),
        undo["path"].as_str().unwrap()
    );
    change(service, &what, undo["body"].clone()).await;
    assert_eq!(queues(service), Some(6));
    change(service, "DELETE /topics/New", json!({})).await;
    assert_eq!(queues(service), None);
    let bad = ask(console(service), "PUT /topics/a%20b", "", &json!({})).await;
    assert_eq!(bad.status, 400, "{}", bad.json);
    for what in ["PUT /topics/New", "PUT /groups/billing"] {
        let elsewhere = json!({"sets": ["nosuch"]});
        let refused = ask(console(service), what, "", &elsewhere).await;
        assert_eq!(refused.status, 404, "{what}: {}", refused.json);
    }
    // Where there is no preview, the change is not made in its place.
    let message = json!({"topic": "New", "body": "x"});
    let sent = ask(
        console(service),
        "POST /messages?preview=true",
        "",
        &message,
    )
    .await;
    assert_eq!(sent.status, 400, "{}", sent.json);
    assert!(service.set().state().topic("New").is_none());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_of_offsets_can_be_taken_back() {
    let mut broker = TestBroker::start_with(with_console).await;
    for n in 0..4 {
        broker.send("Orders", &n.to_string()).await;
    }
    let created = json!({"maxRetries": 3});
    change(broker.service(), "PUT /groups/billing", created).await;
    broker.commit("billing", "Orders", "3").await;
    let service = broker.service();
    let offset = || service.set().state().offset("billing", "Orders", 0);
    let back = json!({"topic": "Orders", "to": "start"});
    let preview = change(
        service,
        "POST /groups/billing/reset?preview=true",
        back.clone(),
    )
    .await;
    assert_eq!(
        (&preview["again"], offset()),
        (&json!("3"), Some(3)),
        "{preview}"
    );
    let done = change(service, "POST /groups/billing/reset", back).await;
    assert_eq!(offset(), Some(0));
    change(
        service,
        "POST /groups/billing/reset",
        done["undo"]["body"].clone(),
    )
    .await;
    assert_eq!(offset(), Some(3));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_sent_again() {
    let mut broker = TestBroker::start_with(with_console).await;
    broker.send("Orders", "first").await;
    let service = broker.service();
    let sent = json!({"topic": "Orders", "body": "aGk=", "encoding": "base64", "keys": ["k"]});
    let sent = change(service, "POST /messages", sent).await;
    assert_eq!(sent["set"], "broker-a");
    let found = get(service, "/messages?topic=Orders").await;
    let first = found["items"]
        .as_array()
        .unwrap()
        .iter()
        .find(|one| one["start"] == "first");
    let place = json!({"set": "broker-a", "position": first.unwrap()["position"]});
    let gone = json!({"set": "broker-a", "position": "1"});
    let again = json!({"messages": [place, gone]});
    let again = change(service, "POST /messages/resend", again).await;
    assert_eq!(again["sent"], 1, "{again}");
    assert!(again["results"][1]["error"].is_string());
    let found = get(service, "/messages?topic=Orders").await;
    let bodies = found["items"].as_array().unwrap().iter();
    assert_eq!(
        bodies.filter(|one| one["start"] == "first").count(),
        2,
        "{found}"
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_and_oversized_requests_are_refused() {
    let mut broker = TestBroker::start_with(with_console).await;
    let addr = console(broker.service());
    let refused = |head: &'static str| async move {
        let answer = send(addr, head, b"{}").await;
        (answer.status, answer.code().to_owned())
    };
    let forged = (403, "forged".to_owned());
    // A name of a stranger that leads here.
    assert_eq!(
        refused("GET /api/v1/me HTTP/1.1\r\nHost: evil.example\r\n").await,
        forged
    );
    assert_eq!(
        refused("GET / HTTP/1.1\r\nHost: evil.example\r\n").await,
        forged
    );
    // A form on a stranger's page.
    assert_eq!(
        refused("DELETE /api/v1/topics/T HTTP/1.1\r\nHost: localhost\r\n").await,
        forged
    );
    let origin = "POST /api/v1/messages HTTP/1.1\r\nHost: localhost\r\nX-RaftMQ: 1\r\nOrigin: http://evil.example\r\n";
    assert_eq!(refused(origin).await, forged);

    let large = vec![b' '; 7 << 20];
    let head = "POST /api/v1/messages HTTP/1.1\r\nHost: localhost\r\nX-RaftMQ: 1\r\n";
    assert_eq!(send(addr, head, &large).await.status, 413);
    let broken = send(addr, head, b"{\"topic\":").await;
    assert_eq!((broken.status, broken.code()), (400, "badRequest"));
    let answer = send(
        addr,
        "GET /api/v1/topics HTTP/1.1\r\nHost: localhost\r\n",
        b"",
    )
    .await;
    assert_eq!(answer.status, 200, "it goes on");
    let policy = answer.header("content-security-policy").unwrap_or_default();
    assert!(policy.contains("default-src 'self'"), "{policy}");
    broker.stop().await;
}

/// Numbers that nobody can know are said to be unknown.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_leader_nothing_is_shown_as_zero() {
    let mut cluster = Cluster::start_with(with_console).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    client.send("Orders", "one").await;
    let follower = (leader + 1) % 3;
    eventually("any replica answers for the set", async || {
        let topics = get(cluster.service(follower), "/topics?q=Orders").await;
        let row = &topics["items"][0];
        row["messages"] == "1" && row["inPerSecond"].is_number()
    })
    .await;
    let overview = get(cluster.service(follower), "/overview").await;
    assert_eq!(overview["replicasUp"], 3, "{overview}");
    assert_eq!(
        overview["oneMoreFailure"]["code"], "nothingStops",
        "{overview}"
    );

    cluster.stop_one(leader).await;
    cluster.stop_one((leader + 2) % 3).await;
    let service = cluster.service(follower);
    eventually("the set has no leader", async || {
        get(service, "/sets").await["items"][0]["leader"].is_null()
    })
    .await;
    let sets = get(service, "/sets").await;
    let set = &sets["items"][0];
    assert!(
        is_unknown(&set["inPerSecond"]) && is_unknown(&set["logBytes"]),
        "{set}"
    );
    for replica in set["replicas"].as_array().unwrap() {
        if replica["role"] == "unreachable" {
            for value in ["lagBytes", "lagMs", "term", "disk", "program"] {
                assert!(is_unknown(&replica[value]), "{value}: {replica}");
            }
        }
    }
    eventually("the last numbers are gone", async || {
        let overview = get(service, "/overview").await;
        overview["level"] == "bad" && is_unknown(&overview["inPerSecond"])
    })
    .await;
    // What this replica knows by itself is still shown.
    eventually("the topic is there, without its rate", async || {
        let topics = get(service, "/topics?q=Orders").await;
        let row = &topics["items"][0];
        row["messages"] == "1" && is_unknown(&row["inPerSecond"])
    })
    .await;
    let refused = ask(console(service), "PUT /topics/New", "", &json!({})).await;
    assert_eq!(
        (refused.status, refused.code()),
        (503, "noLeader"),
        "{}",
        refused.json
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_log_in_and_may_do_what_their_policies_say() {
    let mut broker = TestBroker::start_with(with_console_and_users).await;
    let root = crate::access::root(&broker.addr()).await;
    crate::access::user(&root, "alice").await;
    crate::access::allow(&root, "alice", "Topic:Orders", r#"["Get"]"#)
        .await
        .assert_ok();
    let addr = console(broker.service());
    let nobody = ask(addr, "GET /topics", "", &Value::Null).await;
    assert_eq!((nobody.status, nobody.code()), (401, "notLoggedIn"));
    let me = get(broker.service(), "/me").await;
    assert_eq!(
        (&me["authentication"], &me["mayLogin"]),
        (&json!(true), &json!(true))
    );
    let login = |user: &str, password: &str| {
        let body = json!({"user": user, "password": password});
        async move { ask(addr, "POST /login", "", &body).await }
    };
    assert_eq!(login("root", "wrong").await.status, 401);
    let answer = login("root", "rootpass").await;
    assert_eq!(
        (answer.status, &answer.json["superUser"]),
        (200, &json!(true))
    );
    let cookie = answer.header("set-cookie").expect("a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"));
    let session = format!("Cookie: {}\r\n", cookie.split(';').next().unwrap());
    let made = ask(addr, "PUT /topics/Orders", &session, &json!({})).await;
    assert_eq!(made.status, 200, "{}", made.json);

    // A script sends name and password each time. alice:alicepass
    let alice = "Authorization: Basic YWxpY2U6YWxpY2VwYXNz\r\n";
    let topic = ask(addr, "GET /topics/Orders", alice, &Value::Null).await;
    assert_eq!(topic.status, 200, "{}", topic.json);
    for what in ["DELETE /topics/Orders", "PUT /topics/Other"] {
        let refused = ask(addr, what, alice, &json!({})).await;
        assert_eq!(
            (refused.status, refused.code()),
            (403, "forbidden"),
            "{what}"
        );
    }
    let may = "/may?user=alice&resource=Topic:Orders&action=Pub";
    let may = ask(addr, &format!("GET {may}"), &session, &Value::Null).await;
    assert_eq!(may.json["allowed"], false, "{}", may.json);
    let audit = ask(addr, "GET /audit?user=alice", &session, &Value::Null).await;
    assert_eq!(
        audit.json["items"][0]["decision"], "refused",
        "{}",
        audit.json
    );
    assert_eq!(
        ask(addr, "POST /logout", &session, &json!({})).await.status,
        200
    );
    assert_eq!(
        ask(addr, "GET /topics", &session, &Value::Null)
            .await
            .status,
        401
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_go_back_to_their_group_alone() {
    let mut broker = TestBroker::start_with(with_console).await;
    broker.send("Orders", "bad").await;
    change(
        broker.service(),
        "PUT /groups/billing",
        json!({"maxRetries": 0}),
    )
    .await;
    let pulled = broker.pull("Orders", 0).await;
    let position = crate::harness::records(&pulled)[0]
        .physical_offset
        .to_string();
    let fields = [
        ("offset", position.as_str()),
        ("group", "billing"),
        ("delayLevel", "-1"),
    ];
    eventually("the consumer gives it up", async || {
        let back = broker.ask(request::CONSUMER_SEND_MSG_BACK, &fields);
        back.await.code == response::SUCCESS
    })
    .await;
    let service = broker.service();
    eventually("it is in the list", async || {
        let dead = get(service, "/dead").await;
        dead["items"][0]["group"] == "billing" && dead["items"][0]["messages"] == "1"
    })
    .await;
    let dead = get(service, "/dead/billing").await;
    let one = &dead["items"][0];
    assert_eq!(
        (&one["from"], &one["start"]),
        (&json!("Orders"), &json!("bad")),
        "{dead}"
    );
    assert!(one["reason"]["text"].is_string());
    let again = json!({"messages": [{"set": "broker-a", "position": one["position"]}]});
    let again = change(service, "POST /messages/resend", again).await;
    assert_eq!(again["sent"], 1, "{again}");
    let found = get(service, "/messages?topic=%25RETRY%25billing").await;
    assert_eq!(found["items"][0]["start"], "bad", "{found}");
    broker.stop().await;
}

/// The frames of a stream, as soon as there are two.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_shows_live_values() {
    let mut broker = TestBroker::start_with(with_console).await;
    let mut stream = TcpStream::connect(console(broker.service())).await.unwrap();
    let head = "GET /api/v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut text = String::new();
    let mut part = vec![0; 64 << 10];
    while text.matches("event: live").count() < 2 {
        let read = tokio::time::timeout(Duration::from_secs(30), stream.read(&mut part)).await;
        let read = read.expect("frames").unwrap();
        assert!(read > 0, "the stream has ended: {text}");
        text.push_str(&String::from_utf8_lossy(&part[..read]));
    }
    assert!(text.contains("text/event-stream") && text.contains("\"oneMoreFailure\""));
    // An open stream does not hold up the end of the broker.
    broker.stop().await;
}

/// The console on all addresses, with a certificate for `localhost`.
fn beyond_this_machine(config: &mut Config) {
    with_console(config);
    config.console_host = "0.0.0.0".to_owned();
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let texts = crate::access::pem(made.cert.der(), &made.signing_key);
    let [certificate, key] = ["cert", "key"].map(|end| format!("{}.{end}", config.store_dir));
    std::fs::write(&certificate, &texts[0]).expect("written");
    std::fs::write(&key, &texts[1]).expect("written");
    (config.tls_certificate, config.tls_key) = (certificate, key);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_machines_need_tls_and_a_user_for_changes() {
    let mut broker = TestBroker::start_with(beyond_this_machine).await;
    let port = console(broker.service()).port();
    let addr = SocketAddr::from(([127, 0, 0, 1], port));
    let mut plain = TcpStream::connect(addr).await.unwrap();
    let head = "GET /api/v1/me HTTP/1.1\r\nHost: localhost\r\n\r\n";
    plain.write_all(head.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    let _ = plain.read_to_end(&mut answer).await;
    assert!(!answer.starts_with(b"HTTP"), "it speaks without TLS");

    let pem = std::fs::read(&broker.service().set().config().tls_certificate).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    let certificate = CertificateDer::from_pem_slice(&pem).expect("a certificate");
    roots.add(certificate).expect("trusted");
    let tls = rustls::ClientConfig::builder_with_provider(crypto())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let tls = TlsConnector::from(Arc::new(tls));
    let ask = |what: &'static str| {
        let tls = tls.clone();
        async move {
            let tcp = TcpStream::connect(addr).await.unwrap();
            let name = ServerName::try_from("localhost").unwrap();
            let mut stream = tls.connect(name, tcp).await.expect("TLS");
            let head = "HTTP/1.1\r\nHost: localhost\r\nX-RaftMQ: 1\r\nConnection: close\r\n\r\n";
            let head = format!("{what} {head}");
            stream.write_all(head.as_bytes()).await.unwrap();
            let mut answer = Vec::new();
            let _ = stream.read_to_end(&mut answer).await;
            String::from_utf8_lossy(&answer).into_owned()
        }
    };
    let me = ask("GET /api/v1/me").await;
    assert!(
        me.contains("\"mayChange\":false") && me.contains("noUsers"),
        "{me}"
    );
    assert!(ask("GET /api/v1/topics").await.starts_with("HTTP/1.1 200"));
    let refused = ask("DELETE /api/v1/topics/T").await;
    assert!(refused.starts_with("HTTP/1.1 403"), "{refused}");
    broker.stop().await;
}
