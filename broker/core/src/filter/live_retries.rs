//! Leaves out the retries of deleted topics and groups. A group that pulls has one retry topic, which outlives them.

use std::fmt;
use std::sync::Arc;

use raftmq_remoting::message::StoredRecord;
use raftmq_store::AppliedState;

use super::MessageFilter;

/// A consumer's filter for the retry topic of its group.
pub struct LiveRetries {
    pub(crate) state: Arc<AppliedState>,
    pub(crate) wanted: MessageFilter,
}

impl LiveRetries {
    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        !StoredRecord::parse(bytes).is_ok_and(|record| self.state.predates_deletion(&record))
            && self.wanted.matches(bytes)
    }
}

impl PartialEq for LiveRetries {
    fn eq(&self, other: &Self) -> bool {
        self.wanted == other.wanted
    }
}

impl fmt::Debug for LiveRetries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.wanted.fmt(f)
    }
}
