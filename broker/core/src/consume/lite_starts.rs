//! Stores where a lite pull consumer starts in a queue in which its group has no offset.
//!
//! Such a consumer commits only after a message. Until then, a restart would skip what has arrived, and nobody would report
//! the loss if that expired. Its heartbeat does not say where it starts. Its first pull after the offset query does. A later pull
//! may be ahead of what the application has processed.

use std::net::SocketAddr;

use ahash::HashMap;
use parking_lot::Mutex;
use raftmq_remoting::body::{ConsumeType, MessageModel};

use crate::clients::Clients;
use crate::set::BrokerSet;

/// Queries that wait for their pull. Tools query and never pull, so a full table is emptied.
const MAX_QUERIES: usize = 100_000;

/// The consumer, its group, the topic and the queue.
type Query = (SocketAddr, String, String, i32);

/// The consumers that have learned that their group has no offset, and have not pulled since. Each has the term of its query.
#[derive(Default)]
pub struct LiteStarts(Mutex<HashMap<Query, u64>>);

impl LiteStarts {
    /// Notes that a consumer now chooses its first offset by itself.
    pub fn note_no_offset(
        &self,
        set: &BrokerSet,
        consumer: SocketAddr,
        (group, topic, id): (&str, &str, i32),
    ) {
        let mut queries = self.0.lock();
        if queries.len() >= MAX_QUERIES {
            queries.clear();
        }
        let query = (consumer, group.to_owned(), topic.to_owned(), id);
        queries.insert(query, set.replica.role().term);
    }

    /// Takes a lite pull for a queue without an offset. Returns whether its offset is the start of a subscriber.
    pub(super) fn is_start(
        &self,
        (set, clients): (&BrokerSet, &Clients),
        consumer: SocketAddr,
        (group, topic, id): (&str, &str, i32),
        offset: i64,
    ) -> bool {
        let query = (consumer, group.to_owned(), topic.to_owned(), id);
        let (first, end) = set.queue_range(topic, id);
        // In a later term, another leader may have served the first pull.
        self.0.lock().remove(&query) == Some(set.replica.role().term)
            && clients.consumes_as(group) == Some((MessageModel::Clustering, ConsumeType::Actively))
            && clients.subscription(group, topic).is_some()
            && (first..=end).contains(&offset)
    }
}
