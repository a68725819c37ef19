//! The name servers that `--cluster` runs beside the members of the cluster's sets. A machine that has joined later is not in the others'
//! lists. If they did not register there, its name server would give routes with a part of the sets.
//!
//! The address follows from the member's peer address. Something else may listen there, even the name server of another cluster, where a
//! registration would replace a master. So an address counts only when the member itself is registered there.
//!
//! Anybody may register a broker, so the members of sets that this process does not hold come from the peer ports. A copy of the disks
//! reaches the original machines that way. So such a member must also be registered at a name server that this process knows already.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use raftmq_proto::raft::SetMembership;
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::settings_text::host_and_port;
use tokio::sync::watch;

use super::find_set::brokers_at;
use super::queries;
use crate::set::BrokerSet;

/// The name server of a machine is so much below its peer port: 9876 for 10912.
pub const BELOW_PEER_PORT: u16 = 1036;
/// Time between two checks of the members.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The same for the sets of other processes, and the longest wait for a name server.
const SURVEY_EVERY: Duration = Duration::from_secs(2);

/// Queries the other processes for the sets of the cluster, by name.
type Survey = Box<dyn Fn() -> BoxFuture<'static, BTreeMap<String, SetMembership>> + Send + Sync>;

/// The name servers that a process has found. All its sets register at all of them: with more than three machines, a set is not on each.
#[derive(Default)]
pub struct MemberNameServers {
    /// By the set beside whose members they run.
    found: watch::Sender<BTreeMap<String, BTreeSet<String>>>,
    survey: OnceLock<Survey>,
    /// Held by the one set that follows the sets of other processes.
    surveying: tokio::sync::Mutex<()>,
}

impl MemberNameServers {
    /// Without this, only the members of the process's own sets count.
    pub fn survey_with(&self, survey: Survey) {
        self.survey.get_or_init(|| survey);
    }

    pub fn all(&self) -> BTreeSet<String> {
        self.found.borrow().values().flatten().cloned().collect()
    }

    /// Changes with [`Self::all`].
    pub fn changes(&self) -> watch::Receiver<BTreeMap<String, BTreeSet<String>>> {
        self.found.subscribe()
    }

    /// Forgets what a set has found.
    pub fn forget(&self, set: &str) {
        self.found.send_if_modified(|all| all.remove(set).is_some());
    }

    /// Follows the members of a set, and those of other processes' sets unless another set does. Never ends.
    pub async fn follow(self: Arc<Self>, set: Arc<BrokerSet>, client: RemotingClient) {
        tokio::join!(
            self.follow_own(&set, &client),
            self.follow_others(&set, &client)
        );
    }

    async fn follow_own(&self, set: &BrokerSet, client: &RemotingClient) {
        let name = set.config().name.clone();
        loop {
            let role = set.replica.role();
            let members = role.members.iter().filter(|_| !role.has_former_members());
            let members = members.map(|one| (one.peer_addr.as_str(), Some(&one.client_addr)));
            self.update(set, client, &name, members.collect()).await;
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    async fn follow_others(&self, set: &BrokerSet, client: &RemotingClient) {
        let Some(survey) = self.survey.get() else {
            return;
        };
        let _surveying = self.surveying.lock().await;
        loop {
            tokio::time::sleep(SURVEY_EVERY).await;
            let Some(mut others) = self.registered(set, client).await else {
                continue;
            };
            let held = Vec::from_iter(set.siblings().iter().map(|set| set.config().name.clone()));
            let is_held = |name: &String| held.contains(name) || *name == set.config().name;
            others.retain(|name, _| !is_held(name));
            self.found.send_if_modified(|all| {
                let before = all.len();
                all.retain(|name, _| is_held(name) || others.contains_key(name));
                all.len() != before
            });
            if others.is_empty() {
                continue;
            }
            let (memberships, mut updates) = (survey().await, Vec::new());
            for (name, membership) in &memberships {
                let Some(addrs) = others.get(name) else {
                    continue;
                };
                let members = membership.members.iter();
                let members =
                    members.map(|one| (one.peer_addr.as_str(), addrs.get(&one.client_addr)));
                updates.push(self.update(set, client, name, members.collect()));
            }
            join_all(updates).await;
        }
    }

    /// The client addresses of each set of the cluster, at the name servers known so far. None: none of them responds.
    async fn registered(
        &self,
        set: &BrokerSet,
        client: &RemotingClient,
    ) -> Option<BTreeMap<String, BTreeSet<String>>> {
        let mut name_servers = set.name_servers();
        name_servers.extend(self.all());
        let mut sets = None;
        for info in queries::cluster_infos(client, &name_servers, SURVEY_EVERY).await {
            let sets: &mut BTreeMap<_, BTreeSet<_>> = sets.get_or_insert_default();
            for (name, one) in info.broker_addr_table {
                if one.cluster == set.config().cluster {
                    let addrs = sets.entry(name).or_default();
                    addrs.extend(one.broker_addrs.into_values());
                }
            }
        }
        sets
    }

    /// Stores the name servers beside the members of the set `name`. Each member has its peer address, and its client address if it
    /// may add a name server.
    async fn update(
        &self,
        set: &BrokerSet,
        client: &RemotingClient,
        name: &str,
        members: Vec<(&str, Option<&String>)>,
    ) {
        let (found, listed) = (self.all(), set.name_servers());
        let mut now = BTreeSet::new();
        for (peer_addr, client_addr) in members {
            let Some(addr) = beside(peer_addr).filter(|addr| !listed.contains(addr)) else {
                continue;
            };
            // One that has just restarted does not have its member yet, and still counts.
            if found.contains(&addr) {
                now.insert(addr);
            } else if let Some(client_addr) = client_addr
                && (brokers_at(set, name, client, &addr).await).contains(client_addr)
            {
                now.insert(addr);
            }
        }
        self.found.send_if_modified(|all| {
            all.insert(name.to_owned(), now.clone()).unwrap_or_default() != now
        });
    }
}

/// The name servers of the set's standbys. A send that creates a topic must not wait for the link to them.
pub(crate) fn of_standbys(set: &BrokerSet) -> Vec<String> {
    let role = set.replica.role();
    let standbys = role.members.iter().filter(|member| role.is_standby(member));
    standbys.filter_map(|one| beside(&one.peer_addr)).collect()
}

fn beside(peer_addr: &str) -> Option<String> {
    let (host, port) = host_and_port(peer_addr)?;
    Some(format!("{host}:{}", port.checked_sub(BELOW_PEER_PORT)?))
}
