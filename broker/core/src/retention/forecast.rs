//! When a disk will have no room for sends, and which retention would fit.
//!
//! The rates come from the times of the logs' segments. So they are known right after a start, and the steps in which segments are
//! preallocated and deleted do not show in them. Other files on the disk count with their present size.

use raftmq_raft::Space;

use super::policy::LogOnDisk;
use crate::config::Config;
use crate::set::write::disk::{NEARLY_LOW, low_percent, used_percent};
use crate::set::{BrokerSet, settings};

pub const HOUR_MS: i64 = 3_600_000;
/// A rate is the average of at least this time, if the log is that old.
const RATE_MS: i64 = 6 * HOUR_MS;
/// A shorter time gives no rate.
const LEAST_RATE_MS: i64 = 600_000;
/// The forecast looks so far ahead.
const HORIZON_MS: i64 = 365 * 24 * HOUR_MS;
/// It names a retention for a disk that is full within this time, or short of space.
const SOON_MS: i64 = 3 * 24 * HOUR_MS;

/// The forecast for all logs of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    pub full_in_ms: Option<i64>,
    pub fitting_hours: Option<u32>,
}

/// One of the logs on a disk. Sizes are in bytes.
pub struct GrowingLog {
    /// The age in ms at which each part ends, and its size; the oldest first. A part is deleted whole.
    parts: Vec<(i64, u64)>,
    /// The size of the part that is still being written.
    newest: u64,
    segment: u64,
    bytes_per_ms: f64,
    reserved_ms: i64,
    /// Its messages wait for a bucket, so a shorter retention frees nothing.
    waits_for_bucket: bool,
}

impl GrowingLog {
    pub fn of(set: &BrokerSet, log: &LogOnDisk<'_>) -> Self {
        let (now, end) = (&log.now, set.replica.log_range().1 as u64);
        let segment = set.replica.sealed_log().segment_size;
        let age = |stored_ms: i64| now.now_ms.saturating_sub(stored_ms).max(0);
        let mut aged = Vec::from_iter(
            now.boundaries
                .iter()
                .filter(|point| point.store_timestamp > 0)
                .map(|point| (age(point.store_timestamp), point.position)),
        );
        let from = aged
            .iter()
            .rfind(|(age, _)| *age >= RATE_MS)
            .or(aged.first());
        let from = from.filter(|(age, _)| *age >= LEAST_RATE_MS);
        let rate = from.map_or(0.0, |(age, position)| {
            end.saturating_sub(*position) as f64 / *age as f64
        });
        aged.retain(|(_, position)| *position > now.log_start);
        let mut start = now.log_start;
        let mut part =
            |(age, position): (i64, u64)| (age, position - std::mem::replace(&mut start, position));
        let parts = Vec::from_iter(aged.into_iter().map(&mut part));
        let agreed_ms = i64::from(settings::stored_reserved_hours(set).unwrap_or(0)) * HOUR_MS;
        let own = Self {
            parts,
            newest: end.saturating_sub(start),
            segment,
            bytes_per_ms: rate,
            reserved_ms: log.policy.reserved_ms.max(agreed_ms),
            waits_for_bucket: false,
        };
        let Some(uploaded) = now.uploaded else {
            return own;
        };
        // Uploaded segments go as soon as the disk needs room.
        let waiting = end.saturating_sub(uploaded.max(now.log_start));
        Self {
            parts: vec![(i64::MAX, own.size().saturating_sub(waiting))],
            newest: waiting,
            bytes_per_ms: if waiting > 2 * segment { rate } else { 0.0 },
            reserved_ms: HORIZON_MS,
            waits_for_bucket: true,
            ..own
        }
    }

    fn size(&self) -> u64 {
        self.parts.iter().map(|(_, size)| size).sum::<u64>() + self.newest
    }

    /// Its size after this time, if it keeps messages for `reserved_ms`.
    fn size_after(&self, ms: i64, reserved_ms: i64) -> f64 {
        let is_kept = |age: i64| age.saturating_add(ms) <= reserved_ms;
        let kept = self.parts.iter().filter(|(age, _)| is_kept(*age));
        let old = kept.map(|(_, size)| size).sum::<u64>() + self.newest;
        match is_kept(0) {
            true => old as f64 + self.bytes_per_ms * ms as f64,
            false => self.newest as f64 + self.bytes_per_ms * reserved_ms as f64,
        }
    }

    /// The larger of its sizes now and in the long run, with at most this retention.
    fn size_with(&self, hours: u32) -> f64 {
        let ms = match self.waits_for_bucket {
            true => self.reserved_ms,
            false => self.reserved_ms.min(i64::from(hours) * HOUR_MS),
        };
        self.size_after(0, ms).max(self.size_after(ms + 1, ms))
    }
}

/// The forecast for a set with these settings, whose disk has these logs.
pub fn of_disk(logs: &[GrowingLog], space: Space, config: &Config) -> Forecast {
    let used = space.total.saturating_sub(space.available);
    let other_files = used.saturating_sub(logs.iter().map(GrowingLog::size).sum()) as f64;
    let room = |percent: f64| space.total as f64 * percent / 100.0 - other_files;
    // On a small disk the next segments find no room before that limit.
    let segments: u64 = logs.iter().map(|log| log.segment).sum();
    let limit = room(f64::from(config.disk_warning)).min(room(100.0) - segments as f64);
    let grows = logs.iter().any(|log| log.bytes_per_ms > 0.0);
    let is_full_after = |ms: &i64| {
        let sizes = logs.iter().map(|log| log.size_after(*ms, log.reserved_ms));
        grows && sizes.sum::<f64>() >= limit
    };
    let later = |ms: &i64| Some(ms + (ms / 20).max(60_000)).filter(|ms| *ms <= HORIZON_MS);
    let full_in_ms = std::iter::successors(Some(0), later).find(is_full_after);

    let low = low_percent(config);
    let is_urgent = full_in_ms.is_some_and(|ms| ms < SOON_MS) || used_percent(space) >= low;
    let fits = |hours: &u32| {
        logs.iter().map(|log| log.size_with(*hours)).sum::<f64>()
            <= limit.min(room(low - NEARLY_LOW))
    };
    let longest = logs
        .iter()
        .map(|log| log.reserved_ms.min(HORIZON_MS) / HOUR_MS);
    let shorter = || Vec::from_iter(1..longest.max().unwrap_or(0) as u32);
    let fitting = is_urgent
        .then(shorter)
        .and_then(|all| all[..all.partition_point(fits)].last().copied());
    Forecast {
        full_in_ms,
        fitting_hours: fitting,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;

    /// A log that has got 1 GB an hour for so many hours.
    fn log(hours: i64, reserved_hours: i64) -> GrowingLog {
        GrowingLog {
            parts: (0..hours).rev().map(|age| (age * HOUR_MS, GB)).collect(),
            newest: 0,
            segment: GB,
            bytes_per_ms: GB as f64 / HOUR_MS as f64,
            reserved_ms: reserved_hours * HOUR_MS,
            waits_for_bucket: false,
        }
    }

    /// The hours until a disk of 100 GB with 10 GB of other files is full, and the retention that fits.
    fn hours(logs: &[GrowingLog]) -> (Option<i64>, Option<u32>) {
        let used = 10 * GB + logs.iter().map(GrowingLog::size).sum::<u64>();
        let space = Space {
            total: 100 * GB,
            available: 100 * GB - used,
        };
        let forecast = of_disk(logs, space, &Config::default());
        (
            forecast.full_in_ms.map(|ms| ms / HOUR_MS),
            forecast.fitting_hours,
        )
    }

    #[test]
    fn a_disk_fills_only_if_expiry_comes_too_late() {
        assert_eq!(hours(&[log(10, 72)]), (None, None), "it levels off at 82 %");
        assert_eq!(hours(&[log(70, 100)]), (Some(15), Some(70)));
        assert_eq!(hours(&[log(35, 72), log(35, 72)]), (Some(7), Some(35)));
        assert_eq!(
            hours(&[log(30, 72), log(10, 10)]).0,
            None,
            "the second is level"
        );
    }

    #[test]
    fn a_retention_is_named_only_when_it_is_needed_and_helps() {
        let (full_in, fitting) = hours(&[log(1, 720)]);
        assert!(
            full_in.is_some_and(|hours| (84..=88).contains(&hours)),
            "{full_in:?}"
        );
        assert_eq!(fitting, None, "more than three days ahead");
        assert_eq!(hours(&[log(78, 78)]), (None, Some(69)), "short of space");
        let waiting = GrowingLog {
            waits_for_bucket: true,
            ..log(70, 8_760)
        };
        assert_eq!(hours(&[waiting]), (Some(15), None));
    }
}
