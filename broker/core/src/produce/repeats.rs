//! Sends to a topic with `duplicate.window`: a repeat is not stored, and gets the answer of its first copy.

use std::sync::Arc;
use std::time::Instant;

use raftmq_raft::ProposeError;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::NewMessage;
use raftmq_store::StoreError;

use super::{Produce, Send, Sent};
use crate::failure::Failure;
use crate::message::duplicates;
use crate::schedule::recall;
use crate::set::duplicates::first_copy::FirstCopy;
use crate::set::duplicates::{Candidate, CheckedRequest, Verdict};

/// How a send is checked for being a repeat.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RepeatCheck {
    /// Its topic has no window.
    Off,
    /// It is always stored, but not before the checked sends that its connection has sent earlier.
    KeepOrder,
    Hash(u64),
}

impl RepeatCheck {
    /// For a send whose first message is `first`. Without `may_be_dropped` it is always stored.
    pub fn of(topic: &TopicConfig, first: &NewMessage, may_be_dropped: bool) -> Self {
        if topic.duplicate_window().is_none() {
            return Self::Off;
        }
        let hash = duplicates::hash_of(&topic.topic_name, first).filter(|_| may_be_dropped);
        hash.map_or(Self::KeepOrder, Self::Hash)
    }
}

struct CheckedSend<F> {
    produce: Arc<Produce>,
    send: Send,
    arrived: Instant,
    deadline: Instant,
    done: F,
}

impl<F: FnOnce(Result<Sent, Failure>) + std::marker::Send + 'static> CheckedRequest
    for CheckedSend<F>
{
    fn has_first_copy(&self) -> bool {
        matches!(self.first_copy(), Some(Ok(_)))
    }

    fn go_on(self: Box<Self>, verdict: Verdict) -> bool {
        let first = match verdict {
            Verdict::New => Ok(None),
            Verdict::Compare => self.first_copy().transpose().map_err(Failure::from),
            Verdict::Refused(error) => Err(error.into()),
        };
        let first = match first {
            Ok(first) => first,
            Err(failure) => {
                self.produce.set.stats.put_failed();
                (self.done)(Err(failure));
                return false;
            }
        };
        let (produce, send, deadline) = (self.produce, self.send, self.deadline);
        let is_new = first.is_none();
        match first {
            None => produce.propose(send, self.arrived, deadline, self.done),
            Some(first) => produce.answer_repeat(send, first, deadline, Box::new(self.done)),
        }
        is_new
    }
}

impl<F> CheckedSend<F> {
    fn first_copy(&self) -> Option<Result<FirstCopy, StoreError>> {
        let RepeatCheck::Hash(hash) = self.send.repeat_check else {
            return None;
        };
        let Send {
            topic, messages, ..
        } = &self.send;
        self.produce.set.try_first_copy(topic, hash, messages)
    }
}

impl Produce {
    pub(super) fn propose_unless_repeated(
        self: &Arc<Self>,
        send: Send,
        arrived: Instant,
        deadline: Instant,
        done: impl FnOnce(Result<Sent, Failure>) + std::marker::Send + 'static,
    ) {
        let hash = match send.repeat_check {
            RepeatCheck::Off => return self.propose(send, arrived, deadline, done),
            RepeatCheck::KeepOrder => None,
            RepeatCheck::Hash(hash) => Some(hash),
        };
        let candidate = Candidate {
            sender: send.messages.first().map(|message| message.born_host),
            hash,
            is_suspected: false,
        };
        let request = CheckedSend {
            produce: self.clone(),
            send,
            arrived,
            deadline,
            done,
        };
        self.set.check_request(candidate, Box::new(request));
    }

    /// Answers when an empty entry is stored as this send asks. The first copy lies before that entry, so it is on as many
    /// disks as a new message would be.
    fn answer_repeat(
        &self,
        mut send: Send,
        first: FirstCopy,
        deadline: Instant,
        done: Box<dyn FnOnce(Result<Sent, Failure>) + std::marker::Send>,
    ) {
        send.queue_id = first.queue_id;
        if let (Some(handle), Some(due_ms), Some(id)) =
            (&mut send.recall_handle, first.due_ms, &send.transaction_id)
        {
            *handle = recall::handle(&send.topic, &self.set.config().name, due_ms, id);
        }
        let set = self.set.clone();
        let empty = set.messages(Vec::new(), send.wait, deadline);
        // The replica checks this only for proposals with messages.
        if set.replica.has_too_few_in_sync_for(&empty) {
            set.stats.put_failed();
            return done(Err(ProposeError::NotEnoughInSync.into()));
        }
        self.set.write(empty, move |result| {
            done(result.map_err(Failure::from).map(|mut written| {
                set.stats.duplicates_dropped.increment(send.count());
                written.stored.placed = first.placed;
                send.sent(written)
            }));
        });
    }
}
