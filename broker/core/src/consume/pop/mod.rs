//! POP: consuming without owning a queue.
//!
//! A consumer takes messages of any queue, and acknowledges each. Until then, or until the message's invisible time
//! ([`delivery`]) is over, no other consumer gets it. Messages in flight are state of the log
//! ([`raftmq_store::pops`]). Nothing is answered before it is committed, so an acknowledged message does not come back,
//! whichever replica dies. Only the leader serves pops. With `popAnswerBeforeCommit` it answers most pops under its lease
//! instead. If such a pop is never committed, its messages come again, acknowledged or not.
//!
//! All pops of a group for a topic are served together, one round at a time ([`round`]). A round reads the queues once
//! for all consumers that wait, in the order in which they came, and proposes everything that they get in one entry
//! ([`hand_out`]). The next round does not wait for that commit ([`proposed`]). A consumer that gets nothing waits until a
//! message arrives, a queue in order is free again, or its time is over ([`crate::consume::waiting`]).
//!
//! [`revive`] stores messages again that were not acknowledged in time. [`claims::Claims`] keeps that and
//! acknowledgements apart.

mod ack;
mod auto_renewal;
pub mod backlog;
pub(crate) mod blocked_queues;
mod bury;
mod claims;
mod cold;
pub mod delivery;
mod hand_out;
pub mod handle;
pub mod last_responses;
mod look;
mod member_filters;
mod members;
mod pause;
mod proposed;
mod repeats;
mod request;
mod retry_moves;
mod returning_members;
pub mod revive;
mod round;
pub mod set_back;
pub mod skipped;
mod start;
pub mod upkeep;
mod waiting;

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::Mutex;
use raftmq_remoting::message::perm;
use raftmq_store::group_member::group_of;
use raftmq_store::pops::{InFlight, PopId};
use raftmq_store::{storable, version};

pub use ack::InvisibleTimeChange;
use auto_renewal::AutoRenewals;
pub use bury::DeadLetter;
use claims::Claims;
use cold::ColdPops;
use last_responses::LastResponses;
use member_filters::MemberFilters;
pub(crate) use pause::PausedPops;
use proposed::{Progress, ProposedPops};
pub use request::{PopOutcome, PopPurpose, PopRequest, PoppedMessages, PoppedPart};
pub use waiting::WaitingPop;

use super::check::{ConsumerCheck, ReadKind};
use super::replica_choice::ReplicaChoice;
use super::waiting::{ConsumerRequest, WaitingConsumer, WaitingConsumers};
use crate::clients::Clients;
use crate::failure::{Failure, Reason, Refusal};
use crate::filter::{Expression, MessageFilter};
use crate::names;
use crate::set::BrokerSet;
use crate::set::per_term::PerTerm;

/// Messages of one pop.
pub const MAX_MESSAGES: i32 = 32;

/// Pops of one set.
pub struct Pops {
    set: Arc<BrokerSet>,
    /// Decides by the same rule as for pulls whether a new group gets a whole queue.
    pub replicas: ReplicaChoice,
    /// With the account of all pops that are not answered yet.
    pub waiting: WaitingConsumers<WaitingPop>,
    claims: Mutex<Claims>,
    /// Locked after `claims`, and before applied state.
    proposed: Mutex<ProposedPops>,
    auto_renewals: AutoRenewals,
    pub last_responses: LastResponses,
    cold: ColdPops,
    filters: MemberFilters,
    members: Mutex<PerTerm<members::Members>>,
    skipped: skipped::SkippedMessages,
    clients: Arc<Clients>,
    age_query: OnceLock<start::AgeQuery>,
    /// Consumers that wait for several sets.
    pub watchers: backlog::Watchers,
}

impl Pops {
    pub fn new(set: Arc<BrokerSet>, clients: Arc<Clients>) -> Self {
        Self {
            replicas: ReplicaChoice::new(set.clone()),
            set,
            waiting: waiting::waiting_pops(),
            claims: Mutex::default(),
            proposed: Mutex::default(),
            auto_renewals: AutoRenewals::new(clients.clone()),
            last_responses: LastResponses::default(),
            cold: ColdPops::default(),
            filters: MemberFilters::default(),
            members: Mutex::default(),
            skipped: skipped::SkippedMessages::default(),
            clients,
            age_query: OnceLock::new(),
            watchers: backlog::Watchers::default(),
        }
    }

    /// Whether this set can be consumed by POP, and this consumer may.
    ///
    /// # Errors
    /// In RocketMQ's order, with its remarks.
    fn check(&self, request: &PopRequest) -> Result<MessageFilter, Refusal> {
        let refused = |reason, remark: String| Err(Refusal::new(reason, remark));
        let check = ConsumerCheck {
            set: &self.set,
            kind: ReadKind::Pop,
            group: group_of(&request.group),
            topic: &request.topic,
            queue_id: request.queue_id,
            consumer: request.consumer,
        };
        check.broker().map_err(|refused| refused.refusal)?;
        if request.count > MAX_MESSAGES {
            let ip = &self.set.config().ip1;
            let remark = format!("the broker[{ip}] pop message's num is greater than 32");
            return refused(Reason::InvalidParameter, remark);
        }
        if self.set.state().set_version() < version::POPS {
            let remark =
                "this set cannot be consumed by POP before it is upgraded: mqadmin finalizeUpgrade";
            return refused(Reason::Other, remark.to_owned());
        }
        let attempt = storable::attempt(request.in_order.as_deref().unwrap_or_default());
        let renewed_for = request.renewed_for.as_deref().unwrap_or_default();
        if let Err(error) = attempt.and_then(|()| storable::name("client", renewed_for)) {
            return refused(Reason::InvalidParameter, error.to_string());
        }
        check.topic().map_err(|refused| refused.refusal)?;
        check.group().map_err(|refused| refused.refusal)?;
        let filter = match &request.expression {
            Some((kind, text)) => check.exact_filter(kind, text),
            None => check.filter("TAG", None),
        };
        let filter = filter.map_err(|refused| refused.refusal)?;
        Ok(check.without_foreign_retries(filter))
    }

    /// Gives messages to `requester`, or lets it wait for some.
    pub fn run(
        self: &Arc<Self>,
        request: PopRequest,
        requester: Box<dyn ConsumerRequest<PopOutcome>>,
    ) {
        let set = &self.set;
        let too_old = set.state().set_version() < version::POPS;
        if too_old && set.replica.is_being_upgraded() {
            // A new set is, in its first moments.
            return requester.answer(Err(Failure::NoLease));
        }
        let filter = match self.check(&request) {
            Ok(filter) => filter,
            Err(refusal) => return requester.answer(Err(refusal.into())),
        };
        if let Err(failure) = self.admit(&request.group) {
            return requester.answer(Err(failure));
        }
        let Some(seat) = self.waiting.account.seat(0) else {
            return requester.answer(Ok(PopOutcome::Full));
        };
        let expression = request.expression.as_ref();
        let mut pop = WaitingPop {
            until: Instant::now() + request.wait,
            expression: expression.map_or_else(Expression::default, |(kind, text)| {
                Expression::new(kind, text)
            }),
            request,
            filter,
            requester,
            seat,
            is_charged: false,
            waits_for_bucket: false,
            first_read_until: Some(Instant::now() + waiting::FIRST_READ_WAIT),
        };
        let Some(owed) = set.owes(group_of(&pop.request.group)) else {
            return self.start_and_enter(pop);
        };
        if !pop.charge() {
            return pop.requester.answer(Ok(PopOutcome::Full));
        }
        let (pops, longest) = (self.clone(), pop.request.wait);
        let enter = move |may_read: bool| match may_read && !pop.is_gone() {
            true => pops.start_and_enter(pop),
            false => pop.requester.answer(Ok(PopOutcome::Nothing)),
        };
        set.wait_for_quota(owed, longest, enter);
    }

    /// A deleted topic counts as readable, because its pops wait for its successor.
    pub fn is_readable(&self, topic: &str) -> bool {
        let topic = self.set.state().topic(topic);
        self.set.readable() && topic.is_none_or(|topic| perm::is_readable(topic.perm))
    }

    /// How far a group is in a queue when all pops of this term are applied.
    fn progress(&self, term: u64, queue: (&str, &str, i32)) -> Progress {
        let (state, (group, topic, queue_id)) = (self.set.state(), queue);
        let proposed = self.proposed.lock();
        // In this order, a pop that is being applied is not counted twice.
        let in_flight = state.popped().in_flight(group, topic, queue_id);
        let offset = state.offset(group, topic, queue_id);
        proposed.progress(term, queue, Progress { offset, in_flight })
    }

    /// The messages of a pop that is proposed or applied.
    fn in_flight(&self, id: &PopId) -> Option<InFlight> {
        let proposed = self.proposed.lock().get(id).cloned();
        proposed.or_else(|| self.set.state().popped().get(id))
    }

    /// The proposed or applied pop of this time that has a message in flight. `id` may have another first offset.
    pub fn find(&self, id: &PopId, offset: i64) -> Option<PopId> {
        let proposed = self.proposed.lock().find(id, offset);
        proposed.or_else(|| self.set.state().popped().find(id, offset))
    }
}

/// The pop that a message came with.
pub fn pop_id(group: &str, topic: &str, queue_id: i32, start: i64, pop_time: i64) -> PopId {
    PopId {
        group: group.to_owned(),
        topic: topic.to_owned(),
        queue_id,
        start,
        pop_time,
    }
}

/// Whether a topic holds messages that this group did not acknowledge in time.
pub fn is_retry(topic: &str) -> bool {
    topic.starts_with(names::RETRY_PREFIX)
}
