//! Delayed and half messages that no replica can read any more.
//!
//! Retention keeps every part of the log that has a pending message. So one bad sector would keep a part for ever. Pending
//! messages that are damaged or missing here, and that no other replica has, are deleted by an entry as after a delivery. Each
//! is logged as an error.

use std::sync::Arc;

use raftmq_store::io_error::is_damage;
use raftmq_store::{Command, StoreError, TimerKey};

use crate::schedule::moves::pending_before;
use crate::schedule::{MAX_BATCH, Timers};
use crate::set::{BrokerSet, blocking};

/// Half messages that one round checks.
pub const MAX_HALVES: usize = 1024;

/// Deletes pending messages before `position` whose bytes are lost.
pub async fn delete(timers: &Timers, set: &Arc<BrokerSet>, term: u64, position: u64) {
    while delete_halves(set, term, position).await {}
    let Some(mut pending) = pending_before(set, position).await else {
        return;
    };
    while !pending.is_empty() {
        let mut claims = timers.claims.lock().await;
        if !claims.enter(term) {
            return;
        }
        let mut some: Vec<TimerKey> = pending.drain(..pending.len().min(MAX_BATCH)).collect();
        some.retain(|key| !claims.is_unknown(key));
        let shared = set.clone();
        let lost = blocking(move || {
            some.retain(|key| is_lost(&shared, key.physical_offset));
            shared.state().timers().still_pending(some).ok()
        });
        let Some(keys) = lost.await.flatten() else {
            return;
        };
        if keys.is_empty() {
            continue;
        }
        for key in &keys {
            tracing::error!(
                position = key.physical_offset,
                due_ms = key.deliver_at_ms,
                "a delayed message is lost: its bytes are damaged or missing here, and no other replica has them"
            );
        }
        let command = Command::TimerDone { keys: keys.clone() };
        if !end(set, term, command, keys.len()).await {
            claims.add_unknown(keys);
            return;
        }
    }
}

/// Deletes some half messages. True: there may be more.
async fn delete_halves(set: &Arc<BrokerSet>, term: u64, position: u64) -> bool {
    let shared = set.clone();
    let lost = blocking(move || {
        let halves = shared.state().transactions(0, MAX_HALVES);
        let halves = halves.unwrap_or_default().into_iter().map(|p| p.position);
        let before = halves.filter(|at| (*at as u64) < position);
        before.filter(|at| is_lost(&shared, *at)).collect()
    });
    let positions: Vec<i64> = lost.await.unwrap_or_default();
    for position in &positions {
        tracing::error!(
            position,
            "a half message is lost: its bytes are damaged or missing here, and no other replica has them"
        );
    }
    let count = positions.len();
    count > 0 && end(set, term, Command::TransactionDone { positions }, count).await
}

/// Proposes the end of `count` messages. False: it failed, or its outcome is unknown.
async fn end(set: &BrokerSet, term: u64, command: Command, count: usize) -> bool {
    let ended = set.proposed(set.entry(term, Vec::new(), vec![command]));
    let ended = matches!(ended.await, Some(Ok(_)));
    if ended {
        set.stats.pending_lost(count as u64);
    }
    ended
}

/// Whether a message is damaged, or not in this replica's log any more.
fn is_lost(set: &BrokerSet, position: i64) -> bool {
    match set.timed_record_at(position) {
        Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => true,
        Err(error) => is_damage(&error),
        Ok(_) => false,
    }
}
