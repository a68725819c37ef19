//! Pops of messages that are in the bucket or at another member. A round takes what the cache has, and the group is woken when a
//! missing block arrives.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_remoting::ByteStr;
use raftmq_tiered::read::{ColdMessages, Fetch};

use super::Pops;
use crate::set::read::expiring::{self, Location};
use crate::set::read::member_reads::{MemberMessages, MemberRead};
use crate::task::boxed;

/// Cold queues of a topic that a group reads at a time. A pop takes a small part of a block, so reading hundreds of queues in
/// random order would push each block out of the cache before most of it is delivered.
const MAX_ACTIVE_QUEUES: usize = 16;
/// After this time a queue gives its place to another one.
const TURN: Duration = Duration::from_secs(10);
/// Groups whose active queues are remembered.
const MAX_GROUPS: usize = 1_024;
/// Fetches whose end wakes pops. Other pops find their block with the periodic check.
const MAX_WATCHED: usize = 1_024;

/// A topic and a queue of it.
type Queue = (String, i32);
/// Queues with the start of their turn.
type ActiveQueues = Vec<(i32, Instant)>;

/// See the module's text.
#[derive(Default)]
pub struct ColdPops {
    /// By group and topic.
    active: Mutex<HashMap<(String, String), ActiveQueues>>,
    /// With the offset that is being fetched.
    watched: Mutex<HashSet<(Queue, i64)>>,
}

impl Pops {
    /// Whether a group may read this cold queue now.
    pub(super) fn has_turn(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        let is_running = |began: &Instant| began.elapsed() < TURN;
        let key = (group.to_owned(), topic.to_owned());
        let mut all = self.cold.active.lock();
        if all.len() >= MAX_GROUPS && !all.contains_key(&key) {
            all.retain(|_, queues| queues.iter().any(|(_, began)| is_running(began)));
            if all.len() >= MAX_GROUPS {
                return true;
            }
        }
        let queues = all.entry(key).or_default();
        queues.retain(|(_, began)| is_running(began));
        if queues.iter().any(|(active, _)| *active == queue_id) {
            return true;
        }
        let has_room = queues.len() < MAX_ACTIVE_QUEUES;
        queues.extend(has_room.then(|| (queue_id, Instant::now())));
        has_room
    }

    /// Frees the places of queues whose cold messages the group has popped.
    pub(super) fn end_turns(&self, group: &str, topic: &str) {
        let is_cold = |queue_id| {
            let offset = self.set.state().offset(group, topic, queue_id);
            offset.is_none_or(|offset| {
                expiring::locate(&self.set, topic, queue_id, offset) != Location::Local
            })
        };
        let key = (group.to_owned(), topic.to_owned());
        if let Some(queues) = self.cold.active.lock().get_mut(&key) {
            queues.retain(|(queue_id, _)| is_cold(*queue_id));
        }
    }

    /// The cached messages from an offset on, as [`raftmq_tiered::read::ColdReader::try_read_queue`] returns them. The outer None:
    /// they are being fetched, or this process has no bucket.
    pub(super) fn try_read(
        self: &Arc<Self>,
        topic: &str,
        queue_id: i32,
        offset: i64,
    ) -> Option<Option<ColdMessages>> {
        let read = self
            .set
            .cold()
            .ok()?
            .try_read_queue(topic, queue_id, offset);
        let place = || ((topic.to_owned(), queue_id), offset);
        let watch = |fetch: Fetch| self.wake_after(place(), fetch.map(|_| true).boxed());
        read.map_err(watch).ok()
    }

    /// The messages from an offset on that another member has sent. None: they are being read, or cannot be read now.
    pub(super) fn try_read_from_member(
        self: &Arc<Self>,
        topic: &str,
        queue_id: i32,
        offset: i64,
    ) -> Option<MemberMessages> {
        let read = self.set.try_read_from_member(topic, queue_id, offset);
        let place = || ((topic.to_owned(), queue_id), offset);
        let watch = |read: MemberRead| self.wake_after(place(), read.map(|m| m.is_some()).boxed());
        read.map_err(watch).ok()
    }

    /// Wakes the topic's groups if `fetch` ends with true. A read that fails at once must not start the next round.
    fn wake_after(self: &Arc<Self>, place: (Queue, i64), fetch: BoxFuture<'static, bool>) {
        let mut watched = self.cold.watched.lock();
        if watched.len() >= MAX_WATCHED || !watched.insert(place.clone()) {
            return;
        }
        drop(watched);
        let pops = self.clone();
        self.set.runtime.spawn(boxed(async move {
            let wakes = fetch.await;
            pops.cold.watched.lock().remove(&place);
            let ((topic, _), _) = place;
            if wakes {
                pops.waiting.wake_topic(&ByteStr::from(topic));
            }
        }));
    }
}
