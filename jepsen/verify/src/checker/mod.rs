//! Judges a run. Each checker is a function of the history ([`crate::ops`]) or of the files that are left. A run is
//! valid when all checkers say so. One that cannot tell makes the run undecided.

pub mod cold;
pub mod consumed_then_lost;
pub mod coverage;
pub mod delay;
pub mod duplicates;
pub mod final_log;
pub mod log_linear;
pub mod max_offset;
pub mod offset_jumps;
pub mod offset_regression;
pub mod order;
pub mod other_sets;
pub mod panics;
pub mod pop;
pub mod queue_porcupine;
pub mod recovery;
pub mod register;
pub mod retry;
#[cfg(test)]
mod tests;
pub mod total_queue;
pub mod verdict;
pub mod wgl;

use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use self::final_log::FinalLog;
use self::verdict::{Valid, Verdict};
use crate::ops::Ops;
use crate::settings::Settings;
use crate::workload::Workload;

/// What the checkers judge.
pub struct Evidence<'a> {
    pub ops: &'a Ops,
    pub settings: &'a Settings,
    /// Log files of the servers.
    pub logs: &'a [PathBuf],
    /// The comparison of the replicas' files, made when the files still existed. None for Java servers.
    pub replicas: Option<Value>,
    /// Porcupine's program, or why there is none.
    pub porcupine: Result<&'a Path, &'a str>,
    /// Porcupine checks the queues, too. Without its answer the run is undecided.
    pub porcupine_required: bool,
}

/// Brings a history into the form that the checkers expect.
pub fn prepare(ops: &mut Ops, settings: &Settings) {
    if settings.external.is_some() {
        // An interrupted final read starts again as another process, and one that never ended proves no loss.
        let last = ops.polls.iter().rfind(|poll| poll.last);
        let complete = last.filter(|_| settings.not_whole.is_none());
        let process = complete.map(|poll| poll.process);
        for poll in &mut ops.polls {
            poll.last &= Some(poll.process) == process;
        }
    }
    if settings.may_repeat() {
        // RocketMQ 4 returns 0 for a queue without an offset.
        for op in ops.registers.iter_mut().filter(|op| op.value == 0) {
            op.value = -1;
        }
    }
    // In other runs a jump is a fault, and shows as a gap.
    if settings.slaves > 0 || settings.committed_may_be_lost() || settings.external.is_some() {
        offset_jumps::close(ops);
    }
}

/// All verdicts, and `valid?`.
pub fn check(evidence: &Evidence<'_>) -> Value {
    let Evidence { ops, settings, .. } = *evidence;
    let Some(workload) = Workload::named(&settings.workload) else {
        let why = format!("{} is no workload", settings.workload);
        return json!({"valid?": "unknown", "why": why});
    };
    let log = FinalLog::of(ops);
    let mut all: Vec<(&str, Verdict)> = vec![("coverage", coverage::check(ops, settings))];
    let mut add = |name, verdict| all.push((name, verdict));
    match (&settings.external, &settings.not_whole) {
        (None, _) => {
            add("panics", panics::check(evidence.logs, settings));
            add("recovery", recovery::check(ops, settings));
        }
        (Some(_), Some(why)) => add("final-reads", Verdict::unknown(why)),
        (Some(_), None) => {}
    }
    if workload.sends() {
        // The other queues have copies of the same messages.
        let sent_to = log.up_to(settings.queues);
        add("total-queue", total_queue::check(ops, &sent_to, settings));
        add("log-linear", log_linear::check(ops, &sent_to, settings));
        add(
            "consumed-then-lost",
            consumed_then_lost::check(ops, &log, settings),
        );
        add("stale-max-offset", max_offset::check(ops, &log, settings));
        if settings.bucket {
            add("cold", cold::check(ops, settings));
        }
        // With home sets, a send to any set may need the broken one.
        if settings.sets > 1 && workload != Workload::Duplicates {
            add("other-sets", other_sets::check(ops, settings));
        }
    }
    match workload {
        // Without the final reads, a repeated message cannot be told from a late one.
        Workload::Ordered if settings.external.is_some() && log.queues.is_empty() => {}
        Workload::Ordered => add("order", order::check(ops, &log)),
        Workload::Register if settings.external.is_some() && settings.committed_may_be_lost() => {
            let mut verdict = register::check(ops).with("loss-allowed", true);
            verdict.valid = Valid::True;
            add("register", verdict);
        }
        Workload::Register => {
            add("register", register::check(ops));
            let (program, required) = (evidence.porcupine, evidence.porcupine_required);
            add(
                "register-porcupine",
                register::porcupine(ops, program, required),
            );
        }
        Workload::Resume => add("offset-regression", offset_regression::check(ops)),
        Workload::Delay | Workload::Timer => add("delay", delay::check(ops, &log, settings)),
        Workload::Duplicates => add("duplicates", duplicates::check(ops, &log)),
        Workload::Retry => add("retry", retry::check(ops, &log, settings)),
        Workload::Pop | Workload::PopFifo => add("pop", pop::check(ops, &log, settings)),
        // A committed transaction counts as a send. A message that was rolled back is an unexpected one.
        Workload::Log | Workload::MaxOffset | Workload::Transaction => {}
    }
    if evidence.porcupine_required && workload.sends() {
        let verdict = queue_porcupine::check(ops, settings, evidence.porcupine, &all);
        all.push((queue_porcupine::NAME, verdict));
    }
    let mut valid = all
        .iter()
        .map(|(_, v)| v.valid)
        .max()
        .unwrap_or(Valid::Unknown);
    let mut results: Map<String, Value> = Map::new();
    for (name, verdict) in &all {
        results.insert((*name).to_owned(), verdict.json());
    }
    if let Some(replicas) = &evidence.replicas {
        valid = valid.max(Valid::of_json(replicas.get("valid?")));
        results.insert("replicas".to_owned(), replicas.clone());
    }
    if agree(&results) == Some(false) {
        valid = valid.max(Valid::Unknown);
        results.insert("register-disagree".to_owned(), Value::Bool(true));
    }
    let mut whole = Map::new();
    whole.insert("valid?".to_owned(), valid.json());
    whole.extend(results);
    Value::Object(whole)
}

/// Whether both checkers of registers name the same ones; None with only one checker.
fn agree(results: &Map<String, Value>) -> Option<bool> {
    let other = results.get("register-porcupine")?;
    (other.get("ran")? == true)
        .then(|| results.get("register").and_then(|r| r.get("failures")) == other.get("failures"))
}
