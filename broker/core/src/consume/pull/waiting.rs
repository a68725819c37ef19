//! Pulls that wait for a message ([`crate::consume::waiting`]).

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_remoting::ByteStr;

use super::request::{CheckedPull, PullResult, PullStatus};
use super::{Pulls, TOO_MANY_WAIT};
use crate::consume::account::{Account, Seat};
use crate::consume::waiting::{
    ConsumerRequest, LongPolling, NewMessages, WaitingConsumer, WaitingConsumers, WaitingGroup,
};
use crate::failure::{Reason, Refusal};
use crate::set::BrokerSet;

/// Pulls that wait at once. A refused one comes again after a second.
const MAX_WAITING: usize = 200_000;
/// Bytes that they may take; each is about a KiB.
const MAX_WAITING_BYTES: usize = 64 << 20;

/// A pull that waits.
pub struct WaitingPull {
    requester: Box<dyn ConsumerRequest<PullResult>>,
    pull: CheckedPull,
    until: Instant,
    seat: Seat,
}

impl WaitingConsumer for WaitingPull {
    const FOR_ONE_QUEUE: bool = true;

    fn group(&self) -> &ByteStr {
        &self.pull.group
    }

    fn topic(&self) -> &ByteStr {
        &self.pull.topic
    }

    fn queue_id(&self) -> i32 {
        self.pull.queue_id
    }

    fn other_topics(&self) -> Vec<ByteStr> {
        Vec::new()
    }

    fn until(&self) -> Instant {
        self.until
    }

    fn is_gone(&self) -> bool {
        self.requester.is_gone()
    }
}

/// All pulls that wait.
pub fn waiting_pulls() -> WaitingConsumers<WaitingPull> {
    let account = Account::new(MAX_WAITING, MAX_WAITING_BYTES);
    WaitingConsumers::new(account, MAX_WAITING)
}

impl LongPolling for Pulls {
    type Consumer = WaitingPull;

    fn set(&self) -> &BrokerSet {
        &self.set
    }

    fn waiting(&self) -> &WaitingConsumers<WaitingPull> {
        &self.waiting
    }

    fn serve(self: &Arc<Self>, group: &Arc<WaitingGroup<WaitingPull>>) {
        let end = || self.set.queue_range(&group.topic, group.queue_id()).1;
        let woken = group.take(|one, new| match new {
            // Every few seconds: its offset moves over messages that its filter leaves out.
            NewMessages::None => end() > one.pull.offset,
            NewMessages::Tagged(codes) => {
                let mut codes = codes.iter();
                codes.any(|code| one.pull.filter.may_match(*code))
            }
            NewMessages::Any => true,
        });
        let now = Instant::now();
        for one in woken {
            let waits_on = now < one.until;
            self.run_again(one, waits_on);
        }
    }

    /// A last read: the answer tells the messages that the filter left out, too.
    fn time_out(self: &Arc<Self>, one: WaitingPull) {
        self.run_again(one, false);
    }

    fn waits_without_leader(&self) -> bool {
        self.set.replica.is_slave_without_master()
    }

    /// Answers PULL_RETRY_IMMEDIATELY.
    fn release(&self, one: WaitingPull) {
        let pull = &one.pull;
        let position = self.position(pull, pull.offset);
        let answer = pull.without_messages(PullStatus::Retry, "PULL_RETRY_IMMEDIATELY", position);
        one.requester.answer(Ok(answer));
    }
}

impl Pulls {
    /// Runs a pull again, which keeps the end of its wait.
    fn run_again(self: &Arc<Self>, one: WaitingPull, may_wait: bool) {
        if one.is_gone() {
            return;
        }
        if !self.set.answers_pulls() {
            return self.release(one);
        }
        let WaitingPull {
            requester,
            mut pull,
            until,
            seat,
        } = one;
        drop(seat);
        // The time that is left: a wake-up for nothing does not make the wait longer.
        pull.suspend = Some(until.saturating_duration_since(Instant::now()));
        self.run(pull, requester, may_wait);
    }

    /// A place for a pull that will wait. None: there is no room, which is answered.
    pub(super) fn seat(
        &self,
        pull: &mut CheckedPull,
        mut requester: Box<dyn ConsumerRequest<PullResult>>,
    ) -> Option<(Box<dyn ConsumerRequest<PullResult>>, Seat)> {
        requester.wait();
        // Copies that keep no request's memory alive.
        pull.group = ByteStr::from(pull.group.as_str());
        pull.topic = ByteStr::from(pull.topic.as_str());
        let own = size_of::<WaitingPull>() + size_of::<WaitingGroup<WaitingPull>>();
        let bytes = own + requester.bytes() + pull.filter.tag_bytes();
        match self.waiting.account.seat(bytes) {
            Some(seat) => Some((requester, seat)),
            None => {
                let refusal = Refusal::new(Reason::Busy, TOO_MANY_WAIT);
                requester.answer(Err(refusal.into()));
                None
            }
        }
    }

    /// Lets a pull wait that found nothing.
    pub(super) fn wait(
        self: &Arc<Self>,
        mut pull: CheckedPull,
        requester: Box<dyn ConsumerRequest<PullResult>>,
    ) {
        let Some((requester, seat)) = self.seat(&mut pull, requester) else {
            return;
        };
        let config = self.set.config();
        let mut time = pull.suspend.unwrap_or_default();
        if !config.long_polling {
            time = time.min(Duration::from_millis(config.short_polling_ms));
        }
        let offset = pull.offset;
        let entered = self.waiting.enter(WaitingPull {
            requester,
            pull,
            until: Instant::now() + time,
            seat,
        });
        match entered {
            Ok(group) => {
                // A message may have arrived since the read.
                let end = self.set.queue_range(&group.topic, group.queue_id()).1;
                if end > offset || !self.set.answers_pulls() {
                    self.waiting.wake(&group);
                }
            }
            Err(one) => {
                let refusal = Refusal::new(Reason::Busy, TOO_MANY_WAIT);
                one.requester.answer(Err(refusal.into()));
            }
        }
    }

    /// Wakes the pulls of a group for a queue whose offset was reset.
    pub fn wake_for_reset(&self, group: &str, topic: &str, queue_id: i32) {
        let topic = ByteStr::from(topic);
        if let Some(group) = self.waiting.find(group, &topic, Some(queue_id)) {
            self.waiting.wake(&group);
        }
    }
}
