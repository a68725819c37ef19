//! The meaning of a stored message for its queue. The log, apply, repairs and checks all use these functions, so their
//! results agree.

use raftmq_remoting::message::{StoredRecord, properties, sysflag, tags_code};
use raftmq_remoting::names::{SCHEDULE_TOPIC, TIMER_TOPIC};

/// Highest queue id of a topic; RocketMQ topics have at most a few thousand queues.
pub const MAX_QUEUE_ID: i32 = 65_535;
/// Highest offset of a queue: the byte positions in its files stay within an i64, as in RocketMQ.
pub const MAX_QUEUE_OFFSET: i64 = i64::MAX / 20 - 300_000;

/// Whether a message belongs to a queue.
pub(crate) fn has_queue(view: &StoredRecord<'_>) -> bool {
    is_queued(view.sys_flag())
        && (0..=MAX_QUEUE_ID).contains(&view.queue_id())
        && view.queue_offset() >= 0
        && view.queue_offsets().end - 1 <= MAX_QUEUE_OFFSET
}

/// A message record, if it belongs to a queue.
pub fn queued_view(bytes: &[u8]) -> Option<StoredRecord<'_>> {
    StoredRecord::parse(bytes).ok().filter(has_queue)
}

/// Half messages of transactions and rollbacks are in the log but in no queue.
pub(crate) fn is_queued(sys_flag: i32) -> bool {
    let transaction = sys_flag & sysflag::TRANSACTION_MASK;
    transaction != sysflag::TRANSACTION_PREPARED && transaction != sysflag::TRANSACTION_ROLLBACK
}

/// Whether a message can be found by its keys. Rollbacks cannot: they only end the transaction of another message.
pub fn has_keys(view: &StoredRecord<'_>) -> bool {
    view.sys_flag() & sysflag::TRANSACTION_MASK != sysflag::TRANSACTION_ROLLBACK
}

/// The tags code in the queue entry of a message with these tags. A delayed message has its due time there.
pub(crate) fn queue_tags_code(view: &StoredRecord<'_>, tags: Option<&str>) -> i64 {
    timer_due(view).unwrap_or_else(|| tags_code(tags))
}

/// When a delayed message is due, milliseconds since the epoch.
pub(crate) fn timer_due(view: &StoredRecord<'_>) -> Option<i64> {
    if !matches!(view.topic(), SCHEDULE_TOPIC | TIMER_TOPIC) {
        return None;
    }
    view.property(properties::TIMER_OUT_MS)?.parse().ok()
}
