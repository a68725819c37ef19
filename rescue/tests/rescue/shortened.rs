//! Backups of a replica that has deleted its oldest messages alone.

use std::path::Path;

use serde_json::Value;

use crate::harness::Cluster;
use crate::harness::Send;
use crate::tool::{mqstore, patiently};

fn start(backup: &Path) -> u64 {
    let manifest = std::fs::read(backup.join("manifest.json")).unwrap();
    let manifest: Value = serde_json::from_slice(&manifest).unwrap();
    manifest["base"]["position"].as_u64().unwrap_or(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_keeps_what_only_its_source_has_deleted_and_says_when_it_lacks_that() {
    let mut cluster = Cluster::start_with(|config| {
        config.segment_size = 65_536;
    })
    .await;
    let leader = cluster.wait_for_leader().await;
    let (short, client) = ((leader + 1) % 3, cluster.client(leader));
    for _ in 0..30 {
        let send = Send::to("T").body("x".repeat(16 << 10)).command();
        assert_eq!(client.invoke(send).await.code, 0);
    }
    let replica = cluster.service(short).set().replica.clone();
    patiently("it has snapshots", async || replica.boundaries().len() > 4).await;
    let temp = tempfile::tempdir().unwrap();
    let (whole, partial) = (temp.path().join("whole"), temp.path().join("partial"));
    let peer = replica.role().me.peer_addr.clone();
    let backup = async |to: &Path| {
        let (peer, to) = (peer.clone(), to.to_owned());
        let run = move || mqstore(&[&"backup", &peer, &to]);
        tokio::task::spawn_blocking(run).await.unwrap()
    };
    backup(&whole).await.good();

    // Nobody is left from whom it could fetch them.
    for other in [leader, (leader + 2) % 3] {
        cluster.stop_one(other).await;
    }
    replica.trim_alone(replica.boundaries()[2].position);
    patiently("its log begins later", async || replica.log_range().0 > 0).await;
    let behind = backup(&whole).await.refused();
    assert!(behind.contains("has not caught up"), "{behind}");
    assert_eq!(start(&whole), 0);
    let refused = backup(&partial).await.refused();
    assert!(refused.contains("lacks the messages before"), "{refused}");
    assert!(start(&partial) > 0);

    drop(replica);
    cluster.stop_one(short).await;
    let store = cluster.alone(short).store_dir;
    mqstore(&[&"backup", &store, &whole]).good();
    assert_eq!(start(&whole), 0);
    cluster.stop().await;
}
