//! `mqbroker` as a process: RocketMQ's command lines, and what is said before it serves.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use raftmq_namesrv::NameServer;
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::registration::name_server;

struct Broker {
    process: Child,
    dir: TempDir,
}

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn mqbroker(dir: &TempDir) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbroker"));
    let file = dir.path().join("broker.conf");
    let text = format!(
        "listenPort=0\nbindAddress=127.0.0.1\nbrokerIP1=127.0.0.1\nstorePathRootDir={}\n",
        dir.path().join("store").display()
    );
    std::fs::write(&file, text).expect("written");
    command.env_remove("NAMESRV_ADDR").arg("-c").arg(file);
    command
}

fn start(arguments: &[&str]) -> (Broker, impl FnMut() -> String + use<>) {
    let dir = TempDir::new().expect("a directory");
    let mut command = mqbroker(&dir);
    command.args(arguments).stdout(Stdio::piped());
    let mut process = command.stderr(Stdio::null()).spawn().expect("it starts");
    let mut lines = BufReader::new(process.stdout.take().expect("stdout")).lines();
    let next = move || lines.next().expect("a line").expect("text");
    (Broker { process, dir }, next)
}

#[test]
fn rocketmqs_command_lines_are_taken() {
    let dir = TempDir::new().expect("a directory");
    let given = [
        "-namesrvAddr",
        "mq-1:9876;mq-2:9876",
        "autoCreateTopicEnable=false",
        "--enable-proxy",
        "-pc",
        "rmq-proxy.json",
        "whatever",
    ];
    let out = mqbroker(&dir)
        .args(given)
        .arg("-p")
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&out.stdout).into_owned();
    let doubts = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.success(), "{doubts}");
    assert!(said.contains("autoCreateTopicEnable=false\n"), "{said}");
    assert!(said.contains("namesrvAddr=mq-1:9876;mq-2:9876\n"), "{said}");
    assert!(
        doubts.contains("rmq-proxy.json") && doubts.contains("whatever"),
        "{doubts}"
    );
}

#[test]
fn boot_success_is_said_when_it_serves() {
    let (mut broker, mut line) = start(&["--bootstrap"]);
    let said = line();
    assert!(
        said.starts_with("The broker[broker-a, 127.0.0.1:"),
        "{said}"
    );
    assert!(said.contains("boot success. serializeType=JSON"), "{said}");
    assert!(broker.process.try_wait().expect("its state").is_none());
    assert!(broker.dir.path().join("store/identity").exists());
}

#[test]
fn replicas_can_be_started_one_after_the_other() {
    let (own, silent) = (free_port(), free_port());
    let peers = format!("raftPeers=n0-127.0.0.1:{own};n1-127.0.0.1:{silent}");
    let (_broker, mut line) = start(&[&peers, "raftSelfId=n0"]);
    let waits = line();
    assert!(waits.contains("waits for the other replicas"), "{waits}");
    let said = line();
    assert!(said.contains("boot success"), "{said}");
}

/// As a set that exists under another name.
async fn register(server: &NameServer, dir: &TempDir) -> raftmq_broker::Service {
    let config = raftmq_broker::Config {
        name: "broker-x".to_owned(),
        namesrv_addr: format!("127.0.0.1:{}", server.local_addr().port()),
        ..crate::harness::config(dir)
    };
    let birth = raftmq_broker::Founding::Bootstrap;
    let started = raftmq_broker::Service::start(config, birth).await;
    let service = started.expect("the broker starts");
    let is_registered = || async { !service.set().registrations.is_empty() };
    crate::harness::eventually("it is registered", is_registered).await;
    service
}

#[tokio::test(flavor = "multi_thread")]
async fn what_it_waits_for_is_said_at_once() {
    let dirs = [TempDir::new().expect("one"), TempDir::new().expect("two")];
    let server = name_server(&dirs[0]).await;
    let other = register(&server, &dirs[1]).await;
    let at = format!("127.0.0.1:{}", server.local_addr().port());
    let said = tokio::task::spawn_blocking(move || {
        let (_broker, mut line) = start(&["-n", &at, "raftSelfId=n1"]);
        [line(), line()]
    });
    let [waits, others] = said.await.expect("two lines");
    assert!(
        waits.contains("waits for the set broker-a") && waits.contains("--bootstrap"),
        "{waits}"
    );
    assert!(
        others.contains("broker-x: is brokerName right?"),
        "{others}"
    );
    other.stop().await.expect("stopped");
}

#[test]
fn the_soft_limit_of_open_files_is_raised_and_a_low_hard_limit_is_named() {
    let dir = TempDir::new().expect("a directory");
    let mqbroker = mqbroker(&dir);
    let mut shell = Command::new("sh");
    shell.args([
        "-c",
        r#"ulimit -Sn 100 && ulimit -Hn 900 && exec "$@""#,
        "sh",
    ]);
    shell.arg(mqbroker.get_program()).args(mqbroker.get_args());
    let checked = shell
        .args(["--bootstrap", "--check"])
        .output()
        .expect("it runs");
    let output = String::from_utf8_lossy(&checked.stdout);
    assert!(checked.status.success(), "{checked:?}");
    assert!(output.contains("may open only 900 files"), "{output}");
}
