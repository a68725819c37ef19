//! Decides when the next entry starts.
//!
//! An entry is expensive, and a request in it is cheap, so a busy set needs large entries. But an entry must not wait for the commit of
//! the previous one, because distance alone is no reason to batch. The rule: the next entry starts one *interval* after the previous
//! one, or earlier if half of the recent senders are in it. Clients and replicas then work on different halves at the same time.
//!
//! The interval follows the queueing delay, which is the part of an entry's latency above the recent minimum. The round trip and the
//! disk are in that minimum. So the interval grows with the load on any replica that senders wait for, and not with its distance.

use std::time::{Duration, Instant};

/// The interval is this multiple of an entry's cost and queueing delay, because requests and responses queue outside Raft, too.
const DELAY_FACTOR: u32 = 2;
/// The CPU time of an entry on three replicas. The interval is at most the time that it saves, so jitter delays no light load.
const ENTRY_COST: Duration = Duration::from_micros(200);
const MAX_INTERVAL: Duration = Duration::from_millis(4);
/// A timer costs more than a shorter interval saves.
const MIN_INTERVAL: Duration = Duration::from_micros(50);
/// The minimum latency is that of one or two such periods, so it follows a longer route or a slower disk.
const MINIMUM_PERIOD: Duration = Duration::from_secs(2);
/// The moving averages cover about this many entries.
const SMOOTHING: u32 = 8;

/// A request waits for this event. Each kind has its own [`Batching`], so that no follower can delay an asynchronous send.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Awaits {
    LeaderWrite,
    Commit,
}

/// The shortest recent latency.
struct Minimum {
    since: Instant,
    current: Duration,
    previous: Duration,
}

/// The rule for the requests of one kind.
#[derive(Default)]
pub struct Batching {
    /// Requests that have arrived, and those of them that had arrived when the last entry started.
    arrived: u64,
    started: u64,
    /// The recent peak of the requests without a response.
    senders: u64,
    minimum: Option<Minimum>,
    queueing_delay: Duration,
    /// The cost of the entries that one entry has saved, as a moving average.
    saved: Duration,
    interval_end: Option<Instant>,
}

impl Batching {
    pub fn note_request(&mut self) {
        self.arrived += 1;
    }

    /// Requests that have arrived since the last entry started.
    pub fn waiting(&self) -> u64 {
        self.arrived - self.started
    }

    /// The time until which the waiting requests, or the next one, wait for others. `None`: they start an entry at once.
    pub fn holds_until(&self, now: Instant) -> Option<Instant> {
        let enough = self.senders.div_ceil(2);
        self.interval_end
            .filter(|end| now < *end && self.waiting().max(1) < enough)
    }

    /// An entry starts with the waiting requests. Returns the number of earlier requests, for [`Self::note_response`].
    pub fn start_entry(&mut self, now: Instant) -> u64 {
        if let Some(further) = self.waiting().checked_sub(1) {
            let saved = ENTRY_COST.saturating_mul(further.try_into().unwrap_or(u32::MAX));
            self.saved = average(self.saved, saved.min(MAX_INTERVAL));
            let interval = self
                .saved
                .min((ENTRY_COST + self.queueing_delay) * DELAY_FACTOR);
            self.interval_end = (interval >= MIN_INTERVAL).then(|| now + interval);
        }
        std::mem::replace(&mut self.started, self.arrived)
    }

    /// Call it before the requests of an entry get their responses, because their senders may send again at once.
    pub fn note_response(&mut self, earlier_requests: u64, latency: Duration, now: Instant) {
        let decayed = self.senders - self.senders.div_ceil(SMOOTHING.into());
        self.senders = decayed.max(self.arrived - earlier_requests);
        let minimum = self.minimum.get_or_insert(Minimum {
            since: now,
            current: latency,
            previous: latency,
        });
        if now >= minimum.since + MINIMUM_PERIOD {
            minimum.since = now;
            minimum.previous = std::mem::replace(&mut minimum.current, latency);
        }
        minimum.current = minimum.current.min(latency);
        let delay = latency - minimum.current.min(minimum.previous);
        self.queueing_delay = average(self.queueing_delay, delay.min(MAX_INTERVAL));
    }
}

fn average(mean: Duration, sample: Duration) -> Duration {
    (mean * (SMOOTHING - 1) + sample) / SMOOTHING
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const STEP: Duration = Duration::from_micros(10);

    enum Load {
        Senders(u64),
        PerSecond(u32),
    }

    #[derive(Debug, Default)]
    struct Outcome {
        responses: u64,
        /// The longest time for which a request was held.
        longest_wait: Duration,
    }

    /// One second on a CPU that needs [`ENTRY_COST`] for an entry and [`STEP`] for a request. The network adds up to `jitter_us`.
    fn run(load: &Load, round_trip_ms: u64, jitter_us: u64) -> Outcome {
        let began = Instant::now();
        let (mut batching, mut outcome) = (Batching::default(), Outcome::default());
        let mut in_flight: VecDeque<(Instant, Instant, u64, u64)> = VecDeque::new();
        let (mut cpu_free, mut first_request, mut is_starting) = (began, None, false);
        for step in 0..100_000 {
            let now = began + STEP * step;
            if let Some(&(ends, started, earlier, requests)) = in_flight.front()
                && ends <= now
            {
                in_flight.pop_front();
                batching.note_response(earlier, now - started, now);
                outcome.responses += requests;
            }
            let arrives = match load {
                Load::Senders(count) => batching.arrived - outcome.responses < *count,
                Load::PerSecond(rate) => step % (100_000 / rate) == 0,
            };
            if arrives {
                batching.note_request();
                first_request.get_or_insert(now);
            }
            // The propose loop needs a step to wake.
            if std::mem::take(&mut is_starting) {
                let requests = batching.waiting();
                cpu_free = cpu_free.max(now) + ENTRY_COST + STEP * requests as u32;
                let jitter = u64::from(step) * 7919 % (jitter_us + 1);
                let ends = cpu_free + Duration::from_micros(round_trip_ms * 1000 + jitter);
                in_flight.push_back((ends, now, batching.start_entry(now), requests));
                let waited = now - STEP - first_request.take().expect("one waits");
                outcome.longest_wait = outcome.longest_wait.max(waited);
            } else {
                is_starting = batching.waiting() > 0 && batching.holds_until(now).is_none();
            }
        }
        outcome
    }

    #[test]
    fn a_light_load_is_not_held_at_any_distance_or_jitter() {
        for load in [Load::Senders(1), Load::PerSecond(1000)] {
            for (round_trip_ms, jitter_us) in [(0, 0), (4, 0), (80, 0), (4, 3000)] {
                let outcome = run(&load, round_trip_ms, jitter_us);
                assert!(outcome.responses > 0 && outcome.longest_wait.is_zero());
            }
        }
    }

    /// Without an interval, this CPU would manage less than 10 000 requests.
    #[test]
    fn a_heavy_load_gets_large_entries_at_any_distance() {
        for (senders, round_trip_ms) in [(64, 0), (512, 4), (4096, 40)] {
            let outcome = run(&Load::Senders(senders), round_trip_ms, 0);
            assert!(outcome.responses > 35_000, "{senders}: {outcome:?}");
            assert!(outcome.longest_wait <= MAX_INTERVAL, "{outcome:?}");
        }
    }
}
