//! Writing delayed messages again at the log's end, before their part of the log is deleted.
//!
//! One entry stores the same message once more, with its time, and removes the old timer. As with a delivery
//! ([`crate::schedule`]), the leader proposes it for its own term only. So exactly one of the two timers is pending at any
//! moment. Consumers do not notice.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raftmq_raft::ProposeError;
use raftmq_remoting::message::{StoredRecord, properties as prop};
use raftmq_store::TimerKey;

use super::Timers;
use super::batch::{DueMessage, MAX_BATCH, read_batch};
use super::claims::TimerClaims;
use crate::message::{copy, properties};
use crate::set::{BrokerSet, blocking};

/// How long deliveries wait while timers are moved, at most.
const HOLD: Duration = Duration::from_millis(40);

/// Timers that are listed at once.
const MAX_LISTED: usize = 65_536;

/// Moves every pending timer before `position`. False: some are left, and have to be moved later.
pub async fn move_all(timers: &Timers, term: u64, position: u64) -> bool {
    let mut moved = 0;
    let is_done = loop {
        let Some(first) = first_before(&timers.set, position).await else {
            break false;
        };
        let Some(last) = first.last().map(|key| key.physical_offset) else {
            break true;
        };
        let expected = moved + first.len();
        moved += move_these(timers, term, first).await;
        if moved < expected {
            // Unreadable messages must not hold back those behind them.
            let mut rest = pending_before(&timers.set, position)
                .await
                .unwrap_or_default();
            rest.retain(|key| key.physical_offset > last);
            moved += move_these(timers, term, rest).await;
            break false;
        }
    };
    if moved > 0 {
        tracing::info!(
            moved,
            position,
            "delayed messages were copied to the end of the log, so that its oldest part can be deleted"
        );
    }
    is_done
}

/// The beginning of [`pending_before`], which is empty only if that is.
pub async fn first_before(set: &Arc<BrokerSet>, position: u64) -> Option<Vec<TimerKey>> {
    let state = set.state().clone();
    logged(blocking(move || state.timers().first_before(position, MAX_LISTED)).await?)
}

/// Pending timers with messages before `position`, in the order of the log. Messages before this replica's own log count, too:
/// another replica may have them, and would delete them with its log.
pub async fn pending_before(set: &Arc<BrokerSet>, position: u64) -> Option<Vec<TimerKey>> {
    let state = set.state().clone();
    let found = blocking(move || {
        let mut keys = state.timers().before(position)?;
        keys.sort_unstable_by_key(|key| key.physical_offset);
        Ok::<_, raftmq_store::StoreError>(keys)
    });
    logged(found.await?)
}

fn logged(keys: raftmq_store::Result<Vec<TimerKey>>) -> Option<Vec<TimerKey>> {
    match keys {
        Ok(keys) => Some(keys),
        Err(e) => {
            tracing::error!(error = %e, "pending timers cannot be read");
            None
        }
    }
}

/// Moves these timers. Gives back how many are moved or not pending any more; an error ends it early.
async fn move_these(timers: &Timers, term: u64, keys: Vec<TimerKey>) -> usize {
    let mut left = VecDeque::from(keys);
    let mut moved = 0;
    while !left.is_empty() {
        let mut claims = timers.claims.lock().await;
        if !claims.enter(term) {
            return moved;
        }
        let Some(pending) = still_pending(&timers.set, claims.all()).await else {
            return moved;
        };
        claims.settle(pending);
        let since = Instant::now();
        while !left.is_empty() && since.elapsed() < HOLD {
            let batch: Vec<_> = left.drain(..left.len().min(MAX_BATCH)).collect();
            let taken = batch.len();
            let Some(mut pending) = still_pending(&timers.set, batch).await else {
                return moved;
            };
            let gone = taken - pending.len();
            pending.retain(|key| !claims.is_unknown(key));
            if pending.is_empty() {
                moved += gone;
                continue;
            }
            let Some(result) = move_batch(&timers.set, term, pending.clone(), &mut claims).await
            else {
                return moved + gone;
            };
            moved += gone + result.moved.len();
            // Timers that did not fit into one proposal are next. Unreadable ones do not delay those after them.
            let is_left =
                |key: &&TimerKey| !result.moved.contains(key) && !result.unreadable.contains(key);
            let rest = pending.iter().rev().filter(is_left);
            rest.for_each(|key| left.push_front(*key));
        }
    }
    moved
}

async fn still_pending(set: &Arc<BrokerSet>, keys: Vec<TimerKey>) -> Option<Vec<TimerKey>> {
    let state = set.state().clone();
    blocking(move || state.timers().still_pending(keys).ok())
        .await
        .flatten()
}

/// Timers that one proposal was about.
#[derive(Default)]
struct MoveResult {
    moved: HashSet<TimerKey>,
    unreadable: HashSet<TimerKey>,
}

/// Moves as many timers as fit into one proposal. `None`: that was refused, or its outcome is unknown.
async fn move_batch(
    set: &Arc<BrokerSet>,
    term: u64,
    timers: Vec<TimerKey>,
    claims: &mut TimerClaims,
) -> Option<MoveResult> {
    let _no_deletion = set.deletion_lock.hold().await;
    let shared = set.clone();
    let mut batch = blocking(move || read_batch(&shared, timers, again)).await?;
    let mut result = MoveResult {
        unreadable: std::mem::take(&mut batch.unreadable).into_iter().collect(),
        ..MoveResult::default()
    };
    if batch.keys.is_empty() {
        return Some(result);
    }
    let (keys, proposal) = batch.proposal(set, term);
    match set.proposed_to_make_room(proposal).await {
        Some(Ok(_)) => {
            result.moved.extend(keys);
            Some(result)
        }
        Some(Err(ProposeError::Unknown)) | None => {
            claims.add_unknown(keys);
            None
        }
        Some(Err(e)) => {
            tracing::debug!(error = %e, "pending timers were not moved, trying again");
            None
        }
    }
}

/// The message as it is stored. RocketMQ's messages with a delay level do not say when they are due.
fn again(
    set: &BrokerSet,
    timer: &TimerKey,
    bytes: &Bytes,
    record: &StoredRecord<'_>,
) -> DueMessage {
    let properties = match record.property(prop::TIMER_OUT_MS) {
        Some(_) => bytes.slice_ref(record.properties()),
        None => {
            let due = timer.deliver_at_ms.to_string();
            properties::rebuild(record.properties(), &[], &[(prop::TIMER_OUT_MS, &due)])
        }
    };
    let target = (record.topic(), record.queue_id());
    let message = copy(set.store_host, bytes, record, target, properties);
    DueMessage::Deliver(Box::new(message))
}
