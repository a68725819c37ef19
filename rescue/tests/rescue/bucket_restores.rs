//! The continuous backup, and `restore` from a bucket.

use std::path::Path;

use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding, LostLogEnd, Service};
use raftmq_broker_core::set::Place;
use raftmq_remoting::codes::request;
use raftmq_store::kv::{Family, Kv, ReadOnlyKv};
use raftmq_testbed::cluster::loopback::LoopbackMachines;
use tempfile::TempDir;

use crate::harness::{self, Machine, Send};
use crate::machines::{self, until_it_has, until_three_vote};
use crate::tool::{mqstore, patiently, tree};
use crate::with_bucket::{One, SEGMENT, TestBucket, assert_has, send};

/// The rows of topics, groups, offsets, timers and half messages in a stopped store.
fn rows(dir: &TempDir) -> Vec<Vec<(Vec<u8>, Vec<u8>)>> {
    let kv = ReadOnlyKv::open(&dir.path().join("store/metadata")).unwrap();
    let families = [
        Family::Topics,
        Family::Groups,
        Family::Offsets,
        Family::Timers,
        Family::Transactions,
    ];
    let rows = families.map(|family| kv.scan(family, &[], 1000).unwrap());
    assert!(rows.iter().all(|rows| !rows.is_empty()));
    rows.into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_set_later_gets_the_log_with_every_offset_timer_and_half_message() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    // A check of the half message would change its row.
    let plain = |config| Config {
        segment_size: SEGMENT,
        transaction_check_interval_ms: 3_600_000,
        ..config
    };
    let one = One::start_in(TempDir::new().unwrap(), plain).await;
    let from = one.fill_and_trim(&mut sent).await;
    let half = [("TRAN_MSG", "true"), ("PGROUP", "PG")];
    for properties in [&half[..], &[("TIMER_DELAY_SEC", "3000")]] {
        let pending = Send::to("P").properties(properties).command();
        assert_eq!(one.client.invoke(pending).await.code, 0);
    }
    send(&one.client, &mut sent, 30).await;
    let create = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
    let created = one.client.ask_with(create, &[], r#"{"groupName":"G"}"#);
    assert_eq!(created.await.code, 0);
    let offset = [
        ("consumerGroup", "G"),
        ("topic", "T"),
        ("queueId", "0"),
        ("commitOffset", "21"),
    ];
    let committed = one.client.ask(request::UPDATE_CONSUMER_OFFSET, &offset);
    assert_eq!(committed.await.code, 0);
    let one = One::start_in(one.stop().await, |config| bucket.with(plain(config))).await;
    one.backed_up().await;
    let old = one.stop().await;

    let (ran, new) = bucket.restore(&[]).await;
    let out = ran.good();
    for line in [
        "can be restored from 20",
        "no message expires",
        "tieredStoreAdopt -v ",
    ] {
        assert!(out.contains(line), "{out}");
    }
    assert!(rows(&old) == rows(&new));
    let checked = mqstore(&[&"check", &new.path().join("store")]).good();
    assert!(checked.contains(&bucket.url()), "{checked}");
    let restored = One::start_in(new, |config| bucket.with(config)).await;
    assert_has(&restored.client, &sent, from).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_goes_back_to_before_a_topic_was_deleted_while_the_old_set_runs() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    // The last messages and the deletion get into one piece.
    let give_back = bucket.take_away();
    send(&one.client, &mut sent, 3).await;
    let before_last = one.moment().await;
    send(&one.client, &mut sent, 1).await;
    let before_deletion = one.moment().await;
    let deleted = one
        .client
        .ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "T")]);
    assert_eq!(deleted.await.code, 0);
    give_back();
    one.backed_up().await;

    let (id, objects) = (one.cluster_id(), bucket.objects(&one.cluster_id(), ""));
    let first = bucket.restored(&["--until", &before_deletion]).await;
    assert_has(&first.client, &sent, 0).await;
    first.backed_up().await;
    let why = bucket.restore(&[]).await.0.refused();
    assert!(
        why.contains(&id) && why.contains(&first.cluster_id()),
        "{why}"
    );
    let second = bucket
        .restored(&["--until", &before_last, "--cluster-id", &id])
        .await;
    assert_has(&second.client, &sent[..3], 0).await;
    let last = bucket.restored(&["--cluster-id", &id]).await;
    assert!(last.service().set().state().topic("T").is_none());
    for (options, why) in [
        (&["--cluster-id", &id, "--until", "1"][..], "reach back"),
        (
            &["--cluster-id", "other"],
            "no chosen set has a backup with",
        ),
    ] {
        let refused = bucket.restore(options).await.0.refused();
        assert!(
            refused.contains(why) || refused.contains("so old"),
            "{refused}"
        );
    }
    let now = bucket.objects(&id, "");
    assert!(objects.iter().all(|object| now.contains(object)));
}

/// Restores a set that has once run with its clock 8 hours ahead. If the bucket is set only afterwards, one piece has all times.
async fn assert_the_operator_chooses_the_occurrence(has_bucket_at_once: bool) {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let (mut dir, mut until) = (TempDir::new().unwrap(), String::new());
    for hours in [0, 8, 0] {
        let machine = Machine::default();
        machine.set_clock(hours * 3_600_000);
        let mut config = bucket.with(harness::config(&dir));
        if !has_bucket_at_once {
            config.tiered_url.clear();
        }
        let service = Service::start_in(
            Shared::new(machine.environment()),
            config,
            Founding::Bootstrap,
            LostLogEnd::Wait,
            Place::default(),
        );
        let one = One::serving(service.await.unwrap(), dir).await;
        send(&one.client, &mut sent, 1).await;
        if has_bucket_at_once {
            one.backed_up().await;
        }
        until = one.moment().await;
        dir = one.stop().await;
    }
    let one = One::start_in(dir, |config| bucket.with(config)).await;
    send(&one.client, &mut sent, 1).await;
    one.backed_up().await;
    let end = one.moment().await;
    one.stop().await;

    let why = bucket.restore(&["--until", &until]).await.0.refused();
    assert!(why.contains("add --occurrence last"), "{why}");
    for (time, occurrence, count) in [(&until, "first", 1), (&until, "last", 3), (&end, "last", 4)]
    {
        let options = ["--until", time.as_str(), "--occurrence", occurrence];
        let (ran, dir) = bucket.restore(&options).await;
        let warning = format!("where the log {occurrence} passes");
        assert!(ran.err.contains(&warning), "{ran:#?}");
        assert!(ran.good().contains("on its own clock"));
        let files = tree(&dir.path().join("store/commitlog"));
        for (nth, body) in sent.iter().enumerate() {
            let mut all = files.values();
            let is_restored =
                all.any(|file| memchr::memmem::find(&file.0, body.as_bytes()).is_some());
            assert_eq!(is_restored, nth < count, "{occurrence}: message {nth}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_that_the_pieces_pass_twice_needs_a_choice() {
    assert_the_operator_chooses_the_occurrence(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_that_one_piece_passes_twice_needs_a_choice() {
    assert_the_operator_chooses_the_occurrence(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_piece_of_many_megabytes_is_written_and_read_in_parts() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let large = |config| Config {
        segment_size: 16 << 20,
        ..bucket.with(config)
    };
    let one = One::start_in(TempDir::new().unwrap(), large).await;
    one.backed_up().await;
    let give_back = bucket.take_away();
    for n in 0..20 {
        sent.push(format!("{n:08}").repeat(1 << 17));
        let large = Send::to("T").body(sent[n].clone()).command();
        assert_eq!(one.client.invoke(large).await.code, 0);
    }
    give_back();
    one.backed_up().await;
    one.stop().await;
    let (ran, dir) = bucket.restore(&[]).await;
    ran.good();
    assert_has(&One::start_in(dir, large).await.client, &sent, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_set_writes_nothing_and_its_backup_has_no_age() {
    let bucket = TestBucket::new();
    let one = One::start(&bucket).await;
    let set = one.service().set();
    patiently("the times are agreed", async || {
        set.tiered.retention().is_some()
    })
    .await;
    // The set may still write some entries of its own after its founding.
    patiently("ten intervals pass without a write", async || {
        let end = set.replica.applied_log().positions.end;
        one.backed_up().await;
        let (before, since) = (one.status(), set.replica.now_ms());
        let has_passed = async || one.status().complete_until_ms > Some(since + 200);
        patiently("the backup follows the clock", has_passed).await;
        let (after, now) = (one.status(), set.replica.now_ms());
        let is_idle = set.replica.applied_log().positions.end == end;
        assert!(!is_idle || after.uploaded_objects == before.uploaded_objects);
        is_idle && after.age_ms(now) == Some(0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_objects_are_deleted_and_those_of_a_former_id_stay() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let old_id = one.cluster_id();
    let first_piece = bucket.objects(&old_id, ".log").remove(0);
    one.fill_and_trim(&mut sent).await;
    let early = one.moment().await;
    let from = one.fill_and_trim(&mut sent).await;
    let snapshots = || bucket.objects(&old_id, ".snap");
    let position = format!("/{:020}-", one.service().set().replica.local_start());
    let is_newest = |path: &std::path::PathBuf| path.to_string_lossy().contains(&position);
    patiently("the start is uploaded", async || {
        snapshots().iter().any(is_newest)
    })
    .await;
    assert!(first_piece.exists() && one.status().deleted_objects == 0);
    one.set("tieredStoreBackupReservedTime=0").await;
    let is_pruned = async || bucket.objects(&old_id, "").first().is_some_and(is_newest);
    patiently("older objects are deleted", is_pruned).await;
    one.backed_up().await;
    one.stop().await;
    let why = bucket.restore(&["--until", &early]).await.0.refused();
    assert!(why.contains("does not reach back"), "{why}");

    let new = bucket.restored(&[]).await;
    assert_has(&new.client, &sent, from).await;
    let objects = bucket.objects(&old_id, "");
    // A copy of the set inherits this setting, and must not act on it.
    new.set(&format!("tieredStoreAdopt={old_id}:another")).await;
    let is_seen = async || new.status().foreign_ids == [old_id.clone()];
    patiently("the old id is reported", is_seen).await;
    assert_eq!(bucket.objects(&old_id, ""), objects);
    new.set(&format!("tieredStoreAdopt={old_id}:{}", new.cluster_id()))
        .await;
    let is_adopted = async || new.status().adopted_ids == [old_id.clone()];
    patiently("the old id is adopted", is_adopted).await;
    assert_eq!(bucket.objects(&old_id, ""), objects, "nothing has expired");
    new.stop().await;
    assert_has(&bucket.restored(&[]).await.client, &sent, from).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adopted_backup_is_kept_for_its_time_and_is_not_chosen() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let old_id = one.cluster_id();
    one.stop().await;
    let new = bucket.restored(&[]).await;
    new.set(&format!("tieredStoreAdopt={old_id}:{}", new.cluster_id()))
        .await;
    new.set("fileReservedTime=0\ntieredStoreFileReservedTime=0.000001")
        .await;
    let tiered = &new.service().set().tiered;
    let is_in_force = async || tiered.settings().default_retention().as_secs() == 0;
    patiently("the settings are in force", is_in_force).await;
    send(&new.client, &mut sent, 1).await;
    new.backed_up().await;
    let new_id = new.cluster_id();
    new.stop().await;
    let out = bucket.restore(&[]).await.0.good();
    assert!(
        out.starts_with(&format!("broker-a, cluster id {new_id}")),
        "{out}"
    );
    assert!(out.contains(&format!(",{old_id}:")), "{out}");
    for part in [
        "Then these messages expire",
        "-k tieredStoreFileReservedTime",
        "+reserve.time=",
    ] {
        assert!(out.contains(part), "{out}");
    }
    assert!(!bucket.objects(&old_id, ".log").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_places_and_options_are_explained() {
    let bucket = TestBucket::new();
    let why = bucket.restore(&[]).await.0.refused();
    assert!(why.contains("has no backup"), "{why}");
    let why = mqstore(&[&"restore", &bucket.path(), &"new", &"--until=1"]).refused();
    assert!(why.contains("need s3://"), "{why}");
    let why = mqstore(&[&"restore", &"s3://orders/mq", &"--list"]).refused();
    let is_named = why.contains("tieredStoreEndpoint") && why.contains("it is missing");
    assert!(is_named, "{why}");
    assert_eq!(mqstore(&[&"restore", &bucket.url()]).code, Some(2));
    assert!(tree(&bucket.path()).is_empty());
}

/// Whether a piece below the folder of a set has this body.
fn has(folder: &Path, body: &str) -> bool {
    let ids = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let logs = ids.flat_map(|id| std::fs::read_dir(id.path().join("log")));
    let mut pieces = logs.flatten().flatten().map(|file| file.path());
    pieces.any(|path| {
        let bytes = std::fs::read(&path).unwrap_or_default();
        path.extension().is_some_and(|ending| ending == "log")
            && memchr::memmem::find(&bytes, body.as_bytes()).is_some()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_whose_leaders_were_killed_is_restored_after_the_loss_of_all_disks() {
    const SETS: [&str; 3] = ["broker-a", "broker-b", "broker-c"];
    let bucket = TestBucket::new();
    let url = format!("tieredStoreUrl={}", bucket.url());
    let mut machines = LoopbackMachines::start_with(
        3,
        &[
            &url,
            "tieredStoreUploadInterval=20",
            "brokerRole=SYNC_MASTER",
        ],
    );
    let mut sent: [Vec<String>; 3] = Default::default();
    let mut round = async |machines: &LoopbackMachines, machine: usize, waits: bool| {
        for (number, set) in SETS.iter().enumerate() {
            for _ in 0..3 {
                let body = format!("message {} of {set}.", sent[number].len());
                machines::send(machines.port(machine, number), &body).await;
                sent[number].push(body);
            }
            let (folder, last) = (bucket.path().join(set), sent[number].last().unwrap());
            patiently("it is uploaded", async || !waits || has(&folder, last)).await;
        }
    };
    round(&machines, 0, true).await;
    for killed in 0..3 {
        let other = (killed + 1) % 3;
        round(&machines, other, false).await;
        machines.kill(killed);
        round(&machines, other, killed == 2).await;
        machines.start_one(killed);
    }
    machines.kill_all();
    machines.delete_all_stores();

    let (store, before) = (
        machines.store(0).display().to_string(),
        tree(&bucket.path()),
    );
    let part = bucket.mqstore(&[&store, "--set=broker-b"]).await;
    assert!(
        part.err.contains("also has broker-a, broker-c"),
        "{part:#?}"
    );
    part.good();
    let rest = bucket
        .mqstore(&[&store, "--set=broker-a", "--set=broker-c"])
        .await;
    assert_eq!(rest.err, "");
    rest.good();
    assert!(tree(&bucket.path()) == before, "a restore only reads");

    let aside = TempDir::new().unwrap();
    std::fs::rename(bucket.path().join("broker-c"), aside.path().join("c")).unwrap();
    let lacking = bucket.mqstore(&[&harness::config(&aside).store_dir]).await;
    let names_it = lacking
        .err
        .contains("lacks these sets of the cluster: broker-c.");
    assert!(names_it, "{lacking:#?}");
    let why = bucket.mqstore(&["--verify"]).await.refused();
    assert!(why.contains("broker-c was not verified"), "{why}");
    let chosen = bucket.mqstore(&["--verify", "--set=broker-a"]).await;
    assert!(!chosen.err.contains("broker-c"), "{chosen:#?}");
    std::fs::rename(aside.path().join("c"), bucket.path().join("broker-c")).unwrap();

    machines.start_all();
    for (number, bodies) in sent.iter_mut().enumerate() {
        until_three_vote(machines.port(0, number)).await;
        machines::send(machines.port(2, number), "afterwards").await;
        bodies.push("afterwards".to_owned());
        until_it_has(machines.port(1, number), bodies).await;
        let folder = bucket.path().join(SETS[number]);
        patiently("the new set has a backup", async || {
            has(&folder, "afterwards")
        })
        .await;
    }
}
