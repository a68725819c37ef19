//! Where a group would go on after a reset. Reads the disk.

use std::collections::BTreeMap;

use raftmq_store::time_index::Boundary;
use serde::{Deserialize, Serialize};

use super::views::question::question;
use crate::consume::pop::blocked_queues::blocking_pops;
use crate::consume::skipped_retries::SkippedRetries;
use crate::failure::Failure;
use crate::set::read::expiring;
use crate::set::read::lookup::Lookup;

/// Where queues are to go on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Target {
    /// At the first message that was stored then or later, ms since 1970.
    Time(i64),
    End,
    /// At these offsets; the other queues stay.
    Offsets(BTreeMap<i32, i64>),
}

question! {
    /// The offsets at which a group would go on. None: there is no such topic.
    "reset": AskReset {
        group: String,
        topic: String,
        /// Only these queues. None: all.
        queues: Option<Vec<i32>>,
        to: Target,
    } -> Option<Vec<QueueTarget>>
}

/// A queue and its new offset.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueueTarget {
    pub queue: i32,
    /// The group's offset, or the first message that blocks its ordered queue; None: it has no offset.
    pub committed: Option<i64>,
    pub first: i64,
    pub to: i64,
    /// The messages between the group's offset and `to`.
    #[serde(default)]
    pub between: Option<i64>,
    /// The unacknowledged messages of the whole topic that are skipped, too. The first queue has their number.
    #[serde(default)]
    pub retries: i64,
}

/// See [`AskReset`].
///
/// # Errors
/// I/O, or a target lies before this replica's part of a queue and another member may have those messages.
pub fn targets(lookup: &Lookup, asked: &AskReset) -> Result<Option<Vec<QueueTarget>>, Failure> {
    let set = lookup.set();
    let AskReset { group, topic, .. } = asked;
    let Some(config) = set.state().topic(topic) else {
        return Ok(None);
    };
    let mut found = Vec::new();
    let skips_all = asked.to == Target::End && asked.queues.is_none();
    // For a broadcasting group its slowest member counts.
    let names = set.popping_names(group, topic);
    let skipped = names
        .iter()
        .map(|name| SkippedRetries::of(set, name, topic).messages);
    let retries = match skips_all && (set.config().server_side_reset || set.broadcasts(group)) {
        true => skipped.max().unwrap_or(0),
        false => 0,
    };
    for queue in 0..config.read_queue_nums {
        let is_wanted = asked.queues.as_ref().is_none_or(|all| all.contains(&queue));
        let (min, max) = set.queue_range(topic, queue);
        let to = match &asked.to {
            _ if !is_wanted => continue,
            Target::End => Ok(max),
            Target::Offsets(offsets) => match offsets.get(&queue) {
                Some(offset) if *offset < min => expiring::checked_first(set, topic, queue, min),
                Some(offset) => Ok((*offset).min(max)),
                None => continue,
            },
            Target::Time(..=0) => expiring::checked_first(set, topic, queue, min),
            Target::Time(time) => {
                let found = lookup.offset_at(topic, queue, *time, Boundary::Lower);
                found.and_then(|at| expiring::checked_first(set, topic, queue, at.clamp(min, max)))
            }
        };
        // No error ends the pass, so that the cold queues are searched at the same time.
        let position = |name: &String| {
            let offset = set.state().offset(name, topic, queue)?;
            // `retries` has the blocking messages already.
            let pops = (retries == 0).then(|| blocking_pops(set, name, (topic, queue)));
            let blocking = pops
                .iter()
                .flatten()
                .flat_map(|(id, one)| one.offsets(id.start));
            Some(blocking.fold(offset, i64::min))
        };
        let committed = names.iter().filter_map(position).min();
        let between =
            |from: i64, to: i64| set.count_messages(topic, queue, from.min(to)..from.max(to));
        found.push(to.map(|to| QueueTarget {
            queue,
            committed,
            between: committed.map(|from| between(from.max(min), to)),
            retries: if queue == 0 { retries } else { 0 },
            first: min,
            to,
        }));
    }
    found.into_iter().collect::<Result<_, _>>().map(Some)
}
