//! `mqbench --mode compare` and `mqcompare --modes` compute and print their results with this module.
//! Each [`Load`] gives a [`Sample`] in each round, from which the [`figures`] and their [`table`]s follow.

pub mod figures;
pub mod table;

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::page::number;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Load {
    /// Messages a second.
    Rate(u32),
    /// Each response starts the next send.
    InFlight(u32),
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Rate(rate @ 100..) => write!(f, "{}/s", number(rate.into())),
            Self::Rate(rate) => write!(f, "{rate}/s"),
            Self::InFlight(count) => write!(f, "{count} in flight"),
        }
    }
}

/// The result of one load.
#[derive(Clone, Debug, Serialize)]
pub struct Sample {
    pub load: Load,
    /// The measured time, without the warm-up.
    pub seconds: f64,
    pub messages_per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// Messages that may be stored: also those of the warm-up, and those that failed.
    pub messages: u64,
    /// By response code or name. A sample with errors counts for nothing.
    pub errors: BTreeMap<String, u64>,
}
