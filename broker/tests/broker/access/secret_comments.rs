//! A `#` line in a file of secrets is no secret. A set that depends on one goes on until its upgrade is finalized.
//!
//! A file with nothing but the comment makes the set that an older program would have made with a comment in the first line.

use raftmq_broker::Config;
use raftmq_raft::PeerSecret;
use raftmq_raft::rescue::Source;
use raftmq_remoting::codes::response;

use crate::access::root;
use crate::harness::{Cluster, Send, eventually, with_users};

const COMMENT: &str = "# secret of the replicas, keep it safe";
const SECRET: &str = "the secret of these three replicas";

fn with_files(config: &mut Config, secret: &str, key: &str) {
    with_users(config);
    config.peer_secret_file = format!("{}.secret", config.store_dir);
    config.password_key_file = format!("{}.key", config.store_dir);
    std::fs::write(&config.peer_secret_file, secret).expect("written");
    std::fs::write(&config.password_key_file, key).expect("written");
}

fn commented(line: &str) -> String {
    format!("{COMMENT}\n{line}\n")
}

fn own_line(n: usize) -> String {
    commented(&format!("only the replica n{n} has this line"))
}

/// Restarts one replica after the other with these files, and sends through each.
async fn restart(cluster: &mut Cluster, files: impl Fn(usize) -> (String, String)) {
    for n in 0..3 {
        cluster.stop_one(n).await;
        let (mut config, (secret, key)) = (cluster.plain(n), files(n));
        with_files(&mut config, &secret, &key);
        cluster.start_as(n, config).await;
        sends_through(cluster, n).await;
    }
}

async fn sends_through(cluster: &Cluster, n: usize) {
    let root = root(&cluster.addr(n)).await;
    let is_sent = || async { root.invoke(Send::to("T")).await.code == response::SUCCESS };
    eventually("a send is acknowledged", is_sent).await;
}

/// Waits until finalizing gives a result with this text.
async fn finalize(cluster: &Cluster, expected: &str) {
    eventually(expected, async || {
        let leader = cluster.service(cluster.wait_for_leader().await);
        let result = leader.set().replica.finalize_upgrade().await;
        format!("{result:?}").contains(expected)
    })
    .await;
}

/// The number of replicas that accept a caller who knows only this line.
async fn accepting(cluster: &Cluster, line: &str) -> usize {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("secret");
    // With a second line the caller tries both ways of connecting.
    std::fs::write(&file, format!("{line}\nthe secret of a stranger")).expect("written");
    let secret = PeerSecret::from_file(&file, true).expect("a secret");
    let mut count = 0;
    for peer in cluster.plain(0).peers().expect("the peers") {
        count += usize::from(
            Source::connect(&peer.addr, Some(&secret), None)
                .await
                .is_ok(),
        );
    }
    count
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_set_does_not_use_the_comment() {
    let files = |config: &mut Config| with_files(config, &commented(SECRET), &commented(SECRET));
    let mut cluster = Cluster::start_with(files).await;
    sends_through(&cluster, 0).await;
    let is_refused = || async { accepting(&cluster, COMMENT).await == 0 };
    eventually("the comment is refused", is_refused).await;
    assert_eq!(accepting(&cluster, SECRET).await, 3);
    restart(&mut cluster, |_| {
        (format!("# new\n{SECRET}"), SECRET.to_owned())
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_replica_does_not_show_its_comment() {
    let mut cluster = Cluster::start_with(|config| with_files(config, SECRET, SECRET)).await;
    let dir = tempfile::tempdir().expect("a directory");
    let mut empty = Config {
        store_dir: dir.path().join("store").display().to_string(),
        ..cluster.plain(0)
    };
    with_files(&mut empty, &own_line(0), SECRET);
    cluster.stop_one(0).await;
    cluster.start_as(0, empty).await;
    // Another empty replica calls in the same way, so the two would form no set.
    assert_eq!(accepting(&cluster, COMMENT).await, 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_depends_on_its_comment_until_the_members_share_another_line() {
    let mut cluster = Cluster::start_with(|config| with_files(config, COMMENT, COMMENT)).await;
    let warnings = cluster.set(0).config().comments_as_secrets();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    sends_through(&cluster, 0).await;
    finalize(&cluster, "has no other line").await;

    restart(&mut cluster, |n| (own_line(n), own_line(n))).await;
    finalize(
        &cluster,
        "peerSecretFile, which would no longer count as a secret: the file of",
    )
    .await;
    restart(&mut cluster, |n| (commented(SECRET), own_line(n))).await;
    finalize(
        &cluster,
        "authenticationKeyFile, which would no longer count as a secret: the file of",
    )
    .await;
    restart(&mut cluster, |_| (commented(SECRET), commented(SECRET))).await;
    assert_eq!(accepting(&cluster, COMMENT).await, 3);

    let password = |n: usize| cluster.set(n).state().kv("users", "root");
    let before = password(0);
    finalize(&cluster, "Ok(())").await;
    eventually("the comment is refused, and encrypts nothing", async || {
        accepting(&cluster, COMMENT).await == 0 && (0..3).all(|n| password(n) != before)
    })
    .await;
    restart(&mut cluster, |_| (SECRET.to_owned(), SECRET.to_owned())).await;
    cluster.stop().await;
}
