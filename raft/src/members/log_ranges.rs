//! Which part of the log each other member has. Logs begin at different positions: a replica may have joined with a
//! later snapshot, or it deleted its oldest part alone because its disk was full. A replica does not lack the
//! messages that it can read from the tiered store.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use crate::environment::clock;
use crate::log::Raft;
use crate::log::lag::FollowerProgress;
use crate::members::leader_policy::Leader;
pub use crate::members::member_log::MemberLog;
use crate::members::membership::has_caught_up;
use crate::options::Member;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::ask_status;

/// Longest wait for a member's answer.
const ANSWER: Duration = Duration::from_millis(500);
/// For so long after a fetch the log still counts as lacking messages. A request may have missed a message before the fetch
/// ended, and ask afterwards whether it has expired.
const AFTER_FETCH: Duration = Duration::from_secs(5);

/// Asks the other members. Takes as long as the slowest answer, half a second at most.
pub async fn of_others(shared: &Shared) -> Vec<MemberLog> {
    let role = shared.role.borrow().clone();
    let Some((_, call)) = shared.core.get() else {
        return Vec::new();
    };
    let others = role.members.iter().filter(|m| m.node_id != call.from);
    let asked = others.map(|m| of_member(shared, call, m, role.voters.contains(&m.node_id)));
    let others = join_all(asked).await;
    // Only the leader is sure to know all members. One that does not answer may have everything.
    if role.serving {
        let starts = others.iter().map(|other| other.start().unwrap_or(0));
        let first = starts.fold(shared.store.log.start(), u64::min);
        let deleted = &shared.log_space.deleted_everywhere;
        deleted.fetch_max(first, Ordering::Relaxed);
    }
    others
}

/// Queries one member.
pub async fn of_member(shared: &Shared, call: &Call, member: &Member, voter: bool) -> MemberLog {
    let silent = MemberLog {
        member: member.clone(),
        voter,
        slave: shared
            .role
            .borrow()
            .slaves()
            .any(|one| one.node_id == member.node_id),
        ..MemberLog::default()
    };
    let (net, addr) = (&shared.environment.net, &member.peer_addr);
    let Ok(answer) = ask_status(net, addr, member.node_id, call, ANSWER).await else {
        return silent;
    };
    let applied = answer.applied_position;
    MemberLog {
        may_lead: voter && answer.restriction.is_empty() && !answer.gives_up_leading,
        log: answer.log_start.map(|start| start..applied.max(start)),
        tiered_store_report: answer.tiered_store_report,
        cannot_upload: answer.cannot_upload,
        short_of_space: answer.short_of_space,
        is_full: answer.disk_full,
        lacks_next_segment: answer.lacks_next_segment,
        wanted_start: answer.wanted_log_start,
        no_pending_before: answer.no_pending_before,
        fetches: answer.fetches,
        settings: answer.settings.into_iter().collect(),
        ..silent
    }
}

/// Whether this replica's log begins later than [`needed_from`], and another member may have the part in between.
pub fn lacks_messages(shared: &Shared) -> bool {
    let is_recent = |at| clock::since(at) < AFTER_FETCH;
    begins_late(shared) || shared.log_space.extended.lock().is_some_and(is_recent)
}

/// As [`lacks_messages`], unless those messages have expired. Operators see this.
pub fn lacks_unexpired_messages(shared: &Shared) -> bool {
    let expired_before = shared.log_space.expired_before.load(Ordering::Relaxed);
    begins_late(shared) && expired_before < shared.store.log.start()
}

/// As [`lacks_messages`], at this very moment.
pub fn begins_late(shared: &Shared) -> bool {
    set_start(shared).is_some_and(|start| start < shared.store.log.start())
}

/// The position from which this replica needs the log. The set has trimmed the part before it, or the tiered store has it.
pub fn needed_from(shared: &Shared) -> u64 {
    let state = &shared.store.state;
    match shared.log_space.uses_bucket.load(Ordering::Relaxed) {
        true => state.trim_to().max(state.tiered_up_to()),
        false => state.trim_to(),
    }
}

/// The position from which other members may have a part of the log that this replica needs. `None`: there are no others.
pub fn set_start(shared: &Shared) -> Option<u64> {
    let deleted = shared.log_space.deleted_everywhere.load(Ordering::Relaxed);
    let role = shared.role.borrow().clone();
    // The snapshot of a new learner may be older than its own admission.
    let has_others = role.members.iter().any(|m| m.node_id != role.me.node_id);
    has_others.then(|| needed_from(shared).max(deleted))
}

/// Whether this replica lacks messages and has not given up fetching them.
pub fn fetches(shared: &Shared) -> bool {
    let ended_at = shared.log_space.fetch_ended_at.load(Ordering::Relaxed);
    shared.log_space.has_fetcher.load(Ordering::Relaxed)
        && begins_late(shared)
        && shared.store.log.start() != ended_at
}

/// How far the other members are, for making learners voters. A leader cannot replicate a part of its log that it has
/// fetched since its start, so a learner fetches that part itself. Until then it has not caught up: an operator would go on
/// to replace the replicas that have the part.
pub async fn progress_of_learners(
    shared: &Shared,
    raft: &Raft,
    call: &Call,
) -> BTreeMap<u64, FollowerProgress> {
    let role = shared.role.borrow().clone();
    let has_fetched = shared.store.snapshots.purged_for_raft().is_some();
    let mut progress = shared.lag.progress(raft, call.from);
    // Also without a fetch of its own: an earlier leader may have sent the learner its late snapshot.
    let is_asked = |m: &&Member| {
        !role.voters.contains(&m.node_id) && progress.get(&m.node_id).is_some_and(has_caught_up)
    };
    let learners = role.members.iter().filter(is_asked);
    let learners = join_all(learners.map(|m| of_member(shared, call, m, false))).await;
    let is_behind = |l: &&MemberLog| l.fetches || has_fetched && l.log.is_none();
    for learner in learners.iter().filter(is_behind) {
        if let Some(progress) = progress.get_mut(&learner.member.node_id) {
            progress.matched = 0;
        }
    }
    progress
}

/// Returns the state with which the policy compares the other voters.
pub fn as_leader(shared: &Shared) -> Leader {
    Leader {
        log_start: shared.store.log.start(),
        short_of_space: shared.log_space.is_short.load(Ordering::Relaxed),
        is_full: shared.is_disk_full(),
        cannot_upload: shared.log_space.cannot_upload.load(Ordering::Relaxed),
        needed_from: needed_from(shared),
        trimmed_to: shared.store.state.trim_to(),
        uploaded_to: shared.store.state.tiered_up_to(),
        sick: shared.eligibility.health.demoted(),
        on_probation: shared.eligibility.health.probations().into_keys().collect(),
    }
}

/// Whether this member has messages that the set keeps, and that neither this replica nor another member that responds has.
/// A member that does not respond has none, so that an operator can give up a lost one.
pub async fn has_only_copy(shared: &Shared, node_id: u64) -> bool {
    if !lacks_unexpired_messages(shared) {
        return false;
    }
    let (mut leaving, mut staying) = (Range::<u64>::default(), Vec::<Range<u64>>::new());
    for other in of_others(shared).await {
        match other.log {
            Some(log) if other.member.node_id == node_id => leaving = log,
            log => staying.extend(log),
        }
    }
    let from = leaving.start.max(needed_from(shared));
    let to = leaving.end.min(shared.store.log.start());
    from < to && !staying.iter().any(|log| log.start <= from && to <= log.end)
}
