//! Frees ordered queues after a reset ([`crate::consume::resets`]).
//!
//! A pop moves its group's offset at once, so a reset past a message that blocks its queue has to end that message's flight,
//! too. Messages from the new offset on are delivered again in their turn ([`super::look`]).

use std::sync::Arc;
use std::time::Instant;

use raftmq_raft::ProposeError;
use raftmq_store::group_member::{group_of, is_member};
use raftmq_store::pops::{InFlight, PopAck, PopId, bit};
use tokio::sync::oneshot;

use super::Pops;
use crate::failure::Failure;
use crate::set::BrokerSet;

/// Pops in one proposal, which bounds an entry's size.
const MAX_IN_ENTRY: usize = 1_024;

/// The pops that block a queue for a group or a broadcasting member, sorted by offset.
pub(crate) fn blocking_pops(
    set: &BrokerSet,
    name: &str,
    (topic, queue_id): (&str, i32),
) -> Vec<(PopId, InFlight)> {
    // All pops of members are stored as ordered ones.
    let is_ordered =
        || (set.state().group(group_of(name))).is_some_and(|group| group.consume_message_orderly);
    match !is_member(name) || is_ordered() {
        true => set.state().popped().all_in_order(name, topic, queue_id),
        false => Vec::new(),
    }
}

impl Pops {
    /// Acknowledges the messages that block these queues of a group, and lie before their new offsets.
    pub(crate) async fn free_queues(
        self: &Arc<Self>,
        group: &str,
        topic: &str,
        offsets: &[(i32, i64)],
        deadline: Instant,
    ) -> Result<(), Failure> {
        let names = self.set.names_to_reset(group, topic);
        let skipped_in = |name: &str, (queue_id, new): (i32, i64)| {
            let pops = blocking_pops(&self.set, name, (topic, queue_id)).into_iter();
            pops.filter_map(move |(id, one)| {
                let before = one.offsets(id.start).filter(|offset| *offset < new);
                let bits: u64 = before.filter_map(|offset| bit(id.start, offset)).sum();
                (bits != 0).then_some(PopAck { id, bits })
            })
        };
        // A message that is being delivered again gets another pop, which the first acknowledgement misses.
        loop {
            let mut acks = Vec::new();
            for name in &names {
                acks.extend(offsets.iter().flat_map(|queue| skipped_in(name, *queue)));
            }
            if acks.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(ProposeError::Unknown.into());
            }
            let messages: u32 = acks.iter().map(|ack| ack.bits.count_ones()).sum();
            tracing::info!(
                topic,
                group,
                messages,
                "unacknowledged messages are skipped"
            );
            for some in acks.chunks(MAX_IN_ENTRY) {
                let (done, outcome) = oneshot::channel();
                self.ack(some.to_vec(), deadline, |result| drop(done.send(result)));
                outcome.await.unwrap_or(Err(Failure::NotMaster))?;
            }
        }
    }
}
