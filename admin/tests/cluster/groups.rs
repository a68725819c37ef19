use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raftmq_client::{ConsumeFrom, ConsumeStatus, Message, PushConfig, PushConsumer};
use raftmq_proto::rocketmq as grpc;
use raftmq_proto::rocketmq::messaging_service_client::MessagingServiceClient;
use serde_json::json;
use tonic::codegen::tokio_stream::{self, StreamExt};

use crate::harness::{Cluster, DEAD};

/// A group that has consumed everything of a topic and is still there.
async fn consumer(cluster: &Cluster, group: &str, topic: &str) -> PushConsumer {
    let config = PushConfig::new(cluster.names_addr(), group);
    let mut config = config.subscribe(topic, "*").unwrap();
    config.from = ConsumeFrom::FirstOffset;
    let consumer = PushConsumer::start(config, |_| async { ConsumeStatus::Success });
    let consumer = consumer.await.unwrap();
    cluster.until(&format!("consumerProgress -g {group} -t {topic}"), |told| {
        told.out.contains("Consume Diff Total: 0\n")
    });
    consumer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_and_clients_are_shown() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 6).await;
    let consumer = consumer(&cluster, "billing", "orders").await;
    let progress = cluster.json("consumerProgress -g billing -t orders");
    let queues = progress["queues"].as_array().unwrap();
    let consumed = queues.iter().map(|q| q["consumerOffset"].as_i64().unwrap());
    assert_eq!((queues.len(), consumed.sum()), (2, 6));

    let all = cluster.out("consumerProgress");
    let line = all
        .lines()
        .find(|line| line.starts_with("billing "))
        .unwrap();
    let cells: Vec<_> = line.split_whitespace().collect();
    assert_eq!(cells[1..5], ["1", "V5_3_3", "PUSH", "CLUSTERING"], "{all}");
    assert!(!all.contains("TOOLS_CONSUMER"), "{all}");

    let connected = cluster.out("consumerConnection -g billing");
    assert!(connected.contains(consumer.client_id()), "{connected}");
    assert!(connected.contains("\norders "), "{connected}");
    let at = cluster.json(&format!(
        "consumerConnection -g billing -b {}",
        cluster.addr()
    ));
    assert_eq!(at["connectionSet"][0]["clientId"], consumer.client_id());

    let found = cluster.json("queryMsgByKey -t orders -k key-3");
    let id = found[0]["msgId"].as_str().unwrap();
    let message = cluster.json(&format!("queryMsgById -t orders -i {id}"));
    let track = &message[0]["messageTracks"][0];
    assert_eq!(
        (&track["consumerGroup"], &track["trackType"]),
        (&"billing".into(), &"CONSUMED".into())
    );
    consumer.shutdown().await;
    let why = cluster.failure("consumerConnection -g billing");
    assert_eq!(
        why,
        "mqadmin: no client of the group billing is connected\n"
    );

    let producer = cluster.producer("shop");
    producer.prepare("orders").await.unwrap();
    let connected = cluster.out("producerConnection -g shop -t orders");
    assert!(
        connected.starts_with(&format!("0001  {}", producer.client_id())),
        "{connected}"
    );
    producer.shutdown().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_a_topic_names_its_connected_groups() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 2).await;
    let consumer = consumer(&cluster, "billing", "orders").await;
    let deleted = cluster.run("deleteTopic -c DefaultCluster -t orders");
    assert_eq!(deleted.code, 0, "{}", deleted.err);
    let warning = "are connected: billing. If a set is below version 10, stop them";
    assert!(deleted.err.contains(warning), "{}", deleted.err);
    consumer.shutdown().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_are_reset_without_a_question_in_a_script() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 6).await;
    consumer(&cluster, "billing", "orders")
        .await
        .shutdown()
        .await;

    let told = cluster.run("resetOffsetByTime -g billing -t orders -s 0");
    assert_eq!(told.code, 0, "{}", told.err);
    assert!(
        told.out
            .starts_with("#brokerName  #queueId  #brokerOffset  #consumerOffset"),
        "{}",
        told.out
    );
    let total = |wanted: i64| {
        let progress = cluster.json("consumerProgress -g billing -t orders");
        assert_eq!(progress["diffTotal"], wanted);
    };
    total(6);

    let out = cluster.out("resetOffsetByTime -g billing -t orders -s 0 -y");
    assert_eq!(out.lines().next(), Some("#brokerName  #queueId  #offset"));
    assert_eq!(out.lines().count(), 3, "{out}");
    total(6);
    cluster.out("resetOffsetByTime -g billing -t orders -s -1 -y");
    total(0);
    let addr = cluster.addr();
    cluster.out(&format!(
        "resetOffsetByTime -g billing -t orders -s now -b {addr} -q 0 -o 1 -y"
    ));
    total(2);

    let why = cluster.failure("resetOffsetByTime -g nosuch -t orders -s now");
    assert!(why.contains("there is no consumer group nosuch"), "{why}");
    let why = cluster.failure("resetOffsetByTime -g billing -t nosuch -s now -y");
    assert_eq!(why, "mqadmin: there is no topic nosuch\n");
    for wrong in ["-s yesterday", "-s now -q 1", "-s now -o 1"] {
        let args = format!("resetOffsetByTime -g billing -t orders {wrong}");
        assert_eq!(cluster.run(&args).code, 2, "{wrong}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_is_created_changed_and_deleted() {
    let cluster = Cluster::start().await;
    let addr = cluster.addr();
    let out = cluster.out("updateSubGroup -c DefaultCluster -g billing -r 5 -q 2");
    assert!(
        out.starts_with(&format!("create subscription group to {addr} success.\n")),
        "{out}"
    );
    assert!(
        out.contains("consumeEnable=true, consumeFromMinEnable=false"),
        "{out}"
    );
    // Options that are left out keep their values.
    let out = cluster.out(&format!("updateSubGroup -b {addr} -g billing -s false"));
    assert!(out.contains("consumeEnable=false"), "{out}");
    assert!(out.contains("retryQueueNums=2, retryMaxTimes=5"), "{out}");

    cluster.topic("orders", 0).await;
    let out = cluster.out("setConsumeMode -c DefaultCluster -t orders -g billing -m POP -q 2");
    assert_eq!(
        out,
        format!(
            "set consume mode to {addr} success.\n\
             topic[orders] group[billing] consume mode[POP] popShareQueueNum[2]\n"
        )
    );

    let why = cluster.failure("consumerProgress -g billing");
    assert!(why.contains("the group billing has no offsets"), "{why}");
    let out = cluster.out("deleteSubGroup -c DefaultCluster -g billing -r true");
    assert_eq!(out.lines().count(), 3, "{out}");
    let why = cluster.failure("consumerProgress -g billing");
    assert_eq!(why, "mqadmin: there is no consumer group billing\n");

    for silent in ["updateSubGroup -g billing", "consumerConnection -g billing"] {
        let why = cluster.failure(&format!("{silent} -b {DEAD}"));
        assert!(why.contains("cannot connect"), "{why}");
    }
    for wrong in [
        "updateSubGroup -g billing",
        "updateSubGroup -c X -g billing --attributes a=b",
        "setConsumeMode -c X -t orders -g billing -m PUSH",
        "consumerProgress -t orders",
    ] {
        assert_eq!(cluster.run(wrong).code, 2, "{wrong}");
    }
    cluster.stop().await;
}

/// A broker cannot give back one message of a batch that it keeps as one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_of_a_batch_that_is_not_consumed_comes_again_alone() {
    let quick = |config: &mut raftmq_broker::Config| {
        config.delay_levels = "1s 1s 1s 1s".parse().unwrap();
    };
    let cluster = Cluster::start_with(quick).await;
    let create = "updateTopic -c DefaultCluster -t batches -r 1 -w 1 -a +queue.type=BatchCQ";
    cluster.until(create, |told| told.code == 0);
    cluster.until("topicRoute -t batches", |told| told.code == 0);
    let producer = cluster.producer("shop");
    let batch = (0..3).map(|n| Message::new("batches", format!("m{n}")));
    producer.send_batch(batch.collect()).await.unwrap();

    let seen: Arc<Mutex<Vec<(String, i32)>>> = Arc::default();
    let config = PushConfig::new(cluster.names_addr(), "billing");
    let mut config = config.subscribe("batches", "*").unwrap();
    config.from = ConsumeFrom::FirstOffset;
    let notes = seen.clone();
    let consumer = PushConsumer::start(config, move |messages| {
        let message = &messages[0];
        let body = String::from_utf8(message.body.to_vec()).unwrap();
        let status = match (&body[..], message.reconsume_times) {
            ("m1", 0) => ConsumeStatus::Later,
            _ => ConsumeStatus::Success,
        };
        notes.lock().unwrap().push((body, message.reconsume_times));
        async move { status }
    });
    let consumer = consumer.await.unwrap();
    let expected = [("m0", 0), ("m1", 0), ("m1", 1), ("m2", 0)];
    let expected = expected.map(|(body, times)| (body.to_owned(), times));
    let end = Instant::now() + Duration::from_secs(40);
    loop {
        let mut seen = seen.lock().unwrap().clone();
        seen.sort();
        if seen == expected {
            break;
        }
        assert!(Instant::now() < end, "{seen:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    consumer.shutdown().await;
    producer.shutdown().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_to_broadcasting_names_the_backlog_that_later_members_miss() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 6).await;
    let update = "updateSubGroup -c DefaultCluster -g caches";
    cluster.out(update);
    cluster.out("resetOffsetByTime -g caches -t orders -s 0 -y");
    let change = format!("{update} --attributes +delivery.mode=broadcast");
    let first = cluster.run(&change);
    assert_eq!(first.code, 0);
    assert!(
        first
            .err
            .contains("6 messages that caches has not consumed"),
        "{}",
        first.err
    );
    assert_eq!(cluster.run(&change).err, "");
    cluster.stop().await;
}

/// A gRPC consumer of the group `caches` that receives nothing. It is a member as long as the result lives.
async fn idle_member(cluster: &Cluster, id: &str, topics: &[&str]) -> impl Sized + use<> {
    let named = |name: &str| grpc::Resource {
        name: name.to_owned(),
        ..Default::default()
    };
    let entry = |topic: &&str| grpc::SubscriptionEntry {
        topic: Some(named(topic)),
        expression: None,
    };
    let settings = grpc::Settings {
        client_type: Some(grpc::ClientType::SimpleConsumer.into()),
        pub_sub: Some(grpc::settings::PubSub::Subscription(grpc::Subscription {
            group: Some(named("caches")),
            subscriptions: topics.iter().map(entry).collect(),
            ..Default::default()
        })),
        ..Default::default()
    };
    let first = tokio_stream::once(grpc::TelemetryCommand {
        command: Some(grpc::telemetry_command::Command::Settings(settings)),
        ..Default::default()
    });
    let mut request = tonic::Request::new(first.chain(tokio_stream::pending()));
    let metadata = request.metadata_mut();
    metadata.insert("x-mq-client-id", id.parse().unwrap());
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", cluster.addr()));
    let mut client = MessagingServiceClient::new(endpoint.unwrap().connect().await.unwrap());
    let mut stream = client.telemetry(request).await.unwrap().into_inner();
    stream.message().await.unwrap();
    (client, stream)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lags_of_broadcasting_members_are_limited_to_a_topic() {
    let cluster = Cluster::start().await;
    cluster.out("updateSubGroup -c DefaultCluster -g caches --attributes +delivery.mode=broadcast");
    for topic in ["orders", "prices"] {
        cluster.topic(topic, 0).await;
    }
    let both = idle_member(&cluster, "both", &["orders", "prices"]).await;
    let one = idle_member(&cluster, "one", &["prices"]).await;
    cluster.topic("orders", 2).await;
    cluster.topic("prices", 5).await;
    let members = |flags: &str| cluster.json(&format!("consumerProgress -g caches {flags}"));
    let member = |id, diff| json!({"clientId": id, "diff": diff});
    for (flags, expected) in [
        ("", vec![member("both", 7), member("one", 5)]),
        ("-t orders", vec![member("both", 2)]),
        ("-t prices", vec![member("both", 5), member("one", 5)]),
        ("-t other", vec![]),
    ] {
        assert_eq!(members(flags), json!({"members": expected}), "{flags}");
    }
    drop((both, one));
    cluster.stop().await;
}
