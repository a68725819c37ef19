//! One cleaner for each disk of the process. In each round it decides for all sets on the disk together what they give up
//! ([`make_room`]), and starts a round of each. It does not wait for them.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::policy::{LogOnDisk, make_room};
use super::{policy_in, situation};
use crate::set::write::disk;
use crate::set::{BrokerSet, blocking};

/// A set that has not made room for so long is stuck: younger messages of other sets are deleted before its own. It may have
/// no leader, or pending messages that cannot be copied.
const STUCK: Duration = Duration::from_secs(30);

/// The cleaner's report to a set in each round.
#[derive(Clone, Copy, Default)]
pub struct Round {
    /// How full the disk is, percent.
    pub used: f64,
    /// Where this replica's log should begin, to make room; `None`: it stays.
    pub wanted_start: Option<u64>,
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
            set,
            rounds,
            asked: Mutex::default(),
        });
        cleaner.sets.lock().push(own.clone());
        let _entered = Entered(&cleaner, own);
        let _running = cleaner.running.lock().await;
        loop {
            tokio::time::sleep(cleaner.interval()).await;
            let sets = cleaner.sets.lock().clone();
            round(&sets, Instant::now());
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

fn round(cleaned: &[Arc<CleanedSet>], now: Instant) {
    let sets: Vec<&BrokerSet> = cleaned.iter().map(|one| one.set.as_ref()).collect();
    let space = disk::space_after_cleaning(&sets);
    let used = disk::used_percent(space);
    let boundaries: Vec<_> = sets.iter().map(|set| set.replica.boundaries()).collect();
    let logs = cleaned.iter().zip(&boundaries).map(|(one, boundaries)| {
        let situation = situation(&one.set, boundaries, used);
        let mut asked = one.asked.lock();
        asked.take_if(|(_, start)| *start != situation.log_start);
        LogOnDisk {
            policy: policy_in(&one.set, &situation, &[]),
            now: situation,
            is_stuck: asked.is_some_and(|(since, _)| now.duration_since(since) >= STUCK),
        }
    });
    let logs: Vec<_> = logs.collect();
    let room = make_room(&logs, space.total);
    for ((one, log), wanted_start) in cleaned.iter().zip(&logs).zip(room.starts) {
        if log.policy.forces(used) {
            disk::note_shortage(&one.set, room.unexpired_bytes);
        }
        let mut asked = one.asked.lock();
        *asked = wanted_start.map(|_| asked.unwrap_or((now, log.now.log_start)));
        one.set.replica.set_wanted_start(wanted_start.unwrap_or(0));
        one.rounds.send_replace(Round { used, wanted_start });
    }
}
