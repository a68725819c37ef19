//! Producers and push consumers of the remoting protocol. They know only the name servers.

use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_client::{
    Admin, ClientConfig, ClientError, ConsumeStatus, Message, MessageQueue, Producer,
    ProducerConfig, PushConfig, PushConsumer, ReceivedMessage, SendResult, SendStatus,
};
use raftmq_remoting::body::BrokerData;
use raftmq_remoting::message::properties;
use raftmq_remoting::{ClientOptions, RemotingClient};
use raftmq_testbed::access::ClientAccess;

use super::producer::{BODY_BYTES, Outgoing, Transport};
use super::{BULK_TOPIC, GROUP_INTERVAL, REQUEST_TIMEOUT, ROUTE_INTERVAL};
use crate::half_messages::{self, Checks};
use crate::week::history::{Event, Group, History, Protocol, Topic};
use raftmq_verify::workload::transaction::is_committed;
use raftmq_verify::workload::value;

pub const MASTER_ID: i64 = 0;

pub struct RemotingProducer {
    producer: Producer,
    routes: Admin,
    /// Read once, so that a message group keeps its queue while a set is down, as with an ordered topic.
    fifo_queues: Vec<MessageQueue>,
    /// The connections over which transactions are ended and checked.
    transactions: RemotingClient,
    transaction_sets: Mutex<Vec<BrokerData>>,
}

impl RemotingProducer {
    pub async fn new(config: &ClientConfig, access: &ClientAccess) -> Result<Self, ClientError> {
        let routes = Admin::with_config(config.clone())?;
        let transaction_route = routes.topic_route(Topic::Transactional.name()).await?;
        Ok(Self {
            producer: Producer::new(ProducerConfig {
                client: config.clone(),
                ..ProducerConfig::new(&config.namesrv_addrs, "producers")
            })?,
            fifo_queues: routes.queues(Topic::Fifo.name()).await?,
            routes,
            transactions: access.remoting(
                ClientOptions::default(),
                Some(Arc::new(Checks {
                    is_committed: |body| value::of_body(body).map(is_committed),
                    credentials: config.credentials.clone(),
                })),
            ),
            transaction_sets: Mutex::new(transaction_route.broker_datas),
        })
    }

    /// Follows the route of the transactional topic, and registers at its masters for their checks.
    pub async fn stay_registered(self: Arc<Self>) {
        loop {
            if let Ok(route) = self.routes.topic_route(Topic::Transactional.name()).await {
                *self.transaction_sets.lock() = route.broker_datas;
            }
            let sets = self.transaction_sets.lock().clone();
            for master in sets.iter().filter_map(|s| s.broker_addrs.get(&MASTER_ID)) {
                let beat = half_messages::heartbeat("week@transactions", half_messages::GROUP);
                // The next round tries again.
                let _ = self
                    .transactions
                    .invoke(master, beat, REQUEST_TIMEOUT)
                    .await;
            }
            tokio::time::sleep(ROUTE_INTERVAL).await;
        }
    }

    /// Sends a message to any queue of [`BULK_TOPIC`]. Returns whether it was acknowledged.
    pub async fn send_bulk(&self, bytes: usize) -> bool {
        let message = Message::new(BULK_TOPIC, vec![b'.'; bytes]);
        acknowledged(self.producer.send(message).await).is_ok()
    }

    /// Sends a message that no group consumes.
    pub async fn send_unchecked(&self, queue: &MessageQueue, bytes: usize) -> Result<(), String> {
        let message = Message::new(&queue.topic, vec![b'.'; bytes]);
        acknowledged(self.producer.send_to(message, queue.clone()).await).map(drop)
    }
}

pub fn acknowledged(sent: Result<SendResult, ClientError>) -> Result<SendResult, String> {
    match sent {
        Ok(sent) if sent.status == SendStatus::Ok => Ok(sent),
        Ok(sent) => Err(format!("{:?}", sent.status)),
        Err(error) => Err(error.to_string()),
    }
}

impl Transport for RemotingProducer {
    const PROTOCOL: Protocol = Protocol::Remoting;
    type Receipt = SendResult;

    async fn send(&self, out: &Outgoing) -> Result<SendResult, String> {
        let (topic, body) = (out.message.topic, value::body(out.message.id, BODY_BYTES));
        let mut message =
            Message::new(topic.name(), body).property(properties::UNIQ_KEY, &out.unique_id);
        if let Some(due_ms) = out.message.due_ms {
            message = message.property(properties::TIMER_DELIVER_MS, due_ms.to_string());
        }
        let queue = match (topic, out.message.key) {
            (_, Some(key)) => {
                let queue = key as usize % self.fifo_queues.len().max(1);
                self.fifo_queues.get(queue).cloned()
            }
            (Topic::Transactional, _) => {
                message = half_messages::half(message);
                let sets = self.transaction_sets.lock();
                let set = sets.get(out.turn % sets.len().max(1));
                set.map(|set| MessageQueue::new(topic.name(), &set.broker_name, 0))
            }
            _ => return acknowledged(self.producer.send(message).await),
        };
        let queue = queue.ok_or("the route has no queue")?;
        acknowledged(self.producer.send_to(message, queue).await)
    }

    async fn end(&self, half: &SendResult, commit: bool) {
        let sets = self.transaction_sets.lock().clone();
        let set = sets.iter().find(|set| set.broker_name == half.broker);
        let master = set.and_then(|set| set.broker_addrs.get(&MASTER_ID));
        if let (Some(master), Some(end)) = (master, half_messages::end_request(half, commit)) {
            let _ = self.transactions.oneway(master, end).await;
        }
    }
}

/// Starts the consumer of a group. Without an offset at the broker it begins at a queue's end, as RocketMQ's clients do.
/// With `retries` it sends delayed messages back at their first delivery, for which no step waits.
pub async fn consume(
    config: &ClientConfig,
    group: Group,
    retries: bool,
    history: Arc<History>,
) -> Result<PushConsumer, ClientError> {
    let mut push = PushConfig::new(&config.namesrv_addrs, group.name);
    push.client = config.clone();
    push.rebalance_interval = GROUP_INTERVAL;
    // One call of the listener for each pull keeps the order of a queue.
    push.consume_batch = push.pull_batch as usize;
    for topic in group.topics {
        push = push.subscribe(topic.name(), "*")?;
    }
    let listener = move |messages: Vec<ReceivedMessage>| {
        let is_first =
            |one: &ReceivedMessage| one.topic == Topic::Delayed.name() && one.reconsume_times == 0;
        if retries && messages.iter().all(is_first) {
            return std::future::ready(ConsumeStatus::Later);
        }
        record(&history, group, messages);
        std::future::ready(ConsumeStatus::Success)
    };
    PushConsumer::start(push, listener).await
}

pub fn record(history: &History, group: Group, messages: Vec<ReceivedMessage>) {
    for message in messages {
        history.add(Event::Received {
            group: group.name,
            id: value::of_body(&message.body),
            set: message.queue.broker_name,
            queue: message.queue.queue_id,
            offset: message.queue_offset,
            topic: message.topic,
        });
    }
}
