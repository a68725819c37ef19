//! Decides where consumers continue after a recent jump of queue offsets.
//!
//! A consumer moves past a message when the set has stored its retry. If a recovery has lost that retry, the consumer's own offset
//! would skip the message. The stored offset cannot, because each commit follows its retries in the log. So the leader sends such a
//! consumer back to the stored offset, and ignores its commits until it is there.
//!
//! The log has no record of this. A new leader or connection repeats it while the group is before the jump, which only causes duplicates.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_remoting::body::{ConsumeType, MessageModel};

use crate::clients::Clients;
use crate::names::{is_retry_topic, retry_topic};
use crate::set::BrokerSet;

/// The leader tracks so many queues of groups. It trusts the offsets in further ones.
const MAX_QUEUES: usize = 1_000_000;
/// A response may be lost, and an application that keeps its own offsets may never follow one.
const MAX_REDIRECTS: u8 = 3;
/// The leader remembers so many connections for a queue, the newest ones.
const MAX_TRUSTED: usize = 8;

/// Group, topic and queue.
type Queue<'a> = (&'a str, &'a str, i32);
/// Group, topic, queue, and the end of the jump.
type Key = (String, String, i32, i64);

#[derive(Clone, Default)]
struct Progress {
    /// These connections have their offsets from this log. The first member that finds the new set takes all queues for a while,
    /// and the others arrive later with their old offsets.
    trusted: Vec<SocketAddr>,
    /// A commit was ignored, so a consumer runs, even if its heartbeat has not arrived.
    has_committed: bool,
    /// The first pulls of consumers of an unknown kind. They may pass the jump before a heartbeat or commit shows that they retry.
    undecided: Vec<(SocketAddr, i64)>,
    /// The end of the queue when a consumer learned that its group has no offset.
    end_at_start: Option<i64>,
    redirects: u8,
}

impl Progress {
    fn undecided_pull(&self, consumer: SocketAddr) -> Option<i64> {
        let (_, offset) = self.undecided.iter().find(|(addr, _)| *addr == consumer)?;
        Some(*offset)
    }
}

/// Tracks the consumers of groups that have not passed a recent jump.
pub struct AfterJump {
    set: Arc<BrokerSet>,
    clients: Arc<Clients>,
    queues: Mutex<HashMap<Key, Progress>>,
}

impl AfterJump {
    pub(super) fn new(set: Arc<BrokerSet>, clients: Arc<Clients>) -> Self {
        let queues = Mutex::default();
        Self {
            set,
            clients,
            queues,
        }
    }

    pub(super) fn clear(&self) {
        *self.queues.lock() = HashMap::new();
    }

    /// Returns the end of the last recent jump and the group's offset, unless the group has passed that jump.
    fn jump_ahead(&self, (group, topic, id): Queue<'_>) -> Option<(i64, Option<i64>)> {
        let jump = self.set.recent_jumps(topic, id).pop()?;
        let stored = self.set.state().offset(group, topic, id);
        (stored < Some(jump)).then_some((jump, stored))
    }

    fn update<T>(
        &self,
        (group, topic, id): Queue<'_>,
        jump: i64,
        work: impl FnOnce(&mut Progress) -> T,
    ) -> Option<T> {
        let key = (group.to_owned(), topic.to_owned(), id, jump);
        let mut queues = self.queues.lock();
        let has_room = queues.len() < MAX_QUEUES || queues.contains_key(&key);
        has_room.then(|| work(queues.entry(key).or_default()))
    }

    /// Whether the group consumes retries. It is `None` if the group has sent no heartbeat, and the log shows no earlier one.
    fn has_retries(&self, group: &str, stored: Option<i64>) -> Option<bool> {
        let (state, retries) = (self.set.state(), retry_topic(group));
        match self.clients.consumes_as(group) {
            Some((MessageModel::Broadcasting, _)) => Some(false),
            Some((_, ConsumeType::Actively)) => Some(state.offset(group, &retries, 0).is_some()),
            Some(_) => Some(true),
            None => stored.and(state.topic(&retries)).map(|_| true),
        }
    }

    /// Returns the group's position in this log, if messages lie between it and a consumer's present or first offset before the jump.
    fn skipped_from(
        &self,
        (_, topic, id): Queue<'_>,
        (jump, stored): (i64, Option<i64>),
        offset: i64,
        first_pull: Option<i64>,
    ) -> Option<i64> {
        let from = stored.unwrap_or(0).max(self.set.queue_range(topic, id).0);
        let skips = |offset: i64| {
            (from..jump).contains(&offset) && self.set.count_messages(topic, id, from..offset) > 0
        };
        (skips(offset) || offset >= jump && first_pull.is_some_and(skips)).then_some(from)
    }

    /// Whether a commit may rest on lost retries. Consumers commit `oneway`, and tools do not.
    pub fn ignores_commit(
        &self,
        queue: Queue<'_>,
        offset: i64,
        from: Option<SocketAddr>,
        oneway: bool,
    ) -> bool {
        let Some(ahead @ (jump, stored)) = self.jump_ahead(queue) else {
            return false;
        };
        let ignore = |progress: &mut Progress| {
            progress.has_committed = true;
            from.is_none_or(|from| !progress.trusted.contains(&from))
        };
        let first_pull = self.update(queue, jump, |progress| progress.undecided_pull(from?));
        self.skipped_from(queue, ahead, offset, first_pull.flatten())
            .is_some()
            && self.has_retries(queue.0, stored).unwrap_or(oneway)
            && self.update(queue, jump, ignore) == Some(true)
    }

    /// Notes that a consumer now chooses its first offset by itself.
    pub fn note_start(&self, queue @ (_, topic, id): Queue<'_>) {
        if let Some((jump, _)) = self.jump_ahead(queue) {
            let end_at_start = Some(self.set.queue_range(topic, id).1);
            self.update(queue, jump, |progress| {
                *progress = Progress {
                    end_at_start,
                    undecided: std::mem::take(&mut progress.undecided),
                    ..Progress::default()
                };
            });
        }
    }

    /// Whether a follower must leave a pull to the leader, which may redirect it.
    pub(super) fn needs_leader(&self, queue: Queue<'_>) -> bool {
        self.jump_ahead(queue).is_some()
    }

    /// Returns the offset to which the leader sends a consumer that pulls at `offset`. If `starts_in_memory` returns `None`,
    /// nothing is decided, and the caller has to call again.
    pub(super) fn redirect(
        &self,
        queue @ (group, topic, id): Queue<'_>,
        offset: i64,
        (consumer, is_lite): (SocketAddr, bool),
        starts_in_memory: impl FnOnce() -> Option<bool>,
    ) -> Option<i64> {
        let ahead @ (jump, stored) = self.jump_ahead(queue)?;
        let known = self.update(queue, jump, |progress| progress.clone())?;
        if known.trusted.contains(&consumer) || self.set.is_foreign_offset(topic, id, offset) {
            return None;
        }
        let target = if let Some(end) = known.end_at_start
            && known.undecided_pull(consumer).is_none()
        {
            // The heartbeat of Java's lite pull consumer always says that it starts at the end. Only its first pull shows that.
            let is_pull_consumer = matches!(
                self.clients.consumes_as(group),
                Some((_, ConsumeType::Actively))
            );
            let start = self.set.start_after_recent_jump(topic, id);
            start.filter(|start| {
                is_pull_consumer && stored.is_none() && offset >= end && offset > *start
            })
        } else if !is_lite
            && let Some(from) =
                self.skipped_from(queue, ahead, offset, known.undecided_pull(consumer))
        {
            // While the kind of the consumer is unknown, it is neither sent back nor trusted.
            let has_retries = self.has_retries(group, stored);
            let Some(has_retries) = has_retries.or(known.has_committed.then_some(true)) else {
                self.update(queue, jump, |progress| {
                    if progress.undecided_pull(consumer).is_none() {
                        progress.undecided.insert(0, (consumer, offset));
                        progress.undecided.truncate(MAX_TRUSTED);
                    }
                });
                return None;
            };
            // A group whose first commit was lost returns to where it would start now.
            let has_begun_at_end = stored.is_none()
                && !is_retry_topic(topic)
                && self.clients.starts_at_end(group) == Some(true)
                && !starts_in_memory()?;
            (has_retries && !has_begun_at_end).then_some(from)
        } else {
            None
        };
        let target = target.filter(|_| known.redirects < MAX_REDIRECTS);
        self.update(queue, jump, |progress| match target {
            Some(_) => progress.redirects = known.redirects + 1,
            None => {
                progress.trusted.insert(0, consumer);
                progress.trusted.truncate(MAX_TRUSTED);
                (progress.end_at_start, progress.redirects) = (None, 0);
                progress.undecided.retain(|(addr, _)| *addr != consumer);
            }
        });
        target
    }
}
