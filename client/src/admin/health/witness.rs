//! Findings about a set's witness, and the replicas that it has recorded as in sync.

use raftmq_remoting::body::RaftStatus;

use super::{Finding, IT, Level};

/// Three voters need no witness.
fn missing(set: &RaftStatus) -> Option<Finding> {
    let addr = set.configured_witness.as_ref()?;
    let text = format!(
        "{IT}: the witness at {addr} is no member yet, so the set cannot fail over. It is added when it runs and two replicas are \
         in sync. If that is so, the leader's log has the reason"
    );
    let finding = Finding::new(Level::Warn, "witness", text).code("witnessMissing");
    (set.voters.len() < 3).then(|| finding.arg("addr", addr))
}

/// The files of controller mode name no replica, so a new machine cannot say which one it replaces. The operator has to.
fn replaced(set: &RaftStatus) -> Option<Finding> {
    set.configured_witness
        .as_ref()
        .filter(|_| set.leader_id != 0)?;
    let replicas = || set.replicas.iter().filter(|one| !one.standby);
    let gone = replicas().find(|one| !one.reachable)?;
    // A replica with the same name replaces it automatically.
    let others = replicas().filter(|one| one.reachable && one.name != gone.name);
    (others.count() >= set.voters.len().max(2)).then(|| {
        let command = format!("mqadmin removeReplica -b {} -r {}", set.set, gone.node_id);
        let text = format!(
            "{IT}: if another machine has replaced {} for good, remove it: `{command}`",
            gone.name
        );
        let finding = Finding::new(Level::Warn, "replica", text).code("replicaReplaced");
        finding.arg("gone", &gone.name).arg("command", command)
    })
}

/// Empty for a set without a witness.
pub(super) fn of_set(set: &RaftStatus) -> Vec<Finding> {
    of_witness(set).into_iter().chain(replaced(set)).collect()
}

fn of_witness(set: &RaftStatus) -> Vec<Finding> {
    let Some(witness) = &set.witness else {
        return Vec::from_iter(missing(set));
    };
    let addr = &witness.addr;
    if !witness.reachable {
        let text = format!(
            "{IT}: the witness at {addr} cannot vote ({}): repair or start it. An empty one replaces it only while both \
             replicas run",
            witness.error
        );
        let finding = Finding::new(Level::Warn, "witness", text).code("witnessGone");
        return vec![finding.arg("addr", addr)];
    }
    let text = format!("{IT}: the witness at {addr} is reachable");
    let mut all = vec![Finding::new(Level::Ok, "witness", text)];
    if let Some(new) = set.configured_witness.as_ref().filter(|new| *new != addr) {
        let text = format!(
            "{IT}: the settings name the witness at {new}, and the set still uses the one at {addr}. It moves while the new one \
             runs and both replicas are in sync, once you stop the old one or set raftWitness with mqadmin updateBrokerConfig"
        );
        let finding = Finding::new(Level::Warn, "witness", text).code("witnessMoved");
        all.push(finding.arg("addr", addr).arg("new", new));
    }
    let mut replicas = set.replicas.iter();
    let Some(only) = replicas.find(|one| witness.sync_state_set == [one.node_id]) else {
        return all;
    };
    let name = &only.name;
    let (level, code, text) = match set.leader_id {
        0 if !only.reachable && !witness.has_leader => (
            Level::Fail,
            "waitsForReplica",
            format!(
                "only {name} has all acknowledged messages, so the set waits for it: start {name}. If it is lost for good, \
                 `mqstore recover-alone --accept-data-loss` goes on without these messages"
            ),
        ),
        id if id == only.node_id && set.send_rule().copies > 1 => (
            Level::Fail,
            "twoCopiesDemanded",
            format!(
                "only {name} is in sync, and inSyncReplicas, minInSyncReplicas or ackQuorum demands two copies: no send gets \
                 SEND_OK until the other replica is in sync"
            ),
        ),
        id if id == only.node_id => (
            Level::Warn,
            "singleCopy",
            format!(
                "new messages are on one disk only, that of {name}, until the other replica is in sync"
            ),
        ),
        _ => return all,
    };
    let finding = Finding::new(level, "witness", format!("{IT}: {text}"));
    all.push(finding.code(code).arg("only", name));
    all
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{RaftReplica, RaftWitness};

    use super::super::{SetState, judge};
    use super::*;

    /// The codes of what is wrong with replicas 1 and 2, of which `up` run.
    fn wrong(leader_id: u64, up: &[u64], recorded: Option<&[u64]>) -> Vec<&'static str> {
        let replica = |node_id| RaftReplica {
            node_id,
            name: format!("n{node_id}"),
            reachable: up.contains(&node_id),
            voter: true,
            in_sync: true,
            ..Default::default()
        };
        let status = &RaftStatus {
            leader_id,
            voters: vec![1, 2],
            replicas: vec![replica(1), replica(2)],
            witness: Some(RaftWitness {
                node_id: 3,
                reachable: recorded.is_some(),
                sync_state_set: recorded.unwrap_or_default().to_vec(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let stores = Default::default();
        let findings = judge(&[SetState { status, stores }]).into_iter();
        findings.filter(Finding::is_wrong).map(|f| f.code).collect()
    }

    #[test]
    fn two_replicas_and_a_witness_are_healthy_only_while_all_three_take_part() {
        assert_eq!(wrong(1, &[1, 2], Some(&[1, 2])), [""; 0]);
        assert_eq!(wrong(1, &[1, 2], Some(&[1])), ["singleCopy"]);
        assert_eq!(wrong(1, &[1, 2], None), ["votersDown", "witnessGone"]);
        assert!(wrong(0, &[2], Some(&[1])).contains(&"waitsForReplica"));
    }

    #[test]
    fn another_witness_in_the_settings_and_a_missing_second_copy_are_reported() {
        let set = RaftStatus {
            leader_id: 1,
            replicas: vec![RaftReplica {
                node_id: 1,
                settings: [("minInSyncReplicas".to_owned(), "2".to_owned())].into(),
                ..Default::default()
            }],
            witness: Some(RaftWitness {
                reachable: true,
                sync_state_set: vec![1],
                ..Default::default()
            }),
            configured_witness: Some("new:10912".to_owned()),
            ..Default::default()
        };
        let codes = Vec::from_iter(of_set(&set).iter().map(|f| f.code));
        assert_eq!(codes, ["", "witnessMoved", "twoCopiesDemanded"]);
    }

    #[test]
    fn a_witness_of_the_settings_is_missed_until_three_replicas_vote() {
        let is_missed = |voters: &[u64]| {
            let set = RaftStatus {
                voters: voters.to_vec(),
                configured_witness: Some("c:10912".to_owned()),
                ..Default::default()
            };
            of_set(&set).iter().any(|f| f.code == "witnessMissing")
        };
        assert!(is_missed(&[1]) && is_missed(&[1, 2]) && !is_missed(&[1, 2, 3]));
    }
}
