//! Limits the bytes that a leader has proposed and not yet committed.
//!
//! The window is [`MIN_BYTES`] plus the bytes that were committed in the last [`HORIZON`]. So it grows with each round trip until it
//! exceeds bandwidth times delay. Behind a slow link it stays small: requests then wait in the queue, where a timeout is a certain
//! failure, and a leadership transfer has little to wait for.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use raftmq_store::commitlog::CommitLog;

const MIN_BYTES: usize = 2 << 20;
/// The longest round trip at which only the memory limits the window.
const HORIZON: Duration = Duration::from_millis(100);
/// Commits are summed over this time, which bounds their list.
const RESOLUTION: Duration = Duration::from_millis(5);
/// [`memory_limit`] of a process with very little memory for each set.
const MIN_MEMORY_LIMIT: usize = 8 << 20;

/// The bytes that may be in flight: half of the log's share of the process's memory. So replication and apply find them there.
pub fn memory_limit(log: &CommitLog) -> usize {
    (log.tail_limit() / 2).max(MIN_MEMORY_LIMIT)
}

#[derive(Default)]
pub struct CommitWindow {
    /// Recently committed bytes, oldest first.
    commits: VecDeque<(Instant, usize)>,
}

impl CommitWindow {
    pub fn note_commit(&mut self, bytes: usize, now: Instant) {
        self.expire(now);
        match self.commits.back_mut() {
            Some((since, sum)) if now < *since + RESOLUTION => *sum += bytes,
            _ => self.commits.push_back((now, bytes)),
        }
    }

    /// Whether another entry may start beside `in_flight` bytes.
    pub fn is_open(&mut self, in_flight: usize, limit: impl Fn() -> usize, now: Instant) -> bool {
        if in_flight < MIN_BYTES {
            return true;
        }
        self.expire(now);
        let recent: usize = self.commits.iter().map(|(_, bytes)| bytes).sum();
        in_flight < limit().min(MIN_BYTES + recent)
    }

    fn expire(&mut self, now: Instant) {
        let expired = self.commits.partition_point(|(at, _)| *at + HORIZON < now);
        self.commits.drain(..expired);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: usize = 100_000;
    const LIMIT: usize = 32 << 20;

    /// A sender saturates a link for three seconds. Returns the MB that the last second commits, and the most bytes in flight.
    fn saturate(mb_per_second: u32, round_trip_ms: u64) -> (usize, usize) {
        let began = Instant::now();
        let (mut window, mut in_flight) = (CommitWindow::default(), VecDeque::new());
        let (mut link_free, mut committed, mut most) = (began, 0, 0);
        for ms in 0..3000 {
            let now = began + Duration::from_millis(ms);
            while in_flight.front().is_some_and(|at| *at <= now) {
                in_flight.pop_front();
                window.note_commit(ENTRY, now);
                committed += if ms >= 2000 { ENTRY } else { 0 };
            }
            while window.is_open(in_flight.len() * ENTRY, || LIMIT, now) {
                link_free =
                    link_free.max(now) + Duration::from_micros(ENTRY as u64) / mb_per_second;
                in_flight.push_back(link_free + Duration::from_millis(round_trip_ms));
            }
            most = most.max(in_flight.len() * ENTRY);
        }
        (committed / 1_000_000, most)
    }

    #[test]
    fn the_window_fills_a_long_link_and_stays_small_on_a_slow_one() {
        assert_eq!(saturate(1000, 4).0, 1000);
        assert_eq!(saturate(250, 80).0, 250);
        let (rate, in_flight) = saturate(10, 4);
        assert!(rate == 10 && in_flight < 3_300_000, "{rate} {in_flight}");
        assert!(saturate(5000, 80).1 < LIMIT + ENTRY);
    }
}
