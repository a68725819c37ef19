//! The messages that a producer sends, whatever its protocol.

use std::sync::Arc;
use std::time::Duration;

use raftmq_remoting::clock::machine_ms;
use tokio::sync::RwLock;

use crate::week::history::{Event, History, Protocol, SentMessage, Topic};
use raftmq_verify::workload::transaction::is_committed;
use raftmq_verify::workload::value;

/// Message groups of a FIFO producer.
const KEYS: usize = 8;
/// Delays are from one second up to this.
const MAX_DELAY_S: u64 = 12;
pub const BODY_BYTES: usize = 128;

/// One try to send a message.
pub struct Outgoing {
    pub message: SentMessage,
    pub unique_id: String,
    /// Chooses among the sets or queues of the route. Equal numbers choose the same one.
    pub turn: usize,
}

/// The calls of a producer in one protocol.
pub trait Transport: Send + Sync + 'static {
    const PROTOCOL: Protocol;
    /// Names a stored message when its transaction is ended.
    type Receipt: Send + Sync;

    fn send(&self, out: &Outgoing) -> impl Future<Output = Result<Self::Receipt, String>> + Send;

    /// Ends a transaction. If that fails, the broker asks later.
    fn end(&self, half: &Self::Receipt, commit: bool) -> impl Future<Output = ()> + Send;
}

pub struct Producer<T> {
    pub transport: Arc<T>,
    pub topic: Topic,
    /// Its number among all producers, which is a part of each message's id.
    pub sender: u32,
    pub history: Arc<History>,
    /// The pause before each send. Locked for reading during each send, so a writer pauses all producers.
    pub sending: Arc<RwLock<Duration>>,
}

impl<T: Transport> Producer<T> {
    /// Sends until it is dropped.
    pub async fn run(self) {
        // For each message group, the message that must be acknowledged before the group's next one is sent.
        let mut unacknowledged = [None; KEYS];
        let mut rolled_back = None;
        for number in 0.. {
            let pause = *self.sending.read().await;
            tokio::time::sleep(pause).await;
            let _sending = self.sending.read().await;
            let mut out = self.outgoing(number);
            match self.topic {
                Topic::Plain | Topic::Delayed => drop(self.send(&out).await),
                Topic::Fifo => {
                    let pending = &mut unacknowledged[number % KEYS];
                    out = pending.map_or(out, |earlier| self.outgoing(earlier));
                    let is_stored = self.send(&out).await.is_some();
                    *pending = pending.or(Some(number)).filter(|_| !is_stored);
                }
                Topic::Transactional => {
                    rolled_back = self.transaction(number, out, rolled_back).await;
                }
            }
        }
    }

    fn outgoing(&self, number: usize) -> Outgoing {
        let (id, topic) = (value::of(self.sender, number as u64), self.topic);
        let delay_ms = (1 + number as u64 % MAX_DELAY_S) * 1000;
        let message = SentMessage {
            id,
            protocol: T::PROTOCOL,
            topic,
            key: (topic == Topic::Fifo).then_some((number % KEYS) as u64),
            due_ms: (topic == Topic::Delayed).then(|| machine_ms() + delay_ms as i64),
            rolled_back: topic == Topic::Transactional && !is_committed(id),
        };
        Outgoing {
            message,
            unique_id: format!("{id:032X}"),
            turn: number,
        }
    }

    /// Transactions come in fours, which go to one set:
    ///
    /// 0. is committed;
    /// 1. is rolled back;
    /// 2. tries 1 again under the same unique id, and is committed when the broker asks. Before that the rollback of 1 arrives
    ///    once more, as it does when it has crossed a broker's check;
    /// 3. is rolled back when the broker asks.
    ///
    /// Returns the receipt of 1, which is `previous` for 2.
    async fn transaction(
        &self,
        number: usize,
        mut out: Outgoing,
        previous: Option<T::Receipt>,
    ) -> Option<T::Receipt> {
        out.turn = number / 4;
        if number % 4 == 2 {
            out.unique_id = self.outgoing(number - 1).unique_id;
        }
        let half = self.send(&out).await?;
        match (number % 4, previous) {
            (0 | 1, _) => self.transport.end(&half, !out.message.rolled_back).await,
            (2, Some(previous)) => self.transport.end(&previous, false).await,
            _ => {}
        }
        (number % 4 == 1).then_some(half)
    }

    async fn send(&self, out: &Outgoing) -> Option<T::Receipt> {
        let id = out.message.id;
        self.history.add(Event::Sent(out.message));
        let sent = self.transport.send(out).await;
        self.history.add(match &sent {
            Ok(_) => Event::Acknowledged { id },
            Err(error) => Event::SendFailed {
                id,
                error: error.clone(),
            },
        });
        sent.ok()
    }
}
