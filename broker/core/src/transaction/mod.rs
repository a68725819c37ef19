//! Transactions: half messages, their commit or rollback, and checks with their producers.
//!
//! A half message lies in RMQ_SYS_TRANS_HALF_TOPIC. When it is applied, its transaction is pending. One entry ends the
//! transaction, and for a commit the same entry holds the real message. The leader proposes it for its own term only. So
//! either both happen or neither, and a transaction that is committed twice is delivered once.
//!
//! RocketMQ writes a half message again for every check. Here the number of checks is state, so the message's ids stay
//! valid until its part of the log is deleted. Before that the half message is written again at the log's end ([`moves`]),
//! and then found by its unique id ([`find`]).
//!
//! A transaction is claimed while it is ended or checked. With an unknown outcome it stays claimed until a later entry of
//! the term is applied. An end waits for the claim, because remoting producers send it one-way and would not see a refusal.
//!
//! A half message with a delay waits from its commit on, as a delayed message.

mod check;
mod decision;
mod early_ends;
mod end;
mod find;
pub mod moves;
mod patience;
mod repeats;
mod resume;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_remoting::message::{StoredRecord, properties as prop};
use raftmq_store::PendingTransaction;
use tokio::sync::{Semaphore, oneshot};

use crate::clients::Clients;
use crate::message::properties::{self, MAX_PROPERTIES};
use crate::set::BrokerSet;
use crate::set::per_term::PerTerm;

pub use check::run;
pub use decision::TransactionEnd;

/// Transactions that are read together.
const BATCH: usize = 256;

/// Adds the number of checks to the properties of a half message, where clients read it. A half message of an earlier version may
/// have no room for it.
fn with_checks(stored: &Bytes, checks: u32) -> Bytes {
    let checks = checks.to_string();
    let counted = properties::rebuild(stored, &[], &[(prop::TRANSACTION_CHECK_TIMES, &checks)]);
    match counted.len() <= MAX_PROPERTIES {
        true => counted,
        false => stored.clone(),
    }
}

/// The transactions of a set.
pub struct Transactions {
    set: Arc<BrokerSet>,
    clients: Arc<Clients>,
    claimed: Mutex<PerTerm<ClaimedTransactions>>,
    early_ends: Arc<early_ends::EarlyEnds>,
    /// A permit for each end that waits for a hanging read.
    hanging_ends: Arc<Semaphore>,
    /// Closes when the last commit that waits for its twin has gone on.
    last_waiting: Mutex<Option<oneshot::Receiver<()>>>,
}

impl Transactions {
    pub fn new(set: Arc<BrokerSet>, clients: Arc<Clients>) -> Self {
        Self {
            set,
            clients,
            claimed: Mutex::default(),
            early_ends: Arc::default(),
            hanging_ends: Arc::new(Semaphore::new(end::MAX_HANGING)),
            last_waiting: Mutex::default(),
        }
    }
}

/// Transactions that are being ended or checked, by the position of their half message.
#[derive(Default)]
struct ClaimedTransactions {
    positions: HashSet<i64>,
    /// Those among them whose end or check had no known outcome.
    unknown: HashSet<i64>,
    /// At most one end waits for each claim. Dropping the sender wakes it.
    waiting: HashMap<i64, oneshot::Sender<()>>,
}

impl ClaimedTransactions {
    fn release(&mut self, positions: &[i64]) {
        for position in positions {
            self.unknown.remove(position);
            self.positions.remove(position);
            self.waiting.remove(position);
        }
    }

    /// The receiver closes when the transaction is free, or a later term has begun. None: another end waits already.
    fn wait_for(&mut self, position: i64) -> Option<oneshot::Receiver<()>> {
        let Entry::Vacant(slot) = self.waiting.entry(position) else {
            return None;
        };
        let (sender, receiver) = oneshot::channel();
        if self.positions.contains(&position) {
            slot.insert(sender);
        }
        Some(receiver)
    }
}

/// One transaction, claimed until this is dropped.
struct TransactionClaim {
    of: Arc<Transactions>,
    term: u64,
    position: i64,
    /// The outcome is unknown: the transaction stays claimed.
    stays: bool,
}

impl TransactionClaim {
    /// None: it is claimed already, or a later term has begun.
    fn take(of: &Arc<Transactions>, term: u64, position: i64) -> Option<Self> {
        let mine = of.claimed.lock().enter(term)?.positions.insert(position);
        mine.then(|| Self {
            of: of.clone(),
            term,
            position,
            stays: false,
        })
    }
}

impl Drop for TransactionClaim {
    fn drop(&mut self) {
        let mut claimed = self.of.claimed.lock();
        let Some(claimed) = claimed.enter(self.term) else {
            return;
        };
        match self.stays {
            true => drop(claimed.unknown.insert(self.position)),
            false => claimed.release(&[self.position]),
        }
    }
}

/// Claims a transaction that was pending a moment ago. It may have ended before it was claimed, so it is read again: an old copy
/// would make it pending once more.
fn claim(
    of: &Arc<Transactions>,
    term: u64,
    position: i64,
) -> Option<(TransactionClaim, PendingTransaction)> {
    let claim = TransactionClaim::take(of, term, position)?;
    let pending = of.set.state().transaction(position).ok()??;
    Some((claim, pending))
}

/// The real topic and queue of a half message.
fn target<'r>(record: &StoredRecord<'r>) -> Option<(&'r str, i32)> {
    let queue = record.property(prop::REAL_QID)?.parse::<i32>().ok()?;
    Some((record.property(prop::REAL_TOPIC)?, queue.max(0)))
}
