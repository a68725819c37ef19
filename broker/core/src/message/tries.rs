//! Whose tries the `reconsumeTimes` of a message are.
//!
//! A dead letter keeps the count of the group in which it has failed. As in RocketMQ, the count goes on when another group
//! consumes it. But that group has all its own retries, so each retry notes where its group began.

use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::names::{DLQ_PREFIX, RETRY_PREFIX};

use super::properties::EARLIER_TRIES;

/// The `reconsumeTimes` of a message, divided at the time when a group got it.
#[derive(Clone, Copy)]
pub struct Tries {
    earlier: i32,
    /// How often the group has failed to consume the message.
    pub own: i32,
}

impl Tries {
    /// For a message that the broker itself delivers again. Every message outside the group's retry topics begins anew, or a
    /// group that reads its own dead letters would store them again without end.
    pub fn of(record: &StoredRecord<'_>, group: &str) -> Self {
        Self::divide(record, group, true)
    }

    /// For a message that a consumer sends back. Only the dead letter of another group begins anew.
    pub(crate) fn of_sent_back(record: &StoredRecord<'_>, group: &str) -> Self {
        let owner = record.topic().strip_prefix(DLQ_PREFIX);
        Self::divide(record, group, owner.is_some_and(|owner| owner != group))
    }

    fn divide(record: &StoredRecord<'_>, group: &str, begins_anew: bool) -> Self {
        let all = record.reconsume_times().max(0);
        let rest = record.topic().strip_prefix(RETRY_PREFIX);
        let rest = rest.and_then(|rest| rest.strip_prefix(group));
        let is_retry = rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['_', '+']));
        let noted = || record.property(EARLIER_TRIES)?.parse::<i32>().ok();
        let earlier = match (is_retry, begins_anew) {
            (true, _) => noted().unwrap_or(0).clamp(0, all),
            (false, true) => all,
            (false, false) => 0,
        };
        let own = all - earlier;
        Self { earlier, own }
    }

    /// The value of [`EARLIER_TRIES`] for the group's next retry. None: it needs none.
    pub(crate) fn note(self) -> Option<String> {
        (self.earlier > 0).then(|| self.earlier.to_string())
    }
}
