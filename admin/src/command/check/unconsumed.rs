//! Consumer groups that have lost unconsumed messages, or are about to.
//!
//! Every replica counts by itself and forgets at a restart, so all are asked, and the highest number of a set counts.

mod skipped;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raftmq_client::Admin;
use raftmq_client::admin::health::duration;
use raftmq_remoting::body::{RaftStatus, UnconsumedReport};
use raftmq_remoting::layout::majority_of;
use serde::Deserialize;

use super::{Finding, Level};
use crate::sets::told;
use crate::words::counted;
use skipped::SkipReport;

/// Findings about losses, and as many about risks.
const MAX_FINDINGS: usize = 20;

/// One replica's response.
#[derive(Deserialize)]
struct Response {
    #[serde(flatten)]
    deletions: UnconsumedReport,
    #[serde(flatten)]
    skips: SkipReport,
}

/// The reports of those replicas of a set on whose copies it relies.
struct SetReports<'a> {
    name: &'a str,
    /// The number of such replicas, with the silent ones.
    copies: usize,
    reports: Vec<UnconsumedReport>,
}

/// The messages of one group and topic.
#[derive(Default)]
struct Row<'a> {
    by_set: BTreeMap<&'a str, i64>,
    /// The age of a loss, or the time until an expiry.
    least_ms: Option<i64>,
    is_disk_short: bool,
}

type Rows<'a> = BTreeMap<(&'a str, &'a str), Row<'a>>;

impl<'a> Row<'a> {
    fn add(&mut self, set: &'a str, messages: i64, ms: Option<i64>) {
        let most = self.by_set.entry(set).or_default();
        *most = messages.max(*most);
        self.least_ms = self.least_ms.into_iter().chain(ms).min();
    }

    fn add_up(&mut self, set: &'a str, messages: i64, ms: i64) {
        let before = self.by_set.get(set).copied().unwrap_or(0);
        self.add(set, before.saturating_add(messages), Some(ms));
    }

    fn messages(&self) -> i64 {
        self.by_set.values().copied().fold(0, i64::saturating_add)
    }

    fn sets(&self) -> String {
        Vec::from_iter(self.by_set.keys().copied()).join(", ")
    }

    fn time(&self) -> String {
        duration(self.least_ms.unwrap_or(0).unsigned_abs() / 1000)
    }
}

pub async fn look(admin: &Admin, statuses: &[RaftStatus]) -> Vec<Finding> {
    let (mut findings, mut sets, mut skips) = (Vec::new(), Vec::new(), Vec::new());
    for status in statuses {
        let replicas = status.replicas.iter();
        let copies = replicas.filter(|replica| status.layout().copies().contains(replica.node_id));
        let (mut reports, mut error) = (Vec::new(), None);
        for replica in copies.clone().filter(|replica| replica.reachable) {
            match admin
                .report_at::<Response>(&replica.client_addr, UnconsumedReport::QUESTION)
                .await
            {
                Ok(response) => {
                    reports.push(response.deletions);
                    skips.push((status.set.as_str(), response.skips));
                }
                Err(e) => error = Some(told(&e)),
            }
        }
        let name = &status.set;
        if let Some(error) = error.filter(|_| reports.is_empty()) {
            let text =
                format!("{name} does not report whether its consumer lag loses messages: {error}");
            findings.push(Finding::new(Level::Warn, "unconsumed", text));
        }
        sets.push(SetReports {
            name,
            copies: copies.count(),
            reports,
        });
    }
    findings.extend(judge(&sets));
    findings.extend(skipped::judge(&skips));
    findings
}

fn judge(sets: &[SetReports<'_>]) -> Vec<Finding> {
    let (mut losses, mut risks) = (Rows::new(), Rows::new());
    for set in sets {
        for loss in set.reports.iter().flat_map(|report| &report.losses) {
            let row = losses.entry((&loss.group, &loss.topic)).or_default();
            row.add(set.name, loss.messages, Some(loss.age_ms));
        }
        let all = || set.reports.iter().flat_map(|report| &report.risks);
        for risk in all() {
            // One short disk deletes only its own copy.
            let same = all().filter(|one| (&one.group, &one.topic) == (&risk.group, &risk.topic));
            let is_disk_short =
                same.filter(|one| one.is_disk_short).count() >= majority_of(set.copies);
            if is_disk_short || risk.expires_in_ms.is_some() {
                let row = risks.entry((&risk.group, &risk.topic)).or_default();
                row.add(set.name, risk.messages, risk.expires_in_ms);
                row.is_disk_short |= is_disk_short;
            }
        }
    }
    let mut findings = warnings(losses, "have lost messages", |topic, row| {
        format!(
            "has lost {} of {topic} in {}: they were deleted before it had consumed them, the last {} ago",
            counted(row.messages(), "message"),
            row.sets(),
            row.time()
        )
    });
    findings.extend(warnings(risks, "are about to lose messages", |topic, row| {
        let cause = match (row.is_disk_short, row.least_ms) {
            (true, _) => "are among the first to be deleted from disks that are nearly full".to_owned(),
            (_, Some(0)) => "have expired".to_owned(),
            _ => format!("expire in {}", row.time()),
        };
        format!(
            "is about to lose messages of {topic} in {}: it has not consumed {}, and the oldest {cause}",
            row.sets(),
            row.messages()
        )
    }));
    findings
}

/// Returns a warning for each of the largest rows, and one for all others.
fn warnings(
    rows: Rows<'_>,
    of_others: &str,
    text: impl Fn(&str, &Row<'_>) -> String,
) -> Vec<Finding> {
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|(_, row)| Reverse(row.messages()));
    let more = (rows.len() > MAX_FINDINGS)
        .then(|| format!("further consumer groups or topics {of_others}"));
    let shown = rows.iter().take(MAX_FINDINGS);
    let texts = shown
        .map(|((group, topic), row)| format!("the consumer group {group} {}", text(topic, row)));
    let warning = |text| Finding::new(Level::Warn, "unconsumed", text);
    texts.chain(more).map(warning).collect()
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{BacklogAtRisk, ConsumerLoss};

    use super::*;
    use crate::command::check::render;

    fn set(name: &str, reports: Vec<UnconsumedReport>) -> SetReports<'_> {
        SetReports {
            name,
            copies: 3,
            reports,
        }
    }

    fn lost(group: &str, messages: i64) -> UnconsumedReport {
        let loss = ConsumerLoss {
            group: group.into(),
            topic: "orders".into(),
            messages,
            age_ms: 300_000,
        };
        UnconsumedReport {
            losses: vec![loss],
            risks: Vec::new(),
        }
    }

    fn at_risk(expires_in_ms: Option<i64>) -> UnconsumedReport {
        let risk = BacklogAtRisk {
            group: "billing".into(),
            topic: "orders".into(),
            messages: 9,
            expires_in_ms,
            is_disk_short: expires_in_ms.is_none(),
        };
        UnconsumedReport {
            losses: Vec::new(),
            risks: vec![risk],
        }
    }

    #[test]
    fn the_highest_count_of_each_set_is_added_up() {
        let restarted = UnconsumedReport::default();
        let a = set(
            "a",
            vec![restarted, lost("billing", 40), lost("billing", 30)],
        );
        assert_eq!(
            render(&judge(&[a, set("b", vec![lost("billing", 2)])])),
            "WARN  the consumer group billing has lost 42 messages of orders in a, b: they were deleted before it had consumed \
             them, the last 5 min ago\n"
        );
        let many = (0..30).map(|n| lost(&format!("g{n}"), n)).collect();
        let findings = judge(&[set("a", many)]);
        assert_eq!(findings.len(), MAX_FINDINGS + 1);
        assert!(findings[0].text.contains("g29 has lost 29"));
    }

    #[test]
    fn short_disks_are_a_risk_only_as_a_majority() {
        let text = |reports| render(&judge(&[set("a", reports)]));
        assert_eq!(text(vec![at_risk(None)]), "");
        assert!(text(vec![at_risk(None), at_risk(None)]).ends_with("disks that are nearly full\n"));
        assert_eq!(
            text(vec![at_risk(None), at_risk(Some(18_000_000))]),
            "WARN  the consumer group billing is about to lose messages of orders in a: it has not consumed 9, and the oldest \
             expire in 5 h\n"
        );
    }
}
