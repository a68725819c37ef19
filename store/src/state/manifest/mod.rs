//! The manifest of the tiered store: the objects that hold the set's cold messages, and the offsets at which its queues begin.
//! It is empty unless the set is attached to a bucket.
//!
//! Architecture invariant: every message before [`AppliedState::tiered_up_to`] is in a listed object or in a hole, or it has
//! expired, or it was deleted before the set was attached.

mod apply;
mod replay;
mod rows;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

pub use self::replay::{ManifestRows, Replay};
pub use self::rows::stored_up_to;
use super::{AppliedState, Map};
pub use crate::command::tiered::{ColdRange, DataObject, Extent, IndexObject, TopicOffsets};

/// The manifest remembers so many holes, the newest ones.
pub const MAX_HOLES: usize = 64;
/// It remembers so many gaps of a queue, the widest ones.
const MAX_GAPS: usize = 16;

/// The offsets of a queue whose beginning does not follow the local log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdQueue {
    /// The set's first offset of the queue. Earlier messages have expired, even if the local log still has them.
    pub first: i64,
    /// The offset behind the queue's last message in the bucket, and at least `first`. While a range is being added, it
    /// already counts the messages of that range, which are still local.
    pub end: i64,
}

/// A part of the log that was deleted or damaged before it reached the bucket. Its messages are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hole {
    /// Its first position.
    pub start: u64,
    /// The first position behind it.
    pub end: u64,
    /// The time of the log's last message when the hole was noted, in milliseconds since the epoch.
    pub noted_ms: i64,
}

/// An object that the set no longer needs, and has not deleted yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedObject {
    /// The log position of the entry that has dropped it.
    pub position: u64,
    /// The time of that entry, in milliseconds since the epoch.
    pub dropped_ms: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    /// The end of the last range that was added.
    up_to: u64,
    /// A command is ignored if its proposer had not applied the entry at this position.
    stale_until: u64,
    holes: Vec<Hole>,
}

#[derive(Debug, Default, PartialEq)]
struct Tables {
    progress: Progress,
    ranges: Arc<Vec<Arc<ColdRange>>>,
    queues: Map<String, BTreeMap<i32, ColdQueue>>,
    /// The offsets without a message within the cold part of a queue, in order. Few queues have any.
    gaps: BTreeMap<(String, i32), Vec<Range<i64>>>,
    /// The position of each topic's last deletion, as long as an object may hold messages from before it.
    deletions: Map<String, u64>,
    dropped: BTreeMap<String, DroppedObject>,
}

/// The manifest in memory.
#[derive(Default)]
pub(super) struct Manifest {
    tables: RwLock<Tables>,
    /// Every pull asks for a first offset. This spares sets without a tiered store the lock.
    has_queues: AtomicBool,
}

impl AppliedState {
    /// Returns the position before which nothing is left to upload. Only an attached set uses it.
    pub fn tiered_up_to(&self) -> u64 {
        let up_to = self.manifest.tables.read().progress.up_to;
        up_to.max(self.trim_to.load(Ordering::Acquire))
    }

    /// Returns the ranges that have objects, in the order of the log. The call copies nothing. Between two ranges there
    /// may be a hole, or a part of the log without unexpired messages.
    pub fn cold_ranges(&self) -> Arc<Vec<Arc<ColdRange>>> {
        self.manifest.tables.read().ranges.clone()
    }

    /// Returns the first position of the oldest range that has objects.
    pub fn cold_start(&self) -> Option<u64> {
        self.cold_ranges().first().map(|range| range.start)
    }

    /// Returns the set's offsets of a queue. If it is `None`, the queue begins where the local queue begins.
    pub fn cold_queue(&self, topic: &str, queue_id: i32) -> Option<ColdQueue> {
        if !self.manifest.has_queues.load(Ordering::Acquire) {
            return None;
        }
        let tables = self.manifest.tables.read();
        tables.queues.get(topic)?.get(&queue_id).copied()
    }

    /// Returns the set's first offset of a queue. It may lie above or below that of the local queue, which counts if this
    /// is `None`.
    pub fn first_offset(&self, topic: &str, queue_id: i32) -> Option<i64> {
        self.cold_queue(topic, queue_id).map(|queue| queue.first)
    }

    /// Returns the widest gaps within [`Self::cold_queue`], in order. They only serve to count messages.
    pub fn cold_gaps(&self, topic: &str, queue_id: i32) -> Vec<Range<i64>> {
        let gaps = &self.manifest.tables.read().gaps;
        let own = gaps.get(&(topic.to_owned(), queue_id));
        own.cloned().unwrap_or_default()
    }

    /// Returns all queues for which [`Self::cold_queue`] has offsets, grouped by topic.
    pub fn cold_queues(&self) -> Vec<(Arc<str>, i32, ColdQueue)> {
        let mut all = Vec::new();
        for (topic, queues) in &self.manifest.tables.read().queues {
            let topic: Arc<str> = topic.as_str().into();
            all.extend(queues.iter().map(|(id, one)| (topic.clone(), *id, *one)));
        }
        all
    }

    /// Returns the position at which the topic's present life began. A range that ends at or before it holds messages of
    /// a deleted topic of this name. Later ranges hold none of those.
    pub fn topic_birth(&self, topic: &str) -> u64 {
        let tables = self.manifest.tables.read();
        tables.deletions.get(topic).copied().unwrap_or(0)
    }

    /// Returns the newest [`MAX_HOLES`] holes, in the order in which they were noted.
    pub fn holes(&self) -> Vec<Hole> {
        self.manifest.tables.read().progress.holes.clone()
    }

    /// Returns the objects that wait for their deletion, in the order of their names.
    pub fn dropped_objects(&self) -> Vec<(String, DroppedObject)> {
        let tables = self.manifest.tables.read();
        let all = tables.dropped.iter();
        all.map(|(name, one)| (name.clone(), *one)).collect()
    }
}
