//! Commands whose input or effect is not what the operator meant.

use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand, request_code};
use serde_json::json;

use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_rights_and_quotas_are_named() {
    let cluster = Cluster::with_users().await;
    let addr = cluster.addr();
    cluster.out("createUser -c DefaultCluster -u shop -p secret --allow Topic:orders,Group:g");
    let acl = "createAcl -c DefaultCluster -s User:shop -d Allow";
    cluster.out(&format!("{acl} -r Group:g -a Get,sub,Pub"));
    let done = cluster.run(&format!("{acl} -r topic:orders -a Get,Pub"));
    assert_eq!(done.out, format!("create acl to {addr} success.\n"));
    assert_eq!(
        (done.code, done.err),
        (
            0,
            format!(
                "mqadmin: {addr}: removed `Allow Sub` of User:shop on Topic:orders, which now has `Allow Get,Pub`\n"
            )
        )
    );

    let quotas = "updateBrokerConfig -c DefaultCluster -k quotas -v";
    cluster.out(&format!("{quotas} Topic:a=5/s;Topic:b=5/s;User:u=1/s"));
    cluster.until("getBrokerConfig -c DefaultCluster", |done| {
        done.out.contains("Topic:a=5/s")
    });
    let done = cluster.run(&format!("{quotas} Topic:b=5/s;Topic:c=5/s;User:u=2/s"));
    assert_eq!(done.out, format!("update broker config success, {addr}\n"));
    assert_eq!(
        done.err,
        "mqadmin: broker-a: the new value removes or replaces these quotas: Topic:a=5/s;User:u=1/s\n"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn input_that_would_be_misread_is_refused() {
    let cluster = Cluster::empty().await;
    for (command, list, why) in [
        (
            "updateTopicList",
            json!([{"topicName": "a", "read_queue_nums": 2}, {"topicName": "b", "readQueueNum": 2, "atributes": {}}]),
            "topic b has unknown fields: atributes, readQueueNum.",
        ),
        (
            "importMetadata",
            json!({"topicConfigTable": {"t": {"prem": 4}}, "rocketmqVersion": "V5_3_3"}),
            "topic t has unknown fields: prem.",
        ),
        (
            "updateSubGroupList",
            json!([{"groupName": "g", "groupRetryPolicy": {"exponentialRetryPolicy": {"inital": 1}}}]),
            "group g has unknown fields: groupRetryPolicy.exponentialRetryPolicy.inital.",
        ),
    ] {
        let file = cluster.file("list", &list.to_string());
        let error = cluster.failure(&format!("{command} -c DefaultCluster -f {file}"));
        assert!(error.contains(why), "{error}");
    }

    for command in ["resetOffsetByTime -g g -t T -s", "printMsg -t T -b"] {
        let done = cluster.run(&format!("{command} 1800000000"));
        assert_eq!(done.code, 2, "{}", done.err);
        assert!(done.err.contains("1800000000000"), "{}", done.err);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_line_of_the_profile_is_used_or_named() {
    let cluster = Cluster::empty().await;
    let run = |variable: &str, path: &str| {
        let mut command = cluster.command("getNamesrvConfig");
        let done = command.env(variable, path).output().unwrap();
        (done.status.code(), String::from_utf8(done.stderr).unwrap())
    };
    let text = "accessKey: a\nsecretKey: b\ncafile: ca.pem\n";
    let file = cluster.file("admin.yml", text);
    let (code, error) = run("RAFTMQ_CREDENTIALS", &file);
    assert_eq!(code, Some(2), "{error}");
    assert!(
        error.contains("admin.yml: line 3 has the unknown key cafile"),
        "{error}"
    );

    // RocketMQ's tools share this file, and ignore other keys.
    let home = file.strip_suffix("admin.yml").unwrap();
    std::fs::create_dir(format!("{home}conf")).unwrap();
    cluster.file("conf/tools.yml", text);
    let (code, warning) = run("ROCKETMQ_HOME", home);
    assert_eq!(code, Some(0), "{warning}");
    assert_eq!(warning.matches("tools.yml: line 3").count(), 1, "{warning}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_that_the_consumers_ignore_is_reported() {
    let cluster = Cluster::start_with(|config| config.server_side_reset = false).await;
    cluster.topic("orders", 4).await;
    cluster.out("updateSubGroup -c DefaultCluster -g billing");
    let consumer = RemotingClient::new(ClientOptions::default(), None);
    let heartbeat = json!({"clientID": "c", "consumerDataSet": [{
        "groupName": "billing", "consumeType": "CONSUME_ACTIVELY", "messageModel": "CLUSTERING",
        "subscriptionDataSet": [{"topic": "orders", "subString": "*"}],
    }]});
    let heartbeat =
        RemotingCommand::request(request_code::HEART_BEAT).with_body(heartbeat.to_string());
    let commit = |queue: &'static str| {
        RemotingCommand::request(request_code::UPDATE_CONSUMER_OFFSET)
            .with_ext("consumerGroup", "billing")
            .with_ext("topic", "orders")
            .with_ext("queueId", queue)
            .with_ext("commitOffset", "1")
    };
    for mut request in [heartbeat, commit("0"), commit("1")] {
        request.version = 400;
        let (addr, limit) = (cluster.addr(), std::time::Duration::from_secs(60));
        let response = consumer.invoke(&addr, request, limit).await.unwrap();
        assert_eq!(response.code, 0, "{:?}", response.remark);
    }
    let done = cluster.run("resetOffsetByTime -g billing -t orders -s 0 -y");
    assert_eq!(
        (done.code, done.out.lines().count()),
        (0, 3),
        "{}",
        done.err
    );
    let measured = "queue 0 of broker-a was reset from 1 to 0, and is at 1";
    assert!(done.err.contains(measured), "{}", done.err);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_by_key_says_when_it_lists_only_some_messages() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 0).await;
    for _ in 0..3 {
        cluster.out("sendMessage -t orders -k k -p body");
    }
    cluster.until("queryMsgByKey -t orders -k k", |done| {
        done.out.lines().count() == 4 && done.err.is_empty()
    });
    let done = cluster.run("queryMsgByKey -t orders -k k -m 2");
    assert_eq!((done.code, done.out.lines().count()), (0, 3));
    assert!(
        done.err.contains("broker-a has more messages"),
        "{}",
        done.err
    );

    let other = cluster.file("other", "{\"msgId\": \"1\", \"topic\": \"orders\"}\n");
    let mut resend = cluster.command("resendMessages -b broker-a");
    let done = resend.stdin(std::fs::File::open(other).unwrap()).output();
    let error = String::from_utf8(done.unwrap().stderr).unwrap();
    assert!(
        error.contains("the input is not from mqstore dump"),
        "{error}"
    );
    cluster.stop().await;
}
