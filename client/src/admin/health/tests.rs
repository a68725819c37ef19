mod copies;
mod layouts;
mod tiered;

use super::*;

/// Three voters on three machines; n0 leads.
fn set(name: &str) -> RaftStatus {
    let replica = |node_id| RaftReplica {
        node_id,
        name: format!("n{}", node_id - 1),
        peer_addr: format!("10.0.0.{node_id}:40911"),
        reachable: true,
        voter: true,
        in_sync: true,
        lag_messages: 0,
        lag_ms: 0,
        newest_version: 1,
        ..Default::default()
    };
    RaftStatus {
        set: name.into(),
        leader_id: 1,
        leader_name: "n0".into(),
        voters: vec![1, 2, 3],
        set_version: 1,
        replicas: (1..=3).map(replica).collect(),
        ..Default::default()
    }
}

/// The findings from a level on. `store` makes that of n0 in each set.
fn found(sets: &[RaftStatus], from: Level, store: impl Fn() -> StoreState) -> Vec<String> {
    let states = Vec::from_iter(sets.iter().map(|status| SetState {
        status,
        stores: [(1, store())].into(),
    }));
    let findings = judge(&states).into_iter().filter(|one| one.status >= from);
    Vec::from_iter(findings.map(|one| format!("{:?} {}", one.status, one.text)))
}

fn notable(sets: &[RaftStatus]) -> Vec<String> {
    found(sets, Level::Note, StoreState::default)
}

#[test]
fn a_sick_leader_is_named_instead_of_the_peers_that_it_cannot_reach() {
    let mut status = set("s");
    status.answered_by = "n0".into();
    (status.replicas[1].reachable, status.replicas[2].lag_ms) = (false, 9_000);
    let found = |responding: &[u64], uncommitted_ms| {
        let mut view = Sickness::default();
        (view.reasons, view.uncommitted_ms) = ([(1, "why".into())].into(), uncommitted_ms);
        let views = responding
            .iter()
            .map(|id| (*id, Sickness::from_table(&view.to_table())));
        let all = judge_with_sickness(
            &[SetState {
                status: &status,
                stores: [].into(),
            }],
            &[views.collect()],
        );
        Vec::from_iter(
            all.into_iter()
                .filter(Finding::is_wrong)
                .map(|one| format!("{:?} {}", one.status, one.text)),
        )
    };
    let sick = "Warn n0 of s on 10.0.0.1 is sick: why";
    assert_eq!(found(&[1, 2, 3], 4_999), [sick]);
    assert_eq!(
        found(&[1, 2, 3], 5_000),
        [
            sick,
            "Fail s: sends fail, because an entry has been uncommitted for 5 s"
        ]
    );
    assert!(found(&[1, 3], 0).contains(&"Warn n1 of s is unreachable".to_owned()));
}

#[test]
fn a_sick_voter_is_no_spare_one_and_no_leader_of_a_later_term() {
    let (mut status, mut view) = (set("s"), Sickness::default());
    assert_eq!(spare_healthy_voters(&status, &[]), Some(1));
    view.reasons = [(1, "why".into())].into();
    assert_eq!(
        spare_healthy_voters(&status, std::slice::from_ref(&view)),
        Some(0)
    );
    (status.term, status.replicas[2].lag_ms) = (status.replicas[0].term + 1, 9_000);
    let state = SetState {
        status: &status,
        stores: [].into(),
    };
    let all = judge_with_sickness(&[state], &[[(2, view)].into()]);
    let wrong = Vec::from_iter(
        all.into_iter()
            .filter(Finding::is_wrong)
            .map(|one| one.code),
    );
    assert_eq!(wrong, ["noLeader", "replicaSick"]);
}

#[test]
fn a_cut_link_is_a_warning_although_all_replicas_are_in_sync() {
    let (status, mut view) = (set("s"), Sickness::default());
    view.cut_link = Some([3, 2]);
    let state = SetState {
        status: &status,
        stores: [].into(),
    };
    let all = judge_with_sickness(
        &[state],
        &[[(1, Sickness::from_table(&view.to_table()))].into()],
    );
    let wrong = Vec::from_iter(
        all.into_iter()
            .filter(Finding::is_wrong)
            .map(|one| one.text),
    );
    assert_eq!(wrong, ["s: the network between n1 and n2 is cut"]);
}

#[test]
fn a_healthy_set_is_all_ok() {
    assert_eq!(
        found(&[set("s")], Level::Ok, StoreState::default),
        [
            "Ok s: 3 of 3 voters reachable; one of them may fail",
            "Ok n0 leads s",
            "Ok n1 of s is in sync",
            "Ok n2 of s is in sync",
            "Ok s: all replicas run one version"
        ]
    );
}

#[test]
fn a_dead_machine_is_one_line_for_all_its_sets() {
    let mut sets = ["a", "b", "c"].map(set);
    sets.iter_mut()
        .for_each(|set| set.replicas[2].reachable = false);
    assert_eq!(
        notable(&sets),
        [
            "Warn a, b, c: 2 of 3 voters reachable; one more failure stops writes",
            "Warn n2 of a, b, c is unreachable"
        ]
    );
    // The same name on another host is another machine.
    sets[2].replicas[2].peer_addr = "10.0.0.9:40911".into();
    assert_eq!(
        notable(&sets)[1..],
        [
            "Warn n2 of a, b is unreachable",
            "Warn n2 of c is unreachable"
        ]
    );
}

#[test]
fn a_leader_without_a_reachable_majority_is_a_failure() {
    let mut sets = [set("s")];
    sets[0].replicas[1..]
        .iter_mut()
        .for_each(|one| one.reachable = false);
    assert_eq!(
        notable(&sets)[0],
        "Fail s: 1 of 3 voters reachable; no majority is reachable and nothing can be written"
    );
    assert_eq!(spare_voters(&sets[0]), None);
}

#[test]
fn a_set_without_a_leader_has_no_failure_to_spare() {
    let mut sets = [set("s")];
    sets[0].replicas[0].reachable = false;
    sets[0].leader_id = 0;
    assert_eq!(
        notable(&sets),
        [
            "Warn s: 2 of 3 voters reachable",
            "Fail s: no leader, nothing can be written",
            "Warn n0 of s is unreachable"
        ]
    );
    assert_eq!(spare_voters(&sets[0]), None);
}

#[test]
fn a_replica_lags_from_five_seconds_on() {
    let mut sets = [set("s")];
    (sets[0].replicas[1].lag_ms, sets[0].replicas[2].lag_ms) = (5_001, 5_000);
    sets[0].replicas[1].lag_messages = 70;
    assert_eq!(
        notable(&sets),
        ["Warn n1 of s has a lag of 5001 ms (70 messages)"]
    );
}

#[test]
fn restrictions_and_versions_are_named() {
    let mut sets = [set("s")];
    sets[0].replicas[1].in_sync = false;
    sets[0].replicas[2].restriction = "its log is damaged".into();
    sets[0].replicas[2].newest_version = 0;
    assert_eq!(
        notable(&sets),
        [
            "Note n1 of s is not in sync: it is catching up, or too slow",
            "Warn n2 of s may neither vote nor lead: its log is damaged",
            "Warn s: the replicas run different versions; older: n2"
        ]
    );
    sets[0] = RaftStatus {
        set_version: 0,
        ..set("s")
    };
    let note = "Note s: its version can be raised to 1 (mqadmin finalizeUpgrade)";
    assert_eq!(notable(&sets), [note]);
    assert_eq!(serde_json::to_string(&Level::Note).unwrap(), r#""OK""#);
}

#[test]
fn a_wrong_number_of_voters_comes_with_its_fix() {
    let of = |voters: u64, members: usize, wanted_voters| {
        let mut set = set("s");
        set.replicas.truncate(members);
        (set.voters, set.wanted_voters) = ((1..=voters).collect(), wanted_voters);
        notable(&[set]).join("\n")
    };
    let one = "Warn s: 1 voter instead of 3: a message is safe on one disk only;";
    let command = "`mqadmin updateBrokerConfig -b s -k raftReplicas -v";
    let even = "Warn s: 2 voters survive no more failures than 1: add one or remove one";
    assert_eq!(of(1, 3, 0), format!("{one} {command} 3`"));
    assert_eq!(
        of(1, 2, 0),
        format!("{one} {command} 3`, and start 1 more replica")
    );
    assert_eq!(
        of(1, 3, 3),
        format!("{one} the learners become voters when they have caught up")
    );
    assert_eq!(of(2, 2, 0), even);
    assert_eq!(
        of(2, 2, 3),
        format!(
            "{even}\nWarn s: 2 voters instead of 3: start 1 more replica, or, if 2 will do, {command} 2`"
        )
    );
    for (voters, members, wanted) in [(1, 1, 0), (1, 3, 1), (3, 3, 3)] {
        assert_eq!(of(voters, members, wanted), "");
    }
}

#[test]
fn damage_is_worse_where_no_replica_can_repair_it() {
    let damaged = || StoreState {
        damaged_ranges: Some(2),
        ..Default::default()
    };
    let mut alone = set("b");
    alone.voters.truncate(1);
    alone.replicas.truncate(1);
    assert_eq!(
        found(&[set("a"), alone], Level::Note, damaged),
        [
            "Warn the log of n0 of a has 2 damaged ranges: another replica repairs that",
            "Fail the log of n0 of b has 2 damaged ranges: messages there cannot be read"
        ]
    );
}

#[test]
fn a_disk_is_one_line_for_all_its_sets() {
    let of = |used: f64, is_full, full_in_ms| {
        let store = || StoreState {
            damaged_ranges: Some(0),
            used_percent: Some(used),
            clean_percent: Some(85.0),
            is_full,
            full_in_ms,
            ..StoreState::default()
        };
        found(&[set("a"), set("b")], Level::Note, store).join("\n")
    };
    let disk = "the disk of n0 of a, b is";
    assert_eq!(of(46.9, false, Some(FULL_SOON_MS)), "");
    assert_eq!(
        of(46.9, false, Some(7_200_000)),
        format!("Warn {disk} 47 % full, and will be full in 2 h")
    );
    assert!(of(85.0, false, None).starts_with(&format!("Warn {disk} 85 % full: its oldest")));
    assert_eq!(
        of(96.0, true, None),
        format!("Fail {disk} 96 % full: new messages are refused")
    );
}

#[test]
fn a_pair_is_healthy_and_hears_of_a_third_replica() {
    let mut pair = set("s");
    pair.replicas.truncate(2);
    pair.voters = vec![1];
    let slave = &mut pair.replicas[1];
    (slave.voter, slave.slave, slave.broker_id) = (false, true, 1);
    assert_eq!(
        notable(&[pair]),
        [
            "Note s: a master and its slave; a third replica would give it automatic fail-over: start another slave, with brokerId=2"
        ]
    );
}
