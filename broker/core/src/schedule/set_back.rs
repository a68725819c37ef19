//! Delayed messages after the set's time was set back ([`crate::set::clock_steps`]).
//!
//! The leader writes them again with an earlier time, in one entry with the old timer's removal, as when they are moved
//! ([`super::moves`]). Times that a producer has named stay as they are. RocketMQ delivers such a message at once.

use std::collections::VecDeque;

use bytes::Bytes;
use raftmq_raft::ProposeError;
use raftmq_remoting::message::{StoredRecord, properties as prop};
use raftmq_store::TimerKey;

use super::batch::{DueMessage, MAX_BATCH, read_batch};
use super::{PAUSE, Timers, moves};
use crate::message::copy;
use crate::message::properties;
use crate::names;
use crate::set::clock_steps::{ClockStep, ClockSteps};
use crate::set::{BrokerSet, blocking};

/// Corrects delays while this replica leads; for the life of the broker.
pub async fn run(timers: &Timers) {
    let mut steps = ClockSteps::new(timers.set.clone());
    while let Some(step) = steps.next().await {
        hasten(timers, step).await;
    }
}

/// Makes delays end earlier, the next ones first.
async fn hasten(timers: &Timers, step: ClockStep) {
    let mut keys = loop {
        match moves::pending_before(&timers.set, u64::MAX).await {
            Some(keys) => break keys,
            None if !timers.leads_in(step.term) => return,
            None => tokio::time::sleep(PAUSE).await,
        }
    };
    keys.sort_unstable();
    let (mut left, mut count) = (VecDeque::from(keys), 0);
    while !left.is_empty() && timers.leads_in(step.term) {
        let some: Vec<_> = left.drain(..left.len().min(MAX_BATCH)).collect();
        let (done, rest, hanging) = match hasten_some(timers, some.clone(), step).await {
            Some(outcome) => outcome,
            None => {
                tokio::time::sleep(PAUSE).await;
                (0, some, Vec::new())
            }
        };
        count += done;
        rest.into_iter().rev().for_each(|key| left.push_front(key));
        if done == 0 && !hanging.is_empty() {
            tokio::time::sleep(PAUSE).await;
        }
        left.extend(hanging);
    }
    tracing::warn!(
        seconds = step.by_ms / 1_000,
        messages = count,
        not_examined = left.len(),
        "the time of the set was set back: the delays of these messages were corrected"
    );
}

/// Corrects as many timers as fit into one proposal. Returns their number, the timers that did not fit, and those whose reads
/// hang. `None`: it failed.
async fn hasten_some(
    timers: &Timers,
    keys: Vec<TimerKey>,
    step: ClockStep,
) -> Option<(usize, Vec<TimerKey>, Vec<TimerKey>)> {
    let mut claims = timers.claims.lock().await;
    if !claims.enter(step.term) {
        return None;
    }
    let state = timers.set.state().clone();
    let pending = blocking(move || state.timers().still_pending(keys).ok()).await;
    let mut pending = pending.flatten()?;
    pending.retain(|key| !claims.is_unknown(key));
    let (set, wanted) = (timers.set.clone(), pending.clone());
    let read = move || {
        read_batch(&set, wanted, |set, _, bytes, record| {
            sooner(set, bytes, record, step)
        })
    };
    let _no_deletion = timers.set.deletion_lock.hold().await;
    let mut batch = blocking(read).await?;
    let hanging = std::mem::take(&mut batch.hanging);
    let seen = batch.keys.len() + batch.unreadable.len();
    let rest = pending.split_off(seen.min(pending.len()));
    if batch.keys.is_empty() {
        return Some((0, rest, hanging));
    }
    let (keys, proposal) = batch.proposal(&timers.set, step.term);
    match timers.set.proposed(proposal).await {
        Some(Ok(_)) => Some((keys.len(), rest, hanging)),
        Some(Err(ProposeError::Unknown)) | None => {
            claims.add_unknown(keys);
            Some((0, rest, hanging))
        }
        Some(Err(error)) => {
            tracing::debug!(%error, "delays were not set back, trying again");
            None
        }
    }
}

/// The message with an earlier time. Unreadable: it stays as it is.
fn sooner(
    set: &BrokerSet,
    bytes: &Bytes,
    record: &StoredRecord<'_>,
    step: ClockStep,
) -> DueMessage {
    let due = record.property(prop::TIMER_OUT_MS);
    let due = due.and_then(|due| due.parse::<i64>().ok());
    let is_late = is_delay(record) && step.concerns(record.store_timestamp());
    let Some(due) = due.filter(|_| is_late) else {
        return DueMessage::Unreadable;
    };
    let due = due.saturating_sub(step.by_ms).max(0).to_string();
    let add = [(prop::TIMER_OUT_MS, due.as_str())];
    let properties = properties::rebuild(record.properties(), &[], &add);
    let target = (record.topic(), record.queue_id());
    let message = copy(set.store_host, bytes, record, target, properties);
    DueMessage::Deliver(Box::new(message))
}

/// Whether the producer gave a delay, not a time.
fn is_delay(record: &StoredRecord<'_>) -> bool {
    let delays = [prop::TIMER_DELAY_SEC, prop::TIMER_DELAY_MS];
    record.topic() == names::SCHEDULE_TOPIC
        || delays.iter().any(|name| record.property(name).is_some())
}
