//! Sets that are restored on other machines than those that founded them, and machines that start empty.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raftmq_remoting::body::{ClusterInfo, ConsumerData, HeartbeatData, RaftStatus};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::json;
use raftmq_testbed::cluster::loopback::{LoopbackMachines, TestProcess, address, first_port};

use crate::clusters::{at_peer_port, fill, in_backup};
use crate::harness::{Client, Send};
use crate::machines::{send, until_it_has, until_three_vote};
use crate::tool::{mqstore, patiently};

/// Backs a machine up until the copy of `set` has these messages. Returns the backup.
async fn back_up(
    machines: &LoopbackMachines,
    machine: usize,
    set: &str,
    sent: &[String],
) -> PathBuf {
    let backup = machines.dir.path().join("backup");
    patiently("the copied machine has applied all messages", async || {
        let ran = at_peer_port(machines, machine, "backup", Some(&backup));
        assert!(!ran.out.contains("1970-"), "{ran:#?}");
        ran.code == Some(0) && in_backup(&backup, set, sent)
    })
    .await;
    backup
}

fn restore(backup: &Path, set: &str, machines: &LoopbackMachines, machine: usize) {
    let (store, name) = (
        machines.store(machine),
        format!("--raft-self-id=n{machine}"),
    );
    let said = mqstore(&[&"restore", &backup, &store, &name, &"--set", &set]).good();
    assert!(!said.contains("1970-"), "{said}");
}

/// Starts a machine that was added to a cluster of three, as `docs/members.md` says.
fn start_fourth(machines: &LoopbackMachines, port: u16) -> TestProcess {
    let name_servers = [0, 1, 2].map(|machine| machines.name_server(machine));
    let line = [
        "-n",
        &name_servers.join(";"),
        "brokerName=broker-a",
        "raftSelfId=n3",
        &format!("listenPort={port}"),
        &format!("peerSecretFile={}", machines.secret.display()),
    ];
    TestProcess::broker(&machines.store(3), &line)
}

fn log(machines: &LoopbackMachines, machine: usize) -> String {
    std::fs::read_to_string(machines.store(machine).with_extension("log")).expect("a log")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_is_restored_on_an_added_machine_is_not_founded_again() {
    let mut machines = LoopbackMachines::start(3);
    let sent = fill(machines.port(0, 0), "broker-a").await;
    // The copy of a set that has applied nothing yet cannot be restored.
    let sent_to_c = fill(machines.port(0, 2), "broker-c").await;
    back_up(&machines, 0, "broker-c", &sent_to_c).await;
    let backup = back_up(&machines, 0, "broker-a", &sent).await;
    machines.kill_all();
    machines.delete_all_stores();
    // The machine that would found the sets starts empty, and the one with broker-a starts last. broker-b is lost.
    restore(&backup, "broker-a", &machines, 3);
    restore(&backup, "broker-c", &machines, 2);
    machines.start_all();
    patiently("the first machine has decided on both sets", async || {
        let log = log(&machines, 0);
        let decided = ["the set exists elsewhere", "the set is founded"];
        let counts = decided.map(|words| log.matches(words).count());
        counts.iter().sum::<usize>() >= 2
    })
    .await;
    assert!(!log(&machines, 0).contains("the set is founded"));

    let _fourth = start_fourth(&machines, first_port());
    for machine in 0..3 {
        until_it_has(machines.port(machine, 0), &sent).await;
    }
    std::fs::remove_file(machines.store(2).join("sets/broker-b/join-only")).unwrap();
    send(machines.port(0, 1), "founded anew").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_machines_create_no_set_while_an_added_machine_is_stopped_for_its_recovery() {
    let mut machines = LoopbackMachines::start(3);
    let sent = fill(machines.port(0, 0), "broker-a").await;
    let port = first_port();
    let fourth = start_fourth(&machines, port);
    // A pull would be forwarded to the leader. The entry that adds the replica follows the messages.
    patiently("the added machine has the whole log", async || {
        log(&machines, 3).contains(r#"learners=["n3#4"]"#)
    })
    .await;
    machines.kill_all();
    machines.delete_all_stores();
    for machine in 0..3 {
        machines.start_one(machine);
        let name_server = Client::new(&machines.name_server(machine));
        patiently("the name server knows the survivor", async || {
            let request = RemotingCommand::request(request::GET_BROKER_CLUSTER_INFO);
            let response = name_server.try_invoke(request).await;
            response.is_some_and(|response| {
                String::from_utf8_lossy(&response.body.to_bytes()).contains(&address(port))
            })
        })
        .await;
    }
    patiently("the first machine has found the survivor", async || {
        log(&machines, 0).contains("one of its members answers")
    })
    .await;

    drop(fourth);
    patiently("it still waits for the set", async || {
        log(&machines, 0).contains("is on another machine")
    })
    .await;
    let secret = format!("--peer-secret-file={}", machines.secret.display());
    mqstore(&[&"recover-alone", &machines.store(3), &secret, &"--yes"]).good();
    let _fourth = start_fourth(&machines, port);
    for machine in 0..3 {
        until_it_has(machines.port(machine, 0), &sent).await;
    }
}

/// Starts a rehearsal of `broker-a` with production's secret and these settings.
async fn rehearse(production: &LoopbackMachines, settings: &[&str]) -> LoopbackMachines {
    for _ in 0..32 {
        send(production.port(0, 0), &"x".repeat(128 << 10)).await;
    }
    let sent = fill(production.port(0, 0), "broker-a").await;
    let backup = back_up(production, 0, "broker-a", &sent).await;

    // At this rate, the joining replicas have production's membership for some seconds.
    let slow = [
        "haFlowControlEnable=true",
        "maxHaTransferByteInSecond=2097152",
    ];
    let mut rehearsal = LoopbackMachines::new(3, &[&slow[..], settings].concat());
    restore(&backup, "broker-a", &rehearsal, 0);
    rehearsal.start_all();
    rehearsal
}

#[tokio::test(flavor = "multi_thread")]
async fn the_consumers_of_a_rehearsal_do_not_join_the_groups_of_production() {
    let external = || format!("externalAddress={}", address(first_port()));
    let production = LoopbackMachines::start_with(3, &[external().as_str()]);
    let rehearsal = rehearse(&production, &[external().as_str()]).await;
    let data = HeartbeatData {
        client_id: "rehearsing".to_owned(),
        consumer_data_set: vec![ConsumerData {
            group_name: "G".to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let heartbeat = RemotingCommand::request(request::HEART_BEAT).with_body(json::to_bytes(&data));
    let consumer = Client::new(&rehearsal.addr(1));
    let observer = Client::new(&production.addr(0));
    let group = [("consumerGroup", "G")];
    let has_joined = async {
        loop {
            consumer.try_invoke(heartbeat.clone()).await;
            let members = observer
                .ask(request::GET_CONSUMER_LIST_BY_GROUP, &group)
                .await;
            if String::from_utf8_lossy(&members.body.to_bytes()).contains("rehearsing") {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        () = has_joined => panic!("production has the consumer of the rehearsal"),
        _ = until_three_vote(rehearsal.port(0, 0)) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_machines_that_copy_a_rehearsal_do_not_register_in_production() {
    let production = LoopbackMachines::start(3);
    let rehearsal = rehearse(&production, &[]).await;
    until_three_vote(rehearsal.port(0, 0)).await;
    for machine in 0..3 {
        let name_server = Client::new(&production.name_server(machine));
        let response = name_server
            .ask_ok(request::GET_BROKER_CLUSTER_INFO, &[])
            .await;
        let known = String::from_utf8_lossy(&response.body.to_bytes()).into_owned();
        let is_known = |addr: &String| known.contains(addr.as_str());
        assert!(!rehearsal.addrs().iter().any(is_known), "{known}");
        assert!(!log(&production, machine).contains("another set has this brokerName"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_time_name_servers_reach_a_new_replica_of_production_but_none_of_a_rehearsal() {
    let sites = [(); 2].map(|()| LoopbackMachines::with_name_server(0, &[]));
    // An address in both files, such as localhost:9876, lets the run-time value override both.
    let common = address(first_port());
    let file = |site: usize| format!("namesrvAddr={};{common}", sites[site].name_server(0));
    let mut production = LoopbackMachines::start_with(3, &[file(0).as_str()]);
    until_three_vote(production.port(0, 0)).await;
    let setting = format!("namesrvAddr={}", sites[0].name_server(0));
    let update = RemotingCommand::request(request::UPDATE_BROKER_CONFIG).with_body(setting.clone());
    Client::new(&production.addr(0))
        .until_code(update, response::SUCCESS)
        .await;
    let in_force = format!("setting {setting} ");

    let rehearsal = rehearse(&production, &[file(1).as_str()]).await;
    until_three_vote(rehearsal.port(0, 0)).await;
    for machine in 0..3 {
        assert!(!log(&rehearsal, machine).contains(&in_force));
    }
    drop(rehearsal);

    production.kill(2);
    production.delete_store(2);
    production.start_one(2);
    patiently("the new replica has the run-time value", async || {
        log(&production, 2).contains(&in_force)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_set_replaces_its_predecessor_which_keeps_its_messages() {
    let machines = LoopbackMachines::start(3);
    let mut sent = fill(machines.port(0, 0), "broker-a").await;
    let backup = back_up(&machines, 0, "broker-a", &sent).await;
    restore(&backup, "broker-a", &machines, 3);
    let port = first_port();
    let fourth = start_fourth(&machines, port);
    let restored = Client::new(&address(port));
    patiently("it says where empty replicas find it", async || {
        let asked = RemotingCommand::request(request::RAFT_STATUS);
        let answer = restored.try_invoke(asked).await;
        let status = answer.and_then(|a| json::from_slice(&a.body.to_bytes()).ok());
        let RaftStatus { replicas, .. } = status.unwrap_or_default();
        assert!(replicas.iter().all(|r| r.peer_addr == address(port + 1)));
        !replicas.is_empty()
    })
    .await;
    for machine in 0..3 {
        let name_server = Client::new(&machines.name_server(machine));
        patiently("each name server has chosen the restored set", async || {
            let asked = RemotingCommand::request(request::GET_BROKER_CLUSTER_INFO);
            let answer = name_server.try_invoke(asked).await;
            let info = answer.and_then(|a| json::from_slice(&a.body.to_bytes()).ok());
            let mut info: ClusterInfo = info.unwrap_or_default();
            let kept = info.broker_addr_table.remove("broker-a");
            let refused = info.refused_brokers.get("broker-a");
            kept.is_some_and(|set| set.broker_addrs.into_values().eq([address(port)]))
                && refused.is_some_and(|addrs| addrs.len() == 3)
        })
        .await;
    }
    let old = Client::new(&address(machines.port(1, 0)));
    patiently("the old set refuses sends", async || {
        let answer = old.try_invoke(Send::to("other").command()).await;
        let answer = answer.filter(|answer| answer.code == response::SERVICE_NOT_AVAILABLE);
        let remark = answer.and_then(|answer| answer.remark);
        remark.is_some_and(|remark| remark.contains("another set has this brokerName"))
    })
    .await;
    send(machines.port(1, 1), "the other sets serve").await;

    drop(fourth);
    send(machines.port(1, 0), "afterwards").await;
    sent.push("afterwards".to_owned());
    until_it_has(machines.port(1, 0), &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_machine_joins_without_a_warning_and_a_wiped_cluster_starts_anew() {
    let mut machines = LoopbackMachines::start(3);
    let sent = fill(machines.port(0, 0), "broker-a").await;
    until_it_has(machines.port(2, 0), &sent).await;
    machines.kill(2);
    std::fs::remove_dir_all(machines.store(2)).unwrap();
    machines.start_one(2);
    until_it_has(machines.port(2, 0), &sent).await;
    assert!(!log(&machines, 2).contains("another raftSelfId is needed"));

    machines.kill_all();
    machines.delete_all_stores();
    machines.start_all();
    until_three_vote(machines.port(0, 0)).await;
    send(machines.port(0, 0), "anew").await;
    until_it_has(machines.port(0, 0), &["anew".to_owned()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_gets_its_port_back_although_it_was_copied_from_another_machine() {
    let mut machines = LoopbackMachines::start(4);
    // broker-c is the second set of the first machine, and the third set of the third machine.
    let sent = fill(machines.port(0, 1), "broker-c").await;
    let backup = back_up(&machines, 2, "broker-c", &sent).await;
    machines.kill_all();
    machines.delete_all_stores();
    restore(&backup, "broker-c", &machines, 0);
    machines.start_one(0);
    until_it_has(machines.port(0, 1), &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_has_just_joined_does_not_delay_the_stop_of_the_leader() {
    let mut machines = LoopbackMachines::start_with(3, &["drainTimeout=90000"]);
    // The test must not be a client of the brokers itself.
    let name_server = Client::new(&machines.name_server(0));
    patiently("the first machine is the master", async || {
        let asked = RemotingCommand::request(request::GET_BROKER_CLUSTER_INFO);
        let answer = name_server.try_invoke(asked).await;
        let info = answer.and_then(|a| json::from_slice(&a.body.to_bytes()).ok());
        let mut info: ClusterInfo = info.unwrap_or_default();
        let set = info.broker_addr_table.remove("broker-a");
        set.is_some_and(|set| set.broker_addrs.get(&0) == Some(&machines.addr(0)))
    })
    .await;
    let _fourth = start_fourth(&machines, first_port());
    patiently("the added machine has joined", async || {
        log(&machines, 3).contains(r#"learners=["n3#4"]"#)
    })
    .await;
    let began = Instant::now();
    machines.stop(0);
    assert!(began.elapsed() < Duration::from_secs(45));
}
