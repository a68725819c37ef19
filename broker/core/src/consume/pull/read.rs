//! Reading a queue for a pull.
//!
//! Records are sent as they lie in the log, one slice each. Those that may have to come from disk are read by
//! [`crate::set::read::cold_reads`].

use std::time::Instant;

use raftmq_remoting::slices::Slices;
use raftmq_store::StoreError;

use super::Pulls;
use super::request::{CheckedPull, PullStatus, QueuePosition};
use crate::consume::replica_choice::{is_first_offset, is_whole_queue};
use crate::set::read::entries::Entries;
use crate::set::read::expiring::{self, Location};
use crate::set::read::scan::{Interruption, MAX_FILTERED_ENTRIES, Scan};

/// How a read of the queue ended.
pub enum ReadOutcome {
    Found {
        parts: Slices,
        /// A batch counts as many as are in it.
        messages: i64,
        position: QueuePosition,
        /// Where the last message lies in the log.
        last_position: i64,
    },
    Nothing {
        status: PullStatus,
        name: &'static str,
        position: QueuePosition,
    },
    /// A record may have to come from disk.
    OnDisk,
    /// The offset lies in the tiered store.
    InBucket,
    /// Another member may have the message.
    AtMember,
}

impl ReadOutcome {
    pub(super) fn found(scan: Scan<'_>, position: QueuePosition) -> Self {
        Self::Found {
            parts: scan.records,
            messages: scan.messages,
            position,
            last_position: scan.last_position,
        }
    }
}

/// Where a read may take records from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    Memory,
    Disk,
}

impl Pulls {
    /// Reads from disk, too. When the messages have left the log meanwhile the outcome says so, whether or not the queue's bounds have
    /// followed already.
    pub(super) fn read_disk(&self, pull: &CheckedPull) -> Result<ReadOutcome, StoreError> {
        let set = &self.set;
        let local_first = match self.read_from(pull, ReadFrom::Disk) {
            Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => {
                expiring::first_stored(set, &pull.topic, pull.queue_id)?
            }
            other => return other,
        };
        if pull.offset >= local_first {
            return match self.read_from(pull, ReadFrom::Disk) {
                // The log has been trimmed once more.
                Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => {
                    Ok(self.retry_at(pull, pull.offset))
                }
                other => other,
            };
        }
        let (_, max) = set.local_queue_range(&pull.topic, pull.queue_id);
        let first = (set.replica).first_offset(&pull.topic, pull.queue_id, local_first);
        let not_local = self.not_local(pull, (first, local_first), max.max(first));
        Ok(not_local.unwrap_or_else(|| self.retry_at(pull, pull.offset)))
    }

    /// Returns the outcome for an offset that the local log must not answer for.
    fn not_local(
        &self,
        pull: &CheckedPull,
        (min, local_first): (i64, i64),
        max: i64,
    ) -> Option<ReadOutcome> {
        let offset = pull.offset;
        let (status, name) = match expiring::locate_between(&self.set, offset, min, local_first) {
            Location::Local => return None,
            Location::Bucket => return Some(ReadOutcome::InBucket),
            Location::Member => return Some(ReadOutcome::AtMember),
            // Nothing has expired. After PULL_OFFSET_MOVED a Java consumer would leave the queue alone for up to 30 s.
            Location::Expired if offset >= 0 && is_whole_queue(&self.set, &pull.topic, min) => {
                (PullStatus::Retry, "NO_MATCHED_MESSAGE")
            }
            Location::Expired => (PullStatus::Moved, "OFFSET_TOO_SMALL"),
        };
        let next = min;
        Some(ReadOutcome::Nothing {
            status,
            name,
            position: QueuePosition { next, min, max },
        })
    }

    /// Returns the outcome that lets the consumer ask for `next` at once.
    pub(super) fn retry_at(&self, pull: &CheckedPull, next: i64) -> ReadOutcome {
        ReadOutcome::Nothing {
            status: PullStatus::Retry,
            name: match next > pull.offset {
                true => "NO_MATCHED_MESSAGE",
                false => "PULL_RETRY_IMMEDIATELY",
            },
            position: self.position(pull, next),
        }
    }

    pub(super) fn read_from(
        &self,
        pull: &CheckedPull,
        from: ReadFrom,
    ) -> Result<ReadOutcome, StoreError> {
        let began = Instant::now();
        let outcome = self.read_queue(pull, from);
        if let Ok(ReadOutcome::Found {
            parts, messages, ..
        }) = &outcome
        {
            let (stats, took) = (&self.set.stats, began.elapsed());
            let bytes = parts.iter().map(|part| part.len() as u64).sum();
            let (queue, count) = ((&*pull.topic, pull.queue_id), (*messages as u64, bytes));
            stats.items.read(queue, &pull.group, count, took);
            stats.get_latency.took(took);
        }
        outcome
    }

    fn read_queue(&self, pull: &CheckedPull, from: ReadFrom) -> Result<ReadOutcome, StoreError> {
        let set = &self.set;
        let offset = pull.offset;
        let (local_first, max) = set.local_queue_range(&pull.topic, pull.queue_id);
        let min = (set.replica).first_offset(&pull.topic, pull.queue_id, local_first);
        let nothing = |status, name, next| {
            Ok(ReadOutcome::Nothing {
                status,
                name,
                position: QueuePosition { next, min, max },
            })
        };
        if max == 0 {
            let status = match offset {
                0 => PullStatus::NotFound,
                _ => PullStatus::Moved,
            };
            return nothing(status, "NO_MESSAGE_IN_QUEUE", 0);
        }
        // A stopped broadcasting consumer keeps the offsets of a deleted topic in a file.
        let is_of_deleted = offset > max
            && is_first_offset(min)
            && set.state().topic_deletion(&pull.topic).is_some();
        // Push and lite pull consumers let their pulls wait, and get beyond the end only with an offset from an earlier disk.
        let is_of_wiped = offset > max && min == 0 && pull.suspend.is_some();
        if is_of_deleted || is_of_wiped || set.is_foreign_offset(&pull.topic, pull.queue_id, offset)
        {
            // The group's last commit counts if it can be from this log. Without one, nothing is known.
            let committed = set.state().offset(&pull.group, &pull.topic, pull.queue_id);
            let is_own =
                |at: &i64| *at <= max && !set.is_foreign_offset(&pull.topic, pull.queue_id, *at);
            let next = committed.filter(is_own).unwrap_or(min);
            return nothing(PullStatus::Moved, "OFFSET_OVERFLOW_BADLY", next);
        }
        if let Some(outcome) = self.not_local(pull, (min, local_first), max) {
            return Ok(outcome);
        }
        if offset == max {
            return nothing(PullStatus::NotFound, "OFFSET_OVERFLOW_ONE", offset);
        }
        if offset > max {
            return nothing(PullStatus::Moved, "OFFSET_OVERFLOW_BADLY", max);
        }

        let config = set.config();
        let wanted = pull.count.max(1) as usize;
        let examined = if pull.filter.wants_all() {
            wanted.min(config.max_count_memory.max(config.max_count_disk))
        } else {
            MAX_FILTERED_ENTRIES
        };
        let entries = match set.cached_entries(&pull.topic, pull.queue_id, offset, examined) {
            Some(entries) => entries,
            None if from == ReadFrom::Memory => return Ok(ReadOutcome::OnDisk),
            None => set.queue_entries(&pull.topic, pull.queue_id, offset, examined)?,
        };
        let entries = match entries {
            Entries::Local(entries) => entries,
            Entries::InBucket => return Ok(ReadOutcome::InBucket),
            Entries::AtMember => return Ok(ReadOutcome::AtMember),
        };
        let Some(first) = entries.first() else {
            return match set.replica.skip_gap(&pull.topic, pull.queue_id, offset) {
                next if next > offset => nothing(PullStatus::Retry, "NO_MATCHED_MESSAGE", next),
                _ => nothing(PullStatus::NotFound, "OFFSET_FOUND_NULL", offset),
            };
        };
        let is_far = from == ReadFrom::Disk && self.replicas.is_far_behind(first.physical_offset);
        let (count_limit, bytes_limit) = match is_far {
            true => (config.max_count_disk, config.max_bytes_disk),
            false => (config.max_count_memory, config.max_bytes_memory),
        };
        let mut scan = Scan::new(&pull.filter, offset, count_limit.min(wanted), bytes_limit);
        let queue = (&*pull.topic, pull.queue_id);
        match scan.read_log(set, queue, &entries, from == ReadFrom::Disk) {
            Ok(()) => {}
            Err(Interruption::OnDisk) => return Ok(ReadOutcome::OnDisk),
            // The messages before the damage are good.
            Err(Interruption::Failed(StoreError::Corrupt { .. })) if !scan.records.is_empty() => {}
            Err(Interruption::Failed(error)) => return Err(error),
        }
        let next = scan.next;
        match scan.records.is_empty() {
            true => nothing(PullStatus::Retry, "NO_MATCHED_MESSAGE", next),
            false => Ok(ReadOutcome::found(scan, QueuePosition { next, min, max })),
        }
    }
}
