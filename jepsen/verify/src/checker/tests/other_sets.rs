//! The other sets of a process whose one set has lost its disk.

use super::*;
use crate::checker::other_sets;

fn event(time_ms: u64, f: &str) -> FaultEvent {
    FaultEvent {
        time: time_ms * MS,
        f: f.to_owned(),
        targets: vec![0],
        detail: String::new(),
    }
}

#[test]
fn the_other_sets_must_serve_on() {
    let two = Settings {
        sets: 2,
        ..settings()
    };
    let mut ops = run();
    // Without the fault, refused sends say nothing.
    assert_eq!(other_sets::check(&ops, &two).valid, Valid::True);
    ops.faults = vec![
        event(1_000, "set-disk:leader"),
        event(2_000, "then-set-disk:leader"),
        event(3_000, "heal-set-disk:leader"),
    ];
    let refused = other_sets::check(&ops, &two);
    assert_eq!(refused.valid, Valid::False);
    assert!(refused.fields["not-served-count"].as_u64() > Some(0));
    let within = |s: &SendOp| (1_000 * MS..2_000 * MS).contains(&s.span.invoked);
    // Queue 1 belongs to the set without a disk.
    ops.sends
        .retain(|s| s.queue == 1 || s.outcome == OpOutcome::Ok || !within(s));
    assert_eq!(other_sets::check(&ops, &two).valid, Valid::True);
    ops.sends.retain(|s| s.queue == 1 || !within(s));
    assert_eq!(other_sets::check(&ops, &two).valid, Valid::Unknown);
}
