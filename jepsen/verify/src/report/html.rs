//! The page of a report: the sentences, the anomalies with their proofs, the charts, and last the raw results.

use std::fmt::Write;

use raftmq_testbed::chart::{STYLE, escaped};

use super::{MAX_LISTED, Report, sentence, times};
use crate::checker::verdict::Valid;

const REPORT_STYLE: &str = "p { margin: .4rem 0; overflow-wrap: anywhere; } td { text-align: left; }\n\
    .verdict { font-size: 1.25rem; font-weight: 600; margin: .8rem 0; padding: .3rem .8rem; border-left: 5px solid var(--c); }\n\
    h3 { font-size: 1rem; margin: 1rem 0 0; color: var(--c); } summary { margin-top: 1rem; cursor: pointer; }\n\
    pre, .proof { font: 12.5px/1.6 ui-monospace, monospace; white-space: pre-wrap; overflow-wrap: anywhere; }\n\
    .key { white-space: normal; display: inline-block; }\n";
const RED: usize = 1;
const GREEN: usize = 2;
const YELLOW: usize = 4;
/// Longest text of one raw result, characters.
const MAX_RAW: usize = 20_000;

// Writing to a String cannot fail.
pub(super) fn page(report: &Report) -> String {
    let mut html = format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{0}</title><style>\n{STYLE}{REPORT_STYLE}</style></head><body>\n<h1>{0}</h1>\n",
        escaped(&report.title)
    );
    first_screen(report, &mut html);
    anomalies(report, &mut html);
    if report.undecided.len() > MAX_LISTED + 1 {
        html.push_str("<h2>Undecided</h2>\n");
        for why in &report.undecided {
            let _ = writeln!(html, "<p>{}</p>", escaped(why));
        }
    }
    html.push_str(&report.charts);
    raw(report, &mut html);
    html + "</body></html>\n"
}

fn first_screen(report: &Report, html: &mut String) {
    let color = match report.valid {
        Valid::True if report.lost == 0 && report.anomalies.is_empty() => GREEN,
        Valid::True | Valid::Unknown => YELLOW,
        Valid::False => RED,
    };
    for (index, text) in report.sentences().iter().enumerate() {
        let text = escaped(text);
        let labelled = text
            .split_once(": ")
            .filter(|(label, _)| !label.contains(' '));
        let _ = match labelled {
            _ if index == 0 => writeln!(html, "<p class=\"verdict c{color}\">{text}</p>"),
            Some(("Command", line)) => writeln!(html, "<p><b>Command:</b> <code>{line}</code></p>"),
            Some((label, rest)) => writeln!(html, "<p><b>{label}:</b> {rest}</p>"),
            None => writeln!(html, "<p>{text}</p>"),
        };
    }
}

fn anomalies(report: &Report, html: &mut String) {
    if !report.anomalies.is_empty() {
        html.push_str(
            "<h2>Anomalies <small>with the operations that prove an example</small></h2>\n",
        );
    }
    for anomaly in report.worst_first() {
        let _ = writeln!(
            html,
            "<h3 class=\"c{}\">{} <small>{}, {}</small></h3>\n<p>{}</p>\n<ol class=\"proof\">{}</ol>",
            if anomaly.allowed { YELLOW } else { RED },
            escaped(&anomaly.name),
            report.status(anomaly).to_lowercase(),
            times(anomaly.count),
            escaped(&sentence(&anomaly.meaning)),
            String::from_iter(
                anomaly
                    .proof
                    .iter()
                    .flat_map(|step| { ["<li>".to_owned(), escaped(step), "</li>".to_owned()] })
            )
        );
    }
}

fn raw(report: &Report, html: &mut String) {
    html.push_str("<details><summary>Raw results</summary>\n");
    let parts = match report.raw.as_object() {
        Some(fields) => Vec::from_iter(fields.iter().map(|(name, value)| (name.as_str(), value))),
        None => vec![("results", &report.raw)],
    };
    for (name, value) in parts {
        let text = format!("{value:#}");
        let shown: String = text.chars().take(MAX_RAW).collect();
        let cut = if shown.len() < text.len() { " …" } else { "" };
        let _ = writeln!(
            html,
            "<pre><b>{}</b>: {}{cut}</pre>",
            escaped(name),
            escaped(&shown)
        );
    }
    html.push_str("</details>\n");
}
