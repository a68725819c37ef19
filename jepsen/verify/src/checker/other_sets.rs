//! While the disk of one set's replica is broken, the same process serves its other sets as before: each send to them
//! succeeds. Without such a fault this is valid.

use serde_json::json;

use super::verdict::{Anomalies, Valid, Verdict};
use crate::ops::{OpOutcome, Ops};
use crate::settings::Settings;

/// The fault. It breaks the disk of the last set.
pub const FAULT: &str = "set-disk";

/// The times from the failure of the disk until the process is ended for its repair.
fn broken(ops: &Ops) -> Vec<(u64, u64)> {
    let mut times = Vec::new();
    let mut from = None;
    for event in &ops.faults {
        if event.f.starts_with(FAULT) {
            from = Some(event.time);
        } else if event.f.starts_with(&format!("then-{FAULT}"))
            && let Some(from) = from.take()
        {
            times.push((from, event.time));
        }
    }
    times
}

/// See the module's text.
pub fn check(ops: &Ops, settings: &Settings) -> Verdict {
    let (times, sets) = (
        broken(ops),
        u32::try_from(settings.sets).unwrap_or(1).max(1),
    );
    let during = |at: u64| {
        times
            .iter()
            .any(|(from, until)| (*from..*until).contains(&at))
    };
    let (mut found, mut served) = (Anomalies::default(), 0_u64);
    let others = ops.sends.iter().filter(|s| s.queue % sets != sets - 1);
    for send in others.filter(|s| during(s.span.invoked)) {
        match send.outcome {
            OpOutcome::Ok => served += 1,
            OpOutcome::Fail | OpOutcome::Info => found.add(
                "not-served",
                || json!({"q": send.queue, "v": send.value, "ms": send.span.invoked / 1_000_000}),
            ),
        }
    }
    let verdict = found.verdict(&[]).with("served-count", served);
    match served {
        0 if !times.is_empty() => verdict.at_least(Valid::Unknown),
        _ => verdict,
    }
}
