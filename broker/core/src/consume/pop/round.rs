//! One round for the pops of a group and a topic: it reads the queues for all consumers that wait.
//! [`super::hand_out`] proposes what they get.

use std::cell::Cell;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_store::group_member::{group_of, is_member};
use raftmq_store::pops::{InFlight, Pop as Handing, PopId};

use super::Pops;
use super::look::{OnDisk, QueueCursor, QueueReader, look_again};
use super::member_filters::{AwaitedMessage, RoundFilters};
use super::proposed::Skip;
use super::repeats::EarlierResponse;
use super::request::{PopPurpose, PopRequest, PoppedPart};
use super::waiting::{PopGroup, WaitingPop};
use crate::consume::waiting::LongPolling;
use crate::failure::{Reason, Refusal};
use crate::filter::MessageFilter;
use crate::message::priority::{self, PRIORITY_FACTOR};
use crate::names::PopTopic;
use crate::random::random_below;
use crate::set::topics::retry_topics::own_messages;

/// How soon a cold queue is looked at again if no arriving block wakes the group, ms.
const COLD_LOOK_MS: i64 = 500;

/// A queue that the group reads.
pub type Queue = (PopTopic, i32);

/// A consumer with the messages that it gets.
pub struct Share {
    pub pop: WaitingPop,
    pub parts: Vec<(PoppedPart, Handing)>,
    pub rest: i64,
    /// The pop time of the earlier response that this consumer gets again ([`super::repeats`]).
    pub repeats: Option<i64>,
}

/// A round so far.
#[derive(Default)]
pub struct Round {
    /// The term in which it began.
    pub term: u64,
    cursors: HashMap<Queue, QueueCursor>,
    filters: RoundFilters,
    awaited: Vec<AwaitedMessage>,
    pub skips: Vec<Skip>,
    pub shares: Vec<Share>,
    /// Consumers that get nothing.
    pub rest: Vec<WaitingPop>,
    /// The first offsets of a new group, and offsets that moved over messages which no consumer wants.
    pub moves: Vec<Handing>,
    /// When a queue in order is free, ms since 1970.
    pub look_at: Option<i64>,
    /// A consumer without a filter has found nothing: neither will the next one.
    empty: bool,
    /// Messages were left out because they have to come from the bucket first.
    has_missed: Cell<bool>,
    /// Queues in which the group's offset moves through a backlog, with the new offset: the messages are cold, or the filter has
    /// rejected all that were examined.
    pub backlog_moves: Vec<(PopId, i64)>,
}

impl Pops {
    /// Serves these consumers. With `disk` it may read there.
    pub(super) fn round(
        self: &Arc<Self>,
        group: Arc<PopGroup>,
        mut waiting: Vec<WaitingPop>,
        disk: bool,
    ) {
        // Read before the lease: a term that has begun since may not have applied the earlier ones yet.
        let term = self.set.replica.role().term;
        let Ok(lease) = self.set.lease() else {
            self.end_round(&group, Vec::new(), None);
            return waiting.into_iter().for_each(|pop| self.release(pop));
        };
        let lacks_start =
            is_member(&group.name) && self.own_start(&group.name, &group.topic).is_some();
        if lacks_start || !self.is_readable(&group.topic) {
            // The queues or the permission have changed while they waited. Their next pop starts the member there, or is refused.
            self.end_round(&group, Vec::new(), None);
            return waiting.into_iter().for_each(|pop| self.time_out(pop));
        }
        if !is_member(&group.name) && self.set.broadcasts(&group.name) {
            // These began before the change. They would take messages from the other members, which start at the shared offsets.
            let outdated = waiting.extract_if(.., |pop| pop.request.follows_delivery_mode);
            outdated.for_each(|pop| self.time_out(pop));
        }
        let round = match self.share(&group, term, waiting, disk) {
            Ok(round) => round,
            Err((waiting, OnDisk)) => {
                let pops = self.clone();
                let work = move |(group, waiting)| pops.round(group, waiting, true);
                // A round may read any queue, so the groups of a topic share one limit.
                let (reads, queues) = (&self.set.cold_reads, (group.topic.to_string(), -1));
                if let Err((group, waiting)) = reads.run_in_queue(queues, (group, waiting), work) {
                    self.end_round(&group, Vec::new(), None);
                    let remark = "[OVERLOAD]too many requests read from disk, start flow control";
                    for pop in waiting {
                        let busy = Refusal::new(Reason::Busy, remark);
                        pop.requester.answer(Err(busy.into()));
                    }
                }
                return;
            }
        };
        self.hand_out(group, round, lease);
    }

    /// Reads the queues for all consumers.
    fn share(
        self: &Arc<Self>,
        group: &PopGroup,
        term: u64,
        waiting: Vec<WaitingPop>,
        disk: bool,
    ) -> Result<Round, (Vec<WaitingPop>, OnDisk)> {
        let of = (group.name.clone(), group.topic.clone());
        let mut round = Round {
            term,
            filters: self.member_filters(&of, term, &waiting),
            ..Round::default()
        };
        let mut waiting = waiting.into_iter();
        while let Some(mut pop) = waiting.next() {
            // Its messages would stay invisible, and the sweep may come a second later.
            if pop.requester.is_gone() {
                continue;
            }
            let request = &pop.request;
            let any = pop.filter.wants_all() && request.queue_id < 0 && request.in_order.is_none();
            let served = round.shares.iter().map(|share| &share.pop.request);
            let repeats = match self.earlier_response(group, request, served) {
                EarlierResponse::None => None,
                EarlierResponse::InFlight { pop_time } => Some(pop_time),
                pending @ (EarlierResponse::InThisRound | EarlierResponse::Proposed) => {
                    // The outcome of a proposal starts the next round.
                    if pending == EarlierResponse::InThisRound {
                        look_again(&mut round.look_at, self.set.now_ms());
                    }
                    round.rest.push(pop);
                    continue;
                }
            };
            let taken = match any && round.empty {
                true => Ok((Vec::new(), 0)),
                false => self.take(group, &pop, repeats, &mut round, disk),
            };
            if taken.is_ok() {
                pop.first_read_until = None;
            }
            match taken {
                Ok((parts, rest)) if !parts.is_empty() => {
                    round.shares.push(Share {
                        pop,
                        parts,
                        rest,
                        repeats,
                    });
                }
                Ok(_) => {
                    round.empty |= any;
                    round.rest.push(pop);
                }
                // The consumers before it are served. The others begin again.
                Err(OnDisk) if round.shares.is_empty() => {
                    let mut all = round.rest;
                    all.push(pop);
                    all.extend(waiting);
                    return Err((all, OnDisk));
                }
                Err(OnDisk) => {
                    round.rest.push(pop);
                    round.rest.extend(waiting);
                    group.repeat_round();
                    break;
                }
            }
        }
        if !round.awaited.is_empty() && !round.shares.is_empty() {
            // A consumer may have stopped at a message that a later one has taken.
            look_again(&mut round.look_at, self.set.now_ms());
        }
        if !round.awaited.is_empty() {
            self.filters
                .note_awaited(&of, std::mem::take(&mut round.awaited));
        }
        if round.has_missed.get() {
            round.rest.iter_mut().for_each(WaitingPop::miss_cold);
            look_again(&mut round.look_at, self.set.now_ms() + COLD_LOOK_MS);
        }
        Ok(round)
    }

    /// The messages that one consumer gets, and how many are left.
    fn take(
        self: &Arc<Self>,
        group: &PopGroup,
        pop: &WaitingPop,
        repeats: Option<i64>,
        round: &mut Round,
        disk: bool,
    ) -> Result<(Vec<(PoppedPart, Handing)>, i64), OnDisk> {
        let request = &pop.request;
        let (mut parts, mut rest) = (Vec::new(), 0);
        let (mut count, mut room) = match repeats {
            // The earlier response was within the limits. In another order of the queues, they could cut a part of it off.
            Some(_) => (usize::MAX, usize::MAX),
            None => (
                request.count.max(1) as usize,
                self.set.config().max_bytes_memory,
            ),
        };
        for (retries, queue_id) in self.queues(group, request) {
            let topic = retries.topic(&group.name, &group.topic);
            let for_topic = |filter: &MessageFilter| match retries {
                PopTopic::RetryV1 => own_messages(self.set.state(), &group.name, &topic, filter),
                PopTopic::Own | PopTopic::RetryV2 => None,
            };
            let own = for_topic(&pop.filter);
            let is_other = |one: &&MessageFilter| **one != pop.filter;
            let in_topic = |one: &MessageFilter| for_topic(one).unwrap_or_else(|| one.clone());
            let mut others = round.filters.reserving.iter().filter(is_other);
            let reserved = Vec::from_iter(others.clone().map(in_topic));
            let departed = round.filters.departed.iter().filter(is_other);
            let departed = Vec::from_iter(departed.map(in_topic));
            let stopped_for = Cell::new(None);
            let look = QueueReader {
                set: &self.set,
                pops: self,
                group: &group.name,
                topic: &topic,
                queue_id,
                filter: own.as_ref().unwrap_or(&pop.filter),
                reserved: &reserved,
                departed: &departed,
                stopped_for: &stopped_for,
                takes: request.purpose == PopPurpose::Take,
                count,
                room,
                disk,
                takes_turns: request.queue_id < 0 && request.in_order.is_none(),
                has_missed: &round.has_missed,
            };
            let cursor = round.cursors.entry((retries, queue_id));
            // Every message of a retry topic is meant for the group, also if it was offline for long.
            let from_end = request.from_end && retries == PopTopic::Own;
            let queue = (look.group, look.topic, queue_id);
            let cursor = match cursor {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(self.cursor(round.term, queue, from_end, disk)?),
            };
            let is_ordered = request.in_order.is_some();
            let kept = |id: &PopId, one: &InFlight| self.is_kept(id, one, is_ordered);
            let got = match &request.in_order {
                Some(attempt) => {
                    look.in_order(cursor, attempt, repeats, kept, &mut round.look_at)?
                }
                None if is_member(look.group) => {
                    look.for_member(cursor, kept, &mut round.look_at)?
                }
                None => Vec::from_iter(look.any(cursor, kept, &mut round.look_at)?),
            };
            let before = parts.len();
            for (found, handing) in got {
                rest += found.left;
                if request.purpose == PopPurpose::Take {
                    let waits = request.in_order.is_some() || handing.again.is_some();
                    cursor.blocked |= waits && !found.records.is_empty();
                    if handing.again.is_none() {
                        let is_filtered = found.records.is_empty() && found.left > 0;
                        if (found.is_cold || is_filtered) && found.next != cursor.next {
                            round.backlog_moves.push((handing.id.clone(), found.next));
                        }
                        if found.skipped > 0 {
                            round.skips.push(Skip {
                                id: handing.id.clone(),
                                next: found.next,
                                messages: found.skipped,
                            });
                        }
                        (cursor.from, cursor.next) = (found.next, found.next);
                    }
                }
                // The filter has rejected all that a look examines, and only a pop gets past them.
                let needs_pop = request.purpose == PopPurpose::Notice
                    && found.next > cursor.next
                    && found.left > 0;
                if found.records.is_empty() && !needs_pop {
                    round
                        .moves
                        .extend((request.purpose == PopPurpose::Take).then_some(handing));
                    continue;
                }
                count = count.saturating_sub(found.records.len());
                room = room.saturating_sub(found.records.iter().map(Bytes::len).sum());
                let part = PoppedPart {
                    retries,
                    queue_id,
                    start: handing.id.start,
                    tries: handing.taken.order.as_ref().map_or(0, |order| order.tries),
                    offsets: found.offsets,
                    records: found.records,
                    was: found.was,
                    given_back: Vec::new(),
                };
                parts.push((part, handing));
            }
            if let Some(filter) = stopped_for.get().and_then(|nth| others.nth(nth)) {
                round.awaited.push(AwaitedMessage {
                    topic: look.topic.to_owned(),
                    queue_id,
                    offset: cursor.next,
                    filter: filter.clone(),
                });
            }
            if parts.len() == before {
                continue;
            }
            if count == 0 || room == 0 || request.purpose == PopPurpose::Notice {
                break;
            }
        }
        Ok((parts, rest))
    }

    /// The queues in the order in which this consumer looks at them.
    pub(super) fn queues(&self, group: &PopGroup, request: &PopRequest) -> Vec<Queue> {
        let queues = |retries: PopTopic| {
            let topic = retries.topic(&group.name, &group.topic);
            let topic = self.set.state().topic(&topic);
            topic.map_or(0, |topic| topic.read_queue_nums.max(0))
        };
        let config = self.set.config();
        let by_priority =
            request.queue_id < 0 && request.in_order.is_none() && self.is_by_priority(group);
        let of = |source: PopTopic| -> Vec<Queue> {
            if source == PopTopic::Own && request.queue_id >= 0 {
                return vec![(source, request.queue_id)];
            }
            let mut all: Vec<Queue> = (0..queues(source)).map(|queue| (source, queue)).collect();
            if by_priority && config.priority_asc {
                all.reverse();
            } else if !by_priority && all.len() > 1 {
                let first = random_below(all.len() as i32);
                all.rotate_left(first as usize);
            }
            all
        };
        let retries_first = match by_priority {
            true => config.priority_retry_percent,
            false => config.pop_retry_percent,
        };
        // Messages in order are not stored again, but their group gets resent dead letters from a retry topic.
        let mut sources = PopTopic::ALL;
        if random_below(100) < retries_first {
            sources.rotate_left(1);
        }
        sources.into_iter().flat_map(of).collect()
    }

    /// Whether this pop looks for the most urgent messages first.
    fn is_by_priority(&self, consumers: &PopGroup) -> bool {
        let state = self.set.state();
        let topic = state.topic(&consumers.topic);
        if !topic.is_some_and(|topic| priority::is_by_priority(&topic)) {
            return false;
        }
        let group = state.group(group_of(&consumers.name));
        let factor = group.and_then(|group| group.attributes.get(PRIORITY_FACTOR)?.parse().ok());
        random_below(100) < factor.unwrap_or(100)
    }
}
