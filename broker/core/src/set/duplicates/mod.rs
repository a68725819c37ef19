//! Holds back the sends to a topic with `duplicate.window` that may be repeats, until they can be compared.
//!
//! A send whose hash the set has not seen lately ([`raftmq_store::recent_sends`]) goes on at once. Otherwise its first copy
//! may still be on its way into the log. So the send waits for an empty entry. When that is applied, every earlier proposal
//! is applied or lost for good, and the caller can read the first copy ([`super::duplicates::first_copy`]). The entry is not
//! needed if that copy is applied already.
//!
//! A send that waits may turn out to be new. So later sends of its connection wait behind it, and keep their order.

pub mod first_copy;
pub mod home_sets;

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RecursiveRwLock};
use raftmq_raft::ProposeError;

use super::{BrokerSet, blocking};
use crate::task::boxed;

/// Sends that may wait in one set. Their bodies count against the process's budget for requests.
const MAX_WAITING: usize = 16_384;
/// Time between two checks of the table's size.
const SHRINK_EVERY: Duration = Duration::from_secs(1);
/// Pause between two checks whether the table is read from the log.
const FILL_CHECK: Duration = Duration::from_millis(5);

/// A send or a commit on a topic with a window.
pub struct Candidate {
    /// The connection whose order it keeps.
    pub sender: Option<SocketAddr>,
    /// None: it is always stored.
    pub hash: Option<u64>,
    /// It may be a repeat, even if this set does not know its hash.
    pub is_suspected: bool,
}

/// How a [`Candidate`] goes on.
pub enum Verdict {
    /// It is no repeat.
    New,
    /// It may be a repeat, and its first copy would be applied by now. The caller runs on a thread that may read the disk.
    Compare,
    /// It cannot be checked.
    Refused(ProposeError),
}

/// The request behind a [`Candidate`].
pub(crate) trait CheckedRequest: Send + 'static {
    /// Whether the applied log shows that it is a repeat. May read the disk.
    fn has_first_copy(&self) -> bool {
        false
    }

    /// Returns whether it has proposed the message.
    fn go_on(self: Box<Self>, verdict: Verdict) -> bool;
}

impl<F: FnOnce(Verdict) -> bool + Send + 'static> CheckedRequest for F {
    fn go_on(self: Box<Self>, verdict: Verdict) -> bool {
        self(verdict)
    }
}

struct Waiting {
    candidate: Candidate,
    request: Box<dyn CheckedRequest>,
}

#[derive(Default)]
struct Queue {
    /// In the order of arrival, without those of the present round.
    waiting: Vec<Waiting>,
    /// The number of waiting sends of each connection, with those of the present round.
    senders: HashMap<SocketAddr, usize>,
}

/// See the module's text.
#[derive(Default)]
pub struct DuplicateCheck {
    queue: Mutex<Queue>,
    /// All waiting sends. It changes under the queue's lock. One task works through them while there are any.
    count: AtomicUsize,
    /// Shared from the claim of a hash until its message is proposed, so that the empty entry cannot get in between.
    proposing: RecursiveRwLock<()>,
}

impl DuplicateCheck {
    fn has_waiting(&self, sender: Option<SocketAddr>) -> bool {
        self.count.load(Ordering::Acquire) > 0
            && sender.is_some_and(|sender| self.queue.lock().senders.contains_key(&sender))
    }

    /// Removes the sends of these connections, which have gone on. Returns the next round: `left`, then the new arrivals.
    fn next_round(&self, gone: Vec<Option<SocketAddr>>, mut left: Vec<Waiting>) -> Vec<Waiting> {
        let mut queue = self.queue.lock();
        self.count.fetch_sub(gone.len(), Ordering::AcqRel);
        for sender in gone.into_iter().flatten() {
            match queue.senders.get_mut(&sender) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(queue.senders.remove(&sender)),
            }
        }
        left.extend(std::mem::take(&mut queue.waiting));
        left
    }
}

impl BrokerSet {
    /// Calls `go_on` once: at once for nearly every send. It returns whether it has proposed the message.
    pub fn check_duplicate(
        self: &Arc<Self>,
        candidate: Candidate,
        go_on: impl FnOnce(Verdict) -> bool + Send + 'static,
    ) {
        self.check_request(candidate, Box::new(go_on));
    }

    /// As [`Self::check_duplicate`].
    pub(crate) fn check_request(
        self: &Arc<Self>,
        mut candidate: Candidate,
        request: Box<dyn CheckedRequest>,
    ) {
        let (check, recent) = (&self.duplicates, self.state().recent_sends());
        if check.has_waiting(candidate.sender) {
            // Its hash is claimed when its turn has come.
            candidate.is_suspected |= candidate.hash.is_some_and(|hash| recent.may_have(hash));
        } else {
            // A refused proposal may start its request again on this thread.
            let _proposing = check.proposing.read();
            candidate.is_suspected |= candidate.hash.is_some_and(|hash| recent.claim(hash));
            if !candidate.is_suspected {
                request.go_on(Verdict::New);
                return;
            }
        }
        self.hold_back(Waiting { candidate, request });
    }

    fn hold_back(self: &Arc<Self>, send: Waiting) {
        let check = &self.duplicates;
        let mut queue = check.queue.lock();
        if check.count.load(Ordering::Acquire) >= MAX_WAITING {
            drop(queue);
            send.request.go_on(Verdict::Refused(ProposeError::Busy));
            return;
        }
        if let Some(sender) = send.candidate.sender {
            *queue.senders.entry(sender).or_default() += 1;
        }
        queue.waiting.push(send);
        if check.count.fetch_add(1, Ordering::AcqRel) == 0 {
            self.runtime.spawn(boxed(work_through(self.clone())));
        }
    }
}

/// Lets the waiting sends go on, round by round, until none is left.
async fn work_through(set: Arc<BrokerSet>) {
    let mut round = set.duplicates.next_round(Vec::new(), Vec::new());
    while !round.is_empty() {
        let Some((needs_entry, sends)) = blocking(move || (needs_entry(&round), round)).await
        else {
            return;
        };
        let settled = match needs_entry {
            true => settle(&set).await,
            false => Ok(()),
        };
        let shared = set.clone();
        let Some(next) = blocking(move || release(&shared, sends, &settled)).await else {
            return;
        };
        round = next;
    }
}

/// Sends that only wait for their turn need no entry. Otherwise a busy connection would never stop waiting.
fn needs_entry(round: &[Waiting]) -> bool {
    let mut suspects = round.iter().filter(|send| send.candidate.is_suspected);
    suspects.any(|send| !send.request.has_first_copy())
}

/// Waits until the table has every message that was proposed so far and is ever committed.
async fn settle(set: &BrokerSet) -> Result<(), ProposeError> {
    let deadline = set.own_deadline();
    while set.state().recent_sends().delays_sends() {
        if Instant::now() >= deadline {
            return Err(ProposeError::Late);
        }
        tokio::time::sleep(FILL_CHECK).await;
    }
    drop(set.duplicates.proposing.write());
    let empty = set.commands(Vec::new(), set.own_deadline());
    let result = set.proposed(empty).await;
    result.unwrap_or(Err(ProposeError::Stopped)).map(drop)
}

/// Lets the sends of a round go on in their order, as far as they can. Returns the next round.
fn release(
    set: &BrokerSet,
    round: Vec<Waiting>,
    settled: &Result<(), ProposeError>,
) -> Vec<Waiting> {
    let recent = set.state().recent_sends();
    let (mut gone, mut left) = (Vec::new(), Vec::new());
    let (mut proposed, mut stopped_senders) = (HashSet::new(), HashSet::new());
    for mut send in round {
        let Candidate {
            sender,
            hash,
            is_suspected,
        } = send.candidate;
        let verdict = match (settled, hash) {
            (Err(error), _) => Some(Verdict::Refused(error.clone())),
            _ if sender.is_some_and(|sender| stopped_senders.contains(&sender)) => None,
            (_, None) => Some(Verdict::New),
            (_, Some(hash)) => match (recent.claim(hash), is_suspected) {
                (false, false) => Some(Verdict::New),
                (_, true) if !proposed.contains(&hash) => Some(Verdict::Compare),
                // Its first copy may have been proposed after the empty entry.
                _ => {
                    send.candidate.is_suspected = true;
                    None
                }
            },
        };
        let Some(verdict) = verdict else {
            stopped_senders.extend(sender);
            left.push(send);
            continue;
        };
        if send.request.go_on(verdict) {
            proposed.extend(hash);
        }
        gone.push(sender);
    }
    set.duplicates.next_round(gone, left)
}

/// Reads the table from the log after a start, and keeps it within this set's share of `budget` bytes.
pub async fn run(set: Arc<BrokerSet>, budget: usize) {
    let recent = set.state().recent_sends();
    loop {
        let is_other_user = |other: &Arc<BrokerSet>| {
            !Arc::ptr_eq(other, &set) && other.state().recent_sends().is_on()
        };
        let others = set.siblings().into_iter().filter(is_other_user).count();
        recent.shrink(set.now_ms(), budget / (others + 1));
        if !recent.is_filling() {
            tokio::time::sleep(SHRINK_EVERY).await;
            continue;
        }
        let shared = set.clone();
        let filled = blocking(move || shared.replica.fill_recent_sends());
        if filled.await.is_none() {
            return;
        }
    }
}
