//! Ordered pops that have replaced an earlier pop of the same attempt.
//!
//! A consumer repeats an attempt when the response is late, and gets the same messages under a new pop time. But the request
//! that it gave up may be served last, for example after a follower was frozen. The consumer then holds the earlier handles, so
//! they have to count for the later pop. Only this leader knows the repeats: under the next one, those messages come again.

use std::collections::HashMap;

use raftmq_store::pops::{PopId, bit};

use super::Pops;
use super::proposed::{QueueName, queue_of};

/// Queues with repeats, and repeats of one queue. Beyond that, the messages of an earlier handle come again.
const MAX_QUEUES: usize = 1_024;
const MAX_OF_QUEUE: usize = 32;

/// The times are pop times.
struct Repeat {
    start: i64,
    time: i64,
    replaced_time: i64,
    /// When the attempt first got these messages.
    first_time: i64,
}

/// The repeats of each queue, the oldest first.
#[derive(Default)]
pub struct Repeats(HashMap<QueueName, Vec<Repeat>>);

fn pop_in((group, topic, queue_id): &QueueName, start: i64, pop_time: i64) -> PopId {
    super::pop_id(group, topic, *queue_id, start, pop_time)
}

impl Pops {
    /// Records that a pop of the same attempt is about to replace `earlier`.
    pub(super) fn record_repeat(&self, earlier: &PopId, time: i64) {
        // A repeat that is not applied yet is needed, too.
        let is_needed = |queue: &QueueName, one: &Repeat| {
            let is_in_flight = |time| self.in_flight(&pop_in(queue, one.start, time)).is_some();
            is_in_flight(one.replaced_time) || is_in_flight(one.time)
        };
        let (queue, mut repeats) = (queue_of(earlier), self.repeats.lock());
        let all = &mut repeats.0;
        if all.len() >= MAX_QUEUES && !all.contains_key(&queue) {
            all.retain(|queue, own| own.iter().any(|one| is_needed(queue, one)));
            if all.len() >= MAX_QUEUES {
                return;
            }
        }
        let own = all.entry(queue.clone()).or_default();
        own.retain(|one| is_needed(&queue, one));
        let is_earlier = |one: &&Repeat| (one.start, one.time) == (earlier.start, earlier.pop_time);
        let previous = own.iter().find(is_earlier);
        let first_time = previous.map_or(earlier.pop_time, |one| one.first_time);
        if own.len() < MAX_OF_QUEUE {
            own.push(Repeat {
                start: earlier.start,
                time,
                replaced_time: earlier.pop_time,
                first_time,
            });
        }
    }

    /// As [`Self::find`], for the handle of a consumer: it also names a repeat of its pop.
    pub fn find_or_repeat(&self, id: &PopId, offset: i64) -> Option<PopId> {
        self.find(id, offset).or_else(|| {
            let (queue, repeats) = (queue_of(id), self.repeats.lock());
            let own = repeats.0.get(&queue)?.iter();
            own.filter(|one| (one.first_time..one.time).contains(&id.pop_time))
                .find_map(|one| {
                    let bit = bit(one.start, offset)?;
                    let repeat = pop_in(&queue, one.start, one.time);
                    (self.in_flight(&repeat)?.bits & bit != 0).then_some(repeat)
                })
        })
    }
}
