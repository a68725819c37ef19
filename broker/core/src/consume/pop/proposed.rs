//! Pops that are proposed and whose outcome is not known yet. A round begins behind them, so it need not wait for their commit.
//!
//! Apply gives effect to a pop only if the group's offset is still the one from which the pop was read. So a round that
//! builds on a failed one has no effect either, and skips nothing. This table predicts an offset by the same rule: it
//! replays the proposed pops on the applied offset. A reset or a refused proposal therefore needs no special case.
//!
//! A pop is applied before it is removed from here. So a caller that looks here first, and then at applied state, misses none.

use std::collections::{BTreeMap, HashMap};

use ahash::RandomState;
use raftmq_remoting::ByteStr;
use raftmq_store::pops::{InFlight, Pop, PopId, bit};

/// Rounds of one group and topic whose outcome is not known yet. Further consumers wait, and then share one round.
const MAX_ROUNDS: usize = 32;

/// A group and the topic that its consumers ask for.
pub type GroupTopic = (ByteStr, ByteStr);
/// Group, topic and id of a queue. The topic may be a retry topic.
type QueueName = (String, String, i32);

/// How far a group is in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub offset: Option<i64>,
    /// Messages in flight.
    pub in_flight: usize,
}

/// A pop that moves its group's offset to `next`, over messages that only a departed filter wants.
pub(super) struct Skip {
    pub id: PopId,
    pub next: i64,
    pub messages: i64,
}

/// A round in the table.
pub struct ProposedRound {
    pub of: GroupTopic,
    pub term: u64,
    pub is_exclusive: bool,
    /// These are counted when it is applied.
    pub(super) skips: Vec<Skip>,
    /// It blocks a queue for later rounds, whose consumers have to read it again afterwards.
    blocks_queue: bool,
    number: u64,
    queues: Vec<QueueName>,
}

struct ProposedPop {
    round: u64,
    term: u64,
    pop: Pop,
}

#[derive(Default)]
struct Rounds {
    count: usize,
    /// No round may begin until all of these have ended.
    is_exclusive: bool,
    /// Consumers wait because their round could not begin.
    is_awaited: bool,
}

/// See the module's text.
#[derive(Default)]
pub struct ProposedPops {
    rounds: HashMap<GroupTopic, Rounds, RandomState>,
    /// In the order of the log.
    queues: HashMap<QueueName, Vec<ProposedPop>, RandomState>,
    last_round: u64,
    /// The groups that are being deleted, once for each request ([`super::pause`]).
    paused: Vec<String>,
}

fn queue_of(id: &PopId) -> QueueName {
    (id.group.clone(), id.topic.clone(), id.queue_id)
}

impl ProposedPops {
    /// Whether a round may begin. After a refusal, [`Self::remove`] reports when to ask again.
    pub fn may_begin(&mut self, of: &GroupTopic) -> bool {
        let Some(rounds) = self.rounds.get_mut(of) else {
            return true;
        };
        let waits = rounds.is_exclusive || rounds.count >= MAX_ROUNDS;
        rounds.is_awaited |= waits;
        !waits
    }

    /// The progress after all pops that were proposed in `term`. The caller reads `applied` while it holds this table's lock.
    pub fn progress(
        &self,
        term: u64,
        (group, topic, queue_id): (&str, &str, i32),
        applied: Progress,
    ) -> Progress {
        let mut progress = applied;
        let all = self.of_queue(|| (group.to_owned(), topic.to_owned(), queue_id));
        // The pop that led to the applied offset may still be here. Those before it have had their turn.
        let is_applied =
            |one: &ProposedPop| one.term == term && Some(one.pop.next) == applied.offset;
        let first = all.iter().rposition(is_applied).map_or(0, |nth| nth + 1);
        for ProposedPop { pop, .. } in all.iter().skip(first).filter(|one| one.term == term) {
            if pop.again.is_none() && pop.from == progress.offset.unwrap_or(-1) {
                progress.offset = Some(pop.next);
                progress.in_flight += pop.taken.count();
            }
        }
        progress
    }

    /// Whether an ordered pop of this queue is proposed. It blocks the queue, as it will when it is applied.
    pub fn has_ordered(&self, (group, topic, queue_id): (&str, &str, i32)) -> bool {
        let all = self.of_queue(|| (group.to_owned(), topic.to_owned(), queue_id));
        all.iter().any(|one| one.pop.taken.order.is_some())
    }

    /// Whether a pop of this attempt is proposed for a queue.
    pub fn has_attempt(&self, (group, topic, queue_id): (&str, &str, i32), attempt: &str) -> bool {
        let all = self.of_queue(|| (group.to_owned(), topic.to_owned(), queue_id));
        let mut orders = all.iter().filter_map(|one| one.pop.taken.order.as_ref());
        orders.any(|order| order.attempt == attempt)
    }

    fn of_queue(&self, name: impl FnOnce() -> QueueName) -> &[ProposedPop] {
        match self.queues.is_empty() {
            true => &[],
            false => self.queues.get(&name()).map_or(&[], Vec::as_slice),
        }
    }

    /// Adds the pops of a round, before they are proposed. No round begins behind an exclusive one.
    pub fn add(
        &mut self,
        of: GroupTopic,
        term: u64,
        pops: &[Pop],
        is_exclusive: bool,
    ) -> ProposedRound {
        self.last_round += 1;
        let round = self.last_round;
        let rounds = self.rounds.entry(of.clone()).or_default();
        rounds.count += 1;
        rounds.is_exclusive |= is_exclusive;
        let mut queues = Vec::new();
        for pop in pops {
            let name = queue_of(&pop.id);
            let all = self.queues.entry(name.clone()).or_default();
            if all.last().is_none_or(|last| last.round != round) {
                queues.push(name);
            }
            let pop = pop.clone();
            all.push(ProposedPop { round, term, pop });
        }
        ProposedRound {
            of,
            term,
            is_exclusive,
            skips: Vec::new(),
            blocks_queue: !is_exclusive && pops.iter().any(|pop| pop.taken.order.is_some()),
            number: round,
            queues,
        }
    }

    /// Removes a round that is applied, or never will be in its term. Returns whether consumers may wait for that.
    pub fn remove(&mut self, round: &ProposedRound) -> bool {
        for name in &round.queues {
            if let Some(all) = self.queues.get_mut(name) {
                all.retain(|one| one.round != round.number);
                if all.is_empty() {
                    self.queues.remove(name);
                }
            }
        }
        let Some(rounds) = self.rounds.get_mut(&round.of) else {
            return false;
        };
        rounds.count -= 1;
        let is_awaited = std::mem::take(&mut rounds.is_awaited);
        if rounds.count == 0 {
            self.rounds.remove(&round.of);
        }
        is_awaited || round.blocks_queue
    }

    pub fn pause(&mut self, groups: &[String]) {
        self.paused.extend_from_slice(groups);
    }

    pub fn resume(&mut self, groups: &[String]) {
        for group in groups.iter().rev() {
            if let Some(nth) = self.paused.iter().rposition(|one| one == group) {
                self.paused.remove(nth);
            }
        }
    }

    pub fn is_paused(&self, group: &str) -> bool {
        self.paused.iter().any(|one| one == group)
    }

    /// Where the proposed pops of a group begin, by topic and queue.
    pub fn first_offsets(&self, group: &str) -> BTreeMap<(String, i32), i64> {
        let own = self.queues.iter().filter(|(name, _)| name.0 == group);
        own.filter_map(|((_, topic, queue_id), all)| {
            let with_messages = all.iter().filter(|one| one.pop.taken.bits != 0);
            let first = with_messages.map(|one| one.pop.id.start).min()?;
            Some(((topic.clone(), *queue_id), first))
        })
        .collect()
    }

    /// The messages of a proposed pop, whether it will have an effect or not.
    pub fn get(&self, id: &PopId) -> Option<&InFlight> {
        let mut all = self.of_queue(|| queue_of(id)).iter().map(|one| &one.pop);
        let pop = all.find(|pop| pop.id == *id && pop.taken.bits != 0)?;
        Some(&pop.taken)
    }

    /// Whether a proposed pop of this time may have one of these offsets, which are in ascending order.
    pub fn has_any(&self, id: &PopId, offsets: &[i64]) -> bool {
        let (Some(first), Some(last)) = (offsets.first(), offsets.last()) else {
            return false;
        };
        let mut all = self.of_queue(|| queue_of(id)).iter().map(|one| &one.pop);
        all.any(|pop| pop.id.pop_time == id.pop_time && pop.id.start <= *last && *first < pop.next)
    }

    /// The proposed pop of this time that has a message. `id` may have another first offset.
    pub fn find(&self, id: &PopId, offset: i64) -> Option<PopId> {
        let has =
            |pop: &Pop| bit(pop.id.start, offset).is_some_and(|bit| pop.taken.bits & bit != 0);
        let mut all = self.of_queue(|| queue_of(id)).iter().map(|one| &one.pop);
        let pop = all.find(|pop| pop.id.pop_time == id.pop_time && has(pop))?;
        Some(pop.id.clone())
    }
}

#[cfg(test)]
mod tests;
