//! Messages that consumers give back come again and end as dead letters. Every acknowledged message must be there in
//! the end. None is a dead letter too early, or more often than it was given back for the last time.

use std::collections::HashMap;

use serde_json::json;

use super::final_log::FinalLog;
use super::verdict::{Anomalies, Valid, Verdict};
use crate::ops::{OpOutcome, Ops};
use crate::settings::Settings;
use crate::workload::retry::{MOST_TIMES, again_queue, dead_queue};

/// See the module's text.
pub fn check(ops: &Ops, log: &FinalLog, settings: &Settings) -> Verdict {
    let dead = dead_queue(settings.queues);
    let Some(dead) = log.queues.get(&dead).filter(|q| q.log.complete) else {
        return Verdict::unknown("the dead-letter queue was not read to its end");
    };
    let mut copies: HashMap<u64, u32> = HashMap::new();
    for value in &dead.log.values {
        *copies.entry(*value).or_default() += 1;
    }
    // For each message: give-backs that succeeded, that may have, and that may have been the last one.
    let mut given: HashMap<u64, (u32, u32, u32)> = HashMap::new();
    for back in ops
        .send_backs
        .iter()
        .filter(|b| b.outcome != OpOutcome::Fail)
    {
        let (certain, all, last) = given.entry(back.value).or_default();
        *certain += u32::from(back.outcome == OpOutcome::Ok);
        *all += 1;
        *last += u32::from(back.times >= MOST_TIMES);
    }
    // How often each message came again.
    let mut again: HashMap<u64, u32> = HashMap::new();
    let queue = log.queues.get(&again_queue(settings.queues));
    for value in queue.iter().flat_map(|q| &q.log.values) {
        *again.entry(*value).or_default() += 1;
    }
    let mut found = Anomalies::default();
    // Messages that consumers had not finished.
    let mut unfinished = 0_u64;
    for send in ops.sends.iter().filter(|s| s.outcome == OpOutcome::Ok) {
        if copies.contains_key(&send.value) {
            continue;
        }
        let (certain, ..) = given.get(&send.value).copied().unwrap_or_default();
        if certain <= again.get(&send.value).copied().unwrap_or_default() {
            unfinished += 1;
        } else {
            found.add(
                "lost-retry",
                || json!({"v": send.value, "q": send.queue, "offset": send.offset}),
            );
        }
    }
    for (value, copies) in &copies {
        let (_, all, last) = given.get(value).copied().unwrap_or_default();
        if all <= MOST_TIMES {
            found.add("dead-too-early", || json!({"v": value, "given-back": all}));
        } else if *copies > last {
            found.add(
                "duplicate-dead",
                || json!({"v": value, "copies": copies, "given-back": last}),
            );
        }
    }
    let allowed: &[&str] = if settings.acked_may_be_lost() {
        &["lost-retry"]
    } else {
        &[]
    };
    let verdict = found
        .verdict(allowed)
        .with("dead-count", copies.len())
        .with("send-back-count", ops.send_backs.len())
        .with("unfinished-count", unfinished);
    match unfinished {
        0 => verdict,
        _ => verdict.at_least(Valid::Unknown),
    }
}
