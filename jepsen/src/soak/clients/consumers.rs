//! The consumers of the groups. They never give up: a group that is stuck shows as a loss.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_client::{ClientError, MessageQueue, PullConsumer, ReceivedMessage};
use raftmq_remoting::body::{BatchAck, BatchAckMessageRequestBody};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::header::{PopMessageRequestHeader, PopMessageResponseHeader};
use raftmq_remoting::{RemotingCommand, json, request_code, response_code};
use tokio::time::Instant;

use super::Load;
use crate::soak::message::{Group, Kind};

/// A consumer that has caught up pauses until the next such tick, so that its responses are full.
const TICK: Duration = Duration::from_millis(500);
const LATE_TICK: Duration = Duration::from_secs(2);
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// How long a broker holds a request that finds no message.
const HOLD: Duration = Duration::from_secs(1);
const MAX_PULLED: i64 = 1024;
const MAX_POPPED: i32 = 32;
const MAX_POPS: i64 = 32;
const INVISIBLE_MS: i64 = 10_000;
/// One unordered pop in this many is not acknowledged, so its messages come again.
const ABANDONED: u64 = 50;

impl Load {
    fn receive(&self, group: Group, messages: &[ReceivedMessage]) {
        let (mut ledger, now_ms) = (self.ledger.lock(), machine_ms());
        for message in messages {
            ledger.received(group, &message.body, now_ms);
            let oldest = &mut ledger.oldest_ms[group as usize];
            *oldest = (*oldest).max(Some(now_ms - message.store_timestamp));
        }
    }
}

struct Puller {
    load: Arc<Load>,
    consumer: Arc<PullConsumer>,
    group: Group,
    queue: MessageQueue,
    /// For the late group: the end of the queue at each tick within its lag.
    recent_ends: VecDeque<(Instant, i64)>,
}

/// Pulls one queue. After a failure it resumes at the broker's offset, as a restarted consumer does.
pub(super) async fn pull(
    load: Arc<Load>,
    consumer: Arc<PullConsumer>,
    group: Group,
    queue: MessageQueue,
) {
    let mut puller = Puller {
        load,
        consumer,
        group,
        queue,
        recent_ends: VecDeque::new(),
    };
    loop {
        let Err(_) = puller.until_failure().await;
        puller.load.pause_after_failure().await;
    }
}

impl Puller {
    async fn until_failure(&mut self) -> Result<std::convert::Infallible, ClientError> {
        let mut offset = self
            .consumer
            .committed_offset(&self.queue)
            .await?
            .unwrap_or(0);
        let mut committed = Instant::now();
        loop {
            let end = self.next_end().await?;
            while offset < end {
                let most = (end - offset).min(MAX_PULLED) as i32;
                let pulled = self
                    .consumer
                    .pull(&self.queue, "*", offset, most, Some(HOLD))
                    .await?;
                self.load.receive(self.group, &pulled.messages);
                offset = pulled.next_begin_offset;
                if offset >= pulled.max_offset || pulled.messages.is_empty() {
                    break;
                }
            }
            if committed.elapsed() > COMMIT_INTERVAL {
                self.consumer.commit_offset(&self.queue, offset).await?;
                committed = Instant::now();
            }
        }
    }

    /// Waits for the next tick, and returns the offset up to which the group reads then.
    async fn next_end(&mut self) -> Result<i64, ClientError> {
        if self.group == Group::Live || self.load.is_ending() {
            self.load.next_tick(TICK).await;
            return Ok(i64::MAX);
        }
        self.load.next_tick(LATE_TICK).await;
        let newest = self.consumer.max_offset(&self.queue).await?;
        self.recent_ends.push_back((Instant::now(), newest));
        let is_old = |(at, _): &(Instant, i64)| at.elapsed() > self.load.options.lag();
        while self.recent_ends.get(1).is_some_and(is_old) {
            self.recent_ends.pop_front();
        }
        let oldest = self.recent_ends.front().copied().filter(is_old);
        Ok(oldest.map_or(0, |(_, end)| end))
    }
}

/// Pops one topic from one set, with as many requests at a time as the waiting messages need.
pub(super) async fn pop(load: Arc<Load>, kind: Kind, set: String) {
    let (mut requests, mut number) = (1, 0_u64);
    loop {
        let pops = (0..requests).map(|_| {
            number += 1;
            pop_once(
                &load,
                kind,
                &set,
                kind == Kind::Ordered || !number.is_multiple_of(ABANDONED),
            )
        });
        let rests: Result<Vec<_>, _> = join_all(pops).await.into_iter().collect();
        match rests.map(|rests| rests.into_iter().min().unwrap_or(0)) {
            // An ordered queue gives out nothing before the acknowledgement.
            Ok(rest) if rest > 0 && kind == Kind::Ordered => {}
            Ok(rest) if rest > 0 => {
                requests = (rest / i64::from(MAX_POPPED)).clamp(1, MAX_POPS);
            }
            Ok(_) => {
                requests = 1;
                load.next_tick(TICK).await;
            }
            Err(_) => load.pause_after_failure().await,
        }
    }
}

/// Returns the number of messages that still wait.
async fn pop_once(load: &Load, kind: Kind, set: &str, acknowledges: bool) -> Result<i64, String> {
    let header = PopMessageRequestHeader {
        consumer_group: Group::Pop.name().into(),
        topic: kind.topic().into(),
        queue_id: -1,
        max_msg_nums: MAX_POPPED,
        invisible_time: INVISIBLE_MS,
        poll_time: HOLD.as_millis() as i64,
        order: Some(kind == Kind::Ordered),
        ..PopMessageRequestHeader::default()
    };
    let request = RemotingCommand::request_with(request_code::POP_MESSAGE, &header);
    let accepted = [response_code::SUCCESS, response_code::POLLING_TIMEOUT];
    let response = load.call(set, request, &accepted).await?;
    if response.code != response_code::SUCCESS {
        return Ok(0);
    }
    let header: PopMessageResponseHeader = response.header().map_err(|e| e.to_string())?;
    let messages = ReceivedMessage::decode_all(&response.body.to_bytes(), set)?;
    // The others count only when they are delivered again.
    if acknowledges {
        load.receive(Group::Pop, &messages);
        let body = BatchAckMessageRequestBody {
            acks: acks(kind, &header).ok_or("the offsets of a pop cannot be read")?,
            broker_name: set.to_owned(),
        };
        let request = RemotingCommand::request(request_code::BATCH_ACK_MESSAGE);
        load.call(
            set,
            request.with_body(json::to_bytes(&body)),
            &[response_code::SUCCESS],
        )
        .await?;
    }
    // A short response has all that waited when the tick began.
    Ok(if messages.len() < MAX_POPPED as usize {
        0
    } else {
        header.rest_num
    })
}

/// `startOffsetInfo` is `retry queue start;…`, and `msgOffsetInfo` is `retry queue offset,offset,…;…`.
fn acks(kind: Kind, header: &PopMessageResponseHeader) -> Option<Vec<BatchAck>> {
    let starts = header.start_offset_info.as_deref()?.split(';');
    let ack = |entry: &str| {
        let (queue, offsets) = entry.rsplit_once(' ')?;
        let start = starts
            .clone()
            .find_map(|s| s.strip_prefix(queue)?.strip_prefix(' '));
        let start_offset: i64 = start?.parse().ok()?;
        let bit = |offset: &str| usize::try_from(offset.parse::<i64>().ok()? - start_offset).ok();
        let (retry, queue_id) = queue.split_once(' ')?;
        Some(BatchAck {
            bit_set: offsets.split(',').map(bit).collect::<Option<_>>()?,
            consumer_group: Group::Pop.name().to_owned(),
            topic: kind.topic().to_owned(),
            retry: retry.to_owned(),
            queue_id: queue_id.parse().ok()?,
            start_offset,
            pop_time: header.pop_time,
            invisible_time: header.invisible_time,
            revive_queue_id: header.revive_qid,
        })
    };
    header
        .msg_offset_info
        .as_deref()?
        .split(';')
        .map(ack)
        .collect()
}
