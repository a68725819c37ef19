//! Hides the gaps in queues from clients and tools. A jump of offsets leaves a gap of trillions, which is no lag and no backlog.

use std::ops::Range;

use raftmq_remoting::offset_jump;

use crate::names::SELF_TEST_TOPIC;
use crate::set::BrokerSet;

/// For so long after a jump, a group without an offset may be one whose commits were lost.
const RECENT_JUMP_MS: i64 = 24 * 60 * 60 * 1000;

impl BrokerSet {
    /// Where a group without an offset starts instead of the queue's end: behind the first recent jump. Its commits may be lost
    /// with the messages before the jump, and at the end it would skip what was sent since.
    pub fn start_after_recent_jump(&self, topic: &str, queue_id: i32) -> Option<i64> {
        self.recent_jumps(topic, queue_id).first().copied()
    }

    /// Returns the offset at which the set's empty queues have continued after its last jump, if that is recent.
    pub(crate) fn last_recent_jump(&self) -> Option<i64> {
        // Every set has this topic, and it accepts no messages.
        self.recent_jumps(SELF_TEST_TOPIC, 0).pop()
    }

    /// Returns the offsets at which a queue has continued after its recent jumps, or its first offset if that is later.
    pub(crate) fn recent_jumps(&self, topic: &str, queue_id: i32) -> Vec<i64> {
        let end = self.local_queue_range(topic, queue_id).1;
        // Every pull gets here, and most queues have never jumped.
        if !offset_jump::is_after_jump(end) {
            return Vec::new();
        }
        let recent = offset_jump::target(0, self.now_ms().saturating_sub(RECENT_JUMP_MS));
        if end < recent {
            return Vec::new();
        }
        let gaps = self.replica.queue_gaps(topic, queue_id).into_iter();
        let min = self.queue_range(topic, queue_id).0;
        let starts = [min].into_iter().chain(gaps.map(|gap| gap.end));
        starts.filter(|start| *start >= recent).collect()
    }

    /// How many of these offsets of a queue have a message: a queue may have gaps.
    pub fn count_messages(&self, topic: &str, queue_id: i32, offsets: Range<i64>) -> i64 {
        let overlap =
            |gap: Range<i64>| (gap.end.min(offsets.end) - gap.start.max(offsets.start)).max(0);
        let gaps = self.replica.queue_gaps(topic, queue_id).into_iter();
        (offsets.end - offsets.start).max(0) - gaps.map(overlap).sum::<i64>()
    }

    /// The offset of the last message before `offset`. It is below the queue's first offset if there is none.
    pub(crate) fn last_before(&self, topic: &str, queue_id: i32, offset: i64) -> i64 {
        let gaps = self.replica.queue_gaps(topic, queue_id).into_iter().rev();
        let back = |at: i64, gap: Range<i64>| if gap.contains(&at) { gap.start - 1 } else { at };
        gaps.fold(offset.saturating_sub(1), back)
    }

    /// Whether a consumer has this offset from another generation of the set: a rehearsal that had its name, or an earlier
    /// recovery from a shorter copy. It says nothing about the messages that the consumer has read here.
    pub(crate) fn is_foreign_offset(&self, topic: &str, queue_id: i32, offset: i64) -> bool {
        if !offset_jump::is_after_jump(offset) {
            return false;
        }
        let mut unused = self.replica.queue_gaps(topic, queue_id);
        unused.push(self.queue_range(topic, queue_id).1..i64::MAX);
        (unused.iter()).any(|gap| offset_jump::is_of_other_jump(offset, gap))
    }

    /// Returns a consumer's offset and the `later` offsets of its queue for tools, which subtract them from each other.
    ///
    /// The consumer's offset passes only gaps that no message precedes, so a tool may store it or compare it with a message's.
    /// Each later offset is lowered by the gaps that remain before it.
    pub(crate) fn without_gaps<const N: usize>(
        &self,
        (topic, queue_id): (&str, i32),
        consumed: i64,
        later: [i64; N],
    ) -> (i64, [i64; N]) {
        let consumed = self.in_successor(topic, queue_id, consumed);
        let (min, max) = self.queue_range(topic, queue_id);
        let gaps = self.replica.queue_gaps(topic, queue_id).into_iter();
        let pass = |at: i64, gap: Range<i64>| if gap.contains(&at) { gap.end } else { at };
        let shown = match offset_jump::count_at_least(consumed..min) {
            0 => gaps.fold(consumed.max(min), pass),
            _ => consumed,
        };
        // Clients may commit any number.
        let lower = |offset: i64| match (consumed..=max).contains(&offset) {
            true => {
                let expired = offset_jump::count_at_least(consumed..offset.min(min));
                let kept = self.count_messages(topic, queue_id, consumed.max(min)..offset);
                shown.saturating_add(expired).saturating_add(kept)
            }
            false => offset,
        };
        (shown, later.map(lower))
    }
}
