//! Reading the recent messages from the log after a start. It goes backwards from the last applied entry, because the
//! newest messages are the ones that clients send again.

use parking_lot::MutexGuard;
use raftmq_remoting::message::StoredRecord;

use super::{Content, RecentSends};
use crate::command::{Command, DecodedCommand};
use crate::commitlog::CommitLog;
use crate::commitlog::format::{EntryKind, Record, records};
use crate::commitlog::marks::Mark;
use crate::commitlog::tail::RawEntry;

/// Bytes of the log that one step reads, about.
const STEP_BYTES: u64 = 4 << 20;
/// Sends to topics with a window wait until so much is read. After that they are compared with what is known so far.
const AWAITED_BYTES: u64 = 256 << 20;
/// No more is read, however long the window is.
const MAX_READ_BYTES: u64 = 4 << 30;

/// How far the log is read.
#[derive(Default)]
pub(super) struct Fill {
    /// Counts restarts. A step that began before one is discarded.
    epoch: u64,
    is_running: bool,
    /// Index and position of the oldest entry that is read or was applied since the start. `None`: before the first step.
    reached: Option<(u64, u64)>,
    read_bytes: u64,
    /// Messages up to this store time may be unread.
    unread_ms: i64,
}

impl Fill {
    pub fn restart(&mut self, is_needed: bool) {
        *self = Self {
            epoch: self.epoch + 1,
            is_running: is_needed,
            unread_ms: if is_needed { i64::MAX } else { 0 },
            ..Self::default()
        };
    }

    pub fn delays_sends(&self) -> bool {
        self.is_running && self.read_bytes < AWAITED_BYTES
    }

    /// Every deletion of a topic from this position on is known.
    pub fn position(&self) -> u64 {
        self.reached.map_or(u64::MAX, |(_, position)| position)
    }

    pub fn unread_ms(&self) -> i64 {
        self.unread_ms
    }

    fn end(&mut self, unread_ms: i64) {
        self.is_running = false;
        self.unread_ms = self.unread_ms.min(unread_ms);
    }
}

impl RecentSends {
    /// Whether [`Self::fill_some`] has work.
    pub fn is_filling(&self) -> bool {
        self.content.lock().fill.is_running
    }

    /// Whether sends should wait for [`Self::fill_some`].
    pub fn delays_sends(&self) -> bool {
        self.content.lock().fill.delays_sends()
    }

    /// Reads the next part of the log. `applied` gives the last applied entry. Reads files: not for async threads.
    pub fn fill_some(&self, log: &CommitLog, applied: impl FnOnce() -> Option<Mark>, now_ms: i64) {
        let (epoch, reached) = {
            let fill = &self.content.lock().fill;
            (fill.epoch, fill.reached)
        };
        let after_applied = || applied().map_or((0, 0), |last| (last.index + 1, last.position));
        let (mut next, position) = reached.unwrap_or_else(after_applied);
        let from = log.index_at(position.saturating_sub(STEP_BYTES));
        let entries = log.read_entries(from.min(next.saturating_sub(1)), next, usize::MAX);
        let entries = entries.unwrap_or_else(|error| {
            tracing::warn!(%error, position, "earlier messages cannot be read: their repeats are stored");
            Vec::new()
        });
        let current = || Some(self.content.lock()).filter(|content| content.fill.epoch == epoch);
        if entries
            .last()
            .is_none_or(|last| last.header.index + 1 != next)
        {
            if let Some(mut content) = current() {
                content.fill.reached = Some((next, position));
                content.fill.end(if position == 0 { 0 } else { now_ms });
            }
            return;
        }
        for entry in entries.iter().rev() {
            let Some(mut content) = current().filter(|content| content.fill.is_running) else {
                return;
            };
            next = entry.header.index;
            content.read_entry(entry, now_ms);
            content.fill.reached = Some((next, entry.header.position));
            // After an ordinary unlock this loop would get the lock again, and apply would wait for the whole step.
            MutexGuard::unlock_fair(content);
        }
    }
}

impl Content {
    fn read_entry(&mut self, entry: &RawEntry, now_ms: i64) {
        self.fill.read_bytes += entry.bytes.len() as u64;
        if self.fill.read_bytes >= MAX_READ_BYTES {
            self.fill.end(now_ms);
        }
        if entry.header.kind != EntryKind::Normal {
            return;
        }
        let oldest_ms = now_ms - self.longest_window_ms();
        let all: Vec<Record<'_>> = records(&entry.bytes).flatten().collect();
        for record in all.into_iter().rev() {
            match record {
                Record::Command(bytes) => {
                    if let DecodedCommand::Known(Command::DeleteTopic { topic, .. }) =
                        Command::read(bytes)
                        && let Some(topic) = self.topics.get_mut(&topic)
                    {
                        topic.since.get_or_insert(entry.end());
                    }
                }
                Record::Message { at, bytes } if self.fill.is_running => {
                    if let Ok(message) = StoredRecord::parse(bytes) {
                        self.read_message(&message, entry.header.position + at as u64, oldest_ms);
                    }
                }
                Record::Message { .. } => {}
            }
        }
    }

    fn read_message(&mut self, message: &StoredRecord<'_>, position: u64, oldest_ms: i64) {
        let stored_ms = message.store_timestamp();
        self.fill.unread_ms = stored_ms;
        let is_full = |content: &mut Self| {
            let hash = content.hash_of(message);
            hash.is_some_and(|hash| !content.table.insert_oldest(hash, position, stored_ms))
        };
        if stored_ms < oldest_ms || is_full(self) {
            self.fill.end(stored_ms);
        }
    }
}
