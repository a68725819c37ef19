//! Several broker sets in one process, for clients that know one address.

mod broadcast;
mod dead_letters;
mod foreign_sets;
mod further_sets;
mod home_sets;
mod kept_keys;
mod moved_sets;
mod one_group;
mod repeated_commits;
mod split_topics;
mod spread_topics;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raftmq_broker::{Config, Founding};
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::*;
use raftmq_remoting::codes::{request, response};
use serde_json::json;

use crate::access;
use crate::console;
use crate::free_port::free_port;
use crate::grpc::grpc_client::{Client, Presented, consumer, message, named, own, settings, topic};
use crate::harness::{
    self, Host, Names, PATIENCE, ResponseExt, Send, eventually, leading_host, text, with_secret,
    with_users,
};

/// A load balancer's address. Clients of it know no other.
const BALANCER: (&str, i32) = ("192.0.2.1", 443);

fn balancer() -> Endpoints {
    let (host, port) = BALANCER;
    Endpoints {
        scheme: AddressScheme::IPv4.into(),
        addresses: vec![Address {
            host: host.to_owned(),
            port,
        }],
    }
}

/// A queue of each set that has a topic, as a client of the load balancer is told.
async fn route(client: &mut Client, topic: &str) -> BTreeMap<String, MessageQueue> {
    let request = client.ask(QueryRouteRequest {
        topic: Some(named(topic)),
        endpoints: Some(balancer()),
    });
    let route = client.stub.query_route(request).await.unwrap().into_inner();
    let queues = route.message_queues.into_iter();
    let named = queues.map(|queue| (queue.broker.as_ref().unwrap().name.clone(), queue));
    named.collect()
}

/// As [`route`]. All sets have the address of the load balancer.
async fn queues(client: &mut Client, topic: &str) -> BTreeMap<String, MessageQueue> {
    let queues = route(client, topic).await;
    for queue in queues.values() {
        let broker = queue.broker.as_ref().unwrap();
        assert_eq!(broker.endpoints, Some(balancer()), "{}", broker.name);
    }
    queues
}

fn producer(topic: &str) -> Settings {
    let publishing = Publishing {
        topics: vec![named(topic)],
        ..Default::default()
    };
    settings(ClientType::Producer, PubSub::Publishing(publishing))
}

fn half(topic: &str, id: &str, body: &'static str) -> Message {
    let mut half = message(topic, id, body);
    half.system_properties.as_mut().unwrap().message_type = MessageType::Transaction.into();
    half
}

async fn commit(client: &mut Client, topic: &str, id: &str, transaction_id: String) {
    let commit = client.ask(EndTransactionRequest {
        topic: Some(named(topic)),
        message_id: id.to_owned(),
        transaction_id,
        resolution: TransactionResolution::Commit.into(),
        ..Default::default()
    });
    let ended = client.stub.end_transaction(commit).await.unwrap();
    assert_eq!(ended.into_inner().status.unwrap().code(), Code::Ok);
}

/// The transaction of this topic that the producer is asked about.
async fn asked(stream: &mut Presented, body: &str) -> String {
    let Command::RecoverOrphanedTransactionCommand(asked) = stream.hear().await else {
        panic!("it is asked about");
    };
    assert_eq!(asked.message.unwrap().body, body);
    asked.transaction_id
}

fn of_group(n: usize) -> Message {
    let mut message = message("F", "01", "x");
    let own = message.system_properties.as_mut().unwrap();
    own.message_group = Some(format!("order-{n}"));
    message
}

fn with_quick_checks(config: &mut Config) {
    // A transaction that is committed at once must not be asked about.
    config.transaction_timeout_ms = 4000;
    config.transaction_check_interval_ms = 1000;
}

async fn receive(client: &mut Client, queue: &MessageQueue) -> (Code, Vec<Message>) {
    client.receive_of(named("G"), queue.clone(), 30).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_address_is_enough_for_all_sets() {
    let process = Host::start(&["a", "b", "c"], |_| {}).await;
    for name in ["a", "b", "c"] {
        let admin = process.admin(name);
        admin.create_group("G").await;
        topic(&admin, "T", "NORMAL").await.assert_ok();
        admin.close();
    }
    let mut client = Client::new(&process.addr("b"), "c").await;
    let queues = queues(&mut client, "T").await;
    assert_eq!(queues.keys().collect::<Vec<_>>(), ["a", "b", "c"]);
    for _ in 0..60 {
        let sent = client.send(message("T", "01", "x")).await;
        assert_eq!(sent.status.unwrap().code(), Code::Ok);
    }
    let mut all = 0;
    for (set, queue) in &queues {
        let stored: i64 = process.stored(set, "T").iter().sum();
        assert!(stored > 0, "{set} got none of 60 messages");
        let mut received = 0;
        while received < stored {
            let (code, got) = receive(&mut client, queue).await;
            assert_eq!(code, Code::Ok);
            received += got.len() as i64;
            for message in &got {
                let set_in_handle = own(message).receipt_handle().split(' ').nth(5);
                assert_eq!(set_in_handle, Some(&set[..]));
                assert_eq!(client.ack("T", message).await, Code::Ok);
            }
        }
        assert_eq!((received, process.in_flight(set)), (stored, 0), "{set}");
        all += received;
    }
    assert_eq!(all, 60);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_several_sets_are_acknowledged_together() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let mut client = Client::new(&process.addr("a"), "c").await;
    let mut entries = Vec::new();
    for name in ["a", "b"] {
        let admin = process.admin(name);
        admin.create_group("G").await;
        admin.invoke_ok(Send::to("T")).await;
        admin.close();
    }
    for queue in queues(&mut client, "T").await.values() {
        let (_, got) = receive(&mut client, queue).await;
        entries.push(AckMessageEntry {
            message_id: own(&got[0]).message_id.clone(),
            receipt_handle: own(&got[0]).receipt_handle().to_owned(),
            ..Default::default()
        });
    }
    let stray = AckMessageEntry {
        receipt_handle: "0 1 1 0 0 nowhere 0 0".to_owned(),
        ..Default::default()
    };
    entries.insert(1, stray);
    let request = client.ask(AckMessageRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        entries,
    });
    let answer = client.stub.ack_message(request).await.unwrap().into_inner();
    assert_eq!(answer.status.unwrap().code(), Code::MultipleResults);
    let codes = answer.entries.into_iter().map(|e| e.status.unwrap().code());
    let expected = [Code::Ok, Code::InternalServerError, Code::Ok];
    assert_eq!(codes.collect::<Vec<_>>(), expected);
    assert_eq!(["a", "b"].map(|set| process.in_flight(set)), [0, 0]);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_is_asked_about_the_transactions_of_every_set() {
    let process = Host::start(&["a", "b"], with_quick_checks).await;
    let admin = process.admin("b");
    admin.create_group("G").await;
    // The set of the address does not have the topic.
    topic(&admin, "Tx", "TRANSACTION").await.assert_ok();
    let mut client = Client::new(&process.addr("a"), "p").await;
    let queues = queues(&mut client, "Tx").await;
    let mut stream = client.present(producer("Tx")).await;
    assert!(matches!(stream.hear().await, Command::Settings(_)));
    let sent = client.send(half("Tx", "01", "committed")).await;
    let known = sent.entries[0].transaction_id.clone();
    commit(&mut client, "Tx", "01", known).await;
    client.send(half("Tx", "02", "forgotten")).await;
    let known = asked(&mut stream, "forgotten").await;
    commit(&mut client, "Tx", "02", known).await;
    let mut got = BTreeSet::new();
    while got.len() < 2 {
        let (code, messages) = receive(&mut client, &queues["b"]).await;
        assert_eq!(code, Code::Ok);
        got.extend(messages.into_iter().map(|message| message.body));
    }
    process.stop().await;
}

/// As in a cluster of more than three machines: no process holds all sets.
#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_another_process_is_reached_over_a_proved_connection() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let with = |has_secret: bool| {
        let name_servers = name_servers.clone();
        move |config: &mut Config| {
            with_quick_checks(config);
            config.namesrv_addr = name_servers.clone();
            if has_secret {
                with_secret(config);
            }
        }
    };
    let here = Host::start(&["a", "b"], with(true)).await;
    let stranger = Host::start(&["c"], with(false)).await;
    let there = Host::start(&["d"], with(true)).await;
    let admin = there.admin("d");
    admin.create_group("G").await;
    topic(&admin, "Tx", "TRANSACTION").await.assert_ok();
    let mut clients = [
        Client::new(&here.addr("a"), "p").await,
        Client::new(&stranger.addr("c"), "p").await,
    ];
    let [client, lost] = &mut clients;
    // A set that has just started may not be registered yet.
    let deadline = Instant::now() + PATIENCE;
    while !route(client, "Tx").await.contains_key("d") {
        assert!(Instant::now() < deadline, "the topic has no route");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let queues = queues(client, "Tx").await;
    let mut stream = client.present(producer("Tx")).await;
    assert!(matches!(stream.hear().await, Command::Settings(_)));
    let sent = client.send(half("Tx", "01", "forgotten")).await;
    assert_eq!(sent.status.unwrap().code(), Code::Ok);
    let known = asked(&mut stream, "forgotten").await;
    commit(client, "Tx", "01", known).await;
    let (_, got) = receive(client, &queues["d"]).await;
    assert_eq!(got[0].body, "forgotten");
    assert_eq!(client.ack("Tx", &got[0]).await, Code::Ok);
    assert_eq!(there.in_flight("d"), 0);
    // A process without the secret passes nothing on. Its clients are told the address of the other set.
    let told = route(lost, "Tx").await.remove("d").unwrap();
    let told = told.broker.unwrap().endpoints.unwrap().addresses;
    assert_eq!(
        format!("{}:{}", told[0].host, told[0].port),
        there.addr("d")
    );
    for process in [here, stranger, there] {
        process.stop().await;
    }
}

/// A client that has reconnected through a load balancer has not asked for a route on its new connection.
#[tokio::test(flavor = "multi_thread")]
async fn a_process_with_one_set_does_not_serve_a_call_for_another() {
    let host = Host::start(&["a"], |_| {}).await;
    let admin = host.admin("a");
    admin.create_group("G").await;
    topic(&admin, "T", "NORMAL").await.assert_ok();
    let mut client = Client::new(&host.addr("a"), "c").await;
    for (set, code, offset) in [
        ("b", Code::InternalServerError, None),
        ("a", Code::Ok, Some(0)),
    ] {
        let update = client.ask(UpdateOffsetRequest {
            group: Some(named("G")),
            message_queue: Some(MessageQueue {
                topic: Some(named("T")),
                broker: Some(Broker {
                    name: set.to_owned(),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            offset: 0,
        });
        let response = client.stub.update_offset(update).await.unwrap();
        assert_eq!(response.into_inner().status.unwrap().code(), code);
        assert_eq!(host.services["a"].set().state().offset("G", "T", 0), offset);
    }
    host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_goes_to_another_set_while_its_own_has_no_master() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let mut cluster = Host::cluster(&["a", "b"], &name_servers, |_| {}).await;
    for name in ["a", "b"] {
        let admin = leading_host(&cluster, name).await.admin(name);
        topic(&admin, "T", "NORMAL").await.assert_ok();
        admin.close();
    }
    eventually("the first process knows the topic", async || {
        let mut services = cluster[0].services.values();
        services.all(|service| service.set().state().topic("T").is_some())
    })
    .await;
    for process in &mut cluster[1..] {
        process.stop_one("a").await;
    }
    let mut client = Client::new(&cluster[0].addr("a"), "c").await;
    let mut refused = 0;
    while client
        .send(message("T", "01", "x"))
        .await
        .status
        .unwrap()
        .code()
        != Code::Ok
    {
        refused += 1;
        assert!(refused < 10, "the set without a master keeps its messages");
    }
    let stored: i64 = leading_host(&cluster, "b")
        .await
        .stored("b", "T")
        .iter()
        .sum();
    assert_eq!(stored, 1);
    for process in cluster {
        process.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_without_a_leader_ends_only_the_connections_that_serve_it() {
    let server = Names::start().await;
    let mut cluster = Host::cluster(&["a", "b"], &server.addr(), |_| {}).await;
    for name in ["a", "b"] {
        let admin = leading_host(&cluster, name).await.admin(name);
        topic(&admin, "T", "NORMAL").await.assert_ok();
        admin.close();
    }
    let mut clients = Vec::new();
    for (id, port_of) in [("only-a", "a"), ("both", "b"), ("only-b", "b")] {
        let mut client = Client::new(&cluster[0].addr(port_of), id).await;
        let began = Instant::now();
        while id == "both" && route(&mut client, "T").await.len() < 2 {
            assert!(began.elapsed() < PATIENCE);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let mut stream = client.present(producer("T")).await;
        assert!(matches!(stream.hear().await, Command::Settings(_)));
        clients.push((client, stream));
    }
    for process in &mut cluster[1..] {
        process.stop_one("a").await;
    }
    for (client, stream) in &mut clients[..2] {
        let last = stream.wait_until_closed().await;
        assert!(matches!(last, Some(Command::ReconnectEndpointsCommand(_))));
        let sent = client.send(message("T", "01", "x")).await;
        assert_eq!(sent.status.unwrap().code(), Code::Ok);
    }
    clients[2].1.say(Command::Settings(producer("T")));
    assert!(matches!(clients[2].1.hear().await, Command::Settings(_)));
    drop(clients);
    for process in cluster {
        process.stop().await;
    }
}

/// A consumer has one stream, and is a member of its group in every set as long as it sends heartbeats.
#[tokio::test(flavor = "multi_thread")]
async fn every_set_knows_a_client_of_one_address() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let admins = ["a", "b"].map(|name| process.admin(name));
    for admin in &admins {
        admin.create_group("G").await;
        topic(admin, "T", "NORMAL").await.assert_ok();
    }
    let mut client = Client::new(&process.addr("a"), "c").await;
    queues(&mut client, "T").await;
    let mut stream = client.present(consumer("T")).await;
    assert!(matches!(stream.hear().await, Command::Settings(_)));
    let members = async |admin: &harness::Client| {
        let fields = [("consumerGroup", "G")];
        let code = request::GET_CONSUMER_CONNECTION_LIST;
        text(&admin.ask(code, &fields).await)
    };
    for admin in &admins {
        eventually("the set knows the client", async || {
            members(admin).await.contains("\"clientId\":\"c\"")
        })
        .await;
    }
    let heartbeat = client.ask(HeartbeatRequest {
        group: Some(named("G")),
        client_type: ClientType::SimpleConsumer.into(),
    });
    let answer = client.stub.heartbeat(heartbeat).await.unwrap().into_inner();
    assert_eq!(answer.status.unwrap().code(), Code::Ok);
    // An administrator reaches it by way of either set.
    let [_, b] = &admins;
    let fields = [
        ("consumerGroup", "G"),
        ("clientId", "c"),
        ("jstackEnable", "true"),
    ];
    let answers = async {
        let Command::PrintThreadStackTraceCommand(asks) = stream.hear().await else {
            panic!("it is asked what it does");
        };
        stream.say(Command::ThreadStackTrace(ThreadStackTrace {
            nonce: asks.nonce,
            thread_stack_trace: Some("nothing".to_owned()),
        }));
    };
    let (told, ()) = tokio::join!(b.ask(request::GET_CONSUMER_RUNNING_INFO, &fields), answers);
    assert!(text(&told).contains("nothing"), "{}", text(&told));
    drop(stream);
    for admin in &admins {
        eventually("the set forgets the client", async || {
            !members(admin).await.contains("\"clientId\":\"c\"")
        })
        .await;
    }
    process.stop().await;
}

/// RocketMQ's libraries choose the broker of a group by different hashes.
#[tokio::test(flavor = "multi_thread")]
async fn a_message_group_lies_in_one_queue_of_all_sets() {
    let process = Host::start(&["a", "b", "c"], |_| {}).await;
    let mut clients = Vec::new();
    for name in ["a", "b", "c"] {
        let admin = process.admin(name);
        topic(&admin, "F", "FIFO").await.assert_ok();
        admin.close();
        clients.push(Client::new(&process.addr(name), name).await);
    }
    let counts = || {
        ["a", "b", "c"]
            .map(|name| process.stored(name, "F"))
            .concat()
    };
    let mut used = BTreeSet::new();
    for n in 0..20 {
        let before = counts();
        for client in &mut clients {
            let sent = client.send(of_group(n)).await;
            assert_eq!(sent.status.unwrap().code(), Code::Ok);
        }
        let grown = counts()
            .into_iter()
            .zip(before)
            .map(|(now, then)| now - then);
        let grown: Vec<i64> = grown.collect();
        let queue = grown.iter().position(|count| *count == 3);
        used.insert(queue.unwrap_or_else(|| panic!("order-{n}: {grown:?}")));
    }
    assert!(used.len() > 3, "{used:?}");
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn several_messages_in_one_request_keep_their_message_group() {
    let host = Host::start(&["a"], |_| {}).await;
    topic(&host.admin("a"), "F", "FIFO").await.assert_ok();
    let mut client = Client::new(&host.addr("a"), "c").await;
    let mut send = async |groups: Vec<usize>| {
        let messages = groups.into_iter().map(of_group).collect();
        let request = client.ask(SendMessageRequest { messages });
        let sent = client.stub.send_message(request).await.unwrap();
        assert_eq!(sent.into_inner().status.unwrap().code(), Code::Ok);
    };
    send(vec![0]).await;
    for _ in 0..20 {
        send(vec![0, 0]).await;
    }
    let stored = host.stored("a", "F");
    assert!(stored.contains(&41), "{stored:?}");
    // RocketMQ accepts different groups in one request, too.
    send(vec![0, 1]).await;
    host.stop().await;
}

/// Also in a cluster, where the address and the master of the set may be in any process.
#[tokio::test(flavor = "multi_thread")]
async fn any_process_serves_the_clients_of_all_sets() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let sets = ["a", "b"];
    let mut cluster = Host::cluster(&sets, &name_servers, |_| {}).await;
    for name in sets {
        let admin = leading_host(&cluster, name).await.admin(name);
        admin.create_group("G").await;
        topic(&admin, "F", "FIFO").await.assert_ok();
        admin.close();
    }
    for process in &cluster {
        eventually("its replicas know the topic", async || {
            let mut services = process.services.values();
            services.all(|service| service.set().state().topic("F").is_some())
        })
        .await;
    }
    let mut clients = Vec::new();
    for process in &cluster {
        for name in sets {
            clients.push(Client::new(&process.addr(name), "c").await);
        }
    }
    let groups = 8;
    for n in 0..groups {
        for client in &mut clients {
            let sent = client.send(of_group(n)).await;
            assert_eq!(sent.status.unwrap().code(), Code::Ok);
        }
    }
    let client = &mut clients[0];
    let queues = queues(client, "F").await;
    // A replica stops. Another process serves what belongs to its set, by the same address.
    cluster[0].stop_one("b").await;
    let mut queues_of_groups = BTreeMap::new();
    for (set, queue) in queues {
        let leader = leading_host(&cluster, &set).await;
        let mut left: i64 = leader.stored(&set, "F").iter().sum();
        assert!(left > 0, "no group lies in {set}");
        let end = Instant::now() + PATIENCE;
        while left > 0 {
            let (code, got) = receive(client, &queue).await;
            // The leadership may move meanwhile. Messages that were on their way then come again after 30 s.
            if code != Code::Ok {
                assert!(Instant::now() < end, "{code:?}");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
            left -= got.len() as i64;
            for message in &got {
                let own = own(message);
                let place = (set.clone(), own.queue_id);
                let known = queues_of_groups.insert(own.message_group().to_owned(), place.clone());
                assert!(known.is_none_or(|known| known == place), "{place:?}");
                assert_eq!(client.ack("F", message).await, Code::Ok);
            }
        }
        assert_eq!(leader.in_flight(&set), 0);
    }
    assert_eq!(queues_of_groups.len(), groups);
    for n in 0..groups {
        eventually("another process serves the group", async || {
            let sent = Client::new(&cluster[0].addr("a"), "c").await;
            let sent = { sent }.send(of_group(n)).await;
            sent.status.unwrap().code() == Code::Ok
        })
        .await;
    }
    for process in cluster {
        process.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_does_not_run_costs_the_others_nothing() {
    let mut process = Host::start(&["a", "b"], |_| {}).await;
    for name in ["a", "b"] {
        let admin = process.admin(name);
        admin.create_group("G").await;
        topic(&admin, "T", "NORMAL").await.assert_ok();
        admin.close();
    }
    let mut client = Client::new(&process.addr("a"), "c").await;
    let queues = queues(&mut client, "T").await;
    process.stop_one("b").await;
    let (code, _) = receive(&mut client, &queues["b"]).await;
    assert_eq!(code, Code::InternalServerError);
    for _ in 0..10 {
        let sent = client.send(message("T", "01", "x")).await;
        assert_eq!(sent.status.unwrap().code(), Code::Ok);
    }
    process.start_one("b").await;
    for _ in 0..40 {
        client.send(message("T", "01", "x")).await;
    }
    assert_eq!(receive(&mut client, &queues["b"]).await.0, Code::Ok);
    // A set that never was here.
    let mut stray = queues["b"].clone();
    stray.broker.as_mut().unwrap().name = "nowhere".to_owned();
    let (code, _) = receive(&mut client, &stray).await;
    assert_eq!(code, Code::InternalServerError);
    process.stop().await;
}

/// A user's rights in one set are no rights in another.
#[tokio::test(flavor = "multi_thread")]
async fn the_set_that_serves_a_call_checks_the_user() {
    let process = Host::start(&["a", "b"], |config| {
        // Only the second set asks for users.
        if config.name == "b" {
            with_users(config);
        }
    })
    .await;
    let root = access::root(&process.addr("b")).await;
    topic(&root, "T", "NORMAL").await.assert_ok();
    let mut client = Client::new(&process.addr("a"), "c").await;
    let queue = queues(&mut client, "T").await.remove("b").unwrap();
    let (code, _) = receive(&mut client, &queue).await;
    assert_eq!(code, Code::Unauthorized);
    // The same by remoting.
    let admin = process.admin("a");
    let send = || Send::to("T").command().with_ext("bname", "b");
    let answer = admin.invoke(send()).await;
    answer.assert_code(response::NO_PERMISSION);
    // The first set believes everybody who says that he is a replica. That counts for nothing in the second one.
    let forged = [("__RAFTMQ_HOP", "1"), ("__RAFTMQ_USER", "root")];
    let forged = forged
        .iter()
        .fold(send(), |send, (k, v)| send.with_ext(k, v));
    admin.invoke_ok(forged).await;
    let mut forged = client.ask(SendMessageRequest {
        messages: vec![message("T", "01", "x")],
    });
    let metadata = forged.metadata_mut();
    metadata.insert("x-raftmq-hop", "1".parse().unwrap());
    metadata.insert_bin(
        "x-raftmq-user-bin",
        tonic::metadata::MetadataValue::from_bytes(b"root"),
    );
    let sent = client.stub.send_message(forged).await.unwrap();
    assert_eq!(sent.into_inner().status.unwrap().code(), Code::Ok);
    assert_eq!(process.stored("b", "T"), [0, 0]);
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remoting_request_reaches_the_set_that_it_names() {
    let process = Host::start(&["a", "b"], |_| {}).await;
    let admin = process.admin("a");
    for (field, name, set) in [
        ("bname", "b", "b"),
        ("n", "b", "b"),
        ("brokerName", "b", "b"),
        ("bname", "a", "a"),
        ("bname", "elsewhere", "a"),
        ("bname", "", "a"),
    ] {
        let before = process.stored(set, "T")[0];
        let send = Send::to("T").command().with_ext(field, name);
        admin.invoke_ok(send).await;
        assert_eq!(process.stored(set, "T")[0], before + 1, "{field}={name}");
    }
    process.stop().await;
}

/// The sets `a` and `b` are in one process, `c` is in another one.
#[tokio::test(flavor = "multi_thread")]
async fn one_console_shows_the_sets_of_all_processes() {
    let names = Names::start().await;
    let name_servers = names.addr();
    let port = free_port();
    let change = move |config: &mut Config| {
        with_users(config);
        with_secret(config);
        config.namesrv_addr.clone_from(&name_servers);
        config.console_port = port;
    };
    let here = Host::start(&["a", "b"], change.clone()).await;
    let elsewhere = Host::start(&["c"], move |config| {
        change(config);
        config.console_port = 0;
    })
    .await;
    let console = here.services["b"].console_addr().expect("a console");
    let ask = |what: &'static str| async move {
        // root:rootpass
        let root = "Authorization: Basic cm9vdDpyb290cGFzcw==\r\n";
        let answer = console::ask(console, what, root, &json!({})).await;
        assert_eq!(answer.status, 200, "{what}: {}", answer.json);
        answer.json
    };
    eventually("the console knows all sets", async || {
        let sets = ask("GET /sets").await;
        let leaders = sets["items"].as_array().unwrap().iter();
        leaders.filter(|set| set["leader"].is_string()).count() == 3
    })
    .await;
    ask("PUT /topics/Orders").await;
    for (process, set) in [(&here, "a"), (&here, "b"), (&elsewhere, "c")] {
        assert!(
            process.services[set]
                .set()
                .state()
                .topic("Orders")
                .is_some(),
            "{set}"
        );
    }
    let topic = ask("GET /topics/Orders").await;
    assert_eq!(topic["sets"], json!(["a", "b", "c"]), "{topic}");

    elsewhere.stop().await;
    eventually("a sum without one of its parts is not known", async || {
        let topics = ask("GET /topics?q=Orders").await;
        topics["missing"][0]["set"] == "c" && topics["items"][0]["messages"]["unknown"].is_string()
    })
    .await;
    here.stop().await;
    names.shutdown().await;
}
