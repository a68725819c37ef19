//! Histories of a pair whose slave was promoted.

use super::*;
use crate::checker::offset_jumps;

const JUMP: i64 = 62_000_000_000_000 - KEPT;
/// The promoted slave had so many messages in each queue.
const KEPT: i64 = 20;

fn promoted() -> (Ops, Settings) {
    let mut ops = run();
    let jump = |offset: &mut i64| *offset += JUMP * i64::from(*offset >= KEPT);
    ops.messages.iter_mut().for_each(|(offset, _)| jump(offset));
    ops.sends.iter_mut().for_each(|send| jump(&mut send.offset));
    for poll in &mut ops.polls {
        jump(&mut poll.from);
        jump(&mut poll.next);
    }
    let settings = Settings {
        slaves: 1,
        faults: vec!["lose-master".to_owned()],
        ..settings()
    };
    (ops, settings)
}

#[test]
fn a_consumer_of_the_lost_messages_must_get_the_first_new_one() {
    for (first, valid) in [(KEPT, Valid::True), (KEPT + 3, Valid::False)] {
        let (mut ops, settings) = promoted();
        let mut all = ops
            .polls
            .iter()
            .filter(|p| p.last && p.queue == 0)
            .flat_map(|p| ops.found(p));
        let message = *all.find(|(offset, _)| *offset == first + JUMP).unwrap();
        poll(&mut ops, 99, 0, &[message], KEPT + 3, 9_000 * MS);
        offset_jumps::close(&mut ops);
        let named = judge(&ops, &settings);
        assert_eq!(named["log-linear"].valid, valid, "{first}");
        assert_eq!(named["total-queue"].valid, Valid::True);
    }
}

#[test]
fn only_an_async_master_may_lose_acknowledged_messages_with_its_disk_or_its_power() {
    let may_lose = |ack, fault: &str| {
        let settings = Settings {
            ack,
            flush: FlushMode::Async,
            faults: vec![fault.to_owned()],
            ..promoted().1
        };
        settings.acked_may_be_lost()
    };
    for fault in ["lose-master", "depose-master", "power:leader"] {
        assert!(!may_lose(AckLevel::Sync, fault) && may_lose(AckLevel::Async, fault));
    }
    for fault in ["kill:all", "swap-master", "power:follower"] {
        assert!(!may_lose(AckLevel::Async, fault));
    }
    assert!(may_lose(AckLevel::Sync, "power:all"));
}
