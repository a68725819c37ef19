//! The facts about the tiered store that decide how much of the log a replica needs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::members::log_ranges;
use crate::replica::Replica;
use crate::wire::later_snapshot::UploadCheck;

/// The part of the log that the tiered store has, as far as this replica can rely on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Uploads {
    /// This replica can read the messages that the manifest lists.
    pub uses_bucket: bool,
    /// The backup has the log before this position. Only the leader needs to know it.
    pub backed_up_before: u64,
}

impl Replica {
    /// Notes what the tiered store has. This replica does not lack those messages, and as the leader it lets new replicas
    /// begin behind them.
    pub fn set_uploads(&self, uploads: Uploads) {
        let uses_bucket = &self.shared.log_space.uses_bucket;
        uses_bucket.store(uploads.uses_bucket, Ordering::Relaxed);
        // A new replica may become the leader, and then has to continue both uploads from its own log.
        let both = self.needed_from().min(uploads.backed_up_before);
        let later = &self.controls.later_snapshots;
        later.uploaded_before.store(both, Ordering::Relaxed);
    }

    /// Sets the function that the leader calls before a new replica begins behind the uploads. It takes the position before which
    /// the log is uploaded, and returns the latest one at which the replica may begin.
    pub fn set_upload_check(&self, check: UploadCheck) {
        *self.controls.later_snapshots.upload_check.lock() = Some(check);
    }

    /// Notes whether this replica could not upload as the leader. It is then not treated as the preferred leader.
    pub fn set_cannot_upload(&self, cannot_upload: bool) {
        let flag = &self.shared.log_space.cannot_upload;
        flag.store(cannot_upload, Ordering::Relaxed);
    }

    /// The position from which this replica needs the log. The set has trimmed the part before it, or the tiered store
    /// has it.
    pub fn needed_from(&self) -> u64 {
        log_ranges::needed_from(&self.shared)
    }

    /// The topic and id of every queue that has ever had a message, unsorted.
    pub fn queue_names(&self) -> Vec<(Arc<str>, i32)> {
        let queues = self.shared.store.queues.queues().into_iter();
        queues.map(|(topic, id, _)| (topic, id)).collect()
    }
}
