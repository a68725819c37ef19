//! Answers `ReadQueue`: a member whose log begins later needs old messages of one queue for its consumers.
//!
//! Consume queues hold applied entries only, so every message in a response is committed. A response also states that the
//! queue has no other message in its range. A replica that cannot state that refuses, and the caller's consumers wait.

use raftmq_proto::raft as pb;
use raftmq_remoting::message::StoredRecord;
use raftmq_store::commitlog::LogWindow;
use raftmq_store::consume_queue::QueueEntry;
use tonic::Status;

use crate::members::log_ranges::lacks_messages;
use crate::shared::Shared;

/// Queue entries in one response.
const MAX_ENTRIES: usize = 256;
/// A response ends with the message that exceeds so many bytes.
const MAX_BYTES: usize = 256 << 10;

fn unreadable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

/// Reads files, so async threads must not call it.
///
/// # Errors
/// This replica lacks the message, too, or cannot read it.
pub fn read(
    shared: &Shared,
    request: &pb::ReadQueueRequest,
) -> Result<pb::ReadQueueResponse, Status> {
    let missing = || Status::not_found("this replica does not have that part of the queue");
    let (store, topic, offset) = (&shared.store, &request.topic, request.offset);
    // A replica that is behind may still have a deleted topic of this name.
    let applied = shared.applied.applied().map_or(0, |mark| mark.position);
    let queue = store.queues.get(topic, request.queue_id);
    let queue = queue.filter(|_| applied >= request.log_start && offset >= 0);
    let queue = queue.ok_or_else(missing)?;
    let end = request.end_offset.min(queue.max());
    let entries = queue.read(offset, MAX_ENTRIES).map_err(unreadable)?;
    // This is read second, because the queue may be trimmed at any time.
    let first = queue.min();
    if offset >= first {
        return read_records(shared, request, &entries, end);
    }
    // The messages before the first one have expired, unless the bucket or a third member has them.
    let cold = store.state.cold_queue(topic, request.queue_id);
    let cold = cold.filter(|cold| cold.end > offset);
    let next_offset = cold.map_or(first, |cold| cold.first.min(first)).min(end);
    if next_offset <= offset || lacks_messages(shared) {
        return Err(missing());
    }
    Ok(pb::ReadQueueResponse {
        records: Vec::new(),
        next_offset,
    })
}

fn read_records(
    shared: &Shared,
    request: &pb::ReadQueueRequest,
    entries: &[QueueEntry],
    end: i64,
) -> Result<pb::ReadQueueResponse, Status> {
    let entries = &entries[..entries.partition_point(|entry| entry.queue_offset < end)];
    let (mut records, mut bytes, mut window) = (Vec::new(), 0, LogWindow::default());
    let mut next_offset = request.offset;
    for (nth, entry) in entries.iter().enumerate() {
        if entry.queue_offset < next_offset {
            // This is another offset of the batch before it.
            continue;
        }
        let places = entries[nth..].iter();
        let places = places.map(|entry| (entry.physical_offset as u64, entry.size));
        let record = match shared.store.log.read_first(places, &mut window) {
            Ok(record) => record,
            // The messages before the damage are good.
            Err(_) if !records.is_empty() => break,
            Err(error) => return Err(unreadable(error)),
        };
        // A consume queue has no checksums.
        let offsets = StoredRecord::parse(&record).map(|record| record.queue_offsets());
        let offsets = offsets.ok().filter(|own| own.contains(&entry.queue_offset));
        let offsets = offsets.ok_or_else(|| unreadable("the consume queue is damaged"))?;
        (next_offset, bytes) = (offsets.end, bytes + record.len());
        records.push(record);
        if bytes >= MAX_BYTES {
            break;
        }
    }
    Ok(pb::ReadQueueResponse {
        next_offset: if entries.is_empty() { end } else { next_offset },
        records,
    })
}
