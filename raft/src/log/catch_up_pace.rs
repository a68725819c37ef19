//! Slows a follower that catches up from the files, while it makes the senders wait.
//!
//! The leader measures how long its entries are in flight. The rate of the catch-up falls while that time is much longer than without a
//! catch-up, and rises otherwise. A slow catch-up leaves messages with fewer copies for longer. So the rate never falls below twice the
//! growth of the log, nothing is limited without senders, and the usual time is measured again every few seconds: senders that have
//! become slower for another reason do not hold the follower back.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::environment::clock;
use crate::log::throttle::Throttle;

/// The rate is chosen again after this time.
const WINDOW: Duration = Duration::from_millis(250);
/// A window with fewer entries has no senders to protect. That includes a leader that can commit nothing without the follower.
const MIN_ENTRIES: u32 = 8;
/// Bytes a second that followers get in any case.
const MIN_RATE: f64 = 32.0 * 1024.0 * 1024.0;
/// One of so many windows has the lowest rate, and measures the usual time in flight.
const PROBE_EVERY: u32 = 16;
/// Senders are slowed when their entries take so many times as long as usual, and [`NOT_FELT`] more.
const SLOWED: f64 = 1.25;
const NOT_FELT: Duration = Duration::from_micros(200);
/// The factors by which the rate changes in a window.
const FASTER: f64 = 1.2;
const SLOWER: f64 = 0.7;
/// Timers are not exact, so followers may get the bytes of this time in advance.
const BURST: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Window {
    entries: u32,
    in_flight: Duration,
    /// Bytes of these entries, once for each follower that may lag.
    appended: u64,
    /// Bytes that followers got from the files.
    sent: u64,
}

#[derive(Default)]
struct Control {
    /// The time in flight without a catch-up, or with its lowest rate.
    usual: Option<Duration>,
    /// Bytes a second outside the probes.
    rate: f64,
    /// Windows since the catch-up began.
    windows: u32,
    /// Windows in a row in which no follower got anything.
    idle: u32,
}

impl Control {
    /// Returns the limit for the next window, bytes a second.
    fn next(&mut self, window: &Window, length: Duration) -> Option<f64> {
        if window.entries < MIN_ENTRIES {
            *self = Self::default();
            return None;
        }
        let per_second = |bytes: u64| bytes as f64 / length.as_secs_f64();
        let lowest = MIN_RATE.max(2.0 * per_second(window.appended));
        let (mean, sent) = (window.in_flight / window.entries, per_second(window.sent));
        self.idle = if window.sent == 0 {
            self.idle.saturating_add(1)
        } else {
            0
        };
        if self.idle > 0 {
            self.windows = 0;
        }
        // A follower may stall for a moment, and then goes on at its rate.
        if self.idle >= PROBE_EVERY {
            self.rate = 0.0;
        }
        match self.usual {
            // Senders have begun during a catch-up. The probe comes next.
            None if window.sent > 0 && self.rate == 0.0 => {
                self.rate = sent;
                return Some(lowest);
            }
            Some(usual) if !self.windows.is_multiple_of(PROBE_EVERY) => {
                let is_slowed = mean > usual.mul_f64(SLOWED) + NOT_FELT;
                self.rate = match is_slowed {
                    true => sent * SLOWER,
                    false => self.rate.max(sent * FASTER),
                };
            }
            usual => self.usual = Some(usual.map_or(mean, |usual| (usual + mean) / 2)),
        }
        self.windows += 1;
        let is_probe = self.windows.is_multiple_of(PROBE_EVERY);
        Some(if is_probe {
            lowest
        } else {
            self.rate.max(lowest)
        })
    }
}

struct State {
    began: Instant,
    window: Window,
    control: Control,
    limit: Option<f64>,
}

impl State {
    fn advance(&mut self, now: Instant) {
        let length = now.saturating_duration_since(self.began);
        if length >= WINDOW {
            self.limit = (self.control).next(&std::mem::take(&mut self.window), length);
            self.began = now;
        }
    }
}

/// One rate for all followers of a set.
pub struct CatchUpPace {
    state: Mutex<State>,
    throttle: Throttle,
}

impl Default for CatchUpPace {
    fn default() -> Self {
        Self {
            state: Mutex::new(State {
                began: clock::now(),
                window: Window::default(),
                control: Control::default(),
                limit: None,
            }),
            throttle: Throttle::new(0),
        }
    }
}

impl CatchUpPace {
    /// The requests of an entry were answered after it was in flight for so long. `bytes` counts it once for each follower that may lag.
    pub fn note_entry(&self, bytes: usize, in_flight: Duration, now: Instant) {
        let mut state = self.state.lock();
        state.advance(now);
        state.window.entries += 1;
        state.window.in_flight += in_flight;
        state.window.appended += bytes as u64;
    }

    /// Waits until a follower may get so many bytes from the files.
    pub async fn pay(&self, bytes: u64) {
        let limit = {
            let mut state = self.state.lock();
            state.advance(clock::now());
            state.window.sent += bytes;
            state.limit
        };
        if let Some(rate) = limit {
            self.throttle.pay_at(rate, BURST, bytes).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: f64 = 1e6;
    /// The follower receives at most so many bytes a second.
    const CAPACITY: f64 = 1000.0 * MB;

    /// Runs a window with senders that append and a follower that gets so many bytes a second.
    fn window(control: &mut Control, appended: f64, sent: f64, in_flight_ms: u64) -> Option<f64> {
        let window = Window {
            entries: 100,
            in_flight: Duration::from_millis(100 * in_flight_ms),
            appended: (appended / 4.0) as u64,
            sent: (sent / 4.0) as u64,
        };
        control.next(&window, WINDOW)
    }

    /// The rates of the second half of a catch-up of a minute, sorted. Entries took 1 ms before it.
    fn rates(appended: f64, in_flight_ms: impl Fn(f64) -> u64) -> Vec<f64> {
        let mut control = Control::default();
        let mut limit = window(&mut control, appended, 0.0, 1);
        let next = |_| {
            let sent = limit.map_or(CAPACITY, |limit| limit.min(CAPACITY));
            limit = window(&mut control, appended, sent, in_flight_ms(sent));
            sent
        };
        let mut rates = Vec::from_iter((0..240).map(next)).split_off(120);
        rates.sort_by(f64::total_cmp);
        rates
    }

    #[test]
    fn the_rate_stays_near_the_one_that_senders_begin_to_feel() {
        let rates = rates(MB, |sent| if sent > 200.0 * MB { 5 } else { 1 });
        assert!(rates[119] <= 200.0 * MB * FASTER && rates[60] >= 140.0 * MB);
    }

    #[test]
    fn senders_that_are_slow_for_another_reason_do_not_hold_a_follower_back() {
        assert_eq!(rates(MB, |_| 1)[12], CAPACITY);
        assert_eq!(rates(MB, |_| 20)[12], CAPACITY);
    }

    #[test]
    fn a_follower_gains_on_the_log_whatever_senders_feel() {
        let felt = |sent: f64| (sent / MB).powi(2) as u64;
        assert!(rates(50.0 * MB, felt)[0] >= 100.0 * MB);
        assert!(rates(MB, felt)[0] >= MIN_RATE);
    }

    #[test]
    fn a_follower_keeps_its_rate_after_a_stall_and_the_next_one_begins_slowly() {
        let mut control = Control::default();
        window(&mut control, MB, 0.0, 1);
        let fast = window(&mut control, MB, CAPACITY, 1);
        assert_eq!(window(&mut control, MB, CAPACITY / 10.0, 1), fast);
        let idle = Vec::from_iter((0..PROBE_EVERY).map(|_| window(&mut control, MB, 0.0, 1)));
        assert_eq!((idle[0], idle.last()), (fast, Some(&Some(MIN_RATE))));
    }

    #[test]
    fn the_limit_comes_and_goes_with_the_senders() {
        let mut control = Control::default();
        assert_eq!(window(&mut control, MB, CAPACITY, 9), Some(MIN_RATE));
        assert_eq!(window(&mut control, MB, MIN_RATE, 1), Some(CAPACITY));
        let slower = window(&mut control, MB, CAPACITY, 9);
        assert_eq!(slower, Some(CAPACITY * SLOWER));
        assert_eq!(control.next(&Window::default(), WINDOW), None);
    }
}
