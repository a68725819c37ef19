//! The commit or rollback of a transaction by its producer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raftmq_raft::{AckLevel, Proposal, ProposeError};
use raftmq_remoting::message::{
    NewMessage, StoredRecord, parse_offset_msg_id, properties as prop, sysflag,
};
use raftmq_store::{Command, PendingTransaction, version};

use super::{TransactionClaim, TransactionEnd, Transactions, find, repeats, target, with_checks};
use crate::access::policy::{Action, Resource};
use crate::failure::{Failure, Reason, Refusal};
use crate::message::copy;
use crate::message::properties::{self, COMMITTED, DELIVERED, MAX_PROPERTIES, SendOptions};
use crate::names;
use crate::set::BrokerSet;
use crate::set::duplicates::Verdict;
use crate::set::read::timed_reads::is_hang;
use crate::set::topics::fewer_queues::delivery_queue;
use crate::set::write::evidence::{Confirmed, confirmed};
use crate::task::boxed;

const MISSING: &str = "Find prepared transaction message failed";
/// Ends that wait for a hanging read of their half message. Further ones are left to the checks.
pub(super) const MAX_HANGING: usize = 1_024;
/// The pause before the next attempt of such an end, and the time that the attempt gets.
const AFTER_HANG: Duration = Duration::from_secs(1);
const ATTEMPT: Duration = Duration::from_secs(10);

fn missing(why: &dyn std::fmt::Display) -> Refusal {
    Refusal::new(Reason::Other, format!("{MISSING}: {why}"))
}

impl Transactions {
    /// Ends a transaction. `done` may run on another thread.
    pub fn end(
        self: &Arc<Self>,
        end: TransactionEnd,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let (shared, position) = (self.clone(), end.position);
        let resume = move |applied| match applied {
            Ok(()) => shared.find_and_decide(end, deadline, done),
            Err(failure) => done(Err(failure)),
        };
        (self.early_ends).when_applied(&self.set, position, deadline, resume);
    }

    fn find_and_decide<F: FnOnce(Result<Confirmed, Failure>) + Send + 'static>(
        self: &Arc<Self>,
        end: TransactionEnd,
        deadline: Instant,
        done: F,
    ) {
        let position = end.position;
        let is_there = || matches!(self.set.state().transaction(position), Ok(Some(_)));
        if self.set.replica.is_hot(position) && is_there() {
            return self.decide(&end, Some(position), deadline, done);
        }
        let shared = self.clone();
        let work = move |(end, done): (TransactionEnd, F)| {
            let Ok(position) = find::position(&shared.set, &end) else {
                return shared.end_after_hang(end, done);
            };
            // The decision delays deletions, and other ends wait behind those. So the half message is brought into memory first.
            if let Some(Err(error)) = position.map(|position| shared.set.timed_record_at(position))
                && is_hang(&error)
            {
                return shared.end_after_hang(end, done);
            }
            shared.decide(&end, position, deadline, done);
        };
        if let Err((_, done)) = self.set.cold_reads.run((end, done), work) {
            let remark = "[OVERLOAD]too many reads from disk";
            done(Err(Refusal::new(Reason::Busy, remark).into()));
        }
    }

    /// Repeats an end while this replica leads. A remoting producer sends it only once, and may be gone before the next check.
    fn end_after_hang(
        self: &Arc<Self>,
        end: TransactionEnd,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let Ok(permit) = self.hanging_ends.clone().try_acquire_owned() else {
            return done(Err(Refusal::new(
                Reason::Busy,
                "[OVERLOAD]too many reads from disk",
            )
            .into()));
        };
        let shared = self.clone();
        self.set.runtime.spawn(boxed(async move {
            tokio::time::sleep(AFTER_HANG).await;
            drop(permit);
            if !shared.set.replica.role().serving {
                return done(Err(Failure::NotMaster));
            }
            shared.find_and_decide(end, Instant::now() + ATTEMPT, done);
        }));
    }

    /// Repeats an end when the claim of the transaction at this position is released.
    fn end_when_free(
        self: &Arc<Self>,
        end: TransactionEnd,
        (term, position): (u64, i64),
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let freed = (self.claimed.lock().enter(term)).and_then(|all| all.wait_for(position));
        let shared = self.clone();
        self.set.runtime.spawn(boxed(async move {
            if let Some(freed) = freed.filter(|_| Instant::now() < deadline)
                && tokio::time::timeout_at(deadline.into(), freed)
                    .await
                    .is_ok()
            {
                return shared.find_and_decide(end, deadline, done);
            }
            let remark = "the transaction is being ended or checked";
            done(Err(Refusal::new(Reason::Other, remark).into()));
        }));
    }

    /// `found` is the position at which the transaction was pending a moment ago.
    fn decide(
        self: &Arc<Self>,
        end: &TransactionEnd,
        found: Option<i64>,
        deadline: Instant,
        done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
    ) {
        let role = self.set.replica.role();
        if !role.serving {
            return done(Err(Failure::Nobody("not the master any more")));
        }
        let Some(position) = found else {
            return done(Err(Refusal::new(Reason::Other, MISSING).into()));
        };
        let Some(no_deletion) = self.set.deletion_lock.try_hold() else {
            let (shared, end) = (self.clone(), end.clone());
            return drop(self.set.runtime.spawn(boxed(async move {
                drop(shared.set.deletion_lock.hold().await);
                shared.find_and_decide(end, deadline, done);
            })));
        };
        // A check or a move has the claim, or the half message has just moved.
        let claim = TransactionClaim::take(self, role.term, position);
        let pending = self.set.state().transaction(position).transpose();
        let Some((mut claim, pending)) = claim.zip(pending) else {
            return self.end_when_free(end.clone(), (role.term, position), deadline, done);
        };
        let pending = pending.map_err(|error| missing(&error));
        let ended = pending.and_then(|pending| outcome(&self.set, end, &pending));
        let (message, topic, born_ms) = match ended {
            Ok(outcome) => outcome,
            Err(refusal) => return done(Err(refusal.into())),
        };
        let candidate = message.as_ref();
        let candidate = candidate.and_then(|m| repeats::candidate(&self.set, &topic, m, end));
        let wait = (message.as_ref())
            .filter(|_| candidate.is_some())
            .and_then(|message| repeats::Wait::of(self, &topic, message, (end, position)));
        let deadline = match wait {
            Some(_) => deadline + repeats::MAX_WAIT,
            None => deadline,
        };
        // A long wait must not delay deletions, so the topic is checked again after it.
        let no_deletion = wait.is_none().then_some(no_deletion);
        let term = role.term;
        let (set, is_commit) = (self.set.clone(), end.commit);
        let go_on = move |verdict| {
            let is_repeat = match verdict {
                Verdict::New => false,
                Verdict::Compare => repeats::is_known_repeat(&set, &topic, position),
                Verdict::Refused(error) => {
                    drop(claim);
                    done(Err(error.into()));
                    return false;
                }
            };
            let is_stored =
                !is_repeat && set.state().topic_deletion(&topic) <= Some(position as u64);
            let proposal = Proposal {
                messages: message.into_iter().filter(|_| is_stored).collect(),
                commands: vec![Command::TransactionDone {
                    positions: vec![position],
                }],
                ack: Some(AckLevel::Majority),
                only_term: Some(term),
                deadline,
            };
            set.clone().write(proposal, move |result| {
                if let Some(exporter) = set.stats.exporter.as_ref().filter(|_| result.is_ok()) {
                    let age_ms = set.now_ms().saturating_sub(born_ms);
                    exporter.transaction_ended(&topic, is_commit, age_ms);
                }
                if is_repeat && result.is_ok() {
                    set.stats.duplicates_dropped.increment(1);
                }
                claim.stays = matches!(result, Err(ProposeError::Unknown));
                drop(claim);
                done(confirmed(result));
            });
            drop(no_deletion);
            is_stored
        };
        match (candidate, wait) {
            (Some(candidate), Some(wait)) => {
                let check = wait.then_check(self.set.clone(), term, candidate, go_on);
                self.set.runtime.spawn(boxed(check));
            }
            (Some(candidate), None) => self.set.check_duplicate(candidate, go_on),
            (None, _) => drop(go_on(Verdict::New)),
        }
    }
}

/// The message that this end stores for a pending half message, which a rollback does not. Then the half
/// message's real topic and born time.
///
/// # Errors
/// The end is refused, in RocketMQ's words.
fn outcome(
    set: &BrokerSet,
    end: &TransactionEnd,
    pending: &PendingTransaction,
) -> Result<(Option<NewMessage>, String, i64), Refusal> {
    let wrong = |remark: &str| Refusal::new(Reason::Other, remark);
    let position = pending.position;
    let read = set.replica.read_record_at(position);
    let bytes = read.map_err(|e| missing(&e))?;
    let record = StoredRecord::parse(&bytes).map_err(|e| missing(&e))?;
    if !end.from_check && is_late(set, &record, pending, end.arrived) {
        let remark = "its check immunity time is over, the transaction ends by a check";
        return Err(Refusal::new(Reason::IllegalOperation, remark));
    }
    if record.property(prop::PGROUP) != Some(end.producer_group.as_str()) {
        return Err(wrong("The producer group wrong"));
    }
    if let Some((topic, _)) = target(&record) {
        end.rights.permit(Resource::topic(topic), &[Action::Pub])?;
    }
    // A half message that was moved has another offset, too.
    let moved = position != end.position;
    if !moved && record.queue_offset() != end.queue_offset {
        return Err(wrong("The transaction state table offset wrong"));
    }
    if names_another(end, &record) {
        return Err(missing(&"another transaction is at its position"));
    }
    let mut message = end.commit.then(|| real(set, &bytes, &record)).transpose()?;
    if let Some(message) = message.as_mut().filter(|_| pending.checks > 0) {
        message.properties = with_checks(&message.properties, pending.checks);
    }
    let topic = target(&record).map_or("", |(topic, _)| topic);
    Ok((message, topic.to_owned(), record.born_timestamp()))
}

/// Whether an end has the unique id of another half message. With ASYNC_MASTER a fail-over can lose a half message, and the next
/// one can get its position and its queue offset.
///
/// An offset message id, or an id of another length, proves nothing. A client that sends one could otherwise end no transaction.
fn names_another(end: &TransactionEnd, record: &StoredRecord<'_>) -> bool {
    let id = end.unique_id.as_str();
    let own = record.property(prop::UNIQ_KEY);
    own.is_some_and(|own| own.len() == id.len() && own != id)
        && !parse_offset_msg_id(id).is_ok_and(|(_, position)| position == end.position)
}

/// Whether a half message with a check immunity time is older than that, and than `transactionTimeOut`. Then its producer has been
/// asked, or will be, and an end that answers no check may be older than its answer. Measured by the set's clock.
fn is_late(
    set: &BrokerSet,
    record: &StoredRecord<'_>,
    pending: &PendingTransaction,
    arrived: Instant,
) -> bool {
    let Some(seconds) = record
        .property(prop::CHECK_IMMUNITY_TIME_IN_SECONDS)
        .filter(|s| !s.is_empty())
    else {
        return false;
    };
    let immune = seconds.parse::<i64>().unwrap_or(0).saturating_mul(1000);
    let limit = immune.max(set.config().transaction_timeout_ms as i64);
    let arrived_ms = set.now_ms() - arrived.elapsed().as_millis() as i64;
    arrived_ms.saturating_sub(pending.since_ms) > limit
}

/// The message that a commit stores.
fn real(set: &BrokerSet, bytes: &Bytes, record: &StoredRecord<'_>) -> Result<NewMessage, Refusal> {
    let wrong = |remark: String| Refusal::new(Reason::Other, remark);
    let Some((topic, queue)) = target(record) else {
        return Err(wrong("the half message names no topic or queue".to_owned()));
    };
    let Some(config) = set.state().topic(topic) else {
        return Err(wrong(format!("topic[{topic}] not exist")));
    };
    if set.state().predates_deletion(record) {
        return Err(wrong(format!(
            "topic[{topic}] was deleted after this transaction began"
        )));
    }
    let stored = record.properties();
    let mut dropped = vec![prop::TRAN_MSG, prop::TRANSACTION_CHECK_TIMES, DELIVERED];
    let mut add = Vec::new();
    if set.state().set_version() >= version::MARKED_COMMITS {
        add.push((prop::TRAN_MSG, COMMITTED));
    }
    let (place, properties) = match due(set, record) {
        // Its properties name the real topic already.
        Some((place, at)) => {
            let at = at.to_string();
            let add = [&add[..], &[(prop::TIMER_OUT_MS, at.as_str())]].concat();
            (place, properties::rebuild(stored, &dropped, &add))
        }
        None => {
            dropped.extend([prop::REAL_TOPIC, prop::REAL_QID]);
            let properties = properties::rebuild(stored, &dropped, &add);
            ((topic, delivery_queue(&config, queue)), properties)
        }
    };
    if properties.len() > MAX_PROPERTIES {
        return Err(wrong(
            "the half message's properties leave no room for its time".to_owned(),
        ));
    }
    let mut message = copy(set.store_host, bytes, record, place, properties);
    message.sys_flag |= sysflag::TRANSACTION_COMMIT;
    message.prepared_transaction_offset = record.physical_offset();
    Ok(message)
}

/// The topic and queue where a committed half message waits, and until when; None: it is delivered at once. Its limits were checked
/// when it was sent.
fn due(set: &BrokerSet, record: &StoredRecord<'_>) -> Option<((&'static str, i32), i64)> {
    let wishes = SendOptions::read(record.properties());
    let now = set.now_ms();
    let level = wishes.delay.and_then(|level| level.parse().ok());
    if let Some((level, delay_ms)) = set.config().delay_levels.resolve(level.unwrap_or(0)) {
        return Some(((names::SCHEDULE_TOPIC, level - 1), now + delay_ms));
    }
    let at = wishes.timer?.deliver_at_ms(now)?;
    (at > now).then_some(((names::TIMER_TOPIC, 0), at))
}
