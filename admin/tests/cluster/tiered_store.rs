//! `check` and `brokerStatus` of a set with a tiered store.

use std::path::Path;

use raftmq_broker::Config;
use tempfile::TempDir;

use crate::harness::Cluster;

fn use_directory(config: &mut Config, dir: &Path) {
    config.tiered_url = format!("file://{}", dir.display());
    config.upload_interval_ms = 50;
}

fn until_check_says(cluster: &Cluster, code: i32, texts: &[&str]) -> String {
    cluster.until("check", |told| {
        told.code == code && texts.iter().all(|text| told.out.contains(text))
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_follows_a_share_that_comes_and_goes() {
    let dir = TempDir::new().unwrap();
    let (share, away) = (dir.path().join("share"), dir.path().join("away"));
    let cluster = Cluster::start_with(|config| use_directory(config, &share)).await;
    let unused = "WARN  broker-a: no backup, and the tiered store is not in use: cannot write to";
    let probe = "WARN  n0 of broker-a cannot use file://";
    until_check_says(&cluster, 1, &[unused, probe]);
    let created = cluster.run("updateTopic -c DefaultCluster -t logs -a +reserve.time=1");
    assert_eq!(created.code, 0, "{}", created.err);

    std::fs::create_dir(&share).unwrap();
    let healthy = [
        "can write, read, list and delete",
        " old, and reaches back ",
    ];
    let report = until_check_says(&cluster, 0, &healthy);
    let fix = report.split("`mqadmin ").nth(1).expect(&report);
    let fix = fix.split('`').next().unwrap();
    assert_eq!(fix, "updateTopic -b broker-a -t logs -a +reserve.time=1");
    cluster.out(fix);
    assert!(!cluster.out("check").contains("reserve.time"));

    let status = format!("brokerStatus -b {}", cluster.addr());
    let keys = ["ClusterId", "AttachedUrl", "RestorableFromMs"];
    cluster.until(&status, |told| {
        (keys.iter()).all(|key| told.out.contains(&format!("tieredStore{key}")))
    });

    std::fs::rename(&share, &away).unwrap();
    cluster.topic("orders", 1).await;
    until_check_says(&cluster, 1, &[probe, "the tiered store cannot be used"]);
    std::fs::rename(&away, &share).unwrap();
    until_check_says(&cluster, 0, &healthy);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_ends_although_the_bucket_hangs() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = TempDir::new().unwrap();
    let keys = dir.path().join("keys");
    std::fs::write(&keys, "aws_access_key_id=a\naws_secret_access_key=b\n").unwrap();
    let cluster = Cluster::start_with(|config| {
        config.tiered_url = "s3://test/mq".to_owned();
        config.tiered_endpoint = format!("http://{}", silent.local_addr().unwrap());
        config.tiered_credentials_file = keys.display().to_string();
    });
    let cluster = cluster.await;
    let probe = "WARN  n0 of broker-a cannot use s3://test/mq: ";
    until_check_says(&cluster, 1, &[probe, "is not in use"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_without_a_key_are_a_warning_only_with_a_store() {
    let dir = TempDir::new().unwrap();
    let key = dir.path().join(".key");
    std::fs::write(&key, "0123456789abcdef0123456789abcdef0123456789a=\n").unwrap();
    let warning = "the passwords of 1 user into the bucket without encryption";

    let plain = Cluster::with_users().await;
    let report = plain.out("check");
    assert!(!report.contains("bucket") && !report.contains("backup"));
    let status = plain.out(&format!("brokerStatus -b {}", plain.addr()));
    assert!(!status.contains("tiered"), "{status}");
    plain.stop().await;

    let open = Cluster::with_users_and("secret", |config| use_directory(config, dir.path())).await;
    until_check_says(&open, 1, &[warning, "reaches back"]);
    open.stop().await;

    let other_dir = TempDir::new().unwrap();
    let sealed = Cluster::with_users_and("secret", |config| {
        use_directory(config, other_dir.path());
        config.password_key_file = key.display().to_string();
    });
    let sealed = sealed.await;
    let report = until_check_says(&sealed, 0, &["reaches back"]);
    assert!(!report.contains("passwords"), "{report}");
    sealed.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_set_beside_a_backup_is_a_warning_and_is_offered_no_adoption() {
    let dir = TempDir::new().unwrap();
    let lost = Cluster::start_with(|config| use_directory(config, dir.path())).await;
    until_check_says(&lost, 0, &["reaches back"]);
    lost.stop().await;
    let id = |entry: std::io::Result<std::fs::DirEntry>| {
        let entry = entry.ok().filter(|entry| entry.path().is_dir())?;
        entry.file_name().into_string().ok()
    };
    let ids = || {
        Vec::from_iter(
            dir.path()
                .join("broker-a")
                .read_dir()
                .unwrap()
                .filter_map(id),
        )
    };
    let old_id = ids().remove(0);

    let empty = Cluster::start_with(|config| use_directory(config, dir.path())).await;
    let report = until_check_says(&empty, 1, &["`mqstore restore file://", &old_id]);
    assert!(!report.contains("tieredStoreAdopt"), "{report}");
    let new_id = ids().into_iter().find(|id| *id != old_id).unwrap();
    empty.out(&format!(
        "updateBrokerConfig -b broker-a -k tieredStoreAdopt -v {old_id}:{new_id}"
    ));
    until_check_says(&empty, 0, &["reaches back"]);
    empty.stop().await;
}
