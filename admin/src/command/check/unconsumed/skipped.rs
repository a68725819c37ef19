//! Members of popping groups that have not got messages although the set had them, and groups that refuse members.
//!
//! Each replica counts while it leads, so the numbers of a set's replicas add up.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::ConsumerLoss;
use serde::Deserialize;

use super::{Finding, Level, MAX_FINDINGS, Rows, warnings};
use crate::words::counted;

/// The further fields of a replica's response to the question `unconsumed`. A broker of 1.1.0 sends none.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct SkipReport {
    of_departed_filters: Vec<ConsumerLoss>,
    of_expired_members: Vec<ConsumerLoss>,
    full_groups: Vec<String>,
}

fn rows<'a>(
    reports: &'a [(&str, SkipReport)],
    list: fn(&SkipReport) -> &[ConsumerLoss],
) -> Rows<'a> {
    let mut rows = Rows::new();
    for (set, report) in reports {
        for loss in list(report) {
            let row = rows.entry((&loss.group, &loss.topic)).or_default();
            row.add_up(set, loss.messages, loss.age_ms);
        }
    }
    rows
}

/// `reports` has each replica's report with the name of its set.
pub(super) fn judge(reports: &[(&str, SkipReport)]) -> Vec<Finding> {
    let departed = rows(reports, |report| &report.of_departed_filters);
    let mut findings = warnings(departed, "have skipped messages", |topic, row| {
        format!(
            "has skipped {} of {topic} in {}, the last {} ago: only a member with another filter wanted them, and it had left \
             or read other queues",
            counted(row.messages(), "message"),
            row.sets(),
            row.time()
        )
    });
    let expired = rows(reports, |report| &report.of_expired_members);
    findings.extend(warnings(expired, "have expired members", |topic, row| {
        format!(
            "has members that returned after their broadcast.expiry, the last {} ago: they have missed about {} of {topic} in {}",
            row.time(),
            counted(row.messages(), "message"),
            row.sets()
        )
    }));
    let mut full: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (set, report) in reports {
        for group in &report.full_groups {
            full.entry(group).or_default().insert(set);
        }
    }
    findings.extend(full.into_iter().take(MAX_FINDINGS).map(|(group, sets)| {
        let text = format!(
            "the consumer group {group} has refused a member in {} within the last minute: the group or the set has too many broadcasting members",
            Vec::from_iter(sets).join(", ")
        );
        Finding::new(Level::Warn, "unconsumed", text)
    }));
    findings
}

#[cfg(test)]
mod tests {
    use raftmq_broker_core::consume::pop::skipped::ConsumerReport;

    use super::*;
    use crate::command::check::render;

    #[test]
    fn the_counts_of_all_leaders_are_added_up() {
        let loss = |group: &str, messages| ConsumerLoss {
            group: group.into(),
            topic: "orders".into(),
            messages,
            age_ms: 300_000,
        };
        let sent = serde_json::to_string(&ConsumerReport {
            deletions: Default::default(),
            of_departed_filters: vec![loss("billing", 5)],
            of_expired_members: vec![loss("caches", 10)],
            full_groups: vec!["screens".into()],
        });
        let (sent, older) = (sent.unwrap(), r#"{"losses":[],"risks":[]}"#);
        let reports =
            [sent.as_str(), &sent, older].map(|json| ("a", serde_json::from_str(json).unwrap()));
        assert_eq!(
            render(&judge(&reports)),
            "WARN  the consumer group billing has skipped 10 messages of orders in a, the last 5 min ago: only a member with \
             another filter wanted them, and it had left or read other queues\n\
             WARN  the consumer group caches has members that returned after their broadcast.expiry, the last 5 min ago: they \
             have missed about 20 messages of orders in a\n\
             WARN  the consumer group screens has refused a member in a within the last minute: the group or the set has too \
             many broadcasting members\n"
        );
    }
}
