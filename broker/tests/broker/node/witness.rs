//! Two `mqbroker` processes and a witness.

use std::fs;

use raftmq_raft::witness::{Witness, WitnessOptions};
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::json;
use tempfile::TempDir;

use super::several_sets::client_port;
use crate::free_port::{free_port, free_ports};
use crate::harness::{Client, Names, Send, eventually};
use crate::process::{COMMON, Process, address, file};

/// Waits until the witness lists both replicas. Returns the client address of the leader.
async fn until_listed(addr: &str) -> String {
    eventually("the witness lists both replicas", async || {
        let request = raftmq_remoting::RemotingCommand::request(request::RAFT_STATUS);
        let response = Client::new(addr).try_invoke(request).await?;
        let status: RaftStatus = json::from_slice(&response.body.to_bytes()).ok()?;
        let is_listed = status.witness?.sync_state_set.len() == 2;
        let mut replicas = status.replicas.into_iter();
        let leader = replicas.find(|one| one.node_id == status.leader_id && is_listed)?;
        Some(leader.client_addr)
    })
    .await
}

async fn send(addr: &str, body: &str) {
    let send = Send::to("T").queue(0).body(body);
    Client::new(addr).until_code(send, response::SUCCESS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_line_starts_two_machines_and_their_witness() {
    let dir = TempDir::new().expect("a directory");
    let hosts = [(); 3].map(|()| format!("127.0.0.1:{}", client_port()));
    let (list, secret) = (hosts[..2].join(","), dir.path().join("secret"));
    fs::write(&secret, "for this test alone").expect("written");
    let start = |nth: usize| {
        let store = dir.path().join(nth.to_string());
        let store = format!("storePathRootDir={}", store.display());
        let secret = secret.to_string_lossy();
        let line = [
            "--cluster",
            &list,
            "--witness",
            &hosts[2],
            "--secret",
            &secret,
        ];
        Process::start(&[&line[..], &["--self", &hosts[nth], &store], COMMON].concat())
    };
    let [first, mut second, mut witness] = [0, 1, 2].map(start);
    witness.until("boot success");
    let said = second.until("All 2 sets of this process have started");
    let addrs = ["broker-a", "broker-b"].map(|set| address(&said, set));
    for addr in &addrs {
        until_listed(addr).await;
        send(addr, "on both").await;
        until_listed(addr).await;
    }
    drop(first);
    for addr in &addrs {
        send(addr, "on one").await;
        let bodies = Client::new(addr).bodies("T", 0, 2).await;
        assert_eq!(bodies[..2], ["on both", "on one"]);
    }
    assert_eq!(witness.stop(), Some(0));
}

/// The files are those of RocketMQ's quick start for automatic fail-over.
#[tokio::test(flavor = "multi_thread")]
async fn two_brokers_in_controller_mode_start_together_and_form_one_set() {
    let (dir, names) = (TempDir::new().expect("a directory"), Names::start().await);
    let witness = Witness::start(WitnessOptions {
        dir: dir.path().join("witness"),
        bind: ([127, 0, 0, 1], free_port()).into(),
        peer_secret: None,
    });
    let (witness, ports) = (
        witness.expect("starts"),
        [(); 2].map(|()| free_ports(4) + 2),
    );
    let mut brokers = ports.map(|port| {
        let text = format!(
            "brokerName = broker-a\nbrokerId = -1\nbrokerRole = SLAVE\nenableControllerMode = true\ncontrollerAddr = {}\n\
             namesrvAddr = {}\nallAckInSyncStateSet=true\nlistenPort={port}\nstorePathRootDir=DIR/{port}\n\
             registerNameServerPeriod=10000",
            witness.local_addr(),
            names.addr()
        );
        Some(Process::start(&["-c", &file(&dir, &format!("{port}.conf"), &text)]))
    });
    let addrs = ports.map(|port| format!("127.0.0.1:{port}"));
    until_listed(&addrs[0]).await;
    send(&addrs[1], "on both").await;
    let leader = usize::from(until_listed(&addrs[1]).await == addrs[1]);
    drop(brokers[leader].take());
    send(&addrs[1 - leader], "on one").await;
    let bodies = Client::new(&addrs[1 - leader]).bodies("T", 0, 2).await;
    assert_eq!(bodies[..2], ["on both", "on one"]);
}
