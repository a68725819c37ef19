//! Applies the messages of a committed entry. They go to their consume queues and to the key index, and some become
//! timers or pending transactions. The work for a topic or a queue is done once for all of its consecutive messages. The
//! record of an ordinary message without user keys is not read again ([`crate::commitlog::parsed`]).

use raftmq_remoting::message::{StoredRecord, properties};
use raftmq_remoting::names::{HALF_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC};

use super::{Effects, Machine};
use crate::command::{PendingTransaction, TimerKey};
use crate::commitlog::parsed::{ParsedMessage, Queueing};
use crate::commitlog::tail::RawEntry;
use crate::consume_queue::QueueEntry;
use crate::error::{Result, StoreError};
use crate::kv::Family;
use crate::state::timers;
use crate::storable::MAX_FIRST_TOPIC_LEN;
use crate::stored::{has_keys, timer_due};
use crate::testing::sabotage::{self, Sabotage};

/// Keys given to the index at once. An entry may have millions.
const KEYS_AT_ONCE: usize = 4096;

impl Machine {
    /// Applies messages of one topic that were sent to this set.
    pub(super) fn apply_messages(
        &mut self,
        entry: &RawEntry,
        topic: &str,
        messages: &[ParsedMessage],
        effects: &mut Effects,
    ) -> Result<()> {
        let mut queued = self.index_and_select(entry, messages);
        if self.parts.state.recent_sends().is_on() {
            self.sends.extend(queued.iter().map(|m| m.place()));
        }
        if matches!(topic, SCHEDULE_TOPIC | TIMER_TOPIC | HALF_TOPIC) {
            for message in &queued {
                self.note_pending(entry, message, effects);
            }
        }
        if Some(entry.header.index) <= self.queued {
            return Ok(());
        }
        // The sort is stable, so each queue keeps its order.
        queued.sort_by_key(|message| message.queue_id);
        for of_queue in queued.chunk_by(|a, b| a.queue_id == b.queue_id) {
            let entries = of_queue.iter().flat_map(|m| queue_entries(entry, m));
            self.stage(topic, of_queue[0].queue_id, entries, false)?;
        }
        Ok(())
    }

    /// Applies messages of one topic from the log of another broker. That broker delivers them if they are delayed, and
    /// ends their transactions.
    pub(super) fn apply_imported(
        &mut self,
        entry: &RawEntry,
        topic: &str,
        messages: &[ParsedMessage],
    ) -> Result<()> {
        let queued = self.index_and_select(entry, messages);
        if Some(entry.header.index) <= self.queued {
            return Ok(());
        }
        queued.into_iter().try_for_each(|message| {
            self.stage(topic, message.queue_id, queue_entries(entry, message), true)
        })
    }

    /// Adds the keys of messages to the index, and returns the messages that go to a queue.
    fn index_and_select<'a>(
        &mut self,
        entry: &RawEntry,
        messages: &'a [ParsedMessage],
    ) -> Vec<&'a ParsedMessage> {
        let mut queued = Vec::with_capacity(messages.len());
        for message in messages {
            if self.indexing {
                let indexed = self.index_parsed(entry, message);
                self.keep_indexing(indexed);
            }
            match message.queueing {
                Queueing::Queued => queued.push(message),
                Queueing::NotQueued => {}
                Queueing::Impossible => {
                    let (id, offset) = (message.queue_id, message.queue_offset);
                    let why = format!("no queue has the id {id} or offset {offset}");
                    self.leave_out(entry, &why);
                }
            }
        }
        queued
    }

    fn index_parsed(&mut self, entry: &RawEntry, message: &ParsedMessage) -> Result<()> {
        let position = position(entry, message);
        if message.has_user_keys {
            return view(entry, message).map_or(Ok(()), |view| self.index_keys(&view, position));
        }
        if let Some(hash) = message.unique_hash {
            self.keys.push_hash(hash, position, message.store_timestamp);
        }
        self.bound_keys()
    }

    /// Adds all keys of the message at this position of the log.
    pub(super) fn index_keys(&mut self, view: &StoredRecord<'_>, position: u64) -> Result<()> {
        if has_keys(view) {
            let names = [properties::UNIQ_KEY, properties::KEYS];
            let [unique, keys] = properties::get_all(view.properties(), names);
            let time = view.store_timestamp();
            self.keys.push(view.topic(), unique, keys, position, time);
        }
        self.bound_keys()
    }

    fn bound_keys(&mut self) -> Result<()> {
        match self.keys.len() >= KEYS_AT_ONCE {
            true => self.parts.keys.add(&mut self.keys),
            false => Ok(()),
        }
    }

    /// Stores the timer of a delayed message, or the transaction of a half message.
    fn note_pending(&mut self, entry: &RawEntry, message: &ParsedMessage, effects: &mut Effects) {
        let Some(view) = view(entry, message) else {
            return;
        };
        let physical_offset = position(entry, message) as i64;
        if let Some(deliver_at_ms) = timer_due(&view) {
            let key = TimerKey {
                deliver_at_ms,
                physical_offset,
            };
            let value = timers::value_of(&view);
            self.batch.put(Family::Timers, key.encode(), value);
            effects.touched.timers = true;
        }
        if view.topic() == HALF_TOPIC {
            let checks = view.property(properties::TRANSACTION_CHECK_TIMES);
            let pending = PendingTransaction {
                position: physical_offset,
                checks: checks.and_then(|n| n.parse().ok()).unwrap_or(0),
                since_ms: message.store_timestamp,
            };
            let key = PendingTransaction::key(physical_offset);
            self.batch.put(Family::Transactions, key, pending.value());
        }
    }

    /// Stages consecutive entries of a queue. Only imported ones can leave a gap before them.
    pub(super) fn stage(
        &mut self,
        topic: &str,
        queue_id: i32,
        mut entries: impl Iterator<Item = QueueEntry>,
        imported: bool,
    ) -> Result<()> {
        if sabotage::on(Sabotage::FragileApply) && topic.len() > MAX_FIRST_TOPIC_LEN {
            return Err(StoreError::corrupt("message", "its topic is too long"));
        }
        let queue = self.parts.queues.get_or_create(topic, queue_id)?;
        let after_gap = imported.then(|| entries.next()).flatten();
        let is_first = after_gap.is_some_and(|entry| queue.stage_imported(entry));
        if queue.stage_all(entries) | is_first {
            self.staged.push(queue);
        }
        Ok(())
    }
}

/// The position of a message in the log.
fn position(entry: &RawEntry, message: &ParsedMessage) -> u64 {
    entry.header.position + u64::from(message.at)
}

/// Reads the record of a message again. That succeeds, because it has been parsed before.
fn view<'a>(entry: &'a RawEntry, message: &ParsedMessage) -> Option<StoredRecord<'a>> {
    StoredRecord::parse(&entry.bytes[message.place()]).ok()
}

/// The entries of a message in its queue: one at each of its offsets.
fn queue_entries(
    entry: &RawEntry,
    message: &ParsedMessage,
) -> impl Iterator<Item = QueueEntry> + use<> {
    let first = QueueEntry {
        queue_offset: message.queue_offset,
        physical_offset: position(entry, message) as i64,
        size: message.size,
        tags_code: message.tags_code,
    };
    message.queue_offsets().map(move |offset| first.at(offset))
}
