//! Pending messages (delayed and half messages) that some replica does not have.
//!
//! Logs begin at different positions. A replica that joined with a later state never got the messages before it, and may lead
//! nevertheless. So the leader does this:
//!
//! - It writes pending messages again at the log's end, when they lie before the beginning of any member's log, or in a part that
//!   a member wants to delete.
//! - If it lacks some itself, it hands over to a replica that has them ([`super::hand_over`]).
//! - If no replica that answers has them, it goes on leading and logs how many are missing. When every member has answered and
//!   none has them, they are deleted ([`lost`]).

use std::time::Duration;

use raftmq_raft::TransferMotive;

use super::{Retention, hand_over, lost};
use crate::schedule::moves::{self as timer_moves, pending_before};
use crate::set::blocking;
use crate::transaction::moves as half_moves;

/// How often the leader compares where the logs begin, unless `cleanResourceInterval` is shorter.
const PERIOD: Duration = Duration::from_secs(10);
/// The same while a replica waits for its state.
const SHORT_PERIOD: Duration = Duration::from_millis(500);

/// Limits the copying for a member that stays short of space. Such a member soon wants to delete the copies, too. Copying them
/// round and round would make no room there, and fill the disks of the others.
#[derive(Default)]
pub struct Copies {
    /// The copies lie behind this position.
    from: u64,
    pub bytes: u64,
}

impl Copies {
    /// Up to which position messages are copied for a member that wants to delete before `wanted`, in a log that ends at `end`.
    /// Copies are copied again only when as many other bytes have been written.
    pub fn limit(&mut self, wanted: u64, end: u64) -> u64 {
        if wanted > self.from && end.saturating_sub(self.from) / 2 >= self.bytes {
            (self.from, self.bytes) = (end, 0);
        }
        wanted.min(self.from)
    }
}

/// Keeps pending messages on all replicas while this one leads; for the life of the broker.
pub async fn run(retention: &Retention) {
    let set = &retention.set;
    let mut beginning = set.replica.watch_beginning();
    // No message is pending before this position. New messages lie behind it.
    let mut clear_before = 0;
    let mut copies = Copies::default();
    loop {
        let waits_for = *beginning.borrow_and_update();
        let role = set.replica.role();
        if role.serving && !set.replacement.is_replaced() {
            clear_before = check(retention, role.term, waits_for, clear_before, &mut copies).await;
            set.replica.note_no_pending_before(clear_before);
        }
        let pause = match waits_for > clear_before {
            true => SHORT_PERIOD,
            false => PERIOD.min(Duration::from_millis(set.config().clean_interval_ms)),
        };
        tokio::select! {
            changed = beginning.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// One round of the leader. Gives back the position before which no message is pending now.
async fn check(
    retention: &Retention,
    term: u64,
    waits_for: u64,
    clear_before: u64,
    copies: &mut Copies,
) -> u64 {
    let set = &retention.set;
    let others = set.replica.member_logs().await;
    let (start, applied) = set.replica.log_range();
    let (start, applied) = (start as u64, applied as u64);
    let logs = || others.iter().filter_map(|other| other.log.as_ref());
    let starts = logs().map(|log| log.start);
    let wanted = others.iter().map(|other| other.wanted_start);
    let wanted = copies.limit(wanted.fold(set.replica.wanted_start(), u64::max), applied);
    let floor = starts.chain([waits_for, wanted]).fold(start, u64::max);
    if floor <= clear_before || floor > applied {
        return clear_before;
    }
    let before = set.replica.log_range().1;
    let timers = timer_moves::move_all(&retention.timers, term, floor).await;
    let halves = half_moves::move_all(&retention.transactions, term, floor).await;
    copies.bytes += (set.replica.log_range().1 - before).max(0) as u64;
    if timers && halves {
        return floor;
    }
    let Some(left) = positions(retention, floor).await else {
        return clear_before;
    };
    // A damaged part of the log may still be repaired.
    let repairable = set.replica.damaged_ranges() > 0 && !set.replica.is_beyond_repair();
    let silent = others.iter().filter(|other| other.log.is_none()).count();
    let somewhere = |position: &u64| logs().any(|log| log.contains(position));
    // The leadership goes to a voter that has messages from before this replica's log.
    let is_at_successor = |position: &u64| {
        let leaders = others.iter().filter(|other| other.may_lead);
        let mut logs = leaders.filter_map(|other| other.log.as_ref());
        *position < start && logs.any(|log| log.contains(position))
    };
    let missing = left
        .iter()
        .filter(|position| !is_at_successor(position))
        .count();
    // The tiered store has no pending messages, so this replica may lack some although it lacks no other message.
    if let Some(first) = left.iter().find(|position| is_at_successor(position))
        && !set.replica.lacks_messages()
    {
        // A failure is logged, and the next round tries again.
        let _ = hand_over::attempt(set, &others, TransferMotive::LacksPending(*first)).await;
    }
    if !repairable && silent == 0 && !left.iter().any(somewhere) {
        lost::delete(&retention.timers, set, term, floor).await;
    } else if missing > 0 {
        tracing::error!(
            messages = missing,
            silent_replicas = silent,
            "delayed or half messages cannot be delivered: no replica that answers has them"
        );
    }
    clear_before
}

/// The positions of pending messages before a position, in order.
async fn positions(retention: &Retention, before: u64) -> Option<Vec<u64>> {
    let set = &retention.set;
    let timers = pending_before(set, before).await?;
    let state = set.state().clone();
    let halves = blocking(move || state.transactions(0, lost::MAX_HALVES).ok()).await??;
    let halves = halves.into_iter().map(|half| half.position as u64);
    let timers = timers.into_iter().map(|key| key.physical_offset as u64);
    let mut all: Vec<u64> = timers.chain(halves.filter(|at| *at < before)).collect();
    all.sort_unstable();
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_copied_again_only_after_as_many_other_bytes() {
        let mut copies = Copies::default();
        assert_eq!(copies.limit(0, 900), 0);
        assert_eq!(copies.limit(100, 1_000), 100);
        copies.bytes += 300;
        assert_eq!(copies.limit(1_000, 1_300), 1_000);
        assert_eq!(copies.limit(1_100, 1_300), 1_000, "only copies lie there");
        assert_eq!(copies.limit(1_100, 1_599), 1_000);
        assert_eq!(copies.limit(1_100, 1_600), 1_100);
    }
}
