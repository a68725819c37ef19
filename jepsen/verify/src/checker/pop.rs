//! Popped messages: every acknowledged message comes to a consumer; none comes again after its consumer acknowledged it
//! in time; no two consumers have the same message at a time; an unacknowledged message comes again soon after its
//! invisible time. In a group that consumes in order, no message overtakes another one of its queue.
//!
//! With `popAnswerBeforeCommit`, a fault may lose the unordered pops of one lease before and after it strikes. Their messages may
//! then come again early, not counted as a retry, and acknowledgements that end after its start may do nothing.

use std::collections::{HashMap, HashSet};

use serde_json::json;

use super::final_log::{FinalLog, NOTHING};
use super::recovery::{FaultFreePeriod, fault_free_periods, fault_periods};
use super::verdict::{Anomalies, Verdict};
use crate::ops::{AckOp, NEVER, OpOutcome, OpSpan, Ops, PopOp};
use crate::settings::{ClientProtocol, Settings};

/// Difference between the clocks of replicas, ns. In a run they use one machine's clock.
const SKEW: u64 = 50_000_000;
/// How late after its invisible time an unacknowledged message may come, ns, when there are no faults.
const LATE: u64 = 1_500_000_000;

/// Over gRPC each queue is a topic. A consumer may wait this long at another one, ns.
const LONGEST_POLL: u64 = 5_000_000_000;

/// The leader's lease, ns. `docs/durability.md` allows the loss of answered pops for this long.
const LEASE: u64 = 540_000_000;
/// From the record of a fault's start until the harness has made it, ns.
const TAKES_EFFECT: u64 = 400_000_000;
/// Faults that strike only at their start. While they last, and at their end, no leader may answer a pop that it then loses. The
/// other faults repeat their action or have several steps, so a leader may lose its lease or hand over at any time.
const STRIKE_ONCE: [&str; 11] = [
    "kill",
    "pause",
    "stop",
    "power",
    "partition-halves",
    "partition-leader",
    "partition-ring",
    "isolate-leader",
    "bridge",
    "one-way",
    "namesrv-kill",
];

/// The pops that faults may have lost.
#[derive(Default)]
struct LostPops {
    /// When each fault strikes first and last.
    faults: Vec<(u64, u64)>,
    /// The requests that returned each message.
    requests: HashMap<u64, Vec<OpSpan>>,
}

impl LostPops {
    fn of(ops: &Ops, settings: &Settings) -> Self {
        let mut lost = Self::default();
        if settings.pop_before_commit && !settings.consumes_in_order() {
            let strikes = |(kind, start, healed)| match STRIKE_ONCE.contains(&kind) {
                true => (start, start + TAKES_EFFECT),
                false => (start, healed),
            };
            lost.faults = fault_periods(ops).into_iter().map(strikes).collect();
            for pop in &ops.pops {
                for (_, value) in ops.messages.get(pop.messages.clone()).unwrap_or(&[]) {
                    lost.requests.entry(*value).or_default().push(pop.span);
                }
            }
        }
        lost
    }

    /// Whether a fault that began before `time` may have lost this pop.
    fn has(&self, pop: OpSpan, time: u64) -> bool {
        let around = pop.invoked.saturating_sub(LEASE)..=pop.completed.saturating_add(LEASE);
        let loses = |(start, end): &(u64, u64)| {
            *start < time && start <= around.end() && around.start() <= end
        };
        self.faults.iter().any(loses)
    }

    /// Whether this acknowledgement may be for a pop that was lost before it ended.
    fn voids(&self, ack: &AckOp) -> bool {
        let asked = (ack.span.completed).saturating_sub(u64::from(ack.took_ms) * 1_000_000);
        let requests = self.requests.get(&ack.value).into_iter().flatten();
        let earlier = requests.filter(|pop| pop.completed <= ack.span.invoked);
        let own = earlier.min_by_key(|pop| pop.invoked.abs_diff(asked));
        own.is_some_and(|pop| self.has(*pop, ack.span.completed))
    }
}

/// What the history shows of a message.
#[derive(Default)]
struct Known {
    /// From this time on it must not come again: it was acknowledged within its invisible time.
    done: Option<u64>,
    /// The first request of its acknowledgement.
    ending: Option<u64>,
    /// The last request that returned it, and its number of retries then.
    taken: Option<(OpSpan, i64)>,
}

/// See the module's text.
pub fn check(ops: &Ops, log: &FinalLog, settings: &Settings) -> Verdict {
    let mut found = Anomalies::default();
    let invisible = u64::from(settings.invisible_ms()) * 1_000_000;
    let external = settings.external.as_ref();
    let skew = SKEW + external.map_or(0, |run| run.clock_error_ms) * 1_000_000;
    let late_after = match settings.door {
        ClientProtocol::Remoting => LATE,
        ClientProtocol::Grpc => LATE + LONGEST_POLL,
    };
    let mut known: HashMap<u64, Known> = HashMap::new();
    let lost = LostPops::of(ops, settings);
    for ack in &ops.acks {
        let about = known.entry(ack.value).or_default();
        about.ending = about.ending.into_iter().chain([ack.span.invoked]).min();
        if ack.outcome == OpOutcome::Ok && ack.took_ms < settings.invisible_ms() && !lost.voids(ack)
        {
            about.done = about.done.into_iter().chain([ack.span.completed]).min();
        }
    }
    let mut pops: Vec<&PopOp> = ops.pops.iter().collect();
    pops.sort_unstable_by_key(|pop| pop.span.completed);
    let fault_free_periods = fault_free_periods(ops);
    let is_fault_free = |from: u64, to: u64| {
        let first = ops.faults.first().map_or(NEVER, |fault| fault.time);
        let rested = settings.recovery_limit_ms * 1_000_000;
        let covers = |period: &FaultFreePeriod| period.from + rested <= from && to < period.until;
        to < first || fault_free_periods.iter().any(covers)
    };
    let (mut again, mut early, mut slowest) = (0_u64, 0_u64, 0_u64);
    for pop in &pops {
        for (times, value) in ops.messages.get(pop.messages.clone()).unwrap_or(&[]) {
            let example = || json!({"v": value, "times": times, "at": pop.span.completed});
            let about = known.entry(*value).or_default();
            if about.done.is_some_and(|at| pop.span.invoked > at) {
                found.add("came-back-after-its-end", example);
            }
            let Some((before, retries)) = about.taken.replace((pop.span, *times)) else {
                continue;
            };
            again += 1;
            if pop.span.completed + skew < before.invoked + invisible {
                let is_lost = |one| lost.has(one, pop.span.completed);
                // The answer of a paused leader may arrive after that of its successor.
                let is_overtaken = pop.span.invoked < before.completed && is_lost(pop.span);
                match retries == *times && (is_lost(before) || is_overtaken) {
                    true => early += 1,
                    false => found.add("with-two-consumers", example),
                }
            }
            let due = before.completed + invisible;
            if settings.external.is_none() && is_fault_free(due, pop.span.completed) {
                let late = pop.span.completed.saturating_sub(due);
                slowest = slowest.max(late);
                if late > late_after {
                    found.add("came-back-late", example);
                }
            }
        }
    }
    undelivered(ops, log, settings, &known, &mut found);
    if settings.consumes_in_order() {
        in_order(ops, &pops, log, &known, &mut found);
    }
    let mut allowed = Vec::new();
    if settings.acked_may_be_lost() {
        allowed.push("came-back-after-its-end");
        // In an external run these concern stored messages. Only a slave whose offsets are ahead of its log may skip such.
        if settings.external.is_none() || settings.committed_may_be_lost() {
            allowed.extend(["never-came", "never-came-back", "overtook"]);
        }
    }
    let may_forget_pops = settings.committed_may_be_lost() || settings.pop_before_commit;
    if settings.may_repeat() || settings.external.is_some() && may_forget_pops {
        allowed.extend(["came-back-after-its-end", "with-two-consumers"]);
    }
    if settings.clocks_lie() {
        allowed.extend(["with-two-consumers", "came-back-late"]);
    }
    let acknowledged = known.values().filter(|k| k.done.is_some()).count();
    found
        .verdict(&allowed)
        .with("acknowledged-by-consumers-count", acknowledged)
        .with("came-again-count", again)
        .with("came-early-after-a-fault-count", early)
        .with("slowest-return-ms", slowest / 1_000_000)
}

/// Acknowledged messages that no consumer has received, or kept.
fn undelivered(
    ops: &Ops,
    log: &FinalLog,
    settings: &Settings,
    known: &HashMap<u64, Known>,
    found: &mut Anomalies,
) {
    // The consumers of `mqverify` wait for every message, unless the set fails. A message that is not stored is counted as lost.
    let stored = settings.external.as_ref().map(|_| log.copies());
    for send in ops.sends.iter().filter(|s| s.outcome == OpOutcome::Ok) {
        let is_judged = |stored: &HashMap<u64, u32>| {
            settings.not_whole.is_none() && stored.contains_key(&send.value)
        };
        if !stored.as_ref().is_none_or(is_judged) {
            continue;
        }
        let example = || json!({"v": send.value, "q": send.queue});
        match known.get(&send.value).filter(|about| about.taken.is_some()) {
            None => found.add("never-came", example),
            Some(about) if about.ending.is_none() && stored.is_some() => {
                found.add("never-came-back", example);
            }
            Some(_) => {}
        }
    }
}

/// When a message comes, all earlier ones of its queue are acknowledged or being acknowledged, or come with it.
fn in_order(
    ops: &Ops,
    pops: &[&PopOp],
    log: &FinalLog,
    known: &HashMap<u64, Known>,
    found: &mut Anomalies,
) {
    let mut places: HashMap<u64, (u32, usize)> = HashMap::new();
    for (q, queue) in &log.queues {
        let values = queue.log.values.iter().enumerate();
        let values = values.filter(|(_, value)| **value != NOTHING);
        // Of a repeated message the first copy counts.
        places.extend(values.rev().map(|(at, value)| (*value, (*q, at))));
    }
    // For each queue the index up to which all messages are acknowledged.
    let mut fronts: HashMap<u32, usize> = HashMap::new();
    for pop in pops {
        let messages = ops.messages.get(pop.messages.clone()).unwrap_or(&[]);
        let together: HashSet<u64> = messages.iter().map(|(_, value)| *value).collect();
        let ended = |value: &u64| {
            let ending = known.get(value).and_then(|k| k.ending);
            *value == NOTHING || ending.is_some_and(|at| at < pop.span.completed)
        };
        for (_, value) in messages {
            let Some((q, at)) = places.get(value) else {
                continue;
            };
            let values = log.queues.get(q).map_or(&[][..], |queue| &queue.log.values);
            let front = fronts.entry(*q).or_default();
            while values.get(*front).is_some_and(ended) {
                *front += 1;
            }
            let before = values.get(*front..*at).unwrap_or(&[]);
            let overtaken = |value: &&u64| !ended(value) && !together.contains(value);
            if let Some(other) = before.iter().find(overtaken) {
                found.add(
                    "overtook",
                    || json!({"v": value, "q": q, "waiting": other, "at": pop.span.completed}),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(lines: &str) -> serde_json::Value {
        judged_as("pop", lines)
    }

    fn judged_as(workload: &str, lines: &str) -> serde_json::Value {
        let ops = Ops::read(lines.trim_start().as_bytes()).expect("a history");
        let settings = Settings {
            workload: workload.to_owned(),
            ..Settings::default()
        };
        check(&ops, &FinalLog::of(&ops), &settings).json()
    }

    const SENT: &str = r#"
{"time":1,"process":0,"type":"invoke","f":"send","value":{"q":0,"v":7,"via":1}}
{"time":2,"process":0,"type":"ok","f":"send","value":{"offset":0}}
"#;

    fn pop(from: u64, to: u64, v: u64) -> String {
        format!(
            r#"{{"time":{from},"process":1,"type":"invoke","f":"pop","value":{{"via":1}}}}
{{"time":{to},"process":1,"type":"ok","f":"pop","value":{{"msgs":[[0,{v}]]}}}}
"#
        )
    }

    fn ack(from: u64, to: u64, took_ms: u64) -> String {
        format!(
            r#"{{"time":{from},"process":1,"type":"invoke","f":"ack","value":{{"v":7,"via":1}}}}
{{"time":{to},"process":1,"type":"ok","f":"ack","value":{{"delay":{took_ms}}}}}
"#
        )
    }

    #[test]
    fn each_anomaly_is_found_and_nothing_else() {
        let late = 4_500_000_000;
        for (what, rest) in [
            ("[]", pop(3, 4, 7) + &ack(5, 6, 1)),
            ("[]", pop(3, 4, 7) + &pop(late, late + 1, 7)),
            (
                "[]",
                pop(3, 4, 7) + &ack(5, 6, 9_000) + &pop(late, late + 1, 7),
            ),
            (
                r#"["came-back-late"]"#,
                pop(3, 4, 7) + &pop(2 * late, 2 * late + 1, 7),
            ),
            (r#"["never-came"]"#, pop(3, 4, 8)),
            (r#"["with-two-consumers"]"#, pop(3, 4, 7) + &pop(5, 6, 7)),
            (
                r#"["came-back-after-its-end"]"#,
                pop(3, 4, 7) + &ack(5, 6, 1) + &pop(late, late + 1, 7),
            ),
        ] {
            let verdict = judged(&(SENT.to_owned() + &rest));
            assert_eq!(verdict["anomaly-types"].to_string(), what, "{verdict}");
        }
    }

    #[test]
    fn only_pops_around_a_fault_may_be_lost_and_only_with_the_setting() {
        const S: u64 = 1_000_000_000;
        let anomalies = |pop_before_commit, fault_at, rest: &str| {
            let history = SENT.trim_start().to_owned() + rest;
            let mut ops = Ops::read(history.as_bytes()).expect("a history");
            ops.faults.push(crate::ops::FaultEvent {
                time: fault_at,
                f: "kill".to_owned(),
                targets: Vec::new(),
                detail: String::new(),
            });
            let settings = Settings {
                pop_before_commit,
                ..Settings::default()
            };
            check(&ops, &FinalLog::of(&ops), &settings).json()["anomaly-types"].to_string()
        };
        let (two, both) = (
            r#"["with-two-consumers"]"#,
            r#"["came-back-after-its-end","with-two-consumers"]"#,
        );
        let acknowledged = pop(3, 4, 7) + &ack(10, 20, 0) + &pop(3 * S, 3 * S + 1, 7);
        assert_eq!(anomalies(true, 15, &acknowledged), "[]");
        assert_eq!(anomalies(false, 15, &acknowledged), both);
        assert_eq!(anomalies(true, 2 * S, &acknowledged), both);
        // The acknowledgement was committed before the fault, and so was its pop.
        let ended = r#"["came-back-after-its-end"]"#;
        assert_eq!(anomalies(true, 30, &acknowledged), ended);
        assert_eq!(anomalies(true, 30, &(pop(3, 4, 7) + &pop(5, 6, 7))), two);
    }

    #[test]
    fn a_fault_that_strikes_once_excuses_only_the_pops_of_one_lease() {
        const MS: u64 = 1_000_000;
        // The fault lasts from second 10 to second 20. The message comes again a second after its first pop.
        let is_excused = |fault: &str, popped_ms: u64| {
            let (first, second) = (popped_ms * MS, (popped_ms + 1_000) * MS);
            let pops = pop(first, first + 1, 7) + &pop(second, second + 1, 7);
            let history = SENT.trim_start().to_owned() + &pops;
            let mut ops = Ops::read(history.as_bytes()).expect("a history");
            for (ms, f) in [
                (10_000, fault.to_owned()),
                (20_000, format!("heal-{fault}")),
            ] {
                ops.faults.push(crate::ops::FaultEvent {
                    time: ms * MS,
                    f,
                    targets: Vec::new(),
                    detail: String::new(),
                });
            }
            let settings = Settings {
                pop_before_commit: true,
                ..Settings::default()
            };
            check(&ops, &FinalLog::of(&ops), &settings).json()["valid?"] == true
        };
        let excused = |fault| {
            let times = [9_300, 9_500, 10_900, 11_000, 15_000, 20_500, 20_600].into_iter();
            Vec::from_iter(times.filter(|ms| is_excused(fault, *ms)))
        };
        assert_eq!(excused("pause:leader"), [9_500, 10_900]);
        assert_eq!(excused("isolate-leader"), [9_500, 10_900]);
        assert_eq!(excused("transfer"), [9_500, 10_900, 11_000, 15_000, 20_500]);
    }

    #[test]
    fn in_order_a_message_waits_for_those_before_it() {
        let log = r#"
{"time":90,"process":2,"type":"invoke","f":"poll","value":{"q":0,"from":0,"via":1,"last":true}}
{"time":91,"process":2,"type":"ok","f":"poll","value":{"next":2,"msgs":[[0,7,8]]}}
"#;
        let log = log.trim_start();
        for (what, rest) in [
            ("[]", pop(3, 4, 7) + &ack(5, 6, 1) + &pop(7, 8, 8)),
            (r#"["overtook"]"#, pop(3, 4, 7) + &pop(7, 8, 8)),
            (r#"["overtook"]"#, pop(3, 4, 8) + &pop(7, 8, 7)),
        ] {
            let history = SENT.to_owned() + &rest + log;
            let verdict = judged_as("pop-fifo", &history);
            assert_eq!(verdict["anomaly-types"].to_string(), what, "{verdict}");
            let verdict = judged(&history);
            assert_eq!(verdict["anomaly-types"].to_string(), "[]", "{verdict}");
        }
    }
}
