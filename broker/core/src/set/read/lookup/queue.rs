//! Reads by queue offset, in the local log and in the bucket.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_raft::Boundary;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::StoreError;
use raftmq_tiered::read::{Access, ColdMessage, ColdMessages};

use super::{Lookup, try_again};
use crate::failure::Failure;
use crate::set::BrokerSet;
use crate::set::read::expiring::{self, Location};

/// How long a view waits for details of cold messages. It shows them as unknown then.
const DETAILS_WAIT: Duration = Duration::from_secs(1);
/// Offsets that a backward read asks for at once. The bucket is read forwards only.
const STEP_BACK: i64 = 32;

/// The message at a queue offset, as far as the local log knows.
pub enum Queued {
    Local(Bytes),
    /// It may be in the bucket, or at another member.
    NotLocal,
    /// It has expired, or the offset has no message.
    Gone,
}

/// Reads the disk.
///
/// # Errors
/// I/O, damage, or a read that hangs.
pub fn read_local(
    set: &BrokerSet,
    topic: &str,
    queue_id: i32,
    offset: i64,
) -> Result<Queued, StoreError> {
    let entries = set.timed_queue(topic, queue_id, offset, 1)?;
    // This is asked second, because the queue may be trimmed at any time.
    match expiring::locate(set, topic, queue_id, offset) {
        Location::Expired => return Ok(Queued::Gone),
        Location::Bucket | Location::Member => return Ok(Queued::NotLocal),
        Location::Local => {}
    }
    let Some(entry) = entries.first().filter(|entry| entry.queue_offset == offset) else {
        return Ok(Queued::Gone);
    };
    match set.timed_queued(topic, queue_id, *entry) {
        Ok(record) => Ok(Queued::Local(record)),
        Err(StoreError::Expired { .. }) => Ok(Queued::Gone),
        Err(StoreError::NotLocal { .. }) => Ok(Queued::NotLocal),
        Err(error) => Err(error),
    }
}

fn at_member() -> Failure {
    try_again("the message is on another replica").into()
}

/// The message in the bucket's response to a read from `offset`. None: it is gone for good.
///
/// # Errors
/// Another member may have it.
pub fn message_at_offset(
    set: &BrokerSet,
    (topic, queue_id, offset): (&str, i32, i64),
    response: Option<ColdMessages>,
) -> Result<Option<Bytes>, Failure> {
    match response.and_then(|mut messages| messages.next()) {
        Some(first) => Ok(first.offsets.contains(&offset).then_some(first.record)),
        None => match expiring::after_bucket(set, topic, queue_id, offset) {
            Some(next) if next > offset => Ok(None),
            _ => Err(at_member()),
        },
    }
}

/// The part of a queue that is not in the local log.
#[derive(Clone)]
pub struct ColdQueue {
    set: Arc<BrokerSet>,
    topic: String,
    queue_id: i32,
}

impl ColdQueue {
    pub fn new(set: &Arc<BrokerSet>, topic: &str, queue_id: i32) -> Self {
        Self {
            set: set.clone(),
            topic: topic.to_owned(),
            queue_id,
        }
    }

    async fn read(&self, offset: i64) -> Result<Option<ColdMessages>, Failure> {
        let reader = self.set.cold().map_err(|_| at_member())?;
        let read = reader.read_queue(&self.topic, self.queue_id, offset, Access::Single);
        Ok(read.await?)
    }

    /// The message at an offset. None: it is gone for good.
    ///
    /// # Errors
    /// It cannot be read now.
    pub async fn message(&self, offset: i64) -> Result<Option<Bytes>, Failure> {
        let (set, topic, queue_id) = (&self.set, self.topic.as_str(), self.queue_id);
        if expiring::locate(set, topic, queue_id, offset) != Location::Member {
            let response = self.read(offset).await?;
            if let Ok(message) = message_at_offset(set, (topic, queue_id, offset), response) {
                return Ok(message);
            }
        }
        let messages = set.read_from_member(topic, queue_id, offset).await;
        Ok(messages.ok_or_else(at_member)?.message())
    }

    /// The first messages of a range, from one block. Empty: the range has none.
    ///
    /// # Errors
    /// They cannot be read now.
    pub async fn first(&self, offsets: Range<i64>) -> Result<Vec<ColdMessage>, Failure> {
        if offsets.is_empty() {
            return Ok(Vec::new());
        }
        let Some(messages) = self.read(offsets.start).await? else {
            let place = (self.topic.as_str(), self.queue_id, offsets.start);
            return message_at_offset(&self.set, place, None).map(|_| Vec::new());
        };
        let within = messages.take_while(|one| one.offsets.start < offsets.end);
        Ok(within.collect())
    }

    /// The last messages of a range, from one block, the newest first. Empty: the range has none.
    ///
    /// # Errors
    /// They cannot be read now.
    pub async fn last(&self, offsets: Range<i64>) -> Result<Vec<ColdMessage>, Failure> {
        // A binary search, because the range may end with a long gap. No message lies behind `high`.
        let (mut low, mut high) = (offsets.start, offsets.end);
        let (mut probe, mut found) = (low.max(high - STEP_BACK), Vec::new());
        while low < high {
            let messages = self.first(probe..high).await?;
            match messages.last() {
                Some(last) => (low, found) = (last.offsets.end, messages),
                None => high = probe,
            }
            probe = low + (high - low) / 2;
        }
        found.reverse();
        Ok(found)
    }
}

impl Lookup {
    /// Whether the set may have messages in a bucket that are not in the local log.
    pub fn has_cold(&self) -> bool {
        self.set.tiered.is_attached() && self.set.replica.local_start() > 0
    }

    /// The offsets of a queue that can be read from the bucket only. It is empty without a bucket.
    ///
    /// # Errors
    /// I/O.
    pub fn cold_offsets(&self, topic: &str, queue_id: i32) -> Result<Range<i64>, Failure> {
        let first = self.set.queue_range(topic, queue_id).0;
        Ok(match self.has_cold() {
            true => first..expiring::first_stored(&self.set, topic, queue_id)?.max(first),
            false => first..first,
        })
    }

    /// Whether a queue of the topic has [`Self::cold_offsets`].
    pub fn has_cold_in(&self, topic: &str) -> bool {
        let config = self.set.state().topic(topic).filter(|_| self.has_cold());
        let queues = config.map_or(0, |topic| topic.read_queue_nums.max(topic.write_queue_nums));
        let is_local = |queue| self.cold_offsets(topic, queue).is_ok_and(|o| o.is_empty());
        !(0..queues).all(is_local)
    }

    /// The first messages of a range of cold offsets, from one block. Empty: the range has none.
    ///
    /// # Errors
    /// They cannot be read now.
    pub fn cold_messages(
        &self,
        topic: &str,
        queue_id: i32,
        offsets: Range<i64>,
    ) -> Result<Vec<ColdMessage>, Failure> {
        let queue = ColdQueue::new(&self.set, topic, queue_id);
        let name = format!("messages {topic:?} {queue_id} {offsets:?}");
        self.fetched(name, || async move {
            let messages = queue.first(offsets).await?;
            let bytes = messages.iter().map(|message| message.record.len()).sum();
            Ok((messages, bytes))
        })
    }

    /// A number from the message at an offset, for a view that is useful without it. None: there is no message.
    fn detail<F>(
        &self,
        (topic, queue_id, offset): (&str, i32, i64),
        name: &str,
        of_local: fn(&[u8]) -> Option<i64>,
        of_cold: impl FnOnce(ColdQueue) -> F,
    ) -> Result<Option<i64>, Failure>
    where
        F: Future<Output = Result<Option<i64>, Failure>> + Send + 'static,
    {
        match read_local(&self.set, topic, queue_id, offset)? {
            Queued::Local(record) => Ok(of_local(&record)),
            Queued::NotLocal if self.has_cold() => {
                self.wait_at_most(DETAILS_WAIT);
                let read = of_cold(ColdQueue::new(&self.set, topic, queue_id));
                let name = format!("{name} {topic:?} {queue_id} {offset}");
                self.fetched(name, || async move { Ok((read.await?, 0)) })
            }
            Queued::NotLocal | Queued::Gone => Ok(None),
        }
    }

    /// How often the message at an offset was delivered before it was stored there.
    ///
    /// # Errors
    /// It cannot be read now.
    pub fn retries(&self, topic: &str, queue_id: i32, offset: i64) -> Result<i64, Failure> {
        let of = |record: &[u8]| Some(StoredRecord::parse(record).ok()?.reconsume_times().into());
        let of_cold = |queue: ColdQueue| async move {
            Ok(queue.message(offset).await?.and_then(|record| of(&record)))
        };
        let retries = self.detail((topic, queue_id, offset), "retries", of, of_cold)?;
        Ok(retries.unwrap_or(0))
    }

    /// Store time of the first message at or after an offset. None: there is none, or the offset has expired.
    ///
    /// # Errors
    /// It cannot be read now.
    pub fn store_time(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
    ) -> Result<Option<i64>, Failure> {
        let offset = self.set.replica.skip_gap(topic, queue_id, offset);
        let of = |record: &[u8]| Some(StoredRecord::parse(record).ok()?.store_timestamp());
        let of_cold = |queue: ColdQueue| async move {
            let reader = queue.set.cold()?;
            Ok(reader.store_time(&queue.topic, queue_id, offset).await?)
        };
        self.detail((topic, queue_id, offset), "time", of, of_cold)
    }

    /// The offset of a queue at a store time.
    ///
    /// # Errors
    /// It cannot be read now.
    pub fn offset_at(
        &self,
        topic: &str,
        queue_id: i32,
        time_ms: i64,
        boundary: Boundary,
    ) -> Result<i64, Failure> {
        let set = &self.set;
        if !self.has_cold() {
            let read = || set.replica.offset_at(topic, queue_id, time_ms, boundary);
            return Ok(expiring::retry_expired(read)?);
        }
        expiring::offset_at(set, topic, queue_id, time_ms, boundary).or_else(|_| {
            let name = format!("offset {topic:?} {queue_id} {time_ms} {boundary:?}");
            let (set, topic) = (set.clone(), topic.to_owned());
            self.fetched(name, || async move {
                let search = expiring::search_offset(&set, &topic, queue_id, time_ms, boundary);
                Ok((search.await?, 0))
            })
        })
    }
}
