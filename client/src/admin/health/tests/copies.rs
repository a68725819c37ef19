use super::*;

/// A set whose logs begin at these positions. All but the first position lack messages.
fn with_starts(starts: [i64; 3]) -> [RaftStatus; 1] {
    let mut status = set("s");
    for (replica, start) in status.replicas.iter_mut().zip(starts) {
        (replica.log_start, replica.applied_position) = (start, 900);
        replica.lacks_oldest_messages = start > 0;
    }
    [status]
}

#[test]
fn a_leader_that_lacks_messages_is_a_failure_only_while_nobody_serves_them() {
    let mut sets = with_starts([500, 500, 0]);
    let found = notable(&sets);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].starts_with("Warn n0 of s lacks the oldest messages"));
    assert!(found[0].contains("on n2)"), "{found:?}");
    sets[0].replicas[2].reachable = false;
    let failures = super::found(&sets, Level::Fail, StoreState::default);
    assert_eq!(failures.len(), 1, "{failures:?}");
    assert!(failures[0].contains("start n2"), "{failures:?}");
}

#[test]
fn messages_that_no_replica_has_any_more_are_no_finding() {
    let mut sets = with_starts([500, 500, 500]);
    assert_eq!(notable(&sets), [""; 0]);
    // A new replica has no messages yet, wherever its log begins.
    let new = &mut sets[0].replicas[2];
    (new.log_start, new.applied_position) = (0, 0);
    assert_eq!(notable(&sets), [""; 0]);
}

#[test]
fn only_replicas_that_report_a_setting_are_compared() {
    let mut sets = [set("s")];
    let has = |value: &str| [("flushDiskType".to_owned(), value.to_owned())].into();
    sets[0].replicas[0].settings = has("SYNC_FLUSH");
    sets[0].promised = has("SYNC_FLUSH");
    assert_eq!(notable(&sets), [""; 0]);
    sets[0].replicas[2].settings = has("ASYNC_FLUSH");
    assert_eq!(
        notable(&sets),
        [
            "Warn s: the replicas differ in flushDiskType (ASYNC_FLUSH on n2; SYNC_FLUSH on n0), and SYNC_FLUSH holds for \
             the whole set: give all their files one value"
        ]
    );
}
