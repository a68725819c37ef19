//! Resuming a transaction that was checked too often.
//!
//! Its message lies in TRANS_CHECK_MAX_TIME_TOPIC. An administrator names it by its offset id. It becomes a half message
//! again, and its checks begin again. For a transaction that is still pending RocketMQ creates a second half message. Here
//! only its checks begin again.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raftmq_raft::{AckLevel, Proposal, ProposeError};
use raftmq_remoting::message::properties as prop;
use raftmq_remoting::message::{NewMessage, StoredRecord};
use raftmq_store::{Command, PendingTransaction};

use super::{TransactionClaim, Transactions, find, target};
use crate::failure::{Failure, Reason, Refusal};
use crate::message::{copy, properties};
use crate::names;
use crate::set::BrokerSet;
use crate::set::write::evidence::{Confirmed, confirmed};

/// How a transaction is resumed.
enum Resumption {
    /// It has ended: it gets a new half message.
    Half(Box<NewMessage>),
    /// It is pending: its checks begin again.
    Again(PendingTransaction),
}

impl Transactions {
    /// Begins the checks again for the transaction whose message lies at a position of the local log. Reads the disk.
    pub fn resume(
        self: &Arc<Self>,
        position: i64,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        match self.set.replica.read_record_at(position) {
            Ok(message) => self.resume_message(position, &message, deadline, done),
            Err(error) => done(Err(Refusal::new(Reason::Other, unreadable(&error)).into())),
        }
    }

    /// As [`Self::resume`], for a caller that has read the message, perhaps from the bucket.
    pub fn resume_message(
        self: &Arc<Self>,
        position: i64,
        message: &Bytes,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let role = self.set.replica.role();
        if !role.serving {
            return done(Err(Failure::Nobody("not the master any more")));
        }
        let refused = |why: &str| Err(Refusal::new(Reason::Other, why).into());
        let Some(mut claim) = TransactionClaim::take(self, role.term, position) else {
            return done(refused(
                "the transaction is being ended, checked or put back",
            ));
        };
        let (messages, commands) = match resumption(&self.set, position, message) {
            Ok(Resumption::Half(message)) => (vec![*message], Vec::new()),
            Ok(Resumption::Again(pending)) => {
                let pending = vec![pending];
                (Vec::new(), vec![Command::TransactionChecked { pending }])
            }
            Err(why) => return done(refused(&why)),
        };
        let proposal = Proposal {
            messages,
            commands,
            ack: Some(AckLevel::Majority),
            only_term: Some(role.term),
            deadline,
        };
        self.set.write(proposal, move |result| {
            claim.stays = matches!(result, Err(ProposeError::Unknown));
            drop(claim);
            if result.is_ok() {
                tracing::info!(position, "the checks of a transaction begin again");
            }
            done(confirmed(result));
        });
    }
}

fn unreadable(error: &dyn std::fmt::Display) -> String {
    format!("the message cannot be read: {error}")
}

fn resumption(set: &BrokerSet, position: i64, bytes: &Bytes) -> Result<Resumption, String> {
    let record = StoredRecord::parse(bytes).map_err(|e| unreadable(&e))?;
    if set.state().predates_deletion(&record) {
        return Err("the transaction's topic was deleted".to_owned());
    }
    let id = record.property(prop::UNIQ_KEY).unwrap_or_default();
    let group = record.property(prop::PGROUP).unwrap_or_default();
    match record.topic() {
        names::HALF_TOPIC => {
            let pending = set.state().transaction(position);
            let pending = pending.map_err(|e| unreadable(&e))?;
            pending
                .map(|pending| again(set, pending))
                .ok_or("the transaction has ended".into())
        }
        names::CHECK_MAX_TIME_TOPIC => {
            let put_back = find::pending(set, id, group, |_| true).map_err(|e| unreadable(&e))?;
            if put_back.is_some() {
                return Err("the transaction is pending already".to_owned());
            }
            half(set, bytes, &record)
        }
        topic => Err(format!("a message of {topic} is no half message")),
    }
}

fn again(set: &BrokerSet, pending: PendingTransaction) -> Resumption {
    Resumption::Again(PendingTransaction {
        checks: 0,
        since_ms: set.now_ms(),
        ..pending
    })
}

fn half(set: &BrokerSet, bytes: &Bytes, record: &StoredRecord<'_>) -> Result<Resumption, String> {
    if target(record).is_none() {
        return Err("the half message names no topic or queue".to_owned());
    }
    let dropped = [prop::TRANSACTION_CHECK_TIMES];
    let properties = properties::rebuild(record.properties(), &dropped, &[]);
    let place = (names::HALF_TOPIC, 0);
    let message = copy(set.store_host, bytes, record, place, properties);
    Ok(Resumption::Half(Box::new(message)))
}
