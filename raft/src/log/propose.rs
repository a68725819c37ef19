//! The propose loop: it makes one log entry of the waiting proposals, and gives it to openraft.
//!
//! Entries are pipelined. [`super::batching`] decides when the next one starts, and [`super::window`] how many may be in flight.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use raftmq_remoting::layout::majority_of;
use raftmq_store::commitlog::draft::Draft;
use raftmq_store::commitlog::format::HEADER_LEN;
use raftmq_store::sabotage::{self, Sabotage};
use raftmq_store::{AppliedState, StoreError};
use tokio::sync::watch;

use crate::environment::clock;
use crate::environment::coarse_timer::CoarseTimer;
use crate::environment::short_timer::ShortTimer;
use crate::error::ProposeError;
use crate::lease::Lease;
use crate::log::Raft;
use crate::log::pending_jump::PendingJump;
use crate::log::proposal_queue::NextEntry;
use crate::log::proposer::{Proposer, refuse};
use crate::log::queued_proposal::QueuedProposal;
use crate::log::role::Role;
use crate::log::ticket::{Acknowledge, InFlight, Ticket};
use crate::log::types::{CommittedLeaderId, Proposed};
use crate::log::window::CommitWindow;
use crate::options::AckLevel;
use crate::options::Member;

/// openraft refuses entries a moment before this replica's role says that it no longer leads. The next entry waits for so
/// long.
const REFUSED_PAUSE: Duration = Duration::from_millis(1);
/// A lease begins and ends without a change of role: it is checked this often while requests wait.
const LEASE_CHECK: Duration = Duration::from_millis(20);

/// Why a set that imports refuses messages.
const IMPORTING: &str = "the set follows another broker and takes no other messages yet";

/// Returns how many followers may lag while the set still acknowledges sends and stores them twice. With 0, no follower is slowed.
fn spare_followers(role: &Role, ack: AckLevel) -> usize {
    let majority = majority_of(role.layout().voters().size());
    match ack != AckLevel::All && role.voters.len() >= 3 {
        true => role.members.len().saturating_sub(majority),
        false => 0,
    }
}

/// What the loop needs.
pub struct ProposeLoop {
    pub proposer: Arc<Proposer>,
    pub lease: Arc<Lease>,
    /// No proposal is appended before a pending jump of queue offsets.
    pub jump: Arc<PendingJump>,
    /// The set's version decides what may be proposed.
    pub state: Arc<AppliedState>,
    /// Returns [`super::window::memory_limit`], which falls when the process gets more sets.
    pub max_bytes: Box<dyn Fn() -> usize + Send + Sync>,
    /// The Raft core, once this replica belongs to a set.
    pub core: Arc<OnceLock<Raft>>,
    /// Entries in flight at once.
    pub max_entries: usize,
}

impl ProposeLoop {
    /// Runs until [`Proposer::stop`].
    pub async fn run(self, mut role: watch::Receiver<Arc<Role>>) {
        let mut in_flight = InFlight::default();
        let mut led = false;
        let mut window = CommitWindow::default();
        let timer = ShortTimer::in_runtime();
        let mut later = CoarseTimer::default();
        loop {
            // `woken` does not count as work for the runtime: without this, the task for heartbeats might have to wait.
            tokio::task::consume_budget().await;
            if self.proposer.was_refused() {
                tokio::time::sleep(REFUSED_PAUSE).await;
            }
            let now = clock::now();
            let present = role.borrow_and_update().clone();
            in_flight.sweep(now, |bytes, took| {
                window.note_commit(bytes, now);
                let spare = spare_followers(&present, self.proposer.ack_level());
                if spare > 0 {
                    (self.proposer.catch_up_pace).note_entry(bytes * spare, took, now);
                }
            });
            let core = self.core.get().filter(|_| present.leads());
            if led && core.is_none() {
                in_flight.fail_appended();
            }
            led = core.is_some();
            let paused = self.proposer.is_paused();
            if paused && in_flight.len() == 0 {
                self.proposer.set_drained();
            }
            // A leader without a lease cannot answer: its proposals wait as if there were no leader.
            let may = || self.lease.is_valid() || sabotage::on(Sabotage::AckBeforeCommit);
            let core = core.filter(|_| may() && !paused && !self.jump.is_pending());
            let leads = core.is_some();
            if self.proposer.queue().is_stopped() {
                in_flight.fail_appended();
                return;
            }
            let mut next_entry = None;
            if let Some(raft) = core {
                let is_open = in_flight.len() < self.max_entries
                    && window.is_open(in_flight.bytes(), &self.max_bytes, now);
                let plan = self.proposer.queue().plan(is_open, now);
                if let NextEntry::At(at) = plan {
                    next_entry = Some(at);
                } else if plan == NextEntry::Now
                    && let Some((proposed, term)) = self.next_entry(present.term)
                {
                    let ticket = proposed.ticket.clone();
                    in_flight.push(ticket.clone());
                    let write = raft.write(proposed).responder(Acknowledge::new(ticket));
                    let write = match term {
                        Some(term) => write.with_leader(CommittedLeaderId::new(term)),
                        None => write,
                    };
                    // An error means that the core has ended. The dropped responder has answered the requests.
                    if write.await.is_err() {
                        tokio::time::sleep(Duration::from_millis(10)).await;
                    }
                    continue;
                }
            } else if self.turn_away(&present, now) {
                tokio::task::yield_now().await;
                continue;
            }
            let deadline = in_flight.next_deadline();
            let expiry = if leads {
                None
            } else {
                self.proposer.queue().next_look()
            };
            // The end of a lease does not wake the loop.
            let look_again = (led && (!leads || in_flight.len() > 0)).then(|| now + LEASE_CHECK);
            let next = deadline.into_iter().chain(expiry).chain(look_again).min();
            tokio::select! {
                biased;
                () = self.proposer.woken() => {}
                changed = role.changed() => if changed.is_err() { return },
                () = later.until(next) => {}
                () = timer.until(next_entry) => {}
            }
        }
    }

    /// While this replica cannot append: returns proposals that another leader can take, and expired ones. Whether there are
    /// more to return.
    fn turn_away(&self, role: &Role, now: Instant) -> bool {
        let other = |leader: &&Member| leader.node_id != role.me.node_id;
        let leader = role.leader.as_ref().filter(other);
        let (refused, more) = self.proposer.queue().turn_away(leader, now);
        refuse(refused);
        more
    }

    /// The next entry, and the term that it is bound to. `None`: no proposal waits.
    fn next_entry(&self, term: u64) -> Option<(Proposed, Option<u64>)> {
        loop {
            let taken =
                self.proposer
                    .queue()
                    .take_what_fits(&self.proposer.limits, term, clock::now());
            taken
                .late
                .into_iter()
                .for_each(|p| p.refuse(ProposeError::Late));
            if taken.proposals.is_empty() {
                return None;
            }
            if let Some(entry) = self.entry_of(taken.proposals, taken.earlier_requests) {
                return Some((entry, taken.term));
            }
        }
    }

    /// An entry of these proposals, without those that cannot be stored. `None`: no proposal is left, or the others wait again.
    fn entry_of(&self, taken: Vec<QueuedProposal>, earlier_requests: [u64; 2]) -> Option<Proposed> {
        // The buffer has exactly the size of the entry, because the log keeps it in memory for a while.
        let size: usize = taken.iter().map(QueuedProposal::entry_bytes).sum();
        let mut draft = Draft::for_set(self.state.set_version(), HEADER_LEN + size);
        if self.state.is_importing() {
            draft = draft.without_messages(IMPORTING);
        }
        let mut proposals = Vec::with_capacity(taken.len());
        let mut rest = taken.into_iter();
        while let Some(pending) = rest.next() {
            if pending.foreign.is_some() && !draft.is_empty() {
                // It begins the next entry.
                let others = std::iter::once(pending).chain(rest);
                self.proposer.queue().put_in_front(others.collect());
                break;
            }
            let (proposal, before) = (&pending.proposal, draft.len());
            let foreign = pending.foreign.as_ref();
            let foreign =
                foreign.map_or(Ok(()), |one| draft.push_imported(one.source, &one.messages));
            let messages = foreign.and_then(|()| {
                proposal
                    .messages
                    .iter()
                    .try_for_each(|m| draft.push_message(m))
            });
            let pushed = messages.and_then(|()| {
                proposal
                    .commands
                    .iter()
                    .try_for_each(|c| draft.push_command(c))
            });
            let Err(error) = pushed else {
                proposals.push(pending);
                continue;
            };
            tracing::warn!(%error, "a proposal is refused");
            let refusal = match error {
                StoreError::Unstorable(why) => ProposeError::Unstorable(why),
                _ => ProposeError::TooLarge,
            };
            pending.refuse(refusal);
            if draft.len() != before {
                // A part of the refused proposal is in this draft: the others get a new one.
                let others = proposals.into_iter().chain(rest);
                self.proposer.queue().put_in_front(others.collect());
                return None;
            }
        }
        if proposals.is_empty() {
            return None;
        }
        let deadline = clock::now() + self.proposer.limits.ack_timeout;
        let ticket = Ticket::new(
            proposals,
            earlier_requests,
            deadline,
            draft.len(),
            Arc::downgrade(&self.proposer),
        );
        Some(Proposed { draft, ticket })
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use raftmq_remoting::body::TopicConfig;
    use raftmq_store::Command;
    use raftmq_store::kv::MemoryKv;
    use raftmq_store::storable::MAX_TOPIC_LEN;
    use raftmq_store::testing::SimFs;

    use super::*;
    use crate::log::proposal::Proposal;
    use crate::log::queued_proposal::Limits;

    fn propose_loop() -> ProposeLoop {
        let limits = Limits {
            waiting_bytes: 1 << 20,
            waiting_room: Duration::from_secs(60),
            ack_timeout: Duration::from_secs(1),
            max_entry: 1 << 20,
        };
        let state = AppliedState::load(Arc::new(MemoryKv::default())).expect("an empty store");
        ProposeLoop {
            proposer: Proposer::new(AckLevel::Majority, limits),
            lease: Arc::new(Lease::new(Duration::from_secs(1))),
            jump: Arc::new(PendingJump::open(Arc::new(SimFs::new(1)), "/store".into())),
            state: Arc::new(state),
            core: Arc::default(),
            max_entries: 1,
            max_bytes: Box::new(|| 0),
        }
    }

    #[test]
    fn what_cannot_be_stored_is_refused_alone_however_many_there_are() {
        let propose_loop = propose_loop();
        let refused = Arc::new(Mutex::new(0));
        let deadline = clock::now() + Duration::from_secs(60);
        let propose = |topic_len: usize| {
            let command = Command::PutTopic {
                config: TopicConfig {
                    topic_name: "t".repeat(topic_len),
                    ..TopicConfig::default()
                },
                now_ms: 0,
            };
            let refused = refused.clone();
            let done = move |result: Result<_, _>| *refused.lock() += usize::from(result.is_err());
            let proposal = Proposal {
                messages: Vec::new(),
                commands: vec![command],
                ack: None,
                only_term: None,
                deadline,
            };
            propose_loop.proposer.propose(proposal, Box::new(done));
        };
        propose(MAX_TOPIC_LEN + 1);
        assert_eq!(*refused.lock(), 1, "at once");
        // A set of the first version has no such topics: found when the entry is made.
        (0..300).for_each(|_| propose(300));
        propose(7);
        (0..300).for_each(|_| propose(300));
        let (entry, _) = propose_loop.next_entry(1).expect("one is left");
        assert_eq!(*refused.lock(), 601);
        assert!(entry.draft.len() < 1_000);
        assert!(propose_loop.next_entry(1).is_none());
    }
}
