//! The retries that a group gives up when an administrator lets it skip to the end of a topic.
//!
//! The offsets of a group that pops are behind its unacknowledged messages already. Those are in flight or in a retry topic,
//! and would come back after the skip. A reset to a time may be meant to consume more, not less. So it gives up only messages that
//! block an ordered queue.

use std::time::Instant;

use raftmq_store::pops::PopAck;
use raftmq_store::{Command, OffsetCommit};
use tokio::sync::oneshot;

use crate::failure::Failure;
use crate::set::BrokerSet;
use crate::set::topics::retry_topics;

/// Pops or offsets in one proposal, which bounds an entry's size.
const MAX_IN_ENTRY: usize = 1_024;

/// The messages of a topic that a group has popped and not acknowledged.
pub(crate) struct SkippedRetries {
    in_flight: Vec<PopAck>,
    /// The ends of the retry queues that the group has not read to their end.
    ends: Vec<OffsetCommit>,
    /// How many messages these are.
    pub messages: i64,
    /// How many of them are in flight from the topic itself. The others are in a retry topic.
    pub in_topic: i64,
}

impl SkippedRetries {
    pub fn of(set: &BrokerSet, group: &str, topic: &str) -> Self {
        let state = set.state();
        let retries = retry_topics::existing(state, group, topic);
        let is_own = |of: &str, from: &str| {
            of == group && (from == topic || retries.iter().any(|one| one.topic_name == from))
        };
        let mut skipped = Self {
            in_flight: Vec::new(),
            ends: Vec::new(),
            messages: 0,
            in_topic: 0,
        };
        for (id, one) in state.popped().list(is_own, usize::MAX) {
            skipped.messages += one.count() as i64;
            if id.topic == topic {
                skipped.in_topic += one.count() as i64;
            }
            skipped.in_flight.push(PopAck { id, bits: one.bits });
        }
        let ends = retries.iter();
        for end in ends.flat_map(|retries| retry_topics::ends(set, group, retries)) {
            let first = set.queue_range(&end.topic, end.queue_id).0;
            let next = state.offset(group, &end.topic, end.queue_id).unwrap_or(0);
            if next < end.offset {
                let unread = next.max(first)..end.offset;
                skipped.messages += set.count_messages(&end.topic, end.queue_id, unread);
                skipped.ends.push(end);
            }
        }
        skipped
    }

    /// Gives them up. A message that comes back at this very moment is delivered once more.
    pub async fn commit(self, set: &BrokerSet, deadline: Instant) -> Result<(), Failure> {
        let offsets = self.ends.chunks(MAX_IN_ENTRY);
        let offsets = offsets.map(|some| Command::AssignOffsets {
            offsets: some.to_vec(),
            reset: false,
        });
        let acks = self.in_flight.chunks(MAX_IN_ENTRY);
        let acks = acks.map(|some| Command::PopAcked {
            acks: some.to_vec(),
        });
        let commands: Vec<Command> = offsets.chain(acks).collect();
        for command in commands {
            let (done, outcome) = oneshot::channel();
            set.propose(vec![command], deadline, |result| drop(done.send(result)));
            outcome.await.unwrap_or(Err(Failure::NotMaster))?;
        }
        Ok(())
    }
}
