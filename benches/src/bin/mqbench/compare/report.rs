//! The result of a comparison as text, HTML and JSON.

use std::collections::BTreeSet;

use raftmq_benches::modes::figures::{Figure, LATENCIES, Value, figures};
use raftmq_benches::modes::table::{Table, ratio_text, value_text};
use raftmq_benches::page::curves::{self, CIRCLE, Curve, SQUARE, UP};
use raftmq_benches::page::{self, each};
use serde::Serialize;

use super::Series;
use super::cluster::Cluster;
use super::level::{Layout, Level, SURVIVAL_TITLES};
use crate::Args;

#[derive(Serialize)]
pub struct Report {
    conditions: String,
    figures: Vec<Figure>,
    notes: Vec<String>,
    levels: Vec<Series>,
    #[serde(skip)]
    survival: Vec<[&'static str; 5]>,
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
        text.extend(self.tables().iter().map(Table::text));
        if !self.notes.is_empty() {
            text += &format!("\n{}\n", self.notes.join("\n"));
        }
        text
    }

    pub fn html(&self) -> String {
        let mut html = page::begin("RaftMQ: what do sync and async replication cost?");
        html += &each("p", &[&self.conditions]);
        html.extend(self.tables().iter().map(Table::html));
        html += &each("p", &self.notes);
        for (name, latency) in LATENCIES {
            let name = format!("{name}, ms");
            let curves = Vec::from_iter(self.levels.iter().map(|series| curve(series, latency)));
            if let Some(svg) = curves::svg(&curves, &name) {
                html += &format!("<h2>Throughput against {name}</h2>\n{svg}");
            }
        }
        html + "</body></html>\n"
    }
}

fn curve(series: &Series, latency: Value) -> Curve {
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
        points: series.points(latency),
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
