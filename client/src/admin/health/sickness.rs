//! Findings about sick machines, and about sets that commit nothing.

use std::collections::BTreeMap;

use raftmq_remoting::body::{RaftStatus, Sickness};

use super::{Finding, IT, Level, MAX_LAG_MS, spare_voters};

/// A set whose oldest uncommitted entry has this age stores nothing.
const MAX_UNCOMMITTED_MS: u64 = 5_000;
/// These findings rest on the links of the replica that has reported the status.
const SEEN_OVER_LINKS: [&str; 4] = ["replicaGone", "replicaBehind", "votersDown", "noMajority"];

/// As [`spare_voters`]. The voters that one of the `views` calls sick do not count, because they may store neither an entry nor a vote.
pub fn spare_healthy_voters(set: &RaftStatus, views: &[Sickness]) -> Option<usize> {
    let voters = set.replicas.iter().filter(|one| one.voter && one.reachable);
    let sick = voters.filter(|one| {
        views
            .iter()
            .any(|view| view.reasons.contains_key(&one.node_id))
    });
    Some(spare_voters(set)?.saturating_sub(sick.count()))
}

/// A leader that has lost its lease accepts no entry, so no uncommitted entry shows that the set has stopped.
fn stalled_majority(set: &RaftStatus, views: &BTreeMap<u64, Sickness>) -> Option<Finding> {
    let is_sick = |id| views.values().any(|view| view.reasons.contains_key(&id));
    let stalled = set.replicas.iter().find(|one| {
        one.voter && one.reachable && one.lag_ms >= MAX_LAG_MS && is_sick(one.node_id)
    })?;
    let text = format!(
        "{IT}: sends fail, because its majority needs {}, which is sick and lags",
        stalled.name
    );
    (spare_voters(set) == Some(0) && set.witness.is_none()).then(|| {
        Finding::new(Level::Fail, "commit", text)
            .code("majorityNeedsSick")
            .arg("sick", &stalled.name)
    })
}

/// Adds the findings from the `views` of a set's replicas, and removes those with which a sick replica blames its peers.
pub(super) fn amend(
    findings: &mut Vec<Finding>,
    set: &RaftStatus,
    views: &BTreeMap<u64, Sickness>,
) {
    for replica in &set.replicas {
        let Some(why) = views
            .values()
            .find_map(|view| view.reasons.get(&replica.node_id))
        else {
            continue;
        };
        // Peers that have responded to this client are not down.
        if replica.name == set.answered_by && views.len() == set.replicas.len() {
            findings.retain(|finding| !SEEN_OVER_LINKS.contains(&finding.code));
        }
        if replica.node_id == set.leader_id {
            // The leader measures the lags.
            findings.retain(|finding| finding.code != "replicaBehind");
            // A deposed leader whose disk hangs cannot store the next term.
            if replica.term < set.term {
                let text = format!("{IT}: no leader, nothing can be written");
                findings.push(Finding::new(Level::Fail, "leader", text).code("noLeader"));
            }
        }
        let host = replica.peer_addr.rsplit_once(':').unwrap_or_default().0;
        let finding = Finding {
            machine: Some((replica.name.clone(), host.to_owned())),
            ..Finding::new(
                Level::Warn,
                "sick",
                format!("{IT} on {host} is sick: {why}"),
            )
        };
        findings.push(finding.code("replicaSick").arg("why", why));
    }
    findings.extend(stalled_majority(set, views));
    let ends = views.get(&set.leader_id).and_then(|view| view.cut_link);
    let at_ends = set
        .replicas
        .iter()
        .filter(|one| ends.is_some_and(|ends| ends.contains(&one.node_id)));
    let mut names = Vec::from_iter(at_ends.map(|one| &one.name));
    names.sort();
    if let [a, b] = names[..] {
        let text = format!("{IT}: the network between {a} and {b} is cut");
        findings.push(
            Finding::new(Level::Warn, "link", text)
                .code("linkCut")
                .arg("a", a)
                .arg("b", b),
        );
    }
    // A deposed leader may keep its uncommitted entries.
    let oldest = views.get(&set.leader_id).map(|view| view.uncommitted_ms);
    if let Some(ms) = oldest.filter(|ms| *ms >= MAX_UNCOMMITTED_MS) {
        let text = format!(
            "{IT}: sends fail, because an entry has been uncommitted for {} s",
            ms / 1000
        );
        findings.push(
            Finding::new(Level::Fail, "commit", text)
                .code("noCommit")
                .arg("ms", ms),
        );
    }
}
