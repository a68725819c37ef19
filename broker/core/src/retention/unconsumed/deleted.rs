//! Finds the messages that the queues have lost between two moments.
//!
//! A queue loses its first messages, or messages in its middle when the log is trimmed before the bucket has it. Offsets that had
//! no message before, such as those of a jump, do not count.

use std::ops::Range;
use std::sync::Arc;

use ahash::HashMap;
use raftmq_remoting::offset_jump::count_at_least;

use crate::set::BrokerSet;
use crate::set::read::expiring::first_stored;

/// The offsets of a queue that have no message.
#[derive(Default, PartialEq)]
struct QueueStart {
    /// The first offset in the set.
    first: i64,
    /// The offsets before this one belong to a deleted topic of the same name.
    origin: i64,
    /// In order.
    gaps: Vec<Range<i64>>,
    /// How many of the gaps lie before the local log. Only a deletion or a jump makes those.
    cold_gaps: usize,
}

impl QueueStart {
    fn deleted_since(&self, before: &Self) -> Vec<Range<i64>> {
        let cold_gaps = self.gaps[..self.cold_gaps].iter();
        let cold_gaps = cold_gaps.map(|gap| gap.start.max(self.first)..gap.end);
        let mut deleted = Vec::new();
        for missing in std::iter::once(self.origin..self.first).chain(cold_gaps) {
            let mut from = missing.start.max(before.first);
            for known in &before.gaps {
                deleted.push(from..known.start.min(missing.end));
                from = from.max(known.end);
            }
            deleted.push(from..missing.end);
        }
        deleted.retain(|range| !range.is_empty());
        deleted
    }
}

/// The deleted offsets of one queue.
pub(super) struct DeletedOffsets {
    /// The queue's first offset before the deletion.
    pub(super) first_before: i64,
    ranges: Vec<Range<i64>>,
}

impl DeletedOffsets {
    pub(super) fn contains(&self, offset: i64) -> bool {
        self.ranges.iter().any(|range| range.contains(&offset))
    }

    /// Returns the number of deleted messages at or after an offset.
    pub(super) fn count_from(&self, offset: i64) -> i64 {
        let rest = self.ranges.iter().map(|one| one.start.max(offset)..one.end);
        let counts = rest.filter(|rest| !rest.is_empty()).map(count_at_least);
        counts.fold(0, i64::saturating_add)
    }
}

/// By topic and queue id.
pub(super) type Deleted = HashMap<Arc<str>, HashMap<i32, DeletedOffsets>>;

/// The queues that do not have a message at every offset.
pub(super) struct QueueStarts(HashMap<(Arc<str>, i32), QueueStart>);

impl QueueStarts {
    /// The queues as they are when they have followed the log to `log_start`. It reads their files if they have not, and
    /// returns `None` if that fails.
    pub(super) fn of(set: &BrokerSet, log_start: u64) -> Option<Self> {
        let mut starts = HashMap::default();
        for (topic, id) in set.replica.queue_names() {
            // The gaps are read first, because a trim forgets those that it passes.
            let gaps = set.replica.queue_gaps(&topic, id);
            let local_first = match gaps.is_empty() {
                true => 0,
                false => set.local_queue_range(&topic, id).0,
            };
            let first = match set.replica.queues_start() < log_start {
                true => (set.replica).first_offset(&topic, id, first_stored(set, &topic, id).ok()?),
                false => set.queue_range(&topic, id).0,
            };
            let start = QueueStart {
                first,
                origin: set.in_successor(&topic, id, 0),
                cold_gaps: gaps.partition_point(|gap| gap.end <= local_first),
                gaps,
            };
            if start != QueueStart::default() {
                starts.insert((topic, id), start);
            }
        }
        Some(Self(starts))
    }

    pub(super) fn deleted_since(&self, before: &Self) -> Deleted {
        let (mut deleted, whole) = (Deleted::default(), QueueStart::default());
        for (name, now) in &self.0 {
            let before = before.0.get(name).unwrap_or(&whole);
            if now == before {
                continue;
            }
            let offsets = DeletedOffsets {
                first_before: before.first,
                ranges: now.deleted_since(before),
            };
            if !offsets.ranges.is_empty() {
                let of_topic = deleted.entry(name.0.clone()).or_default();
                of_topic.insert(name.1, offsets);
            }
        }
        deleted
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::offset_jump::target;

    use super::*;

    fn queue(first: i64, gaps: &[(i64, i64)], cold_gaps: usize) -> QueueStart {
        let gaps = gaps.iter().map(|(start, end)| *start..*end).collect();
        QueueStart {
            first,
            origin: 0,
            gaps,
            cold_gaps,
        }
    }

    fn lost(before: &QueueStart, now: &QueueStart, offset: i64) -> i64 {
        let deleted = DeletedOffsets {
            first_before: before.first,
            ranges: now.deleted_since(before),
        };
        deleted.count_from(offset)
    }

    #[test]
    fn only_newly_deleted_messages_at_or_after_the_offset_count() {
        let (before, now) = (queue(10, &[], 0), queue(30, &[], 0));
        let counts = [i64::MIN, 0, 10, 25, 30, i64::MAX].map(|at| lost(&before, &now, at));
        assert_eq!(counts, [20, 20, 20, 5, 0, 0]);
        assert_eq!(lost(&now, &before, 0), 0, "the topic was created again");
    }

    #[test]
    fn a_jump_is_no_lost_message() {
        let far = target(7, 1_800_000_000_000);
        let (whole, jumped) = (queue(0, &[], 0), queue(0, &[(7, far)], 0));
        assert_eq!(lost(&whole, &jumped, 0), 0);
        assert_eq!(lost(&whole, &queue(0, &[(7, far)], 1), 0), 0);
        assert_eq!(lost(&jumped, &queue(far, &[], 0), 7), 0);
        assert_eq!(lost(&jumped, &queue(far + 40, &[], 0), 2), 45);
        assert_eq!(lost(&jumped, &queue(far + 40, &[], 0), far + 50), 0);
        let unseen = lost(&whole, &queue(far + 40, &[], 0), 2);
        assert_eq!(unseen, 40, "a lower bound");
    }

    #[test]
    fn a_part_that_missed_the_bucket_counts_once() {
        let whole = queue(0, &[], 0);
        let (hole, wider) = (queue(0, &[(20, 30)], 1), queue(0, &[(20, 45)], 1));
        assert_eq!([5, 25, 30].map(|at| lost(&whole, &hole, at)), [10, 5, 0]);
        assert_eq!(lost(&hole, &wider, 5), 15);
        assert_eq!(lost(&wider, &queue(50, &[], 0), 5), 20);
    }

    #[test]
    fn the_offsets_before_a_successor_had_no_messages() {
        let successor = |first| QueueStart {
            origin: 1_000,
            ..queue(first, &[], 0)
        };
        assert_eq!(
            [1_000, 1_004].map(|first| lost(&queue(2, &[], 0), &successor(first), 3)),
            [0, 4]
        );
    }
}
