//! How long the set took to serve again after a fault: until every queue acknowledged a send that began after the
//! fault's end. A workload without sends uses operations on registers. Only faults after which no other fault was left
//! are measured. The last one is judged: later than the limit leaves the run undecided, because the machine may have
//! been busy; never is invalid. When the next fault began too early, the time is unknown.

use std::collections::{BTreeMap, BTreeSet};

use super::verdict::{Valid, Verdict};
use crate::ops::{NEVER, OpOutcome, Ops};
use crate::settings::Settings;

/// The event after the end of all faults.
pub const HEALED: &str = "healed";
/// The event after which no client works any more.
pub const STOPPED: &str = "stopped";
/// The end of a fault has the fault's name after this.
const HEAL: &str = "heal-";
/// Other events about faults.
const REMARKS: [&str; 7] = [
    "then-",
    "no-",
    "problem",
    "refused",
    "nemesis-failure",
    HEALED,
    STOPPED,
];

/// Each fault's name without its option, when it began and when it was healed.
pub(super) fn fault_periods(ops: &Ops) -> Vec<(&str, u64, u64)> {
    let is_start = |f: &str| !f.starts_with(HEAL) && !REMARKS.iter().any(|r| f.starts_with(r));
    let starts = ops.faults.iter().filter(|fault| is_start(&fault.f));
    let periods = starts.map(|fault| {
        let (name, start) = (fault.f.as_str(), fault.time);
        let mut later = ops.faults.iter().filter(|fault| fault.time >= start);
        let healed = later.find(|fault| fault.f.strip_prefix(HEAL) == Some(name));
        let kind = name.split_once(':').map_or(name, |(kind, _)| kind);
        (kind, start, healed.map_or(start, |fault| fault.time))
    });
    periods.collect()
}

/// A time without any fault.
pub(super) struct FaultFreePeriod {
    name: String,
    pub from: u64,
    pub until: u64,
}

/// All of them after the first fault.
pub(super) fn fault_free_periods(ops: &Ops) -> Vec<FaultFreePeriod> {
    let mut open: BTreeSet<&str> = BTreeSet::new();
    let mut fault_free_periods: Vec<FaultFreePeriod> = Vec::new();
    for fault in &ops.faults {
        let before = open.len();
        let healed = fault.f.strip_prefix(HEAL);
        if let Some(name) = healed {
            open.remove(name);
        } else if fault.f == HEALED {
            open.clear();
        } else if let Some(name) = fault.f.strip_prefix("no-") {
            // The fault had no effect.
            open.remove(name);
        } else if !REMARKS.iter().any(|r| fault.f.starts_with(r)) {
            open.insert(&fault.f);
            if let Some(period) = fault_free_periods.last_mut().filter(|c| c.until == NEVER) {
                period.until = fault.time;
            }
        }
        if open.is_empty() && before > 0 {
            fault_free_periods.push(FaultFreePeriod {
                name: healed.unwrap_or(HEALED).to_owned(),
                from: fault.time,
                until: NEVER,
            });
        }
    }
    fault_free_periods
}

/// When each queue was first served in this period, and the queues that were not.
fn served(
    ops: &Ops,
    period: &FaultFreePeriod,
    queues: &BTreeSet<u32>,
) -> (BTreeMap<u32, u64>, Vec<u32>) {
    let mut first: BTreeMap<u32, u64> = BTreeMap::new();
    let done = |invoked: u64, completed: u64, outcome| {
        outcome == OpOutcome::Ok && invoked >= period.from && completed < period.until
    };
    for send in &ops.sends {
        if done(send.span.invoked, send.span.completed, send.outcome) {
            let at = first.entry(send.queue).or_insert(send.span.completed);
            *at = send.span.completed.min(*at);
        }
    }
    if ops.sends.is_empty() {
        let served = ops.registers.iter().filter(|op| !op.oneway);
        let served = served.filter(|op| done(op.span.invoked, op.span.completed, op.outcome));
        if let Some(at) = served.map(|op| op.span.completed).min() {
            first.insert(0, at);
        }
    }
    let missing = queues.iter().filter(|q| !first.contains_key(q));
    let missing = missing.copied().collect();
    (first, missing)
}

/// See the module's text.
pub fn check(ops: &Ops, settings: &Settings) -> Verdict {
    let mut queues: BTreeSet<u32> = ops.sends.iter().map(|s| s.queue).collect();
    if queues.is_empty() {
        queues.insert(0);
    }
    let fault_free_periods = fault_free_periods(ops);
    // Without faults there is nothing to recover from.
    let Some(last) = fault_free_periods.last() else {
        return Verdict::new(Valid::True).with("why", "no fault");
    };
    let ms = |period: &FaultFreePeriod, first: &BTreeMap<u32, u64>| {
        let slowest = first.values().max().copied().unwrap_or(period.from);
        (slowest - period.from) / 1_000_000
    };
    let mut slowest: Option<(u64, &str)> = None;
    let mut timed = 0_u64;
    for period in &fault_free_periods {
        let (first, missing) = served(ops, period, &queues);
        if missing.is_empty() {
            timed += 1;
            slowest = slowest.max(Some((ms(period, &first), period.name.as_str())));
        }
    }
    let (first, missing) = served(ops, last, &queues);
    let last_ms = ms(last, &first);
    let valid = if !missing.is_empty() || settings.not_whole.is_some() {
        Valid::False
    } else if last_ms > settings.recovery_limit_ms {
        Valid::Unknown
    } else {
        Valid::True
    };
    Verdict::new(valid)
        .with("healed-ms", last.from / 1_000_000)
        .with("healed", &last.name)
        .with("first-ack-ms", last_ms)
        .with("slowest-ms", slowest.map(|s| s.0))
        .with("slowest-after", slowest.map(|s| s.1))
        .with("heals-timed", timed)
        .with("heals", fault_free_periods.len())
        .with("limit-ms", settings.recovery_limit_ms)
        .with("queues-without-ack", missing)
        .with("whole-ms", settings.whole_ms)
        .with("not-whole", &settings.not_whole)
}
