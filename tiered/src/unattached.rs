//! The retention of the log while a set has a `tieredStoreUrl` and is not attached.
//!
//! With a bucket, `fileReservedTime` only says when a segment leaves the disks, so operators make it short. A set is not attached
//! during a rolling restart that adds the URL, and after `tieredStoreAbandon`. The log is the only copy then, so it is kept for as
//! long as the bucket would keep any message.

use std::time::Duration;

use raftmq_raft::MemberLog;

use crate::attachment::Attachment;
use crate::retention::{Retention, RetentionRules};
use crate::set::TieredSet;

impl TieredSet {
    /// Returns how long the log must be kept while the set is not attached. It is `None` if no replica is known to have a
    /// `tieredStoreUrl`. `others` are the members that have responded. It visits all topics.
    pub fn retention_without_bucket(&self, others: &[MemberLog]) -> Option<Duration> {
        let (state, role) = (self.replica.state(), self.replica.role());
        let reports = self.reported_retentions(&role, others);
        let has_url = self.store.is_some() || reports.iter().any(Option::is_some);
        if !has_url && Attachment::of(state).is_none() {
            return None;
        }
        let agreed = self.agreed_retention(&reports);
        let own = Retention::of_settings(&self.settings());
        let all = reports.into_iter().flatten().chain(agreed);
        let longest = all.fold(own, Retention::max);
        if self.was_restored_within(longest.deletion_delay_ms) {
            return Some(Duration::MAX);
        }
        Some(RetentionRules::new(state, Duration::from_millis(longest.default_ms)).longest())
    }
}
