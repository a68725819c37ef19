//! Consumes by POP. `--inflight` consumers pop messages of any queue and acknowledge them, until everything that was
//! there at the start is consumed.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use raftmq_remoting::body::{BatchAck, BatchAckMessageRequestBody};
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::header::{
    AckMessageRequestHeader, PopMessageRequestHeader, PopMessageResponseHeader, extra,
};
use raftmq_remoting::{RemotingCommand, request_code, response_code};
use raftmq_testbed::TestbedError;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Args;
use super::due_time;
use super::measure;
use super::produce;
use super::report::Report;
use super::stats::Shared;
use super::topics::{self, PAUSE, Routes};

/// Invisible time of popped messages, ms: longer than a run.
const INVISIBLE_MS: i64 = 600_000;
/// How long a pop waits for a message, ms.
const POLL_MS: i64 = 500;

/// Options of all consumers.
struct PopOptions {
    args: Args,
    shared: Arc<Shared>,
    routes: Arc<Routes>,
    /// Messages that are not popped yet.
    left: AtomicI64,
    all_done: Notify,
}

/// One consumer.
struct Consumer {
    pops: Arc<PopOptions>,
    client: RemotingClient,
    topic: String,
    set: String,
}

/// Popped messages with the data for their acknowledgement.
struct PoppedMessages {
    acks: Vec<BatchAck>,
    count: u64,
    bytes: u64,
}

/// Consumes the topics, or as much as the time allows.
///
/// # Errors
/// A topic has no route, or the offsets of a queue cannot be read.
pub async fn run(args: &Args) -> Result<Report, TestbedError> {
    let shared = Arc::new(Shared::new(args.timeout()));
    let mut tasks = JoinSet::new();
    let plan = topics::find(args, &mut tasks).await?;
    let ranges = super::consume::ranges(args, &plan).await?;
    let there = ranges.iter().map(|(_, first, end)| end - first).sum();
    let pops = Arc::new(PopOptions {
        args: args.clone(),
        shared: shared.clone(),
        routes: plan.routes.clone(),
        left: AtomicI64::new(there),
        all_done: Notify::new(),
    });
    let clients =
        (0..args.connections).map(|_| args.access.remoting(ClientOptions::default(), None));
    let clients: Vec<_> = clients.collect();
    let sets: Vec<&String> = plan.sets.keys().collect();
    if (args.inflight as usize) < sets.len() * plan.topics.len() {
        return Err(usage(
            "--inflight: a consumer at least for each topic of each set",
        ));
    }
    for number in 0..args.inflight as usize {
        let client = clients.get(number % clients.len().max(1));
        let consumer = Consumer {
            pops: pops.clone(),
            client: client.cloned().ok_or_else(|| usage("no connection"))?,
            topic: plan.topics[number % plan.topics.len()].clone(),
            set: sets[number / plan.topics.len() % sets.len()].clone(),
        };
        tasks.spawn(consumer.run());
    }
    let warm_up = Duration::from_secs_f64(args.warm_up);
    let measured = measure::measure(args, &shared, warm_up, pops.all_done.notified()).await?;
    tasks.shutdown().await;
    Ok(produce::report("pop", args, measured))
}

fn usage(why: &str) -> TestbedError {
    TestbedError::Failed(why.to_owned())
}

impl Consumer {
    async fn run(self) {
        let shared = &self.pops.shared;
        loop {
            let began = shared.now();
            let done = match self.pop().await {
                Ok(taken) if taken.count == 0 => Ok(()),
                Ok(taken) => {
                    let now = shared.now();
                    let (count, bytes) = (taken.count, taken.bytes);
                    let acknowledged = self.acknowledge(taken.acks).await;
                    let steady = shared.pulse.is_steady(now);
                    let mut stats = shared.stats.lock();
                    stats.pulls += 1;
                    stats.pull.record(now - began, 1, steady);
                    stats.consumed += count;
                    stats.bytes += bytes;
                    drop(stats);
                    let count = count as i64;
                    if self.pops.left.fetch_sub(count, Ordering::Relaxed) <= count {
                        self.pops.all_done.notify_one();
                    }
                    acknowledged
                }
                Err(what) => Err(what),
            };
            if let Err(what) = done {
                shared.stats.lock().error(&what, 1);
                self.pops.routes.ask();
                sleep(PAUSE).await;
            }
        }
    }

    async fn ask(&self, command: RemotingCommand) -> Result<RemotingCommand, String> {
        let addr = self.pops.routes.addr(&self.set).ok_or("no master")?;
        let timeout = self.pops.shared.timeout;
        let answer = self.client.invoke(&addr, command, timeout).await;
        answer.map_err(|e| e.to_string())
    }

    async fn pop(&self) -> Result<PoppedMessages, String> {
        let args = &self.pops.args;
        let header = PopMessageRequestHeader {
            consumer_group: args.group.as_str().into(),
            topic: self.topic.as_str().into(),
            queue_id: -1,
            max_msg_nums: args.batch,
            invisible_time: INVISIBLE_MS,
            poll_time: POLL_MS,
            born_time: millis(),
            ..PopMessageRequestHeader::default()
        };
        let request = RemotingCommand::request_with(request_code::POP_MESSAGE, &header)
            .with_ext(extra::BROKER_NAME, &self.set);
        let answer = self.ask(request).await?;
        match answer.code {
            response_code::SUCCESS => self.taken(&answer),
            response_code::POLLING_TIMEOUT | response_code::PULL_NOT_FOUND => Ok(PoppedMessages {
                acks: Vec::new(),
                count: 0,
                bytes: 0,
            }),
            code => {
                let remark = answer.remark.unwrap_or_default();
                Err(format!("pop: code {code}, {remark}"))
            }
        }
    }

    /// Parses `startOffsetInfo` (`retry queue start;…`) and `msgOffsetInfo` (`retry queue offset,offset,…;…`).
    fn taken(&self, answer: &RemotingCommand) -> Result<PoppedMessages, String> {
        let header: PopMessageResponseHeader = answer.header().map_err(|e| e.to_string())?;
        let entries = |text: Option<String>| -> Vec<(String, String)> {
            let text = text.unwrap_or_default();
            let parts = text.split(';').filter_map(|entry| entry.rsplit_once(' '));
            parts
                .map(|(of, what)| (of.to_owned(), what.to_owned()))
                .collect()
        };
        let starts: HashMap<String, String> =
            entries(header.start_offset_info).into_iter().collect();
        let mut acks = Vec::new();
        let mut count = 0;
        for (queue, offsets) in entries(header.msg_offset_info) {
            let start: Option<i64> = starts.get(&queue).and_then(|start| start.parse().ok());
            let (Some(start), Some((retry, queue_id))) = (start, queue.split_once(' ')) else {
                return Err("a pop whose queues have no beginning".to_owned());
            };
            let offsets = offsets
                .split(',')
                .filter_map(|offset| offset.parse::<i64>().ok());
            let places: Vec<usize> = offsets
                .filter_map(|offset| usize::try_from(offset - start).ok())
                .collect();
            count += places.len() as u64;
            acks.push(BatchAck {
                bit_set: places.into_iter().collect(),
                consumer_group: self.pops.args.group.clone(),
                topic: self.topic.clone(),
                retry: retry.to_owned(),
                queue_id: queue_id.parse().map_err(|_| "a queue that is none")?,
                start_offset: start,
                pop_time: header.pop_time,
                invisible_time: header.invisible_time,
                revive_queue_id: header.revive_qid,
            });
        }
        let bodies = answer.body.to_bytes();
        let bytes = due_time::bodies(&bodies)
            .map(|body| body.len() as u64)
            .sum();
        Ok(PoppedMessages { acks, count, bytes })
    }

    async fn acknowledge(&self, acks: Vec<BatchAck>) -> Result<(), String> {
        if self.pops.args.no_acks {
            return Ok(());
        }
        let requests: Vec<RemotingCommand> = match self.pops.args.single_acks {
            true => acks.iter().flat_map(|ack| self.single(ack)).collect(),
            false => {
                let body = BatchAckMessageRequestBody {
                    acks,
                    broker_name: self.set.clone(),
                };
                let body = serde_json::to_vec(&body).map_err(|e| e.to_string())?;
                vec![RemotingCommand::request(request_code::BATCH_ACK_MESSAGE).with_body(body)]
            }
        };
        // All at once, as clients do.
        let answers = requests.into_iter().map(|request| self.ask(request));
        for answer in futures_util::future::join_all(answers).await {
            let answer = answer?;
            if answer.code != response_code::SUCCESS {
                let remark = answer.remark.unwrap_or_default();
                return Err(format!("ack: code {}, {remark}", answer.code));
            }
        }
        Ok(())
    }

    /// A request for each message.
    fn single(&self, ack: &BatchAck) -> Vec<RemotingCommand> {
        let of = |place: usize| {
            let offset = ack.start_offset + place as i64;
            let handle = format!(
                "{} {} {} {} {} {} {} {offset}",
                ack.start_offset,
                ack.pop_time,
                ack.invisible_time,
                ack.revive_queue_id,
                ack.retry,
                self.set,
                ack.queue_id
            );
            let header = AckMessageRequestHeader {
                consumer_group: ack.consumer_group.as_str().into(),
                topic: ack.topic.as_str().into(),
                queue_id: ack.queue_id,
                extra_info: handle.as_str().into(),
                offset,
            };
            RemotingCommand::request_with(request_code::ACK_MESSAGE, &header)
                .with_ext(extra::BROKER_NAME, &self.set)
        };
        ack.bit_set.iter().map(of).collect()
    }
}

fn millis() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as i64)
}
