//! `removeSet` drains a set, and that set never comes back.

use raftmq_client::admin::{BrokerSet, removal};
use raftmq_remoting::body::RemovedSet;
use raftmq_remoting::{RemotingCommand, request_code};
use raftmq_testbed::cluster::loopback::address;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::console_and_mqadmin::three_machines;
use super::partial_changes::{
    assert_has, start_x, three_lone_sets, until_masters, with_a_set_down,
};
use super::*;

async fn send(machines: &LoopbackMachines, topic: &str, sys_flag: &str, properties: &str) {
    let fields = [
        ("a", "PG"),
        ("b", topic),
        ("c", "TBW102"),
        ("d", "1"),
        ("e", "0"),
        ("f", sys_flag),
        ("g", "0"),
        ("h", "0"),
        ("i", properties),
    ];
    let request =
        RemotingCommand::request(request_code::SEND_MESSAGE_V2).with_body(b"body".to_vec());
    let request = fields.into_iter().fold(request, |request, (name, value)| {
        request.with_ext(name, value)
    });
    machines
        .admin()
        .call(&machines.addr(0), request)
        .await
        .unwrap();
}

/// Waits until a process holds exactly these sets. Its second set must be one of them.
async fn until_holds(machines: &LoopbackMachines, machine: usize, sets: &[&str]) {
    let (admin, addr) = (machines.admin(), address(machines.port(machine, 1)));
    eventually("the process holds the remaining sets", async || {
        let held = admin.process_status(&addr).await.ok()?.sets;
        held.iter()
            .map(|replica| &replica.set)
            .eq(sets)
            .then_some(())
    })
    .await;
}

/// Leaves the cluster as a run does that was interrupted long ago, right after its first record.
async fn record_in_second_set(machines: &LoopbackMachines, name: &str) {
    let mut record = RemovedSet::default();
    (record.name, record.cluster_id, record.removed_ms) =
        (name.to_owned(), machines.status(name).await.cluster_id, 1);
    let (admin, second) = (
        machines.admin(),
        [BrokerSet::alone(&address(machines.port(0, 1)))],
    );
    eventually("the record is stored", async || {
        removal::record(&admin, &second, &record)
            .await
            .accepted
            .pop()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_stays_while_anything_needs_it() {
    let machines = three_lone_sets().await;
    assert_has(
        &machines.refused("removeSet z -y").await,
        &["there is no set z"],
    );
    machines
        .done("updateTopic -c DefaultCluster -t fifo -a +message.type=FIFO")
        .await;
    let output = machines.refused("removeSet a -y --accept-data-loss").await;
    assert_has(&output, &["nothing was changed", "ordered topic", ": fifo"]);
    for (_, step) in output
        .lines()
        .filter(|line| line.contains("TOPIC"))
        .filter_map(|line| line.split_once("mqadmin "))
    {
        machines
            .done(&step.replace("TOPIC", "fifo").replace("SET", "b"))
            .await;
    }
    machines.done("updateTopic -b a -t own").await;
    assert_has(
        &machines.refused("removeSet a -y").await,
        &["only a serves these topics: own"],
    );
    machines.done("updateSubGroup -c DefaultCluster -g g").await;
    for topic in ["own", "logs", "%RETRY%g", "%DLQ%g"] {
        machines
            .done(&format!("updateTopic -c DefaultCluster -t {topic}"))
            .await;
        send(&machines, topic, "0", "").await;
    }
    // The group has offsets only in another set.
    machines
        .done("resetOffsetByTime -b b -g g -t logs -s 0 -y")
        .await;
    send(&machines, "logs", "0", "DELAY\u{1}18\u{2}").await;
    send(
        &machines,
        "logs",
        "4",
        "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}PG\u{2}",
    )
    .await;
    machines.done("updateTopic -b a -t own -r 0 -w 0").await;
    for (flag, permission) in [("--dry-run", "6"), ("-y", "4")] {
        let output = machines.refused(&format!("removeSet a {flag}")).await;
        let rows = [
            "lag logs g 1",
            "unread own - 1",
            "retries %RETRY%g - 1",
            "deadLetters %DLQ%g - 1",
            "timers - - 1",
            "openTransactions - - 1",
        ];
        assert_has(&Vec::from_iter(output.split_whitespace()).join(" "), &rows);
        assert_has(&output, &["still waits", "queue selector"]);
        let config = machines
            .admin()
            .broker_config(&machines.addr(0))
            .await
            .unwrap();
        assert_eq!(config["brokerPermission"], permission);
    }
    machines.done("removeSet a -y --accept-data-loss").await;
    until_holds(&machines, 0, &["b", "c"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_removal_reaches_machines_that_were_down_or_wiped() {
    let (mut machines, _) = three_machines().await;
    machines.stop(2);
    machines
        .until("removeSet broker-a -y", |output| {
            output.contains("n2 of broker-a does not respond")
        })
        .await;
    record_in_second_set(&machines, "broker-a").await;
    machines.done("removeSet broker-a -y").await;
    let remaining = ["broker-b", "broker-c"];
    machines.start_one(2);
    until_holds(&machines, 2, &remaining).await;
    machines.stop_all();
    machines.delete_store(1);
    machines.start_all();
    for machine in 0..3 {
        until_holds(&machines, machine, &remaining).await;
    }
    eventually("the cluster is healthy", async || {
        (machines.run("check").await.0 == 0).then_some(())
    })
    .await;
    assert!(
        !machines
            .admin()
            .remembered_sets()
            .await
            .unwrap()
            .contains("broker-a")
    );
    let add = format!("addSet broker-a --on {}", address(machines.port(0, 1)));
    assert_has(&machines.refused(&add).await, &["choose another name"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_in_the_root_directory_is_removed_and_processes_without_a_set_end() {
    let mut machines = two_sets().await;
    machines
        .done(&format!("addSet b --on {}", machines.addr(0)))
        .await;
    until_masters(&machines, 3).await;
    for command in [
        "updateTopic -c DefaultCluster -t logs",
        "updateSubGroup -c DefaultCluster -g g",
        "sendMessage -t logs -p one -b a -i 0",
    ] {
        machines.done(command).await;
    }
    machines.refused("removeSet a -y").await;
    machines.done("skipAccumulatedMessage -g g -t logs").await;
    for _ in 0..2 {
        assert_has(
            &machines.done("removeSet a -y").await,
            &[machines.store(1).to_str().unwrap(), "keep sets"],
        );
    }
    assert!(machines.store(0).join("identity").exists());
    let peers = Vec::from_iter((0..3).map(|n| format!("n{n}-{}", machines.peer_addr(n)))).join(";");
    let line = |n: usize| {
        [
            "brokerName=a".to_owned(),
            format!("raftPeers={peers}"),
            format!("raftSelfId=n{n}"),
        ]
    };
    machines.kill(1);
    assert_has(
        &machines.broker(1, &line(1)).refusal(),
        &["a was removed from the cluster"],
    );
    machines.delete_store(1);
    machines.start_as(1, &["brokerName=a"]);
    eventually("an empty broker does not create the set", async || {
        let log = std::fs::read_to_string(machines.store(1).with_extension("log")).ok()?;
        log.contains("this set was removed").then_some(())
    })
    .await;
    machines.start_as(0, &line(0));
    until_holds(&machines, 0, &["b"]).await;
    machines
        .until("sendMessage -t logs -p two -b b -i 0", |output| {
            output.contains("SEND_OK")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_set_is_removed_only_with_the_flag() {
    let mut machines = with_a_set_down().await;
    assert_has(
        &machines.refused("removeSet x -y").await,
        &["cannot be counted"],
    );
    machines.done("removeSet x -y --accept-data-loss").await;
    machines.done("check").await;
    assert_has(
        &machines.refused("raftStatus -b x").await,
        &["x was removed from the cluster"],
    );
    machines.done("deleteTopic -c DefaultCluster -t logs").await;

    // Its processes hold no other set that could tell them.
    start_x(&mut machines).await;
    machines
        .until("check", |output| {
            output.contains("WARN  x was removed, but")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_set_frees_its_place_at_the_witness_and_its_external_port() {
    let mut machines = idle_machines(3);
    for machine in 0..3 {
        let mut line = machines.cluster_line(machine, 2);
        line.extend([
            "--witness".to_owned(),
            machines.addr(2),
            format!("externalAddress={}", machines.external_addr(0, 0)),
        ]);
        machines.start_as(machine, &line);
    }
    let admin = machines.admin();
    let until_kept = async |is_kept: bool| {
        let of_witness = async || {
            let records =
                std::fs::read_to_string(machines.store(2).join("witness/witness.json")).ok()?;
            (records.contains("broker-b") && records.contains("broker-a") == is_kept).then_some(())
        };
        eventually("the witness has the right records", of_witness).await;
        let of_ports = async || {
            let port = admin
                .cluster_info()
                .await
                .ok()?
                .external_ports
                .remove("broker-b")?;
            (port.others.contains_key("broker-a") == is_kept).then_some(())
        };
        eventually("the right ports are reserved", of_ports).await;
    };
    until_kept(true).await;
    record_in_second_set(&machines, "broker-a").await;
    until_kept(false).await;
    eventually("the first external port still speaks HTTP/2", async || {
        let mut tcp = TcpStream::connect(machines.external_addr(0, 0))
            .await
            .ok()?;
        tcp.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            .await
            .ok()?;
        tcp.read_exact(&mut [0; 9]).await.ok()
    })
    .await;
    assert_has(
        &machines.refused("removeSet broker-b -y").await,
        &["last running set"],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_set_with_a_removed_name_keeps_its_messages() {
    let machines = three_lone_sets().await;
    machines.done("updateTopic -b a -t logs").await;
    send(&machines, "logs", "0", "").await;
    let mut record = RemovedSet::default();
    (record.name, record.cluster_id, record.removed_ms) = ("a".to_owned(), "former".to_owned(), 1);
    let second = [BrokerSet::alone(&address(machines.port(0, 1)))];
    assert!(
        removal::record(&machines.admin(), &second, &record)
            .await
            .failed
            .is_empty()
    );
    // Sets are stopped in their order, so the first one has been spared when the last one is gone.
    record_in_second_set(&machines, "c").await;
    until_holds(&machines, 0, &["a", "b"]).await;

    // It also keeps its place in ordered routes while it is not registered.
    let (admin, namespace) = (machines.admin(), "ORDER_TOPIC_CONFIG");
    let fields = format!(
        "brokerName=a brokerAddr={} clusterName=DefaultCluster brokerId=0",
        machines.addr(0)
    );
    let leave = super::replaced_sets::request(request_code::UNREGISTER_BROKER, &fields);
    until_unregistered(&machines, &["c"]).await;
    admin.call(&machines.names_addr(), leave).await.unwrap();
    admin
        .put_kv_config(namespace, "logs", "a:1;b:1;c:1")
        .await
        .unwrap();
    machines.done("updateTopic -b b -t logs").await;
    let left = eventually("the removed set leaves the route", async || {
        admin
            .kv_config(namespace, "logs")
            .await
            .ok()?
            .filter(|sets| !sets.contains('c'))
    });
    assert_eq!(left.await, "a:1;b:1");
}
