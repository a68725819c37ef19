//! Rules of delivery for popped messages, with the limits of both protocols: how long a message stays invisible, what
//! happens to one that its consumer did not get, and when it becomes a dead letter.
//!
//! A client that keeps its messages while it lives has them for
//! [`MAX_KEPT_MS`](raftmq_store::pops::MAX_KEPT_MS) at most ([`super::auto_renewal`]).

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_remoting::body::SubscriptionGroupConfig;
use raftmq_store::group_member::group_of;
use raftmq_store::pops::{PopAck, PopId, bit};

use super::request::PoppedMessages;
use super::{DeadLetter, InvisibleTimeChange, Pops, pop_id};
use crate::failure::Failure;
use crate::names;
use crate::set::broadcast;

/// Over remoting, ms: up to ten years, as for timers. Other times become the nearest one of these.
const REMOTING_MS: RangeInclusive<i64> = 1..=315_360_000_000;
/// Over gRPC, ms: 10 s to 12 h, as at RocketMQ's proxy. Other times are refused.
const GRPC_MS: RangeInclusive<i64> = 10_000..=12 * 3_600_000;
/// Over gRPC with automatic renewal, ms: the time that is left when the client dies.
pub(super) const RENEWED_MS: i64 = 60_000;

/// A lost response counts as an attempt, and a broadcasting member has no dead letter from which the message could be resent.
const MIN_BROADCAST_RETRIES: i32 = 3;

/// Time to make messages visible again that a consumer did not get.
const GIVE_BACK: Duration = Duration::from_secs(5);

/// An invisible time that gRPC refuses, with the limit, ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadInvisibleTime {
    TooShort(i64),
    TooLong(i64),
}

/// The invisible time for a wish over remoting, ms.
pub fn remoting_invisible_ms(wish_ms: i64) -> i64 {
    wish_ms.clamp(*REMOTING_MS.start(), *REMOTING_MS.end())
}

/// The invisible time for a wish over gRPC, ms. A client whose messages are `renewed` states none.
///
/// # Errors
/// It is out of range.
pub fn grpc_invisible_ms(wish_ms: i64, renewed: bool) -> Result<i64, BadInvisibleTime> {
    match renewed {
        true => Ok(RENEWED_MS),
        false => within(wish_ms, *GRPC_MS.start()),
    }
}

/// The same for another time for a message in flight. A short one makes it visible soon.
///
/// # Errors
/// As [`grpc_invisible_ms`].
pub fn grpc_changed_ms(wish_ms: i64) -> Result<i64, BadInvisibleTime> {
    within(wish_ms, 0).map(|ms| ms.max(1))
}

fn within(ms: i64, min: i64) -> Result<i64, BadInvisibleTime> {
    match ms {
        ms if ms < min => Err(BadInvisibleTime::TooShort(min)),
        ms if ms > *GRPC_MS.end() => Err(BadInvisibleTime::TooLong(*GRPC_MS.end())),
        ms => Ok(ms),
    }
}

/// Makes a message visible at once. Its next delivery does not count as a try.
fn given_back(id: PopId, offset: i64) -> InvisibleTimeChange {
    InvisibleTimeChange {
        id,
        offset,
        invisible_ms: 1,
        suspended: true,
    }
}

impl Pops {
    /// Makes messages visible again whose consumer has gone before it got them. `topic` is the one that it asked for.
    pub fn give_back_all(self: &Arc<Self>, group: &str, topic: &str, messages: &PoppedMessages) {
        for part in &messages.parts {
            let topic = part.retries.topic(group, topic);
            let id = pop_id(group, &topic, part.queue_id, part.start, messages.pop_time);
            let is_renewed = self
                .in_flight(&id)
                .is_some_and(|one| one.renewed_for.is_some());
            let mut offsets = &part.offsets;
            if messages.is_repeat {
                // The consumer may have got the earlier response.
                self.lose(is_renewed.then(|| id.clone()).into_iter());
                offsets = &part.given_back;
            }
            // If a repeat comes first, the consumer may have got that one.
            let visible_at = messages.pop_time.saturating_add(messages.invisible_ms);
            for offset in offsets {
                let (pops, renewed) = (self.clone(), is_renewed.then(|| id.clone()));
                // Otherwise a client that stays connected would keep the message for hours.
                let done = move |result: Result<_, _>| {
                    pops.lose(renewed.filter(|_| result.is_err()).into_iter());
                };
                let change = given_back(id.clone(), *offset);
                self.change_if(Some(visible_at), change, Instant::now() + GIVE_BACK, done);
            }
        }
    }

    /// Makes a message visible again that its consumer did not get.
    pub fn give_back(self: &Arc<Self>, id: PopId, offset: i64) {
        self.change(given_back(id, offset), Instant::now() + GIVE_BACK, |_| {});
    }

    /// Buries a message that its group has tried too often; `attempt` is the one that would begin. False: it may be consumed.
    ///
    /// Over remoting clients count themselves, and send such a message back to the broker.
    pub fn bury_exhausted(
        self: &Arc<Self>,
        group: &SubscriptionGroupConfig,
        attempt: i32,
        letter: impl FnOnce() -> DeadLetter,
    ) -> bool {
        let retries = match broadcast::is_enabled(group) {
            true => group.retry_max_times.max(MIN_BROADCAST_RETRIES),
            false => group.retry_max_times,
        };
        let is_exhausted = attempt > retries.saturating_add(1);
        if is_exhausted {
            self.bury_unasked(letter(), true);
        }
        is_exhausted
    }

    /// Buries a message whose body cannot be decompressed for its consumer. One from the group's own dead letters stays there.
    pub fn bury_undecodable(self: &Arc<Self>, dead: DeadLetter) {
        let (group, queue, offset) = (group_of(&dead.id.group), dead.id.queue_id, dead.offset);
        tracing::warn!(
            group,
            topic = dead.id.topic,
            queue,
            offset,
            "a compressed body is damaged or too large for a gRPC consumer: the message goes to the group's dead letter topic, if it has one"
        );
        if dead.id.topic != names::dlq_topic(group) {
            return self.bury_unasked(dead, true);
        }
        let bits = bit(dead.id.start, offset).unwrap_or(0);
        let ack = PopAck { id: dead.id, bits };
        self.ack(vec![ack], self.set.own_deadline(), |_| {});
    }

    /// No client repeats this request, and the invisible time of the message may be hours.
    fn bury_unasked(self: &Arc<Self>, dead: DeadLetter, is_first_try: bool) {
        let (pops, again) = (self.clone(), dead.clone());
        let done: Box<dyn FnOnce(_) + Send> = Box::new(move |result| match result {
            Ok(_) => {}
            // The dead letter topic was created.
            Err(Failure::Again) if is_first_try => pops.bury_unasked(again, false),
            Err(_) => {
                let change = InvisibleTimeChange {
                    id: again.id,
                    offset: again.offset,
                    invisible_ms: *GRPC_MS.start(),
                    suspended: true,
                };
                pops.change(change, Instant::now() + GIVE_BACK, |_| {});
            }
        });
        self.bury(dead, self.set.own_deadline(), done);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_protocol_has_its_limits() {
        assert_eq!(remoting_invisible_ms(-5), 1);
        assert_eq!(remoting_invisible_ms(i64::MAX), 315_360_000_000);
        assert_eq!(grpc_invisible_ms(0, true), Ok(60_000));
        assert_eq!(grpc_invisible_ms(10_000, false), Ok(10_000));
        let too_short = Err(BadInvisibleTime::TooShort(10_000));
        assert_eq!(grpc_invisible_ms(9_999, false), too_short);
        let too_long = Err(BadInvisibleTime::TooLong(43_200_000));
        assert_eq!(grpc_invisible_ms(43_200_001, false), too_long);
        assert_eq!(grpc_changed_ms(0), Ok(1));
        assert_eq!(grpc_changed_ms(-1), Err(BadInvisibleTime::TooShort(0)));
        assert_eq!(grpc_changed_ms(43_200_001), too_long);
    }
}
