//! The restore of `docs/kubernetes.md`, with the chart's start script and a directory in place of the pod.

use std::path::Path;
use std::process::Command;

use raftmq_testbed::cluster::loopback::{TestProcess, first_port};

use crate::machines::{send, until_it_has};
use crate::tool::{file, flip, mqstore, tree};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Deleting the pod runs its start script, up to the `exec` of the broker.
const POD: &str = r#"
mqstore() { "$MQSTORE" "$@"; }
export -f mqstore
kubectl() {
  case $1 in
    exec) "${@:5}" ;;
    delete) (set -eu; exec() { :; }; HOSTNAME=$3 REPLICAS=1; . "$REPOSITORY/deploy/helm/raftmq/files/start-broker.sh") ;;
  esac
}
"#;

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(REPOSITORY).join(path)).unwrap()
}

fn commands() -> String {
    let page = read("docs/kubernetes.md");
    let block = page
        .split("\n\n")
        .find(|block| block.contains("mqstore restore"));
    block.expect("the page has a restore").to_owned()
}

fn restores(volume: &Path) -> bool {
    let mut shell = Command::new("bash");
    shell
        .args(["-c", &format!("{POD}{}", commands())])
        .current_dir(volume)
        .env("HOME", volume)
        .env_remove("NAMESRV_ADDR");
    shell.envs([
        ("MQSTORE", env!("CARGO_BIN_EXE_mqstore")),
        ("REPOSITORY", REPOSITORY),
    ]);
    let output = shell.output().unwrap();
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    output.status.success()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_restore_leaves_the_store_unchanged_and_can_be_repeated() {
    let (volume, port) = (tempfile::tempdir().unwrap(), first_port());
    let [store, backup] = ["store", "backup"].map(|name| volume.path().join(name));
    let listen = format!("listenPort={port}");
    let line = [
        "--bootstrap",
        &listen,
        "brokerNames=broker-b;broker-c",
        "raftSelfId=n0",
    ];
    let store_message = async |body| {
        let _broker = TestProcess::broker(&store, &line);
        send(port, body).await;
        send(port + 10, body).await;
    };
    store_message("saved").await;
    mqstore(&[&"backup", &store, &backup]).good();
    store_message("later").await;

    let before = tree(&store);
    let repair = flip(
        &file(&backup.join("sets/broker-b"), "00000000000000000000"),
        100,
    );
    assert!(!restores(volume.path()));
    assert!(tree(&store) == before, "the store has changed");
    repair();
    std::fs::remove_dir_all(store.join("sets/broker-b")).unwrap();
    assert!(restores(volume.path()), "of a set that is gone");
    assert!(restores(volume.path()));
    let _broker = TestProcess::broker(&store, &line);
    until_it_has(port, &["saved".to_owned()]).await;
    until_it_has(port + 10, &["saved", "later"].map(str::to_owned)).await;
}

#[test]
fn the_kubernetes_scenario_has_the_same_commands() {
    let scenario = read("deploy/testing/kubernetes/restore.sh");
    for line in commands().split('\'').nth(1).unwrap().lines() {
        assert!(scenario.contains(line.trim()), "{line}");
    }
}
