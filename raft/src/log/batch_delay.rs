//! How long the next entry waits for requests of the senders that were just answered.
//!
//! An entry costs much, and a message in it costs little. So few large entries are cheaper than many small ones. Many
//! senders wait for an answer before they send again. If an entry starts too early, these senders split into two
//! halves: one half is answered while the other half is in the next entry, and so on. So the next entry waits [`SHORT`]
//! for the senders that were answered.
//!
//! On a busy machine senders need longer. So from time to time, for [`TRIAL`] entries, the wait may last up to a
//! millisecond. It stays that long while few requests come during an entry's flight. For senders at a fixed rate a
//! longer wait would only delay the answers. A single sender never waits.

use std::time::{Duration, Instant};

use super::proposal_queue::Amount;

/// Shortest wait. After each of these steps it is checked whether requests still come.
const SHORT: Duration = Duration::from_micros(200);
/// With fewer new requests in one step, the wait ends.
const STILL_COME: usize = 4;
/// If less than half of the expected requests arrive in time, so many of the next entries do not wait.
const LEFT_OUT: u32 = 16;
/// Entries after which it is decided whether senders wait for their answers.
const TRIAL: u32 = 16;
/// Entries after a longer silence do not count for that decision.
const SILENCE: Duration = Duration::from_millis(20);
/// Entries until the next trial. Few after a success, because the machine may just have been slow. Twice as many after
/// each failure.
const NEXT_TRIAL: std::ops::RangeInclusive<u32> = 64..=1024;

/// Limits of one wait.
struct DelayLimits {
    longest: Duration,
    /// The wait ends when all expected requests but one in so many are there.
    missing: usize,
    /// The wait ends when so many bytes are there.
    bytes: usize,
}

/// While it is unknown whether senders wait for their answers.
const SHORT_DELAY: DelayLimits = DelayLimits {
    longest: SHORT,
    missing: 8,
    bytes: 256 * 1024,
};
/// When senders wait for their answers.
const LONG_DELAY: DelayLimits = DelayLimits {
    longest: Duration::from_millis(1),
    missing: 16,
    bytes: 448 * 1024,
};

/// The present wait.
struct Wait {
    /// The wait ends when so much is there.
    enough: Amount,
    /// The end of the present step.
    until: Instant,
    /// The latest end of the wait.
    latest: Instant,
    /// Requests that were there at the end of the last step.
    came: usize,
}

/// Requests of the last entries. Senders that wait for their answers send nothing while an entry is in flight. Other
/// senders do.
#[derive(Default)]
struct RecentRequests {
    entries: u32,
    answered: usize,
    time: Duration,
    /// Requests that came while an entry was in flight.
    came: usize,
    in_flight: Duration,
}

impl RecentRequests {
    /// Whether senders wait for their answers: less than a third of the average rate came while an entry was in flight.
    fn senders_wait(&self) -> bool {
        let usual = self.answered as f64 * self.in_flight.as_secs_f64();
        3.0 * self.came as f64 * self.time.as_secs_f64() < usual
    }
}

/// Decides for one propose loop how long an entry waits.
pub struct BatchDelay {
    now: Option<Wait>,
    recent: RecentRequests,
    /// Whether [`LONG_DELAY`] applies.
    patient: bool,
    next_trial: u32,
    /// So many of the next entries do not wait.
    left_out: u32,
    /// How many requests had come when an entry was made, ever, and when that was.
    taken: (u64, Instant),
    /// When the last entry was answered.
    answered: Instant,
}

impl BatchDelay {
    /// Before the first entry.
    pub fn new(now: Instant) -> Self {
        Self {
            now: None,
            recent: RecentRequests::default(),
            patient: false,
            next_trial: *NEXT_TRIAL.start(),
            left_out: 0,
            taken: (0, now),
            answered: now,
        }
    }

    /// The last entry in flight is answered, with so many requests. `came` is the number of requests that ever came.
    pub fn answered(&mut self, answered: usize, came: u64, now: Instant) {
        let (before, taken) = self.taken;
        let came = came.saturating_sub(before) as usize;
        let recent = &mut self.recent;
        if taken - self.answered < SILENCE {
            recent.entries += 1;
            recent.answered += answered;
            recent.came += came;
            recent.time += now - self.answered;
            recent.in_flight += now - taken;
        }
        self.answered = now;
        if self.patient && recent.entries >= TRIAL {
            self.patient = recent.senders_wait();
            self.next_trial = match self.patient {
                true => *NEXT_TRIAL.start(),
                false => (2 * self.next_trial).min(*NEXT_TRIAL.end()),
            };
            *recent = RecentRequests::default();
        } else if !self.patient && recent.entries >= self.next_trial {
            self.patient = true;
            *recent = RecentRequests::default();
        }
        let known = answered + came;
        // A single sender waits for no other.
        let waits = known > 1 && (self.patient || self.left_out == 0);
        self.left_out = self.left_out.saturating_sub(1);
        let limits = match self.patient {
            true => LONG_DELAY,
            false => SHORT_DELAY,
        };
        self.now = waits.then(|| Wait {
            enough: Amount {
                requests: known - known / limits.missing,
                bytes: limits.bytes,
            },
            until: now + SHORT,
            latest: now + limits.longest,
            came,
        });
    }

    /// With so many requests `waiting`: how many the next entry needs at least. `None`: any number.
    pub fn worth(&mut self, waiting: usize, now: Instant) -> Option<Amount> {
        let wait = self.now.as_mut()?;
        if now >= wait.until {
            let still_come = waiting >= wait.came + STILL_COME;
            wait.came = waiting;
            wait.until = now + SHORT;
            if !still_come || wait.until > wait.latest {
                if waiting < wait.enough.requests / 2 {
                    self.left_out = LEFT_OUT;
                }
                self.now = None;
            }
        }
        self.now.as_ref().map(|wait| wait.enough)
    }

    /// When to call [`Self::worth`] again at the latest.
    pub fn until(&self) -> Option<Instant> {
        self.now.as_ref().map(|wait| wait.until)
    }

    /// An entry is made of the waiting requests; so many requests ever came.
    pub fn taken(&mut self, came: u64, now: Instant) {
        self.now = None;
        self.taken = (came, now);
    }

    /// Ends the wait: this replica can append nothing.
    pub fn end(&mut self) {
        self.now = None;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const STEP: Duration = Duration::from_micros(10);
    const FLIGHT: Duration = Duration::from_micros(500);

    /// The result of two seconds.
    #[derive(Debug, Default)]
    struct Run {
        entries: usize,
        /// Entries that waited longer than [`SHORT`], although none was in flight.
        late: usize,
        longest: Duration,
        /// Entries of the last tenth, and their requests.
        last: (usize, usize),
    }

    /// A set that answers entries after [`FLIGHT`]. `who_wait` senders send again when they are answered: one in each
    /// step, from 100 µs on. Other senders send one message every so many steps.
    fn run(who_wait: usize, every: u32) -> Run {
        let begin = Instant::now();
        let (mut delay, mut run) = (BatchDelay::new(begin), Run::default());
        let mut asks = VecDeque::from(vec![begin; who_wait]);
        let mut in_flight: Option<(usize, Instant)> = None;
        let (mut waiting, mut since, mut came) = (0, None, 0);
        for nth in 0..200_000 {
            let now = begin + STEP * nth;
            let before = waiting;
            waiting += usize::from(nth % every == 0);
            while asks.front().is_some_and(|at| *at <= now) {
                asks.pop_front();
                waiting += 1;
            }
            came += (waiting - before) as u64;
            if let Some((size, _)) = in_flight.take_if(|(_, taken)| now - *taken >= FLIGHT) {
                delay.answered(size, came, now);
                for _ in 0..size.min(who_wait) {
                    let after = asks.back().map_or(now, |last| *last + STEP);
                    asks.push_back(after.max(now + 10 * STEP));
                }
            }
            if in_flight.is_some() || waiting == 0 {
                continue;
            }
            let ready = *since.get_or_insert(now);
            let enough = |amount: Amount| waiting >= amount.requests;
            if delay.worth(waiting, now).is_none_or(enough) {
                delay.taken(came, now);
                run.entries += 1;
                run.late += usize::from(now - ready > SHORT);
                run.longest = run.longest.max(now - ready);
                if nth > 180_000 {
                    run.last = (run.last.0 + 1, run.last.1 + waiting);
                }
                in_flight = Some((std::mem::take(&mut waiting), now));
                since = None;
            }
        }
        run
    }

    #[test]
    fn who_waits_for_answers_shares_an_entry() {
        for senders in [16, 64, 80] {
            let run = run(senders, u32::MAX);
            let (entries, requests) = run.last;
            assert!(requests >= entries * senders * 7 / 8, "{senders}: {run:?}");
        }
    }

    #[test]
    fn who_sends_at_a_rate_is_hardly_kept_waiting() {
        for every in [2, 3, 5, 10, 50] {
            let run = run(0, every);
            assert!(run.longest <= LONG_DELAY.longest, "{every}: {run:?}");
            assert!(run.late * 10 < run.entries, "{every}: {run:?}");
        }
    }
}
