//! The lease of a leader whose followers have other election timeouts.

use std::time::Duration;

use super::support::{PATIENCE, founded, open_all_with, peers, transfer, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_ends_before_the_shorter_promise_of_the_followers() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut replicas = open_all_with(dir.path(), &peers(3), |mut options| {
        if options.self_name == "n0" {
            options.election_max = PATIENCE + Duration::from_secs(30);
        }
        options
    })
    .await;
    let first = founded(&replicas).await;
    transfer(replicas[first].as_ref().expect("runs"), Some("n0")).await;
    let leader = replicas.remove(0).expect("runs");
    until("n0 serves", || leader.is_serving()).await;
    for follower in replicas.iter().flatten() {
        follower.shutdown().await.expect("closes");
    }
    until("the lease has ended", || !leader.is_serving()).await;
    leader.shutdown().await.expect("closes");
}
