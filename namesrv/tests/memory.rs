//! What strangers can make a name server's process hold, by its resident memory.
//!
//! `make memory` runs it for a minute and prints the figures.

mod support;

use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flate2::{Compression, write::ZlibEncoder};
use raftmq_namesrv::route_table::MAX_BYTES;
use raftmq_remoting::{RemotingCommand, frame, request_code};
use support::{registration, request};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

raftmq_server::allocator!();

/// What the process may grow by beside the bytes that the route table counts: what is under way, and the allocator's share of both.
const GROWTH: usize = 384 << 20;
const CONNECTIONS: usize = 64;
/// Longest wait for a route meanwhile, on two processors that the enemy shares.
const PATIENCE: Duration = Duration::from_secs(20);

/// Anonymous memory of this process, bytes.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("procfs");
    let line = status.lines().find(|l| l.starts_with("RssAnon:"));
    let kib = line.and_then(|l| l.split_whitespace().nth(1));
    kib.and_then(|k| k.parse::<usize>().ok()).expect("a number") << 10
}

fn sized(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    out.extend_from_slice(bytes);
}

/// A deflated registration: so many topics, and mappings full of numbers.
fn deflated(n: usize, topics: u32, mappings: u32) -> Vec<u8> {
    let mut raw = Vec::new();
    sized(&mut raw, b"{\"counter\":1}");
    raw.extend_from_slice(&topics.to_be_bytes());
    for t in 0..topics {
        sized(&mut raw, format!("t{n}-{t} 8 8 6 SINGLE_TAG").as_bytes());
    }
    sized(&mut raw, b"[]");
    raw.extend_from_slice(&mappings.to_be_bytes());
    let mapping = format!("{{\"topic\":\"t{n}-0\",\"x\":[0{}]}}", ",0".repeat(150_000));
    for _ in 0..mappings {
        sized(&mut raw, mapping.as_bytes());
    }
    let mut zlib = ZlibEncoder::new(Vec::new(), Compression::fast());
    zlib.write_all(&raw).expect("to memory");
    zlib.finish().expect("to memory")
}

/// A million numbers where the mappings of static topics stand.
fn numbers() -> Vec<u8> {
    let numbers = ",0".repeat(1_000_000);
    format!("{{\"topicConfigSerializeWrapper\":{{\"topicQueueMappingInfoMap\":{{\"t\":[0{numbers}]}}}}}}")
        .into_bytes()
}

/// Bodies of registrations, the worst that are known; made once.
fn bodies() -> Vec<Vec<u8>> {
    let topics = (0..4).map(|n| deflated(n, 50_000, 0));
    let others = [
        deflated(0, 2, 20),
        deflated(0, 2, 1),
        numbers(),
        vec![0; 15 << 20],
    ];
    topics.chain(others).collect()
}

/// The worst of each request, with a broker name of its own.
fn worst(bodies: &[Vec<u8>], n: usize, round: usize) -> Vec<RemotingCommand> {
    let name = format!("b{n}-{round}");
    let value = "x".repeat(900_000);
    let put = [
        ("namespace", "n"),
        ("key", name.as_str()),
        ("value", &value),
    ];
    let body = bodies[(n + round) % bodies.len()].clone();
    let mut all = vec![
        registration(&name, 0, &name).with_body(body),
        request(request_code::PUT_KV_CONFIG, &put),
        request(request_code::GET_KVLIST_BY_NAMESPACE, &put[..1]),
    ];
    for code in [
        request_code::GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
        request_code::GET_BROKER_CLUSTER_INFO,
    ] {
        all.extend(std::iter::repeat_n(request(code, &[]), 8));
    }
    all
}

/// Sends them over one connection and reads nothing.
async fn flood(addr: String, bodies: Arc<Vec<Vec<u8>>>, n: usize, end: Instant) {
    for round in 0.. {
        let Ok(mut stream) = TcpStream::connect(&addr).await else {
            return;
        };
        for command in worst(&bodies, n, round) {
            let mut bytes = Vec::new();
            frame::encode(&command, &mut bytes).expect("a frame");
            let written = tokio::time::timeout_at(end.into(), stream.write_all(&bytes));
            if !matches!(written.await, Ok(Ok(()))) {
                break;
            }
        }
        if Instant::now() > end {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn worst_frames_of_a_name_server() {
    let full = std::env::var_os("RAFTMQ_MEMORY_FULL").is_some();
    let time = Duration::from_secs(if full { 60 } else { 10 });
    if let Ok(addr) = std::env::var("RAFTMQ_MEMORY_ENEMY") {
        let bodies = Arc::new(bodies());
        // Only now: on a busy machine, making the bodies could use up the time.
        let end = Instant::now() + time;
        let floods: Vec<_> = (0..CONNECTIONS)
            .map(|n| tokio::spawn(flood(addr.clone(), bodies.clone(), n, end)))
            .collect();
        for flood in floods {
            let _ = flood.await;
        }
        return;
    }
    let f = support::start("").await;
    assert_eq!(f.register("own", 0, "m", 1).await.code, 0);
    let before = resident();
    let addr = f.server.local_addr();
    // In a process of its own its memory is not the name server's.
    let mut enemy = std::process::Command::new(std::env::current_exe().expect("this test"))
        .args(["--exact", "worst_frames_of_a_name_server"])
        .env("RAFTMQ_MEMORY_ENEMY", addr.to_string())
        .stdout(std::process::Stdio::null())
        .spawn()
        .expect("the enemy starts");
    let (mut most, mut asked, mut slowest) = (0, 0, Duration::ZERO);
    while enemy.try_wait().expect("its state").is_none() {
        let start = Instant::now();
        let route = request(request_code::GET_ROUTEINFO_BY_TOPIC, &[("topic", "T1")]);
        let answer = f.client.invoke(&addr.to_string(), route, PATIENCE).await;
        assert_eq!(answer.expect("an answer").code, 0);
        slowest = slowest.max(start.elapsed());
        asked += 1;
        most = most.max(resident());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let grown = most.saturating_sub(before);
    println!(
        "worst frames: grew by {} MiB, {asked} routes were told meanwhile, the slowest in {slowest:?}",
        grown >> 20
    );
    assert!(grown < MAX_BYTES + GROWTH, "{} MiB", grown >> 20);
    assert!(grown > 8 << 20, "the enemy did nothing");
    assert!(asked > 5, "others are served");
}
