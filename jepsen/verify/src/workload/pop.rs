//! Consumers that pop messages and acknowledge each by itself. Sometimes one does not, so that the message must come
//! again. In a group that consumes in order, the queue waits for it.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_client::ReceivedMessage;
use raftmq_proto::rocketmq::Message;
use raftmq_remoting::header::{
    AckMessageRequestHeader, PopMessageRequestHeader, PopMessageResponseHeader, extra,
};
use raftmq_remoting::{RemotingCommand, request_code, response_code};

use super::client::{ClientContext, ClientThread, RequestFailure};
use super::requests::{Delivery, unreadable};
use super::{MessageSource, value};
use crate::settings::ClientProtocol;
use crate::value::Value;

/// Most messages of a pop.
const MOST: i32 = 8;
/// How long a pop waits, ms. This is shorter than the time limit of a request.
const POLL_MS: i64 = 300;
/// One message in this many is not acknowledged when it comes for the first time.
const FORGOTTEN: u64 = 16;
/// The same for ordered consumption, where the queue waits for the message.
const FORGOTTEN_IN_ORDER: u64 = 512;
/// In an external run, a pop without messages takes at least this long.
const EMPTY_POP: Duration = Duration::from_millis(200);
/// Longest time that consumers continue after the end of the run.
const LIMIT: Duration = Duration::from_secs(90);

/// When the last message came to any consumer, and which messages are left without an acknowledgement on purpose.
#[derive(Default)]
pub struct PopConsumers(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// When the last message came.
    busy: Option<Instant>,
    forgotten: HashSet<u64>,
    /// Senders that have not ended.
    senders: u32,
    /// The messages that a consumer has tried to acknowledge.
    consumed: HashSet<u64>,
    /// When the last of them was added, or a pop last failed.
    progress: Option<Instant>,
    /// A consumer has given up, because its pops kept failing.
    has_failed: bool,
}

impl PopConsumers {
    /// Records a message. Returns whether its consumer should not acknowledge it, as one in `forgotten`.
    fn took(&self, message: u64, forgotten: u64) -> bool {
        let mut known = self.0.lock();
        known.busy = Some(Instant::now());
        value::number(message) % forgotten == 7 && known.forgotten.insert(message)
    }

    fn consumed(&self, message: u64) {
        let mut known = self.0.lock();
        if known.consumed.insert(message) {
            known.progress = Some(Instant::now());
        }
    }

    /// Whether an external run's consumers have all messages, or have had no new one for the time in which each must come.
    fn are_done(&self, shared: &ClientContext, stopped: Instant, settle: Duration) -> bool {
        let known = self.0.lock();
        let last = known.progress.map_or(stopped, |at| at.max(stopped));
        let has_all = || shared.expected_deliveries().is_subset(&known.consumed);
        known.has_failed || known.senders == 0 && (last.elapsed() > settle || has_all())
    }

    /// Whether messages may be undelivered only because the set did not serve.
    pub(super) fn have_failed(&self) -> bool {
        self.0.lock().has_failed
    }
}

/// A popped message.
pub(super) struct PoppedMessage {
    pub message: u64,
    pub times: i32,
    pub topic: String,
    pub how: AckHandle,
}

/// What the acknowledgement needs.
pub(super) enum AckHandle {
    Remoting {
        queue_id: i32,
        handle: String,
        offset: i64,
    },
    Grpc(Box<Message>),
}

/// Half of the threads send, the others consume.
pub async fn run(mut thread: ClientThread, consumers: Arc<PopConsumers>) {
    if thread.number.is_multiple_of(2) {
        consumers.0.lock().senders += 1;
        let mut outgoing = MessageSource::of(&thread);
        while let Some((queue, message)) = outgoing.next(&mut thread).await {
            thread.send(queue, message, Delivery::Now).await;
        }
        consumers.0.lock().senders -= 1;
        return;
    }
    let mut stopped: Option<Instant> = None;
    let mut attempt = 0;
    let forgotten = match thread.shared.settings.consumes_in_order() {
        true => FORGOTTEN_IN_ORDER,
        false => FORGOTTEN,
    };
    // Until then every unacknowledged message has come again.
    let quiet = 2 * Duration::from_millis(thread.shared.settings.invisible_ms().into());
    loop {
        if thread.shared.is_stopped() {
            let since = *stopped.get_or_insert_with(Instant::now);
            let last = consumers.0.lock().busy.map_or(since, |at| at.max(since));
            let is_done = match &thread.shared.settings.external {
                Some(run) => {
                    consumers.are_done(&thread.shared, since, Duration::from_millis(run.settle_ms))
                }
                None => last.elapsed() > quiet || since.elapsed() > LIMIT,
            };
            if is_done {
                return;
            }
        }
        let asked = Instant::now();
        let popped = thread.pop(&mut attempt).await;
        if thread.shared.settings.external.is_some() {
            if popped.is_none() {
                let mut known = consumers.0.lock();
                known.progress = Some(Instant::now());
                known.has_failed |= thread.shared.has_waited_enough();
            }
            // A broker that is down, or does not hold the request, responds at once.
            if popped.as_ref().is_none_or(Vec::is_empty) {
                tokio::time::sleep_until((asked + EMPTY_POP).into()).await;
            }
        }
        for taken in popped.unwrap_or_default() {
            if !consumers.took(taken.message, forgotten) && thread.acknowledge(&taken, asked).await
            {
                consumers.consumed(taken.message);
            }
        }
    }
}

impl ClientThread {
    /// Pops messages. After an unknown outcome the next pop has the same attempt number. None: it failed.
    async fn pop(&mut self, attempt: &mut u64) -> Option<Vec<PoppedMessage>> {
        let via = self.via();
        let asked = Value {
            via: Some(via),
            ..Value::default()
        };
        self.begin("pop", &asked);
        let taken = match self.shared.settings.door {
            ClientProtocol::Remoting => self.pop_by_remoting(via, *attempt).await,
            ClientProtocol::Grpc => {
                let queue = self.any_queue();
                self.pop_by_grpc(via, queue, MOST).await
            }
        };
        match taken {
            Ok(taken) => {
                *attempt += 1;
                let messages = taken.iter().map(|one| (one.times.into(), one.message));
                let found = Value {
                    msgs: Value::stretches(messages),
                    ..Value::default()
                };
                self.ok("pop", &found);
                Some(taken)
            }
            Err(failure) => {
                // The messages of this pop come again.
                self.failed("pop", &failure, true).await;
                None
            }
        }
    }

    async fn pop_by_remoting(
        &self,
        via: u8,
        attempt: u64,
    ) -> Result<Vec<PoppedMessage>, RequestFailure> {
        let in_order = self.shared.settings.consumes_in_order();
        let attempt = in_order.then(|| format!("{}-{attempt}", self.number).into());
        let header = PopMessageRequestHeader {
            consumer_group: self.group().into(),
            topic: self.queue(0).topic.into(),
            queue_id: -1,
            max_msg_nums: MOST,
            invisible_time: self.shared.settings.invisible_ms().into(),
            poll_time: POLL_MS,
            // The broker uses its own clock, because this one may be wrong.
            born_time: 0,
            init_mode: 0,
            order: Some(in_order),
            attempt_id: attempt,
            ..PopMessageRequestHeader::default()
        };
        let cmd = RemotingCommand::request_with(request_code::POP_MESSAGE, &header)
            .with_ext(extra::BROKER_NAME, self.shared.place.set());
        let accepted = [response_code::SUCCESS, response_code::POLLING_TIMEOUT];
        let answer = self.ask(via, cmd, &accepted).await?;
        taken(&answer, self.shared.place.set(), self.group()).map_err(unreadable)
    }

    /// Tries until the acknowledgement succeeds or the message is visible again. `asked` is when the messages were
    /// requested. Returns whether there was time for an attempt.
    async fn acknowledge(&mut self, taken: &PoppedMessage, asked: Instant) -> bool {
        let mut has_tried = false;
        while asked.elapsed().as_millis() < u128::from(self.shared.settings.invisible_ms()) {
            let via = self.via();
            let about = Value {
                v: Some(taken.message),
                via: Some(via),
                ..Value::default()
            };
            self.begin("ack", &about);
            has_tried = true;
            let acknowledged = match &taken.how {
                AckHandle::Grpc(message) => self.ack_by_grpc(via, &taken.topic, message).await,
                AckHandle::Remoting {
                    queue_id,
                    handle,
                    offset,
                } => {
                    let header = AckMessageRequestHeader {
                        consumer_group: self.group().into(),
                        topic: taken.topic.as_str().into(),
                        queue_id: *queue_id,
                        extra_info: handle.as_str().into(),
                        offset: *offset,
                    };
                    let cmd = RemotingCommand::request_with(request_code::ACK_MESSAGE, &header)
                        .with_ext(extra::BROKER_NAME, self.shared.place.set());
                    let answer = self.ask(via, cmd, &[response_code::SUCCESS]).await;
                    answer.map(drop)
                }
            };
            match acknowledged {
                Ok(()) => {
                    let took = u32::try_from(asked.elapsed().as_millis()).unwrap_or(u32::MAX);
                    let done = Value {
                        delay: Some(took),
                        ..Value::default()
                    };
                    self.ok("ack", &done);
                    break;
                }
                Err(failure) => self.failed("ack", &failure, false).await,
            }
        }
        has_tried
    }
}

/// The messages of an answer, with handles in the form that Java's client makes. `name` is that of the topic and of the group.
fn taken(answer: &RemotingCommand, set: &str, name: &str) -> Result<Vec<PoppedMessage>, String> {
    if answer.code != response_code::SUCCESS {
        return Ok(Vec::new());
    }
    let header: PopMessageResponseHeader = answer.header().map_err(|e| e.to_string())?;
    let starts = header.start_offset_info.unwrap_or_default();
    let start = |queue: i32| {
        let prefix = format!("0 {queue} ");
        let found = starts
            .split(';')
            .find_map(|entry| entry.strip_prefix(&prefix));
        found.map(str::to_owned).ok_or("a queue without a start")
    };
    let messages = ReceivedMessage::decode_all(&answer.body.to_bytes(), "")?;
    let of = |message: &ReceivedMessage| {
        let queue_id = message.queue.queue_id;
        let handle = match message.property("POP_CK") {
            Some(handle) => handle.to_owned(),
            None => format!(
                "{} {} {} {} 0 {set} {queue_id} {}",
                start(queue_id)?,
                header.pop_time,
                header.invisible_time,
                header.revive_qid,
                message.queue_offset
            ),
        };
        let words: Vec<&str> = handle.split(' ').collect();
        let [.., retries, _, _, offset] = words[..] else {
            return Err("a handle that is none".to_owned());
        };
        Ok(PoppedMessage {
            message: value::of_body(&message.body).unwrap_or(value::INVENTED),
            times: message.reconsume_times,
            topic: match retries {
                "0" => name.to_owned(),
                "1" => format!("%RETRY%{name}_{name}"),
                _ => format!("%RETRY%{name}+{name}"),
            },
            how: AckHandle::Remoting {
                queue_id,
                offset: offset.parse().map_err(|_| "an offset that is none")?,
                handle: handle.clone(),
            },
        })
    };
    messages.iter().map(of).collect()
}
