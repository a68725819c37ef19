//! The results: one line of JSON for each measurement, and statistics of several rounds.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use raftmq_testbed::TestbedError;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::case::Case;
use super::works::Figure;

/// One measurement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Measurement {
    /// The commit that was measured, and the day.
    pub commit: String,
    pub group: String,
    pub work: String,
    /// The measured cluster or server.
    pub subject: String,
    /// Rounds count from 1. Lines of one round were measured one after the other.
    pub round: u32,
    /// The start of its run, ms since 1970. Older files have none; they hold only one run of each work.
    #[serde(default)]
    pub run: u64,
    /// The planned length of its load, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// mqbench's report, or an object with figures.
    pub report: Value,
}

/// The results of a run, in memory and in a file.
pub struct Results {
    pub all: Vec<Measurement>,
    path: PathBuf,
    commit: String,
    run: u64,
}

impl Measurement {
    pub fn is_of_same_run(&self, other: &Self) -> bool {
        self.run == other.run
    }
}

/// One figure of one cluster over its rounds, in the table's unit.
#[derive(Clone, Copy, Debug)]
pub struct Cell {
    /// The median, or the worst round for [`Figure::WorstP99`].
    pub value: f64,
    pub spread: Spread,
    pub rounds: usize,
    pub seconds: Option<u64>,
    pub run: u64,
}

impl Cell {
    /// None unless both were measured in turn: the machine's speed varies too much between runs.
    pub fn divided_by(self, other: Self) -> Option<f64> {
        Some(self.value / other.value).filter(|ratio| self.run == other.run && ratio.is_finite())
    }

    pub fn times_better_than(self, other: Self, figure: Figure) -> Option<f64> {
        match figure.facts().less_is_better {
            true => other.divided_by(self),
            false => self.divided_by(other),
        }
    }
}

impl Results {
    /// With `keep`, begins with the lines in `path` that are not `replaced`; otherwise with none.
    ///
    /// # Errors
    /// The file cannot be read or written, or has other lines.
    pub fn open(
        path: &Path,
        commit: &str,
        keep: bool,
        replaced: impl Fn(&Measurement) -> bool,
    ) -> Result<Self, TestbedError> {
        let mut all = if keep { read(path)? } else { Vec::new() };
        let after_last = all.iter().map(|line| line.run.saturating_add(1)).max();
        let now = u64::try_from(raftmq_remoting::clock::machine_ms()).unwrap_or(1);
        all.retain(|line| !replaced(line));
        let text: String = all.iter().map(to_text).collect();
        if let Some(dir) = path.parent() {
            std::fs::create_dir_all(dir).map_err(TestbedError::io(dir))?;
        }
        std::fs::write(path, text).map_err(TestbedError::io(path))?;
        Ok(Self {
            all,
            path: path.to_owned(),
            commit: commit.to_owned(),
            run: now.max(after_last.unwrap_or(0)),
        })
    }

    /// Adds a measurement, and writes it at once, so that an interrupted run keeps its results.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn push(
        &mut self,
        (group, work): (&str, &str),
        case: Case,
        round: u32,
        seconds: Option<u64>,
        report: Value,
    ) -> Result<(), TestbedError> {
        let line = Measurement {
            commit: self.commit.clone(),
            group: group.to_owned(),
            work: work.to_owned(),
            subject: case.name().to_owned(),
            round,
            run: self.run,
            seconds,
            report,
        };
        let mut file = File::options()
            .append(true)
            .open(&self.path)
            .map_err(TestbedError::io(&self.path))?;
        file.write_all(to_text(&line).as_bytes())
            .map_err(TestbedError::io(&self.path))?;
        self.all.push(line);
        Ok(())
    }

    /// None when no round has this figure.
    pub fn cell(&self, work: &str, case: Case, figure: Figure) -> Option<Cell> {
        let facts = figure.facts();
        let of_cell = |line: &&Measurement| line.work == work && line.subject == case.name();
        let last = self.all.iter().rfind(of_cell)?;
        let value = |line: &Measurement| line.report.pointer(facts.pointer)?.as_f64();
        let values: Vec<_> = self.all.iter().filter(of_cell).filter_map(value).collect();
        let spread = Spread::of(values.iter().map(|value| value * facts.factor))?;
        Some(Cell {
            value: match figure {
                Figure::WorstP99 => spread.max,
                _ => spread.median,
            },
            spread,
            rounds: values.len(),
            seconds: last.seconds,
            run: last.run,
        })
    }
}

fn to_text(line: &Measurement) -> String {
    // This fails only for maps whose keys are not strings.
    serde_json::to_string(line).map_or_else(|_| String::new(), |text| text + "\n")
}

fn read(path: &Path) -> Result<Vec<Measurement>, TestbedError> {
    let text = match std::fs::read_to_string(path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        text => text.map_err(TestbedError::io(path))?,
    };
    let parse = |line| {
        serde_json::from_str(line)
            .map_err(|e| TestbedError::Failed(format!("{}: {e}", path.display())))
    };
    text.lines().map(parse).collect()
}

/// The spread of several rounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spread {
    pub min: f64,
    pub median: f64,
    pub max: f64,
}

impl Spread {
    /// None without any figure. The median of an even number of figures is the mean of the middle two.
    pub fn of(figures: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut sorted: Vec<f64> = figures.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let middle = sorted.len() / 2;
        let upper = *sorted.get(middle)?;
        let median = match sorted.len() % 2 {
            0 => (sorted.get(middle - 1)? + upper) / 2.0,
            _ => upper,
        };
        Some(Self {
            min: *sorted.first()?,
            median,
            max: *sorted.last()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::works::{BASE, WORKS};

    impl Results {
        /// Adds a round for each rate. The rate is also its latency and its processor time in µs.
        pub fn add_sends(&mut self, work: &str, case: Case, seconds: u64, rates: &[f64]) {
            let work = WORKS.iter().find(|w| w.name == work).unwrap();
            for (round, rate) in (1..).zip(rates) {
                let report = serde_json::json!({
                    "messages_per_second": rate,
                    "latency_us": {"p50": rate, "p99": rate},
                    "servers": {"cpu_us_per_message": rate},
                });
                let names = (work.group.name(), work.name);
                self.push(names, case, round, Some(seconds), report)
                    .unwrap();
            }
        }
    }

    #[test]
    fn spreads() {
        let spread = |f: &[f64]| Spread::of(f.iter().copied()).map(|s| (s.min, s.median, s.max));
        assert_eq!(spread(&[3.0, 1.0, 2.0]), Some((1.0, 2.0, 3.0)));
        assert_eq!(spread(&[4.0, 1.0]), Some((1.0, 2.5, 4.0)));
        assert_eq!(spread(&[]), None);
    }

    #[test]
    fn a_file_of_an_earlier_version_is_read_and_appended_to() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lines");
        let line = |subject: &str, rate: u32| {
            format!(
                r#"{{"commit":"old","group":"send","work":"{BASE}","subject":"{subject}","round":1,"report":{{"messages_per_second":{rate}}}}}"#
            ) + "\n"
        };
        std::fs::write(&path, line("raftmq-1", 300) + &line("java-async", 100)).unwrap();
        let sends = |results: &Results, case| results.cell(BASE, case, Figure::Sends).unwrap();
        let ratio = |results: &Results| {
            sends(results, Case::Raftmq1).divided_by(sends(results, Case::JavaAsync))
        };
        let old = Results::open(&path, "new", true, |_| false).unwrap();
        assert_eq!(ratio(&old), Some(3.0));

        let mut results = Results::open(&path, "new", true, |l| l.subject == "raftmq-1").unwrap();
        results.add_sends(BASE, Case::Raftmq1, 10, &[500.0]);
        let results = Results::open(&path, "new", true, |_| false).unwrap();
        assert_eq!(sends(&results, Case::Raftmq1).value, 500.0);
        assert_eq!(sends(&results, Case::JavaAsync).value, 100.0);
        assert_eq!(ratio(&results), None, "they were not measured in turn");
        let emptied = Results::open(&path, "new", false, |_| false).unwrap();
        assert!(emptied.all.is_empty());
    }
}
