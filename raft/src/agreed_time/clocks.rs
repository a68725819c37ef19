//! The rules by which the clocks of a set make one time. This file reads no clock: times come with every call.
//!
//! Every clock is kept as an *offset*: its time minus the time since this replica started (monotonic, with time
//! suspended), µs. The offset of a clock that runs at the right speed does not change.
//!
//! - **A majority decides.** The agreed time is the highest time that the clocks of a majority of the voters have
//!   reached. An unknown clock may show any time. As long as it could change the result, the agreed time continues
//!   unchanged.
//! - **Alone**, in a set of one voter, this machine's clock decides.
//!   If it jumps by more than [`STEP`], the agreed time follows after [`BELIEVED_AFTER`]. At a start it
//!   follows at once, because the machine may have been off for any time. But if the clock is far from the time of the
//!   last message, it is doubted during [`BELIEVED_AFTER`]: no message expires, and a jump towards the last message
//!   counts at once, because many machines set their clock after the start.
//! - A difference of up to [`STEP`] is corrected gradually, so that the time neither stops nor goes back.

use std::collections::BTreeMap;

use raftmq_store::commitlog::CLOCK_WAS_AHEAD_MS;

/// A larger difference is a step: the time takes it at once, forward or back, µs.
const STEP: i64 = CLOCK_WAS_AHEAD_MS * 1_000;
/// After a jump, a clock without other clocks to confirm it has to run on for so long before it counts, µs: ten
/// minutes.
pub const BELIEVED_AFTER: i64 = 600 * 1_000_000;
/// A correction takes ten times as long as the difference.
const PACE: i64 = 10;
/// For so long a follower uses the time that its leader sent last, µs.
const TOLD: i64 = 3 * 1_000_000;
/// Latest time of a clock, ms: some ten thousand years.
const LATEST_MS: i64 = 1 << 48;

/// A clock showed `ms` at some moment between `after` and `before`, µs since the start.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    pub ms: i64,
    pub after: i64,
    pub before: i64,
}

impl Reading {
    /// The smallest and the largest offset that fit this reading.
    fn offset(self) -> (i64, i64) {
        let shown = self.ms.clamp(0, LATEST_MS) * 1_000;
        // A clock shows whole milliseconds.
        (shown - self.before, shown + 999 - self.after)
    }
}

/// Where the agreed time comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Basis {
    /// This machine's clock.
    Own,
    /// The clocks of a majority, or the leader.
    Set,
}

/// A jump of this machine's clock that does not count yet.
#[derive(Debug, Clone, Copy)]
struct Jump {
    /// The offset after the jump.
    to: i64,
    since: i64,
}

/// See the module's text.
#[derive(Debug)]
pub struct Clocks {
    me: u64,
    voters: Vec<u64>,
    /// This machine's clock.
    own: i64,
    /// The clocks of the other voters.
    others: BTreeMap<u64, i64>,
    agreed: i64,
    basis: Basis,
    /// When the agreed time was corrected last.
    moved: i64,
    /// When a leader sent it last.
    told: Option<i64>,
    jump: Option<Jump>,
    /// The time of the last message in the log, as if the replica had started at that moment.
    last_stored: Option<i64>,
    /// Before this moment, this machine's clock is doubted. Messages do not expire by it alone.
    doubted_until: i64,
    /// The log says already that this machine's clock is wrong.
    said_wrong: bool,
}

impl Clocks {
    pub fn new(own_ms: i64, last_stored_ms: Option<i64>) -> Self {
        let offset = |ms: i64| ms.clamp(0, LATEST_MS) * 1_000;
        let (own, last_stored) = (offset(own_ms), last_stored_ms.map(offset));
        let mut clocks = Self {
            me: 0,
            voters: Vec::new(),
            own,
            others: BTreeMap::new(),
            agreed: own,
            basis: Basis::Own,
            moved: 0,
            told: None,
            jump: None,
            last_stored,
            doubted_until: 0,
            said_wrong: false,
        };
        clocks.doubt(0);
        clocks
    }

    /// Doubts this machine's clock from now on, unless it is near the time of the last message.
    fn doubt(&mut self, passed: i64) {
        let is_near = |last: i64| (self.own - last).abs() <= STEP;
        self.doubted_until = match self.last_stored.is_some_and(is_near) {
            true => passed,
            false => passed + BELIEVED_AFTER,
        };
    }

    /// This machine's clock.
    pub fn own(&self) -> i64 {
        self.own
    }

    /// The agreed time.
    pub fn agreed(&self) -> i64 {
        self.agreed
    }

    /// Whether the agreed time comes from more than this machine's clock.
    pub fn is_agreed(&self) -> bool {
        self.basis == Basis::Set
    }

    /// The time by which messages expire.
    pub fn expiry(&self, passed: i64) -> i64 {
        match self.last_stored {
            Some(last) if self.basis == Basis::Own && passed < self.doubted_until => {
                self.agreed.min(last)
            }
            _ => self.agreed,
        }
    }

    pub fn set_voters(&mut self, me: u64, voters: &[u64], passed: i64) {
        (self.me, self.voters) = (me, voters.to_vec());
        self.others.retain(|id, _| voters.contains(id) && *id != me);
        if voters == [me] && self.expiry(passed) < self.agreed {
            tracing::info!(
                minutes = (self.doubted_until - passed) / 60_000_000,
                "this machine's clock is far ahead of the last message, and no other replica confirms it: no message \
                 expires for so long"
            );
        }
    }

    /// A reading of this machine's clock.
    pub fn look(&mut self, reading: Reading, passed: i64) {
        let (least, most) = reading.offset();
        self.own = self.own.clamp(least, most);
        if self.told.is_none_or(|told| passed - told > TOLD) {
            self.settle(passed);
        }
        let wrong = self.basis == Basis::Set && (self.own - self.agreed).abs() > STEP;
        if wrong && !self.said_wrong {
            tracing::error!(
                seconds_ahead = (self.own - self.agreed) / 1_000_000,
                "this machine's clock is wrong: a majority of the set has another time, which counts"
            );
        } else if !wrong && self.said_wrong {
            tracing::info!("this machine's clock shows the time of the set again");
        }
        self.said_wrong = wrong;
    }

    /// A voter has sent its clock: this replica leads or campaigns.
    pub fn heard(&mut self, voter: u64, reading: Reading, passed: i64) {
        self.told = None;
        let (least, most) = reading.offset();
        // The known offset stays if it fits the reading: answers may be late.
        let known = self.others.get(&voter).copied();
        let known = known.unwrap_or_else(|| least.midpoint(most));
        self.others.insert(voter, known.clamp(least, most));
        self.settle(passed);
    }

    /// The leader has sent the agreed time. The request may have taken a while.
    pub fn told(&mut self, agreed_ms: i64, passed: i64) {
        let least = agreed_ms.clamp(0, LATEST_MS) * 1_000 - passed;
        let is_later = least > self.agreed || self.agreed - least > STEP;
        if self.basis == Basis::Own || is_later {
            self.agreed = least;
        }
        (self.basis, self.jump, self.doubted_until) = (Basis::Set, None, 0);
        (self.told, self.moved) = (Some(passed), passed);
        // If this replica campaigns, the voters send their clocks again.
        self.others.clear();
    }

    fn settle(&mut self, passed: i64) {
        let clock = |id: &u64| match *id == self.me {
            true => Some(self.own),
            false => self.others.get(id).copied(),
        };
        let mut known: Vec<i64> = self.voters.iter().filter_map(clock).collect();
        let majority = raftmq_remoting::layout::majority_of(self.voters.len());
        if known.len() < majority || self.voters.len() < 2 {
            if self.voters.len() < 2 {
                self.alone(passed);
            }
            // Otherwise too few clocks are known for a decision, and the time continues.
            return;
        }
        known.sort_unstable_by(|a, b| b.cmp(a));
        // The lowest result, with all unknown clocks far behind, and the highest, with all of them far ahead. With an
        // even number of clocks, any time between the two middle ones is right: one clock that falls back does not
        // change the time.
        let unknown = self.voters.len() - known.len();
        let upper = (self.voters.len() - majority).saturating_sub(unknown);
        let (lowest, highest) = (known[majority - 1], known[upper]);
        self.jump = None;
        if self.basis == Basis::Own {
            // There was no agreed time since the start. The last one is the time of the last message, which is in the
            // past: the time follows at once when enough clocks are known.
            let before = self.last_stored.unwrap_or(i64::MIN);
            self.agreed = before.clamp(lowest, highest);
            self.moved = passed;
            if highest - lowest <= STEP {
                (self.basis, self.doubted_until) = (Basis::Set, 0);
            }
            return;
        }
        let agreed = self.agreed.clamp(lowest, highest);
        if (agreed - self.agreed).abs() > STEP {
            tracing::warn!(
                seconds = (agreed - self.agreed) / 1_000_000,
                "the clocks of a majority have jumped, and the time of the set follows them"
            );
        }
        self.approach(agreed, passed);
    }

    /// Follows this machine's clock, unless that has just jumped.
    fn alone(&mut self, passed: i64) {
        self.basis = Basis::Own;
        let ahead = self.own - self.agreed;
        if ahead.abs() <= STEP {
            if self.jump.take().is_some() {
                tracing::info!("this machine's clock has come back from its jump");
            }
            return self.approach(self.own, passed);
        }
        self.moved = passed;
        let is_nearer = |last: i64| (self.own - last).abs() < (self.agreed - last).abs();
        if passed < self.doubted_until && self.last_stored.is_none_or(is_nearer) {
            tracing::warn!(
                seconds = ahead / 1_000_000,
                "this machine's clock was set soon after the start, and the time of the set follows it"
            );
            // The log was empty at the start.
            self.last_stored.get_or_insert(self.agreed);
            self.doubt(passed);
            self.agreed = self.own;
            return;
        }
        match self.jump {
            Some(jump) if (self.own - jump.to).abs() <= STEP => {
                if passed - jump.since >= BELIEVED_AFTER {
                    tracing::warn!(
                        seconds = ahead / 1_000_000,
                        "this machine's clock has jumped and stayed there: it is believed now"
                    );
                    self.jump = None;
                    self.approach(self.own, passed);
                }
            }
            _ => {
                tracing::warn!(
                    seconds = ahead / 1_000_000,
                    believed_after_minutes = BELIEVED_AFTER / 60_000_000,
                    "this machine's clock has jumped, and no other replica confirms it: until it is believed, the time \
                     goes on as it was"
                );
                self.jump = Some(Jump {
                    to: self.own,
                    since: passed,
                });
            }
        }
    }

    /// Takes a step at once, and corrects a smaller difference gradually.
    fn approach(&mut self, time: i64, passed: i64) {
        let (far, most) = (time - self.agreed, (passed - self.moved).max(0) / PACE);
        self.agreed += match far.abs() > STEP {
            true => far,
            false => far.clamp(-most, most),
        };
        self.moved = passed;
    }
}

#[cfg(test)]
mod tests;
