//! A model of the membership, from the entries of the log.
//!
//! - A node id is given once.
//! - A removal is final: a directory that has run as a member and was removed is never a member again.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_raft::Node;
use raftmq_store::commitlog::format::{EntryHeader, EntryKind, Record, records};
use raftmq_store::commitlog::tail::RawEntry;
use serde::Deserialize;

/// A membership as the log has it.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Membership {
    /// The voters. While they change: the old ones and the new ones.
    pub configs: Vec<BTreeSet<u64>>,
    pub nodes: BTreeMap<u64, Node>,
}

impl Membership {
    /// The membership in an entry, if it has one.
    fn of(raw: &RawEntry) -> Result<Option<Self>, String> {
        if raw.header.kind != EntryKind::Membership {
            return Ok(None);
        }
        match records(&raw.bytes).next() {
            Some(Ok(Record::Command(bytes))) => {
                serde_json::from_slice(bytes).map_err(|e| e.to_string())
            }
            _ => Err(format!("entry {} lacks its membership", raw.header.index)),
        }
    }

    pub fn votes(&self, id: u64) -> bool {
        self.configs.iter().any(|voters| voters.contains(&id))
    }

    /// The node ids of the members that have a log.
    pub fn replicas(&self) -> impl Iterator<Item = u64> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|(id, node)| (!node.witness).then_some(*id))
    }

    pub fn witness(&self) -> Option<&Node> {
        self.nodes.values().find(|node| node.witness)
    }

    /// The number of voting replicas; of the smaller group while they change.
    pub fn voters(&self) -> usize {
        let count = |half: &BTreeSet<u64>| self.replicas().filter(|id| half.contains(id)).count();
        self.configs.iter().map(count).min().unwrap_or(0)
    }

    pub fn is_joint(&self) -> bool {
        self.configs.len() > 1
    }
}

/// See the module's text.
#[derive(Default)]
pub(crate) struct MembershipModel {
    pub committed: Membership,
    /// Memberships in any log that may still be committed, by term and index.
    undecided: BTreeMap<(u64, u64), Membership>,
    /// Term and index of the last committed entry.
    decided: Option<(u64, u64)>,
    /// The incarnation of every node id that was ever given.
    given: BTreeMap<u64, String>,
    /// Node ids under which a replica has run. One that never got the response to its join may join again.
    started: BTreeSet<u64>,
    pub voter_changes: u64,
    /// Voters that became learners.
    pub demotions: u64,
}

impl MembershipModel {
    /// Notes an entry that a replica has stored.
    pub fn stored(&mut self, raw: &RawEntry) -> Result<(), String> {
        let id = (raw.header.term, raw.header.index);
        if Some(id) > self.decided
            && let Some(membership) = Membership::of(raw)?
        {
            self.undecided.insert(id, membership);
        }
        Ok(())
    }

    /// Notes that a replica runs under this node id.
    pub fn runs_as(&mut self, id: u64) {
        self.started.insert(id);
    }

    /// The committed membership, and those that may follow it.
    pub fn possible(&self) -> impl Iterator<Item = &Membership> {
        std::iter::once(&self.committed).chain(self.undecided.values())
    }

    /// Whether no change is under way.
    pub fn is_settled(&self) -> bool {
        self.undecided.is_empty() && !self.committed.is_joint()
    }

    pub fn was_removed(&self, id: u64) -> bool {
        self.given.contains_key(&id) && !self.committed.nodes.contains_key(&id)
    }

    /// Applies a committed entry.
    pub fn commit(&mut self, raw: &RawEntry) -> Result<(), String> {
        let EntryHeader { term, index, .. } = raw.header;
        self.decided = Some((term, index));
        self.undecided.retain(|id, _| *id > (term, index));
        let Some(next) = Membership::of(raw)? else {
            return Ok(());
        };
        for (id, node) in &next.nodes {
            let known = self.given.get(id);
            if self.was_removed(*id) || known.is_some_and(|known| *known != node.incarnation) {
                let name = &node.name;
                return Err(format!("the node id {id} is used twice, now for {name}"));
            }
            let mut former = self.started.iter().filter(|former| *former != id);
            if let Some(former) = former.find(|id| self.given.get(id) == Some(&node.incarnation)) {
                return Err(format!(
                    "a removal is undone: the directory of the node {former} is back as {id}"
                ));
            }
        }
        let incarnation = |(id, node): (&u64, &Node)| (*id, node.incarnation.clone());
        self.given.extend(next.nodes.iter().map(incarnation));
        if self.committed.is_joint() && !next.is_joint() {
            self.voter_changes += 1;
            let is_demoted = |id: &&u64| self.committed.votes(**id) && !next.votes(**id);
            self.demotions += next.nodes.keys().filter(is_demoted).count() as u64;
        }
        self.committed = next;
        Ok(())
    }
}
