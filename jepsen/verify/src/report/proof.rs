//! Selects the few operations of a history that prove a checker's example.

use std::cell::OnceCell;
use std::collections::HashMap;

use serde_json::{Map, Value};

use super::timeline::fault_label;
use crate::checker::final_log::FinalLog;
use crate::ops::{NEVER, OpOutcome, OpSpan, Ops, PollOp, RegisterOp};

/// Most operations of one kind in a proof.
const MAX_STEPS: usize = 4;

/// A line of a proof, and its time in the history.
type Step = (u64, String);

/// The fields of a checker's example, including those of its nested objects.
struct Example(Map<String, Value>);

impl Example {
    fn of(example: &Value) -> Self {
        let mut fields = Map::new();
        for (name, value) in example.as_object().into_iter().flatten() {
            match value.as_object() {
                Some(nested) => fields.extend(nested.clone()),
                None => drop(fields.insert(name.clone(), value.clone())),
            }
        }
        if example.is_u64() {
            fields.insert("v".to_owned(), example.clone());
        }
        Self(fields)
    }

    fn get<T: TryFrom<i64>>(&self, name: &str) -> Option<T> {
        self.0.get(name)?.as_i64()?.try_into().ok()
    }
}

pub(super) struct Prover<'a> {
    ops: &'a Ops,
    /// Most histories have no anomaly, and never need it.
    log: OnceCell<FinalLog>,
}

impl<'a> Prover<'a> {
    pub(super) fn new(ops: &'a Ops) -> Self {
        Self {
            ops,
            log: OnceCell::new(),
        }
    }

    fn log(&self) -> &FinalLog {
        self.log.get_or_init(|| FinalLog::of(self.ops))
    }

    /// Whether the example is about a message that the final reads lack.
    pub(super) fn is_lost(&self, example: &Value) -> bool {
        let example = Example::of(example);
        let mut messages = ["v", "other"]
            .into_iter()
            .filter_map(|name| example.get(name));
        messages.any(|message| self.places(message).next().is_none())
    }

    /// The operations in the order of time. An example that is not about operations is shown as it is.
    pub(super) fn proof(&self, name: &str, example: &Value) -> Vec<String> {
        if let Some(text) = example.as_str() {
            return vec![text.to_owned()];
        }
        let example = Example::of(example);
        let mut steps = self.steps(name, &example).unwrap_or_default();
        if steps.is_empty() {
            let fields = example.0.iter().map(|(name, value)| match value.as_str() {
                Some(text) => format!("{name}: {text}"),
                None => format!("{name}: {value}"),
            });
            return vec![Vec::from_iter(fields).join(", ")];
        }
        steps.sort();
        steps.dedup();
        steps.extend(self.fault_among(&steps));
        steps.sort();
        let line = |(time, text): Step| match time {
            NEVER => format!("at the end: {text}"),
            time => format!("{}: {text}", seconds(time)),
        };
        steps.into_iter().map(line).collect()
    }

    fn steps(&self, name: &str, example: &Example) -> Option<Vec<Step>> {
        let queue = example.get::<u32>("q");
        let place = queue.zip(example.get::<i64>("offset"));
        Some(match name {
            "not-linearizable" | "offset-regression" => self.register(example)?,
            "stale-max-offset" | "max-offset-lost" | "max-offset-from-the-future" => {
                self.queue_end(example)?
            }
            "poll-skip" | "nonmonotonic-poll" | "int-nonmonotonic-poll" => {
                self.wrong_read(example)?
            }
            "gap" => self.at_the_end(place?),
            "divergent-start" => self.at_the_end((queue?, example.get("first")?)),
            "divergent-end" => self.at_the_end((queue?, example.get("end")?)),
            "nonmonotonic-send" => [
                self.sends(example.get("earlier")?),
                self.sends(example.get("v")?),
            ]
            .concat(),
            "out-of-order" => {
                let message = example.get("v")?;
                let sender = crate::workload::value::sender(message);
                let later = crate::workload::value::of(sender, example.get("after-number")?);
                let both = [message, later]
                    .map(|one| [self.sends(one), self.reads(one, 1), self.fate(one)].concat());
                both.concat()
            }
            "overtook" => [
                self.pops(example.get("waiting")?),
                self.pops(example.get("v")?),
            ]
            .concat(),
            "not-served" => self.sends(example.get("v")?),
            "came-back-after-its-end"
            | "came-back-late"
            | "with-two-consumers"
            | "never-came-back" => {
                let message = example.get("v")?;
                let mut steps = self.pops(message);
                // Later deliveries prove nothing.
                steps.retain(|(time, _)| example.get("at").is_none_or(|at: u64| *time <= at));
                steps.sort();
                steps.drain(..steps.len().saturating_sub(MAX_STEPS));
                [self.sends(message), steps].concat()
            }
            _ => {
                let message = example.get("v")?;
                let mut steps = [
                    self.sends(message),
                    self.reads(message, 1),
                    self.returns(message),
                ]
                .concat();
                steps.extend(
                    example
                        .get("other")
                        .map(|other| self.sends(other))
                        .unwrap_or_default(),
                );
                steps.extend(match place.filter(|(_, offset)| *offset >= 0) {
                    // The offset of a lost message may seem to be used again, because the checkers take the jumps out.
                    Some(_) if name.ends_with("lost") => self.fate(message),
                    Some(place) => self.at_the_end(place),
                    None => self.fate(message),
                });
                steps
            }
        })
    }

    /// The first fault between the first operation and the last one: the likely cause.
    fn fault_among(&self, steps: &[Step]) -> Option<Step> {
        let (first, last) = (steps.first()?.0, steps.last()?.0);
        let faults = &self.ops.faults;
        let (_, fault) = faults.iter().enumerate().find(|(index, fault)| {
            let mut later = faults[*index..].iter();
            let healed =
                later.find(|other| other.f.strip_prefix("heal-") == Some(fault.f.as_str()));
            fault.time < last && healed.is_some_and(|healed| first < healed.time)
        })?;
        Some((
            fault.time,
            format!("the fault {} begins", fault_label(fault)),
        ))
    }

    fn sends(&self, message: u64) -> Vec<Step> {
        let sends = self.ops.sends.iter().filter(|send| send.value == message);
        let steps = sends.take(MAX_STEPS).map(|send| {
            let delay = match send.delay_ms {
                0 => String::new(),
                ms => format!(" with a delay of {ms} ms"),
            };
            let offset = match send.offset {
                ..0 => String::new(),
                offset => format!(" with offset {offset}"),
            };
            let (queue, outcome) = (send.queue, outcome(send.span, send.outcome));
            let text =
                format!("message {message} is sent to queue {queue}{delay}; {outcome}{offset}");
            (send.span.invoked, text)
        });
        let mut steps = Vec::from_iter(steps);
        if steps.is_empty() {
            steps.push((
                NEVER,
                format!("no send or committed transaction has message {message}"),
            ));
        }
        let mut recalls = self.ops.recalls.iter();
        if recalls.any(|recall| recall.value == message && recall.outcome == OpOutcome::Ok) {
            steps.push((
                NEVER,
                format!("the recall of message {message} has succeeded"),
            ));
        }
        steps
    }

    fn reads(&self, message: u64, limit: usize) -> Vec<Step> {
        let reads = self
            .ops
            .polls
            .iter()
            .filter(|poll| !poll.last)
            .filter_map(|poll| {
                let (offset, _) = self
                    .ops
                    .found(poll)
                    .iter()
                    .find(|(_, value)| *value == message)?;
                let PollOp { queue, via, .. } = poll;
                let text = format!(
                    "replica {via} delivers message {message} at offset {offset} of queue {queue}"
                );
                Some((poll.span.completed, text))
            });
        reads.take(limit).collect()
    }

    fn returns(&self, message: u64) -> Vec<Step> {
        let returns = self
            .ops
            .send_backs
            .iter()
            .filter(|back| back.value == message);
        let steps = returns.take(MAX_STEPS).map(|back| {
            let outcome = outcome(back.span, back.outcome);
            (
                back.span.invoked,
                format!("a consumer sends message {message} back; {outcome}"),
            )
        });
        steps.collect()
    }

    fn pops(&self, message: u64) -> Vec<Step> {
        let pops = self.ops.pops.iter().filter_map(|pop| {
            let messages = self.ops.messages.get(pop.messages.clone())?;
            let (retries, _) = messages.iter().find(|(_, value)| *value == message)?;
            let began = seconds(pop.span.invoked);
            let text =
                format!("a pop from {began} returns message {message}, with retry count {retries}");
            Some((pop.span.completed, text))
        });
        let acks = self
            .ops
            .acks
            .iter()
            .filter(|ack| ack.value == message)
            .map(|ack| {
                let outcome = outcome(ack.span, ack.outcome);
                (
                    ack.span.invoked,
                    format!("its consumer sends an ack for message {message}; {outcome}"),
                )
            });
        pops.chain(acks).collect()
    }

    /// The queues and offsets at which the final reads have a message.
    fn places(&self, message: u64) -> impl Iterator<Item = (u32, i64)> {
        self.log().queues.iter().flat_map(move |(queue, copies)| {
            let stored = (copies.log.min..).zip(&copies.log.values);
            stored
                .filter(move |(_, value)| **value == message)
                .map(move |(offset, _)| (*queue, offset))
        })
    }

    fn fate(&self, message: u64) -> Vec<Step> {
        let places = self.places(message).take(MAX_STEPS);
        let places = places.map(|(queue, offset)| format!("offset {offset} of queue {queue}"));
        let text = match Vec::from_iter(places).join(", and at ") {
            places if places.is_empty() => {
                format!("the final reads of the queues lack message {message}")
            }
            places => format!("message {message} is at {places}"),
        };
        vec![(NEVER, text)]
    }

    /// What each replica has at an offset. Replicas that agree share a line.
    fn at_the_end(&self, (queue, offset): (u32, i64)) -> Vec<Step> {
        let mut groups: Vec<(String, Vec<String>)> = Vec::new();
        for (replica, copy) in self
            .log()
            .queues
            .get(&queue)
            .into_iter()
            .flat_map(|queue| &queue.copies)
        {
            let content = match copy.at(offset) {
                Some(message) => format!("has message {message} at offset {offset}"),
                None if offset < copy.min => format!("begins only at offset {}", copy.min),
                None if offset >= copy.end() => {
                    format!("has no offset {offset}; its next offset is {}", copy.end())
                }
                None => format!("has no message at offset {offset}"),
            };
            match groups.iter_mut().find(|(known, _)| *known == content) {
                Some((_, replicas)) => replicas.push(replica.to_string()),
                None => groups.push((content, vec![replica.to_string()])),
            }
        }
        let step = |(content, replicas): (String, Vec<String>)| {
            let noun = if replicas.len() == 1 {
                "replica"
            } else {
                "replicas"
            };
            (
                NEVER,
                format!("on {noun} {}, queue {queue} {content}", replicas.join(", ")),
            )
        };
        groups.into_iter().map(step).collect()
    }

    fn wrong_read(&self, example: &Example) -> Option<Vec<Step>> {
        let (queue, from, next): (u32, i64, i64) = (
            example.get("q")?,
            example.get("from")?,
            example.get("next")?,
        );
        let wanted = (example.get("process")?, queue, from, next);
        let mut polls = self.ops.polls.iter();
        let poll = polls.find(|poll| (poll.process, poll.queue, poll.from, poll.next) == wanted)?;
        let offsets = Vec::from_iter(self.ops.found(poll).iter().map(|(offset, _)| *offset));
        let runs = offsets.chunk_by(|a, b| a + 1 == *b).take(MAX_STEPS);
        let runs = Vec::from_iter(runs.map(|run| format!("{} to {}", run[0], run[run.len() - 1])));
        let returned = match runs.is_empty() {
            true => "no message".to_owned(),
            false => format!("the offsets {}", runs.join(", ")),
        };
        let text = format!(
            "replica {} responds to a read of queue {queue} from offset {from} with {returned}, and {next} as the next offset",
            poll.via
        );
        let mut steps = self.at_the_end((queue, example.get("offset").unwrap_or(from)));
        steps.push((poll.span.completed, text));
        Some(steps)
    }

    fn queue_end(&self, example: &Example) -> Option<Vec<Step>> {
        let (queue, end): (u32, i64) = (example.get("q")?, example.get("offset")?);
        let wanted = (end, example.get("via")?, example.get("invoked-ms")?);
        let reads = || {
            self.ops
                .max_reads
                .iter()
                .filter(move |read| read.queue == queue)
        };
        let read = reads()
            .find(|read| (read.offset, read.via, read.span.invoked / 1_000_000) == wanted)?;
        let mut shown = vec![read];
        let mut steps = Vec::new();
        if let Some(known) = example.get::<i64>("known") {
            let is_before = |span: OpSpan| span.completed < read.span.invoked;
            let mut sends = self.ops.sends.iter();
            match sends.find(|send| {
                (send.queue, send.offset + 1) == (queue, known) && is_before(send.span)
            }) {
                Some(send) => steps = self.sends(send.value),
                None => {
                    shown.extend(reads().find(|read| read.offset == known && is_before(read.span)))
                }
            }
        } else {
            steps = self.at_the_end((queue, end - 1));
            steps.extend(
                self.log()
                    .at(queue, end - 1)
                    .into_iter()
                    .flat_map(|message| self.sends(message)),
            );
        }
        steps.extend(shown.iter().map(|read| {
            let (via, offset, until) = (read.via, read.offset, seconds(read.span.completed));
            let text = format!("the end of queue {queue} is requested; replica {via} responds with {offset} at {until}");
            (read.span.invoked, text)
        }));
        Some(steps)
    }

    /// A read of a consumer offset that was never committed, or that a later value had replaced before the read began.
    fn register(&self, example: &Example) -> Option<Vec<Step>> {
        let key: u32 = example.get("k")?;
        let all = || self.ops.registers.iter().filter(move |op| op.key == key);
        let mut commits: HashMap<i64, Vec<&RegisterOp>> = HashMap::new();
        for commit in all().filter(|op| op.write && op.outcome != OpOutcome::Fail) {
            commits.entry(commit.value).or_default().push(commit);
        }
        let mut certain =
            Vec::from_iter(all().filter(|op| op.outcome == OpOutcome::Ok && !op.oneway));
        certain.sort_by_key(|op| op.span.completed);
        let mut reads = certain.iter().filter(|op| !op.write);
        let shown = match (example.get::<u64>("ms"), example.get::<i64>("known")) {
            (Some(ms), Some(known)) => {
                let wanted = (ms, example.get("read")?);
                let read =
                    reads.find(|read| (read.span.invoked / 1_000_000, read.value) == wanted)?;
                vec![*certain.iter().find(|op| op.value == known)?, *read]
            }
            _ => reads.find_map(|read| {
                let commits = commits.get(&read.value).into_iter().flatten().copied();
                let commit = commits
                    .filter(|op| op.span.invoked < read.span.completed)
                    .max_by_key(|op| op.span.completed);
                if commit.is_none() && read.value >= 0 {
                    return Some(vec![*read]);
                }
                let since = commit.map_or(0, |commit| commit.span.completed);
                let first = certain.partition_point(|op| op.span.completed <= since);
                let between = certain[first..]
                    .iter()
                    .take_while(|op| op.span.completed < read.span.invoked);
                let later = between
                    .copied()
                    .find(|op| op.span.invoked > since && op.value != read.value)?;
                Some(Vec::from_iter(commit.into_iter().chain([later, *read])))
            })?,
        };
        let step = |op: &RegisterOp| {
            let (client, value) = (op.process, op.value);
            let until = seconds(op.span.completed);
            let text = match (op.write, value) {
                (true, _) => format!(
                    "commits {value} as consumer offset {key}; {}",
                    outcome(op.span, op.outcome)
                ),
                (false, ..0) => format!("reads consumer offset {key}; at {until} it gets no value"),
                (false, _) if commits.contains_key(&value) => {
                    format!("reads consumer offset {key}; at {until} it gets {value}")
                }
                (false, _) => format!(
                    "reads consumer offset {key}; at {until} it gets {value}, which nobody has committed"
                ),
            };
            (op.span.invoked, format!("client {client} {text}"))
        };
        Some(shown.into_iter().map(step).collect())
    }
}

fn seconds(ns: u64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

fn outcome(span: OpSpan, outcome: OpOutcome) -> String {
    match outcome {
        OpOutcome::Ok => format!("acknowledged at {}", seconds(span.completed)),
        OpOutcome::Fail => format!("refused at {}", seconds(span.completed)),
        OpOutcome::Info => "outcome unknown".to_owned(),
    }
}
