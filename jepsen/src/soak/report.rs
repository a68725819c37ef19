//! The report of a soak. Its charts show every gauge over time, with the faults behind it.

use std::fmt::Write;

use raftmq_testbed::chart::{Band, Chart, Mark, Series, escaped};

use super::gauges::{self, Gauge};
use super::journal::Journal;
use super::ledger::LOST;
use super::options::SURVIVOR;
use crate::checker::verdict::Verdict;
use raftmq_verify::report::{self, Anomaly, BAND_COLORS, Report, event_legend, event_table};

const WARM_UP_COLOR: usize = 2;
/// A chart connects no points that are further apart than about two minutes.
const MAX_STEP_S: f64 = 60.0;
/// Longer series are thinned out, as far as that step allows.
const POINTS: usize = 600;

const PROMISE: &str = "Under one fault at a time, every group receives every acknowledged message: ordered ones in order, and \
    timers not before they are due. A delivery may be repeated, and the consumers cause some repeats on purpose. No resource keeps growing.";

pub(super) fn report(journal: &Journal, verdict: &Verdict) -> Report {
    let mut raw = verdict.json();
    let list = |name: &str| {
        let items = raw[name].as_array().into_iter().flatten();
        Vec::from_iter(items.filter_map(|item| Some(item.as_str()?.to_owned())))
    };
    let totals = journal
        .samples
        .last()
        .map(|sample| sample.totals.clone())
        .unwrap_or_default();
    let mut anomalies = Vec::from_iter(totals.anomalies.iter().map(|(name, anomaly)| Anomaly {
        name: name.clone(),
        count: anomaly.count,
        allowed: false,
        meaning: meaning(name),
        proof: vec![anomaly.first.clone()],
    }));
    let (growing, undecided) = (list("growing"), list("undecided"));
    if !growing.is_empty() {
        anomalies.push(Anomaly {
            name: "growing".to_owned(),
            count: growing.len() as u64,
            allowed: false,
            meaning: "A resource keeps growing: its median rises from each third of the samples to the next.".to_owned(),
            proof: growing,
        });
    }
    let mut notes = vec![format!(
        "The load lasted {} s, with {} faults. The deliveries of {} messages were checked; a loss or a repeat counts once for each delivery.",
        raw["seconds"],
        journal.faults.len(),
        totals.checked
    )];
    if !journal.is_complete {
        notes.push("The run is still going on, or has ended early.".to_owned());
    }
    if journal.options.control.is_some() {
        notes.push("This is a control, which must be invalid.".to_owned());
    }
    raw["options"] = serde_json::json!(journal.options);
    let mut run = journal.facts.clone();
    run.seed = journal.options.seed;
    Report {
        title: "Soak".to_owned(),
        valid: verdict.valid,
        run,
        promise: PROMISE.to_owned(),
        acknowledged: totals.acknowledged,
        lost: totals.anomalies.get(LOST).map_or(0, |lost| lost.count),
        repeated: totals.repeated,
        undecided,
        notes,
        anomalies,
        charts: charts(journal),
        raw,
    }
}

fn meaning(name: &str) -> String {
    let meaning = match name {
        LOST => {
            "A group has not received an acknowledged message before it expired. Each group counts."
        }
        "rolled-back" => "A message was delivered although its transaction was rolled back.",
        "never-sent" => "A group received a message that nobody sent.",
        "unhealthy" => "A minute after a fault, a set lacked a voter in sync.",
        "unavailable" => "A request kept failing for a minute.",
        "process-ended" => "A broker has ended by itself.",
        _ => return report::meaning(name),
    };
    meaning.to_owned()
}

/// The faults, with times in units of so many seconds.
fn bands(journal: &Journal, unit: f64) -> Vec<Band> {
    let bands = journal.faults.iter().map(|record| {
        let name = serde_json::json!(record.fault);
        let name = name.as_str().unwrap_or_default();
        Band {
            from: record.began / unit,
            to: record.ended / unit,
            label: match record.machine {
                Some(machine) => format!("{name} ({})", gauges::machine(machine)),
                None => name.to_owned(),
            },
            color: BAND_COLORS[record.fault as usize % BAND_COLORS.len()],
        }
    });
    bands.collect()
}

fn charts(journal: &Journal) -> String {
    let (in_seconds, in_minutes) = (bands(journal, 1.0), bands(journal, 60.0));
    let mut html = format!(
        "<h2>Faults</h2>\n<p>A band lasts from a fault until the cluster is healthy. Only the process of {} is never restarted.</p>\n{}",
        gauges::machine(SURVIVOR),
        event_legend(&in_seconds, &[])
    );
    for gauge in gauges::ALL {
        html += &chart(journal, &gauge, &in_minutes);
    }
    html + &event_table(&in_seconds, &[])
}

fn chart(journal: &Journal, gauge: &Gauge, bands: &[Band]) -> String {
    let max_step = (MAX_STEP_S / journal.options.sample_interval().as_secs_f64()) as usize;
    let mut legend = String::new();
    let mut series = Vec::new();
    // Machines come first, so that each has one colour in all charts.
    for (color, (subject, points)) in journal.series(gauge.name).into_iter().rev().enumerate() {
        let _ = write!(
            legend,
            "<span class=\"key c{color}\">{}</span>",
            escaped(subject)
        );
        let kept = points
            .iter()
            .step_by(points.len().div_ceil(POINTS).min(max_step));
        series.push(Series {
            label: subject.to_owned(),
            color,
            dashed: false,
            points: kept
                .map(|(seconds, value)| (seconds / 60.0, *value))
                .collect(),
        });
    }
    let chart = Chart {
        title: gauge.title,
        log: gauge.name == gauges::P99.name,
        series,
        marks: &[Mark {
            at: gauge.warm_up(&journal.options) / 60.0,
            label: "end of the warm-up".to_owned(),
            color: WARM_UP_COLOR,
        }],
        bands,
        format: |value| value.to_string(),
    };
    format!(
        "<h2>{}</h2>\n<p class=\"legend\">{legend}</p>\n{}",
        gauge.title,
        chart.svg_in_minutes()
    )
}
