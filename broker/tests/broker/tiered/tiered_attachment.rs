//! A set is attached to its tiered store only when all voters see the same bucket.

use std::sync::Arc;

use raftmq_broker::{Config, Founding};
use raftmq_bucket::{BucketUrl, S3Options, SimulatedBucket};
use raftmq_raft::environment::Environment;
use raftmq_tiered::TieredSet;
use raftmq_tiered::attachment::{Attachment, Status};
use tempfile::TempDir;

use crate::harness::{Cluster, Mount, Pair, Replica, Send, eventually};

const URL: &str = "file:///share";
const OTHER_URL: &str = "file:///other";

fn mount(url: &str, bucket: &SimulatedBucket) -> Mount {
    Some((url.to_owned(), Arc::new(bucket.clone())))
}

fn uploads_often(config: &mut Config) {
    config.upload_interval_ms = 50;
}

/// Starts a set whose replicas each have their own view of the bucket. The replica 0 leads.
async fn start(mounts: &[Mount]) -> Cluster {
    let mut machines = Cluster::new(mounts.len(), uploads_often);
    for (n, mount) in mounts.iter().enumerate() {
        remount(&mut machines, n, mount.clone()).await;
    }
    machines.lead(0).await;
    machines
}

async fn remount(machines: &mut Cluster, n: usize, mount: Mount) {
    machines.services[n].mount = mount;
    machines.restart(n).await;
}

/// A set of one replica that is not started yet.
fn alone(bucket: &SimulatedBucket) -> Replica {
    let mut replica = Replica::new(Founding::Bootstrap, uploads_often);
    replica.mount = mount(URL, bucket);
    replica
}

/// Waits until the status names all these parts of a problem.
async fn problem(set: &TieredSet, parts: &[&str]) -> Status {
    eventually(&format!("the problem has {parts:?}"), async || {
        let status = set.attachment_status();
        let problem = status.problem.clone().unwrap_or_default();
        parts
            .iter()
            .all(|part| problem.contains(part))
            .then_some(status)
    })
    .await
}

/// Waits until the leader may write and trim, and returns the attachment.
async fn attached(set: &TieredSet) -> Attachment {
    eventually("the set is attached", async || {
        set.is_shared() && set.writer().is_some() && set.attachment_status().problem.is_none()
    })
    .await;
    Attachment::of(set.replica.state()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn separate_directories_under_one_path_attach_nothing() {
    let dirs = [(); 3].map(|()| TempDir::new().unwrap());
    let mounts = dirs.each_ref().map(|dir| {
        let url = BucketUrl::File(dir.path().to_owned());
        Some((
            URL.to_owned(),
            raftmq_bucket::open(&url, &S3Options::default()).unwrap(),
        ))
    });
    let mut machines = start(&mounts).await;
    for (leader, others) in [(1, ["n0", "n2"]), (0, ["n1", "n2"])] {
        machines.lead(leader).await;
        let set = &machines.set(leader).tiered;
        let [first, second] =
            others.map(|name| format!("the replica {name} does not find the leader's probe"));
        let status = problem(set, &[&first, &second]).await;
        assert_eq!(status.attached_url, None);
        assert!(!set.is_attached() && set.writer().is_none() && set.bucket().is_err());
    }
    let client = machines.client(0);
    client.invoke_ok(Send::to("T")).await;

    remount(&mut machines, 1, mounts[0].clone()).await;
    eventually("only n2 has not confirmed", async || {
        machines.set(0).tiered.attachment_status().unconfirmed == ["n2"]
    })
    .await;
    assert!(
        !machines.set(0).tiered.is_attached(),
        "a majority is not enough"
    );
    remount(&mut machines, 2, mounts[0].clone()).await;
    machines.lead(0).await;
    attached(&machines.set(0).tiered).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_wrong_file_detaches_nothing_and_a_majority_changes_the_url() {
    let (bucket, other) = (SimulatedBucket::new(1), SimulatedBucket::new(2));
    let mut machines = start(&[(); 3].map(|()| mount(URL, &bucket))).await;
    let first = attached(&machines.set(0).tiered).await;

    machines.stop_one(2).await;
    machines.lead(1).await;
    attached(&machines.set(1).tiered).await;

    remount(&mut machines, 2, None).await;
    machines.lead(1).await;
    problem(&machines.set(1).tiered, &["n2 has no tieredStoreUrl"]).await;
    assert!(machines.set(1).tiered.is_attached() && !machines.set(1).tiered.is_shared());

    remount(&mut machines, 2, mount(OTHER_URL, &other)).await;
    machines.lead(2).await;
    let status = problem(
        &machines.set(2).tiered,
        &["n2 has tieredStoreUrl=file:///other"],
    )
    .await;
    assert_eq!(status.id.as_ref(), Some(&first.id));
    assert!(machines.set(2).tiered.writer().is_none() && other.objects().is_empty());

    for n in 0..2 {
        remount(&mut machines, n, mount(OTHER_URL, &other)).await;
        machines.lead(2).await;
    }
    let second = attached(&machines.set(2).tiered).await;
    assert!(second.url == OTHER_URL && second.id != first.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_machine_without_the_url_detaches_nothing() {
    let bucket = SimulatedBucket::new(1);
    let mut machines = start(&[(); 3].map(|()| mount(URL, &bucket))).await;
    let first = attached(&machines.set(0).tiered).await;
    machines.services[2].wipe().await;
    remount(&mut machines, 2, None).await;
    eventually("the new replica votes", async || {
        let role = machines.set(2).tiered.replica.role();
        role.voters.contains(&role.me.node_id) && !first.confirmed.contains(&role.me.node_id)
    })
    .await;
    machines.lead(0).await;
    problem(&machines.set(0).tiered, &["n2 has no tieredStoreUrl"]).await;
    // Twenty further rounds of the leader.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert!(machines.set(0).tiered.is_attached());
    assert_eq!(
        machines.set(0).tiered.attachment_status().id,
        Some(first.id)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_slave_that_never_sees_the_bucket_detaches_the_set() {
    let bucket = SimulatedBucket::new(1);
    let mut pair = Pair::without_brokers(uploads_often).await;
    remount(&mut pair, 0, mount(URL, &bucket)).await;
    let set = pair.set(0).tiered.clone();
    attached(&set).await;
    // A slave that has seen the bucket once only holds the trims when it loses its mount.
    let other = SimulatedBucket::new(2);
    for (seen, is_same, stays) in [
        (&other, false, false),
        (&bucket, true, true),
        (&other, false, true),
    ] {
        remount(&mut pair, 1, mount(URL, seen)).await;
        match is_same {
            true => {
                attached(&set).await;
                eventually("the slave has confirmed", async || {
                    Attachment::of(set.replica.state()).is_some_and(|a| a.confirmed.len() == 2)
                })
                .await;
            }
            false => drop(problem(&set, &["does not find the leader's probe"]).await),
        }
        eventually("the leader has decided", async || {
            (set.is_attached(), set.is_shared()) == (stays, is_same)
        })
        .await;
    }
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_an_older_version_waits_and_writes_nothing() {
    let bucket = SimulatedBucket::new(1);
    let older = Environment {
        newest_version: raftmq_store::version::TIERED_STORE - 1,
        ..Environment::real()
    };
    let mut service = alone(&bucket).on(older).started().await;
    problem(
        &service.set().tiered,
        &["has version 5 and needs version 6"],
    )
    .await;
    assert_eq!(bucket.counts().puts, 0);
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_probe_is_replaced_and_an_emptied_bucket_has_to_be_abandoned() {
    let bucket = SimulatedBucket::new(1);
    let mut machines = start(&[mount(URL, &bucket)]).await;
    let set = &machines.set(0).tiered;
    let first = attached(set).await;
    let own_object = first.probe.replace("/probe/", "/log/");
    bucket.replace(&own_object, Some("x".into()));
    bucket.replace(&first.probe, None);
    eventually("there is a new probe", async || {
        Attachment::of(set.replica.state()).is_some_and(|now| now.probe != first.probe)
    })
    .await;
    assert_eq!(attached(set).await.id, first.id);

    let empty = SimulatedBucket::new(2);
    remount(&mut machines, 0, mount(URL, &empty)).await;
    let (set, way_out) = (
        &machines.set(0).tiered,
        format!("tieredStoreAbandon={}", first.id),
    );
    problem(set, &["finds neither the probe nor", &way_out]).await;
    assert!(set.writer().is_none() && empty.objects().is_empty());
    let client = machines.client(0);
    client.configure(way_out).await;
    assert_ne!(attached(set).await.id, first.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_set_writes_a_probe_under_its_own_cluster_id() {
    let bucket = SimulatedBucket::new(1);
    let mut service = alone(&bucket).started().await;
    let config = service.config();
    let former = attached(&service.set().tiered).await;
    service.stop().await;
    let store = std::path::Path::new(&config.store_dir);
    let restored = raftmq_raft::rescue::go_alone(
        store,
        config.segment_size,
        (&config.name, "n0"),
        &mut |_| {},
    );
    restored.unwrap();

    service.start().await;
    let now = attached(&service.set().tiered).await;
    assert!(now.id == former.id && now.cluster_id != former.cluster_id);
    assert!(now.probe.contains(&now.cluster_id));
    assert!(
        bucket.objects().contains_key(&former.probe),
        "the former set may still run"
    );
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_restored_machines_keep_their_attachment_at_another_url() {
    let bucket = SimulatedBucket::new(1);
    let mut machines = start(&[(); 3].map(|()| mount(URL, &bucket))).await;
    let former = attached(&machines.set(0).tiered).await;
    for n in (0..3).rev() {
        machines.stop_one(n).await;
    }
    let config = machines.alone(0);
    let store = std::path::Path::new(&config.store_dir);
    let names = (config.name.as_str(), "n0");
    raftmq_raft::rescue::go_alone(store, config.segment_size, names, &mut |_| {}).unwrap();
    for replica in &mut machines.services[1..] {
        replica.wipe().await;
    }
    for n in 0..3 {
        remount(&mut machines, n, mount(OTHER_URL, &bucket)).await;
    }
    eventually("all three have read the new probe", async || {
        let now = Attachment::of(machines.set(2).tiered.replica.state());
        now.is_some_and(|now| now.url == OTHER_URL && now.confirmed.len() == 3)
            && (0..3).all(|n| machines.set(n).tiered.is_shared())
    })
    .await;
    let now = Attachment::of(machines.set(2).tiered.replica.state()).unwrap();
    assert!(now.id == former.id && now.restored_ms.is_some());
}
