//! What a leader does twice a second: it logs members that lag, changes the membership when necessary, raises the set's
//! version, and hands leadership to the preferred replica.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raftmq_proto::raft::StandingRequest;

use crate::environment::clock;
use crate::error::ChangeError;
use crate::log::Raft;
use crate::log::lag::FollowerProgress;
use crate::log::role::{HandOver, Role};
use crate::members::hand_over::{Preferred, RESTART_WINDOW};
use crate::members::{
    automatic_changes, leader_policy, log_ranges, promises, secret_comments, transfer, upgrade,
    voter_count,
};
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::{ask_standing, dial};

/// Time between two rounds.
const MEMBERSHIP: Duration = Duration::from_millis(500);
/// Pause between two attempts to raise the set's version.
const UPGRADE: Duration = Duration::from_secs(5);
/// Members that lag by so much, or are silent for so long, are logged.
const LAGGING: Duration = Duration::from_secs(5);
/// A set without a leader for so long is logged.
const NO_MASTER: Duration = Duration::from_secs(3);
/// Longest wait for the replica that should lead.
const ANSWER: Duration = Duration::from_millis(300);

/// Finishes the change that takes this leader's vote, and hands over: openraft would let a learner go on leading.
async fn leave(shared: &Arc<Shared>, raft: &Raft, term: u64, is_overdue: bool) {
    if !automatic_changes::finish(shared, raft).await {
        return;
    }
    match transfer::transfer(shared, None).await {
        Ok(_) => {}
        Err(ChangeError::Refused(_) | ChangeError::NoLeader) if is_overdue => {
            // A slave that leads could neither serve without its master nor be promoted. If the master returns without the
            // final membership, this replica is still a voter of the committed one, and is elected again.
            let _one_at_a_time = shared.changing.lock().await;
            transfer::close_term(shared, raft, term).await;
        }
        Err(error) => tracing::warn!(%error, "leadership is not transferred to the new master yet"),
    }
}

/// Runs for the life of the replica.
pub async fn run(shared: Arc<Shared>, raft: Raft, call: Call) {
    let own = call.from;
    let mut led = false;
    // It has restarted, and has neither known another leader nor ended a leadership since.
    let mut may_be_first = shared.store.log.bounds().1.is_some();
    let mut preferred = Preferred::default();
    let mut lagging: Vec<u64> = Vec::new();
    let mut unserved = clock::now();
    let (mut told, mut told_few) = (false, false);
    let (mut upgrading, mut told_upgrade) = (None, None);
    loop {
        tokio::time::sleep(MEMBERSHIP).await;
        let role = shared.role.borrow().clone();
        promises::apply(&shared);
        secret_comments::apply(&shared);
        // Followers log this, too.
        let has_master = match role.leads() {
            true => shared.lease.is_valid(),
            false => shared.eligibility.has_heard_leader(NO_MASTER),
        };
        if has_master {
            if told {
                tracing::info!("the set has a master again");
            }
            (unserved, told) = (clock::now(), false);
        } else if !told && !role.removed && clock::since(unserved) >= NO_MASTER {
            told = true;
            tracing::warn!(
                leads = role.leads(),
                "no master with a majority: nothing can be written"
            );
        }
        if role.leads() && !led {
            let take_overs = &shared.environment.process.take_overs;
            take_overs.note(&shared.options.set, clock::now());
        }
        let has_led = led;
        led = role.leads();
        may_be_first &= led || !(has_led || has_master);
        if !led {
            preferred = Preferred::default();
            lagging.clear();
        }
        if role.is_leaving_leader() {
            let is_overdue = shared.lag.led_for().min(clock::since(unserved)) >= NO_MASTER;
            leave(&shared, &raft, role.term, is_overdue).await;
            continue;
        }
        if !role.serving {
            continue;
        }
        let progress = shared.lag.progress(&raft, own);
        for member in role.members.iter().filter(|m| m.node_id != own) {
            let late = progress
                .get(&member.node_id)
                .is_some_and(|r| is_late(r) && shared.lag.led_for() > LAGGING);
            let known = lagging.contains(&member.node_id);
            if late && !known {
                let progress = progress.get(&member.node_id);
                tracing::warn!(
                    name = member.name,
                    lag_ms = progress.map_or(0, |r| r.lag.as_millis() as u64),
                    silent_ms = progress
                        .and_then(|r| r.contact)
                        .map(|c| c.as_millis() as u64),
                    "a replica lags"
                );
                lagging.push(member.node_id);
            } else if known && !late {
                tracing::info!(name = member.name, "the replica has caught up");
                lagging.retain(|id| *id != member.node_id);
            }
        }
        automatic_changes::next(&shared).await;
        let wanted = voter_count::wanted(&shared);
        let is_short = voter_count::is_short(&role, wanted);
        if is_short && !told_few {
            tracing::warn!(
                voters = role.voters.len(),
                members = role.members.len(),
                raft_replicas = wanted,
                "the set has fewer voters than it should have, and learners make no message safer: mqadmin raftStatus says what to do"
            );
        } else if told_few && !is_short {
            tracing::info!(voters = role.voters.len(), "the set has all its voters");
        }
        told_few = is_short;
        secret_comments::end_in_new_set(&shared, &role).await;
        if upgrade::is_due(&shared) && upgrading.is_none_or(|at| clock::since(at) >= UPGRADE) {
            upgrading = Some(clock::now());
            match upgrade::automatic(&shared).await {
                Err(error) if told_upgrade.as_ref() != Some(&error) => {
                    tracing::info!(%error, "the set's version is not raised yet");
                    told_upgrade = Some(error);
                }
                _ => {}
            }
        }

        preferred.is_after_restart = may_be_first
            && shared.lag.led_for() < RESTART_WINDOW
            && !shared.has_own_consumers.load(Ordering::Relaxed);
        hand_over(&shared, &call, &role, &progress, &mut preferred).await;
    }
}

/// Hands leadership to the replica that should have it, when that is due.
async fn hand_over(
    shared: &Arc<Shared>,
    call: &Call,
    role: &Role,
    progress: &BTreeMap<u64, FollowerProgress>,
    preferred: &mut Preferred,
) {
    let policy = shared.policy.read().clone();
    let health = &shared.eligibility.health;
    preferred.sick = health.demoted();
    preferred.cut_link = health.bypassed_link();
    preferred.probations = health.probations();
    let (next, due) = preferred.next(&policy, role, progress, clock::now());
    if let Some(to) = &next.to {
        if preferred.asks_for_log(to, clock::now()) {
            let log = log_ranges::of_member(shared, call, to, true).await;
            preferred.unfit = leader_policy::objection(&log_ranges::as_leader(shared), &log);
        }
        if let Some(why) = preferred.unfit {
            let why = format!("{} should lead, and {why}", to.name);
            *shared.next_hand_over.lock() = HandOver::none(why);
            return;
        }
    }
    *shared.next_hand_over.lock() = next;
    // A change of the members, or an operator's transfer, is under way: it is tried again at the next round.
    let Some(due) = due.filter(|_| shared.changing.try_lock().is_ok()) else {
        return;
    };
    let (to, net) = (&due.to, &shared.environment.net);
    let request = StandingRequest {
        wants_to_hand_over: !due.is_named,
        after_restart: preferred.is_after_restart,
        ..Default::default()
    };
    let connected = dial(net, &to.peer_addr, ANSWER).await;
    let put_off = match ask_standing(connected, to.node_id, call, request).await {
        Ok(answer) if !due.is_named => answer.not_now,
        // It would give the leadership back at once.
        Ok(answer) if answer.gives_up_leading => "is being emptied".to_owned(),
        Ok(_) => String::new(),
        Err(_) => "does not answer".to_owned(),
    };
    if !put_off.is_empty() {
        preferred.put_off(put_off, clock::now());
        return;
    }
    preferred.try_now(clock::now());
    tracing::info!(
        to = to.name,
        "leadership is transferred to the preferred replica"
    );
    if let Err(error) = transfer::transfer(shared, Some(&to.node_id.to_string())).await {
        tracing::warn!(%error, "leadership is not transferred to the preferred replica");
        if matches!(error, ChangeError::Refused(_)) {
            preferred.refused(clock::now());
        }
    }
}

fn is_late(progress: &FollowerProgress) -> bool {
    progress.lag >= LAGGING || progress.silent_for() >= LAGGING
}
