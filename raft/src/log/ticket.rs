//! Ties an entry to the requests that wait for it. A ticket passes through openraft together with the draft of its
//! entry. It is told when the entry is appended, persisted here, and applied, or that it failed. Each request is
//! answered exactly once, as soon as its acknowledgement level allows.

use std::any::Any;
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;
use parking_lot::Mutex;
use raftmq_store::commitlog::draft::PlacedMessage;
use raftmq_store::sabotage::{self, Sabotage};

use crate::environment::clock;
use crate::error::ProposeError;
use crate::log::batching::Awaits;
use crate::log::proposal::{Done, Stored};
use crate::log::proposer::Proposer;
use crate::log::queued_proposal::QueuedProposal;
use crate::log::types::TypeConfig;
use crate::options::AckLevel;

enum Stage {
    /// In openraft's queue. Nothing is stored yet.
    Proposed(Vec<QueuedProposal>),
    /// In the log, at this index.
    Appended(u64, Vec<AppendedProposal>),
    /// All requests are answered.
    Settled,
}

struct AppendedProposal {
    placed: Vec<PlacedMessage>,
    ack: AckLevel,
    done: Option<Done>,
}

/// The requests of one entry.
pub struct Ticket {
    stage: Mutex<Stage>,
    created: Instant,
    deadline: Instant,
    proposer: Weak<Proposer>,
    /// The requests before this entry, by [`Awaits`].
    earlier_requests: [u64; 2],
    bytes: usize,
}

impl Ticket {
    /// For the proposals of one entry of `bytes`.
    pub fn new(
        proposals: Vec<QueuedProposal>,
        earlier_requests: [u64; 2],
        deadline: Instant,
        bytes: usize,
        proposer: Weak<Proposer>,
    ) -> Arc<Self> {
        Arc::new(Self {
            earlier_requests,
            stage: Mutex::new(Stage::Proposed(proposals)),
            created: clock::now(),
            deadline,
            proposer,
            bytes,
        })
    }

    /// When its requests get "outcome unknown".
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Size of the entry, bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether every request is answered.
    pub fn is_settled(&self) -> bool {
        matches!(*self.stage.lock(), Stage::Settled)
    }

    fn is_appended(&self) -> bool {
        matches!(*self.stage.lock(), Stage::Appended(..))
    }

    /// The entry is in the log at this index, with its messages at these positions. Whether a request waits only until
    /// this replica has persisted the entry, and whether one waits for the commit.
    pub fn appended(&self, index: u64, placed: Vec<PlacedMessage>) -> (bool, bool) {
        let mut stage = self.stage.lock();
        let Stage::Proposed(proposals) = std::mem::replace(&mut *stage, Stage::Settled) else {
            return (false, false);
        };
        let default = self
            .proposer
            .upgrade()
            .map_or(AckLevel::Majority, |p| p.ack_level());
        let mut placed = placed.into_iter();
        let waiting = proposals.into_iter().map(|pending| AppendedProposal {
            placed: placed
                .by_ref()
                .take(pending.proposal.messages.len())
                .collect(),
            ack: pending.proposal.ack.unwrap_or(default),
            done: Some(pending.done),
        });
        let waiting: Vec<AppendedProposal> = waiting.collect();
        let leader_alone = waiting.iter().any(|w| w.ack == AckLevel::Leader);
        let awaits_commit = waiting.iter().any(|w| w.ack != AckLevel::Leader);
        *stage = Stage::Appended(index, waiting);
        (leader_alone, awaits_commit)
    }

    fn note_response(&self, awaits: Awaits) {
        if let Some(proposer) = self.proposer.upgrade() {
            let (earlier, now) = (self.earlier_requests[awaits as usize], clock::now());
            let latency = now.saturating_duration_since(self.created);
            (proposer.queue().batching(awaits)).note_response(earlier, latency, now);
        }
    }

    /// Returns the number of messages that [`Self::persisted_under_lease`] would acknowledge.
    pub fn async_messages(&self) -> u64 {
        let Stage::Appended(_, waiting) = &*self.stage.lock() else {
            return 0;
        };
        let early = waiting.iter().filter(|one| one.ack == AckLevel::Leader);
        early.map(|one| one.placed.len() as u64).sum()
    }

    /// This replica has persisted the entry under its lease: requests of the leader level are answered.
    pub fn persisted_under_lease(&self) {
        let mut ready = Vec::new();
        let early = sabotage::on(Sabotage::AckBeforeCommit);
        if let Stage::Appended(_, waiting) = &mut *self.stage.lock() {
            for one in waiting
                .iter_mut()
                .filter(|w| w.ack == AckLevel::Leader || early)
            {
                if let Some(done) = one.done.take() {
                    ready.push((done, std::mem::take(&mut one.placed)));
                }
            }
        }
        self.note_response(Awaits::LeaderWrite);
        for (done, placed) in ready {
            done(Ok(Stored {
                placed,
                short: None,
            }));
        }
    }

    fn applied(self: Arc<Self>) {
        let stage = std::mem::replace(&mut *self.stage.lock(), Stage::Settled);
        if let Stage::Appended(index, waiting) = stage {
            let proposer = self.proposer.upgrade();
            let has = |level| waiting.iter().any(|w| w.ack == level);
            let mut notes_later = has(AckLevel::All).then(|| self.clone());
            if notes_later.is_none() && has(AckLevel::Majority) {
                self.note_response(Awaits::Commit);
            }
            for one in waiting {
                let Some(done) = one.done else { continue };
                let stored = Stored {
                    placed: one.placed,
                    short: None,
                };
                match &proposer {
                    Some(proposer) if one.ack == AckLevel::All => {
                        let done = match notes_later.take() {
                            Some(ticket) => Box::new(move |result| {
                                ticket.note_response(Awaits::Commit);
                                done(result);
                            }),
                            None => done,
                        };
                        proposer.in_sync.wait(index, self.deadline, stored, done);
                    }
                    _ => done(Ok(stored)),
                }
            }
        }
        self.settled();
    }

    /// openraft did not append the entry: its requests wait for the next leader.
    fn refused(&self) {
        let stage = std::mem::replace(&mut *self.stage.lock(), Stage::Settled);
        if let Stage::Proposed(proposals) = stage {
            match self.proposer.upgrade() {
                Some(proposer) => proposer.put_back(proposals),
                None => proposals
                    .into_iter()
                    .for_each(|p| (p.done)(Err(ProposeError::Stopped))),
            }
        }
        self.settled();
    }

    /// The outcome of the entry is unknown, or takes too long.
    pub fn unknown(&self) {
        let stage = std::mem::replace(&mut *self.stage.lock(), Stage::Settled);
        match stage {
            Stage::Proposed(proposals) => {
                // The entry is still in openraft's queue and may be appended later.
                proposals
                    .into_iter()
                    .for_each(|p| (p.done)(Err(ProposeError::Unknown)));
            }
            Stage::Appended(_, waiting) => {
                for done in waiting.into_iter().filter_map(|w| w.done) {
                    done(Err(ProposeError::Unknown));
                }
            }
            Stage::Settled => {}
        }
        self.settled();
    }

    fn settled(&self) {
        if let Some(proposer) = self.proposer.upgrade() {
            proposer.wake();
        }
    }
}

/// openraft's responder: tells the ticket the outcome. If it is dropped, the outcome is unknown.
pub struct Acknowledge<T> {
    ticket: Option<Arc<Ticket>>,
    _result: PhantomData<fn(T)>,
}

impl<T> Acknowledge<T> {
    /// For one entry.
    pub fn new(ticket: Arc<Ticket>) -> Self {
        Self {
            ticket: Some(ticket),
            _result: PhantomData,
        }
    }
}

impl<T> Drop for Acknowledge<T> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            ticket.unknown();
        }
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for Acknowledge<T> {
    fn on_complete(mut self, result: T) {
        let Some(ticket) = self.ticket.take() else {
            return;
        };
        // The trait is generic over the result. openraft calls it with the result of a client write.
        let mut slot = Some(result);
        let slot: &mut dyn Any = &mut slot;
        match slot
            .downcast_mut::<Option<ClientWriteResult<TypeConfig>>>()
            .and_then(Option::take)
        {
            Some(Ok(_)) => ticket.applied(),
            Some(Err(ClientWriteError::ForwardToLeader(_))) => ticket.refused(),
            Some(Err(error)) => {
                tracing::debug!(%error, "an appended entry was not committed here");
                ticket.unknown();
            }
            None => ticket.unknown(),
        }
    }
}

/// Entries in flight, oldest first.
#[derive(Default)]
pub struct InFlight {
    tickets: VecDeque<Arc<Ticket>>,
    bytes: usize,
}

impl InFlight {
    /// Adds the newest entry.
    pub fn push(&mut self, ticket: Arc<Ticket>) {
        self.bytes += ticket.bytes();
        self.tickets.push_back(ticket);
    }

    /// Removes entries whose requests are answered, from the oldest on. Requests beyond their deadline get "outcome
    /// unknown". `settled` gets the bytes of each entry that was answered in time, and its time in flight.
    pub fn sweep(&mut self, now: Instant, mut settled: impl FnMut(usize, Duration)) {
        while let Some(oldest) = self.tickets.front() {
            if oldest.is_settled() {
                settled(oldest.bytes, now.saturating_duration_since(oldest.created));
            } else if oldest.deadline() > now {
                return;
            } else {
                oldest.unknown();
            }
            self.bytes -= oldest.bytes();
            self.tickets.pop_front();
        }
    }

    /// Leadership is lost: the outcome of appended entries is unknown. openraft will refuse the other ones, and their
    /// requests wait for the next leader.
    pub fn fail_appended(&mut self) {
        for ticket in self.tickets.iter().filter(|t| t.is_appended()) {
            ticket.unknown();
        }
        self.tickets.retain(|ticket| !ticket.is_settled());
        self.bytes = self.tickets.iter().map(|t| t.bytes()).sum();
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.tickets.len()
    }

    /// Size of the entries, bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The deadline of the oldest entry.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.tickets.front().map(|t| t.deadline())
    }
}
