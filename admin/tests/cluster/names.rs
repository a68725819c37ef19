use serde_json::json;

use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_leave_a_set_and_come_back() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 0).await;
    let names = cluster.names_addr();
    let wiped = cluster.run("wipeWritePerm -b broker-a");
    assert_eq!(wiped.code, 0);
    for limit in ["gRPC", "restarts", "-k brokerPermission -v 4"] {
        assert!(wiped.err.contains(limit), "{limit}: {}", wiped.err);
    }
    let out = wiped.out;
    let said = format!("wipe write perm of broker[broker-a] in name server[{names}] OK, ");
    assert!(out.starts_with(&said), "{out}");
    let perm = |wanted: i64| {
        cluster.until("topicRoute -t orders --json", |told| {
            told.out.contains(&format!("\"perm\":{wanted}"))
        });
    };
    perm(4);
    for command in ["sendMessage -t orders -p x", "checkMsgSendRT -t orders"] {
        let why = cluster.failure(command);
        assert!(why.contains("read-only"), "{why}");
    }
    let out = cluster.out("addWritePerm -b broker-a");
    assert!(
        out.starts_with("add write perm of broker[broker-a]"),
        "{out}"
    );
    perm(6);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pairs_and_settings_of_name_servers_change() {
    let cluster = Cluster::start().await;
    cluster.out("updateKvConfig -s ORDER_TOPIC_CONFIG -k steps -v broker-a:4");
    let out = cluster.out("updateOrderConf -t steps -m get");
    assert_eq!(
        out,
        "get orderConf success. topic=[steps], orderConf=[broker-a:4]\n"
    );
    cluster.out("updateOrderConf -t steps -m put -v broker-a:2");
    let out = cluster.out("updateOrderConf -t steps -m get");
    assert!(out.contains("[broker-a:2]"), "{out}");
    cluster.out("deleteKvConfig -s ORDER_TOPIC_CONFIG -k steps");
    let why = cluster.failure("updateOrderConf -t steps -m get");
    assert_eq!(why, "mqadmin: steps has no orderConf\n");
    let why = cluster.failure("updateOrderConf -t steps -m put -v nonsense");
    assert!(why.contains("is no broker-a:4;broker-b:4"), "{why}");

    let settings = cluster.out("getNamesrvConfig");
    let heading = format!("============{}============\n", cluster.names_addr());
    assert!(settings.starts_with(&heading), "{settings}");
    let out = cluster.out("updateNamesrvConfig -k orderMessageEnable -v false");
    assert_eq!(
        out,
        "update name server config success!\norderMessageEnable : false\n"
    );
    let settings = cluster.json("getNamesrvConfig");
    assert_eq!(settings[0]["config"]["orderMessageEnable"], json!("false"));
    let why = cluster.failure("updateNamesrvConfig -k noSuchKey -v 1");
    assert!(why.contains("noSuchKey"), "{why}");
    cluster.stop().await;
}

/// RocketMQ's tool reads long options behind one dash, and sub-commands in any case.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn arguments_are_spelled_as_for_the_java_tool() {
    let cluster = Cluster::start().await;
    let out = cluster.out("UPDATETOPIC -clusterName DefaultCluster -topic orders -readQueueNums 3");
    assert!(out.contains("readQueueNums=3"), "{out}");
    cluster.until("topicRoute -t orders", |told| told.code == 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controllers_questions_go_to_the_set() {
    let cluster = Cluster::start().await;
    let addr = cluster.addr();
    let out = cluster.out("getSyncStateSet -a 127.0.0.1:9878 -b broker-a");
    assert!(out.contains(&format!("#MasterAddr\t{addr}\n")), "{out}");
    assert!(out.contains("#SyncStateSetNums\t1\n"), "{out}");
    let why = cluster.failure("electMaster -a 127.0.0.1:9878 -b 9 -bn broker-a -c DefaultCluster");
    assert_eq!(why, "mqadmin: broker-a has no replica with the id 9\n");
    cluster.stop().await;
}
