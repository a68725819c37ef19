//! Restores around damaged objects of the continuous backup, and `restore --verify`.

use std::path::{Path, PathBuf};

use raftmq_remoting::codes::request;
use raftmq_testbed::cluster::loopback::{LoopbackMachines, address};
use tempfile::TempDir;

use crate::harness::{self, Client, Pull, Send, records};
use crate::machines::{self, until_three_vote};
use crate::tool::{flip, mqstore, patiently, tree};
use crate::with_bucket::{One, SEGMENT, TestBucket, assert_has, next_offset, send};

const SKIP: &str = "--skip-damaged";

fn name_of(object: &Path) -> &str {
    object.file_name().unwrap().to_str().unwrap()
}

fn position_of(object: &Path) -> u64 {
    name_of(object)[..20].parse().unwrap()
}

/// The objects below a directory that have this ending and contain this text.
fn objects_with(dir: &Path, ending: &str, text: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in std::fs::read_dir(dir).unwrap().flatten().map(|f| f.path()) {
        let has_it = |bytes: Vec<u8>| memchr::memmem::find(&bytes, text.as_bytes()).is_some();
        if path.is_dir() {
            found.extend(objects_with(&path, ending, text));
        } else if name_of(&path).ends_with(ending) && std::fs::read(&path).is_ok_and(has_it) {
            found.push(path);
        }
    }
    found
}

fn piece_with(bucket: &TestBucket, text: &str) -> PathBuf {
    objects_with(&bucket.path(), ".log", text).remove(0)
}

/// Changes a byte near the end of an object.
fn damage(object: &Path) -> impl FnOnce() + use<> {
    flip(object, object.metadata().unwrap().len() - 30)
}

/// Sends messages to `T`, each in a piece of its own.
async fn send_apart(one: &One, sent: &mut Vec<String>, count: usize) {
    for _ in 0..count {
        send(&one.client, sent, 1).await;
        one.backed_up().await;
    }
}

/// Sends until the backup has a spare start behind the present end of the log.
async fn send_until_spare(bucket: &TestBucket, one: &One, sent: &mut Vec<String>) {
    let end = one.service().set().replica.applied_log().positions.end;
    let is_behind = |spare: &PathBuf| position_of(spare) > end;
    while !(bucket.objects(&one.cluster_id(), ".spare").iter()).any(is_behind) {
        assert!(sent.len() < 400, "no spare start is uploaded");
        send_apart(one, sent, 1).await;
    }
    one.backed_up().await;
}

/// Reads the first queue of a topic as a consumer does, and returns the offsets and bodies.
async fn consume(client: &Client, topic: &str, count: usize) -> Vec<(i64, String)> {
    let (found, offset) = (std::cell::RefCell::new(Vec::new()), std::cell::Cell::new(0));
    patiently("the consumer gets all messages", async || {
        let pull = Pull::of(topic).offset(offset.get()).command();
        let answer = client.try_invoke(pull).await;
        let is_moved = answer.as_ref().is_some_and(|answer| answer.code == 21);
        assert!(!is_moved, "the offset {} is not valid", offset.get());
        if let Some(answer) = answer.filter(|answer| [0, 20].contains(&answer.code)) {
            offset.set(next_offset(&answer));
            let messages = records(&answer).into_iter();
            (found.borrow_mut()).extend(messages.map(|m| (m.queue_offset, m.body)));
        }
        found.borrow().len() >= count
    })
    .await;
    found.into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_piece_costs_nothing_that_the_cold_objects_or_other_pieces_have() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let id = one.cluster_id();
    let half = [("TRAN_MSG", "true"), ("PGROUP", "PG"), ("UNIQ_KEY", "M")];
    let timer = [("TIMER_DELAY_SEC", "3000")];
    for (properties, body) in [(&half[..], "the half one"), (&timer, "the delayed one")] {
        let pending = Send::to("P").properties(properties).body(body).command();
        assert_eq!(one.client.invoke(pending).await.code, 0);
        one.backed_up().await;
    }
    let state = one.service().set().state().clone();
    let half_at = state.transactions(0, 1).unwrap()[0].position.to_string();
    let due_ms = state.timers().before(u64::MAX).unwrap()[0].deliver_at_ms;
    drop(state);
    send_apart(&one, &mut sent, 2).await;
    send_until_spare(&bucket, &one, &mut sent).await;
    send_apart(&one, &mut sent, 1).await;
    one.stop().await;

    let (ran, dir) = bucket.restore(&[]).await;
    assert_eq!((ran.code, &*ran.err), (Some(0), ""));
    let first_segment = format!("store/commitlog/segments/{:020}", 0);
    assert!(dir.path().join(first_segment).exists(), "no spare is used");

    // The restored set will have a piece with that message, too.
    let with_timer = piece_with(&bucket, "the delayed one");
    let piece = piece_with(&bucket, &sent[1]);
    drop(damage(&piece));
    let (ran, dir) = bucket.restore(&[]).await;
    assert!(ran.err.contains(name_of(&piece)), "{ran:#?}");
    assert!(!ran.good().contains("skipped"));
    mqstore(&[&"check", &dir.path().join("store")]).good();
    let new = One::start_in(dir, |config| bucket.with(config)).await;
    assert_has(&new.client, &sent, 0).await;
    let set = new.service().set().clone();
    assert!(set.replica.local_start() >= SEGMENT && set.state().holes().is_empty());
    let timers = set.state().timers().before(u64::MAX).unwrap();
    assert_eq!((timers.len(), timers[0].deliver_at_ms), (1, due_ms));
    let record = set.replica.read_record_at(timers[0].physical_offset);
    assert!(memchr::memmem::find(&record.unwrap(), b"the delayed one").is_some());
    let commit = [
        ("producerGroup", "PG"),
        ("tranStateTableOffset", "0"),
        ("commitLogOffset", &half_at),
        ("commitOrRollback", "8"),
        ("fromTransactionCheck", "false"),
        ("msgId", "M"),
    ];
    let ended = new.client.ask(request::END_TRANSACTION, &commit).await;
    assert_eq!(ended.code, 0, "{}", harness::remark(&ended));
    assert_eq!(consume(&new.client, "P", 1).await[0].1, "the half one");
    drop(set);
    new.stop().await;

    // Only the log has a pending message.
    std::fs::remove_file(with_timer).unwrap();
    let verified = bucket.mqstore(&["--verify", "--cluster-id", &id]).await;
    assert!(verified.out.contains(SKIP), "{verified:#?}");
    let why = bucket.restore(&["--cluster-id", &id]).await.0.refused();
    assert!(
        why.contains("1 delayed messages") && why.contains(SKIP),
        "{why}"
    );
    let (ran, dir) = bucket.restore(&["--cluster-id", &id, SKIP]).await;
    assert!(ran.err.contains("1 delayed messages"), "{ran:#?}");
    assert!(ran.good().contains("except for what was skipped"));
    let new = One::start_in(dir, |config| bucket.with(config)).await;
    assert_has(&new.client, &sent, 0).await;
    let state = new.service().set().state();
    assert_eq!(state.timers().count().unwrap(), 0);
    assert_eq!(state.transactions(0, 9).unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_right_behind_a_start_does_not_cost_the_segment_before_it() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    one.fill_and_tier(&mut sent).await;
    let (id, position) = (one.cluster_id(), one.service().set().replica.local_start());
    let first_behind = sent.len() - 1;
    let lists_segment = format!(r#""end":{position},"#);
    let mut damaged = objects_with(&bucket.path(), ".log", &lists_segment);
    damaged.extend(objects_with(&bucket.path(), ".log", &sent[first_behind]));
    send_apart(&one, &mut sent, 2).await;
    one.stop().await;
    damaged.extend(bucket.objects(&id, ".spare"));
    for object in std::collections::BTreeSet::from_iter(damaged) {
        std::fs::remove_file(object).unwrap();
    }

    let (ran, dir) = bucket.restore(&[SKIP]).await;
    ran.good();
    let new = One::start_in(dir, |config| bucket.with(config)).await;
    sent.remove(first_behind);
    assert_has(&new.client, &sent, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_whose_upload_and_trim_were_skipped_is_named_as_lost() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    one.fill_and_tier(&mut sent).await;
    one.backed_up().await;
    let (id, position) = (one.cluster_id(), one.service().set().replica.local_start());
    // Without the older pieces, the restore has to begin at the trim's position.
    let mut damaged = bucket.objects(&id, ".log");
    send_apart(&one, &mut sent, 2).await;
    one.stop().await;
    damaged.extend(bucket.objects(&id, ".spare"));
    for object in damaged {
        std::fs::remove_file(object).unwrap();
    }

    let (ran, dir) = bucket.restore(&[SKIP]).await;
    let loss = format!("and {position} are lost");
    assert!(ran.err.contains(&loss), "{ran:#?}");
    ran.good();
    let new = One::start_in(dir, |config| bucket.with(config)).await;
    assert_eq!(new.service().set().state().trim_to(), position);
    assert_has(&new.client, &sent, sent.len() - 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_damaged_parts_are_skipped_and_only_on_request() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let id = one.cluster_id();
    send_apart(&one, &mut sent, 24).await;
    one.stop().await;
    // The backups of older programs have none.
    for spare in bucket.objects(&id, ".spare") {
        std::fs::remove_file(spare).unwrap();
    }
    drop(damage(&piece_with(&bucket, &sent[1])));
    let why = bucket.restore(&[]).await.0.refused();
    assert!(
        why.contains("wrong checksum") && why.contains(SKIP),
        "{why}"
    );
    // These fill more than a segment.
    for body in &sent[5..16] {
        std::fs::remove_file(piece_with(&bucket, body)).unwrap();
    }
    drop(damage(&piece_with(&bucket, &sent[20])));
    let why = bucket.restore(&[]).await.0.refused();
    assert!(
        why.contains("lacks the next") && why.contains(SKIP),
        "{why}"
    );

    let (ran, dir) = bucket.restore(&[SKIP]).await;
    for offsets in ["1 to 1", "5 to 15", "20 to 20"] {
        let line = format!("T, queue 0: the offsets {offsets}\n");
        assert!(ran.err.contains(&line), "{ran:#?}");
    }
    ran.good();
    mqstore(&[&"check", &dir.path().join("store")]).good();
    let new = One::start_in(dir, |config| bucket.with(config)).await;
    let mut kept = Vec::from_iter((0..).zip(sent.clone()));
    kept.retain(|(offset, _)| !matches!(offset, 1 | 5..16 | 20));
    assert!(consume(&new.client, "T", kept.len()).await == kept);
    // The segments with the gaps go to the bucket, and are read from there.
    new.fill_and_tier(&mut sent).await;
    let found = consume(&new.client, "T", kept.len() + sent.len() - 24).await;
    assert!(found[..kept.len()] == kept);
    assert!(found[kept.len()].0 >= 24, "no offset is used again");
    new.stop().await;

    let last = bucket.objects(&id, ".log").pop().unwrap();
    drop(damage(&last));
    let (ran, _) = bucket.restore(&["--cluster-id", &id, SKIP]).await;
    assert!(ran.err.contains("none of them intact"), "{ran:#?}");
    ran.good();
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_join_a_set_that_was_restored_with_a_gap() {
    let bucket = TestBucket::new();
    let url = format!("tieredStoreUrl={}", bucket.url());
    let mut machines = LoopbackMachines::start_with(3, &[&url, "tieredStoreUploadInterval=20"]);
    for body in ["the first", "the second", "the third"] {
        machines::send(machines.port(0, 0), body).await;
        let is_uploaded = async || !objects_with(&bucket.path(), ".log", body).is_empty();
        patiently("it is uploaded", is_uploaded).await;
    }
    let has_backup = |set| !objects_with(&bucket.path().join(set), ".log", "RMQ").is_empty();
    let has_folder = |set| bucket.path().join(set).exists();
    let are_backed_up = async || {
        ["broker-b", "broker-c"]
            .iter()
            .all(|s| has_folder(s) && has_backup(s))
    };
    patiently("all sets have a backup", are_backed_up).await;
    machines.kill_all();
    machines.delete_all_stores();
    for piece in objects_with(&bucket.path(), ".log", "the second") {
        drop(damage(&piece));
    }

    let store = machines.store(0).display().to_string();
    bucket.mqstore(&[&store, SKIP]).await.good();
    machines.start_all();
    until_three_vote(machines.port(0, 0)).await;
    machines.kill(0);
    machines::send(machines.port(1, 0), "the fourth").await;
    let client = Client::new(&address(machines.port(1, 0)));
    let found = consume(&client, "T", 3).await.into_iter();
    let bodies = Vec::from_iter(found.map(|(_, body)| body));
    assert_eq!(bodies[..3], ["the first", "the third", "the fourth"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_names_each_missing_or_damaged_object_and_writes_nothing() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let id = one.cluster_id();
    send_apart(&one, &mut sent, 4).await;
    one.fill_and_tier(&mut sent).await;
    send_until_spare(&bucket, &one, &mut sent).await;
    one.stop().await;
    let before = tree(&bucket.path());
    let out = bucket.mqstore(&["--verify"]).await.good();
    let count = format!("{} objects of the backup", bucket.objects(&id, "").len());
    assert!(
        out.contains(&count) && out.contains("nothing is missing"),
        "{out}"
    );
    assert!(tree(&bucket.path()) == before);

    let of_segment = |segment: u64, ending| {
        let mut objects = bucket.objects_in(&id, "cold", ending).into_iter();
        objects
            .find(|path| position_of(path) == segment * SEGMENT)
            .unwrap()
    };
    let damaged = [
        piece_with(&bucket, &sent[0]),
        bucket.objects(&id, ".snap").remove(0),
        of_segment(0, "data"),
        of_segment(1, "index"),
    ];
    damaged.iter().for_each(|object| drop(damage(object)));
    let (lost_cold, lost_piece) = (of_segment(1, "data"), piece_with(&bucket, &sent[2]));
    for object in [&lost_cold, &lost_piece] {
        std::fs::remove_file(object).unwrap();
    }
    let ran = bucket.mqstore(&["--verify"]).await;
    assert!(ran.out.contains("there are 6 problems"), "{ran:#?}");
    let why = ran.refused();
    for object in damaged.iter().chain([&lost_cold]) {
        assert!(why.contains(name_of(object)), "{object:?}: {why}");
    }
    let gap = format!("from position {} on", position_of(&lost_piece));
    assert!(why.contains(&gap), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_passes_damaged_objects_that_the_leader_has_uploaded_again() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let id = one.cluster_id();
    send_apart(&one, &mut sent, 3).await;
    let piece = piece_with(&bucket, &sent[1]);
    drop(damage(&piece));
    patiently("the piece is uploaded again", async || {
        let pieces = objects_with(&bucket.path(), ".log", &sent[1]);
        pieces.iter().any(|other| *other != piece)
    })
    .await;
    one.fill_and_tier(&mut sent).await;
    // After a loss the leader reads each upload back, and would delete a start that is damaged before that.
    send_apart(&one, &mut sent, 1).await;
    let start = bucket.objects(&id, ".snap").pop().unwrap();
    drop(damage(&start));
    let replaces = |other: &PathBuf| *other != start && position_of(other) == position_of(&start);
    let is_replaced = async || bucket.objects(&id, ".snap").iter().any(replaces);
    patiently("the start is uploaded again", is_replaced).await;
    send_apart(&one, &mut sent, 1).await;
    one.stop().await;

    let ran = bucket.mqstore(&["--verify"]).await;
    for object in [&piece, &start] {
        assert!(ran.err.contains(name_of(object)), "{ran:#?}");
    }
    assert!(ran.good().contains("that a restore needs"));
    let (ran, _dir) = bucket.restore(&[]).await;
    assert!(!ran.good().contains("skipped"));

    // No later piece shows that the entries of the last one are missing.
    let last = bucket.objects(&id, ".log").pop().unwrap();
    drop(damage(&last));
    let ran = bucket.mqstore(&["--verify"]).await;
    assert!(ran.out.contains("there is 1 problem"), "{ran:#?}");
    assert!(ran.refused().contains(name_of(&last)));
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_takes_the_pruning_and_expiry_of_a_running_set_for_no_damage() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    one.set("tieredStoreBackupReservedTime=0\ntieredStoreUploadInterval=10")
        .await;
    one.set("fileReservedTime=0\ntieredStoreFileReservedTime=0.0001")
        .await;
    let has_deleted = std::cell::Cell::new(false);
    let work = async {
        let tiered = &one.service().set().tiered;
        while one.status().deleted_objects == 0 || tiered.deletion_status().deleted_objects == 0 {
            assert!(sent.len() < 20_000, "nothing is deleted");
            one.fill_and_tier(&mut sent).await;
        }
        has_deleted.set(true);
    };
    let verify = async {
        while !has_deleted.get() {
            let ran = bucket.mqstore(&["--verify"]).await;
            // On a slow machine, the set may delete objects during every round.
            if ran.err.lines().count() != 1 || !ran.err.contains("changed too fast") {
                ran.good();
            }
        }
    };
    tokio::join!(work, verify);
}

#[test]
fn settings_that_can_exceed_the_number_of_objects_cause_a_warning() {
    let (bucket, dir) = (TestBucket::new(), TempDir::new().unwrap());
    let warns = |hours: u32| {
        let program = Path::new(env!("CARGO_BIN_EXE_mqstore")).with_file_name("mqbroker");
        let mut check = std::process::Command::new(program);
        check.args(["--check", "tieredStoreUploadInterval=1000"]);
        check.arg(format!("storePathRootDir={}", dir.path().display()));
        check.arg(format!("tieredStoreUrl={}", bucket.url()));
        check.arg(format!("tieredStoreBackupReservedTime={hours}"));
        let output = check.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{text}");
        text.contains("can exceed 1048576 objects")
    };
    assert_eq!([219, 220].map(warns), [false, true]);
}
