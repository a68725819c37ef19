//! On a topic with `duplicate.window`, no message is stored twice: neither in one set nor in two. That no message is lost
//! is the business of [`super::total_queue`].

use std::collections::BTreeMap;

use serde_json::json;

use super::final_log::{FinalLog, NOTHING};
use super::verdict::{Anomalies, Valid, Verdict};
use crate::ops::Ops;

/// See the module's text.
pub fn check(ops: &Ops, log: &FinalLog) -> Verdict {
    let mut places: BTreeMap<u64, Vec<(u32, i64)>> = BTreeMap::new();
    for (q, queue) in &log.queues {
        let messages = (queue.log.min..).zip(&queue.log.values);
        for (offset, value) in messages.filter(|(_, value)| **value != NOTHING) {
            places.entry(*value).or_default().push((*q, offset));
        }
    }
    let mut found = Anomalies::default();
    for (value, places) in places.iter().filter(|(_, places)| places.len() > 1) {
        found.add(
            "stored-twice",
            || json!({"v": value, "queues-and-offsets": places}),
        );
    }
    let verdict = found.verdict(&[]).with("stored-count", places.len());
    match log.is_complete(&ops.queues()) {
        true => verdict,
        false => verdict.at_least(Valid::Unknown),
    }
}
