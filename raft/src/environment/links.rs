//! The quality of this process's links to other peer ports. Its sets share the probes, so their number does not raise the cost.
//!
//! A probe is bad if it fails, starts late, or is much slower than the link's best recent one. So distance alone makes no link bad.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::load::BUSY;

/// A link remembers so many probes.
pub const WINDOW: u32 = 20;
/// The best round trip counts for so long.
const BEST_KEPT: Duration = Duration::from_secs(600);
/// After so long without a response, all probes count as bad.
const DOWN_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Links {
    by_addr: Mutex<BTreeMap<String, Weak<Link>>>,
    /// When a set of this process has last got an entry of a backlog. The copy can fill the links for all sets.
    pub copied_at: Mutex<Option<Instant>>,
}

#[derive(Default)]
pub struct Link {
    /// The set that holds this lock sends the probes.
    pub prober: tokio::sync::Mutex<()>,
    pub probes: Mutex<Probes>,
}

impl Links {
    /// Returns the link to a peer address. It is forgotten with its last user.
    pub fn to(&self, addr: &str) -> Arc<Link> {
        let mut all = self.by_addr.lock();
        all.get(addr).and_then(Weak::upgrade).unwrap_or_else(|| {
            let link = Arc::default();
            all.retain(|_, link| link.strong_count() > 0);
            all.insert(addr.to_owned(), Arc::downgrade(&link));
            link
        })
    }

    /// Returns how many links lead to the machine of `addr`. Sets may have separate peer ports.
    pub fn count_to_host(&self, addr: &str, own_addr: &str) -> u32 {
        fn host(addr: &str) -> &str {
            addr.rsplit_once(':').unwrap_or_default().0
        }
        let all = self.by_addr.lock();
        let same = all
            .iter()
            .filter(|(other, link)| host(other) == host(addr) && link.strong_count() > 0);
        // Probes within one machine use no network.
        if host(addr) == host(own_addr) {
            1
        } else {
            same.count().max(1) as u32
        }
    }
}

/// The recent results of one link.
#[derive(Default)]
pub struct Probes {
    /// A bit for each bad probe. The newest is the lowest.
    bad: u32,
    /// The same for those with a delay above [`BUSY`]. They stand out while all machines are a little slow.
    very_bad: u32,
    best: Option<(Duration, Instant)>,
    unanswered_since: Option<Instant>,
    /// The longest delay of the running probe that exceeds its tolerance.
    delay: Duration,
    pub has_failed: bool,
}

impl Probes {
    /// Makes the running probe bad if this delay exceeds its tolerance.
    pub fn note_delay(&mut self, delay: Duration, tolerance: Duration) {
        if delay > tolerance {
            self.delay = self.delay.max(delay);
        }
    }

    pub fn note_attempt(&mut self, now: Instant) {
        self.delay = Duration::ZERO;
        self.unanswered_since.get_or_insert(now);
    }

    /// Failures in a row count once when they are over, so a machine is not sick after a restart or a partition.
    pub fn note_failure(&mut self) {
        if !std::mem::replace(&mut self.has_failed, true) {
            self.push(Duration::MAX);
        }
    }

    pub fn note_response(&mut self, round_trip: Duration, tolerance: Duration, now: Instant) {
        // A machine may return at another distance.
        if self.is_down(now) {
            self.best = None;
        }
        let kept = self
            .best
            .filter(|(best, at)| *best < round_trip && now < *at + BEST_KEPT);
        let (best, _) = *self.best.insert(kept.unwrap_or((round_trip, now)));
        self.note_delay(round_trip.saturating_sub(best * 2), tolerance);
        self.push(self.delay);
        (self.unanswered_since, self.has_failed) = (None, false);
    }

    fn push(&mut self, delay: Duration) {
        for (bits, limit) in [(&mut self.bad, Duration::ZERO), (&mut self.very_bad, BUSY)] {
            *bits = (*bits << 1 | u32::from(delay > limit)) & ((1 << WINDOW) - 1);
        }
    }

    pub fn very_bad(&self) -> u32 {
        self.very_bad.count_ones()
    }

    /// Returns the bad probes among the last [`WINDOW`].
    pub fn bad(&self, now: Instant) -> u32 {
        if self.is_down(now) {
            WINDOW
        } else {
            self.bad.count_ones()
        }
    }

    pub fn is_down(&self, now: Instant) -> bool {
        self.unanswered_since
            .is_some_and(|since| now >= since + DOWN_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 0 ms stands for a failure.
    fn bad(round_trips_ms: &[&[u64]], tolerance_ms: u64) -> u32 {
        let (mut probes, mut now) = (Probes::default(), Instant::now());
        for ms in round_trips_ms.concat() {
            probes.note_attempt(now);
            now += Duration::from_millis(500);
            match ms {
                0 => probes.note_failure(),
                _ => probes.note_response(
                    Duration::from_millis(ms),
                    Duration::from_millis(tolerance_ms),
                    now,
                ),
            }
        }
        probes.bad(now)
    }

    #[test]
    fn the_ports_of_one_other_machine_are_counted_together() {
        let links = Links::default();
        let _used = ["a:2", "a:3", "b:1", "b:2", "c:1"].map(|addr| links.to(addr));
        drop(links.to("b:3"));
        assert_eq!(
            ["a:2", "b:1", "c:1"].map(|addr| links.count_to_host(addr, "a:1")),
            [1, 2, 1]
        );
    }

    #[test]
    fn a_late_start_counts_at_any_tolerance() {
        let (mut probes, now) = (Probes::default(), Instant::now());
        for late_ms in [90, 20, 300] {
            probes.note_attempt(now);
            probes.note_delay(Duration::from_millis(late_ms), Duration::from_millis(30));
            probes.note_response(Duration::from_millis(1), Duration::from_secs(1), now);
        }
        assert_eq!((probes.bad(now), probes.very_bad()), (2, 1));
    }

    #[test]
    fn distance_load_and_a_past_outage_make_no_link_bad() {
        assert_eq!(bad(&[&[60, 90, 140, 60]], 30), 0);
        assert_eq!(bad(&[&[1, 90, 140, 205]], 30), 3);
        assert_eq!(bad(&[&[1, 90, 140, 205]], 180), 1);
        assert_eq!(bad(&[&[1], &[0; 10]], 30), WINDOW);
        assert_eq!(bad(&[&[1], &[0; 10], &[90; 9]], 30), 1);
        assert_eq!(bad(&[&[1], &[90; 30]], 30), WINDOW);
        assert_eq!(bad(&[&[1], &[90; 30], &[1; 18]], 30), 2);
        assert_eq!(bad(&[&[1], &[90; 1300]], 30), 0);
    }
}
