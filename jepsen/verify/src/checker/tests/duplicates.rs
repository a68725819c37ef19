//! Messages that are stored twice.

use super::*;
use crate::checker::duplicates;

#[test]
fn a_second_copy_is_found_in_any_queue() {
    let ops = run();
    let log = FinalLog::of(&ops);
    assert_eq!(duplicates::check(&ops, &log).valid, Valid::True);
    for queue in 0..QUEUES {
        let mut damaged = log.clone();
        let copy = log.at(0, 3).unwrap();
        damaged
            .queues
            .get_mut(&queue)
            .unwrap()
            .log
            .values
            .push(copy);
        let verdict = duplicates::check(&ops, &damaged);
        assert_eq!(verdict.valid, Valid::False);
        assert_eq!(verdict.fields["stored-twice-count"], 1);
    }
    assert_eq!(duplicates::check(&ops, &log.up_to(1)).valid, Valid::Unknown);
}
