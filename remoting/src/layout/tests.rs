use super::*;
use AckLevel::{All, Leader, Majority};

/// Each word is a member with its host: v voter, p promoted standby, w witness, s slave, b standby, l learner.
fn layout(text: &str) -> Layout<'_> {
    let members = (1..)
        .zip(text.split(' '))
        .map(|(id, word)| (id, word.split_at(1)));
    let replicas = members.clone().filter(|(_, (kind, _))| *kind != "w");
    let replicas = replicas.map(|(node_id, (kind, peer_addr))| ListedReplica {
        node_id,
        peer_addr,
        votes: "vp".contains(kind),
        slave: kind == "s",
        standby: "pb".contains(kind),
    });
    let witness = members.clone().find(|(_, (kind, _))| *kind == "w");
    Layout::new(replicas, witness.map(|(id, (_, addr))| (id, addr)))
}

#[test]
fn votes_and_copies_of_each_layout() {
    for (text, voters, copies) in [
        ("v v v l b", &[1, 2, 3][..], &[1, 2, 3][..]),
        ("v v w b", &[1, 2, 3], &[1, 2]),
        ("v s l", &[1], &[1, 2, 3]),
        ("v v v s", &[1, 2, 3], &[1, 2, 3]),
        ("p l", &[1], &[1]),
    ] {
        assert_eq!(layout(text).voters().ids(), voters, "{text}");
        assert_eq!(layout(text).copies().ids(), copies, "{text}");
    }
    assert_eq!(layout("v v w b").voters_without(2).ids(), [1]);
    assert_eq!(layout("v v w b").voters_without(4).ids(), [1, 2, 3]);
}

#[test]
fn a_joint_membership_needs_both_halves() {
    let halves = [[1, 2, 3].into(), [1, 4, 5].into()];
    let voters = layout("v v v v v").with_joint(Some(&halves)).voters();
    assert!(!voters.has_majority(|id| id <= 3));
    assert_eq!(voters.spare(|_| true), Some(1));
    assert_eq!(voters.reached(Some), Some(2));
}

#[test]
fn the_copies_that_a_send_needs() {
    for (text, ack, needs_second_copy, min_in_sync, expected) in [
        ("v", Majority, false, 1, (Majority, 1, 1)),
        ("v", Majority, true, 1, (All, 2, 1)),
        ("v s", Leader, true, 2, (Leader, 1, 1)),
        ("v s s", Majority, false, 1, (All, 2, 1)),
        ("v v v", Majority, true, 3, (Majority, 2, 1)),
        ("v v v b", All, false, 2, (All, 3, 2)),
        ("v v w", Majority, false, 1, (Majority, 1, 1)),
        ("v v w", Majority, false, 2, (All, 2, 2)),
        ("p", Majority, false, 2, (All, 2, 2)),
        ("p", All, false, 1, (All, 1, 1)),
    ] {
        let rule = layout(text).send_rule(Guarantees {
            ack,
            needs_second_copy,
            min_in_sync,
            expects_witness: true,
        });
        assert_eq!(
            (rule.level, rule.copies, rule.refused_below),
            expected,
            "{text} {ack:?}"
        );
    }
}

#[test]
fn the_machines_whose_loss_stops_a_set() {
    for (text, expected) in [
        ("vA:1 vB:1 wC:2", &[][..]),
        ("vA:1 vB:1 wB:2 bD:1", &["B"]),
        ("vA:1 vA:2 vB:1 vB:2 vC:1", &[]),
        ("vA:1 sB:1", &["A"]),
    ] {
        assert_eq!(
            Vec::from_iter(layout(text).critical_machines()),
            expected,
            "{text}"
        );
    }
}
