//! Judges the clients' progress during a lasting fault. It has no I/O.

use std::collections::BTreeMap;
use std::ops::Range;

use super::faults::LastingFault;
use crate::checker::verdict::Valid;

/// Each client needs this share of its healthy rate in each set.
const MIN_PERCENT: i64 = 70;
/// An older message is no progress, because a consumer that stays far behind can have its full rate.
const MAX_AGE_MS: i64 = 5_000;
/// The longest time in which a set may acknowledge no send at all.
const MAX_PAUSE_MS: i64 = 20_000;
/// The Java clients may need so much longer, until their next route.
const ROUTE_PERIOD_MS: i64 = 30_000;
/// With fewer messages of a client in a set, the healthy rate is too uncertain.
const MIN_HEALTHY: i64 = 20;
/// A flapping machine may lead a set during at most this many of its stalls, however long the run is.
const MAX_LEADER_HITS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    Sent,
    Failed,
    Received { born_ms: i64 },
}

pub struct Event {
    pub ms: i64,
    pub client: String,
    /// It is empty for a failed send.
    pub set: String,
    pub kind: EventKind,
}

impl Event {
    /// Returns the client and the set, if this event is progress.
    pub fn progress(&self) -> Option<(&str, &str)> {
        let counts = match self.kind {
            EventKind::Sent => true,
            EventKind::Failed => false,
            EventKind::Received { born_ms } => self.ms - born_ms <= MAX_AGE_MS,
        };
        counts.then_some((&self.client, &self.set))
    }
}

pub struct Run {
    pub fault: LastingFault,
    /// The two times that are compared, in ms. The fault begins at the end of the first one.
    pub healthy: Range<i64>,
    pub sick: Range<i64>,
    pub events: Vec<Event>,
    /// The set and the time of each acknowledged send that went straight to a leader during the fault.
    pub direct_sends: Vec<(&'static str, i64)>,
    /// It has every set.
    pub leader_changes: Vec<(String, usize)>,
    /// The stalls of a flapping machine that began while it led a set.
    pub leader_hits: usize,
    /// When the machine was first named.
    pub reported_ms: Option<i64>,
    /// RocketMQ has no `mqadmin check`.
    pub has_check: bool,
    /// The output of `mqadmin check`, unless it has passed.
    pub failed_check: Option<String>,
}

pub struct Report {
    pub valid: Valid,
    /// The figures, as `key=value` words.
    pub figures: String,
    /// Each one begins with the name of its rule.
    pub findings: Vec<String>,
}

pub fn check(run: &Run) -> Report {
    let mut counts: BTreeMap<_, (i64, i64)> = BTreeMap::new();
    for event in &run.events {
        if let Some(key) = event.progress() {
            let (healthy, sick) = counts.entry(key).or_default();
            *healthy += i64::from(run.healthy.contains(&event.ms));
            *sick += i64::from(run.sick.contains(&event.ms));
        }
    }
    let (mut findings, mut lowest_percent) = (Vec::new(), 100);
    let length = |time: &Range<i64>| time.end - time.start;
    for ((client, set), (healthy, sick)) in &counts {
        let percent = 100 * sick * length(&run.healthy) / (healthy * length(&run.sick)).max(1);
        lowest_percent = lowest_percent.min(percent);
        if percent < MIN_PERCENT {
            findings.push(format!(
                "slow: {client} has {percent} % of its healthy rate in {set}"
            ));
        }
    }
    let (mut longest_pause_ms, mut set_pause_ms, mut most_changes) = (0, 0, 0);
    for (set, changes) in &run.leader_changes {
        let pause_ms = longest_pause(run, set, &[]);
        let own_pause_ms = longest_pause(run, set, &run.direct_sends);
        set_pause_ms = set_pause_ms.max(own_pause_ms);
        if own_pause_ms > MAX_PAUSE_MS || pause_ms > MAX_PAUSE_MS + ROUTE_PERIOD_MS {
            findings.push(format!(
                "stopped: {set} acknowledges nothing for {} s",
                pause_ms / 1000
            ));
        }
        if *changes > run.fault.max_leader_changes() {
            findings.push(format!("unstable: {set} has {changes} leader changes"));
        }
        longest_pause_ms = longest_pause_ms.max(pause_ms);
        most_changes = most_changes.max(*changes);
    }
    if run.leader_hits > MAX_LEADER_HITS {
        findings.push(format!(
            "unstable: {} stalls have hit a leader",
            run.leader_hits
        ));
    }
    match (run.fault.check_must_pass(), run.failed_check.is_none()) {
        (Some(false), true) if run.has_check => {
            findings.push("unreported: mqadmin check passes".to_owned())
        }
        (Some(true), false) => findings.push("false-alarm: mqadmin check fails".to_owned()),
        _ => {}
    }
    let sick = run
        .failed_check
        .iter()
        .flat_map(|output| output.lines())
        .filter(|line| line.contains(" is sick: "));
    let (right, wrong): (Vec<&str>, Vec<&str>) = sick.partition(|line| line.contains(" n0 of "));
    findings.extend(wrong.iter().map(|line| format!("false-alarm: {line}")));
    if run.has_check && run.fault.makes_sick() && right.is_empty() {
        findings.push("unnamed: mqadmin check does not call n0 sick".to_owned());
    }
    let valid = if counts.values().map(|(healthy, _)| *healthy).min() < Some(MIN_HEALTHY) {
        findings = vec!["not-covered: a client was too slow even before the fault".to_owned()];
        Valid::Unknown
    } else if findings.is_empty() {
        Valid::True
    } else {
        Valid::False
    };
    let failed = during_fault(run)
        .filter(|event| event.kind == EventKind::Failed)
        .count();
    let reported = run
        .reported_ms
        .map_or("none".to_owned(), |ms| (ms - run.healthy.end).to_string());
    let mut figures = format!(
        "lowest_percent={lowest_percent} longest_pause_ms={longest_pause_ms} failed_sends={failed} leader_changes={most_changes} reported_after_ms={reported} set_pause_ms={set_pause_ms}"
    );
    if run.fault == LastingFault::Flapping {
        figures += &format!(" leader_hits={}", run.leader_hits);
    }
    Report {
        valid,
        figures,
        findings,
    }
}

fn during_fault(run: &Run) -> impl Iterator<Item = &Event> {
    run.events
        .iter()
        .filter(|event| (run.healthy.end..run.sick.end).contains(&event.ms))
}

fn longest_pause(run: &Run, set: &str, more_sends: &[(&str, i64)]) -> i64 {
    let more = more_sends.iter().filter(|(of, _)| *of == set);
    let sent = during_fault(run).filter(|event| event.kind == EventKind::Sent && event.set == set);
    let mut times = Vec::from_iter(
        sent.map(|event| event.ms)
            .chain(more.map(|(_, ms)| *ms))
            .chain([run.healthy.end, run.sick.end]),
    );
    times.sort_unstable();
    times
        .windows(2)
        .map(|pair| pair[1] - pair[0])
        .max()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a run in which the cluster heals at once, after this change to it.
    fn judge(change: impl FnOnce(&mut Run)) -> (Valid, String) {
        let mut run = Run {
            fault: LastingFault::Frozen,
            healthy: 0..20_000,
            sick: 80_000..100_000,
            events: Vec::new(),
            direct_sends: Vec::new(),
            leader_changes: vec![("a".into(), 2), ("b".into(), 0)],
            leader_hits: 0,
            reported_ms: None,
            has_check: true,
            failed_check: Some(String::new()),
        };
        for ms in (0..100_000).step_by(200) {
            for (client, kind) in [
                ("producer", EventKind::Sent),
                ("group", EventKind::Received { born_ms: ms }),
            ] {
                run.events.extend(["a", "b"].map(|set| Event {
                    ms,
                    client: client.into(),
                    set: set.into(),
                    kind,
                }));
            }
        }
        change(&mut run);
        let report = check(&run);
        (report.valid, report.findings.join("; "))
    }

    fn without(client: &str, time: Range<i64>) -> (Valid, String) {
        judge(|run| {
            run.events
                .retain(|one| one.client != client || one.set != "b" || !time.contains(&one.ms))
        })
    }

    fn invalid(finding: &str) -> (Valid, String) {
        (Valid::False, finding.to_owned())
    }

    #[test]
    fn every_client_needs_its_rate_in_every_set() {
        assert_eq!(without("group", 20_000..86_000).0, Valid::True);
        assert_eq!(
            without("group", 20_000..87_000),
            invalid("slow: group has 65 % of its healthy rate in b")
        );
        assert_eq!(without("producer", 20_000..39_000).0, Valid::True);
        assert_eq!(
            without("producer", 20_000..41_000),
            invalid("stopped: b acknowledges nothing for 21 s")
        );
    }

    #[test]
    fn clients_get_one_route_period_more_than_the_set() {
        for (direct_from, clients_from, expected) in [
            (39_000, 69_000, Valid::True),
            (41_000, 42_000, Valid::False),
            (39_000, 71_000, Valid::False),
        ] {
            let (valid, _) = judge(|run| {
                run.events
                    .retain(|one| one.set != "b" || !(20_000..clients_from).contains(&one.ms));
                run.direct_sends
                    .extend((direct_from..100_000).step_by(1000).map(|ms| ("b", ms)));
            });
            assert_eq!(valid, expected);
        }
    }

    #[test]
    fn a_consumer_that_stays_behind_makes_no_progress() {
        let late = judge(|run| {
            let is_late =
                |one: &&mut Event| one.client == "group" && one.set == "a" && one.ms > 20_000;
            run.events
                .iter_mut()
                .filter(is_late)
                .for_each(|one| one.ms += 6_000);
        });
        assert_eq!(
            late,
            invalid("slow: group has 0 % of its healthy rate in a")
        );
    }

    #[test]
    fn leader_changes_and_the_check_must_fit_the_fault() {
        assert_eq!(
            judge(|run| run.leader_changes[1].1 = 3),
            invalid("unstable: b has 3 leader changes")
        );
        assert_eq!(
            judge(|run| run.failed_check = None),
            invalid("unreported: mqadmin check passes")
        );
        assert_eq!(
            judge(|run| run.fault = LastingFault::None),
            invalid("unstable: a has 2 leader changes; false-alarm: mqadmin check fails")
        );
    }

    #[test]
    fn three_flaps_may_hit_a_leader_and_none_the_measurement() {
        let with =
            |hits| judge(|run| (run.fault, run.leader_hits) = (LastingFault::Flapping, hits));
        assert_eq!(with(3).0, Valid::True);
        assert_eq!(with(4), invalid("unstable: 4 stalls have hit a leader"));
        let patience = |chosen| LastingFault::Flapping.patience(chosen).as_secs();
        assert_eq!([None, Some(0), Some(600)].map(patience), [170, 10, 610]);
    }

    #[test]
    fn the_check_must_name_the_sick_machine() {
        let with = |line: &str| {
            judge(|run| {
                (run.fault, run.failed_check) = (LastingFault::PacketLoss, Some(line.into()))
            })
        };
        assert_eq!(with("WARN n0 of a is sick: x").0, Valid::True);
        assert_eq!(
            with("WARN n1 of a is sick: x"),
            invalid(
                "false-alarm: WARN n1 of a is sick: x; unnamed: mqadmin check does not call n0 sick"
            )
        );
    }

    #[test]
    fn a_run_without_a_healthy_rate_is_undecided() {
        assert_eq!(without("group", 0..19_000).0, Valid::Unknown);
        assert_eq!(judge(|run| run.events.clear()).0, Valid::Unknown);
    }
}
