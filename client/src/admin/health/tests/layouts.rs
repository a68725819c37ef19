//! The findings that follow from a set's layout.

use raftmq_remoting::body::RaftWitness;

use super::*;

/// n0 on the host a leads, n1 on b follows, and the witness lists these replicas.
fn with_witness(addr: &str, listed: &[u64], settings: &[(&str, &str)]) -> RaftStatus {
    let mut set = set("s");
    set.voters.pop();
    set.replicas.pop();
    for (replica, addr) in set.replicas.iter_mut().zip(["a:1", "b:1"]) {
        (replica.peer_addr, replica.in_sync) = (addr.to_owned(), listed.contains(&replica.node_id));
        replica.settings = settings
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
    }
    set.configured_witness = Some(addr.to_owned());
    set.witness = Some(RaftWitness {
        node_id: 3,
        addr: addr.to_owned(),
        reachable: true,
        sync_state_set: listed.to_vec(),
        ..Default::default()
    });
    set
}

fn failures(set: RaftStatus) -> Vec<String> {
    found(&[set], Level::Fail, StoreState::default)
}

#[test]
fn two_votes_on_one_machine_are_a_warning() {
    assert!(notable(&[with_witness("c:2", &[1, 2], &[])]).is_empty());
    let mut set = with_witness("b:2", &[1, 2], &[]);
    assert!(
        notable(std::slice::from_ref(&set))
            .concat()
            .starts_with("Warn s: the loss of b stops writes")
    );
    set.replicas[0].peer_addr = "b:3".to_owned();
    assert!(notable(&[set]).is_empty(), "a trial on one machine");
    let mut set = with_witness("10.0.0.2:2", &[1, 2], &[]);
    set.replicas
        .iter_mut()
        .for_each(|one| one.peer_addr = "10.0.0.1:1".to_owned());
    assert!(notable(&[set]).concat().contains("moveReplica"));
}

#[test]
fn only_settings_that_apply_demand_two_copies() {
    let fails = |settings: &[_]| !failures(with_witness("c:2", &[1], settings)).is_empty();
    let (all, least) = (("allAckInSyncStateSet", "true"), ("minInSyncReplicas", "2"));
    assert!(fails(&[all]) && fails(&[least]));
    assert!(!fails(&[all, ("ackQuorum", "majority")]));
    assert!(!fails(&[least, ("brokerRole", "ASYNC_MASTER")]));
}

#[test]
fn a_promoted_standby_that_refuses_sends_is_a_failure_with_its_command() {
    let mut set = with_witness("c:2", &[1], &[("minInSyncReplicas", "2")]);
    (set.witness, set.voters, set.replicas[0].standby) = (None, vec![1], true);
    set.replicas.pop();
    let command = "-b s -k minInSyncReplicas -v 1";
    assert!(how_to_accept_one_copy(&set).unwrap().contains(command));
    assert!(failures(set).concat().contains(command));
}

#[test]
fn a_promoted_slave_has_the_level_of_its_former_master() {
    let mut set = with_witness("c:2", &[1], &[("minInSyncReplicas", "2")]);
    (set.witness, set.configured_witness, set.voters) = (None, None, vec![1]);
    set.replicas.pop();
    assert!(failures(set.clone()).is_empty());
    set.promised
        .insert("ackQuorum".to_owned(), "all".to_owned());
    assert!(failures(set).concat().contains("sends are refused"));
}
