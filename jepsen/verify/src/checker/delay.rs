//! Delayed messages and timers: none comes early, none is lost, and none that was recalled comes. A consumer cannot see
//! a message before it is there, so a message that arrives early was early.

use std::collections::HashMap;

use serde_json::json;

use super::final_log::FinalLog;
use super::verdict::{Anomalies, Valid, Verdict};
use crate::ops::{OpOutcome, Ops};
use crate::settings::Settings;

/// Difference that clocks of one machine may show, ms.
pub const SKEW_MS: u64 = 20;

/// See the module's text.
pub fn check(ops: &Ops, log: &FinalLog, settings: &Settings) -> Verdict {
    // When each message arrived first, and whether only a final read had it. Final reads see all messages late.
    let mut arrived: HashMap<u64, (u64, bool)> = HashMap::new();
    for poll in &ops.polls {
        for (_, value) in ops.found(poll) {
            let this = (poll.span.completed, poll.last);
            let first = arrived.entry(*value).or_insert(this);
            *first = this.min(*first);
        }
    }
    let mut found = Anomalies::default();
    let is_complete = log.is_complete(&ops.queues());
    let external = settings.external.as_ref();
    let precision_ms = external.map_or(0, |run| run.timer_precision_ms);
    // The due time of a timer is one of the set's clock, which may differ from a client's on another machine.
    let has_own_clock = external.is_none() || settings.workload != "timer";
    let skew_ms = SKEW_MS + external.map_or(0, |run| run.clock_error_ms);
    let (mut delivered, mut latest_ms, mut late) = (0_u64, 0_u64, Vec::new());
    for send in ops.sends.iter().filter(|s| s.delay_ms > 0) {
        let Some((arrived, at_last)) = arrived.get(&send.value) else {
            if send.outcome == OpOutcome::Ok && is_complete {
                found.add(
                    "lost",
                    || json!({"v": send.value, "delay-ms": send.delay_ms}),
                );
            }
            continue;
        };
        delivered += 1;
        let waited = arrived.saturating_sub(send.span.invoked) / 1_000_000;
        if has_own_clock && waited + skew_ms < u64::from(send.delay_ms) {
            found.add(
                "early",
                || json!({"v": send.value, "delay-ms": send.delay_ms, "waited-ms": waited}),
            );
        }
        if send.outcome == OpOutcome::Ok && !at_last {
            let due = send.span.completed / 1_000_000 + u64::from(send.delay_ms);
            let by = (arrived / 1_000_000).saturating_sub(due);
            latest_ms = latest_ms.max(by);
            late.push(by);
        }
    }
    for recall in ops.recalls.iter().filter(|r| r.outcome == OpOutcome::Ok) {
        if arrived.contains_key(&recall.value) {
            found.add("recalled-and-delivered", || json!({"v": recall.value}));
        }
    }
    // Timers that wait during the whole run are in the queue after those of the topic.
    let pending = log.queues.get(&settings.queues);
    for value in pending.iter().flat_map(|queue| &queue.log.values) {
        found.add("early", || json!({"pending": value}));
    }
    // A timer that two polls returned counts once.
    let stored: HashMap<u64, i64> = ops.timers_late.iter().copied().collect();
    let is_early = |late_ms: i64| late_ms.saturating_add_unsigned(precision_ms) < 0;
    for (value, late_ms) in stored.iter().filter(|(_, late_ms)| is_early(**late_ms)) {
        found.add("stored-early", || json!({"v": value, "early-ms": -late_ms}));
    }
    let mut stored: Vec<i64> = stored.into_values().collect();
    stored.sort_unstable();
    let stored_late = |percent: usize| {
        let rank = (stored.len() * percent).div_ceil(100).max(1);
        stored.get(rank - 1).copied()
    };
    late.sort_unstable();
    let median = late.get(late.len() / 2).copied().unwrap_or(0);
    let mut allowed = Vec::new();
    if settings.clocks_lie() {
        // With wrong clocks a broker cannot know the time.
        allowed.extend(["early", "stored-early"]);
    }
    if settings.acked_may_be_lost() {
        allowed.push("lost");
    }
    let verdict = found
        .verdict(&allowed)
        .with("delivered-count", delivered)
        .with("late-ms-median", median)
        .with("late-ms-max", latest_ms)
        .with("recalled-count", ops.recalls.len())
        .with("stored-late-ms-median", stored_late(50))
        .with("stored-late-ms-99", stored_late(99))
        .with("stored-late-ms-max", stored_late(100));
    if is_complete {
        verdict
    } else {
        verdict.at_least(Valid::Unknown)
    }
}
