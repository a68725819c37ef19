//! Proposals that are not in an entry yet. They wait for the next entry, or for a leader. Their number, size and
//! time are bounded. When another replica leads, they are returned to be forwarded.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use raftmq_store::commitlog::format::{HEADER_LEN, MAX_ENTRY_LEN};

use crate::error::ProposeError;
use crate::log::batching::{Awaits, Batching};
use crate::log::proposal::Proposal;
use crate::log::queued_proposal::{Limits, QueuedProposal};
use crate::options::{AckLevel, Member};

/// Proposals that may wait, besides the limit in bytes.
const MAX_WAITING: usize = 200_000;
/// Bytes of the proposals in one entry. A single larger proposal still fits.
const BATCH_BYTES: usize = 512 * 1024;
/// An entry starts at once when this many bytes wait, because a larger entry would save little.
const ENOUGH_BYTES: usize = 384 * 1024;
/// Proposals in one entry.
const BATCH_REQUESTS: usize = 4096;
/// Proposals that are returned at once. Before the next ones, the propose loop lets other tasks run.
const HANDED_BACK: usize = 1024;
/// Shortest time between two checks of all proposals that wait for a leader. A proposal that expires out of order is
/// answered later by so much at most.
const SWEEP: Duration = Duration::from_millis(100);

/// Tells the propose loop when to start the next entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum NextEntry {
    Now,
    /// It sleeps until this time at the latest.
    At(Instant),
    /// It sleeps until a proposal arrives.
    #[default]
    OnProposal,
    /// Its window is full, so proposals do not wake it.
    OnCommit,
}

/// Refused proposals. The caller answers them after it has released the lock of the queue.
pub type Refused = Vec<(ProposeError, QueuedProposal)>;

/// The proposals of one entry.
#[derive(Default)]
pub struct Taken {
    /// In the order in which they came.
    pub proposals: Vec<QueuedProposal>,
    /// The term that the entry is bound to.
    pub term: Option<u64>,
    /// The results of [`Batching::start_entry`], by [`Awaits`].
    pub earlier_requests: [u64; 2],
    /// Proposals whose deadline has passed.
    pub late: Vec<QueuedProposal>,
}

/// See the module's text.
#[derive(Default)]
pub struct ProposalQueue {
    waiting: VecDeque<QueuedProposal>,
    bytes: usize,
    stopped: bool,
    /// The number of the next proposal.
    next_number: u64,
    /// By [`Awaits`].
    batching: [Batching; 2],
    planned: NextEntry,
    /// Set while this replica cannot append.
    closed: Option<Closed>,
}

/// The queue while this replica cannot append. New proposals do not wake the propose loop then: they are answered at
/// once, or wait until the loop checks for expired ones.
struct Closed {
    /// The replica that leads, if it is another one.
    leader: Option<Member>,
    /// When the first waiting proposal expires.
    expiry: Option<Instant>,
    /// When all proposals were checked last.
    swept: Instant,
    /// The propose loop would wake after `expiry`.
    late: bool,
}

impl Closed {
    /// The answer to a proposal that does not have to wait.
    fn refusal(&self, proposal: &Proposal) -> Option<ProposeError> {
        match &self.leader {
            _ if proposal.only_term.is_some() => Some(ProposeError::WrongTerm),
            Some(leader) => Some(ProposeError::NotLeader(leader.clone())),
            None => None,
        }
    }

    fn expires(&mut self, at: Instant) {
        if self.expiry.is_none_or(|known| at < known) {
            self.expiry = Some(at);
            self.late = true;
        }
    }

    /// When to check all proposals again.
    fn next_look(&self) -> Option<Instant> {
        self.expiry.map(|at| at.max(self.swept + SWEEP))
    }
}

impl ProposalQueue {
    /// Adds a proposal, or returns it with the reason why not. `default` is the configured acknowledgement level.
    pub fn admit(
        &mut self,
        mut pending: QueuedProposal,
        limits: &Limits,
        default: AckLevel,
    ) -> Option<(ProposeError, QueuedProposal)> {
        let closed = self.closed.as_ref();
        let refusal = if self.stopped {
            Some(ProposeError::Stopped)
        } else if pending.size + HEADER_LEN > limits.max_entry.min(MAX_ENTRY_LEN) {
            Some(ProposeError::TooLarge)
        } else if let Some(error) = closed.and_then(|c| c.refusal(&pending.proposal)) {
            Some(error)
        } else if self.bytes + pending.size > limits.waiting_bytes
            || self.waiting.len() >= MAX_WAITING
        {
            Some(ProposeError::Busy)
        } else {
            None
        };
        if let Some(error) = refusal {
            return Some((error, pending));
        }
        if let Some(closed) = &mut self.closed {
            closed.expires(pending.expires);
        }
        pending.number = self.next_number;
        self.next_number += 1;
        let awaits = match pending.proposal.ack.unwrap_or(default) {
            AckLevel::Leader => Awaits::LeaderWrite,
            AckLevel::Majority | AckLevel::All => Awaits::Commit,
        };
        self.batching(awaits).note_request();
        self.bytes += pending.size;
        self.waiting.push_back(pending);
        None
    }

    /// Puts proposals back in their order: before all that came after them.
    pub fn put_in_front(&mut self, proposals: Vec<QueuedProposal>) {
        let Some(first) = proposals.first().map(|p| p.number) else {
            return;
        };
        let earlier = self.waiting.iter().take_while(|p| p.number < first);
        let earlier = earlier.count();
        let earlier: Vec<QueuedProposal> = self.waiting.drain(..earlier).collect();
        for pending in proposals.into_iter().rev() {
            self.bytes += pending.size;
            if let Some(closed) = &mut self.closed {
                closed.expires(pending.expires);
            }
            self.waiting.push_front(pending);
        }
        earlier
            .into_iter()
            .rev()
            .for_each(|pending| self.waiting.push_front(pending));
    }

    /// Takes back the proposals of an entry that openraft refused. Returns those that cannot wait again.
    pub fn take_back(&mut self, proposals: Vec<QueuedProposal>, now: Instant) -> Refused {
        let (mut refused, mut wait) = (Vec::new(), Vec::with_capacity(proposals.len()));
        for pending in proposals {
            if self.stopped {
                refused.push((ProposeError::Stopped, pending));
            } else if pending.expires <= now {
                refused.push((ProposeError::NoLeader, pending));
            } else if pending.proposal.only_term.is_some() {
                refused.push((ProposeError::WrongTerm, pending));
            } else {
                wait.push(pending);
            }
        }
        self.put_in_front(wait);
        refused
    }

    /// Refuses new proposals from now on. Returns all that waited.
    pub fn stop(&mut self) -> VecDeque<QueuedProposal> {
        self.stopped = true;
        self.bytes = 0;
        std::mem::take(&mut self.waiting)
    }

    /// Whether [`Self::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.stopped
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn batching(&mut self, awaits: Awaits) -> &mut Batching {
        &mut self.batching[awaits as usize]
    }

    /// This replica can append. [`Self::must_wake`] tells when the result is outdated.
    pub fn plan(&mut self, is_window_open: bool, now: Instant) -> NextEntry {
        self.closed = None;
        self.planned = match is_window_open {
            true => self.next_entry(now),
            false => NextEntry::OnCommit,
        };
        self.planned
    }

    fn next_entry(&self, now: Instant) -> NextEntry {
        let arrived: u64 = self.batching.iter().map(Batching::waiting).sum();
        // These were put back, or did not fit into the last entry.
        let has_older = self.waiting.len() as u64 > arrived;
        let is_due = |kind: &Batching| kind.waiting() > 0 && kind.holds_until(now).is_none();
        let is_due = has_older || self.bytes >= ENOUGH_BYTES || self.batching.iter().any(is_due);
        if is_due && !self.waiting.is_empty() {
            return NextEntry::Now;
        }
        // A timer that is set before the first proposal arrives saves waking the loop for it.
        let ends = self
            .batching
            .iter()
            .filter_map(|kind| kind.holds_until(now));
        ends.min().map_or(NextEntry::OnProposal, NextEntry::At)
    }

    /// Whether the propose loop has to be woken.
    pub fn must_wake(&self, now: Instant) -> bool {
        if let Some(closed) = &self.closed {
            return closed.late;
        }
        match (self.planned, self.next_entry(now)) {
            (NextEntry::OnCommit, _) => false,
            (NextEntry::At(timer), NextEntry::At(due)) => due < timer,
            _ => !self.waiting.is_empty(),
        }
    }

    /// While this replica cannot append: when the next proposal may have expired.
    pub fn next_look(&self) -> Option<Instant> {
        self.closed.as_ref().and_then(Closed::next_look)
    }

    /// This replica cannot append: returns proposals that another `leader` can take, and expired ones. Whether there
    /// are more to return.
    pub fn turn_away(&mut self, leader: Option<&Member>, now: Instant) -> (Refused, bool) {
        let mut refused = Vec::new();
        let known = self.closed.take();
        let known = known.filter(|c| c.leader.as_ref() == leader);
        let news = known.is_none();
        let mut closed = known.unwrap_or_else(|| Closed {
            leader: leader.cloned(),
            expiry: None,
            swept: now,
            late: false,
        });
        closed.late = false;
        if leader.is_some() {
            let some = self.waiting.len().min(HANDED_BACK);
            for pending in self.waiting.drain(..some) {
                self.bytes -= pending.size;
                refused.extend(closed.refusal(&pending.proposal).map(|e| (e, pending)));
            }
            closed.expiry = None;
        } else if news || closed.next_look().is_some_and(|at| at <= now) {
            self.sweep(&mut closed, now, &mut refused);
        }
        self.closed = Some(closed);
        (refused, leader.is_some() && !self.waiting.is_empty())
    }

    /// Checks all proposals: removes those for an earlier term, and expired ones.
    fn sweep(&mut self, closed: &mut Closed, now: Instant, refused: &mut Refused) {
        let error = |p: &QueuedProposal| match closed.refusal(&p.proposal) {
            None => (p.expires <= now).then_some(ProposeError::NoLeader),
            refusal => refusal,
        };
        // Nearly always the first proposals expire first. Then the others need not be moved.
        while let Some(error) = self.waiting.front().and_then(error) {
            refused.extend(self.pop().map(|pending| (error, pending)));
        }
        if self.waiting.iter().any(|p| error(p).is_some()) {
            for pending in std::mem::take(&mut self.waiting) {
                match error(&pending) {
                    Some(error) => {
                        self.bytes -= pending.size;
                        refused.push((error, pending));
                    }
                    None => self.waiting.push_back(pending),
                }
            }
        }
        closed.expiry = self.waiting.iter().map(|p| p.expires).min();
        closed.swept = now;
        closed.late = false;
    }

    fn pop(&mut self) -> Option<QueuedProposal> {
        let first = self.waiting.pop_front()?;
        self.bytes -= first.size;
        Some(first)
    }

    /// Takes as many proposals as fit into one entry. Those for another term than `term` share no entry with the rest, because openraft
    /// refuses the whole entry.
    pub fn take_what_fits(&mut self, limits: &Limits, term: u64, now: Instant) -> Taken {
        let mut taken = Taken {
            earlier_requests: self.batching.each_mut().map(|kind| kind.start_entry(now)),
            ..Taken::default()
        };
        while self
            .waiting
            .front()
            .is_some_and(|p| p.proposal.deadline <= now)
        {
            taken.late.extend(self.pop());
        }
        let mut size = HEADER_LEN;
        while let Some(next) = self.waiting.front() {
            let full = size + next.size > BATCH_BYTES.min(limits.max_entry)
                || taken.proposals.len() >= BATCH_REQUESTS;
            let only_term = next.proposal.only_term;
            let differs = only_term.unwrap_or(term) != taken.term.unwrap_or(term);
            // The log empties an entry whose imported messages it has already.
            let follows_import = taken.proposals.last().is_some_and(|p| p.foreign.is_some());
            if !taken.proposals.is_empty() && (full || differs || follows_import) {
                break;
            }
            taken.term = taken.term.or(only_term);
            size += next.entry_bytes();
            taken.proposals.extend(self.pop());
        }
        taken
    }
}

#[cfg(test)]
mod tests;
