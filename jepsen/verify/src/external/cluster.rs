//! Reads what a cluster is, offers and promises. Nothing here changes it.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_client::Admin;
use raftmq_proto::rocketmq::Code;
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::layout::{AckLevel, MemberKind};
use raftmq_remoting::response_code::REQUEST_CODE_NOT_SUPPORTED;
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::load::grpc::GrpcClient;

use super::args::{Args, Promise};
use super::failed;

/// Each set gets a dozen topics and their clients.
const MAX_SETS: usize = 16;
/// A set that was just created raises its version within this time. Until then it lacks POP.
const NEW_SET: Duration = Duration::from_secs(2);
const GRPC_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker set at the start of the run.
pub struct BrokerSet {
    pub name: String,
    /// The master comes first.
    pub addrs: Vec<String>,
    /// None: it is RocketMQ's.
    pub raft: Option<RaftStatus>,
    /// "RocketMQ 5.3.3"
    pub version: String,
    /// The master's settings.
    pub config: BTreeMap<String, String>,
    /// Why its gRPC API cannot be checked.
    pub no_grpc: Option<String>,
}

pub struct Cluster {
    pub name: String,
    pub sets: Vec<BrokerSet>,
    /// The number of brokers in each set, also in those that are not checked. A fault of a machine hits them all.
    pub sizes: BTreeMap<String, usize>,
}

/// The cluster of `--cluster`, or the only one.
///
/// # Errors
/// The name servers do not respond, or know none or several.
pub async fn cluster_name(admin: &Admin, args: &Args) -> Result<String, TestbedError> {
    let known = Vec::from_iter(admin.cluster_info().await?.cluster_addr_table.into_keys());
    match (&args.cluster, &known[..]) {
        (_, []) => Err(failed("no broker is registered")),
        (Some(name), _) if known.contains(name) => Ok(name.clone()),
        (None, [only]) => Ok(only.clone()),
        _ => Err(failed(format!(
            "choose one of {} with --cluster",
            known.join(", ")
        ))),
    }
}

impl Cluster {
    /// # Errors
    /// A set has no master, or does not respond.
    pub async fn read(
        admin: &Admin,
        access: &ClientAccess,
        args: &Args,
    ) -> Result<Self, TestbedError> {
        let name = cluster_name(admin, args).await?;
        let mut known = admin.cluster_info().await?.broker_addr_table;
        known.retain(|_, set| set.cluster == name);
        let sizes = known
            .iter()
            .map(|(name, set)| (name.clone(), set.broker_addrs.len()));
        let mut sizes = BTreeMap::from_iter(sizes);
        if let Some(set) = args.sets.iter().find(|set| !known.contains_key(*set)) {
            return Err(failed(format!("{name} has no set {set}")));
        }
        known.retain(|set, _| args.sets.is_empty() || args.sets.contains(set));
        if !(1..=MAX_SETS).contains(&known.len()) {
            let count = known.len();
            return Err(failed(format!(
                "{name} has {count} sets: choose 1 to {MAX_SETS} with --sets"
            )));
        }
        let mut sets = Vec::new();
        for (set, brokers) in known {
            if !brokers.broker_addrs.contains_key(&0) {
                return Err(failed(format!("{set} has no master")));
            }
            let addrs = brokers.broker_addrs.into_values().collect();
            let mut set = BrokerSet::read(admin, set, addrs).await?;
            set.no_grpc = match (&args.grpc, &set.raft) {
                (Some(addr), _) => match grpc_failure(addr, access).await {
                    Some(why) => return Err(failed(format!("--grpc {addr}: {why}"))),
                    None => None,
                },
                (None, Some(_)) => grpc_failure(&set.addrs[0], access).await,
                (None, None) => Some("--grpc names no proxy".to_owned()),
            };
            if set.raft.is_none() && set.is_enabled("enableDLegerCommitLog") {
                let peers = set.setting("dLegerPeers").unwrap_or_default();
                sizes.insert(
                    set.name.clone(),
                    peers.split(';').filter(|peer| !peer.is_empty()).count(),
                );
            }
            sets.push(set);
        }
        Ok(Self { name, sets, sizes })
    }

    /// Describes the sets, and names them only if they differ.
    pub fn describe(&self, describe: impl Fn(&BrokerSet) -> String) -> String {
        let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for set in &self.sets {
            groups.entry(describe(set)).or_default().push(&set.name);
        }
        let texts = groups.iter().map(|(text, sets)| match groups.len() {
            1 => text.clone(),
            _ => format!("{text} ({})", sets.join(", ")),
        });
        Vec::from_iter(texts).join("; ")
    }

    /// "3 sets of 3 voters"
    pub fn layout(&self) -> String {
        let sets = match self.sets.len() {
            1 => "1 set".to_owned(),
            count => format!("{count} sets"),
        };
        format!("{sets} of {}", self.describe(BrokerSet::layout))
    }
}

impl BrokerSet {
    async fn read(admin: &Admin, name: String, addrs: Vec<String>) -> Result<Self, TestbedError> {
        let master = &addrs[0];
        let (config, runtime) =
            tokio::try_join!(admin.broker_config(master), admin.runtime_info(master))?;
        let mut raft = match admin.raft_status(master).await {
            Err(error) if error.code() == Some(REQUEST_CODE_NOT_SUPPORTED) => None,
            status => Some(status?),
        };
        if raft.as_ref().is_some_and(|status| status.set_version == 0) {
            tokio::time::sleep(NEW_SET).await;
            raft = Some(admin.raft_status(master).await?);
        }
        let version = match (&raft, runtime.get("raftmqVersion")) {
            (Some(_), Some(version)) => format!("RaftMQ {version}"),
            (Some(status), None) => format!("RaftMQ with set version {}", status.set_version),
            (None, _) => {
                let version = runtime.get("brokerVersionDesc").map_or("", String::as_str);
                format!(
                    "RocketMQ {}",
                    version.trim_start_matches('V').replace('_', ".")
                )
            }
        };
        Ok(Self {
            name,
            addrs,
            raft,
            version,
            config,
            no_grpc: None,
        })
    }

    pub fn setting(&self, key: &str) -> Option<&str> {
        self.config.get(key).map(String::as_str)
    }

    pub fn is_enabled(&self, key: &str) -> bool {
        self.setting(key) == Some("true")
    }

    pub fn milliseconds(&self, key: &str) -> Option<u64> {
        self.setting(key)?.parse().ok()
    }

    /// RaftMQ's master with a slave that does not vote.
    pub fn is_pair(&self) -> bool {
        self.raft.as_ref().is_some_and(RaftStatus::is_pair)
    }

    /// The promise of its mode.
    pub fn promise(&self) -> Promise {
        let is_async = match &self.raft {
            Some(status) => status.send_rule().level == AckLevel::Leader,
            None => {
                self.setting("brokerRole") != Some("SYNC_MASTER")
                    && !self.is_enabled("enableDLegerCommitLog")
            }
        };
        if is_async {
            Promise::Async
        } else {
            Promise::Sync
        }
    }

    /// "SYNC_MASTER with ASYNC_FLUSH"
    pub fn mode(&self) -> String {
        let role = match self.promise() {
            Promise::Sync => "SYNC_MASTER",
            Promise::Async => "ASYNC_MASTER",
        };
        let mode = format!("{role} with {}", self.flush_mode());
        // RocketMQ 5 has this default, with which a SYNC_MASTER waits for no slave.
        let waits_for_nobody = self.raft.is_none()
            && self.setting("inSyncReplicas") == Some("1")
            && !self.is_enabled("enableDLegerCommitLog")
            && !self.is_enabled("allAckInSyncStateSet");
        match self.promise() {
            Promise::Sync if waits_for_nobody => {
                format!("{mode} and inSyncReplicas=1, which waits for no slave")
            }
            _ => mode,
        }
    }

    pub fn flush_mode(&self) -> &str {
        let promised = self
            .raft
            .as_ref()
            .and_then(|status| status.promised.get("flushDiskType"));
        let mode = promised
            .map(String::as_str)
            .or(self.setting("flushDiskType"));
        mode.unwrap_or("ASYNC_FLUSH")
    }

    fn layout(&self) -> String {
        let mut text = match (&self.raft, self.addrs.len()) {
            (Some(status), _) if status.voters.len() > 1 => {
                format!("{} voting replicas", status.voters.len())
            }
            (None, brokers) if self.is_enabled("enableDLegerCommitLog") => {
                format!("{brokers} DLedger brokers")
            }
            (_, 1) => "a single broker".to_owned(),
            (_, 2) => "a master and its slave".to_owned(),
            (_, brokers) => format!("a master and {} slaves", brokers - 1),
        };
        for (kind, name) in [
            (MemberKind::Witness, "witness"),
            (MemberKind::Standby, "standby"),
        ] {
            if self
                .raft
                .as_ref()
                .is_some_and(|status| status.layout().has(kind))
            {
                text += &format!(" and a {name}");
            }
        }
        text
    }
}

/// Any response but a refusal of the user shows that the API is there.
async fn grpc_failure(addr: &str, access: &ClientAccess) -> Option<String> {
    let client = match GrpcClient::with_access(addr, "mqverify", GRPC_TIMEOUT, access) {
        Ok(client) => client,
        Err(error) => return Some(error.to_string()),
    };
    let failure = client.producer_heartbeat().await.err()?;
    matches!(
        failure.code,
        None | Some(Code::Unauthorized | Code::Forbidden)
    )
    .then_some(failure.why)
}
