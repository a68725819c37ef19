//! The operations of all workloads. Each is one request; its start and end are recorded.

use raftmq_client::ReceivedMessage;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::header::{
    ConsumerSendMsgBackRequestHeader, GetMaxOffsetRequestHeader, GetMaxOffsetResponseHeader,
    PullMessageRequestHeader, PullMessageResponseHeader, QueryConsumerOffsetRequestHeader,
    QueryConsumerOffsetResponseHeader, SendMessageRequestHeader, SendMessageResponseHeader,
    UpdateConsumerOffsetRequestHeader, extra,
};
use raftmq_remoting::message::sysflag::pull as flag;
use raftmq_remoting::{ByteStr, RemotingCommand, request_code, response_code};

use super::client::{ClientThread, RequestFailure, TopicQueue};
use super::value;
use crate::settings::{ClientProtocol, ServerKind};
use crate::value::Value;

/// Most messages of a pull.
pub(super) const MOST_PULLED: i32 = 256;
/// Delay levels with the brokers' default times, ms.
pub const DELAYS: [(u32, u32); 3] = [(1, 1_000), (2, 5_000), (3, 10_000)];

/// The result of a poll.
pub struct PullResult {
    pub count: usize,
    /// Over gRPC only the final reads return messages.
    pub messages: Vec<ReceivedMessage>,
    pub next: i64,
    pub min: i64,
    /// For each timer among the messages: the time from its due time until the broker stored it for consumers, ms.
    pub late_ms: Vec<i64>,
}

/// When the broker delivers a message.
#[derive(Clone, Copy)]
pub enum Delivery {
    Now,
    /// After the `ms` milliseconds of one of the broker's delay levels.
    Level {
        level: u32,
        ms: u32,
    },
    /// At this time, in milliseconds since 1970.
    At(i64),
}

/// How a write ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    Done,
    Refused,
    Unknown,
}

pub(super) fn unreadable(why: impl ToString) -> RequestFailure {
    RequestFailure {
        maybe: true,
        code: None,
        why: why.to_string(),
    }
}

impl ClientThread {
    pub(super) fn queue(&self, q: u32) -> TopicQueue {
        let queues = &self.shared.queues;
        queues.get(q as usize).cloned().unwrap_or(TopicQueue {
            set: 0,
            topic: String::new(),
            id: 0,
        })
    }

    /// The group of all producers and consumers.
    pub(super) fn group(&self) -> &str {
        self.shared.settings.name()
    }

    /// The name of a queue's set.
    fn set_of(&self, queue: &TopicQueue) -> &str {
        let sets = &self.shared.place.sets;
        sets.get(queue.set).map_or("", String::as_str)
    }

    /// Sends a message.
    pub async fn send(&mut self, q: u32, message: u64, delivery: Delivery) -> WriteOutcome {
        self.may_write().await;
        let via = self.via_of(self.queue(q).set);
        let waits = "WAIT\u{1}true\u{2}";
        let (delay, cmd) = match delivery {
            Delivery::Now => (None, self.send_request(q, message, waits.to_owned(), 0)),
            Delivery::Level { level, ms } => {
                let properties = format!("{waits}DELAY\u{1}{level}\u{2}");
                (Some(ms), self.send_request(q, message, properties, 0))
            }
            Delivery::At(due_ms) => {
                let ms = u32::try_from(due_ms - machine_ms()).unwrap_or(0);
                (Some(ms), self.timer_request(q, message, due_ms))
            }
        };
        let asked = Value {
            v: Some(message),
            delay,
            ..Value::queue(q, via)
        };
        self.begin("send", &asked);
        let answer = match self.shared.settings.door {
            ClientProtocol::Remoting => {
                let answer = self.ask(via, cmd, self.stored()).await;
                answer.and_then(|answer| {
                    let header = answer.header::<SendMessageResponseHeader>();
                    Ok((answer.code, header.map_err(unreadable)?.queue_offset))
                })
            }
            ClientProtocol::Grpc => {
                let entry = self.send_by_grpc(via, q, message, delivery).await;
                entry.map(|entry| (response_code::SUCCESS, entry.offset))
            }
        };
        match answer {
            Ok((code, offset)) => {
                let value = Value {
                    // A delayed message gets its offset when it is due.
                    offset: delay.is_none().then_some(offset),
                    code: (code != response_code::SUCCESS).then_some(code),
                    ..Value::default()
                };
                self.ok("send", &value);
                self.shared.expect_delivery(message);
                WriteOutcome::Done
            }
            Err(failure) => self.written("send", Err(failure)).await,
        }
    }

    /// A request that sends `message` to queue `q`.
    pub(super) fn send_request(
        &self,
        q: u32,
        message: u64,
        properties: String,
        sys_flag: i32,
    ) -> RemotingCommand {
        let queue = self.queue(q);
        let set = self.set_of(&queue).into();
        let header = SendMessageRequestHeader {
            producer_group: self.group().into(),
            // A send must not create the topic: it would get one queue, or return after the clean-up.
            default_topic: queue.topic.as_str().into(),
            topic: queue.topic.into(),
            default_topic_queue_nums: 1,
            queue_id: queue.id,
            sys_flag,
            // RocketMQ drops a half message that seems older than its log.
            born_timestamp: machine_ms(),
            reconsume_times: Some(0),
            properties: Some(properties.into()),
            broker_name: Some(set),
            ..SendMessageRequestHeader::default()
        };
        let mut cmd = RemotingCommand::request(request_code::SEND_MESSAGE_V2)
            .with_body(value::body(message, self.shared.settings.body_size()));
        header.encode_v2(&mut cmd.ext);
        cmd
    }

    /// A request that sends a timer. The message's number is its unique id, and its body has the due time.
    pub(super) fn timer_request(&self, q: u32, message: u64, due_ms: i64) -> RemotingCommand {
        let properties = format!(
            "WAIT\u{1}true\u{2}TIMER_DELIVER_MS\u{1}{due_ms}\u{2}UNIQ_KEY\u{1}{message:032X}\u{2}"
        );
        let cmd = self.send_request(q, message, properties, 0);
        cmd.with_body(value::timer_body(
            message,
            due_ms,
            self.shared.settings.body_size(),
        ))
    }

    /// Records the end of a write.
    pub(super) async fn written(
        &mut self,
        f: &str,
        done: Result<(), RequestFailure>,
    ) -> WriteOutcome {
        match done {
            Ok(()) => {
                self.ok(f, &Value::default());
                WriteOutcome::Done
            }
            Err(failure) => {
                self.failed(f, &failure, false).await;
                match failure.maybe {
                    true => WriteOutcome::Unknown,
                    false => WriteOutcome::Refused,
                }
            }
        }
    }

    /// Response codes that acknowledge a message.
    pub(super) fn stored(&self) -> &'static [i32] {
        // RaftMQ answers all of these for committed messages. Java's servers and a master with slaves answer the
        // others for messages that may be lost.
        const RAFTMQ: [i32; 4] = [
            response_code::SUCCESS,
            response_code::FLUSH_DISK_TIMEOUT,
            response_code::FLUSH_SLAVE_TIMEOUT,
            response_code::SLAVE_NOT_AVAILABLE,
        ];
        let settings = &self.shared.settings;
        match settings.servers {
            ServerKind::Raftmq if settings.slaves == 0 && settings.external.is_none() => &RAFTMQ,
            _ => &RAFTMQ[..1],
        }
    }

    /// Reads messages from an offset on. None when it failed.
    pub async fn poll(
        &mut self,
        q: u32,
        via: u8,
        from: i64,
        shape: PollKind,
    ) -> Option<PullResult> {
        let asked = Value {
            from: Some(from),
            last: shape == PollKind::Final,
            follows: shape == PollKind::Continue,
            ..Value::queue(q, via)
        };
        let queue = self.queue(q);
        let set = self.set_of(&queue).to_owned();
        let header = PullMessageRequestHeader {
            consumer_group: self.group().into(),
            topic: queue.topic.into(),
            queue_id: queue.id,
            queue_offset: from,
            max_msg_nums: MOST_PULLED,
            sys_flag: flag::SUBSCRIPTION,
            subscription: Some(ByteStr::from_static("*")),
            expression_type: Some(ByteStr::from_static("TAG")),
            ..PullMessageRequestHeader::default()
        };
        let cmd = RemotingCommand::request_with(request_code::PULL_MESSAGE, &header)
            .with_ext(extra::BROKER_NAME, &set);
        let mut answers = vec![
            response_code::SUCCESS,
            response_code::PULL_NOT_FOUND,
            response_code::PULL_RETRY_IMMEDIATELY,
            response_code::PULL_OFFSET_MOVED,
        ];
        // In a final read a missing topic counts as an empty one: all its messages are lost.
        if shape == PollKind::Final {
            answers.push(response_code::TOPIC_NOT_EXIST);
        }
        self.begin("poll", &asked);
        if self.shared.settings.reads_by_grpc() && shape != PollKind::Final {
            let polled = self.poll_by_grpc(via, q, from).await;
            return self.polled(polled).await;
        }
        let polled = match self.ask(via, cmd, &answers).await {
            Ok(answer) if answer.code == response_code::TOPIC_NOT_EXIST => Ok(PullResult {
                count: 0,
                messages: Vec::new(),
                next: from,
                min: 0,
                late_ms: Vec::new(),
            }),
            Ok(answer) if shape == PollKind::Final && postpones_read(&answer, from) => {
                Err(RequestFailure {
                    maybe: false,
                    code: Some(answer.code),
                    why: format!("the broker cannot read offset {from} now"),
                })
            }
            Ok(answer) => read(&answer, &set),
            Err(failure) => Err(failure),
        };
        let polled = polled.map(|polled| {
            let positions = polled.messages.iter().map(|m| m.physical_offset);
            let is_final = shape == PollKind::Final;
            self.shared.cold.count(queue.set, is_final, positions);
            let seen = polled.messages.iter();
            let number = |body: &[u8]| value::of_body(body).unwrap_or(value::INVENTED);
            let seen = seen.map(|m| (m.queue_offset, number(&m.body))).collect();
            (polled, seen)
        });
        self.polled(polled).await
    }

    /// Records the end of a poll. `polled` also has the offsets and numbers of the messages.
    async fn polled(
        &mut self,
        polled: Result<(PullResult, Vec<(i64, u64)>), RequestFailure>,
    ) -> Option<PullResult> {
        match polled {
            Ok((polled, seen)) => {
                let value = Value {
                    next: Some(polled.next),
                    min: Some(polled.min),
                    msgs: Value::stretches(seen.into_iter()),
                    late: polled.late_ms.clone(),
                    ..Value::default()
                };
                self.ok("poll", &value);
                Some(polled)
            }
            Err(failure) => {
                self.failed("poll", &failure, true).await;
                None
            }
        }
    }

    /// Reads the end of a queue.
    pub async fn max_offset(&mut self, q: u32) {
        let queue = self.queue(q);
        let via = self.via_knowing(queue.set);
        let set = self.set_of(&queue).to_owned();
        let header = GetMaxOffsetRequestHeader {
            topic: queue.topic.into(),
            queue_id: queue.id,
            committed: None,
        };
        let cmd = RemotingCommand::request_with(request_code::GET_MAX_OFFSET, &header)
            .with_ext(extra::BROKER_NAME, &set);
        self.begin("max-offset", &Value::queue(q, via));
        let end = match self.shared.settings.reads_by_grpc() {
            false => {
                let answer = self.ask(via, cmd, &[response_code::SUCCESS]).await;
                let read = |a: RemotingCommand| a.header::<GetMaxOffsetResponseHeader>();
                answer.and_then(|a| Ok(read(a).map_err(unreadable)?.offset))
            }
            true => self.end_by_grpc(via, q).await,
        };
        match end {
            Ok(offset) => {
                let value = Value {
                    offset: Some(offset),
                    ..Value::default()
                };
                self.ok("max-offset", &value);
            }
            Err(failure) => self.failed("max-offset", &failure, true).await,
        }
    }

    /// Writes register `k`: the group's offset of queue id `k` in the first topic.
    pub async fn commit(&mut self, k: u32, offset: i64, oneway: bool) -> WriteOutcome {
        self.may_write().await;
        let via = self.via_knowing(0);
        let asked = Value {
            offset: Some(offset),
            oneway,
            ..Value::register(k, via)
        };
        let header = UpdateConsumerOffsetRequestHeader {
            consumer_group: self.group().into(),
            topic: self.queue(0).topic.into(),
            queue_id: i32::try_from(k).unwrap_or(i32::MAX),
            commit_offset: offset,
        };
        let cmd = RemotingCommand::request_with(request_code::UPDATE_CONSUMER_OFFSET, &header)
            .with_ext(extra::BROKER_NAME, self.shared.place.set());
        self.begin("commit", &asked);
        let done = if self.shared.settings.reads_by_grpc() {
            self.commit_by_grpc(via, k, offset).await
        } else if oneway {
            self.tell(via, cmd).await
        } else {
            self.ask(via, cmd, &[response_code::SUCCESS])
                .await
                .map(drop)
        };
        self.written("commit", done).await
    }

    /// Reads register `k`. Some(None): nothing was ever written. None: the read failed.
    pub async fn query(&mut self, k: u32) -> Option<Option<i64>> {
        let via = self.via_knowing(0);
        let header = QueryConsumerOffsetRequestHeader {
            consumer_group: self.group().into(),
            topic: self.queue(0).topic.into(),
            queue_id: i32::try_from(k).unwrap_or(i32::MAX),
            set_zero_if_not_found: Some(false),
        };
        let cmd = RemotingCommand::request_with(request_code::QUERY_CONSUMER_OFFSET, &header)
            .with_ext(extra::BROKER_NAME, self.shared.place.set());
        let answers = [response_code::SUCCESS, response_code::QUERY_NOT_FOUND];
        self.begin("query", &Value::register(k, via));
        let read = |answer: RemotingCommand| {
            if answer.code == response_code::QUERY_NOT_FOUND {
                return Ok(None);
            }
            let header = answer.header::<QueryConsumerOffsetResponseHeader>();
            Ok(Some(header.map_err(unreadable)?.offset))
        };
        let answer = match self.shared.settings.reads_by_grpc() {
            true => self.query_by_grpc(via, k).await,
            false => self.ask(via, cmd, &answers).await.and_then(read),
        };
        match answer {
            Ok(offset) => {
                let value = Value {
                    offset,
                    ..Value::default()
                };
                self.ok("query", &value);
                Some(offset)
            }
            Err(failure) => {
                self.failed("query", &failure, true).await;
                None
            }
        }
    }

    /// Gives a message back. It comes again after the first delay level, or moves to the dead letters after `most`
    /// times.
    pub async fn send_back(&mut self, message: &ReceivedMessage, most: u32) -> WriteOutcome {
        self.may_write().await;
        let via = self.via();
        let asked = Value {
            v: value::of_body(&message.body),
            times: u32::try_from(message.reconsume_times).ok(),
            via: Some(via),
            ..Value::default()
        };
        let header = ConsumerSendMsgBackRequestHeader {
            offset: message.physical_offset,
            group: self.group().into(),
            delay_level: 1,
            origin_msg_id: Some(message.msg_id.clone()),
            origin_topic: Some(message.topic.clone()),
            unit_mode: false,
            max_reconsume_times: i32::try_from(most).ok(),
        };
        let mut cmd = RemotingCommand::request_with(request_code::CONSUMER_SEND_MSG_BACK, &header)
            .with_ext(extra::BROKER_NAME, self.shared.place.set());
        cmd.version = raftmq_remoting::version::CURRENT_VERSION;
        self.begin("send-back", &asked);
        let done = self.ask(via, cmd, &[response_code::SUCCESS]).await;
        self.written("send-back", done.map(drop)).await
    }
}

/// Whether the broker has messages at `from` but asks for the same pull again, as it does while it waits for its bucket. A final
/// read must not take that for the end of the queue.
fn postpones_read(response: &RemotingCommand, from: i64) -> bool {
    let header = response.header::<PullMessageResponseHeader>();
    response.code == response_code::PULL_RETRY_IMMEDIATELY
        && header.is_ok_and(|header| header.next_begin_offset == from && from < header.max_offset)
}

/// The messages of a pull from `set`.
fn read(answer: &RemotingCommand, set: &str) -> Result<PullResult, RequestFailure> {
    let header: PullMessageResponseHeader = answer.header().map_err(unreadable)?;
    let messages = if answer.code == response_code::SUCCESS {
        ReceivedMessage::decode_all(&answer.body.to_bytes(), set).map_err(unreadable)?
    } else {
        Vec::new()
    };
    let late = |message: &ReceivedMessage| {
        Some(message.store_timestamp - value::due_of_timer(&message.body)?)
    };
    Ok(PullResult {
        count: messages.len(),
        late_ms: messages.iter().filter_map(late).collect(),
        messages,
        next: header.next_begin_offset,
        min: header.min_offset,
    })
}

/// How a poll relates to the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollKind {
    /// It begins at any offset.
    Seek,
    /// It continues where the last poll of this process ended.
    Continue,
    /// It is one of the final reads.
    Final,
}

#[cfg(test)]
mod tests {
    use super::*;
    use response_code::{PULL_NOT_FOUND, PULL_RETRY_IMMEDIATELY};

    #[test]
    fn only_a_retry_at_the_same_offset_before_the_end_postpones_a_read() {
        for (code, next_begin_offset, max_offset, expected) in [
            (PULL_RETRY_IMMEDIATELY, 468, 2132, true),
            // The checkers have to see a gap, and a queue that ends too early.
            (PULL_RETRY_IMMEDIATELY, 500, 2132, false),
            (PULL_RETRY_IMMEDIATELY, 468, 468, false),
            (PULL_NOT_FOUND, 468, 2132, false),
        ] {
            let header = PullMessageResponseHeader {
                next_begin_offset,
                max_offset,
                ..PullMessageResponseHeader::default()
            };
            let response = RemotingCommand::response(code).with_header(&header);
            assert_eq!(postpones_read(&response, 468), expected, "{response:?}");
        }
    }
}
