//! The objects of an earlier set with the same name stay until their messages have expired, also after an adoption.

use raftmq_broker::Config;
use raftmq_broker::config::hours::Hours;
use raftmq_remoting::body::{KVTable, TieredStatus};
use raftmq_remoting::codes::request;
use tempfile::TempDir;

use crate::tool::patiently;
use crate::with_bucket::{One, SEGMENT, TestBucket, assert_has, send};

pub const SHORT_DELAY: &str = "tieredStoreBackupReservedTime=0\ntieredStoreUploadInterval=10";
const SHORT_RETENTION: &str = "fileReservedTime=0\ntieredStoreFileReservedTime=0.000001";

async fn tiered_status(one: &One) -> TieredStatus {
    let response = one.client.ask(request::GET_BROKER_RUNTIME_INFO, &[]).await;
    let info: KVTable = raftmq_remoting::json::from_slice(&response.body.to_bytes()).unwrap();
    TieredStatus::from_table(&info.table).unwrap()
}

/// Waits until the set's agreed time has advanced by so many milliseconds.
async fn let_pass(one: &One, ms: i64) {
    let replica = &one.service().set().replica;
    let until_ms = replica.expiry_ms() + ms;
    patiently("the time passes", async || replica.expiry_ms() > until_ms).await;
}

/// Adopts an id, and waits until the leader has had the chance to drop and delete its objects.
pub async fn adopt(new: &One, old_id: &str) {
    let adoption = format!("tieredStoreAdopt={old_id}:{}", new.cluster_id());
    new.set(&format!("{adoption}\n{SHORT_DELAY}")).await;
    let is_adopted = async || new.status().adopted_ids == [old_id];
    patiently("the old id is adopted", is_adopted).await;
    // The deletion delay is 3.6 s. Expiry begins after one, and the search for objects is repeated after another.
    let_pass(new, 8_000).await;
}

pub fn all_objects(bucket: &TestBucket, id: &str) -> [Vec<std::path::PathBuf>; 2] {
    ["log", "cold"].map(|area| bucket.objects_in(id, area, ""))
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_objects_that_the_new_set_never_had_stay_until_they_expire() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let old_id = one.cluster_id();
    send(&one.client, &mut sent, 1).await;
    one.backed_up().await;
    let early = one.moment().await;
    one.fill_and_tier(&mut sent).await;
    one.stop().await;
    let objects = all_objects(&bucket, &old_id);

    let new = bucket.restored(&["--until", &early]).await;
    let offer = format!("{old_id}:{}", new.cluster_id());
    let is_offered = async || tiered_status(&new).await.adoptable == offer;
    patiently("the ancestor is offered", is_offered).await;
    assert_ne!(tiered_status(&new).await.may_need_restore, Some(true));
    adopt(&new, &old_id).await;
    assert_eq!(all_objects(&bucket, &old_id), objects);

    new.set(SHORT_RETENTION).await;
    let are_gone = async || all_objects(&bucket, &old_id).iter().all(Vec::is_empty);
    patiently("the expired objects are deleted", are_gone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_objects_keep_the_retention_of_a_topic_that_the_new_set_lacks() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let old_id = one.cluster_id();
    let early = one.moment().await;
    let creation = crate::harness::creation("T", &[("attributes", "+reserve.time=8760")]);
    let created = one.client.ask(request::UPDATE_AND_CREATE_TOPIC, &creation);
    assert_eq!(created.await.code, 0);
    one.fill_and_tier(&mut sent).await;
    one.stop().await;
    let objects = all_objects(&bucket, &old_id);

    let new = bucket.restored(&["--until", &early]).await;
    new.set(SHORT_RETENTION).await;
    adopt(&new, &old_id).await;
    assert_eq!(all_objects(&bucket, &old_id), objects);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_set_that_adopts_a_backup_keeps_it_for_the_retention_of_its_writer() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let one = One::start(&bucket).await;
    let old_id = one.cluster_id();
    one.fill_and_tier(&mut sent).await;
    one.stop().await;
    let objects = all_objects(&bucket, &old_id);

    let empty = One::start(&bucket).await;
    empty.set(SHORT_RETENTION).await;
    adopt(&empty, &old_id).await;
    assert_eq!(all_objects(&bucket, &old_id), objects);
    empty.stop().await;
    let restored = bucket.restored(&["--cluster-id", &old_id]).await;
    assert_has(&restored.client, &sent, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_is_restored_to_before_its_attachment_expires_nothing_at_first() {
    let (bucket, mut sent) = (TestBucket::new(), Vec::new());
    let without_bucket = |config| Config {
        segment_size: SEGMENT,
        ..config
    };
    let one = One::start_in(TempDir::new().unwrap(), without_bucket).await;
    send(&one.client, &mut sent, 30).await;
    let before = one.moment().await;
    send(&one.client, &mut sent, 10).await;
    let one = One::start_in(one.stop().await, |config| bucket.with(config)).await;
    one.backed_up().await;
    one.stop().await;

    let (ran, dir) = bucket.restore(&["--until", &before]).await;
    assert!(ran.good().contains("no message expires"));
    let hours: Vec<String> = (0..24).map(|hour| hour.to_string()).collect();
    let all_expired = |config| Config {
        file_reserved_hours: 0,
        tiered_reserved: Hours(0.000_001),
        delete_when: hours.join(";").parse().unwrap(),
        clean_interval_ms: 100,
        ..bucket.with(config)
    };
    let put_back = bucket.take_away();
    let new = One::start_in(dir, all_expired).await;
    let set = new.service().set();
    let_pass(&new, 2_000).await;
    assert!(!set.tiered.is_attached() && !set.replica.boundaries().is_empty());
    let trimmed_alone = set.state().trim_to();

    put_back();
    let have_run = async || set.tiered.expiry_status().rounds > 50;
    patiently("some rounds of expiry have run", have_run).await;
    let first = set.replica.queue_range("T", 0).unwrap().0;
    assert_eq!((trimmed_alone, first), (0, 0));

    new.set(SHORT_DELAY).await;
    let have_expired = async || set.state().first_offset("T", 0) > Some(0);
    patiently("the messages expire after the delay", have_expired).await;
}
