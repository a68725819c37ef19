use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use raftmq_client::{ConsumeFrom, ConsumeStatus, Message, PushConfig, PushConsumer};
use serde_json::Value;

use crate::harness::Cluster;

/// `mqadmin` while it runs.
struct Running {
    child: Child,
    out: BufReader<ChildStdout>,
}

impl Running {
    fn start(cluster: &Cluster, args: &str) -> Self {
        let mut child = cluster
            .command(args)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        Self { child, out }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.out.read_line(&mut line).unwrap();
        line
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_messages_are_printed_as_they_come() {
    let cluster = Cluster::start_with(|config| config.property_filter = true).await;
    cluster.topic("orders", 3).await;
    // Old messages first, so that the next line is surely a new one.
    let mut all = Running::start(&cluster, "tail -t orders -b 0 --json");
    let mut large = Running::start(&cluster, "tail -t orders -b 0 --sql amount>9");
    for _ in 0..3 {
        let old: Value = serde_json::from_str(&all.line()).unwrap();
        assert!(old["body"].as_str().unwrap().starts_with("body-"), "{old}");
    }
    let producer = cluster.producer("shop");
    for amount in ["5", "17"] {
        let message = Message::new("orders", format!("\u{1b}[2Jof {amount}"));
        let message = message.tags("new").property("amount", amount);
        producer.send(message).await.unwrap();
        let told: Value = serde_json::from_str(&all.line()).unwrap();
        assert_eq!(told["properties"]["amount"], amount);
    }
    let line = large.line();
    assert!(line.ends_with("\\u{1b}[2Jof 17\n"), "{line}");
    producer.shutdown().await;

    let out = cluster.out("tail -t orders -b 0 -s new -m 1");
    assert_eq!(out.lines().count(), 1, "{out}");
    let why = cluster.failure("tail -t orders --sql amount>");
    assert!(why.contains("answered code"), "{why}");
    assert_eq!(
        cluster.failure("tail -t nosuch"),
        "mqadmin: there is no topic nosuch\n"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_life_of_a_message_is_told() {
    static TRIES: AtomicU32 = AtomicU32::new(0);
    let cluster = Cluster::start_with(|config| {
        config.delay_levels = "1s 1s 1s 1s".parse().unwrap();
    });
    let cluster = cluster.await;
    cluster.topic("orders", 1).await;
    let found = cluster.json("queryMsgByKey -t orders -k key-0");
    let id = found[0]["msgId"].as_str().unwrap();
    let out = cluster.out(&format!("trace {id}"));
    assert!(out.contains("  Stored in queue "), "{out}");
    assert!(out.starts_with(&format!("{id}  orders  queue ")), "{out}");

    let config = PushConfig::new(cluster.names_addr(), "billing");
    let mut config = config.subscribe("orders", "*").unwrap();
    config.from = ConsumeFrom::FirstOffset;
    // The retry topic does not exist yet when the consumer starts.
    config.rebalance_interval = Duration::from_secs(1);
    let consume = |_| async {
        match TRIES.fetch_add(1, Ordering::Relaxed) {
            0 => ConsumeStatus::Later,
            _ => ConsumeStatus::Success,
        }
    };
    let consumer = PushConsumer::start(config, consume).await.unwrap();
    let args = format!("trace {id} -t orders --json");
    let life = cluster.until(&args, |told| {
        let what = |name: &str| told.out.contains(&format!("\"what\":\"{name}\""));
        what("retried") && what("passed")
    });
    let life: Value = serde_json::from_str(&life).unwrap();
    let events = life["events"].as_array().unwrap();
    let order: Vec<_> = events.iter().map(|event| &event["what"]).collect();
    assert_eq!(order, ["born", "stored", "retried", "passed"], "{life}");
    // The other id finds it, too.
    let offset_id = life["offsetMsgId"].as_str().unwrap();
    assert_eq!(cluster.json(&format!("trace {offset_id}"))["msgId"], id);
    cluster.out("sendMessage -t orders -k traced-key -p body");
    cluster.until("trace traced-key", |told| {
        told.out.contains("  Stored in queue ")
    });
    let why = cluster.failure("trace 7F0000010000000000000000000FFFFF");
    assert!(why.ends_with(" in any topic\n"), "{why}");
    consumer.shutdown().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_screen_shows_what_matters() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 6).await;
    cluster.out("updateSubGroup -c DefaultCluster -g billing");
    cluster.out("resetOffsetByTime -g billing -t orders -s 0 -y");
    // Not a terminal: once, without control characters.
    let out = cluster.out("top");
    assert!(out.contains("\n#Set      #Leader"), "{out}");
    assert!(out.contains("\nbilling        6  "), "{out}");
    assert!(!out.contains('\u{1b}'), "{out}");
    let mut again = Running::start(&cluster, "top --watch 1 --json");
    let first: Value = serde_json::from_str(&again.line()).unwrap();
    let second: Value = serde_json::from_str(&again.line()).unwrap();
    assert_eq!(first["groups"][0]["changePerSecond"], Value::Null);
    assert_eq!(second["groups"][0]["changePerSecond"], 0.0);
    assert_eq!(second["sets"][0]["voters"], 1);
    cluster.stop().await;
}
