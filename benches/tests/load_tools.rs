//! `mqbench` and `mqgrpc` on a cluster that belongs to somebody else.

use std::process::Command;
use std::time::{Duration, Instant};

use raftmq_client::{Admin, ClientConfig, ClientTls, Credentials};
use raftmq_remoting::body::{DUPLICATE_WINDOW, SubscriptionGroupConfig, TopicConfig};
use raftmq_testbed::cluster::loopback::{LoopbackMachines, address};

const PATIENCE: Duration = Duration::from_secs(120);

/// One process with the sets `a` and `b`.
struct Cluster {
    machines: LoopbackMachines,
    admin: Admin,
}

impl Cluster {
    async fn start(settings: &[&str], mut client: ClientConfig) -> Self {
        let mut machines = LoopbackMachines::with_name_server(1, settings);
        machines.start_as(
            0,
            &["--bootstrap", "brokerNames=a;b", "diskMaxUsedSpaceRatio=95"],
        );
        client.namesrv_addrs = machines.name_server(0);
        client.request_timeout = PATIENCE;
        let (admin, began) = (Admin::with_config(client).unwrap(), Instant::now());
        loop {
            let mut serving = 0;
            for (_, addr) in admin.masters("DefaultCluster").await.unwrap_or_default() {
                serving += usize::from(admin.topics_at(&addr).await.is_ok());
            }
            if serving == 2 {
                return Self { machines, admin };
            }
            assert!(began.elapsed() < PATIENCE, "the sets do not serve");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn command(&self, program: &str, flags: &str) -> Command {
        let mut command = Command::new(program);
        command.env_clear().current_dir(self.machines.dir.path());
        command
            .args(flags.split(' '))
            .args(["--warm-up", "0", "-w", "2", "-c", "1"]);
        command
    }

    fn mqbench(&self, flags: &str) -> Command {
        let flags = format!(
            "{flags} --timeout-ms 30000 -n {}",
            self.machines.name_server(0)
        );
        self.command(env!("CARGO_BIN_EXE_mqbench"), &flags)
    }

    fn mqgrpc(&self, flags: &str) -> Command {
        let flags = format!("{flags} --seconds 3 --addr {}", self.machines.addr(0));
        self.command(env!("CARGO_BIN_EXE_mqgrpc"), &flags)
    }

    async fn orders(&self) -> [Option<TopicConfig>; 2] {
        let at = async |set| {
            let addr = address(self.machines.port(0, set));
            self.admin.topic_config_at(&addr, "Orders").await.unwrap()
        };
        [at(0).await, at(1).await]
    }
}

/// Returns both outputs.
fn ends_with(status: i32, command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(status), "{command:?}: {text}");
    text
}

#[tokio::test]
async fn a_load_changes_an_existing_topic_or_group_only_on_request() {
    let cluster = Cluster::start(&[], ClientConfig::new("")).await;
    let (admin, addr) = (&cluster.admin, cluster.machines.addr(0));
    let topic = TopicConfig {
        topic_name: "Orders".to_owned(),
        order: true,
        attributes: [("message.type".to_owned(), "NORMAL".to_owned())].into(),
        ..TopicConfig::default()
    };
    let group = SubscriptionGroupConfig {
        group_name: "billing".to_owned(),
        consume_message_orderly: true,
        ..SubscriptionGroupConfig::default()
    };
    admin.create_topic_at(&addr, &topic).await.unwrap();
    admin.create_group_at(&addr, &group).await.unwrap();
    let before = cluster.orders().await;
    let load = |flags| {
        ends_with(
            0,
            &mut cluster.mqbench(&format!("-t Orders --messages 5 --seconds 120 {flags}")),
        )
    };
    for flags in ["--mode probe", "--mode produce", "--mode end-to-end"] {
        load(flags);
        assert_eq!(cluster.orders().await, before, "{flags}");
    }
    let flags = format!(
        "send -t Orders -g billing -n {}",
        cluster.machines.name_server(0)
    );
    assert!(ends_with(0, &mut cluster.mqgrpc(&flags)).contains("keeps its queues"));
    assert_eq!(cluster.orders().await, before);
    assert!(admin.groups_at(&addr).await.unwrap()["billing"].consume_message_orderly);

    let mut wanted = before[0].clone().unwrap();
    load("--duplicate-window 60");
    wanted
        .attributes
        .insert(DUPLICATE_WINDOW.to_owned(), "60".to_owned());
    assert_eq!(cluster.orders().await, [Some(wanted.clone()), None]);
    load("--update-topic --queues 20");
    (wanted.read_queue_nums, wanted.write_queue_nums) = (20, 20);
    assert_eq!(cluster.orders().await, [Some(wanted.clone()), Some(wanted)]);
}

#[tokio::test]
async fn every_mode_works_with_users_and_tls_and_explains_a_refusal() {
    let settings = [
        "tls.server.mode=enforcing",
        "authenticationEnabled=true",
        "authorizationEnabled=true",
        r#"initAuthenticationUser={"username":"admin","password":"secret"}"#,
    ];
    let client = ClientConfig {
        credentials: Some(Credentials::new("admin", "secret")),
        tls: Some(ClientTls::new(None, None).unwrap()),
        ..ClientConfig::new("")
    };
    let cluster = Cluster::start(&settings, client).await;
    let file = cluster.machines.dir.path().join("tools.yml");
    std::fs::write(file, "accessKey: admin\nsecretKey: secret\n").unwrap();
    let (user, tls) = (("RAFTMQ_CREDENTIALS", "tools.yml"), ("RAFTMQ_TLS", "true"));

    for flags in [
        "--mode produce --keys --tags 2",
        "--mode produce --binary --send-batch 3",
        "--mode produce --size 200000",
        "--mode end-to-end --verify",
        "--mode consume --verify --binary",
        "--mode pop",
    ] {
        let mut load = cluster.mqbench(&format!("{flags} --messages 5 --seconds 120 --json"));
        let report = ends_with(0, load.envs([user, tls]));
        assert!(report.contains(r#""errors":{}"#), "{flags}: {report}");
    }
    let compare = "--mode compare -y --levels leader,majority --rounds 2 --rates 100 --seconds 1 -s 16 --budget-mib 64";
    for mut load in [
        cluster.mqbench("--mode probe --seconds 120"),
        cluster.mqbench("--mode masters"),
        cluster.mqbench(compare),
        cluster.mqgrpc(&format!("send -n {}", cluster.machines.name_server(0))),
        cluster.mqgrpc("receive"),
        cluster.mqgrpc("idle"),
    ] {
        ends_with(0, load.envs([user, tls]));
    }

    for (given, (missing, _)) in [(user, tls), (tls, user)] {
        for mut load in [
            cluster.mqbench("--rate 10 --seconds 1"),
            cluster.mqbench("--rate 10 --seconds 1 --oneway"),
            cluster.mqbench("--mode consume"),
            cluster.mqbench(compare),
            cluster.mqgrpc("send"),
        ] {
            let text = ends_with(1, load.envs([given]));
            assert!(text.contains(&format!("set {missing}")), "{load:?}: {text}");
        }
    }
}
