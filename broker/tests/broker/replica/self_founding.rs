//! An empty broker founds its set by itself, unless the set may exist.

use std::path::Path;

use raftmq_broker::Founding;
use raftmq_broker::replica::default_name::host_name;
use raftmq_namesrv::NameServer;
use raftmq_raft::rescue::{Identity, JOIN_ONLY};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::{extra, set_memory};
use raftmq_store::vfs::RealFs;
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{Client, Cluster, Names, Replica, ResponseExt, Send, TIMEOUT, eventually};
use crate::process::{Process, address, file};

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
    Client::new(addr)
        .until_code(Send::to("T"), response::SUCCESS)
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
    let (dir, ports) = (TempDir::new().unwrap(), [free_port(), free_port()]);
    let first = Names::start_at(ports[0]).await;
    let settings = format!("namesrvAddr={};{}", local(ports[0]), local(ports[1]));
    let mut broker = mqbroker(&dir, &settings);
    until(
        &mut broker,
        &format!("{} does not respond", local(ports[1])),
    );
    let second = Names::start_at(ports[1]).await;
    let said = until(&mut broker, "boot success");
    until_it_takes_a_message(&address(&said, &host_name())).await;
    assert!(has_founded(&dir));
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
    let server = Names::start_at(port).await;
    let settings = format!("namesrvAddr={}\n", local(port));
    let dledger = format!("{settings}enableDLegerCommitLog=true");
    until(&mut mqbroker(&dir, &dledger), "waits for the set broker-a");
    std::fs::write(dir.path().join("store").join(JOIN_ONLY), "").unwrap();
    until(&mut mqbroker(&dir, &settings), "existed before a restore");
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_several_is_joined_and_remembered_until_the_operator_erases_it() {
    let (dirs, port) = ([(); 3].map(|()| TempDir::new().unwrap()), free_port());
    let server = Names::start_at(port).await;
    let mut first = Replica::bootstrap(move |c| c.namesrv_addr = local(port)).await;
    server.until_routed("TBW102").await;
    until_memory_is(&server, set_memory::NONE).await;

    let settings = format!(
        "namesrvAddr={}\nmappedFileSizeCommitLog={}",
        local(port),
        32 << 20
    );
    let mut second = mqbroker(&dirs[0], &settings);
    until(&mut second, "boot success");
    let joined = identity(&dirs[0]).membership.map(|m| m.cluster_id);
    assert_eq!(joined, first.set().replica.cluster_id());
    assert!(!has_founded(&dirs[0]));
    until_memory_is(&server, set_memory::REPLICATED).await;
    drop(second);
    first.stop().await;
    let server = Names::start_in(server.shutdown().await, port).await;
    let mut wiped = mqbroker(&dirs[1], &settings);
    let command = format!(
        "mqadmin deleteKvConfig -n '{}' -s REPLICATED_SETS -k broker-a",
        local(port)
    );
    until(&mut wiped, &command);
    let erase = [("namespace", "REPLICATED_SETS"), ("key", "broker-a")];
    let erased = Client::new(&local(port))
        .ask(request::DELETE_KV_CONFIG, &erase)
        .await;
    erased.assert_ok();
    let said = until(&mut wiped, "boot success");
    until_it_takes_a_message(&address(&said, "broker-a")).await;

    // A set of one starts anew without a command.
    drop(wiped);
    eventually("it has left", async || !server.routes().has_set("broker-a")).await;
    let settings = format!("{settings}\nbrokerName=broker-a");
    until(&mut mqbroker(&dirs[2], &settings), "boot success");
    assert!(has_founded(&dirs[2]));
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_of_its_old_set_keeps_a_wiped_member_from_founding() {
    let mut members = Cluster::new(2, |_| {});
    members.start_all().await;
    eventually("a leader", async || {
        members.services().any(|m| m.set().replica.is_serving())
    })
    .await;
    members.stop_one(1).await;
    let old_addr = members.plain(1).peers().unwrap()[1].addr.clone();
    let peer_port = old_addr.rsplit_once(':').unwrap().1.parse().unwrap();

    // The name server starts when the call has come, so the test does not depend on how soon that is.
    let names = free_port();
    let wiped = Replica::new(Founding::automatic(), move |config| {
        (config.peer_port, config.namesrv_addr) = (peer_port, local(names));
    });
    let mut wiped = wiped.started().await;
    let replica = &wiped.set().replica;
    eventually("the set calls", async || {
        replica.was_called_by_set_within(TIMEOUT)
    })
    .await;
    let server = Names::start_at(names).await;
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
    members.stop().await;
    wiped.stop().await;
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_without_memory_is_asked_for_a_whole_period() {
    let dirs = [(); 2].map(|()| TempDir::new().unwrap());
    // With a port that the system chooses it has no file.
    let server = Names::start().await;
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
    let server = Names::start_at(port).await;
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
    let server = Names::start_at(port).await;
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
