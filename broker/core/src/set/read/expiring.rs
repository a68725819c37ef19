//! Where the message at a queue offset is, and reading a queue while its oldest messages leave the log.
//!
//! [`locate`] is the one rule for an offset before this replica's log. The message may be in the tiered store, or at a member
//! with a longer log, and only otherwise has it expired.
//!
//! The log deletes a segment first, and the consume queues follow within a second or so. In between an entry may point to a
//! message that is deleted. Functions that are neither async nor marked otherwise read files: not for async threads.

use std::sync::Arc;
use std::time::Duration;

use raftmq_raft::Boundary;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::StoreError;
use raftmq_tiered::read::{Access, ColdError, ColdReader};

use crate::failure::{Failure, Reason, Refusal};
use crate::set::BrokerSet;

/// Attempts to read a queue whose bounds are about to follow the log, and the time between them.
const TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(100);

const AT_MEMBER: Failure =
    Failure::Nobody("the oldest messages of this queue are on another replica, try again");

/// Where the message at a queue offset is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// It is in this replica's log, or does not exist yet.
    Local,
    /// It has left the log, and the tiered store must be asked.
    Bucket,
    /// Another member may have it. It is read from there ([`super::member_reads`]), or its consumers wait.
    Member,
    Expired,
}

/// Returns where the message at an offset is. Reads no file.
pub fn locate(set: &BrokerSet, topic: &str, queue_id: i32, offset: i64) -> Location {
    let (local_first, _) = set.local_queue_range(topic, queue_id);
    let first = set.replica.first_offset(topic, queue_id, local_first);
    locate_between(set, offset, first, local_first)
}

/// As [`locate`], for a caller that has read the first local offset, and after it the set's first offset.
pub fn locate_between(set: &BrokerSet, offset: i64, first: i64, local_first: i64) -> Location {
    match (offset >= first, offset >= local_first) {
        (true, true) => Location::Local,
        (true, false) => Location::Bucket,
        (false, false) if offset >= 0 && set.replica.lacks_messages() => Location::Member,
        (false, _) => Location::Expired,
    }
}

/// Whether an offset lies before this replica's part of a queue, and its message may still exist. Reads no file.
pub fn may_be_elsewhere(set: &BrokerSet, topic: &str, queue_id: i32, offset: i64) -> bool {
    let location = locate(set, topic, queue_id, offset);
    matches!(location, Location::Bucket | Location::Member)
}

/// Returns the offset at which a consumer continues if the bucket has nothing at or after `offset`. With `None` it has to ask
/// again: another member may have the message, or the bucket has got it meanwhile. Reads no file.
pub fn after_bucket(set: &BrokerSet, topic: &str, queue_id: i32, offset: i64) -> Option<i64> {
    // In this order, because a segment is listed in the manifest before it leaves the log.
    let (local_first, _) = set.local_queue_range(topic, queue_id);
    let in_bucket = set.cold().ok()?.try_read_queue(topic, queue_id, offset);
    let is_gone = matches!(in_bucket, Ok(None)) && !set.replica.lacks_messages();
    (is_gone && offset < local_first).then_some(local_first)
}

/// Passes on an offset that was found as the first of a queue, or the first since some time. Reads no file.
///
/// # Errors
/// Another member may have earlier messages, which a consumer that begins there would skip.
pub fn checked_first(
    set: &BrokerSet,
    topic: &str,
    queue_id: i32,
    offset: i64,
) -> Result<i64, Failure> {
    match locate(set, topic, queue_id, offset.saturating_sub(1)) {
        Location::Member => Err(AT_MEMBER),
        Location::Local | Location::Bucket | Location::Expired => Ok(offset),
    }
}

/// Returns the first offset of a queue, also if only another member has its message.
///
/// # Errors
/// A member that does not respond may have earlier messages.
pub async fn first_in_set(set: &BrokerSet, topic: &str, queue_id: i32) -> Result<i64, Failure> {
    let (first, _) = set.queue_range(topic, queue_id);
    if let Ok(first) = checked_first(set, topic, queue_id, first) {
        return Ok(first);
    }
    let oldest = set.read_from_member(topic, queue_id, 0).await;
    Ok(oldest.ok_or(AT_MEMBER)?.first_offset().min(first))
}

impl BrokerSet {
    /// Returns the reader of the set's messages in the tiered store.
    ///
    /// # Errors
    /// This process has no tiered store.
    pub fn cold(&self) -> Result<ColdReader, Failure> {
        let reader = self.tiered.cold_reader(self.runtime.clone());
        reader.ok_or(Failure::Nobody(
            "the oldest messages are in a tiered store, and this replica has no tieredStoreUrl",
        ))
    }
}

impl From<ColdError> for Failure {
    fn from(error: ColdError) -> Self {
        let remark = format!("cold messages cannot be read now, try again: {error}");
        Refusal::new(Reason::Busy, remark).into()
    }
}

/// First offset of a queue whose message is still in the log; the queue's next offset when none is.
///
/// # Errors
/// I/O.
pub fn first_stored(set: &BrokerSet, topic: &str, queue_id: i32) -> Result<i64, StoreError> {
    let range = || set.local_queue_range(topic, queue_id);
    let start = set.replica.local_start() as i64;
    let (mut low, mut high) = range();
    while low < high {
        let middle = low + (high - low) / 2;
        let entries = set.replica.read_queue(topic, queue_id, middle, 1)?;
        match entries.first() {
            Some(entry) if entry.physical_offset >= start => high = middle,
            Some(_) => low = middle + 1,
            // No message follows a gap yet.
            None if set.replica.skip_gap(topic, queue_id, middle) > middle => high = middle,
            // The bounds have followed.
            None => return Ok(range().0),
        }
    }
    Ok(low)
}

/// The latest store time that a message can have which is in the bucket only. It is known without a read.
pub fn newest_cold_time(set: &BrokerSet) -> Option<i64> {
    let (ranges, local_start) = (set.state().cold_ranges(), set.replica.local_start());
    let cold = ranges.partition_point(|range| range.start < local_start);
    Some(ranges[..cold].last()?.newest_ms)
}

/// The offset of a queue at a store time, for a consumer to begin there. `None`: the tiered store must be asked.
fn local_offset_at(
    set: &BrokerSet,
    topic: &str,
    queue_id: i32,
    time_ms: i64,
    boundary: Boundary,
) -> Result<Option<i64>, Failure> {
    let offset = retry_expired(|| set.replica.offset_at(topic, queue_id, time_ms, boundary))?;
    let (local_first, _) = set.local_queue_range(topic, queue_id);
    let first = set.replica.first_offset(topic, queue_id, local_first);
    if offset <= local_first && first < local_first {
        return Ok(None);
    }
    checked_first(set, topic, queue_id, offset.max(first)).map(Some)
}

/// The offset of a queue at a store time, for a consumer to begin there. It also searches the tiered store.
///
/// # Errors
/// I/O, a failing bucket, and as [`checked_first`].
pub async fn search_offset(
    set: &Arc<BrokerSet>,
    topic: &str,
    queue_id: i32,
    time_ms: i64,
    boundary: Boundary,
) -> Result<i64, Failure> {
    let local = move |set: &BrokerSet, topic: &str| {
        local_offset_at(set, topic, queue_id, time_ms, boundary)
    };
    if let Some(offset) = from_disk(set, topic, queue_id, local).await? {
        return Ok(offset);
    }
    // The last message until a time is the one before the first message after it.
    let back = i64::from(boundary == Boundary::Upper);
    let since_ms = time_ms.saturating_add(back);
    // The log is searched first, so that no message can pass from it to the bucket unseen.
    let local = move |set: &BrokerSet, topic: &str| {
        let search = || (set.replica).offset_at(topic, queue_id, since_ms, Boundary::Lower);
        Ok(retry_expired(search)?)
    };
    let in_log = from_disk(set, topic, queue_id, local).await?;
    // The bucket also has segments that are still local. It is not asked for those, so that it may be down.
    let is_all_local =
        newest_cold_time(set).is_none_or(|time| time < since_ms) && !set.replica.lacks_messages();
    let in_bucket = match is_all_local {
        true => None,
        false => set.cold()?.offset_since(topic, queue_id, since_ms).await?,
    };
    let since = match in_bucket {
        Some(in_bucket) => in_bucket.min(in_log),
        None if set.replica.lacks_messages() => return Err(AT_MEMBER),
        None => in_log,
    };
    let (first, _) = set.queue_range(topic, queue_id);
    checked_first(set, topic, queue_id, (since - back).max(first))
}

/// Store time of the oldest message of a queue in the set, -1 when there is none.
///
/// # Errors
/// I/O, or a failing bucket.
pub async fn earliest_time(
    set: &Arc<BrokerSet>,
    topic: &str,
    queue_id: i32,
) -> Result<i64, Failure> {
    let time_of = |record: &[u8]| StoredRecord::parse(record).map_or(-1, |r| r.store_timestamp());
    let local = move |set: &BrokerSet, topic: &str| {
        let oldest = || {
            let (first, _) = set.queue_range(topic, queue_id);
            let offset = first.max(first_stored(set, topic, queue_id)?);
            let entries = set.replica.read_queue(topic, queue_id, offset, 1)?;
            let read = |entry| set.replica.read_queued(topic, queue_id, entry);
            Ok((offset, entries.first().map(read).transpose()?))
        };
        let (offset, record) = retry_expired(oldest)?;
        Ok((offset, record.map_or(-1, |record| time_of(&record))))
    };
    let (local_first, in_log) = from_disk(set, topic, queue_id, local).await?;
    let first = set.replica.first_offset(topic, queue_id, local_first);
    if first >= local_first {
        return Ok(in_log);
    }
    let cold = set.cold()?;
    let messages = cold.read_queue(topic, queue_id, first, Access::Single);
    let oldest = messages.await?.and_then(|mut messages| messages.next());
    Ok(oldest.map_or(in_log, |message| time_of(&message.record)))
}

/// Runs a read of a queue on a thread that may block.
pub(crate) async fn from_disk<T: Send + 'static>(
    set: &Arc<BrokerSet>,
    topic: &str,
    queue_id: i32,
    read: impl FnOnce(&BrokerSet, &str) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let (shared, topic) = (set.clone(), topic.to_owned());
    let (queue, (done, result)) = ((topic.clone(), queue_id), tokio::sync::oneshot::channel());
    let work = move |()| drop(done.send(read(&shared, &topic)));
    // A refusal drops the sender.
    let _ = set.cold_reads.run_in_queue(queue, (), work);
    let remark = "[OVERLOAD]too many requests read from disk, start flow control";
    result
        .await
        .unwrap_or_else(|_| Err(Refusal::new(Reason::Busy, remark).into()))
}

/// As [`search_offset`], within this replica's log.
///
/// # Errors
/// As [`search_offset`], and when the offset may lie in the tiered store.
pub fn offset_at(
    set: &BrokerSet,
    topic: &str,
    queue_id: i32,
    time_ms: i64,
    boundary: Boundary,
) -> Result<i64, Failure> {
    let offset = local_offset_at(set, topic, queue_id, time_ms, boundary)?;
    offset.ok_or(Failure::Nobody(
        "the messages of that time are in the tiered store",
    ))
}

/// Runs `read` again while it meets deleted messages, until the queue's bounds have followed.
///
/// # Errors
/// Those of `read`.
pub fn retry_expired<T>(mut read: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreError> {
    for _ in 1..TRIES {
        match read() {
            Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => {
                std::thread::sleep(PAUSE)
            }
            other => return other,
        }
    }
    read()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_of_deleted_messages_are_repeated() {
        let gone = || StoreError::Expired {
            position: 1,
            min: 2,
            max: 3,
        };
        let mut tries = 0;
        let found = retry_expired(|| {
            tries += 1;
            if tries < 3 { Err(gone()) } else { Ok(tries) }
        });
        assert_eq!(found.unwrap(), 3);
        let mut tries = 0;
        let failed: Result<(), _> = retry_expired(|| {
            tries += 1;
            Err(StoreError::corrupt("log", "damaged"))
        });
        assert!(failed.is_err() && tries == 1);
    }
}
