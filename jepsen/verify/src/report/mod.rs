//! The report of a run, for `mqverify`, `test`, `week` and `soak`: sentences for the terminal, and one HTML page that begins with them.

mod anomalies;
mod facts;
mod fault_test;
mod html;
mod proof;
mod rates;
#[cfg(test)]
mod tests;
mod timeline;
mod undecided;

use serde::Serialize;

pub use self::anomalies::{anomalies, meaning};
pub use self::facts::RunFacts;
pub use self::fault_test::{mode_name, named, page};
pub use self::rates::WriteRates;
pub use self::timeline::{BAND_COLORS, event_legend, event_table, fault_bands};
pub use self::undecided::undecided;
use crate::checker::verdict::Valid;

/// Most anomalies, reasons and notes of each kind on the first screen. The page has all of them further down.
const MAX_LISTED: usize = 6;

/// One problem, however many checkers noticed it.
#[derive(Clone, Debug, Serialize)]
pub struct Anomaly {
    pub name: String,
    pub count: u64,
    /// The promise allows it.
    pub allowed: bool,
    /// A sentence.
    pub meaning: String,
    /// The few operations that prove one example.
    pub proof: Vec<String>,
}

/// Everything that a report shows. All fields but `charts` are plain text.
#[derive(Clone, Debug)]
pub struct Report {
    pub title: String,
    pub valid: Valid,
    pub run: RunFacts,
    /// One or more sentences.
    pub promise: String,
    pub acknowledged: u64,
    /// Acknowledged messages that were lost, whether or not the promise allows it.
    pub lost: u64,
    pub repeated: u64,
    /// A sentence for each thing that could not be decided.
    pub undecided: Vec<String>,
    /// Further sentences for the first screen.
    pub notes: Vec<String>,
    pub anomalies: Vec<Anomaly>,
    /// HTML.
    pub charts: String,
    pub raw: serde_json::Value,
}

impl Report {
    /// The first screen: the verdict, what ran, what was promised, and what happened.
    pub fn sentences(&self) -> Vec<String> {
        let mut all = vec![self.verdict()];
        all.extend(self.run.sentences());
        all.push(format!("Promised: {}", sentence(&self.promise)));
        all.push(self.counts());
        let anomalies = self.worst_first().into_iter().map(|anomaly| {
            let Anomaly { name, count, .. } = anomaly;
            let (status, meaning) = (self.status(anomaly), sentence(&anomaly.meaning));
            format!("{status}: {name}, {}. {meaning}", times(*count))
        });
        all.extend(listed(anomalies.collect(), "kinds of anomalies"));
        let reasons = self.undecided.iter();
        let reasons = reasons.map(|why| format!("Undecided: {}", sentence(why)));
        all.extend(listed(reasons.collect(), "reasons"));
        all.extend(self.notes.iter().map(|note| sentence(note)));
        // Text from a cluster must not control the terminal.
        let printable = |text: String| text.replace(char::is_control, " ");
        all.into_iter().map(printable).collect()
    }

    /// The page. It needs no other file.
    pub fn html(&self) -> String {
        html::page(self)
    }

    fn verdict(&self) -> String {
        match (self.valid, self.lost) {
            (Valid::True, 0) if self.anomalies.is_empty() => "The promise held.".to_owned(),
            (Valid::True, 0) => "The promise held, with anomalies that it allows.".to_owned(),
            (Valid::True, lost) => format!(
                "{} lost, which the promise allows.",
                counted(lost, "acknowledged message")
            ),
            (Valid::False, _) => "The promise was broken.".to_owned(),
            (Valid::Unknown, _) => {
                "Undecided: this run does not show whether the promise holds.".to_owned()
            }
        }
    }

    fn counts(&self) -> String {
        if self.acknowledged == 0 {
            return "No acknowledged write was recorded.".to_owned();
        }
        let acknowledged = counted(self.acknowledged, "write");
        let (lost, repeated) = (
            counted(self.lost, "acknowledged message"),
            counted(self.repeated, "message").to_lowercase(),
        );
        let lost = match self.valid == Valid::Unknown || !self.undecided.is_empty() {
            true => format!("In the part that could be checked, {}", lost.to_lowercase()),
            false => lost,
        };
        format!("{acknowledged} acknowledged. {lost} lost, and {repeated} repeated.")
    }

    fn worst_first(&self) -> Vec<&Anomaly> {
        let mut all = Vec::from_iter(&self.anomalies);
        all.sort_by_key(|anomaly| anomaly.allowed);
        all
    }

    fn status(&self, anomaly: &Anomaly) -> &'static str {
        match (anomaly.allowed, self.valid) {
            (true, _) => "Allowed",
            (false, Valid::Unknown) => "Unconfirmed",
            (false, _) => "Violation",
        }
    }
}

/// The verdict in Jepsen's words. Programs read it as the last line of `test`.
pub fn words(valid: Valid) -> &'static str {
    match valid {
        Valid::True => "Everything looks good! ヽ(‘ー`)ノ",
        Valid::Unknown => "Errors occurred during analysis, but no anomalies found. ಠ~ಠ",
        Valid::False => "Analysis invalid! (ﾉಥ益ಥ）ﾉ ┻━┻",
    }
}

/// The start of a sentence: "No message was", "54 messages were".
fn counted(count: u64, noun: &str) -> String {
    match count {
        0 => format!("No {noun} was"),
        1 => format!("1 {noun} was"),
        _ => format!("{count} {noun}s were"),
    }
}

fn times(count: u64) -> String {
    match count {
        1 => "once".to_owned(),
        _ => format!("{count} times"),
    }
}

/// Adds a missing full stop.
fn sentence(text: &str) -> String {
    let text = text.trim();
    match text.ends_with(['.', '!', '?']) {
        true => text.to_owned(),
        false => format!("{text}."),
    }
}

fn listed(mut sentences: Vec<String>, what: &str) -> Vec<String> {
    if sentences.len() > MAX_LISTED + 1 {
        let more = sentences.split_off(MAX_LISTED).len();
        sentences.push(format!("The report lists {more} more {what}."));
    }
    sentences
}
