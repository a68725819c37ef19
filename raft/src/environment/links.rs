//! The quality of this process's links to other peer ports. Its sets share the probes, so their number does not raise the cost.
//!
//! A probe is bad if it fails, starts late, or is much slower than the link's best recent one. So distance alone makes no link bad.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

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
    best: Option<(Duration, Instant)>,
    unanswered_since: Option<Instant>,
    is_delayed: bool,
    pub has_failed: bool,
}

impl Probes {
    /// Makes the running probe bad, whatever its round trip is.
    pub fn note_delay(&mut self) {
        self.is_delayed = true;
    }

    pub fn note_attempt(&mut self, now: Instant) {
        self.is_delayed = false;
        self.unanswered_since.get_or_insert(now);
    }

    /// Failures in a row count once when they are over, so a machine is not sick after a restart or a partition.
    pub fn note_failure(&mut self) {
        if !std::mem::replace(&mut self.has_failed, true) {
            self.push(true);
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
        self.push(self.is_delayed || round_trip > best * 2 + tolerance);
        (self.unanswered_since, self.has_failed) = (None, false);
    }

    fn push(&mut self, is_bad: bool) {
        self.bad = (self.bad << 1 | u32::from(is_bad)) & ((1 << WINDOW) - 1);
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
        for is_late in [true, false, true] {
            probes.note_attempt(now);
            if is_late {
                probes.note_delay();
            }
            probes.note_response(Duration::from_millis(1), Duration::from_secs(1), now);
        }
        assert_eq!(probes.bad(now), 2);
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
