//! Readiness is judged from what the replica knows itself.

use futures_util::FutureExt;
use raftmq_broker::set::health::hindrances;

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
