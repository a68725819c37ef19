//! Drops the data objects whose messages have all expired or belong to deleted topics.
//!
//! One visible message proves that an object is needed. The manifest names such a *witness* for each object, so a pass over
//! the manifest reads nothing. The index is read only when the witness is gone, to find another one or none.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use raftmq_raft::AppliedState;
use raftmq_store::QueueEnd;
use raftmq_store::manifest::{ColdRange, DataObject};

use super::{Round, expired_before};
use crate::cold_index::{self, ReadError};
use crate::proof::{self, Expiry, Unneeded};
use crate::rounds::in_background;

/// A round reads the indexes of so many ranges.
const MAX_INDEXES: usize = 64;

/// The witnesses that replace those of the manifest. There is at most one for each listed object.
#[derive(Default)]
pub(super) struct Witnesses {
    /// By the start of the range, and the number of the object.
    found: BTreeMap<(u64, u8), QueueEnd>,
    /// The next round begins with the range at this position, so that unreadable indexes do not hold up the others.
    resume_at: u64,
}

impl Witnesses {
    fn is_needed(&self, state: &AppliedState, range: &ColdRange, object: &DataObject) -> bool {
        let witness = self.found.get(&(range.start, object.number));
        let witness = witness.unwrap_or(&object.newest);
        is_visible(state, range, &witness.topic, witness.queue_id, witness.next)
    }

    /// Returns the next ranges that have an object without a witness.
    fn doubtful_ranges(&mut self, state: &AppliedState) -> Vec<Arc<ColdRange>> {
        let ranges = state.cold_ranges();
        self.found.retain(|(start, number), _| {
            let nth = ranges.binary_search_by_key(start, |range| range.start);
            nth.is_ok_and(|nth| ranges[nth].data_object(*number).is_some())
        });
        let (earlier, later) =
            ranges.split_at(ranges.partition_point(|range| range.start < self.resume_at));
        let is_doubtful = |range: &&Arc<ColdRange>| {
            !(range.data.iter()).all(|object| self.is_needed(state, range, object))
        };
        let doubtful = later.iter().chain(earlier).filter(is_doubtful);
        doubtful.take(MAX_INDEXES).cloned().collect()
    }
}

/// Whether consumers can get the message of a range that lies right before the offset `next`.
fn is_visible(state: &AppliedState, range: &ColdRange, topic: &str, id: i32, next: i64) -> bool {
    range.end > state.topic_birth(topic)
        && (state.first_offset(topic, id)).is_none_or(|first| first < next)
}

/// Examines the objects without a witness, and proposes to drop those that are not needed.
pub(super) async fn drop_expired(
    round: &mut Round,
    witnesses: &mut Witnesses,
) -> Result<(), String> {
    let (set, mut taken) = (round.set.clone(), std::mem::take(witnesses));
    let state = set.replica.state().clone();
    let doubtful;
    (doubtful, *witnesses) = in_background(move || (taken.doubtful_ranges(&state), taken)).await?;
    let (mut unneeded, mut progress) = (Vec::new(), 0);
    for range in &doubtful {
        if round.is_bucket_down {
            break;
        }
        witnesses.resume_at = range.end;
        match find_witnesses(round, range).await {
            Ok(found) => {
                progress += 1;
                let visible = Vec::from_iter(found.keys().copied());
                let hidden = |object| Unneeded::hidden(object, &visible);
                unneeded.extend(range.data.iter().filter_map(hidden));
                let keyed = found.into_iter().map(|(n, end)| ((range.start, n), end));
                witnesses.found.extend(keyed);
            }
            Err(error) => {
                round.note(&error);
                // Without the index the topics are unknown, so the longest retention counts.
                let expiry = Expiry::of(&set, Duration::ZERO).await?;
                let expiry = expiry.filter(|_| error.is_of_object);
                let expired = |o: &DataObject| Unneeded::expired(&o.name, o.newest_ms, expiry?);
                unneeded.extend(range.data.iter().filter_map(expired));
            }
        }
    }
    round.has_more |= doubtful.len() == MAX_INDEXES && progress > 0;
    let count = unneeded.len() as u64;
    proof::drop_listed(&set, round.writer.term, unneeded).await?;
    set.expiry.lock().dropped_objects += count;
    Ok(())
}

/// Returns, for each object of a range that has visible messages, the queue whose last message there expires last.
async fn find_witnesses(
    round: &Round,
    range: &ColdRange,
) -> Result<HashMap<u8, QueueEnd>, ReadError> {
    let state = round.set.replica.state();
    let mut best: HashMap<u8, (i64, QueueEnd)> = HashMap::new();
    cold_index::visit_pages(
        round.writer.bucket.as_ref(),
        range,
        |root| root.queue_pages().collect(),
        |page| {
            for queue in &page.queues {
                let (topic, queue_id) = (&*queue.topic, queue.queue_id);
                let last = queue.blocks.last();
                let Some(last) = last.filter(|b| is_visible(state, range, topic, queue_id, b.next))
                else {
                    continue;
                };
                let expired_ms = expired_before(round.now_ms, round.rules.of_topic(topic));
                let left_ms = last.newest_ms.saturating_sub(expired_ms);
                if best.get(&queue.object).is_none_or(|(ms, _)| *ms < left_ms) {
                    let witness = QueueEnd {
                        topic: topic.to_owned(),
                        queue_id,
                        next: last.next,
                    };
                    best.insert(queue.object, (left_ms, witness));
                }
            }
        },
    )
    .await?;
    Ok(best.into_iter().map(|(n, (_, end))| (n, end)).collect())
}
