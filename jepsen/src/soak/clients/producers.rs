//! Producers with a steady rate. Each repeats a failed send until it is acknowledged, and catches up afterwards.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_client::{Message, MessageQueue, Producer, SendResult, SendStatus};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::properties;
use tokio::time::Instant;

use super::{Load, transactions};
use crate::half_messages;
use crate::soak::message::{Body, Kind, LANES};

const TICK: Duration = Duration::from_millis(100);
/// A producer that is behind sends the messages of this time at once, at most.
const MAX_ROUND: Duration = Duration::from_secs(2);
const BATCH: usize = 128;
const MAX_DELAY_MS: u64 = 10_000;
/// One transaction in this many has a twin that is rolled back.
const ROLLED_BACK: u64 = 5;
/// One in this many stays open until the broker checks it.
const LEFT_OPEN: u64 = 32;

struct Lane {
    load: Arc<Load>,
    client: Producer,
    producer: usize,
    queue: MessageQueue,
}

/// Sends until the load ends, or a send fails for good.
pub(super) async fn run(load: Arc<Load>, client: Producer, producer: usize, queue: MessageQueue) {
    let rate = load.options.rate as f64 * Kind::of(producer).share() / LANES as f64;
    let most = (rate * MAX_ROUND.as_secs_f64()).ceil() as u64;
    let lane = Lane {
        load,
        client,
        producer,
        queue,
    };
    let (load, mut next) = (&lane.load, 0);
    while !load.is_ending() {
        load.next_tick(TICK).await;
        let due = (load.began.elapsed().as_secs_f64() * rate) as u64;
        let end = due.min(next + most);
        load.ledger.lock().sending(producer, end);
        if lane.send_all(next..end).await.is_none() {
            return;
        }
        load.ledger.lock().acknowledged(producer, end);
        next = end;
    }
}

impl Lane {
    async fn send_all(&self, numbers: Range<u64>) -> Option<()> {
        let all = match Kind::of(self.producer) {
            Kind::Ordered => {
                for number in numbers {
                    self.send(self.message(self.body(number))).await?;
                }
                return Some(());
            }
            Kind::Batch => {
                let batch =
                    |first: u64| self.send_batch(first..numbers.end.min(first + BATCH as u64));
                join_all(numbers.clone().step_by(BATCH).map(batch)).await
            }
            Kind::Plain => join_all(numbers.map(|n| self.send(self.message(self.body(n))))).await,
            Kind::Timer => join_all(numbers.map(|number| self.send_timer(number))).await,
            Kind::Transaction => {
                join_all(numbers.map(|number| self.send_transactions(number))).await
            }
        };
        all.iter().all(Option::is_some).then_some(())
    }

    fn body(&self, number: u64) -> Body {
        Body {
            producer: self.producer,
            number,
            ..Body::default()
        }
    }

    fn message(&self, body: Body) -> Message {
        Message::new(&self.queue.topic, body.encode())
    }

    async fn send(&self, message: Message) -> Option<SendResult> {
        let send = || self.client.send_to(message.clone(), self.queue.clone());
        self.until_acknowledged(send).await
    }

    /// The client chooses the queue of a batch.
    async fn send_batch(&self, numbers: Range<u64>) -> Option<SendResult> {
        let batch = || {
            numbers
                .clone()
                .map(|n| self.message(self.body(n)))
                .collect()
        };
        self.until_acknowledged(|| self.client.send_batch(batch()))
            .await
    }

    async fn send_timer(&self, number: u64) -> Option<SendResult> {
        // A prime spreads the delays.
        let due_ms = machine_ms() + (number * 7_919 % MAX_DELAY_MS) as i64;
        let message = self.message(Body {
            due_ms,
            ..self.body(number)
        });
        self.send(message.property(properties::TIMER_DELIVER_MS, due_ms.to_string()))
            .await
    }

    async fn send_transactions(&self, number: u64) -> Option<SendResult> {
        if number.is_multiple_of(ROLLED_BACK) {
            self.send_transaction(Body {
                is_rolled_back: true,
                ..self.body(number)
            })
            .await?;
        }
        self.send_transaction(self.body(number)).await
    }

    async fn send_transaction(&self, body: Body) -> Option<SendResult> {
        let half = self.send(half_messages::half(self.message(body))).await?;
        if !body.number.is_multiple_of(LEFT_OPEN) {
            transactions::end(&self.load, &half, body).await;
        }
        Some(half)
    }

    async fn until_acknowledged<E: ToString, F: Future<Output = Result<SendResult, E>>>(
        &self,
        send: impl Fn() -> F,
    ) -> Option<SendResult> {
        let began = Instant::now();
        let attempt = || async {
            match send().await {
                Ok(sent) if sent.status == SendStatus::Ok => Ok(sent),
                Ok(sent) => Err(format!("{:?}", sent.status)),
                Err(error) => Err(error.to_string()),
            }
        };
        let sent = self.load.retry("a send", attempt).await;
        self.load.ledger.lock().latency(began.elapsed());
        sent
    }
}
