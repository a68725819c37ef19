//! RocketMQ's controller mode on the links of the production cluster, without users and TLS. Each machine runs a name server with a
//! controller, a broker of each set, and a proxy.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use raftmq_client::{Admin, ClientConfig};
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand, request_code};
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::packet_relay::PacketRelay;
use raftmq_testbed::faults::production::{MACHINES, ROUND_TRIP};
use raftmq_testbed::faults::{FaultyCluster, FaultyClusterOptions};
use raftmq_testbed::netns::{IP, NetworkNamespaces};
use raftmq_testbed::process::ServerProcess;
use raftmq_testbed::programs::{BrokerPlace, CLUSTER_NAME, ServerCommand, Servers};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::target::{QUEUES, SETS, Target};
use super::{POLL, SEND_TIMEOUT};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../benches/java-peer/run");
/// Fifteen JVMs must fit on two cores. This variable overrides the script's flags.
const SMALL_JVM: &str =
    "_JAVA_OPTIONS=-XX:TieredStopAtLevel=1 -XX:-UseG1GC -XX:+UseSerialGC -Xms128m -Xmx384m";
const NAME_SERVER_PORT: u16 = 9876;
const CONTROLLER_PORT: u16 = 9878;
const GRPC_PORT: u16 = 8081;
const BROKER_PORTS: [u16; MACHINES] = [10911, 10921, 10931];
/// The limit of each stage of the start.
const START_LIMIT: Duration = Duration::from_secs(180);

/// Dropping it kills the processes, and then removes the network.
pub struct RocketMq {
    machines: [Vec<ServerProcess>; MACHINES],
    relay: PacketRelay,
    network: Arc<NetworkNamespaces>,
    client: RemotingClient,
    options: FaultyClusterOptions,
    with_proxies: bool,
}

/// A set as the active controller describes it. `master` and `controller` are machines.
struct SetState {
    epoch: u64,
    master: usize,
    in_sync: usize,
    controller: usize,
}

impl RocketMq {
    /// Uses the directory, settings and environment of `options`. When it returns, machine N leads set N, and all replicas are in sync.
    pub async fn start(
        mut options: FaultyClusterOptions,
        with_proxies: bool,
    ) -> Result<Self, TestbedError> {
        options.servers = Servers::JavaMaster(SCRIPT.into());
        let logs = options.dir.join("logs");
        std::fs::create_dir(&logs).map_err(TestbedError::io(logs))?;
        let network = Arc::new(NetworkNamespaces::make(MACHINES)?);
        let relay = PacketRelay::make(network.clone(), options.seed)?;
        network.use_large_packets()?;
        relay.set_delay(&network.links_between_nodes(), ROUND_TRIP / 2)?;
        let client = RemotingClient::new(ClientOptions::default(), None);
        let mut cluster = Self {
            machines: Default::default(),
            relay,
            network,
            client,
            options,
            with_proxies,
        };

        (0..MACHINES).try_for_each(|machine| cluster.start_name_server(machine))?;
        cluster.wait_for_port(CONTROLLER_PORT).await?;
        // The first broker of a set becomes its master.
        for replicas in [0..1, 1..MACHINES] {
            for replica in replicas.clone() {
                (0..MACHINES)
                    .try_for_each(|set| cluster.start_broker(set, (set + replica) % MACHINES))?;
            }
            let is_ready = async |set| {
                cluster
                    .state(set)
                    .await
                    .is_some_and(|state| (state.master, state.in_sync) == (set, replicas.end))
            };
            cluster.wait_for("the brokers", is_ready).await?;
        }
        if !with_proxies {
            return Ok(cluster);
        }
        // A proxy exits if it fails to create this topic, which happens when three start together.
        cluster.create_topic("DefaultHeartBeatSyncerTopic").await?;
        (0..MACHINES).try_for_each(|machine| cluster.start_proxy(machine))?;
        cluster.wait_for_port(GRPC_PORT).await?;
        Ok(cluster)
    }

    /// The variables of `interop/progress`.
    pub fn variables(&self) -> [(&'static str, String); 2] {
        [
            ("NAMESRV_ADDR", self.addrs(NAME_SERVER_PORT).join(";")),
            ("ENDPOINTS", self.addrs(GRPC_PORT).join(";")),
        ]
    }

    /// Returns the machine of the active controller. Chance chooses it, and it decides how some faults end.
    pub async fn controller(&self) -> Result<usize, TestbedError> {
        let machine = self.state(0).await.map(|state| state.controller);
        machine.ok_or_else(|| TestbedError::Failed("no controller is active".to_owned()))
    }

    fn addrs(&self, port: u16) -> [String; MACHINES] {
        std::array::from_fn(|machine| format!("{}:{port}", self.network.host(machine)))
    }

    fn home(&self, machine: usize) -> PathBuf {
        self.dir().join(format!("machine-{machine}"))
    }

    fn start_name_server(&mut self, machine: usize) -> Result<(), TestbedError> {
        let (home, [first, second, third]) = (self.home(machine), self.addrs(CONTROLLER_PORT));
        let mut command =
            self.options
                .servers
                .namesrv(&home, &self.network.host(machine), NAME_SERVER_PORT);
        command.add_controller(&home, &format!("{first};n1-{second};n2-{third}"));
        command.settings += &format!("controllerDLegerSelfId=n{machine}\n");
        self.spawn(machine, "namesrv", command)
    }

    fn start_broker(&mut self, set: usize, machine: usize) -> Result<(), TestbedError> {
        let place = BrokerPlace {
            name: SETS[set],
            sets: &[SETS[set].to_owned()],
            replica: machine,
            host: &self.network.host(machine),
            port: BROKER_PORTS[set],
            peers: &[],
            namesrv: &self.addrs(NAME_SERVER_PORT).join(";"),
            dir: &self.home(machine),
        };
        // Flushing the timer wheel every second takes half of an idle broker's CPU.
        let mut settings = vec![("timerFlushIntervalMs".to_owned(), "60000".to_owned())];
        settings.extend_from_slice(&self.options.settings);
        settings.push(("haListenPort".to_owned(), Self::PEER_PORTS[set].to_string()));
        let command = self.options.servers.controlled(
            &place,
            &self.addrs(CONTROLLER_PORT).join(";"),
            settings,
        );
        self.spawn(machine, SETS[set], command)
    }

    fn start_proxy(&mut self, machine: usize) -> Result<(), TestbedError> {
        let settings = json!({
            "rocketMQClusterName": CLUSTER_NAME,
            "namesrvAddr": self.addrs(NAME_SERVER_PORT).join(";"),
            "localServeAddr": self.network.host(machine),
        });
        let home = self.home(machine).join("proxy").display().to_string();
        let args = vec![
            home,
            "org.apache.rocketmq.proxy.ProxyStartup".into(),
            "-pc".into(),
        ];
        let command = ServerCommand {
            path: SCRIPT.into(),
            args,
            settings: settings.to_string(),
        };
        self.spawn(machine, "proxy", command)
    }

    fn spawn(
        &mut self,
        machine: usize,
        name: &str,
        mut command: ServerCommand,
    ) -> Result<(), TestbedError> {
        let name = format!("{name}-n{machine}");
        let log = self.dir().join(format!("logs/{name}.log"));
        let file = log.with_extension("conf");
        std::fs::write(&file, &command.settings).map_err(TestbedError::io(&file))?;
        let mut wrapper = [
            IP,
            "netns",
            "exec",
            &self.network.name(machine),
            "env",
            SMALL_JVM,
        ]
        .map(str::to_owned)
        .to_vec();
        wrapper.extend(self.options.env.iter().map(|(k, v)| format!("{k}={v}")));
        command.wrap(&wrapper);
        self.machines[machine].push(ServerProcess::start(command.program(name, &file, log))?);
        Ok(())
    }

    async fn wait_for_port(&self, port: u16) -> Result<(), TestbedError> {
        let is_open = async |machine| {
            TcpStream::connect((self.network.host(machine), port))
                .await
                .is_ok()
        };
        self.wait_for(&format!("port {port}"), is_open).await
    }

    /// Waits until each of the three machines or sets is ready.
    async fn wait_for(
        &self,
        what: &str,
        is_ready: impl AsyncFn(usize) -> bool,
    ) -> Result<(), TestbedError> {
        let began = Instant::now();
        for nth in 0..MACHINES {
            while !is_ready(nth).await {
                self.machines
                    .iter()
                    .flatten()
                    .try_for_each(ServerProcess::check)?;
                if began.elapsed() > START_LIMIT {
                    let (what, seconds) = (what.to_owned(), START_LIMIT.as_secs());
                    return Err(TestbedError::Timeout { what, seconds });
                }
                sleep(POLL).await;
            }
        }
        Ok(())
    }

    async fn state(&self, set: usize) -> Option<SetState> {
        let (controllers, brokers) = (self.addrs(CONTROLLER_PORT), self.addrs(BROKER_PORTS[set]));
        let states = (0..MACHINES).map(async |controller| {
            let request = RemotingCommand::request(request_code::CONTROLLER_GET_REPLICA_INFO)
                .with_ext("brokerName", SETS[set]);
            let response = self
                .client
                .invoke(&controllers[controller], request, POLL)
                .await
                .ok()?;
            let master = response.ext.get("masterAddress")?;
            let body: Value = serde_json::from_slice(&response.body.to_bytes()).ok()?;
            Some(SetState {
                epoch: response.ext.get("masterEpoch")?.parse().ok()?,
                master: brokers.iter().position(|addr| addr == master)?,
                in_sync: body["syncStateSet"].as_array()?.len(),
                controller,
            })
        });
        let states = join_all(states).await.into_iter().flatten();
        states.max_by_key(|state| state.epoch)
    }
}

impl Target for RocketMq {
    const PEER_PORTS: &[u16] = &[10912, 10922, 10932, CONTROLLER_PORT];

    fn dir(&self) -> &Path {
        &self.options.dir
    }

    fn links(&self) -> Result<(&NetworkNamespaces, &PacketRelay), TestbedError> {
        Ok((&self.network, &self.relay))
    }

    fn processes(&self, machine: usize) -> &[ServerProcess] {
        &self.machines[machine]
    }

    fn has_grpc(&self) -> bool {
        self.with_proxies
    }

    fn as_raftmq(&self) -> Option<&FaultyCluster> {
        None
    }

    async fn create_topic(&self, topic: &str) -> Result<(), TestbedError> {
        let admin = Admin::with_config(ClientConfig::new(self.addrs(NAME_SERVER_PORT).join(";")))?;
        let config = TopicConfig {
            topic_name: topic.to_owned(),
            read_queue_nums: QUEUES,
            write_queue_nums: QUEUES,
            // The proxy refuses a topic without a type.
            attributes: [("+message.type".to_owned(), "NORMAL".to_owned())].into(),
            ..TopicConfig::default()
        };
        Ok(admin.create_topic(CLUSTER_NAME, &config).await?)
    }

    async fn leader_and_term(&self, set: usize) -> Option<(usize, u64)> {
        let state = self.state(set).await?;
        Some((state.master, state.epoch))
    }

    async fn accepts(&self, set: usize, machine: usize, request: RemotingCommand) -> bool {
        let addr = &self.addrs(BROKER_PORTS[set])[machine];
        self.client
            .invoke(addr, request, SEND_TIMEOUT)
            .await
            .is_ok_and(|response| response.code == 0)
    }
}
