//! Tests of `deploy/monitoring`: its boards and alerts name metrics that exist, and each alert a section that exists.
//! `deploy/monitoring/check` runs Prometheus' own tests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use raftmq_broker_core::stats::explained::METRICS;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).expect(path)
}

/// The names of our metrics in a text. Those of a histogram are without their ending.
fn named(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !(c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_'));
    let is_ours = |word: &&str| {
        let parts = word.split_once('_');
        parts.is_some_and(|(first, rest)| first.ends_with("mq") && !rest.is_empty())
    };
    let ours = words.filter(is_ours);
    ours.map(|name| {
        let histogram = ["_bucket", "_sum", "_count"];
        let mut endings = histogram.iter().filter_map(|end| name.strip_suffix(end));
        endings.next().unwrap_or(name)
    })
    .collect()
}

#[test]
fn metrics_of_boards_and_alerts_exist() {
    let known: BTreeSet<_> = METRICS.iter().map(|(name, _)| *name).collect();
    for file in [
        "raftmq.rules.yml",
        "raftmq.rules.test.yml",
        "grafana/broker-sets.json",
        "grafana/topics.json",
    ] {
        let text = read(&format!("deploy/monitoring/{file}"));
        let names = named(&text);
        assert!(names.len() > 5, "{file} names {names:?}");
        let unknown: Vec<_> = names.difference(&known).collect();
        assert!(unknown.is_empty(), "{file}: no metric {unknown:?}");
    }
}

/// The anchor of a heading, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text
        .chars()
        .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[test]
fn alerts_name_sections_that_exist() {
    let rules = read("deploy/monitoring/raftmq.rules.yml");
    let alerts = rules.matches("- alert: ").count();
    let runbooks = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("runbook: "));
    let mut found = 0;
    for runbook in runbooks {
        let (page, section) = runbook.split_once('#').expect(runbook);
        let text = read(page);
        let mut headings = text.lines().filter(|line| line.starts_with('#'));
        assert!(
            headings.any(|heading| anchor(heading) == section),
            "there is no {runbook}"
        );
        found += 1;
    }
    assert_eq!(found, alerts, "each alert has a runbook");
    assert!(alerts > 10);
}
