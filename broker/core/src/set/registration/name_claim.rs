//! The claim of this set to its name. Name servers keep one of two sets with the same `brokerName`
//! (`namesrv/src/route_table/claims.rs`). The other one takes no new messages, because consumers would not find them.
//!
//! Such a refusal ends when the name server accepts the set, or has not repeated it for a while. Only the refusal of a set that an
//! operator has replaced is stored (`replacement.rs`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_raft::rescue::{replaced_ancestors, replaced_by};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{SetClaimHeader, extra, set_memory};
use raftmq_store::Command;

use crate::names;
use crate::set::BrokerSet;

/// The KV config with the time of the founding, ms since 1970.
const NAMESPACE: &str = "founding";
const FOUNDED_MS: &str = "timeMs";
/// A set keeps its rank through elections. After so long without a leader it counts as dead.
const LEADERLESS: Duration = Duration::from_secs(30);
/// A refusal outlasts a restart of its name server by so long. Messages accepted meanwhile would be in no route afterwards.
const REFUSAL_KEPT: Duration = Duration::from_secs(60);

/// The fields with which this replica registers. They are empty while the set follows another broker, whose name it shares.
pub fn header(set: &BrokerSet) -> SetClaimHeader {
    if set.follows() {
        return SetClaimHeader::default();
    }
    let founded_ms = set.state().kv(NAMESPACE, FOUNDED_MS);
    // A member of the replaced set may come back with an empty directory, and must not take itself for a wiped single broker.
    let former_members = replaced_ancestors(set.state())
        .into_iter()
        .map(|one| one.members);
    let members = former_members.fold(set.replica.role().members.len(), usize::max);
    SetClaimHeader {
        set_id: set.replica.cluster_id().unwrap_or_default(),
        has_leader: set.replica.had_leader_within(LEADERLESS),
        generation: set.replica.role().generation() as i64,
        has_messages: set.replica.last_stored_ms().is_some(),
        founded_ms: founded_ms.and_then(|ms| ms.parse().ok()).unwrap_or(0),
        members: members as i64,
    }
}

/// Adds the claim to a registration, with the ids of the sets that this one has replaced.
pub(crate) fn add_to(request: RemotingCommand, set: &BrokerSet) -> RemotingCommand {
    let claim = header(set);
    let request = request.with_header(&claim);
    let has_caught_up = set.replica.has_caught_up();
    let replaced = replaced_by(set.state(), &claim.set_id, has_caught_up).into_iter();
    let ids: Vec<String> = replaced.map(|one| one.cluster_id).collect();
    match ids.is_empty() {
        true => request,
        false => request.with_ext(extra::REPLACED_SETS, ids.join(",")),
    }
}

/// The command that makes these name servers forget all that they remember of a set's name.
pub fn erase_command(name_servers: &[String], name: &str) -> String {
    format!(
        "mqadmin deleteKvConfig -n '{}' -s {} -k {name}",
        name_servers.join(";"),
        set_memory::NAMESPACE
    )
}

/// The command that notes the time of the founding, for the entry that creates the system topics and groups. A set of an earlier
/// version has those and no such time, and counts as older than all that have one.
pub fn note_founding(set: &BrokerSet) -> Option<Command> {
    let state = set.state();
    let is_new = state.kv(NAMESPACE, FOUNDED_MS).is_none()
        && state.topic(names::SELF_TEST_TOPIC).is_none()
        && (names::SYSTEM_GROUPS.iter()).all(|name| state.group(name).is_none());
    is_new.then(|| Command::PutKv {
        namespace: NAMESPACE.to_owned(),
        key: FOUNDED_MS.to_owned(),
        value: set.now_ms().max(1).to_string(),
    })
}

/// The name servers that refuse this set because another one has its name.
#[derive(Default)]
pub struct NameConflicts {
    /// By name server: the address of a broker of the other set, and the time of the last refusal.
    holders: Mutex<BTreeMap<String, (String, Instant)>>,
    /// Whether there are any, for sends, which take no lock.
    any: AtomicBool,
}

impl NameConflicts {
    /// Notes the last response of a name server. `holder` is `None` unless it was such a refusal.
    pub fn note(&self, name_server: &str, holder: Option<&str>) {
        let mut holders = self.holders.lock();
        match holder {
            Some(holder) => {
                holders.insert(name_server.to_owned(), (holder.to_owned(), Instant::now()))
            }
            None => holders.remove(name_server),
        };
        let any = !holders.is_empty();
        match (self.any.swap(any, Ordering::Relaxed), any) {
            (false, true) => tracing::error!(
                name_server,
                holder,
                "another set has this brokerName: sends are refused"
            ),
            (true, false) => tracing::info!("no name server refuses this set: sends are accepted"),
            _ => {}
        }
    }

    /// Whether this name server's refusal still counts.
    pub(super) fn is_refused_at(&self, name_server: &str) -> bool {
        self.holders.lock().contains_key(name_server)
    }

    /// Notes that a name server has not responded.
    pub fn note_silence(&self, name_server: &str) {
        let refused_at = self.holders.lock().get(name_server).map(|(_, at)| *at);
        if refused_at.is_some_and(|at| at.elapsed() >= REFUSAL_KEPT) {
            self.note(name_server, None);
        }
    }

    /// Why sends are refused. `None`: they are not.
    pub fn refusal(&self) -> Option<String> {
        if !self.any.load(Ordering::Relaxed) {
            return None;
        }
        let holders = self.holders.lock();
        let (holder, _) = holders.values().next()?;
        Some(format!(
            "another set has this brokerName, with a broker at {holder}"
        ))
    }
}
