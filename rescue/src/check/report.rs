//! The report of a check: one sentence for each finding, and a last line.

use serde::Serialize;

use crate::sets::listed;

/// Findings of one kind that are listed. Further ones are only counted.
const LISTED: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Finding {
    Good,
    /// No damage: the next start handles it.
    Note,
    Damage,
}

#[derive(Debug, Serialize)]
struct Line {
    state: Finding,
    about: &'static str,
    says: String,
}

/// See the module's text.
#[derive(Default)]
pub struct Report {
    lines: Vec<Line>,
    damaged: usize,
    /// The replica runs, so nothing but its log was read.
    pub log_only: bool,
}

impl Report {
    fn add(&mut self, state: Finding, about: &'static str, says: String) {
        let same = |line: &&Line| (line.state, line.about) == (state, about);
        if self.lines.iter().filter(same).count() < LISTED {
            self.lines.push(Line { state, about, says });
        }
    }

    /// Reports that something is good, unless damage of the same kind was found.
    pub fn good(&mut self, about: &'static str, says: impl Into<String>) {
        let damaged = |line: &Line| line.about == about && line.state == Finding::Damage;
        let state = match self.lines.iter().any(damaged) {
            true => Finding::Note,
            false => Finding::Good,
        };
        self.add(state, about, says.into());
    }

    /// Reports a fact that is not damage.
    pub fn note(&mut self, about: &'static str, says: impl Into<String>) {
        self.add(Finding::Note, about, says.into());
    }

    /// Reports damage.
    pub fn damage(&mut self, about: &'static str, says: impl Into<String>) {
        self.damaged += 1;
        self.add(Finding::Damage, about, says.into());
    }

    /// Whether no damage was found.
    pub fn is_good(&self) -> bool {
        self.damaged == 0
    }

    fn last_line(&self) -> String {
        match self.damaged {
            0 if self.log_only => "The log is as it was written.".to_owned(),
            0 => "Everything is as it was written.".to_owned(),
            1 => "One thing is damaged. Nothing was changed.".to_owned(),
            n => format!("{n} things are damaged. Nothing was changed."),
        }
    }

    /// The report as text.
    pub fn text(&self, title: &str) -> String {
        let mut text = format!("{title}\n");
        for line in &self.lines {
            let state = match line.state {
                Finding::Good => "good",
                Finding::Note => "-",
                Finding::Damage => "DAMAGE",
            };
            text += &format!("{state:7} {:14} {}\n", line.about, line.says);
        }
        text + &self.last_line() + "\n"
    }

    /// The report as JSON.
    pub fn json(&self) -> String {
        let value = serde_json::json!({
            "good": self.is_good(),
            "damaged": self.damaged,
            "lines": self.lines,
        });
        format!("{value:#}\n")
    }
}

/// The last line below the reports of several sets.
pub fn summary(reports: &[(String, Report)]) -> String {
    let names = |good: bool| {
        let such = reports.iter().filter(|(_, r)| r.is_good() == good);
        listed(such.map(|(name, _)| name)).unwrap_or_else(|| "none".to_owned())
    };
    format!("Good sets: {}. Damaged: {}.\n", names(true), names(false))
}

/// The reports of several sets as JSON. It has the fields of one report, and each line names its set.
pub fn json_of_sets(
    reports: &[(String, Report)],
    unchecked: &[String],
    elsewhere: &[String],
) -> String {
    #[derive(Serialize)]
    struct LineOfSet<'a> {
        set: &'a str,
        #[serde(flatten)]
        line: &'a Line,
    }
    let lines = reports.iter().flat_map(|(set, report)| {
        let lines = report.lines.iter();
        lines.map(move |line| LineOfSet { set, line })
    });
    let damaged: usize = reports.iter().map(|(_, report)| report.damaged).sum();
    let value = serde_json::json!({
        "good": damaged == 0 && unchecked.is_empty(),
        "damaged": damaged,
        "lines": lines.collect::<Vec<_>>(),
        "sets": reports.iter().map(|(name, _)| name).collect::<Vec<_>>(),
        "unchecked": unchecked,
        "elsewhere": elsewhere,
    });
    format!("{value:#}\n")
}
