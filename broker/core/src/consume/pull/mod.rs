//! Pulling: reading a queue from an offset on.
//!
//! The leader serves pulls under its lease. Those that find nothing wait ([`crate::consume::waiting`]). With
//! `slaveReadEnable` a follower serves the messages that it has committed. All other answers come from the leader
//! ([`Failure::NotMaster`]), so no consumer is refused an offset because a follower is behind. The slave of a pair
//! gives all answers while its master is gone, and lets a consumer wait that is ahead of it.

mod bucket;
mod member;
mod read;
mod request;
mod reset;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_remoting::body::{MessageModel, SubscriptionGroupConfig};
use raftmq_store::StoreError;

use super::check::{ConsumerCheck, ConsumerRefusal, ForbiddenType, ReadKind, unreadable};
use super::offsets::Offsets;
use super::pop::Pops;
use super::replica_choice::ReplicaChoice;
use super::waiting::{ConsumerRequest, WaitingConsumers};
use crate::clients::Clients;
use crate::failure::{FAQ, Failure, Reason, Refusal};
use crate::filter::{BY_CLASS, MessageFilter};
use crate::set::BrokerSet;
use read::{ReadFrom, ReadOutcome};
use request::QueuePosition;
pub use request::{CheckedPull, PullRequest, PullResult, PullStatus, Selector};
use reset::ResetPulls;
pub use waiting::WaitingPull;

/// How long a pull that may not wait for messages waits for its group's quota.
const QUOTA_WAIT: Duration = Duration::from_secs(1);

/// Why a pull cannot wait.
pub const TOO_MANY_WAIT: &str = "[OVERLOAD]too many pulls are held, start flow control";

/// Pulls of one set.
pub struct Pulls {
    pub(super) set: Arc<BrokerSet>,
    pub(super) clients: Arc<Clients>,
    pub(super) offsets: Arc<Offsets>,
    /// A reset concerns the pops of its group, too.
    pub(super) pops: Arc<Pops>,
    pub replicas: ReplicaChoice,
    pub waiting: WaitingConsumers<WaitingPull>,
    reset_pulls: ResetPulls,
}

impl Pulls {
    pub fn new(
        set: Arc<BrokerSet>,
        clients: Arc<Clients>,
        offsets: Arc<Offsets>,
        pops: Arc<Pops>,
    ) -> Self {
        Self {
            replicas: ReplicaChoice::new(set.clone()),
            set,
            clients,
            offsets,
            pops,
            waiting: waiting::waiting_pulls(),
            reset_pulls: ResetPulls::default(),
        }
    }

    /// Whether this replica may serve a consumer's pull.
    ///
    /// # Errors
    /// In RocketMQ's order, with its remarks.
    pub fn check(&self, request: PullRequest) -> Result<CheckedPull, ConsumerRefusal> {
        let check = ConsumerCheck {
            set: &self.set,
            kind: ReadKind::Pull,
            group: &request.group,
            topic: &request.topic,
            queue_id: request.queue_id,
            consumer: request.consumer,
        };
        check.broker()?;
        if request.lite && !self.set.config().lite_pull {
            let ip = &self.set.config().ip1;
            let remark = format!("the broker[{ip}] for lite pull consumer is forbidden");
            return Err(ConsumerRefusal::forbidden(ForbiddenType::Broker, remark));
        }
        let group = check.group()?;
        let topic = check.topic()?;
        let filter = self.filter(&check, &request.selector, &group)?;
        let filter = check.without_foreign_retries(filter);
        let held = request.suspend.unwrap_or_default();
        self.clients.note_pull(&request.group, &request.topic, held);
        if !self.set.writable() {
            let queue = (
                request.group.as_str(),
                request.topic.as_str(),
                request.queue_id,
            );
            self.clients
                .record_position(queue, request.consumer, request.offset);
        }
        Ok(CheckedPull {
            group: request.group,
            topic: request.topic,
            queue_id: request.queue_id,
            offset: request.offset,
            count: request.count,
            is_lite: request.lite,
            consumer: request.consumer,
            suspend: request.suspend,
            filter,
            topic_sys_flag: topic.topic_sys_flag,
            group_sys_flag: group.group_sys_flag,
            slow_broker_id: group.which_broker_when_consume_slowly,
            has_waited_for_bucket: false,
        })
    }

    fn filter(
        &self,
        check: &ConsumerCheck<'_>,
        selector: &Selector,
        group: &SubscriptionGroupConfig,
    ) -> Result<MessageFilter, ConsumerRefusal> {
        let puller = match selector {
            Selector::Class => return Err(unreadable(&BY_CLASS)),
            Selector::Expression(kind, text) => return check.filter(kind, text.as_deref()),
            Selector::Exact(kind, text) => return check.exact_filter(kind, text),
            Selector::Subscribed(puller) => *puller,
        };
        let online = self.clients.group_view(check.group, check.topic, puller);
        let Some(online) = online else {
            let remark = format!("the consumer's group info not exist{FAQ}");
            return Err(ConsumerRefusal::new(Reason::NoSubscription, remark));
        };
        if !group.consume_broadcast_enable && online.model == MessageModel::Broadcasting {
            let remark = format!(
                "the consumer group[{}] can not consume by broadcast way",
                check.group
            );
            let kind = ForbiddenType::Broadcasting;
            return Err(ConsumerRefusal::forbidden(kind, remark));
        }
        let Some((subscription, known_version)) = online.subscription else {
            let remark = format!("the consumer's subscription not exist{FAQ}");
            return Err(ConsumerRefusal::new(Reason::NoSubscription, remark));
        };
        if known_version.is_none_or(|known| known < puller.version) {
            let remark = "the consumer's subscription not latest";
            return Err(ConsumerRefusal::new(Reason::OldSubscription, remark));
        }
        check.filter_type(&subscription.data.expression_type)?;
        subscription.filter.clone().map_err(|e| {
            let remark = format!(
                "The broker's consumer filter data is not exist!Your expression may be wrong! {e}"
            );
            ConsumerRefusal::new(Reason::NoFilter, remark)
        })
    }

    /// Reads and answers. A pull that finds nothing waits when it `may_wait`.
    pub fn run(
        self: &Arc<Self>,
        mut pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        may_wait: bool,
    ) {
        let Some(owed) = self.set.owes(&pull.group) else {
            return self.read(pull, requester, may_wait);
        };
        let Some((requester, seat)) = self.seat(&mut pull, requester) else {
            return;
        };
        let pulls = self.clone();
        let longest = pull.suspend.unwrap_or(QUOTA_WAIT);
        let read = move |may_read: bool| match may_read && !requester.is_gone() {
            true => {
                drop(seat);
                pulls.read(pull, requester, may_wait);
            }
            false => {
                let position = pulls.position(&pull, pull.offset);
                let status = PullStatus::NotFound;
                requester.answer(Ok(pull.without_messages(status, "OVER_QUOTA", position)));
            }
        };
        self.set.wait_for_quota(owed, longest, read);
    }

    /// `next` within the queue's present bounds.
    fn position(&self, pull: &CheckedPull, next: i64) -> QueuePosition {
        let (min, max) = self.set.queue_range(&pull.topic, pull.queue_id);
        QueuePosition { next, min, max }
    }

    fn read(
        self: &Arc<Self>,
        pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        may_wait: bool,
    ) {
        self.redirect_or_read(pull, requester, may_wait, ReadFrom::Memory);
    }

    fn redirect_or_read(
        self: &Arc<Self>,
        pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        may_wait: bool,
        from: ReadFrom,
    ) {
        let state = self.set.state();
        if let Some(offset) = state.reset(&pull.group, &pull.topic, pull.queue_id) {
            if !self.set.replica.is_slave_without_master() {
                return self.follow_reset(pull, requester, offset, may_wait);
            }
            if self
                .offsets
                .of_slave
                .send_to_reset(&pull.group, &pull.topic, pull.queue_id)
            {
                return requester.answer(Ok(self.moved_to(&pull, offset)));
            }
        }
        let after_jump = &self.offsets.after_jump;
        let queue = (&*pull.group, &*pull.topic, pull.queue_id);
        if self.set.leads() {
            let puller = (pull.consumer, pull.is_lite);
            let mut needs_disk = false;
            let starts_in_memory = || {
                needs_disk = from == ReadFrom::Memory
                    && self.replicas.start_needs_disk(&pull.topic, pull.queue_id);
                (!needs_disk).then(|| self.replicas.starts_in_memory(&pull.topic, pull.queue_id))
            };
            if let Some(offset) = after_jump.redirect(queue, pull.offset, puller, starts_in_memory)
            {
                return requester.answer(Ok(self.moved_to(&pull, offset)));
            }
            if needs_disk {
                return self.on_disk(pull, requester, move |pulls, pull, requester| {
                    pulls.redirect_or_read(pull, requester, may_wait, ReadFrom::Disk);
                });
            }
        } else if after_jump.needs_leader(queue) && !self.set.answers_pulls() {
            return requester.answer(Err(Failure::NotMaster));
        }
        match self.read_from(&pull, ReadFrom::Memory) {
            Ok(ReadOutcome::OnDisk)
            | Err(StoreError::Expired { .. } | StoreError::NotLocal { .. }) => {
                self.on_disk(pull, requester, move |pulls, pull, requester| {
                    match pulls.read_disk(&pull) {
                        Ok(outcome) => pulls.finish(pull, requester, outcome, may_wait),
                        Err(e) => requester.answer(Err(not_read(&pull, &e))),
                    }
                });
            }
            Ok(outcome) => self.finish(pull, requester, outcome, may_wait),
            Err(e) => requester.answer(Err(not_read(&pull, &e))),
        }
    }

    /// Continues a pull on a thread that may wait for the disk.
    fn on_disk(
        self: &Arc<Self>,
        pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        work: impl FnOnce(&Arc<Self>, CheckedPull, Box<dyn ConsumerRequest<PullResult>>)
        + Send
        + 'static,
    ) {
        let pulls = self.clone();
        let work = move |(pull, requester)| work(&pulls, pull, requester);
        let queue = (pull.topic.to_string(), pull.queue_id);
        if let Err((_, requester)) =
            self.set
                .cold_reads
                .run_in_queue(queue, (pull, requester), work)
        {
            let remark = "[OVERLOAD]too many pulls read from disk, start flow control";
            requester.answer(Err(Refusal::new(Reason::Busy, remark).into()));
        }
    }

    fn finish(
        self: &Arc<Self>,
        pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
        outcome: ReadOutcome,
        may_wait: bool,
    ) {
        let set = &self.set;
        match outcome {
            ReadOutcome::Found {
                parts,
                messages,
                position,
                last_position,
            } => {
                let bytes = parts.iter().map(Bytes::len).sum::<usize>();
                set.consumed(&pull.topic, &pull.group, messages as u64, bytes as u64);
                if set.leads() {
                    let (group, topic) = (&pull.group, &pull.topic);
                    self.offsets
                        .hand_out(group, topic, pull.queue_id, pull.offset..position.next);
                }
                requester.answer(Ok(PullResult {
                    parts,
                    suggest: self.replicas.suggest(pull.slow_broker_id, last_position),
                    ..pull.without_messages(PullStatus::Found, "FOUND", position)
                }));
            }
            ReadOutcome::InBucket => self.read_bucket(pull, requester, may_wait),
            // A follower may be behind: only the leader says that a queue has nothing.
            ReadOutcome::Nothing { .. } | ReadOutcome::AtMember if !set.answers_pulls() => {
                requester.answer(Err(Failure::NotMaster));
            }
            ReadOutcome::AtMember => self.read_member(pull, requester),
            // A leader without its lease may know less than a consumer who has read on at the next leader.
            ReadOutcome::Nothing { position, .. }
                if pull.offset > position.max && set.lease_or_lone_slave().is_err() =>
            {
                requester.answer(Err(Failure::NotMaster));
            }
            // The messages before that offset are on their way from the broker that this set follows, or the master has them.
            ReadOutcome::Nothing { position, .. }
                if pull.offset > position.max && (set.follows() || !set.leads()) =>
            {
                if may_wait && pull.suspend.is_some() {
                    return self.wait(pull, requester);
                }
                let position = self.position(&pull, pull.offset);
                let (status, name) = (PullStatus::Retry, "PULL_RETRY_IMMEDIATELY");
                requester.answer(Ok(pull.without_messages(status, name, position)));
            }
            ReadOutcome::Nothing {
                status,
                name,
                position,
            } => {
                if pull.offset > position.max && may_wait {
                    // Once: a pull with an offset that the queue never had is answered, too.
                    let pulls = self.clone();
                    return set.when_caught_up(move || pulls.run(pull, requester, false));
                }
                if status == PullStatus::NotFound && may_wait && pull.suspend.is_some() {
                    return self.wait(pull, requester);
                }
                set.stats.missed();
                requester.answer(Ok(pull.without_messages(status, name, position)));
            }
            // A read that was allowed to use the disk does not ask for it again.
            ReadOutcome::OnDisk => {
                let remark = "the queue cannot be read now";
                requester.answer(Err(Refusal::new(Reason::Busy, remark).into()));
            }
        }
    }
}

fn not_read(pull: &CheckedPull, error: &StoreError) -> Failure {
    tracing::error!(topic = %pull.topic, queue = pull.queue_id, offset = pull.offset, %error, "a pull cannot be read");
    Refusal::new(Reason::Other, format!("cannot read the queue: {error}")).into()
}
