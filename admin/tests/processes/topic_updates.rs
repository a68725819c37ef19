//! `updateTopic` and the console start from the settings that a topic has in other sets, and warn when keys will move.

use raftmq_testbed::programs::CONSOLE_PORT;
use serde_json::json;

use super::console_and_mqadmin::{settled, three_machines};
use super::*;

async fn update(machines: &LoopbackMachines, args: &str) -> String {
    let command = format!("updateTopic {args}");
    eventually(&command, async || {
        let (code, said) = machines.run(&command).await;
        (code == 0).then_some(said)
    })
    .await
}

/// The write queues and attributes that a topic has in every set.
async fn settings(machines: &LoopbackMachines, topic: &str) -> String {
    let (admin, mut all) = (machines.admin(), Vec::new());
    for set in admin
        .cluster_info()
        .await
        .unwrap()
        .broker_addr_table
        .values()
    {
        let addr = set.broker_addrs.values().next().unwrap();
        let read = async || admin.topic_config_at(addr, topic).await.ok()?;
        let config = eventually("the set has the topic", read).await;
        all.push(format!(
            "{} {:?}",
            config.write_queue_nums, config.attributes
        ));
    }
    all.dedup();
    all.join(" or ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn further_sets_get_the_settings_of_the_others() {
    let (mut machines, console) = three_machines().await;
    let fifo = r#"3 {"message.type": "FIFO"}"#;
    for topic in ["cli", "web"] {
        let create = format!("-b broker-b -t {topic} -r 3 -w 3 -a +message.type=FIFO");
        assert!(!update(&machines, &create).await.contains("mqadmin:"));
    }
    let perm = "updateTopicPerm -c DefaultCluster -t cli -p 4";
    eventually(perm, async || {
        (machines.run(perm).await.0 == 0).then_some(())
    })
    .await;
    update(&machines, "-b broker-b -t cli -a +reserve.time=5").await;
    let said = update(&machines, "-b broker-c -t cli -a -reserve.time").await;
    assert!(said.contains("to broker-c moves keys"), "{said}");
    // One set has this change already, and one lacks the topic.
    update(&machines, "-c DefaultCluster -t cli -a -reserve.time").await;
    assert_eq!(settings(&machines, "cli").await, fifo);
    // Now all sets have it. A mistyped name is still an error.
    update(&machines, "-c DefaultCluster -t cli -a -reserve.time").await;
    let mistyped = "updateTopic -c DefaultCluster -t cli -a -reserve";
    machines
        .until(mistyped, |output| output.contains("unsupported key"))
        .await;

    let (_, preview) = settled(console, "PUT /topics/web?preview=true", json!({})).await;
    assert_eq!(preview["warnings"][0]["code"], "spreadsOrder", "{preview}");
    settled(
        console,
        "PUT /topics/web",
        json!({"sets": ["broker-a", "broker-c"]}),
    )
    .await;
    assert_eq!(settings(&machines, "web").await, fifo);

    for place in ["-b broker-a", "-c DefaultCluster"] {
        update(
            &machines,
            &format!("{place} -t fixed -a +queue.type=SimpleCQ"),
        )
        .await;
    }
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_way_to_a_window_that_moves_keys_warns() {
    let (mut machines, console) = three_machines().await;
    let warning = "queue selectors do not keep the order";
    let change = async |args| update(&machines, &format!("-c DefaultCluster -t T {args}")).await;
    assert!(
        !change("-o true -a +duplicate.window=9")
            .await
            .contains(warning)
    );
    change("-r 9 -w 9").await;
    let conf = machines.done("updateOrderConf -m get -t T").await;
    assert!(change("-o false").await.contains(warning));
    assert!(conf.contains("broker-a:9;broker-b:9;broker-c:9"), "{conf}");

    let window = json!({"duplicateWindow": 9});
    let (_, preview) = settled(console, "PUT /topics/web?preview=true", window).await;
    assert!(preview.to_string().contains(warning), "{preview}");

    let file = tempfile::NamedTempFile::new().unwrap();
    let list = json!([{"topicName": "L", "attributes": {"+duplicate.window": "9"}}]);
    std::fs::write(&file, list.to_string()).unwrap();
    let command = format!(
        "updateTopicList -c DefaultCluster -f {}",
        file.path().display()
    );
    machines
        .until(&command, |said| said.contains(warning))
        .await;
    machines.stop_all();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_set_that_a_topic_moves_to_takes_sends_and_delivers_all_queues() {
    let machines = super::partial_changes::three_lone_sets().await;
    update(&machines, "-b b -t logs -r 4 -w 4 -p 4").await;
    update(&machines, "-b a -t logs -w 6").await;
    let topics = machines.admin().topics_at(&machines.addr(0)).await.unwrap();
    assert_eq!(
        (topics["logs"].read_queue_nums, topics["logs"].perm),
        (6, 6)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_order_configuration_has_all_sets_of_the_topic() {
    let machines = super::partial_changes::three_lone_sets().await;
    update(&machines, "-c DefaultCluster -t keys").await;
    let output = update(&machines, "-b b -t keys -o true").await;
    assert!(output.contains("orderConf=[a:8;b:8;c:8]"), "{output}");
}

const SPLIT: &str = "may be stored in both";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_tool_refuses_sets_that_do_not_share_message_groups() {
    let mut machines = idle_machines(2);
    let console = machines.ports[0] + CONSOLE_PORT;
    let with_console = format!("consolePort={console}");
    let peers = format!("raftPeers=n0-{}", machines.peer_addr(0));
    machines.start_as(0, &["brokerName=a", "raftSelfId=n0", &peers, &with_console]);
    machines.start_as(1, &["brokerName=b"]);
    super::partial_changes::until_masters(&machines, 2).await;
    update(&machines, "-c DefaultCluster -t plain").await;

    let file = tempfile::NamedTempFile::new().unwrap();
    let list = json!([{"topicName": "L", "attributes": {"+duplicate.window": "9"}}]);
    std::fs::write(&file, list.to_string()).unwrap();
    let path = file.path().display();
    for command in [
        "updateTopic -c DefaultCluster -t cli -a +message.type=FIFO",
        &format!("updateTopicList -c DefaultCluster -f {path}"),
    ] {
        let output = machines.refused(command).await;
        assert!(output.contains("same processes"), "{output}");
    }
    let (status, response) = settled(console, "PUT /topics/web", json!({"type": "FIFO"})).await;
    let is_explained = response.to_string().contains("same processes");
    assert!(status >= 400 && is_explained, "{status} {response}");
    for machine in 0..2 {
        let topics = machines.admin().topics_at(&machines.addr(machine)).await;
        let topics = topics.unwrap();
        let names = ["cli", "L", "web"];
        assert!(names.iter().all(|name| !topics.contains_key(*name)));
    }

    // One set does not know of the other while that is down.
    machines.stop(1);
    until_unregistered(&machines, &["b"]).await;
    update(&machines, "-b a -t W -a +duplicate.window=9").await;
    machines.stop(0);
    machines.start_as(1, &["brokerName=b"]);
    until_unregistered(&machines, &["a"]).await;
    update(&machines, "-b b -t W -a +duplicate.window=9").await;
    machines.start_as(0, &["brokerName=a", "raftSelfId=n0", &peers]);
    machines.until("check", |said| said.contains(SPLIT)).await;
    assert!(
        update(&machines, "-c DefaultCluster -t W -w 3")
            .await
            .contains(SPLIT)
    );

    let output = machines
        .done(&format!("addSet c --on {}", machines.addr(0)))
        .await;
    assert!(output.contains("c has 1 topic of"), "{output}");
    assert!(output.contains("run in other processes: W\n"), "{output}");

    update(&machines, "-b b -t W -w 0").await;
    let output = machines.run("check").await.1;
    assert!(!output.contains(SPLIT), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sets_of_the_same_processes_cause_no_warning_about_message_groups() {
    let (machines, _) = three_machines().await;
    for attribute in ["message.type=FIFO", "duplicate.window=9"] {
        let args = format!("-c DefaultCluster -t {} -a +{attribute}", &attribute[..7]);
        let output = update(&machines, &args).await + &machines.run("check").await.1;
        assert!(!output.contains(SPLIT), "{output}");
    }
}
