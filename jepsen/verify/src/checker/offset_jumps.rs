//! Queue offsets jump when a set may have lost committed messages. [`close`] takes the jumps out of a history. It looks then as
//! if the set had used the offsets of the lost messages again, which the checkers know.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::offset_jump::MIN_JUMP;

use crate::ops::Ops;

/// A history names nearly every offset that a queue has used. A run of unnamed offsets of this length is a jump.
const MIN_GAP: i64 = 100_000;

/// The offsets of a queue between two jumps.
struct Stretch {
    first: i64,
    /// The offset that `first` gets: the one behind the messages that the queue has kept from before the jump.
    closed: i64,
}

/// The stretches of one queue, in order. The first one begins at 0.
struct Stretches(Vec<Stretch>);

impl Stretches {
    /// From all offsets that the history names, and those of the messages that the final reads have found.
    fn new(named: &BTreeSet<i64>, kept: &BTreeSet<i64>) -> Self {
        let start = Stretch {
            first: 0,
            closed: 0,
        };
        let (mut all, mut before) = (Self(vec![start]), 0);
        for &first in named {
            if first >= MIN_JUMP && first - before >= MIN_GAP {
                let last_kept = kept.range(..first).next_back();
                // If the log has been trimmed beyond the jump, the history alone shows what came before it.
                let is_trimmed = kept.first().is_some_and(|oldest| *oldest > first);
                let last = last_kept.or(is_trimmed.then_some(&before));
                let closed = last.map_or(0, |last| all.close(*last) + 1);
                all.0.push(Stretch { first, closed });
            }
            before = first;
        }
        all
    }

    fn number(&self, offset: i64) -> usize {
        let begun = self.0.partition_point(|stretch| stretch.first <= offset);
        begun.saturating_sub(1)
    }

    fn close(&self, offset: i64) -> i64 {
        let stretch = &self.0[self.number(offset)];
        offset - stretch.first + stretch.closed
    }
}

/// Takes the jumps out. A consumer that is moved past the first messages after a jump still shows as one that skips them.
pub fn close(ops: &mut Ops) {
    let mut offsets: BTreeMap<u32, (BTreeSet<i64>, BTreeSet<i64>)> = BTreeMap::new();
    for poll in &ops.polls {
        let (named, kept) = offsets.entry(poll.queue).or_default();
        let found = ops.found(poll).iter().map(|(offset, _)| *offset);
        named.extend(found.clone().chain([poll.from, poll.next, poll.min]));
        kept.extend(found.filter(|_| poll.last));
    }
    let sends = ops.sends.iter().map(|send| (send.queue, send.offset));
    let ends = ops.max_reads.iter().map(|read| (read.queue, read.offset));
    for (queue, offset) in sends.chain(ends) {
        offsets.entry(queue).or_default().0.insert(offset);
    }
    let stretches = |(queue, (named, kept))| (queue, Stretches::new(&named, &kept));
    let queues: BTreeMap<u32, Stretches> = offsets.into_iter().map(stretches).collect();

    for poll in &mut ops.polls {
        let queue = &queues[&poll.queue];
        let (began, ended) = (queue.number(poll.from), queue.number(poll.next));
        [poll.from, poll.next, poll.min] = [poll.from, poll.next, poll.min].map(|o| queue.close(o));
        if ended > began {
            poll.from = poll.from.min(queue.0[began + 1].closed);
        }
        for (offset, _) in &mut ops.messages[poll.messages.clone()] {
            *offset = queue.close(*offset);
        }
    }
    let sends = (ops.sends.iter_mut()).map(|send| (send.queue, &mut send.offset));
    let ends = (ops.max_reads.iter_mut()).map(|read| (read.queue, &mut read.offset));
    for (queue, offset) in sends.chain(ends) {
        *offset = queues[&queue].close(*offset);
    }
}
