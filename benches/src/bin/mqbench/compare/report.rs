//! The result of a comparison as text, HTML and JSON.

use std::collections::BTreeSet;

use chrono::{SecondsFormat, Utc};
use raftmq_benches::modes::figures::{Figure, LATENCIES, Value, figures, latencies};
use raftmq_benches::modes::table::{Table, ratio_text, value_text};
use raftmq_benches::page::curves::{self, CIRCLE, Curve, SQUARE, UP};
use raftmq_benches::page::{self, each};
use serde::Serialize;

use super::Series;
use super::cluster::{Cluster, Set};
use super::conclusion::{self, Paragraph};
use super::floor::{self, Replica, Timings};
use super::level::{Layout, Level, SURVIVAL_TITLES};
use crate::Args;

const CONCLUSION: &str = "Conclusion";
const NAMES: &str = "The level leader is RocketMQ's ASYNC_MASTER, majority is SYNC_MASTER, and all is ackQuorum=all.";

#[derive(Serialize)]
pub struct Report {
    conditions: String,
    /// The end of the run, in UTC.
    date: String,
    version: &'static str,
    command: String,
    figures: Vec<Figure>,
    notes: Vec<String>,
    floor: Vec<Replica>,
    conclusion: Vec<Paragraph>,
    levels: Vec<Series>,
    #[serde(skip)]
    survival: Vec<[&'static str; 5]>,
}

impl Report {
    /// `levels` has the same number of complete rounds for each level.
    pub fn new(args: &Args, cluster: &Cluster, levels: Vec<Series>, timings: &Timings) -> Self {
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
        let figures = match options.rates_only {
            true => latencies(&levels, &options.rates),
            false => figures(&levels, &options.rates, options.p99_ms),
        };
        let floor = timings.of_replicas(cluster);
        let mut conclusion = conclusion::costs(&options.levels, &figures);
        if options.rates_only {
            conclusion.push(
                "The highest rate was not measured (--rates-only)."
                    .to_owned()
                    .into(),
            );
        }
        let differs = |set: &Set| (set.layout, set.is_sync_flush) != (layout, is_sync_flush);
        if cluster.sets.iter().any(differs) {
            let text = "The sets differ. The rest describes their weakest layout and flush mode.";
            conclusion.push(text.to_owned().into());
        }
        conclusion.push(conclusion::floor(&floor, layout, is_sync_flush).into());
        conclusion.push(conclusion::savings(layout, is_sync_flush).into());
        let survival = |series: &Series| series.level.survival(layout, is_sync_flush);
        Self {
            conditions,
            date: Utc::now().to_rfc3339_opts(SecondsFormat::Secs, true),
            version: env!("CARGO_PKG_VERSION"),
            command: command(),
            floor,
            conclusion,
            notes: notes(args, &levels, &figures),
            figures,
            survival: levels.iter().map(survival).collect(),
            levels,
        }
    }

    fn tables(&self) -> [Table; 4] {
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
                heading: "The cost of each step, as a ratio of paired rounds",
                rows: of_figures(steps.collect(), |f| {
                    f.ratios.iter().copied().map(ratio_text).collect()
                }),
            },
            floor::table(&self.floor),
        ]
    }

    pub fn text(&self) -> String {
        let mut text = format!("{}\n", self.conditions);
        text.extend(self.tables().iter().map(Table::text));
        if !self.notes.is_empty() {
            text += &format!("\n{}\n", self.notes.join("\n"));
        }
        text += &format!("\n{CONCLUSION}\n");
        for paragraph in &self.conclusion {
            text += &format!("  {}\n", paragraph.text);
            text.extend(paragraph.items.iter().map(|item| format!("    {item}\n")));
        }
        text
    }

    pub fn html(&self) -> String {
        let mut html = page::begin("RaftMQ: what do sync and async replication cost?");
        let origin = format!(
            "Measured with mqbench {}, until {}:",
            self.version, self.date
        );
        html += &each("p", &[&self.conditions, &origin]);
        html += &format!("<p>{}</p>", each("code", &[&self.command]));
        html += &each("p", &[NAMES]);
        html.extend(self.tables().iter().map(Table::html));
        html += &each("p", &self.notes);
        for (name, latency) in LATENCIES {
            let name = format!("{name}, ms");
            let curves = Vec::from_iter(self.levels.iter().map(|series| curve(series, latency)));
            if let Some(svg) = curves::svg(&curves, &name) {
                html += &format!("<h2>Throughput against {name}</h2>\n{svg}");
            }
        }
        html += &each("h2", &[CONCLUSION]);
        for paragraph in &self.conclusion {
            html += &each("p", &[&paragraph.text]);
            if !paragraph.items.is_empty() {
                html += &format!("<ul>{}</ul>\n", each("li", &paragraph.items));
            }
        }
        html + "</body></html>\n"
    }
}

/// This program's arguments, quoted for a shell. They contain no secret, because credentials come from the profile.
fn command() -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.,:=/".contains(c);
    let mut command = "mqbench".to_owned();
    for word in std::env::args_os().skip(1) {
        let word = word.to_string_lossy();
        command += &match !word.is_empty() && word.chars().all(is_plain) {
            true => format!(" {word}"),
            false => format!(" '{}'", word.replace('\'', "'\\''")),
        };
    }
    command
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
