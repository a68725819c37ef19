//! Checks that the bucket has the objects of the manifest.
//!
//! A bucket may be emptied or replaced between an upload and the trim that relies on it. So the leader looks again before it
//! gives up the copies on the disks, and before a new replica does without them. A listing does not show wrong bytes, so a trim also
//! waits until the objects that are not fresh have been read (`upload/check.rs`).

use std::ops::Range;
use std::time::Duration;

use raftmq_bucket::{Bucket, BucketError, Object};
use raftmq_raft::MemberLog;
use raftmq_raft::environment::clock;
use raftmq_store::manifest::ColdRange;
use raftmq_store::version::REPLACED_RANGES;

use crate::attachment::{Attachment, Report};
use crate::rounds::note_error;
use crate::set::TieredSet;
use crate::upload_status::CheckError;

/// The longest time for which a check delays a round of retention.
pub(crate) const LONGEST_CHECK: Duration = Duration::from_secs(20);
/// A range is fresh for so many upload intervals after its last message, which is an hour by default. Its upload has read a part
/// back, and reading all of it would double the traffic of a set with a short local log.
const FRESH_INTERVALS: u32 = 360;

/// The longest time for which a check delays a replica that deletes alone.
const LONGEST_OWN_CHECK: Duration = Duration::from_secs(5);
/// A listing that misses an object counts for so long. Rounds of retention repeat it while they wait for the repair.
const LOSS_REMEMBERED: Duration = Duration::from_secs(60);

/// How thoroughly the objects are checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    Listed,
    Read,
    /// Read for a trim of this replica alone.
    ReadAlone,
}

/// The proof that the bucket has just listed all objects of the untrimmed log before a position. Only this module constructs it.
#[derive(Debug, Clone, Copy)]
pub struct VerifiedUploads {
    position: u64,
    /// The check has ended early because the bucket fails.
    is_outage: bool,
}

impl VerifiedUploads {
    /// Returns that position.
    pub fn position(self) -> u64 {
        self.position
    }

    /// Returns the position from which a disk that is short of space keeps the log, if that is before `wanted`. It waits for a
    /// repair or for the rest of the check, but not for the end of an outage, in which it would delete unsaved messages instead.
    pub fn kept_from(self, wanted: u64) -> Option<u64> {
        (self.position < wanted && !self.is_outage).then_some(self.position)
    }
}

/// Looks up objects in listings. The last page is kept, because the objects of the next ranges are on it.
pub(crate) struct Listing<'a> {
    bucket: &'a dyn Bucket,
    page: Vec<Object>,
}

impl<'a> Listing<'a> {
    pub(crate) fn new(bucket: &'a dyn Bucket) -> Self {
        let page = Vec::new();
        Self { bucket, page }
    }

    /// Whether the bucket has an object with this name and size.
    pub(crate) async fn has(&mut self, name: &str, size: u64) -> Result<bool, BucketError> {
        let is_it = |object: &Object| object.name == name && object.size == size;
        if !self.page.iter().any(is_it) {
            let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
            // The name without its suffix comes right before the object.
            let after = name.rsplit_once('.').map(|(stem, _)| stem);
            self.page = self.bucket.list(folder, after).await?.objects;
        }
        Ok(self.page.iter().any(is_it))
    }

    /// Returns the names of the objects of the range that are missing or have another size.
    pub(crate) async fn missing<'r>(
        &mut self,
        range: &'r ColdRange,
    ) -> Result<Vec<&'r str>, BucketError> {
        let mut objects = vec![(range.index.name.as_str(), range.index.bytes)];
        objects.extend(range.data.iter().map(|one| (one.name.as_str(), one.bytes)));
        let mut missing = Vec::new();
        for (name, size) in objects {
            if !self.has(name, size).await? {
                missing.push(name);
            }
        }
        Ok(missing)
    }
}

impl TieredSet {
    /// Returns the position, `wanted` at most, before which the bucket has all objects of the log that is not trimmed yet. If
    /// it is lower, [`Self::upload_status`] says why.
    pub async fn verified_up_to(&self, wanted: u64) -> u64 {
        self.verify_and_report(wanted, Depth::Listed)
            .await
            .position()
    }

    /// As [`Self::verified_up_to`], with the proof that a trim demands. It ends before the objects that have yet to be read.
    pub async fn verify_uploads(&self, wanted: u64) -> VerifiedUploads {
        self.verify_and_report(wanted, Depth::Read).await
    }

    /// As [`Self::verify_uploads`], for the part of this replica's own log before `wanted`.
    pub async fn verify_own_log(&self, wanted: u64) -> VerifiedUploads {
        let positions = self.replica.local_start()..wanted;
        let checked = self.verify_range(positions, Depth::ReadAlone, LONGEST_OWN_CHECK);
        let (verified, error) = checked.await;
        let kept = verified.kept_from(wanted).filter(|_| error.is_some());
        self.change_report(|report| report.kept_for_repair = kept);
        verified
    }

    /// Has the leader read the objects for which another member keeps its log. Otherwise it would find their damage only at its next
    /// trim, and that member's disk may be full before.
    pub fn check_reported_objects(&self, others: &[MemberLog]) {
        let trim_to = self.replica.state().trim_to();
        // A member that has room again no longer updates its report, which would then hide those of the others.
        let short = others.iter().filter(|other| other.short_of_space);
        let kept = short.filter_map(|other| {
            let position = Report::of(other)?.kept_for_repair?;
            other.log.as_ref()?.contains(&position).then_some(position)
        });
        let first = kept.filter(|position| *position >= trim_to).min();
        let mut reading = self.reading.lock();
        if std::mem::replace(&mut reading.reported, first) != first && first.is_some() {
            reading.intact.clear();
        }
    }

    /// Whether the bucket has recently lacked an object. Then it does not replace the log, and a voter that has the segment
    /// should lead, so that it can upload the object again.
    pub(crate) fn has_seen_loss(&self) -> bool {
        (self.loss_seen_at.lock()).is_some_and(|at| clock::since(at) < LOSS_REMEMBERED)
    }

    /// Whether the objects of a range have to be read before its segment leaves the disks. Those that a member has reported are read
    /// even if they are fresh.
    pub(crate) fn needs_reading(&self, range: &ColdRange) -> bool {
        let fresh = self
            .settings()
            .upload_interval
            .saturating_mul(FRESH_INTERVALS);
        let age_ms = self.replica.now_ms().saturating_sub(range.newest_ms);
        let reading = self.reading.lock();
        let is_reported =
            (reading.reported).is_some_and(|at| (range.start..range.end).contains(&at));
        (is_reported || Duration::from_millis(age_ms.max(0) as u64) >= fresh)
            && !reading.intact.contains(&range.index.name)
    }

    async fn verify_and_report(&self, wanted: u64, depth: Depth) -> VerifiedUploads {
        let (verified, error) = self.verify_within((wanted, depth), LONGEST_CHECK).await;
        let error = error.map(|why| format!("the log stays on the disks, because {why}"));
        let task = "the check of the uploaded segments";
        note_error(task, &mut self.uploads.lock().trim_error, error);
        verified
    }

    /// Returns how far the check has come in this time, and why it has ended before `wanted`.
    pub(crate) async fn verify_within(
        &self,
        (wanted, depth): (u64, Depth),
        time: Duration,
    ) -> (VerifiedUploads, Option<String>) {
        let from = self.replica.state().trim_to();
        self.verify_range(from..wanted, depth, time).await
    }

    async fn verify_range(
        &self,
        positions: Range<u64>,
        depth: Depth,
        time: Duration,
    ) -> (VerifiedUploads, Option<String>) {
        let (from, wanted) = (positions.start, positions.end);
        let mut verified = from.min(wanted);
        let check = self.verify(wanted, depth, &mut verified);
        let error = match tokio::time::timeout(time, check).await {
            Ok(checked) => checked.err(),
            // A slow bucket is no error while the checks advance.
            Err(_) if verified > from => None,
            Err(_) => Some(CheckError::Outage("the bucket does not respond".to_owned())),
        };
        let verified = VerifiedUploads {
            position: verified,
            is_outage: matches!(error, Some(CheckError::Outage(_))),
        };
        let text = |(CheckError::Loss(text) | CheckError::Outage(text))| text;
        (verified, error.map(text))
    }

    /// Raises `verified` range by range.
    async fn verify(
        &self,
        wanted: u64,
        depth: Depth,
        verified: &mut u64,
    ) -> Result<(), CheckError> {
        let state = self.replica.state();
        let ranges = state.cold_ranges();
        let first = ranges.partition_point(|range| range.end <= *verified);
        let count = ranges[first..].partition_point(|range| range.start < wanted);
        if count > 0 && *verified < wanted {
            let failed = |error: BucketError| {
                CheckError::Outage(format!("the bucket cannot be listed: {error}"))
            };
            let bucket = self.bucket().map_err(failed)?;
            let mut listing = Listing::new(bucket.as_ref());
            for range in &ranges[first..first + count] {
                *verified = range.start.max(*verified);
                if let Some(name) = listing.missing(range).await.map_err(failed)?.first() {
                    *self.lost_range.lock() = Some(range.start);
                    *self.loss_seen_at.lock() = Some(clock::now());
                    let id = Attachment::of(state).map(|a| a.id).unwrap_or_default();
                    let upgrade = match state.set_version() < REPLACED_RANGES {
                        true => "upgrade the set (mqadmin finalizeUpgrade), ",
                        false => "",
                    };
                    return Err(CheckError::Loss(format!(
                        "the object {name} is missing or has a wrong size. The leader tries to upload it again. If that fails, \
                         {upgrade}put it back, or set tieredStoreAbandon={id}, which gives up all messages that exist only in the \
                         bucket and uploads the local log again"
                    )));
                }
                if depth != Depth::Listed && self.needs_reading(range) {
                    let mut reading = self.reading.lock();
                    match depth {
                        Depth::ReadAlone => reading.wanted_alone = wanted,
                        _ => reading.wanted = wanted,
                    }
                    if matches!(reading.error, Some(CheckError::Loss(_))) {
                        *self.loss_seen_at.lock() = Some(clock::now());
                    }
                    return reading.error.clone().map_or(Ok(()), Err);
                }
            }
        }
        *verified = wanted;
        Ok(())
    }
}
