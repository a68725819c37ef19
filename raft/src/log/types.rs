//! openraft's type parameters. None of them leaves this crate.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::impls::leader_id_std;
use openraft::vote::RaftLeaderId;
use raftmq_store::commitlog::draft::Draft;
use raftmq_store::commitlog::format::EntryKind;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::sabotage::{self, Sabotage};
use raftmq_store::{Result, StoreError};
use serde::{Deserialize, Serialize};

use crate::log::ticket::{Acknowledge, Ticket};
use crate::options::{Node, WitnessNode};

/// Term and node. A term has one leader: openraft's default allows several, ordered by node.
pub type LeaderId = leader_id_std::LeaderId<u64, u64>;
/// The leader in a log id: its term.
pub type CommittedLeaderId = <LeaderId as RaftLeaderId>::Committed;
/// Term and index.
pub type LogId = openraft::LogId<CommittedLeaderId>;
/// A vote.
pub type Vote = openraft::Vote<LeaderId>;
/// Voters and learners.
pub type Membership = openraft::Membership<u64, Node>;
/// A membership and its position in the log.
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
/// The metadata of a snapshot, for openraft.
pub type Meta = openraft::storage::SnapshotMeta<CommittedLeaderId, Membership>;

/// openraft's type parameters for one broker set.
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Proposed;
    type R = ();
    type NodeId = u64;
    type Node = Node;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, Node>;
    type Payload = EntryPayload<Proposed, Membership>;
    type Entry = LogEntry;
    type AsyncRuntime = openraft::TokioRuntime;
    type Responder<T>
        = Acknowledge<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// An entry that the propose loop gives to openraft: its draft and its ticket.
pub struct Proposed {
    pub draft: Draft,
    pub ticket: Arc<Ticket>,
}

impl fmt::Debug for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "draft of {} bytes", self.draft.len())
    }
}

impl fmt::Display for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A log entry for openraft: proposed here, or complete as in the log.
pub struct LogEntry {
    pub log_id: LogId,
    pub body: EntryBody,
}

/// The content of an entry.
pub enum EntryBody {
    Blank,
    Membership(Membership),
    Proposed(Proposed),
    /// Complete as in the log, with the decoded membership for openraft.
    Stored(RawEntry, Option<Membership>),
    /// Stands for the committed entries from this index up to its own. The state machine reads them itself.
    Unread {
        from: u64,
    },
}

impl LogEntry {
    /// An entry read from the log or received from the leader.
    pub fn stored(raw: RawEntry) -> Result<Self> {
        let membership = match raw.header.kind {
            EntryKind::Membership => Some(membership_of(&raw)?),
            _ => None,
        };
        Ok(Self {
            log_id: log_id(raw.header.term, raw.header.index),
            body: EntryBody::Stored(raw, membership),
        })
    }
}

/// A log id from its parts.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

impl RaftEntry for LogEntry {
    type CommittedLeaderId = CommittedLeaderId;
    type Payload = EntryPayload<Proposed, Membership>;

    fn new(log_id: LogId, payload: Self::Payload) -> Self {
        let body = match payload {
            EntryPayload::Blank => EntryBody::Blank,
            EntryPayload::Membership(membership) => EntryBody::Membership(membership),
            EntryPayload::Normal(proposed) => EntryBody::Proposed(proposed),
        };
        Self { log_id, body }
    }

    fn log_id_parts(&self) -> (&CommittedLeaderId, u64) {
        (&self.log_id.leader_id, self.log_id.index)
    }

    fn get_membership(&self) -> Option<Membership> {
        match &self.body {
            EntryBody::Membership(m) | EntryBody::Stored(_, Some(m)) => Some(m.clone()),
            _ => None,
        }
    }
}

impl fmt::Debug for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match &self.body {
            EntryBody::Blank => "blank",
            EntryBody::Membership(_) => "membership",
            EntryBody::Proposed(_) => "proposed",
            EntryBody::Stored(..) => "stored",
            EntryBody::Unread { .. } => "unread",
        };
        write!(f, "{} {what}", self.log_id)
    }
}

impl fmt::Display for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The members that have a log, by node id.
pub fn replicas(membership: &Membership) -> impl Iterator<Item = (&u64, &Node)> {
    membership.nodes().filter(|(_, node)| !node.witness)
}

/// The node ids of the voters that have a log. While the membership changes: of the old and the new ones.
pub fn voting_replicas(membership: &Membership) -> impl Iterator<Item = u64> {
    let has_log = |id: &u64| membership.get_node(id).is_some_and(|node| !node.witness);
    membership.voter_ids().filter(has_log)
}

/// The witness. A membership has one at most.
pub fn witness(membership: &Membership) -> Option<WitnessNode> {
    let mut nodes = membership.nodes();
    nodes.find_map(|(id, node)| WitnessNode::of(*id, node))
}

/// Node ids are below this.
const MAX_NODE_ID: u64 = 1 << 62;

/// A membership on disk and on the wire.
#[derive(Serialize, Deserialize)]
struct MembershipForm {
    configs: Vec<BTreeSet<u64>>,
    nodes: BTreeMap<u64, Node>,
}

impl MembershipForm {
    fn of(membership: &Membership) -> Self {
        Self {
            configs: membership.get_joint_config().clone(),
            nodes: membership
                .nodes()
                .map(|(id, node)| (*id, node.clone()))
                .collect(),
        }
    }
}

impl MembershipForm {
    /// Checks the bytes, wherever they came from: there are voters, and the next node id exists.
    fn membership(self) -> std::result::Result<Membership, String> {
        let voters = self.configs.iter().all(|config| !config.is_empty());
        let ids = self.configs.iter().flatten().chain(self.nodes.keys());
        if self.configs.is_empty() || !voters || ids.max().is_some_and(|id| *id >= MAX_NODE_ID) {
            return Err("nobody votes, or a node id that is none".to_owned());
        }
        Membership::new(self.configs, self.nodes).map_err(|e| e.to_string())
    }
}

/// Encodes a membership for a log entry.
pub fn encode_membership(membership: &Membership) -> Vec<u8> {
    let form = MembershipForm::of(membership);
    serde_json::to_vec(&form)
        .unwrap_or_else(|e| unreachable!("a membership holds only strings and numbers: {e}"))
}

/// Decodes a membership.
pub fn decode_membership(bytes: &[u8]) -> Result<Membership> {
    let damaged = |e: String| StoreError::corrupt("membership", e);
    let form: MembershipForm = serde_json::from_slice(bytes).map_err(|e| damaged(e.to_string()))?;
    form.membership().map_err(damaged)
}

/// The membership in a log entry.
fn membership_of(raw: &RawEntry) -> Result<Membership> {
    use raftmq_store::commitlog::format::{Record, records};
    match records(&raw.bytes).next() {
        Some(Ok(Record::Command(bytes))) => decode_membership(bytes),
        _ => Err(StoreError::corrupt(
            format!("entry {}", raw.header.index),
            "a membership entry without one",
        )),
    }
}

/// A membership with its log id, in the metadata store.
#[derive(Serialize, Deserialize)]
struct StoredForm {
    term: u64,
    index: u64,
    membership: MembershipForm,
    /// The highest node id that any membership of the set ever had. The next member gets a higher one.
    #[serde(default)]
    highest_id: u64,
}

/// Encodes an applied membership; `before` is the one it follows.
pub fn encode_stored(id: LogId, membership: &Membership, before: Option<&[u8]>) -> Vec<u8> {
    let own = membership.nodes().map(|(id, _)| *id).max().unwrap_or(0);
    let before = before.filter(|_| !sabotage::on(Sabotage::ReuseNodeId));
    let form = StoredForm {
        term: id.leader_id.term,
        index: id.index,
        membership: MembershipForm::of(membership),
        highest_id: own.max(before.map_or(0, highest_id)),
    };
    serde_json::to_vec(&form)
        .unwrap_or_else(|e| unreachable!("a membership holds only strings and numbers: {e}"))
}

/// Decodes an applied membership.
pub fn decode_stored(bytes: &[u8]) -> Result<StoredMembership> {
    let damaged = |e: String| StoreError::corrupt("stored membership", e);
    let form: StoredForm = serde_json::from_slice(bytes).map_err(|e| damaged(e.to_string()))?;
    let membership = form.membership.membership().map_err(damaged)?;
    Ok(StoredMembership::new(
        Some(log_id(form.term, form.index)),
        membership,
    ))
}

/// The highest node id that the set ever gave, from an encoded membership.
pub fn highest_id(stored: &[u8]) -> u64 {
    serde_json::from_slice::<StoredForm>(stored).map_or(0, |form| form.highest_id)
}
