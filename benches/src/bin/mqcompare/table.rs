//! The table in Markdown, and the last line.

use std::fmt::Write as _;
use std::path::Path;

use raftmq_testbed::TestbedError;

use super::case::Case;
use super::results::{Results, Spread};
use super::works::{BARE, BASE, DEEP, Figure, WORKS, Work};

/// A document has its table between these lines.
const BEGIN: &str = "<!-- begin of what `make bench-compare` writes -->";
const END: &str = "<!-- end of what `make bench-compare` writes -->";

const SENDS: &str = "/messages_per_second";
const CPU: &str = "/servers/cpu_us_per_message";

/// The columns: a title and the subjects whose figures it shows.
const COLUMNS: [(&str, &[&str]); 7] = [
    ("raftmq-1", &["raftmq-1"]),
    ("raftmq-3-sync", &["raftmq-3-sync", "raftmq-3-delayed"]),
    ("raftmq-3-async", &["raftmq-3-async"]),
    ("java-async", &["java-async"]),
    ("java-sync2", &["java-sync2"]),
    ("java-dledger", &["java-dledger"]),
    ("bare server", &[BARE]),
];
/// RaftMQ's figures are compared with those of the first of these that was measured.
const BASELINES: [&str; 2] = ["java-async", BARE];

/// Facts of the run, the table, and what went wrong.
pub fn markdown(results: &Results, facts: &[String]) -> String {
    let mut text = facts.iter().fold(String::new(), |text, f| text + f + "\n");
    text += "\nMedians (least – most). ×: how much better than java-async, or the bare server, in the same rounds.\n";
    let titles: Vec<_> = COLUMNS.iter().map(|(title, _)| *title).collect();
    text += &format!("\n| work | figure | {} |\n", titles.join(" | "));
    text += &format!("|---|---|{}\n", "---|".repeat(COLUMNS.len()));
    for work in WORKS {
        let rows = work.figures.iter().filter_map(|f| row(results, work, *f));
        rows.for_each(|row| text += &row);
    }
    let failed = failures(results);
    if !failed.is_empty() {
        text += "\nFailures:\n\n";
        failed.iter().for_each(|f| text = format!("{text}- {f}\n"));
    }
    text
}

/// One row; None when nothing of it was measured.
fn row(results: &Results, work: &Work, figure: Figure) -> Option<String> {
    let facts = figure.facts();
    let rounds = |subject: &str| results.rounds(work.name, subject, facts.pointer);
    let baseline = BASELINES.iter().find(|subject| !rounds(subject).is_empty());
    let cell = |subjects: &[&str]| {
        let subject = subjects
            .iter()
            .find(|subject| !rounds(subject).is_empty())?;
        let own = rounds(subject);
        let spread = Spread::of(own.iter().map(|(_, f)| f * facts.factor))?;
        let base = baseline.filter(|_| subject.starts_with("raftmq"));
        let base = base.map(|base| rounds(base)).unwrap_or_default();
        let ratios = own.iter().filter_map(|(round, ours)| {
            let (_, theirs) = base.iter().find(|(r, _)| r == round)?;
            Some(match facts.less_is_better {
                true => theirs / ours,
                false => ours / theirs,
            })
        });
        let ratio = Spread::of(ratios.filter(|r| r.is_finite()));
        let ratio = ratio.map_or_else(String::new, |r| format!(" ×{}", show(r)));
        Some(format!("{}{ratio}", show(spread)))
    };
    let cells: Vec<_> = COLUMNS.iter().map(|(_, subjects)| cell(subjects)).collect();
    if cells.iter().all(Option::is_none) {
        return None;
    }
    let cells: Vec<_> = cells.into_iter().map(Option::unwrap_or_default).collect();
    Some(format!(
        "| {} | {} | {} |\n",
        work.name,
        facts.name,
        cells.join(" | ")
    ))
}

/// Loads that failed, and loads with errors.
fn failures(results: &Results) -> Vec<String> {
    let mut all = Vec::new();
    for line in &results.all {
        let at = format!("{}, {}, round {}", line.work, line.subject, line.round);
        if let Some(why) = line.report.pointer("/failed").and_then(|f| f.as_str()) {
            all.push(format!("{at}: {why}"));
        }
        let errors = line.report.pointer("/errors").and_then(|e| e.as_object());
        if let Some(errors) = errors.filter(|e| !e.is_empty()) {
            let each: Vec<_> = errors
                .iter()
                .map(|(what, n)| format!("{what}: {n}"))
                .collect();
            all.push(format!("{at}: errors {}", each.join(", ")));
        }
    }
    all
}

fn show(s: Spread) -> String {
    match s.min == s.max {
        true => number(s.median),
        false => format!(
            "{} ({} – {})",
            number(s.median),
            number(s.min),
            number(s.max)
        ),
    }
}

/// Three significant digits, with blanks between thousands.
fn number(f: f64) -> String {
    match f.abs() {
        a if a >= 100.0 => {
            let digits = format!("{f:.0}");
            let mut text = String::new();
            for (i, digit) in digits.chars().enumerate() {
                if i > 0 && (digits.len() - i).is_multiple_of(3) && !text.ends_with('-') {
                    text.push(' ');
                }
                text.push(digit);
            }
            text
        }
        a if a >= 10.0 => format!("{f:.1}"),
        _ => format!("{f:.2}"),
    }
}

/// `sync3_vs_dledger=… sync3_vs_java_async=… one_vs_java_async=… cpu_us_sync3=…`: ratios of medians, and a dash for
/// missing ones.
pub fn last_line(results: &Results) -> String {
    let median = |work: &str, case: Case, pointer: &str| {
        let rounds = results.rounds(work, case.name(), pointer);
        Spread::of(rounds.into_iter().map(|(_, f)| f)).map(|s| s.median)
    };
    let ratio = |ours, theirs| Some(median(BASE, ours, SENDS)? / median(BASE, theirs, SENDS)?);
    let figures = [
        (
            "sync3_vs_dledger",
            ratio(Case::Raftmq3Sync, Case::JavaDledger),
        ),
        (
            "sync3_vs_java_async",
            ratio(Case::Raftmq3Sync, Case::JavaAsync),
        ),
        ("one_vs_java_async", ratio(Case::Raftmq1, Case::JavaAsync)),
        ("cpu_us_sync3", median(DEEP, Case::Raftmq3Sync, CPU)),
    ];
    let mut line = String::new();
    for (name, value) in figures {
        let value = value.map_or_else(|| "-".to_owned(), |v| format!("{v:.2}"));
        // Writing to a String cannot fail.
        let _ = write!(line, " {name}={value}");
    }
    line.trim_start().to_owned()
}

/// Puts the table between the two marks of a document.
///
/// # Errors
/// The file cannot be read or written, or has no such marks.
pub fn write_into(document: &Path, table: &str) -> Result<(), TestbedError> {
    let text = std::fs::read_to_string(document).map_err(TestbedError::io(document))?;
    let (before, rest) = text.split_once(BEGIN).ok_or_else(|| no_marks(document))?;
    let (_, after) = rest.split_once(END).ok_or_else(|| no_marks(document))?;
    let text = format!("{before}{BEGIN}\n\n{table}\n{END}{after}");
    std::fs::write(document, text).map_err(TestbedError::io(document))
}

fn no_marks(document: &Path) -> TestbedError {
    TestbedError::Failed(format!("{} has no place for the table", document.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lines(dir: &Path) -> Results {
        let mut lines = Results::open(&dir.join("l"), "c", &[], false).unwrap();
        for (round, ours, theirs) in [(1, 100.0, 50.0), (2, 300.0, 100.0), (3, 200.0, 200.0)] {
            for (subject, rate) in [("raftmq-3-sync", ours), ("java-async", theirs)] {
                let report =
                    json!({"messages_per_second": rate, "latency_us": {"p99": rate}, "errors": {}});
                lines.push("send", BASE, subject, round, report).unwrap();
            }
        }
        lines
    }

    #[test]
    fn ratios_are_of_the_same_round_and_more_than_one_is_better() {
        let dir = tempfile::tempdir().unwrap();
        let lines = lines(dir.path());
        let table = markdown(&lines, &[]);
        let cells = |figure: &str| {
            let row = table.lines().find(|l| l.contains(&format!("| {figure} |")));
            let cells = row.unwrap().split('|').map(|cell| cell.trim().to_owned());
            cells.collect::<Vec<_>>()
        };
        let sends = cells("sends/s");
        assert_eq!(sends[4], "200 (100 – 300) ×2.00 (1.00 – 3.00)");
        assert_eq!(sends[6], "100 (50.0 – 200)");
        assert_eq!(
            cells("p99, ms")[4],
            "0.20 (0.10 – 0.30) ×0.50 (0.33 – 1.00)"
        );
        assert_eq!(
            last_line(&lines),
            "sync3_vs_dledger=- sync3_vs_java_async=2.00 one_vs_java_async=- cpu_us_sync3=-"
        );
    }

    #[test]
    fn failures_are_told() {
        let dir = tempfile::tempdir().unwrap();
        let mut lines = lines(dir.path());
        lines
            .push("send", "w", "c", 1, json!({"failed": "no"}))
            .unwrap();
        lines
            .push("send", "w", "c", 2, json!({"errors": {"code 2": 4}}))
            .unwrap();
        assert_eq!(
            failures(&lines),
            ["w, c, round 1: no", "w, c, round 2: errors code 2: 4"]
        );
    }

    #[test]
    fn only_the_place_between_the_marks_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("d.md");
        assert!(write_into(&file, "x").is_err());
        std::fs::write(&file, format!("a\n{BEGIN}\nold\n{END}\nb\n")).unwrap();
        write_into(&file, "new\n").unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        assert_eq!(text, format!("a\n{BEGIN}\n\nnew\n\n{END}\nb\n"));
    }

    #[test]
    fn figures() {
        let shown = [0.456, 9.999, 23.44, 456.7, 1234.0, 1_234_567.0].map(number);
        assert_eq!(
            shown,
            ["0.46", "10.00", "23.4", "457", "1 234", "1 234 567"]
        );
    }
}
