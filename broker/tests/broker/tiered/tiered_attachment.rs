//! A set is attached to its tiered store only when all voters see the same bucket.

use std::sync::Arc;

use raftmq_broker::replica::Shared;
use raftmq_broker::set::Place;
use raftmq_broker::{Config, Founding, LostLogEnd, Service};
use raftmq_bucket::{Bucket, BucketUrl, S3Options, SimulatedBucket};
use raftmq_raft::environment::Environment;
use raftmq_remoting::codes::{request, response};
use raftmq_tiered::attachment::{Attachment, Status};
use raftmq_tiered::{TieredSet, TieredStore};
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{self, Client, eventually};
use crate::pairs::Pair;
use crate::replicas::transfer;

const URL: &str = "file:///share";
const OTHER_URL: &str = "file:///other";

/// A machine's `tieredStoreUrl`, and the bucket that it finds there.
type Mount = Option<(&'static str, Arc<dyn Bucket>)>;

fn mount(url: &'static str, bucket: &SimulatedBucket) -> Mount {
    Some((url, Arc::new(bucket.clone())))
}

async fn start(
    mut config: Config,
    founding: Founding,
    mount: Mount,
    environment: Environment,
) -> Service {
    let shared = Shared::new(environment);
    config.upload_interval_ms = 50;
    if let Some((url, bucket)) = mount {
        config.tiered_url = url.to_owned();
        shared.use_tiered_store(TieredStore::new(url.to_owned(), bucket));
    }
    let started = Service::start_in(shared, config, founding, LostLogEnd::Wait, Place::default());
    started.await.expect("a broker starts")
}

/// The replicas of one set, each with its own view of the bucket.
struct Machines {
    services: Vec<Option<Service>>,
    dirs: Vec<TempDir>,
    peers: String,
}

impl Machines {
    async fn start(mounts: &[Mount]) -> Self {
        let peers = (0..mounts.len()).map(|n| format!("n{n}-127.0.0.1:{}", free_port()));
        let mut machines = Self {
            services: mounts.iter().map(|_| None).collect(),
            dirs: mounts.iter().map(|_| TempDir::new().unwrap()).collect(),
            peers: peers.collect::<Vec<_>>().join(";"),
        };
        for (n, mount) in mounts.iter().enumerate() {
            machines.restart(n, mount.clone()).await;
        }
        machines.lead(0).await;
        machines
    }

    async fn stop(&mut self, n: usize) {
        if let Some(service) = self.services[n].take() {
            service.stop().await.unwrap();
        }
    }

    async fn restart(&mut self, n: usize, mount: Mount) {
        self.stop(n).await;
        let config = Config {
            raft_peers: self.peers.clone(),
            raft_self_id: format!("n{n}"),
            ..harness::config(&self.dirs[n])
        };
        self.services[n] =
            Some(start(config, Founding::FromPeers, mount, Environment::real()).await);
    }

    fn service(&self, n: usize) -> &Service {
        self.services[n].as_ref().expect("running")
    }

    fn tiered(&self, n: usize) -> &TieredSet {
        &self.service(n).set().tiered
    }

    /// Makes a replica the leader.
    async fn lead(&self, n: usize) {
        eventually("the replica leads", || async {
            let mut running = self.services.iter().flatten();
            if let Some(leader) =
                running.find(|s| s.set().replica.is_serving() && harness::is_founded(s))
                && !self.tiered(n).replica.role().leads()
            {
                transfer(leader, &format!("n{n}")).await;
            }
            self.tiered(n).replica.is_serving()
        })
        .await;
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        self.services.iter().flatten().for_each(harness::end);
    }
}

/// Waits until the status names all these parts of a problem.
async fn problem(set: &TieredSet, parts: &[&str]) -> Status {
    let last = std::sync::Mutex::new(Status::default());
    eventually(&format!("the problem has {parts:?}"), || async {
        let status = set.attachment_status();
        let problem = status.problem.clone().unwrap_or_default();
        *last.lock().unwrap() = status;
        parts.iter().all(|part| problem.contains(part))
    })
    .await;
    last.into_inner().unwrap()
}

/// Waits until the leader may write and trim, and returns the attachment.
async fn attached(set: &TieredSet) -> Attachment {
    eventually("the set is attached", || async {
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
            URL,
            raftmq_bucket::open(&url, &S3Options::default()).unwrap(),
        ))
    });
    let mut machines = Machines::start(&mounts).await;
    for (leader, others) in [(1, ["n0", "n2"]), (0, ["n1", "n2"])] {
        machines.lead(leader).await;
        let set = machines.tiered(leader);
        let [first, second] =
            others.map(|name| format!("the replica {name} does not find the leader's probe"));
        let status = problem(set, &[&first, &second]).await;
        assert_eq!(status.attached_url, None);
        assert!(!set.is_attached() && set.writer().is_none() && set.bucket().is_err());
    }
    let client = Client::new(&machines.service(0).addr().to_string());
    assert_eq!(
        client.invoke(harness::Send::to("T").command()).await.code,
        response::SUCCESS
    );

    machines.restart(1, mounts[0].clone()).await;
    eventually("only n2 has not confirmed", || async {
        machines.tiered(0).attachment_status().unconfirmed == ["n2"]
    })
    .await;
    assert!(
        !machines.tiered(0).is_attached(),
        "a majority is not enough"
    );
    machines.restart(2, mounts[0].clone()).await;
    machines.lead(0).await;
    attached(machines.tiered(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_wrong_file_detaches_nothing_and_a_majority_changes_the_url() {
    let (bucket, other) = (SimulatedBucket::new(1), SimulatedBucket::new(2));
    let mut machines = Machines::start(&[(); 3].map(|()| mount(URL, &bucket))).await;
    let first = attached(machines.tiered(0)).await;

    machines.stop(2).await;
    machines.lead(1).await;
    attached(machines.tiered(1)).await;

    machines.restart(2, None).await;
    machines.lead(1).await;
    problem(machines.tiered(1), &["n2 has no tieredStoreUrl"]).await;
    assert!(machines.tiered(1).is_attached() && !machines.tiered(1).is_shared());

    machines.restart(2, mount(OTHER_URL, &other)).await;
    machines.lead(2).await;
    let status = problem(machines.tiered(2), &["n2 has tieredStoreUrl=file:///other"]).await;
    assert_eq!(status.id.as_ref(), Some(&first.id));
    assert!(machines.tiered(2).writer().is_none() && other.objects().is_empty());

    for n in 0..2 {
        machines.restart(n, mount(OTHER_URL, &other)).await;
        machines.lead(2).await;
    }
    let second = attached(machines.tiered(2)).await;
    assert!(second.url == OTHER_URL && second.id != first.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_machine_without_the_url_detaches_nothing() {
    let bucket = SimulatedBucket::new(1);
    let mut machines = Machines::start(&[(); 3].map(|()| mount(URL, &bucket))).await;
    let first = attached(machines.tiered(0)).await;
    machines.stop(2).await;
    machines.dirs[2] = TempDir::new().unwrap();
    machines.restart(2, None).await;
    eventually("the new replica votes", || async {
        let role = machines.tiered(2).replica.role();
        role.voters.contains(&role.me.node_id) && !first.confirmed.contains(&role.me.node_id)
    })
    .await;
    machines.lead(0).await;
    problem(machines.tiered(0), &["n2 has no tieredStoreUrl"]).await;
    // Twenty further rounds of the leader.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert!(machines.tiered(0).is_attached());
    assert_eq!(machines.tiered(0).attachment_status().id, Some(first.id));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_slave_that_never_sees_the_bucket_detaches_the_set() {
    let bucket = SimulatedBucket::new(1);
    let mut pair = Pair::without_brokers(|_| {}).await;
    let master = start(
        pair.config(0),
        Founding::Bootstrap,
        mount(URL, &bucket),
        Environment::real(),
    )
    .await;
    let set = master.set().tiered.clone();
    pair.services[0] = Some(master);
    attached(&set).await;
    // A slave that has seen the bucket once only holds the trims when it loses its mount.
    let other = SimulatedBucket::new(2);
    for (seen, is_same, stays) in [
        (&other, false, false),
        (&bucket, true, true),
        (&other, false, true),
    ] {
        pair.stop_one(1).await;
        let slave = start(
            pair.config(1),
            Founding::FromPeers,
            mount(URL, seen),
            Environment::real(),
        );
        pair.services[1] = Some(slave.await);
        match is_same {
            true => {
                attached(&set).await;
                eventually("the slave has confirmed", || async {
                    Attachment::of(set.replica.state()).is_some_and(|a| a.confirmed.len() == 2)
                })
                .await;
            }
            false => drop(problem(&set, &["does not find the leader's probe"]).await),
        }
        eventually("the leader has decided", || async {
            (set.is_attached(), set.is_shared()) == (stays, is_same)
        })
        .await;
    }
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_of_an_older_version_waits_and_writes_nothing() {
    let (bucket, dir) = (SimulatedBucket::new(1), TempDir::new().unwrap());
    let older = Environment {
        newest_version: raftmq_store::version::TIERED_STORE - 1,
        ..Environment::real()
    };
    let service = start(
        harness::config(&dir),
        Founding::Bootstrap,
        mount(URL, &bucket),
        older,
    )
    .await;
    problem(
        &service.set().tiered,
        &["has version 5 and needs version 6"],
    )
    .await;
    assert_eq!(bucket.counts().puts, 0);
    service.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_probe_is_replaced_and_an_emptied_bucket_has_to_be_abandoned() {
    let bucket = SimulatedBucket::new(1);
    let mut machines = Machines::start(&[mount(URL, &bucket)]).await;
    let set = machines.tiered(0);
    let first = attached(set).await;
    let own_object = first.probe.replace("/probe/", "/log/");
    bucket.replace(&own_object, Some("x".into()));
    bucket.replace(&first.probe, None);
    eventually("there is a new probe", || async {
        Attachment::of(set.replica.state()).is_some_and(|now| now.probe != first.probe)
    })
    .await;
    assert_eq!(attached(set).await.id, first.id);

    let empty = SimulatedBucket::new(2);
    machines.restart(0, mount(URL, &empty)).await;
    let (set, way_out) = (
        machines.tiered(0),
        format!("tieredStoreAbandon={}", first.id),
    );
    problem(set, &["finds neither the probe nor", &way_out]).await;
    assert!(set.writer().is_none() && empty.objects().is_empty());
    let client = Client::new(&machines.service(0).addr().to_string());
    let response = client
        .ask_with(request::UPDATE_BROKER_CONFIG, &[], way_out)
        .await;
    assert_eq!(response.code, response::SUCCESS, "{:?}", response.remark);
    assert_ne!(attached(set).await.id, first.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_set_writes_a_probe_under_its_own_cluster_id() {
    let (bucket, dir) = (SimulatedBucket::new(1), TempDir::new().unwrap());
    let config = harness::config(&dir);
    let start = || {
        start(
            config.clone(),
            Founding::Bootstrap,
            mount(URL, &bucket),
            Environment::real(),
        )
    };
    let service = start().await;
    let former = attached(&service.set().tiered).await;
    service.stop().await.unwrap();
    let store = std::path::Path::new(&config.store_dir);
    let restored = raftmq_raft::rescue::go_alone(
        store,
        config.segment_size,
        (&config.name, "n0"),
        &mut |_| {},
    );
    restored.unwrap();

    let service = start().await;
    let now = attached(&service.set().tiered).await;
    assert!(now.id == former.id && now.cluster_id != former.cluster_id);
    assert!(now.probe.contains(&now.cluster_id));
    assert!(
        bucket.objects().contains_key(&former.probe),
        "the former set may still run"
    );
    service.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn three_restored_machines_keep_their_attachment_at_another_url() {
    let bucket = SimulatedBucket::new(1);
    let mut machines = Machines::start(&[(); 3].map(|()| mount(URL, &bucket))).await;
    let former = attached(machines.tiered(0)).await;
    for n in (0..3).rev() {
        machines.stop(n).await;
    }
    let config = harness::config(&machines.dirs[0]);
    let store = std::path::Path::new(&config.store_dir);
    let names = (config.name.as_str(), "n0");
    raftmq_raft::rescue::go_alone(store, config.segment_size, names, &mut |_| {}).unwrap();
    machines.dirs[1..].fill_with(|| TempDir::new().unwrap());
    for n in 0..3 {
        machines.restart(n, mount(OTHER_URL, &bucket)).await;
    }
    eventually("all three have read the new probe", || async {
        let now = Attachment::of(machines.tiered(2).replica.state());
        now.is_some_and(|now| now.url == OTHER_URL && now.confirmed.len() == 3)
            && (0..3).all(|n| machines.tiered(n).is_shared())
    })
    .await;
    let now = Attachment::of(machines.tiered(2).replica.state()).unwrap();
    assert!(now.id == former.id && now.restored_ms.is_some());
}
