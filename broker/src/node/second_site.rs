//! The sets of a process that copies another site: a standby, or an empty machine that joins a promoted standby.
//!
//! Such a process must never create a set, because the set exists at the other site even while that site does not respond. Its
//! settings name only the sets that `--cluster` creates, so it learns of further ones from the members.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Weak;
use std::time::Duration;

use raftmq_broker_core::error::BrokerError;
use raftmq_proto::raft::SetMembership;
use raftmq_raft::rescue::JOIN_ONLY;
use raftmq_store::vfs::{FileSystem, RealFs};

use super::rejoin::{Own, is_known};
use super::survey::Survey;
use super::{Node, NodeSettings, Wish, directories};

/// The pause between two searches for new sets.
const SEARCH_EVERY: Duration = Duration::from_secs(2);
const JOIN_ONLY_TEXT: &str =
    "This set exists at another site. The broker joins it, and does not create it.\n";

/// The sets of the cluster that a process adds by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Copied {
    /// A standby copies every set.
    All,
    /// A machine with `--join` takes the sets in which the standby at this peer address votes. `placed` are the sets to which
    /// `--cluster` gives machines of their own.
    OfPromoted {
        standby: String,
        placed: BTreeSet<String>,
    },
}

impl Copied {
    fn includes(&self, set: &SetMembership) -> bool {
        match self {
            Self::All => true,
            Self::OfPromoted { standby, placed } => {
                let mut voters = set.members.iter().filter(|member| member.voter);
                !placed.contains(&set.broker_name) && voters.any(|one| one.peer_addr == *standby)
            }
        }
    }
}

/// Keeps the process from creating those of its sets that it is no member of yet. Without `all`, only the sets with
/// `raftStandby=true` are meant.
///
/// # Errors
/// I/O.
pub fn forbid_creation(settings: &NodeSettings, all: bool) -> Result<(), BrokerError> {
    let configs = settings.sets.iter().map(|set| &set.config);
    for config in configs.filter(|c| (all || c.standby) && directories::membership(c).is_none()) {
        let dir = Path::new(&config.store_dir);
        let marker = dir.join(JOIN_ONLY);
        let written = RealFs.make_dir(dir);
        let written = written.and_then(|()| RealFs.replace(&marker, JOIN_ONLY_TEXT.as_bytes()));
        written.map_err(|source| BrokerError::Io {
            what: format!("write {}", marker.display()),
            source,
        })?;
    }
    Ok(())
}

/// Adds the cluster's further sets to the process, for as long as it serves.
pub async fn add_further_sets(node: Weak<Node>, copied: Copied) {
    let mut failed = BTreeSet::new();
    loop {
        tokio::time::sleep(SEARCH_EVERY).await;
        let Some(node) = node.upgrade() else {
            return;
        };
        let settings = node.settings.lock().clone();
        let (Some(own), Some(first)) = (Own::of(&settings), settings.sets.first()) else {
            return;
        };
        let survey = Survey::take(&settings).await;
        failed.retain(|name| survey.sets.contains_key(name));
        let is_new = |set: &&SetMembership| {
            set.cluster_name == first.config.cluster
                && !is_known(&settings, &set.broker_name)
                && copied.includes(set)
        };
        for set in survey.sets.values().filter(is_new) {
            let serves = (node.wishes.lock().values()).any(|wish| *wish.borrow() == Wish::Serve);
            if !serves {
                return;
            }
            let name = &set.broker_name;
            match node.add_set(&own.settings_for(set, &first.config)).await {
                Ok(()) => tracing::info!(set = name, "this process copies a further set"),
                Err(refusal) if failed.insert(name.clone()) => {
                    let why = refusal.remark;
                    tracing::warn!(set = name, why, "this process cannot copy a further set");
                }
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raftmq_proto::raft::SetMember;

    use super::*;

    #[test]
    fn a_joining_machine_takes_only_further_sets_that_the_standby_votes_in() {
        let copied = Copied::OfPromoted {
            standby: "d:10912".to_owned(),
            placed: ["broker-a".to_owned()].into(),
        };
        let includes = |name: &str, voter| {
            copied.includes(&SetMembership {
                broker_name: name.to_owned(),
                members: vec![SetMember {
                    peer_addr: "d:10912".to_owned(),
                    voter,
                    ..SetMember::default()
                }],
                ..SetMembership::default()
            })
        };
        assert!(includes("further", true));
        assert!(!includes("further", false) && !includes("broker-a", true));
    }
}
