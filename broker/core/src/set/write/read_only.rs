//! Ends the sends to a set whose `brokerPermission` forbids writing, if it has `refuseSendsWhenReadOnly`.
//!
//! Remoting clients learn of that from their next route, and not all of them retry a refused send at another set. So the set
//! accepts their sends for a while. After that it refuses them, or a producer with a fixed queue would never let it drain.

use std::time::{Duration, Instant};

use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::perm;

use crate::failure::{Reason, Refusal};
use crate::names;
use crate::set::BrokerSet;

/// Clients read their routes every 30 s by default.
const ROUTE_REFRESH: Duration = Duration::from_secs(40);

fn refusal(set: &BrokerSet) -> Refusal {
    let remark = format!(
        "the broker[{}] sending message is forbidden",
        set.config().ip1
    );
    Refusal::new(Reason::NoPermission, remark)
}

impl BrokerSet {
    /// Notes whether the set is read-only at this time. Every replica calls it several times a second.
    pub fn note_permission(&self, now: Instant) {
        let mut since = self.read_only_since.lock();
        *since = (!self.writable()).then(|| since.map_or(now, |since| since.min(now)));
    }

    /// Whether the set has been read-only for so long that it refuses every new message.
    pub fn refuses_sends(&self) -> bool {
        !self.writable()
            && self.config().refuse_when_read_only
            && self
                .read_only_since
                .lock()
                .is_some_and(|since| since.elapsed() >= ROUTE_REFRESH)
    }

    /// Retries and dead letters pass, because consumers need them to finish the set's messages.
    pub(crate) fn check_send(&self, topic: &str) -> Result<(), Refusal> {
        if self.refuses_sends() && !names::is_retry_topic(topic) && !names::is_dlq_topic(topic) {
            return Err(refusal(self));
        }
        Ok(())
    }

    /// Checks a send that no other queue may take.
    ///
    /// # Errors
    /// The set or the topic is read-only.
    pub fn check_ordered_send(&self, topic: &TopicConfig) -> Result<(), Refusal> {
        if !self.writable() {
            return Err(refusal(self));
        }
        if !perm::is_writable(topic.perm) {
            let remark = format!(
                "the topic[{}] sending message is forbidden",
                topic.topic_name
            );
            return Err(Refusal::new(Reason::NoPermission, remark));
        }
        Ok(())
    }
}
