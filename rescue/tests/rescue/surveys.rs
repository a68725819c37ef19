//! `recover-alone`, `restore` and `backup` say only what they have measured.

use std::path::Path;
use std::sync::OnceLock;

use raftmq_broker::{Config, Founding, Service};
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::Cluster;
use crate::harness::{self, Send, remark};
use crate::tool::{Ran, mqstore, patiently, tree};
use crate::with_bucket::{SEGMENT, TestBucket, backed_up};

/// Runs `mqstore` outside the threads of the brokers.
async fn run(args: &[&str]) -> Ran {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let run = move || mqstore(&Vec::from_iter(args.iter().map(|arg| arg as _)));
    tokio::task::spawn_blocking(run).await.unwrap()
}

async fn send(cluster: &Cluster, to: usize, count: usize, bytes: usize) {
    let client = cluster.client(to);
    for _ in 0..count {
        let send = Send::to("T").body("x".repeat(bytes)).command();
        let response = client.invoke(send).await;
        assert_eq!(response.code, 0, "{}", remark(&response));
    }
}

async fn has_applied(service: &Service, messages: i64) {
    let end = || {
        service
            .set()
            .replica
            .queue_range("T", 0)
            .map(|(_, end)| end)
    };
    patiently("it has the messages", async || end() == Some(messages)).await;
}

/// Stops a follower after 10 messages, and sends 50 more. Returns the follower and the leader.
async fn leave_one_behind(cluster: &mut Cluster) -> (usize, usize) {
    let leader = cluster.wait_for_leader().await;
    let behind = (leader + 1) % 3;
    send(cluster, leader, 10, 10).await;
    has_applied(cluster.service(behind), 10).await;
    cluster.stop_one(behind).await;
    send(cluster, leader, 50, 10).await;
    (behind, cluster.wait_for_leader().await)
}

async fn stop_all(cluster: &mut Cluster) {
    for n in 0..3 {
        cluster.stop_one(n).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_alone_counts_what_a_running_learner_has_and_needs_the_loss_accepted() {
    let mut cluster = Cluster::start().await;
    let dir = TempDir::new().unwrap();
    let learner = Config {
        raft_self_id: "standby".to_owned(),
        raft_peers: format!(
            "standby-127.0.0.1:{};other-{}",
            free_port(),
            cluster.service(0).set().replica.peer_addr()
        ),
        ..harness::config(&dir)
    };
    let learner = Service::start(learner, Founding::FromPeers).await.unwrap();
    let has_joined = async || learner.set().replica.role().members.len() == 4;
    patiently("the learner has joined", has_joined).await;
    let (behind, _) = leave_one_behind(&mut cluster).await;
    has_applied(&learner, 60).await;
    stop_all(&mut cluster).await;

    let store = cluster.alone(behind).store_dir;
    let before = tree(Path::new(&store));
    let ran = run(&["recover-alone", &store, "--yes"]).await;
    assert!(ran.out.contains("The best copy is standby"), "{ran:#?}");
    assert!(ran.out.contains("lacks 50 messages"), "{ran:#?}");
    let why = ran.refused();
    let better = format!("mqstore recover-alone {}", learner.set().config().store_dir);
    assert!(why.contains(&better), "{why}");
    assert!(tree(Path::new(&store)) == before);

    let accepted = run(&["recover-alone", &store, "--yes", "--accept-data-loss"]).await;
    assert!(accepted.good().contains("is now a set"));
    learner.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_alone_names_the_restore_when_the_bucket_has_more_and_goes_on_without_a_silent_one()
{
    static URL: OnceLock<String> = OnceLock::new();
    let bucket = TestBucket::new();
    URL.set(bucket.url()).unwrap();
    let mut cluster = Cluster::start_with(|config| {
        config.tiered_url.clone_from(URL.get().unwrap());
        (config.upload_interval_ms, config.segment_size) = (20, SEGMENT);
    })
    .await;
    let is_attached = async || cluster.running().all(|(_, s)| s.set().tiered.is_attached());
    patiently("the set is attached", is_attached).await;
    let (behind, leader) = leave_one_behind(&mut cluster).await;
    backed_up(cluster.service(leader)).await;
    stop_all(&mut cluster).await;

    let store = cluster.alone(behind).store_dir;
    let ran = run(&["recover-alone", &store, "--yes"]).await;
    assert!(ran.out.contains("lacks 50 messages"), "{ran:#?}");
    let why = ran.refused();
    let restore = format!("mqstore restore {}", bucket.url());
    assert!(why.contains(&restore), "{why}");

    let _put_back = bucket.take_away();
    let said = run(&["recover-alone", &store, "--yes"]).await.good();
    assert!(said.contains("the backup could not be queried"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_alone_refuses_a_log_without_its_beginning_and_waits_for_no_member_that_hangs() {
    let mut cluster = Cluster::start_with(|config| config.segment_size = SEGMENT).await;
    let leader = cluster.wait_for_leader().await;
    let short = (leader + 1) % 3;
    send(&cluster, leader, 30, 16 << 10).await;
    let replica = cluster.service(short).set().replica.clone();
    patiently("it has snapshots", async || replica.boundaries().len() > 4).await;
    let leader_addr = cluster.service(leader).set().replica.peer_addr();
    for other in [leader, (leader + 2) % 3] {
        cluster.stop_one(other).await;
    }
    replica.trim_alone(replica.boundaries()[2].position);
    patiently("its log begins later", async || replica.log_range().0 > 0).await;
    drop(replica);
    cluster.stop_one(short).await;

    let store = cluster.alone(short).store_dir;
    let ran = run(&["recover-alone", &store, "--yes"]).await;
    assert!(ran.out.contains("lacks the beginning"), "{ran:#?}");
    assert!(ran.refused().contains("--accept-data-loss"));

    let _hangs = std::net::TcpListener::bind(leader_addr).unwrap();
    let accepted = run(&["recover-alone", &store, "--yes", "--accept-data-loss"]).await;
    assert!(accepted.good().contains("no answer in time"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_complete_only_from_a_replica_that_has_caught_up_with_a_leader() {
    let mut cluster = Cluster::start().await;
    let (behind, leader) = leave_one_behind(&mut cluster).await;
    let temp = TempDir::new().unwrap();
    let target = |name: &str| temp.path().join(name).display().to_string();
    for n in [leader, 3 - leader - behind] {
        let peer = cluster.service(n).set().replica.peer_addr();
        let said = run(&["backup", &peer, &target("whole")]).await.good();
        assert!(said.contains("is complete up to entry"), "{said}");
    }
    stop_all(&mut cluster).await;

    let store = cluster.alone(behind).store_dir;
    let said = run(&["backup", &store, &target("stopped")]).await.good();
    assert!(!said.contains("is complete up"), "{said}");
    assert!(said.contains("completeness is unknown"), "{said}");

    cluster.start_one(behind).await;
    let peer = cluster.service(behind).set().replica.peer_addr();
    let ran = run(&["backup", &peer, &target("behind")]).await;
    assert!(!ran.out.contains("is complete"), "{ran:#?}");
    assert!(ran.refused().contains("has not caught up with a leader"));
    // The part that the replica had is copied all the same.
    run(&["restore", &target("behind"), &target("store")])
        .await
        .good();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_reports_members_that_run_and_have_more() {
    let mut cluster = Cluster::start().await;
    let (behind, leader) = leave_one_behind(&mut cluster).await;
    let temp = TempDir::new().unwrap();
    let target = |name: &str| temp.path().join(name).display().to_string();
    let store = cluster.alone(behind).store_dir;
    run(&["backup", &store, &target("copy")]).await.good();
    let ran = run(&["restore", &target("copy"), &target("store")]).await;
    let said = ran.good();
    assert!(said.contains("lacks 50 messages"), "{said}");
    assert!(said.contains(&format!("n{leader} leads")), "{said}");
    cluster.stop().await;
}
