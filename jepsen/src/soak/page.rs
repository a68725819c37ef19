//! The page of a soak: the verdict, and every gauge over time with the faults behind it.

use std::fmt::Write;

use raftmq_testbed::chart::{Band, Chart, Mark, STYLE, Series, escaped};

use super::gauges::{self, Gauge};
use super::journal::Journal;
use super::options::SURVIVOR;
use crate::checker::verdict::Verdict;
use crate::report::words;

const FAULT_COLOR: usize = 5;
/// A chart connects no points that are further apart than about two minutes.
const MAX_STEP_S: f64 = 60.0;
/// Longer series are thinned out, as far as that step allows.
const POINTS: usize = 600;

pub(super) fn html(journal: &Journal, verdict: &Verdict) -> String {
    let mut html = format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>Soak</title><style>\n{STYLE}td {{ text-align: left; }}</style></head><body>\n\
         <h1>Soak</h1>\n<p>{}</p>\n<div class=\"table\"><table>\n",
        escaped(words(verdict.valid))
    );
    let options = ("options".to_owned(), serde_json::json!(journal.options));
    // Writing to a String cannot fail.
    for (name, value) in verdict.fields.clone().into_iter().chain([options]) {
        let value = escaped(&value.to_string().replace('"', "").replace(',', ", "));
        let _ = writeln!(html, "<tr><th>{name}</th><td>{value}</td></tr>");
    }
    let _ = writeln!(
        html,
        "</table></div>\n<p class=\"legend\">A band lasts from a fault until the cluster is healthy. Only the process of {} is never \
         restarted.</p>",
        gauges::machine(SURVIVOR)
    );
    for gauge in gauges::ALL {
        html += &chart(journal, &gauge);
    }
    html + "</body></html>\n"
}

fn chart(journal: &Journal, gauge: &Gauge) -> String {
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
    let bands = journal.faults.iter().map(|record| Band {
        from: record.began / 60.0,
        to: record.ended / 60.0,
        label: format!(
            "{:?} {}",
            record.fault,
            record.machine.map(gauges::machine).unwrap_or_default()
        ),
        color: FAULT_COLOR,
    });
    let chart = Chart {
        title: gauge.title,
        log: gauge.name == gauges::P99.name,
        series,
        marks: &[Mark {
            at: gauge.warm_up(&journal.options) / 60.0,
            label: "end of the warm-up".to_owned(),
            color: 4,
        }],
        bands: &Vec::from_iter(bands),
        format: |value| value.to_string(),
    };
    format!(
        "<h2>{}</h2>\n<p class=\"legend\">{legend}</p>\n{}",
        gauge.title,
        chart.svg_in_minutes()
    )
}
