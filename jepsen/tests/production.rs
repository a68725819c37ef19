//! The production cluster, through `raftmq_testbed` and through the command `cluster`. It runs `mqbroker` and `mqadmin`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_client::Admin;
use raftmq_remoting::{RemotingCommand, request_code, response_code};
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::faults::FaultyCluster;
use raftmq_testbed::faults::packet::PacketFaults;
use raftmq_testbed::faults::production::{CLUSTER_NAME, ProductionOptions, ROUND_TRIP};
use raftmq_testbed::load::MessageTally;
use raftmq_testbed::load::grpc::GrpcClient;
use raftmq_testbed::load::traffic::{SteadyProducer, TrafficOptions, start_consumer_with_access};
use raftmq_testbed::netns::{IP, NetworkEnd};
use raftmq_testbed::programs::key_value;
use raftmq_testbed::system::is_privileged;
use rustix::process::{Pid, Signal, kill_process};

const JEPSEN: &str = env!("CARGO_BIN_EXE_raftmq-jepsen");
/// Default segments would take more than 1 GiB.
const SMALL_SEGMENTS: &str = "mappedFileSizeCommitLog=8388608";
const TOPIC: &str = "orders";
const LIMIT: Duration = Duration::from_secs(120);

fn is_skipped() -> bool {
    if !is_privileged() {
        // `eprintln!` would be captured.
        let _ = writeln!(
            std::io::stderr(),
            "skipped: root is needed, with CAP_SYS_ADMIN and CAP_NET_ADMIN"
        );
    }
    !is_privileged()
}

async fn wait_for(what: &str, is_done: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !is_done().await {
        assert!(began.elapsed() < LIMIT, "{what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_production_cluster_is_secured_and_delayed_and_survives_a_kill() {
    if is_skipped() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let bin_dir = Path::new(JEPSEN).parent().unwrap();
    let mut options = ProductionOptions::new(bin_dir.into(), dir.path().into());
    options
        .cluster
        .settings
        .push(key_value(SMALL_SEGMENTS).unwrap());
    let cluster = options.start().await.unwrap();
    let created = cluster
        .mqadmin(&format!(
            "updateTopic -c {CLUSTER_NAME} -t {TOPIC} -r 1 -w 1"
        ))
        .await;
    created.unwrap();
    wait_for("a queue in each of three sets", async || {
        cluster
            .admin()
            .queues(TOPIC)
            .await
            .is_ok_and(|queues| queues.len() == 3)
    })
    .await;
    only_permitted_users_with_tls_are_served(&cluster).await;
    delays_outlast_faults(&cluster).await;
    a_kill_loses_nothing(&cluster).await;
}

async fn only_permitted_users_with_tls_are_served(cluster: &FaultyCluster) {
    let created = cluster
        .mqadmin(&format!("createUser -c {CLUSTER_NAME} -u guest -p secret"))
        .await;
    created.unwrap();
    let served = async |access: &ClientAccess| {
        let addr = &cluster.addrs_of(0)[0];
        let admin = Admin::with_config(access.config(&cluster.namesrv_addr())).unwrap();
        let grpc = GrpcClient::with_access(addr, "test", LIMIT, access).unwrap();
        [
            admin.runtime_info(addr).await.is_ok(),
            grpc.send(TOPIC, "01".to_owned(), "body".into())
                .await
                .is_ok(),
        ]
    };
    let [admin, mut plain, mut anonymous, mut guest] = [(); 4].map(|()| cluster.access());
    wait_for("the super user is served", async || {
        served(&admin).await == [true; 2]
    })
    .await;
    plain.tls = None;
    anonymous.user = None;
    guest.user = Some(("guest".to_owned(), "secret".to_owned()));
    assert_eq!(served(&plain).await, [false; 2], "without TLS");
    assert_eq!(served(&anonymous).await, [false; 2], "without a user");
    assert_eq!(served(&guest).await, [false; 2], "without a policy");
    let stranger = Admin::with_config(anonymous.config(&cluster.namesrv_addr())).unwrap();
    let wipe = RemotingCommand::request(request_code::WIPE_WRITE_PERM_OF_BROKER)
        .with_ext("brokerName", "broker-a");
    let refusal = stranger
        .call(&stranger.name_servers()[0], wipe)
        .await
        .unwrap_err();
    assert_eq!(refusal.code(), Some(response_code::NO_PERMISSION));
}

/// The shortest of several times in which one machine refuses a connection of another.
fn round_trip(cluster: &FaultyCluster, from: usize, to: usize) -> Duration {
    let script = "for _ in {1..10}; do began=${EPOCHREALTIME/[.,]}; true </dev/tcp/$0/9; echo $((${EPOCHREALTIME/[.,]} - began)); done";
    let network = cluster.network().unwrap();
    let args = [
        "netns",
        "exec",
        &network.name(from),
        "bash",
        "-c",
        script,
        &network.host(to),
    ];
    let output = Command::new(IP).args(args).output().unwrap().stdout;
    let micros = output.lines().map(|line| line.unwrap().parse().unwrap());
    Duration::from_micros(micros.min().unwrap())
}

async fn delays_outlast_faults(cluster: &FaultyCluster) {
    let (relay, far) = (cluster.relay().unwrap(), Duration::from_millis(10));
    let link = (NetworkEnd::Node(0), NetworkEnd::Node(2));
    relay.set_delay(&[link], far).unwrap();
    assert_eq!(relay.touched(), 0, "a distance is no fault");
    let faults = PacketFaults {
        delay: far,
        ..PacketFaults::default()
    };
    relay.begin(faults, vec![link]).unwrap();
    assert!(round_trip(cluster, 0, 2) >= 2 * far);
    cluster.heal_all().await.unwrap();
    for (from, to, least) in [(0, 1, ROUND_TRIP), (1, 2, ROUND_TRIP), (2, 0, far)] {
        let measured = round_trip(cluster, from, to);
        assert!(measured >= least, "{from} to {to}: {measured:?}");
    }
}

async fn a_kill_loses_nothing(cluster: &FaultyCluster) {
    let traffic = TrafficOptions {
        namesrv: cluster.namesrv_addr(),
        topic: TOPIC.to_owned(),
        producer_group: "producers".to_owned(),
        consumer_group: "consumers".to_owned(),
        rate: 100,
        route_poll: Some(Duration::from_millis(500)),
    };
    let (tally, access) = (Arc::new(MessageTally::new(1, 64)), cluster.access());
    let producer = SteadyProducer::start_with_access(&traffic, tally.clone(), &access)
        .await
        .unwrap();
    wait_for("sends before the kill", async || tally.counts().acked >= 50).await;
    assert_eq!(cluster.kill(&[0]).await.unwrap(), [0]);
    let before = tally.counts().sent;
    wait_for("sends after the kill", async || {
        tally.counts().acked >= before + 100
    })
    .await;
    assert_eq!(producer.finish(LIMIT).await, 0);
    // It starts only now, so that every message has to come from the survivors.
    let _consumer = start_consumer_with_access(&traffic, tally.clone(), &access)
        .await
        .unwrap();
    wait_for("every message arrives", async || tally.counts().lost == 0).await;
    cluster.start_replicas(&[0]).await.unwrap();
    cluster.wait_whole(LIMIT).await.unwrap();
}

#[test]
fn a_script_restarts_a_machine_of_the_production_cluster_and_returns_its_status() {
    if is_skipped() {
        return;
    }
    let script = r#"set -e
        "${0%/*}/mqadmin" listUser -c "$CLUSTER" | grep "$ACCESS_KEY"
        file=$CLUSTER_DIR/machine-1.pid
        kill -9 "$(<"$file")"
        while [ -e "$file" ]; do sleep 0.1; done
        kill -USR1 "$CLUSTER_PID"
        until [ -e "$file" ]; do sleep 0.1; done
        kill -0 "$(<"$file")"
        exit 7"#;
    let args = [
        "cluster",
        SMALL_SEGMENTS,
        "--",
        "timeout",
        "120",
        "bash",
        "-c",
        script,
        JEPSEN,
    ];
    let output = jepsen(&args).output().unwrap();
    assert_eq!(output.status.code(), Some(7), "{output:?}");
}

#[test]
fn an_interrupt_removes_the_production_cluster() {
    if is_skipped() {
        return;
    }
    let mut command = jepsen(&["cluster", "--sets=1", "--no-tls", SMALL_SEGMENTS]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap())
        .lines()
        .map_while(Result::ok);
    let lines = Vec::from_iter(lines.take_while(|line| !line.starts_with("# READY")));
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert!(child.wait().unwrap().success());
    let value = |name: &str| {
        let prefix = format!("export {name}='");
        lines
            .iter()
            .find_map(|line| line.strip_prefix(&prefix)?.strip_suffix('\''))
    };
    assert_eq!(value("RAFTMQ_TLS"), None);
    assert!(!Path::new(value("CLUSTER_DIR").unwrap()).exists());
    for pid in value("BROKER_PIDS").unwrap().split(',') {
        assert!(!Path::new("/proc").join(pid).exists());
    }
}

#[test]
fn a_week_gets_the_users_and_tls_that_its_settings_need() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (settings, expected) in [
        ("tls.server.mode = Enforcing", "with=tls\n"),
        (
            "authenticationEnabled=true\ntls.server.mode=permissive",
            "with=users\n",
        ),
    ] {
        std::fs::write(&file, settings).unwrap();
        let output = jepsen(&["week", "--dry-run", "--settings"])
            .arg(file.path())
            .output()
            .unwrap();
        assert!(
            String::from_utf8_lossy(&output.stdout).contains(expected),
            "{output:?}"
        );
    }
}

fn jepsen(args: &[&str]) -> Command {
    let mut command = Command::new(JEPSEN);
    // With this variable it would build the brokers.
    command.args(args).env_remove("CARGO");
    command
}
