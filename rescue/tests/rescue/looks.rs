//! `check` and `dump`.

use std::path::{Path, PathBuf};

use raftmq_remoting::codes::request;
use raftmq_store::commitlog::format::HEADER_LEN;

use crate::harness::{Send, TestBroker};
use crate::tool::{file, flip, metadata, mqstore, patiently, tree};

const SEGMENT: u64 = 1 << 20;

/// A store of several segments, and the broker that keeps its directory.
async fn filled() -> (TestBroker, PathBuf) {
    let mut broker = TestBroker::start_with(|config| config.segment_size = SEGMENT).await;
    for n in 0..60 {
        let send = Send::to("T").body(vec![b'a' + n % 26; 64 * 1024]);
        let key = format!("key-{n}");
        let send = send.properties(&[("KEYS", &key), ("UNIQ_KEY", &format!("id-{n}"))]);
        assert_eq!(broker.client.invoke(send.command()).await.code, 0);
    }
    // The housekeeper writes snapshots and merges the key index once a second.
    tokio::time::sleep(std::time::Duration::from_millis(2500)).await;
    let dir = broker.store_dir();
    patiently("a snapshot and a sealed key index are there", async || {
        has_file(&dir, ".snap") && has_file(&dir, ".sealed")
    })
    .await;
    broker.stop().await;
    (broker, dir)
}

/// Whether the name of a file below `dir` has this end. Files may come and go meanwhile.
fn has_file(dir: &Path, end: &str) -> bool {
    let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| {
        entry.file_name().to_string_lossy().ends_with(end) || has_file(&entry.path(), end)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_each_kind_of_flipped_byte_and_changes_nothing() {
    let (_broker, dir) = filled().await;
    let before = tree(&dir);
    let said = mqstore(&[&"check", &dir]).good();
    assert!(
        said.ends_with("Everything is as it was written.\n"),
        "{said}"
    );
    let kinds = [
        ("commitlog/segments/00000000000000000000", 500_000),
        ("commitlog/segments/00000000000001048576", 8),
        ("commitlog/segments/00000000000000000000.idx", 20),
        ("commitlog/vote", 20),
        ("commitlog/vote", 4096 + 20),
        ("commitlog/checkpoint", 12),
        ("commitlog/format", 3),
        ("identity", 0),
        (".snap", 30),
        (".snap", 1000),
        ("consumequeue/table", 30),
        ("consumequeue/T/0/00000000000000000000", 7),
        ("consumequeue/T/0/00000000000000000000", 30 * 20 + 15),
        (".sealed", 4096 + 8),
        (".sealed", 30),
        ("metadata/CURRENT", 3),
    ];
    let files = kinds.map(|(kind, at)| (kind, at, file(&dir, kind)));
    let rows = ("metadata", 20, metadata(&dir));
    for (kind, at, path) in files.into_iter().chain([rows]) {
        let restore = flip(&path, at);
        let damaged = tree(&dir);
        let ran = mqstore(&[&"check", &dir]);
        assert_eq!(ran.code, Some(1), "{kind} at {at}: {ran:#?}");
        assert!(ran.out.contains("DAMAGE"), "{kind} at {at}: {ran:#?}");
        assert!(tree(&dir) == damaged, "{kind}: files have changed");
        restore();
    }
    mqstore(&[&"check", &dir]).good();
    let content = |tree: &std::collections::BTreeMap<PathBuf, (Vec<u8>, _)>| {
        let files = tree
            .iter()
            .map(|(path, (bytes, _))| (path.clone(), bytes.clone()));
        files.collect::<Vec<_>>()
    };
    assert!(content(&tree(&dir)) == content(&before));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_first_segment_is_damage_and_stays_in_the_backup() {
    let (_broker, dir) = filled().await;
    let backup = tempfile::tempdir().unwrap();
    mqstore(&[&"backup", &dir, &backup.path()]).good();
    let first = "segments/00000000000000000000";
    std::fs::remove_file(dir.join("commitlog").join(first)).unwrap();
    let ran = mqstore(&[&"check", &dir]);
    let damage = format!("nothing readable from position 0 to {SEGMENT}");
    assert!(ran.out.contains(&damage), "{ran:#?}");
    ran.refused();
    mqstore(&[&"backup", &dir, &backup.path()]).good();
    assert!(backup.path().join(first).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_queue_files_are_damage_unless_their_topic_was_deleted() {
    let (mut broker, dir) = filled().await;
    let (queue, away) = (dir.join("consumequeue/T"), dir.with_extension("away"));
    std::fs::rename(&queue, &away).unwrap();
    let ran = mqstore(&[&"check", &dir]);
    assert!(ran.out.contains("T-0: files are missing"), "{ran:#?}");
    std::fs::rename(&away, &queue).unwrap();

    let table = std::fs::read(dir.join("consumequeue/table")).unwrap();
    broker.start_again().await;
    let deleted = (broker.client).ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "T")]);
    assert_eq!(deleted.await.code, 0);
    broker.stop().await;
    // A broker that is killed leaves the table of its last checkpoint.
    std::fs::write(dir.join("consumequeue/table"), table).unwrap();
    if queue.exists() {
        std::fs::remove_dir_all(&queue).unwrap();
    }
    mqstore(&[&"check", &dir]).good();

    // A successor that starts at a higher offset has a hole in the place of the old entries.
    std::fs::create_dir_all(queue.join("0")).unwrap();
    std::fs::write(queue.join("0/00000000000000000000"), [0; 40_000]).unwrap();
    mqstore(&[&"check", &dir]).good();
    broker.start_again().await;
    broker.send("T", "new").await;
    broker.stop().await;
    mqstore(&[&"check", &dir]).good();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_table_that_is_older_than_the_log_is_no_damage() {
    let mut broker = TestBroker::start_with(|config| {
        (
            config.segment_size,
            config.file_reserved_hours,
            config.clean_interval_ms,
        ) = (SEGMENT, 0, 1_000);
    })
    .await;
    let dir = broker.store_dir();
    broker.send("T", "old").await;
    broker.stop().await;
    let table = std::fs::read(dir.join("consumequeue/table")).unwrap();
    broker.start_again().await;
    let deleted = (broker.client).ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "T")]);
    assert_eq!(deleted.await.code, 0);
    patiently("the deletion has left the log", async || {
        broker.send("Filler", &"x".repeat(64 << 10)).await;
        broker
            .client
            .ask(request::DELETE_EXPIRED_COMMITLOG, &[])
            .await;
        broker.service().set().replica.log_range().0 > 0
    })
    .await;
    broker.stop().await;
    std::fs::write(dir.join("consumequeue/table"), table).unwrap();
    let output = mqstore(&[&"check", &dir]).good();
    assert!(output.contains("older than the log"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_entries_of_a_deleted_topic_in_its_successor_are_damage_and_get_repaired() {
    let (mut broker, dir) = filled().await;
    let queue = dir.join("consumequeue/T/0/00000000000000000000");
    let of_deleted = std::fs::read(&queue).unwrap();
    broker.start_again().await;
    let deleted = (broker.client).ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "T")]);
    assert_eq!(deleted.await.code, 0);
    broker.send("T", "new").await;
    broker.stop().await;
    mqstore(&[&"check", &dir]).good();

    let right = std::fs::read(&queue).unwrap();
    std::fs::write(&queue, &of_deleted[..right.len()]).unwrap();
    let ran = mqstore(&[&"check", &dir]);
    assert!(ran.out.contains("offset 0 contradicts the log"), "{ran:#?}");
    broker.start_again().await;
    patiently("the scrubber has had it repaired", async || {
        std::fs::read(&queue).unwrap() == right
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dump_goes_on_behind_damage() {
    let (_broker, dir) = filled().await;
    let messages = |out: &str| {
        let lines = out
            .lines()
            .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        lines
            .filter(|line| line["type"] == "message" && line["topic"] == "T")
            .collect::<Vec<_>>()
    };
    let mistyped = mqstore(&[&"dump", &dir, &"--topic", &"Q"]);
    assert_eq!(mistyped.err, "mqstore: no such message of the topic Q\n");
    assert_eq!(mistyped.good(), "");
    let whole = mqstore(&[&"dump", &dir, &"--topic", &"T", &"--bodies", &"text"]).good();
    let whole = messages(&whole);
    assert_eq!(whole.len(), 60);
    assert_eq!(whole[1]["body"], "b".repeat(64 * 1024));
    assert_eq!(whole[1]["properties"]["KEYS"], "key-1");

    // One entry in the middle, and the header of another one.
    let segments = dir.join("commitlog/segments");
    let position = whole[5]["position"].as_u64().unwrap();
    let _ = flip(&segments.join("00000000000000000000"), position + 100);
    let position = whole[30]["position"].as_u64().unwrap();
    let name = format!("{:020}", position / SEGMENT * SEGMENT);
    let _ = flip(
        &segments.join(name),
        position % SEGMENT - HEADER_LEN as u64 + 1,
    );
    let before = tree(&dir);
    let ran = mqstore(&[&"dump", &dir]);
    assert_eq!(ran.code, Some(1), "it says that something is missing");
    assert_eq!(
        ran.out.matches(r#""type":"damage""#).count(),
        2,
        "{}",
        ran.err
    );
    let found = messages(&ran.out);
    let keys: Vec<&str> = found
        .iter()
        .filter_map(|m| m["properties"]["KEYS"].as_str())
        .collect();
    let expected: Vec<String> = (0..60)
        .filter(|n| ![5, 30].contains(n))
        .map(|n| format!("key-{n}"))
        .collect();
    assert_eq!(keys, expected);
    assert!(tree(&dir) == before);

    // From the middle of an entry on, and between two times.
    let from = (whole[40]["position"].as_u64().unwrap() + 5).to_string();
    let some = mqstore(&[&"dump", &dir, &"--from", &from]).good();
    assert_eq!(messages(&some)[0]["properties"]["KEYS"], "key-41");
    let stored = whole[50]["stored"].as_str().unwrap();
    let late = mqstore(&[&"dump", &dir, &"--since", &stored, &"--topic", &"T"]);
    assert!(messages(&late.out).len() >= 10 && messages(&late.out).len() < 30);
}

#[test]
fn what_is_no_store_of_ours_is_refused_untouched() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("commitlog");
    std::fs::create_dir(&log).unwrap();
    std::fs::write(log.join("00000000000000000000"), "x").unwrap();
    let before = tree(dir.path());
    let backup = tempfile::tempdir().unwrap();
    for args in [
        &[&"check" as &dyn AsRef<std::ffi::OsStr>, &dir.path()][..],
        &[&"dump", &dir.path()],
        &[&"backup", &dir.path(), &backup.path()],
        &[&"recover-alone", &dir.path(), &"--yes"],
    ] {
        let why = mqstore(args).refused();
        assert!(why.contains("Apache RocketMQ"), "{why}");
    }
    assert!(tree(dir.path()) == before);
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_files_of_the_key_index_are_no_damage() {
    let (_broker, dir) = filled().await;
    let segment = dir.join(format!("index/{:020}", 0));
    for name in ["1-0.spill", "00000000000000000000.sealed.tmp"] {
        std::fs::write(segment.join(name), "half").unwrap();
    }
    mqstore(&[&"check", &dir]).good();
}
