//! Messages that were deleted before a consumer group had consumed them, or that will be soon.

use serde::{Deserialize, Serialize};

/// One replica's response to the question `unconsumed`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UnconsumedReport {
    /// The recent losses, the largest first.
    pub losses: Vec<ConsumerLoss>,
    /// The backlogs that will lose messages soon, the most urgent first.
    pub risks: Vec<BacklogAtRisk>,
}

impl UnconsumedReport {
    /// The name of the question.
    pub const QUESTION: &str = "unconsumed";
    /// Each list has so many rows at most.
    pub const MAX_ROWS: usize = 100;
}

/// The messages of a topic that a group has lost in one set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ConsumerLoss {
    pub group: String,
    pub topic: String,
    pub messages: i64,
    /// The time since the last of them was deleted.
    pub age_ms: i64,
}

/// The unconsumed messages of a group in those queues of a topic whose oldest ones will be deleted soon.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BacklogAtRisk {
    pub group: String,
    pub topic: String,
    pub messages: i64,
    /// The time until the oldest of them expires, if that is soon. It is 0 if it has expired and is not deleted yet.
    pub expires_in_ms: Option<i64>,
    /// This replica's disk is short of space or nearly so, and some of them are among the first to be deleted.
    pub is_disk_short: bool,
}
