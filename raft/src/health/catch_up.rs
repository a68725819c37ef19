//! Decides whether this replica copies the backlog of an outage. That can fill its links, which is no sickness.

use std::time::{Duration, Instant};

/// A lower lag is no backlog.
const MIN_LAG: Duration = Duration::from_secs(1);
/// After an outage, a backlog shows as a lag within this time.
const SHOWS_WITHIN: Duration = Duration::from_secs(3);

pub struct CatchUp {
    /// The end of the last outage, until its backlog is copied.
    returned_at: Option<Instant>,
    last_index: u64,
}

impl CatchUp {
    pub fn new(now: Instant) -> Self {
        Self {
            returned_at: Some(now),
            last_index: 0,
        }
    }

    /// Returns whether an entry of a backlog has arrived since the last call.
    ///
    /// `lag` is unknown until the replica has caught up once. A lag without an outage may be a symptom, and does not count.
    pub fn next(
        &mut self,
        has_leader: bool,
        lag: Option<Duration>,
        last_index: u64,
        now: Instant,
    ) -> bool {
        let has_grown = std::mem::replace(&mut self.last_index, last_index) != last_index;
        if !has_leader {
            self.returned_at = Some(now);
        } else if lag.is_some_and(|lag| lag < MIN_LAG) {
            self.returned_at.take_if(|at| now >= *at + SHOWS_WITHIN);
        } else {
            return has_grown && self.returned_at.is_some();
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_that_follows_an_outage_and_advances_counts() {
        let start = Instant::now();
        let mut catch_up = CatchUp::new(start);
        for (seconds, has_leader, lag_s, last_index, expected) in [
            (1, true, None, 1, true),
            (20, true, None, 1, false),
            (21, true, None, 2, true),
            (22, true, Some(0), 3, false),
            (40, true, Some(9), 4, false),
            (50, false, Some(0), 4, false),
            (51, true, Some(0), 5, false),
            (90, true, Some(39), 6, true),
        ] {
            let (lag, now) = (
                lag_s.map(Duration::from_secs),
                start + Duration::from_secs(seconds),
            );
            assert_eq!(
                catch_up.next(has_leader, lag, last_index, now),
                expected,
                "after {seconds} s"
            );
        }
    }
}
