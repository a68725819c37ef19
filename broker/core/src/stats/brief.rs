//! The message counts of the topics, and the pairs of topic and group, for which [`super::items`] has no room.
//!
//! RocketMQ's responses cannot say that a rate is unknown, so tools would show 0 for them. A count here needs a tenth of an item's
//! memory, because it has no sizes, latencies or queues.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ahash::HashMap;
use parking_lot::{Mutex, RwLock};
use raftmq_remoting::body::{BrokerStatsData, BrokerStatsItem};

use super::SAMPLE;

/// Keys of one kind. It is above the number of topics that a set can have.
const MAX_KEYS: usize = 1_000_000;

/// The messages in each of the last `N` periods of `TICKS` ticks.
struct Window<const N: usize, const TICKS: u64>([u32; N]);

impl<const N: usize, const TICKS: u64> Default for Window<N, TICKS> {
    fn default() -> Self {
        Self([0; N])
    }
}

impl<const N: usize, const TICKS: u64> Window<N, TICKS> {
    fn add(&mut self, tick: u64, messages: u32) {
        let period = &mut self.0[(tick / TICKS) as usize % N];
        *period = match tick.is_multiple_of(TICKS) {
            true => messages,
            false => period.saturating_add(messages),
        };
    }

    fn sum(&self) -> i64 {
        self.0.iter().copied().map(i64::from).sum()
    }

    /// After this many ticks, of which there was at least one.
    fn view(&self, ticks: u64) -> BrokerStatsItem {
        let covered = ticks.min((N as u64 - 1) * TICKS + (ticks - 1) % TICKS + 1);
        BrokerStatsItem {
            sum: self.sum(),
            tps: self.sum() as f64 / (covered * SAMPLE.as_secs()) as f64,
            ..BrokerStatsItem::default()
        }
    }
}

#[derive(Default)]
struct Windows {
    ticks: u64,
    minute: Window<6, 1>,
    hour: Window<6, 60>,
    day: Window<24, 360>,
}

#[derive(Default)]
struct Count {
    since_tick: AtomicU64,
    windows: Mutex<Windows>,
}

impl Count {
    fn tick(&self) {
        let messages = self.since_tick.swap(0, Ordering::Relaxed);
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        let windows = &mut *self.windows.lock();
        windows.minute.add(windows.ticks, messages);
        windows.hour.add(windows.ticks, messages);
        windows.day.add(windows.ticks, messages);
        windows.ticks += 1;
    }

    fn is_idle(&self) -> bool {
        self.since_tick.load(Ordering::Relaxed) == 0 && self.windows.lock().day.sum() == 0
    }

    fn view(&self) -> BrokerStatsData {
        let windows = self.windows.lock();
        if windows.ticks == 0 {
            return BrokerStatsData::default();
        }
        BrokerStatsData {
            stats_minute: windows.minute.view(windows.ticks),
            stats_hour: windows.hour.view(windows.ticks),
            stats_day: windows.day.view(windows.ticks),
        }
    }
}

/// Counts of one kind by key.
#[derive(Default)]
pub(super) struct BriefCounts {
    by_key: RwLock<HashMap<Box<str>, Box<Count>>>,
    was_full: AtomicBool,
}

impl BriefCounts {
    /// Counts messages for a key that has a count. Returns false for another one.
    pub(super) fn add_if_known(&self, key: &str, messages: u64) -> bool {
        let all = self.by_key.read();
        let added = all.get(key);
        let added = added.map(|count| count.since_tick.fetch_add(messages, Ordering::Relaxed));
        added.is_some()
    }

    pub(super) fn add(&self, key: &str, messages: u64) {
        if self.add_if_known(key, messages) {
            return;
        }
        let mut all = self.by_key.write();
        if all.len() < MAX_KEYS {
            let count = all.entry(key.into()).or_default();
            count.since_tick.fetch_add(messages, Ordering::Relaxed);
        }
    }

    /// Ends a tick, and removes the keys that are idle or not `kept`. `kind` names them in the log.
    pub(super) fn tick(&self, kind: &str, kept: impl Fn(&str) -> bool) {
        // Sends wait for the write lock, so the pass over all keys does without it.
        let (all, mut gone) = (self.by_key.read(), Vec::new());
        for (key, count) in all.iter() {
            count.tick();
            if !kept(key) || count.is_idle() {
                gone.push(key.clone());
            }
        }
        let is_full = all.len() >= MAX_KEYS;
        drop(all);
        for key in gone {
            self.by_key.write().remove(&key);
        }
        if !self.was_full.swap(is_full, Ordering::Relaxed) && is_full {
            tracing::warn!(
                "this set counts the messages of at most {MAX_KEYS} further {kind}: the rest show the rate 0"
            );
        }
    }

    pub(super) fn view(&self, key: &str) -> Option<BrokerStatsData> {
        Some(self.by_key.read().get(key)?.view())
    }

    /// Calls `visit` with each key and its messages a second over the last minute.
    pub(super) fn each_rate(&self, mut visit: impl FnMut(&str, f64)) {
        for (key, count) in self.by_key.read().iter() {
            visit(key, count.view().stats_minute.tps);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_slide_and_an_idle_key_goes() {
        let counts = BriefCounts::default();
        let tick = || counts.tick("topics", |_| true);
        for _ in 0..400 {
            counts.add("T", 50);
            tick();
        }
        let view = counts.view("T").unwrap();
        let windows = [view.stats_minute, view.stats_hour, view.stats_day];
        assert_eq!(
            windows.map(|window| (window.sum, window.tps)),
            [(300, 5.0), (17_000, 5.0), (20_000, 5.0)]
        );
        (0..8_640).for_each(|_| tick());
        assert!(counts.view("T").is_none());
    }
}
