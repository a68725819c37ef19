//! The rules for the local log of a set with a tiered store, beside those of [`super::policy`].
//!
//! Segments that are uploaded may leave the disk before their time. Others stay, however old they are. The one exception is a
//! majority with `cleanFileForciblyEnable` that is short of space while the uploads fail: the set then trims as it does without a
//! store, and its manifest notes a hole. Without that setting a full disk refuses sends.
//! The same holds while a set that has moved pauses its uploads, because one command ends that, and until the segments of that time
//! are uploaded.

use std::ops::Range;

use raftmq_raft::{MemberLog, TrimPoint};

use super::policy::LogSituation;
use crate::config::Config;
use crate::set::BrokerSet;
use crate::set::write::disk::low_percent;

/// Returns the last boundary at or before a position.
pub fn boundary_before(boundaries: &[TrimPoint], position: u64) -> Option<u64> {
    let positions = boundaries.iter().map(|point| point.position);
    positions.take_while(|own| *own <= position).last()
}

/// Returns where the set's log begins without the uploaded segments for which there is no room. The log ends at `end`.
/// `needs_room`: a member is short of space, and may not delete alone.
pub fn early_start(
    config: &Config,
    now: &LogSituation<'_>,
    end: u64,
    needs_room: bool,
) -> Option<u64> {
    let uploaded = now.uploaded?;
    let is_free = |point: &&TrimPoint| point.position <= uploaded && point.index <= now.everywhere;
    let free: Vec<u64> = (now.candidates().take_while(is_free))
        .map(|point| point.position)
        .collect();
    let limit = Some(config.local_log_bytes).filter(|limit| *limit > 0);
    let leaves_enough = |start: &&u64| limit.is_some_and(|l| end.saturating_sub(**start) >= l);
    let by_size = free.iter().take_while(leaves_enough).last();
    // With `cleanFileForciblyEnable` the cleaner makes room, and knows how much is needed.
    let is_short = !config.clean_forcibly && (needs_room || now.used >= low_percent(config));
    let by_space = free
        .get(free.len().saturating_sub(1) / 2)
        .filter(|_| is_short);
    by_size.max(by_space).copied()
}

/// Returns where the set's log begins when a majority of its voters wants to delete the part before `wanted`.
pub fn forced_start(set: &BrokerSet, wanted: u64) -> Option<u64> {
    let is_paused = set.tiered.is_paused();
    let limit = set.tiered.trim_limit().or(is_paused.then_some(0));
    let Some(limit) = limit.filter(|limit| *limit < wanted) else {
        return Some(wanted);
    };
    let free = boundary_before(&set.replica.boundaries(), limit);
    let free = free.filter(|position| *position > set.state().trim_to());
    // A disk that still accepts messages can wait for the running upload.
    let waits =
        set.tiered.is_paused_for(limit) || set.tiered.uploads_advance() && can_wait(set, limit);
    free.or((!waits).then_some(wanted))
}

/// Whether this replica keeps its log from `uploaded` on while the uploads advance.
fn can_wait(set: &BrokerSet, uploaded: u64) -> bool {
    !set.replica.is_full() || set.tiered.was_held_back(uploaded)
}

/// Returns how far a trim to `start` may go now. A disk that still accepts messages waits until the leader has checked the objects,
/// and has uploaded the lost ones again. That is impossible before `gone`, where no member has the log.
pub(super) async fn checked_start(set: &BrokerSet, start: u64, gone: u64) -> u64 {
    if set.replica.is_full() {
        return start;
    }
    let uploaded = start.min(set.state().tiered_up_to());
    let (verified, start) = if start > gone && set.tiered.uploads_advance() {
        let verified = set.tiered.verify_uploads(uploaded).await;
        match verified.kept_from(uploaded) {
            Some(kept) if kept >= gone => return kept,
            Some(_) => (set.tiered.verified_up_to(uploaded.min(gone)).await, gone),
            None => (verified.position(), start),
        }
    } else {
        (set.tiered.verified_up_to(uploaded).await, start)
    };
    if verified < uploaded.min(start) {
        tracing::error!(
            from = verified,
            to = uploaded.min(start),
            "the disks are short of space: messages are deleted whose objects the tiered store does not list"
        );
    }
    start
}

/// Returns where the log of a replica begins that wants to delete the part before `wanted` alone. While its disk still accepts
/// messages it waits for the running upload and for the repair of lost objects, as the leader does. Otherwise only the leader's
/// copy might be left, or none.
pub async fn start_alone(set: &BrokerSet, wanted: u64) -> Option<u64> {
    let tiered_up_to = set.state().tiered_up_to();
    let waits = async || {
        set.tiered.is_paused_for(tiered_up_to)
            || can_wait(set, tiered_up_to) && set.tiered.leader_uploads().await
    };
    let limit = match kept_for_repair(set, wanted.min(tiered_up_to)).await {
        Some(position) => position,
        None if wanted <= tiered_up_to || !waits().await => return Some(wanted),
        None => tiered_up_to,
    };
    let free = boundary_before(&set.replica.boundaries(), limit);
    free.filter(|position| *position > set.replica.local_start())
}

/// Returns the position before `uploaded` from which this replica's log may be the last copy of messages.
async fn kept_for_repair(set: &BrokerSet, uploaded: u64) -> Option<u64> {
    let start = set.replica.local_start();
    if set.replica.is_full() || !set.tiered.is_attached() || uploaded <= start {
        return None;
    }
    let keeps_it = |other: &MemberLog| {
        let has_it = |log: &Range<u64>| log.start <= start && uploaded <= log.end;
        other.may_lead && !other.short_of_space && other.log.as_ref().is_some_and(has_it)
    };
    if set.replica.member_logs().await.iter().any(keeps_it) {
        return None;
    }
    set.tiered
        .verify_own_log(uploaded)
        .await
        .kept_from(uploaded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploaded_segments_go_early_for_the_size_of_the_log_or_of_the_disk() {
        let point = |n: u64| TrimPoint {
            position: n * 100,
            index: n,
            store_timestamp: 0,
        };
        let boundaries: Vec<_> = (1..=8).map(point).collect();
        let start = |local_log_bytes, used, uploaded| {
            let config = Config {
                local_log_bytes,
                clean_forcibly: false,
                ..Config::default()
            };
            let now = LogSituation {
                now_ms: 0,
                used,
                is_time: false,
                manual: false,
                log_start: 100,
                boundaries: &boundaries,
                everywhere: u64::MAX,
                uploaded,
            };
            early_start(&config, &now, 850, false)
        };
        assert_eq!(start(0, 50.0, Some(800)), None);
        assert_eq!(start(300, 50.0, Some(800)), Some(500));
        assert_eq!(start(300, 50.0, Some(399)), Some(300));
        assert_eq!(start(300, 90.0, None), None);
        assert_eq!(start(0, 90.0, Some(800)), Some(500));
        assert_eq!(start(0, 90.0, Some(200)), Some(200));
        assert_eq!(start(0, 90.0, Some(100)), None);
    }
}
