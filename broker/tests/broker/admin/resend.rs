//! Resending dead letters through the console: where they go, the job and its marks.

use raftmq_broker::Service;
use raftmq_proto::rocketmq::{Code, ForwardMessageToDeadLetterQueueRequest, Message};
use raftmq_remoting::codes::request;
use serde_json::{Value, json};

use crate::access::{allow, root, user};
use crate::console::{ask, change, console, get};
use crate::consume::successors::consume_from;
use crate::grpc::grpc_client::{self, message, named, own};
use crate::harness::{
    Client, Cluster, ResponseExt, Send, TestBroker, eventually, got, pop, records, send_back,
    transfer, with_console, with_users,
};

async fn group(client: &Client, config: Value) {
    let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
    client.ask_with_ok(code, &[], config.to_string()).await;
}

/// The group G pulls so many messages of the topic T, with the bodies 0, 1, …, and gives them up.
async fn pulled_dead_letters(client: &Client, count: usize) {
    group(client, json!({"groupName": "G"})).await;
    for n in 0..count {
        let key = if n % 2 == 0 { "even" } else { "odd" };
        let send = Send::to("T").body(n.to_string());
        client.invoke_ok(send.properties(&[("KEYS", key)])).await;
    }
    let pulled = records(&client.pull("T", 0).await);
    for one in &pulled[pulled.len() - count..] {
        client
            .invoke_ok(send_back(one.physical_offset, "G", "-1"))
            .await;
    }
}

/// The next messages of the topic T for a group.
async fn receive(client: &mut grpc_client::Client, group: &str) -> Vec<Message> {
    let (code, got) = client.receive_from(named(group), named("T"), 3600).await;
    assert_eq!(code, Code::Ok);
    got
}

/// A gRPC consumer of G gives up the message `id` of the topic T.
async fn popped_dead_letter(client: &mut grpc_client::Client, id: &str) {
    client.send(message("T", id, "bad")).await;
    let got = receive(client, "G").await;
    let request = client.ask(ForwardMessageToDeadLetterQueueRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(&got[0]).receipt_handle().to_owned(),
        message_id: id.to_owned(),
        ..Default::default()
    });
    let forwarded = client.stub.forward_message_to_dead_letter_queue(request);
    let status = forwarded.await.unwrap().into_inner().status.unwrap();
    assert_eq!(status.code(), Code::Ok);
}

/// Waits until the job of G has this state, and returns it.
async fn job(service: &Service, state: &str) -> Value {
    eventually(state, async || {
        let job = get(service, "/dead/G/resend").await["job"].take();
        (job["state"] == state).then_some(job)
    })
    .await
}

/// Waits until the list has so many dead letters of G, and returns them, the newest first.
async fn listed(service: &Service, count: usize) -> Vec<Value> {
    eventually("the dead letters are listed", async || {
        let list = get(service, "/dead/G").await;
        Some(list["items"].as_array().unwrap().clone()).filter(|all| all.len() == count)
    })
    .await
}

fn place(row: &Value) -> Value {
    json!({"set": row["set"], "position": row["position"]})
}

fn stored(service: &Service, topic: &str) -> i64 {
    let queues = 0..8;
    queues
        .map(|id| service.set().queue_range(topic, id).1)
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_of_a_grpc_group_reaches_no_other_group() {
    for is_fifo in [false, true] {
        let mut broker = TestBroker::start_with(with_console).await;
        let config = json!({"groupName": "G", "consumeMessageOrderly": is_fifo});
        group(&broker.client, config).await;
        let mut client = grpc_client::Client::new(&broker.addr(), "c").await;
        popped_dead_letter(&mut client, "01").await;
        let service = broker.service();
        let body = json!({"messages": [place(&listed(service, 1).await[0])]});
        let answer = change(service, "POST /messages/resend", body).await;
        assert_eq!(stored(service, "T"), 1, "other groups would get it");
        assert_eq!(answer["results"][0]["topic"], "%RETRY%G_T", "{answer}");

        let got = receive(&mut client, "G").await;
        assert_eq!(got.len(), 1);
        assert_eq!(answer["results"][0]["id"], own(&got[0]).message_id);
        assert_eq!(own(&got[0]).delivery_attempt(), 1);
        assert_eq!(got[0].user_properties["DLQ_ORIGIN_MESSAGE_ID"], "01");
        assert_eq!(client.ack("T", &got[0]).await, Code::Ok);
        assert_eq!(service.set().state().popped().messages(), 0);
        assert_eq!(listed(service, 1).await[0]["resent"], true);
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_dead_letter_of_a_group_does_not_wait_for_its_invisible_time() {
    let mut broker = TestBroker::start_with(with_console).await;
    group(
        &broker.client,
        json!({"groupName": "G", "retryMaxTimes": 0}),
    )
    .await;
    let mut client = grpc_client::Client::new(&broker.addr(), "c").await;
    client.send(message("T", "01", "bad")).await;
    let got = receive(&mut client, "G").await;
    let request = client.ask(raftmq_proto::rocketmq::ChangeInvisibleDurationRequest {
        group: Some(named("G")),
        topic: Some(named("T")),
        receipt_handle: own(&got[0]).receipt_handle().to_owned(),
        invisible_duration: Some(Default::default()),
        ..Default::default()
    });
    client
        .stub
        .change_invisible_duration(request)
        .await
        .unwrap();
    let client = tokio::sync::Mutex::new(client);
    eventually("it is a dead letter", async || {
        let mut client = client.lock().await;
        let (_, got) = client.receive_from(named("G"), named("T"), 3600).await;
        assert!(got.is_empty());
        stored(broker.service(), "%DLQ%G") == 1
    })
    .await;
    broker.stop().await;
}

/// A send to the retry topic of a group that holds locks would be a dead letter again at once.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_reaches_a_group_that_pulls_in_order() {
    let mut broker = TestBroker::start_with(with_console).await;
    pulled_dead_letters(&broker.client, 1).await;
    let service = broker.service();
    let body = json!({"messages": [place(&listed(service, 1).await[0])]});
    let queue = json!({"topic": "T", "brokerName": "broker-a", "queueId": 0});
    let lock = json!({"consumerGroup": "G", "clientId": "c", "mqSet": [queue]}).to_string();
    broker.ask_with_ok(request::LOCK_BATCH_MQ, &[], lock).await;
    change(service, "POST /messages/resend", body).await;
    let pulled = records(&broker.pull("%RETRY%G", 0).await);
    assert_eq!((pulled.len(), stored(service, "%DLQ%G")), (1, 1));
    assert_eq!(pulled[0].property("RETRY_TOPIC"), Some("T"));
    broker.stop().await;
}

/// A consumer of G has offsets of the retry topic in its memory while that topic is deleted.
async fn delete_retry_topic_of_running_group(client: &Client) {
    client.put_topic("%RETRY%G", &[]).await;
    let subscription = json!({"topic": "%RETRY%G", "subString": "*"});
    let heartbeat = json!({"clientID": "c", "consumerDataSet": [{"groupName": "G",
        "consumeType": "CONSUME_PASSIVELY", "messageModel": "CLUSTERING",
        "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "subscriptionDataSet": [subscription]}]});
    client
        .ask_with_ok(request::HEART_BEAT, &[], heartbeat.to_string())
        .await;
    client.delete_topic("%RETRY%G").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_group_skips_nothing_when_a_resend_creates_its_retry_topic_again() {
    let mut broker = TestBroker::start_with(with_console).await;
    pulled_dead_letters(&broker.client, 2).await;
    delete_retry_topic_of_running_group(&broker.client).await;
    change(broker.service(), "POST /dead/G/resend", json!({})).await;
    assert_eq!(job(broker.service(), "done").await["sent"], "2");
    assert_eq!(consume_from(&broker, "%RETRY%G", 0, 1).await, ["0", "1"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_group_skips_nothing_in_the_retry_queues_that_it_gets_back_later() {
    let mut broker = TestBroker::start().await;
    let client = &broker.client;
    group(client, json!({"groupName": "G"})).await;
    delete_retry_topic_of_running_group(client).await;
    let one = [("readQueueNums", "1"), ("writeQueueNums", "1")];
    client.put_topic("%RETRY%G", &one).await;
    group(client, json!({"groupName": "G", "retryQueueNums": 4})).await;
    for body in ["a", "b"] {
        let send = Send::to("%RETRY%G").queue(3).body(body);
        client.invoke_ok(send.command()).await;
    }
    assert_eq!(consume_from(client, "%RETRY%G", 3, 1).await, ["a", "b"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_reaches_a_group_that_pops_over_remoting() {
    let mut broker = TestBroker::start_with(with_console).await;
    let client = &broker.client;
    pulled_dead_letters(client, 1).await;
    let mode = r#"{"topic":"T","consumerGroup":"G","mode":"POP","popShareQueueNum":0}"#;
    client
        .ask_with_ok(request::SET_MESSAGE_REQUEST_MODE, &[], mode)
        .await;
    let in_order = || client.invoke(pop(&[("order", "true")]));
    got(&in_order().await)[0].ack(client).await;
    change(broker.service(), "POST /dead/G/resend", json!({})).await;
    job(broker.service(), "done").await;
    let resent = got(&in_order().await);
    assert_eq!((resent.len(), &*resent[0].topic), (1, "%RETRY%G_T"));
    resent[0].ack(client).await;
    assert_eq!(broker.service().set().state().popped().messages(), 0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_topic_that_another_group_reads_is_avoided() {
    let mut broker = TestBroker::start_with(with_console).await;
    group(&broker.client, json!({"groupName": "G"})).await;
    group(&broker.client, json!({"groupName": "G_T"})).await;
    let mut client = grpc_client::Client::new(&broker.addr(), "c").await;
    popped_dead_letter(&mut client, "01").await;
    change(broker.service(), "POST /dead/G/resend", json!({})).await;
    let done = job(broker.service(), "done").await;
    assert_eq!(done["topics"], json!(["%RETRY%G+T"]));
    assert_eq!(receive(&mut client, "G").await.len(), 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_resends_each_dead_letter_once_and_the_oldest_first() {
    let mut broker = TestBroker::start_with(with_console).await;
    pulled_dead_letters(&broker.client, 5).await;
    let service = broker.service();
    let rows = listed(service, 5).await;
    let chosen = json!({"messages": [place(&rows[1]), place(&rows[3])]});
    let preview = change(service, "POST /dead/G/resend?preview=true", chosen.clone()).await;
    assert_eq!(preview["messages"], "2");
    assert_eq!(preview["topics"], json!(["%RETRY%G"]));
    assert_eq!(stored(service, "%RETRY%G"), 0);
    change(service, "POST /dead/G/resend", chosen).await;
    job(service, "done").await;
    let rows = listed(service, 5).await;
    let marks: Vec<&Value> = rows.iter().map(|row| &row["resent"]).collect();
    assert_eq!(marks, [false, true, false, true, false]);

    let preview = change(service, "POST /dead/G/resend?preview=true", json!({})).await;
    assert_eq!(preview["messages"], "3");
    assert_eq!(preview["alreadyResent"], "2");
    change(service, "POST /dead/G/resend", json!({})).await;
    assert_eq!(job(service, "done").await["sent"], "3");
    let resent = broker.stored_bodies("%RETRY%G").await;
    assert_eq!(resent, ["1", "3", "0", "2", "4"]);
    assert_eq!(stored(service, "T"), 5);
    eventually("the count has them", async || {
        get(service, "/dead").await["items"][0]["resent"] == "5"
    })
    .await;

    for (body, status) in [
        (json!({}), 409),
        (json!({"includeResent": true, "topic": "Nowhere"}), 409),
        (json!({"includeResent": true, "perSecond": 0}), 400),
        (
            json!({"messages": [{"set": "broker-a", "position": "1"}]}),
            404,
        ),
    ] {
        let refused = ask(console(service), "POST /dead/G/resend", "", &body).await;
        assert_eq!(refused.status, status, "{body}: {}", refused.json);
    }

    let by_key = json!({"key": "odd", "includeResent": true, "topic": "T"});
    eventually("the keys are indexed", async || {
        let preview = change(service, "POST /dead/G/resend?preview=true", by_key.clone());
        preview.await["messages"] == "2"
    })
    .await;
    change(service, "POST /dead/G/resend", by_key).await;
    job(service, "done").await;
    assert_eq!(broker.stored_bodies("T").await[5..], ["1", "3"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn marks_do_not_outlive_the_dead_letter_topic() {
    let mut broker = TestBroker::start_with(with_console).await;
    pulled_dead_letters(&broker.client, 1).await;
    let service = broker.service();
    change(service, "POST /dead/G/resend", json!({})).await;
    job(service, "done").await;
    broker.delete_topic("%DLQ%G").await;
    pulled_dead_letters(&broker.client, 2).await;
    let rows = listed(service, 2).await;
    assert!(rows.iter().all(|row| row["resent"] == false), "{rows:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_goes_on_under_the_next_leader() {
    const COUNT: usize = 5;
    let cluster = Cluster::start_with(with_console).await;
    let leader = cluster.wait_for_leader().await;
    let next = (leader + 1) % 3;
    pulled_dead_letters(&cluster.client(leader), COUNT).await;
    let (old, new) = (cluster.service(leader), cluster.service(next));
    change(new, "POST /dead/G/resend", json!({"perSecond": 1})).await;
    eventually("the job has begun", async || stored(old, "%RETRY%G") > 0).await;
    transfer(old, &format!("n{next}")).await;
    assert_eq!(job(new, "done").await["sent"], COUNT.to_string());
    let resent = cluster.client(next).stored_bodies("%RETRY%G").await;
    assert_eq!(resent, ["0", "1", "2", "3", "4"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_survives_a_restart_and_can_be_cancelled() {
    // At one message a second, more than a test may take.
    const COUNT: i64 = 600;
    let mut broker = TestBroker::start_with(with_console).await;
    pulled_dead_letters(&broker.client, 1).await;
    let more = (1..COUNT).map(|_| broker.send("%DLQ%G", "more"));
    futures_util::future::join_all(more).await;
    let slowly = json!({"perSecond": 1});
    change(broker.service(), "POST /dead/G/resend", slowly.clone()).await;
    broker.restart().await;
    let service = broker.service();
    let before = stored(service, "%RETRY%G");
    eventually("it goes on", async || stored(service, "%RETRY%G") > before).await;
    let second = ask(console(service), "POST /dead/G/resend", "", &slowly).await;
    assert_eq!(second.status, 409, "{}", second.json);

    change(service, "DELETE /dead/G/resend", Value::Null).await;
    let sent = job(service, "cancelled").await["sent"].take();
    assert_eq!(sent, stored(service, "%RETRY%G").to_string());
    change(service, "POST /dead/G/resend", json!({"perSecond": 10_000})).await;
    job(service, "done").await;
    assert_eq!(stored(service, "%RETRY%G"), COUNT);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_needs_the_permissions_to_read_and_to_send() {
    let mut broker = TestBroker::start_with(|config| {
        with_users(config);
        with_console(config);
    })
    .await;
    let root = root(&broker.addr()).await;
    pulled_dead_letters(&root, 1).await;
    user(&root, "alice").await;
    // alice:alicepass
    let alice = "Authorization: Basic YWxpY2U6YWxpY2VwYXNz\r\n";
    let addr = console(broker.service());
    let status = async |what: &str, body: Value| ask(addr, what, alice, &body).await.status;
    let grant = async |resource: &str, actions: &str| {
        allow(&root, "alice", resource, actions).await.assert_ok();
    };
    let (start, to_topic) = ("POST /dead/G/resend", json!({"topic": "T"}));

    grant("Group:G", r#"["Get"]"#).await;
    assert_eq!(status("GET /dead/G/resend", Value::Null).await, 403);
    grant("Topic:%DLQ%G", r#"["Get"]"#).await;
    assert_eq!(status("GET /dead/G/resend", Value::Null).await, 200);
    assert_eq!(status(start, json!({})).await, 403);
    assert_eq!(status("DELETE /dead/G/resend", Value::Null).await, 403);
    grant("Group:G", r#"["Get", "Sub"]"#).await;
    assert_eq!(status(start, to_topic.clone()).await, 403);
    // The position of a message that she may not read.
    let pulled = records(&root.pull("T", 0).await);
    let other = json!({"set": "broker-a", "position": pulled[0].physical_offset.to_string()});
    assert_eq!(status(start, json!({"messages": [other]})).await, 404);
    grant("Topic:T", r#"["Pub"]"#).await;
    assert_eq!(status(start, to_topic).await, 200);
    broker.stop().await;
}
