//! Stores and backups with several sets, each of one replica.

use std::path::Path;

use raftmq_testbed::cluster::loopback::{TestProcess, address, first_port};
use serde_json::{Value, json};

use crate::machines::{send, until_it_has};
use crate::tool::{file, flip, mqstore, tree};

/// Starts a broker whose first set has this port.
fn start(store: &Path, port: u16, settings: &[&str]) -> TestProcess {
    let port = format!("listenPort={port}");
    TestProcess::broker(store, &[&["--bootstrap", &port], settings].concat())
}

/// A stopped store with the sets `orders` and `logs`, in this order. Each has its name as a message.
async fn two_sets(store: &Path, port: u16) {
    let settings = ["brokerNames=orders;logs", "logs.raftGroup=group-of-logs"];
    let _broker = start(store, port, &settings);
    send(port, "orders").await;
    send(port + 10, "logs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_root_is_checked_printed_and_copied_with_all_its_sets() {
    let (temp, port) = (tempfile::tempdir().unwrap(), first_port());
    let [store, backup, one, new] = ["store", "backup", "one", "new"].map(|n| temp.path().join(n));
    two_sets(&store, port).await;
    let before = tree(&store);
    let checked = mqstore(&[&"check", &store, &"--json"]).good();
    let checked: Value = serde_json::from_str(&checked).unwrap();
    assert_eq!(checked["sets"], json!(["orders", "logs"]));
    assert_eq!(checked["lines"][0]["set"], "orders");
    let why = mqstore(&[&"dump", &store]).refused();
    assert!(why.contains("orders, logs: choose one"), "{why}");
    let dumped = mqstore(&[&"dump", &store, &"--set=logs", &"--bodies=text"]).good();
    assert!(dumped.contains(r#""body":"logs""#), "{dumped}");
    let why = mqstore(&[&"backup", &store, &backup, &"--set=log"]).refused();
    assert!(why.contains("has no set log: it has orders, logs"), "{why}");
    let why = mqstore(&[&"backup", &store, &temp.path()]).refused();
    assert!(why.contains("neither empty nor a backup"), "{why}");
    for part in [
        mqstore(&[&"backup", &store, &backup, &"--set=logs"]),
        mqstore(&[&"backup", &store.join("sets/logs"), &one]),
    ] {
        let lacks = "lacks these sets of the cluster: orders.";
        assert!(part.err.contains(lacks), "{part:#?}");
        part.good();
    }
    mqstore(&[&"backup", &store, &backup]).good();
    assert!(tree(&store) == before, "the store is not changed");

    let first = mqstore(&[&"restore", &backup, &new, &"--set=logs"]);
    assert!(first.err.contains("also has orders"), "{first:#?}");
    first.good();
    let restored = tree(&new);
    for full in [&new, &store, &backup] {
        let why = mqstore(&[&"restore", &backup, full]).refused();
        assert!(why.contains("is not empty"), "{why}");
    }
    assert!(tree(&new) == restored && tree(&store) == before);
    mqstore(&[&"restore", &backup, &new, &"--set=orders"]).good();
    // No setting names the sets: the store lists them, each at its old port.
    let _broker = start(&new, port, &[]);
    until_it_has(port, &["orders".to_owned()]).await;
    until_it_has(port + 10, &["logs".to_owned()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_is_restored_into_its_own_directory_and_not_below_it() {
    let (temp, port) = (tempfile::tempdir().unwrap(), first_port());
    let [store, backup] = ["store", "backup"].map(|name| temp.path().join(name));
    two_sets(&store, port).await;
    mqstore(&[&"backup", &store, &backup]).good();
    let logs = store.join("sets/logs");
    std::fs::remove_dir_all(&logs).unwrap();
    let why = mqstore(&[&"restore", &backup, &logs, &"--set=orders"]).refused();
    assert!(why.contains("is the place of one set"), "{why}");
    mqstore(&[&"restore", &backup, &logs]).good();
    let _broker = start(
        &store,
        port,
        &["brokerNames=orders;logs", "logs.raftGroup=group-of-logs"],
    );
    until_it_has(port + 10, &["logs".to_owned()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_fails_is_named_and_does_not_keep_the_others_from_being_saved() {
    let (temp, port) = (tempfile::tempdir().unwrap(), first_port());
    let [store, backup, part, new] =
        ["store", "backup", "part", "new"].map(|name| temp.path().join(name));
    two_sets(&store, port).await;
    mqstore(&[&"backup", &store, &backup]).good();
    let segment = "segments/00000000000000000000";
    let undo = flip(&file(&backup.join("sets/orders"), segment), 100);
    let why = mqstore(&[&"restore", &backup, &new]).refused();
    assert!(why.ends_with("are deleted: orders\n"), "{why}");
    {
        let _broker = start(&new, port, &[]);
        until_it_has(port + 10, &["logs".to_owned()]).await;
        let why = mqstore(&[&"restore", &backup, &new, &"--set=orders"]).refused();
        assert!(why.contains("in use by another process"), "{why}");
        // The broker holds the set, and has not founded it anew.
        let why = mqstore(&[&"backup", &address(port + 1), &part]).refused();
        assert!(why.ends_with("not backed up: orders\n"), "{why}");
        assert!(part.join("sets/logs/manifest.json").exists());
    }
    undo();
    mqstore(&[&"restore", &backup, &new, &"--set=orders"]).good();
    mqstore(&[&"check", &new]).good();

    let _ = flip(&file(&store.join("sets/logs"), segment), 100);
    let checked = mqstore(&[&"check", &store]);
    let last = "Good sets: orders. Damaged: logs.\n";
    assert!(checked.out.ends_with(last), "{checked:#?}");
    checked.refused();
    std::fs::remove_dir_all(store.join("sets/logs")).unwrap();
    let why = mqstore(&[&"check", &store]).refused();
    assert!(why.ends_with("not checked: logs\n"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_backup_of_one_set_is_continued_when_the_broker_has_several() {
    let (temp, port) = (tempfile::tempdir().unwrap(), first_port());
    let [store, backup, one, new] = ["store", "backup", "one", "new"].map(|n| temp.path().join(n));
    let peer = address(port + 1);
    let alone = start(&store, port, &["brokerName=orders"]);
    send(port, "before").await;
    until_it_has(port, &["before".to_owned()]).await;
    for ran in [
        mqstore(&[&"backup", &peer, &backup]),
        mqstore(&[&"restore", &backup, &one]),
    ] {
        assert_eq!(ran.err, "", "one set needs no warning");
        ran.good();
    }
    assert!(backup.join("manifest.json").exists() && one.join("identity").exists());
    drop(alone);
    // Older programs wrote everything else.
    std::fs::remove_file(backup.join("cluster.json")).unwrap();

    let has_all = async || {
        until_it_has(port, &["before".to_owned(), "after".to_owned()]).await;
        until_it_has(port + 10, &["logs".to_owned()]).await;
    };
    let several = start(&store, port, &["brokerNames=orders;logs"]);
    send(port, "after").await;
    send(port + 10, "logs").await;
    has_all().await;
    let said = mqstore(&[&"backup", &peer, &backup]).good();
    assert!(said.contains("more copied from"), "{said}");
    drop(several);
    mqstore(&[&"restore", &backup, &new]).good();
    let _broker = start(&new, port, &[]);
    has_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_has_replaced_that_of_another_set_is_no_backup_of_it() {
    let (temp, port) = (tempfile::tempdir().unwrap(), first_port());
    let [store, backup, new] = ["store", "backup", "new"].map(|name| temp.path().join(name));
    two_sets(&store, port).await;
    mqstore(&[&"backup", &store, &backup]).good();
    let (orders, logs) = (backup.join("sets/orders"), backup.join("sets/logs"));
    std::fs::remove_dir_all(&logs).unwrap();
    mqstore(&[&"backup", &store.join("sets/orders"), &logs]).good();
    for ran in [
        mqstore(&[&"check", &backup]),
        mqstore(&[&"restore", &backup, &"--verify"]),
        mqstore(&[&"restore", &backup, &new]),
    ] {
        let is_named = format!("{ran:?}").contains("is a copy of the set orders");
        assert!(ran.code == Some(1) && is_named, "{ran:#?}");
    }
    mqstore(&[&"restore", &backup, &new, &"--set=orders"]).good();

    for copy in [orders, logs] {
        std::fs::remove_file(copy.join("manifest.json")).unwrap();
    }
    let why = mqstore(&[&"check", &backup]).refused();
    assert!(why.contains("has lost its manifest.json"), "{why}");
}
