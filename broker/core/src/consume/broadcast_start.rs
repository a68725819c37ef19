//! Where a running broadcasting push consumer starts in a queue that only the successor of its topic has.
//!
//! It has no offset for that queue, and the broker stores none for it. So at its next rebalance it requests the queue's end, and
//! would skip the messages that have arrived meanwhile. It gets the first offset instead.

use std::sync::Arc;

use super::replica_choice::is_whole_queue;
use crate::clients::Clients;
use crate::set::BrokerSet;
use crate::set::read::expiring;

/// A client has read its routes and rebalanced within this time after a queue's first message.
const REBALANCED_MS: i64 = 60_000;

/// Finds the offset that replaces the end of a queue for a connection. Either None means that it gets the real end.
pub fn instead_of_end(
    set: &Arc<BrokerSet>,
    clients: &Clients,
    connection: u64,
    (topic, queue_id): (&str, i32),
) -> Option<impl Future<Output = Option<i64>> + use<>> {
    set.successor_start(topic)?;
    let joined_ms = clients.broadcasting_since(connection, topic)?;
    let (set, topic) = (set.clone(), topic.to_owned());
    Some(async move {
        let first_ms = expiring::earliest_time(&set, &topic, queue_id).await.ok()?;
        let is_new = joined_ms <= first_ms && set.now_ms() < first_ms + REBALANCED_MS;
        let start = set.queue_range(&topic, queue_id).0;
        (is_new && is_whole_queue(&set, &topic, start)).then_some(start)
    })
}
