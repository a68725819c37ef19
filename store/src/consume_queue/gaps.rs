//! Offsets without a message. RocketMQ's queues can have such gaps, and messages of another broker keep their offsets.
//! Readers go on behind a gap. In the files its slots are empty.
//!
//! Most tables have none, so the queues share one list.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

type QueueName = (Arc<str>, i32);

/// The gaps of all queues.
#[derive(Default)]
pub(super) struct Gaps {
    /// Sorted, and neither empty nor adjacent.
    queues: RwLock<HashMap<QueueName, Vec<Range<i64>>, ahash::RandomState>>,
    /// Whether there was ever one.
    any: AtomicBool,
}

impl Gaps {
    /// The gaps of a queue, in order. Fast when no queue has any.
    pub fn of(&self, topic: &Arc<str>, id: i32) -> Vec<Range<i64>> {
        match self.any.load(Ordering::Acquire) {
            false => Vec::new(),
            true => {
                let queues = self.queues.read();
                queues
                    .get(&(topic.clone(), id))
                    .cloned()
                    .unwrap_or_default()
            }
        }
    }

    /// Adds a gap behind all others of a queue.
    pub fn push(&self, topic: &Arc<str>, id: i32, gap: Range<i64>) {
        let mut queues = self.queues.write();
        let gaps = queues.entry((topic.clone(), id)).or_default();
        match gaps.last_mut() {
            Some(last) if last.end >= gap.start => last.end = last.end.max(gap.end),
            _ => gaps.push(gap),
        }
        self.any.store(true, Ordering::Release);
    }

    /// Replaces the gaps of a queue before the offset `min`. The new ones are in order, and end there at the latest.
    pub fn prepend(&self, topic: &Arc<str>, id: i32, mut earlier: Vec<Range<i64>>, min: i64) {
        self.keep(topic, id, min..i64::MAX);
        if earlier.is_empty() {
            return;
        }
        let mut queues = self.queues.write();
        let gaps = queues.entry((topic.clone(), id)).or_default();
        if let Some(first) = gaps.first_mut()
            && let Some(adjacent) = earlier.pop_if(|last| last.end == first.start)
        {
            first.start = adjacent.start;
        }
        gaps.splice(..0, earlier);
        self.any.store(true, Ordering::Release);
    }

    /// Keeps the gaps of a queue within `kept`.
    pub fn keep(&self, topic: &Arc<str>, id: i32, kept: Range<i64>) {
        if !self.any.load(Ordering::Acquire) {
            return;
        }
        let (mut queues, name) = (self.queues.write(), (topic.clone(), id));
        if let Some(gaps) = queues.get_mut(&name) {
            gaps.iter_mut().for_each(|gap| *gap = within(gap, &kept));
            gaps.retain(|gap| !gap.is_empty());
            if gaps.is_empty() {
                queues.remove(&name);
            }
        }
    }

    /// Forgets the gaps of the topics for which `gone` holds.
    pub fn forget(&self, gone: impl Fn(&str) -> bool) {
        if self.any.load(Ordering::Acquire) {
            self.queues.write().retain(|(topic, _), _| !gone(topic));
        }
    }
}

/// The part of a range that lies within another one.
pub(super) fn within(range: &Range<i64>, kept: &Range<i64>) -> Range<i64> {
    range.start.max(kept.start)..range.end.min(kept.end)
}

/// The first offset at or after `offset` that is in none of these gaps.
pub(super) fn behind(gaps: &[Range<i64>], offset: i64) -> i64 {
    let around = gaps.iter().find(|gap| gap.contains(&offset));
    around.map_or(offset, |gap| gap.end)
}

/// The offset after the last one before `offset` that is in none of these gaps.
pub(super) fn before(gaps: &[Range<i64>], offset: i64) -> i64 {
    let ends = |gap: &&Range<i64>| gap.start < offset && offset <= gap.end;
    gaps.iter().find(ends).map_or(offset, |gap| gap.start)
}
