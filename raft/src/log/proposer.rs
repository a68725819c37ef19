//! Takes proposals for the log, and wakes the propose loop ([`super::propose`]).

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use parking_lot::{Mutex, MutexGuard};
use raftmq_store::{StoreError, storable, version};
use tokio::sync::Notify;

use crate::environment::clock;
use crate::error::ProposeError;
use crate::log::async_backlog::AsyncBacklog;
use crate::log::catch_up_pace::CatchUpPace;
use crate::log::in_sync::InSync;
use crate::log::proposal::{Done, ForeignMessages, Proposal};
use crate::log::proposal_queue::{ProposalQueue, Refused};
use crate::log::queued_proposal::{Limits, QueuedProposal};
use crate::options::AckLevel;

thread_local! {
    /// The proposer whose [`Proposer::quietly`] runs on this thread, by its address; null for none. A process may have
    /// several sets.
    static QUIET: Cell<*const Proposer> = const { Cell::new(std::ptr::null()) };
    /// The proposals of [`Proposer::propose_deferred`] that this thread has not handed over yet, and their proposer.
    static DEFERRED: RefCell<Option<(Arc<Proposer>, Vec<QueuedProposal>)>> = const { RefCell::new(None) };
}

/// Proposals that a thread defers before it hands them over in any case.
const MAX_DEFERRED: usize = 256;

/// See the module's text.
pub struct Proposer {
    queue: Mutex<ProposalQueue>,
    wake: Notify,
    ack: AtomicU8,
    pub limits: Limits,
    /// Leadership is being transferred: new proposals wait.
    paused: AtomicBool,
    /// Paused, and every entry in flight is answered.
    drained: AtomicBool,
    /// openraft refused an entry, and no other was tried since.
    refused: AtomicBool,
    /// Sends that wait for all in-sync voters.
    pub in_sync: InSync,
    /// Sends that were acknowledged before their commit.
    pub async_backlog: Arc<AsyncBacklog>,
    /// Learns how long entries are in flight.
    pub catch_up_pace: Arc<CatchUpPace>,
}

impl Proposer {
    /// An empty queue.
    pub fn new(ack: AckLevel, limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            queue: Mutex::default(),
            wake: Notify::new(),
            ack: AtomicU8::new(ack as u8),
            limits,
            paused: AtomicBool::new(false),
            drained: AtomicBool::new(false),
            refused: AtomicBool::new(false),
            in_sync: InSync::default(),
            async_backlog: Arc::default(),
            catch_up_pace: Arc::default(),
        })
    }

    /// The configured acknowledgement level.
    pub fn ack_level(&self) -> AckLevel {
        const ALL: u8 = AckLevel::All as u8;
        const LEADER: u8 = AckLevel::Leader as u8;
        match self.ack.load(Ordering::Relaxed) {
            ALL => AckLevel::All,
            LEADER => AckLevel::Leader,
            _ => AckLevel::Majority,
        }
    }

    /// Changes the configured level, for all entries that are appended from now on.
    pub fn set_ack_level(&self, level: AckLevel) {
        self.ack.store(level as u8, Ordering::Relaxed);
    }

    /// Lets new proposals wait, or go on.
    pub fn pause(&self, paused: bool) {
        self.drained.store(false, Ordering::SeqCst);
        self.paused.store(paused, Ordering::SeqCst);
        self.wake();
    }

    /// Whether new proposals wait.
    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::SeqCst)
    }

    /// The propose loop is paused, and every entry in flight is answered.
    pub fn set_drained(&self) {
        self.drained.store(true, Ordering::SeqCst);
    }

    /// Whether the propose loop is paused and every appended entry is answered.
    pub fn is_drained(&self) -> bool {
        self.drained.load(Ordering::SeqCst)
    }

    /// Adds a proposal to the queue. `done` is called once.
    pub fn propose(&self, proposal: Proposal, done: Done) {
        self.propose_with(None, proposal, done);
    }

    /// As [`Self::propose`], with messages of another broker.
    pub fn propose_with(&self, foreign: Option<ForeignMessages>, proposal: Proposal, done: Done) {
        let pending = QueuedProposal::new(proposal, done, &self.limits);
        let pending = match foreign {
            Some(foreign) => pending.with_foreign(foreign),
            None => pending,
        };
        // Refused here, a proposal does not delay others. Some limits depend on the set's version: they are checked when
        // the entry is made.
        let mut commands = pending.proposal.commands.iter();
        let storable = commands.try_for_each(|c| storable::command(c, version::NEWEST));
        if let Err(StoreError::Unstorable(why)) = storable {
            return pending.refuse(ProposeError::Unstorable(why));
        }
        hand_over_deferred();
        self.admit([pending]);
    }

    /// As [`Self::propose`], for messages alone. Within [`Self::quietly`], all such proposals enter the queue together, so
    /// that many threads do not compete for its lock. They keep their order with all proposals of this thread. A later
    /// proposal of another thread may overtake them.
    pub fn propose_deferred(self: &Arc<Self>, proposal: Proposal, done: Done) {
        if !self.is_quiet() || !proposal.commands.is_empty() {
            return self.propose(proposal, done);
        }
        let pending = QueuedProposal::new(proposal, done, &self.limits);
        let is_full = DEFERRED.with_borrow_mut(|deferred| {
            let (_, all) = deferred.get_or_insert_with(|| (self.clone(), Vec::new()));
            all.push(pending);
            all.len() >= MAX_DEFERRED
        });
        if is_full {
            hand_over_deferred();
        }
    }

    fn is_quiet(&self) -> bool {
        std::ptr::eq(QUIET.get(), self)
    }

    fn admit(&self, proposals: impl IntoIterator<Item = QueuedProposal>) {
        let (refused, wake) = {
            let mut queue = self.queue.lock();
            let refuse = |pending| queue.admit(pending, &self.limits, self.ack_level());
            let refused: Refused = proposals.into_iter().filter_map(refuse).collect();
            (refused, !self.is_quiet() && queue.must_wake(clock::now()))
        };
        if wake {
            self.wake();
        }
        refuse(refused);
    }

    /// Runs code that proposes many times, and wakes the loop once after it.
    pub fn together(&self, run: &mut dyn FnMut()) {
        /// Wakes also when `run` panics.
        struct Wake<'a>(&'a Proposer);
        impl Drop for Wake<'_> {
            fn drop(&mut self) {
                self.0.wake_if_due();
            }
        }
        let _wake = Wake(self);
        self.quietly(run);
    }

    /// Runs code that proposes, without waking the loop. [`Self::wake_if_due`] has to follow soon.
    pub fn quietly<R>(&self, run: impl FnOnce() -> R) -> R {
        /// Ends also when `run` panics.
        struct Before(*const Proposer);
        impl Drop for Before {
            fn drop(&mut self) {
                // The answer to a refused proposal may propose again.
                while hand_over_deferred() {}
                QUIET.set(self.0);
            }
        }
        // So deferred proposals always belong to the quiet proposer.
        while hand_over_deferred() {}
        let _before = Before(QUIET.replace(self));
        run()
    }

    /// Wakes the loop if enough proposals wait.
    pub fn wake_if_due(&self) {
        if self.queue.lock().must_wake(clock::now()) {
            self.wake();
        }
    }

    /// Wakes the loop.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// Returns when the loop is woken.
    pub async fn woken(&self) {
        self.wake.notified().await;
    }

    /// The waiting proposals, for the loop.
    pub fn queue(&self) -> MutexGuard<'_, ProposalQueue> {
        self.queue.lock()
    }

    /// Takes back the proposals of an entry that openraft refused.
    pub fn put_back(&self, proposals: Vec<QueuedProposal>) {
        let refused = self.queue.lock().take_back(proposals, clock::now());
        refuse(refused);
        self.refused.store(true, Ordering::SeqCst);
        self.wake();
    }

    /// Whether openraft refused an entry since the last call.
    pub fn was_refused(&self) -> bool {
        self.refused.swap(false, Ordering::SeqCst)
    }

    /// Refuses all waiting proposals, and new ones.
    pub fn stop(&self) {
        let waited = self.queue.lock().stop();
        waited
            .into_iter()
            .for_each(|p| p.refuse(ProposeError::Stopped));
        self.wake();
    }
}

/// Moves the deferred proposals of this thread to their queue. Returns whether there were any.
fn hand_over_deferred() -> bool {
    let deferred = DEFERRED.take();
    deferred
        .map(|(proposer, all)| proposer.admit(all))
        .is_some()
}

/// Answers refused proposals. The lock of the queue must not be held.
pub fn refuse(refused: Refused) {
    refused
        .into_iter()
        .for_each(|(error, pending)| pending.refuse(error));
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use futures_util::FutureExt;
    use raftmq_store::Command;

    use super::*;

    fn proposer() -> Arc<Proposer> {
        let limits = Limits {
            waiting_bytes: 1 << 20,
            waiting_room: Duration::from_secs(60),
            ack_timeout: Duration::from_secs(1),
            max_entry: 1 << 20,
        };
        Proposer::new(AckLevel::Majority, limits)
    }

    #[test]
    fn what_another_set_is_proposed_meanwhile_wakes_that_set() {
        let (first, second) = (proposer(), proposer());
        let propose = |to: &Proposer| {
            let proposal = Proposal {
                messages: Vec::new(),
                commands: vec![Command::TimerDone { keys: Vec::new() }],
                ack: None,
                only_term: None,
                deadline: clock::now() + Duration::from_secs(60),
            };
            to.propose(proposal, Box::new(|_| {}));
        };
        let is_woken = |who: &Proposer| who.woken().now_or_never().is_some();
        for proposer in [&first, &second] {
            proposer.queue().plan(true, clock::now());
        }
        first.together(&mut || {
            propose(&first);
            assert!(!is_woken(&first), "later, for all of it");
            propose(&second);
            assert!(is_woken(&second));
            second.together(&mut || propose(&second));
            assert!(is_woken(&second));
            propose(&first);
            assert!(!is_woken(&first));
        });
        assert!(is_woken(&first));
    }

    /// A proposal that is known by its deadline.
    fn numbered(start: Instant, number: u64) -> Proposal {
        Proposal {
            messages: Vec::new(),
            commands: Vec::new(),
            ack: None,
            only_term: None,
            deadline: start + Duration::from_secs(100 + number),
        }
    }

    fn take_numbers(from: &Proposer, start: Instant) -> Vec<u64> {
        let taken = from
            .queue()
            .take_what_fits(&from.limits, 1, start)
            .proposals;
        let number = |p: &QueuedProposal| (p.proposal.deadline - start).as_secs() - 100;
        taken.iter().map(number).collect()
    }

    #[test]
    fn deferred_proposals_enter_together_and_keep_their_order_and_their_set() {
        let (first, second, start) = (proposer(), proposer(), clock::now());
        let defer =
            |to: &Arc<Proposer>, n| to.propose_deferred(numbered(start, n), Box::new(|_| {}));
        first.together(&mut || {
            (0..3).for_each(|n| defer(&first, n));
            assert_eq!(first.queue().len(), 0);
            first.propose(numbered(start, 3), Box::new(|_| {}));
            defer(&first, 4);
            defer(&second, 0);
            defer(&first, 5);
            second.together(&mut || {
                defer(&second, 1);
                defer(&first, 6);
                defer(&second, 2);
            });
            defer(&first, 7);
        });
        defer(&first, 8);
        assert_eq!(take_numbers(&first, start), Vec::from_iter(0..9));
        assert_eq!(take_numbers(&second, start), [0, 1, 2]);
        first.together(&mut || {
            (0..=MAX_DEFERRED as u64).for_each(|n| defer(&first, n));
            assert_eq!(first.queue().len(), MAX_DEFERRED);
        });
    }

    #[test]
    fn a_deferred_proposal_is_answered_also_when_it_is_proposed_by_an_answer() {
        let (stopped, start) = (proposer(), clock::now());
        stopped.stop();
        let (answer, answers) = std::sync::mpsc::channel();
        stopped.together(&mut || {
            let (again, answer) = (stopped.clone(), answer.clone());
            let repeat = move |_| {
                let done = move |result: Result<_, _>| answer.send(result).expect("is received");
                again.propose_deferred(numbered(start, 1), Box::new(done));
            };
            stopped.propose_deferred(numbered(start, 0), Box::new(repeat));
        });
        assert!(matches!(answers.try_recv(), Ok(Err(ProposeError::Stopped))));
    }
}
