//! The result of a comparison as text, HTML and JSON.

use std::collections::BTreeSet;

use raftmq_benches::interval::Interval;
use raftmq_benches::page::curves::{self, CIRCLE, Curve, SQUARE, UP};
use raftmq_benches::page::{self, each, html_table, number};
use serde::Serialize;

use super::cluster::Cluster;
use super::figures::{Figure, Series, figures};
use super::level::{Layout, Level, SURVIVAL_TITLES};
use super::load::Sample;
use crate::Args;

const EQUAL: &str = "no measurable difference";

#[derive(Serialize)]
pub struct Report {
    conditions: String,
    figures: Vec<Figure>,
    notes: Vec<String>,
    levels: Vec<Series>,
    #[serde(skip)]
    survival: Vec<[&'static str; 5]>,
}

struct Table {
    heading: &'static str,
    /// The first row has the titles.
    rows: Vec<Vec<String>>,
}

impl Report {
    /// `levels` has the same number of complete rounds for each level.
    pub fn new(args: &Args, cluster: &Cluster, levels: Vec<Series>) -> Self {
        // Sets may differ. The page must not promise more than the weakest one keeps.
        let layout = cluster.sets.iter().map(|set| set.layout).min();
        let layout = layout.unwrap_or(Layout::Single);
        let is_sync_flush = cluster.sets.iter().all(|set| set.is_sync_flush);
        let flush = if is_sync_flush { "SYNC" } else { "ASYNC" };
        let sets = cluster.sets.iter().map(|set| {
            let replicas = set.replicas.len();
            format!("{} ({replicas})", set.name)
        });
        let conditions = format!(
            "{} with {flush}_FLUSH; sets (replicas): {}. Messages of {} bytes, {} rounds.",
            cluster.name,
            Vec::from_iter(sets).join(", "),
            args.size,
            levels.first().map_or(0, |series| series.rounds.len()),
        );
        let options = &args.compare;
        let figures = figures(&levels, &options.rates, options.p99_ms);
        let survival = |series: &Series| series.level.survival(layout, is_sync_flush);
        Self {
            conditions,
            notes: notes(args, &levels, &figures),
            figures,
            survival: levels.iter().map(survival).collect(),
            levels,
        }
    }

    fn tables(&self) -> [Table; 3] {
        let names = Vec::from_iter(self.levels.iter().map(|series| series.level.name()));
        let steps = names
            .windows(2)
            .map(|pair| format!("{} : {}", pair[1], pair[0]));
        let of_figures = |titles: Vec<String>, cells: fn(&Figure) -> Vec<String>| {
            let row = |figure: &Figure| [vec![figure.name.clone()], cells(figure)].concat();
            let titles = [vec![String::new()], titles].concat();
            [vec![titles], self.figures.iter().map(row).collect()].concat()
        };
        let survival = [SURVIVAL_TITLES].into_iter().chain(self.survival.clone());
        [
            Table {
                heading: "What each level survives",
                rows: Vec::from_iter(survival.map(|row| row.map(str::to_owned).into())),
            },
            Table {
                heading: "Measured: mean (95 % confidence interval)",
                rows: of_figures(names.iter().copied().map(str::to_owned).collect(), |f| {
                    f.values.iter().copied().map(value_text).collect()
                }),
            },
            Table {
                heading: "The cost of each step, as a ratio",
                rows: of_figures(steps.collect(), |f| {
                    f.ratios.iter().copied().map(ratio_text).collect()
                }),
            },
        ]
    }

    pub fn text(&self) -> String {
        let mut text = format!("{}\n", self.conditions);
        for Table { heading, rows } in self.tables() {
            text += &format!("\n{heading}\n");
            let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
            for row in &rows {
                let cells = row.iter().enumerate().map(|(column, cell)| {
                    format!("  {cell:<width$}", width = width(column).unwrap_or(0))
                });
                text += &format!("{}\n", cells.collect::<String>().trim_end());
            }
        }
        if !self.notes.is_empty() {
            text += &format!("\n{}\n", self.notes.join("\n"));
        }
        text
    }

    pub fn html(&self) -> String {
        let mut html = page::begin("RaftMQ: what do sync and async replication cost?");
        html += &each("p", &[&self.conditions]);
        for Table { heading, rows } in self.tables() {
            let titles = Vec::from_iter(rows[0].iter().map(String::as_str));
            let row = |row: &Vec<String>| each("th", &row[..1]) + &each("td", &row[1..]);
            html += &each("h2", &[heading]);
            html += &html_table("words", &titles, rows[1..].iter().map(row));
        }
        html += &each("p", &self.notes);
        let latencies: [(&str, Latency); 2] =
            [("p50, ms", |s| s.p50_ms), ("p99, ms", |s| s.p99_ms)];
        for (name, latency) in latencies {
            let curves = Vec::from_iter(self.levels.iter().map(|series| curve(series, latency)));
            if let Some(svg) = curves::svg(&curves, name) {
                html += &format!("<h2>Throughput against {name}</h2>\n{svg}");
            }
        }
        html + "</body></html>\n"
    }
}

type Latency = fn(&Sample) -> f64;

fn curve(series: &Series, latency: Latency) -> Curve {
    let point = |sample: &Sample| {
        let rate = series.at(sample.load, |s| s.messages_per_second)?;
        let ms = series.at(sample.load, latency)?;
        Some((sample.load.to_string(), rate.mean, ms.mean))
    };
    let loads = series.rounds.first().into_iter().flatten();
    let (shape, colour) = match series.level {
        Level::Leader => (UP, "#009e73"),
        Level::Majority => (CIRCLE, "#0072b2"),
        Level::All => (SQUARE, "#e69f00"),
    };
    Curve {
        name: series.level.name().to_owned(),
        description: series.level.name().to_owned(),
        shape,
        colour,
        dashes: None,
        points: loads.filter_map(point).collect(),
    }
}

fn value_text(value: Option<Interval>) -> String {
    value.map_or("-".to_owned(), |Interval { mean, low, high }| {
        format!("{} ({} to {})", number(mean), number(low), number(high))
    })
}

fn ratio_text(ratio: Option<Interval>) -> String {
    match ratio {
        Some(ratio) if ratio.includes(1.0) => {
            format!("{EQUAL} ({} to {})", number(ratio.low), number(ratio.high))
        }
        _ => value_text(ratio),
    }
}

fn notes(args: &Args, levels: &[Series], figures: &[Figure]) -> Vec<String> {
    let (mut failures, mut shortened) = (BTreeSet::new(), Vec::new());
    for series in levels {
        for sample in series.rounds.iter().flatten() {
            let (level, load) = (series.level.name(), sample.load);
            let errors = sample.errors.keys();
            failures.extend(errors.map(|e| format!("Sends failed at {level}, {load}: {e}.")));
            if sample.errors.is_empty() && sample.seconds < args.seconds as f64 {
                shortened.push(sample.seconds);
            }
        }
    }
    let mut notes = Vec::from_iter(failures);
    if figures.iter().any(|figure| figure.values.contains(&None)) {
        let note = "A dash: in at least one round the load failed, or no load stayed within the latency bound.";
        notes.push(note.to_owned());
    }
    if let Some(shortest) = shortened.iter().copied().reduce(f64::min) {
        notes.push(format!(
            "The budget ended {} loads early, the shortest after {shortest:.2} s. A larger --budget-mib gives them their full time.",
            shortened.len()
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_named_only_if_the_intervals_do_not_overlap() {
        let ratio = |low| Interval {
            mean: 1.2,
            low,
            high: 1.5,
        };
        assert_eq!(ratio_text(Some(ratio(1.01))), "1.20 (1.01 to 1.50)");
        assert_eq!(
            ratio_text(Some(ratio(0.99))),
            "no measurable difference (0.99 to 1.50)"
        );
    }
}
