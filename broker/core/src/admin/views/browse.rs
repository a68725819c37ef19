//! Messages for administrators in the order of their queues, from some place or time on. Reads the disk.
//!
//! A search looks at a bounded number of messages, says how far it came, and can go on from there.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::StoreError;
use raftmq_store::time_index::Boundary;
use raftmq_tiered::read::ColdMessage;

use super::values::Big;
use crate::admin::messages::{AskBrowse, LONGEST, MAX_FOUND, QueuePart, row};
use crate::failure::{Failure, Reason, Refusal};
use crate::filter::MessageFilter;
use crate::set::read::lookup::{ColdQueue, Lookup};
use crate::set::{BrokerSet, blocking};

/// Queue entries and messages that one request looks at.
const MAX_ENTRIES: i64 = 200_000;
const MAX_READ: i64 = 10_000;
/// Entries read at once.
const STEP: i64 = 512;

/// Messages of a topic from some place or time on.
///
/// # Errors
/// There is no such topic, the filter is not valid, or messages cannot be read now.
pub fn browse(lookup: &Lookup, asked: &AskBrowse) -> Result<Vec<QueuePart>, Failure> {
    let set = lookup.set();
    let Some(config) = set.state().topic(&asked.topic) else {
        return Ok(Vec::new());
    };
    let filter = asked
        .filter
        .as_ref()
        .map(|(kind, text)| MessageFilter::new(kind, Some(text)));
    let filter = filter
        .transpose()
        .map_err(|error| Refusal::new(Reason::InvalidParameter, error.to_string()))?;
    let all = 0..config.read_queue_nums.max(config.write_queue_nums);
    let queues: Vec<i32> = all
        .filter(|q| asked.queues.is_empty() || asked.queues.contains(q))
        .collect();
    let count = queues.len().max(1) as i64;
    let search = Arc::new(Search {
        set: set.clone(),
        asked: asked.clone(),
        filter,
        entries: (MAX_ENTRIES / count).max(STEP),
        reads: (MAX_READ / count).max(MAX_FOUND as i64),
    });
    // Each queue has its share of the time, or the last ones would never be reached.
    let began = Instant::now();
    let until = |nth: i64| began + LONGEST.mul_f64((nth + 1) as f64 / count as f64);
    let parts = queues.into_iter().zip(0..);
    // No error ends the pass, so that the cold queues are read at the same time.
    let parts: Vec<_> = parts
        .map(|(queue, nth)| search.queue(lookup, queue, until(nth)))
        .collect();
    parts.into_iter().collect()
}

/// A search in all queues of a topic.
struct Search {
    set: Arc<BrokerSet>,
    asked: AskBrowse,
    filter: Option<MessageFilter>,
    /// Queue entries and messages to look at in each queue.
    entries: i64,
    reads: i64,
}

impl Search {
    /// Where the search of a queue begins: at its first offset, or backwards at the one behind it.
    fn start(&self, lookup: &Lookup, queue: i32) -> Result<i64, Failure> {
        let asked = &self.asked;
        let (time, boundary) = match asked.backwards {
            false => (asked.begin, Boundary::Lower),
            true => (asked.end, Boundary::Upper),
        };
        Ok(match asked.from.get(&queue) {
            Some(offset) => *offset,
            None if time <= 0 => 0,
            None if time >= self.set.now_ms() => i64::MAX,
            None => {
                lookup.offset_at(&asked.topic, queue, time, boundary)? + i64::from(asked.backwards)
            }
        })
    }

    fn queue(
        self: &Arc<Self>,
        lookup: &Lookup,
        queue: i32,
        until: Instant,
    ) -> Result<QueuePart, Failure> {
        let (topic, backwards) = (&self.asked.topic, self.asked.backwards);
        let cold = lookup.cold_offsets(topic, queue)?;
        let max = self.set.queue_range(topic, queue).1.max(cold.end);
        // Older messages may have expired since the last request.
        let first = self.start(lookup, queue)?.clamp(cold.start, max);
        let mut part = QueuePart {
            queue,
            found: Vec::new(),
            first,
            next: first,
            end: max,
            reached_ms: None,
            ended: false,
            looked_at: 0,
        };
        // One request reads either the bucket or the local log of a queue, and the next one goes on in the other.
        if cold.contains(&(first - i64::from(backwards))) {
            let search = self.clone();
            let read = || async move { Ok((search.read_bucket(part, cold).await?, 0)) };
            return lookup.fetched(format!("browse {queue} {first}"), read);
        }
        self.read_log(&mut part, cold.end..max, until)?;
        if backwards && !cold.is_empty() && part.next <= cold.end {
            part.ended = false;
        }
        Ok(part)
    }

    fn is_full(&self, part: &QueuePart) -> bool {
        part.found.len() >= self.asked.limit.min(MAX_FOUND)
    }

    fn may_match(&self, tags_code: i64) -> bool {
        self.filter.as_ref().is_none_or(|f| f.may_match(tags_code))
    }

    /// The offset at which the search goes on after a message.
    fn after(&self, offset: i64) -> i64 {
        offset + i64::from(!self.asked.backwards)
    }

    fn read_log(
        &self,
        part: &mut QueuePart,
        offsets: Range<i64>,
        until: Instant,
    ) -> Result<(), StoreError> {
        let (topic, backwards, queue) = (&self.asked.topic, self.asked.backwards, part.queue);
        let replica = &self.set.replica;
        let (mut entries, mut reads) = (self.entries, self.reads);
        while !part.ended {
            if backwards {
                let behind_gap = self.set.last_before(topic, queue, part.next) + 1;
                part.next = behind_gap.max(offsets.start).min(part.next);
            }
            let (from, to) = match backwards {
                false => (part.next, offsets.end.min(part.next + STEP)),
                true => (offsets.start.max(part.next - STEP), part.next),
            };
            if from >= to {
                part.ended = true;
                break;
            }
            if entries <= 0 || Instant::now() >= until {
                break;
            }
            let step = (self.set).queue_entries(topic, queue, from, (to - from) as usize)?;
            let Some(mut step) = step.local() else {
                // It has just been trimmed. The next request finds it in the bucket.
                break;
            };
            if step.is_empty() {
                part.ended = true;
                break;
            }
            if backwards {
                // A read that begins in a gap reaches further.
                step.retain(|entry| entry.queue_offset < to);
                step.reverse();
            }
            for entry in step {
                entries -= 1;
                if !self.may_match(entry.tags_code) {
                    part.next = self.after(entry.queue_offset);
                    part.looked_at += 1;
                    continue;
                }
                if self.is_full(part) || reads <= 0 {
                    return Ok(());
                }
                reads -= 1;
                match replica.read_queued(topic, queue, &entry) {
                    Ok(bytes) => self.look_at(part, entry.queue_offset, &bytes),
                    // It has just been trimmed. The next request finds it in the bucket.
                    Err(StoreError::NotLocal { .. }) if self.set.tiered.is_attached() => {
                        return Ok(());
                    }
                    // It has expired. Backwards, so have all messages before it.
                    Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => {
                        (part.next, part.ended) = (self.after(entry.queue_offset), backwards);
                    }
                    Err(error) => return Err(error),
                }
                if part.ended {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn read_bucket(
        self: Arc<Self>,
        mut part: QueuePart,
        cold: Range<i64>,
    ) -> Result<QueuePart, Failure> {
        let queue = ColdQueue::new(&self.set, &self.asked.topic, part.queue);
        let (backwards, until) = (self.asked.backwards, Instant::now() + LONGEST);
        loop {
            let messages = match backwards {
                false => queue.first(part.next..cold.end).await?,
                true => queue.last(cold.start..part.next).await?,
            };
            if messages.is_empty() {
                part.next = if backwards { cold.start } else { cold.end };
                part.ended = backwards || cold.end >= part.end;
                return Ok(part);
            }
            // A row may need the disk, and its body may have to be unpacked.
            let search = self.clone();
            let look = move || {
                let is_done = search.look_at_cold(&mut part, &messages).is_break();
                (part, is_done)
            };
            let is_done;
            (part, is_done) = blocking(look).await.ok_or(Failure::NoLease)?;
            if is_done || Instant::now() >= until {
                return Ok(part);
            }
        }
    }

    fn look_at_cold(&self, part: &mut QueuePart, messages: &[ColdMessage]) -> ControlFlow<()> {
        for ColdMessage { offsets, record } in messages {
            loop {
                // Each message of a batch has its own row.
                let offset = match self.asked.backwards {
                    false => part.next.max(offsets.start),
                    true => part.next.min(offsets.end) - 1,
                };
                if !offsets.contains(&offset) {
                    break;
                }
                if part.ended || self.is_full(part) || part.looked_at >= self.reads {
                    return ControlFlow::Break(());
                }
                self.look_at(part, offset, record);
            }
        }
        ControlFlow::Continue(())
    }

    /// Moves the search over a message, or ends it if the message lies beyond the wanted time.
    fn look_at(&self, part: &mut QueuePart, offset: i64, bytes: &Bytes) {
        let Ok(record) = StoredRecord::parse(bytes) else {
            part.next = self.after(offset);
            return;
        };
        let time = record.store_timestamp();
        part.ended = match self.asked.backwards {
            false => time > self.asked.end,
            true => time < self.asked.begin,
        };
        if part.ended {
            return;
        }
        part.next = self.after(offset);
        part.looked_at += 1;
        part.reached_ms = Some(time);
        let is_wanted = |f: &MessageFilter| f.may_match(record.tags_code()) && f.matches(bytes);
        if self.filter.as_ref().is_none_or(is_wanted) {
            let mut row = row(&self.set, bytes, &record);
            // A message of a batch has its own place.
            row.offset = Big(offset);
            part.found.push(row);
        }
    }
}
