//! Users who have to prove who they are, and may do what their policies say.

mod configured_users;
mod fail_closed;
mod lagging_follower;
pub mod peer_secret;
mod permission_matrix;
mod protected_mode;
mod secret_comments;

use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftmq_broker::remoting::requests::REQUESTS;
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::tls::ClientCertificates;

use crate::harness::{
    Client, Cluster, Pull, ResponseExt, Send, TIMEOUT, TestBroker, command, eventually, records,
    remark, with_secret, with_users,
};
use crate::transactions::{half, send_half};

/// As the user of the settings, as soon as he is there.
pub async fn root(addr: &str) -> Client {
    let root = Client::as_user(addr, "root", "rootpass");
    eventually("the first user is there", async || {
        root.ask(request::AUTH_LIST_USER, &[]).await.code == response::SUCCESS
    })
    .await;
    root
}

pub async fn user(root: &Client, name: &str) {
    let body = format!(r#"{{"password":"{name}pass","userType":"Normal"}}"#);
    let fields = [("username", name)];
    root.ask_with_ok(request::AUTH_CREATE_USER, &fields, body)
        .await;
}

pub async fn allow(root: &Client, name: &str, resource: &str, actions: &str) -> RemotingCommand {
    let subject = format!("User:{name}");
    let body = format!(
        r#"{{"policies":[{{"entries":[{{"resource":"{resource}","actions":{actions},"decision":"Allow"}}]}}]}}"#
    );
    let fields = [("subject", subject.as_str())];
    root.ask_with(request::AUTH_CREATE_ACL, &fields, body).await
}

/// A body that its handler can read, for requests that are judged by it.
fn body(code: i32) -> &'static str {
    match code {
        request::HEART_BEAT => {
            r#"{"clientID":"c","consumerDataSet":[{"groupName":"G","subscriptionDataSet":[{"topic":"T","subString":"*"}]}]}"#
        }
        request::LOCK_BATCH_MQ | request::UNLOCK_BATCH_MQ => {
            r#"{"consumerGroup":"G","clientId":"c","mqSet":[]}"#
        }
        request::UPDATE_AND_CREATE_TOPIC_LIST => r#"{"topicConfigList":[{"topicName":"T"}]}"#,
        request::DELETE_TOPIC_IN_BROKER_LIST => r#"{"topicList":["T"]}"#,
        request::DELETE_SUBSCRIPTION_GROUP_LIST => r#"{"groupNameList":["G"]}"#,
        request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP => r#"{"groupName":"G"}"#,
        request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST => {
            r#"{"groupConfigList":[{"groupName":"G"}]}"#
        }
        request::QUERY_ASSIGNMENT => r#"{"consumerGroup":"G","topic":"T"}"#,
        request::SET_MESSAGE_REQUEST_MODE => {
            r#"{"consumerGroup":"G","topic":"T","mode":"POP","popShareQueueNum":0}"#
        }
        request::BATCH_ACK_MESSAGE => r#"{"acks":[{"c":"G","t":"T"}]}"#,
        _ => "",
    }
}

/// What a user without any right may ask: nothing that tells or changes something of others.
const HARMLESS: [i32; 4] = [
    request::UNREGISTER_CLIENT,
    request::CHECK_CLIENT_CONFIG,
    request::SEND_REPLY_MESSAGE,
    request::SEND_REPLY_MESSAGE_V2,
];

/// Judged by the message they are about, which is another test's.
const BY_MESSAGE: [i32; 2] = [request::END_TRANSACTION, request::VIEW_MESSAGE_BY_ID];

#[tokio::test(flavor = "multi_thread")]
async fn no_request_is_served_without_a_user_and_his_right() {
    let mut broker = TestBroker::start_with(with_users).await;
    let addr = broker.addr();
    let root = root(&addr).await;
    user(&root, "eve").await;
    let fields = [
        ("topic", "T"),
        ("b", "T"),
        ("consumerGroup", "G"),
        ("group", "G"),
        ("groupName", "G"),
    ];
    let nobody = broker.another_client();
    let liar = Client::as_user(&addr, "eve", "wrong");
    let unknown = Client::as_user(&addr, "mallory", "x");
    let eve = Client::as_user(&addr, "eve", "evepass");
    for row in REQUESTS {
        let ask = || command(row.code, &fields).with_body(body(row.code));
        for client in [&nobody, &liar, &unknown] {
            let answer = client.invoke(ask()).await;
            assert_eq!(answer.code, response::NO_PERMISSION, "{}", row.code);
        }
        if HARMLESS.contains(&row.code) || BY_MESSAGE.contains(&row.code) {
            continue;
        }
        for ask in [ask(), command(row.code, &[]).with_body(body(row.code))] {
            let answer = eve.invoke(ask).await;
            // Without its fields a request may be unreadable before it is judged.
            let refused = answer.code == response::NO_PERMISSION
                || row.code == request::CONSUMER_SEND_MSG_BACK
                    && answer.code == response::SYSTEM_ERROR;
            assert!(refused, "{}: {} {}", row.code, answer.code, remark(&answer));
        }
    }
    // What a client says of being a replica counts for nothing.
    let forged = command(
        request::GET_BROKER_CONFIG,
        &[("__RAFTMQ_HOP", "1"), ("__RAFTMQ_USER", "root")],
    );
    nobody
        .invoke(forged)
        .await
        .assert_code(response::NO_PERMISSION);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_does_what_his_policies_allow_until_they_are_taken_back() {
    let mut broker = TestBroker::start_with(with_users).await;
    let addr = broker.addr();
    let root = root(&addr).await;
    for name in ["alice", "bob"] {
        user(&root, name).await;
    }
    allow(&root, "alice", "Topic:Orders*", r#"["Pub"]"#)
        .await
        .assert_ok();
    allow(&root, "bob", "Topic:Orders*", r#"["Sub"]"#)
        .await
        .assert_ok();
    let (alice, bob) = (
        Client::as_user(&addr, "alice", "alicepass"),
        Client::as_user(&addr, "bob", "bobpass"),
    );
    let sent = alice.invoke_ok(Send::to("Orders1")).await;
    for (client, ask) in [
        (&alice, Send::to("Other").command()),
        (&alice, Pull::of("Orders1").command()),
        (&bob, Send::to("Orders1").command()),
        // He may read the topic, but not as this group.
        (&bob, Pull::of("Orders1").command()),
    ] {
        let answer = client.invoke(ask).await;
        answer.assert_code(response::NO_PERMISSION);
        answer.assert_remark_has("no matched policies");
    }
    allow(&root, "bob", "Group:CG", r#"["Sub"]"#)
        .await
        .assert_ok();
    bob.invoke_ok(Pull::of("Orders1")).await;
    // A reply is stored, too.
    let reply = Send::to("Orders1").code(request::SEND_REPLY_MESSAGE_V2);
    bob.invoke(&reply)
        .await
        .assert_code(response::NO_PERMISSION);
    // By its place alice finds no message that she may not read.
    let position =
        raftmq_remoting::message::parse_offset_msg_id(sent.ext.get("msgId").expect("an id"));
    let position = position.expect("an id").1.to_string();
    let ask = || {
        command(
            request::VIEW_MESSAGE_BY_ID,
            &[("offset", &position), ("topic", "Orders1")],
        )
    };
    alice
        .invoke(ask())
        .await
        .assert_code(response::NO_PERMISSION);
    bob.invoke_ok(ask()).await;

    let explain = async |user: &str, action: &str| {
        let fields = [
            ("username", user),
            ("resource", "Topic:Orders1"),
            ("action", action),
        ];
        let answer = root.ask(request::AUTH_EXPLAIN, &fields).await;
        String::from_utf8(answer.body.to_bytes().to_vec()).unwrap()
    };
    let why = explain("alice", "Pub").await;
    assert!(
        why.contains("true") && why.contains("Allow Pub on Topic:Orders*"),
        "{why}"
    );
    assert!(explain("alice", "Sub").await.contains("false"));
    assert!(explain("root", "Sub").await.contains("super user"));
    assert!(explain("mallory", "Sub").await.contains("not found"));

    let fields = [("username", "bob")];
    root.ask_with_ok(
        request::AUTH_UPDATE_USER,
        &fields,
        r#"{"userStatus":"disable"}"#,
    )
    .await;
    let pulled = bob.pull("Orders1", 0).await;
    pulled.assert_remark_has("is disabled");
    // Everything is there after a restart.
    broker.restart().await;
    let addr = broker.addr();
    let alice = Client::as_user(&addr, "alice", "alicepass");
    alice.invoke_ok(Send::to("Orders1")).await;
    broker.stop().await;
}

fn impatient_with_users(config: &mut raftmq_broker::Config) {
    with_users(config);
    config.transaction_timeout_ms = 100;
    config.transaction_check_interval_ms = 200;
    config.transaction_check_max = 100;
}

/// The next question of this code that the broker asks a client; None: there is none within this time.
async fn asked(client: &mut Client, code: i32, within: Duration) -> Option<RemotingCommand> {
    let next = async {
        loop {
            let pushed = client.pushes.recv().await.expect("a connection");
            if pushed.code == code {
                return pushed;
            }
        }
    };
    tokio::time::timeout(within, next).await.ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_told_nothing_that_is_not_for_them() {
    let broker = TestBroker::start_with(impatient_with_users).await;
    let addr = broker.addr();
    let root = root(&addr).await;
    user(&root, "eve").await;
    for resource in ["Topic:Hers", "Group:G"] {
        let allowed = allow(&root, "eve", resource, r#"["Sub"]"#).await;
        allowed.assert_ok();
    }
    let sent = root.invoke(Send::to("Salaries").body("much"));
    let secret = sent.await.ext.get("msgId").expect("an id").to_owned();
    let mut eve = Client::as_user(&addr, "eve", "evepass");
    let heartbeat = r#"{"clientID":"e","producerDataSet":[{"groupName":"PG"}],
        "consumerDataSet":[{"groupName":"G","subscriptionDataSet":[{"topic":"Hers","subString":"*"}]}]}"#;
    eve.ask_with_ok(request::HEART_BEAT, &[], heartbeat).await;

    // An administrator's signature would do for his other requests.
    let code = request::GET_CONSUMER_RUNNING_INFO;
    let fields = [("consumerGroup", "G"), ("clientId", "e")];
    let told = tokio::select! {
        biased;
        told = asked(&mut eve, code, TIMEOUT) => told,
        _ = root.ask(code, &fields) => None,
    };
    let told = told.expect("a question");
    assert_eq!(told.ext.get("clientId"), Some("e"));
    for field in ["AccessKey", "Signature", "SecurityToken", "__RAFTMQ_USER"] {
        assert_eq!(told.ext.get(field), None, "{field}");
    }

    let code = request::CONSUME_MESSAGE_DIRECTLY;
    let fields = [
        ("consumerGroup", "G"),
        ("clientId", "e"),
        ("topic", "Hers"),
        ("msgId", secret.as_str()),
    ];
    let refused = eve.ask(code, &fields).await;
    refused.assert_code(response::NO_PERMISSION);
    refused.assert_remark_has("Topic:Salaries");

    // Anybody can say that he is one of a group's producers.
    let code = request::CHECK_TRANSACTION_STATE;
    send_half(&root, &half("Salaries", "more")).await;
    assert!(
        asked(&mut eve, code, Duration::from_secs(2))
            .await
            .is_none()
    );
    let allowed = allow(&root, "eve", "Topic:Salaries", r#"["Pub"]"#).await;
    allowed.assert_ok();
    assert!(asked(&mut eve, code, TIMEOUT).await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_changed_as_rocketmqs_tools_do_it() {
    let mut broker = TestBroker::start_with(with_users).await;
    let addr = broker.addr();
    let root = root(&addr).await;
    user(&root, "alice").await;
    // The tool tells every replica of a set, which is one here.
    user(&root, "alice").await;
    let fields = [("username", "alice")];
    let other = root.ask_with(request::AUTH_CREATE_USER, &fields, r#"{"password":"x"}"#);
    assert_eq!(remark(&other.await), "The user is existed");
    allow(&root, "alice", "Cluster:*", r#"["Update","Get"]"#)
        .await
        .assert_ok();
    let alice = Client::as_user(&addr, "alice", "alicepass");
    // She makes users, but none that may do more than she.
    let new = [("username", "carol")];
    alice
        .ask_with_ok(request::AUTH_CREATE_USER, &new, r#"{"password":"x"}"#)
        .await;
    for (code, name, body) in [
        (
            request::AUTH_CREATE_USER,
            "dave",
            r#"{"password":"x","userType":"Super"}"#,
        ),
        (
            request::AUTH_UPDATE_USER,
            "carol",
            r#"{"userType":"Super"}"#,
        ),
        (request::AUTH_UPDATE_USER, "root", r#"{"password":"x"}"#),
        (request::AUTH_DELETE_USER, "root", ""),
    ] {
        let answer = alice.ask_with(code, &[("username", name)], body).await;
        assert!(
            remark(&answer).contains("super user"),
            "{code}: {}",
            remark(&answer)
        );
    }
    // Passwords are told to super users.
    let text =
        |answer: RemotingCommand| String::from_utf8(answer.body.to_bytes().to_vec()).unwrap();
    let known = [("username", "carol")];
    assert!(text(root.ask(request::AUTH_GET_USER, &known).await).contains(r#""password":"x""#));
    assert!(!text(alice.ask(request::AUTH_GET_USER, &known).await).contains("password"));
    assert_eq!(
        text(
            alice
                .ask(request::AUTH_GET_USER, &[("username", "nobody")])
                .await
        ),
        ""
    );

    let all = text(root.ask(request::AUTH_LIST_ACL, &[]).await);
    assert!(
        all.contains("User:alice") && all.contains("Cluster:*"),
        "{all}"
    );
    let fields = [("subject", "User:alice"), ("resource", "Cluster:*")];
    for _ in 0..2 {
        root.ask_ok(request::AUTH_DELETE_ACL, &fields).await;
    }
    assert_eq!(text(root.ask(request::AUTH_LIST_ACL, &[]).await), "");
    let answer = alice.ask(request::AUTH_LIST_USER, &[]).await;
    answer.assert_code(response::NO_PERMISSION);
    broker.stop().await;
}

fn with_users_and_secrets(config: &mut raftmq_broker::Config) {
    with_users(config);
    let secret = format!("{}.secret", config.store_dir);
    std::fs::write(&secret, "the secret of these three replicas\n").expect("written");
    let key = format!("{}.key", config.store_dir);
    std::fs::write(&key, "the key of these three replicas\n").expect("written");
    config.peer_secret_file = secret;
    config.password_key_file = key;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_knows_the_users_and_believes_the_others() {
    let cluster = Cluster::start_with(with_users_and_secrets).await;
    let leader = cluster.wait_for_leader().await;
    let addr = |n: usize| cluster.addr(n);
    let root = root(&addr(leader)).await;
    user(&root, "alice").await;
    allow(&root, "alice", "Topic:T", r#"["Pub"]"#)
        .await
        .assert_ok();
    for n in 0..3 {
        let alice = Client::as_user(&addr(n), "alice", "alicepass");
        alice.until_code(Send::to("T"), response::SUCCESS).await;
        for ask in [Send::to("U").command(), Pull::of("T").command()] {
            assert_eq!(alice.invoke(ask).await.code, response::NO_PERMISSION, "{n}");
        }
        let liar = Client::as_user(&addr(n), "alice", "wrong");
        let answer = liar.invoke(Send::to("T")).await;
        answer.assert_code(response::NO_PERMISSION);
    }
    // Nothing that is stored has a password in it.
    let dir = cluster.set(leader).config().store_dir.clone();
    assert!(!contains(std::path::Path::new(&dir), b"alicepass"));
    cluster.stop().await;
}

fn contains(dir: &std::path::Path, text: &[u8]) -> bool {
    let entries = std::fs::read_dir(dir).expect("the store");
    entries
        .map(|entry| entry.expect("an entry").path())
        .any(|path| match path.is_dir() {
            true => contains(&path, text),
            false => {
                let bytes = std::fs::read(&path).expect("a file");
                bytes.windows(text.len()).any(|window| window == text)
            }
        })
}

#[tokio::test(flavor = "multi_thread")]
async fn whitelisted_requests_skip_authentication_or_authorization() {
    let mut broker = TestBroker::start_with(|config| {
        with_users(config);
        config.authentication_whitelist = "26, apache.rocketmq.v2.QueryRouteRequest".to_owned();
        config.authorization_whitelist = "310".to_owned();
    })
    .await;
    let addr = broker.addr();
    let root = root(&addr).await;
    user(&root, "alice").await;
    broker.ask_ok(request::GET_BROKER_CONFIG, &[]).await;
    let answer = broker.ask(request::GET_BROKER_RUNTIME_INFO, &[]).await;
    assert_eq!(remark(&answer), "username cannot be null.");
    let alice = Client::as_user(&addr, "alice", "alicepass");
    alice.invoke_ok(Send::to("T")).await;
    let answer = broker.invoke(Send::to("T")).await;
    answer.assert_code(response::NO_PERMISSION);
    // Settings tell no password.
    let config = root
        .ask(request::GET_BROKER_CONFIG, &[])
        .await
        .body
        .to_bytes();
    assert!(!String::from_utf8_lossy(&config).contains("rootpass"));
    broker.stop().await;
}

/// A certificate of alice's, which is trusted by itself, and its key.
pub static ALICE: LazyLock<[String; 2]> = LazyLock::new(|| {
    let mut params = rcgen::CertificateParams::new(Vec::new()).expect("no names");
    params.distinguished_name = rcgen::DistinguishedName::new();
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, "alice");
    let key = rcgen::KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("signed");
    pem(certificate.der(), &key)
});

/// A certificate and its key as files have them.
pub fn pem(certificate: &[u8], key: &rcgen::KeyPair) -> [String; 2] {
    [
        ("CERTIFICATE", certificate.to_vec()),
        ("PRIVATE KEY", key.serialize_der()),
    ]
    .map(|(kind, der)| {
        let text = STANDARD.encode(der);
        format!("-----BEGIN {kind}-----\n{text}\n-----END {kind}-----\n")
    })
}

pub fn with_certificates(config: &mut raftmq_broker::Config) {
    with_users(config);
    config.tls_clients_trusted = format!("{}.pem", config.store_dir);
    config.tls_clients = ClientCertificates::Optional;
    config.by_certificate = true;
    std::fs::write(&config.tls_clients_trusted, &ALICE[0]).expect("written");
    std::fs::write(format!("{}.key", config.store_dir), &ALICE[1]).expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_as_good_as_a_signature() {
    let mut broker = TestBroker::start_with(with_certificates).await;
    let addr = broker.addr();
    let root = root(&addr).await;
    let dir = broker.store_dir();
    let files = [dir.with_extension("pem"), dir.with_extension("key")];
    let alice = Client::certified(&addr, &files[0], &files[1]);
    let send = || Send::to("T").command();
    // Nobody knows her yet.
    alice
        .invoke(send())
        .await
        .assert_code(response::NO_PERMISSION);
    user(&root, "alice").await;
    alice
        .invoke(send())
        .await
        .assert_code(response::NO_PERMISSION);
    allow(&root, "alice", "Topic:T", r#"["Pub"]"#)
        .await
        .assert_ok();
    alice.invoke_ok(send()).await;
    // A signed request acts as the user in its signature.
    let other = send()
        .with_ext("AccessKey", "root")
        .with_ext("Signature", "AAAA");
    assert_eq!(
        remark(&alice.invoke(other).await),
        "check signature failed."
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_can_be_read_as_a_topic() {
    let mut broker = TestBroker::start_with(|config| {
        with_users(config);
        config.audit_topic = true;
    })
    .await;
    let addr = broker.addr();
    let root = root(&addr).await;
    user(&root, "eve").await;
    let eve = Client::as_user(&addr, "eve", "evepass");
    let topic = "RMQ_SYS_AUDIT_TOPIC";
    eventually("both are recorded", async || {
        // The wait for the first user may have used up this second's records of refusals.
        eve.invoke(Send::to("Orders"))
            .await
            .assert_code(response::NO_PERMISSION);
        let mut lines = String::new();
        for offset in 0..5 {
            let answer = root.pull(topic, offset).await;
            records(&answer)
                .iter()
                .for_each(|r| lines.push_str(&r.body));
        }
        let has = |words: [&str; 3]| {
            let mut lines = lines.lines();
            lines.any(|line| words.iter().all(|word| line.contains(word)))
        };
        has(["AUTH_CREATE_USER", "allowed", "root"]) && has(["Orders", "refused", "eve"])
    })
    .await;
    let forged = root.invoke(Send::to(topic)).await;
    assert_ne!(forged.code, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_asks_nobody_yet_lets_nobody_past_one_that_does() {
    let mut cluster = Cluster::start_with(|config| {
        with_secret(config);
        with_users(config);
    })
    .await;
    let leader = cluster.wait_for_leader().await;
    root(&cluster.addr(leader)).await;
    let behind = (leader + 1) % 3;
    cluster.stop_one(behind).await;
    let mut asks_nobody = cluster.plain(behind);
    with_secret(&mut asks_nobody);
    cluster.start_as(behind, asks_nobody).await;
    let addr = cluster.addr(behind);
    let known = Client::as_user(&addr, "root", "rootpass");
    known.until_code(Send::to("T"), response::SUCCESS).await;
    let unknown = [
        Client::new(&addr),
        Client::as_user(&addr, "root", "wrong"),
        Client::as_user(&addr, "nobody", "rootpass"),
    ];
    for client in unknown {
        let answer = client.invoke(Send::to("T")).await;
        // On a slow machine it may have been elected, and then it is the one that has to ask.
        let leads = cluster.set(behind).replica.is_serving();
        assert!(leads || answer.code == response::NO_PERMISSION);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_does_not_reject_a_password_that_it_has_not_copied_yet() {
    let mut cluster = Cluster::start_with(|config: &mut raftmq_broker::Config| {
        with_users(config);
        with_secret(config);
    })
    .await;
    let leader = cluster.wait_for_leader().await;
    let root = root(&cluster.addr(leader)).await;
    user(&root, "alice").await;
    // The old password is the latest one for as long as these take to copy.
    let body = "x".repeat(100_000);
    for _ in 0..300 {
        root.send("T", &body).await;
    }
    let (alice, new) = ([("username", "alice")], r#"{"password":"new"}"#);
    root.ask_with_ok(request::AUTH_UPDATE_USER, &alice, new)
        .await;

    let n = (leader + 1) % 3;
    cluster.services[n].wipe().await;
    cluster.start_one(n).await;
    let client = Client::as_user(&cluster.addr(n), "alice", "new");
    let is_accepted = async {
        loop {
            let response = client.ask(request::UNREGISTER_CLIENT, &[]).await;
            if response.code != response::SERVICE_NOT_AVAILABLE {
                break response;
            }
        }
    };
    let response = tokio::time::timeout(Duration::from_secs(90), is_accepted).await;
    let response = response.unwrap();
    assert_ne!(response.code, response::NO_PERMISSION, "{response:?}");

    let old = Client::as_user(&cluster.addr(n), "alice", "alicepass");
    eventually("the old password is rejected", async || {
        old.ask(request::UNREGISTER_CLIENT, &[]).await.code == response::NO_PERMISSION
    })
    .await;
    cluster.stop().await;
}
