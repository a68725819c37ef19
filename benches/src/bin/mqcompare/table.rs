//! The table of all figures, its form in Markdown, and the last line.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use raftmq_testbed::TestbedError;

use raftmq_benches::page::number;

use super::case::Case;
use super::results::{Cell, Results};
use super::works::{BASE, DEEP, Figure, Pace, WORKS, Work};
use super::{before, goals};

/// These clusters get a ratio to the first of [`BASELINES`] that their work has.
const WITH_RATIO: [Case; 3] = [Case::Raftmq1, Case::Raftmq3Sync, Case::Raftmq3Sets];
const BASELINES: [Case; 2] = [Case::JavaAsync, Case::Bare];
/// The title of the list of goals.
pub const GOALS: &str = "Goals";
/// Longest reason of a failure, characters.
const REASON_CHARS: usize = 240;

/// How to read a cell.
const LEGEND: &str = "Medians of the rounds. CPU is that of all servers of a cluster together. ×: how many times better than \
    java-async, or than mqfloor, in the same run.";
const OTHER_RUN_LEGEND: &str =
    " †: from another run than the row's unmarked cells, so not to be compared with them.";

/// The figures that were measured. Empty rows and columns are left out.
pub struct Table {
    pub columns: Vec<Case>,
    pub rows: Vec<Row>,
}

pub struct Row {
    /// Empty if the row above has the same work.
    pub work: &'static str,
    pub figure: Figure,
    /// `10 × 10 s; † 3 × 2 s`
    pub rounds: String,
    pub cells: BTreeMap<Case, Entry>,
}

/// A cell with its text.
pub struct Entry {
    pub cell: Cell,
    /// The value, the mark of its run, and its ratio.
    pub text: String,
}

impl Table {
    pub fn of(results: &Results) -> Self {
        let mut rows = Vec::new();
        for work in WORKS {
            let measured = work.figures.iter().filter_map(|f| row(results, work, *f));
            rows.extend(measured.enumerate().map(|(place, row)| Row {
                work: if place == 0 { row.work } else { "" },
                ..row
            }));
        }
        let used = |case: &Case| rows.iter().any(|row| row.cells.contains_key(case));
        let columns = Case::ALL.into_iter().filter(used).collect();
        Self { columns, rows }
    }

    pub fn legend(&self) -> String {
        let mixes_runs = self.rows.iter().any(|row| row.rounds.contains('†'));
        [LEGEND, if mixes_runs { OTHER_RUN_LEGEND } else { "" }].concat()
    }
}

/// None when nothing of it was measured.
fn row(results: &Results, work: &Work, figure: Figure) -> Option<Row> {
    let cell = |case| results.cell(work.name, case, figure);
    let measured = |case| Some((case, cell(case)?));
    let mut cells: Vec<_> = Case::ALL.into_iter().filter_map(measured).collect();
    // The newest run comes first and has no mark. Each run is described by its cell with the most rounds.
    cells.sort_by_key(|(_, cell)| std::cmp::Reverse((cell.run, cell.rounds)));
    let baseline = BASELINES.into_iter().find_map(cell);
    let (mut rounds, mut entries) = (Vec::new(), BTreeMap::new());
    for (age, run) in cells.chunk_by(|a, b| a.1.run == b.1.run).enumerate() {
        let mark = "†".repeat(age);
        let (_, first) = run.first()?;
        let text = format!("{mark} {}", rounds_of(*first));
        rounds.push(text.trim_start().to_owned());
        for &(case, cell) in run {
            let baseline =
                baseline.filter(|_| WITH_RATIO.contains(&case) && has_ratio(work, figure));
            let ratio = baseline.and_then(|baseline| cell.times_better_than(baseline, figure));
            let ratio = ratio.map_or_else(String::new, |r| format!(" ×{}", number(r)));
            let text = format!("{}{mark}{ratio}", number(cell.value));
            // The work's name says what is special about this cluster, so it needs no column of its own.
            let column = match case {
                Case::Raftmq3Delayed => Case::Raftmq3Sync,
                Case::Raftmq3DelayedBefore => Case::Raftmq3Before,
                _ => case,
            };
            entries.insert(column, Entry { cell, text });
        }
    }
    (!entries.is_empty()).then(|| Row {
        work: work.name,
        figure,
        rounds: rounds.join("; "),
        cells: entries,
    })
}

/// The client's cost and a rate that was fixed say nothing about a server.
pub fn has_ratio(work: &Work, figure: Figure) -> bool {
    match figure {
        Figure::ClientCpu => false,
        Figure::Consumed => work.pace == Pace::Most,
        _ => true,
    }
}

/// `3 × 2 s`
pub fn rounds_of(cell: Cell) -> String {
    match cell.seconds {
        Some(seconds) => format!("{} × {seconds} s", cell.rounds),
        None => cell.rounds.to_string(),
    }
}

/// Facts of the run, the table, and the lists below it.
pub fn markdown(
    results: &Results,
    facts: &[String],
    notes: impl IntoIterator<Item = (&'static str, Vec<String>)>,
) -> String {
    let table = Table::of(results);
    let mut text = facts.iter().fold(String::new(), |text, f| text + f + "\n");
    let titles: String = table
        .columns
        .iter()
        .map(|c| format!(" {} |", c.name()))
        .collect();
    let legend = table.legend();
    text += &format!("\n{legend}\n\n| work | figure |{titles} rounds |\n");
    text += &format!("|---|---|{}---|\n", "--:|".repeat(table.columns.len()));
    for row in &table.rows {
        text += &format!("| {} | {} |", row.work, row.figure.facts().name);
        for column in &table.columns {
            let entry = row.cells.get(column);
            text += &format!(" {} |", entry.map_or("", |entry| &entry.text));
        }
        text += &format!(" {} |\n", row.rounds);
    }
    for (title, lines) in notes {
        text += &format!("\n{title}:\n\n");
        lines.iter().for_each(|line| text += &format!("- {line}\n"));
    }
    text
}

/// The lists below the table, with their titles.
pub fn notes(results: &Results) -> impl Iterator<Item = (&'static str, Vec<String>)> {
    let lists = [
        (GOALS, goals::verdicts(results)),
        (
            "How many times better than the build of --before",
            before::ratios(results),
        ),
        ("Failures", failures(results)),
    ];
    lists.into_iter().filter(|(_, lines)| !lines.is_empty())
}

/// Loads that failed, and loads with errors. The rounds of a cell that have the same reason share a line.
pub fn failures(results: &Results) -> Vec<String> {
    let mut rounds = BTreeMap::<_, Vec<String>>::new();
    for line in &results.all {
        let errors = line.report["errors"].as_object().filter(|e| !e.is_empty());
        let why = match (line.report["failed"].as_str(), errors) {
            (Some(why), _) => why.to_owned(),
            (None, Some(errors)) => {
                // RocketMQ's remark after the code has figures that differ each time.
                let mut sums = BTreeMap::<_, u64>::new();
                for (what, times) in errors {
                    let code = what
                        .split_once(", ")
                        .map_or(what.as_str(), |(code, _)| code);
                    *sums.entry(code).or_default() += times.as_u64().unwrap_or(0);
                }
                let each: Vec<_> = sums
                    .iter()
                    .map(|(code, n)| format!("{code}: {n}"))
                    .collect();
                format!("errors {}", each.join(", "))
            }
            (None, None) => continue,
        };
        let why: String = why.replace('\n', " ").chars().take(REASON_CHARS).collect();
        let same = rounds.entry((&line.work, &line.subject, why)).or_default();
        same.push(line.round.to_string());
    }
    let lines = rounds.into_iter().map(|((work, subject, why), rounds)| {
        format!("{work}, {subject}, round {}: {why}", rounds.join(", "))
    });
    lines.collect()
}

/// `sync3_vs_dledger=… sync3_vs_java_async=… one_vs_java_async=… cpu_us_sync3=…`: ratios of medians, and a dash for
/// missing ones.
pub fn last_line(results: &Results) -> String {
    let sends = |case| results.cell(BASE, case, Figure::Sends);
    let ratio = |ours, theirs| sends(ours)?.divided_by(sends(theirs)?);
    let cpu = results.cell(DEEP, Case::Raftmq3Sync, Figure::Cpu);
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
        ("cpu_us_sync3", cpu.map(|cell| cell.value)),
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
pub fn write_into(document: &Path, command: &str, table: &str) -> Result<(), TestbedError> {
    let [begin, end] =
        ["begin", "end"].map(|mark| format!("<!-- {mark} of what `{command}` writes -->"));
    let text = std::fs::read_to_string(document).map_err(TestbedError::io(document))?;
    let (before, rest) = text.split_once(&begin).ok_or_else(|| no_marks(document))?;
    let (_, after) = rest.split_once(&end).ok_or_else(|| no_marks(document))?;
    let text = format!("{before}{begin}\n\n{table}\n{end}{after}");
    std::fs::write(document, text).map_err(TestbedError::io(document))
}

fn no_marks(document: &Path) -> TestbedError {
    TestbedError::Failed(format!("{} has no place for the table", document.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn results(dir: &Path) -> Results {
        let mut results = Results::open(&dir.join("l"), "c", false, |_| false).unwrap();
        results.add_sends(BASE, Case::Raftmq3Sync, 2, &[100.0, 300.0, 200.0]);
        results.add_sends(BASE, Case::JavaAsync, 2, &[50.0, 100.0, 200.0]);
        results
    }

    fn rows(results: &Results) -> Vec<String> {
        let text = markdown(results, &[], []);
        let rows = text.lines().filter(|line| line.starts_with("| "));
        rows.map(str::to_owned).collect()
    }

    #[test]
    fn the_table_has_medians_and_a_ratio_above_one_is_better() {
        let dir = tempfile::tempdir().unwrap();
        let results = results(dir.path());
        assert_eq!(
            rows(&results)[..3],
            [
                "| work | figure | raftmq-3-sync | java-async | rounds |",
                "| 1 KiB, 64 in flight | sends/s | 200 ×2.00 | 100 | 3 × 2 s |",
                "|  | p99, ms | 0.20 ×0.50 | 0.10 | 3 × 2 s |",
            ]
        );
        assert_eq!(
            last_line(&results),
            "sync3_vs_dledger=- sync3_vs_java_async=2.00 one_vs_java_async=- cpu_us_sync3=-"
        );
    }

    #[test]
    fn cells_of_an_earlier_run_are_marked_and_not_compared() {
        let dir = tempfile::tempdir().unwrap();
        drop(results(dir.path()));
        let path = dir.path().join("l");
        let mut results = Results::open(&path, "c", true, |l| l.subject != "java-async").unwrap();
        results.add_sends(BASE, Case::Raftmq3Sync, 10, &[400.0]);
        assert_eq!(
            rows(&results)[1],
            "| 1 KiB, 64 in flight | sends/s | 400 | 100† | 1 × 10 s; † 3 × 2 s |"
        );
        assert!(last_line(&results).contains("sync3_vs_java_async=- "));
        assert!(Table::of(&results).legend().contains('†'));
    }

    #[test]
    fn a_failed_load_leaves_its_reason_and_no_figure() {
        let dir = tempfile::tempdir().unwrap();
        let mut results = results(dir.path());
        let failed = json!({"failed": "no\nport"});
        let reports = [
            failed.clone(),
            failed,
            json!({"errors": {"code 2, 5 ms": 1, "code 2, 7 ms": 3}}),
        ];
        for (round, report) in (1..).zip(reports) {
            results
                .push(("depth", WORKS[0].name), Case::Nats, round, None, report)
                .unwrap();
        }
        assert_eq!(
            failures(&results),
            [
                "1 KiB, 1 in flight, nats, round 3: errors code 2: 4",
                "1 KiB, 1 in flight, nats, round 1, 2: no port"
            ]
        );
        assert!(!Table::of(&results).columns.contains(&Case::Nats));
    }

    #[test]
    fn only_the_place_between_the_marks_is_written() {
        const BEGIN: &str = "<!-- begin of what `make it` writes -->";
        const END: &str = "<!-- end of what `make it` writes -->";
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("d.md");
        assert!(write_into(&file, "make it", "x").is_err());
        std::fs::write(&file, format!("a\n{BEGIN}\nold\n{END}\nb\n")).unwrap();
        write_into(&file, "make it", "new\n").unwrap();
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
