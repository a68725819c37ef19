//! `mqbench --mode compare` against README's cluster: it measures, and leaves the cluster as it found it.
//! `mqcompare --modes` starts such a cluster itself.

use std::io::Write as _;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use raftmq_client::Admin;
use raftmq_testbed::cluster::loopback::LoopbackMachines;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

const TOPIC: &str = "mqbench-compare";
const SETS: usize = 3;
const PATIENCE: Duration = Duration::from_secs(120);

struct Cluster {
    machines: LoopbackMachines,
    admin: Admin,
}

async fn eventually(what: &str, check: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !check().await {
        assert!(began.elapsed() < PATIENCE, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

impl Cluster {
    async fn start(more: &[&str]) -> Self {
        // A busy machine must not change the leader, or put a follower out of sync.
        let settings = [
            "electionTimeoutMinMs=3000",
            "electionTimeoutMaxMs=4000",
            "inSyncTimeoutMs=20000",
            "ackTimeoutMs=20000",
            "diskMaxUsedSpaceRatio=95",
        ];
        let machines = LoopbackMachines::start_with(3, &[&settings, more].concat());
        let admin = Admin::new(machines.name_server(0)).unwrap();
        eventually("all sets are in sync", async || {
            let masters = admin.masters("DefaultCluster").await.unwrap_or_default();
            let mut in_sync = 0;
            for (_, addr) in masters {
                let status = admin.raft_status(&addr).await;
                in_sync += status.map_or(0, |status| status.in_sync.len());
            }
            in_sync == SETS * 3
        })
        .await;
        Self { machines, admin }
    }

    fn addr(&self, set: usize) -> String {
        format!("127.0.0.1:{}", self.machines.port(0, set))
    }

    async fn configure(&self, set: usize, key: &str, value: &str) {
        eventually("the setting is changed", async || {
            let (addr, change) = (self.addr(set), [(key, value)]);
            let changed = self.admin.update_broker_config(&addr, &change).await;
            changed.is_ok()
        })
        .await;
    }

    /// Each set's `ackQuorum`, with a star if it was set at run time.
    async fn ack_quorums(&self) -> String {
        let mut all = Vec::new();
        for addr in (0..SETS).map(|set| self.addr(set)) {
            let value = &self.admin.broker_config(&addr).await.unwrap()["ackQuorum"];
            let runtime = self.admin.runtime_info(&addr).await.unwrap();
            let star = runtime["overriddenSettings"].contains("ackQuorum");
            all.push(format!("{value}{}", if star { "*" } else { "" }));
        }
        all.join(" ")
    }

    async fn is_back_at(&self, ack_quorums: &str) {
        eventually("everything is as it was", async || {
            self.ack_quorums().await == ack_quorums && self.admin.topic_route(TOPIC).await.is_err()
        })
        .await;
    }

    async fn log_bytes(&self) -> u64 {
        let mut bytes = 0;
        for addr in (0..SETS).map(|set| self.addr(set)) {
            let runtime = self.admin.runtime_info(&addr).await.unwrap();
            bytes += runtime["commitLogMaxOffset"].parse::<u64>().unwrap();
        }
        bytes
    }

    fn compare(&self, flags: &str) -> Child {
        Command::new(env!("CARGO_BIN_EXE_mqbench"))
            .args(["--mode", "compare", "-n", &self.machines.name_server(0)])
            .args("--size 16 --warm-up 0 --timeout-ms 30000 --p99-ms 60000".split(' '))
            .args(flags.split(' '))
            .current_dir(self.machines.dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }
}

/// Waits for the exit status, and returns both outputs.
fn ends_with(status: i32, child: Child) -> (String, String) {
    let Output {
        status: found,
        stdout,
        stderr,
    } = child.wait_with_output().unwrap();
    let [out, err] = [stdout, stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(found.code(), Some(status), "{out}\n{err}");
    (out, err)
}

#[tokio::test]
async fn all_levels_are_measured_within_the_budget_and_every_change_is_undone() {
    let cluster = Cluster::start(&["ackQuorum=leader"]).await;
    cluster.configure(1, "ackQuorum", "leader").await;
    cluster.configure(2, "ackQuorum", "all").await;
    cluster.is_back_at("leader leader* all*").await;

    let flags = "-y --json --rounds 2 --rates 5000 --seconds 1 --budget-mib 100";
    let (out, err) = ends_with(0, cluster.compare(flags));
    cluster.is_back_at("leader leader* all*").await;
    assert!((10 << 20..100 << 20).contains(&cluster.log_bytes().await));
    for part in [
        "broker-a -k ackQuorum -v ''",
        "broker-b -k ackQuorum -v 'leader'",
        "broker-c: ackQuorum=majority; WEAKER",
    ] {
        assert!(err.contains(part), "{part}: {err}");
    }
    let report: Value = serde_json::from_str(&out).unwrap();
    let figures = report["figures"].as_array().unwrap();
    assert_eq!(figures.len(), 3);
    for figure in figures {
        assert!(figure["ratios"][1]["mean"].as_f64() > Some(0.0), "{out}");
    }
    let page = std::fs::read_to_string(cluster.machines.dir.path().join("mqbench.html")).unwrap();
    assert_eq!(page.matches("class=\"curve\"").count(), 2 * 3);
    assert!(page.contains("<th>majority</th><td>a majority has it</td>"));
    for part in ["<code>mqbench --mode compare -n ", "What SYNC_MASTER saves"] {
        assert!(page.contains(part), "{part}");
    }
}

#[tokio::test]
async fn fixed_rates_alone_give_a_conclusion_with_the_brokers_own_timings() {
    let cluster = Cluster::start(&["flushDiskType=SYNC_FLUSH"]).await;
    let flags = "-y --levels leader,majority --rates-only --rates 50 --rounds 2 --seconds 1";
    let (out, err) = ends_with(0, cluster.compare(flags));
    assert!(err.starts_with("4 loads"), "{err}");
    assert!(cluster.log_bytes().await < 1 << 20);
    let (tables, conclusion) = out.split_once("\nConclusion\n").unwrap();
    // Each set has two followers and three logs.
    assert!(tables.matches(" samples)").count() >= SETS * 5, "{out}");
    assert_eq!(conclusion.matches("ms at best").count(), 2, "{out}");
    for part in [
        "What SYNC_MASTER costs here, against ASYNC_MASTER",
        "p50 at 50/s: ",
        "The highest rate was not measured",
        "also loses nothing when all machines lose power",
    ] {
        assert!(conclusion.contains(part), "{part}: {out}");
    }
}

#[tokio::test]
async fn a_signal_undoes_the_changes_and_a_second_comparison_is_refused_meanwhile() {
    let cluster = Cluster::start(&[]).await;
    for signal in [Signal::INT, Signal::HUP] {
        let first = cluster.compare("-y --levels all,all --rates 10 --seconds 600");
        eventually("the level is changed", async || {
            cluster.ack_quorums().await == "all* all* all*"
        })
        .await;
        let (_, err) = ends_with(1, cluster.compare("-y"));
        assert!(err.contains("the topic mqbench-compare exists"), "{err}");
        kill_process(Pid::from_child(&first), signal).unwrap();
        ends_with(130, first);
        cluster.is_back_at("role role role").await;
    }
}

#[tokio::test]
async fn nothing_is_changed_without_a_confirmation_or_with_a_replica_down() {
    let mut cluster = Cluster::start(&[]).await;
    let refusal = |cluster: &Cluster, flags, why: &str| {
        let (_, err) = ends_with(1, cluster.compare(flags));
        assert!(err.contains(why), "{err}");
    };
    refusal(&cluster, "--rounds 2", "nothing was changed");
    refusal(&cluster, "-y --budget-mib 1", "is too small");
    refusal(&cluster, "-y --send-batch 8", "does not apply");
    refusal(&cluster, "-y -t orders", "does not apply");
    cluster.machines.stop(2);
    eventually("the comparison is refused", async || {
        let (_, err) = ends_with(1, cluster.compare("--rounds 2"));
        err.contains("is not in sync")
    })
    .await;
    cluster.is_back_at("role role role").await;
    assert!(cluster.log_bytes().await < 1 << 20);
}

/// A busy machine only adds to a latency, so the lower bound holds everywhere.
#[test]
fn mqcompare_changes_the_delay_and_the_mode_of_one_protected_cluster() {
    if !raftmq_testbed::system::is_privileged() {
        // `eprintln!` would be captured.
        let _ = writeln!(
            std::io::stderr(),
            "skipped: root is needed, with CAP_SYS_ADMIN and CAP_NET_ADMIN"
        );
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let flags = "--modes --cluster production --pick raftmq-3-all --flush async --delay-ms 0,20 --rates 50 --in-flight 1 \
        --rounds 2 --seconds 1 --own-first-load 1";
    let child = Command::new(env!("CARGO_BIN_EXE_mqcompare"))
        .args(flags.split(' '))
        .current_dir(dir.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let (out, err) = ends_with(0, child.unwrap());
    assert!(out.contains("ASYNC_FLUSH, 40 ms round trip"), "{out}");
    assert!(err.contains("an unsigned send is refused"), "{err}");
    assert!(err.contains("a plaintext request is refused"), "{err}");
    let results = std::fs::read_to_string(dir.path().join("modes.jsonl")).unwrap();
    let distant = results
        .lines()
        .filter(|line| line.contains("40 ms round trip"));
    let medians = distant.filter_map(|line| {
        let line: Value = serde_json::from_str(line).unwrap();
        line["report"]["latency_us"]["p50"]
            .as_f64()
            .filter(|us| *us > 0.0)
    });
    assert!(medians.reduce(f64::min) >= Some(40_000.0), "{err}");
}
