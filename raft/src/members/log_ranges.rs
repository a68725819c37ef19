//! Which part of the log each other member has. Logs begin at different positions: a replica may have joined with a
//! later snapshot, or it deleted its oldest part alone because its disk was full.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use crate::options::Member;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::ask_status;

/// Longest wait for a member's answer.
const ANSWER: Duration = Duration::from_millis(500);

/// The log of another member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberLog {
    /// The member.
    pub member: Member,
    /// Whether it votes.
    pub voter: bool,
    /// It is a healthy voter, and would keep the leadership.
    pub may_lead: bool,
    /// Byte positions of its applied log. `None`: it does not answer, or its program is too old to tell.
    pub log: Option<Range<u64>>,
    /// It says that its disk is so full that it deletes messages before they expire.
    pub short_of_space: bool,
    /// It wants to delete its log before this position; 0: it does not.
    pub wanted_start: u64,
    /// It knows that no delayed or half message lies before this position any more.
    pub no_pending_before: u64,
}

impl MemberLog {
    /// Where its log begins; `None`: unknown.
    pub fn start(&self) -> Option<u64> {
        self.log.as_ref().map(|log| log.start)
    }
}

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

async fn of_member(shared: &Shared, call: &Call, member: &Member, voter: bool) -> MemberLog {
    let silent = MemberLog {
        member: member.clone(),
        voter,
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
        short_of_space: answer.short_of_space,
        wanted_start: answer.wanted_log_start,
        no_pending_before: answer.no_pending_before,
        ..silent
    }
}

/// Whether this replica's log begins later than the set has decided, and another member may have the part in between.
pub fn lacks_messages(shared: &Shared) -> bool {
    let deleted = shared.log_space.deleted_everywhere.load(Ordering::Relaxed);
    shared.store.log.start() > shared.store.state.trim_to().max(deleted)
        && shared.role.borrow().members.len() > 1
}

/// Why a voter would hand the leadership back to this replica, as the end of a sentence that begins with its name.
pub async fn why_unfit_to_lead(
    shared: &Shared,
    call: &Call,
    voter: &Member,
) -> Option<&'static str> {
    let other = of_member(shared, call, voter, true).await;
    let own_start = shared.store.log.start().max(shared.store.state.trim_to());
    if other.start().is_some_and(|start| start > own_start) {
        return Some("lacks the oldest messages");
    }
    let has_room = !shared.log_space.is_short.load(Ordering::Relaxed);
    (other.short_of_space && has_room).then_some("is short of disk space")
}
