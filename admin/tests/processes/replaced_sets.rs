//! A replaced set stays fenced, and a set that is known to exist is not created again.
//!
//! The tests register the successor themselves, so that they decide which name server sees it.

use std::path::{Path, PathBuf};

use raftmq_remoting::header::{RegisterBrokerRequestHeader, SetClaimHeader, extra};
use raftmq_remoting::offset_jump::is_after_jump;
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand, request_code};

use super::*;

const FENCED: &str = "an operator has replaced this set";

/// Builds a request from `key=value` words.
pub fn request(code: i32, fields: &str) -> RemotingCommand {
    let fields = fields.split(' ').filter_map(|field| field.split_once('='));
    fields.fold(RemotingCommand::request(code), |request, (key, value)| {
        request.with_ext(key, value)
    })
}

pub fn send(bytes: usize) -> RemotingCommand {
    let fields = "a=P b=T c=TBW102 d=1 e=0 f=0 g=1 h=0";
    request(request_code::SEND_MESSAGE_V2, fields).with_body(vec![b'x'; bytes])
}

pub fn client() -> RemotingClient {
    RemotingClient::new(ClientOptions::default(), None)
}

pub async fn until_accepted(addr: &str, request: RemotingCommand) {
    let client = client();
    eventually("the request is accepted", async || {
        let response = client.invoke(addr, request.clone(), PATIENCE).await.ok()?;
        (response.code == 0).then_some(())
    })
    .await;
}

/// Sends until the refusal has this text. Returns the refusal, and the number of sends that were acknowledged before.
async fn until_refused(addr: &str, text: &str) -> (String, usize) {
    let (client, mut accepted) = (client(), 0);
    let remark = eventually("sends are refused", async || {
        let response = client.invoke(addr, send(1), PATIENCE).await.ok()?;
        accepted += usize::from(response.code == 0);
        response.remark.filter(|remark| remark.contains(text))
    });
    (remark.await.to_string(), accepted)
}

/// Registers a later generation of the set `a`, until the returned client is closed.
async fn register_successor(names: &LoopbackMachines, replaces: Option<&str>) -> RemotingClient {
    let header = RegisterBrokerRequestHeader {
        broker_name: "a".to_owned(),
        broker_addr: names.addr(0),
        cluster_name: "DefaultCluster".to_owned(),
        ..Default::default()
    };
    let claim = SetClaimHeader {
        set_id: "successor".to_owned(),
        has_leader: true,
        generation: 1,
        ..Default::default()
    };
    let mut request =
        RemotingCommand::request_with(request_code::REGISTER_BROKER, &header).with_header(&claim);
    if let Some(id) = replaces {
        request = request.with_ext(extra::REPLACED_SETS, id);
    }
    let client = client();
    let response = client.invoke(&names.names_addr(), request, PATIENCE).await;
    assert_eq!(response.unwrap().code, 0);
    client
}

async fn queue_end(addr: &str) -> i64 {
    eventually("the broker responds", async || {
        let query = request(request_code::GET_MAX_OFFSET, "topic=T queueId=0");
        let response = client().invoke(addr, query, PATIENCE).await.ok()?;
        response.ext.get("offset")?.parse().ok()
    })
    .await
}

fn name_server() -> LoopbackMachines {
    LoopbackMachines::with_name_server(1, &[])
}

/// Starts a replica of the set `a`, which has one on each machine.
fn start(machines: &mut LoopbackMachines, n: usize, names: &[&LoopbackMachines], more: &str) {
    let peers = (0..machines.ports.len()).map(|n| format!("n{n}-{}", machines.peer_addr(n)));
    let peers = Vec::from_iter(peers).join(";");
    let names = Vec::from_iter(names.iter().map(|one| one.names_addr())).join(";");
    let line = format!(
        "brokerName=a drainTimeout=0 raftPeers={peers} raftSelfId=n{n} namesrvAddr={names} {more}"
    );
    machines.start_as(n, &Vec::from_iter(line.split_whitespace()));
}

/// Replaces the running set at one name server, and stops the successor.
async fn replace(old: &LoopbackMachines, names: &LoopbackMachines) {
    let id = names.status("a").await.cluster_id;
    let successor = register_successor(names, Some(&id)).await;
    until_refused(&old.addr(0), "another set has this brokerName").await;
    successor.close();
    until_marked(old, 0).await;
}

fn mark(machines: &LoopbackMachines, n: usize) -> PathBuf {
    machines.store(n).join("replaced-by")
}

async fn until_marked(machines: &LoopbackMachines, n: usize) {
    eventually("the mark is stored", async || {
        mark(machines, n).exists().then_some(())
    })
    .await;
}

pub async fn until_logged(machines: &LoopbackMachines, n: usize, text: &str) -> String {
    let log = machines.store(n).with_extension("log");
    let read = async || {
        std::fs::read_to_string(&log)
            .ok()
            .filter(|all| all.contains(text))
    };
    eventually(text, read).await
}

/// Returns the command of this program that a text has between backticks.
fn printed<'a>(text: &'a str, program: &str) -> &'a str {
    text.split('`')
        .find(|part| part.starts_with(program))
        .expect(text)
}

fn run_printed(text: &str, program: &str) {
    let command = printed(text, program);
    assert!(
        Command::new("sh")
            .args(["-c", command])
            .status()
            .unwrap()
            .success()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fence_outlasts_its_name_server_and_a_restart_until_the_printed_command() {
    let (mut old, own, other) = (LoopbackMachines::new(1, &[]), name_server(), name_server());
    start(&mut old, 0, &[&own, &other], "");
    until_accepted(&old.addr(0), send(1)).await;
    own.status("a").await;
    own.done("updateSubGroup -b a -g G").await;
    replace(&old, &other).await;
    drop(other);
    start(&mut old, 0, &[&own], "");
    let (remark, accepted) = until_refused(&old.addr(0), FENCED).await;
    assert_eq!(accepted, 0);
    own.until("check", |said| {
        ["has replaced the set at", "deleteKvConfig", "replaced-by"]
            .iter()
            .all(|text| said.contains(text))
    })
    .await;
    until_unregistered(&own, &["a"]).await;
    let pop = format!(
        "consumerGroup=G topic=T queueId=0 maxMsgNums=1 invisibleTime=60000 pollTime=0 initMode=0 bornTime={}",
        raftmq_remoting::clock::machine_ms()
    );
    let writes = [
        request(request_code::POP_MESSAGE, &pop),
        request(
            request_code::UPDATE_CONSUMER_OFFSET,
            "consumerGroup=G topic=T queueId=0 commitOffset=1",
        ),
        request(request_code::DELETE_TOPIC_IN_BROKER, "topic=T"),
    ];
    for write in &writes {
        let response = client().invoke(&old.addr(0), write.clone(), PATIENCE).await;
        assert_ne!(response.unwrap().code, 0, "{}", write.code);
    }

    run_printed(&remark, "rm ");
    until_accepted(&old.addr(0), send(1)).await;
    own.status("a").await;
    until_accepted(&old.addr(0), writes[1].clone()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_down_is_fenced_too_until_the_name_server_forgets() {
    let (mut old, own, other) = (LoopbackMachines::new(3, &[]), name_server(), name_server());
    (0..3).for_each(|n| start(&mut old, n, &[&own, &other], "preferredLeaderId=n2"));
    until_accepted(&old.addr(0), send(1)).await;
    old.kill(2);
    until_accepted(&old.addr(0), send(1)).await;
    replace(&old, &other).await;
    until_marked(&old, 1).await;
    (0..3).for_each(|n| start(&mut old, n, &[&own], "preferredLeaderId=n2"));
    until_refused(&old.addr(2), "of the replica at").await;
    until_unregistered(&own, &["a"]).await;
    assert!(!mark(&old, 2).exists());

    other.done("deleteKvConfig -s REPLICATED_SETS -k a").await;
    until_accepted(&old.addr(2), send(1)).await;
    let has_all = |said: &str| old.addrs().iter().all(|addr| said.contains(addr));
    own.until("clusterList", has_all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rival_that_replaces_nothing_leaves_no_mark() {
    let (mut old, names) = (LoopbackMachines::new(1, &[]), name_server());
    start(&mut old, 0, &[&names], "");
    names.status("a").await;
    let rehearsal = register_successor(&names, None).await;
    let (remark, _) = until_refused(&old.addr(0), "another set has this brokerName").await;
    assert!(!remark.contains(FENCED) && !mark(&old, 0).exists());
    rehearsal.close();
    until_accepted(&old.addr(0), send(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_of_a_marked_store_needs_the_flag_and_ends_the_mark() {
    let (mut old, own, other) = (LoopbackMachines::new(2, &[]), name_server(), name_server());
    (0..2).for_each(|n| start(&mut old, n, &[&other], ""));
    until_accepted(&old.addr(0), send(1)).await;
    replace(&old, &other).await;
    old.kill_all();
    drop(other);
    let recover = |flags: &[&str]| {
        let mut command =
            Command::new(Path::new(env!("CARGO_BIN_EXE_mqadmin")).with_file_name("mqstore"));
        command.arg("recover-alone").arg(old.store(0)).args(flags);
        command
            .env("NAMESRV_ADDR", own.names_addr())
            .output()
            .unwrap()
    };
    let refusal = recover(&["-y"]);
    let names_file = String::from_utf8_lossy(&refusal.stderr).contains("replaced-by");
    assert!(!refusal.status.success() && names_file, "{refusal:?}");
    let output = recover(&["-y", "--accept-data-loss"]);
    assert!(output.status.success(), "{output:?}");
    start(&mut old, 0, &[&own], "");
    until_accepted(&old.addr(0), send(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_way_back_covers_every_name_server_that_has_the_record() {
    let (mut old, first, second) = (LoopbackMachines::new(1, &[]), name_server(), name_server());
    start(&mut old, 0, &[&first, &second], "");
    let id = second.status("a").await.cluster_id;
    replace(&old, &first).await;
    until_unregistered(&second, &["a"]).await;
    register_successor(&second, Some(&id)).await.close();
    eventually("the mark has both name servers", async || {
        let mark = std::fs::read_to_string(mark(&old, 0)).ok()?;
        mark.contains(&second.names_addr()).then_some(())
    })
    .await;
    drop(first);
    let (remark, _) = until_refused(&old.addr(0), FENCED).await;
    let erase = printed(&remark, "mqadmin ").replace("mqadmin ", "");
    second.run(&erase.replace('\'', "")).await;
    run_printed(&remark, "rm ");
    second.status("a").await;
    until_accepted(&old.addr(0), send(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mark_of_a_removed_replica_fences_nobody() {
    let (mut old, own, other) = (LoopbackMachines::new(3, &[]), name_server(), name_server());
    (0..2).for_each(|n| start(&mut old, n, &[&own], "preferredLeaderId=n0"));
    start(&mut old, 2, &[&own, &other], "preferredLeaderId=n0");
    until_accepted(&old.addr(0), send(1)).await;
    let id = other.status("a").await.cluster_id;
    let _successor = register_successor(&other, Some(&id)).await;
    until_refused(&old.addr(0), "of the replica at").await;
    own.done(&format!("removeReplica -b {} -r n2 -y", old.addr(0)))
        .await;
    until_accepted(&old.addr(0), send(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_set_gives_up_no_transaction() {
    const GIVEN_UP: &str = "ended after its last check";
    let (mut old, names) = (LoopbackMachines::new(1, &[]), name_server());
    start(&mut old, 0, &[&names], "");
    let half = send(1).with_ext("i", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}P\u{2}");
    until_accepted(&old.addr(0), half).await;
    replace(&old, &names).await;
    let hasty = "transactionCheckInterval=1000 transactionTimeOut=1 transactionCheckMax=1";
    start(&mut old, 0, &[&names], hasty);
    until_refused(&old.addr(0), FENCED).await;
    let body = r#"{"clientID":"c","producerDataSet":[{"groupName":"P"}]}"#;
    let (producer, heartbeat) = (
        client(),
        request(request_code::HEART_BEAT, "").with_body(body),
    );
    producer
        .invoke(&old.addr(0), heartbeat, PATIENCE)
        .await
        .unwrap();
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert!(!until_logged(&old, 0, FENCED).await.contains(GIVEN_UP));
    names.done("deleteKvConfig -s REPLICATED_SETS -k a").await;
    until_logged(&old, 0, GIVEN_UP).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_set_delivers_no_delayed_message() {
    let (mut old, names) = (LoopbackMachines::new(1, &[]), name_server());
    start(&mut old, 0, &[&names], "");
    let addr = old.addr(0);
    // Some of them are due after the replacement, however long that takes.
    for seconds in 1..100 {
        until_accepted(
            &addr,
            send(1).with_ext("i", format!("TIMER_DELAY_SEC\u{1}{seconds}\u{2}")),
        )
        .await;
    }
    replace(&old, &names).await;
    start(&mut old, 0, &[&names], "");
    let before = queue_end(&addr).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(queue_end(&addr).await, before);
    names.done("deleteKvConfig -s REPLICATED_SETS -k a").await;
    until_accepted(&addr, send(1)).await;
    let resumed = queue_end(&addr).await;
    eventually("they are delivered", async || {
        (queue_end(&addr).await > resumed).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_offsets_jump_once_when_the_mark_ends() {
    for is_stopped in [false, true] {
        let (mut old, own, other) = (LoopbackMachines::new(1, &[]), name_server(), name_server());
        start(&mut old, 0, &[&own, &other], "");
        let addr = old.addr(0);
        until_accepted(&addr, send(1)).await;
        own.status("a").await;
        own.done("finalizeUpgrade -b a -y").await;
        replace(&old, &other).await;
        drop(other);
        assert!(!is_after_jump(queue_end(&addr).await));
        if is_stopped {
            old.kill(0);
        }
        std::fs::remove_file(mark(&old, 0)).unwrap();
        if is_stopped {
            start(&mut old, 0, &[&own], "");
        }
        until_accepted(&addr, send(1)).await;
        let end = queue_end(&addr).await;
        assert!(is_after_jump(end), "{is_stopped}");
        old.stop(0);
        start(&mut old, 0, &[&own], "");
        assert_eq!(queue_end(&addr).await, end);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_offsets_jump_on_the_way_back_of_a_set_that_never_had_the_mark() {
    let (mut old, names) = (LoopbackMachines::new(1, &[]), name_server());
    start(&mut old, 0, &[&names], "");
    let addr = old.addr(0);
    until_accepted(&addr, send(1)).await;
    let id = names.status("a").await.cluster_id;
    names.done("finalizeUpgrade -b a -y").await;
    let end_after = async |before| {
        eventually("the offsets jump", async || {
            Some(queue_end(&addr).await).filter(|end| is_after_jump(*end) && *end > before)
        })
        .await
    };
    old.stop(0);
    register_successor(&names, Some(&id)).await.close();
    until_unregistered(&names, &["a"]).await;
    names.done("deleteKvConfig -s REPLICATED_SETS -k a").await;
    start(&mut old, 0, &[&names], "");
    let end = end_after(0).await;

    // The successor was lost together with its name server.
    std::fs::write(old.store(0).join("was-replaced"), "").unwrap();
    let end = end_after(end).await;
    until_accepted(&addr, send(1)).await;
    names.done("updateTopic -b a -t CausesRegistration").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(queue_end(&addr).await, end + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_with_a_new_disk_waits_for_the_successor_before_it_ends_the_mark() {
    let (mut old, other) = (LoopbackMachines::new(1, &[]), name_server());
    start(&mut old, 0, &[&other], "");
    until_accepted(&old.addr(0), send(1)).await;
    replace(&old, &other).await;
    old.kill(0);
    let (empty, path) = (name_server(), mark(&old, 0));
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(
        &path,
        text.replace(&other.names_addr(), &empty.names_addr()),
    )
    .unwrap();
    start(&mut old, 0, &[&empty], "");
    until_logged(&old, 0, "waits for the set that has replaced this one").await;
    until_accepted(&old.addr(0), send(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn add_set_overrides_the_record_of_a_name_server_that_only_the_broker_knows() {
    let (mut lost, own, other) = (LoopbackMachines::new(2, &[]), name_server(), name_server());
    (0..2).for_each(|n| start(&mut lost, n, &[&other], ""));
    until_remembered(&other, &["a"]).await;
    lost.kill_all();
    let mut new = LoopbackMachines::new(2, &[]);
    (0..2).for_each(|n| start(&mut new, n, &[&own, &other], "brokerName=b"));
    until_accepted(&new.addr(0), send(1)).await;
    own.until("clusterList", |said| {
        new.addrs().iter().all(|addr| said.contains(addr))
    })
    .await;
    // An earlier run without the flag has left a waiting replica.
    let peers = format!("n0-{};n1-{}", new.peer_addr(0), new.peer_addr(1));
    let settings = format!("brokerName=a\nraftSelfId=n0\nraftPeers={peers}\n");
    own.admin()
        .add_broker_at(&new.addr(0), settings)
        .await
        .unwrap();
    let on = new.addrs().join(",");
    own.done(&format!("addSet a --on {on} -y --accept-data-loss"))
        .await;
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = dir
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

/// Lets all messages of a replaced set expire. No file whose path has `part` may be deleted before the mark ends.
async fn keeps_files(has_bucket: bool, part: &str) {
    let (mut old, names) = (
        LoopbackMachines::new(1, &["cleanResourceInterval=1000"]),
        name_server(),
    );
    let bucket = old.dir.path().join("bucket");
    std::fs::create_dir(&bucket).unwrap();
    let settings = match has_bucket {
        true => format!(
            "tieredStoreUrl=file://{} tieredStoreUploadInterval=10",
            bucket.display()
        ),
        false => String::new(),
    };
    start(&mut old, 0, &[&names], &settings);
    for _ in 0..30 {
        until_accepted(&old.addr(0), send(128 << 10)).await;
    }
    let kept = eventually("there are such files", async || {
        let mut all = files(old.dir.path());
        // A trim ends only at a snapshot, and a stop discards those that are not written yet.
        let snapshots = all
            .iter()
            .filter(|path| path.extension().is_some_and(|end| end == "snap"))
            .count();
        all.retain(|path| path.to_string_lossy().contains(part));
        (snapshots >= 2 && all.len() >= 3).then_some(all)
    })
    .await;
    replace(&old, &names).await;
    old.stop(0);
    let kept = Vec::from_iter(kept.into_iter().filter(|path| path.exists()));
    let hours = Vec::from_iter((0..24).map(|hour| format!("{hour:02}"))).join(";");
    let expired = format!(
        "{settings} deleteWhen={hours} fileReservedTime=0 tieredStoreFileReservedTime=0 tieredStoreBackupReservedTime=0"
    );
    start(&mut old, 0, &[&names], &expired);
    until_refused(&old.addr(0), "another set has this brokerName").await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let has_all = || kept.iter().all(|path| path.exists());
    assert!(has_all(), "the replaced set has deleted files");
    names.done("deleteKvConfig -s REPLICATED_SETS -k a").await;
    eventually("the files expire", async || (!has_all()).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_set_keeps_its_log() {
    keeps_files(false, "/segments/").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_set_keeps_its_objects() {
    keeps_files(true, "/cold/").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_fails_when_name_servers_have_different_sets_of_one_name() {
    let mut sites = [idle_machines(1), idle_machines(1)];
    for site in &mut sites {
        site.start_as(0, &["--bootstrap", "brokerName=a"]);
        site.status("a").await;
    }
    let check = format!(
        "check -n {};{}",
        sites[0].names_addr(),
        sites[1].names_addr()
    );
    let (code, said) = sites[0].run(&check).await;
    assert!(
        code == 2 && said.contains("different sets named a"),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_peers_do_not_create_a_set_that_a_name_server_remembers() {
    let (mut machines, names) = (LoopbackMachines::new(2, &[]), name_server());
    (0..2).for_each(|n| start(&mut machines, n, &[&names], ""));
    until_remembered(&names, &["a"]).await;
    machines.kill_all();
    machines.delete_all_stores();
    (0..2).for_each(|n| start(&mut machines, n, &[&names], ""));
    run_printed(
        &until_logged(&machines, 0, "has a record of it").await,
        "touch ",
    );
    until_accepted(&machines.addr(0), send(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_creates_a_set_of_which_only_the_witness_has_a_record() {
    let mut machines = LoopbackMachines::new(3, &["drainTimeout=0"]);
    let start = |machines: &mut LoopbackMachines, n| {
        let mut line = machines.cluster_line(n, 2);
        line.extend(["--witness".to_owned(), machines.addr(2)]);
        machines.start_as(n, &line);
    };
    (0..3).for_each(|n| start(&mut machines, n));
    eventually("the witness has both records", async || {
        let file = files(&machines.store(2))
            .into_iter()
            .find(|path| path.ends_with("witness.json"))?;
        let records = std::fs::read_to_string(file).ok()?;
        (records.contains("broker-a") && records.contains("broker-b")).then_some(())
    })
    .await;
    machines.kill_all();
    (0..2).for_each(|n| machines.delete_store(n));
    std::fs::remove_dir_all(machines.store(2).join("namesrv")).unwrap();
    start(&mut machines, 2);

    let mut lone = idle_machines(1);
    let line = format!(
        "--bootstrap brokerName=broker-a enableControllerMode=true controllerAddr={} peerSecretFile={}",
        machines.peer_addr(2),
        machines.secret.display()
    );
    let line = Vec::from_iter(line.split(' '));
    lone.start_as(0, &line[1..]);
    until_logged(&lone, 0, "once with --bootstrap").await;
    lone.start_as(0, &line);
    until_accepted(&lone.addr(0), send(1)).await;

    (0..2).for_each(|n| start(&mut machines, n));
    let log = until_logged(&machines, 0, "broker-a/create-set").await;
    let line = log
        .lines()
        .find(|line| line.contains("broker-a/create-set"))
        .unwrap();
    assert!(line.contains("the witness"), "{line}");
    run_printed(line, "touch ");
    until_accepted(&machines.addr(0), send(1)).await;
}
