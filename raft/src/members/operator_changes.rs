//! Changes of the membership that an operator asks for.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::environment::clock;
use crate::error::ChangeError;
use crate::members::log_ranges::{has_only_copy, progress_of_learners};
use crate::members::membership::{
    MembershipChange, SILENT, answers, commit, final_membership, has_caught_up,
};
use crate::members::{transfer, voter_count, witness};
use crate::shared::Shared;

/// Makes a learner, by name or id, a voter.
///
/// # Errors
/// As [`ChangeError`] says.
pub async fn promote(shared: &Arc<Shared>, replica: &str) -> Result<(), ChangeError> {
    let _one_at_a_time = shared.changing.lock().await;
    let (raft, call, term) = shared.leading_in_term()?;
    let role = shared.role.borrow().clone();
    let member = role.find(replica)?;
    if role.voters.contains(&member.node_id) {
        return Ok(());
    }
    if member.standby {
        return Err(ChangeError::Refused(format!(
            "{} is a standby, which never votes: restart it without raftStandby first",
            member.name
        )));
    }
    let progress = progress_of_learners(shared, &raft, &call).await;
    match progress.get(&member.node_id) {
        Some(progress) if has_caught_up(progress) => {}
        Some(progress) if progress.contact.is_some_and(|silent| silent > SILENT) => {
            return Err(ChangeError::Refused(format!(
                "{} does not answer",
                member.name
            )));
        }
        _ => {
            return Err(ChangeError::Refused(format!(
                "{} has not caught up yet",
                member.name
            )));
        }
    }
    let settled = final_membership(shared, &raft, term)?;
    tracing::info!(name = member.name, "a learner becomes a voter");
    witness::add_voters(&raft, settled, [member.node_id].into()).await
}

/// Removes a replica or the witness, by id or name, for good. Refused when too few of the remaining voters answer for a majority. With
/// some of them silent it needs `force`. If the replica has the only copy of some messages, it needs `accepts_loss`.
///
/// # Errors
/// As [`ChangeError`] says.
pub async fn remove(
    shared: &Arc<Shared>,
    replica: &str,
    force: bool,
    accepts_loss: bool,
) -> Result<(), ChangeError> {
    let role = shared.role.borrow().clone();
    if witness::is_meant(&role, replica) {
        return witness::remove(shared).await;
    }
    if role.find(replica).is_err() && super::notes::forget(shared, replica).await? {
        return Ok(());
    }
    let member = role.find(replica)?.clone();
    if role.leads() && member.node_id == role.me.node_id {
        // Another leader has to remove this replica.
        let next = transfer::transfer(shared, None).await?;
        return Err(ChangeError::NotLeader(next));
    }
    let _one_at_a_time = shared.changing.lock().await;
    let (raft, _, term) = shared.leading_in_term()?;
    let role = shared.role.borrow().clone();
    let is_voter = role.voters.contains(&member.node_id);
    let left = role.layout().voters_without(member.node_id);
    if is_voter {
        if left.size() == 0 {
            return Err(ChangeError::Refused("it is the only voter".to_owned()));
        }
        let own = role.me.node_id;
        // A new leader serves before it has heard every voter, as just after the transfer above.
        let deadline = clock::now() + SILENT.saturating_sub(shared.lag.led_for());
        let progress = loop {
            let progress = shared.lag.progress(&raft, own);
            let alive = left.count(|id| id == own || answers(&progress, &id));
            if alive == left.size() || clock::now() >= deadline {
                break progress;
            }
            tokio::time::sleep(shared.options.heartbeat).await;
        };
        let is_alive = |id| id == own || answers(&progress, &id);
        let alive = left.count(is_alive);
        if !left.has_majority(is_alive) {
            return Err(ChangeError::Refused(format!(
                "of the {} voters that would remain only {alive} answer: nothing could be written any more",
                left.size()
            )));
        }
        if alive < left.size() && !force {
            return Err(ChangeError::Refused(format!(
                "of the {} voters that would remain only {alive} answer; force does it all the same",
                left.size()
            )));
        }
    }
    if !accepts_loss && has_only_copy(shared, member.node_id).await {
        return Err(ChangeError::Refused(format!(
            "no other reachable replica has the oldest messages of {}: make room on the others' disks so that they fetch them, \
             or give these messages up with `mqadmin removeReplica --accept-data-loss`",
            member.name
        )));
    }
    let settled = final_membership(shared, &raft, term)?;
    tracing::warn!(
        name = member.name,
        id = member.node_id,
        "a replica is removed"
    );
    // One replica needs no witness. The leader adds it again with the next replica.
    let witness = crate::log::types::witness(&settled.membership).filter(|_| is_voter);
    let witness = witness.map(|witness| witness.node_id);
    let ids: BTreeSet<u64> = witness.into_iter().chain([member.node_id]).collect();
    let (change_to, retain) = match is_voter {
        true => (MembershipChange::RemoveVoters(ids), false),
        false => (MembershipChange::RemoveNodes(ids), true),
    };
    commit(&raft, settled, change_to, retain).await?;
    if !role.is_standby(&member) {
        let others = role.members_without_standbys().count() - 1;
        voter_count::lower(shared, others).await;
    }
    Ok(())
}
