//! Clients of RocketMQ 5 that speak gRPC, at the port where all others are.

pub mod broadcast;
mod fifo_push;
mod fifo_repeats;
pub mod grpc_client;
mod grpc_deliveries;
mod late_responses;

use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::Timestamp;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::*;
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::codes::{request, response};
use rustls::ClientConfig;
use rustls::client::WantsClientCert;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::client::TlsStream;
use tonic::Request;
use tonic::transport::Endpoint;

use crate::access;
use crate::grpc::grpc_client::{Client, consumer, message, named, own, seconds, settings, topic};
use crate::harness::{
    Cluster, ResponseExt, Send, TestBroker, command, eventually, fast_at_least_once, text,
};

#[tokio::test(flavor = "multi_thread")]
async fn messages_go_both_ways_and_are_acknowledged() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "c").await;
    let sent = client.send(message("T", "01AB", "by gRPC")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    assert_eq!(sent.entries[0].message_id, "01AB");

    // The other protocol reads it, and writes one that is read here.
    broker
        .ask_ok(request::GET_MAX_OFFSET, &[("topic", "T"), ("queueId", "0")])
        .await;
    let properties = [("TAGS", "TagB"), ("UNIQ_KEY", "02CD")];
    let other = Send::to("T").body("by remoting").properties(&properties);
    broker.invoke_ok(&other).await;

    let mut got = Vec::new();
    while got.len() < 2 {
        let (code, messages) = client.receive("T", 30).await;
        assert_eq!(code, Code::Ok);
        got.extend(messages);
    }
    got.sort_by_key(|message| own(message).message_id.clone());
    let first = own(&got[0]);
    assert_eq!((&got[0].body[..], first.tag()), (&b"by gRPC"[..], "TagA"));
    assert_eq!(
        (&first.keys[..], first.delivery_attempt()),
        (&["k1".to_owned(), "k2".to_owned()][..], 1)
    );
    assert_eq!(got[0].user_properties["colour"], "red");
    assert_eq!(own(&got[1]).message_id, "02CD");
    for message in &got {
        assert_eq!(client.ack("T", message).await, Code::Ok);
        // Once more does no harm.
        assert_eq!(client.ack("T", message).await, Code::Ok);
    }
    let (code, messages) = client.receive("T", 30).await;
    assert_eq!((code, messages.len()), (Code::MessageNotFound, 0));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_of_all_sizes_share_a_connection() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    topic(&broker.client, "T", "NORMAL").await.assert_ok();
    let mut client = Client::new(&broker.addr(), "c").await;
    // The large ones come in many parts, with parts of others between them.
    let sizes = (0..120).map(|n| [10, 3_000, 70_000, 300_000][n % 4] + n);
    let mut sizes: Vec<usize> = sizes.collect();
    let sends = sizes.iter().map(|size| {
        let mut stub = client.stub.clone();
        let sent = Message {
            body: vec![b'x'; *size].into(),
            ..message("T", &size.to_string(), "")
        };
        let call = client.ask(SendMessageRequest {
            messages: vec![sent],
        });
        async move { stub.send_message(call).await.unwrap().into_inner() }
    });
    let answers = futures_util::future::join_all(sends).await;
    for (answer, size) in answers.iter().zip(&sizes) {
        assert_eq!(answer.entries[0].message_id, size.to_string());
    }
    let mut got = Vec::new();
    while got.len() < sizes.len() {
        let (code, messages) = client.receive("T", 60).await;
        assert_eq!(code, Code::Ok);
        for message in messages {
            assert_eq!(own(&message).message_id, message.body.len().to_string());
            got.push(message.body.len());
        }
    }
    got.sort_unstable();
    sizes.sort_unstable();
    assert_eq!(got, sizes);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handle_stays_good_while_the_time_is_changed() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "c").await;
    client.send(message("T", "01", "later")).await;
    let (_, got) = client.receive("T", 10).await;
    let old = own(&got[0]).receipt_handle().to_owned();
    let change = |handle: &str, invisible_s| ChangeInvisibleDurationRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: handle.to_owned(),
        invisible_duration: Some(seconds(invisible_s)),
        ..Default::default()
    };
    let longer = client.ask(change(&old, 60));
    let answer = client
        .stub
        .change_invisible_duration(longer)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(answer.status.unwrap().code(), Code::Ok);
    assert_ne!(answer.receipt_handle, old);
    // The old one says the same message: it comes at once, as the second attempt.
    let sooner = client.ask(change(&old, 1));
    let answer = client
        .stub
        .change_invisible_duration(sooner)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(answer.status.unwrap().code(), Code::Ok);
    let (_, again) = client.receive("T", 10).await;
    assert_eq!(own(&again[0]).delivery_attempt(), 2);
    assert_eq!(client.ack("T", &again[0]).await, Code::Ok);

    client.send(message("T", "02", "dead")).await;
    let (_, got) = client.receive("T", 10).await;
    let bury = ForwardMessageToDeadLetterQueueRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(&got[0]).receipt_handle().to_owned(),
        message_id: "02".to_owned(),
        ..Default::default()
    };
    for _ in 0..2 {
        let request = client.ask(bury.clone());
        let answer = client
            .stub
            .forward_message_to_dead_letter_queue(request)
            .await;
        assert_eq!(
            answer.unwrap().into_inner().status.unwrap().code(),
            Code::Ok
        );
    }
    assert_eq!(broker.bodies("%DLQ%G", 0, 1).await, ["dead"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_ended_or_asked_about() {
    let mut broker = TestBroker::start_with(|config| {
        // The first transaction must be committed before it is asked about.
        config.transaction_timeout_ms = 4000;
        config.transaction_check_interval_ms = 1000;
    })
    .await;
    topic(&broker.client, "Tx", "TRANSACTION").await.assert_ok();
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "p").await;
    let publishing = Publishing {
        topics: vec![named("Tx")],
        ..Default::default()
    };
    let producer = settings(ClientType::Producer, PubSub::Publishing(publishing));
    let mut stream = client.present(producer).await;
    let Command::Settings(told) = stream.hear().await else {
        panic!("settings come first");
    };
    assert!(told.backoff_policy.unwrap().strategy.is_some());

    let half = |id: &str, body| {
        let mut half = message("Tx", id, body);
        half.system_properties.as_mut().unwrap().message_type = MessageType::Transaction.into();
        half
    };
    let end =
        |id: &str, transaction: &str, resolution: TransactionResolution| EndTransactionRequest {
            topic: Some(named("Tx")),
            message_id: id.to_owned(),
            transaction_id: transaction.to_owned(),
            resolution: resolution.into(),
            ..Default::default()
        };
    let sent = client.send(half("01", "committed")).await;
    let transaction = &sent.entries[0].transaction_id;
    let commit = client.ask(end("01", transaction, TransactionResolution::Commit));
    let ended = client
        .stub
        .end_transaction(commit)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(ended.status.unwrap().code(), Code::Ok);
    assert_eq!(client.receive("Tx", 30).await.1[0].body, "committed");

    client.send(half("02", "forgotten")).await;
    let Command::RecoverOrphanedTransactionCommand(asked) = stream.hear().await else {
        panic!("it is asked about");
    };
    assert_eq!(asked.message.unwrap().body, "forgotten");
    let commit = client.ask(end(
        "02",
        &asked.transaction_id,
        TransactionResolution::Commit,
    ));
    client.stub.end_transaction(commit).await.unwrap();
    assert_eq!(client.receive("Tx", 30).await.1[0].body, "forgotten");
    // A message of another kind does not belong there.
    let refused = client.send(message("Tx", "03", "normal")).await;
    assert_eq!(
        refused.status.unwrap().code(),
        Code::MessagePropertyConflictWithType
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_checks_than_a_stream_buffers_reach_the_producer() {
    const OPEN: usize = 300;
    let broker = TestBroker::start_with(|config| {
        config.transaction_timeout_ms = 100;
        config.transaction_check_interval_ms = 3_000;
        config.transaction_check_max = 1;
    })
    .await;
    topic(&broker.client, "Tx", "TRANSACTION").await.assert_ok();
    let mut client = Client::new(&broker.addr(), "p").await;
    let publishing = Publishing {
        topics: vec![named("Tx")],
        ..Default::default()
    };
    let producer = settings(ClientType::Producer, PubSub::Publishing(publishing));
    let mut stream = client.present(producer).await;
    assert!(matches!(stream.hear().await, Command::Settings(_)));
    for n in 0..OPEN {
        let mut half = message("Tx", &format!("{n:04}"), "open");
        half.system_properties.as_mut().unwrap().message_type = MessageType::Transaction.into();
        assert_eq!(client.send(half).await.status.unwrap().code(), Code::Ok);
    }
    let mut checked = std::collections::HashSet::new();
    while checked.len() < OPEN {
        if let Command::RecoverOrphanedTransactionCommand(check) = stream.hear().await {
            checked.insert(check.transaction_id);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_hears_when_its_group_changes() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "c").await;
    let mut stream = client.present(consumer("T")).await;
    let attempts = |command: Command| match command {
        Command::Settings(told) => told.backoff_policy.unwrap().max_attempts,
        _ => panic!("settings only"),
    };
    assert_eq!(attempts(stream.hear().await), 17);
    // Another group is none of its business.
    for (group, retries) in [("Other", 1), ("G", 4)] {
        let body = format!(r#"{{"groupName":"{group}","retryMaxTimes":{retries}}}"#);
        let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
        broker.ask_with_ok(code, &[], body.into_bytes()).await;
    }
    assert_eq!(attempts(stream.hear().await), 5);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_replica_serves_a_client() {
    let cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let (follower, _) = cluster.running().find(|(n, _)| *n != leader).unwrap();
    let admin = cluster.client(leader);
    admin.create_group("G").await;
    let addr = cluster.addr(follower);
    let mut client = Client::new(&addr, "c").await;
    let sent = client.send(message("T", "01", "through a follower")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    let mut stream = client.present(consumer("T")).await;
    assert!(matches!(stream.hear().await, Command::Settings(_)));
    // The master knows who is connected to a follower, and reaches him.
    let connected = admin
        .ask(
            request::GET_CONSUMER_CONNECTION_LIST,
            &[("consumerGroup", "G")],
        )
        .await;
    assert!(
        text(&connected).contains("\"clientId\":\"c\""),
        "{}",
        text(&connected)
    );
    let asked = tokio::spawn(async move {
        let fields = [
            ("consumerGroup", "G"),
            ("clientId", "c"),
            ("jstackEnable", "true"),
        ];
        let answer = admin.ask(request::GET_CONSUMER_RUNNING_INFO, &fields).await;
        admin.close();
        text(&answer)
    });
    let Command::PrintThreadStackTraceCommand(asks) = stream.hear().await else {
        panic!("it is asked what it does");
    };
    stream.say(Command::ThreadStackTrace(ThreadStackTrace {
        nonce: asks.nonce,
        thread_stack_trace: Some("nothing".to_owned()),
    }));
    assert!(asked.await.unwrap().contains("nothing"));

    let (code, got) = client.receive("T", 30).await;
    assert_eq!(
        (code, got[0].body.as_ref()),
        (Code::Ok, &b"through a follower"[..])
    );
    assert_eq!(client.ack("T", &got[0]).await, Code::Ok);
    let state = cluster.set(follower).state();
    eventually("the follower has applied the topic", async || {
        state.topic("T").is_some()
    })
    .await;
    let route = client.ask(QueryRouteRequest {
        topic: Some(named("T")),
        endpoints: None,
    });
    let route = client.stub.query_route(route).await.unwrap().into_inner();
    let broker = route.message_queues[0].broker.clone().unwrap();
    assert_eq!(broker.endpoints.unwrap().addresses.len(), 3);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_routes_of_a_follower_omit_a_drained_or_silent_replica() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    cluster.client(leader).invoke_ok(Send::to("T")).await;
    let (follower, other) = (cluster.addr((leader + 1) % 3), (leader + 2) % 3);
    let other_addr = cluster.addr(other);
    let until_listed = async |is_listed| {
        eventually("the route changes", async || {
            let mut client = Client::new(&follower, "c").await;
            let route = client.ask(QueryRouteRequest {
                topic: Some(named("T")),
                endpoints: None,
            });
            let mut route = client.stub.query_route(route).await.unwrap().into_inner();
            route.message_queues.pop().is_some_and(|queue| {
                let addresses = queue.broker.unwrap().endpoints.unwrap().addresses;
                is_listed
                    == addresses
                        .iter()
                        .any(|one| other_addr.ends_with(&format!(":{}", one.port)))
            })
        })
        .await;
    };
    for is_drained in [false, true, false] {
        cluster.set(other).replica.give_up_leading(is_drained);
        until_listed(!is_drained).await;
    }
    cluster.stop_one(other).await;
    until_listed(false).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_majority_sends_its_clients_to_the_others() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let addr = cluster.addr(leader);
    cluster.client(leader).invoke_ok(Send::to("T")).await;
    cluster.client(leader).create_group("G").await;
    let mut connected = Client::new(&addr, "c").await;
    let mut stream = connected.present(consumer("T")).await;
    assert!(matches!(stream.hear().await, Command::Settings(_)));
    for n in (0..3).filter(|n| *n != leader) {
        cluster.stop_one(n).await;
    }
    stream.wait_until_closed().await;
    eventually("the others come first", async || {
        let mut client = Client::new(&addr, "c").await;
        let route = client.ask(QueryRouteRequest {
            topic: Some(named("T")),
            endpoints: None,
        });
        let route = client.stub.query_route(route).await.ok();
        let queue = route.and_then(|route| route.into_inner().message_queues.pop());
        let last = queue.and_then(|queue| queue.broker?.endpoints?.addresses.get(2).cloned());
        last.is_some_and(|last| format!("{}:{}", last.host, last.port) == addr)
    })
    .await;
    cluster.stop().await;
}

/// Without a limit for calls of gRPC their messages could fill the memory while nobody leads.
#[tokio::test(flavor = "multi_thread")]
async fn requests_of_both_protocols_wait_for_a_leader_in_one_bounded_room() {
    let mut cluster = Cluster::start_with(|config| {
        config.waiting_room_ms = 60_000;
        config.waiting_room_bytes = 1 << 20;
        config.ack_timeout_ms = 60_000;
    })
    .await;
    let follower = (cluster.wait_for_leader().await + 1) % 3;
    let addr = cluster.addr(follower);
    let remoting = cluster.client(follower);
    remoting.invoke_ok(Send::to("T")).await;
    for n in (0..3).filter(|n| *n != follower) {
        cluster.stop_one(n).await;
    }
    let set = cluster.set(follower).clone();
    eventually("nobody leads", async || !set.leads()).await;

    let send = async |body: &'static str| {
        let mut client = Client::new(&addr, "c").await;
        let messages = vec![message("T", "01", body)];
        let mut request = client.ask(SendMessageRequest { messages });
        request.set_timeout(Duration::from_secs(60));
        let answer = client.stub.send_message(request).await.unwrap();
        answer.into_inner().status.unwrap()
    };
    let too_large: &str = "x".repeat(1 << 20).leak();
    let refused = send(too_large).await;
    assert_eq!(refused.code(), Code::InternalServerError);
    assert_eq!(refused.message, "too many requests wait for a master");

    let patient = RemotingClient::new(ClientOptions::default(), None);
    let sends = async {
        let by_remoting = async {
            let send = Send::to("T").command();
            let answer = patient.invoke(&addr, send, Duration::from_secs(60)).await;
            answer.expect("an answer")
        };
        let (by_remoting, by_grpc) = tokio::join!(by_remoting, send("waits"));
        assert_eq!(
            (by_remoting.code, by_grpc.code()),
            (response::SUCCESS, Code::Ok)
        );
    };
    let room = cluster.service(follower).door().waiting_room.clone();
    let leader_returns = async {
        eventually("both wait", async || room.len() == 2).await;
        cluster.start_one((follower + 1) % 3).await;
    };
    tokio::join!(sends, leader_returns);
    assert!(room.is_empty());
    cluster.stop().await;
}

fn tls_of_a_client() -> rustls::ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(raftmq_remoting::tls::crypto())
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Anybody))
}

async fn connect(addr: &str, mut config: ClientConfig, protocol: &str) -> TlsStream<TcpStream> {
    if !protocol.is_empty() {
        config.alpn_protocols = vec![protocol.into()];
    }
    let tcp = TcpStream::connect(addr).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    connector.connect(name, tcp).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_as_good_as_a_signature() {
    let mut broker = TestBroker::start_with(access::with_certificates).await;
    let addr = broker.addr();
    let root = access::root(&addr).await;
    access::user(&root, "alice").await;
    topic(&root, "T", "NORMAL").await.assert_ok();
    let certificate = CertificateDer::from_pem_slice(access::ALICE[0].as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(access::ALICE[1].as_bytes()).unwrap();
    let certified = tls_of_a_client()
        .with_client_auth_cert(vec![certificate], key)
        .unwrap();
    let mut alice = Client::over(connect(&addr, certified, "h2").await, "alice").await;
    let nobody = connect(&addr, tls_of_a_client().with_no_client_auth(), "h2").await;
    let mut nobody = Client::over(nobody, "nobody").await;
    let refused = alice.send(message("T", "01", "too early")).await;
    let why = refused.status.unwrap().message;
    assert!(why.starts_with("User:alice has no permission"), "{why}");
    let allowed = access::allow(&root, "alice", "Topic:T", r#"["Pub"]"#).await;
    allowed.assert_ok();
    let sent = alice.send(message("T", "02", "by certificate")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    let refused = nobody.send(message("T", "03", "by nobody")).await;
    assert_eq!(refused.status.unwrap().code(), Code::Unauthorized);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_and_plain_text_share_the_port() {
    let mut broker = TestBroker::start().await;
    let addr = broker.addr();
    let tls = connect(&addr, tls_of_a_client().with_no_client_auth(), "h2").await;
    assert_eq!(tls.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));

    // Without a protocol it is a remoting client.
    let mut tls = connect(&addr, tls_of_a_client().with_no_client_auth(), "").await;
    let mut frame = Vec::new();
    raftmq_remoting::frame::encode(&command(request::GET_BROKER_RUNTIME_INFO, &[]), &mut frame)
        .unwrap();
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    tls.write_all(&frame).await.unwrap();
    let length = tls.read_u32().await.unwrap();
    assert!((100..1 << 20).contains(&length), "{length}");
    broker.stop().await;
}

#[derive(Debug)]
struct Anybody;

impl rustls::client::danger::ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &[rustls::pki_types::CertificateDer<'_>],
        _: &rustls::pki_types::ServerName<'_>,
        _: &[u8],
        _: rustls::pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        let provider = raftmq_remoting::tls::crypto();
        provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_refused_with_the_protocols_own_codes() {
    let mut broker = TestBroker::start().await;
    let mut client = Client::new(&broker.addr(), "c").await;
    let nameless = Request::new(HeartbeatRequest::default());
    let answer = client.stub.heartbeat(nameless).await.unwrap().into_inner();
    assert_eq!(answer.status.unwrap().code(), Code::ClientIdRequired);

    /// What is answered when a message is changed so.
    type Case = (Code, fn(&mut Message));
    let cases: [Case; 8] = [
        (Code::MessageBodyEmpty, |m| m.body.clear()),
        (Code::IllegalTopic, |m| {
            m.topic = Some(named("RMQ_SYS_TRANS_HALF_TOPIC"))
        }),
        (Code::IllegalMessageId, |m| {
            m.system_properties.as_mut().unwrap().message_id.clear()
        }),
        (Code::IllegalMessageTag, |m| {
            m.system_properties.as_mut().unwrap().tag = Some("a|b".to_owned())
        }),
        (Code::IllegalMessageGroup, |m| {
            m.system_properties.as_mut().unwrap().message_group = Some("g".repeat(65));
        }),
        (Code::IllegalMessagePropertyKey, |m| {
            m.user_properties.insert("KEYS".to_owned(), "x".to_owned());
        }),
        (Code::IllegalDeliveryTime, |m| {
            let at = Timestamp {
                seconds: i64::MAX,
                nanos: i32::MAX,
            };
            m.system_properties.as_mut().unwrap().delivery_timestamp = Some(at);
        }),
        (Code::MessageCorrupted, |m| {
            m.system_properties.as_mut().unwrap().body_encoding = Encoding::Gzip.into();
        }),
    ];
    for (code, change) in cases {
        let mut bad = message("T", "01", "x");
        change(&mut bad);
        let answer = client.send(bad).await;
        assert_eq!(answer.status.unwrap().code(), code);
    }
    let (code, _) = client.receive("T", 30).await;
    assert_eq!(code, Code::TopicNotFound);
    let unsaid = client.ask(HeartbeatRequest::default());
    let answer = client.stub.heartbeat(unsaid).await.unwrap().into_inner();
    assert_eq!(answer.status.unwrap().code(), Code::UnrecognizedClientType);
    eventually("nothing of it was stored", async || {
        let at = [("topic", "T"), ("queueId", "0")];
        let answer = broker.ask(request::GET_MAX_OFFSET, &at).await;
        answer.code != response::SUCCESS || answer.ext.get("offset") == Some("0")
    })
    .await;
    broker.stop().await;
}

/// A way to an address. It holds up the bytes of the client, and then passes them on all at once.
async fn way_to(addr: String, mut is_held: watch::Receiver<bool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let way = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (client, _) = listener.accept().await.unwrap();
        let (mut from_client, mut to_client) = client.into_split();
        let broker = TcpStream::connect(addr).await.unwrap();
        let (mut from_broker, mut to_broker) = broker.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_broker, &mut to_client).await });
        let mut bytes = Vec::new();
        loop {
            tokio::select! {
                read = from_client.read_buf(&mut bytes) => if read.unwrap_or(0) == 0 {
                    return;
                },
                changed = is_held.changed() => if changed.is_err() {
                    return;
                },
            }
            if !*is_held.borrow() {
                to_broker.write_all(&bytes).await.unwrap();
                bytes.clear();
            }
        }
    });
    way
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_were_given_up_in_a_pause_do_not_end_their_connection() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    broker.send("T", "x").await;
    let (hold, is_held) = watch::channel(false);
    let mut client = Client::new(&way_to(broker.addr(), is_held).await, "c").await;
    let mut presented = client.present(consumer("T")).await;
    assert!(matches!(presented.hear().await, Command::Settings(_)));
    hold.send_replace(true);
    let calls = (0..100).map(|_| {
        let mut stub = client.stub.clone();
        let call = client.ask(HeartbeatRequest::default());
        async move { tokio::time::timeout(Duration::from_millis(300), stub.heartbeat(call)).await }
    });
    let answers = futures_util::future::join_all(calls).await;
    assert!(answers.iter().all(Result::is_err), "given up");
    hold.send_replace(false);
    // The way takes one connection: the stream goes on over the same one.
    presented.say(Command::Settings(consumer("T")));
    assert!(matches!(presented.hear().await, Command::Settings(_)));
    let (code, _) = client.receive("T", 30).await;
    assert_eq!(code, Code::Ok);
    broker.stop().await;
}

/// Host and port of the brokers in a route that is asked for by way of these addresses.
async fn route_by(client: &mut Client, asked: &[(&str, i32)]) -> Vec<(String, i32)> {
    let scheme = match asked[0].0.parse::<std::net::Ipv4Addr>() {
        Ok(_) => AddressScheme::IPv4,
        Err(_) => AddressScheme::DomainName,
    };
    let address = |(host, port): &(&str, i32)| Address {
        host: (*host).to_owned(),
        port: *port,
    };
    let request = client.ask(QueryRouteRequest {
        topic: Some(named("T")),
        endpoints: Some(Endpoints {
            scheme: scheme.into(),
            addresses: asked.iter().map(address).collect(),
        }),
    });
    let route = client.stub.query_route(request).await.unwrap().into_inner();
    assert_eq!(route.status.unwrap().code(), Code::Ok);
    let broker = route.message_queues[0].broker.clone().unwrap();
    let addresses = broker.endpoints.unwrap().addresses.into_iter();
    addresses.map(|a| (a.host, a.port)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_told_addresses_that_it_reaches() {
    let cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    cluster.client(leader).invoke_ok(Send::to("T")).await;
    let follower = cluster.service((leader + 1) % 3);
    let knows_topic = || async { follower.set().state().topic("T").is_some() };
    eventually("the follower has applied the topic", knows_topic).await;
    let addr = follower.addr();
    let mut client = Client::new(&addr.to_string(), "c").await;
    let port = i32::from(addr.port());
    // By a replica's own address it reaches all of them.
    for own in [("127.0.0.1", port), ("localhost", port)] {
        let told = route_by(&mut client, &[own]).await;
        assert_eq!(told.len(), 3, "{own:?}: {told:?}");
        let master = i32::from(cluster.service(leader).addr().port());
        assert_eq!(told[0].1, master, "the master first");
    }
    // Behind a load balancer or a published port it reaches that alone.
    for other in [
        &[("192.0.2.1", port)][..],
        &[("127.0.0.1", 1)],
        &[("localhost", 443)],
        &[("192.0.2.1", 443), ("192.0.2.2", 443)],
    ] {
        let told = route_by(&mut client, other).await;
        let told: Vec<_> = told.iter().map(|(host, port)| (&host[..], *port)).collect();
        assert_eq!(told, other);
    }
    // Whatever replica is there serves it.
    let sent = client.send(message("T", "01", "x")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_a_lone_broker_keeps_the_port_it_came_by() {
    let mut broker = TestBroker::start().await;
    broker.send("T", "x").await;
    let mut client = Client::new(&broker.addr(), "c").await;
    // Only the habitual port of gRPC is published, perhaps.
    let told = route_by(&mut client, &[("127.0.0.1", 8081)]).await;
    assert_eq!(told, [("127.0.0.1".to_owned(), 8081)]);
    let addresses = route_by(&mut client, &[("127.0.0.9", 8081), ("127.0.0.1", 8081)]).await;
    assert_eq!(addresses[0].0, "127.0.0.1", "the other machine may be lost");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_change_of_time_costs_no_handle() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "c").await;
    client.send(message("T", "01", "x")).await;
    let (_, got) = client.receive("T", 30).await;
    let handle = own(&got[0]).receipt_handle();
    let too_long = client.ask(ChangeInvisibleDurationRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: handle.to_owned(),
        invisible_duration: Some(seconds(13 * 3_600)),
        ..Default::default()
    });
    let answer = client.stub.change_invisible_duration(too_long).await;
    let answer = answer.unwrap().into_inner();
    let status = answer.status.unwrap();
    assert_eq!(status.code(), Code::IllegalInvisibleTime);
    // Programs look for RocketMQ's words.
    let words = "the invisibleTime is too large. max is 43200000";
    assert_eq!(status.message, words);
    assert_eq!(answer.receipt_handle, handle);
    assert_eq!(client.ack("T", &got[0]).await, Code::Ok);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_see_the_properties_and_the_host_that_a_producer_gave() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "c").await;
    let mut sent = message("T", "01", "x");
    sent.system_properties.as_mut().unwrap().born_host = "laptop-7".to_owned();
    let free = ["REDIRECT", "INNER_BASE", "TRANSACTION_CHECK_TIMES"];
    for name in free {
        sent.user_properties
            .insert(name.to_owned(), name.to_lowercase());
    }
    let answer = client.send(sent).await;
    assert_eq!(answer.status.unwrap().code(), Code::Ok);
    let (_, got) = client.receive("T", 30).await;
    assert_eq!(own(&got[0]).born_host, "laptop-7");
    for name in free {
        assert_eq!(got[0].user_properties[name], name.to_lowercase());
    }
    assert_eq!(got[0].user_properties.len(), free.len() + 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_receive_pays_from_the_account_of_pops() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    topic(&broker.client, "T", "NORMAL").await.assert_ok();
    let mut client = Client::new(&broker.addr(), "c").await;
    let account = broker.service().door().pops.waiting.account.clone();
    let waits = tokio::spawn(async move { client.receive("T", 30).await });
    eventually("it waits", async || {
        account.len() == 1 && account.bytes() > 200
    })
    .await;
    broker.send("T", "x").await;
    assert_eq!(waits.await.unwrap().0, Code::Ok);
    eventually("its place is free", async || account.is_empty()).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_services_describe_themselves() {
    use tonic_reflection::pb::v1::ServerReflectionRequest;
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
    let mut broker = TestBroker::start().await;
    let endpoint = Endpoint::from_shared(format!("http://{}", broker.addr())).unwrap();
    let mut stub = ServerReflectionClient::new(endpoint.connect().await.unwrap());
    let mut ask = async |question| {
        let request = ServerReflectionRequest {
            host: String::new(),
            message_request: Some(question),
        };
        let answer = stub
            .server_reflection_info(tokio_stream::once(request))
            .await;
        let answer = answer.unwrap().into_inner().message().await.unwrap();
        answer.unwrap().message_response.unwrap()
    };
    let name = "apache.rocketmq.v2.MessagingService";
    let services = ask(MessageRequest::ListServices(String::new())).await;
    let MessageResponse::ListServicesResponse(list) = services else {
        panic!("{services:?}");
    };
    assert!(list.service.iter().any(|service| service.name == name));
    let file = ask(MessageRequest::FileContainingSymbol(name.to_owned())).await;
    assert!(matches!(file, MessageResponse::FileDescriptorResponse(_)));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_owns_a_queue_reads_it_by_offsets() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    topic(&broker.client, "T", "NORMAL").await.assert_ok();
    let mut client = Client::new(&broker.addr(), "c").await;
    let mut offsets = Vec::new();
    for id in ["01", "02", "03", "04", "05", "06"] {
        let sent = client.send(message("T", id, "x")).await;
        offsets.push(sent.entries[0].offset);
    }
    let queue = |id| {
        Some(MessageQueue {
            topic: Some(named("T")),
            id,
            ..Default::default()
        })
    };
    let mut all = 0;
    for id in 0..2 {
        let (code, messages, next) = client.pull(queue(id), 0).await;
        all += messages.len();
        let code_wanted = match messages.len() {
            0 => Code::MessageNotFound,
            _ => Code::Ok,
        };
        assert_eq!((code, next), (code_wanted, messages.len() as i64));
        let (code, none, again) = client.pull(queue(id), 99).await;
        assert_eq!((code, none.len(), again), (Code::IllegalOffset, 0, next));

        let end = |policy: QueryOffsetPolicy, timestamp| QueryOffsetRequest {
            message_queue: queue(id),
            query_offset_policy: policy.into(),
            timestamp,
        };
        let future = Timestamp {
            seconds: i64::MAX,
            nanos: 0,
        };
        for (asked, offset) in [
            (end(QueryOffsetPolicy::Beginning, None), 0),
            (end(QueryOffsetPolicy::End, None), next),
            (end(QueryOffsetPolicy::Timestamp, Some(future)), next),
        ] {
            let asked = client.ask(asked);
            let found = client.stub.query_offset(asked).await.unwrap().into_inner();
            assert_eq!(
                (found.status.unwrap().code(), found.offset),
                (Code::Ok, offset)
            );
        }
        let get = || GetOffsetRequest {
            group: Some(named("G")),
            message_queue: queue(id),
        };
        let asked = client.ask(get());
        let none = client.stub.get_offset(asked).await.unwrap().into_inner();
        assert_eq!(none.status.unwrap().code(), Code::OffsetNotFound);
        let update = client.ask(UpdateOffsetRequest {
            group: Some(named("G")),
            message_queue: queue(id),
            offset: 1,
        });
        let told = client
            .stub
            .update_offset(update)
            .await
            .unwrap()
            .into_inner();
        assert_eq!(told.status.unwrap().code(), Code::Ok);
        let asked = client.ask(get());
        let found = client.stub.get_offset(asked).await.unwrap().into_inner();
        assert_eq!(found.offset, 1);
    }
    assert_eq!(all, 6);
    let (code, ..) = client.pull(queue(2), 0).await;
    assert_eq!(code, Code::BadRequest);
    let lite = client.ask(SyncLiteSubscriptionRequest::default());
    let refused = client.stub.sync_lite_subscription(lite).await.unwrap();
    assert_eq!(
        refused.into_inner().status.unwrap().code(),
        Code::Unsupported
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_is_ignored_and_returned_with_the_messages() {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    let of = |name: &str| Resource {
        resource_namespace: "shop".to_owned(),
        name: name.to_owned(),
    };
    let mut client = Client::new(&broker.addr(), "c").await;
    let sent = client.send(message("T", "01", "for all")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    let (code, got) = client.receive_from(of("G"), of("T"), 30).await;
    assert_eq!((code, got.len()), (Code::Ok, 1));
    assert_eq!(got[0].topic, Some(of("T")));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_balancer_says_for_whom_it_speaks_when_it_is_trusted() {
    let mut broker = TestBroker::start_with(|config| {
        config.trusted_proxies = "127.0.0.0/8".parse().unwrap();
    })
    .await;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut tcp = tokio::net::TcpStream::connect(broker.addr()).await.unwrap();
    let heartbeat =
        br#"{"clientID":"far","consumerDataSet":[],"producerDataSet":[{"groupName":"P"}]}"#;
    let beat = command(request::HEART_BEAT, &[]).with_body(heartbeat.to_vec());
    let mut bytes = b"PROXY TCP4 10.9.8.7 127.0.0.1 4711 10911\r\n".to_vec();
    raftmq_remoting::frame::encode(&beat, &mut bytes).unwrap();
    tcp.write_all(&bytes).await.unwrap();
    assert!(tcp.read_u32().await.unwrap() > 0);
    let asked = [("producerGroup", "P")];
    let code = request::GET_PRODUCER_CONNECTION_LIST;
    let known = text(&broker.ask(code, &asked).await);
    assert!(known.contains("10.9.8.7:4711"), "{known}");
    // A client without a proxy header keeps its own address, over gRPC as well.
    let mut client = Client::new(&broker.addr(), "c").await;
    let sent = client.send(message("T", "01", "x")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_receive_ends_when_the_broker_stops() {
    // A stop that waits for its clients gives up on them after 2 s.
    fast_at_least_once(Duration::from_secs(2), stop_while_a_client_waits).await;
}

/// Returns how long the stop took.
async fn stop_while_a_client_waits() -> Duration {
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    topic(&broker.client, "T", "NORMAL").await.assert_ok();
    let mut client = Client::new(&broker.addr(), "c").await;
    let mut stream = client.present(consumer("T")).await;
    assert!(matches!(stream.hear().await, Command::Settings(_)));
    let waits = tokio::spawn(async move { client.receive("T", 30).await.0 });
    let account = broker.service().door().pops.waiting.account.clone();
    eventually("it waits", async || account.len() == 1).await;
    let began = std::time::Instant::now();
    broker.stop().await;
    let took = began.elapsed();
    assert_eq!(waits.await.unwrap(), Code::MessageNotFound);
    assert!(matches!(
        stream.hear().await,
        Command::ReconnectEndpointsCommand(_)
    ));
    took
}
