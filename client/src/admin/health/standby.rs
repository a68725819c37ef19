//! Findings about the standby at a second site.

use raftmq_remoting::body::{RaftReplica, RaftStatus};

use super::{Finding, IT, Level, MAX_LAG_MS, SetState, duration};

/// The lag of a standby without a vote. The leader measures it, so it is known even if the link is too slow for a status.
pub(super) fn lag(set: &RaftStatus, replica: &RaftReplica) -> Option<Finding> {
    if !replica.standby || replica.voter || set.leader_id == 0 || replica.lag_ms < 0 {
        return None;
    }
    let ms = replica.lag_ms;
    if ms > MAX_LAG_MS {
        let time = duration(ms.unsigned_abs() / 1000);
        let text = format!(
            "{IT} is a standby with a lag of at least {time}: a promotion would lose the messages of that time"
        );
        let finding = Finding::new(Level::Warn, "standby", text).code("standbyBehind");
        return Some(finding.arg("ms", ms).arg("time", time));
    }
    let text = format!("{IT} is a standby with a lag of {:.1} s", ms as f64 / 1e3);
    // Otherwise the finding that any replica gets says more.
    (replica.reachable && replica.restriction.is_empty())
        .then(|| Finding::new(Level::Ok, "standby", text))
}

/// A standby without the bucket of its leader. It trims its log like the others, and could not read the older messages.
pub(super) fn lacks_bucket(state: &SetState<'_>, replica: &RaftReplica) -> Option<Finding> {
    let url_of = |id| {
        Some(
            state
                .stores
                .get(&id)?
                .tiered
                .as_ref()
                .map_or("", |one| one.url.as_str()),
        )
    };
    let (url, own) = (url_of(state.status.leader_id)?, url_of(replica.node_id)?);
    (replica.standby && !url.is_empty() && own != url).then(|| {
        let text = format!(
            "{IT} lacks tieredStoreUrl={url}, so it could not read the older messages after a promotion: give it the tieredStore \
             settings of the others"
        );
        Finding::new(Level::Warn, "standby", text).code("standbyLacksBucket")
    })
}

/// A set without a standby in a cluster whose other sets have one.
pub(super) fn missing(set: &RaftStatus, all: &[SetState<'_>]) -> Option<Finding> {
    let has_standby = |set: &RaftStatus| set.replicas.iter().any(|one| one.standby);
    // RocketMQ's asyncLearner is a standby of one set only.
    let has_second_site = |set: &RaftStatus| {
        set.replicas
            .iter()
            .any(|one| one.standby && (one.name == "standby" || set.configured_witness.is_none()))
    };
    let mut others = all.iter().map(|other| other.status);
    let is_expected = others.any(|other| other.cluster == set.cluster && has_second_site(other));
    (is_expected && !has_standby(set)).then(|| {
        let text = format!(
            "{IT}: no copy at the second site, although other sets have one: see the log of the standby"
        );
        Finding::new(Level::Warn, "standby", text).code("noStandby")
    })
}

#[cfg(test)]
mod tests {
    use super::super::judge;
    use super::*;

    fn set(name: &str, standby_lag_ms: Option<i64>) -> RaftStatus {
        let replica = |name: &str, node_id, lag_ms| RaftReplica {
            node_id,
            name: name.to_owned(),
            reachable: true,
            voter: node_id == 1,
            standby: node_id != 1,
            lag_ms,
            ..RaftReplica::default()
        };
        let standby = standby_lag_ms.map(|ms| replica("far", 2, ms));
        RaftStatus {
            set: name.to_owned(),
            leader_id: 1,
            voters: vec![1],
            replicas: [replica("n0", 1, 0)].into_iter().chain(standby).collect(),
            ..RaftStatus::default()
        }
    }

    #[test]
    fn a_late_or_missing_standby_is_a_warning_and_one_that_keeps_up_is_not() {
        let sets = [set("a", Some(300)), set("b", Some(90_000)), set("c", None)];
        let states = Vec::from_iter(sets.iter().map(|status| SetState {
            status,
            stores: Default::default(),
        }));
        let findings = judge(&states);
        let fine = "far of a is a standby with a lag of 0.3 s";
        assert!(findings.iter().any(|one| one.text == fine));
        let wrong = findings.iter().filter(|one| one.is_wrong());
        let wrong = Vec::from_iter(wrong.map(|one| (one.code, one.sets.concat())));
        let expected = [("standbyBehind", "b"), ("noStandby", "c")];
        assert_eq!(wrong, expected.map(|(code, set)| (code, set.to_owned())));
    }
}
