//! The record of a week: messages sent, acknowledged and received, and the operator's steps.

use std::io::{BufWriter, Write};
use std::path::Path;

use parking_lot::Mutex;
use raftmq_remoting::clock::machine_ms;
use serde::Serialize;

use super::facts::Fact;
use super::plan::Step;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Protocol {
    Remoting,
    Grpc,
}

/// Each topic has one producer for each protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topic {
    Plain,
    Fifo,
    Delayed,
    Transactional,
}

impl Topic {
    pub const ALL: [Self; 4] = [Self::Plain, Self::Fifo, Self::Delayed, Self::Transactional];
    pub const UNORDERED: [Self; 3] = [Self::Plain, Self::Delayed, Self::Transactional];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Fifo => "fifo",
            Self::Delayed => "delayed",
            Self::Transactional => "transactional",
        }
    }
}

/// All producers of a week.
pub fn workloads() -> impl Iterator<Item = (Protocol, Topic)> {
    let protocols = [Protocol::Remoting, Protocol::Grpc].into_iter();
    protocols.flat_map(|protocol| Topic::ALL.map(|topic| (protocol, topic)))
}

/// When a group consumes. At each of these times the earlier ones do, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Schedule {
    Always,
    /// After some steps.
    Sometimes,
    /// Such a group also misses a message that was lost after the others had received it.
    AtTheEnd,
}

/// A consumer group.
#[derive(Clone, Copy, Debug)]
pub struct Group {
    pub name: &'static str,
    pub protocol: Protocol,
    pub topics: &'static [Topic],
    pub schedule: Schedule,
    /// Its consumer keeps the offsets, and not the brokers.
    pub has_own_offsets: bool,
}

/// A gRPC group consumes all its topics in order or none, so it takes two to cover all topics.
pub const GROUPS: [Group; 8] = {
    use Protocol::{Grpc, Remoting};
    use Schedule::{Always, AtTheEnd, Sometimes};
    [
        group("push", Remoting, &Topic::ALL, Always),
        group("pop", Grpc, &Topic::UNORDERED, Always),
        group("ordered", Grpc, &[Topic::Fifo], Always),
        group("slow-push", Remoting, &Topic::ALL, Sometimes),
        group("slow-pop", Grpc, &Topic::UNORDERED, Sometimes),
        group("slow-ordered", Grpc, &[Topic::Fifo], Sometimes),
        with_own_offsets("own-offsets", Always),
        with_own_offsets(AUDIT, AtTheEnd),
    ]
};

/// The group that reads all that is stored in the end.
pub const AUDIT: &str = "audit";

const fn group(
    name: &'static str,
    protocol: Protocol,
    topics: &'static [Topic],
    schedule: Schedule,
) -> Group {
    Group {
        name,
        protocol,
        topics,
        schedule,
        has_own_offsets: false,
    }
}

const fn with_own_offsets(name: &'static str, schedule: Schedule) -> Group {
    Group {
        has_own_offsets: true,
        ..group(name, Protocol::Remoting, &Topic::ALL, schedule)
    }
}

/// The messages that were acknowledged in this time may be missing: a weaker mode allows it, or a command has announced it.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct AllowedLoss {
    pub from_ms: i64,
    pub until_ms: i64,
    pub reason: &'static str,
}

/// A message, as its producer means it.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct SentMessage {
    /// Unique in the run, and growing within a message group. It is the body.
    pub id: u64,
    pub protocol: Protocol,
    pub topic: Topic,
    /// The message group among those of this producer.
    pub key: Option<u64>,
    pub due_ms: Option<i64>,
    /// Its transaction is rolled back, by the producer or when a broker asks.
    pub rolled_back: bool,
}

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// Noted before each try.
    Sent(SentMessage),
    Acknowledged {
        id: u64,
    },
    /// The message may be stored all the same.
    SendFailed {
        id: u64,
        error: String,
    },
    /// Noted before the consumer confirms it. `id` is None for a body that no producer wrote.
    Received {
        group: &'static str,
        topic: String,
        id: Option<u64>,
        set: String,
        queue: i32,
        offset: i64,
    },
    /// A step or another part of the plan begins. Only the report reads it.
    Phase {
        name: String,
    },
    StepBegan {
        step: Step,
        machine: usize,
    },
    StepDone {
        step: Step,
    },
    /// An earlier step has ended in another state than the plan assumes.
    StepSkipped {
        step: Step,
    },
    Everyday(Fact),
    MayLose(AllowedLoss),
    /// The wait for the groups has ended. A message that appears later may reach only some.
    CaughtUp,
    /// The product has reported something that is not true.
    FalseClaim {
        step: Option<Step>,
        error: String,
    },
    /// A command failed, or the cluster did not become healthy. `step` is None before the first and after the last one.
    StepFailed {
        step: Option<Step>,
        error: String,
    },
}

#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// The clock of the machine, which the brokers share.
    pub ms: i64,
    #[serde(flatten)]
    pub event: Event,
}

/// Events in the order in which they happened.
#[derive(Default)]
pub struct History(Mutex<Vec<Entry>>);

impl History {
    pub fn add(&self, event: Event) {
        let ms = machine_ms();
        self.0.lock().push(Entry { ms, event });
    }

    pub fn note(&self, fact: Fact) {
        self.add(Event::Everyday(fact));
    }

    pub fn read<T>(&self, reader: impl FnOnce(&[Entry]) -> T) -> T {
        reader(&self.0.lock())
    }

    /// Writes a line of JSON for each event.
    ///
    /// # Errors
    /// I/O.
    pub fn save(&self, path: &Path) -> std::io::Result<()> {
        let mut file = BufWriter::new(std::fs::File::create(path)?);
        for entry in self.0.lock().iter() {
            serde_json::to_writer(&mut file, entry)?;
            writeln!(file)?;
        }
        file.flush()
    }
}
