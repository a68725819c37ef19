//! The state machine: the metadata, the consume queues and the key index as of the last applied entry.
//!
//! It runs on the apply task of the Raft runtime, one entry after the other, and does the same on every replica: it
//! reads no clock, no random number and no configuration. `applied` is written to the metadata store in the same batch
//! as the change that it covers. For entries of messages alone it may lag behind: after a restart they are applied
//! again, to the same effect.
//!
//! - [`apply`] says what a committed entry does, [`messages`] what its messages do.
//! - [`boundary`] freezes the state between two segments, for a snapshot.
//! - [`restore`] brings the state up to date at a start, or replaces it by a snapshot's.

mod apply;
mod boundary;
mod messages;
mod restore;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use raftmq_remoting::ByteStr;

use crate::commitlog::marks::Mark;
use crate::commitlog::parsed::{ParsedEntry, ParsedMessage, Part, Queueing};
use crate::commitlog::queue_offsets::QueueOffsets;
use crate::consume_queue::{ConsumeQueue, QueueTable, TableCut};
use crate::error::{Result, StoreError};
use crate::key_index::{KeyIndex, MessageKeys};
use crate::kv::{Batch, Family, Kv};
use crate::snapshots::{FrozenState, Snapshots};
use crate::state::{AppliedState, Touched};

const APPLIED: &[u8] = b"applied";
const MEMBERSHIP: &[u8] = b"membership";
const LEFT_OUT: &[u8] = b"left_out";
/// Entries of messages alone after which `applied` is written anyway: bounds what a restart applies again.
const SAVE_EVERY: u32 = 512;

/// The last applied entry, and the log position after it.
pub type Applied = Mark;

/// The last applied entry as stored in the metadata, for readers that do not open the whole store.
#[derive(Debug, Clone, Default)]
pub struct LastApplied {
    /// The last applied entry; `None` also when it cannot be read.
    pub applied: Option<Applied>,
    /// The membership as of it, as the Raft layer encoded it.
    pub membership: Option<Vec<u8>>,
}

impl LastApplied {
    /// Reads it from a metadata store.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn read(kv: &dyn Kv) -> Result<Self> {
        let applied = kv.get(Family::Meta, APPLIED)?;
        Ok(Self {
            applied: applied.and_then(|bytes| serde_json::from_slice(&bytes).ok()),
            membership: kv.get(Family::Meta, MEMBERSHIP)?,
        })
    }
}

/// A message that became visible to consumers.
#[derive(Debug, Clone)]
pub struct Arrived {
    /// Topic.
    pub topic: ByteStr,
    /// Queue.
    pub queue_id: i32,
    /// Its offset in the queue.
    pub queue_offset: i64,
    /// Java hash of its tags.
    pub tags_code: i64,
    /// When the leader stored it, milliseconds since the epoch.
    pub store_timestamp: i64,
}

impl Arrived {
    /// The messages of an entry that go to a queue, in their order.
    pub fn all_of(entry: &ParsedEntry) -> impl Iterator<Item = Self> {
        let groups = entry.parts().filter_map(|part| match part {
            Part::Messages(topic, messages) => Some((ByteStr::from(topic), messages)),
            _ => None,
        });
        groups.flat_map(|(topic, messages)| {
            let queued = messages.iter().filter(|m| m.queueing == Queueing::Queued);
            queued.map(move |message: &ParsedMessage| Self {
                topic: topic.clone(),
                queue_id: message.queue_id,
                queue_offset: message.queue_offset,
                tags_code: message.tags_code,
                store_timestamp: message.store_timestamp,
            })
        })
    }
}

/// What a batch of entries changed, for the observers.
#[derive(Debug, Default)]
pub struct Effects {
    /// New messages, in log order.
    pub arrived: Vec<Arrived>,
    /// Kinds of state that changed.
    pub touched: Touched,
}

/// The stores that the state machine writes to.
pub struct MachineParts {
    /// Metadata store.
    pub kv: Arc<dyn Kv>,
    /// The content of the metadata store, for readers.
    pub state: Arc<AppliedState>,
    /// Consume queues.
    pub queues: Arc<QueueTable>,
    /// Key index.
    pub keys: Arc<KeyIndex>,
    /// The snapshots.
    pub snapshots: Arc<Snapshots>,
    /// `mappedFileSizeCommitLog`, bytes.
    pub segment_size: u64,
}

/// Applies entries.
pub struct Machine {
    parts: MachineParts,
    applied: Option<Applied>,
    membership: Option<Vec<u8>>,
    batch: Batch,
    staged: Vec<Arc<ConsumeQueue>>,
    unsaved: u32,
    /// The queues have the entries up to this one already, durably. Applying them again must not change what a
    /// checkpoint relies on.
    queued: Option<u64>,
    /// Whether messages are added to the key index.
    indexing: bool,
    /// Keys of the present entry that are not in the index yet.
    keys: MessageKeys,
    /// The places of the present entry's messages, while a topic has `duplicate.window`.
    sends: Vec<Range<usize>>,
    /// Frozen states of the last segment boundaries, oldest first. Housekeeping takes them.
    pending: VecDeque<FrozenState>,
    /// Number of records without an effect. The same on every replica.
    left_out: u64,
}

impl Machine {
    /// Continues after the last applied entry in the metadata store.
    ///
    /// # Errors
    /// [`StoreError::Metadata`] or damage in its values.
    pub fn load(parts: MachineParts) -> Result<Self> {
        let applied = parts.kv.get(Family::Meta, APPLIED)?.and_then(|bytes| {
            // Without it the metadata is restored from a snapshot, or rebuilt from the log's first entry.
            let read = serde_json::from_slice(&bytes);
            read.inspect_err(|error| tracing::error!(%error, "the last applied entry is unreadable: the metadata is restored"))
                .ok()
        });
        let membership = parts.kv.get(Family::Meta, MEMBERSHIP)?;
        let left_out = read_left_out(parts.kv.as_ref())?;
        Ok(Self {
            parts,
            applied,
            membership,
            left_out,
            batch: Batch::default(),
            staged: Vec::new(),
            unsaved: 0,
            queued: None,
            indexing: true,
            keys: MessageKeys::default(),
            sends: Vec::new(),
            pending: VecDeque::new(),
        })
    }

    /// The last applied entry.
    pub fn applied(&self) -> Option<Applied> {
        self.applied
    }

    /// Number of records in the log that had no effect, because no version could read or queue them.
    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    /// The last applied membership, as the Raft layer encoded it.
    pub fn membership(&self) -> Option<&[u8]> {
        self.membership.as_deref()
    }

    /// The applied state, for readers.
    pub fn state(&self) -> &Arc<AppliedState> {
        &self.parts.state
    }

    /// The metadata store, to fsync it without delaying apply.
    pub(crate) fn kv(&self) -> Arc<dyn Kv> {
        self.parts.kv.clone()
    }

    /// Sets the last entry that the queues have already.
    pub(crate) fn set_queued(&mut self, queued: Option<u64>) {
        self.queued = queued;
    }

    /// Next offset of every queue, as of the last applied entry.
    pub fn queue_offsets(&self) -> QueueOffsets {
        self.parts.queues.offsets()
    }

    /// The present end of every queue, for their checkpoint; `None` before the first entry.
    ///
    /// # Errors
    /// I/O: the replica must stop.
    pub fn cut(&mut self) -> Result<Option<TableCut>> {
        self.publish()?;
        let cut = |a: Applied| self.parts.queues.cut(a.index, a.position);
        Ok(self.applied.map(cut))
    }

    fn moved(&mut self, mark: Mark, membership: Option<&[u8]>) {
        if let Some(encoded) = membership {
            self.membership = Some(encoded.to_vec());
            self.batch.put(Family::Meta, MEMBERSHIP, encoded);
        }
        self.applied = Some(mark);
        self.unsaved += 1;
    }

    /// Makes staged entries visible.
    fn publish(&mut self) -> Result<()> {
        self.parts.queues.publish(&mut self.staged)
    }

    /// Ends a batch of entries: publishes the queues, then writes the metadata with `applied`.
    ///
    /// # Errors
    /// I/O: the replica must stop. On a full disk the caller can repeat the call.
    pub fn finish(&mut self) -> Result<()> {
        self.publish()?;
        self.parts.queues.keep_bound()?;
        if !self.batch.is_empty() || self.unsaved >= SAVE_EVERY {
            self.save()?;
        }
        Ok(())
    }

    /// Writes `applied` even if nothing else has changed: at a clean stop.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn save(&mut self) -> Result<()> {
        let Some(applied) = self.applied else {
            return Ok(());
        };
        let value =
            serde_json::to_vec(&applied).map_err(|e| StoreError::Metadata(e.to_string()))?;
        self.batch.put(Family::Meta, APPLIED, value);
        self.parts.kv.write(&self.batch)?;
        self.parts.state.timers().written(&self.batch);
        self.batch = Batch::default();
        self.unsaved = 0;
        Ok(())
    }
}

fn read_left_out(kv: &dyn Kv) -> Result<u64> {
    let count = kv.get(Family::Meta, LEFT_OUT)?;
    let count = count.and_then(|bytes| bytes.try_into().ok());
    Ok(count.map_or(0, u64::from_be_bytes))
}
