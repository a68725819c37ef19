//! `backup` and `restore`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use chrono::Timelike;
use raftmq_broker::{Founding, Service};
use raftmq_remoting::codes::request;
use serde_json::Value;

use crate::alone::{all_bodies, serve};
use crate::harness::{Client, Pull, Send, TIMEOUT, TestBroker, records, remark};
use crate::harness::{Cluster, Machine, Replica, any_hour, small};
use crate::tool::{command, file, flip, mqstore, patiently, tree};

fn manifest(backup: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(backup.join("manifest.json")).unwrap()).unwrap()
}

/// Sends until told to stop; the bodies that were acknowledged.
fn load(addr: String, stop: Arc<AtomicBool>) -> tokio::task::JoinHandle<Vec<String>> {
    tokio::spawn(async move {
        let client = Client::new(&addr);
        let mut sent = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let body = format!("{:05}{}", sent.len(), "x".repeat(16 * 1024));
            let answer = client
                .invoke(Send::to("T").body(body.clone()).command())
                .await;
            match answer.code {
                0 => sent.push(body),
                // A busy machine may elect another leader: the same again, which may be there twice then.
                1 | 14 => {}
                code => panic!("{code}: {}", remark(&answer)),
            }
        }
        sent
    })
}

fn peer_addr(of: &Service) -> String {
    of.set().replica.role().me.peer_addr.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_set_is_backed_up_under_load_and_restored_with_everything() {
    let cluster = Cluster::start_with(|config| config.segment_size = 1 << 20).await;
    let leader = cluster.wait_for_leader().await;
    let client = cluster.client(leader);
    let group = r#"{"groupName":"G"}"#;
    let made = client.ask_with(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], group);
    assert_eq!(made.await.code, 0);
    let delayed = Send::to("D").properties(&[("DELAY", "3")]).body("later");
    let stop = Arc::new(AtomicBool::new(false));
    let load = load(cluster.service(leader).addr().to_string(), stop.clone());
    assert_eq!(client.invoke(delayed.command()).await.code, 0);

    // From a follower, twice: the second run adds what is new.
    let backup = tempfile::tempdir().unwrap();
    let follower = peer_addr(cluster.service((leader + 1) % 3));
    let run = |to: PathBuf| {
        let from = follower.clone();
        tokio::task::spawn_blocking(move || mqstore(&[&"backup", &from, &to]))
    };
    let has = |messages: i64| {
        let replica = &cluster.service((leader + 1) % 3).set().replica;
        replica
            .queue_range("T", 0)
            .is_some_and(|(_, max)| max >= messages)
    };
    patiently("three segments are full", async || has(200)).await;
    let commit = [
        ("consumerGroup", "G"),
        ("topic", "T"),
        ("queueId", "0"),
        ("commitOffset", "42"),
    ];
    assert_eq!(
        client
            .ask(request::UPDATE_CONSUMER_OFFSET, &commit)
            .await
            .code,
        0
    );
    run(backup.path().to_owned()).await.unwrap().good();
    let first = manifest(backup.path());
    let old = tree(backup.path());
    patiently("more is sent", async || has(400)).await;
    stop.store(true, Ordering::Relaxed);
    let sent = load.await.unwrap();
    let end = cluster.service(leader).set().replica.queue_range("T", 0);
    patiently("the follower has all", async || {
        cluster
            .service((leader + 1) % 3)
            .set()
            .replica
            .queue_range("T", 0)
            == end
    })
    .await;
    run(backup.path().to_owned()).await.unwrap().good();
    let second = manifest(backup.path());
    assert!(second["last"]["index"].as_u64() > first["last"]["index"].as_u64());
    let segment = file(backup.path(), "segments/00000000000000000000");
    assert!(
        old[&segment] == tree(backup.path())[&segment],
        "whole segments stay as they are"
    );
    cluster.stop().await;

    let new = tempfile::tempdir().unwrap();
    let store = new.path().join("store");
    mqstore(&[&"restore", &backup.path(), &store]).good();
    mqstore(&[&"check", &store]).good();
    let mut config = crate::harness::config(&new);
    config.segment_size = 1 << 20;
    let restored = serve(config).await;
    let client = Client::new(&restored.addr().to_string());
    let mut found = all_bodies(&client, "T").await;
    found.dedup();
    assert_eq!(found.len(), sent.len());
    assert!(found == sent, "every acknowledged message, in its order");
    let query = [("consumerGroup", "G"), ("topic", "T"), ("queueId", "0")];
    let offset = client.ask(request::QUERY_CONSUMER_OFFSET, &query).await;
    assert_eq!(offset.ext.get("offset"), Some("42"));
    // It was stored for ten seconds later, in a set that is gone.
    let end = Instant::now() + TIMEOUT;
    let delivered = loop {
        let found = all_bodies(&client, "D").await;
        if !found.is_empty() || Instant::now() > end {
            break found;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(delivered, ["later"]);
    assert_eq!(
        client
            .invoke(Send::to("T").body("after").command())
            .await
            .code,
        0
    );
    restored.stop().await.unwrap();
}

/// A stopped store of some segments.
async fn filled(megabytes: usize) -> TestBroker {
    let mut broker = TestBroker::start_with(|config| config.segment_size = 1 << 20).await;
    for n in 0..megabytes * 16 {
        let send = Send::to("T").body(format!("{n:05}{}", "y".repeat(64 * 1024 - 5)));
        assert_eq!(broker.client.invoke(send.command()).await.code, 0);
    }
    broker.stop().await;
    broker
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_was_killed_goes_on_and_a_directory_in_use_is_never_overwritten() {
    let broker = filled(64).await;
    let (dir, temp) = (broker.store_dir(), tempfile::tempdir().unwrap());
    let backup = temp.path().join("backup");
    let before = tree(&dir);
    // At this rate it needs half a minute, so it is not finished when it is killed.
    let mut killed = command(&[&"backup", &dir, &backup, &"--rate", &"2"])
        .spawn()
        .unwrap();
    let end = Instant::now() + TIMEOUT;
    let done = || {
        backup
            .join("manifest.json")
            .exists()
            .then(|| manifest(&backup))
    };
    let has_begun = || done().is_some_and(|m| m["last"]["position"].as_u64() > Some(2 << 20));
    while !has_begun() {
        assert!(Instant::now() < end, "no segment is done");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    killed.kill().unwrap();
    killed.wait().unwrap();
    let partial = manifest(&backup);
    assert_eq!(
        partial["finished"], false,
        "it was killed too late for this test"
    );
    let kept = file(&backup, "segments/00000000000000000000");
    let kept_since = tree(&backup)[&kept].1;
    mqstore(&[&"backup", &dir, &backup]).good();
    assert_eq!(
        tree(&backup)[&kept].1,
        kept_since,
        "what was done is not done again"
    );
    assert_eq!(manifest(&backup)["finished"], true);
    assert!(tree(&dir) == before, "the store is not changed");

    let store = temp.path().join("store");
    mqstore(&[&"restore", &backup, &store]).good();
    let restored = tree(&store);
    for full in [&store, &dir, &backup] {
        let why = mqstore(&[&"restore", &backup, full]).refused();
        assert!(why.contains("is not empty"), "{why}");
    }
    assert!(tree(&store) == restored && tree(&dir) == before);
    let mut config = crate::harness::config(&temp);
    config.segment_size = 1 << 20;
    let service = serve(config).await;
    let client = Client::new(&service.addr().to_string());
    let bodies = all_bodies(&client, "T").await;
    assert_eq!(bodies.len(), 64 * 16);
    assert!(
        bodies
            .iter()
            .enumerate()
            .all(|(n, body)| body.starts_with(&format!("{n:05}")))
    );
    service.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_backup_is_not_restored_and_another_set_is_not_mixed_into_one() {
    let (one, other) = (filled(3).await, filled(1).await);
    let temp = tempfile::tempdir().unwrap();
    let backup = temp.path().join("backup");
    mqstore(&[&"backup", &one.store_dir(), &backup]).good();
    let why = mqstore(&[&"backup", &other.store_dir(), &backup]).refused();
    assert!(why.contains("backup of another set"), "{why}");
    let _ = flip(&file(&backup, "segments/00000000000001048576"), 70_000);
    let store = temp.path().join("store");
    let why = mqstore(&[&"restore", &backup, &store]).refused();
    assert!(why.contains("is damaged at position"), "{why}");
    // The same directory is taken for the next attempt.
    let again = temp.path().join("again");
    mqstore(&[&"backup", &one.store_dir(), &again]).good();
    mqstore(&[&"restore", &again, &store]).good();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_checked_without_a_restore() {
    let (broker, backup) = (filled(3).await, tempfile::tempdir().unwrap());
    mqstore(&[&"backup", &broker.store_dir(), &backup.path()]).good();
    let expect = |code, text| {
        for ran in [
            mqstore(&[&"check", &backup.path()]),
            mqstore(&[&"restore", &backup.path(), &"--verify"]),
        ] {
            assert!(
                ran.code == Some(code) && format!("{ran:?}").contains(text),
                "{ran:?}"
            );
        }
    };
    expect(0, "up to entry");
    let record = r#"{"name":"broker-a","sets":["broker-a","lost"],"may_have_more":false}"#;
    std::fs::write(backup.path().join("cluster.json"), record).unwrap();
    expect(1, "not in this backup");
    std::fs::remove_file(backup.path().join("cluster.json")).unwrap();
    let segment = file(backup.path(), "segments/00000000000001048576");
    let _ = flip(&segment, 70_000);
    expect(1, "is damaged at position");
    std::fs::remove_file(&segment).unwrap();
    expect(1, "DAMAGE");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_run_finds_damage_in_what_an_earlier_one_copied() {
    let (broker, temp) = (filled(3).await, tempfile::tempdir().unwrap());
    let run = || mqstore(&[&"backup", &broker.store_dir(), &temp.path()]);
    run().good();
    let segment = file(temp.path(), "segments/00000000000001048576");
    let undo = flip(&segment, 70_000);
    let why = run().refused();
    assert!(why.contains("cannot be restored"), "{why}");
    undo();
    run().good();
    std::fs::remove_file(&segment).unwrap();
    let why = run().refused();
    assert!(why.contains("cannot be restored"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_a_damaged_store_has_the_part_before_the_damage() {
    let (broker, backup) = (filled(2).await, tempfile::tempdir().unwrap());
    let store = broker.store_dir();
    let _ = flip(&file(&store, "segments/00000000000001048576"), 70_000);
    let why = mqstore(&[&"backup", &store, &backup.path()]).refused();
    assert!(why.contains("the part before it is copied"), "{why}");
    let end = manifest(backup.path())["last"]["position"].as_u64();
    assert!(end > Some(1 << 20), "{end:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_starts_over_only_until_a_broker_has_served_its_store() {
    let (broker, temp) = (filled(1).await, tempfile::tempdir().unwrap());
    let (backup, store) = (temp.path().join("backup"), temp.path().join("store"));
    mqstore(&[&"backup", &broker.store_dir(), &backup]).good();
    for _ in 0..2 {
        mqstore(&[&"restore", &backup, &store]).good();
        // A run that is killed before its last step leaves this file.
        std::fs::write(store.join("restore-unfinished"), "").unwrap();
    }
    let mut config = crate::harness::config(&temp);
    config.segment_size = 1 << 20;
    serve(config).await.stop().await.unwrap();
    let why = mqstore(&[&"restore", &backup, &store]).refused();
    assert!(why.contains("is not empty"), "{why}");
    // An unreadable vote does not show that nobody has served it.
    let vote = store.join("commitlog/vote");
    std::fs::remove_file(&vote).unwrap();
    std::fs::create_dir(&vote).unwrap();
    mqstore(&[&"restore", &backup, &store]).refused();
}

/// Messages of the queue that are kept: offset and the number each begins with.
async fn kept(service: &Service) -> Vec<(i64, String)> {
    let client = Client::new(&service.addr().to_string());
    let (min, _) = service.set().replica.queue_range("T", 0).unwrap();
    let mut found = Vec::new();
    loop {
        let next = min + found.len() as i64;
        let answer = client.invoke(Pull::of("T").offset(next).command()).await;
        if answer.code != 0 {
            return found;
        }
        let messages = records(&answer).into_iter();
        found.extend(messages.map(|m| (m.queue_offset, m.body[..5].to_owned())));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_follows_a_log_whose_beginning_expires() {
    let mut broker = TestBroker::start_with(|config| {
        config.segment_size = 65_536;
        config.file_reserved_hours = 0;
        // Half a day from now: nothing goes because of the time of the test.
        let hour = (chrono::Local::now().hour() + 12) % 24;
        config.delete_when = hour.to_string().parse().unwrap();
        config.disk_max_used = 95;
        config.clean_forcibly = false;
        config.clean_interval_ms = 1_000;
    })
    .await;
    let temp = tempfile::tempdir().unwrap();
    let (old, fresh) = (temp.path().join("old"), temp.path().join("fresh"));
    let fill = async |from: usize| {
        for n in from..from + 60 {
            let body = format!("{n:05}{}", "x".repeat(8 << 10));
            broker.send("T", &body).await;
            tokio::time::sleep(Duration::from_millis(60)).await;
        }
    };
    fill(0).await;
    let from = peer_addr(broker.service());
    let run = |to: &Path| {
        let (from, to) = (from.clone(), to.to_owned());
        tokio::task::spawn_blocking(move || mqstore(&[&"backup", &from, &to]))
    };
    run(&old).await.unwrap().good();
    let start = |backup: &Path| manifest(backup)["base"]["position"].as_u64();
    assert_eq!(start(&old), None, "nothing had expired");
    fill(60).await;
    run(&old).await.unwrap().good();
    let asked = broker
        .client
        .ask(request::DELETE_EXPIRED_COMMITLOG, &[])
        .await;
    assert_eq!(asked.code, 0, "{}", remark(&asked));
    let replica = &broker.service().set().replica;
    // The deletion takes several rounds, and the queue is trimmed after the log.
    patiently("only the last segment is left", async || {
        let (start, end) = replica.log_range();
        end - start < 65_536 && (1..=7).contains(&kept(broker.service()).await.len())
    })
    .await;
    run(&old).await.unwrap().good();
    run(&fresh).await.unwrap().good();
    let wanted = kept(broker.service()).await;
    assert!(!wanted.is_empty() && wanted[0].0 > 0, "{wanted:?}");
    broker.stop().await;

    for backup in [old, fresh] {
        assert!(
            start(&backup) > Some(3 * 65_536),
            "it begins where the log does"
        );
        let first = tree(&backup.join("segments")).into_keys().next().unwrap();
        assert!(
            !first.ends_with("00000000000000000000"),
            "what expired is deleted"
        );
        let home = tempfile::tempdir().unwrap();
        let store = home.path().join("store");
        mqstore(&[&"restore", &backup, &store]).good();
        mqstore(&[&"check", &store]).good();
        let mut config = crate::harness::config(&home);
        config.segment_size = 65_536;
        let restored = serve(config).await;
        assert_eq!(kept(&restored).await, wanted);
        restored.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_set_keeps_expired_messages_for_one_day_whatever_its_restarts() {
    const HOUR_MS: i64 = 3_600_000;
    let mut old = TestBroker::start_with(small).await;
    old.configure("fileReservedTime=0").await;
    patiently("the log can be cut", async || {
        old.send("T", &"x".repeat(8 << 10)).await;
        old.service().set().replica.boundaries().len() > 1
    })
    .await;
    old.stop().await;
    let (backup, machine) = (tempfile::tempdir().unwrap(), Machine::default());
    mqstore(&[&"backup", &old.store_dir(), &backup.path()]).good();
    let new = Replica::new(Founding::FromPeers, |config| {
        small(config);
        (config.file_reserved_hours, config.delete_when) = (720, any_hour());
    });
    let mut new = new.on(machine.environment());
    let said = mqstore(&[&"restore", &backup.path(), &new.store_dir()]).good();
    assert!(said.contains("the restored fileReservedTime=0"), "{said}");
    assert!(said.contains("-k fileReservedTime -v HOURS"), "{said}");

    new.start().await;
    let first_day = |set: &Replica| set.set().state().kv("raftmq.retention", "firstDay");
    let has_trimmed = |set: &Replica| set.set().state().trim_to() > 0;
    patiently("a deletion is due", async || {
        first_day(&new).is_some() || has_trimmed(&new)
    })
    .await;
    new.stop().await;
    machine.sleep(13 * HOUR_MS);
    new.start().await;
    patiently("it leads", async || new.set().replica.is_serving()).await;
    assert!(!has_trimmed(&new));
    machine.sleep(13 * HOUR_MS);
    patiently("the day is over", async || has_trimmed(&new)).await;
    new.stop().await;
}
