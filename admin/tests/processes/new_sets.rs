//! A new set gets the settings of the others, and their consumer groups miss none of its messages.

use std::ffi::OsStr;
use std::process::Command;

use raftmq_client::Admin;
use raftmq_remoting::body::{MessageQueue, RaftStatus};
use raftmq_testbed::cluster::loopback::LoopbackMachines;
use raftmq_testbed::cluster::own_bin_dir;

use super::console_and_mqadmin::three_machines;
use super::partial_changes::{assert_has, until_masters};
use super::{Administered, eventually, idle_machines, two_sets};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_set_does_not_end_the_order_of_queue_selectors() {
    let mut machines = idle_machines(1);
    let peers = format!("raftPeers=n0-{}", machines.peer_addr(0));
    machines.start_as(0, &["brokerName=a", "raftSelfId=n0", &peers]);
    until_masters(&machines, 1).await;
    for topic in ["logs", "keys -a +duplicate.window=60"] {
        let create = format!("updateTopic -c DefaultCluster -t {topic}");
        machines.done(&create).await;
    }
    let add = |set| format!("addSet {set} --on {}", machines.addr(0));
    let output = machines.done(&add("b")).await;
    assert_has(
        &output,
        &["b has 1 topic of", "queue selectors", ": keys\n"],
    );
    until_masters(&machines, 2).await;
    assert_has(
        &machines.run("check").await.1,
        &["b lacks", "queue selectors"],
    );

    let (_, rest) = output.split_once("mqadmin ").unwrap();
    let spread = machines.done(rest.lines().next().unwrap()).await;
    assert_has(&spread, &["queue selectors do not keep the order on keys"]);
    // The ids choose the queues already, so a third set changes nothing.
    assert_has(&machines.done(&add("c")).await, &["c has 2 topics of"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_set_is_filled_only_when_it_has_its_version() {
    let mut machines = idle_machines(1);
    let peers = format!("raftPeers=n0-{}", machines.peer_addr(0));
    // On a busy machine, the default time can be too short for the version, too.
    let no_wait = "waitingRoomMs=0";
    machines.start_as(0, &["brokerName=a", "raftSelfId=n0", &peers, no_wait]);
    until_masters(&machines, 1).await;
    let broadcast = "updateSubGroup -c DefaultCluster -g all --attributes +delivery.mode=broadcast";
    machines
        .until(broadcast, |output| output.contains("success"))
        .await;
    for set in ["b", "c", "d"] {
        let add = format!("addSet {set} --on {}", machines.addr(0));
        machines.done(&add).await;
        let addr = machines.status(set).await.replicas.remove(0).client_addr;
        let groups = machines.admin().groups_at(&addr).await.unwrap();
        assert_eq!(groups["all"].attributes["delivery.mode"], "broadcast");
    }
}

fn mqstore(args: &[&dyn AsRef<OsStr>]) -> std::process::Output {
    let mut command = Command::new(own_bin_dir().unwrap().join("mqstore"));
    command.args(args).output().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_set_gets_its_replicas_back_by_the_command_that_added_it() {
    let (mut machines, _) = three_machines().await;
    let add = format!("addSet later --on {}", machines.addrs().join(","));
    machines.done("updateTopic -c DefaultCluster -t logs").await;
    machines.done(&add).await;
    let send = "sendMessage -t logs -p restored -b later -i 0";
    machines.until(send, |out| out.contains("SEND_OK")).await;
    let sent = machines.status("later").await.replicas;
    let sent = sent.iter().map(|one| one.applied_index).max().unwrap();
    let until_three_have_it = async |machines: &LoopbackMachines| {
        eventually("three voters have the message", async || {
            let (_, json) = machines.run("raftStatus --json -b later").await;
            let set: RaftStatus = serde_json::from_str(&json).ok()?;
            let have_it = set.replicas.iter().all(|one| one.applied_index >= sent);
            (set.voters.len() == 3 && have_it).then_some(())
        })
        .await;
    };
    until_three_have_it(&machines).await;

    let (backup, peer) = (machines.dir.path().join("backup"), machines.peer_addr(0));
    let secret = &machines.secret;
    let done = mqstore(&[&"backup", &peer, &backup, &"--peer-secret-file", secret]);
    assert!(done.status.success(), "{done:?}");
    machines.kill_all();
    machines.delete_all_stores();
    let done = mqstore(&[&"restore", &backup, &machines.store(0)]);
    assert!(done.status.success(), "{done:?}");
    machines.start_all();

    let is_warning = |line: &&str| line.contains("later: 1 voter instead of 3");
    let warning = eventually("check warns of the single copy", async || {
        let (_, output) = machines.run("check").await;
        output.lines().find(is_warning).map(str::to_owned)
    })
    .await;
    machines
        .until(&add, |out| out.contains("later has 0 topics"))
        .await;
    until_three_have_it(&machines).await;
    machines
        .until("printMsg -t logs", |out| out.contains("restored"))
        .await;
    assert_has(&warning, &["`mqadmin addSet`, repeat that command"]);
}
