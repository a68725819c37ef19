//! A process with an empty directory gets back the sets that it held. Its settings name the sets that it was founded with.
//! Which ones were added or moved away since then, only the members of the sets say.
//!
//! [`before_start`] asks the other processes once. [`after_start`] goes on asking, because they may be down at first, and a
//! process without `raftPeers` knows none of them until it has joined a set.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Weak;
use std::time::Duration;

use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_proto::raft::{SetMember, SetMembership};
use raftmq_raft::rescue::Identity;
use raftmq_remoting::settings_text::host_and_port;
use raftmq_store::vfs::ReadOnlyFs;

use super::cluster::{ClusterLine, STANDBY};
use super::survey::Survey;
use super::{Node, NodeSettings, Wish, directories, peer_address};

/// Pause between two surveys.
const PAUSE: Duration = Duration::from_millis(500);
/// Surveys after the process has joined a set. Another process may still be starting its sets.
const SURVEYS_AS_MEMBER: u32 = 30;

/// How the sets know this process. A name alone is not enough: it is unique within one set only.
pub(super) struct Own {
    name: String,
    /// Its peer address.
    addr: String,
    /// That one, and those of the machine that it replaces.
    addrs: BTreeSet<String>,
}

impl Own {
    /// None: the process has no name or no fixed address, so no set can have kept its place.
    pub(super) fn of(settings: &NodeSettings) -> Option<Self> {
        let config = &settings.sets.first()?.config;
        let name = Some(config.self_name(false)).filter(|name| !name.is_empty())?;
        let addr = peer_address::of(config)?;
        Some(Self {
            name: name.to_owned(),
            addrs: BTreeSet::from([addr.clone()]),
            addr,
        })
    }

    /// Notes where the members are whose place this process takes in the sets of its settings.
    fn learn(&mut self, settings: &NodeSettings, survey: &Survey) {
        for set in &settings.sets {
            let members = survey.members(&set.config.name).iter();
            let named = members.filter(|member| member.name == self.name);
            let addrs = named.map(|member| member.peer_addr.clone());
            self.addrs
                .extend(addrs.filter(|addr| !survey.alive.contains(addr)));
        }
    }

    fn place_in<'a>(&self, set: &'a SetMembership) -> Option<&'a SetMember> {
        let mut members = set.members.iter();
        members.find(|member| member.name == self.name && self.addrs.contains(&member.peer_addr))
    }

    /// The sets that have a place for this process and that it does not know of, each with the settings for joining. They
    /// come in the order of their former ports, to get those again.
    fn missing(&self, settings: &NodeSettings, survey: &Survey) -> Vec<MissingSet> {
        let Some(first) = settings.sets.first() else {
            return Vec::new();
        };
        let unknown = survey.sets.values();
        let unknown = unknown.filter(|set| !is_known(settings, &set.broker_name));
        let missing = unknown.filter_map(|set| {
            let port = host_and_port(&self.place_in(set)?.client_addr).map(|(_, port)| port);
            Some(MissingSet {
                former_port: port,
                name: set.broker_name.clone(),
                settings: self.settings_for(set, &first.config),
            })
        });
        let mut missing: Vec<_> = missing.collect();
        missing.sort_by_key(|set| set.former_port);
        missing
    }

    /// The settings in which a set differs from the `first` one of this process.
    pub(super) fn settings_for(
        &self,
        set: &SetMembership,
        first: &Config,
    ) -> Vec<(String, String)> {
        let members = set.members.iter().map(|m| (&m.name, &m.peer_addr));
        let peers: BTreeMap<_, _> = members.chain([(&self.name, &self.addr)]).collect();
        let peers = peers.iter().map(|(name, addr)| format!("{name}-{addr}"));
        let mut all = vec![
            ("brokerName", set.broker_name.clone()),
            ("raftSelfId", self.name.clone()),
            ("raftPeers", peers.collect::<Vec<_>>().join(";")),
        ];
        if set.set != set.broker_name {
            all.push(("raftGroup", set.set.clone()));
        }
        if set.cluster_name != first.cluster {
            all.push(("brokerClusterName", set.cluster_name.clone()));
        }
        if set.segment_size != first.segment_size {
            all.push(("mappedFileSizeCommitLog", set.segment_size.to_string()));
        }
        let owned = |(key, value): (&str, String)| (key.to_owned(), value);
        all.into_iter().map(owned).collect()
    }
}

/// Whether the process holds a set with this name, or an operator has taken it out.
fn is_known(settings: &NodeSettings, name: &str) -> bool {
    let mut lists = settings.roots.iter().flat_map(|root| &root.held);
    lists.any(|held| held.find(name).is_some())
        || settings.sets.iter().any(|set| set.config.name == name)
}

/// A set that this process held.
struct MissingSet {
    name: String,
    former_port: Option<u16>,
    settings: Vec<(String, String)>,
}

impl MissingSet {
    fn log(&self, added: Result<(), String>) {
        let set = &self.name;
        match added {
            Ok(()) => tracing::info!(
                set,
                "this process was a member of a set, and joins it again"
            ),
            Err(why) => tracing::warn!(set, why, "a set that this process held cannot be started"),
        }
    }
}

/// Whether a set of the settings has all its voters without this process: another one has taken its place.
fn has_moved_away(config: &Config, survey: &Survey) -> bool {
    let members = survey.members(&config.name);
    let voters = members.iter().filter(|member| member.voter);
    let voters: BTreeSet<_> = voters.map(|member| &member.name).collect();
    let peers = config.peers().unwrap_or_default();
    let listed = peers.iter().filter(|peer| peer.name != STANDBY).count();
    let is_own = |member: &SetMember| member.name == config.self_name(false);
    !config.standby && listed > 0 && voters.len() >= listed && !members.iter().any(is_own)
}

/// Whether no directory of the process belongs to a set yet.
pub(super) fn is_new(settings: &NodeSettings) -> bool {
    settings.sets.iter().all(|set| {
        let identity = Identity::read(&ReadOnlyFs, Path::new(&set.config.store_dir));
        identity.is_ok_and(|identity| identity.is_none_or(|own| own.membership.is_none()))
    })
}

/// Gives a process with an empty directory the sets that have kept its place, and no others.
///
/// # Errors
/// `line` has more hosts than the running cluster was founded with.
pub async fn before_start(
    settings: &mut NodeSettings,
    line: Option<&ClusterLine>,
) -> Result<(), BrokerError> {
    // A set that lies directly in `storePathRootDir` has to open before the process can hold a second one.
    let has_list = matches!(&settings.roots[..], [root] if root.held.is_some());
    let Some(mut own) = Own::of(settings).filter(|_| has_list && is_new(settings)) else {
        return Ok(());
    };
    let survey = Survey::take(settings).await;
    own.learn(settings, &survey);
    if !survey.sets.values().any(|set| own.place_in(set).is_some()) {
        return line.map_or(Ok(()), |line| line.refuse_new_machine(&survey));
    }
    for set in own.missing(settings, &survey) {
        let added = settings.add(&set.settings);
        set.log(added.map(drop).map_err(|error| error.to_string()));
    }
    for config in settings.sets.clone().iter().map(|set| &set.config) {
        if has_moved_away(config, &survey) && settings.sets.len() > 1 {
            tracing::info!(
                set = config.name,
                "a set was moved to another process and does not start here; mqadmin moveReplica brings it back"
            );
            settings.remove(&config.name);
        }
    }
    Ok(())
}

/// Adds the sets that [`before_start`] could not learn of, to a process that has started with an empty directory.
pub(super) async fn after_start(node: Weak<Node>) {
    let running = || {
        let node = node.upgrade()?;
        let serves = node
            .wishes
            .lock()
            .values()
            .any(|wish| *wish.borrow() == Wish::Serve);
        serves.then_some(node)
    };
    let settings_now = || running().map(|node| node.settings.lock().clone());
    let Some(mut own) = node
        .upgrade()
        .and_then(|node| Own::of(&node.settings.lock()))
    else {
        return;
    };
    let mut surveys_as_member = 0;
    while surveys_as_member < SURVEYS_AS_MEMBER {
        tokio::time::sleep(PAUSE).await;
        let Some(settings) = settings_now() else {
            return;
        };
        let configs = || settings.sets.iter().map(|set| &set.config);
        let memberships: Vec<_> = configs().filter_map(directories::membership).collect();
        // The cluster is as new as this directory.
        if memberships.iter().any(|own| !own.founders.is_empty()) {
            return;
        }
        let survey = Survey::take(&settings).await;
        own.learn(&settings, &survey);
        // Until then the first set may not have opened its directory.
        if memberships.is_empty() {
            continue;
        }
        surveys_as_member += 1;
        let Some(settings) = settings_now() else {
            return;
        };
        for set in own.missing(&settings, &survey) {
            let Some(node) = running() else {
                return;
            };
            let added = node.add_set(&set.settings).await;
            set.log(added.map_err(|refusal| refusal.remark));
        }
    }
}
