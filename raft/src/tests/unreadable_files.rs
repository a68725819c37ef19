//! A file that cannot be examined does not count as missing.

use std::sync::Arc;

use super::support::{Counter, founded, open_all, options, peers};
use crate::replica::Replica;

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_does_not_start_as_if_an_unreadable_file_were_missing() {
    for name in ["identity", "quarantine", "replaced"] {
        let (dir, peers) = (tempfile::tempdir().expect("temp dir"), peers(1));
        let mut replicas = open_all(dir.path(), &peers).await;
        founded(&replicas).await;
        replicas
            .remove(0)
            .expect("runs")
            .shutdown()
            .await
            .expect("closes");
        let options = options(dir.path(), &peers, 0);
        let path = options.store_dir.join(name);
        let _ = std::fs::remove_file(&path);
        // Unlike a permission, a link to itself also fails for root.
        std::os::unix::fs::symlink(&path, &path).expect("a link");
        let opened = Replica::open(options, Arc::new(Counter::default())).await;
        let error = opened.err().expect(name).to_string();
        assert!(error.contains(&*path.to_string_lossy()), "{error}");
    }
}
