//! Adds up the verdicts of all histories, in memory that does not grow with the run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use raftmq_testbed::chart::{Band, Mark};
use serde::Serialize;
use serde_json::{Value, json};

use super::routes::Seen;
use crate::checker::verdict::Valid;
use crate::ops::{OpOutcome, Ops};
use crate::report::{self, Anomaly, BAND_COLORS, Report, RunFacts, WriteRates};

/// A set has paused if it acknowledged no send for this long, and for [`PAUSE_IN_SENDS`] of its usual gaps.
const MIN_PAUSE: Duration = Duration::from_millis(300);
const PAUSE_IN_SENDS: u32 = 20;
/// At first the clients open their connections, which is no pause of the set.
const CONNECTING: Duration = Duration::from_secs(3);
/// The first so many faults and pauses are kept for the report. All are counted.
const MAX_EVENTS: usize = 1_000;
const MARK_COLOR: usize = 2;

/// One history and its verdict.
pub struct Judged<'a> {
    pub set: &'a str,
    pub title: &'a str,
    pub topic: &'a str,
    /// By their numbers in the history.
    pub addrs: &'a [String],
    pub history: &'a Path,
    pub ops: &'a Ops,
    pub results: &'a Value,
}

#[derive(Clone, Copy, Default, Serialize)]
struct Counts {
    acknowledged: u64,
    lost: u64,
    repeated: u64,
}

#[derive(Serialize)]
struct Period {
    label: String,
    from_s: f64,
    until_s: f64,
}

impl Period {
    fn new(label: String, time: Range<Duration>) -> Self {
        Self {
            label,
            from_s: time.start.as_secs_f64(),
            until_s: time.end.as_secs_f64(),
        }
    }
}

#[derive(Default)]
pub struct Tally {
    /// By workload.
    counts: BTreeMap<String, Counts>,
    anomalies: Vec<Anomaly>,
    /// The sets of each reason. A round with one is the last.
    undecided: BTreeMap<String, BTreeSet<String>>,
    is_broken: bool,
    rates: WriteRates,
    faults: Vec<Period>,
    pub fault_count: u64,
    /// No further fault may start.
    pub has_failed_fault: bool,
    pauses: Vec<Period>,
    pause_count: u64,
    /// By set.
    longest_gaps: BTreeMap<String, Duration>,
    pub notes: Vec<String>,
}

impl Tally {
    pub fn valid(&self) -> Valid {
        match (
            self.is_broken,
            self.undecided.is_empty() && !self.counts.is_empty(),
        ) {
            (true, _) => Valid::False,
            (false, true) => Valid::True,
            (false, false) => Valid::Unknown,
        }
    }

    /// Whether a verdict other than "valid" is certain.
    pub fn has_problem(&self) -> bool {
        self.is_broken || !self.undecided.is_empty()
    }

    pub fn set_undecided(&mut self, why: String) {
        self.undecided.entry(why).or_default();
    }

    pub fn add(&mut self, judged: &Judged<'_>) {
        let results = judged.results;
        let count = |checker: &str, name: &str| {
            results[checker][format!("{name}-count")]
                .as_u64()
                .unwrap_or(0)
        };
        let counts = self.counts.entry(judged.title.to_owned()).or_default();
        let commits = judged
            .ops
            .registers
            .iter()
            .filter(|op| op.write && op.outcome == OpOutcome::Ok);
        let sends = judged
            .ops
            .sends
            .iter()
            .filter(|send| send.outcome == OpOutcome::Ok);
        counts.acknowledged += (commits.count() + sends.count()) as u64;
        counts.lost += count("total-queue", "lost")
            + count("pop", "never-came")
            + count("pop", "never-came-back");
        counts.repeated +=
            count("total-queue", "duplicated") + count("pop", "came-back-after-its-end");
        self.rates.add(judged.ops);
        for anomaly in report::anomalies(judged.ops, results) {
            self.add_anomaly(anomaly, judged);
        }
        let valid = Valid::of_json(results.get("valid?"));
        self.is_broken |= valid == Valid::False;
        // Beside a violation, too, the count of lost messages may be incomplete.
        let reason = match (valid, results["final-reads"]["why"].as_str()) {
            (_, Some(why)) => Some(format!("A set gave no verdict, because {why}")),
            (Valid::Unknown, None) => {
                let reasons = report::undecided(results).join(" ");
                Some(format!("{}: {reasons}", judged.title))
            }
            _ => None,
        };
        if let Some(why) = reason {
            self.undecided
                .entry(why)
                .or_default()
                .insert(judged.set.to_owned());
        }
    }

    fn add_anomaly(&mut self, mut anomaly: Anomaly, judged: &Judged<'_>) {
        let is_same =
            |known: &&mut Anomaly| known.name == anomaly.name && known.allowed == anomaly.allowed;
        if let Some(known) = self.anomalies.iter_mut().find(is_same) {
            known.count += anomaly.count;
            return;
        }
        let Judged {
            set, title, topic, ..
        } = judged;
        let replicas = judged
            .addrs
            .iter()
            .enumerate()
            .map(|(number, addr)| format!("{number} is {addr}"));
        anomaly
            .proof
            .insert(0, format!("{set}, {title}, topic {topic}"));
        anomaly
            .proof
            .push(format!("Replica {}.", Vec::from_iter(replicas).join(", ")));
        if !anomaly.allowed {
            anomaly
                .proof
                .push(format!("All operations: {}", judged.history.display()));
        }
        self.anomalies.push(anomaly);
    }

    /// `acknowledgements` are the times of a set's sends while its clients were `sending`.
    pub fn add_pauses(
        &mut self,
        set: &str,
        sending: Range<Duration>,
        mut acknowledgements: Vec<Duration>,
    ) {
        acknowledgements.retain(|time| sending.contains(time));
        let first = acknowledgements.iter().min();
        if first.is_none_or(|first| *first > sending.start + CONNECTING) {
            acknowledgements.push(sending.start);
        }
        acknowledgements.push(sending.end);
        acknowledgements.sort_unstable();
        let gaps = Vec::from_iter(acknowledgements.windows(2).map(|pair| pair[0]..pair[1]));
        let mut lengths = Vec::from_iter(gaps.iter().map(|gap| gap.end - gap.start));
        lengths.sort_unstable();
        // The median would be 0 where sends come in bursts, and the mean grows with a long pause.
        let usual = lengths[(lengths.len() - 1) * 3 / 4];
        let longest = self.longest_gaps.entry(set.to_owned()).or_default();
        *longest = lengths[lengths.len() - 1].max(*longest);
        let limit = if lengths.len() == 1 {
            MIN_PAUSE
        } else {
            MIN_PAUSE.max(usual * PAUSE_IN_SENDS)
        };
        for gap in gaps.into_iter().filter(|gap| gap.end - gap.start > limit) {
            self.pause_count += 1;
            if self.pauses.len() < MAX_EVENTS {
                let label = format!("pause ({set}, {} ms)", (gap.end - gap.start).as_millis());
                self.pauses.push(Period::new(label, gap));
            }
        }
    }

    pub fn add_fault(&mut self, label: String, time: Range<Duration>, result: Result<(), String>) {
        self.fault_count += 1;
        if self.faults.len() < MAX_EVENTS {
            self.faults.push(Period::new(label, time));
        }
        if let Err(why) = result {
            self.has_failed_fault = true;
            self.set_undecided(why);
        }
    }

    fn totals(&self) -> Counts {
        self.counts
            .values()
            .fold(Counts::default(), |sum, one| Counts {
                acknowledged: sum.acknowledged + one.acknowledged,
                lost: sum.lost + one.lost,
                repeated: sum.repeated + one.repeated,
            })
    }

    /// The last line, for scripts.
    pub fn result_line(&self, leader_changes: u64) -> String {
        let Counts {
            acknowledged,
            lost,
            repeated,
        } = self.totals();
        let longest = self
            .longest_gaps
            .values()
            .max()
            .map_or(0, Duration::as_millis);
        let valid = self.valid().json().to_string().replace('"', "");
        format!(
            "mqverify: acknowledged={acknowledged} lost={lost} repeated={repeated} faults={} leader_changes={leader_changes} \
             longest_pause_ms={longest} valid={valid}",
            self.fault_count
        )
    }

    pub fn report(&self, title: String, run: RunFacts, promise: String, routes: &Seen) -> Report {
        let (pause_color, fault_colors) = (
            BAND_COLORS[2],
            [BAND_COLORS[0], BAND_COLORS[1], BAND_COLORS[3]],
        );
        let band = |period: &Period, color| Band {
            from: period.from_s,
            to: period.until_s,
            label: period.label.clone(),
            color,
        };
        let mut colors = BTreeMap::new();
        let faults = self.faults.iter().map(|fault| {
            let next = fault_colors[colors.len() % fault_colors.len()];
            band(
                fault,
                *colors.entry(fault.label.split(" (").next()).or_insert(next),
            )
        });
        let bands =
            Vec::from_iter(faults.chain(self.pauses.iter().map(|pause| band(pause, pause_color))));
        let marks = Vec::from_iter(routes.changes.iter().map(|change| Mark {
            at: change.at.as_secs_f64(),
            label: format!("new master ({}, {})", change.set, change.master),
            color: MARK_COLOR,
        }));
        let gaps = self
            .longest_gaps
            .iter()
            .map(|(set, gap)| format!("{} ms in {set}", gap.as_millis()));
        let mut notes = vec![format!(
            "Faults caused: {}. Changes of a master: {}. Pauses: {}.",
            self.fault_count, routes.change_count, self.pause_count
        )];
        if !self.longest_gaps.is_empty() {
            notes.push(format!(
                "The longest time without an acknowledged send was {}.",
                Vec::from_iter(gaps).join(", ")
            ));
        }
        notes.extend(self.notes.iter().cloned());
        let undecided = self
            .undecided
            .iter()
            .map(|(why, sets)| match sets.is_empty() {
                true => why.clone(),
                false => format!(
                    "{} ({})",
                    why.trim_end_matches('.'),
                    Vec::from_iter(sets.iter().cloned()).join(", ")
                ),
            });
        let (totals, undecided) = (self.totals(), Vec::from_iter(undecided));
        let changes = routes.changes.iter();
        let changes = changes.map(|change| json!({"at_s": change.at.as_secs_f64(), "set": change.set, "master": change.master}));
        Report {
            raw: json!({
                "valid?": self.valid().json(),
                "run": run,
                "totals": totals,
                "workloads": self.counts,
                "anomalies": self.anomalies,
                "undecided": undecided,
                "faults": self.faults,
                "pauses": self.pauses,
                "leader_changes": Vec::from_iter(changes),
            }),
            title,
            valid: self.valid(),
            run,
            promise,
            acknowledged: totals.acknowledged,
            lost: totals.lost,
            repeated: totals.repeated,
            undecided,
            notes,
            anomalies: self.anomalies.clone(),
            charts: self.rates.charts(&bands, &marks),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_a_gap_far_beyond_the_usual_one() {
        let pauses = |every_ms: usize, silent: Range<u64>| {
            let times = (0..60_000)
                .step_by(every_ms)
                .filter(|ms| !silent.contains(ms));
            let mut tally = Tally::default();
            tally.add_pauses(
                "a",
                Duration::ZERO..Duration::from_secs(60),
                times.map(Duration::from_millis).collect(),
            );
            Vec::from_iter(tally.pauses.into_iter().map(|pause| pause.label))
        };
        assert_eq!(pauses(10, 5_000..5_600), ["pause (a, 610 ms)"]);
        assert_eq!(pauses(10, 30_000..60_000), ["pause (a, 30010 ms)"]);
        assert_eq!(pauses(10, 0..60_000), ["pause (a, 60000 ms)"]);
        assert!(pauses(10, 0..2_000).is_empty());
        assert!(pauses(500, 0..0).is_empty());
    }

    #[test]
    fn a_run_without_a_history_is_undecided() {
        assert!(Tally::default().result_line(0).ends_with("valid=unknown"));
    }
}
