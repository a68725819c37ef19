//! The results of `mqscale`, which `mqcompare` also shows: one line of JSON for each figure.

use std::io::ErrorKind;
use std::path::Path;

use raftmq_testbed::TestbedError;
use serde::{Deserialize, Serialize};

/// The name of the results. `mqcompare` looks for it beside its own.
pub const FILE_NAME: &str = "scale.jsonl";

/// One system under one load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Case {
    pub system: String,
    pub dimension: String,
    pub size: usize,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    #[default]
    NoGoal,
    AtMost(f64),
    AtLeast(f64),
}

/// A measured value, or the reason why there is none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Figure {
    pub commit: String,
    #[serde(flatten)]
    pub case: Case,
    pub name: String,
    pub unit: String,
    pub goal: Goal,
    pub value: Option<f64>,
    pub error: Option<String>,
}

impl Figure {
    /// Whether it was measured and meets its goal.
    pub fn passes(&self) -> bool {
        self.value.is_some_and(|value| match self.goal {
            Goal::NoGoal => true,
            Goal::AtMost(most) => value <= most,
            Goal::AtLeast(least) => value >= least,
        })
    }

    pub fn value_text(&self) -> String {
        let text = |value| self.with_unit(value);
        self.value.map_or_else(|| "failed".to_owned(), text)
    }

    pub fn goal_text(&self) -> String {
        match self.goal {
            Goal::NoGoal => String::new(),
            Goal::AtMost(most) => format!("≤ {}", self.with_unit(most)),
            Goal::AtLeast(least) => format!("≥ {}", self.with_unit(least)),
        }
    }

    fn with_unit(&self, value: f64) -> String {
        let scale = if value.abs() < 100.0 { 100.0 } else { 1.0 };
        let text = format!("{} {}", (value * scale).round() / scale, self.unit);
        text.trim_end().to_owned()
    }
}

/// The figures in a file; none if it does not exist.
///
/// # Errors
/// It cannot be read, or has other content.
pub fn read(path: &Path) -> Result<Vec<Figure>, TestbedError> {
    let text = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.map_err(TestbedError::io(path))?,
    };
    let figures: Result<_, _> = text.lines().map(serde_json::from_str).collect();
    figures.map_err(|error| TestbedError::io(path)(error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_passes_only_with_a_value_within_its_goal() {
        let passes = |goal, value| {
            Figure {
                goal,
                value,
                ..Figure::default()
            }
            .passes()
        };
        assert!(passes(Goal::AtMost(5.0), Some(5.0)));
        assert!(passes(Goal::AtLeast(0.85), Some(0.9)));
        assert!(!passes(Goal::AtMost(5.0), Some(5.1)));
        assert!(!passes(Goal::AtLeast(0.85), Some(0.62)));
        assert!(!passes(Goal::AtMost(5.0), Some(f64::NAN)));
        assert!(!passes(Goal::NoGoal, None));
    }
}
