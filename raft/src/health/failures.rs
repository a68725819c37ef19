//! Remembers a voter's failures, so that one that keeps failing waits ever longer for a leadership.

use std::time::{Duration, Instant};

use raftmq_proto::raft as pb;

/// The seconds for which a voter must stay up, by the number of its failures. The last value holds for all further ones.
const PROBATIONS: [u64; 5] = [0, 0, 120, 480, 1800];
/// Failures are forgotten after so long without another one.
const KEPT: Duration = Duration::from_secs(3600);
/// One fault can make a voter sick and cost it the leadership. Within this time, that is one failure.
const SAME_FAILURE: Duration = Duration::from_secs(20);

pub struct Failures {
    count: u32,
    pub kept_until: Instant,
    pub probation_until: Instant,
}

impl Failures {
    pub fn none(now: Instant) -> Self {
        Self {
            count: 0,
            kept_until: now,
            probation_until: now,
        }
    }

    pub fn add(&mut self, now: Instant) {
        if now + KEPT >= self.kept_until + SAME_FAILURE {
            (self.count, self.kept_until) = (self.count.saturating_add(1), now + KEPT);
            self.probation_until = now + self.probation();
        }
    }

    /// Restarts a running probation. One that is over stays so, because an orderly restart must not delay a leadership.
    pub fn note_down(&mut self, now: Instant) {
        if now < self.probation_until {
            self.probation_until = now + self.probation();
        }
    }

    fn probation(&self) -> Duration {
        Duration::from_secs(PROBATIONS[(self.count as usize).min(PROBATIONS.len() - 1)])
    }

    pub fn encode(&self, node_id: u64, now: Instant) -> pb::Failures {
        let left = |until: Instant| until.saturating_duration_since(now).as_secs();
        pb::Failures {
            node_id,
            count: self.count,
            kept_s: left(self.kept_until),
            probation_s: left(self.probation_until),
        }
    }

    pub fn decode(message: &pb::Failures, now: Instant) -> Self {
        let until = |seconds| now + Duration::from_secs(seconds).min(KEPT);
        Self {
            count: message.count,
            kept_until: until(message.kept_s),
            probation_until: until(message.probation_s),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_that_keeps_failing_waits_ever_longer() {
        let start = Instant::now();
        let mut failures = Failures::none(start);
        for (seconds, fails, probation_s) in [
            (0, true, 0),
            (5, true, 0),
            (40, true, 120),
            (80, false, 120),
            (200, false, 0),
            (300, true, 480),
            (900, true, 1800),
            (3000, true, 1800),
        ] {
            let now = start + Duration::from_secs(seconds);
            if fails {
                failures.add(now)
            } else {
                failures.note_down(now)
            }
            let sent = failures.encode(1, now);
            assert_eq!(sent.probation_s, probation_s, "after {seconds} s");
            failures = Failures::decode(&sent, now);
        }
    }
}
