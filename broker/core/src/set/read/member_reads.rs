//! Messages that lie before this replica's log, and that another member has.
//!
//! The leader reads them from that member and hands them out itself. So permissions, filters, quotas and consumer offsets work
//! as for its own messages, and no request of a client is passed on. A pair needs this most, because its master cannot hand
//! over to the longer log.
//!
//! A consumer takes fewer messages at a time than a member sends, so the last parts are kept for some seconds.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, ready};
use parking_lot::Mutex;
use raftmq_raft::QueuePart;
use raftmq_tiered::read::ColdMessage;
use tokio_util::task::AbortOnDropHandle;

use crate::set::BrokerSet;
use crate::task::boxed;

/// Reads that run at a time. Further consumers try again later.
const MAX_RUNNING: usize = 32;
/// Parts that are kept, and their bytes. The newest one is kept whatever its size is.
const MAX_KEPT: usize = 1_024;
const MAX_KEPT_BYTES: usize = 32 << 20;
/// How long a part is kept.
const KEEP: Duration = Duration::from_secs(10);
/// A read that has failed is not repeated for so long.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A topic, a queue of it, and an offset.
type Place = (String, i32, i64);

/// A read that goes on when this is dropped. `None`: no member has sent the messages.
pub(crate) type MemberRead = Shared<BoxFuture<'static, Option<MemberMessages>>>;

/// The messages of a queue from an offset on.
#[derive(Clone)]
pub(crate) struct MemberMessages {
    part: Arc<QueuePart>,
    offset: i64,
}

impl MemberMessages {
    /// The messages are copies, so that a response which no client reads does not hold the whole part in memory.
    pub fn iter(&self) -> impl Iterator<Item = ColdMessage> {
        let all = self.part.messages.iter();
        let rest = all.skip_while(|(offsets, _)| offsets.end <= self.offset);
        rest.map(|(offsets, record)| ColdMessage {
            offsets: offsets.clone(),
            record: Bytes::copy_from_slice(record),
        })
    }

    /// The offset at which a consumer continues. The set has no message between the requested offset and this one.
    pub fn first_offset(&self) -> i64 {
        let mut all = self.part.messages.iter().map(|(offsets, _)| offsets);
        let first = all.find(|offsets| offsets.end > self.offset);
        first.map_or(self.part.offsets.end, |first| first.start.max(self.offset))
    }

    /// The message at the requested offset. `None`: it is gone for good.
    pub fn message(&self) -> Option<Bytes> {
        let first = self.iter().next()?;
        first.offsets.contains(&self.offset).then_some(first.record)
    }
}

struct KeptPart {
    topic: String,
    queue_id: i32,
    /// The start of the local log at the time of the read. A topic that was deleted and created again lacks messages only
    /// after the log has become shorter once more, so it never gets a part of its predecessor.
    log_start: u64,
    part: Arc<QueuePart>,
    bytes: usize,
    _expiry: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct Reads {
    running: HashMap<Place, MemberRead>,
    /// The oldest comes first.
    kept: VecDeque<KeptPart>,
    /// The node id of the member that has sent the last part. A silent member would delay every read.
    last_member: u64,
}

/// One replica's reads from the other members.
#[derive(Default)]
pub(crate) struct MemberReads(Arc<Mutex<Reads>>);

impl BrokerSet {
    /// Returns the messages from an offset before the local log on, if they are in memory.
    ///
    /// # Errors
    /// They are being read, or cannot be read now.
    pub(crate) fn try_read_from_member(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
    ) -> Result<MemberMessages, MemberRead> {
        let (end, _) = self.local_queue_range(topic, queue_id);
        let log_start = self.replica.local_start();
        let mut reads = self.member_reads.0.lock();
        let has_it = |kept: &&KeptPart| {
            (kept.queue_id, kept.log_start) == (queue_id, log_start)
                && kept.part.offsets.contains(&offset)
                && kept.topic == topic
        };
        if let Some(kept) = reads.kept.iter().rfind(has_it) {
            let part = kept.part.clone();
            return Ok(MemberMessages { part, offset });
        }
        let place = (topic.to_owned(), queue_id, offset);
        if let Some(running) = reads.running.get(&place) {
            return Err(running.clone());
        }
        if reads.running.len() >= MAX_RUNNING || !(0..end).contains(&offset) {
            return Err(ready(None).boxed().shared());
        }
        let read =
            (self.replica).read_from_members((topic, queue_id), offset..end, reads.last_member);
        let finished = finish(self.member_reads.0.clone(), place.clone(), log_start, read);
        let task = self.runtime.spawn(finished);
        let running = task.map(|result| result.ok().flatten()).boxed().shared();
        reads.running.insert(place, running.clone());
        Err(running)
    }

    /// Returns the messages from an offset before the local log on. `None`: no member has sent them.
    pub(crate) async fn read_from_member(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
    ) -> Option<MemberMessages> {
        match self.try_read_from_member(topic, queue_id, offset) {
            Ok(messages) => Some(messages),
            Err(read) => read.await,
        }
    }
}

/// Waits for a read, and keeps its result.
async fn finish(
    shared: Arc<Mutex<Reads>>,
    place: Place,
    log_start: u64,
    read: BoxFuture<'static, Option<QueuePart>>,
) -> Option<MemberMessages> {
    let part = read.await.map(Arc::new);
    if part.is_none() {
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let mut reads = shared.lock();
    reads.running.remove(&place);
    let (part, (topic, queue_id, offset)) = (part?, place);
    reads.last_member = part.member;
    let bytes: usize = part.messages.iter().map(|(_, record)| record.len()).sum();
    let mut total = bytes + reads.kept.iter().map(|kept| kept.bytes).sum::<usize>();
    while (total > MAX_KEPT_BYTES || reads.kept.len() >= MAX_KEPT)
        && let Some(oldest) = reads.kept.pop_front()
    {
        total -= oldest.bytes;
    }
    let (owner, own) = (Arc::downgrade(&shared), part.clone());
    let expiry = tokio::spawn(boxed(async move {
        tokio::time::sleep(KEEP).await;
        if let Some(reads) = owner.upgrade() {
            (reads.lock().kept).retain(|kept| !Arc::ptr_eq(&kept.part, &own));
        }
    }));
    reads.kept.push_back(KeptPart {
        topic,
        queue_id,
        log_start,
        part: part.clone(),
        bytes,
        _expiry: AbortOnDropHandle::new(expiry),
    });
    Some(MemberMessages { part, offset })
}
