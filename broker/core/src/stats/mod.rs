//! Counters, for Prometheus under RocketMQ 5's names and for GET_BROKER_RUNTIME_INFO. Each metric has a row in [`explained`].

mod brief;
pub mod explained;
pub mod exporter;
pub mod items;
pub mod latency;
pub mod series;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metrics::{Counter, counter};
use parking_lot::Mutex;
use raftmq_remoting::ByteStr;
use raftmq_remoting::clock::machine_ms;
use raftmq_store::AppliedState;

use crate::config::Config;
use exporter::Exporter;
use items::ItemStats;
use latency::Latency;

/// Time between two samples: RocketMQ's shortest window.
pub const SAMPLE: Duration = Duration::from_secs(10);

/// Samples of an hour, and one more.
const SAMPLES: usize = 361;

const DAY_MS: i64 = 86_400_000;

/// For each delay level that was used: the number of delivered messages, and that of stored ones.
pub type DelayLevels = BTreeMap<i32, (i64, i64)>;

/// Totals since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub put: u64,
    pub put_bytes: u64,
    pub get_found: u64,
    pub get_missed: u64,
    pub got: u64,
    pub got_bytes: u64,
    /// Delayed messages that were stored, and those that were delivered.
    pub timers_in: u64,
    pub timers_out: u64,
}

#[derive(Default)]
struct History {
    samples: VecDeque<(Instant, Totals)>,
    day: i64,
    this_morning: Totals,
    yesterday_morning: Totals,
}

/// Numbers that take a while to count.
#[derive(Default)]
struct CachedCount<T> {
    count: T,
    at: Option<Instant>,
    took: Duration,
}

impl<T> CachedCount<T> {
    fn now(count: T, began: Instant) -> Self {
        Self {
            count,
            at: Some(Instant::now()),
            took: began.elapsed(),
        }
    }

    /// Whether the number may be used again: counting may take a hundredth of the time.
    fn is_fresh(&self) -> bool {
        self.at.is_some_and(|at| at.elapsed() < 100 * self.took)
    }
}

/// See the module's text.
pub struct Stats {
    get_missed: AtomicU64,
    put_failed: AtomicU64,
    /// By topic and group.
    pub items: ItemStats,
    /// Of sends.
    pub put_latency: Latency,
    /// Of pulls that found messages, the time to read them.
    pub get_latency: Latency,
    history: Mutex<History>,
    pub boot_ms: i64,
    booted: Instant,
    sent_back: Counter,
    pending_lost: Counter,
    timers_in: AtomicU64,
    timers_out: AtomicU64,
    pending_timers: Mutex<CachedCount<u64>>,
    delay_levels: Mutex<CachedCount<DelayLevels>>,
    /// Popped messages that were not acknowledged in time and came back.
    pub pop_revived: Counter,
    /// Acknowledgements of messages that were not in flight any more.
    pub pop_late_acks: Counter,
    pub forwarded: Counter,
    pub send_busy: Counter,
    /// Sends that went to another set because their home set could not be reached.
    pub outside_home_set: Counter,
    /// Messages that were not stored because they repeated an earlier one.
    pub duplicates_dropped: Counter,
    /// Requests that waited or were refused because a quota was used up.
    pub over_quota: Counter,
    pub elections_won: Counter,
    pub leader_changes: Counter,
    /// For Prometheus, when it is enabled.
    pub exporter: Option<Arc<Exporter>>,
}

impl Stats {
    pub fn new(config: &Config) -> Self {
        let exporter = Exporter::new(config).map(Arc::new);
        let make = Self::counting;
        let stats = match &exporter {
            Some(exporter) => exporter.register(make),
            None => make(),
        };
        Self { exporter, ..stats }
    }

    fn counting() -> Self {
        Self {
            get_missed: AtomicU64::new(0),
            put_failed: AtomicU64::new(0),
            items: ItemStats::default(),
            put_latency: Latency::default(),
            get_latency: Latency::default(),
            history: Mutex::new(History {
                day: machine_ms() / DAY_MS,
                ..History::default()
            }),
            boot_ms: machine_ms(),
            booted: Instant::now(),
            sent_back: counter!("raftmq_send_back_messages_total"),
            pending_lost: counter!("raftmq_pending_messages_lost_total"),
            timers_in: AtomicU64::new(0),
            timers_out: AtomicU64::new(0),
            pending_timers: Mutex::default(),
            delay_levels: Mutex::default(),
            pop_revived: counter!("raftmq_pop_revived_total"),
            pop_late_acks: counter!("raftmq_pop_late_acks_total"),
            forwarded: counter!("raftmq_forwarded_requests_total"),
            send_busy: counter!("raftmq_send_busy_total"),
            outside_home_set: counter!("raftmq_sends_outside_home_set_total"),
            duplicates_dropped: counter!("raftmq_duplicates_dropped_total"),
            over_quota: counter!("raftmq_over_quota_total"),
            elections_won: counter!("raftmq_raft_elections_won_total"),
            leader_changes: counter!("raftmq_raft_leader_changes_total"),
            exporter: None,
        }
    }

    /// A send of a client to a topic and queue that was stored and acknowledged.
    pub fn stored(&self, queue: (&str, i32), messages: u64, bytes: u64, took: Duration) {
        self.items.stored(queue, messages, bytes, took);
        self.put_latency.took(took);
    }

    /// A pull or a pop that found messages. `is_retry`: they come from a retry topic.
    pub fn pulled(&self, topic: &str, group: &str, is_retry: bool, messages: u64, bytes: u64) {
        self.items.pulled(topic, group, messages, bytes);
        if let Some(exporter) = &self.exporter {
            exporter.consumed(topic, group, is_retry, messages, bytes);
        }
    }

    /// A pull that found nothing.
    pub fn missed(&self) {
        self.get_missed.fetch_add(1, Ordering::Relaxed);
    }

    /// A send that could not be stored.
    pub fn put_failed(&self) {
        self.put_failed.fetch_add(1, Ordering::Relaxed);
    }

    /// How many sends could not be stored.
    pub fn puts_failed(&self) -> u64 {
        self.put_failed.load(Ordering::Relaxed)
    }

    /// A message of `topic` that a consumer sent back. `origin` is the topic to which it was sent.
    pub fn sent_back(&self, topic: &str, origin: &str, group: &str, dead: bool) {
        self.items.sent_back(topic, group);
        if !dead {
            self.sent_back.increment(1);
        } else if let Some(exporter) = &self.exporter {
            exporter.dead_letters(origin, group, 1);
        }
    }

    /// Timers whose messages were delivered, each to one of these topics.
    pub fn timers_delivered(&self, topics: &[ByteStr]) {
        let count = topics.len() as u64;
        self.timers_out.fetch_add(count, Ordering::Relaxed);
        if let Some(exporter) = &self.exporter {
            topics.iter().for_each(|topic| exporter.delivered(topic));
        }
    }

    /// Delayed and half messages that were deleted because no replica can read them.
    pub fn pending_lost(&self, count: u64) {
        self.pending_lost.increment(count);
    }

    /// Pending timers, counted now or a moment ago. May read all of them: not for async threads.
    pub fn pending_timers(&self, state: &AppliedState) -> u64 {
        let mut last = self.pending_timers.lock();
        if !last.is_fresh() {
            let began = Instant::now();
            match state.timers().count() {
                Ok(count) => *last = CachedCount::now(count, began),
                Err(e) => tracing::error!(error = %e, "pending timers cannot be counted"),
            }
        }
        last.count
    }

    /// The result of `count`, now or a moment ago.
    pub fn delay_levels<E>(
        &self,
        count: impl FnOnce() -> Result<DelayLevels, E>,
    ) -> Result<DelayLevels, E> {
        let mut last = self.delay_levels.lock();
        if !last.is_fresh() {
            let began = Instant::now();
            *last = CachedCount::now(count()?, began);
        }
        Ok(last.count.clone())
    }

    /// Sets how many timers were stored since the set exists.
    pub fn timers_stored(&self, count: u64) {
        self.timers_in.store(count, Ordering::Relaxed);
    }

    /// Totals since the start.
    pub fn totals(&self) -> Totals {
        let (put, put_bytes) = self.items.total_stored();
        let (got, got_bytes, get_found) = self.items.total_pulled();
        Totals {
            put,
            put_bytes,
            get_found,
            get_missed: self.get_missed.load(Ordering::Relaxed),
            got,
            got_bytes,
            timers_in: self.timers_in.load(Ordering::Relaxed),
            timers_out: self.timers_out.load(Ordering::Relaxed),
        }
    }

    /// Totals at the last two midnights (UTC): yesterday's and today's.
    pub fn mornings(&self) -> (Totals, Totals) {
        let history = self.history.lock();
        (history.yesterday_morning, history.this_morning)
    }

    /// A rate over the last 10, 60 and 600 s, as RocketMQ prints it.
    pub fn rates(&self, of: impl Fn(&Totals) -> u64) -> String {
        let rate = |seconds| self.rate(seconds, &of);
        format!("{} {} {}", rate(10), rate(60), rate(600))
    }

    /// For each sample of the last hour the time since then, and the rate before it. The oldest comes first.
    pub fn course(&self, of: impl Fn(&Totals) -> u64) -> Vec<(Duration, f64)> {
        let history = self.history.lock();
        let pairs = history.samples.iter().zip(history.samples.iter().skip(1));
        let rates = pairs.map(|((before, old), (at, new))| {
            let seconds = at.duration_since(*before).as_secs_f64().max(0.001);
            let rate = of(new).saturating_sub(of(old)) as f64 / seconds;
            (at.elapsed(), rate)
        });
        rates.collect()
    }

    /// A rate over the last `seconds`, or since the start.
    pub fn rate(&self, seconds: u64, of: impl Fn(&Totals) -> u64) -> f64 {
        let history = self.history.lock();
        let (now, totals) = (Instant::now(), self.totals());
        let back = (seconds / SAMPLE.as_secs()) as usize;
        let from = history
            .samples
            .len()
            .checked_sub(back)
            .and_then(|i| history.samples.get(i));
        let from = from.or_else(|| history.samples.front());
        from.map_or(0.0, |(at, before)| {
            let seconds = now.duration_since(*at).as_secs_f64();
            if seconds < 0.001 {
                0.0
            } else {
                of(&totals).saturating_sub(of(before)) as f64 / seconds
            }
        })
    }

    /// Takes a sample. `topic` and `group` say which of them exist.
    pub fn sample(&self, topic: impl Fn(&str) -> bool, group: impl Fn(&str) -> bool) {
        if let Some(exporter) = &self.exporter {
            exporter.forget(&topic, &group);
        }
        let totals = self.totals();
        let mut history = self.history.lock();
        let day = machine_ms() / DAY_MS;
        if day != history.day {
            history.day = day;
            history.yesterday_morning = history.this_morning;
            history.this_morning = totals;
        }
        if history.samples.len() == SAMPLES {
            history.samples.pop_front();
        }
        history.samples.push_back((Instant::now(), totals));
        drop(history);
        self.items.look(topic, group);
    }

    /// Time since the start.
    pub fn uptime(&self) -> Duration {
        self.booted.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts() {
        let stats = Stats::new(&Config::default());
        stats.sample(|_| true, |_| true);
        stats.stored(("T", 0), 3, 300, Duration::ZERO);
        stats.pulled("T", "G", false, 2, 200);
        stats.missed();
        let totals = stats.totals();
        assert_eq!(
            (
                totals.put,
                totals.put_bytes,
                totals.got,
                totals.get_found,
                totals.get_missed
            ),
            (3, 300, 2, 1, 1)
        );
        assert_eq!(stats.rates(|t| t.put).split(' ').count(), 3);
    }
}
