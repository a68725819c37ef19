//! Selects the messages of a queue for one response. Pulls and pops use the same rules for the log, the bucket and other members:
//! the filter, the limits for count and bytes, and whole batches.

use std::ops::Range;

use bytes::Bytes;
use raftmq_raft::LogWindow;
use raftmq_remoting::message::{StoredRecord, inner_batch};
use raftmq_remoting::slices::Slices;
use raftmq_store::StoreError;
use raftmq_store::consume_queue::QueueEntry;
use raftmq_store::pops::bit;
use raftmq_tiered::read::ColdMessage;

use crate::filter::MessageFilter;
use crate::set::BrokerSet;

/// Queue entries that one filtered scan examines, as in RocketMQ (16000 bytes of consume queue).
pub(crate) const MAX_FILTERED_ENTRIES: usize = 800;

/// Why a scan of the log ended early. The messages selected before are good.
pub(crate) enum Interruption {
    /// The next record may be on disk only, and the caller must not block.
    OnDisk,
    Failed(StoreError),
}

/// The limits of one response, and the messages selected so far. The first message or batch is selected whatever its size.
pub(crate) struct Scan<'a> {
    filter: &'a MessageFilter,
    /// The scan stops at a message that only one of these filters wants.
    reserved: &'a [MessageFilter],
    /// The scan counts the messages that it passes although one of these filters wants them.
    departed: &'a [MessageFilter],
    max_messages: i64,
    max_bytes: usize,
    is_pop: bool,
    /// The offset at which a pop begins.
    pop_start: Option<i64>,
    bytes: usize,
    pub records: Slices,
    /// The first offset of each record. Only a pop has them.
    pub offsets: Vec<i64>,
    /// A batch counts with all its messages.
    pub messages: i64,
    /// The offset at which the consumer continues.
    pub next: i64,
    /// The log position of the last record.
    pub last_position: i64,
    /// The index of the reserved filter for whose message the scan has stopped.
    pub stopped_for: Option<usize>,
    /// The number of passed messages that a departed filter wants.
    pub skipped: i64,
}

impl<'a> Scan<'a> {
    pub fn new(
        filter: &'a MessageFilter,
        from: i64,
        max_messages: usize,
        max_bytes: usize,
    ) -> Self {
        Self {
            filter,
            reserved: &[],
            departed: &[],
            max_messages: i64::try_from(max_messages).unwrap_or(i64::MAX),
            max_bytes,
            is_pop: false,
            pop_start: None,
            bytes: 0,
            records: Slices::default(),
            offsets: Vec::new(),
            messages: 0,
            next: from,
            last_position: 0,
            stopped_for: None,
            skipped: 0,
        }
    }

    /// Keeps the scan within the offsets that one pop can record. The pop begins at `start`, or else with the first selected message.
    pub fn for_pop(
        self,
        start: Option<i64>,
        reserved: &'a [MessageFilter],
        departed: &'a [MessageFilter],
    ) -> Self {
        Self {
            reserved,
            departed,
            is_pop: true,
            pop_start: start,
            ..self
        }
    }

    /// Selects from entries of the local log.
    pub fn read_log(
        &mut self,
        set: &BrokerSet,
        (topic, queue_id): (&str, i32),
        entries: &[QueueEntry],
        may_read_disk: bool,
    ) -> Result<(), Interruption> {
        let (filter, replica, mut window) = (self.filter, &set.replica, LogWindow::default());
        let max_records = self.max_messages as usize;
        self.records = Slices::with_capacity(entries.len().min(max_records));
        if self.is_pop {
            self.offsets.reserve(entries.len().min(max_records));
        }
        for (nth, entry) in entries.iter().enumerate() {
            let single = entry.queue_offset..entry.queue_offset + 1;
            if single.start < self.next {
                // Another offset of the batch before it.
                continue;
            }
            if !self.reaches(single.start) {
                break;
            }
            let code = entry.tags_code;
            let may_match = filter.may_match(code);
            let mut of_others = self.reserved.iter().chain(self.departed);
            if !may_match && !of_others.any(|one| one.may_match(code)) {
                self.next = single.end;
                continue;
            }
            if !self.has_room(1, entry.size as usize) {
                break;
            }
            if !may_read_disk && !replica.is_in_memory(entry, &mut window) {
                return Err(Interruption::OnDisk);
            }
            let others = entries[nth + 1..].iter();
            let others = others.filter(|entry| filter.may_match(entry.tags_code));
            let others = others.take(max_records.saturating_sub(self.records.len() + 1));
            // A round of pops serves a whole group, from all queues.
            if self.is_pop && may_read_disk {
                set.timed_window(entry, others.clone(), &mut window)
                    .map_err(Interruption::Failed)?;
            }
            let record =
                match replica.read_first_queued(topic, queue_id, entry, others, &mut window) {
                    Ok(record) => record,
                    // A pull has to tell its consumer that the offset has moved. The offset of a pop is the broker's own.
                    Err(StoreError::Expired { .. }) if self.is_pop => {
                        self.next = single.end;
                        continue;
                    }
                    Err(error) => return Err(Interruption::Failed(error)),
                };
            let offsets = inner_batch::queue_offsets(&record).unwrap_or(single);
            let is_wanted = may_match && filter.matches(&record);
            if !is_wanted {
                if !self.pass(offsets, |one| one.may_match(code) && one.matches(&record)) {
                    break;
                }
            } else if !self.add(record, offsets, entry.physical_offset, window.is_mapped()) {
                break;
            }
        }
        Ok(())
    }

    /// Selects from messages that came from the bucket or from another member.
    pub fn read_fetched(&mut self, messages: impl Iterator<Item = ColdMessage>) {
        let filter = self.filter;
        for message in messages.take(MAX_FILTERED_ENTRIES.max(self.max_messages as usize)) {
            let Ok(record) = StoredRecord::parse(&message.record) else {
                break;
            };
            if !self.reaches(message.offsets.start) {
                break;
            }
            let position = record.physical_offset();
            let wants = |one: &MessageFilter| {
                one.wants_all() || one.may_match(record.tags_code()) && one.matches(&message.record)
            };
            if !wants(filter) {
                if !self.pass(message.offsets.clone(), wants) {
                    break;
                }
            } else if !self.add(message.record, message.offsets, position, false) {
                break;
            }
        }
    }

    /// Passes a message that the consumer does not want. Returns false if it is reserved for another one.
    fn pass(&mut self, offsets: Range<i64>, wants: impl Fn(&MessageFilter) -> bool) -> bool {
        self.stopped_for = self.reserved.iter().position(&wants);
        if self.stopped_for.is_some() {
            return false;
        }
        if self.departed.iter().any(wants) {
            self.skipped += offsets.end - offsets.start;
        }
        self.next = offsets.end;
        true
    }

    fn reaches(&self, offset: i64) -> bool {
        self.pop_start
            .is_none_or(|start| bit(start, offset).is_some())
    }

    fn has_room(&self, messages: i64, bytes: usize) -> bool {
        self.records.is_empty()
            || self.messages + messages <= self.max_messages && self.bytes + bytes <= self.max_bytes
    }

    /// Selects a message or a whole batch. Returns false if the response has no room for it.
    fn add(&mut self, record: Bytes, offsets: Range<i64>, position: i64, is_mapped: bool) -> bool {
        let messages = offsets.end - offsets.start;
        if !self.has_room(messages, record.len()) {
            return false;
        }
        if self.is_pop {
            self.pop_start.get_or_insert(offsets.start);
            self.offsets.push(offsets.start);
        }
        self.messages += messages;
        self.bytes += record.len();
        (self.next, self.last_position) = (offsets.end, position);
        self.records.push(record, is_mapped);
        true
    }
}
