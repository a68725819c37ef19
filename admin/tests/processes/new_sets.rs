//! A new set gets the settings of the others, and their consumer groups miss none of its messages.

use raftmq_client::Admin;
use raftmq_remoting::body::MessageQueue;

use super::{Administered, two_sets};

/// The queues of a set in which billing has an offset for logs, each with the offset.
async fn offsets(admin: &Admin, addr: &str) -> Vec<(i32, i64)> {
    if !admin
        .groups_of_topic_at(addr, "logs")
        .await
        .unwrap()
        .contains("billing")
    {
        return Vec::new();
    }
    let set = admin.raft_status(addr).await.unwrap().set;
    let mut found = Vec::new();
    for id in 0..2 {
        let queue = MessageQueue::new("logs", &set, id);
        let offset = admin.consumer_offset("billing", &queue).await.unwrap();
        found.extend(offset.map(|offset| (id, offset)));
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_set_gets_settings_modes_and_offsets() {
    let mut machines = two_sets().await;
    let addrs = machines.addrs();
    let admin = machines.admin();
    for command in [
        "updateTopic -b a -t logs -r 2 -w 2",
        "updateSubGroup -c DefaultCluster -g billing",
        "resetOffsetByTime -g billing -t logs -s 0 -y",
        "setConsumeMode -c DefaultCluster -t logs -g billing -m POP",
        "updateBrokerConfig -c DefaultCluster -k fileReservedTime -v 720",
        "updateBrokerConfig -c DefaultCluster -k raftReplicas -v 1",
        "updateBrokerConfig -b a -k raftReplicas -v 3",
        "updateBrokerConfig -b a -k enablePropertyFilter -v true",
    ] {
        machines.done(command).await;
    }
    // Differences that may be intended leave the exit status alone.
    machines.until("check", |said| !said.contains("WARN")).await;
    let said = machines.done("check").await;
    for line in [
        "mqadmin updateTopic -b x -t logs -r 2 -w 2\n",
        "mqadmin updateBrokerConfig -b x -k enablePropertyFilter -v true\n",
    ] {
        assert!(said.contains(line), "{line}: {said}");
    }
    // The set x shares no process with a.
    machines.done("updateTopic -b x -t logs -r 2 -w 2").await;
    assert_eq!(offsets(&admin, &addrs[3]).await, [(0, 0), (1, 0)]);

    let said = machines.done(&format!("addSet b --on {}", addrs[3])).await;
    for line in [
        "b has fileReservedTime=720\n",
        "enablePropertyFilter is not copied",
    ] {
        assert!(said.contains(line), "{line}: {said}");
    }
    let b = machines.status("b").await.replicas.remove(0).client_addr;
    let settings = admin.broker_config(&b).await.unwrap();
    let values = ["fileReservedTime", "enablePropertyFilter", "raftReplicas"];
    assert_eq!(values.map(|key| &settings[key]), ["720", "false", "0"]);
    assert_eq!(admin.consume_modes_at(&b).await.unwrap().len(), 1);
    assert_eq!(offsets(&admin, &b).await, [(0, 0), (1, 0)]);

    // As an older program leaves a set. The command that check names repairs it.
    let forget = [("fileReservedTime", "")];
    admin.update_broker_config(&b, &forget).await.unwrap();
    let said = machines.refused("check").await;
    let warning = said
        .lines()
        .find(|line| line.starts_with("WARN  b has fileReservedTime=72,"));
    let (_, repair) = warning.expect(&said).split_once("mqadmin ").unwrap();
    machines.done(repair).await;
    machines.until("check", |said| !said.contains("WARN")).await;
    machines.stop_all();
}
