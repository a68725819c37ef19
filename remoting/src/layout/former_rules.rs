//! Compares the layout with the predicates that it replaces, for every membership of up to five members.

use std::collections::BTreeMap;

use super::*;

/// Old voter, new voter, slave, standby, witness.
type Flags = [bool; 5];

fn memberships() -> Vec<Vec<Flags>> {
    let kinds = (0..32).map(|bits| std::array::from_fn(|bit| bits >> bit & 1 == 1));
    let kinds = Vec::from_iter(kinds.filter(|f: &Flags| {
        f[2..].iter().filter(|on| **on).count() <= 1 && (!f[4] || f[0] || f[1])
    }));
    let (mut all, mut last) = (Vec::new(), vec![Vec::new()]);
    for _ in 0..5 {
        let grow = |one: &Vec<Flags>| {
            Vec::from_iter(
                kinds
                    .iter()
                    .filter(|f| one.last() <= Some(f))
                    .map(|f| [&one[..], &[*f]].concat()),
            )
        };
        last = last.iter().flat_map(grow).collect();
        all.extend(last.clone());
    }
    let has_replica = |one: &[Flags], half: usize| one.iter().any(|f| f[half] && !f[4]);
    all.retain(|one| {
        has_replica(one, 0) && has_replica(one, 1) && one.iter().filter(|f| f[4]).count() <= 1
    });
    all
}

#[test]
fn every_difference_has_a_name() {
    let mut differences: BTreeMap<String, usize> = BTreeMap::new();
    for members in memberships() {
        let ids = |test: fn(&Flags) -> bool| {
            BTreeSet::from_iter(
                (0..)
                    .zip(&members)
                    .filter(|(_, f)| test(f))
                    .map(|(id, _)| id),
            )
        };
        let halves: [BTreeSet<u64>; 2] = [ids(|f| f[0]), ids(|f| f[1])];
        let (voters, replicas, witness) = (
            ids(|f| (f[0] || f[1]) && !f[4]),
            ids(|f| !f[4]),
            ids(|f| f[4]).pop_first(),
        );
        let (slaves, standbys, is_joint) = (ids(|f| f[2]), ids(|f| f[3]), halves[0] != halves[1]);
        // Admission refuses the first. A witness is added with the second voter, and leaves with it or for the third.
        let has_two =
            |half: &BTreeSet<u64>| witness.is_none_or(|id| !half.contains(&id) || half.len() == 3);
        if !slaves.is_empty() && !standbys.is_empty() || !halves.iter().all(has_two) {
            continue;
        }
        let listed = replicas.iter().map(|id| ListedReplica {
            node_id: *id,
            peer_addr: "",
            votes: voters.contains(id),
            slave: slaves.contains(id),
            standby: standbys.contains(id),
        });
        let layout =
            Layout::new(listed, witness.map(|id| (id, ""))).with_joint(is_joint.then_some(&halves));
        let shape = match (is_joint, witness) {
            (true, _) => "joint",
            (_, Some(_)) => "witness",
            _ if voters.len() == 1 => "one voter",
            _ => "voters",
        };
        let mut same = |rule: &str, is_same: bool| {
            if !is_same {
                *differences.entry(format!("{rule}: {shape}")).or_default() += 1;
            }
        };
        let is_pair = voters.len() == 1 && replicas.len() > 1 && !slaves.is_empty();
        let copies = if is_pair { &replicas } else { &voters };
        same("pair", is_pair == layout.is_pair());
        same(
            "survey's pair",
            (voters.len() == 1 && !slaves.is_empty()) == layout.is_pair(),
        );
        same("copies", copies.iter().eq(layout.copies().ids()));
        same(
            "check's copies",
            voters.len() + usize::from(is_pair) == layout.copies().size(),
        );
        for up in 0..1 << members.len() {
            let is_up = |id: u64| up >> id & 1 == 1;
            let most =
                |of: &BTreeSet<u64>| of.iter().filter(|id| is_up(**id)).count() > of.len() / 2;
            let right = layout.voters().has_majority(is_up);
            same("lease and quarantine", halves.iter().all(most) == right);
            same(
                "clocks, eviction and check",
                most(&(&halves[0] | &halves[1])) == right,
            );
            same("survey, campaign and pace", most(&voters) == right);
            same(
                "bucket and disks",
                most(copies) == layout.copies().has_majority(is_up),
            );
            for id in &voters {
                same(
                    "removal",
                    most(&(&voters - &[*id].into()))
                        == layout.voters_without(*id).has_majority(is_up),
                );
            }
        }
        for ack in [AckLevel::Leader, AckLevel::Majority, AckLevel::All] {
            for bits in 0..8 {
                let [second, min, expects] = std::array::from_fn(|bit| bits >> bit & 1 == 1);
                let rule = layout.send_rule(Guarantees {
                    ack,
                    needs_second_copy: second,
                    min_in_sync: 1 + usize::from(min),
                    expects_witness: expects,
                });
                let (alone, has_witness) = (voters.len() == 1, witness.is_some());
                let more = is_pair
                    || (alone || has_witness) && second
                    || (alone && expects || has_witness) && min;
                let level = if ack == AckLevel::Majority && more {
                    AckLevel::All
                } else {
                    ack
                };
                same("level", level == rule.level);
                let needed = if ack == AckLevel::All && (copies.len() > 1 || !second) {
                    copies.len()
                } else {
                    2
                };
                same(
                    "needed copies",
                    level != AckLevel::All || needed == rule.copies,
                );
                same(
                    "status",
                    (ack == AckLevel::All || ack == AckLevel::Majority && is_pair)
                        == (level == AckLevel::All),
                );
                let (reported, needs_two) = (
                    second && ack != AckLevel::Leader,
                    rule.copies.max(rule.refused_below) > 1,
                );
                same(
                    "check beside a witness",
                    !has_witness || (reported || ack == AckLevel::All || min) == needs_two,
                );
                same(
                    "check of a lone voter",
                    !alone || is_pair || reported == needs_two,
                );
            }
        }
    }
    assert_eq!(
        Vec::from_iter(differences.keys()),
        [
            // It counted minInSyncReplicas with ASYNC_MASTER.
            "check beside a witness: joint",
            "check beside a witness: witness",
            // It overlooked minInSyncReplicas.
            "check of a lone voter: one voter",
            // It counted one slave of several, without effect.
            "check's copies: one voter",
            // They do not know the halves. An eviction waits for the end of a change.
            "clocks, eviction and check: joint",
            // It showed the leader's list of replicas in sync only for a pair.
            "status: joint",
            "status: one voter",
            "status: witness",
            // A promoted slave without other members, without effect.
            "survey's pair: one voter",
            "survey, campaign and pace: joint",
            // A replica and the witness that lists it could be replaced although they can elect.
            "survey, campaign and pace: witness",
        ]
    );
}
