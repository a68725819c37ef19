//! Ordered pops that repeat an attempt.
//!
//! A consumer repeats an attempt when the response is late. The request that it gave up may be served last, for example by a
//! replica that was frozen. So an attempt has one response at a time: a repeat gets the same messages with the same pop time, and
//! the handles of either response count, also at the next leader.

use raftmq_store::pops::Pop as Handing;

use super::Pops;
use super::look::may_be_held;
use super::request::{PopRequest, PoppedPart};
use super::waiting::PopGroup;

/// The state of the response that an earlier request with the same attempt id has received.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EarlierResponse {
    None,
    InThisRound,
    Proposed,
    InFlight { pop_time: i64 },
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
    /// `served` are the requests that get messages in this round so far.
    pub(super) fn earlier_response<'a>(
        &self,
        group: &PopGroup,
        request: &PopRequest,
        mut served: impl Iterator<Item = &'a PopRequest>,
    ) -> EarlierResponse {
        let Some(attempt) = request.in_order.as_deref().filter(|id| !id.is_empty()) else {
            return EarlierResponse::None;
        };
        if served.any(|other| other.in_order == request.in_order) {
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
