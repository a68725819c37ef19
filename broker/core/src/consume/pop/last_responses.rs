//! The last response to each poll loop of a push consumer.
//!
//! A response can arrive after the client's deadline although its connection stays open, for example over a lossy link. Automatic
//! renewal would keep those messages from all consumers for hours. The loop's next receive shows the timeout, and ends their renewal.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use ahash::RandomState;
use parking_lot::Mutex;

use super::request::{PopRequest, PoppedMessages};
use super::{Pops, pop_id};
use crate::names::PopTopic;

/// The table holds at most this many poll loops. For further ones, only a reconnection reveals a lost response.
const MAX_RESPONSES: usize = 100_000;
/// A loop goes on within its deadline and a second, unless the client's cache is full.
const REMEMBERED: Duration = Duration::from_secs(300);
/// The Go client sends its next receive at most a second after a response, unless the queue of its thread pool is full.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// A deadline is later here than at the client, by the time that the request has travelled.
const TRAVEL: Duration = Duration::from_millis(500);

/// How a client shows that its receive has timed out.
#[derive(Clone, Copy)]
pub enum TimeoutSign<Id> {
    /// The next receive has the same attempt id.
    SameAttempt(Id),
    /// The next receive comes only at this deadline. Clients that pause while their cache is full must not use this sign.
    Silence(Instant),
}

/// Identifies a receive and its poll loop. Hashes suffice, because a collision only ends a renewal early.
#[derive(Clone, Copy)]
pub struct Attempt {
    poll_loop: u64,
    sign: TimeoutSign<u64>,
}

struct Response {
    sign: TimeoutSign<u64>,
    sent: Instant,
    pop_time: i64,
    /// Topic, queue id and first offset.
    pops: Vec<(PopTopic, i32, i64)>,
}

impl Response {
    fn was_too_late(&self, next: TimeoutSign<u64>, now: Instant) -> bool {
        match (self.sign, next) {
            (TimeoutSign::SameAttempt(id), TimeoutSign::SameAttempt(next)) => id == next,
            (TimeoutSign::Silence(deadline), _) => {
                now + TRAVEL >= deadline && now > self.sent + LONGEST_PAUSE
            }
            (TimeoutSign::SameAttempt(_), TimeoutSign::Silence(_)) => false,
        }
    }
}

/// See the module's text.
#[derive(Default)]
pub struct LastResponses {
    hasher: RandomState,
    by_loop: Mutex<HashMap<u64, Response, RandomState>>,
}

impl LastResponses {
    pub fn note(&self, attempt: Attempt, messages: &PoppedMessages) {
        let parts = messages.parts.iter();
        let response = Response {
            sign: attempt.sign,
            sent: Instant::now(),
            pop_time: messages.pop_time,
            pops: parts
                .map(|part| (part.retries, part.queue_id, part.start))
                .collect(),
        };
        let mut all = self.by_loop.lock();
        if all.len() < MAX_RESPONSES {
            all.insert(attempt.poll_loop, response);
        }
    }

    pub(super) fn expire(&self) {
        let now = Instant::now();
        self.by_loop
            .lock()
            .retain(|_, response| now < response.sent + REMEMBERED);
    }
}

impl Pops {
    /// Ends the renewal of a poll loop's last response, if it was too late. A client has a loop for each queue that it was assigned.
    /// `assigned_queue` includes its addresses, because Go starts another loop when they change.
    pub fn begin_attempt(
        &self,
        request: &PopRequest,
        assigned_queue: &[u8],
        sign: TimeoutSign<&str>,
    ) -> Attempt {
        let table = &self.last_responses;
        let (group, topic) = (request.group.as_str(), request.topic.as_str());
        let client = request.renewed_for.as_deref();
        let attempt = Attempt {
            poll_loop: table
                .hasher
                .hash_one((group, topic, client, assigned_queue)),
            sign: match sign {
                TimeoutSign::SameAttempt(id) => TimeoutSign::SameAttempt(table.hasher.hash_one(id)),
                TimeoutSign::Silence(deadline) => TimeoutSign::Silence(deadline),
            },
        };
        let last = table.by_loop.lock().remove(&attempt.poll_loop);
        if let Some(last) = last.filter(|last| last.was_too_late(attempt.sign, Instant::now())) {
            self.lose(last.pops.into_iter().map(|(retries, queue_id, start)| {
                pop_id(
                    group,
                    &retries.topic(group, topic),
                    queue_id,
                    start,
                    last.pop_time,
                )
            }));
        }
        attempt
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_a_timeout_only_at_the_deadline_and_after_more_than_a_pause() {
        let sent = Instant::now();
        let at = |ms| sent + Duration::from_millis(ms);
        let was_too_late = |deadline_ms, next_ms| {
            let sign = TimeoutSign::Silence(at(deadline_ms));
            let response = Response {
                sign,
                sent,
                pop_time: 0,
                pops: Vec::new(),
            };
            response.was_too_late(sign, at(next_ms))
        };
        assert!(was_too_late(20_000, 19_900) && was_too_late(3_000, 3_020));
        assert!(!was_too_late(20_000, 10_000) && !was_too_late(200, 1_000));
    }
}
