//! The first pass over a range of the log. It sorts the messages into blocks and computes the checksums of the blocks, but keeps
//! only the positions of the messages. [`super::Layout`] says how the second pass copies them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use raftmq_remoting::message::{StoredRecord, properties};
use raftmq_store::crc::crc32c_append;
use raftmq_store::key_index::hashes;
use raftmq_store::stored::queued_view;

use super::{BLOCK_LEN, Block, Extent, is_cold_topic, position_key, short_hash};

/// A range ends when its plan takes about so many bytes. Its index takes no more.
const MAX_PLAN_BYTES: usize = 12 << 20;
/// A range also ends when so many queues have messages in it. Each takes about 400 bytes while the index is made.
const MAX_QUEUES: usize = 1 << 16;
/// A gap of so many offsets ends a block, so that the manifest learns of it. It would otherwise count as consumer lag.
pub(super) const WIDE_GAP: i64 = 100_000;

/// A message of the range.
#[derive(Debug, Clone, Copy)]
pub(super) struct Message {
    /// Its distance from the start of the range.
    pub at: u32,
    pub len: u32,
    pub block: u32,
}

/// A queue with messages in the range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedQueue {
    /// The topic.
    pub topic: Arc<str>,
    /// The id of the queue.
    pub queue_id: i32,
}

/// Collects the messages of a range, in the order of the log.
pub struct Builder {
    pub(super) start: u64,
    /// The blocks of each queue, as indexes into `blocks`.
    pub(super) queues: HashMap<Arc<str>, BTreeMap<i32, Vec<u32>>>,
    /// The blocks, whose offsets in the data objects are not known yet.
    pub(super) blocks: Vec<Block>,
    pub(super) messages: Vec<Message>,
    /// The hash of each key, and the block of its message.
    pub(super) keys: Vec<(u32, u32)>,
    bytes: usize,
    queue_count: usize,
}

impl Builder {
    /// Begins a range at a position of the log.
    pub fn new(start: u64) -> Self {
        Self {
            start,
            queues: HashMap::new(),
            blocks: Vec::new(),
            messages: Vec::new(),
            keys: Vec::new(),
            bytes: 0,
            queue_count: 0,
        }
    }

    /// Whether the range has to end before the next message. This depends on the log alone, so every leader ends a range
    /// at the same position.
    pub fn is_full(&self) -> bool {
        self.bytes >= MAX_PLAN_BYTES || self.queue_count >= MAX_QUEUES
    }

    /// Adds the stored message at a position of the range's segment. Delayed and half messages are left out, because they
    /// stay in the local log while they are pending. So are messages that belong to no queue.
    pub fn add(&mut self, position: u64, bytes: &[u8]) {
        let (Some(view), Some(at)) = (queued_view(bytes), position_key(self.start, position))
        else {
            return;
        };
        if !is_cold_topic(view.topic()) {
            return;
        }
        let len = bytes.len() as u32;
        let number = self.block_for(&view, len);
        let block = &mut self.blocks[number as usize];
        block.extent.len += len;
        block.extent.crc = crc32c_append(block.extent.crc, bytes);
        block.next = block.next.max(view.queue_offsets().end);
        block.oldest_ms = block.oldest_ms.min(view.store_timestamp());
        block.newest_ms = block.newest_ms.max(view.store_timestamp());
        self.messages.push(Message {
            at,
            len,
            block: number,
        });
        let names = [properties::UNIQ_KEY, properties::KEYS];
        let [unique, keys] = properties::get_all(view.properties(), names);
        let before = self.keys.len();
        let hashes = hashes(view.topic(), unique, keys);
        self.keys
            .extend(hashes.map(|hash| (short_hash(hash), number)));
        self.bytes += size_of::<Message>() + (self.keys.len() - before) * size_of::<(u32, u32)>();
    }

    /// Returns the last block of the message's queue, or a new one if that has no room.
    fn block_for(&mut self, view: &StoredRecord<'_>, len: u32) -> u32 {
        let queues = match self.queues.get_mut(view.topic()) {
            Some(queues) => queues,
            None => {
                self.bytes += view.topic().len();
                self.queues.entry(view.topic().into()).or_default()
            }
        };
        let own = queues.entry(view.queue_id()).or_default();
        let fits = |block: &Block| {
            block.extent.len + len <= BLOCK_LEN && view.queue_offset() - block.next < WIDE_GAP
        };
        match own.last() {
            Some(last) if fits(&self.blocks[*last as usize]) => return *last,
            Some(_) => {}
            None => self.queue_count += 1,
        }
        let number = self.blocks.len() as u32;
        own.push(number);
        self.blocks.push(Block {
            extent: Extent {
                offset: 0,
                len: 0,
                crc: 0,
            },
            first: view.queue_offset(),
            next: view.queue_offset(),
            oldest_ms: i64::MAX,
            newest_ms: i64::MIN,
        });
        number
    }

    /// Leaves out the messages of a topic that were added so far.
    pub fn delete_topic(&mut self, topic: &str) {
        self.queues.remove(topic);
    }

    /// Returns the queues that have messages.
    pub fn queues(&self) -> Vec<PlannedQueue> {
        let of_topic = self.queues.iter().flat_map(|(topic, queues)| {
            queues.keys().map(|id| PlannedQueue {
                topic: topic.clone(),
                queue_id: *id,
            })
        });
        of_topic.collect()
    }

    /// Leaves out the blocks of a queue that have no message at or after this offset.
    pub fn keep_from(&mut self, queue: &PlannedQueue, offset: i64) {
        let queues = self.queues.get_mut(&queue.topic);
        if let Some(own) = queues.and_then(|queues| queues.get_mut(&queue.queue_id)) {
            own.retain(|number| self.blocks[*number as usize].next > offset);
        }
    }
}
