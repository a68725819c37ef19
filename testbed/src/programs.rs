//! The server programs of a cluster and their settings: RaftMQ's, or the Java servers that it is compared with. Both
//! read properties files with RocketMQ's keys.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use crate::process::Program;

/// The cluster's name in routes and for `mqadmin`. The Java clusters have the same name, so that tools need no option
/// for it.
pub const CLUSTER_NAME: &str = "RaftMQCluster";
/// Most replicas of a set; larger Raft groups make no sense.
pub const MAX_REPLICAS: usize = 9;
/// The distance of the console's port above the client port.
pub const CONSOLE_PORT: u16 = 5;
/// The same for the port of metrics and health checks, which is open only when a setting asks for it.
const METRICS_PORT: u16 = 6;
/// Segments are allocated whole. Small ones let several brokers start on one machine without gigabytes of disk.
const SEGMENT_BYTES: u32 = 256 << 20;

/// Which implementation.
#[derive(Clone, Debug)]
pub enum Servers {
    /// `mqnamesrv` and `mqbroker` in this directory.
    RaftMq(PathBuf),
    /// The Java name server and brokers with DLedger, started by this script (`java-peer/run`).
    JavaDledger(PathBuf),
    /// A Java master with slaves, started by the same script. It waits for every slave; without slaves it waits for
    /// none.
    JavaMaster(PathBuf),
}

/// The place of one broker process in a cluster.
pub struct BrokerPlace<'a> {
    /// `broker-a-n0` or `node-0`
    pub name: &'a str,
    /// The sets of which it holds a replica. Java brokers hold one.
    pub sets: &'a [String],
    pub replica: usize,
    pub host: &'a str,
    /// Client port of its first set.
    pub port: u16,
    /// Hosts and such ports of the processes with the other replicas, this one included, in order.
    pub peers: &'a [(String, u16)],
    /// `host:port` of the name server.
    pub namesrv: &'a str,
    /// The cluster's directory.
    pub dir: &'a Path,
}

/// A server program, its arguments and the text of its settings file.
pub struct ServerCommand {
    pub path: PathBuf,
    /// Arguments before the name of the settings file.
    pub args: Vec<String>,
    pub settings: String,
}

impl ServerCommand {
    /// Runs the program through another command, which gets the program and its arguments as its last arguments.
    pub fn wrap(&mut self, command: &[String]) {
        let Some((program, args)) = command.split_first() else {
            return;
        };
        let inner = text(&std::mem::replace(&mut self.path, program.into()));
        let before = args.iter().cloned().chain([inner]);
        self.args.splice(0..0, before);
    }

    /// Makes a name server run a controller at `addr`, too.
    pub fn add_controller(&mut self, dir: &Path, addr: &str) {
        self.settings += &format!(
            "enableControllerInNamesrv=true\ncontrollerDLegerGroup=group1\ncontrollerDLegerPeers=n0-{addr}\n\
             controllerDLegerSelfId=n0\ncontrollerStorePath={}\n",
            text(&dir.join("controller")).replace('\\', "\\\\")
        );
    }

    /// The program to start, with its settings in `file` and its output in `log`.
    pub fn program(self, name: String, file: &Path, log: PathBuf) -> Program {
        let mut args = self.args;
        args.push(text(file));
        Program {
            name,
            path: self.path,
            args,
            log,
        }
    }
}

impl Servers {
    /// The distance of the replication port above the client port.
    pub fn peer_port(&self) -> u16 {
        match self {
            Self::RaftMq(_) | Self::JavaMaster(_) => 1,
            // The port between is for slaves, even without any.
            Self::JavaDledger(_) => 3,
        }
    }

    /// The setting with which a broker leaves its replication port to a relay, and listens `distance` above it. None: there is no such
    /// port. RocketMQ's master advertises the port on which it listens, until `haListenPort` is changed at run time.
    pub fn behind_relay(&self, place: &BrokerPlace<'_>, distance: u16) -> Option<(String, String)> {
        let behind = (place.port + self.peer_port()).checked_add(distance)?;
        let (key, value) = match self {
            Self::RaftMq(_) => ("peerListenPort", behind.to_string()),
            Self::JavaMaster(_) => ("haListenPort", behind.to_string()),
            // DLedger listens on the port that its own list gives it.
            Self::JavaDledger(_) => {
                let mut peers = self.peers(place);
                *peers.get_mut(place.replica)? =
                    format!("n{}-{}:{behind}", place.replica, place.host);
                ("dLegerPeers", peers.join(";"))
            }
        };
        Some((key.to_owned(), value))
    }

    fn peers(&self, place: &BrokerPlace<'_>) -> Vec<String> {
        (0..)
            .zip(place.peers)
            .map(|(r, (host, port))| format!("n{r}-{host}:{}", port + self.peer_port()))
            .collect()
    }

    /// The name server of the cluster in `dir`.
    pub fn namesrv(&self, dir: &Path, host: &str, port: u16) -> ServerCommand {
        let settings = [
            ("listenPort", port.to_string()),
            ("bindAddress", host.to_owned()),
            ("kvConfigPath", text(&dir.join("kvConfig.json"))),
        ];
        self.command(dir, "namesrv", settings.to_vec(), &[])
    }

    /// A broker process. The settings in `given` replace the defaults.
    pub fn broker(&self, place: &BrokerPlace<'_>, given: &[(String, String)]) -> ServerCommand {
        let store = place.dir.join(place.name).join("store");
        let peers = self.peers(place);
        let names = place.sets.join(";");
        let mut settings = vec![
            ("brokerClusterName", CLUSTER_NAME.to_owned()),
            match place.sets {
                [_, _, ..] => ("brokerNames", names.clone()),
                _ => ("brokerName", names.clone()),
            },
            ("listenPort", place.port.to_string()),
            ("bindAddress", place.host.to_owned()),
            ("brokerIP1", place.host.to_owned()),
            ("namesrvAddr", place.namesrv.to_owned()),
            ("storePathRootDir", text(&store)),
            ("mappedFileSizeCommitLog", SEGMENT_BYTES.to_string()),
        ];
        match self {
            Self::RaftMq(_) => settings.extend([
                ("brokerRole", "SYNC_MASTER".to_owned()),
                ("raftPeers", peers.join(";")),
                ("raftSelfId", format!("n{}", place.replica)),
                // The client port serves gRPC, too.
                ("grpcServerPort", "0".to_owned()),
                ("consolePort", (place.port + CONSOLE_PORT).to_string()),
                (
                    "metricsPromExporterPort",
                    (place.port + METRICS_PORT).to_string(),
                ),
            ]),
            Self::JavaMaster(_) => {
                let role = match (place.replica, place.peers.len()) {
                    (0, 1) => "ASYNC_MASTER",
                    (0, _) => "SYNC_MASTER",
                    _ => "SLAVE",
                };
                settings.extend([
                    ("brokerId", place.replica.to_string()),
                    ("brokerRole", role.to_owned()),
                    // Without this, SYNC_MASTER of 5.x waits for no slave.
                    ("inSyncReplicas", place.peers.len().to_string()),
                ]);
            }
            Self::JavaDledger(_) => settings.extend([
                ("enableDLegerCommitLog", "true".to_owned()),
                ("dLegerGroup", names),
                ("dLegerPeers", peers.join(";")),
                ("dLegerSelfId", format!("n{}", place.replica)),
                ("sendMessageThreadPoolNums", "16".to_owned()),
            ]),
        }
        if !matches!(self, Self::RaftMq(_)) {
            settings.extend([
                ("brokerIP2", place.host.to_owned()),
                ("autoCreateTopicEnable", "true".to_owned()),
                ("diskMaxUsedSpaceRatio", "95".to_owned()),
                ("storePathCommitLog", text(&store.join("commitlog"))),
            ]);
        }
        self.command(place.dir, place.name, settings, given)
    }

    /// As [`Self::broker`], with `brokerId` and `brokerRole` in place of the settings about Raft.
    pub fn master_or_slave(
        &self,
        place: &BrokerPlace<'_>,
        mut given: Vec<(String, String)>,
    ) -> ServerCommand {
        given.push(("brokerId".to_owned(), place.replica.to_string()));
        if place.replica > 0 {
            given.retain(|(key, _)| key != "brokerRole");
            given.push(("brokerRole".to_owned(), "SLAVE".to_owned()));
        }
        self.without_raft_settings(place, &given)
    }

    /// As [`Self::broker`], with the settings of RocketMQ's quick start for automatic fail-over.
    pub fn controlled(
        &self,
        place: &BrokerPlace<'_>,
        controller: &str,
        mut given: Vec<(String, String)>,
    ) -> ServerCommand {
        let mode = [
            ("enableControllerMode", "true"),
            ("controllerAddr", controller),
            ("brokerId", "-1"),
            ("brokerRole", "SLAVE"),
            ("allAckInSyncStateSet", "true"),
            ("inSyncReplicas", "1"),
        ];
        // Of two lines with one key the later one counts.
        given.splice(
            0..0,
            mode.map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        self.without_raft_settings(place, &given)
    }

    fn without_raft_settings(
        &self,
        place: &BrokerPlace<'_>,
        given: &[(String, String)],
    ) -> ServerCommand {
        let mut command = self.broker(place, given);
        let of_raft =
            |line: &str| line.starts_with("raftPeers=") || line.starts_with("raftSelfId=");
        let kept = command
            .settings
            .split_inclusive('\n')
            .filter(|line| !of_raft(line));
        command.settings = kept.collect();
        command
    }

    fn command(
        &self,
        dir: &Path,
        name: &str,
        mut settings: Vec<(&str, String)>,
        given: &[(String, String)],
    ) -> ServerCommand {
        settings.retain(|(key, _)| !given.iter().any(|(k, _)| k == key));
        let given = given.iter().map(|(k, v)| (k.as_str(), v.clone()));
        let settings =
            settings
                .into_iter()
                .chain(given)
                .fold(String::new(), |mut text, (key, value)| {
                    // Writing to a String cannot fail.
                    let _ = writeln!(text, "{key}={}", value.replace('\\', "\\\\"));
                    text
                });
        let is_broker = name != "namesrv";
        let (path, mut args) = match self {
            Self::RaftMq(bin_dir) => {
                let program = if is_broker { "mqbroker" } else { "mqnamesrv" };
                (bin_dir.join(program), Vec::new())
            }
            Self::JavaDledger(run) | Self::JavaMaster(run) => {
                let class = if is_broker {
                    "org.apache.rocketmq.broker.BrokerStartup"
                } else {
                    "org.apache.rocketmq.namesrv.NamesrvStartup"
                };
                (run.clone(), vec![text(&dir.join(name)), class.to_owned()])
            }
        };
        args.push("-c".to_owned());
        ServerCommand {
            path,
            args,
            settings,
        }
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Parses a setting on a command line.
///
/// # Errors
/// The text is not KEY=VALUE.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err("key=value is wanted".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_broker_gets_its_own_ports_and_its_sets_peers() {
        let peers: Vec<_> = [10941, 10951, 10961]
            .map(|port| ("127.0.0.1".to_owned(), port))
            .into();
        let place = BrokerPlace {
            name: "broker-b-n2",
            sets: &["broker-b".to_owned()],
            replica: 2,
            host: "127.0.0.1",
            port: 10961,
            peers: &peers,
            namesrv: "127.0.0.1:9876",
            dir: Path::new("/data"),
        };
        let given = [
            ("brokerRole".to_owned(), "ASYNC_MASTER".to_owned()),
            ("ackTimeoutMs".to_owned(), "500".to_owned()),
        ];
        let ours = Servers::RaftMq("/bin".into()).broker(&place, &given);
        assert_eq!(ours.path, Path::new("/bin/mqbroker"));
        let file = ours.settings;
        for line in [
            "listenPort=10961",
            "brokerName=broker-b",
            "raftSelfId=n2",
            "raftPeers=n0-127.0.0.1:10942;n1-127.0.0.1:10952;n2-127.0.0.1:10962",
            "storePathRootDir=/data/broker-b-n2/store",
            "brokerRole=ASYNC_MASTER",
            "ackTimeoutMs=500",
        ] {
            assert!(file.lines().any(|l| l == line), "{line} in\n{file}");
        }
        assert_eq!(file.matches("brokerRole=").count(), 1, "{file}");
        let slave = Servers::JavaMaster("/run".into())
            .broker(&place, &[])
            .settings;
        for line in ["brokerId=2", "brokerRole=SLAVE", "inSyncReplicas=3"] {
            assert!(slave.lines().any(|l| l == line), "{line} in\n{slave}");
        }
        let java = Servers::JavaDledger("/run".into()).broker(&place, &[]);
        let line = "dLegerPeers=n0-127.0.0.1:10944;n1-127.0.0.1:10954;n2-127.0.0.1:10964";
        assert!(
            java.settings.lines().any(|l| l == line),
            "{}",
            java.settings
        );
    }
}
