//! `/readyz?leaderless=ok` keeps a process behind a load balancer while one of its sets has no leader.

use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::eventually;
use crate::node::several_sets::get;
use crate::process::{Process, file};

const LENIENT: &str = "/readyz?leaderless=ok";

#[tokio::test(flavor = "multi_thread")]
async fn a_set_without_a_leader_is_excused_only_after_all_sets_were_ready() {
    let dir = TempDir::new().unwrap();
    let http = free_port();
    let [alone, first, second] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let conf = |set: &str, name: &str, more: &str| {
        let text = format!(
            "brokerName={set}\nraftSelfId={name}\nlistenPort=0\nstorePathRootDir=DIR/{set}-{name}\n{more}"
        );
        file(&dir, &format!("{set}-{name}.conf"), &text)
    };
    let a = format!("raftPeers=n0-{alone}\nhealthCheckEnable=true\nmetricsPromExporterPort={http}");
    let b = format!("raftPeers=n0-{first};n1-{second}");
    let both = ["-c", &conf("a", "n0", &a), "-c", &conf("b", "n0", &b)];
    let other = Process::start(&["-c", &conf("b", "n1", &b)]);
    let mut process = Process::start(&both);
    process.until("All 2 sets of this process have started");
    eventually("ready", async || get(http, LENIENT).0 == 200).await;

    drop(other);
    let only_b_fails = |(status, reasons): (u16, String)| {
        status == 503 && reasons.lines().all(|line| line.starts_with("b: "))
    };
    eventually("b has no leader", async || {
        only_b_fails(get(http, "/readyz"))
    })
    .await;
    eventually("b is excused", async || {
        let (status, reasons) = get(http, LENIENT);
        status == 200 && reasons.contains("b: ")
    })
    .await;

    drop(process);
    let mut process = Process::start(&both);
    process.until("The broker[a, ");
    eventually("b counts after a restart", async || {
        only_b_fails(get(http, LENIENT))
    })
    .await;
}
