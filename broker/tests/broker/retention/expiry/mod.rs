//! A set with a tiered store over time: messages expire, objects are deleted, and replicas are rebuilt.

mod by_topic;
mod objects;
mod rebuilding;
mod unconsumed;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use raftmq_broker::Config;
use raftmq_broker::config::hours::Hours;
use raftmq_broker_core::set::BrokerSet;
use raftmq_remoting::codes::response;
use raftmq_tiered::names::{Area, SetFolder};
use tempfile::TempDir;

use crate::harness::{
    Client, Cluster, Disk, Machine, Pull, ResponseExt, SMALL, any_hour, eventually, records,
    remark, small,
};

thread_local! {
    /// The settings of these tests are plain functions, which the harness calls on the thread of the test.
    static BUCKET: RefCell<PathBuf> = RefCell::default();
}

/// Makes the directory that [`with_store`] uses in this test.
fn new_bucket() -> TempDir {
    let dir = TempDir::new().unwrap();
    BUCKET.set(dir.path().to_owned());
    dir
}

/// The bucket keeps messages for 72 hours, and so does the local log.
fn with_store(config: &mut Config) {
    small(config);
    config.file_reserved_hours = 72;
    config.tiered_url = BUCKET.with_borrow(|dir| format!("file://{}", dir.display()));
    config.tiered_reserved = Hours(72.0);
    config.upload_interval_ms = 50;
}

/// The local log is trimmed as soon as the bucket has it.
fn with_short_log(config: &mut Config) {
    with_store(config);
    config.file_reserved_hours = 0;
    config.delete_when = any_hour();
}

/// Three replicas with one bucket, on machines whose time can pass at once.
struct Fixture {
    cluster: Cluster,
    machines: [Machine; 3],
    disks: [Arc<Disk>; 3],
    bucket: TempDir,
}

impl Fixture {
    async fn start(change: fn(&mut Config)) -> Self {
        let (bucket, machines) = (new_bucket(), [(); 3].map(|()| Machine::default()));
        let disks = [(); 3].map(|()| Disk::new());
        let mut environments: Vec<_> = machines.iter().map(Machine::environment).collect();
        for (environment, disk) in environments.iter_mut().zip(&disks) {
            environment.storage.fs = disk.clone();
        }
        let cluster = Cluster::start_on(environments, change).await;
        eventually("all replicas know the agreed retention", async || {
            cluster
                .services()
                .all(|service| service.set().tiered.retention().is_some())
        })
        .await;
        Self {
            cluster,
            machines,
            disks,
            bucket,
        }
    }

    async fn leader(&self) -> Arc<BrokerSet> {
        let leader = self.cluster.wait_for_leader().await;
        self.cluster.set(leader).clone()
    }

    async fn client(&self) -> Client {
        self.cluster.client(self.cluster.wait_for_leader().await)
    }

    /// Lets hours pass, and waits until the leader has had the chance to act on that.
    async fn pass_hours(&self, hours: i64) {
        let until = self.leader().await.replica.expiry_ms() + hours * 3_600_000;
        (self.machines.iter()).for_each(|machine| machine.sleep(hours * 3_600_000));
        eventually("the set agrees on the time", async || {
            self.leader().await.replica.expiry_ms() >= until
        })
        .await;
        rounds(&*self.leader().await).await;
    }

    /// Sends 8 KiB messages to each topic in turn, and waits until the bucket has them.
    async fn fill(&self, topics: &[&str], count: usize) {
        let (client, set) = (self.client().await, self.leader().await);
        for n in 0..count {
            for topic in topics {
                client
                    .send(topic, &format!("{n:05}{}", "x".repeat(8 << 10)))
                    .await;
            }
        }
        let end = set.replica.log_range().1 as u64;
        // Two segments, because a segment is sealed only when the next one has an entry.
        for _ in 0..2 * SMALL / (8 << 10) {
            client.send("Filler", &"x".repeat(8 << 10)).await;
        }
        eventually("the bucket has the messages", async || {
            set.state().tiered_up_to() >= end && set.tiered.backup.backed_up_to() >= end
        })
        .await;
    }

    async fn folder(&self) -> SetFolder {
        let set = self.leader().await;
        SetFolder::new(&set.tiered.name, &set.replica.cluster_id().unwrap())
    }

    /// The names of the set's cold objects in the bucket.
    async fn cold_objects(&self) -> BTreeSet<String> {
        let bucket = self.leader().await.tiered.bucket().unwrap();
        let folder = self.folder().await.area(Area::Cold);
        let page = bucket.list(&folder, None).await.unwrap();
        page.objects.into_iter().map(|object| object.name).collect()
    }
}

/// Waits until a leader has begun and ended a round of expiry and one of deletion.
async fn rounds(set: &BrokerSet) {
    let done = || {
        let (expiry, deletion) = (set.tiered.expiry_status(), set.tiered.deletion_status());
        (expiry.rounds, deletion.rounds)
    };
    let before = done();
    eventually("the leader works", async || {
        done().0 >= before.0 + 2 && done().1 >= before.1 + 2
    })
    .await;
}

/// Returns the warning in the response.
async fn put_topic(client: &Client, topic: &str, attributes: &str) -> String {
    let answer = client.try_put_topic(topic, attributes).await;
    answer.assert_ok();
    remark(&answer).to_owned()
}

fn first_offset(set: &BrokerSet, topic: &str) -> i64 {
    set.replica.queue_range(topic, 0).map_or(0, |range| range.0)
}

async fn wait_for_first_offset(set: &BrokerSet, topic: &str, wanted: i64) {
    let why = format!("{topic} begins at offset {wanted}");
    eventually(&why, async || first_offset(set, topic) == wanted).await;
}

/// Pulls these offsets of queue 0, which all must have a message.
async fn pull_all(client: &Client, topic: &str, offsets: std::ops::Range<i64>) {
    let next = RefCell::new(offsets.start);
    eventually("all messages come", async || {
        let pull = Pull::of(topic).offset(*next.borrow()).command();
        let answer = client.invoke(pull).await;
        assert_ne!(answer.code, response::PULL_OFFSET_MOVED, "{topic}");
        for message in records(&answer) {
            assert_eq!(message.queue_offset, next.replace_with(|next| *next + 1));
        }
        *next.borrow() >= offsets.end
    })
    .await;
}
