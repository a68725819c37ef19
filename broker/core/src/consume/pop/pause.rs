//! Stops the pops of groups while they are deleted. A deletion forgets the messages in flight, so it moves the offsets back to
//! them. No pop that it does not know of may get into the log before it.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_store::OffsetCommit;

use super::Pops;

/// New pops of these groups get no messages until this is dropped.
pub(crate) struct PausedPops {
    pops: Arc<Pops>,
    groups: Vec<String>,
}

impl PausedPops {
    pub(crate) fn new(pops: Arc<Pops>, groups: Vec<String>) -> Self {
        pops.proposed.lock().pause(&groups);
        Self { pops, groups }
    }

    /// The offsets from which the groups get all messages again that are in flight or in a proposed pop.
    pub(crate) fn first_unacknowledged(&self) -> Vec<OffsetCommit> {
        let state = self.pops.set.state();
        let mut offsets = Vec::new();
        for group in &self.groups {
            // Read before applied state, so that a pop that is being applied is not missed.
            let mut firsts: BTreeMap<(String, i32), i64> =
                self.pops.proposed.lock().first_offsets(group);
            for one in state.offsets_of(group) {
                let in_flight = state.popped().first(group, &one.topic, one.queue_id);
                let first = in_flight.unwrap_or(one.offset).min(one.offset);
                let queue = (one.topic, one.queue_id);
                if let Some(proposed) = firsts.get_mut(&queue) {
                    *proposed = first.min(*proposed);
                } else if first < one.offset {
                    firsts.insert(queue, first);
                }
            }
            for ((topic, queue_id), offset) in firsts {
                offsets.push(OffsetCommit {
                    group: group.clone(),
                    topic,
                    queue_id,
                    offset,
                });
            }
        }
        offsets
    }
}

impl Drop for PausedPops {
    fn drop(&mut self) {
        self.pops.proposed.lock().resume(&self.groups);
    }
}
