//! A proposal that waits for its entry, and the limits for all of them.

use std::time::{Duration, Instant};

use raftmq_remoting::message::NewMessage;
use raftmq_store::commitlog::format::COMMAND_HEADER_LEN;

use crate::environment::clock;
use crate::error::ProposeError;
use crate::log::proposal::{Done, ForeignMessages, Proposal};

/// Memory for a waiting proposal beyond its messages, bytes.
const REQUEST_OVERHEAD: usize = 256;

/// Bytes for the command before the messages of another broker, at most.
const FOREIGN_HEADER: usize = 128;

/// Limits for proposals.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Proposals that may wait, bytes.
    pub waiting_bytes: usize,
    /// Longest wait for a leader.
    pub waiting_room: Duration,
    /// Longest wait for a commit.
    pub ack_timeout: Duration,
    /// Largest entry, bytes: a segment's size.
    pub max_entry: usize,
}

/// A proposal that waits.
pub struct QueuedProposal {
    pub(crate) proposal: Proposal,
    /// Stored before the rest of the proposal.
    pub(super) foreign: Option<ForeignMessages>,
    pub(crate) done: Done,
    /// Bytes in an entry and [`REQUEST_OVERHEAD`].
    pub(super) size: usize,
    /// Its number among all proposals that ever came.
    pub(super) number: u64,
    /// When it is refused if there is no leader.
    pub(super) expires: Instant,
}

impl QueuedProposal {
    /// A proposal that is not in the queue yet.
    pub fn new(proposal: Proposal, done: Done, limits: &Limits) -> Self {
        let messages = proposal.messages.iter().map(NewMessage::encoded_len);
        let commands = proposal.commands.iter();
        let commands = commands.map(|c| c.encode().len() + COMMAND_HEADER_LEN);
        Self {
            size: messages.chain(commands).sum::<usize>() + REQUEST_OVERHEAD,
            foreign: None,
            number: 0,
            expires: proposal.deadline.min(clock::now() + limits.waiting_room),
            proposal,
            done,
        }
    }

    /// The same proposal with messages of another broker.
    pub fn with_foreign(mut self, foreign: ForeignMessages) -> Self {
        self.size += foreign.messages.len() + FOREIGN_HEADER;
        self.foreign = Some(foreign);
        self
    }

    /// Its bytes in an entry.
    pub fn entry_bytes(&self) -> usize {
        self.size - REQUEST_OVERHEAD
    }

    /// Answers the proposal with an error.
    pub fn refuse(self, error: ProposeError) {
        (self.done)(Err(error));
    }
}
