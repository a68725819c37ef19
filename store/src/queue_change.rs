//! What commands do to queues: the log follows it when a command is appended, the consume queues when it is applied.
//! The bytes of a command alone decide the result, so both agree, on every replica. A command that names an impossible
//! queue changes none.

use crate::command::import::QueueEnd;
use crate::command::{Command, DecodedCommand};
use crate::storable;

/// What a command does to queues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueChange {
    /// Deletes the queues of a topic.
    Delete(String),
    /// Lets a queue go on at a higher offset.
    Skip(QueueEnd),
    /// Takes the messages from these offsets on out of their queues.
    CutBack(Vec<QueueEnd>),
    /// The messages in so many bytes behind the command keep their offsets.
    Keep(u64),
}

impl QueueChange {
    /// That of a record. Fast for commands that change no queue.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        if !Command::may_change_queues(bytes) {
            return None;
        }
        match Command::read(bytes) {
            DecodedCommand::Known(command) => Self::of(&command),
            _ => None,
        }
    }

    /// That of a command.
    pub fn of(command: &Command) -> Option<Self> {
        let is_possible = |end: &QueueEnd| storable::queue_end(end).is_ok();
        match command {
            Command::DeleteTopic { topic, .. } => Some(Self::Delete(topic.clone())),
            Command::StartQueue {
                topic,
                queue_id,
                next,
            } => {
                let end = QueueEnd {
                    topic: topic.clone(),
                    queue_id: *queue_id,
                    next: *next,
                };
                is_possible(&end).then_some(Self::Skip(end))
            }
            Command::RewindImport { queues, .. } => {
                let possible = queues.iter().filter(|end| is_possible(end));
                Some(Self::CutBack(possible.cloned().collect()))
            }
            Command::Imported { source, end } => Some(Self::Keep(end.saturating_sub(*source))),
            _ => None,
        }
    }
}

/// Tells which messages of an entry are imported, while its records are read in order.
#[derive(Debug, Default)]
pub struct ImportedRun {
    /// Bytes of messages that are still to come.
    left: u64,
}

impl ImportedRun {
    /// Begins behind a command that says so ([`QueueChange::Keep`]).
    pub fn begin(&mut self, bytes: u64) {
        self.left = bytes;
    }

    /// Whether the next message, which has this size, is imported.
    pub fn has(&mut self, size: usize) -> bool {
        let left = self.left.checked_sub(size as u64);
        self.left = left.unwrap_or(0);
        left.is_some()
    }

    /// Splits the next messages into the imported ones and the others.
    pub fn split<'a, M>(
        &mut self,
        messages: &'a [M],
        size: impl Fn(&M) -> usize,
    ) -> (&'a [M], &'a [M]) {
        let imported = messages
            .iter()
            .take_while(|message| self.has(size(message)));
        messages.split_at(imported.count())
    }
}
