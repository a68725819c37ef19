//! Counts the messages that a broadcasting member has missed when it returns after its position has expired ([`super::members`]).
//!
//! The log has only the time of the expiry. The leader that removed the member remembers its position. Any other leader
//! counts the messages since the member has left, without the backlog that it had then.

use std::collections::{HashMap, HashSet};

use raftmq_raft::Boundary;
use raftmq_remoting::offset_jump::count_at_least;
use raftmq_store::OffsetCommit;
use raftmq_store::group_member::group_of;

use super::Pops;
use crate::set::read::expiring;
use crate::set::{BrokerSet, broadcast, group_starts};

#[derive(Default)]
struct ExpiredMember {
    /// Its offsets, each with the number of its messages in flight. None: another leader has removed it.
    position: Option<Vec<(OffsetCommit, usize)>>,
    /// Concurrent requests start a member more than once.
    counted_topics: HashSet<String>,
}

/// By name. It follows the stored times of expiry, which [`group_starts`] bounds.
#[derive(Default)]
pub(super) struct ExpiredMembers(HashMap<String, ExpiredMember>);

impl ExpiredMembers {
    /// Notes the position of a member that is about to be removed.
    pub fn remember(&mut self, set: &BrokerSet, name: &str) {
        let with_flight = |one: OffsetCommit| {
            let popped = set.state().popped();
            let in_flight = popped.in_flight(name, &one.topic, one.queue_id);
            (one, in_flight)
        };
        let position = Vec::from_iter(set.state().offsets_of(name).into_iter().map(with_flight));
        // A repeated removal may find no offsets any more.
        if !position.is_empty() || !self.0.contains_key(name) {
            let member = ExpiredMember {
                position: Some(position),
                counted_topics: HashSet::new(),
            };
            self.0.insert(name.to_owned(), member);
        }
    }

    pub fn forget_old(&mut self, set: &BrokerSet) {
        (self.0).retain(|name, _| group_starts::expiry_ms(set, name).is_some());
    }
}

impl Pops {
    /// Reports what a member has missed before `starts`, its first offsets in a topic, if it has expired before.
    pub(super) async fn report_return(&self, name: &str, topic: &str, starts: &[(i32, i64)]) {
        let (set, group) = (&self.set, group_of(name));
        // After a time without broadcasting, a member continues from its group's offsets.
        let changed_ms = group_starts::change_to_broadcast_ms(set, group);
        let expired_ms = group_starts::expiry_ms(set, name).filter(|ms| Some(*ms) > changed_ms);
        let Some(expired_ms) = expired_ms else {
            return;
        };
        let position = self.with_expired_members(|all| {
            let member = all.0.entry(name.to_owned()).or_default();
            let is_first = member.counted_topics.insert(topic.to_owned());
            is_first.then(|| member.position.clone())
        });
        let Some(position) = position.flatten() else {
            return;
        };
        let expiry = broadcast::expiry(set.state().group(group).as_deref());
        let left_ms = expired_ms - expiry.as_millis() as i64;
        let mut messages = 0;
        for &(queue_id, start) in starts {
            let before = match &position {
                Some(position) => (position.iter())
                    .find(|(one, _)| one.topic == topic && one.queue_id == queue_id)
                    .map(|(one, in_flight)| (one.offset, *in_flight as i64)),
                None => expiring::search_offset(set, topic, queue_id, left_ms, Boundary::Lower)
                    .await
                    .ok()
                    .map(|offset| (offset, 0)),
            };
            if let Some((next, in_flight)) = before.filter(|(next, _)| *next <= start) {
                let first = set.queue_range(topic, queue_id).0.clamp(next, start);
                let deleted = count_at_least(next..first);
                messages += in_flight + deleted + set.count_messages(topic, queue_id, first..start);
            }
        }
        if messages > 0 {
            let mut clients = self.clients.client_ids(group).into_iter();
            let client = clients.find(|id| broadcast::member_name(group, id) == name);
            tracing::warn!(
                group,
                topic,
                client,
                messages,
                is_estimate = position.is_none(),
                "a broadcasting member has returned after its expiry, and has missed messages"
            );
            self.count_missed(group, topic, messages);
        }
    }
}
