//! Turns the results of the checkers into one list of problems. Several checkers notice the same loss, each under its own name.

use serde_json::{Value, json};

use super::Anomaly;
use super::proof::Prover;
use crate::checker::verdict::Valid;
use crate::ops::Ops;

/// Names of one problem: a checker's, and the report's.
const SYNONYMS: [(&str, &str); 5] = [
    ("lost-write", "lost"),
    ("stored-twice", "duplicate"),
    ("stored-early", "early"),
    ("consumed-out-of-order", "out-of-order"),
    ("int-poll-skip", "poll-skip"),
];
/// A loss explains these when all their examples are lost messages.
const ABOUT_LOST_MESSAGES: [&str; 4] = [
    "consumed-then-lost",
    "never-came",
    "inconsistent-offsets",
    "lost-retry",
];
/// A loss explains these when the promise allows them: a queue has become shorter.
const ABOUT_LOST_OFFSETS: [&str; 4] = [
    "max-offset-lost",
    "max-offset-from-the-future",
    "stale-max-offset",
    "nonmonotonic-poll",
];

#[rustfmt::skip]
const MEANINGS: [(&str, &str); 39] = [
    ("lost", "An acknowledged message was missing at the end."),
    ("unexpected", "A message was read that was never sent, or whose transaction was rolled back."),
    ("consumed-then-lost", "A consumer received a message that was not at its offset at the end. Each delivery counts."),
    ("duplicate", "A message was stored more than once."),
    ("G1a", "A message was read although every send of it was refused."),
    ("gap", "A queue had no message at an offset between two others."),
    ("inconsistent-offsets", "Two responses disagree about the message at one offset."),
    ("divergent-start", "A queue began later on one replica than on another."),
    ("divergent-end", "A queue ended earlier on one replica than on another."),
    ("nonmonotonic-send", "A message got a lower offset than one that was acknowledged before it was sent."),
    ("nonmonotonic-poll", "A read went back behind the offset that it requested."),
    ("int-nonmonotonic-poll", "The offsets in one response were not in ascending order."),
    ("poll-skip", "A read skipped an offset."),
    ("out-of-order", "A message overtook an earlier one of the same sender."),
    ("stale-max-offset", "A broker reported an end of a queue below one that was already known."),
    ("max-offset-lost", "A broker reported an end of a queue that the queue did not reach in the end."),
    ("max-offset-from-the-future", "A reported end of a queue covers a message that was sent later."),
    ("not-linearizable", "No order of the commits of a consumer offset explains what was read."),
    ("offset-regression", "A committed consumer offset went back."),
    ("early", "A delayed message was delivered before its due time."),
    ("recalled-and-delivered", "A timer was delivered although its recall had succeeded."),
    ("lost-retry", "A message that a consumer sent back came neither again nor as a dead letter."),
    ("dead-too-early", "A message became a dead letter before its last retry."),
    ("duplicate-dead", "A message became a dead letter more than once."),
    ("never-came", "An acknowledged message reached no POP consumer."),
    ("never-came-back", "A popped message was never acknowledged and never delivered again."),
    ("came-back-after-its-end", "A popped message was delivered again after its acknowledgement."),
    ("came-back-late", "An unacknowledged message came again long after its invisible time."),
    ("with-two-consumers", "A popped message was delivered again within its invisible time."),
    ("overtook", "In an ordered group, a message was delivered while an earlier one was unacknowledged."),
    ("start-moved", "A queue began later although nothing had expired."),
    ("not-served", "A send to a healthy set failed while the disk of another set was broken."),
    ("panic", "A server panicked."),
    ("fatal", "A broker ended itself with an error."),
    ("divergent-log", "The logs of the replicas differ."),
    ("queue-differs", "A consume queue differs from its log."),
    ("queue-beyond-log", "A consume queue refers to a message that its log lacks."),
    ("forbidden-under-fault", "The servers did something under a fault that they must not do."),
    ("not-recovered", "The cluster did not recover after the last fault."),
];

/// What one checker reports under one name.
struct Finding<'a> {
    name: &'a str,
    count: u64,
    allowed: bool,
    examples: Vec<Value>,
}

/// The problems in the results of [`crate::checker::check`], each with a proof from the history.
pub fn anomalies(ops: &Ops, results: &Value) -> Vec<Anomaly> {
    let verdicts = || results.as_object().into_iter().flatten();
    let mut merged: Vec<Finding<'_>> = Vec::new();
    for finding in verdicts().flat_map(|(checker, verdict)| findings(checker, verdict)) {
        match merged.iter_mut().find(|known| known.name == finding.name) {
            Some(known) => {
                known.count = known.count.max(finding.count);
                known.allowed &= finding.allowed;
            }
            None => merged.push(finding),
        }
    }
    let prover = Prover::new(ops);
    let loss = merged.iter().find(|finding| finding.name == "lost");
    let is_explained = |finding: &Finding<'_>| {
        // An allowed loss must not hide a violation.
        let loss = loss.filter(|loss| finding.allowed || !loss.allowed);
        let are_lost = || {
            finding
                .examples
                .iter()
                .all(|example| prover.is_lost(example))
        };
        loss.is_some()
            && (ABOUT_LOST_MESSAGES.contains(&finding.name) && are_lost()
                || ABOUT_LOST_OFFSETS.contains(&finding.name) && finding.allowed)
    };
    let problems = merged.iter().filter(|finding| !is_explained(finding));
    let mut all = Vec::from_iter(problems.map(|finding| {
        let example = finding.examples.first();
        Anomaly {
            name: finding.name.to_owned(),
            count: finding.count,
            allowed: finding.allowed,
            meaning: meaning(finding.name),
            proof: example.map_or_else(Vec::new, |example| prover.proof(finding.name, example)),
        }
    }));
    // An invalid run always names a violation, also that of a checker which lists none.
    if all.iter().all(|anomaly| anomaly.allowed) {
        let invalid = verdicts().filter(|(_, verdict)| verdict["valid?"] == false);
        all.extend(invalid.map(|(checker, verdict)| Anomaly {
            name: checker.clone(),
            count: 1,
            allowed: false,
            meaning: meaning(checker),
            proof: vec![verdict.to_string()],
        }));
    }
    all
}

/// What the name of an anomaly means, in a sentence.
pub fn meaning(name: &str) -> String {
    let known = MEANINGS.iter().find(|(known, _)| *known == name);
    known.map_or_else(
        || format!("A checker reports {name}."),
        |(_, meaning)| (*meaning).to_owned(),
    )
}

fn findings<'a>(checker: &str, verdict: &'a Value) -> Vec<Finding<'a>> {
    let list = |name: &str| verdict[name].as_array().cloned().unwrap_or_default();
    let counted = |name: &'a str, allowed| {
        let synonym = SYNONYMS.iter().find(|(own, _)| *own == name);
        Finding {
            name: synonym.map_or(name, |(_, common)| *common),
            count: verdict[format!("{name}-count")].as_u64().unwrap_or(0),
            allowed,
            examples: list(name),
        }
    };
    let violations = |name, examples: Vec<Value>| Finding {
        name,
        count: examples.len() as u64,
        allowed: false,
        examples,
    };
    let valid = Valid::of_json(verdict.get("valid?"));
    let mut all = match checker {
        "total-queue" => {
            let keeps_beginning = verdict["lost-parts"]["prefix"].as_u64().unwrap_or(0) == 0;
            let allowed = verdict["loss-allowed"] == true && keeps_beginning;
            vec![counted("lost", allowed), counted("unexpected", false)]
        }
        "register" | "register-porcupine" => {
            let keys = list("failures").into_iter().map(|key| json!({"k": key}));
            vec![Finding {
                allowed: verdict["loss-allowed"] == true,
                ..violations("not-linearizable", keys.collect())
            }]
        }
        "coverage" => vec![violations("forbidden-under-fault", list("problems"))],
        "recovery" if valid == Valid::False => {
            let why = match verdict["not-whole"].as_str() {
                Some(why) => why.to_owned(),
                None => format!(
                    "the queues {} acknowledged nothing after the last fault",
                    verdict["queues-without-ack"]
                ),
            };
            vec![violations("not-recovered", vec![why.into()])]
        }
        _ => Vec::new(),
    };
    let allowed = list("allowed-types");
    for name in verdict["anomaly-types"].as_array().into_iter().flatten() {
        let is_allowed = valid != Valid::False || allowed.contains(name);
        all.extend(name.as_str().map(|name| counted(name, is_allowed)));
    }
    all.retain(|finding| finding.count > 0);
    all
}
