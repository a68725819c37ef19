//! Recalling delayed messages that have a time of their own: by the handle that the producer got, or in the older way, by a
//! send with TIMER_DEL_UNIQKEY.
//!
//! RocketMQ stores a second message for the same second, which cancels the first when both are due. Here an entry of the log
//! removes the timer at once, in the leader's own term. So after the answer no later leader has the timer either. As with
//! RocketMQ, recalling an unknown message succeeds while its time has not come. Timers are claimed while they are recalled
//! ([`super::claims::TimerClaims`]), so that none is delivered meanwhile.

use std::time::Instant;

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use raftmq_raft::{AckLevel, Proposal, ProposeError};
use raftmq_remoting::message::properties as prop;
use raftmq_remoting::message::{NewMessage, StoredRecord};
use raftmq_store::{Command, TimerKey};
use tokio::sync::OwnedSemaphorePermit;

use super::Timers;
use crate::failure::{Failure, Reason, Refusal};
use crate::names;
use crate::set::write::evidence::{Confirmed, Written};
use crate::set::{BrokerSet, blocking};

/// Requests under way at once.
pub const MAX_UNDER_WAY: usize = 1_024;

/// RocketMQ's timers have a precision of one second: a time stands for its whole second.
const SECOND_MS: i64 = 1_000;

/// A producer that repeats a send after a timeout creates a second timer with the same id. With a relative delay it is due that
/// much later. So equal timers before the named one are recalled, too.
const RETRIES_MS: i64 = 10_000;

/// Timers of one message that are recalled together: its producer may have repeated the send.
const MAX_TAKEN_BACK: usize = 1_024;

/// How often timers are searched again that were moved meanwhile.
const MAX_SEARCHES: usize = 8;

const VERSION: &str = "v1";

/// As lenient as Java's decoder.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// A delayed message that is to be recalled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecalledMessage {
    pub topic: String,
    /// The unique id.
    pub id: String,
    /// When it is due, ms since 1970; the second counts.
    pub at_ms: i64,
}

impl RecalledMessage {
    /// From a TIMER_DEL_UNIQKEY, `topic+id`; None: it names nothing.
    pub fn from_property(value: &str, at_ms: i64) -> Option<Self> {
        let (topic, id) = value.split_once('+')?;
        Some(Self {
            topic: topic.to_owned(),
            id: id.to_owned(),
            at_ms,
        })
    }

    /// Whether this replica of a set has a pending timer of the message. None: its timers cannot be read. Reads the disk.
    pub fn is_pending_in(&self, set: &BrokerSet) -> Option<bool> {
        let latest_ms = set.now_ms() + set.config().timer_max_delay_s * 1000;
        match (1..=latest_ms).contains(&self.at_ms) {
            true => find(set, self).map(|keys| !keys.is_empty()),
            false => Some(false),
        }
    }

    /// The due times of its timers.
    fn span(&self) -> (i64, i64) {
        let second = (self.at_ms - 1).div_euclid(SECOND_MS) * SECOND_MS;
        (second + 1 - RETRIES_MS, second + SECOND_MS)
    }
}

/// The handle that a producer gets with the answer to its send, and with which it can recall the message.
pub fn handle(topic: &str, broker_name: &str, at_ms: i64, id: &str) -> String {
    BASE64.encode(format!("{VERSION} {topic} {broker_name} {at_ms} {id}"))
}

struct Handle {
    topic: String,
    broker_name: String,
    at_ms: i64,
    id: String,
}

impl Handle {
    fn read(text: &str) -> Option<Self> {
        let bytes = BASE64.decode(text).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let text = text.trim_end_matches(' ');
        let mut items = text.split(' ').map(str::to_owned);
        let version = items.next()?;
        let (topic, broker_name) = (items.next()?, items.next()?);
        let (at, id) = (items.next()?, items.next()?);
        (version == VERSION).then(|| Self {
            topic,
            broker_name,
            at_ms: at.parse().unwrap_or(-1),
            id,
        })
    }
}

/// The name of the broker set that has given a handle.
pub fn set_of(handle: &str) -> Option<String> {
    Handle::read(handle).map(|handle| handle.broker_name)
}

/// The message that a handle stands for. Checks in RocketMQ's order, with its remarks.
fn check(set: &BrokerSet, topic: &str, handle: &str) -> Result<RecalledMessage, Refusal> {
    let illegal = |remark| Refusal::new(Reason::IllegalOperation, remark);
    const UNAVAILABLE: &str = "recall failed, broker service not available";
    let config = set.config();
    if !config.recall {
        let remark = "recall failed, operation is forbidden: recallMessageEnable=false";
        return Err(Refusal::new(Reason::NoPermission, remark));
    }
    if !set.writable() && !config.recall_when_not_writable {
        return Err(Refusal::new(Reason::Unavailable, UNAVAILABLE));
    }
    if set.state().topic(topic).is_none() {
        let remark = format!("recall failed, the topic[{topic}] not exist");
        return Err(Refusal::new(Reason::NoTopic, remark));
    }
    let handle = Handle::read(handle).ok_or_else(|| illegal("recall handle is invalid"))?;
    if handle.topic != topic {
        return Err(illegal("recall failed, topic not match"));
    }
    if handle.broker_name != config.name {
        return Err(illegal(UNAVAILABLE));
    }
    let left = handle.at_ms.saturating_sub(set.now_ms());
    if left <= 0 || left >= config.timer_max_delay_s * 1000 {
        return Err(illegal(TOO_LATE));
    }
    Ok(RecalledMessage {
        topic: handle.topic,
        id: handle.id,
        at_ms: handle.at_ms,
    })
}

const TOO_LATE: &str = "recall failed, timestamp invalid";

impl Timers {
    /// Counts a recall until the permit is dropped; None: too many are under way.
    pub fn enter(&self) -> Option<OwnedSemaphorePermit> {
        self.recalls.clone().try_acquire_owned().ok()
    }

    /// Recalls the message that a handle stands for. Gives back its unique id.
    ///
    /// # Errors
    /// It is refused, its time has come, or the outcome is unknown.
    pub async fn recall(
        &self,
        topic: &str,
        handle: &str,
        deadline: Instant,
    ) -> Result<(Confirmed, String), Failure> {
        let wanted = check(&self.set, topic, handle)?;
        let Some(_place) = self.enter() else {
            return Err(ProposeError::Busy.into());
        };
        match self.take_back(&wanted, Vec::new(), deadline).await {
            Ok(written) => Ok((written.confirmed, wanted.id)),
            Err(RecallError::TooLate) => {
                Err(Refusal::new(Reason::IllegalOperation, TOO_LATE).into())
            }
            Err(RecallError::Refused(ProposeError::Unknown) | RecallError::Contested) => {
                Err(Refusal::new(Reason::Other, "recall failed, execute error").into())
            }
            Err(RecallError::Refused(e)) => Err(e.into()),
        }
    }
}

/// Why a message was not recalled.
pub enum RecallError {
    /// It is not pending any more, and its time has come.
    TooLate,
    /// It cannot be read, another recall is under way, or this term does not know whether it was delivered.
    Contested,
    /// As for other proposals: [`ProposeError::Unknown`] may or may not have happened.
    Refused(ProposeError),
}

impl Timers {
    /// Removes the pending timers of a message, and stores `messages` with the same entry.
    pub async fn take_back(
        &self,
        wanted: &RecalledMessage,
        messages: Vec<NewMessage>,
        deadline: Instant,
    ) -> Result<Written, RecallError> {
        let role = self.set.replica.role();
        if !role.serving {
            return Err(RecallError::Refused(ProposeError::WrongTerm));
        }
        let term = role.term;
        let entry = |messages, keys| Proposal {
            messages,
            commands: vec![Command::TimerDone { keys }],
            ack: Some(AckLevel::Majority),
            only_term: Some(term),
            deadline,
        };
        let ended = |result: Option<Result<Written, ProposeError>>| {
            result
                .unwrap_or(Err(ProposeError::Stopped))
                .map_err(RecallError::Refused)
        };
        // While the message may be unapplied, a search could find another one with its id.
        let mut keys = match self.set.replica.applied_position() < self.set.replica.log().end() {
            true => Vec::new(),
            false => self.claim(term, wanted).await?,
        };
        if keys.is_empty() {
            // With ASYNC_MASTER a send is answered before it is applied; it is applied when an entry behind it is.
            let barrier = ended(self.set.written(entry(Vec::new(), Vec::new())).await)?;
            keys = self.claim(term, wanted).await?;
            if keys.is_empty() && self.set.now_ms() >= wanted.at_ms {
                return Err(RecallError::TooLate);
            }
            if keys.is_empty() && messages.is_empty() {
                return Ok(barrier);
            }
        }
        let result = self.set.written(entry(messages, keys.clone())).await;
        if !matches!(result, None | Some(Err(ProposeError::Unknown))) {
            self.claims.lock().await.release(term, &keys);
        }
        ended(result)
    }

    /// Claims the pending timers of a message.
    async fn claim(
        &self,
        term: u64,
        wanted: &RecalledMessage,
    ) -> Result<Vec<TimerKey>, RecallError> {
        for _ in 0..MAX_SEARCHES {
            let (shared, like) = (self.set.clone(), wanted.clone());
            let reads = &self.set.cold_reads;
            let found = reads.result(move || find(&shared, &like)).await.flatten();
            let found = found.ok_or(RecallError::Contested)?;
            if found.is_empty() {
                return Ok(found);
            }
            let mut claims = self.claims.lock().await;
            if !claims.enter(term) {
                return Err(RecallError::Refused(ProposeError::WrongTerm));
            }
            let (state, looked_at) = (self.set.state().clone(), found.clone());
            // Deliveries wait for the lock, so this must not queue behind the reads of other requests.
            let pending = blocking(move || state.timers().still_pending(looked_at).ok());
            let pending = pending.await;
            let pending = pending.flatten().ok_or(RecallError::Contested)?;
            if pending.iter().any(|key| claims.is_unknown(key)) {
                return Err(RecallError::Contested);
            }
            // Otherwise they were delivered or moved since.
            if pending.len() == found.len() {
                claims.add_unknown(found.clone());
                return Ok(found);
            }
        }
        Err(RecallError::Contested)
    }
}

/// Pending timers of a message; None: they cannot be read.
///
/// An application that reuses a message object gives different messages one id. So the due time names the message, and other
/// timers count only if they have its body and tag.
fn find(set: &BrokerSet, wanted: &RecalledMessage) -> Option<Vec<TimerKey>> {
    let (from, to) = wanted.span();
    let timers = set.state().timers();
    let like = match timers.like(&wanted.topic, &wanted.id, from, to) {
        Ok(like) => like,
        Err(e) => {
            tracing::error!(error = %e, "pending timers cannot be read");
            return None;
        }
    };
    if like.len() > MAX_TAKEN_BACK {
        tracing::warn!(
            topic = wanted.topic,
            id = wanted.id,
            "too many delayed messages have this id: none is recalled"
        );
        return None;
    }
    let mut found = Vec::with_capacity(like.len());
    for key in like {
        let position = key.physical_offset;
        let bytes = match set.timed_record_at(position) {
            Ok(bytes) => bytes,
            Err(e) => {
                tracing::error!(position, error = %e, "a delayed message cannot be read");
                return None;
            }
        };
        let record = StoredRecord::parse(&bytes).ok()?;
        let is_it = record.topic() == names::TIMER_TOPIC
            && record.property(prop::REAL_TOPIC) == Some(&wanted.topic)
            && record.property(prop::UNIQ_KEY) == Some(&wanted.id);
        if is_it {
            let tag = record.property(prop::TAGS).map(str::to_owned);
            found.push((key, (bytes.slice_ref(record.body()), tag)));
        }
    }
    // RocketMQ's handles and TIMER_DEL_UNIQKEY may have another time of the same second.
    let has_exact = found
        .iter()
        .any(|(key, _)| key.deliver_at_ms == wanted.at_ms);
    let named = found.iter().filter(|(key, _)| match has_exact {
        true => key.deliver_at_ms == wanted.at_ms,
        false => key.deliver_at_ms > to - SECOND_MS,
    });
    let named: Vec<_> = named.map(|(_, content)| content).collect();
    let equal = found.iter().filter(|(_, content)| named.contains(&content));
    Some(equal.map(|(key, _)| *key).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `RecallMessageHandle` of 5.3.3 writes it.
    const JAVA: &str = "djEgdG9waWMgYnJva2VyLTAgMTcyNzY5NzY3NzY3NyAwQUMzMDMwMA==";

    #[test]
    fn handles_are_javas() {
        assert_eq!(
            handle("topic", "broker-0", 1_727_697_677_677, "0AC30300"),
            JAVA
        );
        let read = Handle::read(JAVA.trim_end_matches('=')).unwrap();
        assert_eq!(
            (read.topic.as_str(), read.broker_name.as_str()),
            ("topic", "broker-0")
        );
        assert_eq!(
            (read.at_ms, read.id.as_str()),
            (1_727_697_677_677, "0AC30300")
        );
        let encoded = |text: &str| BASE64.encode(text);
        for bad in [
            String::new(),
            "~".to_owned(),
            "a".to_owned(),
            encoded("v2 topic broker-0 1 id"),
            encoded("v1 topic broker-0 1"),
            encoded("v1 topic broker-0 1 "),
            encoded("v1"),
        ] {
            assert!(Handle::read(&bad).is_none(), "{bad:?}");
        }
        let soon = Handle::read(&encoded("v1 topic broker-0 soon id and more")).unwrap();
        assert_eq!((soon.at_ms, soon.id.as_str()), (-1, "id"));
    }

    #[test]
    fn the_second_of_a_time_is_javas() {
        let span = |at_ms| {
            let any = String::new();
            let (topic, id) = (any.clone(), any);
            RecalledMessage { topic, id, at_ms }.span()
        };
        assert_eq!(span(5_001), (5_001 - RETRIES_MS, 6_000));
        assert_eq!(span(6_000), (5_001 - RETRIES_MS, 6_000));
        assert_eq!(span(6_001), (6_001 - RETRIES_MS, 7_000));
    }
}
