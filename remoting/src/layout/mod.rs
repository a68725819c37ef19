//! The layout of a broker set: the kind and the machine of each member. It has no I/O, and the broker and the tools share it.
//!
//! | question | method |
//! |---|---|
//! | What is a majority? | [`Layout::voters`] |
//! | Whose copy counts? | [`Layout::copies`] |
//! | How many copies does a send need? | [`Layout::send_rule`] |
//! | Which machine's loss stops the set? | [`Layout::critical_machines`] |

mod quorum_set;
mod send_rule;

use std::collections::BTreeSet;

pub use quorum_set::{QuorumSet, majority_of};
pub use send_rule::{AckLevel, Guarantees, SendRule};
use smallvec::SmallVec;

use crate::settings_text::host_and_port;

/// A layout of up to so many members needs no allocation, so the path of a request can build one.
const USUAL_MEMBERS: usize = 8;

/// The part that a member plays in its set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberKind {
    Voter,
    /// It votes until enough other replicas have joined.
    PromotedStandby,
    /// It votes, and has no log.
    Witness,
    /// A learner of a pair, whatever its own settings say.
    Slave,
    /// A learner at a second site.
    Standby,
    Learner,
}

impl MemberKind {
    pub fn votes(self) -> bool {
        match self {
            Self::Voter | Self::PromotedStandby | Self::Witness => true,
            Self::Slave | Self::Standby | Self::Learner => false,
        }
    }

    /// Whether the set relies on this member's copy of the messages.
    pub fn copy_counts(self) -> bool {
        match self {
            Self::Voter | Self::PromotedStandby | Self::Slave => true,
            Self::Witness | Self::Standby | Self::Learner => false,
        }
    }
}

/// A replica as the membership lists it.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListedReplica<'a> {
    pub node_id: u64,
    pub peer_addr: &'a str,
    /// While the membership changes, it is one of the old or of the new voters.
    pub votes: bool,
    /// It runs with `brokerRole=SLAVE`.
    pub slave: bool,
    /// It runs with `raftStandby=true`.
    pub standby: bool,
}

#[derive(Clone, Copy, Debug)]
struct Member<'a> {
    node_id: u64,
    kind: MemberKind,
    addr: &'a str,
}

impl<'a> Member<'a> {
    fn machine(&self) -> &'a str {
        host_and_port(self.addr).map_or(self.addr, |(host, _)| host)
    }
}

/// The members of one set.
#[derive(Clone, Debug)]
pub struct Layout<'a> {
    members: SmallVec<Member<'a>, USUAL_MEMBERS>,
    /// The old and the new voters of a joint membership.
    joint: Option<&'a [BTreeSet<u64>; 2]>,
}

impl<'a> Layout<'a> {
    /// `witness` is a node id and an address.
    pub fn new(
        replicas: impl Iterator<Item = ListedReplica<'a>> + Clone,
        witness: Option<(u64, &'a str)>,
    ) -> Self {
        let has_master = replicas.clone().any(|one| one.slave)
            && replicas.clone().filter(|one| one.votes).count() == 1;
        let replicas = replicas.map(|one| Member {
            node_id: one.node_id,
            addr: one.peer_addr,
            kind: match (one.votes, one.standby) {
                (true, false) => MemberKind::Voter,
                (true, true) => MemberKind::PromotedStandby,
                (false, true) => MemberKind::Standby,
                (false, false) if has_master => MemberKind::Slave,
                (false, false) => MemberKind::Learner,
            },
        });
        let kind = MemberKind::Witness;
        let witness = witness.map(|(node_id, addr)| Member {
            node_id,
            kind,
            addr,
        });
        Self {
            members: replicas.chain(witness).collect(),
            joint: None,
        }
    }

    /// Adds the halves of a joint membership. Without them, the old and the new voters count as one group.
    pub fn with_joint(self, joint: Option<&'a [BTreeSet<u64>; 2]>) -> Self {
        Self { joint, ..self }
    }

    /// None: it is no member.
    pub fn kind(&self, node_id: u64) -> Option<MemberKind> {
        let member = self.members.iter().find(|one| one.node_id == node_id);
        member.map(|one| one.kind)
    }

    pub fn has(&self, kind: MemberKind) -> bool {
        self.members.iter().any(|one| one.kind == kind)
    }

    /// Whether the set is RocketMQ's master with its slaves.
    pub fn is_pair(&self) -> bool {
        self.has(MemberKind::Slave)
    }

    /// The members that elect and commit, the witness included.
    pub fn voters(&self) -> QuorumSet<'a> {
        self.select(|one| one.kind.votes()).with_joint(self.joint)
    }

    /// The members on whose copies the set relies. A majority of them decides what happens to stored messages.
    pub fn copies(&self) -> QuorumSet<'static> {
        self.select(|one| one.kind.copy_counts())
    }

    /// The voters that remain when a member is removed. The witness leaves with a voter, because one replica needs none.
    pub fn voters_without(&self, node_id: u64) -> QuorumSet<'static> {
        let keeps_witness = !self.kind(node_id).is_some_and(MemberKind::votes);
        self.select(|one| {
            one.kind.votes()
                && one.node_id != node_id
                && (keeps_witness || one.kind != MemberKind::Witness)
        })
    }

    /// The hosts of the voting replicas.
    pub fn voting_machines(&self) -> BTreeSet<&'a str> {
        let voting = self
            .members
            .iter()
            .filter(|one| one.kind.votes() && one.kind.copy_counts());
        voting.map(Member::machine).collect()
    }

    /// The hosts without which the other voters are no majority. Hosts are compared as text.
    pub fn critical_machines(&self) -> BTreeSet<&'a str> {
        let voters = self.voters();
        let is_critical = |machine: &&str| {
            let survivors = self.select(|one| one.machine() != *machine);
            !voters.has_majority(|id| survivors.contains(id))
        };
        self.members
            .iter()
            .map(Member::machine)
            .filter(is_critical)
            .collect()
    }

    fn select(&self, wanted: impl Fn(&Member<'a>) -> bool) -> QuorumSet<'static> {
        self.members
            .iter()
            .filter(|one| wanted(one))
            .map(|one| one.node_id)
            .collect()
    }
}

#[cfg(test)]
mod tests;
