//! Ordered pops that repeat an attempt.
//!
//! A consumer repeats an attempt when the response is late. The request that it gave up may be served last, for example by a
//! replica that was frozen. So an attempt has one response at a time: a repeat gets the same messages with the same pop time, and
//! the handles of either response count, also at the next leader.

use raftmq_store::pops::{InFlight, Pop as Handing};

use super::Pops;
use super::look::is_given_back;
use super::request::{PopRequest, PoppedPart};
use super::round::Share;
use super::waiting::PopGroup;

/// What other requests of an attempt have got.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EarlierResponse {
    None,
    InThisRound,
    Proposed,
    InFlight { pop_time: i64 },
}

/// Whether the consumer that made this attempt may hold the messages of a pop.
pub fn may_be_held(one: &InFlight, attempt: &str) -> bool {
    let order = one.order.as_ref().filter(|_| !attempt.is_empty());
    order.is_some_and(|order| order.attempt == attempt) && !is_given_back(one)
}

/// Keeps the invisible times that the consumer has changed since an earlier response.
///
/// Messages that were given back are delivered now. They keep a time of their own, which is not renewed, because the consumer may
/// have the earlier response and never read this one.
pub fn keep_changed_times(part: &mut PoppedPart, handing: &mut Handing, now_ms: i64) {
    let Some(was) = &part.was else { return };
    handing.taken.later = was.later.clone();
    for own in &mut handing.taken.later {
        if own.suspended && own.visible_at <= now_ms + 1 {
            (own.visible_at, own.suspended) = (handing.taken.visible_at, false);
            part.given_back
                .push(part.start.saturating_add(own.place.into()));
        }
    }
}

impl Pops {
    /// `shares` are those of the round so far.
    pub(super) fn earlier_response(
        &self,
        group: &PopGroup,
        request: &PopRequest,
        shares: &[Share],
    ) -> EarlierResponse {
        let Some(attempt) = request.in_order.as_deref().filter(|id| !id.is_empty()) else {
            return EarlierResponse::None;
        };
        let is_same = |share: &Share| share.pop.request.in_order == request.in_order;
        if shares.iter().any(is_same) {
            return EarlierResponse::InThisRound;
        }
        let popped = self.set.state().popped();
        for (retries, queue_id) in self.queues(group, request) {
            let topic = retries.topic(&group.name, &group.topic);
            // In this order, a pop that is being applied is not missed.
            if self
                .proposed
                .lock()
                .has_attempt((&group.name, &topic, queue_id), attempt)
            {
                return EarlierResponse::Proposed;
            }
            if let Some((id, one)) = popped.in_order(&group.name, &topic, queue_id)
                && may_be_held(&one, attempt)
            {
                return EarlierResponse::InFlight {
                    pop_time: id.pop_time,
                };
            }
        }
        EarlierResponse::None
    }
}
