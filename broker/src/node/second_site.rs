//! The sets of a process that copies another site: a standby, or an empty machine that joins a promoted standby.
//!
//! Such a process must never create a set, because the set exists at the other site even while that site does not respond. Its
//! settings name only the sets that `--cluster` creates, so it learns of further ones from the members.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Weak;
use std::time::{Duration, Instant};

use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_proto::raft::SetMembership;
use raftmq_raft::RaftError;
use raftmq_raft::rescue::{Identity, JOIN_ONLY, list_sets};
use raftmq_store::vfs::{FileSystem, ReadOnlyFs, RealFs};

use super::cluster::{Copied, STANDBY};
use super::rejoin::Own;
use super::survey::Survey;
use super::{Node, NodeSettings, Wish, directories};
use crate::replica::bootstrap::founding::cannot_find_set;

/// The pause between two searches for new sets.
const SEARCH_EVERY: Duration = Duration::from_secs(2);
/// The pause before another attempt to start a set.
const RETRY: Duration = Duration::from_secs(30);
/// The longest wait for the standby at a start.
const RESPONSE: Duration = Duration::from_secs(1);
/// The first file of a store. Older binaries, too, accept it in a new directory.
const LOCK_FILE: &str = "lock";
const JOIN_ONLY_TEXT: &str =
    "This set exists at another site. The broker joins it, and does not create it.\n";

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

/// Refuses to start a machine of the first site that would serve beside the promoted standby at this peer address. A standby
/// that does not respond is no reason to wait: the first site must not depend on it. This machine creates no set of which the
/// standby has a copy.
///
/// # Errors
/// A directory belongs to a replaced set, or is empty without `joins`.
pub async fn refuse_beside_promoted(
    settings: &NodeSettings,
    standby: &str,
    joins: bool,
) -> Result<(), BrokerError> {
    let Some(Ok(secret)) = settings.sets.first().map(|set| set.config.peer_secret()) else {
        return Ok(());
    };
    let response = tokio::time::timeout(RESPONSE, list_sets(standby, secret.as_ref(), false));
    let Ok(Ok(list)) = response.await else {
        return Ok(());
    };
    let configs = || settings.sets.iter().map(|set| &set.config);
    let at_standby = |config: &Config| list.held.iter().find(|set| set.name == config.name);
    if list.held.iter().any(|set| set.cluster_id.is_some()) {
        // A set without a group is stopped or still opening there, so it may be a copy, too.
        let may_be_copied = |config: &&Config| {
            at_standby(config).is_some_and(|set| set.cluster_id.is_some() || set.group.is_none())
        };
        configs()
            .filter(may_be_copied)
            .try_for_each(mark_join_only)?;
    }
    for config in configs() {
        // Only a voter reports a membership.
        let is_promoted = |set: &SetMembership| set.broker_name == config.name && set.is_successor;
        let held = at_standby(config);
        let Some(held) = held.filter(|_| list.memberships.iter().any(is_promoted)) else {
            continue;
        };
        let reason = match directories::membership(config) {
            None if !joins => "add --join".to_owned(),
            Some(own) if Some(&own.cluster_id) != held.cluster_id.as_ref() && joins => format!(
                "{} belongs to the set that it has replaced. Move the store away: it may have messages that the standby lacks",
                config.store_dir
            ),
            _ => continue,
        };
        let why = format!(
            "the standby was promoted and has the set {}: {reason}",
            config.name
        );
        return Err(RaftError::Config(why).into());
    }
    Ok(())
}

/// Whether the process holds a set with this name, or has held it until an operator took it out. A set whose start has failed is
/// listed as taken out, too, but its directory has never been a member.
fn is_known(settings: &NodeSettings, name: &str) -> bool {
    let was_member = settings.roots.iter().any(|root| {
        let held = root.held.as_ref().and_then(|held| held.find(name));
        let identity =
            held.and_then(|set| Identity::read(&ReadOnlyFs, &root.dir.join(&set.dir)).ok()?);
        identity.is_some_and(|identity| identity.membership.is_some())
    });
    was_member || settings.sets.iter().any(|set| set.config.name == name)
}

/// Keeps the process from creating those of its sets that it is no member of yet. Without `all`, only the sets with
/// `raftStandby=true` are meant.
///
/// A set that was added at run time with its own `raftPeers` is exempt, unless its directory was emptied since. Either `addSet` is
/// still creating it, or that list names its members, and no set is created while one of them is silent or has data.
///
/// # Errors
/// I/O.
pub fn forbid_creation(settings: &NodeSettings, all: bool) -> Result<(), BrokerError> {
    // Such a process could never serve. Its start is refused, but only while its directories are empty.
    if (settings.sets.iter()).all(|set| set.config.standby && cannot_find_set(&set.config)) {
        return Ok(());
    }
    let was_added = |config: &Config| {
        let lists = settings.roots.iter().flat_map(|root| &root.held);
        let mut held = lists.filter_map(|list| list.find(&config.name));
        held.any(|set| set.settings.contains_key("raftPeers"))
            && RealFs.exists(&Path::new(&config.store_dir).join(LOCK_FILE))
    };
    (settings.sets.iter().map(|set| &set.config))
        .filter(|config| (all || config.standby) && !was_added(config))
        .try_for_each(mark_join_only)
}

/// Creates the directory of a set that is being added, so that [`forbid_creation`] can tell it from an emptied one.
pub(super) fn create_directory(config: &Config) -> Result<(), BrokerError> {
    let dir = Path::new(&config.store_dir);
    (RealFs.make_dir(dir))
        .and_then(|()| RealFs.open(&dir.join(LOCK_FILE), true))
        .and_then(|_| RealFs.sync_dir(dir))
        .map_err(|source| BrokerError::Io {
            what: format!("create {}", dir.display()),
            source,
        })
}

/// Writes [`JOIN_ONLY`], unless the directory belongs to a set already.
fn mark_join_only(config: &Config) -> Result<(), BrokerError> {
    if directories::membership(config).is_some() {
        return Ok(());
    }
    let dir = Path::new(&config.store_dir);
    let marker = dir.join(JOIN_ONLY);
    let written = RealFs.make_dir(dir);
    let written = written.and_then(|()| RealFs.replace(&marker, JOIN_ONLY_TEXT.as_bytes()));
    written.map_err(|source| BrokerError::Io {
        what: format!("write {}", marker.display()),
        source,
    })
}

/// Adds the cluster's further sets to the process, for as long as it serves.
pub async fn add_further_sets(node: Weak<Node>, copied: Copied) {
    let mut failed: BTreeMap<String, Instant> = BTreeMap::new();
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
        failed.retain(|_, at| at.elapsed() < RETRY);
        // Once the promoted standby is an ordinary machine, a set that is added to it stays where the operator puts it.
        let peers = first.config.peers().unwrap_or_default();
        let has_standby = first.config.standby || peers.iter().any(|peer| peer.name == STANDBY);
        let is_new = |set: &&SetMembership| {
            set.cluster_name == first.config.cluster
                && !is_known(&settings, &set.broker_name)
                && copied.includes(set)
                && (has_standby || set.is_successor)
        };
        let new = survey.sets.values().filter(is_new);
        for set in Vec::from_iter(new.filter(|set| !failed.contains_key(&set.broker_name))) {
            let serves = (node.wishes.lock().values()).any(|wish| *wish.borrow() == Wish::Serve);
            if !serves {
                return;
            }
            let name = &set.broker_name;
            match node.add_set(&own.settings_for(set, &first.config)).await {
                Ok(()) => tracing::info!(set = name, "this process copies a further set"),
                Err(refusal) => {
                    failed.insert(name.clone(), Instant::now());
                    let why = refusal.remark;
                    tracing::warn!(set = name, why, "this process cannot copy a further set");
                }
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
