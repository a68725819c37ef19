//! Producers and push consumers of the remoting protocol. They know only the name servers.

use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_client::{
    Admin, ClientConfig, ClientError, ConsumeStatus, Message, MessageQueue, Producer,
    ProducerConfig, PushConfig, PushConsumer, ReceivedMessage, SendResult, SendStatus,
};
use raftmq_remoting::body::{BrokerData, HeartbeatData, ProducerData};
use raftmq_remoting::header::{
    CheckTransactionStateRequestHeader, EndTransactionRequestHeader, extra,
};
use raftmq_remoting::message::{parse_offset_msg_id, properties, sysflag};
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::{
    ByteStr, ClientOptions, Handler, RemotingClient, RemotingCommand, Request, request_code,
};

use super::producer::{BODY_BYTES, Outgoing, Transport};
use super::{BULK_TOPIC, GROUP_INTERVAL, REQUEST_TIMEOUT, ROUTE_INTERVAL};
use crate::week::history::{Event, Group, History, Protocol, Topic};
use crate::workload::transaction::is_committed;
use crate::workload::value;

/// The producer group that brokers ask about transactions.
const TRANSACTION_GROUP: &str = "transactions";
const MASTER_ID: i64 = 0;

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
    pub async fn new(config: &ClientConfig) -> Result<Self, ClientError> {
        let routes = Admin::with_config(config.clone())?;
        let transaction_route = routes.topic_route(Topic::Transactional.name()).await?;
        let options = ClientOptions {
            credentials: config.credentials.clone(),
            ..ClientOptions::default()
        };
        Ok(Self {
            producer: Producer::new(ProducerConfig {
                client: config.clone(),
                ..ProducerConfig::new(&config.namesrv_addrs, "producers")
            })?,
            fifo_queues: routes.queues(Topic::Fifo.name()).await?,
            routes,
            transactions: RemotingClient::new(
                options,
                Some(Arc::new(Checks(config.credentials.clone()))),
            ),
            transaction_sets: Mutex::new(transaction_route.broker_datas),
        })
    }

    /// Follows the route of the transactional topic, and registers at its masters for their checks.
    pub async fn stay_registered(self: Arc<Self>) {
        let heartbeat = HeartbeatData {
            client_id: "week@transactions".to_owned(),
            producer_data_set: vec![ProducerData {
                group_name: TRANSACTION_GROUP.to_owned(),
            }],
            ..HeartbeatData::default()
        };
        let body = serde_json::to_vec(&heartbeat).unwrap_or_default();
        loop {
            if let Ok(route) = self.routes.topic_route(Topic::Transactional.name()).await {
                *self.transaction_sets.lock() = route.broker_datas;
            }
            let sets = self.transaction_sets.lock().clone();
            for master in sets.iter().filter_map(|s| s.broker_addrs.get(&MASTER_ID)) {
                let beat = RemotingCommand::request(request_code::HEART_BEAT);
                let beat = beat.with_body(body.clone());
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

fn acknowledged(sent: Result<SendResult, ClientError>) -> Result<SendResult, String> {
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
                message = message
                    .property(properties::TRAN_MSG, "true")
                    .property(properties::PGROUP, TRANSACTION_GROUP);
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
        if let (Some(master), Ok((_, position))) =
            (master, parse_offset_msg_id(&half.offset_msg_id))
        {
            let header = end_header(&half.msg_id, position, half.queue_offset, commit);
            let end = RemotingCommand::request_with(request_code::END_TRANSACTION, &header);
            let end = end.with_ext(extra::BROKER_NAME, half.broker.as_str());
            let _ = self.transactions.oneway(master, end).await;
        }
    }
}

fn end_header(
    unique_id: &str,
    position: i64,
    queue_offset: i64,
    commit: bool,
) -> EndTransactionRequestHeader {
    EndTransactionRequestHeader {
        producer_group: ByteStr::from_static(TRANSACTION_GROUP),
        tran_state_table_offset: queue_offset,
        commit_log_offset: position,
        commit_or_rollback: match commit {
            true => sysflag::TRANSACTION_COMMIT,
            false => sysflag::TRANSACTION_ROLLBACK,
        },
        msg_id: unique_id.into(),
        ..EndTransactionRequestHeader::default()
    }
}

/// Answers the brokers' checks of open transactions.
struct Checks(Option<Credentials>);

impl Handler for Checks {
    fn handle(&self, request: Request) {
        if request.cmd.code != request_code::CHECK_TRANSACTION_STATE {
            return;
        }
        let check = request.cmd.header::<CheckTransactionStateRequestHeader>();
        let halves = ReceivedMessage::decode_all(&request.cmd.body.to_bytes(), "");
        if let (Ok(check), Ok([half])) = (check, halves.as_deref())
            && let Some(id) = value::of_body(&half.body)
        {
            let (position, offset) = (check.commit_log_offset, check.tran_state_table_offset);
            let header = EndTransactionRequestHeader {
                from_transaction_check: true,
                ..end_header(&half.msg_id, position, offset, is_committed(id))
            };
            let mut end = RemotingCommand::request_with(request_code::END_TRANSACTION, &header);
            if let Some(credentials) = &self.0 {
                credentials.sign(&mut end);
            }
            request.channel.oneway(end);
        }
    }
}

/// Starts the consumer of a group. Without an offset at the broker it begins at a queue's end, as RocketMQ's clients do.
pub async fn consume(
    config: &ClientConfig,
    group: Group,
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
    let listener = move |messages| {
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
