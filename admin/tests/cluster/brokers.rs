use crate::harness::{Cluster, DEAD};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn figures_and_settings() {
    let cluster = Cluster::start().await;
    let addr = cluster.addr();
    let status = cluster.out(&format!("brokerStatus -b {addr}"));
    assert!(
        status.contains("brokerVersionDesc               : V5_3_3\n"),
        "{status}"
    );
    let of_cluster = cluster.out("brokerStatus -c DefaultCluster");
    assert!(of_cluster.starts_with(&addr), "{of_cluster}");
    let all = cluster.json("brokerStatus -c DefaultCluster");
    assert_eq!(all[0]["runtimeInfo"]["diskFull"], "false");

    let change = format!("updateBrokerConfig -b {addr} -k maxMessageSize -v");
    let out = cluster.out(&format!("{change} 1048576"));
    assert_eq!(out, format!("update broker config success, {addr}\n"));
    let config = cluster.out("getBrokerConfig -c DefaultCluster");
    assert!(
        config.starts_with(&format!("============{addr}============\n")),
        "{config}"
    );
    let line = format!("{:<50}=  1048576", "maxMessageSize");
    assert!(config.lines().any(|l| l == line), "{config}");
    assert!(
        cluster
            .failure(&format!("{change} nonsense"))
            .contains("maxMessageSize")
    );
    assert!(
        cluster
            .failure("updateBrokerConfig -c DefaultCluster -k noSuchKey -v 1")
            .contains("noSuchKey")
    );

    for silent in ["brokerStatus", "getBrokerConfig", "brokerConsumeStats"] {
        let why = cluster.failure(&format!("{silent} -b {DEAD}"));
        assert!(why.contains("cannot connect"), "{why}");
        assert_eq!(cluster.run(silent).code, 2);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lags_and_rates() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 6).await;
    cluster.topic("unread", 1).await;
    cluster.out("updateSubGroup -c DefaultCluster -g billing");
    cluster.out("resetOffsetByTime -g billing -t orders -s 0 -y");
    let addr = cluster.addr();
    let stats = cluster.json(&format!("brokerConsumeStats -b {addr}"));
    assert_eq!(
        (&stats["diffTotal"], &stats["queues"][0]["diff"]),
        (&6.into(), &3.into())
    );
    let out = cluster.out(&format!("brokerConsumeStats -b {addr} -l 4"));
    assert!(out.ends_with("\n\nDiff Total: 6\n"), "{out}");
    assert_eq!(out.lines().count(), 3, "{out}");

    let rows = cluster.json("statsAll -t orders");
    let rows = rows.as_array().unwrap();
    assert_eq!(rows.len(), 1);
    assert_eq!(
        (&rows[0]["consumerGroup"], &rows[0]["accumulation"]),
        (&"billing".into(), &6.into())
    );
    let all = cluster.out("statsAll");
    let unread = all
        .lines()
        .find(|line| line.starts_with("unread "))
        .unwrap();
    assert!(unread.ends_with("NO_CONSUMER"), "{all}");
    assert_eq!(cluster.out("statsAll -t nosuch").lines().count(), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_without_brokers_is_no_empty_table() {
    let cluster = Cluster::empty().await;
    let why = format!(
        "mqadmin: no broker is registered at {}; brokers do not register before their set is formed\n",
        cluster.names_addr()
    );
    for args in [
        "clusterList",
        "raftStatus",
        "raftStatus -b broker-a",
        "statsAll",
        "consumerProgress",
    ] {
        let told = cluster.run(args);
        assert_eq!(
            (told.code, &told.out[..], &told.err),
            (1, "", &why),
            "{args}"
        );
    }
    assert_eq!(cluster.out("raftStatus --json"), "[]\n");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_given_in_place_of_something_else_is_named() {
    let cluster = Cluster::start().await;
    let addr = cluster.addr();
    let out = cluster.out("updateBrokerConfig -b broker-a -k maxMessageSize -v 1048576");
    assert_eq!(out, format!("update broker config success, {addr}\n"));
    assert_eq!(
        cluster.failure("getBrokerConfig -b broker-z"),
        "mqadmin: no broker set broker-z is registered; there is broker-a\n"
    );
    assert_eq!(
        cluster.failure(&format!("updateBrokerConfig -b {addr} -k brokerRoll -v x")),
        format!(
            "mqadmin: {addr} answered code 29: unknown setting brokerRoll; did you mean brokerRole?\n"
        )
    );
    let hint = "is a broker, not a name server: name servers usually listen on port 9876\n";
    assert_eq!(
        cluster.failure(&format!("clusterList -n {addr}")),
        format!("mqadmin: {addr} {hint}")
    );
    let told = cluster.run(&format!("check -n {addr}"));
    assert!(told.code == 2 && told.out.contains(hint), "{}", told.out);
    cluster.stop().await;
}
