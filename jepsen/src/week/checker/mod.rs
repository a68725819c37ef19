//! Judges a week by what its consumer groups received. No store is read.
//!
//! | anomaly | meaning |
//! |---|---|
//! | `lost` | a group has not received an acknowledged message of its topics, or a committed transaction |
//! | `out-of-order` | a group's first delivery of a message came after a later message of its message group |
//! | `early` | a delayed message was received before its time |
//! | `rolled-back` | a message of a transaction that was rolled back was received |
//! | `never-sent` | a group received a message that nobody sent to that topic |
//! | `failed-step` | a documented command failed, or the cluster did not become healthy |
//! | `out-of-files` | a broker has logged that it cannot open more files |
//! | `not-covered` | a producer has no acknowledged message, or a planned step was not done: the run is undecided |
//!
//! A message may be delivered more than once. One that was not acknowledged may be delivered or not.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde_json::json;

use super::history::{Entry, Event, Group, Protocol, SentMessage, Topic, workloads};
use super::plan::Step;
use crate::checker::delay::SKEW_MS;
use crate::checker::verdict::{Anomalies, Valid, Verdict};

const NOT_COVERED: &str = "not-covered";

/// See the module's text. `found` has the anomalies in the brokers' logs.
pub fn check(history: &[Entry], groups: &[Group], steps: &[Step], mut found: Anomalies) -> Verdict {
    let messages = Messages::of(history);
    for (message, groups) in messages.missing(groups) {
        found.add("lost", || json!({"message": message, "groups": groups}));
    }
    check_deliveries(history, &messages, &mut found);
    check_steps(history, steps, &mut found);
    let covered = messages.workloads();
    for workload in workloads().filter(|workload| !covered.contains(workload)) {
        found.add(NOT_COVERED, || json!({"workload": workload}));
    }
    let coverage = match found.count(NOT_COVERED) {
        0 => Valid::True,
        _ => Valid::Unknown,
    };
    let verdict = found.verdict(&[NOT_COVERED]).at_least(coverage);
    verdict
        .with("acknowledged-count", messages.acknowledged.len())
        .with("received-count", messages.received.len())
}

/// A broker without free file descriptors fails at random, so clients need not notice it within one run.
pub fn check_open_files(log: &str, found: &mut Anomalies) {
    for line in log.lines().filter(|l| l.contains("Too many open files")) {
        found.add("out-of-files", || json!(line));
    }
}

/// The messages of a history, or of a part of it.
#[derive(Default)]
pub struct Messages {
    sent: HashMap<u64, SentMessage>,
    acknowledged: BTreeMap<u64, SentMessage>,
    received: HashSet<(&'static str, u64)>,
}

impl Messages {
    pub fn of(history: &[Entry]) -> Self {
        let mut all = Self::default();
        for entry in history {
            match entry.event {
                Event::Sent(message) => {
                    all.sent.insert(message.id, message);
                }
                Event::Acknowledged { id } => {
                    let message = all.sent.get(&id).map(|message| (id, *message));
                    all.acknowledged.extend(message);
                }
                Event::Received { group, id, .. } => all.received.extend(id.map(|id| (group, id))),
                _ => {}
            }
        }
        all
    }

    /// Each message that must be delivered and is not, with the groups that lack it.
    pub fn missing(&self, groups: &[Group]) -> Vec<(SentMessage, Vec<&'static str>)> {
        let owed = self.acknowledged.values().filter(|m| !m.rolled_back);
        let lacking = |message: &SentMessage| {
            let subscribed = groups.iter().filter(|g| g.topics.contains(&message.topic));
            let names = subscribed.map(|group| group.name);
            let names = names.filter(|name| !self.received.contains(&(*name, message.id)));
            (*message, names.collect::<Vec<_>>())
        };
        let all = owed.map(lacking);
        all.filter(|(_, groups)| !groups.is_empty()).collect()
    }

    /// The producers with an acknowledged message that is not rolled back.
    pub fn workloads(&self) -> BTreeSet<(Protocol, Topic)> {
        let owed = self.acknowledged.values().filter(|m| !m.rolled_back);
        owed.map(|m| (m.protocol, m.topic)).collect()
    }
}

fn check_deliveries(history: &[Entry], messages: &Messages, found: &mut Anomalies) {
    let (mut delivered, mut newest) = (HashSet::new(), BTreeMap::new());
    for entry in history {
        let Event::Received {
            group, topic, id, ..
        } = &entry.event
        else {
            continue;
        };
        let message = id.and_then(|id| messages.sent.get(&id));
        let Some(message) = message.filter(|message| message.topic.name() == topic) else {
            found.add("never-sent", || json!(entry));
            continue;
        };
        if !delivered.insert((group, message.id)) {
            continue;
        }
        let example = || json!({"message": message, "delivery": entry});
        if message.rolled_back {
            found.add("rolled-back", example);
        }
        let latest_ms = entry.ms.saturating_add_unsigned(SKEW_MS);
        if message.due_ms.is_some_and(|due_ms| latest_ms < due_ms) {
            found.add("early", example);
        }
        if let Some(key) = message.key {
            let newest = newest.entry((group, message.protocol, key)).or_insert(0);
            if message.id < *newest {
                found.add("out-of-order", example);
            }
            *newest = message.id.max(*newest);
        }
    }
}

fn check_steps(history: &[Entry], steps: &[Step], found: &mut Anomalies) {
    let mut open = steps.to_vec();
    for entry in history {
        match entry.event {
            Event::StepDone { step } => open.retain(|planned| *planned != step),
            Event::StepFailed { .. } => found.add("failed-step", || json!(entry)),
            _ => {}
        }
    }
    for step in open {
        found.add(NOT_COVERED, || json!({"step": step}));
    }
}
