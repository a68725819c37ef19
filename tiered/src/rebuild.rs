//! Tells the replica how much of the log the bucket has, so that a new replica can vote before it has copied that part.
//!
//! Such a replica gives up a copy for a while, as a trim does for good. So it begins only where the objects before it were just
//! verified, and it stops relying on the bucket when cold reads fail.

use std::sync::Arc;
use std::time::Duration;

use raftmq_raft::Uploads;

use crate::attachment::Attachment;
use crate::listed::{Depth, VerifiedUploads};
use crate::rounds::in_background;
use crate::set::TieredSet;

/// The longest time between two updates.
const TICK: Duration = Duration::from_millis(500);
/// A new replica waits for so long for the check of the objects. It copies the part of the log that was not verified by then.
const LONGEST_CHECK: Duration = Duration::from_secs(5);
/// A failed cold read counts for so many upload intervals, and for this time at least. A replica that has handed over reads
/// nothing, so it cannot notice when the reads would work again.
const FAILED_READ_INTERVALS: u32 = 30;
const FAILED_READ_LEAST: Duration = Duration::from_secs(30);

/// Runs on every replica.
pub async fn run(set: Arc<TieredSet>) {
    let weak = Arc::downgrade(&set);
    set.replica.set_upload_check(Arc::new(move |uploaded| {
        let set = weak.upgrade();
        Box::pin(async move {
            match set {
                Some(set) => latest_start(set, uploaded).await.position(),
                None => 0,
            }
        })
    }));
    loop {
        set.note_uploads();
        let uploads_advance = set.uploads_advance();
        set.change_report(|report| report.uploads_advance = uploads_advance);
        tokio::time::sleep(TICK.min(set.settings().upload_interval)).await;
    }
}

/// Returns the latest position, `uploaded` at most, at which a new replica may begin.
async fn latest_start(set: Arc<TieredSet>, uploaded: u64) -> VerifiedUploads {
    let replica = set.replica.clone();
    // Repeated sends are compared with the local log only.
    let before_window = in_background(move || {
        let topics = replica.state().topics();
        let Some(window) = topics.iter().filter_map(|t| t.duplicate_window()).max() else {
            return u64::MAX;
        };
        let since_ms = replica.expiry_ms() - window.as_millis() as i64;
        let older = (replica.boundaries().into_iter()).take_while(|p| p.store_timestamp < since_ms);
        older.last().map_or(0, |point| point.position)
    });
    let wanted = uploaded.min(before_window.await.unwrap_or(0));
    let (verified, error) = set
        .verify_within((wanted, Depth::Listed), LONGEST_CHECK)
        .await;
    if let Some(error) = error {
        tracing::warn!(
            error,
            position = verified.position(),
            "a new replica copies the log from this position on, because the objects were not verified"
        );
    }
    verified
}

impl TieredSet {
    /// Whether this replica lacks a part of the log that the set has not trimmed, and a cold read has recently
    /// failed, or a check has missed an object. Another member then serves those messages better.
    pub fn misses_cold_messages(&self) -> bool {
        let recent = (self.settings().upload_interval).saturating_mul(FAILED_READ_INTERVALS);
        let is_recent = |(age, _)| age < recent.max(FAILED_READ_LEAST);
        self.replica.local_start() > self.replica.state().trim_to()
            && (self.read_status().last_failure.is_some_and(is_recent) || self.has_seen_loss())
    }

    /// Passes the state of the uploads to the replica. Returns false while the replica's first read of the probe is
    /// pending, because then it is unknown whether the replica needs the log that the bucket has.
    pub fn note_uploads(&self) -> bool {
        let state = self.replica.state();
        // At the end of an import, timers become pending anywhere in the log, and the bucket does not have them.
        let is_usable = self.bucket().is_ok() && !state.is_importing();
        let Some(attachment) = is_usable.then(|| Attachment::of(state)).flatten() else {
            self.replica.set_uploads(Uploads::default());
            return true;
        };
        let (report, probe) = (self.report(), Some(&attachment.probe));
        let me = self.replica.role().me.node_id;
        let uses_bucket = report.probe_missing.as_ref() != probe
            && (report.probe_read.as_ref() == probe || attachment.confirmed.contains(&me));
        self.replica.set_uploads(Uploads {
            uses_bucket: uses_bucket && !self.misses_cold_messages() && !self.has_seen_loss(),
            backed_up_before: self.backup.backed_up_to(),
        });
        uses_bucket || report.error.is_some()
    }
}
