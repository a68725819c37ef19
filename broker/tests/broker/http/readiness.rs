//! Readiness is judged from what the replica knows itself.

use futures_util::FutureExt;
use raftmq_broker_core::set::health::hindrances;

use crate::harness::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn readiness_waits_for_no_other_replica() {
    let mut cluster = Cluster::start().await;
    let silent = (cluster.wait_for_leader().await + 1) % 3;
    let me = cluster.set(silent).replica.role().me.clone();
    cluster.stop_one(silent).await;
    // Takes connections and never responds, like a frozen machine.
    let _port = std::net::TcpListener::bind(&me.peer_addr).unwrap();
    for service in cluster.services() {
        eventually("ready", async || {
            let reasons = tokio::task::unconstrained(hindrances(service.set())).now_or_never();
            reasons.expect("a result without waiting").is_empty()
        })
        .await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_replica_is_ready_only_when_it_votes_again() {
    let mut cluster = Cluster::start().await;
    let wiped = (cluster.wait_for_leader().await + 1) % 3;
    cluster.services[wiped].wipe().await;
    cluster.start_one(wiped).await;
    let set = cluster.set(wiped).clone();
    eventually("ready", async || hindrances(&set).await.is_empty()).await;
    let mut role = (*set.replica.role()).clone();
    assert!(role.voters.contains(&role.me.node_id));

    // The leader may return the vote before the replica has caught up, so the state in between is built here.
    let mut former = role.me.clone();
    former.node_id = 100;
    role.voters.retain(|id| *id != role.me.node_id);
    // The former self still votes while the membership is joint.
    role.members.retain(|member| member.name != role.me.name);
    role.members.push(role.me.clone());
    assert!(!role.awaits_vote(), "an ordinary learner is ready");
    role.voters.push(former.node_id);
    role.members.push(former);
    assert!(role.awaits_vote());
    drop(set);
    cluster.stop().await;
}
