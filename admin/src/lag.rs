//! The lag of consumers. Clients can commit any number, so no calculation here may overflow.

use raftmq_remoting::body::{ConsumeStats, Lag, OffsetWrapper};

/// Messages of a queue that are not consumed yet.
pub fn of_queue(at: &OffsetWrapper) -> i64 {
    at.broker_offset.saturating_sub(at.consumer_offset)
}

/// Messages of all queues that are not consumed yet.
pub fn of_queues(stats: &ConsumeStats) -> i64 {
    Lag::from_iter(stats.offset_table.values().copied()).diff
}
