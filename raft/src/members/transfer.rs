//! Transfers leadership to another voter. Clients notice a pause of some ten milliseconds.
//!
//! ```text
//! ask the target        refused, without any change, unless it answers, may lead, and lags by little
//! pause proposals       new proposals wait; appended entries are committed and answered
//! wait                  until the target has persisted the last entry of this leader
//! suspend the lease     from here on this leader answers nothing
//! tell the target       it campaigns at once, and the other voters may ignore the lease
//! resume                the waiting proposals are returned, to be forwarded to the new leader
//! ```
//!
//! In a pair the target has no vote. Before it is told to campaign, one change of the membership makes it the only voter, and
//! the leader its slave.
//!
//! The leader does not use openraft's own transfer, which recovers from a dead target only by its election timer, and that timer is
//! usually off ([`super::campaign`]). Once it has called the target, the leader must not continue in the same term: the target may
//! campaign late and be elected, while this leader trusts a lease that the other voters ignore. So after a failure it ends its term,
//! and a new election follows.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::raft::VoteRequest;
use raftmq_proto::raft as pb;

use crate::environment::Net;
use crate::environment::clock;
use crate::error::ChangeError;
use crate::health::{describe, judge};
use crate::log::Raft;
use crate::log::role::Role;
use crate::log::types::{LeaderId, TypeConfig, Vote, log_id};
use crate::members::campaign::NOBODY;
use crate::members::leader_policy::{self, TransferMotive};
use crate::members::log_ranges::{self, MemberLog};
use crate::members::membership::{MembershipChange, commit, final_membership};
use crate::options::Member;
use crate::shared::Shared;
use crate::wire::dial::{ask_status, dial};
use crate::wire::{self, Call};

/// Longest wait for another replica's answer.
const ANSWER: Duration = Duration::from_millis(300);
/// A target that lags by more is refused: writes would have to wait until it has caught up.
const MOST_LAG: Duration = Duration::from_millis(500);
/// Longest wait until entries in flight are answered and the target has caught up.
const FINISH: Duration = Duration::from_millis(1500);
/// How often that is checked.
const LOOK: Duration = Duration::from_millis(1);

/// Resumes proposals and the lease when it is dropped.
struct Paused<'a>(&'a Shared);

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        self.0.lease.suspend(false);
        self.0.proposer.pause(false);
    }
}

/// Transfers leadership to a voter, by node id or name. `None`: to the best voter. Returns the new
/// leader.
///
/// # Errors
/// [`ChangeError::Refused`] with the reason: nothing has changed. [`ChangeError::Unknown`]: the target was told to
/// campaign, and this replica did not see it elected. The term has ended, and an election follows.
pub async fn transfer(shared: &Arc<Shared>, to: Option<&str>) -> Result<Member, ChangeError> {
    let _one_at_a_time = shared.changing.lock().await;
    transfer_locked(shared, to, false).await
}

/// Gives up the leadership of a sick machine. If no transfer succeeds, and the others can elect a healthy leader, it ends its term.
/// That is a fail-over, which may lose the asynchronous backlog. Returns the new leader after a transfer.
///
/// # Errors
/// As [`transfer`].
pub async fn step_down(shared: &Arc<Shared>, raft: &Raft) -> Result<Option<Member>, ChangeError> {
    let _one_at_a_time = shared.changing.lock().await;
    let term = shared.role.borrow().term;
    if !may_force(shared, term) {
        if election_needs_hanging_disk(shared, raft) {
            return Err(ChangeError::Refused(
                "an election would need the vote of this replica, which its disk may not store"
                    .to_owned(),
            ));
        }
        return transfer_locked(shared, None, false).await.map(Some);
    }
    shared.proposer.pause(true);
    let _resumes = Paused(shared);
    // Without new entries, followers behind a bad link may catch up.
    let deadline = clock::now() + FINISH;
    while !(shared.proposer.is_drained() && shared.lease.is_valid()) && clock::now() < deadline {
        tokio::time::sleep(LOOK).await;
    }
    let error = match transfer_locked(shared, None, true).await {
        Err(error @ (ChangeError::Refused(_) | ChangeError::NoLeader))
            if may_force(shared, term) =>
        {
            error
        }
        other => return other.map(Some),
    };
    shared.lease.suspend(true);
    let messages_at_risk = shared.proposer.async_backlog.messages();
    tracing::warn!(%error, messages_at_risk, "this sick leader steps down without a transfer");
    // No target is campaigning, and a later term would depose the next leader.
    leave_term(shared, raft, term, term + 1).await;
    Ok(None)
}

fn election_needs_hanging_disk(shared: &Shared, raft: &Raft) -> bool {
    let role = shared.role.borrow().clone();
    let others = shared.lag.progress(raft, role.me.node_id);
    let responds = |id| {
        others
            .get(&id)
            .is_some_and(|one| one.silent_for() < shared.options.election_max)
    };
    shared.eligibility.health.own_report().symptom() == pb::Symptom::DiskHangs
        && !role.layout().voters().has_majority(responds)
}

/// Whether this replica leads in `term`, is evidently sick, and is not needed for an election.
fn may_force(shared: &Shared, term: u64) -> bool {
    let role = shared.role.borrow().clone();
    let (me, reports) = (
        role.me.node_id,
        shared.eligibility.health.reports(&role.voters),
    );
    let can_elect = |id| id != me && reports.get(&id).is_some_and(|report| report.may_lead);
    role.leads()
        && role.term == term
        && role.settled
        && role.layout().voters().has_majority(can_elect)
        && judge::is_evident(&reports, me)
}

/// Returns the other voters in the order of the policy, and by their lag among equals.
async fn ranked(
    shared: &Shared,
    raft: &Raft,
    call: &Call,
    role: &Role,
    motive: TransferMotive,
) -> Vec<Member> {
    let progress = shared.lag.progress(raft, call.from);
    let is_other_voter =
        |one: &&Member| one.node_id != call.from && role.voters.contains(&one.node_id);
    let mut voters = Vec::from_iter(role.members.iter().filter(is_other_voter));
    voters.sort_by_key(|one| {
        progress
            .get(&one.node_id)
            .map_or((Duration::MAX, 0), |r| (r.lag, u64::MAX - r.matched))
    });
    let logs = voters.iter().map(|&member| async {
        // A dead voter must not delay the transfer.
        match progress
            .get(&member.node_id)
            .is_some_and(|one| one.silent_for() < MOST_LAG)
        {
            true => log_ranges::of_member(shared, call, member, true).await,
            false => MemberLog {
                member: member.clone(),
                voter: true,
                ..MemberLog::default()
            },
        }
    });
    let logs = join_all(Vec::from_iter(logs)).await;
    let best = leader_policy::successors(&log_ranges::as_leader(shared), &logs, motive);
    best.into_iter().map(|log| log.member.clone()).collect()
}

/// With `is_paused`, the caller has paused the proposals, and resumes them.
async fn transfer_locked(
    shared: &Arc<Shared>,
    to: Option<&str>,
    is_paused: bool,
) -> Result<Member, ChangeError> {
    let role = shared.role.borrow().clone();
    let (raft, call, term) = match shared.core.get() {
        // Such a leader never has a lease, and needs none to hand over.
        Some((raft, call)) if role.serving && role.is_leaving_leader() => {
            (raft.clone(), call.clone(), role.term)
        }
        _ => shared.leading_in_term()?,
    };
    let (eligibility, health) = (&shared.eligibility, &shared.eligibility.health);
    // A replica that gives up leading itself gets the leadership only from one that is sick or may not lead at all.
    let may_stay = to.is_none()
        && eligibility.gives_up_leading()
        && eligibility.why_not_lead().is_none()
        && health.demoted() != Some(call.from);
    let candidates: Vec<Member> = match to {
        Some(wanted) => {
            let found = role.find(wanted)?;
            if found.node_id == role.me.node_id {
                return Ok(found.clone());
            }
            if !role.voters.contains(&found.node_id) && !role.is_pair_master() {
                return Err(ChangeError::Refused(format!(
                    "{} is not a voter",
                    found.name
                )));
            }
            if let Some((_, symptom)) = health
                .sick()
                .filter(|_| health.demoted() == Some(found.node_id))
            {
                return Err(ChangeError::Refused(format!(
                    "{} is sick: {}",
                    found.name,
                    describe(symptom)
                )));
            }
            vec![found.clone()]
        }
        None if may_stay => ranked(shared, &raft, &call, &role, TransferMotive::Drained).await,
        None => ranked(shared, &raft, &call, &role, TransferMotive::Leaves).await,
    };
    let nobody = if role.voters.len() > 1 {
        "the other voter is sick"
    } else {
        "there is no other voter"
    };
    let mut refused = ChangeError::Refused(nobody.to_owned());
    for target in &candidates {
        let _resumes = (!is_paused).then(|| Paused(shared));
        match to_one(shared, &raft, &call, term, target, !may_stay).await {
            Ok(()) => return Ok(target.clone()),
            Err(error @ ChangeError::Refused(_)) => refused = error,
            Err(error) => return Err(error),
        }
    }
    Err(refused)
}

/// The caller resumes the proposals and the lease.
async fn to_one(
    shared: &Arc<Shared>,
    raft: &Raft,
    call: &Call,
    term: u64,
    target: &Member,
    also_unwilling: bool,
) -> Result<(), ChangeError> {
    let refuse = |why: String| ChangeError::Refused(format!("{}: {why}", target.name));
    let stands = ask_status(
        &shared.environment.net,
        &target.peer_addr,
        target.node_id,
        call,
        ANSWER,
    )
    .await;
    let stands = stands.map_err(|s| refuse(format!("does not answer ({})", s.message())))?;
    if !stands.restriction.is_empty() {
        return Err(refuse(format!("may not lead: {}", stands.restriction)));
    }
    if stands.lacks_access_control {
        let why = "its settings lack the access control of the set, so it would serve no client";
        return Err(refuse(why.to_owned()));
    }
    if stands.gives_up_leading && !also_unwilling {
        return Err(refuse("an operator empties its process".to_owned()));
    }
    let lag = || {
        let progress = shared.lag.progress(raft, call.from);
        progress.get(&target.node_id).map(|r| (r.lag, r.matched))
    };
    match lag() {
        Some((lag, _)) if lag <= MOST_LAG => {}
        Some((lag, _)) => return Err(refuse(format!("lags by {} ms", lag.as_millis()))),
        None => return Err(refuse("is not replicated to".to_owned())),
    }

    let began = clock::now();
    shared.proposer.pause(true);
    let deadline = began + FINISH;
    let mut last = loop {
        let last = shared.store.log.bounds().1;
        let has_it = lag().is_some_and(|(_, matched)| last.is_none_or(|l| matched >= l.index));
        if has_it && shared.proposer.is_drained() && shared.proposer.in_sync.is_empty() {
            break last;
        }
        if clock::now() >= deadline {
            return Err(refuse("did not catch up in time".to_owned()));
        }
        tokio::time::sleep(LOOK).await;
    };

    let vote = raft.with_raft_state(|state| *state.vote_ref()).await;
    let vote = vote.map_err(|e| ChangeError::Unknown(e.to_string()))?;
    if vote != Vote::new_committed(term, call.from) {
        return Err(ChangeError::NoLeader);
    }
    let swaps = !shared.role.borrow().voters.contains(&target.node_id);
    let members = swaps
        .then(|| final_membership(shared, raft, term))
        .transpose()?;
    shared.lease.suspend(true);
    // From here on the term ends, whether the transfer succeeds or not.
    if let Some(members) = members {
        let swap = MembershipChange::ReplaceAllVoters([target.node_id].into());
        if let Err(error) = commit(raft, members, swap, true).await {
            close_term(shared, raft, term).await;
            return Err(error);
        }
        last = shared.store.log.bounds().1;
    }
    let told = tell(
        &shared.environment.net,
        target,
        call,
        &vote,
        last.map(|l| log_id(l.term, l.index)),
    )
    .await;
    let mut role = shared.role.subscribe();
    let elected = role.wait_for(|role| {
        let leader = role.leader.as_ref().map(|l| l.node_id);
        role.term > vote.leader_id.term && leader.is_some_and(|id| id != call.from)
    });
    let patience = shared.options.election_max * 2;
    if told.is_ok() && matches!(tokio::time::timeout(patience, elected).await, Ok(Ok(_))) {
        tracing::info!(
            to = target.name,
            paused_ms = clock::since(began).as_millis() as u64,
            "leadership is handed over"
        );
        return Ok(());
    }
    close_term(shared, raft, term).await;
    let why = told
        .err()
        .unwrap_or_else(|| "it was not elected".to_owned());
    tracing::warn!(to = target.name, why, "leadership was not handed over");
    Err(ChangeError::Unknown(format!("{}: {why}", target.name)))
}

/// Tells the target to campaign now.
async fn tell(
    net: &Net,
    target: &Member,
    call: &Call,
    vote: &Vote,
    last: Option<crate::log::types::LogId>,
) -> Result<(), String> {
    let call = Call {
        to: target.node_id,
        ..call.clone()
    };
    let message = pb::TransferRequest {
        from: Some(wire::vote_to(vote)),
        to: target.node_id,
        last: last.as_ref().map(wire::id_to),
    };
    let said = |s: tonic::Status| s.message().to_owned();
    let message = call.sign(message).map_err(said)?;
    let mut client = dial(net, &target.peer_addr, ANSWER).await.map_err(said)?;
    let answer = client.transfer_leader(message).await.map_err(said)?;
    match answer.into_inner().refused {
        refused if refused.is_empty() => Ok(()),
        refused => Err(refused),
    }
}

/// Ends the term in which the other voters may ignore the lease of this leader. Returns when this replica knows that it
/// no longer leads in that term.
///
/// It moves to a later term than the target may have begun, without a vote for any replica. That deposes this leader,
/// and it campaigns again after its election timeout. The vote names no replica, because openraft treats a vote for a
/// replica as a vote by that replica.
pub(super) async fn close_term(shared: &Shared, raft: &Raft, term: u64) {
    leave_term(shared, raft, term, term + 2).await;
}

async fn leave_term(shared: &Shared, raft: &Raft, term: u64, next_term: u64) {
    let beyond = Vote {
        leader_id: LeaderId {
            term: next_term,
            voted_for: NOBODY,
        },
        committed: false,
    };
    let mut role = shared.role.subscribe();
    loop {
        // If an entry is appended in between, the vote is refused, and the loop repeats it.
        let last = shared.store.log.bounds().1;
        let last = last.map(|l| log_id(l.term, l.index));
        let mut request = VoteRequest::<TypeConfig>::new(beyond, last);
        // This overrides the lease of this term only, and not a promise to a successor.
        request.leadership_transfer_from = Some(Vote::new_committed(term, *raft.node_id()));
        if let Err(error) = raft.vote(request).await {
            tracing::warn!(%error, "the core has ended");
            return;
        }
        let deposed = role.wait_for(|role| role.term > term || !role.leads());
        match tokio::time::timeout(shared.options.heartbeat, deposed).await {
            Ok(_) => return,
            Err(_) => continue,
        }
    }
}

/// Ends the term as after a failed transfer. `late`: a target that campaigns late.
#[cfg(test)]
pub async fn abandon(shared: &Arc<Shared>, late: Option<&Member>) {
    let Ok((raft, call)) = shared.leading() else {
        return;
    };
    let Ok(vote) = raft.with_raft_state(|state| *state.vote_ref()).await else {
        return;
    };
    let last = shared.store.log.bounds().1.map(|l| log_id(l.term, l.index));
    if let Some(target) = late {
        let _ = tell(&shared.environment.net, target, &call, &vote, last).await;
    }
    close_term(shared, &raft, vote.leader_id.term).await;
    if let Some(target) = late {
        let _ = tell(&shared.environment.net, target, &call, &vote, last).await;
    }
}
