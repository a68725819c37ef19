//! Proposals of the broker: messages and state changes for the log.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raftmq_store::Command;
use tokio::sync::oneshot;

use crate::environment::clock;
use crate::error::ProposeError;
use crate::log::full_disk::DiskUse;
use crate::log::proposal::{Done, ForeignMessages, Proposal, Stored};
use crate::log::proposer::Proposer;
use crate::options::AckLevel;
use crate::replica::Replica;

/// How often a stopping leader checks whether its asynchronous sends are committed.
const BACKLOG_CHECK: Duration = Duration::from_millis(2);

impl Replica {
    /// Runs code that calls [`Replica::propose`] many times, and wakes the propose loop once after it.
    pub fn together(&self, run: &mut dyn FnMut()) {
        self.shared.proposer.together(run);
    }

    /// Runs code that calls [`Replica::propose`], without waking the propose loop. [`Replica::wake_if_due`] has to
    /// follow soon.
    pub fn quietly<R>(&self, run: impl FnOnce() -> R) -> R {
        self.shared.proposer.quietly(run)
    }

    /// Wakes the propose loop after [`Replica::quietly`].
    pub fn wake_if_due(&self) {
        self.shared.proposer.wake_if_due();
    }

    /// Adds a proposal to the queue. `done` is called once, on a Raft thread, and must not block.
    pub fn propose(
        &self,
        proposal: Proposal,
        done: impl FnOnce(Result<Stored, ProposeError>) + Send + 'static,
    ) {
        self.submit(proposal, Box::new(done), |to, proposal, done| {
            to.propose(proposal, done)
        });
    }

    /// As [`Replica::propose`]. Within [`Replica::together`], all such proposals enter the queue at once, at its end or
    /// before the next other proposal of this thread. So a later proposal of another thread may overtake them.
    pub fn propose_deferred(
        &self,
        proposal: Proposal,
        done: impl FnOnce(Result<Stored, ProposeError>) + Send + 'static,
    ) {
        self.submit(proposal, Box::new(done), Proposer::propose_deferred);
    }

    /// Refuses a proposal that this replica cannot take now, and passes any other to `enqueue`.
    fn submit(
        &self,
        proposal: Proposal,
        done: Done,
        enqueue: impl FnOnce(&Arc<Proposer>, Proposal, Done),
    ) {
        match self.check_proposal(&proposal) {
            Ok(()) => enqueue(&self.shared.proposer, proposal, done),
            Err(error) => done(Err(error)),
        }
    }

    fn check_proposal(&self, proposal: &Proposal) -> Result<(), ProposeError> {
        if !self.has_place_for(proposal, DiskUse::of(proposal)) {
            return Err(ProposeError::DiskFull);
        }
        if !proposal.messages.is_empty() && self.has_too_few_in_sync_for(proposal) {
            return Err(ProposeError::NotEnoughInSync);
        }
        Ok(())
    }

    /// The bytes that are left for entries. `None`: the log can get another segment, here and on a majority.
    fn place_left(&self) -> Option<u64> {
        let (log, space) = (&self.shared.store.log, &self.shared.log_space);
        if space.followers_lack_segment.load(Ordering::Relaxed) {
            // The segments are the same on all replicas, but this one may have the next already.
            let rest = log.segment_size() - log.end() % log.segment_size();
            return Some(rest.min(log.place_left()));
        }
        log.progress().no_space().then(|| log.place_left())
    }

    fn has_place_for(&self, proposal: &Proposal, purpose: DiskUse) -> bool {
        self.place_left().is_none_or(|left| {
            // Commands are small: their size does not matter.
            let size = proposal.messages.iter().map(|m| m.encoded_len()).sum();
            let log = &self.shared.store.log;
            // The first two segments of a log may not have all their disk blocks. A message would wait for them, and stop the log.
            let is_allocated = log.end().saturating_sub(log.start()) >= 2 * log.segment_size();
            (is_allocated || purpose != DiskUse::Messages)
                && purpose.finds_place(left, log.segment_size(), size)
        })
    }

    /// Whether messages with the acknowledgement level of this proposal are refused because of `minInSyncReplicas`.
    pub fn has_too_few_in_sync_for(&self, proposal: &Proposal) -> bool {
        let proposer = &self.shared.proposer;
        proposal.ack.is_none()
            && proposer.ack_level() == AckLevel::All
            && proposer.in_sync.are_too_few()
    }

    /// Proposes messages from the log of another broker, and the commands of `proposal` behind them. They may be there
    /// already: then nothing is stored, and [`AppliedState::imported`](raftmq_store::AppliedState::imported) tells.
    pub fn propose_foreign(
        &self,
        foreign: ForeignMessages,
        proposal: Proposal,
        done: impl FnOnce(Result<Stored, ProposeError>) + Send + 'static,
    ) {
        if self.is_full() || self.lacks_next_segment() {
            return done(Err(ProposeError::DiskFull));
        }
        self.shared
            .proposer
            .propose_with(Some(foreign), proposal, Box::new(done));
    }

    /// Proposes messages of the oldest part of the log again, so that this part can be deleted. Works on a full disk as
    /// long as the last segment has room.
    pub fn propose_to_make_room(
        &self,
        proposal: Proposal,
        done: impl FnOnce(Result<Stored, ProposeError>) + Send + 'static,
    ) {
        if !self.has_place_for(&proposal, DiskUse::MovesMessages) {
            return done(Err(ProposeError::DiskFull));
        }
        self.shared.proposer.propose(proposal, Box::new(done));
    }

    /// Proposes state changes and waits until they are applied.
    ///
    /// # Errors
    /// As [`ProposeError`] says.
    pub async fn propose_commands(&self, commands: Vec<Command>) -> Result<(), ProposeError> {
        let (tx, rx) = oneshot::channel();
        let proposal = Proposal {
            messages: Vec::new(),
            commands,
            ack: Some(AckLevel::Majority),
            only_term: None,
            deadline: clock::now() + self.shared.options.waiting_room,
        };
        self.propose(proposal, move |result| {
            let _ = tx.send(result);
        });
        rx.await.map_err(|_| ProposeError::Stopped)?.map(|_| ())
    }

    /// The entries with acknowledged sends that are not committed yet: their bytes, and the age of the oldest.
    pub fn async_backlog(&self) -> (u64, Duration) {
        self.shared.proposer.async_backlog.size(clock::now())
    }

    /// Whether sends are acknowledged before their commit, unless they ask for another level.
    pub fn is_async(&self) -> bool {
        self.shared.proposer.ack_level() == AckLevel::Leader
    }

    /// For a leader that stops without a leadership transfer. It refuses further proposals, and waits until the
    /// acknowledged ones are applied. The master of a pair waits until its slave has them, if that responds.
    pub async fn finish_writes(&self) {
        let shared = &self.shared;
        shared.proposer.stop();
        if !shared.proposer.async_backlog.close() {
            return;
        }
        let (Some((raft, own)), Some(last)) = (shared.core.get(), shared.store.log.bounds().1)
        else {
            return;
        };
        let (role, has_backlog) = (self.role(), self.async_backlog().0 > 0);
        let is_unapplied = || has_backlog && self.applied().is_none_or(|at| at.index < last.index);
        let slave_lags = || {
            let progress = shared.lag.progress(raft, own.from);
            let mut slaves = role
                .slaves()
                .filter_map(|slave| progress.get(&slave.node_id));
            slaves.any(|slave| {
                slave.matched < last.index && slave.silent_for() < shared.options.election_min
            })
        };
        let deadline = clock::now() + shared.options.ack_timeout;
        while is_unapplied() || slave_lags() {
            if clock::now() >= deadline || !shared.lease.is_valid() {
                return tracing::warn!(
                    "the replica stops before its last entries are replicated: asynchronous sends may be lost"
                );
            }
            tokio::time::sleep(BACKLOG_CHECK).await;
        }
    }

    /// Whether this replica's disk has no room for the messages of producers. The caller refuses those: [`Replica::propose`]
    /// takes messages while the log has a place for them, so that consumers can go on.
    pub fn is_full(&self) -> bool {
        self.shared.is_disk_full()
    }

    /// Whether the log cannot get another segment, so that every message may be refused.
    pub fn lacks_next_segment(&self) -> bool {
        self.place_left().is_some()
    }

    /// Notes whether this leader needs a voter that has no room for the next segment.
    pub fn set_followers_lack_segment(&self, lack: bool) {
        let followers_lack_segment = &self.shared.log_space.followers_lack_segment;
        followers_lack_segment.store(lack, Ordering::Relaxed);
    }

    /// Notes whether the disk is above its limit, which the other members learn when they ask.
    pub fn set_full(&self, full: bool) {
        let is_above_limit = &self.shared.log_space.is_above_limit;
        if is_above_limit.swap(full, Ordering::Relaxed) != full {
            match full {
                true => tracing::error!("the disk is too full: new messages are refused"),
                false => tracing::info!("the disk has room again: new messages are taken"),
            }
        }
    }
}
