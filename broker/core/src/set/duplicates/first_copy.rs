//! Finds the stored copy of a repeated send or commit. Only this decides that a message is dropped.
//!
//! The copy must be committed, equal, inside the window, of the present topic, and not expired. Whatever cannot be read counts
//! as no copy, so the message is stored. But a send is refused while the read of its copy hangs.
//! All functions here may read the disk.

use std::time::Duration;

use bytes::Bytes;
use raftmq_remoting::message::{NewMessage, StoredRecord, properties as prop, sysflag};
use raftmq_store::commitlog::draft::PlacedMessage;
use raftmq_store::sabotage::{self, Sabotage};
use raftmq_store::{StoreError, TimerKey};

use crate::message::duplicates::is_equal;
use crate::names::{SCHEDULE_TOPIC, TIMER_TOPIC};
use crate::set::BrokerSet;
use crate::set::read::timed_reads::is_hang;
use crate::set::topics::fewer_queues::delivery_queue;

/// Messages with the id of a half message that are read in each topic, the newest first.
const MAX_WITH_ONE_ID: usize = 64;

/// The place of a send's first copy.
pub struct FirstCopy {
    /// Of each message.
    pub placed: Vec<PlacedMessage>,
    /// The queue in the topic that it was sent to.
    pub queue_id: i32,
    /// When a delayed message is due, ms since 1970.
    pub due_ms: Option<i64>,
}

fn is_within(window: Duration, one_ms: i64, other_ms: i64) -> bool {
    u128::from(one_ms.abs_diff(other_ms)) <= window.as_millis()
}

fn due_ms(properties: &[u8]) -> Option<i64> {
    prop::get(properties, prop::TIMER_OUT_MS)?.parse().ok()
}

fn is_delayed(record: &StoredRecord<'_>) -> bool {
    matches!(record.topic(), SCHEDULE_TOPIC | TIMER_TOPIC)
}

impl BrokerSet {
    /// How far back first copies are found: the table must know them, and the local log must still have them. `None`: no
    /// topic has a window.
    pub fn duplicate_window_held(&self) -> Option<Duration> {
        let (now_ms, start) = (self.now_ms(), self.replica.local_start());
        let held = self.state().recent_sends().window_held(now_ms)?;
        let mut points = self.replica.boundaries().into_iter();
        let log_start = points.find(|point| start > 0 && point.position >= start);
        let in_log_ms = log_start.map_or(i64::MAX, |point| now_ms - point.store_timestamp);
        Some(held.min(Duration::from_millis(in_log_ms.max(0) as u64)))
    }

    /// The first copy of a send to `topic` with this hash. The messages of a batch must lie one after the other in one queue.
    pub fn first_copy(&self, topic: &str, hash: u64, messages: &[NewMessage]) -> Option<FirstCopy> {
        self.try_first_copy(topic, hash, messages)?.ok()
    }

    /// Reads a record, and brings its queue entry into memory.
    fn read_with_entry(&self, topic: &str, position: i64) -> Result<Bytes, StoreError> {
        let bytes = self.timed_record_at(position)?;
        if let Ok(record) = StoredRecord::parse(&bytes)
            && !is_delayed(&record)
        {
            self.timed_entries(topic, record.queue_id(), record.queue_offset(), 1)?;
        }
        Ok(bytes)
    }

    /// As [`Self::first_copy`]. An error means that there may be a copy, whose read hangs.
    pub(crate) fn try_first_copy(
        &self,
        topic: &str,
        hash: u64,
        messages: &[NewMessage],
    ) -> Option<Result<FirstCopy, StoreError>> {
        let window = self.state().topic(topic)?.duplicate_window()?;
        let mut position = self.state().recent_sends().position(hash)? as i64;
        let now_ms = self.now_ms();
        let mut first: Option<FirstCopy> = None;
        for message in messages {
            let bytes = match self.read_with_entry(topic, position) {
                Err(error) if is_hang(&error) => return Some(Err(error)),
                read => read.ok()?,
            };
            let record = StoredRecord::parse(&bytes).ok()?;
            let queue_id = self.queue_for_consumers(topic, &record)?;
            let due = due_ms(record.properties()).filter(|_| is_delayed(&record));
            // A timer that was written again at the log's end has a new store time. Its due time shows when it was sent.
            let is_due_alike = due
                .zip(due_ms(&message.properties))
                .is_none_or(|(first, again)| is_within(window, first, again));
            let first = first.get_or_insert_with(|| FirstCopy {
                placed: Vec::with_capacity(messages.len()),
                queue_id,
                due_ms: due,
            });
            let is_copy = (is_equal(message, &record) || sabotage::on(Sabotage::TrustHash))
                && is_within(window, record.store_timestamp(), now_ms)
                && is_due_alike
                && queue_id == first.queue_id;
            if !is_copy {
                return None;
            }
            first.placed.push(PlacedMessage {
                queue_offset: record.queue_offset(),
                physical_offset: position,
                store_timestamp: record.store_timestamp(),
            });
            position += bytes.len() as i64;
        }
        first.map(Ok)
    }

    /// Whether this set has committed an equal half message for `topic`. `half` was stored at `sent_ms`, in any set.
    ///
    /// The window is that between the two sends, because a check may come much later.
    pub fn has_committed(&self, topic: &str, half: &NewMessage, sent_ms: i64) -> bool {
        let window = self.state().topic(topic).and_then(|t| t.duplicate_window());
        let (Some(window), Some(id)) = (window, prop::get(&half.properties, prop::UNIQ_KEY)) else {
            return false;
        };
        let is_its_commit = |bytes: &Bytes| {
            let commit = StoredRecord::parse(bytes).ok()?;
            self.queue_for_consumers(topic, &commit)?;
            let position = commit.prepared_transaction_offset();
            let bytes = self.replica.read_record_at(position).ok()?;
            let other = StoredRecord::parse(&bytes).ok()?;
            Some(
                sysflag::transaction_type(commit.sys_flag()) == sysflag::TRANSACTION_COMMIT
                    && commit.body() == other.body()
                    && is_equal(half, &other)
                    && is_within(window, other.store_timestamp(), sent_ms),
            )
        };
        let times = (sent_ms - window.as_millis() as i64, i64::MAX);
        [topic, TIMER_TOPIC, SCHEDULE_TOPIC].into_iter().any(|at| {
            let found = self.replica.query_keys(at, id, times, MAX_WITH_ONE_ID);
            let mut found = found.iter().flatten();
            found.any(|bytes| is_its_commit(bytes) == Some(true))
        })
    }

    /// The queue of the present `topic` in which consumers find a record, or will find it when its pending timer is due.
    fn queue_for_consumers(&self, topic: &str, record: &StoredRecord<'_>) -> Option<i32> {
        let (state, position) = (self.state(), record.physical_offset());
        let queue_id = if is_delayed(record) {
            let timer = TimerKey {
                deliver_at_ms: due_ms(record.properties())?,
                physical_offset: position,
            };
            let recent = state.recent_sends();
            let will_come = record.property(prop::REAL_TOPIC) == Some(topic)
                && recent.is_of_present_topic(topic, position as u64)
                && !state.timers().still_pending(vec![timer]).ok()?.is_empty();
            let queue_id = record.property(prop::REAL_QID)?.parse().ok();
            let config = state.topic(topic)?;
            delivery_queue(&config, queue_id.filter(|_| will_come)?)
        } else {
            // The queues of a deleted topic are gone, so those of its successor do not point to the record.
            let (queue_id, offset) = (record.queue_id(), record.queue_offset());
            let is_there = self.local_entry(topic, queue_id, offset)?.physical_offset == position
                && offset >= self.queue_range(topic, queue_id).0;
            is_there.then_some(queue_id)?
        };
        let config = state.topic(topic)?;
        (queue_id < config.read_queue_nums).then_some(queue_id)
    }
}
