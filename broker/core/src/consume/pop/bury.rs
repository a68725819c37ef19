//! Dead letters: messages in flight that no consumer could process.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raftmq_raft::ProposeError;
use raftmq_remoting::ByteStr;
use raftmq_remoting::message::{StoredRecord, perm};
use raftmq_store::Command;
use raftmq_store::group_member::is_member;
use raftmq_store::pops::{PopAck, PopId, bit};

use super::Pops;
use super::claims::Side;
use crate::consume::give_back::dead_letter;
use crate::failure::{Failure, Reason, Refusal};
use crate::names;
use crate::set::read::lookup::{ColdQueue, Queued, read_local};
use crate::set::topics::creation::plain_topic;
use crate::set::write::evidence::{Confirmed, confirmed};
use crate::task::boxed;

/// A message in flight that becomes a dead letter.
#[derive(Clone)]
pub struct DeadLetter {
    pub id: PopId,
    pub offset: i64,
    /// The topic from which its consumer popped it.
    pub topic: String,
}

impl Pops {
    /// Stores a message for its group's dead letter topic, and ends its flight in the same entry. A message that is not in flight any
    /// more was acknowledged, buried or stored again: nothing happens. A broadcasting member has no dead letters, and only drops
    /// the message. `done` may run on another thread.
    pub fn bury(
        self: &Arc<Self>,
        dead: DeadLetter,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        if is_member(&dead.id.group) {
            let bits = bit(dead.id.start, dead.offset).unwrap_or(0);
            return self.ack(vec![PopAck { id: dead.id, bits }], deadline, done);
        }
        let set = &self.set;
        let mut claims = self.claims.lock();
        if self.proposed.lock().find(&dead.id, dead.offset).is_some() {
            if Instant::now() >= deadline {
                drop(claims);
                return done(Err(ProposeError::Late.into()));
            }
            // The pop was answered before its commit. If it has no effect, the message comes again and must not be a dead letter too.
            let pops = self.clone();
            return claims.wait(Box::new(move || pops.bury(dead, deadline, done)));
        }
        drop(claims);
        let Some(id) = set.state().popped().find(&dead.id, dead.offset) else {
            return done(set.nothing_to_change());
        };
        let dlq = names::dlq_topic(&id.group);
        if set.state().topic(&dlq).is_none() {
            let config = plain_topic(&dlq, 1, perm::READ | perm::WRITE);
            return set.create_topic(config, |failure| done(Err(failure)));
        }
        let pops = self.clone();
        let work = move |(id, done)| pops.read_dead(id, dead, deadline, done);
        if let Err((_, done)) = set.cold_reads.run((id, done), work) {
            let remark = "[OVERLOAD]too many requests read from disk, start flow control";
            done(Err(Refusal::new(Reason::Busy, remark).into()));
        }
    }

    fn read_dead(
        self: &Arc<Self>,
        id: PopId,
        dead: DeadLetter,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        match read_local(&self.set, &id.topic, id.queue_id, dead.offset) {
            Ok(Queued::Local(bytes)) => return self.store_dead(id, dead, &bytes, deadline, done),
            Ok(Queued::Gone) => return done(self.set.nothing_to_change()),
            Ok(Queued::NotLocal) => {}
            Err(error) => return done(Err(error.into())),
        }
        let (pops, queue) = (
            self.clone(),
            ColdQueue::new(&self.set, &id.topic, id.queue_id),
        );
        self.set.runtime.spawn(boxed(async move {
            let read = tokio::time::timeout_at(deadline.into(), queue.message(dead.offset)).await;
            // The flight may have ended while the bucket was read.
            let id = pops.set.state().popped().find(&dead.id, dead.offset);
            match (read.unwrap_or(Err(ProposeError::Late.into())), id) {
                (Ok(Some(bytes)), Some(id)) => pops.store_dead(id, dead, &bytes, deadline, done),
                (Ok(None), _) | (_, None) => done(pops.set.nothing_to_change()),
                (Err(failure), _) => done(Err(failure)),
            }
        }));
    }

    fn store_dead(
        self: &Arc<Self>,
        id: PopId,
        dead: DeadLetter,
        bytes: &Bytes,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let set = &self.set;
        let role = set.replica.role();
        let Ok(record) = StoredRecord::parse(bytes) else {
            let remark = "the message cannot be read";
            return done(Err(Refusal::new(Reason::Other, remark).into()));
        };
        let Some(bits) = bit(id.start, dead.offset) else {
            return done(set.nothing_to_change());
        };
        let mut claims = self.claims.lock();
        if claims.take(role.term, Side::Revival, &id, bits) == 0 {
            if Instant::now() >= deadline {
                drop(claims);
                return done(Err(ProposeError::Late.into()));
            }
            // The other request may fail, or only change the invisible time. Then the message is still in flight.
            let pops = self.clone();
            return claims.wait(Box::new(move || pops.bury(dead, deadline, done)));
        }
        drop(claims);
        let message = dead_letter(set, &id.group, &dead.topic, bytes, &record);
        let acks = vec![PopAck { id, bits }];
        let command = Command::PopAcked { acks: acks.clone() };
        let proposal = raftmq_raft::Proposal {
            deadline,
            ..set.entry(role.term, vec![message], vec![command])
        };
        let pops = self.clone();
        let (topic, group) = (dead.topic.clone(), dead.id.group.clone());
        set.write(proposal, move |result| {
            let waiters = {
                let mut claims = pops.claims.lock();
                if !matches!(result, Err(ProposeError::Unknown)) {
                    claims.release(role.term, Side::Revival, &acks);
                }
                claims.waiters()
            };
            waiters.into_iter().for_each(|waiter| waiter());
            // A queue that is consumed in order may be free now.
            pops.waiting
                .wake_topic(&ByteStr::from(acks[0].id.topic.as_str()));
            if result.is_ok() {
                pops.set.stats.sent_back(&topic, &topic, &group, true);
            }
            done(confirmed(result));
        });
    }
}
