//! POP_MESSAGE, ACK_MESSAGE, PEEK_MESSAGE, CHANGE_MESSAGE_INVISIBLETIME, NOTIFICATION, POLLING_INFO, BATCH_ACK_MESSAGE (200050 to
//! 200055, 200151): their headers and handles.
//!
//! Java's clients put handles together themselves, from what the answer says of each queue; a message that comes from a retry topic has
//! its own with it, because there its topic is the real one.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_broker_core::consume::pop::delivery::remoting_invisible_ms;
use raftmq_broker_core::consume::pop::handle::{Handle, IN_ORDER, REVIVE_QUEUE, mark, retries};
use raftmq_broker_core::consume::pop::{
    InvisibleTimeChange, PopOutcome, PopPurpose, PopRequest, PoppedMessages, PoppedPart, pop_id,
};
use raftmq_broker_core::consume::waiting::ConsumerRequest;
use raftmq_broker_core::failure::{Failure, Reason, Refusal};
use raftmq_broker_core::message::{copy, encode_as, old_batches};
use raftmq_broker_core::names::{PopTopic, is_retry_topic};
use raftmq_broker_core::set::read::expiring::may_be_elsewhere;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::body::{BatchAck, BatchAckMessageRequestBody};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::command::Body;
use raftmq_remoting::ext::ExtFields;
use raftmq_remoting::header::{
    AckMessageRequestHeader, ChangeInvisibleTimeRequestHeader, ChangeInvisibleTimeResponseHeader,
    NotificationRequestHeader, NotificationResponseHeader, PeekMessageRequestHeader,
    PollingInfoRequestHeader, PollingInfoResponseHeader, PopMessageRequestHeader,
    PopMessageResponseHeader,
};
use raftmq_remoting::message::{StoredRecord, properties as prop};
use raftmq_remoting::slices::Slices;
use raftmq_store::pops::{PopAck, PopId, bit};

use super::call::Call;
use super::response::{self, Response};
use super::{Door, forward};

/// Longest wait a client may ask for.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// So late a request may come that has waited its time already, ms.
const LATE_MS: i64 = 500;
/// The master may hold what is passed on for all of its time; this much more for both ways.
const FORWARD_GRACE: Duration = Duration::from_secs(5);
/// Acknowledgements in one request.
const MAX_ACKS: usize = 4_096;
/// The set's time and this machine's clock differ by so much at times, ms.
const NOTICEABLE_MS: i64 = 1_000;

/// For how long a client may wait that asked at `born_ms`. That is a machine's clock, and so is `now_ms`. None: it has given up already.
fn wait_of(poll_ms: i64, born_ms: i64, now_ms: i64) -> Option<Duration> {
    let poll = poll_ms.clamp(0, MAX_WAIT.as_millis() as i64);
    if born_ms <= 0 {
        return Some(Duration::from_millis(poll as u64));
    }
    let left = born_ms.saturating_add(poll).saturating_sub(now_ms);
    (left > -LATE_MS).then(|| Duration::from_millis(left.clamp(0, poll) as u64))
}

fn timed_out(call: Call) {
    call.error(
        response::POLLING_TIMEOUT,
        "no message within the polling time",
    );
}

/// POP_MESSAGE.
pub fn pop(door: &Arc<Door>, call: Call) {
    let header: PopMessageRequestHeader = header!(call);
    let Some(wait) = wait_of(header.poll_time, header.born_time, machine_ms()) else {
        return timed_out(call);
    };
    let expression = header.exp.filter(|text| !text.is_empty());
    let kind = header.exp_type.unwrap_or_default();
    let in_order = header.order.unwrap_or(false);
    let attempt = header.attempt_id.unwrap_or_default();
    let request = PopRequest {
        group: header.consumer_group,
        topic: header.topic,
        queue_id: header.queue_id,
        count: header.max_msg_nums,
        invisible_ms: remoting_invisible_ms(header.invisible_time),
        renewed_for: None,
        wait,
        from_end: header.init_mode == 1,
        expression: expression.map(|text| (kind.to_string(), text.to_string())),
        in_order: in_order.then(|| attempt.to_string()),
        purpose: PopPurpose::Take,
        follows_delivery_mode: false,
        consumer: call.client,
    };
    if request.from_end {
        door.set
            .note_group_request(&request.group, &request.topic, call.arrived);
    }
    run(door, call, request, None);
}

/// PEEK_MESSAGE: what a pop would get.
pub fn peek(door: &Arc<Door>, call: Call) {
    let header: PeekMessageRequestHeader = header!(call);
    let request = PopRequest {
        count: header.max_msg_nums,
        purpose: PopPurpose::Peek,
        ..asked(&call, header.consumer_group, header.topic, header.queue_id)
    };
    run(door, call, request, None);
}

/// NOTIFICATION: answered when there is something to pop.
pub fn notification(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: NotificationRequestHeader = header!(call);
    let Some(wait) = wait_of(header.poll_time, header.born_time, machine_ms()) else {
        return timed_out(call);
    };
    let attempt = header.attempt_id.unwrap_or_default();
    // As in RocketMQ, only tags count here.
    let is_by_tags = call.cmd.ext.get("expType") == Some("TAG");
    let tags = call
        .cmd
        .ext
        .get("exp")
        .filter(|text| is_by_tags && !text.is_empty());
    let request = PopRequest {
        wait,
        expression: tags.map(|text| ("TAG".to_owned(), text.to_owned())),
        in_order: header.order.unwrap_or(false).then(|| attempt.to_string()),
        purpose: PopPurpose::Notice,
        ..asked(&call, header.consumer_group, header.topic, header.queue_id)
    };
    run(door, call, request, Some(local));
}

fn asked(
    call: &Call,
    group: raftmq_remoting::ByteStr,
    topic: raftmq_remoting::ByteStr,
    queue_id: i32,
) -> PopRequest {
    PopRequest {
        group,
        topic,
        queue_id,
        count: 1,
        invisible_ms: 1,
        renewed_for: None,
        wait: Duration::ZERO,
        from_end: false,
        expression: None,
        in_order: None,
        purpose: PopPurpose::Peek,
        follows_delivery_mode: false,
        consumer: call.client,
    }
}

fn run(door: &Arc<Door>, call: Call, request: PopRequest, notification: Option<LocalState>) {
    let waiting = WaitingCall {
        door: door.clone(),
        call,
        wait: request.wait,
        notification,
        in_order: request.in_order.is_some(),
        is_peek: matches!(request.purpose, PopPurpose::Peek),
        topic: request.topic.to_string(),
        has_waited: false,
    };
    match door.set.leads() {
        true => door.pops.run(request, Box::new(waiting)),
        false => waiting.pass_on(),
    }
}

/// A pop's call, until it is answered.
struct WaitingCall {
    door: Arc<Door>,
    call: Call,
    wait: Duration,
    /// Only a NOTIFICATION succeeds without messages.
    notification: Option<LocalState>,
    in_order: bool,
    /// Its messages stay, and count among the rest.
    is_peek: bool,
    topic: String,
    /// Nothing is left of its request.
    has_waited: bool,
}

impl WaitingCall {
    fn pass_on(mut self) {
        if !self.call.pay_from(&self.door.pops.waiting.account) {
            return Box::new(self).answer(Ok(PopOutcome::Full));
        }
        let time = self.wait + FORWARD_GRACE;
        forward::to_leader_within(&self.door, self.call, time);
    }
}

impl ConsumerRequest<PopOutcome> for WaitingCall {
    fn is_gone(&self) -> bool {
        self.call.channel().is_closed()
    }

    fn wait(&mut self) {
        self.has_waited = true;
        self.call.wait();
        self.call.drop_body();
        self.call.replace_fields(ExtFields::new());
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.call.charged()
    }

    fn answer(self: Box<Self>, outcome: Result<PopOutcome, Failure>) {
        let notice = |has_msg, polling_full| NotificationResponseHeader {
            has_msg,
            polling_full,
        };
        let outcome = match outcome {
            // Its consumer asks again at once, as with a held pull, and finds the master.
            Err(failure) if self.has_waited && failure.starts_over() => Ok(PopOutcome::Nothing),
            outcome => outcome,
        };
        match (outcome, self.notification) {
            (Ok(PopOutcome::Messages(messages)), _) => self.found(messages),
            (Ok(PopOutcome::Available), Some(local)) => self.call.told(local, &notice(true, false)),
            (Ok(PopOutcome::Nothing), Some(local)) => self.call.told(local, &notice(false, false)),
            (Ok(PopOutcome::Full), Some(local)) => self.call.told(local, &notice(false, true)),
            (Ok(PopOutcome::Available | PopOutcome::Nothing), None) => timed_out(self.call),
            (Ok(PopOutcome::Full), None) => {
                let remark = "too many consumers wait for messages";
                self.call.error(response::POLLING_FULL, remark);
            }
            (Err(Failure::NotMaster), _) => self.pass_on(),
            (Err(failure), _) => self.door.failed(self.call, failure),
        }
    }
}

/// For how long a client is told that its messages are invisible. Java's clients drop messages when more time than that has
/// passed since the pop, by their own clocks. While this machine's clock is ahead of the set's time, as for some minutes after
/// a jump, clients are told so much more.
fn told_invisible_ms(door: &Door, invisible_ms: i64) -> i64 {
    match machine_ms() - door.set.now_ms() {
        ahead if ahead > NOTICEABLE_MS => invisible_ms.saturating_add(ahead),
        _ => invisible_ms,
    }
}

/// Entries with blanks in them, `;` between them.
fn listed<T>(all: &[T], write: impl Fn(&mut String, &T)) -> String {
    let mut text = String::new();
    for one in all {
        if !text.is_empty() {
            text.push(';');
        }
        write(&mut text, one);
    }
    text
}

impl WaitingCall {
    fn found(self, mut messages: PoppedMessages) {
        messages.invisible_ms = told_invisible_ms(&self.door, messages.invisible_ms);
        let revive_qid = match self.in_order {
            true => IN_ORDER,
            false => REVIVE_QUEUE,
        };
        // Writing to a String cannot fail.
        let queue_of = |one: &PoppedPart| (one.retries, one.queue_id);
        let same = |a: &PoppedPart, b: &PoppedPart| queue_of(a) == queue_of(b);
        let queues: Vec<&[PoppedPart]> = messages.parts.chunk_by(same).collect();
        let starts = listed(&queues, |text, all| {
            let one = &all[0];
            let _ = write!(text, "{} {} {}", mark(one.retries), one.queue_id, one.start);
        });
        let offsets = listed(&queues, |text, all| {
            let _ = write!(text, "{} {} ", mark(all[0].retries), all[0].queue_id);
            let offsets = all.iter().flat_map(|one| &one.offsets);
            let mut digits = itoa::Buffer::new();
            for (n, offset) in offsets.enumerate() {
                text.push_str(if n > 0 { "," } else { "" });
                text.push_str(digits.format(*offset));
            }
        });
        let counted = if self.in_order { &queues[..] } else { &[] };
        let counts = listed(counted, |text, all| {
            let (mark, queue) = (mark(all[0].retries), all[0].queue_id);
            // Older clients take the queue's number for all of them.
            let least = all.iter().map(|one| one.tries).min().unwrap_or(0);
            let _ = write!(text, "{mark} {queue} {least}");
            for one in all.iter().filter(|one| one.tries > 0) {
                for offset in &one.offsets {
                    let _ = write!(text, ";{mark} qo{queue}%{offset} {}", one.tries);
                }
            }
        });
        let peeked = messages.parts.iter().filter(|_| self.is_peek);
        let peeked = peeked.map(|one| one.offsets.len() as i64);
        let header = PopMessageResponseHeader {
            pop_time: messages.pop_time,
            invisible_time: messages.invisible_ms,
            revive_qid,
            rest_num: messages.rest + peeked.sum::<i64>(),
            start_offset_info: Some(starts),
            msg_offset_info: Some(offsets),
            order_count_info: self.in_order.then_some(counts),
        };
        // Most pops have one part, whose records need no second reference.
        let mut parts = match messages.parts.first_mut() {
            Some(first) if first.retries == PopTopic::Own => std::mem::take(&mut first.records),
            _ => Slices::default(),
        };
        for one in &messages.parts {
            match one.retries {
                PopTopic::Own => parts.extend(&one.records),
                _ => {
                    let records = one.records.iter().zip(&one.offsets);
                    let shown = records.filter_map(|(record, offset)| {
                        self.with_handle(&messages, one, record, *offset)
                    });
                    shown.for_each(|record| parts.push(record, false));
                }
            }
        }
        let answer = Response::success(messages.confirmed)
            .with_remark("FOUND")
            .with_header(&header)
            .with_body(Body::Parts(old_batches::shown(parts)));
        self.call.reply(answer);
    }

    /// A message of a retry topic as its consumer expects it: with its real topic and its handle.
    fn with_handle(
        &self,
        messages: &PoppedMessages,
        taken: &PoppedPart,
        bytes: &Bytes,
        offset: i64,
    ) -> Option<Bytes> {
        let record = StoredRecord::parse(bytes).ok()?;
        let handle = Handle {
            start: taken.start,
            pop_time: messages.pop_time,
            invisible_ms: messages.invisible_ms,
            in_order: self.in_order,
            retries: taken.retries,
            broker: &self.door.set.config().name,
            queue_id: taken.queue_id,
            offset,
        }
        .to_string();
        let properties = prop::set(record.properties(), prop::POP_CK, &handle);
        let target = (self.topic.as_str(), record.queue_id());
        let message = copy(record.store_host(), bytes, &record, target, properties);
        encode_as(&message, &record)
    }
}

/// What a handle says, of a message of this topic.
fn handle(text: &str) -> Option<(i64, i64)> {
    let mut words = text.split(' ');
    let start = words.next()?.parse().ok()?;
    let pop_time = words.next()?.parse().ok()?;
    // There are others; nothing here depends on them.
    (words.count() >= 6).then_some((start, pop_time))
}

/// Which pop a message is of, when it can be one.
fn popped(
    door: &Door,
    group: &str,
    topic: &str,
    queue_id: i32,
    info: &str,
    offset: i64,
) -> Result<PopId, Refusal> {
    // Java's clients before 5.2 do not know this mark, and name the topic itself.
    let is_retry_v2 = info.split(' ').nth(4).map(retries) == Some(PopTopic::RetryV2);
    let retry_topic =
        (is_retry_v2 && !is_retry_topic(topic)).then(|| PopTopic::RetryV2.topic(group, topic));
    let topic = retry_topic.as_deref().unwrap_or(topic);
    let Some(config) = door.set.state().topic(topic) else {
        let remark = format!("topic[{topic}] not exist");
        return Err(Refusal::new(Reason::NoTopic, remark));
    };
    let queues = config.read_queue_nums.max(config.write_queue_nums);
    if !(0..queues).contains(&queue_id) {
        let remark = format!(
            "queueId[{queue_id}] is illegal, topic:[{topic}] topicConfig.readQueueNums:[{}]",
            config.read_queue_nums
        );
        return Err(Refusal::new(Reason::IllegalMessage, remark));
    }
    let (min, max) = door.set.queue_range(topic, queue_id);
    if !(min..=max).contains(&offset) && !may_be_elsewhere(&door.set, topic, queue_id, offset) {
        let remark = format!(
            "offset is illegal, key:{topic}@{queue_id}, commit:{offset}, store:{min}~{max}"
        );
        return Err(Refusal::new(Reason::NoMessage, remark));
    }
    match handle(info) {
        Some((start, pop_time)) => Ok(pop_id(group, topic, queue_id, start, pop_time)),
        None => {
            let remark = format!("extraInfo {info:?} is no receipt handle");
            Err(Refusal::new(Reason::Other, remark))
        }
    }
}

/// ACK_MESSAGE.
pub fn ack(door: &Arc<Door>, call: Call) {
    let header: AckMessageRequestHeader = header!(call);
    let (group, topic) = (&header.consumer_group, &header.topic);
    let found = popped(
        door,
        group,
        topic,
        header.queue_id,
        &header.extra_info,
        header.offset,
    );
    let id = match found {
        Ok(id) => id,
        Err(refusal) => return door.failed(call, refusal.into()),
    };
    let bits = bit(id.start, header.offset).unwrap_or(0);
    acknowledge(door, call, vec![PopAck { id, bits }]);
}

/// BATCH_ACK_MESSAGE.
pub fn batch_ack(door: &Arc<Door>, call: Call) {
    let Some((call, body)) = call.body::<BatchAckMessageRequestBody>("batch of acknowledgements")
    else {
        return;
    };
    if body.acks.len() > MAX_ACKS {
        let remark = format!("more than {MAX_ACKS} acknowledgements in one request");
        let refusal = Refusal::new(Reason::InvalidParameter, remark);
        return door.failed(call, refusal.into());
    }
    let may = |ack: &BatchAck| {
        let topics = [ack.topic.as_str()];
        door.permit_consumption(&call, &ack.consumer_group, topics)
    };
    if let Err(refusal) = body.acks.iter().try_for_each(may) {
        return door.deny(call, refusal);
    }
    acknowledge(door, call, body.acks.iter().map(of_batch).collect());
}

fn of_batch(ack: &BatchAck) -> PopAck {
    let topic = retries(&ack.retry).topic(&ack.consumer_group, &ack.topic);
    let group = &ack.consumer_group;
    let bits = ack.bit_set.iter().take_while(|bit| *bit < 64);
    PopAck {
        id: pop_id(group, &topic, ack.queue_id, ack.start_offset, ack.pop_time),
        bits: bits.fold(0, |all, bit| all | 1 << bit),
    }
}

fn acknowledge(door: &Arc<Door>, call: Call, acks: Vec<PopAck>) {
    let (shared, deadline) = (door.clone(), call.deadline);
    door.pops
        .ack(acks, deadline, move |result| shared.finish(call, result));
}

/// CHANGE_MESSAGE_INVISIBLETIME.
pub fn change(door: &Arc<Door>, call: Call) {
    let header: ChangeInvisibleTimeRequestHeader = header!(call);
    let (group, topic) = (&header.consumer_group, &header.topic);
    let found = popped(
        door,
        group,
        topic,
        header.queue_id,
        &header.extra_info,
        header.offset,
    );
    let id = match found {
        Ok(id) => id,
        Err(refusal) => return door.failed(call, refusal.into()),
    };
    let in_order = header.extra_info.split(' ').nth(3) == Some("999");
    let change = InvisibleTimeChange {
        id,
        offset: header.offset,
        invisible_ms: remoting_invisible_ms(header.invisible_time),
        suspended: header.suspend.unwrap_or(false),
    };
    let (shared, deadline) = (door.clone(), call.deadline);
    door.pops
        .change(change, deadline, move |result| match result {
            Ok((confirmed, pop_time, invisible_ms)) => call.told(
                confirmed,
                &ChangeInvisibleTimeResponseHeader {
                    pop_time,
                    invisible_time: told_invisible_ms(&shared, invisible_ms),
                    revive_qid: if in_order { IN_ORDER } else { REVIVE_QUEUE },
                },
            ),
            Err(failure) => shared.failed(call, failure),
        });
}

/// POLLING_INFO.
pub fn polling_info(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: PollingInfoRequestHeader = header!(call);
    let waiting = &door.pops.waiting;
    let waiting = waiting.count(&header.consumer_group, &header.topic);
    call.told(
        local,
        &PollingInfoResponseHeader {
            polling_num: waiting as i32,
        },
    );
}
