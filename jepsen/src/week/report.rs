//! The report of one seed, from its plan, its history and its results.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use raftmq_testbed::TestbedError;
use raftmq_testbed::chart::Band;
use serde_json::{Value, json};

use super::checker::{Messages, NOT_COVERED};
use super::history::{Entry, Event};
use super::plan::setup::{Feature, Layout};
use super::plan::{Plan, Step};
use super::proof::{self, Operation};
use crate::checker::verdict::Valid;
use crate::settings_file::SettingsFile;
use raftmq_verify::ops::{NEVER, OpOutcome, OpSpan};
use raftmq_verify::report::{self, Anomaly, BAND_COLORS, Report, RunFacts, WriteRates};
use raftmq_verify::settings::{AckLevel, FlushMode};

pub(crate) const PAGE: &str = "report.html";
/// The command writes what ran into this file, for the process of the seed.
pub(crate) const FACTS: &str = "run.json";
/// That process writes the first screen into this one, for the command.
pub(crate) const SUMMARY: &str = "summary.txt";

/// The meanings that differ from those in [`report::meaning`], or that it lacks.
#[rustfmt::skip]
const MEANINGS: [(&str, &str); 24] = [
    ("lost", "A group has not received an acknowledged message."),
    ("lost-retry", "A message that a group rejected has not come again."),
    ("out-of-order", "A message was first delivered after a later one of its message group."),
    ("rolled-back", "A message was delivered although its transaction was rolled back."),
    ("never-sent", "A group received a message that nobody sent to that topic."),
    ("failed-step", "A documented command failed, or the cluster did not become healthy."),
    ("false-claim", "A command reported something that is not true."),
    ("out-of-files", "A broker ran out of open files."),
    ("damaged-store", "A store fails mqstore check."),
    ("unequal-metadata", "Two replicas have different metadata after the same entries."),
    ("late", "A receive returned nothing although a message was waiting."),
    ("moved-key", "A key changed its queue although the queues were the same."),
    ("not-subscribed", "A consumer received a message that it had not subscribed to."),
    ("not-refused", "A read-only set accepted a message."),
    ("not-readable", "A write-only set delivered a message."),
    ("of-deleted-topic", "A message of a deleted topic was delivered."),
    ("of-deleted-group", "A retry of a deleted group reached its successor."),
    ("failed-send", "A send failed although enough leaders were running."),
    ("failed-ack", "An acknowledgement failed outside a fault."),
    ("wrong-sets", "The list of sets differs from what the commands should leave."),
    ("wrong-topic", "A set has other topics than the commands should leave."),
    ("wrong-route", "A name server has another route than the commands should leave."),
    ("wrong-group", "A set has other groups than the commands should leave."),
    ("wrong-users", "A set has other users than the commands should leave."),
];

/// The facts of a seed that begins now.
pub(crate) fn facts(plan: &Plan, version: String) -> Result<RunFacts, TestbedError> {
    let layout = match plan.setup.layout {
        Layout::Three => "3 sets of 3 replicas",
        Layout::Single => "one broker",
        Layout::Pair => "a master with a slave",
        Layout::Witness => "2 sets of 2 replicas with a witness",
        Layout::Standby => "3 sets of 3 replicas with a standby",
    };
    let ack = match plan.read_settings_file()? {
        Some(SettingsFile {
            ack: AckLevel::All, ..
        }) => AckLevel::All,
        _ if plan.setup.has(Feature::AsyncMaster) => AckLevel::Async,
        _ => AckLevel::Sync,
    };
    let flush = match plan.setup.flushes() {
        true => FlushMode::Sync,
        false => FlushMode::Async,
    };
    let mode = report::mode_name(ack, flush);
    Ok(RunFacts::now(version, layout.to_owned(), mode, plan.seed))
}

/// The results of a seed whose harness has failed.
pub(crate) fn failure(error: &TestbedError) -> Value {
    json!({"valid?": "unknown", "harness-failure": error.to_string()})
}

/// Writes the page and the summary into the seed's directory.
pub(super) fn write(
    plan: &Plan,
    dir: &Path,
    history: &[Entry],
    results: &Value,
) -> Result<(), TestbedError> {
    let facts = std::fs::read(dir.join(FACTS)).unwrap_or_default();
    let report = report(
        plan,
        serde_json::from_slice(&facts).unwrap_or_default(),
        history,
        results,
    );
    for (name, text) in [
        (PAGE, report.html()),
        (SUMMARY, report.sentences().join("\n")),
    ] {
        let path = dir.join(name);
        std::fs::write(&path, text).map_err(TestbedError::io(path))?;
    }
    Ok(())
}

/// As [`write`], for a seed whose process has left no history.
pub(crate) fn write_failure(
    plan: &Plan,
    dir: &Path,
    error: &TestbedError,
) -> Result<(), TestbedError> {
    write(plan, dir, &[], &failure(error))
}

fn report(plan: &Plan, run: RunFacts, history: &[Entry], results: &Value) -> Report {
    let valid = Valid::of_json(results.get("valid?"));
    let names = results["anomaly-types"].as_array().into_iter().flatten();
    let names = names
        .filter_map(Value::as_str)
        .filter(|name| *name != NOT_COVERED);
    let mut anomalies = Vec::from_iter(names.map(|name| {
        Anomaly {
            name: name.to_owned(),
            count: results[format!("{name}-count")].as_u64().unwrap_or(0),
            allowed: valid != Valid::False
                || results["allowed-types"]
                    .as_array()
                    .is_some_and(|all| all.contains(&name.into())),
            meaning: match MEANINGS.iter().find(|(known, _)| *known == name) {
                Some((_, meaning)) => (*meaning).to_owned(),
                None => report::meaning(name),
            },
            proof: proof::of_example(history, name, &results[name][0]),
        }
    }));
    let exempt = exempt_losses(history);
    let lost = results["lost-count"].as_u64().unwrap_or(0)
        + exempt.iter().map(|one| one.count).sum::<u64>();
    anomalies.extend(exempt);

    let failure = results["harness-failure"].as_str();
    let mut undecided = Vec::from_iter(failure.map(|why| format!("The harness failed: {why}")));
    let uncovered = results[NOT_COVERED].as_array().into_iter().flatten();
    undecided.extend(uncovered.map(|example| match example["step"].as_str() {
        Some(step) => format!("The step {step} was not completed."),
        None => format!(
            "The producer {} got no acknowledgement.",
            example["workload"].to_string().replace('"', "")
        ),
    }));

    let traffic = Traffic::of(history);
    let mut notes = vec![format!(
        "The flags {} repeat this plan.",
        plan.flags().join(" ")
    )];
    notes.extend(
        plan.read_settings_file()
            .ok()
            .flatten()
            .and_then(|file| file.note()),
    );
    if plan.count(&[Step::IgnoreStatements]) > 0 {
        notes.push(
            "This is a control: the checker ignores that a recovery may lose messages.".to_owned(),
        );
    }
    Report {
        title: format!("The operator's week, seed {}", plan.seed),
        valid,
        run,
        promise: promise(plan),
        acknowledged: traffic.acknowledged.len() as u64,
        lost,
        repeated: traffic.repeated.len() as u64,
        undecided,
        notes,
        anomalies,
        charts: traffic.rates.charts(&bands(history), &[]),
        raw: results.clone(),
    }
}

fn promise(plan: &Plan) -> String {
    let mut text = "Every group receives every acknowledged message, in the order of its key, and not before it is due. Every \
        documented command works. A delivery may be repeated, and the consumers cause some repeats on purpose."
        .to_owned();
    if plan.is_everyday() {
        return text + " The sets behave like one broker.";
    }
    text += " A recovery may lose the messages that it announces.";
    if plan.setup.has(Feature::AsyncMaster) {
        text += " With ASYNC_MASTER, the newest messages may be lost with their master.";
    }
    if !plan.setup.flushes() {
        text += " With ASYNC_FLUSH, the newest messages may be lost when all copies lose power.";
    }
    text
}

/// The messages that are gone although the run may be valid, by the reason that allows it.
fn exempt_losses(history: &[Entry]) -> Vec<Anomaly> {
    // Without the last consumer, nothing shows whether a message is still stored.
    if !history
        .iter()
        .any(|entry| matches!(entry.event, Event::CaughtUp))
    {
        return Vec::new();
    }
    let losses = Messages::of(history).exempt_losses().into_iter();
    let anomaly = |(reason, ids): (&str, Vec<u64>)| Anomaly {
        name: "lost".to_owned(),
        count: ids.len() as u64,
        allowed: true,
        meaning: format!(
            "An acknowledged message was missing at the end, for the reason \"{reason}\". The result line counts it as exempt."
        ),
        proof: proof::of_example(
            history,
            "lost",
            &json!({"id": ids.first(), "groups": [super::history::AUDIT]}),
        ),
    };
    losses.map(anomaly).collect()
}

#[derive(Default)]
struct Traffic {
    rates: WriteRates,
    acknowledged: HashSet<u64>,
    /// The messages that a group has received more than once.
    repeated: HashSet<u64>,
}

impl Traffic {
    fn of(history: &[Entry]) -> Self {
        let (mut traffic, mut sending, mut received) =
            (Self::default(), HashMap::new(), HashSet::new());
        for entry in history {
            let Some((id, operation)) = Operation::of(entry) else {
                continue;
            };
            let now = (proof::seconds(history, entry) * 1e9) as u64;
            let (completed, outcome) = match operation {
                Operation::Sent { .. } => {
                    sending.insert(id, now);
                    continue;
                }
                Operation::Received { group, .. } => {
                    traffic
                        .repeated
                        .extend((!received.insert((group, id))).then_some(id));
                    continue;
                }
                Operation::Acknowledged => {
                    traffic.acknowledged.insert(id);
                    (now, OpOutcome::Ok)
                }
                Operation::Failed(_) => (NEVER, OpOutcome::Info),
            };
            if let Some(invoked) = sending.remove(&id) {
                traffic.rates.record(OpSpan { invoked, completed }, outcome);
            }
        }
        traffic
    }
}

/// A band for each phase, until the next one begins.
fn bands(history: &[Entry]) -> Vec<Band> {
    let end = history
        .last()
        .map_or(0.0, |last| proof::seconds(history, last));
    let mut bands: Vec<Band> = Vec::new();
    for entry in history {
        if let Event::Phase { name } = &entry.event {
            let from = proof::seconds(history, entry);
            if let Some(previous) = bands.last_mut() {
                previous.to = from;
            }
            bands.push(Band {
                from,
                to: end,
                label: name.clone(),
                color: BAND_COLORS[bands.len() % BAND_COLORS.len()],
            });
        }
    }
    bands
}

#[cfg(test)]
mod tests {
    use super::super::history::{AllowedLoss, Protocol, SentMessage, Topic};
    use super::*;

    #[test]
    fn a_valid_week_states_its_exempt_losses() {
        let message = SentMessage {
            id: 7,
            protocol: Protocol::Remoting,
            topic: Topic::Plain,
            key: None,
            due_ms: None,
            rolled_back: false,
        };
        let events = [
            Event::Sent(message),
            Event::Acknowledged { id: 7 },
            Event::Phase {
                name: "power-all@0".to_owned(),
            },
            Event::MayLose(AllowedLoss {
                from_ms: 0,
                until_ms: 2_000,
                reason: "ASYNC_FLUSH",
            }),
            Event::CaughtUp,
        ];
        let history = Vec::from_iter((0..).zip(events).map(|(n, event)| Entry {
            ms: n * 1_000,
            event,
        }));
        let plan = Plan::new(1, &[]).unwrap();
        let report = report(
            &plan,
            RunFacts::default(),
            &history,
            &json!({"valid?": true}),
        );
        assert_eq!(
            report.sentences()[0],
            "1 acknowledged message was lost, which the promise allows."
        );
        assert_eq!(
            report.anomalies[0].proof,
            [
                "0.000 s: message 7 is sent to the topic plain",
                "1.000 s: message 7 is acknowledged",
                "2.000 s: power-all@0 begins",
                "at the end: it has not reached the groups [audit]"
            ]
        );
    }
}
