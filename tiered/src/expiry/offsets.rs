//! Raises the first offsets of queues past their expired messages.
//!
//! The leader remembers a time before which each queue has no visible message. A queue is examined only when that time is
//! overdue, so a round in which nothing expires reads nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use raftmq_raft::{Boundary, Command, Replica, StoreError};
use raftmq_remoting::message::StoredRecord;
use raftmq_store::QueueEnd;
use raftmq_store::manifest::ColdRange;

use super::{Round, expired_before, read_rules};
use crate::cold_index::{self, ReadError};
use crate::format::{Block, QueueIndex, is_cold_topic};
use crate::retention::RetentionRules;
use crate::rounds::{in_background, propose_all};

/// A message may stay visible for this part of its retention after it has expired. Otherwise every busy queue would need a
/// command in every round.
const TOLERANCE_PART: i64 = 100;
/// The upper limit of that tolerance.
const MAX_TOLERANCE_MS: i64 = 3_600_000;
/// A round searches so many queues in the local log, and as many in the bucket.
const MAX_QUEUES: usize = 1024;
/// Or one in so many of the due queues, if that is more: each round lists all queues.
const DUE_PART: usize = 4;
/// A round reads the indexes of so many ranges.
const MAX_INDEXES: usize = 16;
/// A round reads so many blocks.
const MAX_BLOCKS: usize = 32;

/// For each queue a time before which it has no visible message.
pub(super) type OldestTimes = HashMap<(Arc<str>, i32), i64>;

/// A queue that may have expired messages, and what its examination has found.
#[derive(Clone)]
struct DueQueue {
    topic: Arc<str>,
    id: i32,
    /// Messages before this time have expired.
    expired_ms: i64,
    /// Messages before this time must not stay visible.
    overdue_ms: i64,
    /// The first offset, which the examination raises.
    first: i64,
    /// The first offset before the examination. It may be only the start of the local queue, which a fetch lowers.
    first_before: i64,
    /// No message from `first` on is older than this.
    oldest_ms: i64,
    /// The offset of the next message that will be stored.
    next: i64,
}

impl DueQueue {
    fn raise(&mut self, first: i64, oldest_ms: i64) {
        self.first = self.first.max(first.min(self.next));
        self.oldest_ms = oldest_ms;
    }

    /// Whether the examination has shown that the messages before `first` have expired.
    fn is_raised(&self) -> bool {
        self.first > self.first_before
    }

    /// Leaves the queue alone for one tolerance, so that a damaged queue does not take the place of others in every round.
    fn postpone(&mut self) {
        self.oldest_ms = self.oldest_ms.max(self.expired_ms);
    }
}

/// Examines the queues that are due, and proposes their new first offsets.
pub(super) async fn raise(round: &mut Round, oldest: &mut OldestTimes) -> Result<(), String> {
    let (replica, rules, now_ms) = (round.set.replica.clone(), round.rules.clone(), round.now_ms);
    let mut times = std::mem::take(oldest);
    let (times, mut local, mut cold, has_more, error) = in_background(move || {
        let (mut local, mut cold) = due_queues(&replica, &rules, now_ms, &mut times);
        let has_more = keep_oldest(&mut local) | keep_oldest(&mut cold);
        let errors = local.iter_mut().map(|queue| search_local(&replica, queue));
        let error = errors.filter_map(Result::err).reduce(|first, _| first);
        (times, local, cold, has_more, error.map(|e| e.to_string()))
    })
    .await?;
    (*oldest, round.has_more, round.error) = (times, has_more, error);
    search_cold(round, &mut cold).await;
    local.append(&mut cold);
    let (set, examined) = (&round.set, local);
    set.expiry.lock().examined_queues += examined.len() as u64;

    let is_stored = |queue: &&DueQueue| {
        let offsets = offsets_of(&set.replica, &queue.topic, queue.id);
        offsets.is_some_and(|(first, ..)| first >= queue.first)
    };
    let raised = examined.iter().filter(|q| q.is_raised() && !is_stored(q));
    let raised = Vec::from_iter(raised.map(|queue| QueueEnd {
        topic: queue.topic.to_string(),
        queue_id: queue.id,
        next: queue.first,
    }));
    // The reads may have taken long, and an operator may have lengthened a retention meanwhile.
    if !raised.is_empty() && read_rules(set).await? != *round.rules {
        round.has_more = true;
        return Ok(());
    }
    let (as_of, count) = (round.as_of, raised.len() as u64);
    let command = |queues| Command::ExpireMessages { as_of, queues };
    propose_all(set, round.writer.term, raised, |end| &end.topic, command).await?;
    set.expiry.lock().raised_queues += count;
    for queue in examined.iter().filter(is_stored) {
        // A message whose time lies in the future does not keep the queue from being examined again.
        let oldest_ms = queue.oldest_ms.min(round.now_ms);
        oldest.insert((queue.topic.clone(), queue.id), oldest_ms);
    }
    Ok(())
}

/// Returns the set's first offset of a queue, the first local offset, and the next offset.
fn offsets_of(replica: &Replica, topic: &str, id: i32) -> Option<(i64, i64, i64)> {
    let (local, next) = replica.local_queue_range(topic, id)?;
    let first = replica.state().first_offset(topic, id);
    Some((first.unwrap_or(local), local, next))
}

/// Returns the due queues whose first unexpired message is local, and those where it may be in the bucket only.
fn due_queues(
    replica: &Replica,
    rules: &RetentionRules,
    now_ms: i64,
    oldest: &mut OldestTimes,
) -> (Vec<DueQueue>, Vec<DueQueue>) {
    let names = replica.queue_names();
    if oldest.len() > names.len() {
        oldest.retain(|(topic, id), _| replica.local_queue_range(topic, *id).is_some());
    }
    let (mut local, mut cold) = (Vec::new(), Vec::new());
    let before_local_ms = time_before_local_log(replica);
    for name in names.into_iter().filter(|name| is_cold_topic(&name.0)) {
        let expired_ms = expired_before(now_ms, rules.of_topic(&name.0));
        let tolerance = now_ms.saturating_sub(expired_ms) / TOLERANCE_PART;
        let overdue_ms = expired_ms.saturating_sub(tolerance.min(MAX_TOLERANCE_MS));
        let oldest_ms = oldest.get(&name).copied().unwrap_or(0);
        if oldest_ms >= overdue_ms {
            continue;
        }
        let offsets = offsets_of(replica, &name.0, name.1);
        let Some((first, local_first, next)) = offsets.filter(|(first, _, next)| first < next)
        else {
            continue;
        };
        let mut queue = DueQueue {
            topic: name.0,
            id: name.1,
            expired_ms,
            overdue_ms,
            first,
            first_before: first,
            oldest_ms,
            next,
        };
        // The log may have been trimmed since its start was read, and then `local_first` lies behind unexpired messages.
        // During a fetch of earlier log, the start of the log and that of the queue do not belong together either.
        let is_older = |(start, ms)| {
            ms < expired_ms && replica.local_start() == start && !replica.lacks_messages()
        };
        if first < local_first && !before_local_ms.is_some_and(is_older) {
            cold.push(queue);
        } else {
            queue.first = first.max(local_first);
            local.push(queue);
        }
    }
    (local, cold)
}

/// Returns the start of the local log, and a time that no message before it exceeds.
fn time_before_local_log(replica: &Replica) -> Option<(u64, i64)> {
    let start = replica.local_start();
    if start == 0 {
        return Some((0, i64::MIN));
    }
    let mut points = replica.boundaries().into_iter();
    let first = points.find(|point| point.position >= start)?;
    Some((start, first.store_timestamp))
}

/// Keeps the most overdue queues. Returns whether others have to wait.
fn keep_oldest(queues: &mut Vec<DueQueue>) -> bool {
    let limit = MAX_QUEUES.max(queues.len() / DUE_PART);
    let has_more = queues.len() > limit;
    // The names make the choice repeatable in a simulation.
    queues.sort_by_cached_key(|q| (q.oldest_ms - q.overdue_ms, q.topic.clone(), q.id));
    queues.truncate(limit);
    has_more
}

/// Searches the local log. The queue's messages before it have expired.
fn search_local(replica: &Replica, queue: &mut DueQueue) -> Result<(), StoreError> {
    let (topic, id, expired_ms) = (queue.topic.clone(), queue.id, queue.expired_ms);
    let time_at = |offset: i64| -> Result<Option<i64>, StoreError> {
        let Some(entry) = replica.read_queue(&topic, id, offset, 1)?.pop() else {
            return Ok(None);
        };
        let record = replica.read_queued(&topic, id, &entry)?;
        Ok(StoredRecord::parse(&record)
            .ok()
            .map(|r| r.store_timestamp()))
    };
    let is_expired = |time: Option<i64>| time.is_some_and(|time| time < expired_ms);
    let search = |mut first: i64| {
        let mut time = time_at(first)?;
        if is_expired(time) {
            let found = replica.offset_at(&topic, id, expired_ms, Boundary::Lower)?;
            // The search trusts the consume queue, which has no checksums. This read compares it with the log.
            if found > first && is_expired(time_at(found - 1)?) {
                (first, time) = (found, time_at(found)?);
            }
        }
        // A trim during the search may have moved unexpired messages out of the local queue.
        let local = replica.local_queue_range(&topic, id);
        Ok((first, time.filter(|_| local.is_some_and(|l| l.0 <= first))))
    };
    let found = search(queue.first).map(|(first, time)| queue.raise(first, time.unwrap_or(0)));
    // The queues follow a trim a moment later.
    if !matches!(found, Err(StoreError::NotLocal { .. })) {
        queue.postpone();
    }
    found
}

/// Searches each queue in the first range that has an unexpired message, or else in the last range.
async fn search_cold(round: &mut Round, queues: &mut [DueQueue]) {
    let state = round.set.replica.state().clone();
    let ranges = state.cold_ranges();
    let mut by_range: BTreeMap<usize, Vec<&mut DueQueue>> = BTreeMap::new();
    for queue in queues {
        let nth = ranges.partition_point(|range| range.newest_ms < queue.expired_ms);
        let nth = nth.min(ranges.len().saturating_sub(1));
        match ranges.get(nth) {
            Some(range) if nth == 0 && range.oldest_ms >= queue.expired_ms => {
                queue.oldest_ms = range.oldest_ms;
            }
            Some(range) if range.end > state.topic_birth(&queue.topic) => {
                by_range.entry(nth).or_default().push(queue);
            }
            Some(range) => {
                queue.oldest_ms = range.newest_ms;
                queue.postpone();
            }
            None => queue.postpone(),
        }
    }
    round.has_more |= by_range.len() > MAX_INDEXES;
    let mut blocks_left = MAX_BLOCKS;
    for (nth, mut queues) in by_range.into_iter().take(MAX_INDEXES) {
        if let Err(error) = search_range(round, &ranges[nth], &mut queues, &mut blocks_left).await {
            round.note(&error);
            if round.is_bucket_down {
                return;
            }
            queues.into_iter().for_each(DueQueue::postpone);
        }
    }
}

async fn search_range(
    round: &mut Round,
    range: &ColdRange,
    queues: &mut [&mut DueQueue],
    blocks_left: &mut usize,
) -> Result<(), ReadError> {
    let bucket = round.writer.bucket.clone();
    let mut listed: HashMap<(Arc<str>, i32), Option<QueueIndex>> =
        HashMap::from_iter(queues.iter().map(|q| ((q.topic.clone(), q.id), None)));
    let names = Vec::from_iter(listed.keys().cloned());
    cold_index::visit_pages(
        bucket.as_ref(),
        range,
        |root| Vec::from_iter(names.iter().filter_map(|n| root.page_of_queue(&n.0, n.1))),
        |page| {
            for one in &page.queues {
                if let Some(wanted) = listed.get_mut(&(one.topic.clone(), one.queue_id)) {
                    *wanted = Some(one.clone());
                }
            }
        },
    )
    .await?;
    for queue in queues {
        let one = listed.remove(&(queue.topic.clone(), queue.id)).flatten();
        let is_visible = |b: &&Block| b.next > queue.first && b.newest_ms >= queue.expired_ms;
        let Some((one, block)) =
            (one.as_ref()).and_then(|one| Some((one, *one.blocks.iter().find(is_visible)?)))
        else {
            queue.raise(one.map_or(0, |one| one.next), range.newest_ms);
            queue.postpone();
            continue;
        };
        queue.raise(block.first, block.oldest_ms);
        let Some(object) = range.data_object(one.object) else {
            queue.postpone();
            continue;
        };
        // A block of a quiet queue can span a long time. Only then is it read.
        if block.oldest_ms < queue.overdue_ms {
            if *blocks_left == 0 {
                round.has_more = true;
                continue;
            }
            *blocks_left -= 1;
            let records =
                cold_index::read_block(bucket.as_ref(), &object.name, block.extent).await?;
            let mut records = records.iter().filter_map(|r| StoredRecord::parse(r).ok());
            if let Some(kept) = records.find(|r| r.store_timestamp() >= queue.expired_ms) {
                queue.raise(kept.queue_offset(), kept.store_timestamp());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_of_the_local_queue_is_not_proposed_as_a_first_offset() {
        let mut queue = DueQueue {
            topic: "T".into(),
            id: 0,
            expired_ms: 10,
            overdue_ms: 9,
            first: 500,
            first_before: 500,
            oldest_ms: 0,
            next: 900,
        };
        queue.raise(500, 20);
        assert!(!queue.is_raised());
        queue.raise(501, 20);
        assert!(queue.is_raised());
    }
}
