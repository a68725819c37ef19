//! What strangers can make a broker's process hold, by its resident memory: the client ports' budget and the bounds of every
//! request code.
//!
//! `make memory` makes each round a minute, with 1 000 slow connections, and `make soak` has 20 000 names come and go.

raftmq_server::allocator!(counted_heap::CountedHeap);
use raftmq_testbed::system::free_port;

#[path = "memory/counted_heap.rs"]
mod counted_heap;
#[allow(dead_code)]
#[path = "broker/harness.rs"]
mod harness;

use std::time::{Duration, Instant};

use counted_heap::live_bytes;
use harness::{Replica, ResponseExt, Send, TestBroker, command};
use raftmq_broker::remoting::requests::REQUESTS;
use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding};
use raftmq_raft::environment::Environment;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// What the process may grow by.
const GROWTH: usize = 256 << 20;

/// What it may grow by when every table is full, too. How many of them fill depends on the machine's speed, so this is the sum of all
/// bounds, MiB: requests, their floors and passes; clients; locks; waiting pulls; unread answers; requests that are being taken apart,
/// and freed memory that the allocator keeps for 10 s.
const GROWTH_WITH_TABLES: usize = (96 + 32 + 32 + 64 + 32 + 64 + 32 + 64 + 96) << 20;

/// About 3.5 KiB outlast the test, in tables that have their own bounds: deletions, recent pulls, the groups' events, and rates.
const KEPT_FOR_A_NAME: usize = 6 << 10;

static PART: [u8; 64 << 10] = [b'x'; 64 << 10];

/// Anonymous memory of this process, bytes: mapped files are the kernel's to give back.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("procfs");
    let line = status.lines().find(|l| l.starts_with("RssAnon:"));
    let kib = line.and_then(|l| l.split_whitespace().nth(1));
    kib.and_then(|k| k.parse::<usize>().ok()).expect("a number") << 10
}

/// One at a time: each looks at the memory of all.
static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn full() -> bool {
    std::env::var_os("RAFTMQ_MEMORY_FULL").is_some()
}

/// Sends all the time; the times they took, and the highest memory seen.
async fn go_on(broker: &TestBroker, until: impl Fn() -> bool) -> (Vec<Duration>, usize) {
    let client = broker.another_client();
    let (mut took, mut most) = (Vec::new(), 0);
    while !until() {
        let start = Instant::now();
        let answer = client.invoke(Send::to("T").command()).await;
        answer.assert_ok();
        took.push(start.elapsed());
        most = most.max(resident());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    took.sort();
    (took, most)
}

/// What sends take with nobody else.
async fn undisturbed(broker: &TestBroker) -> Vec<Duration> {
    let end = Instant::now() + Duration::from_secs(if full() { 10 } else { 1 });
    go_on(broker, || Instant::now() > end).await.0
}

/// The newest 64 MiB of the log are in memory whoever sends them.
async fn fill_the_tail(broker: &TestBroker) {
    for _ in 0..70 {
        let large = Send::to("T").body(vec![b'x'; 1 << 20]);
        let answer = broker.client.invoke(large.command()).await;
        answer.assert_ok();
    }
}

fn percentile(took: &[Duration], percent: usize) -> Duration {
    let nth = took.get(took.len() * percent / 100);
    nth.copied().unwrap_or_default()
}

fn report(
    what: &str,
    alone: &[Duration],
    took: &[Duration],
    (before, most): (usize, usize),
    limit: usize,
) {
    println!(
        "{what}: grew by {} MiB, {} sends went on, p50 {:?} (alone {:?}), p99 {:?} (alone {:?}), slowest {:?}",
        most.saturating_sub(before) >> 20,
        took.len(),
        percentile(took, 50),
        percentile(alone, 50),
        percentile(took, 99),
        percentile(alone, 99),
        took.last()
    );
    assert!(
        most.saturating_sub(before) < limit,
        "{what}: {} MiB",
        (most - before) >> 20
    );
    assert!(took.len() > 10, "{what}: other clients' sends went on");
}

/// Half of a frame of 16 MiB, as fast as it is taken.
async fn half_a_frame(addr: String) {
    let Ok(mut stream) = TcpStream::connect(addr).await else {
        return;
    };
    let _ = stream.write_all(&(16_u32 << 20).to_be_bytes()).await;
    for _ in 0..(8 << 20) / PART.len() {
        if stream.write_all(&PART).await.is_err() {
            return;
        }
    }
    let _ = stream.read(&mut [0]).await;
}

/// This test binary again, as the enemy: in a process of its own its memory is not the broker's, nor are its turns.
fn enemy(test: &str, broker: &TestBroker) -> std::process::Child {
    std::process::Command::new(std::env::current_exe().expect("this test"))
        .args(["--exact", test, "--include-ignored"])
        .env("RAFTMQ_MEMORY_ENEMY", broker.addr())
        .stdout(std::process::Stdio::null())
        .spawn()
        .expect("the enemy starts")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "hundreds of connections that send as fast as they can: by itself, with --ignored"]
async fn slow_connections_with_half_sent_frames() {
    let (count, time) = if full() { (1_000, 60) } else { (300, 8) };
    let end = Instant::now() + Duration::from_secs(time);
    if let Ok(addr) = std::env::var("RAFTMQ_MEMORY_ENEMY") {
        for _ in 0..count {
            let addr = addr.clone();
            tokio::spawn(async move {
                loop {
                    half_a_frame(addr.clone()).await;
                }
            });
        }
        return tokio::time::sleep_until(end.into()).await;
    }
    let _alone = ALONE.lock().await;
    let broker = TestBroker::start().await;
    broker.send("T", "first").await;
    let alone = undisturbed(&broker).await;
    let before = resident();
    let mut enemy = enemy("slow_connections_with_half_sent_frames", &broker);
    let end = Instant::now() + Duration::from_secs(time);
    let (took, most) = go_on(&broker, || Instant::now() > end).await;
    let _ = enemy.kill();
    let _ = enemy.wait();
    report("half-sent frames", &alone, &took, (before, most), GROWTH);
}

/// A JSON list of as many objects as there is room for.
fn objects(key: &str, bytes: usize) -> Vec<u8> {
    let mut body = format!("{{\"{key}\":[{{}}").into_bytes();
    while body.len() + 5 < bytes {
        body.extend_from_slice(b",{}");
    }
    body.extend_from_slice(b"]}");
    body
}

fn heartbeat(n: usize) -> Vec<u8> {
    let groups: Vec<String> = (0..10_000)
        .map(|g| format!("{{\"groupName\":\"P{n}-{g}\"}}"))
        .collect();
    let id = "c".repeat(if n.is_multiple_of(2) { 1 << 20 } else { 200 });
    let groups = groups.join(",");
    format!("{{\"clientID\":\"{id}\",\"producerDataSet\":[{groups}]}}").into_bytes()
}

fn locks(n: usize) -> Vec<u8> {
    let queues: Vec<String> = (0..15_000)
        .map(|q| format!("{{\"topic\":\"T{n}\",\"queueId\":{q}}}"))
        .collect();
    let id = "c".repeat(if n.is_multiple_of(2) { 1 << 20 } else { 200 });
    let queues = queues.join(",");
    format!("{{\"clientId\":\"{id}\",\"consumerGroup\":\"G{n}\",\"mqSet\":[{queues}]}}")
        .into_bytes()
}

/// 65 536 messages of nothing, with an envelope of so many bytes that is copied to each of them.
fn batch(envelope: usize) -> RemotingCommand {
    let item: Vec<u8> = [22_i32, 0, 0, 0, 0]
        .iter()
        .flat_map(|n| n.to_be_bytes())
        .collect();
    let one = [item, vec![0, 0]].concat();
    Send::to("T")
        .batch(true)
        .properties(&[("p", &"x".repeat(envelope))])
        .body(one.repeat(65_536))
        .code(request::SEND_BATCH_MESSAGE)
        .command()
}

/// The worst that is known of a request code, and much that is merely large.
fn worst(code: i32, n: usize) -> Vec<RemotingCommand> {
    let fields = |command: RemotingCommand| {
        (0..1_000).fold(command, |c, i| {
            c.with_ext(&format!("f{i}"), "x".repeat(500))
        })
    };
    let plain = || {
        command(
            code,
            &[("topic", "T"), ("consumerGroup", "G"), ("group", "G")],
        )
    };
    let key = match code {
        request::LOCK_BATCH_MQ | request::UNLOCK_BATCH_MQ => "mqSet",
        request::UPDATE_AND_CREATE_TOPIC_LIST => "topicConfigList",
        request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST => "groupConfigList",
        _ => "consumerDataSet",
    };
    let mut all = vec![
        plain().with_body(objects(key, 3 << 20)),
        fields(plain()).with_body(PART.to_vec()),
        plain().with_body(vec![0; 15 << 20]),
    ];
    match code {
        request::HEART_BEAT => all.extend((0..4).map(|i| plain().with_body(heartbeat(4 * n + i)))),
        request::LOCK_BATCH_MQ => all.extend((0..4).map(|i| plain().with_body(locks(4 * n + i)))),
        request::SEND_BATCH_MESSAGE => all.extend([batch(30_000), batch(1), batch(1)]),
        request::PULL_MESSAGE => {
            let held = harness::Pull::of("T")
                .offset(1 << 40)
                .held(20_000)
                .command();
            let large = fields(held).with_body(vec![0; 1 << 20]);
            all.extend(std::iter::repeat_n(large, 8));
        }
        _ => {}
    }
    all
}

/// Sends them over one connection and reads nothing.
async fn flood(addr: String, n: usize, connections: usize, end: Instant) {
    let mut round = 0;
    while Instant::now() < end {
        let Ok(mut stream) = TcpStream::connect(&addr).await else {
            return;
        };
        for entry in REQUESTS.iter().skip((n + round) % connections).step_by(8) {
            for (opaque, mut command) in worst(entry.code, n).into_iter().enumerate() {
                command.opaque = opaque as i32;
                let mut bytes = Vec::new();
                if frame::encode(&command, &mut bytes).is_err() {
                    continue;
                }
                drop(command);
                let written = tokio::time::timeout_at(end.into(), stream.write_all(&bytes));
                if !matches!(written.await, Ok(Ok(()))) {
                    break;
                }
            }
        }
        round += 1;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn worst_frames_of_every_request_code() {
    const CONNECTIONS: usize = 64;
    let time = Duration::from_secs(if full() { 60 } else { 10 });
    if let Ok(addr) = std::env::var("RAFTMQ_MEMORY_ENEMY") {
        let end = Instant::now() + time;
        let floods: Vec<_> = (0..CONNECTIONS)
            .map(|n| tokio::spawn(flood(addr.clone(), n, CONNECTIONS, end)))
            .collect();
        for flood in floods {
            let _ = flood.await;
        }
        return;
    }
    let _alone = ALONE.lock().await;
    let broker = TestBroker::start().await;
    broker.send("T", "first").await;
    fill_the_tail(&broker).await;
    let alone = undisturbed(&broker).await;
    let before = resident();
    let mut enemy = enemy("worst_frames_of_every_request_code", &broker);
    let end = Instant::now() + time;
    let (took, most) = go_on(&broker, || Instant::now() > end).await;
    let _ = enemy.kill();
    let _ = enemy.wait();
    report(
        "worst frames",
        &alone,
        &took,
        (before, most),
        GROWTH_WITH_TABLES,
    );
    // It still serves, and the budget is given back.
    broker.send("T", "last").await;
    let inbound = broker.service().door().request_memory.clone();
    let limit = Instant::now() + harness::TIMEOUT;
    while inbound.used() > 1 << 20 {
        assert!(
            Instant::now() < limit,
            "{} bytes are still charged",
            inbound.used()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Topics, groups and clients that come and go: a round leaves nothing behind. `RAFTMQ_SOAK_NAMES` says how many there are.
#[tokio::test(flavor = "multi_thread")]
async fn names_that_come_and_go_leave_nothing() {
    const ROUND: usize = 50;
    let _alone = ALONE.lock().await;
    let names: usize = std::env::var("RAFTMQ_SOAK_NAMES")
        .ok()
        .and_then(|n| n.parse().ok())
        .unwrap_or(300);
    let broker = with_small_tail().await;
    let mut after_warm_up = 0;
    let rounds = names.div_ceil(ROUND).max(4);
    for round in 0..rounds {
        if round == rounds / 4 {
            after_warm_up = live_bytes();
        }
        for n in round * ROUND..(round + 1) * ROUND {
            come_and_go(&broker, n).await;
        }
    }
    let known = broker.service().door().clone();
    let end = Instant::now() + harness::TIMEOUT;
    while known.clients.bytes() > 0 || known.request_memory.used() > 1 << 20 {
        assert!(
            Instant::now() < end,
            "{} bytes of clients",
            known.clients.bytes()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let state = known.set.state();
    assert!(
        state
            .topics()
            .iter()
            .all(|t| !t.topic_name.contains("soak"))
    );
    assert!(
        state
            .groups()
            .iter()
            .all(|g| !g.group_name.contains("soak"))
    );
    // On disk neither: a topic's files go with it.
    let store = broker.store_dir();
    while let Some(left) = named(&store, "soak") {
        assert!(Instant::now() < end, "{} is left", left.display());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let grown = live_bytes().saturating_sub(after_warm_up) / ((rounds - rounds / 4) * ROUND);
    println!(
        "{} names: the heap grew by {grown} bytes for each",
        rounds * ROUND
    );
    assert!(grown < KEPT_FOR_A_NAME, "{grown} bytes for each name");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_leave_nothing() {
    const MESSAGES: usize = 4_000;
    let _alone = ALONE.lock().await;
    let broker = with_small_tail().await;
    let mut live = Vec::new();
    for _ in 0..2 {
        for _ in 0..MESSAGES {
            broker.send("T", "small").await;
        }
        live.push(live_bytes());
    }
    let grown = live[1].saturating_sub(live[0]) / MESSAGES;
    println!("the heap grew by {grown} bytes for each message");
    assert!(grown < 40, "{grown} bytes for each message");
}

/// The newest entries of the log are in memory. With the usual 64 MiB, they would hide every other growth.
async fn with_small_tail() -> TestBroker {
    let process = Shared::new(Environment::real());
    process.environment.process.tail_budget.limit_to(64 << 10);
    let replica = Replica::new(Founding::Bootstrap, |_: &mut Config| {});
    TestBroker::serving(replica.in_process(&process)).await
}

/// A file or directory below `dir` whose name has this in it.
fn named(dir: &std::path::Path, part: &str) -> Option<std::path::PathBuf> {
    let entries = std::fs::read_dir(dir).ok()?;
    entries.flatten().map(|e| e.path()).find_map(|path| {
        let name = path.file_name()?.to_string_lossy().into_owned();
        match name.contains(part) {
            true => Some(path),
            false => named(&path, part),
        }
    })
}

async fn come_and_go(broker: &TestBroker, n: usize) {
    let (topic, group) = (format!("soak-{n}"), format!("soak-group-{n}"));
    let client = broker.another_client();
    let ok = |answer: RemotingCommand| answer.assert_ok();
    ok(client.invoke(Send::to(&topic).command()).await);
    let heartbeat = format!(
        r#"{{"clientID":"soak-{n}","producerDataSet":[{{"groupName":"{group}"}}],"consumerDataSet":[{{"groupName":"{group}",
            "subscriptionDataSet":[{{"topic":"{topic}","subString":"*","subVersion":1}}]}}]}}"#
    );
    ok(client.ask_with(request::HEART_BEAT, &[], heartbeat).await);
    let locks = format!(
        r#"{{"clientId":"soak-{n}","consumerGroup":"{group}","mqSet":[{{"topic":"{topic}","queueId":0}}]}}"#
    );
    ok(client
        .ask_with(request::LOCK_BATCH_MQ, &[], locks.clone())
        .await);
    let pull = harness::Pull::of(&topic).group(&group);
    ok(client.invoke(pull.command()).await);
    ok(client.ask_with(request::UNLOCK_BATCH_MQ, &[], locks).await);
    client.close();
    let admin = &broker.client;
    for topic in [topic, format!("%RETRY%{group}")] {
        ok(admin
            .ask(
                request::DELETE_TOPIC_IN_BROKER,
                &[("topic", topic.as_str())],
            )
            .await);
    }
    let delete = [("groupName", group.as_str()), ("cleanOffset", "true")];
    ok(admin.ask(request::DELETE_SUBSCRIPTIONGROUP, &delete).await);
}

/// A soak needs an hour to show the growth that further arenas cause.
#[cfg(target_env = "gnu")]
#[test]
fn the_threads_of_a_broker_process_have_no_malloc_arenas_of_their_own() {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};

    const ARENA_BYTES: u64 = 64 << 20;
    let dir = tempfile::tempdir().expect("a directory");
    let mut broker = Command::new(env!("CARGO_BIN_EXE_mqbroker"))
        .args(["--bootstrap", "bindAddress=127.0.0.1", "listenPort=0"])
        .args(["grpcServerPort=0", "consolePort=0"])
        .arg("mappedFileSizeCommitLog=4194304")
        .arg(format!("storePathRootDir={}", dir.path().display()))
        .env_remove("NAMESRV_ADDR")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(broker.stdout.take().expect("stdout")).lines();
    let has_started = lines.any(|line| line.is_ok_and(|line| line.contains("boot success")));
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", broker.id()));
    broker.kill().expect("killed");
    broker.wait().expect("its end");
    assert!(has_started);
    // glibc reserves aligned addresses for an arena, and their unused end is inaccessible.
    let is_arena = |line: &&str| {
        let addresses = line.split(['-', ' ']).take(2);
        let range = Vec::from_iter(addresses.map(|hex| u64::from_str_radix(hex, 16).expect("hex")));
        line.contains("---p")
            && range[1] % ARENA_BYTES == 0
            && range[1] - range[0] > ARENA_BYTES / 2
    };
    assert_eq!(maps.expect("procfs").lines().filter(is_arena).count(), 0);
}
