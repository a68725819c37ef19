//! Delayed messages and transactions: a model of what is pending, and the part of a broker that ends them.
//!
//! - Every replica has exactly the timers and half messages that follow from the log.
//! - Each is ended once, whichever replica leads. One that was acknowledged is ended in the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_raft::{AckLevel, Command, Proposal, ProposeError, Replica, StoreError, TimerKey};
use raftmq_remoting::ByteStr;
use raftmq_remoting::message::{NewMessage, StoredRecord, properties};
use raftmq_remoting::names::{HALF_TOPIC, TIMER_TOPIC};

use super::topic::{QUEUES, message, value_of};

/// Timers, and as many transactions, that one entry ends.
const BATCH: usize = 8;
/// Of this number of transactions, one is rolled back.
const ROLLBACK_EVERY: u64 = 3;

type Check = Result<(), String>;

/// A message that is due at `due_ms`, or a half message.
pub(crate) fn held_back(value: u64, due_ms: Option<i64>) -> NewMessage {
    let plain = message(0, value, 0);
    match due_ms {
        Some(due_ms) => NewMessage {
            topic: ByteStr::from(TIMER_TOPIC),
            properties: format!("{}\x01{due_ms}\x02", properties::TIMER_OUT_MS).into(),
            ..plain
        },
        None => NewMessage {
            topic: ByteStr::from(HALF_TOPIC),
            ..plain
        },
    }
}

/// See the module's text.
#[derive(Default)]
pub(crate) struct PendingModel {
    timers: BTreeMap<TimerKey, u64>,
    /// By position.
    transactions: BTreeMap<i64, u64>,
    /// The values whose timer or transaction has ended.
    pub ended: BTreeSet<u64>,
}

impl PendingModel {
    /// Applies a committed message that is held back.
    pub fn store(&mut self, view: &StoredRecord<'_>, value: u64) {
        let (physical_offset, due) = (view.physical_offset(), properties::TIMER_OUT_MS);
        match view.property(due).and_then(|ms| ms.parse().ok()) {
            Some(deliver_at_ms) => {
                let key = TimerKey {
                    deliver_at_ms,
                    physical_offset,
                };
                self.timers.insert(key, value)
            }
            None => self.transactions.insert(physical_offset, value),
        };
    }

    /// Applies a committed command.
    pub fn apply(&mut self, command: &Command) -> Check {
        let values: Option<Vec<u64>> = match command {
            Command::TimerDone { keys } => keys.iter().map(|k| self.timers.remove(k)).collect(),
            Command::TransactionDone { positions } => {
                let end = |position| self.transactions.remove(position);
                positions.iter().map(end).collect()
            }
            _ => return Ok(()),
        };
        let values = values.ok_or_else(|| format!("{command:?} ends what is not pending"))?;
        self.ended.extend(values);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.timers.is_empty() && self.transactions.is_empty()
    }

    /// Checks a replica that has applied every committed entry.
    pub fn check(&self, host: usize, replica: &Replica) -> Check {
        let there = pending(replica, i64::MAX, usize::MAX);
        let (timers, transactions) = there.map_err(|e| format!("n{host}: {e}"))?;
        if timers.iter().eq(self.timers.keys()) && transactions.iter().eq(self.transactions.keys())
        {
            return Ok(());
        }
        Err(format!(
            "n{host} has pending {timers:?} and {transactions:?}, the log says {:?} and {:?}",
            self.timers.keys(),
            self.transactions.keys()
        ))
    }
}

/// The first timers that are due at `now_ms`, and the positions of the first half messages.
fn pending(
    replica: &Replica,
    now_ms: i64,
    limit: usize,
) -> Result<(Vec<TimerKey>, Vec<i64>), StoreError> {
    let timers = replica.state().timers().due(now_ms, limit)?;
    let halves = replica.state().transactions(0, limit)?;
    Ok((timers, halves.iter().map(|half| half.position).collect()))
}

/// The position that no trim may pass. A broker would store the pending messages before it again.
pub(crate) fn trim_limit(replica: &Replica) -> u64 {
    pending(replica, i64::MAX, usize::MAX).map_or(0, |(timers, halves)| {
        let positions = timers.iter().map(|key| key.physical_offset).chain(halves);
        positions.min().map_or(u64::MAX, |first| first as u64)
    })
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Round {
    #[default]
    Idle,
    Proposed,
    /// The last entry may still be applied. Once a later one is, the applied state tells.
    Unknown,
}

/// Ends timers and transactions as a broker does: on the leader, from applied state, one entry at a time.
#[derive(Default, Clone)]
pub(crate) struct Deliverer(Arc<Mutex<Round>>);

impl Deliverer {
    /// Proposes the next entry, if there is something to end.
    pub fn round(&self, replica: &Replica) {
        let (role, before) = (replica.role(), *self.0.lock());
        if !replica.is_serving() || before == Round::Proposed {
            return;
        }
        let (messages, commands) = match before {
            // A command without an effect.
            Round::Unknown => (Vec::new(), vec![Command::TimerDone { keys: Vec::new() }]),
            _ => match due_now(replica) {
                Ok((_, commands)) if commands.is_empty() => return,
                Ok(due) => due,
                // If this lasts, the run fails because something stays pending.
                Err(why) => return tracing::warn!(why, "pending messages cannot be read"),
            },
        };
        let proposal = Proposal {
            messages,
            commands,
            ack: Some(AckLevel::Majority),
            only_term: Some(role.term),
            deadline: tokio::time::Instant::now().into_std() + Duration::from_secs(1),
        };
        *self.0.lock() = Round::Proposed;
        let round = self.0.clone();
        replica.propose(proposal, move |result| {
            *round.lock() = match result {
                Ok(_) => Round::Idle,
                Err(ProposeError::Unknown) => Round::Unknown,
                Err(_) => before,
            };
        });
    }
}

/// The records of the entry that ends the due timers and the oldest transactions.
fn due_now(replica: &Replica) -> Result<(Vec<NewMessage>, Vec<Command>), String> {
    let (keys, positions) = pending(replica, replica.now_ms(), BATCH).map_err(|e| e.to_string())?;
    let value_at = |position: i64| {
        let bytes = replica.read_record_at(position);
        let bytes = bytes.map_err(|e| e.to_string())?;
        value_of(&StoredRecord::parse(&bytes).map_err(|e| e.to_string())?)
    };
    let mut values = Vec::new();
    for key in &keys {
        values.push(value_at(key.physical_offset)?);
    }
    for position in &positions {
        let is_committed = |value: &u64| !value.is_multiple_of(ROLLBACK_EVERY);
        values.extend(Some(value_at(*position)?).filter(is_committed));
    }
    let deliver = |value: u64| message((value % QUEUES as u64) as usize, value, 0);
    let timers = (!keys.is_empty()).then_some(Command::TimerDone { keys });
    let halves = (!positions.is_empty()).then_some(Command::TransactionDone { positions });
    let commands = timers.into_iter().chain(halves).collect();
    Ok((values.into_iter().map(deliver).collect(), commands))
}
