//! Finding a pending half message by its unique id.
//!
//! Half messages are written again at the log's end before their part of the log is deleted. Producers still know the old
//! position. The key index finds the new one by the unique id. Several transactions may have one id, so a copy also names
//! the position of its original.

use raftmq_remoting::message::StoredRecord;
use raftmq_remoting::message::properties as prop;
use raftmq_store::StoreError;

use super::TransactionEnd;
use crate::names;
use crate::set::BrokerSet;
use crate::set::read::timed_reads::is_hang;

/// Copies of one half message that are read, the newest first. It is written again whenever the copy before is deleted.
const MAX_COPIES: usize = 64;

/// The position of the half message that an end is for. It has another one than the producer knows when it was moved. May read the
/// disk. None: the transaction is not pending.
///
/// # Errors
/// A read hangs.
pub fn position(set: &BrokerSet, end: &TransactionEnd) -> Result<Option<i64>, StoreError> {
    let known = end.position;
    if !matches!(set.state().transaction(known), Ok(None)) {
        return Ok(Some(known));
    }
    let id = &end.unique_id;
    // A check names the position of the copy that it has read.
    let checked = match end.from_check.then(|| set.timed_record_at(known)) {
        Some(Err(error)) if is_hang(&error) => return Err(error),
        read => read.and_then(Result::ok).unwrap_or_default(),
    };
    let original = StoredRecord::parse(&checked).map_or(known, |copy| original_position(&copy));
    let is_its_copy = |record: &StoredRecord<'_>| is_copy_of(record, original);
    match pending(set, id, &end.producer_group, is_its_copy) {
        Ok(found) => Ok(found),
        Err(e) => {
            tracing::error!(id = %id, error = %e, "the key index cannot be searched for a half message");
            Ok(None)
        }
    }
}

/// The position at which a half message was stored first. A copy has it as its `prepared_transaction_offset`.
pub fn original_position(record: &StoredRecord<'_>) -> i64 {
    match record.prepared_transaction_offset() {
        0 if !is_unmarked_copy(record) => record.physical_offset(),
        original => original,
    }
}

/// Copies that RocketMQ or an earlier version wrote do not name their original. They have a count of checks.
fn is_unmarked_copy(record: &StoredRecord<'_>) -> bool {
    record.prepared_transaction_offset() == 0
        && record.property(prop::TRANSACTION_CHECK_TIMES).is_some()
}

fn is_copy_of(record: &StoredRecord<'_>, original: i64) -> bool {
    original_position(record) == original || is_unmarked_copy(record)
}

/// The position of a producer group's pending half message that has this unique id and is `wanted`. Reads the disk.
///
/// # Errors
/// I/O.
pub fn pending(
    set: &BrokerSet,
    id: &str,
    group: &str,
    wanted: impl Fn(&StoredRecord<'_>) -> bool,
) -> Result<Option<i64>, StoreError> {
    let always = (0, i64::MAX);
    let copies = set
        .replica
        .query_keys(names::HALF_TOPIC, id, always, MAX_COPIES)?;
    for bytes in copies {
        let Ok(record) = StoredRecord::parse(&bytes) else {
            continue;
        };
        let is_it = record.property(prop::UNIQ_KEY) == Some(id)
            && record.property(prop::PGROUP) == Some(group)
            && wanted(&record);
        let position = record.physical_offset();
        if is_it && set.state().transaction(position)?.is_some() {
            return Ok(Some(position));
        }
    }
    Ok(None)
}
