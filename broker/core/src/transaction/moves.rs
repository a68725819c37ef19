//! Writing half messages again at the log's end, before their part of the log is deleted.

use std::sync::Arc;

use raftmq_raft::ProposeError;
use raftmq_remoting::message::{NewMessage, StoredRecord};
use raftmq_store::{Command, PendingTransaction};

use super::{BATCH, TransactionClaim, Transactions, claim, find, with_checks};
use crate::message::copy;
use crate::names;
use crate::set::write::entry_room::EntryRoom;
use crate::set::{BrokerSet, blocking};

/// The first pending half message before `position`. The outer None: it cannot be read.
pub async fn first_before(set: &BrokerSet, position: u64) -> Option<Option<u64>> {
    let state = set.state().clone();
    // From position 0 on: another replica may have messages from before this one's log.
    let found = blocking(move || state.transactions(0, 1)).await?;
    match found {
        Ok(found) => {
            let first = found.first().map(|p| p.position as u64);
            Some(first.filter(|first| *first < position))
        }
        Err(e) => {
            tracing::error!(error = %e, "pending transactions cannot be read");
            None
        }
    }
}

/// Writes every pending half message before `position` again at the log's end. False: some are left.
pub async fn move_all(of: &Arc<Transactions>, term: u64, position: u64) -> bool {
    let mut from = 0;
    while let Some(next) = move_some(of, term, from, position).await {
        from = next;
    }
    matches!(first_before(&of.set, position).await, Some(None))
}

/// Moves some half messages. Gives back where the next ones begin; `None`: there are no more, or these could not be moved.
async fn move_some(of: &Arc<Transactions>, term: u64, from: i64, before: u64) -> Option<i64> {
    let _no_deletion = of.set.deletion_lock.hold().await;
    let shared = of.clone();
    let read = blocking(move || read_to_move(&shared, term, from, before)).await?;
    let (mut claims, messages, times, next) = read;
    if claims.is_empty() {
        return next;
    }
    let done = Command::TransactionDone {
        positions: claims.iter().map(|claim| claim.position).collect(),
    };
    let outcome = of
        .set
        .proposed_to_make_room(of.set.entry(term, messages, vec![done]))
        .await;
    if matches!(outcome, Some(Err(ProposeError::Unknown)) | None) {
        claims.iter_mut().for_each(|claim| claim.stays = true);
    }
    let copies = outcome?.ok()?.placed;
    let positions = copies.iter().map(|copy| copy.physical_offset);
    keep_ages(of, term, positions.zip(times)).await;
    next
}

/// Gives each copy the `since_ms` of its original. A copy begins as a new transaction, so one that moved more often than its immunity
/// time would never be checked. If this fails, its check is late by one immunity time.
async fn keep_ages(of: &Arc<Transactions>, term: u64, copies: impl Iterator<Item = (i64, i64)>) {
    let claimed = copies.filter_map(|(position, since_ms)| {
        let (claim, pending) = claim(of, term, position)?;
        Some((
            claim,
            PendingTransaction {
                since_ms,
                ..pending
            },
        ))
    });
    let (mut claims, pending): (Vec<_>, Vec<_>) = claimed.unzip();
    if claims.is_empty() {
        return;
    }
    let command = Command::TransactionChecked { pending };
    let proposal = of.set.entry(term, Vec::new(), vec![command]);
    let outcome = of.set.proposed_to_make_room(proposal).await;
    if matches!(outcome, Some(Err(ProposeError::Unknown)) | None) {
        claims.iter_mut().for_each(|claim| claim.stays = true);
    }
}

/// Returns the claims, the copies, the `since_ms` of each, and where the next ones begin.
fn read_to_move(
    of: &Arc<Transactions>,
    term: u64,
    from: i64,
    before: u64,
) -> (
    Vec<TransactionClaim>,
    Vec<NewMessage>,
    Vec<i64>,
    Option<i64>,
) {
    let (mut times, mut room) = (Vec::new(), EntryRoom::new(&of.set));
    let (mut claims, mut messages, mut next) = (Vec::new(), Vec::new(), None);
    for pending in of.set.state().transactions(from, BATCH).unwrap_or_default() {
        if pending.position as u64 >= before {
            break;
        }
        next = Some(pending.position + 1);
        let Some((claim, pending)) = claim(of, term, pending.position) else {
            continue;
        };
        let Ok(bytes) = of.set.timed_record_at(pending.position) else {
            continue;
        };
        let Ok(record) = StoredRecord::parse(&bytes) else {
            continue;
        };
        if of.set.state().predates_deletion(&record) {
            claims.push(claim);
            continue;
        }
        if !room.take(bytes.len()) {
            next = Some(pending.position);
            break;
        }
        let properties = with_checks(&bytes.slice_ref(record.properties()), pending.checks);
        let target = (names::HALF_TOPIC, 0);
        messages.push(NewMessage {
            prepared_transaction_offset: find::original_position(&record),
            ..copy(of.set.store_host, &bytes, &record, target, properties)
        });
        claims.push(claim);
        times.push(pending.since_ms);
    }
    (claims, messages, times, next)
}
