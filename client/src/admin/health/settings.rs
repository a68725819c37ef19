//! Findings about replicas of one set whose settings differ.

use std::collections::BTreeMap;

use raftmq_remoting::body::{RaftReplica, RaftStatus};

use super::{Finding, IT, Level};

/// The lease follows the shortest value, so a difference endangers nothing.
const HARMLESS: &str = "electionTimeoutMaxMs";

/// A finding for each setting that has several values. Replicas that do not report a setting are left out.
pub(super) fn differences(set: &RaftStatus) -> Vec<Finding> {
    let mut all: BTreeMap<&str, BTreeMap<&str, Vec<&str>>> = BTreeMap::new();
    for replica in &set.replicas {
        for (key, value) in &replica.settings {
            let names = all.entry(key).or_default().entry(value).or_default();
            names.push(&replica.name);
        }
    }
    all.retain(|_, values| values.len() > 1);
    let finding = |(key, values): (&str, BTreeMap<&str, Vec<&str>>)| {
        let on = |(value, names): (&&str, &Vec<&str>)| format!("{value} on {}", names.join(", "));
        let values = Vec::from_iter(values.iter().map(on)).join("; ");
        let holds = set.promised.get(key);
        let holds = holds.map(|value| format!(", and {value} holds for the whole set"));
        let text = format!(
            "{IT}: the replicas differ in {key} ({values}){}: give all their files one value",
            holds.unwrap_or_default()
        );
        let level = match key == HARMLESS {
            true => Level::Note,
            false => Level::Warn,
        };
        let finding = Finding::new(level, "settings", text).code("settingsDiffer");
        finding.arg("key", key).arg("values", values)
    };
    all.into_iter().map(finding).collect()
}

/// A replica whose file lacks the access control of its set. As the leader it stops the set.
pub(super) fn access_control(set: &RaftStatus, replica: &RaftReplica) -> Option<Finding> {
    let level = match replica.node_id == set.leader_id {
        true => Level::Fail,
        false => Level::Warn,
    };
    replica.lacks_access_control.then(|| {
        let text = format!(
            "{IT} serves no client by itself, because its file lacks the access control of the set: restart it with the \
             authenticationEnabled and authorizationEnabled of the others"
        );
        Finding::new(level, "settings", text).code("lacksAccessControl")
    })
}
