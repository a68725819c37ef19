//! The end of a round: it proposes everything that its consumers get, and answers them when that is committed.
//!
//! The next round usually begins at once, behind the proposed pops ([`super::proposed`]). With `popAnswerBeforeCommit`
//! the consumers of such a round are answered at once, too, unless it has an ordered pop.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_raft::{Proposal, ProposeError};
use raftmq_store::Command;
use raftmq_store::group_member::group_of;
use raftmq_store::pops::{Pop as Handing, PopAck, PopId};

use super::Pops;
use super::claims::Side;
use super::look::look_again;
use super::proposed::ProposedRound;
use super::repeats::keep_changed_times;
use super::request::{PopOutcome, PopPurpose, PopRequest, PoppedMessages, PoppedPart};
use super::round::{Round, Share};
use super::waiting::{PopGroup, WaitingPop};
use crate::consume::waiting::LongPolling;
use crate::names::PopTopic;
use crate::set::write::evidence::{Confirmed, Written};
use crate::task::boxed;

/// How soon a queue is looked at again whose messages were being acknowledged, ms.
const CLAIMED_LOOK_MS: i64 = 100;
/// Pause between two tries to learn an unknown outcome.
const UNKNOWN_PAUSE: Duration = Duration::from_millis(100);

/// The times of the messages in one response, ms since 1970.
#[derive(Clone, Copy)]
struct PopTimes {
    pop_time: i64,
    visible_at: i64,
}

/// Consumers that get messages.
type Takers = Vec<(Share, PopTimes)>;

impl Pops {
    /// Proposes what all consumers get, and ends the round.
    pub(super) fn hand_out(self: &Arc<Self>, group: Arc<PopGroup>, round: Round, lease: Confirmed) {
        let Round {
            term,
            shares,
            mut rest,
            mut moves,
            mut look_at,
            backlog_moves,
            skips,
            ..
        } = round;
        let (mut takers, mut claimed) = (Vec::new(), Vec::new());
        for mut share in shares {
            let times = self.stamp(&mut share);
            match share.pop.request.purpose {
                PopPurpose::Take => {
                    self.claim(term, &mut share, &mut claimed);
                    if share.parts.is_empty() {
                        look_again(&mut look_at, self.set.now_ms() + CLAIMED_LOOK_MS);
                        rest.push(share.pop);
                        continue;
                    }
                    moves.extend(share.parts.iter().map(|(_, handing)| handing.clone()));
                    takers.push((share, times));
                }
                PopPurpose::Notice => share.pop.requester.answer(Ok(PopOutcome::Available)),
                PopPurpose::Peek => {
                    let (pop, messages) = share.messages(lease, times);
                    pop.requester.answer(Ok(PopOutcome::Messages(messages)));
                }
            }
        }
        if moves.is_empty() {
            return self.end_round(&group, rest, look_at);
        }
        // Only plain pops of local messages overlap. The next round needs applied state after a group's first offset, messages
        // that are handed out again, and the turns of cold queues.
        let are_plain = moves.iter().all(|pop| pop.from >= 0);
        let overlaps = are_plain && !takers.is_empty() && backlog_moves.is_empty();
        if are_plain {
            // Moves over messages that no filter wants were collected apart. Each pop must follow the one it was read behind.
            moves.sort_by_key(|pop| pop.from);
        }
        let of = (group.name.clone(), group.topic.clone());
        let is_ordered = moves.iter().any(|pop| pop.taken.order.is_some());
        let mut is_early = overlaps && !is_ordered && self.may_answer_early(term, &moves);
        let mut round = {
            let mut proposed = self.proposed.lock();
            if proposed.is_paused(group.name.as_str()) {
                // The round has no effect, as after a reset, so its consumers wait again.
                moves.clear();
                is_early = false;
            }
            proposed.add(of, term, &moves, !overlaps)
        };
        round.skips = skips;
        let commands = vec![Command::Pop { pops: moves }];
        let proposal = self.set.entry(term, Vec::new(), commands);
        if is_early {
            self.propose_and_answer(round, proposal, takers);
            return self.end_round(&group, rest, look_at);
        }
        let pops = self.clone();
        if overlaps {
            self.set.write(proposal, move |result| {
                pops.settle(round, takers, &claimed, &result);
            });
            return self.end_round(&group, rest, look_at);
        }
        self.set.write(proposal, move |result| {
            pops.settle(round, takers, &claimed, &result);
            for (id, next) in backlog_moves {
                // No arriving message starts the next round of a backlog whose messages the filter has passed over.
                if pops.set.state().offset(&id.group, &id.topic, id.queue_id) == Some(next) {
                    pops.end_turns(&id.group, &id.topic);
                    group.repeat_round();
                }
            }
            pops.end_round(&group, rest, look_at);
        });
    }

    /// Whether these pops may be answered before their commit. They must be expected to take effect: a reset or a refused round
    /// may have moved an offset since they were read, and a leader that hands over drops new proposals.
    fn may_answer_early(&self, term: u64, pops: &[Handing]) -> bool {
        if !self.set.config().pop_answer_before_commit || self.set.replica.is_handing_over() {
            return false;
        }
        let mut offsets = HashMap::new();
        pops.iter().all(|Handing { id, from, next, .. }| {
            let queue = (id.group.as_str(), id.topic.as_str(), id.queue_id);
            let before = offsets.insert(queue, *next);
            before.or_else(|| self.progress(term, queue).offset) == Some(*from)
        })
    }

    /// Proposes a round, and then answers its consumers under the lease. In this order their acknowledgements follow it in the
    /// log. If the outcome comes first, as a refusal does, or the lease has ended, the outcome decides the answer.
    fn propose_and_answer(
        self: &Arc<Self>,
        round: ProposedRound,
        proposal: Proposal,
        takers: Takers,
    ) {
        let (pops, term) = (self.clone(), round.term);
        let takers = Arc::new(Mutex::new(takers));
        let unanswered = takers.clone();
        self.set.write(proposal, move |result| {
            let takers = std::mem::take(&mut *unanswered.lock());
            pops.settle(round, takers, &[], &result);
        });
        if let Ok(lease) = self.set.lease()
            && self.set.replica.role().term == term
        {
            let takers = std::mem::take(&mut *takers.lock());
            for (share, times) in takers {
                self.deliver(share, lease, times);
            }
        }
    }

    /// Answers the consumers of a round by the outcome of its proposal. Runs on a raft thread.
    fn settle(
        self: &Arc<Self>,
        round: ProposedRound,
        mut takers: Takers,
        claimed: &[PopAck],
        result: &Result<Written, ProposeError>,
    ) {
        let (popped, term) = (self.set.state().popped(), round.term);
        let unknown = matches!(result, Err(ProposeError::Unknown));
        if result.is_ok() {
            self.count_skips(&round.of, &round.skips);
        }
        // Waking after a failed exclusive round could repeat it without a pause, and no round has read behind it.
        let mut is_void = result.is_err() && !round.is_exclusive;
        for (Share { parts, .. }, _) in &mut takers {
            if unknown {
                let kept = parts.iter().map(|(_, handing)| handing);
                let kept = kept.filter(|handing| handing.taken.renewed_for.is_some());
                self.lose(kept.map(|handing| handing.id.clone()));
            }
            // Where nothing is in flight now, a reset or a commit came first, or an earlier round has failed.
            let before = parts.len();
            parts.retain(|(_, handing)| popped.get(&handing.id).is_some());
            is_void |= parts.len() < before;
        }
        if unknown {
            let outwait = self.clone().outwait(round, claimed.to_vec());
            self.set.runtime.spawn(boxed(outwait));
            self.release_claims(term, &[]);
        } else {
            self.remove_round(&round, is_void);
            self.release_claims(term, claimed);
        }
        for (share, times) in takers {
            match result {
                Ok(_) if share.parts.is_empty() => self.wait_again(share.pop),
                Ok(written) => self.deliver(share, written.confirmed, times),
                Err(error) => share.pop.requester.answer(Err(error.clone().into())),
            }
        }
    }

    /// Ends the claims of a round, and runs the requests that wait for an outcome.
    fn release_claims(&self, term: u64, claimed: &[PopAck]) {
        let mut claims = self.claims.lock();
        claims.release(term, Side::Revival, claimed);
        let waiters = claims.waiters();
        drop(claims);
        waiters.into_iter().for_each(|waiter| waiter());
    }

    /// Removes a round from the proposed ones. If it `is_void`, consumers that found nothing behind it may find its messages now.
    fn remove_round(&self, round: &ProposedRound, is_void: bool) {
        let is_awaited = self.proposed.lock().remove(round);
        let (group, topic) = &round.of;
        if (is_awaited || is_void)
            && let Some(group) = self.waiting.find(group, topic, None)
        {
            self.waiting.wake(&group);
        }
    }

    /// Keeps a round with an unknown outcome among the proposed ones, and its messages claimed, because it may still be applied.
    /// That is decided when a later entry is applied, or the term is over.
    async fn outwait(self: Arc<Self>, round: ProposedRound, claimed: Vec<PopAck>) {
        loop {
            let role = self.set.replica.role();
            if role.term != round.term || !role.serving {
                break;
            }
            let nothing = vec![Command::Pop { pops: Vec::new() }];
            let later = self.set.entry(round.term, Vec::new(), nothing);
            match self.set.proposed(later).await {
                None | Some(Ok(_) | Err(ProposeError::Stopped)) => break,
                Some(Err(_)) => tokio::time::sleep(UNKNOWN_PAUSE).await,
            }
        }
        self.remove_round(&round, true);
        self.release_claims(round.term, &claimed);
    }

    /// Lets a consumer whose pop had no effect wait for the next round.
    fn wait_again(self: &Arc<Self>, pop: WaitingPop) {
        if pop.until <= Instant::now() {
            return self.time_out(pop);
        }
        match self.waiting.enter(pop) {
            Ok(group) => self.waiting.wake(&group),
            Err(pop) => pop.requester.answer(Ok(PopOutcome::Full)),
        }
    }

    fn deliver(&self, share: Share, confirmed: Confirmed, times: PopTimes) {
        if share.repeats.is_some() {
            let ids = share.parts.iter().map(|(_, handing)| &handing.id);
            ids.for_each(|id| self.note_progress(id));
        }
        let (pop, messages) = share.messages(confirmed, times);
        self.count(&pop.request, &messages);
        pop.requester.answer(Ok(PopOutcome::Messages(messages)));
    }

    /// Counts handed out messages, those that came back apart from the new ones.
    fn count(&self, request: &PopRequest, messages: &PoppedMessages) {
        for is_retry in [false, true] {
            let parts = messages.parts.iter();
            let parts = parts.filter(|part| (part.retries != PopTopic::Own) == is_retry);
            let records = parts.flat_map(|part| part.records.iter());
            let bytes = records.clone().map(Bytes::len).sum::<usize>() as u64;
            let (topic, group) = (&request.topic, group_of(&request.group));
            let count = records.count() as u64;
            if count > 0 {
                self.set.stats.pulled(topic, group, is_retry, count, bytes);
                self.set.charge_group(group, count, bytes);
            }
        }
    }

    /// Claims messages that are handed out once more, as when they are stored again: acknowledgements that come meanwhile
    /// wait for the outcome. None is handed out while one of them is being acknowledged, or when anything has changed since
    /// they were read.
    fn claim(&self, term: u64, share: &mut Share, claimed: &mut Vec<PopAck>) {
        let popped = self.set.state().popped();
        let mut claims = self.claims.lock();
        // A queue whose first messages are left out gives none: later ones must not pass them.
        let mut left_out = Vec::new();
        share.parts.retain_mut(|(part, handing)| {
            let queue = (part.retries, part.queue_id);
            if left_out.contains(&queue) {
                return false;
            }
            let (Some(was), Some(pop_time)) = (part.was.take(), handing.again) else {
                return true;
            };
            let id = PopId {
                pop_time,
                ..handing.id.clone()
            };
            let bits = claims.take(term, Side::Revival, &id, was.bits);
            let is_free = bits == was.bits && popped.get(&id) == Some(was);
            let ack = PopAck { id, bits };
            match is_free {
                true => claimed.push(ack),
                false => {
                    claims.release(term, Side::Revival, &[ack]);
                    left_out.push(queue);
                }
            }
            is_free
        });
    }

    /// The time for a consumer's new pops: one for all of them, which names no other pop.
    fn new_pop_time(&self, share: &Share) -> i64 {
        let mut pop_time = self.set.now_ms();
        let is_taken = |(part, handing): &(PoppedPart, Handing), pop_time| {
            let id = PopId {
                pop_time,
                ..handing.id.clone()
            };
            // A proposed pop behind a failed one may have the same messages.
            let proposed = || self.proposed.lock().has_any(&id, &part.offsets);
            handing.again >= Some(pop_time) || self.in_flight(&id).is_some() || proposed()
        };
        while share.parts.iter().any(|part| is_taken(part, pop_time)) {
            pop_time += 1;
        }
        pop_time
    }

    /// Gives a consumer's messages their pop time and their invisible time.
    fn stamp(&self, share: &mut Share) -> PopTimes {
        let invisible_ms = share.pop.request.invisible_ms;
        let pop_time = share.repeats.unwrap_or_else(|| self.new_pop_time(share));
        let mut visible_at = pop_time.saturating_add(invisible_ms);
        if share.repeats.is_some() {
            // `give_back_all` tells the responses of one pop apart by this time.
            let before = share.parts.iter().filter_map(|(part, _)| part.was.as_ref());
            let after = before.map(|was| was.visible_at.saturating_add(1));
            visible_at = after.fold(self.set.now_ms().saturating_add(invisible_ms), i64::max);
        }
        let renewed_for = share
            .pop
            .request
            .renewed_for
            .as_ref()
            .map(ToString::to_string);
        for (part, handing) in &mut share.parts {
            handing.id.pop_time = pop_time;
            handing.taken.visible_at = visible_at;
            handing.taken.renewed_for = renewed_for.clone();
            if share.repeats.is_some() {
                keep_changed_times(part, handing, self.set.now_ms());
            }
        }
        PopTimes {
            pop_time,
            visible_at,
        }
    }
}

impl Share {
    fn messages(self, confirmed: Confirmed, times: PopTimes) -> (WaitingPop, PoppedMessages) {
        let messages = PoppedMessages {
            confirmed,
            pop_time: times.pop_time,
            invisible_ms: times.visible_at - times.pop_time,
            is_repeat: self.repeats.is_some(),
            parts: self.parts.into_iter().map(|(part, _)| part).collect(),
            rest: self.rest,
        };
        (self.pop, messages)
    }
}
