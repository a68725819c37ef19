//! The report of `raftmq-jepsen test`, from its settings, its history and the results of the checkers.

use raftmq_testbed::chart::Mark;
use serde_json::{Value, json};

use super::{Report, RunFacts, WriteRates, anomalies, fault_bands, undecided};
use crate::checker::recovery::HEALED;
use crate::checker::verdict::Valid;
use crate::ops::Ops;
use crate::settings::{AckLevel, FlushMode, ServerKind, Settings};

const HEALED_COLOR: usize = 2;

impl Report {
    /// The settings supply the layout, the mode and the seed if `run` lacks them, as in a run that an older release stored.
    pub fn of_fault_test(
        ops: &Ops,
        settings: &Settings,
        results: &Value,
        mut run: RunFacts,
    ) -> Self {
        if run.layout.is_empty() {
            run.layout = layout(settings);
        }
        if run.mode.is_empty() {
            run.mode = mode_name(settings.ack, settings.flush);
        }
        run.seed = settings.seed;
        let count = |checker: &str, name: &str| results[checker][name].as_u64();
        let healed = ops.faults.iter().filter(|fault| fault.f == HEALED);
        let marks = healed
            .filter(|_| !settings.faults.is_empty())
            .map(|fault| Mark {
                at: fault.time as f64 / 1e9,
                label: "all healed".to_owned(),
                color: HEALED_COLOR,
            });
        let mut rates = WriteRates::default();
        rates.add(ops);
        let mut raw = results.as_object().cloned().unwrap_or_default();
        raw.insert("settings".to_owned(), json!(settings));
        let events = ops.faults.iter().map(|fault| {
            let (at, targets) = (fault.time as f64 / 1e9, &fault.targets);
            format!("{at:.3} s: {} {targets:?} {}", fault.f, fault.detail)
        });
        raw.insert("fault-events".to_owned(), events.collect());
        Self {
            title: format!(
                "Workload {} with {}",
                settings.workload,
                named(&settings.faults)
            ),
            valid: Valid::of_json(results.get("valid?")),
            run,
            promise: promise(settings),
            acknowledged: count("total-queue", "acknowledged-count")
                .or(count("coverage", "acknowledged-count"))
                .unwrap_or(0),
            lost: count("total-queue", "lost-count").unwrap_or(0),
            repeated: count("total-queue", "duplicated-count").unwrap_or(0),
            undecided: [
                Vec::from_iter(first_failure(ops, settings)),
                undecided(results),
            ]
            .concat(),
            notes: notes(settings, results),
            anomalies: anomalies(ops, results),
            charts: rates.charts(&fault_bands(&ops.faults, ops.end), &Vec::from_iter(marks)),
            raw: raw.into(),
        }
    }
}

/// The report as HTML, without the version, the command and the date.
pub fn page(ops: &Ops, settings: &Settings, results: &Value) -> String {
    Report::of_fault_test(ops, settings, results, RunFacts::default()).html()
}

/// The names of faults, on one line.
pub fn named(faults: &[String]) -> String {
    if faults.is_empty() {
        "no faults".to_owned()
    } else {
        faults.join(", ")
    }
}

/// The first fault that failed. The settings may have only a later failure, which followed from it.
fn first_failure(ops: &Ops, settings: &Settings) -> Option<String> {
    let first = ops
        .faults
        .iter()
        .find(|event| event.f == "nemesis-failure")?;
    let is_new = *settings.harness_failure.as_ref()? != first.detail;
    is_new.then(|| format!("A fault failed: {}", first.detail))
}

fn layout(settings: &Settings) -> String {
    let Settings { sets, replicas, .. } = *settings;
    match settings.servers {
        ServerKind::JavaDledger => format!("a DLedger group of {replicas}"),
        ServerKind::JavaMaster => format!("a master with slaves, {replicas} brokers in all"),
        _ if settings.is_pair() => "a master with a slave".to_owned(),
        _ if settings.slaves > 0 => format!("a master with {} slaves", settings.slaves),
        _ if settings.witness => "2 replicas with a witness".to_owned(),
        _ if settings.standby => format!("{} replicas with a standby", replicas.saturating_sub(1)),
        _ if replicas == 1 && sets <= 1 => "one broker".to_owned(),
        _ if sets <= 1 => format!("one set of {replicas} replicas"),
        _ => format!("{sets} sets of {replicas} replicas"),
    }
}

/// The mode in the words of `broker.conf`.
pub fn mode_name(ack: AckLevel, flush: FlushMode) -> String {
    let role = match ack {
        AckLevel::Sync => "SYNC_MASTER",
        AckLevel::Async => "ASYNC_MASTER",
        AckLevel::All => "ackQuorum=all",
    };
    let flush = match flush {
        FlushMode::Sync => "SYNC_FLUSH",
        FlushMode::Async => "ASYNC_FLUSH",
    };
    format!("{role} with {flush}")
}

fn promise(settings: &Settings) -> String {
    let loss = match settings.ack {
        _ if !settings.acked_may_be_lost() => "No acknowledged message is lost under these faults.",
        AckLevel::Async => {
            "ASYNC_MASTER acknowledges before other replicas have a message, so the newest ones may be lost with the master."
        }
        _ => {
            "ASYNC_FLUSH acknowledges before a message is on a disk, so the newest ones may be lost when a majority loses power."
        }
    };
    let consumed = match settings.committed_may_be_lost() {
        true if !settings.acked_may_be_lost() => {
            "A consumed message may be lost with the master if its send was not acknowledged."
        }
        true => "Even consumed messages may be lost under these faults.",
        false => "No consumed message is lost.",
    };
    let workload = match settings.workload.as_str() {
        "register" => {
            return "Every read of a consumer offset returns its latest commit.".to_owned();
        }
        "ordered" => "Each sender's messages keep their order.",
        "resume" => "A committed consumer offset never goes back.",
        "delay" | "timer" => "No delayed message is early.",
        "duplicates" => "A repeated send is stored once.",
        "retry" => "A message that is sent back comes again, and ends as one dead letter.",
        "pop" => {
            "A popped message has one consumer at a time, and comes again until it is acknowledged."
        }
        "pop-fifo" => "Popped messages have one consumer at a time, and keep their order.",
        "transaction" => "Only committed transactions are delivered.",
        _ => "All readers see the same messages in the same order.",
    };
    format!("{loss} {consumed} {workload}")
}

fn notes(settings: &Settings, results: &Value) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(sabotage) = &settings.sabotage {
        notes.push(format!(
            "This is a control: the brokers break a promise on purpose ({sabotage})."
        ));
    }
    let faults = settings
        .happened
        .iter()
        .map(|(name, count)| format!("{name} {}", super::times(*count)));
    let faults = Vec::from_iter(faults).join(", ");
    notes.extend((!faults.is_empty()).then(|| format!("Faults: {faults}.")));
    if let Some(ms) = results["recovery"]["slowest-ms"].as_u64() {
        notes.push(format!("In the slowest timed recovery, every queue took writes again {ms} ms after the end of a fault."));
    }
    if let Some(trimmed @ 1..) = results["total-queue"]["trimmed-count"].as_u64() {
        notes.push(format!(
            "The faults made the brokers delete {trimmed} old messages, which do not count as lost."
        ));
    }
    notes
}
