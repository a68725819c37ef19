//! How a replica is opened, the settings of a set, and the names and addresses of its members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

pub use raftmq_remoting::layout::AckLevel;
pub use raftmq_store::commitlog::FlushEvery;
use serde::{Deserialize, Serialize};

use crate::environment::peer_secret::PeerSecret;

/// Settings of the set that can change while the replica runs. The leader's values apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// `brokerRole` and `ackQuorum`.
    pub ack: AckLevel,
    /// This replica's settings name no level: the one that a master wrote into the log counts, if there is one.
    pub takes_masters_ack: bool,
    /// `inSyncReplicas=2`: with [`AckLevel::Majority`], a message on one disk is not acknowledged, if the set has founded
    /// itself or has had a slave.
    pub needs_second_copy: bool,
    /// The `brokerId` of a replica with `brokerRole=SLAVE`. The value at the start counts.
    pub slave_id: Option<u64>,
    /// `raftStandby`: this replica is a copy at a second site. The value at the start counts.
    pub standby: bool,
    /// Why no slave may join while this replica leads.
    pub refuses_slaves: Option<String>,
    /// `minInSyncReplicas`: with [`AckLevel::All`] and fewer in-sync voters, sends are refused.
    pub min_in_sync: usize,
    /// `inSyncTimeoutMs`: a voter that lags by more is not in sync.
    pub in_sync_timeout: Duration,
    /// `asyncMaxUncommittedBytes`: with more uncommitted bytes, [`AckLevel::Leader`] waits for the commit.
    pub async_max_uncommitted: u64,
    /// `replicaEvictAfterMs`: a learner replaces a voter that was silent for so long.
    pub evict_after: Option<Duration>,
    /// `raftReplicas`: learners become voters up to this number. 0: they do not.
    pub voters: usize,
    /// `raftWitness`: the address of the witness that the set should have while it has two replicas. Of several
    /// addresses, separated by `;`, the leader chooses one.
    pub witness: Option<String>,
    /// `preferredLeaderId`: the name of the replica that should lead.
    pub preferred_leader: Option<String>,
    /// The number of this set among those of its processes. Without a preferred leader, set number `rank` should be led
    /// by its voter number `rank mod r` of `r`, in the order of their names: so the sets spread their leaders.
    pub rank: Option<usize>,
    /// `rack`: the name of what fails together with this machine. Operators see it; it has no effect here.
    pub rack: String,
    /// `autoFinalizeUpgrade`: the leader raises the set's version as soon as every member knows a newer one.
    pub auto_finalize: bool,
    /// The settings that should be equal on all replicas, by their keys. Operators see them, and the leader learns from them
    /// which members ask for `SYNC_FLUSH`, a second copy or access control.
    pub settings: BTreeMap<String, String>,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            ack: AckLevel::Majority,
            takes_masters_ack: false,
            needs_second_copy: false,
            slave_id: None,
            standby: false,
            refuses_slaves: None,
            min_in_sync: 1,
            in_sync_timeout: Duration::from_secs(1),
            async_max_uncommitted: 64 * 1024 * 1024,
            evict_after: None,
            voters: 0,
            witness: None,
            preferred_leader: None,
            rank: None,
            rack: String::new(),
            auto_finalize: false,
            settings: BTreeMap::new(),
        }
    }
}

/// When an entry counts as persisted on one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlushMode {
    /// `ASYNC_FLUSH`: after the write to the page cache; fsynced later ([`FlushEvery`]).
    Async,
    /// `SYNC_FLUSH`: after `fdatasync`.
    Sync,
}

/// One replica of the configured peer list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Name in the set, such as `n0`.
    pub name: String,
    /// `host:port` of its peer port.
    pub addr: String,
}

/// How a replica is opened. Durations are checked by [`ReplicaOptions::check`].
#[derive(Debug, Clone)]
pub struct ReplicaOptions {
    /// Directory of the store (`storePathRootDir`).
    pub store_dir: PathBuf,
    /// `mappedFileSizeCommitLog`, bytes; fixed when the set is created.
    pub segment_size: u64,
    /// `flushDiskType` of the settings file. The set may put another mode in force.
    pub flush: FlushMode,
    /// When `ASYNC_FLUSH` fsyncs.
    pub flush_every: FlushEvery,
    /// `warmMapedFileEnable`: new log segments are filled with zeros ahead of their use.
    pub warm_segments: bool,
    /// Bytes of log a second whose checksums are checked in the background; 0 for none.
    pub scrub_rate: u64,
    /// `maxHaTransferByteInSecond` with `haFlowControlEnable`: bytes a second that followers far behind get; 0 for no
    /// limit.
    pub catch_up_rate: u64,
    /// An operator accepts that the end of the log may be missing: this replica does not wait for the others.
    pub accept_data_loss: bool,
    /// `brokerClusterName`.
    pub cluster: String,
    /// `brokerName`: the name of the set.
    pub set: String,
    /// Own name in the set; empty lets the leader choose one when this replica joins.
    pub self_name: String,
    /// All founding replicas of the set, this one included. Empty with `bootstrap`, and for a replica that joins an
    /// existing set.
    pub peers: Vec<Peer>,
    /// A new directory becomes a set of one replica.
    pub bootstrap: bool,
    /// Where the peer port listens.
    pub peer_bind: SocketAddr,
    /// The secret of the set. Without it, every caller that reaches the peer port counts as a replica.
    pub peer_secret: Option<PeerSecret>,
    /// How the other replicas reach it, `host:port`.
    pub peer_advertise: String,
    /// How they reached it before this start, if it should be reached there, too, until all of them know the new port.
    pub former_peer: Option<String>,
    /// How clients and forwarding replicas reach this broker, `brokerIP1:listenPort`.
    pub client_advertise: String,
    /// The settings of the set at the start.
    pub policy: Policy,
    /// Time between two heartbeats of the leader.
    pub heartbeat: Duration,
    /// Shortest pause before a failed election is repeated.
    pub election_min: Duration,
    /// Silence of the leader after which followers campaign. Its lease is a tenth shorter.
    pub election_max: Duration,
    /// A send that is appended and not committed after this time is answered "outcome unknown". Shorter than the
    /// client's 3 s.
    pub ack_timeout: Duration,
    /// Longest wait of a request for a leader.
    pub waiting_room: Duration,
    /// Requests that may wait for the log, bytes.
    pub waiting_room_bytes: usize,
}

impl ReplicaOptions {
    /// Checks settings that depend on each other.
    ///
    /// # Errors
    /// A sentence that names the values.
    pub fn check(&self) -> Result<(), String> {
        if self.election_min <= self.heartbeat * 2 {
            return Err(format!(
                "electionTimeoutMinMs={} must be more than twice heartbeatIntervalMs={}",
                self.election_min.as_millis(),
                self.heartbeat.as_millis()
            ));
        }
        if self.election_max <= self.election_min {
            return Err(format!(
                "electionTimeoutMaxMs={} must be more than electionTimeoutMinMs={}",
                self.election_max.as_millis(),
                self.election_min.as_millis()
            ));
        }
        let listed = self
            .peers
            .iter()
            .filter(|p| p.name == self.self_name)
            .count();
        if !self.peers.is_empty() && listed != 1 {
            return Err(format!(
                "raftSelfId={} must stand exactly once in raftPeers",
                self.self_name
            ));
        }
        Ok(())
    }
}

/// A replica in the replicated membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Node {
    /// Name in the set.
    pub name: String,
    /// `host:port` of the peer port.
    pub peer_addr: String,
    /// `host:port` for clients.
    pub client_addr: String,
    /// Its id at the name servers while it follows; > 0, and no other member has it.
    pub broker_id: u64,
    /// Random id of its store directory.
    pub incarnation: String,
    /// It runs with `brokerRole=SLAVE`, and `broker_id` is its `brokerId`. Since set version 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub slave: bool,
    /// It is a witness, and has only `peer_addr` and `incarnation`. Since set version 8.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
    /// It runs with `raftStandby=true`. Since set version 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
}

/// The witness of a set. It votes and has no log, so it is no [`Member`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WitnessNode {
    /// Raft node id; never used twice in a set.
    pub node_id: u64,
    /// `host:port` of its port.
    pub addr: String,
    /// Random id of its directory.
    pub incarnation: String,
}

impl WitnessNode {
    /// `None` if the node is a replica.
    pub(crate) fn of(node_id: u64, node: &Node) -> Option<Self> {
        node.witness.then(|| Self {
            node_id,
            addr: node.peer_addr.clone(),
            incarnation: node.incarnation.clone(),
        })
    }
}

/// A replica with its Raft node id.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Member {
    /// Raft node id; never used twice in a set.
    pub node_id: u64,
    /// Its id at the name servers while it follows.
    pub broker_id: u64,
    /// Name in the set.
    pub name: String,
    /// `host:port` for clients.
    pub client_addr: String,
    /// `host:port` of the peer port.
    pub peer_addr: String,
    /// It runs with `brokerRole=SLAVE`.
    pub slave: bool,
    /// It runs with `raftStandby=true`. Such a member votes only after its promotion.
    pub standby: bool,
}

impl Member {
    /// From a membership's node.
    pub fn new(node_id: u64, node: &Node) -> Self {
        Self {
            node_id,
            broker_id: node.broker_id,
            name: node.name.clone(),
            client_addr: node.client_addr.clone(),
            peer_addr: node.peer_addr.clone(),
            slave: node.slave,
            standby: node.standby,
        }
    }
}
