use raftmq_store::Command;

use super::*;
use crate::environment::clock;

const LIMITS: Limits = Limits {
    waiting_bytes: 1 << 20,
    waiting_room: Duration::from_secs(60),
    ack_timeout: Duration::from_secs(1),
    max_entry: 1 << 20,
};

fn pending(only_term: Option<u64>, deadline: Instant) -> QueuedProposal {
    let proposal = Proposal {
        messages: Vec::new(),
        commands: vec![Command::TimerDone { keys: Vec::new() }],
        ack: None,
        only_term,
        deadline,
    };
    QueuedProposal::new(proposal, Box::new(|_| {}), &LIMITS)
}

fn errors(refused: Refused) -> Vec<ProposeError> {
    refused.into_iter().map(|(error, _)| error).collect()
}

#[test]
fn entries_that_are_refused_one_after_the_other_come_back_in_their_order() {
    let now = clock::now();
    let mut room = ProposalQueue::default();
    let admit = |room: &mut ProposalQueue| {
        assert!(
            room.admit(
                pending(None, now + Duration::from_secs(60)),
                &LIMITS,
                AckLevel::Majority
            )
            .is_none()
        );
    };
    let take = |room: &mut ProposalQueue| room.take_what_fits(&LIMITS, 1, now).proposals;
    admit(&mut room);
    admit(&mut room);
    let first = take(&mut room);
    admit(&mut room);
    admit(&mut room);
    let second = take(&mut room);
    admit(&mut room);
    assert!(room.take_back(first, now).is_empty());
    assert!(room.take_back(second, now).is_empty());
    let numbers: Vec<u64> = take(&mut room).iter().map(|p| p.number).collect();
    assert_eq!(numbers, [0, 1, 2, 3, 4]);
    assert_eq!(room.bytes, 0);
}

#[test]
fn a_closed_room_answers_at_once_what_another_takes_and_keeps_the_rest_until_it_expires() {
    let now = clock::now();
    let at = |s| now + Duration::from_secs(s);
    let mut room = ProposalQueue::default();
    let admit = |room: &mut ProposalQueue, only_term, wait| {
        let refused = room.admit(pending(only_term, at(wait)), &LIMITS, AckLevel::Majority);
        refused.map(|(error, _)| error)
    };
    assert_eq!(admit(&mut room, None, 9), None);
    assert_eq!(admit(&mut room, Some(7), 9), None);
    let (refused, more) = room.turn_away(None, now);
    assert_eq!(
        errors(refused),
        [ProposeError::WrongTerm],
        "the other waits"
    );
    assert!(!more);
    assert_eq!(admit(&mut room, Some(7), 9), Some(ProposeError::WrongTerm));
    assert_eq!(admit(&mut room, None, 3), None);
    assert!(
        room.must_wake(now),
        "the loop sleeps until the ninth second"
    );
    assert_eq!(admit(&mut room, None, 20), None);
    assert_eq!(errors(room.turn_away(None, at(2)).0), []);
    let refused = errors(room.turn_away(None, at(4)).0);
    assert_eq!(refused, [ProposeError::NoLeader], "out of order");
    assert_eq!(room.len(), 2);
    let leader = Member {
        node_id: 5,
        ..Member::default()
    };
    let elsewhere = ProposeError::NotLeader(leader.clone());
    let (refused, more) = room.turn_away(Some(&leader), at(4));
    assert_eq!(errors(refused), [elsewhere.clone(), elsewhere.clone()]);
    assert!(!more);
    assert_eq!(admit(&mut room, None, 9), Some(elsewhere));
    assert_eq!(room.bytes, 0);
}

#[test]
fn what_waited_beyond_its_deadline_is_not_stored() {
    let now = clock::now();
    let mut room = ProposalQueue::default();
    for deadline in [now, now + Duration::from_secs(60), now] {
        assert!(
            room.admit(pending(None, deadline), &LIMITS, AckLevel::Majority)
                .is_none()
        );
    }
    let taken = room.take_what_fits(&LIMITS, 1, now);
    // The last one was behind the one with time left, and went with it.
    assert_eq!((taken.late.len(), taken.proposals.len()), (1, 2));
    assert_eq!((room.bytes, room.len()), (0, 0));
}

#[test]
fn what_has_no_room_is_refused_and_nobody_else() {
    let far = clock::now() + Duration::from_secs(60);
    let limits = Limits {
        waiting_bytes: 3 * pending(None, far).size,
        ..LIMITS
    };
    let mut room = ProposalQueue::default();
    let mut admit = || {
        room.admit(pending(None, far), &limits, AckLevel::Majority)
            .map(|(e, _)| e)
    };
    assert_eq!([admit(), admit(), admit()], [None, None, None]);
    assert_eq!(admit(), Some(ProposeError::Busy));
    assert_eq!(room.stop().len(), 3);
    let after = room
        .admit(pending(None, far), &limits, AckLevel::Majority)
        .map(|(e, _)| e);
    assert_eq!(after, Some(ProposeError::Stopped));
}

#[test]
fn only_a_proposal_for_another_term_ends_an_entry() {
    let (now, mut queue) = (clock::now(), ProposalQueue::default());
    for term in [None, Some(7), None, Some(6), None] {
        let proposal = pending(term, now + Duration::from_secs(60));
        assert!(queue.admit(proposal, &LIMITS, AckLevel::Majority).is_none());
    }
    for expected in [(3, Some(7)), (1, Some(6)), (1, None)] {
        assert_eq!(queue.plan(true, now), NextEntry::Now);
        let taken = queue.take_what_fits(&LIMITS, 7, now);
        assert_eq!((taken.proposals.len(), taken.term), expected);
    }
}

#[test]
fn slow_commits_hold_no_asynchronous_send() {
    let (now, mut queue) = (clock::now(), ProposalQueue::default());
    let admit = |queue: &mut ProposalQueue, level| {
        let proposal = pending(None, now + Duration::from_secs(60));
        assert!(queue.admit(proposal, &LIMITS, level).is_none());
    };
    for ms in 1..5 {
        (0..64).for_each(|_| admit(&mut queue, AckLevel::Majority));
        queue.take_what_fits(&LIMITS, 1, now);
        (queue.batching(Awaits::Commit)).note_response(0, Duration::from_millis(ms), now);
    }
    assert!(matches!(queue.plan(true, now), NextEntry::At(_)));
    admit(&mut queue, AckLevel::Majority);
    assert!(!queue.must_wake(now));
    admit(&mut queue, AckLevel::Leader);
    assert!(queue.must_wake(now));
    assert_eq!(queue.plan(true, now), NextEntry::Now);
}

#[test]
fn no_proposal_follows_imported_messages_in_their_entry() {
    let (now, mut queue) = (clock::now(), ProposalQueue::default());
    let far = now + Duration::from_secs(60);
    let imported = pending(Some(7), far).with_foreign(crate::log::proposal::ForeignMessages {
        source: 0,
        messages: Default::default(),
    });
    for proposal in [imported, pending(None, far)] {
        assert!(queue.admit(proposal, &LIMITS, AckLevel::Majority).is_none());
    }
    assert_eq!(queue.take_what_fits(&LIMITS, 7, now).proposals.len(), 1);
}
