use serde_json::json;

use crate::harness::{Cluster, DEAD};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_created_changed_listed_and_deleted() {
    let cluster = Cluster::start().await;
    let addr = cluster.addr();
    let out =
        cluster.out("updateTopic -c DefaultCluster -t orders -r 4 -w 4 -a +message.type=FIFO");
    assert!(
        out.starts_with(&format!(
            "create topic to {addr} success.\nTopicConfig [topicName=orders, "
        )),
        "{out}"
    );
    assert!(out.contains("message.type=FIFO"), "{out}");
    cluster.until("topicRoute -t orders", |told| told.code == 0);

    // Options that are left out keep their values.
    let out = cluster.out(&format!("updateTopic -b {addr} -t orders -p 4"));
    assert!(
        out.contains("readQueueNums=4, writeQueueNums=4, perm=R--"),
        "{out}"
    );
    cluster.until("topicRoute -t orders --json", |told| {
        told.out.contains(r#""perm":4"#)
    });
    let route = cluster.json("topicRoute -t orders");
    assert_eq!(route["queueDatas"][0]["writeQueueNums"], 4);
    let list = cluster.out("topicRoute -t orders -l");
    assert!(list.starts_with("#ClusterName    #BrokerName"), "{list}");
    assert_eq!(list.lines().count(), 4, "{list}");

    let names = cluster.out("topicList");
    assert!(names.lines().any(|line| line == "orders"), "{names}");
    let rows = cluster.json("topicList -c");
    let row = json!({"clusterName": "DefaultCluster", "topic": "orders"});
    assert!(rows.as_array().unwrap().contains(&row), "{rows}");

    let out = cluster.out("deleteTopic -c DefaultCluster -t orders");
    assert_eq!(
        out,
        "delete topic [orders] from cluster [DefaultCluster] success.\n\
         delete topic [orders] from NameServer success.\n"
    );
    assert_eq!(
        cluster.failure("topicRoute -t orders"),
        "mqadmin: there is no topic orders\n"
    );
    // A script is told, and goes on.
    let again = cluster.run("deleteTopic -c DefaultCluster -t orders");
    assert_eq!((again.code, again.out), (0, out));
    assert_eq!(again.err, "mqadmin: there is no topic orders\n");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordered_topic_is_known_to_the_name_servers() {
    let cluster = Cluster::start().await;
    let out = cluster.out("updateTopic -c DefaultCluster -t steps -r 3 -w 3 -o true");
    assert!(out.contains("orderConf=[broker-a:3]"), "{out}");
    cluster.until("topicRoute -t steps --json", |told| {
        told.out.contains(r#""orderTopicConf":"broker-a:3""#)
    });
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_show_how_far_they_reach() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 5).await;
    let out = cluster.out("topicStatus -t orders");
    assert!(
        out.starts_with("#Broker Name  #QID  #Min Offset  #Max Offset"),
        "{out}"
    );
    assert!(out.contains("\nTopic Put TPS: "), "{out}");
    let status = cluster.json("topicStatus -t orders -c DefaultCluster");
    let queues = status["queues"].as_array().unwrap();
    let written: i64 = queues
        .iter()
        .map(|q| q["maxOffset"].as_i64().unwrap())
        .sum();
    assert_eq!((queues.len(), written), (2, 5));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_done_is_said() {
    let cluster = Cluster::start().await;
    for (args, why) in [
        ("topicStatus -t nosuch", "there is no topic nosuch"),
        ("topicRoute -t nosuch -l", "there is no topic nosuch"),
        (
            "topicStatus -t TBW102 -c X",
            "no topic TBW102 in the cluster X",
        ),
        (
            "updateTopic -c X -t orders",
            "no cluster X; there is DefaultCluster",
        ),
        ("deleteTopic -c X -t orders", "cluster X"),
        ("updateTopic -c DefaultCluster -t TBW102", "code 29"),
        (
            &format!("updateTopic -b {DEAD} -t orders"),
            "cannot connect",
        ),
    ] {
        let err = cluster.failure(args);
        assert!(
            err.starts_with("mqadmin: ") && err.contains(why),
            "{args}: {err}"
        );
    }
    for wrong in [
        "topicStatus",
        "updateTopic -t orders",
        "updateTopic -t orders -b a:1 -c X",
        "updateTopic -t orders -c X -r many",
        "deleteTopic -t orders",
        "topicList -i 0",
    ] {
        assert_eq!(cluster.run(wrong).code, 2, "{wrong}");
    }
    cluster.stop().await;
}
