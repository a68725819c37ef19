use std::collections::BTreeMap;
use std::io::Read;

use flate2::read::GzDecoder;
use raftmq_broker::Config;
use raftmq_broker::config::MetricsExporter;
use raftmq_testbed::system::free_port::free_port;
use serde_json::{Value, json};

use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_and_groups_move_to_another_cluster() {
    let (old, new) = (Cluster::start().await, Cluster::start().await);
    old.out("updateTopic -c DefaultCluster -t steps -r 4 -w 4 -a +message.type=FIFO");
    old.out("updateSubGroup -c DefaultCluster -g billing -r 5");
    let folder = old.file("x", "").trim_end_matches('x').to_owned() + "export";
    for place in ["-c DefaultCluster", "-b broker-a"] {
        let out = old.out(&format!("exportMetadata {place} -f {folder}"));
        assert_eq!(out, format!("export {folder}/metadata.json success\n"));
        let file = format!("{folder}/metadata.json");
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(
            !text.contains("TBW102") && !text.contains("TOOLS_CONSUMER"),
            "{text}"
        );

        let import = format!("importMetadata -c DefaultCluster -f {file}");
        let plan = new.out(&format!("{import} --dry-run"));
        assert_eq!(
            plan,
            "steps\nbilling\n1 topic and 1 consumer group for 1 broker set\n"
        );
        new.out(&import);
        new.until("topicRoute -t steps", |told| told.code == 0);
        let groups = new.json("getConsumerConfig -g billing");
        assert_eq!(groups[0]["config"]["retryMaxTimes"], 5);
        // The attribute cannot be set by chance: without it a topic is a NORMAL one.
        let topics = new.json("exportMetadata -b broker-a -t");
        let steps = &topics["topicConfigTable"]["steps"];
        assert_eq!(
            (
                &steps["readQueueNums"],
                &steps["attributes"]["message.type"]
            ),
            (&4.into(), &"FIFO".into())
        );
        new.out("deleteTopic -c DefaultCluster -t steps");
        new.out("deleteSubGroup -c DefaultCluster -g billing");
    }
    let why = new.failure("importMetadata -c DefaultCluster -f /nosuch");
    assert!(why.starts_with("mqadmin: /nosuch: "), "{why}");
    old.stop().await;
    new.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_in_files_are_created_all_or_none() {
    let cluster = Cluster::start().await;
    let good =
        json!([{"topicName": "a", "readQueueNums": 3, "writeQueueNums": 3}, {"topicName": "b"}]);
    let file = cluster.file("topics", &good.to_string());
    let out = cluster.out(&format!("updateTopicList -b broker-a -f {file}"));
    assert!(out.starts_with("submit batch of topic config to "), "{out}");
    cluster.until("topicRoute -t a --json", |told| {
        told.out.contains("\"readQueueNums\":3")
    });
    let bad = json!([{"topicName": "c"}, {"topicName": "no such name"}]);
    let file = cluster.file("bad", &bad.to_string());
    let why = cluster.failure(&format!("updateTopicList -b broker-a -f {file}"));
    assert!(why.contains("illegal characters"), "{why}");
    assert_eq!(cluster.run("topicRoute -t c").code, 1);
    for (text, what) in [
        ("{}", "expected"),
        ("[]", "empty"),
        (r#"[{"a":1}]"#, "topic 1 has no topicName"),
    ] {
        let file = cluster.file("wrong", text);
        let why = cluster.failure(&format!("updateTopicList -b broker-a -f {file}"));
        assert!(why.contains(what), "{why}");
    }
    let groups = json!([{"groupName": "billing", "retryMaxTimes": 3}]);
    let file = cluster.file("groups", &groups.to_string());
    cluster.out(&format!("updateSubGroupList -c DefaultCluster -f {file}"));
    let config = cluster.out("getConsumerConfig -g billing");
    assert!(config.contains("=  3\n"), "{config}");

    let configs = cluster.json("exportConfigs -c DefaultCluster");
    assert_eq!(
        configs["brokerConfigs"]["broker-a"]["brokerName"],
        "broker-a"
    );
    assert_eq!(
        configs["clusterScale"],
        json!({"namesrvSize": 1, "masterBrokerSize": 1, "slaveBrokerSize": 0})
    );
    let metrics = cluster.json("exportMetrics -c DefaultCluster");
    let quota = &metrics["evaluateReport"]["broker-a"]["runtimeQuota"];
    assert_eq!(
        (&quota["topicSize"], &quota["groupSize"]),
        (&2.into(), &1.into())
    );
    cluster.stop().await;
}

/// The files of a `.tar.gz` by name.
fn unpacked(path: &str) -> BTreeMap<String, String> {
    let file = std::fs::File::open(path).unwrap();
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    let mut files = BTreeMap::new();
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let name = entry.path().unwrap().to_string_lossy().into_owned();
        let mut text = String::new();
        entry.read_to_string(&mut text).unwrap();
        let (_, name) = name.split_once('/').unwrap();
        files.insert(name.to_owned(), text);
    }
    files
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bundle_has_everything_but_passwords() {
    const SECRETS: [&str; 4] = [
        "root-secret",
        "inner-hidden",
        "peer-0123456789-0123456789",
        "key-of-passwords-42",
    ];
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_string_lossy().into_owned()
    };
    let (peer, key) = (file("peer", SECRETS[2]), file("key", SECRETS[3]));
    let inner = r#"{"accessKey":"inner","secretKey":"inner-hidden"}"#;
    let cluster = Cluster::with_users_and("root-secret", |config: &mut Config| {
        config.inner_client = inner.parse().unwrap();
        config.peer_secret_file = peer.clone();
        config.password_key_file = key.clone();
        config.metrics_exporter = MetricsExporter::Prom;
        config.http_port = free_port();
    });
    let cluster = cluster.await;
    let archive = dir.path().join("b.tar.gz").to_string_lossy().into_owned();
    let out = cluster.json(&format!("bundle -f {archive}"));
    let files = unpacked(&archive);
    let place = format!("brokers/broker-a-{}", cluster.addr().replace(':', "_"));
    for (name, wanted) in [
        ("check.txt", "leads broker-a"),
        (&format!("{place}/raftStatus.json"), "\"voters\""),
        (&format!("{place}/settings.txt"), "maxMessageSize="),
        (&format!("{place}/brokerStatus.txt"), "commitLogMaxOffset="),
        (&format!("{place}/metrics.txt"), "raftmq_raft_term"),
        ("README.txt", "no password"),
    ] {
        let text = files
            .get(name)
            .unwrap_or_else(|| panic!("no {name}: {out}"));
        assert!(text.contains(wanted), "{name}: {text}");
    }
    for (name, text) in &files {
        for secret in SECRETS {
            assert!(!text.contains(secret), "{name} has {secret}");
        }
    }
    let again = cluster.failure(&format!("bundle -f {archive}"));
    assert!(again.contains("exists"), "nothing is overwritten: {again}");
    assert_eq!(out["parts"], Value::from(files.len() - 1));
    cluster.stop().await;
}
