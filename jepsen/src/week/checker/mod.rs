//! Judges a week by what its consumer groups received. [`stores`] reads the stores.
//!
//! | anomaly | meaning |
//! |---|---|
//! | `lost` | a group has not received an acknowledged message of its topics, or a committed transaction, and no loss was allowed for its time |
//! | `out-of-order` | a group's first delivery of a message came after a later message of its message group |
//! | `early` | a delayed message was received before its time |
//! | `rolled-back` | a message of a transaction that was rolled back was received |
//! | `never-sent` | a group received a message that nobody sent to that topic |
//! | `failed-step` | a documented command failed, or the cluster did not become healthy |
//! | `false-claim` | `mqadmin check` had no warning while clients stalled, or a reported lag was wrong |
//! | `out-of-files` | a broker has logged that it cannot open more files |
//! | `not-covered` | a producer has no acknowledged message, or a planned step was not done: the run is undecided |
//!
//! A message may be delivered more than once. One that was not acknowledged may be delivered or not.

pub mod one_broker;
pub mod stores;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde_json::json;

use super::history::{
    AUDIT, AllowedLoss, Entry, Event, Group, Protocol, SentMessage, Topic, workloads,
};
use super::plan::Step;
use crate::checker::delay::SKEW_MS;
use crate::checker::verdict::{Anomalies, Valid, Verdict};

pub const NOT_COVERED: &str = "not-covered";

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
    // A replaced master ends with an error. The operator notices any other broker that ends.
    let allowed: &[&str] = match steps.contains(&Step::OldMaster) {
        true => &[NOT_COVERED, "fatal"],
        false => &[NOT_COVERED],
    };
    let verdict = found.verdict(allowed).at_least(coverage);
    let exempt = messages
        .acknowledged
        .values()
        .filter(|(message, ms)| messages.may_lose(message, *ms));
    verdict
        .with("exempt-count", exempt.count())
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
    /// With the time of the acknowledgement.
    acknowledged: BTreeMap<u64, (SentMessage, i64)>,
    received: HashSet<(&'static str, u64)>,
    allowed_losses: Vec<AllowedLoss>,
    /// The messages that were still stored in the end. No group may skip one.
    survived: HashSet<u64>,
}

impl Messages {
    pub fn of(history: &[Entry]) -> Self {
        let (mut all, mut has_caught_up) = (Self::default(), false);
        for entry in history {
            match entry.event {
                Event::Sent(message) => {
                    all.sent.insert(message.id, message);
                }
                Event::Acknowledged { id } => {
                    let message = all.sent.get(&id).map(|message| (id, (*message, entry.ms)));
                    all.acknowledged.extend(message);
                }
                Event::Received { group, id, .. } => {
                    all.received.extend(id.map(|id| (group, id)));
                    all.survived
                        .extend(id.filter(|_| group == AUDIT && !has_caught_up));
                }
                Event::CaughtUp => has_caught_up = true,
                Event::MayLose(loss) => all.allowed_losses.push(loss),
                _ => {}
            }
        }
        all
    }

    fn may_lose(&self, message: &SentMessage, acknowledged_ms: i64) -> bool {
        let mut losses = self.allowed_losses.iter();
        losses.any(|loss| (loss.from_ms..=loss.until_ms).contains(&acknowledged_ms))
            && !self.survived.contains(&message.id)
    }

    /// The exempt messages that the last consumer has not received, by the reason for their exemption.
    pub fn exempt_losses(&self) -> BTreeMap<&'static str, Vec<u64>> {
        let mut by_reason = BTreeMap::<_, Vec<_>>::new();
        for (message, ms) in self.acknowledged.values() {
            let mut losses = self.allowed_losses.iter();
            if let Some(loss) = losses.find(|loss| (loss.from_ms..=loss.until_ms).contains(ms))
                && !message.rolled_back
                && !self.received.contains(&(AUDIT, message.id))
            {
                by_reason.entry(loss.reason).or_default().push(message.id);
            }
        }
        by_reason
    }

    /// The messages that must be delivered, with the time of their acknowledgement.
    fn owed(&self) -> impl Iterator<Item = &(SentMessage, i64)> {
        let acknowledged = self.acknowledged.values();
        acknowledged.filter(|(message, ms)| !message.rolled_back && !self.may_lose(message, *ms))
    }

    /// Each message that must be delivered and is not, with the groups that lack it.
    pub fn missing(&self, groups: &[Group]) -> Vec<(SentMessage, Vec<&'static str>)> {
        let lacking = |(message, _): &(SentMessage, i64)| {
            let subscribed = groups.iter().filter(|g| g.topics.contains(&message.topic));
            let names = subscribed.map(|group| group.name);
            let names = names.filter(|name| !self.received.contains(&(*name, message.id)));
            (*message, names.collect::<Vec<_>>())
        };
        let all = self.owed().map(lacking);
        all.filter(|(_, groups)| !groups.is_empty()).collect()
    }

    /// How many messages of a topic a group lacks, among those that were acknowledged before this time.
    pub fn unreceived(&self, group: &'static str, topic: Topic, before_ms: i64) -> usize {
        let owed = self
            .owed()
            .filter(|(m, ms)| m.topic == topic && *ms < before_ms);
        owed.filter(|(m, _)| !self.received.contains(&(group, m.id)))
            .count()
    }

    pub fn sent_to(&self, topic: Topic) -> usize {
        self.sent.values().filter(|m| m.topic == topic).count()
    }

    /// The producers with an acknowledged message that is not rolled back.
    pub fn workloads(&self) -> BTreeSet<(Protocol, Topic)> {
        let committed = self.acknowledged.values().filter(|(m, _)| !m.rolled_back);
        committed.map(|(m, _)| (m.protocol, m.topic)).collect()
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
            Event::StepDone { step } | Event::StepSkipped { step } => {
                if let Some(position) = open.iter().position(|planned| *planned == step) {
                    open.remove(position);
                }
            }
            Event::FalseClaim { .. } => found.add("false-claim", || json!(entry)),
            Event::StepFailed { .. } => found.add("failed-step", || json!(entry)),
            _ => {}
        }
    }
    for step in open {
        found.add(NOT_COVERED, || json!({"step": step}));
    }
}
