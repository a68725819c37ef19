//! Porcupine, which others wrote in Go, judges whether each queue is linearizable. Its model is in `jepsen/porcupine/queue.go`.
//!
//! It gets the operations that the mode makes a promise about, and no conclusion of another checker. The verdicts are compared
//! afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::register::{run_porcupine, time};
use super::verdict::{Valid, Verdict};
use crate::ops::{NEVER, OpOutcome, OpSpan, Ops, PollOp};
use crate::settings::Settings;
use crate::workload::Workload;

/// The name of this verdict in the results.
pub const NAME: &str = "queue-porcupine";

/// Our checkers of the same promises.
const OURS: [&str; 4] = [
    "total-queue",
    "log-linear",
    "consumed-then-lost",
    "stale-max-offset",
];
/// These anomalies may be about the next offset in a consumer's response, which the model does not have.
const NOT_MODELLED: [&str; 2] = ["nonmonotonic-poll", "poll-skip"];

/// An operation in porcupine's input.
#[derive(Serialize)]
struct Line<'a> {
    key: u32,
    kind: &'static str,
    offset: i64,
    value: u64,
    messages: &'a [(i64, u64)],
    call: i64,
    #[serde(rename = "return")]
    back: i64,
}

impl Line<'_> {
    fn new(key: u32, kind: &'static str, offset: i64, span: OpSpan) -> Self {
        Self {
            key,
            kind,
            offset,
            value: 0,
            messages: &[],
            call: time(span.invoked),
            back: time(span.completed),
        }
    }
}

#[derive(Deserialize)]
struct Judged {
    keys: usize,
    illegal: BTreeSet<u32>,
    unknown: BTreeSet<u32>,
    reached: BTreeMap<u32, i64>,
}

/// `program` is porcupine's path, or why it could not be built. `others` are our verdicts on the same history.
pub fn check(
    ops: &Ops,
    settings: &Settings,
    program: Result<&Path, &str>,
    others: &[(&str, Verdict)],
) -> Verdict {
    if settings.acked_may_be_lost() {
        let why = "the mode may lose acknowledged messages, which the model does not cover";
        return Verdict::new(Valid::True)
            .with("ran", false)
            .with("why", why);
    }
    let lines = lines(ops, settings);
    let program = program.map_err(str::to_owned);
    let judged: Judged = match program.and_then(|path| run_porcupine(path, &["queues"], &lines)) {
        Ok(judged) => judged,
        Err(why) => return Verdict::unknown(why).with("ran", false),
    };
    let mut ours = (others.iter())
        .filter(|(name, verdict)| OURS.contains(name) && verdict.valid == Valid::False);
    let is_modelled = |(name, verdict): &(&str, Verdict)| match *name {
        "stale-max-offset" => has_linearizable_ends(settings),
        "log-linear" => {
            let anomalies = verdict.fields.get("anomaly-types");
            let mut anomalies = anomalies
                .and_then(|all| all.as_array())
                .into_iter()
                .flatten();
            anomalies.any(|anomaly| NOT_MODELLED.iter().all(|other| anomaly != other))
        }
        _ => true,
    };
    let disagreement = "porcupine and our checkers disagree";
    let verdict = match (judged.illegal.is_empty(), judged.unknown.is_empty()) {
        (false, _) if ours.next().is_some() => Verdict::new(Valid::False),
        (false, _) => Verdict::unknown(format!("{disagreement}: only it found a violation")),
        (true, false) => Verdict::unknown("porcupine reached its limit of time or memory"),
        (true, true) if ours.any(is_modelled) => {
            Verdict::unknown(format!("{disagreement}: it found no violation"))
        }
        (true, true) => Verdict::new(Valid::True),
    };
    verdict
        .with("ran", true)
        .with("queue-count", judged.keys)
        .with("op-count", lines.len())
        .with("failures", judged.illegal)
        .with("length-before-failure", judged.reached)
        .with("unknown-queues", judged.unknown)
}

fn has_linearizable_ends(settings: &Settings) -> bool {
    settings.acked_is_visible() && !settings.committed_may_be_lost()
}

fn lines<'a>(ops: &'a Ops, settings: &Settings) -> Vec<Line<'a>> {
    let mut lines = Vec::new();
    let mut last_polls: BTreeMap<(u32, u8), &PollOp> = BTreeMap::new();
    // A pair's master serves messages that its slave lacks, and may lose them.
    let is_promised = |poll: &&PollOp| poll.last || !settings.committed_may_be_lost();
    for poll in ops.polls.iter().filter(is_promised) {
        let (messages, start) = (ops.found(poll), poll.from.max(poll.min));
        // A follower may lag, so an empty poll says nothing about the end.
        if !messages.is_empty() {
            let read = Line::new(poll.queue, "read", start, poll.span);
            lines.push(Line { messages, ..read });
        } else if poll.last && poll.next > start {
            // After a loss in the middle of a queue, all other operations are still legal.
            lines.push(Line::new(poll.queue, "skip", start, poll.span));
        }
        if poll.last {
            last_polls.insert((poll.queue, poll.via), poll);
        }
    }
    // By queue: when its last final read began.
    let mut deadlines: BTreeMap<u32, u64> = BTreeMap::new();
    for poll in last_polls.into_values() {
        if !settings.trims {
            lines.push(Line::new(poll.queue, "start", poll.min, poll.span));
        }
        if poll.messages.is_empty() && poll.next <= poll.from.max(poll.min) {
            lines.push(Line::new(poll.queue, "end", poll.next, poll.span));
            let deadline = deadlines.entry(poll.queue).or_default();
            *deadline = poll.span.invoked.max(*deadline);
        }
    }
    if has_linearizable_ends(settings) {
        let ends = ops.max_reads.iter();
        lines.extend(ends.map(|read| Line::new(read.queue, "end", read.offset, read.span)));
    }
    let has_home_sets = Workload::named(&settings.workload) == Some(Workload::Duplicates);
    for send in &ops.sends {
        let (mut span, mut queues) = (send.span, send.queue..send.queue + 1);
        match send.outcome {
            OpOutcome::Fail => continue,
            // Only a response names the queue that the brokers have chosen.
            OpOutcome::Info if has_home_sets => queues = 0..settings.queues,
            // A delayed or transactional message is appended after its response, and before the final reads.
            OpOutcome::Ok if send.offset < 0 => {
                let deadline = deadlines.get(&send.queue);
                span.completed =
                    deadline.map_or(NEVER, |at| at.saturating_sub(1).max(span.completed));
            }
            _ => {}
        }
        lines.extend(queues.map(|queue| Line {
            value: send.value,
            ..Line::new(queue, "append", send.offset, span)
        }));
    }
    // The other queues have copies that the brokers append.
    lines.retain(|line| line.key < settings.queues);
    lines
}
