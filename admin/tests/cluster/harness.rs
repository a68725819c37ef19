//! A name server, a broker and the tool.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use raftmq_broker::{Config, Founding, Service};
use raftmq_broker_core::set::BrokerSet;
use raftmq_client::{Message, Producer, ProducerConfig};
use raftmq_namesrv::{NameServer, NamesrvConfig};
use serde_json::Value;
use tempfile::TempDir;

/// A port of the discard range where nothing listens.
pub const DEAD: &str = "127.0.0.1:9";

/// How long something may take that happens by itself.
const PATIENCE: Duration = Duration::from_secs(60);

/// What a command said, and its exit status.
pub struct Told {
    pub code: i32,
    pub out: String,
    pub err: String,
}

pub struct Cluster {
    names: NameServer,
    broker: Option<Service>,
    /// What the tool signs with.
    credentials: Option<String>,
    dir: TempDir,
}

impl Cluster {
    /// A name server that no broker knows.
    pub async fn empty() -> Self {
        let dir = TempDir::new().unwrap();
        let names = NameServer::start(NamesrvConfig {
            listen_port: 0,
            kv_config_path: dir.path().join("kv.json"),
            order_message_enable: true,
            ..NamesrvConfig::default()
        });
        Self {
            names: names.await.unwrap(),
            broker: None,
            credentials: None,
            dir,
        }
    }

    /// With one broker, registered.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// With one that asks for users; the tool is a super user.
    pub async fn with_users() -> Self {
        Self::with_users_and("secret", |_| {}).await
    }

    /// As [`Self::with_users`], with this password and more settings.
    pub async fn with_users_and(password: &str, change: impl Fn(&mut Config)) -> Self {
        let user = format!(r#"{{"username":"root","password":"{password}"}}"#);
        let ask = |config: &mut Config| {
            (config.authentication, config.authorization) = (true, true);
            config.init_user = user.parse().unwrap();
            change(config);
        };
        let mut cluster = Self::start_with(ask).await;
        let credentials = format!("accessKey: root\nsecretKey: {password}\n");
        cluster.credentials = Some(cluster.file("tools.yml", &credentials));
        cluster.until("getUser -c DefaultCluster -u root", |told| told.code == 0);
        cluster
    }

    pub async fn start_with(change: impl Fn(&mut Config)) -> Self {
        let mut cluster = Self::empty().await;
        let store = cluster.dir.path().join("store");
        let mut config = Config {
            listen_port: 0,
            bind_address: "127.0.0.1".to_owned(),
            ip1: "127.0.0.1".to_owned(),
            namesrv_addr: cluster.names_addr(),
            store_dir: store.to_string_lossy().into_owned(),
            segment_size: 32 << 20,
            // The disk of the machine that tests may be nearly full.
            disk_clean_forcibly: 100,
            disk_warning: 100,
            // A write that takes longer than the lease suspends it, also in a set of one.
            election_min_ms: 3_000,
            election_max_ms: 4_000,
            // On a busy machine the default turns a slow write into an error.
            ack_timeout_ms: 20_000,
            ..Config::default()
        };
        change(&mut config);
        let broker = Service::start(config, Founding::Bootstrap).await;
        cluster.broker = Some(broker.expect("the broker starts"));
        cluster
            .until_applied("the system groups", |set| {
                set.leads() && set.state().group("CID_RMQ_SYS_TRANS").is_some()
            })
            .await;
        // Before the set has its version, it refuses some requests.
        cluster
            .until_applied("the set's version", |set| set.state().set_version() > 0)
            .await;
        let master = format!("\"0\":\"{}\"", cluster.addr());
        cluster.until("topicRoute -t DefaultCluster --json", |told| {
            told.out.contains(&master)
        });
        cluster
    }

    /// Waits until the broker's state fulfils a condition.
    async fn until_applied(&self, what: &str, holds: impl Fn(&BrokerSet) -> bool) {
        let end = Instant::now() + PATIENCE;
        while !holds(self.broker.as_ref().unwrap().set()) {
            assert!(Instant::now() < end, "not applied: {what}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub fn names_addr(&self) -> String {
        format!("127.0.0.1:{}", self.names.local_addr().port())
    }

    /// The broker's address.
    pub fn addr(&self) -> String {
        self.broker.as_ref().unwrap().addr().to_string()
    }

    /// A file with this text; its path.
    pub fn file(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_string_lossy().into_owned()
    }

    /// `mqadmin` with arguments that have no blanks.
    pub fn command(&self, args: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqadmin"));
        let credentials = self.credentials.iter();
        command
            .args(args.split_whitespace())
            .env("NAMESRV_ADDR", self.names_addr())
            .envs(credentials.map(|path| ("RAFTMQ_CREDENTIALS", path)))
            .stdin(Stdio::null());
        command
    }

    /// Runs `mqadmin` to its end.
    pub fn run(&self, args: &str) -> Told {
        let done = self.command(args).output().unwrap();
        Told {
            code: done.status.code().unwrap(),
            out: String::from_utf8(done.stdout).unwrap(),
            err: String::from_utf8(done.stderr).unwrap(),
        }
    }

    /// What a command prints that must succeed.
    pub fn out(&self, args: &str) -> String {
        let told = self.run(args);
        assert_eq!((told.code, &told.err[..]), (0, ""), "{args}: {}", told.out);
        told.out
    }

    /// That as JSON.
    pub fn json(&self, args: &str) -> Value {
        let out = self.out(&format!("{args} --json"));
        assert_eq!(out.lines().count(), 1, "{args}: {out}");
        serde_json::from_str(&out).unwrap()
    }

    /// Why a command fails that must fail.
    pub fn failure(&self, args: &str) -> String {
        let told = self.run(args);
        assert_eq!(told.code, 1, "{args}: {}{}", told.out, told.err);
        told.err
    }

    /// Runs a command until it says what is wanted.
    pub fn until(&self, args: &str, wanted: impl Fn(&Told) -> bool) -> String {
        let end = Instant::now() + PATIENCE;
        loop {
            let told = self.run(args);
            if wanted(&told) {
                return told.out;
            }
            assert!(Instant::now() < end, "{args}: {}{}", told.out, told.err);
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// A topic of two queues with so many messages.
    pub async fn topic(&self, name: &str, messages: usize) {
        self.out(&format!(
            "updateTopic -c DefaultCluster -t {name} -r 2 -w 2"
        ));
        self.until(&format!("topicRoute -t {name}"), |told| told.code == 0);
        let producer = self.producer("TestProducer");
        for i in 0..messages {
            let message = Message::new(name, format!("body-{i}")).keys(format!("key-{i}"));
            producer.send(message.tags("A")).await.unwrap();
        }
        producer.shutdown().await;
        // With the default role a send is acknowledged before it is applied.
        self.until_applied("the messages", |set| {
            (0..2)
                .map(|queue| set.queue_range(name, queue).1)
                .sum::<i64>()
                >= messages as i64
        })
        .await;
    }

    pub fn producer(&self, group: &str) -> Producer {
        let mut config = ProducerConfig::new(self.names_addr(), group);
        config.send_timeout = PATIENCE;
        config.client.request_timeout = PATIENCE;
        Producer::new(config).unwrap()
    }

    pub async fn stop(mut self) {
        if let Some(broker) = self.broker.take() {
            broker.stop().await.unwrap();
        }
        self.names.shutdown().await;
    }
}
