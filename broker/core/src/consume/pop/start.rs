//! The first offsets of a group that starts at the end of a topic. It gets all messages since its first request to any set
//! ([`crate::set::group_starts`]).
//!
//! All queues start in one entry. A pop stops reading when it is full, so some queues would otherwise start later.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use futures_util::future::{BoxFuture, join_all};
use raftmq_raft::Boundary;
use raftmq_remoting::offset_jump;
use raftmq_store::group_member::{group_of, is_member};
use raftmq_store::pops::{InFlight, Pop};
use raftmq_store::{Command, version};

use super::{Pops, pop_id};
use crate::consume::check::{ConsumerCheck, ReadKind};
use crate::failure::Failure;
use crate::names::RETRY_PREFIX;
use crate::set::read::expiring;
use crate::set::{BrokerSet, broadcast, group_starts};

/// A start that another replica reports is made earlier by so much. A message gets its store time before its acknowledgement.
const COMMIT_MARGIN_MS: i64 = 20;

/// For so long after a change to broadcasting, a new member may be an earlier consumer that has reconnected.
const RECONNECT_MS: i64 = 60_000;

/// The starts of running consumers in one round of upkeep.
const MAX_STARTS: usize = 256;

/// Queries the other replicas of the cluster for the age of a group in a topic, in ms.
pub(crate) type AgeQuery =
    Box<dyn Fn(String, String) -> BoxFuture<'static, Option<i64>> + Send + Sync>;

/// The start that this replica would choose by itself.
pub(super) struct OwnStart {
    group: String,
    topic: String,
    at_ms: i64,
    /// The queues without an offset, each with its first one unless the group gets the whole queue.
    offsets: Vec<(i32, i64)>,
}

impl Pops {
    /// Says, once, how to query the other replicas for the age of a group in a topic.
    pub(crate) fn query_ages_with(&self, query: AgeQuery) {
        let _ = self.age_query.set(query);
    }

    /// Starts a group whose consumer has subscribed to a topic. After a failure, its first pop does that.
    pub async fn start_subscriber(&self, group: &str, topic: &str, consumer: SocketAddr) {
        let check = ConsumerCheck {
            set: &self.set,
            kind: ReadKind::Pop,
            group: group_of(group),
            topic,
            queue_id: -1,
            consumer,
        };
        // A set that follows another broker gets its offsets from there.
        let may_pop = self.set.state().set_version() >= version::POPS && !self.set.follows();
        if may_pop
            && check.broker().and(check.topic()).and(check.group()).is_ok()
            && self.admit(group).is_ok()
            && let Some(start) = self.own_start(group, topic)
            && let Err(failure) = self.start(start).await
        {
            tracing::debug!(group, topic, ?failure, "a group has not started yet");
        }
    }

    /// Starts the connected consumers of groups that have just begun to broadcast. A slow one may poll this set only after a
    /// reconnection, when it can no longer be told from a new one.
    pub(super) async fn start_running_members(&self) {
        let (set, state) = (&self.set, self.set.state());
        let mut starts = Vec::new();
        for group in group_starts::changed_to_broadcast_since(set, set.now_ms() - RECONNECT_MS) {
            let offsets = state.offsets_of(&group).into_iter();
            let mut topics = BTreeSet::from_iter(offsets.map(|one| one.topic));
            topics.retain(|topic| !topic.starts_with(RETRY_PREFIX));
            let clients = self.clients.members(&group);
            for client in clients.iter().filter(|client| client.protocol == "grpc") {
                let name = broadcast::member_name(&group, &client.client_id);
                let new = (topics.iter())
                    .filter(|topic| client.may_consume(topic))
                    .filter(|topic| state.offset(&name, topic, 0).is_none())
                    .map(|topic| (name.clone(), topic.clone(), client.remote));
                starts.extend(new.take(MAX_STARTS - starts.len()));
            }
        }
        let starts = starts.iter();
        join_all(starts.map(|(name, topic, addr)| self.start_subscriber(name, topic, *addr))).await;
    }

    /// None: the group has an offset in every queue.
    pub(super) fn own_start(&self, group: &str, topic: &str) -> Option<OwnStart> {
        let set = &self.set;
        let queues = set
            .state()
            .queues_without_offset(group, topic, set.read_queues(topic).end);
        if queues.is_empty() {
            return None;
        }
        // A group that has stopped broadcasting continues from its slowest member.
        let mut members = set.members_in(topic);
        members.retain(|name| group_of(name) == group);
        let first = |id| match (set.queue_range(topic, id), is_member(group)) {
            // RocketMQ's start at the last message, or at a young queue's first, would surprise a member at each deployment.
            ((_, max), true) => {
                let shared = self.first_unacknowledged(group_of(group), topic, id);
                let earlier = [
                    self.after_recovery(group, topic, id),
                    shared.filter(|_| self.precedes_broadcasting(group)),
                ];
                (id, earlier.into_iter().flatten().min().unwrap_or(max))
            }
            (range, false) => {
                let of_member = |name: &String| self.first_unacknowledged(name, topic, id);
                let at_end = self.offset_at_end(topic, id, range);
                (
                    id,
                    members.iter().filter_map(of_member).fold(at_end, i64::min),
                )
            }
        };
        Some(OwnStart {
            group: group.to_owned(),
            topic: topic.to_owned(),
            at_ms: set.now_ms() - set.group_age_ms(group, topic).unwrap_or(0),
            offsets: queues.into_iter().map(first).collect(),
        })
    }

    fn first_unacknowledged(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let state = self.set.state();
        let next = state.offset(group, topic, queue_id)?;
        let in_flight = state.popped().first(group, topic, queue_id);
        Some(in_flight.map_or(next, |first| first.min(next)))
    }

    /// Whether a member's client may have consumed with its group since before the change to broadcasting. It continues from the group's
    /// shared offsets, because its next request may come after further messages.
    fn precedes_broadcasting(&self, member: &str) -> bool {
        let (set, group) = (&self.set, group_of(member));
        let Some(changed_ms) = group_starts::change_to_broadcast_ms(set, group) else {
            return false;
        };
        let age_ms = set.now_ms() - changed_ms;
        let ids = self.clients.client_ids_older_than(group, age_ms);
        let is_older = (ids.iter()).any(|id| broadcast::member_name(group, id) == member);
        is_older || age_ms < RECONNECT_MS
    }

    /// Where a queue has continued after a recovery, if that is more recent than the expiry of a member's position. The set may
    /// have lost the position of a running member, which cannot be told from a new one.
    fn after_recovery(&self, member: &str, topic: &str, queue_id: i32) -> Option<i64> {
        let set = &self.set;
        let expiry = broadcast::expiry(set.state().group(group_of(member)).as_deref());
        let recent = offset_jump::target(0, set.now_ms() - expiry.as_millis() as i64);
        set.recent_jumps(topic, queue_id)
            .into_iter()
            .find(|start| *start >= recent)
    }

    async fn starts_in_memory(&self, topic: &str, queue_id: i32) -> Result<bool, Failure> {
        if !self.replicas.start_needs_disk(topic, queue_id) {
            return Ok(self.replicas.starts_in_memory(topic, queue_id));
        }
        let first = move |set: &BrokerSet, topic: &str| {
            Ok(set.local_entry(topic, queue_id, set.queue_range(topic, queue_id).0))
        };
        let first = expiring::from_disk(&self.set, topic, queue_id, first).await?;
        Ok(first.is_some_and(|entry| !self.replicas.is_far_behind(entry.physical_offset)))
    }

    /// Stores the first offsets. One that a reset or another pop has stored meanwhile stays.
    pub(super) async fn start(&self, mut start: OwnStart) -> Result<(), Failure> {
        let (set, group, topic) = (&self.set, &start.group, &start.topic);
        let term = set.replica.role().term;
        let skips = |(queue_id, offset): &(i32, i64)| *offset > set.queue_range(topic, *queue_id).0;
        for (queue_id, offset) in start.offsets.iter_mut().filter(|queue| skips(queue)) {
            if !is_member(group) && self.starts_in_memory(topic, *queue_id).await? {
                *offset = set.queue_range(topic, *queue_id).0;
            }
        }
        // The own offsets already include the messages that were not applied at `at_ms`.
        let mut since_ms = start.at_ms + 1;
        if start.offsets.iter().any(skips)
            && let Some(query) = self.age_query.get()
        {
            let now_ms = set.now_ms();
            if let Some(age_ms) = query(group.clone(), topic.clone()).await {
                since_ms = since_ms.min((now_ms - COMMIT_MARGIN_MS).saturating_sub(age_ms));
            }
        }
        if let Some(expired_ms) = group_starts::expiry_ms(set, group) {
            since_ms = since_ms.max(expired_ms);
        }
        for (queue_id, offset) in start.offsets.iter_mut().filter(|queue| skips(queue)) {
            let search = expiring::search_offset(set, topic, *queue_id, since_ms, Boundary::Lower);
            *offset = match search.await {
                Ok(found) => found.min(*offset),
                // Other members cannot be searched by time, and the group must not wait until the log is complete again.
                Err(_) if set.replica.lacks_messages() => set.queue_range(topic, *queue_id).0,
                Err(failure) => return Err(failure),
            };
        }
        let pops = start.offsets.iter().map(|&(queue_id, next)| Pop {
            id: pop_id(group, topic, queue_id, next, 0),
            from: -1,
            next,
            taken: InFlight::default(),
            again: None,
        });
        let mut commands = vec![Command::Pop {
            pops: pops.collect(),
        }];
        let is_new = set.state().offset(group, topic, 0).is_none();
        if is_new {
            commands.insert(0, group_starts::store(group, topic, start.at_ms));
        }
        let outcome = set.proposed(set.entry(term, Vec::new(), commands)).await;
        outcome.ok_or(Failure::NotMaster)??;
        if is_new && is_member(group) {
            self.report_return(group, topic, &start.offsets).await;
        }
        Ok(())
    }
}
