//! Whose retry a message is.
//!
//! The name of a retry topic does not say that: `%RETRY%a_b_c` is that of the group `a_b_c`, of the group `a` for the topic
//! `b_c`, and of `a_b` for `c`. Each message records it, also those that earlier versions have stored.

use raftmq_remoting::message::{StoredRecord, properties as prop};
use raftmq_remoting::names::RETRY_PREFIX;

use super::MessageFilter;

/// The group for which a message was stored in a retry topic. None: it does not say, or is in another topic.
pub(crate) fn retried_by<'a>(record: &StoredRecord<'a>) -> Option<&'a str> {
    let pulling_group = record.topic().strip_prefix(RETRY_PREFIX)?;
    // A message that a consumer has sent back waits for this topic first. It keeps the properties of its earlier life.
    let was_sent_back = record.property(prop::REAL_TOPIC) == Some(record.topic())
        && record.property(prop::RETRY_TOPIC).is_some();
    match was_sent_back {
        true => Some(pulling_group),
        false => record.property(prop::ORIGIN_GROUP),
    }
}

/// A consumer's filter for a retry topic that its group shares with others.
#[derive(Debug, PartialEq)]
pub struct OwnRetries {
    pub(crate) group: String,
    pub(crate) others: Vec<String>,
    pub(crate) wanted: MessageFilter,
}

impl OwnRetries {
    /// Only a message that names one of the other groups is left out. In doubt, a delivery too many is better than a loss.
    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        let is_foreign = |record: StoredRecord<'_>| {
            record.property(prop::ORIGIN_GROUP) != Some(self.group.as_str())
                && retried_by(&record).is_some_and(|by| self.others.iter().any(|one| one == by))
        };
        !StoredRecord::parse(bytes).is_ok_and(is_foreign) && self.wanted.matches(bytes)
    }
}
