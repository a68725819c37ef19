//! Storing prepared sends.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use raftmq_raft::{ProposeError, Short};
use raftmq_remoting::message::NewMessage;
use raftmq_store::commitlog::draft::PlacedMessage;

use super::{Prepared, Produce, RepeatCheck, Send, bad_timer};
use crate::failure::{Failure, Reason, Refusal};
use crate::names::{DLQ_PREFIX, RETRY_PREFIX};
use crate::schedule::recall::{RecallError, RecalledMessage};
use crate::set::quotas::{Sender, Sending, Turn};
use crate::set::write::evidence::{Confirmed, Written};
use crate::stats::exporter::CountedSend;
use crate::stats::items;
use crate::task::boxed;

/// A send that was stored.
pub struct Sent {
    pub confirmed: Confirmed,
    /// Of each message.
    pub placed: Vec<PlacedMessage>,
    /// Stored, and short of a stronger wish.
    pub short: Option<Short>,
    /// The queue the client is told.
    pub queue_id: i32,
    /// The unique id of a single message, or of a batch.
    pub unique_id: Option<String>,
    /// That message is a batch.
    pub is_batch: bool,
    /// How it can be taken back.
    pub recall_handle: Option<String>,
}

impl Send {
    fn sender(&self) -> Sender<'_> {
        Sender {
            topic: &self.topic,
            user: self.who.user.as_deref(),
            client: self.who.from,
        }
    }

    /// Messages as their sender counts them.
    pub(super) fn count(&self) -> u64 {
        self.inner_batch.unwrap_or(self.messages.len()) as u64
    }

    pub(super) fn sent(self, kept: Written) -> Sent {
        Sent {
            confirmed: kept.confirmed,
            placed: kept.stored.placed,
            short: kept.stored.short,
            queue_id: self.queue_id,
            unique_id: self.transaction_id,
            is_batch: self.inner_batch.is_some(),
            recall_handle: self.recall_handle,
        }
    }
}

impl Prepared {
    /// What a batch was taken apart into, bytes: its smallest messages have ten times as many as on the wire. 0 for a single
    /// message.
    pub fn memory(&self) -> usize {
        match self {
            Self::Send(Send { messages, .. }) if messages.len() > 1 => {
                let own = |m: &NewMessage| size_of::<NewMessage>() + m.properties.len();
                messages.iter().map(own).sum()
            }
            _ => 0,
        }
    }
}

impl Produce {
    /// Takes sends of one client to one topic from the quotas; None: they may be stored at once.
    ///
    /// # Errors
    /// A quota is used up.
    pub fn take_quota(&self, all: &[Prepared], deadline: Instant) -> Result<Option<Turn>, Refusal> {
        if self.set.config().quotas.is_empty() {
            return Ok(None);
        }
        let sends = || {
            all.iter().filter_map(|one| match one {
                Prepared::Send(send) | Prepared::TakeBack(send, _) => Some(send),
                Prepared::CreateFirst(_) => None,
            })
        };
        let Some(first) = sends().next() else {
            return Ok(None);
        };
        let messages = || sends().flat_map(|send| &send.messages);
        let sending = Sending {
            sender: first.sender(),
            messages: sends().map(Send::count).sum(),
            bytes: messages().map(|m| m.body.len() as u64).sum(),
        };
        self.set.take_quota(&sending, deadline)
    }

    /// Stores a send that came at `arrived` when the quotas allow it. `done` runs on a raft thread.
    pub fn store_in_turn(
        self: &Arc<Self>,
        prepared: Prepared,
        arrived: Instant,
        deadline: Instant,
        done: impl FnOnce(Result<Sent, Failure>) + std::marker::Send + 'static,
    ) {
        match self.take_quota(std::slice::from_ref(&prepared), deadline) {
            Ok(None) => self.store(prepared, arrived, deadline, done),
            Ok(Some(mut turn)) => {
                let (produce, at_once) = (self.clone(), turn.has_come());
                let store = move |turn: Turn| {
                    produce.store(prepared, arrived, deadline, move |result| {
                        drop(turn);
                        done(result);
                    });
                };
                if at_once {
                    return store(turn);
                }
                self.set.runtime.spawn(boxed(async move {
                    turn.wait().await;
                    store(turn);
                }));
            }
            Err(refusal) => done(Err(refusal.into())),
        }
    }

    /// Stores a send that came at `arrived` and has had its turn. `done` runs on a raft thread.
    pub fn store(
        self: &Arc<Self>,
        prepared: Prepared,
        arrived: Instant,
        deadline: Instant,
        done: impl FnOnce(Result<Sent, Failure>) + std::marker::Send + 'static,
    ) {
        match prepared {
            Prepared::Send(send) => self.propose_unless_repeated(send, arrived, deadline, done),
            Prepared::TakeBack(send, wanted) => {
                self.take_back(send, wanted, arrived, deadline, done)
            }
            Prepared::CreateFirst(config) => {
                self.set.create_topic(config, |failure| done(Err(failure)));
            }
        }
    }

    pub(super) fn propose(
        self: &Arc<Self>,
        mut send: Send,
        arrived: Instant,
        deadline: Instant,
        done: impl FnOnce(Result<Sent, Failure>) + std::marker::Send + 'static,
    ) {
        let config = self.set.config();
        if self.under_way() >= config.send_capacity {
            return done(Err(ProposeError::Busy.into()));
        }
        let count = send.count();
        let messages = std::mem::take(&mut send.messages);
        let bytes: usize = messages.iter().map(|m| m.body.len()).sum();
        let waits_in = messages.first().and_then(items::waiting_queue);
        let exporter = self.set.stats.exporter.as_ref();
        let counted = exporter.map(|_| CountedSend::of(&messages, self.set.now_ms()));
        let proposal = match [RETRY_PREFIX, DLQ_PREFIX]
            .iter()
            .any(|prefix| send.topic.starts_with(prefix))
        {
            true => self.set.retries(messages, deadline),
            false if self.set.has_no_room_for_sends() => {
                self.set.stats.put_failed();
                return done(Err(ProposeError::DiskFull.into()));
            }
            false => self.set.messages(messages, send.wait, deadline),
        };
        let produce = self.clone();
        self.under_way.fetch_add(1, Ordering::Relaxed);
        // With a check for repeats or a quota, another thread may propose something that has to come after this send.
        let may_be_overtaken = send.repeat_check == RepeatCheck::Off && config.quotas.is_empty();
        let done = move |result: Result<Written, ProposeError>| {
            produce.under_way.fetch_sub(1, Ordering::Relaxed);
            let stats = &produce.set.stats;
            match result {
                Ok(kept) => {
                    let took = arrived.elapsed();
                    stats.stored((&send.topic, send.queue_id), count, bytes as u64, took);
                    if let Some(queue) = waits_in {
                        stats.items.held_back(queue, bytes as u64);
                    }
                    if let Some((exporter, counted)) = stats.exporter.as_ref().zip(counted) {
                        exporter.stored(&send.topic, count, counted);
                    }
                    done(Ok(send.sent(kept)));
                }
                Err(e) => {
                    stats.put_failed();
                    done(Err(e.into()));
                }
            }
        };
        match may_be_overtaken {
            true => self.set.write_deferred(proposal, done),
            false => self.set.write(proposal, done),
        }
    }

    /// Stores a message that takes another one back, together with the end of that one.
    fn take_back(
        self: &Arc<Self>,
        mut send: Send,
        wanted: Option<RecalledMessage>,
        arrived: Instant,
        deadline: Instant,
        done: impl FnOnce(Result<Sent, Failure>) + std::marker::Send + 'static,
    ) {
        let Some(place) = self.timers.enter() else {
            return done(Err(ProposeError::Busy.into()));
        };
        // Without a valid name there is nothing to recall, and the message is stored nevertheless.
        let Some(wanted) = wanted else {
            return self.propose(send, arrived, deadline, done);
        };
        let produce = self.clone();
        self.set.runtime.spawn(boxed(async move {
            let messages = std::mem::take(&mut send.messages);
            let refused = |remark: &str| Refusal::new(Reason::Other, remark).into();
            let taken = produce.timers.take_back(&wanted, messages, deadline).await;
            done(match taken {
                Ok(kept) => Ok(send.sent(kept)),
                Err(RecallError::TooLate) => Err(bad_timer(&produce.set).into()),
                Err(RecallError::Contested) => Err(refused(
                    "the other message cannot be taken back now, try again",
                )),
                Err(RecallError::Refused(e)) => Err(e.into()),
            });
            drop(place);
        }));
    }
}
