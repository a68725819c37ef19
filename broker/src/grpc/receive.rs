//! ReceiveMessage: a pop.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::consume::account::Account;
use raftmq_broker_core::consume::pop::delivery::{BadInvisibleTime, grpc_invisible_ms};
use raftmq_broker_core::consume::pop::handle::Handle;
use raftmq_broker_core::consume::pop::last_responses::{Attempt, TimeoutSign};
use raftmq_broker_core::consume::pop::{
    DeadLetter, MAX_MESSAGES, PopOutcome, PopPurpose, PopRequest, PoppedMessages, Pops,
};
use raftmq_broker_core::consume::waiting::ConsumerRequest;
use raftmq_broker_core::failure::Failure;
use raftmq_broker_core::set::write::evidence::Confirmed;
use raftmq_proto::Duration as Length;
use raftmq_proto::rocketmq::receive_message_response::Content;
use raftmq_proto::rocketmq::{
    FilterType, Message, ReceiveMessageRequest, ReceiveMessageResponse, Resource, Status,
};
use raftmq_remoting::ByteStr;
use raftmq_remoting::body::SubscriptionGroupConfig;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::command::LanguageCode;
use raftmq_store::group_member;
use tokio::sync::oneshot;

use super::GrpcDoor;
use super::call::Listed;
use super::caller::Caller;
use super::codes::{self, Code, Refused};
use super::message::{DeliveryFields, is_undecodable, length, show, timestamp};
use super::route::{group_of, topic_of};

/// How long a consumer waits for a message, ms.
const POLL_MS: std::ops::RangeInclusive<i64> = 5_000..=20_000;
/// The polling time of a receive that another replica sends for a consumer that waits there. No client sends a negative one.
pub const NO_WAIT: Length = Length {
    seconds: -1,
    nanos: -1,
};
/// The status message for such a receive, if every set has to reserve the consumer's messages.
pub const FILTERS_DIFFER: &str = "no new message; the filters of the group differ";
/// The polling time of a receive that only renews that reservation.
pub const RENEW_FILTER: Length = Length {
    seconds: -2,
    nanos: -1,
};
/// A consumer that has less time than this has none.
const SHORTEST_POLL: Duration = Duration::from_secs(1);
/// An answer that has more bytes has no further messages.
pub const MAX_ANSWER: usize = 16 << 20;
/// Bodies that cannot be decompressed, of which one call tries about so many.
const MAX_UNDECODABLE: usize = 4;
/// Kept of the caller's time for the way back.
pub const WAY_BACK: Duration = Duration::from_millis(200);

impl Listed for ReceiveMessageRequest {
    type Item = ReceiveMessageResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/ReceiveMessage";

    fn account(door: &GrpcDoor) -> &Arc<Account> {
        &door.pops.waiting.account
    }

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<Vec<ReceiveMessageResponse>, Refused> {
        let (confirmed, messages) = hand_out(door, caller, self).await?;
        if messages.is_empty() {
            return Err(Refused::new(Code::MessageNotFound, "no match message"));
        }
        Ok(told(codes::ok(confirmed), messages))
    }

    fn refuse(status: Status) -> Vec<ReceiveMessageResponse> {
        told(status, Vec::new())
    }
}

/// The protocol's order: a status, messages, the time.
fn told(status: Status, messages: Vec<Message>) -> Vec<ReceiveMessageResponse> {
    let messages = messages.into_iter().map(Content::Message);
    let time = Content::DeliveryTimestamp(timestamp(machine_ms()));
    let all = std::iter::once(Content::Status(status));
    let all = all.chain(messages).chain(std::iter::once(time));
    let answers = all.map(|content| ReceiveMessageResponse {
        content: Some(content),
    });
    answers.collect()
}

async fn hand_out(
    door: &Arc<GrpcDoor>,
    caller: &Caller,
    asked: &ReceiveMessageRequest,
) -> Result<(Confirmed, Vec<Message>), Refused> {
    let queue = asked.message_queue.as_ref();
    let topic = topic_of(door, queue.and_then(|queue| queue.topic.as_ref()))?;
    let group = group_of(asked.group.as_ref())?;
    let Some(config) = door.set.find_or_create_group(&group) else {
        let why = format!("subscription group [{group}] does not exist");
        return Err(Refused::new(Code::ConsumerGroupNotFound, why));
    };
    let group = door.set.popping_name(&group, &caller.client_id);
    let expression = asked.filter_expression.as_ref().map(|filter| {
        let kind = match filter.r#type() {
            FilterType::Sql => "SQL92",
            _ => "TAG",
        };
        (kind.to_owned(), filter.expression.clone())
    });
    let expression = expression.filter(|(_, text)| !text.is_empty());
    door.update_filter(caller, &topic, asked.filter_expression.as_ref());
    if door.states_no_subscriptions(caller) {
        (door.pops).note_unstated_filter(&group, &topic, &caller.client_id, expression.as_ref());
    }
    if asked.long_polling_timeout == Some(RENEW_FILTER) {
        door.pops.renew_filter(&group, &topic, expression.as_ref());
        return Err(Refused::new(Code::MessageNotFound, "no new message"));
    }
    let wish_ms = asked.invisible_duration.as_ref().map_or(0, length);
    let invisible_ms = grpc_invisible_ms(wish_ms, asked.auto_renew).map_err(bad_invisible_time)?;
    let (told, hears) = oneshot::channel();
    let request = PopRequest {
        group: ByteStr::from(group.as_str()),
        topic: ByteStr::from(topic.as_str()),
        queue_id: -1,
        count: asked.batch_size.clamp(1, MAX_MESSAGES),
        invisible_ms,
        renewed_for: asked
            .auto_renew
            .then(|| ByteStr::from(caller.client_id.as_str())),
        wait: wait_of(caller, asked.long_polling_timeout.as_ref())?,
        from_end: true,
        expression,
        in_order: config
            .consume_message_orderly
            .then(|| asked.attempt_id().to_owned()),
        purpose: PopPurpose::Take,
        follows_delivery_mode: true,
        consumer: caller.addr,
    };
    let attempt = timeout_sign(caller, asked).map(|sign| {
        let assigned_queue = queue.map(prost::Message::encode_to_vec).unwrap_or_default();
        door.pops.begin_attempt(&request, &assigned_queue, sign)
    });
    let poll = Poll {
        told,
        attempt,
        pops: door.pops.clone(),
        group: group.clone(),
        topic: topic.clone(),
        bytes: caller.bytes,
    };
    door.set.note_group_request(&group, &topic, caller.arrived);
    door.pops.run(request, Box::new(poll));
    let handed = hears.await.map_err(|_| Refused::Elsewhere)??;
    match handed {
        PopOutcome::Messages(messages) => {
            let consumer = Consumer {
                group: &group,
                topic: &topic,
                resource: &queue.and_then(|q| q.topic.clone()).unwrap_or_default(),
                config: &config,
            };
            Ok((messages.confirmed, consumer.deliverable(door, messages)))
        }
        PopOutcome::Full => Err(Refused::new(Code::TooManyRequests, "polling full")),
        PopOutcome::Nothing
            if asked.long_polling_timeout == Some(NO_WAIT)
                && door.pops.have_different_filters(&group, &topic) =>
        {
            Err(Refused::new(Code::MessageNotFound, FILTERS_DIFFER))
        }
        PopOutcome::Available | PopOutcome::Nothing => {
            Err(Refused::new(Code::MessageNotFound, "no new message"))
        }
    }
}

/// None: the messages are not renewed, or the client shows its timeouts only by [`super::cancellations`].
fn timeout_sign<'a>(
    caller: &Caller,
    asked: &'a ReceiveMessageRequest,
) -> Option<TimeoutSign<&'a str>> {
    match (caller.language, asked.attempt_id()) {
        _ if !asked.auto_renew => None,
        // Each of its receives has a new attempt id.
        (LanguageCode::Go, _) => Some(TimeoutSign::Silence(caller.deadline)),
        (_, "") => None,
        (_, id) => Some(TimeoutSign::SameAttempt(id)),
    }
}

/// The refusal of an invisible time, in the words of RocketMQ's proxy.
pub fn bad_invisible_time(bad: BadInvisibleTime) -> Refused {
    let why = match bad {
        BadInvisibleTime::TooShort(min) => format!("the invisibleTime is too small. min is {min}"),
        BadInvisibleTime::TooLong(max) => format!("the invisibleTime is too large. max is {max}"),
    };
    Refused::new(Code::IllegalInvisibleTime, why)
}

/// How long this consumer waits for a message.
pub fn wait_of(caller: &Caller, wanted: Option<&Length>) -> Result<Duration, Refused> {
    if wanted == Some(&NO_WAIT) {
        return Ok(Duration::ZERO);
    }
    let left = caller.left().saturating_sub(WAY_BACK);
    if left < SHORTEST_POLL {
        let why =
            "The deadline time remaining is not enough for polling, please check network condition";
        return Err(Refused::new(Code::IllegalPollingTime, why));
    }
    let wanted = wanted.map_or(i64::MAX, length);
    let wait = wanted.clamp(*POLL_MS.start(), *POLL_MS.end());
    Ok(Duration::from_millis(wait as u64).min(left))
}

/// A consumer that waits.
struct Poll {
    told: oneshot::Sender<Result<PopOutcome, Failure>>,
    attempt: Option<Attempt>,
    pops: Arc<Pops>,
    group: String,
    topic: String,
    /// Of its call.
    bytes: usize,
}

impl ConsumerRequest<PopOutcome> for Poll {
    fn is_gone(&self) -> bool {
        self.told.is_closed()
    }

    fn wait(&mut self) {}

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.group.len() + self.topic.len() + self.bytes
    }

    fn answer(self: Box<Self>, outcome: Result<PopOutcome, Failure>) {
        let Self {
            told,
            attempt,
            pops,
            group,
            topic,
            bytes: _,
        } = *self;
        if let (Some(attempt), Ok(PopOutcome::Messages(messages))) = (attempt, &outcome)
            && !told.is_closed()
        {
            pops.last_responses.note(attempt, messages);
        }
        if let Err(Ok(PopOutcome::Messages(messages))) = told.send(outcome) {
            pops.give_back_all(&group, &topic, &messages);
        }
    }
}

/// The consumer that gets the messages.
struct Consumer<'a> {
    /// The name under which it pops.
    group: &'a str,
    /// The topic's stored name.
    topic: &'a str,
    /// The topic as the consumer named it.
    resource: &'a Resource,
    config: &'a SubscriptionGroupConfig,
}

impl Consumer<'_> {
    /// Messages as their consumer gets them, without dead letters.
    fn deliverable(&self, door: &Arc<GrpcDoor>, messages: PoppedMessages) -> Vec<Message> {
        let broker = door.set.config().name.clone();
        let (mut all, mut bytes) = (Vec::new(), 0);
        for part in &messages.parts {
            for (record, offset) in part.records.iter().zip(&part.offsets) {
                let handle = Handle {
                    start: part.start,
                    pop_time: messages.pop_time,
                    invisible_ms: messages.invisible_ms,
                    in_order: self.config.consume_message_orderly,
                    retries: part.retries,
                    broker: &broker,
                    queue_id: part.queue_id,
                    offset: *offset,
                };
                if bytes > MAX_ANSWER {
                    // Compressed bodies may be large when they are unpacked. The rest comes with the next answer.
                    let id = handle.pop(self.group, self.topic);
                    door.pops.give_back(id, *offset);
                    continue;
                }
                let fields = DeliveryFields {
                    topic: self.resource,
                    handle: Some(handle.to_string()),
                    invisible_ms: messages.invisible_ms,
                    tries: part.tries as i32,
                    group: Some(group_member::group_of(self.group)),
                };
                let message = show(record, fields);
                bytes += message.as_ref().map_or(0, |message| message.body.len());
                let own = message.as_ref().and_then(|m| m.system_properties.as_ref());
                let attempt = own.map_or(0, |own| own.delivery_attempt());
                let letter = || DeadLetter {
                    id: handle.pop(self.group, self.topic),
                    offset: *offset,
                    topic: self.topic.to_owned(),
                };
                if message.as_ref().is_some_and(is_undecodable) {
                    // Its decompression may have taken as long as that of the largest body.
                    bytes += MAX_ANSWER / MAX_UNDECODABLE;
                    door.pops.bury_undecodable(letter());
                } else if !door.pops.bury_exhausted(self.config, attempt, letter) {
                    all.extend(message);
                }
            }
        }
        all
    }
}
