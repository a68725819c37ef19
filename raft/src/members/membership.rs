//! The membership in effect, and how the leader commits a change of it.
//!
//! The leader makes one change at a time. Each change names the membership that it follows, and the term in which the leader was seen
//! serving, because a replica can be deposed and elected again while it prepares a change.
//!
//! A node id is one above the highest that any membership of the set ever had. That number travels with the applied membership and
//! with snapshots, so no id is given twice. It is the broker id at the name servers, too.
//!
//! Changes come from replicas that join ([`admission`](super::admission)), from operators
//! ([`operator_changes`](super::operator_changes)), and from the leader itself
//! ([`automatic_changes`](super::automatic_changes)).

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::membership::{RaftMembership, RaftMembershipEdit};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload};

use crate::error::ChangeError;
use crate::log::Raft;
use crate::log::lag::FollowerProgress;
use crate::log::role::Role;
use crate::log::types::{CommittedLeaderId, LogId, Membership, TypeConfig, replicas};
use crate::options::Node;
use crate::shared::Shared;

/// Namespace of the set's own state among the KV configs.
pub const NAMESPACE: &str = "raftmq.set";
/// Longest wait for a change to be committed.
const COMMIT: Duration = Duration::from_secs(10);
/// A member that was silent for so long may be replaced under its name.
pub const SILENT: Duration = Duration::from_secs(3);
/// A learner that lags by less has caught up.
pub const CAUGHT_UP: Duration = Duration::from_secs(1);

/// A change of the membership, for openraft.
pub type MembershipChange = ChangeMembers<u64, Node>;

/// The membership in effect, committed and applied here.
pub struct AppliedMembership {
    pub membership: Membership,
    /// The next node id.
    pub next_id: u64,
    log_id: Option<LogId>,
    /// The only term in which it may be changed.
    term: u64,
}

/// Lets openraft append a membership only in this term, and directly after the membership at `previous`.
fn preconditions(term: u64, previous: Option<LogId>) -> [Precondition<TypeConfig>; 2] {
    [
        Precondition::CommittedLeaderId {
            committed_leader_id: CommittedLeaderId::new(term),
        },
        Precondition::LastMembershipLogId {
            last_membership_log_id: previous,
        },
    ]
}

/// The membership in effect, for a leader that was seen serving in `term`. It may be joint, as long as an earlier change is not finished.
///
/// # Errors
/// [`ChangeError::Busy`]: it is not applied here yet.
pub fn applied_membership(
    shared: &Shared,
    raft: &Raft,
    term: u64,
) -> Result<AppliedMembership, ChangeError> {
    let metrics = raft.metrics();
    let seen = metrics.borrow_watched();
    let stored = &seen.membership_config;
    let at = *stored.log_id();
    if at.map(|id| id.index) > shared.applied.applied().map(|mark| mark.index) {
        return Err(ChangeError::Busy);
    }
    let membership = stored.membership().clone();
    drop(seen);
    let own = membership.nodes().map(|(id, _)| *id).max().unwrap_or(0);
    let ever = shared.applied.member(0).map_or(0, |(ever, _)| ever);
    Ok(AppliedMembership {
        membership,
        next_id: own.max(ever) + 1,
        log_id: at,
        term,
    })
}

/// As [`applied_membership`], when no change is under way: another change would finish a joint membership in passing.
///
/// # Errors
/// [`ChangeError::Busy`]: a change is not finished.
pub fn final_membership(
    shared: &Shared,
    raft: &Raft,
    term: u64,
) -> Result<AppliedMembership, ChangeError> {
    let applied = applied_membership(shared, raft, term)?;
    match applied.membership.get_joint_config().len() {
        0 | 1 => Ok(applied),
        _ => Err(ChangeError::Busy),
    }
}

/// Whether a role shows the final membership.
pub fn is_final(shared: &Shared, raft: &Raft, role: &Role) -> bool {
    final_membership(shared, raft, role.term).is_ok_and(|applied| {
        let ids: Vec<u64> = replicas(&applied.membership).map(|(id, _)| *id).collect();
        ids.into_iter().eq(role.members.iter().map(|m| m.node_id))
    })
}

/// Commits a change. With `retain`, voters that are removed stay as learners.
///
/// # Errors
/// [`ChangeError::Unknown`]: it is not committed in time, or another leader may commit it.
pub async fn commit(
    raft: &Raft,
    before: AppliedMembership,
    change: MembershipChange,
    retain: bool,
) -> Result<(), ChangeError> {
    match tokio::time::timeout(COMMIT, append(raft, before, change, retain)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(ChangeError::Unknown(format!(
            "the membership did not change: {error}"
        ))),
        Err(_) => Err(ChangeError::Unknown(
            "the change of the membership is not committed yet".to_owned(),
        )),
    }
}

/// Every change of the voters passes through a joint membership. openraft would add or remove a single voter with one entry, but the
/// rules of the lease, of pairs and of the witness rely on a majority of the old voters having the change.
async fn append(
    raft: &Raft,
    before: AppliedMembership,
    change: MembershipChange,
    retain: bool,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (old, mut previous) = (&before.membership, before.log_id);
    let new = change.clone().apply(old, retain)?;
    if new.get_joint_config().last() != old.get_joint_config().last() {
        let conditions = preconditions(before.term, previous);
        let joint = raft.append_membership(old.joint_with(&new), EntryPayload::Blank, conditions);
        previous = Some(joint.await?.log_id);
    }
    // On the joint membership the same change yields the final one. `append_membership` would refuse a member's new address.
    raft.change_membership_if(change, retain, preconditions(before.term, previous))
        .await?;
    Ok(())
}

/// Whether a member has answered within [`SILENT`].
pub fn answers(progress: &BTreeMap<u64, FollowerProgress>, id: &u64) -> bool {
    progress.get(id).is_some_and(|r| r.silent_for() < SILENT)
}

/// Whether a learner may become a voter.
pub fn has_caught_up(progress: &FollowerProgress) -> bool {
    progress.matched > 0 && progress.lag < CAUGHT_UP && progress.silent_for() < CAUGHT_UP
}
