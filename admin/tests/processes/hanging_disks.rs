//! A disk call that never returns holds only its request, is reported, and costs the machine its leadership.

use std::io::{Read, Write};
use std::net::TcpStream;

use raftmq_remoting::request_code;
use raftmq_testbed::faults::hanging_disk::{DiskCall, HangingDisk};

use super::replaced_sets::{client, request, send, until_accepted, until_logged};
use super::*;

const HANGS: &str = "a call to its disk hangs";

/// Starts the set `a`, which n0 leads. Returns n0's HTTP port, too.
async fn start(count: usize) -> (LoopbackMachines, HangingDisk, u16) {
    let mut machines = idle_machines(count);
    let disk = HangingDisk::create(machines.dir.path()).unwrap();
    machines.set_environment(disk.environment());
    let peers =
        Vec::from_iter((0..count).map(|n| format!("n{n}-{}", machines.peer_addr(n)))).join(";");
    let http = Vec::from_iter((0..count).map(|_| raftmq_testbed::cluster::loopback::first_port()));
    for (n, port) in http.iter().enumerate() {
        let line = format!(
            "brokerName=a raftPeers={peers} raftSelfId=n{n} preferredLeaderId=n0 serverWorkerThreads=1 \
             metricsExporterType=PROM metricsPromExporterHost=127.0.0.1 metricsPromExporterPort={port}"
        );
        machines.start_as(n, &Vec::from_iter(line.split(' ')));
    }
    until_accepted(&machines.addr(0), send(1)).await;
    machines
        .until("check", |said| said.contains("n0 leads a"))
        .await;
    (machines, disk, http[0])
}

fn get(port: u16, path: &str) -> String {
    let (mut stream, mut response) = (
        TcpStream::connect(("127.0.0.1", port)).unwrap(),
        String::new(),
    );
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_read_of_an_old_queue_entry_holds_only_its_request() {
    let (machines, disk, http) = start(1).await;
    let (client, addr) = (client(), machines.addr(0));
    let call = async |request| {
        assert_eq!(
            client.invoke(&addr, request, PATIENCE).await.unwrap().code,
            0
        )
    };
    let pull = |offset: i64| {
        let fields = "consumerGroup=G topic=T queueId=0 maxMsgNums=1 sysFlag=4 commitOffset=0 suspendTimeoutMillis=0 subscription=* subVersion=0";
        request(request_code::PULL_MESSAGE, fields).with_ext("queueOffset", offset.to_string())
    };
    for _ in 0..600 {
        call(send(1)).await;
    }
    disk.hang(machines.process(0), DiskCall::Read, "consumequeue")
        .unwrap();
    for old in [
        pull(0),
        request(
            request_code::QUERY_CONSUMER_OFFSET,
            "consumerGroup=G topic=T queueId=0",
        ),
    ] {
        client
            .channel(&addr)
            .await
            .unwrap()
            .invoke(old, Duration::from_secs(1))
            .await
            .unwrap_err();
        call(send(1)).await;
    }
    // More repeats than there are threads for reads, one of which `check` needs.
    for _ in 0..20 {
        client
            .channel(&addr)
            .await
            .unwrap()
            .invoke(pull(0), Duration::from_millis(20))
            .await
            .unwrap_err();
    }
    assert!(disk.has_hung());
    machines.until("check", |said| said.contains(HANGS)).await;
    assert!(get(http, "/metrics").contains(HANGS));
    // No other machine can serve its clients.
    assert!(get(http, "/healthz?sick=fail").contains("200 OK"));
    call(send(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_fsync_hangs_is_named_and_replaced() {
    let (machines, disk, http) = start(3).await;
    assert!(get(http, "/healthz?sick=fail").contains("200 OK"));
    disk.hang(machines.process(0), DiskCall::Sync, "/").unwrap();
    until_accepted(&machines.addr(0), send(64 << 10)).await;
    let finding = format!("n0 of a on 127.0.0.1 is sick: {HANGS}");
    machines
        .until("check", |said| {
            said.contains(&finding) && (said.contains("n1 leads a") || said.contains("n2 leads a"))
        })
        .await;
    until_accepted(&machines.addr(1), send(1)).await;
    assert!(get(http, "/healthz?sick=fail").contains("503"));
    assert!(get(http, "/healthz").contains("200 OK"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_fsync_hangs_stays_if_an_election_needs_its_vote() {
    let (mut machines, disk, _) = start(3).await;
    machines.kill(2);
    disk.hang(machines.process(0), DiskCall::Sync, "commitlog")
        .unwrap();
    until_accepted(&machines.addr(0), send(64 << 10)).await;
    until_logged(&machines, 0, "an election would need the vote").await;
    until_accepted(&machines.addr(0), send(1)).await;
    assert_eq!(machines.status("a").await.leader_name, "n0");
}
