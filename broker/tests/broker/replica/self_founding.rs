//! An empty broker founds its set by itself, unless the set may exist.

use std::path::Path;

use raftmq_broker::replica::default_name::host_name;
use raftmq_broker::{Config, Founding, Service};
use raftmq_namesrv::NameServer;
use raftmq_raft::rescue::{Identity, JOIN_ONLY};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::{extra, set_memory};
use raftmq_store::vfs::RealFs;
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{Client, Send, config, eventually};
use crate::node::several_sets::{Process, address, file};
use crate::registration::name_server_restarts::name_server;
use crate::registration::route;

fn local(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Starts `mqbroker` with an empty or used store in `dir`.
fn mqbroker(dir: &TempDir, settings: &str) -> Process {
    let text = format!("listenPort=0\nstorePathRootDir=DIR/store\n{settings}");
    Process::start(&["-c", &file(dir, "broker.conf", &text), "--enable-proxy"])
}

fn until(broker: &mut Process, text: &str) -> Vec<String> {
    let said = tokio::task::block_in_place(|| broker.until(text));
    let earlier = &said[..said.len() - 1];
    assert!(
        !earlier.iter().any(|line| line.contains("boot success")),
        "{said:?}"
    );
    said
}

fn identity(dir: &TempDir) -> Identity {
    let identity = Identity::read(&RealFs, &dir.path().join("store"));
    identity.unwrap().expect("an identity")
}

fn has_founded(dir: &TempDir) -> bool {
    identity(dir)
        .membership
        .is_some_and(|m| m.founded_by_itself)
}

async fn until_it_takes_a_message(addr: &str) {
    let client = Client::new(addr);
    eventually("a send succeeds", async || {
        client.invoke(Send::to("T").command()).await.code == response::SUCCESS
    })
    .await;
}

async fn until_memory_is(server: &NameServer, memory: &str) {
    let client = Client::new(&server.local_addr().to_string());
    let set = [
        ("clusterName", "DefaultCluster"),
        ("brokerName", "broker-a"),
    ];
    eventually(&format!("the memory is {memory}"), async || {
        let reply = client.ask(request::GET_BROKER_MEMBER_GROUP, &set).await;
        reply.ext.get(extra::SET_MEMORY) == Some(memory)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_line_of_the_guides_serves_when_every_name_server_has_responded() {
    let (dirs, ports) = (
        [(); 3].map(|()| TempDir::new().unwrap()),
        [free_port(), free_port()],
    );
    let first = name_server(&dirs[1], ports[0]).await;
    let settings = format!("namesrvAddr={};{}", local(ports[0]), local(ports[1]));
    let mut broker = mqbroker(&dirs[0], &settings);
    until(
        &mut broker,
        &format!("{} does not respond", local(ports[1])),
    );
    let second = name_server(&dirs[2], ports[1]).await;
    let said = until(&mut broker, "boot success");
    until_it_takes_a_message(&address(&said, &host_name())).await;
    assert!(has_founded(&dirs[0]));
    first.shutdown().await;
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_keeps_its_name_and_a_waiting_one_takes_another() {
    let dir = TempDir::new().unwrap();
    let silent = format!("brokerName=typo\nnamesrvAddr={}", local(free_port()));
    until(&mut mqbroker(&dir, &silent), "does not respond");
    until(&mut mqbroker(&dir, "brokerName=old-host"), "boot success");
    let said = until(&mut mqbroker(&dir, ""), "boot success");
    assert!(said.concat().contains("[old-host, "), "{said:?}");
    assert!(has_founded(&dir));
}

#[tokio::test(flavor = "multi_thread")]
async fn dledgers_switch_and_the_marker_of_a_restore_forbid_founding() {
    let (dir, port) = (TempDir::new().unwrap(), free_port());
    let server = name_server(&dir, port).await;
    let settings = format!("namesrvAddr={}\n", local(port));
    let dledger = format!("{settings}enableDLegerCommitLog=true");
    until(&mut mqbroker(&dir, &dledger), "waits for the set broker-a");
    std::fs::write(dir.path().join("store").join(JOIN_ONLY), "").unwrap();
    until(&mut mqbroker(&dir, &settings), "existed before a restore");
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_several_is_joined_and_remembered_until_the_operator_erases_it() {
    let (dirs, port) = ([(); 5].map(|()| TempDir::new().unwrap()), free_port());
    let server = name_server(&dirs[0], port).await;
    let first = Config {
        namesrv_addr: local(port),
        ..config(&dirs[1])
    };
    let first = Service::start(first, Founding::Bootstrap).await.unwrap();
    let names = Client::new(&local(port));
    eventually("registered", async || {
        route(&names, "TBW102").await.is_some()
    })
    .await;
    until_memory_is(&server, set_memory::NONE).await;

    let settings = format!(
        "namesrvAddr={}\nmappedFileSizeCommitLog={}",
        local(port),
        32 << 20
    );
    let mut second = mqbroker(&dirs[2], &settings);
    until(&mut second, "boot success");
    let joined = identity(&dirs[2]).membership.map(|m| m.cluster_id);
    assert_eq!(joined, first.set().replica.cluster_id());
    assert!(!has_founded(&dirs[2]));
    until_memory_is(&server, set_memory::REPLICATED).await;
    drop(second);
    first.stop().await.unwrap();
    server.shutdown().await;

    let server = name_server(&dirs[0], port).await;
    let mut wiped = mqbroker(&dirs[3], &settings);
    let command = format!(
        "mqadmin deleteKvConfig -n '{}' -s REPLICATED_SETS -k broker-a",
        local(port)
    );
    until(&mut wiped, &command);
    let erase = [("namespace", "REPLICATED_SETS"), ("key", "broker-a")];
    let erased = Client::new(&local(port))
        .ask(request::DELETE_KV_CONFIG, &erase)
        .await;
    assert_eq!(erased.code, response::SUCCESS);
    let said = until(&mut wiped, "boot success");
    until_it_takes_a_message(&address(&said, "broker-a")).await;

    // A set of one starts anew without a command.
    drop(wiped);
    eventually("it has left", async || !server.routes().has_set("broker-a")).await;
    let settings = format!("{settings}\nbrokerName=broker-a");
    until(&mut mqbroker(&dirs[4], &settings), "boot success");
    assert!(has_founded(&dirs[4]));
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_of_its_old_set_keeps_a_wiped_member_from_founding() {
    let (dirs, ports) = (
        [(); 3].map(|()| TempDir::new().unwrap()),
        [free_port(), free_port()],
    );
    let mut members = Vec::new();
    for (n, dir) in dirs[..2].iter().enumerate() {
        let config = Config {
            raft_peers: format!("n0-{};n1-{}", local(ports[0]), local(ports[1])),
            raft_self_id: format!("n{n}"),
            ..config(dir)
        };
        members.push(Service::start(config, Founding::FromPeers).await.unwrap());
    }
    eventually("a leader", async || {
        members.iter().any(|m| m.set().replica.is_serving())
    })
    .await;
    members.pop().unwrap().stop().await.unwrap();

    // The name server starts when the call has come, so the test does not depend on how soon that is.
    let names = free_port();
    let wiped = Config {
        peer_port: ports[1],
        namesrv_addr: local(names),
        ..config(&dirs[2])
    };
    let wiped = Service::start(wiped, Founding::automatic()).await.unwrap();
    let replica = &wiped.set().replica;
    eventually("the set calls", async || {
        replica.was_called_by_set_within(crate::harness::TIMEOUT)
    })
    .await;
    let server = name_server(&dirs[2], names).await;
    let (said, mut lines) = tokio::sync::mpsc::unbounded_channel();
    let reports_call = async {
        while !lines
            .recv()
            .await
            .is_some_and(|line: String| line.contains("calls its peer port"))
        {}
    };
    tokio::select! {
        () = wiped.serves_or_joined(|line| drop(said.send(line.to_owned()))) => panic!("it has founded a set"),
        () = reports_call => {}
    }
    for service in members.into_iter().chain([wiped]) {
        service.stop().await.unwrap();
    }
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_without_memory_is_asked_for_a_whole_period() {
    let dirs = [(); 2].map(|()| TempDir::new().unwrap());
    // With a port that the system chooses it has no file.
    let server = crate::registration::name_server(&dirs[0]).await;
    let settings = format!(
        "brokerName=b\nregisterNameServerPeriod=10000\nnamesrvAddr={}",
        local(server.local_addr().port())
    );
    let mut broker = mqbroker(&dirs[1], &settings);
    until(&mut broker, "within a registration period");
    until(&mut broker, "boot success");
    assert!(has_founded(&dirs[1]));
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_master_without_a_secret_neither_founds_nor_joins_through_an_open_port() {
    let (dirs, port) = ([(); 2].map(|()| TempDir::new().unwrap()), free_port());
    let server = name_server(&dirs[0], port).await;
    let settings = format!("brokerName=broker-a\nnamesrvAddr={}", local(port));
    let mut first = mqbroker(&dirs[0], &settings);
    until(&mut first, "boot success");
    eventually("registered", async || server.routes().has_set("broker-a")).await;
    let mut second = mqbroker(&dirs[1], &format!("{settings}\npeerBindAddress=0.0.0.0"));
    until(&mut second, "it joins only as brokerRole=SLAVE");
    // Enough for a join, if it asked for one.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert!(identity(&dirs[1]).membership.is_none());
    server.shutdown().await;
}

/// Starts all files of a folder in `conf/`, slaves first, and sends a message to each master.
async fn start_folder(folder: &str, members: usize) {
    let (dir, port) = (TempDir::new().unwrap(), free_port());
    let server = name_server(&dir, port).await;
    let conf = Path::new(env!("CARGO_MANIFEST_DIR")).join("../conf");
    let files = std::fs::read_dir(conf.join(folder)).unwrap();
    let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    let mut brokers = Vec::new();
    for (n, path) in files.iter().enumerate() {
        let store = format!("storePathRootDir={}/{n}", dir.path().display());
        let (path, names) = (path.to_string_lossy(), local(port));
        let one_machine = "listenPort=0 grpcServerPort=0 brokerIP1=127.0.0.1 bindAddress=127.0.0.1 mappedFileSizeCommitLog=4194304";
        let mut arguments = vec!["-n", &names, "-c", &path, &store];
        arguments.extend(one_machine.split(' '));
        brokers.push(Process::start(&arguments));
    }
    for broker in &mut brokers {
        until(broker, "boot success");
    }
    for set in ["broker-a", "broker-b"] {
        let registered = || {
            server
                .routes()
                .member_group("DefaultCluster", set)
                .broker_addrs
        };
        eventually(
            "master and slave are registered with the ids of their files",
            async || registered().into_keys().eq(0..members as i64),
        )
        .await;
        until_it_takes_a_message(&registered()[&0]).await;
    }
    drop(brokers);
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_2m_noslave_start() {
    start_folder("2m-noslave", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_2m_2s_sync_start() {
    start_folder("2m-2s-sync", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_2m_2s_async_start() {
    start_folder("2m-2s-async", 2).await;
}
