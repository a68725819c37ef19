use raftmq_remoting::body::{TopicConfig, TopicConfigSerializeWrapper};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::SendMessageResponseHeader;

use crate::clients::answering::{Answering, NEW, silent};
use crate::consume::successors::consume_from;
use crate::harness::{
    ResponseExt, Send, TestBroker, creation, header, records, remark, text, with_console,
};

async fn config_of(broker: &TestBroker, topic: &str) -> Option<TopicConfig> {
    let answer = broker
        .ask(request::GET_TOPIC_CONFIG, &[("topic", topic)])
        .await;
    (answer.code == response::SUCCESS).then(|| answer.json())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_creates_its_topic_from_the_template() {
    let broker = TestBroker::start().await;
    broker.send("Four", "x").await;
    let four = config_of(&broker, "Four").await.unwrap();
    assert_eq!(
        (four.read_queue_nums, four.write_queue_nums, four.perm),
        (4, 4, 6)
    );
    broker.invoke(Send::to("Many").default_queues(100)).await;
    assert_eq!(
        config_of(&broker, "Many").await.unwrap().write_queue_nums,
        8,
        "as many as the template has"
    );
    broker
        .invoke_ok(Send::to("%RETRY%NewGroup").template("NOPE"))
        .await;
    assert_eq!(
        config_of(&broker, "%RETRY%NewGroup")
            .await
            .unwrap()
            .write_queue_nums,
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_first_sends_create_one_topic() {
    let broker = TestBroker::start().await;
    let mut tasks = Vec::new();
    for n in 0..40 {
        let client = broker.another_client();
        let send = Send::to("Rush").queue(0).body(format!("m{n}"));
        tasks.push(tokio::spawn(async move { client.invoke(&send).await }));
    }
    let mut offsets = Vec::new();
    for task in tasks {
        let answer = task.await.unwrap();
        answer.assert_ok();
        offsets.push(header::<SendMessageResponseHeader>(&answer).queue_offset);
    }
    offsets.sort_unstable();
    assert_eq!(offsets, (0..40).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn without_auto_creation_a_topic_must_exist() {
    let broker = TestBroker::start_with(|c| c.auto_create_topic = false).await;
    let answer = broker.invoke(Send::to("New")).await;
    answer.assert_code(response::TOPIC_NOT_EXIST);
    assert!(
        config_of(&broker, "TBW102").await.is_none(),
        "no client may see the template"
    );
    broker.put_topic("New", &[]).await;
    broker.send("New", "x").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_created_changed_listed_and_deleted() {
    let broker = TestBroker::start().await;
    let put = async |changes: &[(&str, &str)]| {
        broker
            .ask(request::UPDATE_AND_CREATE_TOPIC, &creation("T", changes))
            .await
    };
    put(&[("attributes", "+message.type=FIFO")])
        .await
        .assert_ok();
    assert_eq!(
        config_of(&broker, "T").await.unwrap().attributes["message.type"],
        "FIFO"
    );
    put(&[
        ("readQueueNums", "2"),
        ("writeQueueNums", "2"),
        ("perm", "4"),
    ])
    .await
    .assert_ok();
    let changed = config_of(&broker, "T").await.unwrap();
    assert_eq!((changed.read_queue_nums, changed.perm), (2, 4));
    assert_eq!(changed.attributes["message.type"], "FIFO", "kept");
    assert_eq!(
        broker.invoke(Send::to("T")).await.code,
        response::SUCCESS,
        "taken until clients have read the new route"
    );

    let all = broker.ask(request::GET_ALL_TOPIC_CONFIG, &[]).await;
    let table: TopicConfigSerializeWrapper = all.json();
    assert!(table.topic_config_table.contains_key("T"));
    assert!(table.topic_config_table.contains_key("SCHEDULE_TOPIC_XXXX"));
    assert_eq!(
        table.topic_config_table["SCHEDULE_TOPIC_XXXX"].write_queue_nums,
        18
    );
    assert!(table.data_version.state_version > 0, "the term");
    assert!(all.ext.get("totalTopicNum").is_none(), "not in pages");

    broker.delete_topic("T").await;
    assert!(config_of(&broker, "T").await.is_none());
    assert_eq!(
        broker
            .ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "T")])
            .await
            .code,
        response::SUCCESS,
        "gone is gone"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_made_again_starts_at_zero() {
    let broker = TestBroker::start().await;
    broker.send("T", "old").await;
    broker.send("T", "old").await;
    broker
        .ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "T")])
        .await;
    let answer = broker.send("T", "new").await;
    assert_eq!(header::<SendMessageResponseHeader>(&answer).queue_offset, 0);
    let messages = records(&broker.pull("T", 0).await);
    assert_eq!((messages.len(), messages[0].body.as_str()), (1, "new"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_consumer_is_sent_to_the_start_of_a_topic_that_is_created_again() {
    let broker = TestBroker::start_with(with_console).await;
    broker.send("T", "old").await;
    for group in ["G", "stopped"] {
        broker.create_group(group).await;
        broker.commit(group, "T", 1).await;
    }
    let _consumer = Answering::start(&broker.addr(), "c1", NEW, silent).await;
    let preview = "DELETE /topics/T?preview=true";
    let preview = crate::console::change(broker.service(), preview, serde_json::json!({})).await;
    let warnings = preview["warnings"].to_string();
    assert!(warnings.contains("are connected: G."), "{warnings}");

    broker.delete_topic("T").await;
    for body in ["a", "b"] {
        broker.send("T", body).await;
    }
    // The consumer still has its old offset.
    broker.commit("G", "T", 1).await;
    assert_eq!(consume_from(&broker, "T", 0, 1).await, ["a", "b"]);
    let state = broker.service().set().state();
    assert_eq!(state.groups_with_offsets("T"), ["G"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_topics_are_refused() {
    let broker = TestBroker::start().await;
    let long = "x".repeat(128);
    type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], i32, &'a str);
    #[rustfmt::skip]
    let cases: Vec<Case<'_>> = vec![
        ("TBW102", &[], response::INVALID_PARAMETER, "is conflict with system topic"),
        ("DefaultCluster", &[], response::INVALID_PARAMETER, "is conflict with system topic"),
        ("a b", &[], response::INVALID_PARAMETER, "illegal characters"),
        ("", &[], response::INVALID_PARAMETER, "blank"),
        (&long, &[], response::INVALID_PARAMETER, "longer"),
        ("T", &[("topicFilterType", "X")], response::SYSTEM_ERROR, "topicFilterType = [X] value invalid"),
        ("T", &[("readQueueNums", "-4")], response::INVALID_PARAMETER, "queues"),
        ("T", &[("writeQueueNums", "99999999")], response::INVALID_PARAMETER, "queues"),
        ("T", &[("writeQueueNums", "four")], response::SYSTEM_ERROR, "writeQueueNums"),
        ("T", &[("perm", "9")], response::INVALID_PARAMETER, "perm"),
        ("T", &[("attributes", "+foo=bar")], response::SYSTEM_ERROR, "unsupported key: foo"),
        ("T", &[("attributes", "+message.type=MIXED")], response::INVALID_PARAMETER, "MIXED"),
    ];
    for (topic, changes, code, part) in cases {
        let answer = broker
            .ask(request::UPDATE_AND_CREATE_TOPIC, &creation(topic, changes))
            .await;
        assert_eq!(
            answer.code,
            code,
            "{topic} {changes:?}: {}",
            remark(&answer)
        );
        assert!(
            remark(&answer).contains(part),
            "{topic} {changes:?}: {}",
            remark(&answer)
        );
    }
    let answer = broker
        .ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "TBW102")])
        .await;
    answer.assert_code(response::INVALID_PARAMETER);
    broker
        .ask(request::DELETE_TOPIC_IN_BROKER, &[])
        .await
        .assert_code(response::INVALID_PARAMETER);
    let answer = broker
        .ask(request::GET_TOPIC_CONFIG, &[("topic", "Nope")])
        .await;
    answer.assert_is(
        response::TOPIC_NOT_EXIST,
        "No topic in this broker. topic: Nope",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_of_topics_are_all_or_none() {
    let broker = TestBroker::start().await;
    let list = |second: &str| {
        format!(
            r#"{{"topicConfigList":[{{"topicName":"L1","readQueueNums":2,"writeQueueNums":2,"perm":6}},
               {{"topicName":"{second}","readQueueNums":2,"writeQueueNums":2,"perm":6}}]}}"#
        )
    };
    let put = async |body: String| {
        broker
            .ask_with(request::UPDATE_AND_CREATE_TOPIC_LIST, &[], body)
            .await
    };
    put(list("TBW102"))
        .await
        .assert_code(response::INVALID_PARAMETER);
    assert!(config_of(&broker, "L1").await.is_none());
    put(list("L2")).await.assert_ok();
    assert!(config_of(&broker, "L1").await.is_some() && config_of(&broker, "L2").await.is_some());
    put("nonsense".into())
        .await
        .assert_code(response::SYSTEM_ERROR);
}

#[tokio::test(flavor = "multi_thread")]
async fn system_topics_are_listed() {
    let broker = TestBroker::start().await;
    let answer = broker
        .ask(request::GET_SYSTEM_TOPIC_LIST_FROM_BROKER, &[])
        .await;
    for topic in [
        "TBW102",
        "SCHEDULE_TOPIC_XXXX",
        "DefaultCluster",
        "RMQ_SYS_TRANS_HALF_TOPIC",
    ] {
        assert!(text(&answer).contains(topic), "{topic}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_of_topics_and_groups_are_deleted() {
    let broker = TestBroker::start().await;
    let client = &broker.client;
    for topic in ["A", "B", "C"] {
        broker.send(topic, "x").await;
        let group = format!(r#"{{"groupName":"G{topic}"}}"#);
        let create = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
        client.ask_with_ok(create, &[], group).await;
    }
    let state = broker.service().set().state();
    let left = || {
        let topics = ["A", "B", "C"].map(|topic| state.topic(topic).is_some());
        let groups = ["GA", "GB", "GC"].map(|group| state.group(group).is_some());
        (topics, groups)
    };
    let (topics, groups) = (
        request::DELETE_TOPIC_IN_BROKER_LIST,
        request::DELETE_SUBSCRIPTION_GROUP_LIST,
    );
    for (code, body) in [
        (topics, r#"{"topicList":[]}"#),
        (topics, r#"{"topicList":["A","SCHEDULE_TOPIC_XXXX"]}"#),
        (topics, r#"{"topicList":["A"," "]}"#),
        (groups, r#"{"groupNameList":[]}"#),
        (groups, r#"{"groupNameList":["GA",""]}"#),
    ] {
        let answer = client.ask_with(code, &[], body).await;
        assert_eq!(
            answer.code,
            response::INVALID_PARAMETER,
            "{body}: {:?}",
            answer.remark
        );
    }
    assert_eq!(left(), ([true; 3], [true; 3]), "all or none");
    for (code, body) in [
        (topics, r#"{"topicList":["A","C","A","none"]}"#),
        (
            groups,
            r#"{"groupNameList":["GA","GC"],"cleanOffset":true}"#,
        ),
    ] {
        let answer = client.ask_with(code, &[], body).await;
        assert_eq!(
            answer.code,
            response::SUCCESS,
            "{body}: {:?}",
            answer.remark
        );
    }
    assert_eq!(left(), ([false, true, false], [false, true, false]));
}
