//! A leader that cannot use the tiered store hands over to a voter that can. One machine with a wrong key, mount or URL would
//! otherwise stop the backup of its set.
//!
//! When the bucket fails for all, no voter qualifies. The reasons in [`hand_over`] count more than this one, so leadership does
//! not come back because of them.

use std::time::{Duration, Instant};

use raftmq_raft::TransferMotive::LacksBucket;
use raftmq_tiered::Successors;

use super::hand_over;
use crate::set::BrokerSet;

/// The time between two checks.
const PERIOD: Duration = Duration::from_secs(1);
/// The leader waits for so many upload intervals, and for this time at least.
const INTERVALS: u32 = 6;
const LEAST_WAIT: Duration = Duration::from_secs(5);
/// The largest number of attempts that double the wait. Other voters may read the probe and yet fail to upload.
const MAX_DOUBLINGS: u32 = 6;

/// Tells the replica whether it could upload, and hands over when that is due; for the life of the set.
pub async fn run(set: &BrokerSet) {
    let mut failing: Option<(Instant, Successors)> = None;
    let (mut doublings, mut last_failure) = (0, Instant::now());
    loop {
        tokio::time::sleep(PERIOD).await;
        let cannot_upload = set.tiered.cannot_upload();
        // A replica that has handed over because of its cold reads must not get the leadership back at once.
        (set.replica).set_cannot_upload(cannot_upload || set.tiered.misses_cold_messages());
        let interval = set.tiered.settings().upload_interval;
        let first_wait = interval.saturating_mul(INTERVALS).max(LEAST_WAIT);
        if !cannot_upload || !set.leads() {
            if last_failure.elapsed() > first_wait.saturating_mul(1 << MAX_DOUBLINGS) {
                doublings = 0;
            }
            failing = None;
            continue;
        }
        last_failure = Instant::now();
        let (since, successors) =
            failing.get_or_insert_with(|| (last_failure, Successors::default()));
        let mut others = set.replica.member_logs().await;
        successors.retain_working(&mut others);
        let voters = set.replica.successors(&others, LacksBucket);
        if !voters.is_empty() && since.elapsed() >= first_wait.saturating_mul(1 << doublings) {
            // A failure is logged, and the next attempt comes after a longer wait.
            let _ = hand_over::attempt(set, &others, LacksBucket).await;
            (failing, doublings) = (None, MAX_DOUBLINGS.min(doublings + 1));
        }
    }
}
