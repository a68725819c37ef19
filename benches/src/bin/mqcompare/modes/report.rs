//! The cost of the replication modes as text, Markdown and HTML.

use raftmq_benches::interval::Interval;
use raftmq_benches::modes::figures::{Figure, LATENCIES, Series, latencies};
use raftmq_benches::modes::table::{Table, ratio_text};
use raftmq_benches::modes::{Load, Sample};
use raftmq_benches::page::{self, curves, each, number};
use serde_json::Value;

use super::{Options, name_of, work_name};
use crate::case::{Case, Conditions};
use crate::curves::curve;
use crate::results::{Measurement, Results};
use crate::table::failures;

/// Each first cluster is divided by the second.
const RATIOS: [(Case, Case); 8] = [
    (Case::Raftmq3Sync, Case::Raftmq3Async),
    (Case::Raftmq3All, Case::Raftmq3Sync),
    (Case::JavaSync2, Case::JavaAsync2),
    (Case::Raftmq3Async, Case::JavaAsync2),
    (Case::Raftmq3Sync, Case::JavaSync2),
    (Case::Raftmq3Sync, Case::JavaDledger),
    (Case::Raftmq3Async, Case::Raftmq3AsyncBefore),
    (Case::Raftmq3Sync, Case::Raftmq3Before),
];

pub struct Report {
    facts: Vec<String>,
    cases: Vec<Case>,
    parts: Vec<Part>,
    failures: Vec<String>,
}

/// The results under one set of conditions.
struct Part {
    name: String,
    series: Vec<Series<Case>>,
    figures: Vec<Figure>,
}

impl Report {
    pub fn new(options: &Options, cases: &[Case], results: &Results, facts: Vec<String>) -> Self {
        let part = |conditions: Conditions| {
            let series = |case: &Case| series(options, conditions, *case, results);
            let series = Vec::from_iter(cases.iter().map(series));
            let mut figures = latencies(&series, &options.rates);
            for load in options.in_flight.iter().copied().map(Load::InFlight) {
                let rate =
                    |series: &Series<Case>| series.rounds_at(load, |s| s.messages_per_second);
                figures.push(Figure::new(format!("sends/s, {load}"), &series, rate));
            }
            Part {
                name: name_of(conditions),
                series,
                figures,
            }
        };
        let rounds = results.all.iter().map(|line| line.round).max().unwrap_or(0);
        let seconds = results.all.iter().find_map(|line| line.seconds);
        let method = format!(
            "Messages of 1 KiB, {rounds} rounds of {} s. {}",
            seconds.unwrap_or(0),
            options.cluster.description()
        );
        Self {
            facts: [facts, vec![method]].concat(),
            cases: cases.to_vec(),
            parts: options.conditions().into_iter().map(part).collect(),
            failures: failures(results),
        }
    }

    fn tables(&self) -> [Table; 2] {
        let column = |case: Case| self.cases.iter().position(|c| *c == case);
        let ratios = RATIOS.into_iter();
        let ratios = Vec::from_iter(ratios.filter_map(|(a, b)| column(a).zip(column(b))));
        let name = |column: usize| self.cases[column].name();
        let ratio_titles = ratios
            .iter()
            .map(|(a, b)| format!("{} : {}", name(*a), name(*b)));
        let ratio_cells = |figure: &Figure, text: fn(Option<Interval>) -> String| {
            let ratio =
                |(a, b): &(usize, usize)| Some(figure.values[*a]?.divided_by(figure.values[*b]?));
            Vec::from_iter(ratios.iter().map(ratio).map(text))
        };
        let mean_titles = self.cases.iter().map(|case| case.name().to_owned());
        let summary_cells = |figure: &Figure| {
            let means = figure.values.iter().copied().map(mean_text);
            means.chain(ratio_cells(figure, short_ratio_text)).collect()
        };
        [
            Table {
                heading: "Ratios, with confidence intervals of at least 95 %",
                rows: self.rows(ratio_titles.clone(), |figure| {
                    ratio_cells(figure, ratio_text)
                }),
            },
            Table {
                heading: "Geometric means of the rounds, and their ratios (~: the 95 % intervals overlap)",
                rows: self.rows(mean_titles.chain(ratio_titles), summary_cells),
            },
        ]
    }

    fn rows(
        &self,
        titles: impl Iterator<Item = String>,
        cells: impl Fn(&Figure) -> Vec<String>,
    ) -> Vec<Vec<String>> {
        let first_titles = ["flush mode, delay", "figure"].map(str::to_owned);
        let mut rows = vec![Vec::from_iter(first_titles.into_iter().chain(titles))];
        for part in &self.parts {
            let mut name = part.name.clone();
            for figure in &part.figures {
                let names = vec![std::mem::take(&mut name), figure.name.clone()];
                rows.push([names, cells(figure)].concat());
            }
        }
        rows
    }

    fn notes(&self) -> Vec<String> {
        let describe = |case: &Case| format!("{}: {}.", case.name(), case.description());
        let failed = self
            .failures
            .iter()
            .map(|why| format!("No figure for {why}"));
        self.cases.iter().map(describe).chain(failed).collect()
    }

    fn with_tables(&self, tables: &str) -> String {
        let notes = self.notes().join("\n- ");
        format!("{}\n{tables}\n- {notes}\n", self.facts.join("\n"))
    }

    pub fn text(&self) -> String {
        self.with_tables(&String::from_iter(self.tables().iter().map(Table::text)))
    }

    pub fn markdown(&self) -> String {
        let [_, summary] = self.tables();
        self.with_tables(&summary.markdown())
    }

    pub fn html(&self) -> String {
        let mut html = page::begin("RaftMQ and RocketMQ: the cost of the replication modes");
        html += &each("p", &self.facts);
        html.extend(self.tables().iter().map(Table::html));
        html += &each("p", &self.notes());
        for part in &self.parts {
            for (name, latency) in LATENCIES {
                let of = |series: &Series<Case>| curve(series.level, series.points(latency));
                let lines = Vec::from_iter(part.series.iter().filter_map(of));
                if let Some(svg) = curves::svg(&lines, &format!("{name}, ms")) {
                    html += &each("h2", &[format!("{}: throughput against {name}", part.name)]);
                    html += &svg;
                }
            }
        }
        html + "</body></html>\n"
    }
}

fn mean_text(value: Option<Interval>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| number(value.mean))
}

fn short_ratio_text(ratio: Option<Interval>) -> String {
    match ratio.is_some_and(|ratio| ratio.includes(1.0)) {
        true => format!("~{}", mean_text(ratio)),
        false => mean_text(ratio),
    }
}

/// A round that has failed lacks its sample, so that the figure is missing. Without that round it would look better than it is.
fn series(
    options: &Options,
    conditions: Conditions,
    case: Case,
    results: &Results,
) -> Series<Case> {
    let mut rounds = std::collections::BTreeMap::<u32, Vec<Sample>>::new();
    for load in options.loads() {
        let work = work_name(conditions, load);
        let is_of_cell = |line: &&Measurement| {
            line.group == conditions.topology.group()
                && line.work == work
                && line.subject == case.name()
        };
        for line in results.all.iter().filter(is_of_cell) {
            let round = rounds.entry(line.round).or_default();
            round.extend(sample(load, &line.report));
        }
    }
    Series {
        level: case,
        rounds: rounds.into_values().collect(),
    }
}

fn sample(load: Load, report: &Value) -> Option<Sample> {
    let figure = |pointer: &str| report.pointer(pointer)?.as_f64();
    Some(Sample {
        load,
        seconds: figure("/seconds")?,
        messages_per_second: figure("/messages_per_second")?,
        p50_ms: figure("/latency_us/p50")? / 1e3,
        p99_ms: figure("/latency_us/p99")? / 1e3,
        messages: report["messages"].as_u64()?,
        errors: serde_json::from_value(report["errors"].clone()).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn clusters_are_compared_under_equal_conditions_and_no_failed_round_is_hidden() {
        let flags = "mqcompare --modes --flush sync --delay-ms 0,0.5";
        let options = crate::Args::parse_from(flags.split(' ')).modes;
        let dir = tempfile::tempdir().unwrap();
        let mut results = Results::open(&dir.path().join("l"), "c", false, |_| false).unwrap();
        let cases = [Case::Raftmq3Async, Case::Raftmq3Sync];
        for (conditions, sync_us) in options.conditions().into_iter().zip([100.0, 300.0]) {
            for (round, noise) in (1..).zip([0.99, 1.0, 1.01]) {
                for (case, us) in cases.into_iter().zip([100.0, sync_us]) {
                    for load in options.loads() {
                        let report = match (round, load, sync_us) {
                            (3, Load::InFlight(_), 300.0) => json!({"failed": "it has ended"}),
                            _ => {
                                json!({"seconds": 1, "messages": 1, "errors": {}, "messages_per_second": 1000.0 * noise,
                                "latency_us": {"p50": us * noise, "p99": 1000.0 * noise}})
                            }
                        };
                        let work = work_name(conditions, load);
                        results
                            .push(("modes", &work), case, round, Some(1), report)
                            .unwrap();
                    }
                }
            }
        }
        let report = Report::new(&options, &cases, &results, Vec::new());
        for ratio in [
            "no measurable difference (0.95 to 1.05)",
            "3.00 (2.85 to 3.15)",
        ] {
            assert!(report.text().contains(ratio), "{ratio}");
        }
        let text = report.markdown();
        for line in [
            "| flush mode, delay | figure | raftmq-3-async | raftmq-3-sync | raftmq-3-sync : raftmq-3-async |",
            "| SYNC_FLUSH, 0 ms | p50 at 1 000/s, ms | 0.10 | 0.10 | ~1.00 |",
            "| SYNC_FLUSH, 0.5 ms | p50 at 1 000/s, ms | 0.10 | 0.30 | 3.00 |",
            "|  | sends/s, 256 in flight | - | - | - |",
            "- No figure for SYNC_FLUSH, 0.5 ms, 256 in flight, raftmq-3-sync, round 3: it has ended",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} in\n{text}");
        }
    }
}
