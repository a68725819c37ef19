//! `mqverify` on a cluster that belongs to somebody else. `jepsen/verify/controls` has the longer cases.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use raftmq_client::{Admin, ClientConfig};
use raftmq_remoting::body::TopicConfig;
use raftmq_testbed::cluster::loopback::LoopbackMachines;
use rustix::process::{Pid, Signal, kill_process_group};

const PATIENCE: Duration = Duration::from_secs(200);
const CLUSTER: &str = "DefaultCluster";

struct Cluster {
    machines: LoopbackMachines,
    admin: Admin,
}

/// Dropping it ends the process.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
    }
}

async fn eventually<T>(what: &str, mut find: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = find().await {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "{what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

impl Cluster {
    /// One broker with the set `a` and the topic `orders`.
    async fn start() -> Self {
        let mut machines = LoopbackMachines::with_name_server(1, &[]);
        machines.start_as(
            0,
            &["--bootstrap", "brokerName=a", "diskMaxUsedSpaceRatio=95"],
        );
        let admin = Admin::with_config(ClientConfig::new(machines.name_server(0))).unwrap();
        let orders = TopicConfig {
            topic_name: "orders".to_owned(),
            ..TopicConfig::default()
        };
        eventually("the set serves", async || {
            admin.create_topic(CLUSTER, &orders).await.ok()
        })
        .await;
        let has_version = async || {
            let status = admin.raft_status(&machines.addr(0)).await.ok()?;
            (status.set_version > 0).then_some(())
        };
        eventually("the new set has raised its version", has_version).await;
        Self { machines, admin }
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.machines.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn spawn(&self, flags: &str) -> Running {
        let output = File::create(self.path("output")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqverify"));
        command
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .current_dir(self.machines.dir.path());
        command
            .args(["-n", &self.machines.name_server(0)])
            .args(flags.split(' '));
        command
            .stdin(Stdio::null())
            .stderr(output.try_clone().unwrap())
            .stdout(output);
        Running(command.process_group(0).spawn().unwrap())
    }

    /// Returns the output.
    async fn ends_with(&self, status: i32, mut running: Running) -> String {
        let ended = eventually("mqverify ends", async || running.0.try_wait().unwrap()).await;
        let output = self.read("output");
        assert_eq!(ended.code(), Some(status), "{output}");
        output
    }

    /// Topics and groups.
    async fn names(&self) -> BTreeSet<String> {
        let addr = self.machines.addr(0);
        let topics = self.admin.topics_at(&addr).await.unwrap().into_keys();
        topics
            .chain(self.admin.groups_at(&addr).await.unwrap().into_keys())
            .collect()
    }

    async fn is_clean(&self) -> bool {
        let names = self.names().await;
        names.contains("orders") && !names.iter().any(|name| name.contains("mqverify"))
    }

    /// Waits until the topic of the plain messages has some, and returns its name.
    async fn sending(&self) -> String {
        eventually("messages are sent", async || {
            let topic = self
                .names()
                .await
                .into_iter()
                .find(|name| name.ends_with("-0-log"))?;
            let queue = self.admin.queues(&topic).await.ok()?.pop()?;
            (self.admin.max_offset(&queue).await.ok()? > 50).then_some(topic)
        })
        .await
    }
}

/// As a terminal does, to the whole process group.
fn press_ctrl_c(running: &Running) {
    kill_process_group(Pid::from_child(&running.0), Signal::INT).unwrap();
}

#[tokio::test]
async fn a_healthy_cluster_is_valid_in_every_workload_and_left_as_it_was() {
    let cluster = Cluster::start().await;
    let config = async || {
        cluster
            .admin
            .broker_config(&cluster.machines.addr(0))
            .await
            .unwrap()
    };
    let before = config().await;
    let output = cluster.ends_with(2, cluster.spawn("--seconds 5")).await;
    assert!(
        output.contains("nothing was changed") && output.ends_with("valid=unknown\n"),
        "{output}"
    );

    let output = cluster
        .ends_with(
            0,
            cluster.spawn("--seconds 16 --round-seconds 8 --dir out -y"),
        )
        .await;
    let last = output.lines().last().unwrap();
    assert!(
        last.contains(" lost=0 ") && last.ends_with("valid=true"),
        "{output}"
    );
    let results: serde_json::Value =
        serde_json::from_str(&cluster.read("out/results.json")).unwrap();
    let workloads = results["workloads"].as_object().unwrap();
    assert_eq!(workloads.len(), 15, "{output}");
    assert!(
        workloads
            .values()
            .all(|counts| counts["acknowledged"].as_u64() > Some(0))
    );
    assert!(
        cluster
            .read("out/report.html")
            .contains("The promise held.")
    );
    let rounds = cluster.path("out").read_dir().unwrap().flatten();
    assert_eq!(rounds.filter(|entry| entry.path().is_dir()).count(), 1);
    assert!(cluster.is_clean().await);
    assert_eq!(config().await, before);
}

#[tokio::test]
async fn a_loss_is_a_violation_whose_topics_stay_until_they_are_cleaned_up() {
    let cluster = Cluster::start().await;
    let running = cluster.spawn("--seconds 300 --wait 30 -y");
    let topic = cluster.sending().await;
    cluster.admin.delete_topic(CLUSTER, &topic).await.unwrap();
    press_ctrl_c(&running);
    let output = cluster.ends_with(1, running).await;
    assert!(
        !output.contains(" lost=0 ") && output.ends_with("valid=false\n"),
        "{output}"
    );
    assert!(!cluster.is_clean().await);
    let run = topic.strip_suffix("-1-0-log").unwrap();
    cluster
        .ends_with(0, cluster.spawn(&format!("--clean-up {run}")))
        .await;
    assert!(cluster.is_clean().await);
}

#[tokio::test]
async fn ctrl_c_during_a_fault_heals_it_and_cleans_up() {
    let cluster = Cluster::start().await;
    let faults = "faults:\n- name: f\n  start: echo $HOST >fault; until [ -e go ]; do sleep 0.1; done\n  heal: mv fault healed\n";
    std::fs::write(cluster.path("faults.yml"), faults).unwrap();
    let running = cluster.spawn("--seconds 600 --faults faults.yml --interval 1 --hold 300 -y");
    eventually("the fault starts", async || {
        cluster.path("fault").exists().then_some(())
    })
    .await;
    for signals in 1..=2 {
        press_ctrl_c(&running);
        let is_noticed =
            async || (cluster.read("output").matches("Stopping").count() == signals).then_some(());
        eventually("the signal is noticed", is_noticed).await;
    }
    std::fs::write(cluster.path("go"), "").unwrap();
    let output = cluster.ends_with(2, running).await;
    assert_eq!(cluster.read("healed"), "127.0.0.1\n", "{output}");
    assert!(!output.contains("start command"), "{output}");
    assert!(cluster.is_clean().await);
}

#[tokio::test]
async fn a_cluster_that_stays_down_is_undecided() {
    let mut cluster = Cluster::start().await;
    let running = cluster.spawn("--seconds 300 --wait 2 -y");
    cluster.sending().await;
    cluster.machines.kill(0);
    press_ctrl_c(&running);
    let output = cluster.ends_with(2, running).await;
    for part in ["could not be read at the end", "--clean-up", " lost=0 "] {
        assert!(output.contains(part), "{output}");
    }
    assert!(!output.contains("Violation"), "{output}");
}
