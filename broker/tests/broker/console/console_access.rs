//! The console's port: logins and their end, caches, strangers, unclear requests, and the headers that HTTP requires.

use std::net::SocketAddr;

use raftmq_broker::Config;
use raftmq_remoting::codes::request;
use serde_json::json;
use tokio::net::{TcpSocket, TcpStream};

use crate::access::{allow, root, user};
use crate::console::raw_http::{Http, basic};
use crate::console::{change, console, get};
use crate::harness::{Client, ResponseExt, Send, TestBroker, eventually, with_console, with_users};

/// A broker with the topics `orders` and `payroll`, the user `shop` without policies, a client of `root`, and the console.
async fn start() -> (TestBroker, Client, SocketAddr) {
    let broker = TestBroker::start_with(|config: &mut Config| {
        with_users(config);
        with_console(config);
    })
    .await;
    let root = root(&broker.addr()).await;
    user(&root, "shop").await;
    for topic in ["orders", "payroll"] {
        root.invoke_ok(Send::to(topic)).await;
    }
    let addr = console(broker.service());
    (broker, root, addr)
}

async fn ask(addr: SocketAddr, request: &str, headers: &str, body: &str) -> Http {
    Http::send(addr, request, headers, body)
        .await
        .finish()
        .await
}

async fn log_in(addr: SocketAddr, user: &str, password: &str) -> Http {
    let body = json!({"user": user, "password": password}).to_string();
    ask(addr, "POST /login", "", &body).await
}

/// The header with the cookie of a new session.
async fn session(addr: SocketAddr, user: &str, password: &str) -> String {
    let response = log_in(addr, user, password).await;
    let cookie = response
        .header("set-cookie")
        .and_then(|all| all.split(';').next());
    format!("Cookie: {}\r\n", cookie.expect("a session"))
}

async fn live_stream(addr: SocketAddr, login: &str) -> Http {
    let mut stream = Http::send(addr, "GET /events", login, "").await;
    assert!(
        stream
            .read_until("event: live")
            .await
            .contains("event: live")
    );
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_sees_its_topic_and_sends_to_it() {
    let (_broker, root, addr) = start().await;
    let shop = &basic("shop");
    for list in ["GET /topics", "GET /groups", "GET /dead"] {
        eventually(list, async || {
            ask(addr, list, shop, "").await.status() == 403
        })
        .await;
    }
    allow(&root, "shop", "Topic:orders", r#"["Pub"]"#)
        .await
        .assert_ok();
    eventually("the list has the topic", async || {
        let list = ask(addr, "GET /topics", shop, "").await;
        assert!(!list.text.contains("payroll"));
        list.text.contains(r#""name":"orders""#)
    })
    .await;
    let message = json!({"topic": "orders", "body": "x"}).to_string();
    let sent = ask(addr, "POST /messages", shop, &message).await;
    assert_eq!(sent.status(), 200, "{}", sent.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_lists_and_streams_are_not_shared_with_a_refused_address() {
    let (_broker, root, addr) = start().await;
    let entry = json!({"resource": "*", "actions": ["Get"], "sourceIps": ["127.0.0.1"], "decision": "Allow"});
    let policy = json!({"policies": [{"entries": [entry]}]}).to_string();
    root.ask_with_ok(
        request::AUTH_CREATE_ACL,
        &[("subject", "User:shop")],
        policy,
    )
    .await;
    let shop = &basic("shop");
    let _stream = live_stream(addr, shop).await;
    let from_elsewhere = async |request| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
        let stream = socket.connect(addr).await.unwrap();
        let mut response = Http::send_over(stream, request, shop, "").await;
        response.read_until("}").await;
        assert!(!response.text.contains("payroll"), "{}", response.text);
        response.status()
    };
    eventually(
        "one address sees the list, the other is refused",
        async || {
            let list = ask(addr, "GET /topics", shop, "").await;
            list.text.contains("payroll") && from_elsewhere("GET /topics").await == 403
        },
    )
    .await;
    assert_eq!(from_elsewhere("GET /events").await, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_and_streams_end_with_the_login_or_the_permission() {
    let (_broker, root, addr) = start().await;
    allow(&root, "shop", "Cluster:*", r#"["Get"]"#)
        .await
        .assert_ok();
    let update = async |body: &str| {
        root.ask_with_ok(request::AUTH_UPDATE_USER, &[("username", "shop")], body)
            .await;
    };
    for (change, undo) in [
        (r#"{"password":"new"}"#, r#"{"password":"shoppass"}"#),
        (r#"{"userStatus":"disable"}"#, r#"{"userStatus":"enable"}"#),
    ] {
        let cookie = session(addr, "shop", "shoppass").await;
        let streams = [
            live_stream(addr, &cookie).await,
            live_stream(addr, &basic("shop")).await,
        ];
        update(change).await;
        assert_eq!(ask(addr, "GET /topics", &cookie, "").await.status(), 401);
        for stream in streams {
            stream.finish().await;
        }
        update(undo).await;
        assert_eq!(ask(addr, "GET /topics", &cookie, "").await.status(), 401);
    }
    let cookie = session(addr, "shop", "shoppass").await;
    let stream = live_stream(addr, &cookie).await;
    ask(addr, "POST /logout", &cookie, "").await;
    stream.finish().await;

    let stream = live_stream(addr, &basic("shop")).await;
    root.ask_ok(request::AUTH_DELETE_ACL, &[("subject", "User:shop")])
        .await;
    stream.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_do_not_lock_a_user_out() {
    let (_broker, _root, addr) = start().await;
    let mut stream = live_stream(addr, &basic("root")).await;
    // The server answers 100 when it begins to wait for the body.
    let mut silent = Vec::new();
    for _ in 0..40 {
        let headers = "Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n";
        let mut login = Http::send(addr, "POST /login", headers, "").await;
        login.read_until("\r\n\r\n").await;
        assert_eq!(login.status(), 100);
        silent.push(login);
    }
    let cookie = session(addr, "root", "rootpass").await;
    assert_eq!(ask(addr, "GET /overview", &cookie, "").await.status(), 200);

    // More connections than the console keeps. The user's stream is the oldest one, and stays.
    let mut idle = Vec::new();
    for _ in 0..260 {
        idle.push(TcpStream::connect(addr).await.unwrap());
    }
    assert_eq!(ask(addr, "GET /overview", &cookie, "").await.status(), 200);
    let youngest = Http::send_over(idle.pop().unwrap(), "GET /me", "", "").await;
    assert_eq!(youngest.finish().await.status(), 200);
    for _ in 0..3 {
        stream.text.clear();
        assert!(
            stream
                .read_until("event: live")
                .await
                .contains("event: live")
        );
    }

    for request in ["POST /login", "POST /logout", "GET /me"] {
        let large = ask(addr, request, "Content-Length: 5000\r\n", "").await;
        assert_eq!(large.status(), 413, "{request}");
    }
    // Behind a proxy the stranger has the user's address.
    eventually("guessing has to wait", async || {
        log_in(addr, "shop", "guess").await.status() == 429
    })
    .await;
    assert_eq!(log_in(addr, "root", "rootpass").await.status(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_on_logins_does_not_reveal_which_users_exist() {
    let (_broker, _root, addr) = start().await;
    for nth in 0..25 {
        let invented = format!("nobody{nth}");
        assert_eq!(log_in(addr, &invented, "guess").await.status(), 401);
    }
    assert_eq!(log_in(addr, "shop", "guess").await.status(), 401);
    eventually("an unknown name has to wait, too", async || {
        log_in(addr, "nobody", "guess").await.status() == 429
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unclear_request_changes_nothing() {
    let broker = TestBroker::start_with(with_console).await;
    let (service, addr) = (broker.service(), console(broker.service()));
    let exists = || service.set().state().topic("T").is_some();
    change(service, "PUT /topics/T", json!({})).await;
    for (query, body) in [
        ("preview=True", ""),
        ("preview=yes", ""),
        ("preview=%20true", ""),
        ("previw=true", ""),
        ("Preview=true", ""),
        ("preview=false&preview=true", ""),
        ("set=broker-a&set=broker-b", ""),
        ("set=", ""),
        ("", r#"{"preview":true}"#),
        ("", r#"{"set":"broker-b"}"#),
        ("", "preview=true"),
    ] {
        let response = ask(addr, &format!("DELETE /topics/T?{query}"), "", body).await;
        assert_eq!((response.status(), exists()), (400, true), "{query} {body}");
    }
    for query in [
        "preview",
        "preview=",
        "preview=1",
        "preview=true",
        "preview=1&preview=true",
    ] {
        let preview = change(service, &format!("DELETE /topics/T?{query}"), json!({})).await;
        assert!(preview["preview"] == true && exists(), "{query}");
    }
    for query in ["preview=false", "preview=0"] {
        change(service, &format!("DELETE /topics/T?{query}"), json!({})).await;
        assert!(!exists(), "{query}");
        change(service, "PUT /topics/T", json!({})).await;
    }

    // Every flag of every route.
    let mut flags = 0;
    for (path, methods) in get(service, "/openapi.json").await["paths"]
        .as_object()
        .unwrap()
    {
        for (method, operation) in methods.as_object().unwrap() {
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let meaning = parameter["description"].as_str().unwrap_or_default();
                if parameter["schema"]["type"] != "boolean" && !meaning.starts_with("true") {
                    continue;
                }
                let (name, path) = (
                    parameter["name"].as_str().unwrap(),
                    path.replace(['{', '}'], ""),
                );
                let request = format!("{} {path}?{name}=yes", method.to_uppercase());
                let response = ask(addr, &request, "", "").await;
                assert!(
                    response.text.contains("true, false, 1 or 0"),
                    "{request}: {}",
                    response.text
                );
                flags += 1;
            }
        }
    }
    assert!(flags > 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_have_the_headers_that_http_requires() {
    let (_broker, _root, addr) = start().await;
    let ended = format!("Cookie: raftmq-{}=ended\r\n", addr.port());
    for (headers, scheme) in [
        ("", "Basic "),
        (&basic("nobody"), "Basic "),
        ("X-Requested-With: fetch\r\n", "Cookie "),
        (&ended, "Cookie "),
    ] {
        let response = ask(addr, "GET /topics", headers, "").await;
        let challenge = response.header("www-authenticate").unwrap_or_default();
        assert!(
            response.status() == 401 && challenge.starts_with(scheme),
            "{}",
            response.text
        );
    }
    for (request, allowed) in [
        ("POST /topics/T", "GET, HEAD, PUT, DELETE"),
        ("GET /login", "POST"),
        ("DELETE /openapi.json", "GET, HEAD"),
        ("POST /events", "GET, HEAD"),
    ] {
        let mut response = Http::send(addr, request, &basic("root"), "").await;
        response.read_until("\r\n\r\n").await;
        assert_eq!(
            (response.status(), response.header("allow")),
            (405, Some(allowed)),
            "{request}"
        );
    }
    for (codings, is_compressed) in [
        ("gzip", true),
        ("br, GZIP; q=0.5", true),
        ("gzip;q=0", false),
        ("br, gzip ; q=0.000", false),
        ("identity", false),
    ] {
        let response = ask(
            addr,
            "GET /openapi.json",
            &format!("Accept-Encoding: {codings}\r\n"),
            "",
        )
        .await;
        assert_eq!(
            response.header("content-encoding").is_some(),
            is_compressed,
            "{codings}"
        );
    }
}
