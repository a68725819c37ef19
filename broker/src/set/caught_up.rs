//! Reads that must not be older than a read from a follower. A follower may apply a committed entry before the leader,
//! whose disk may be slow. A consumer that has read this entry and asks the leader next would be sent back.

use std::sync::Arc;
use std::time::Duration;

use super::BrokerSet;
use crate::task::boxed;

/// Longest wait. After it the answer comes from the entries applied so far.
const LONGEST: Duration = Duration::from_secs(1);

impl BrokerSet {
    /// Runs `then` when this replica has applied every entry that it knows to be committed: nearly always at once.
    pub fn when_caught_up(self: &Arc<Self>, then: impl FnOnce() + Send + 'static) {
        let Some(index) = self.replica.committed_ahead() else {
            return then();
        };
        let set = self.clone();
        self.runtime.spawn(boxed(async move {
            set.replica.applied_up_to(index, LONGEST).await;
            then();
        }));
    }
}
