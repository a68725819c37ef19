//! The findings about the cluster's health as the first page shows them, and what one more failure would cost.

use std::collections::BTreeMap;

use raftmq_broker_core::admin::replica::ReplicaFacts;
use raftmq_broker_core::admin::views::values::Text;
use raftmq_client::admin::health::{
    self, Finding, Level, SetState, StoreState, spare_healthy_voters,
};
use raftmq_remoting::body::{Sickness, TieredStatus};

use super::asked::MissingSet;
use super::cluster::{Told, Trouble};

const GOOD: &str = "good";
const WARNING: &str = "warning";
const BAD: &str = "bad";

/// The health of the cluster in a few sentences.
pub struct Verdict {
    pub level: String,
    pub sentence: Text,
    pub one_more_failure: Trouble,
    /// The worst first.
    pub problems: Vec<Trouble>,
}

fn store(facts: &ReplicaFacts) -> StoreState {
    let disk = facts.disk.value();
    StoreState {
        damaged_ranges: Some(facts.damaged_ranges),
        used_percent: disk.map(|disk| disk.used_percent),
        clean_percent: disk
            .filter(|disk| disk.deletes_unexpired != Some(false))
            .and_then(|disk| disk.clean_percent)
            .map(f64::from),
        is_full: disk.is_some_and(|disk| disk.full),
        // The findings about the forecast are for the whole set.
        full_in_ms: None,
        tiered: TieredStatus::from_table(&facts.tiered_store),
        is_probed: false,
    }
}

fn state(set: &Told) -> SetState<'_> {
    let replicas = set.status.replicas.iter().zip(&set.facts);
    let stores = replicas.filter_map(|(one, facts)| Some((one.node_id, store(facts.value()?))));
    SetState {
        status: &set.status,
        stores: stores.collect(),
    }
}

fn sickness(set: &Told) -> BTreeMap<u64, Sickness> {
    let replicas = set.status.replicas.iter().zip(&set.facts);
    replicas
        .filter_map(|(one, facts)| {
            Some((one.node_id, Sickness::from_table(&facts.value()?.sickness)))
        })
        .collect()
}

fn trouble(mut finding: Finding) -> Trouble {
    let replica = finding.machine.map(|(name, _)| name);
    finding.args.push(("set", finding.sets.join(", ")));
    finding
        .args
        .push(("replica", replica.clone().unwrap_or_default()));
    let args = finding.args.into_iter();
    Trouble {
        base: Text {
            code: finding.code.to_owned(),
            args: args.map(|(name, value)| (name.to_owned(), value)).collect(),
            text: finding.text + ".",
        },
        level: if finding.status == Level::Fail {
            BAD
        } else {
            WARNING
        }
        .to_owned(),
        set: finding.sets.pop().filter(|_| finding.sets.is_empty()),
        replica,
    }
}

fn next_failure(sets: &[Told], missing: &[MissingSet]) -> Trouble {
    let (mut stopped, mut would_stop, mut single) = (Vec::new(), Vec::new(), Vec::new());
    for set @ Told { status, .. } in sets {
        match spare_healthy_voters(status, &Vec::from_iter(sickness(set).into_values())) {
            None => stopped.push(&status.set[..]),
            Some(0) if status.voters.len() == 1 => single.push(&status.set[..]),
            Some(0) => would_stop.push(&status.set[..]),
            Some(_) => {}
        }
    }
    stopped.extend(missing.iter().map(|one| &one.set[..]));
    let (level, code, sentence, sets) = if !stopped.is_empty() {
        (
            BAD,
            "stopped",
            "These sets are unavailable: {sets}.",
            stopped,
        )
    } else if !would_stop.is_empty() {
        let sentence = "If one more machine fails, nothing can be written to {sets}.";
        (BAD, "setWouldStop", sentence, would_stop)
    } else if !single.is_empty() {
        let sentence = "A set with one replica stops with its machine: {sets}.";
        (WARNING, "singleReplica", sentence, single)
    } else {
        let sentence = "If one machine fails, all sets stay available.";
        (GOOD, "nothingStops", sentence, Vec::new())
    };
    Trouble {
        base: Text::new(code, &[("sets", &sets.join(", "))], sentence),
        level: level.to_owned(),
        set: None,
        replica: None,
    }
}

fn unwritable_clusters(sets: &[Told]) -> Vec<Finding> {
    let mut clusters = BTreeMap::new();
    for set in sets.iter().filter(|set| set.status.leader_id != 0) {
        let is_read_only = sickness(set)
            .get(&set.status.leader_id)
            .is_some_and(|view| view.is_read_only);
        *clusters.entry(set.status.cluster.as_str()).or_insert(true) &= is_read_only;
    }
    clusters.retain(|_, is_read_only| *is_read_only);
    clusters
        .into_keys()
        .map(health::no_writable_route)
        .collect()
}

/// The console cannot tell a lost site from a cut link, so the advice has a condition.
fn promotion_advice(sets: &[Told]) -> Option<Finding> {
    let has_only_standby = |set: &Told| {
        let replicas = &set.status.replicas;
        !replicas.is_empty()
            && replicas
                .iter()
                .all(|one| one.reachable == (one.standby && !one.voter))
    };
    let text = "Only the standby responds. If the first site is lost, run mqadmin promoteStandby";
    (!sets.is_empty() && sets.iter().all(has_only_standby)).then(|| Finding {
        code: "onlyStandby",
        ..Finding::new(Level::Fail, "next", text.to_owned())
    })
}

/// Judges the sets that have responded, and the `missing` ones.
pub fn verdict(sets: &[Told], missing: &[MissingSet]) -> Verdict {
    let unavailable = missing
        .iter()
        .map(|one| health::unavailable(&one.set, &one.why));
    let mut findings = Vec::from_iter(unavailable);
    findings.extend(health::judge_with_sickness(
        &Vec::from_iter(sets.iter().map(state)),
        &Vec::from_iter(sets.iter().map(sickness)),
    ));
    findings.extend(unwritable_clusters(sets));
    findings.extend(promotion_advice(sets));
    findings.retain(Finding::is_wrong);
    // A machine's problem is the cause of its sets' problems.
    findings.sort_by_key(|one| (one.status != Level::Fail, one.machine.is_none()));
    let problems = Vec::from_iter(findings.into_iter().map(trouble));
    let count = problems.len();
    Verdict {
        level: problems
            .first()
            .map_or(GOOD, |worst| &worst.level)
            .to_owned(),
        sentence: match &problems[..] {
            [] => Text::new("allGood", &[], "The cluster is healthy."),
            [one] => one.base.clone(),
            [first, ..] => Text::new(
                "severalProblems",
                &[("count", &count), ("first", &first.base.text)],
                "{first} There are {count} problems.",
            ),
        },
        one_more_failure: next_failure(sets, missing),
        problems,
    }
}
