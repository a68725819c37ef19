//! `mqbroker` as a process: RocketMQ's command lines, and what is said before it serves.

use std::process::Command;

use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{Names, Replica, eventually};
use crate::process::{Process, mqbroker_command};

fn mqbroker(dir: &TempDir) -> Command {
    let mut command = mqbroker_command();
    let file = dir.path().join("broker.conf");
    let text = format!(
        "listenPort=0\nbindAddress=127.0.0.1\nbrokerIP1=127.0.0.1\nstorePathRootDir={}\n",
        dir.path().join("store").display()
    );
    std::fs::write(&file, text).expect("written");
    command.arg("-c").arg(file);
    command
}

fn start(arguments: &[&str]) -> (TempDir, Process) {
    let dir = TempDir::new().expect("a directory");
    let process = Process::reading_output(mqbroker(&dir).args(arguments));
    (dir, process)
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
    let (dir, mut broker) = start(&["--bootstrap"]);
    let said = broker.line();
    assert!(
        said.starts_with("The broker[broker-a, 127.0.0.1:"),
        "{said}"
    );
    assert!(said.contains("boot success. serializeType=JSON"), "{said}");
    assert!(broker.is_running());
    assert!(dir.path().join("store/identity").exists());
}

#[test]
fn an_empty_standby_that_cannot_find_its_set_is_refused_as_by_check() {
    let dir = TempDir::new().expect("a directory");
    for check in [&["--check"][..], &[]] {
        let mut command = mqbroker(&dir);
        let mut broker = Process::reading_log(command.arg("raftStandby=true").args(check));
        broker.until("give namesrvAddr");
        assert_eq!(broker.wait(), Some(78), "{check:?}");
    }
    assert!(!dir.path().join("store/join-only").exists());
}

#[test]
fn replicas_can_be_started_one_after_the_other() {
    let (own, silent) = (free_port(), free_port());
    let peers = format!("raftPeers=n0-127.0.0.1:{own};n1-127.0.0.1:{silent}");
    let (_dir, mut broker) = start(&[&peers, "raftSelfId=n0"]);
    let waits = broker.line();
    assert!(waits.contains("waits for the other replicas"), "{waits}");
    let said = broker.line();
    assert!(said.contains("boot success"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_broker_prints_the_set_that_it_waits_for() {
    let server = Names::start().await;
    let (at, names) = (server.addr(), server.addr());
    // A set that exists under another name.
    let mut other = Replica::bootstrap(move |config| {
        (config.name, config.namesrv_addr) = ("broker-x".to_owned(), names.clone());
    })
    .await;
    eventually("it is registered", async || {
        !other.set().registrations.is_empty()
    })
    .await;
    let said = tokio::task::spawn_blocking(move || {
        let (_dir, mut broker) = start(&["-n", &at, "raftSelfId=n1"]);
        [broker.line(), broker.line()]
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
    other.stop().await;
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
