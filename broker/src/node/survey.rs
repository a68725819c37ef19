//! Asks the other processes for the sets of the cluster and their members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_proto::raft::{SetList, SetMember, SetMembership};
use raftmq_raft::rescue::list_sets;
use tokio::time::timeout;

use super::{Node, NodeSettings, directories, peer_address};

/// Processes that are asked in one survey.
const MAX_PROCESSES: usize = 64;
/// Longest wait for the connection and the response together.
const ANSWER: Duration = Duration::from_secs(3);

/// See the module's text.
#[derive(Default)]
pub struct Survey {
    /// By `brokerName`. Where the responses differ, a set has the members of all of them.
    pub sets: BTreeMap<String, SetMembership>,
    /// The peer addresses that have answered.
    pub alive: BTreeSet<String>,
}

impl Survey {
    /// Asks the other replicas of the process's sets, and then the members that they name.
    pub async fn take(settings: &NodeSettings) -> Self {
        let mut survey = Self::default();
        // The start of the sets reports a secret that cannot be read.
        let Some(Ok(secret)) = settings.sets.first().map(|set| set.config.peer_secret()) else {
            return survey;
        };
        let (mut asked, mut known) = (BTreeSet::new(), BTreeSet::<String>::new());
        let (mut stored, mut own_ids) = (BTreeSet::<String>::new(), BTreeSet::<String>::new());
        for config in settings.sets.iter().map(|set| &set.config) {
            asked.extend(peer_address::of(config));
            let listed = config.peers().unwrap_or_default();
            known.extend(listed.into_iter().map(|peer| peer.addr));
            if let Some(own) = directories::membership(config) {
                stored.extend(own.members.into_iter().map(|(_, member)| member.peer_addr));
                own_ids.insert(own.cluster_id);
            }
        }
        // While a replica copies the log, its directory lists former members. They may belong to another cluster now.
        stored.retain(|addr| !known.contains(addr));
        known.extend(stored.iter().cloned());
        let is_foreign = |list: &SetList| {
            let ids = || list.held.iter().filter_map(|set| set.cluster_id.as_ref());
            ids().next().is_some() && !ids().any(|id| own_ids.contains(id))
        };
        loop {
            let room = MAX_PROCESSES.saturating_sub(asked.len());
            let next: Vec<String> = known.difference(&asked).take(room).cloned().collect();
            if next.is_empty() {
                return survey;
            }
            let ask = |addr| timeout(ANSWER, list_sets(addr, secret.as_ref(), false));
            let responses = join_all(next.iter().map(String::as_str).map(ask)).await;
            for (addr, response) in next.iter().zip(responses) {
                let list = response.ok().and_then(Result::ok);
                survey.alive.extend(list.is_some().then(|| addr.clone()));
                let list = list.filter(|list| !(stored.contains(addr) && is_foreign(list)));
                let sets = list.map(|list| list.memberships);
                for set in sets.into_iter().flatten() {
                    known.extend(set.members.iter().map(|member| member.peer_addr.clone()));
                    survey.add(set);
                }
            }
            asked.extend(next);
        }
    }

    fn add(&mut self, mut set: SetMembership) {
        let members = std::mem::take(&mut set.members);
        let known = self.sets.entry(set.broker_name.clone()).or_insert(set);
        for member in members {
            if !known.members.contains(&member) {
                known.members.push(member);
            }
        }
    }

    /// The members of a set. There are none if nobody knows it.
    pub fn members(&self, set: &str) -> &[SetMember] {
        self.sets.get(set).map_or(&[], |set| &set.members)
    }
}

/// The sets that the other processes of a running one report, by `brokerName`.
pub(super) async fn sets_of_cluster(node: Weak<Node>) -> BTreeMap<String, SetMembership> {
    let Some(settings) = node.upgrade().map(|node| node.settings.lock().clone()) else {
        return BTreeMap::new();
    };
    Survey::take(&settings).await.sets
}
