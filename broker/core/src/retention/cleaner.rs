//! One cleaner for each disk of the process. In each round it decides for all sets on the disk together what they give up
//! ([`make_room`]), and starts a round of each. It does not wait for them.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_raft::Space;
use tokio::sync::watch;

use super::forecast::{self, Forecast, GrowingLog};
use super::policy::{LogOnDisk, LogSituation, kept_by_majority, make_room};
use super::{policy_in, situation};
use crate::set::write::disk;
use crate::set::{BrokerSet, blocking, settings};

/// A set that has not made room for so long is stuck: younger messages of other sets are deleted before its own. It may have
/// no leader, or pending messages that cannot be copied.
const STUCK: Duration = Duration::from_secs(30);

/// How often the cleaner checks whether a round has to begin early.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The most growth that the cleaner makes up for, in segments of each set. A deletion cannot be undone, and the disk may have room again
/// by the next round.
const MAX_GROWTH_SEGMENTS: u64 = 4;

/// The cleaner's report to a set in each round.
#[derive(Clone, Copy, Default)]
pub struct Round {
    /// How full the disk is, percent.
    pub used: f64,
    /// Where this replica's log should begin, to make room; `None`: it stays.
    pub wanted_start: Option<u64>,
    pub forecast: Forecast,
}

/// The cleaners of a process.
#[derive(Default)]
pub struct Cleaners {
    /// By the device number of their disks.
    by_disk: Mutex<HashMap<Option<u64>, Arc<Cleaner>>>,
    /// Held by the set that fetches a part of its log.
    pub(super) fetching: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Cleaner {
    sets: Mutex<Vec<Arc<CleanedSet>>>,
    /// Held by the set whose task runs the rounds. When that set stops, the next one takes over.
    running: tokio::sync::Mutex<()>,
}

struct CleanedSet {
    set: Arc<BrokerSet>,
    rounds: watch::Sender<Round>,
    /// Since when it should make room, and where its log began then.
    asked: Mutex<Option<(Instant, u64)>>,
    /// The length of its log at the last check, bytes.
    length: Mutex<u64>,
}

fn log_length(set: &BrokerSet) -> u64 {
    let (written, _) = set.replica.write_progress();
    written.saturating_sub(set.replica.log_range().0 as u64)
}

/// By how many bytes the logs on a disk have grown together since it last had room. A deletion in any of them counts against it.
#[derive(Default)]
struct Growth(u64);

impl Growth {
    /// `change`: of all logs since the last check. `segments`: the bytes of one segment of each log, which is what a round deletes
    /// without growth. Returns whether a round has to begin early, because they grow faster than that.
    fn note(&mut self, change: i64, is_short: bool, segments: u64) -> bool {
        let limit = if is_short {
            segments * MAX_GROWTH_SEGMENTS
        } else {
            0
        };
        self.0 = self.0.saturating_add_signed(change).min(limit);
        // Right after a deletion the measured use of the disk may still include it.
        change > 0 && self.0 >= segments
    }
}

/// Takes a set from its cleaner when it is dropped.
struct Entered<'a>(&'a Cleaner, Arc<CleanedSet>);

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0.sets.lock().retain(|set| !Arc::ptr_eq(set, &self.1));
    }
}

impl Cleaners {
    /// Sends a set the rounds of its disk's cleaner; for the life of the set.
    pub(super) async fn run(&self, set: Arc<BrokerSet>, rounds: watch::Sender<Round>) {
        let dir = set.config().store_dir.clone();
        let device = blocking(move || std::fs::metadata(dir).ok().map(|dir| dir.dev()));
        let device = device.await.flatten();
        let cleaner = self.by_disk.lock().entry(device).or_default().clone();
        let own = Arc::new(CleanedSet {
            length: Mutex::new(log_length(&set)),
            set,
            rounds,
            asked: Mutex::default(),
        });
        cleaner.sets.lock().push(own.clone());
        let _entered = Entered(&cleaner, own);
        let _running = cleaner.running.lock().await;
        let (mut waited, mut growth) = (Duration::ZERO, Growth::default());
        loop {
            let pause = cleaner.interval().saturating_sub(waited).min(CHECK_EVERY);
            tokio::time::sleep(pause).await;
            waited += pause;
            let cleaned = cleaner.sets.lock().clone();
            let sets: Vec<&BrokerSet> = cleaned.iter().map(|one| one.set.as_ref()).collect();
            let space = disk::space_after_cleaning(&sets);
            let is_short =
                |set: &&BrokerSet| disk::used_percent(space) >= disk::low_percent(&set.config());
            let change = cleaned.iter().map(|one| {
                let length = log_length(&one.set);
                length as i64 - std::mem::replace(&mut *one.length.lock(), length) as i64
            });
            let segments = sets.iter().map(|set| set.config().segment_size).sum();
            let is_early = growth.note(change.sum(), sets.iter().any(is_short), segments);
            if is_early || waited >= cleaner.interval() {
                waited = Duration::ZERO;
                let asked = sets.iter().map(|set| kept_elsewhere(set, is_short(set)));
                let kept = join_all(asked).await;
                round(&cleaned, &kept, space, growth.0, Instant::now());
            }
        }
    }
}

impl Cleaner {
    /// The shortest `cleanResourceInterval` of the sets.
    fn interval(&self) -> Duration {
        let sets = self.sets.lock();
        let all = sets.iter().map(|one| one.set.config().clean_interval_ms);
        Duration::from_millis(all.min().unwrap_or_default())
    }
}

/// The position before which the other members or the bucket keep this replica's log, if that matters.
async fn kept_elsewhere(set: &BrokerSet, is_short: bool) -> u64 {
    if !is_short || set.config().clean_forcibly {
        return 0;
    }
    disk::note_shortage(set, 0);
    let (others, role) = (set.replica.member_logs().await, set.replica.role());
    let counts = role.voters.contains(&role.me.node_id) || role.is_slave();
    // A disk that takes no entry never learns that the set has deleted uploaded segments.
    let starts = others.iter().filter(|other| other.counts());
    let deleted = starts.map(|other| other.start().unwrap_or(0)).min();
    let in_bucket = deleted.min(set.tiered.readable_in_bucket()).unwrap_or(0);
    kept_by_majority(set.replica.local_start(), counts, &others).max(in_bucket)
}

/// The position from which a replica keeps its log on a full disk.
fn keeps_from(set: &BrokerSet, now: &LogSituation<'_>, kept_elsewhere: u64) -> u64 {
    if set.config().clean_forcibly {
        return u64::MAX;
    }
    // Only the leader checks that the bucket still has the uploaded segments.
    if now.uploaded.is_some() {
        return kept_elsewhere;
    }
    // Followers whose disks take no entry would never learn that the leader has let these messages expire.
    let mut policy = policy_in(set, now, &[]);
    let agreed_hours = settings::stored_reserved_hours(set).unwrap_or(0);
    policy.reserved_ms = policy.reserved_ms.max(i64::from(agreed_hours) * 3_600_000);
    policy.expired_before(now).max(kept_elsewhere)
}

fn round(cleaned: &[Arc<CleanedSet>], kept: &[u64], space: Space, grown: u64, now: Instant) {
    let used = disk::used_percent(space);
    let boundaries: Vec<_> = cleaned
        .iter()
        .map(|one| one.set.replica.boundaries())
        .collect();
    let logs = cleaned
        .iter()
        .zip(&boundaries)
        .zip(kept)
        .map(|((one, boundaries), kept)| {
            let situation = situation(&one.set, boundaries, used);
            let mut asked = one.asked.lock();
            asked.take_if(|(_, start)| *start != situation.log_start);
            LogOnDisk {
                policy: policy_in(&one.set, &situation, &[]),
                keeps_from: keeps_from(&one.set, &situation, *kept),
                now: situation,
                is_stuck: asked.is_some_and(|(since, _)| now.duration_since(since) >= STUCK),
            }
        });
    let logs: Vec<_> = logs.collect();
    let room = make_room(&logs, space.total, grown);
    let growing = cleaned
        .iter()
        .zip(&logs)
        .map(|(one, log)| GrowingLog::of(&one.set, log));
    let growing = Vec::from_iter(growing);
    for (((one, log), kept), wanted_start) in cleaned.iter().zip(&logs).zip(kept).zip(room.starts) {
        if log.policy.is_low(used) {
            disk::note_shortage(&one.set, room.unexpired_bytes);
        }
        let mut asked = one.asked.lock();
        *asked = wanted_start.map(|_| asked.unwrap_or((now, log.now.log_start)));
        one.set.replica.set_wanted_start(wanted_start.unwrap_or(0));
        one.rounds.send_replace(Round {
            used,
            wanted_start,
            // A disk that drops its own copies does not fill up.
            forecast: match *kept > log.now.log_start && wanted_start.is_some() {
                true => Forecast::default(),
                false => forecast::of_disk(&growing, space, &one.set.config()),
            },
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_on_a_short_disk_that_is_not_deleted_yet_begins_a_round() {
        let mut growth = Growth::default();
        let mut note = |change, is_short| (growth.note(change, is_short, 100), growth.0);
        assert_eq!(note(500, false), (false, 0), "there is room");
        assert_eq!(note(0, true), (false, 0), "another program fills the disk");
        assert_eq!(note(60, true), (false, 60));
        assert_eq!(note(60, true), (true, 120));
        assert_eq!(note(-200, true), (false, 0), "any of the logs is trimmed");
        assert_eq!(note(9_000, true), (true, 400));
        assert_eq!(note(-100, true), (false, 300), "the disk is measured first");
        assert_eq!(note(1, false), (false, 0));
    }
}
