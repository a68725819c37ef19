//! Whose tries the `reconsumeTimes` of a message are.
//!
//! A dead letter keeps the count of the group in which it has failed. As in RocketMQ, the count goes on when another group
//! consumes it. But that group has all its own retries, so each retry notes where its group began.

use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::names::RETRY_PREFIX;

use super::properties::EARLIER_TRIES;

/// The tries that were counted before `group` got the message.
pub(crate) fn earlier(record: &StoredRecord<'_>, group: &str) -> i32 {
    let rest = record.topic().strip_prefix(RETRY_PREFIX);
    let rest = rest.and_then(|rest| rest.strip_prefix(group));
    match rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['_', '+'])) {
        true => (record.property(EARLIER_TRIES))
            .and_then(|text| text.parse().ok())
            .unwrap_or(0),
        false => record.reconsume_times().max(0),
    }
}

/// How often `group` has failed to consume the message.
pub(crate) fn own(record: &StoredRecord<'_>, group: &str) -> i32 {
    let earlier = earlier(record, group);
    record.reconsume_times().saturating_sub(earlier).max(0)
}

/// The value of [`EARLIER_TRIES`] for the group's next retry. None: it needs none.
pub(crate) fn note(record: &StoredRecord<'_>, group: &str) -> Option<String> {
    let earlier = earlier(record, group);
    (earlier > 0).then(|| earlier.to_string())
}
