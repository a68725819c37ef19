//! A history in memory, as operations instead of events: a few dozen bytes each, sorted by kind.

use std::collections::{HashMap, HashSet};
use std::io::BufRead;
use std::ops::Range;

use crate::history::{Event, EventKind, Process};
use crate::value::Value;
use crate::workload::transaction;

/// Completion time of an operation with an unknown outcome. It may take effect at any time.
pub const NEVER: u64 = u64::MAX;

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpOutcome {
    Ok,
    Fail,
    /// Unknown.
    Info,
}

/// Start and end of an operation, nanoseconds since the run began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpSpan {
    pub invoked: u64,
    /// [`NEVER`] when the outcome is unknown.
    pub completed: u64,
}

/// One send of a message.
#[derive(Clone, Copy, Debug)]
pub struct SendOp {
    pub queue: u32,
    pub value: u64,
    pub span: OpSpan,
    pub outcome: OpOutcome,
    /// -1 unless the outcome is Ok.
    pub offset: i64,
    pub delay_ms: u32,
}

/// A successful read of messages. Failed ones are not kept, because they show nothing.
#[derive(Clone, Debug)]
pub struct PollOp {
    pub process: u32,
    pub queue: u32,
    pub via: u8,
    pub from: i64,
    pub min: i64,
    pub next: i64,
    pub span: OpSpan,
    /// Range in [`Ops::messages`].
    pub messages: Range<usize>,
    /// One of the final reads.
    pub last: bool,
    pub follows: bool,
}

/// A read of a queue's end.
#[derive(Clone, Copy, Debug)]
pub struct MaxOffsetRead {
    pub queue: u32,
    pub via: u8,
    pub span: OpSpan,
    pub offset: i64,
}

/// A write or read of a consumer offset; -1 stands for none.
#[derive(Clone, Copy, Debug)]
pub struct RegisterOp {
    pub process: u32,
    pub key: u32,
    pub write: bool,
    pub oneway: bool,
    pub value: i64,
    pub span: OpSpan,
    pub outcome: OpOutcome,
}

/// A consumer gave a message back.
#[derive(Clone, Copy, Debug)]
pub struct SendBackOp {
    pub value: u64,
    pub times: u32,
    pub span: OpSpan,
    pub outcome: OpOutcome,
}

/// The recall of a timer.
#[derive(Clone, Copy, Debug)]
pub struct RecallOp {
    pub value: u64,
    pub outcome: OpOutcome,
}

/// Messages that a consumer popped, with the number of earlier deliveries of each.
#[derive(Clone, Debug)]
pub struct PopOp {
    pub span: OpSpan,
    /// Range in [`Ops::messages`].
    pub messages: Range<usize>,
}

/// The acknowledgement of a popped message.
#[derive(Clone, Copy, Debug)]
pub struct AckOp {
    pub value: u64,
    pub span: OpSpan,
    pub outcome: OpOutcome,
    /// Time from the request for the message to this answer.
    pub took_ms: u32,
}

/// The start or end of a fault, or the start of a phase of the run.
#[derive(Clone, Debug)]
pub struct FaultEvent {
    pub time: u64,
    pub f: String,
    pub targets: Vec<usize>,
    pub detail: String,
}

/// All operations of a run.
#[derive(Clone, Debug, Default)]
pub struct Ops {
    pub sends: Vec<SendOp>,
    pub polls: Vec<PollOp>,
    /// Offsets and values of all polls.
    pub messages: Vec<(i64, u64)>,
    pub max_reads: Vec<MaxOffsetRead>,
    pub registers: Vec<RegisterOp>,
    pub send_backs: Vec<SendBackOp>,
    pub recalls: Vec<RecallOp>,
    /// Timers that were read. For each: the time from its due time until the broker stored it for consumers, ms.
    pub timers_late: Vec<(u64, i64)>,
    pub pops: Vec<PopOp>,
    pub acks: Vec<AckOp>,
    pub faults: Vec<FaultEvent>,
    /// Time of the last event.
    pub end: u64,
}

/// Why a history cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("the history cannot be read: {0}")]
    Io(#[from] std::io::Error),
    #[error("line {line}: {why}")]
    Line { line: usize, why: String },
}

/// An operation in progress.
struct Open {
    f: String,
    invoked: u64,
    value: Value,
}

impl Ops {
    /// Reads a history. An incomplete last line is an error.
    ///
    /// # Errors
    /// It cannot be read, or an operation ends that did not begin.
    pub fn read(mut input: impl BufRead) -> Result<Self, HistoryError> {
        let mut ops = Self::default();
        let mut open: HashMap<u32, Open> = HashMap::new();
        let mut text = String::new();
        for line in 1.. {
            text.clear();
            if input.read_line(&mut text)? == 0 {
                break;
            }
            let wrong = |why: String| HistoryError::Line { line, why };
            let event: Event<Value> =
                serde_json::from_str(&text).map_err(|e| wrong(e.to_string()))?;
            ops.take(&mut open, event).map_err(wrong)?;
        }
        // Operations in progress when the run ended have an unknown outcome.
        let mut rest: Vec<_> = open.into_iter().collect();
        rest.sort_unstable_by_key(|(process, _)| *process);
        for (process, open) in rest {
            ops.finish(process, open, EventKind::Info, NEVER, &Value::default())
                .map_err(|why| HistoryError::Line { line: 0, why })?;
        }
        ops.forget_recalled();
        Ok(ops)
    }

    fn take(&mut self, open: &mut HashMap<u32, Open>, event: Event<Value>) -> Result<(), String> {
        self.end = self.end.max(event.time);
        let Process::Client(process) = event.process else {
            self.faults.push(FaultEvent {
                time: event.time,
                f: event.f,
                targets: event.value.targets,
                detail: event.value.detail.unwrap_or_default(),
            });
            return Ok(());
        };
        if event.kind == EventKind::Invoke {
            let begun = Open {
                f: event.f,
                invoked: event.time,
                value: event.value,
            };
            return match open.insert(process, begun) {
                None => Ok(()),
                Some(_) => Err(format!("process {process} does two things at once")),
            };
        }
        let begun = open
            .remove(&process)
            .filter(|o| o.f == event.f)
            .ok_or_else(|| format!("process {process} ends a {} it did not begin", event.f))?;
        self.finish(process, begun, event.kind, event.time, &event.value)
    }

    fn finish(
        &mut self,
        process: u32,
        open: Open,
        kind: EventKind,
        time: u64,
        end: &Value,
    ) -> Result<(), String> {
        let outcome = match kind {
            EventKind::Ok => OpOutcome::Ok,
            EventKind::Fail => OpOutcome::Fail,
            EventKind::Invoke | EventKind::Info => OpOutcome::Info,
        };
        let span = OpSpan {
            invoked: open.invoked,
            completed: if outcome == OpOutcome::Info {
                NEVER
            } else {
                time
            },
        };
        let asked = &open.value;
        let lacks = |what: &str| format!("a {} without {what}", open.f);
        let queue = || asked.q.ok_or_else(|| lacks("q"));
        let via = asked.via.unwrap_or(0);
        match open.f.as_str() {
            "send" => self.sends.push(SendOp {
                // With home sets the response names the queue.
                queue: end.q.map_or_else(queue, Ok)?,
                value: asked.v.ok_or_else(|| lacks("v"))?,
                span,
                outcome,
                offset: end
                    .offset
                    .filter(|_| outcome == OpOutcome::Ok)
                    .unwrap_or(-1),
                delay_ms: asked.delay.unwrap_or(0),
            }),
            "half" => {
                let value = asked.v.ok_or_else(|| lacks("v"))?;
                // Half messages that are rolled back are no sends: no consumer may see them.
                if transaction::is_committed(value) {
                    self.sends.push(SendOp {
                        queue: queue()?,
                        value,
                        span,
                        outcome,
                        offset: -1,
                        delay_ms: 0,
                    });
                }
            }
            "poll" if outcome == OpOutcome::Ok => {
                let start = self.messages.len();
                self.messages.extend(end.messages());
                let values = end.messages().map(|(_, value)| value);
                self.timers_late
                    .extend(values.zip(end.late.iter().copied()));
                self.polls.push(PollOp {
                    process,
                    queue: queue()?,
                    via,
                    from: asked.from.ok_or_else(|| lacks("from"))?,
                    min: end.min.unwrap_or(0),
                    next: end.next.ok_or_else(|| lacks("next"))?,
                    span,
                    messages: start..self.messages.len(),
                    last: asked.last,
                    follows: asked.follows,
                });
            }
            "max-offset" if outcome == OpOutcome::Ok => self.max_reads.push(MaxOffsetRead {
                queue: queue()?,
                via,
                span,
                offset: end.offset.ok_or_else(|| lacks("offset"))?,
            }),
            "commit" => self.registers.push(RegisterOp {
                process,
                key: asked.k.ok_or_else(|| lacks("k"))?,
                write: true,
                oneway: asked.oneway,
                value: asked.offset.ok_or_else(|| lacks("offset"))?,
                span,
                outcome,
            }),
            "query" => self.registers.push(RegisterOp {
                process,
                key: asked.k.ok_or_else(|| lacks("k"))?,
                write: false,
                oneway: false,
                value: end.offset.unwrap_or(-1),
                span,
                outcome,
            }),
            "send-back" => self.send_backs.push(SendBackOp {
                value: asked.v.ok_or_else(|| lacks("v"))?,
                times: asked.times.unwrap_or(0),
                span,
                outcome,
            }),
            "pop" if outcome == OpOutcome::Ok => {
                let start = self.messages.len();
                self.messages.extend(end.messages());
                let messages = start..self.messages.len();
                self.pops.push(PopOp { span, messages });
            }
            "ack" => self.acks.push(AckOp {
                value: asked.v.ok_or_else(|| lacks("v"))?,
                span,
                outcome,
                took_ms: end.delay.unwrap_or(u32::MAX),
            }),
            "recall" => self.recalls.push(RecallOp {
                value: asked.v.ok_or_else(|| lacks("v"))?,
                outcome,
            }),
            "poll" | "max-offset" | "end" | "pop" => {}
            other => return Err(format!("{other} is no operation")),
        }
        Ok(())
    }

    /// Recalled timers need not be delivered, so their sends get an unknown outcome.
    fn forget_recalled(&mut self) {
        let recalls = self.recalls.iter();
        let recalled: HashSet<u64> = recalls
            .filter(|recall| recall.outcome != OpOutcome::Fail)
            .map(|recall| recall.value)
            .collect();
        for send in &mut self.sends {
            if send.outcome == OpOutcome::Ok && recalled.contains(&send.value) {
                send.outcome = OpOutcome::Info;
                send.span.completed = NEVER;
            }
        }
    }

    /// The messages that a poll returned.
    pub fn found(&self, poll: &PollOp) -> &[(i64, u64)] {
        self.messages.get(poll.messages.clone()).unwrap_or(&[])
    }

    /// The queues of all sends, sorted.
    pub fn queues(&self) -> Vec<u32> {
        let mut all: Vec<u32> = self.sends.iter().map(|s| s.queue).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_become_operations() {
        let text = r#"
{"time":1,"process":0,"type":"invoke","f":"send","value":{"q":0,"v":7,"via":1}}
{"time":2,"process":1,"type":"invoke","f":"poll","value":{"q":0,"from":0,"via":1}}
{"time":3,"process":"nemesis","type":"info","f":"kill","value":{"targets":[1],"detail":"leader"}}
{"time":4,"process":0,"type":"ok","f":"send","value":{"offset":0}}
{"time":5,"process":1,"type":"ok","f":"poll","value":{"next":1,"msgs":[[0,7]]}}
{"time":6,"process":2,"type":"invoke","f":"send","value":{"q":0,"v":8,"via":1}}
{"time":7,"process":3,"type":"invoke","f":"send","value":{"q":0,"v":9,"via":1}}
{"time":8,"process":3,"type":"fail","f":"send","value":{"why":"no"}}
"#;
        let ops = Ops::read(text.trim_start().as_bytes()).unwrap();
        let sends: Vec<_> = ops
            .sends
            .iter()
            .map(|s| (s.value, s.outcome, s.offset, s.span.completed))
            .collect();
        assert_eq!(
            sends,
            [
                (7, OpOutcome::Ok, 0, 4),
                (9, OpOutcome::Fail, -1, 8),
                (8, OpOutcome::Info, -1, NEVER)
            ]
        );
        assert_eq!(ops.found(&ops.polls[0]), [(0, 7)]);
        assert_eq!(ops.faults[0].targets, [1]);
        assert_eq!((ops.end, ops.queues()), (8, vec![0]));
    }

    #[test]
    fn a_half_message_is_a_send_when_it_is_to_be_committed() {
        let text = r#"
{"time":1,"process":0,"type":"invoke","f":"half","value":{"q":0,"v":0,"via":1}}
{"time":2,"process":0,"type":"ok","f":"half","value":{}}
{"time":3,"process":0,"type":"invoke","f":"end","value":{"v":0,"via":1,"detail":"commit"}}
{"time":4,"process":0,"type":"info","f":"end","value":{"why":"silence"}}
{"time":5,"process":1,"type":"invoke","f":"half","value":{"q":0,"v":1024,"via":1}}
{"time":6,"process":1,"type":"ok","f":"half","value":{}}
"#;
        let ops = Ops::read(text.trim_start().as_bytes()).unwrap();
        let sends: Vec<_> = ops.sends.iter().map(|s| (s.value, s.outcome)).collect();
        assert_eq!(sends, [(0, OpOutcome::Ok)]);
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for text in [
            r#"{"time":1,"process":0,"type":"ok","f":"send","value":{"offset":0}}"#,
            r#"{"time":1,"process":0,"type":"invoke","f":"send","value":{"q":0,"v""#,
        ] {
            assert!(Ops::read(text.as_bytes()).is_err(), "{text}");
        }
    }
}
