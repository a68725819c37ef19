//! The result of a checker, in the form of Jepsen's results.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Map, Value, json};

/// Examples of an anomaly in the results. All are counted.
const EXAMPLES: usize = 10;

/// Whether the history is allowed. The worst of several results is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Valid {
    True,
    /// It cannot be decided.
    Unknown,
    False,
}

impl Valid {
    /// As in Jepsen's results.
    pub fn json(self) -> Value {
        match self {
            Self::True => Value::Bool(true),
            Self::False => Value::Bool(false),
            Self::Unknown => Value::from("unknown"),
        }
    }

    /// The inverse of [`Self::json`]. Any other value is unknown.
    pub fn of_json(value: Option<&Value>) -> Self {
        match value.and_then(Value::as_bool) {
            Some(true) => Self::True,
            Some(false) => Self::False,
            None => Self::Unknown,
        }
    }
}

/// A checker's result.
#[derive(Clone, Debug)]
pub struct Verdict {
    pub valid: Valid,
    pub fields: Map<String, Value>,
}

impl Verdict {
    pub fn new(valid: Valid) -> Self {
        Self {
            valid,
            fields: Map::new(),
        }
    }

    /// The result is unknown for this reason.
    pub fn unknown(why: impl Into<String>) -> Self {
        Self::new(Valid::Unknown).with("why", why.into())
    }

    /// Adds a field.
    pub fn with(mut self, name: &str, value: impl Serialize) -> Self {
        self.fields.insert(name.to_owned(), json!(value));
        self
    }

    /// Makes the result at least this bad.
    pub fn at_least(mut self, valid: Valid) -> Self {
        self.valid = self.valid.max(valid);
        self
    }

    /// With `valid?` first.
    pub fn json(&self) -> Value {
        let mut all = Map::new();
        all.insert("valid?".to_owned(), self.valid.json());
        all.extend(self.fields.clone());
        Value::Object(all)
    }
}

/// Counts anomalies by name and keeps some examples.
#[derive(Default)]
pub struct Anomalies {
    found: BTreeMap<&'static str, (u64, Vec<Value>)>,
}

impl Anomalies {
    /// Adds one. `example` is only called when the example is kept.
    pub fn add(&mut self, name: &'static str, example: impl FnOnce() -> Value) {
        let (count, examples) = self.found.entry(name).or_default();
        *count += 1;
        if examples.len() < EXAMPLES {
            examples.push(example());
        }
    }

    /// How many there are of this name.
    pub fn count(&self, name: &str) -> u64 {
        self.found.get(name).map_or(0, |(count, _)| *count)
    }

    /// Valid when there are only allowed anomalies.
    pub fn verdict(self, allowed: &[&str]) -> Verdict {
        let bad = self.found.keys().any(|name| !allowed.contains(name));
        let mut verdict = Verdict::new(if bad { Valid::False } else { Valid::True });
        verdict = verdict.with("anomaly-types", self.found.keys().collect::<Vec<_>>());
        let is_allowed = |name: &&&str| allowed.contains(name);
        let allowed_types = Vec::from_iter(self.found.keys().filter(is_allowed));
        if !allowed_types.is_empty() {
            verdict = verdict.with("allowed-types", allowed_types);
        }
        for (name, (count, examples)) in self.found {
            verdict = verdict
                .with(&format!("{name}-count"), count)
                .with(name, examples);
        }
        verdict
    }
}
