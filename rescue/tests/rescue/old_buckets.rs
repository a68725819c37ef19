//! A bucket and a store of an earlier version, made by `store/tests/data/make`. Today's code reads, restores and expires them.
//!
//! Their messages were stored within the first minute of 2020. The tests compute each retention from that age, so they do not depend
//! on the date.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use raftmq_broker::config::hours::Hours;
use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding, LostLogEnd, Service};
use raftmq_broker_core::set::Place;
use raftmq_bucket::{BucketUrl, S3Options};
use raftmq_raft::environment::Environment;
use raftmq_remoting::codes::{request, response};
use raftmq_tiered::TieredStore;
use serde::Deserialize;
use tempfile::TempDir;

use crate::former_ids::{SHORT_DELAY, adopt, all_objects};
use crate::harness::{self, Pull, Send, records, remark};
use crate::tool::patiently;
use crate::with_bucket::{One, TestBucket, assert_has, next_offset, send};

/// The messages and offsets that the earlier version has acknowledged to its clients.
#[derive(Deserialize)]
struct Listing {
    url: String,
    cluster_id: String,
    /// At this time the set had only the topic `orders`, with one message.
    early_ms: i64,
    end_ms: i64,
    /// The offsets of the group `payers` in the queues of `orders`.
    offsets: Vec<i64>,
    /// The last message of `later` is a timer that was still pending. `audit` has a `reserve.time` that never ends.
    queues: Vec<Queue>,
}

#[derive(Deserialize)]
struct Queue {
    topic: String,
    queue: i32,
    messages: Vec<Sent>,
}

#[derive(Deserialize)]
struct Sent {
    id: String,
    size: usize,
}

impl Sent {
    fn body(&self) -> String {
        self.id.clone() + &".".repeat(self.size - self.id.len())
    }
}

/// Returns copies of the bucket and of the directory with the store.
fn unpack() -> (TestBucket, TempDir, Listing) {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../store/tests/data/v6");
    let (bucket, dir) = (TestBucket::new(), TempDir::new().unwrap());
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(data.join("bucket.tar.gz"));
    assert!(tar.arg("-C").arg(dir.path()).status().unwrap().success());
    std::fs::rename(dir.path().join("bucket"), bucket.path()).unwrap();
    let mut gzip = Command::new("gzip");
    let listing = gzip.arg("-dc").arg(data.join("bucket.json.gz")).output();
    let listing = serde_json::from_slice(&listing.unwrap().stdout).unwrap();
    (bucket, dir, listing)
}

/// Starts today's broker with the settings of the earlier one. It finds the copy of the bucket under `url`.
async fn start(bucket: &TestBucket, dir: TempDir, url: &str) -> One {
    let copy = raftmq_bucket::open(&BucketUrl::File(bucket.path()), &S3Options::default());
    let shared = Shared::new(Environment::real());
    shared.use_tiered_store(TieredStore::new(url.to_owned(), copy.unwrap()));
    let config = Config {
        tiered_url: url.to_owned(),
        segment_size: 1 << 20,
        tiered_reserved: Hours(-1.0),
        ..bucket.with(harness::config(&dir))
    };
    let (founding, place) = (Founding::Bootstrap, Place::default());
    let service = Service::start_in(shared, config, founding, LostLogEnd::Wait, place);
    One::serving(service.await.expect("the broker starts"), dir).await
}

/// A single broker expires nothing for ten minutes if its clock is far from its last message. So this stores a message, and
/// starts again.
async fn start_with_trusted_clock(bucket: &TestBucket, dir: TempDir, url: &str) -> One {
    let one = start(bucket, dir, url).await;
    let sent = one.client.invoke(Send::to("today").command()).await;
    assert_eq!(sent.code, 0, "{}", remark(&sent));
    let one = start(bucket, one.stop().await, url).await;
    let replica = &one.service().set().replica;
    assert!(replica.now_ms() <= replica.expiry_ms(), "the clock counts");
    one
}

async fn restored(bucket: &TestBucket, options: &[&str]) -> One {
    let (ran, dir) = bucket.restore(options).await;
    ran.good();
    start_with_trusted_clock(bucket, dir, &bucket.url()).await
}

/// Checks that a consumer gets exactly the sent messages of a queue. It waits for a timer that is due.
async fn assert_delivers(one: &One, queue: &Queue) {
    let (place, id) = (&queue.topic, queue.queue.to_string());
    let (deadline, mut offset, mut found) = (Instant::now() + harness::TIMEOUT, 0, Vec::new());
    loop {
        let pull = Pull::of(&queue.topic).with("queueId", &id).offset(offset);
        let pulled = one.client.invoke(pull.command()).await;
        match pulled.code {
            response::SUCCESS => found.extend(records(&pulled).into_iter().map(|one| one.body)),
            response::PULL_NOT_FOUND if found.len() >= queue.messages.len() => break,
            _ => tokio::time::sleep(Duration::from_millis(20)).await,
        }
        if [response::SUCCESS, response::PULL_RETRY_IMMEDIATELY].contains(&pulled.code) {
            offset = next_offset(&pulled);
        }
        let may_go_on = pulled.code != response::PULL_OFFSET_MOVED && Instant::now() < deadline;
        assert!(may_go_on, "{place}-{id} at {offset}: {pulled:?}");
    }
    let sent = queue.messages.iter().map(Sent::body);
    assert!(sent.eq(found), "the messages of {place}-{id} differ");
}

async fn assert_serves(one: &One, listing: &Listing) {
    let set = one.service().set();
    assert_eq!(set.replica.local_start(), 3 << 20, "the rest is cold");
    for queue in &listing.queues {
        assert_delivers(one, queue).await;
        let first = &queue.messages[0];
        let fields = [
            ("topic", &*queue.topic),
            ("key", &format!("key-{}", first.id)),
            ("maxNum", "32"),
            ("beginTimestamp", "0"),
            ("endTimestamp", &listing.end_ms.to_string()),
        ];
        let found = one.client.ask(request::QUERY_MESSAGE, &fields).await;
        assert_eq!(found.code, 0, "{}: {}", first.id, remark(&found));
        assert!(
            records(&found)
                .into_iter()
                .map(|one| one.body)
                .eq([first.body()])
        );
    }
    let mut offsets = set.state().offsets_of("payers");
    offsets.sort_by_key(|one| one.queue_id);
    let offsets: Vec<i64> = offsets.iter().map(|one| one.offset).collect();
    assert_eq!(offsets, listing.offsets);
}

/// Sets the default retention so that the old messages expire in so many hours.
async fn expire_in(one: &One, listing: &Listing, hours: f64) {
    let age_ms = one.service().set().replica.now_ms() - listing.end_ms;
    let retention = age_ms as f64 / 3_600_000.0 + hours;
    one.set(&format!("tieredStoreFileReservedTime={retention}"))
        .await;
}

/// Lets all topics but `audit` expire, and checks that only their cold objects are deleted.
async fn expire_all_but_audit(one: &One, bucket: &TestBucket, listing: &Listing) {
    let cold = || bucket.objects_in(&listing.cluster_id, "cold", "");
    let is_needed = |path: &PathBuf| {
        let has_audit = memchr::memmem::find(&std::fs::read(path).unwrap(), b"audit-0-").is_some();
        has_audit || path.extension().is_some_and(|ending| ending == "index")
    };
    let (needed, expiring): (Vec<_>, Vec<_>) = cold().into_iter().partition(is_needed);
    assert_eq!((needed.len(), expiring.len()), (6, 3));
    expire_in(one, listing, -1.0).await;
    let are_gone = async || !expiring.iter().any(|path| path.exists());
    patiently("the objects of the expired topics are deleted", are_gone).await;
    assert_eq!(cold(), needed);
    let audit = listing.queues.iter().find(|queue| queue.topic == "audit");
    assert_delivers(one, audit.unwrap()).await;
}

async fn assert_deletes_all(bucket: &TestBucket, listing: &Listing) {
    let are_gone = async || {
        all_objects(bucket, &listing.cluster_id)
            .iter()
            .all(Vec::is_empty)
    };
    patiently("all old objects are deleted", are_gone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_backup_is_restored_whole_and_its_adopted_objects_expire_by_topic() {
    let (bucket, _, listing) = unpack();
    let objects = all_objects(&bucket, &listing.cluster_id);
    let new = restored(&bucket, &[]).await;
    expire_in(&new, &listing, 1.0).await;
    adopt(&new, &listing.cluster_id).await;
    assert_eq!(all_objects(&bucket, &listing.cluster_id), objects);
    assert_serves(&new, &listing).await;

    expire_all_but_audit(&new, &bucket, &listing).await;
    assert_eq!(all_objects(&bucket, &listing.cluster_id)[0], objects[0]);
    let change = harness::creation("audit", &[("attributes", "-reserve.time")]);
    let changed = new
        .client
        .ask(request::UPDATE_AND_CREATE_TOPIC, &change)
        .await;
    assert_eq!(changed.code, 0, "{}", remark(&changed));
    assert_deletes_all(&bucket, &listing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_objects_that_a_restored_set_never_had_expire_by_their_own_times() {
    let (bucket, _, mut listing) = unpack();
    let objects = all_objects(&bucket, &listing.cluster_id);
    let new = restored(&bucket, &["--until", &listing.early_ms.to_string()]).await;
    listing.queues[0].messages.truncate(1);
    assert_delivers(&new, &listing.queues[0]).await;
    assert!(new.service().set().state().topic("audit").is_none());

    expire_in(&new, &listing, 1.0).await;
    adopt(&new, &listing.cluster_id).await;
    assert_eq!(all_objects(&bucket, &listing.cluster_id), objects);
    expire_in(&new, &listing, -1.0).await;
    assert_deletes_all(&bucket, &listing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_set_reads_and_expires_its_old_objects() {
    let (bucket, dir, listing) = unpack();
    let one = start_with_trusted_clock(&bucket, dir, &listing.url).await;
    assert_eq!(one.cluster_id(), listing.cluster_id);
    assert_serves(&one, &listing).await;
    // The old broker stopped before its queues had followed the last trim, so expiry may meet them in that state.
    one.set(SHORT_DELAY).await;
    expire_all_but_audit(&one, &bucket, &listing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_two_versions_have_written_is_restored_whole() {
    let ((bucket, dir, listing), mut sent) = (unpack(), Vec::new());
    let one = start(&bucket, dir, &listing.url).await;
    send(&one.client, &mut sent, 3).await;
    one.backed_up().await;
    assert_eq!(one.status().losses, 0, "the old objects count as intact");
    one.stop().await;
    let new = restored(&bucket, &[]).await;
    assert_serves(&new, &listing).await;
    assert_has(&new.client, &sent, 0).await;
}
