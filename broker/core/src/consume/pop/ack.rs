//! Acknowledging popped messages, and changing their invisible time.
//!
//! A pop that was answered before its commit may not be applied yet. It was proposed before its answer, so these proposals
//! follow it in the log, and need not wait for it.

use std::sync::Arc;
use std::time::Instant;

use raftmq_raft::ProposeError;
use raftmq_remoting::ByteStr;
use raftmq_store::Command;
use raftmq_store::group_member::is_member;
use raftmq_store::pops::{InFlight, PopAck, PopChange, PopId, bit};

use super::Pops;
use super::claims::Side;
use crate::failure::Failure;
use crate::set::write::evidence::{Confirmed, confirmed};

/// A new invisible time for a message in flight.
#[derive(Clone)]
pub struct InvisibleTimeChange {
    pub id: PopId,
    pub offset: i64,
    /// From now on, ms.
    pub invisible_ms: i64,
    /// The next delivery does not count as a try.
    pub suspended: bool,
}

impl Pops {
    /// Ends messages in flight. As in RocketMQ, one that is not in flight any more counts as acknowledged: its time was over, or it
    /// is acknowledged twice. `done` runs when the end is committed.
    pub fn ack(
        self: &Arc<Self>,
        acks: Vec<PopAck>,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let acks = acks.into_iter().flat_map(|ack| named(self, ack));
        self.end(acks.collect(), Vec::new(), None, deadline, done);
    }

    /// Changes the invisible time of a message. `done` gets the time of its pop, and how long after that it stays invisible, ms.
    pub fn change(
        self: &Arc<Self>,
        change: InvisibleTimeChange,
        deadline: Instant,
        done: impl FnOnce(Result<(Confirmed, i64, i64), Failure>) + Send + 'static,
    ) {
        self.change_if(None, change, deadline, done);
    }

    /// As [`Self::change`]. With `only_visible_at`, nothing happens if a repeat has given the pop another time.
    pub(super) fn change_if(
        self: &Arc<Self>,
        only_visible_at: Option<i64>,
        change: InvisibleTimeChange,
        deadline: Instant,
        done: impl FnOnce(Result<(Confirmed, i64, i64), Failure>) + Send + 'static,
    ) {
        let found = self.find(&change.id, change.offset);
        let id = found.unwrap_or(change.id);
        let pop_time = id.pop_time;
        let visible_at = self.set.now_ms().saturating_add(change.invisible_ms);
        let ack = PopAck {
            id: id.clone(),
            bits: bit(id.start, change.offset).unwrap_or(0),
        };
        let changed = PopChange {
            id,
            offset: change.offset,
            visible_at,
            suspended: change.suspended,
        };
        let invisible_ms = visible_at.saturating_sub(pop_time);
        self.end(
            vec![ack],
            vec![changed],
            only_visible_at,
            deadline,
            move |result| {
                done(result.map(|confirmed| (confirmed, pop_time, invisible_ms)));
            },
        );
    }

    /// Proposes `changes` for messages in flight, or the end of those in `acks` when there are none. With changes `acks` name the
    /// same messages, so that they are claimed.
    fn end(
        self: &Arc<Self>,
        mut acks: Vec<PopAck>,
        changes: Vec<PopChange>,
        only_visible_at: Option<i64>,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let set = self.set.clone();
        let role = set.replica.role();
        if !role.serving {
            return done(Err(Failure::NotMaster));
        }
        let side = match changes.is_empty() {
            true => Side::Consumer,
            false => Side::Change,
        };
        let mut ordered: Vec<PopId> = Vec::new();
        let mut claims = self.claims.lock();
        // Without any claim, the acknowledgement would count as late and be answered with success.
        if !claims.enter(role.term) {
            drop(claims);
            return done(Err(ProposeError::WrongTerm.into()));
        }
        if acks.iter().any(|ack| claims.revived(ack) != 0) {
            if Instant::now() >= deadline {
                drop(claims);
                return done(Err(ProposeError::Late.into()));
            }
            // They are being stored again. The outcome decides whether this comes in time.
            let pops = self.clone();
            let again = move || pops.end(acks, changes, only_visible_at, deadline, done);
            return claims.wait(Box::new(again));
        }
        let asked: u32 = acks.iter().map(|ack| ack.bits.count_ones()).sum();
        acks.retain_mut(|ack| {
            let is_meant = |one: &InFlight| only_visible_at.is_none_or(|at| at == one.visible_at);
            let Some(one) = self.in_flight(&ack.id).filter(is_meant) else {
                return false;
            };
            if one.order.is_some() {
                ordered.push(ack.id.clone());
                // Giving back a cancelled response does not show that the client has the messages.
                if one.renewed_for.is_some() && only_visible_at.is_none() {
                    self.note_progress(&ack.id);
                }
            }
            ack.bits = claims.take(role.term, side, &ack.id, one.bits & ack.bits);
            ack.bits != 0
        });
        drop(claims);
        let found: u32 = acks.iter().map(|ack| ack.bits.count_ones()).sum();
        set.stats.pop_late_acks.increment(u64::from(asked - found));
        if acks.is_empty() {
            return done(set.nothing_to_change());
        }
        let command = match changes.is_empty() {
            true => Command::PopAcked { acks: acks.clone() },
            false => Command::PopChanged { changes },
        };
        let proposal = raftmq_raft::Proposal {
            only_term: Some(role.term),
            ..set.commands(vec![command], deadline)
        };
        let pops = self.clone();
        set.write(proposal, move |result| {
            // A message whose end has no known outcome stays claimed in this term: it must not come back when it was acknowledged
            // after all. With a new invisible time it stays in flight, and later proposals come after this one in the log.
            let waiters = {
                let mut claims = pops.claims.lock();
                if side == Side::Change || !matches!(result, Err(ProposeError::Unknown)) {
                    claims.release(role.term, side, &acks);
                }
                claims.waiters()
            };
            waiters.into_iter().for_each(|waiter| waiter());
            // A queue that is consumed in order may be free now.
            for id in ordered {
                let topic = ByteStr::from(id.topic);
                if !is_member(&id.group) {
                    pops.waiting.wake_topic(&topic);
                } else if let Some(own) = pops.waiting.find(&id.group, &topic, None) {
                    // Every member acknowledges every message, so waking all of them would cost the square of their number.
                    pops.waiting.wake(&own);
                }
            }
            done(confirmed(result));
        });
    }
}

/// The acknowledgements with the ids under which their pops are in flight. RocketMQ's clients name a message with a changed time by
/// its own offset, and all messages that an answer has of a queue by the first one.
fn named(pops: &Pops, ack: PopAck) -> Vec<PopAck> {
    let has_all = |one: InFlight| one.bits & ack.bits == ack.bits;
    if pops.in_flight(&ack.id).is_some_and(has_all) {
        return vec![ack];
    }
    let offsets = (0..64).filter(|place| ack.bits >> place & 1 == 1);
    let offsets = offsets.map(|place| ack.id.start.saturating_add(place));
    let own = |offset| {
        let id = pops.find(&ack.id, offset)?;
        let bits = bit(id.start, offset)?;
        Some(PopAck { id, bits })
    };
    let found: Vec<PopAck> = offsets.filter_map(own).collect();
    match found.is_empty() {
        // It is counted as late.
        true => vec![ack],
        false => found,
    }
}
