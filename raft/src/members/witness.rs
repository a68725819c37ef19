//! Adds, replaces and removes the witness of a set.
//!
//! A set has a witness only beside two voting replicas, and never two witnesses. The leader adds one that its settings name. From
//! then on the membership says which one it is, by its address and the incarnation of its directory. The leader replaces it only
//! when it is silent and another one responds at the address of the settings, such as the same process with an empty directory,
//! or when an operator has named another one for the whole set.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raftmq_store::version;

use crate::error::ChangeError;
use crate::log::Raft;
use crate::log::lag::FollowerProgress;
use crate::log::role::Role;
use crate::log::types::{self, voting_replicas};
use crate::members::membership::{
    AppliedMembership, MembershipChange, SILENT, answers, commit, final_membership, has_caught_up,
};
use crate::members::promises::SETTINGS_NAMESPACE;
use crate::members::{controllers, upgrade};
use crate::options::{Node, WitnessNode};
use crate::shared::Shared;
use crate::wire::Call;

/// The name by which operators and metrics know the witness.
pub const WITNESS_NAME: &str = "witness";
/// Longest incarnation that is accepted from a witness, bytes.
const MAX_INCARNATION: usize = 64;

type Progress = BTreeMap<u64, FollowerProgress>;

/// The state of a set's witness.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WitnessStatus {
    /// The witness in the membership.
    pub node: WitnessNode,
    /// The node ids of the replicas for which it votes, or why it gives no response.
    pub sync_state_set: Result<Vec<u64>, String>,
    /// It has heard a leader within the election timeout.
    pub has_leader: bool,
}

/// Asks the witness for its record.
pub async fn status(shared: &Shared, call: &Call, role: &Role) -> Option<WitnessStatus> {
    let node = role.witness.clone()?;
    let record = shared.witness.read_record(call, &node).await;
    let has_leader = record.as_ref().is_ok_and(|record| record.has_leader);
    let sync_state_set = match record {
        Ok(record) => Ok(record.sync_state_set.unwrap_or_default().replicas),
        Err(status) => Err(status.message().to_owned()),
    };
    Some(WitnessStatus {
        node,
        sync_state_set,
        has_leader,
    })
}

/// Makes the change of the witness that is due, and returns whether it has tried one. The caller holds [`Shared::changing`].
pub async fn adjust(shared: &Shared, raft: &Raft, term: u64, progress: &Progress) -> bool {
    let Ok(before) = final_membership(shared, raft, term) else {
        return false;
    };
    let change = match next_change(shared, &before, progress).await {
        Ok(change) => {
            shared.witness_problem.lock().take();
            change
        }
        Err(why) => {
            if shared.witness_problem.lock().replace(why.clone()).as_ref() != Some(&why) {
                tracing::warn!(why, "the set does not get the witness of its settings yet");
            }
            None
        }
    };
    let Some(change) = change else {
        return false;
    };
    if let Err(error) = commit(raft, before, change, false).await {
        tracing::warn!(%error, "the witness of the set has not changed");
    }
    true
}

/// # Errors
/// Why the witness of the settings cannot be added.
async fn next_change(
    shared: &Shared,
    before: &AppliedMembership,
    progress: &Progress,
) -> Result<Option<MembershipChange>, String> {
    let membership = &before.membership;
    let present = types::witness(membership);
    if let Some(id) = present.as_ref().map(|witness| witness.node_id)
        && !membership.voter_ids().any(|voter| voter == id)
    {
        // A leader that finishes another one's change may keep the former voters as learners.
        return Ok(Some(MembershipChange::RemoveNodes([id].into())));
    }
    let listed = controllers::listed(&shared.policy.read());
    let Some(first) = listed.first().cloned() else {
        return Ok(None);
    };
    let voters: BTreeSet<u64> = voting_replicas(membership).collect();
    let is_ready = |id: &u64| progress.get(id).is_some_and(has_caught_up);
    let Some(present) = present else {
        let mut learners = types::replicas(membership).filter(|(id, _)| !voters.contains(*id));
        let second = learners.find(|(id, node)| !node.standby && is_ready(id));
        let mut added = match (voters.len(), second) {
            (1, Some((id, node))) => BTreeMap::from([(*id, node.clone())]),
            (2, _) => BTreeMap::new(),
            _ => return Ok(None),
        };
        if !has_version(shared)? {
            return Ok(None);
        }
        let addrs = controllers::by_preference(listed, membership).await;
        added.insert(before.next_id, first_responding(shared, addrs).await?);
        return Ok(Some(MembershipChange::AddVoters(added)));
    };
    // The replicas' files may differ, so only a setting of the whole set moves a witness that works.
    let of_set = shared.store.state.kv(SETTINGS_NAMESPACE, "raftWitness");
    let own = shared.role.borrow().me.node_id;
    let is_moved = first != present.addr
        && of_set.as_ref() == Some(&first)
        && voters.iter().all(|id| *id == own || is_ready(id));
    if shared.lag.led_for() < SILENT || answers(progress, &present.node_id) && !is_moved {
        return Ok(None);
    }
    // A set that has the first controller keeps it over a restart, even on a replica's machine.
    let addr = match first == present.addr {
        true => first,
        false => controllers::by_preference(listed, membership)
            .await
            .remove(0),
    };
    let (id, found) = (present.node_id, node_at(shared, addr).await?);
    // The next round adds the new one. One that has moved is added again, too.
    let is_other = (found.incarnation, found.peer_addr) != (present.incarnation, present.addr);
    Ok(is_other.then(|| MembershipChange::RemoveVoters([id].into())))
}

/// Whether the set's version allows a witness. False: the leader is about to raise it.
fn has_version(shared: &Shared) -> Result<bool, String> {
    match upgrade::require(shared, "witness", version::WITNESS) {
        Ok(()) => Ok(true),
        Err(ChangeError::Busy) => Ok(false),
        Err(refusal) => Err(refusal.to_string()),
    }
}

async fn first_responding(shared: &Shared, addrs: Vec<String>) -> Result<Node, String> {
    let mut failures = Vec::new();
    for addr in addrs {
        match node_at(shared, addr).await {
            Ok(node) => return Ok(node),
            Err(why) => failures.push(why),
        }
    }
    Err(failures.join(" "))
}

/// The witness that responds at an address, as a member.
async fn node_at(shared: &Shared, addr: String) -> Result<Node, String> {
    let response = shared.witness.identify(&addr, Default::default()).await;
    let incarnation = response
        .map_err(|s| controllers::silent(&addr, &s))?
        .incarnation;
    if !(1..=MAX_INCARNATION).contains(&incarnation.len()) {
        return Err(format!("the response from {addr} is invalid"));
    }
    Ok(Node {
        peer_addr: addr,
        incarnation,
        witness: true,
        ..Node::default()
    })
}

/// Makes learners voters. They take the place of the witness.
///
/// # Errors
/// As [`commit`].
pub async fn add_voters(
    raft: &Raft,
    before: AppliedMembership,
    ids: BTreeSet<u64>,
) -> Result<(), ChangeError> {
    let add = MembershipChange::AddVoterIds(ids);
    let Some(witness) = types::witness(&before.membership) else {
        return commit(raft, before, add, true).await;
    };
    let remove = MembershipChange::RemoveVoters([witness.node_id].into());
    let both = MembershipChange::Batch(vec![add, remove]);
    commit(raft, before, both, false).await
}

/// Whether an operator means the witness by this name or node id.
pub fn is_meant(role: &Role, name: &str) -> bool {
    let is_it = |witness: &WitnessNode| name == WITNESS_NAME || name.parse() == Ok(witness.node_id);
    role.member(name).is_none() && role.witness.as_ref().is_some_and(is_it)
}

/// Removes the witness for an operator.
///
/// # Errors
/// [`ChangeError::Refused`]: the leader would add it again, or the set could not commit without it.
pub async fn remove(shared: &Arc<Shared>) -> Result<(), ChangeError> {
    let _one_at_a_time = shared.changing.lock().await;
    let (raft, call, term) = shared.leading_in_term()?;
    let before = final_membership(shared, &raft, term)?;
    let Some(witness) = types::witness(&before.membership) else {
        return Ok(());
    };
    let refuse = |why: &str| Err(ChangeError::Refused(why.to_owned()));
    if shared.policy.read().witness.is_some() {
        return refuse("the leader's settings name a witness, so it would be added again");
    }
    let progress = shared.lag.progress(&raft, call.from);
    let keeps_up = |id: u64| id == call.from || progress.get(&id).is_some_and(has_caught_up);
    if !voting_replicas(&before.membership).all(keeps_up) {
        return refuse("the other replica is not in sync: nothing could be written any more");
    }
    let change = MembershipChange::RemoveVoters([witness.node_id].into());
    commit(&raft, before, change, false).await
}
