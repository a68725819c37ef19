//! The applications of a week: a producer for each topic and protocol, and the consumer groups. They are given the DNS
//! names of the first three machines, and learn everything else from routes.

mod grpc;
mod producer;
mod remoting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_client::{ClientError, MessageQueue, PushConsumer};
use raftmq_remoting::names::is_retry_topic;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::task::JoinSet;

use super::history::{GROUPS, Group, History, Protocol, Topic, workloads};
use grpc::GrpcClients;
use producer::{Producer, Transport};
use remoting::RemotingProducer;

/// RocketMQ's clients read their routes every 30 s by default, which is longer than most steps.
const ROUTE_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a message that no group consumes is tried, and the pause between the tries.
const RESEND_LIMIT: Duration = Duration::from_secs(30);
const RESEND_PAUSE: Duration = Duration::from_millis(500);

/// The consumer of a group. Dropping it stops it.
enum Consumer {
    Push(PushConsumer),
    Grpc { _topics: JoinSet<()> },
}

pub struct Clients {
    name_servers: String,
    history: Arc<History>,
    remoting: Arc<RemotingProducer>,
    grpc: Arc<GrpcClients>,
    sending: Arc<RwLock<()>>,
    /// By group.
    consumers: BTreeMap<&'static str, Consumer>,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Starts all consumers. The topics must have routes.
    pub async fn start(
        hosts: &[String],
        name_servers: String,
        history: Arc<History>,
    ) -> Result<Self, ClientError> {
        let mut clients = Self {
            remoting: Arc::new(RemotingProducer::new(&name_servers).await?),
            grpc: Arc::new(GrpcClients::new(hosts)),
            name_servers,
            history,
            sending: Arc::default(),
            consumers: BTreeMap::new(),
            tasks: JoinSet::new(),
        };
        let (remoting, grpc) = (clients.remoting.clone(), clients.grpc.clone());
        clients.tasks.spawn(remoting.stay_registered());
        clients.tasks.spawn(grpc.clone().follow_routes());
        clients.tasks.spawn(grpc.answer_checks());
        clients.run_groups(|_| true).await?;
        Ok(clients)
    }

    /// Whether each push consumer has this many queues, besides those for retries.
    pub fn push_consumers_have(&self, queues: usize) -> bool {
        self.consumers.values().all(|consumer| match consumer {
            Consumer::Push(push) => {
                let assigned = push.assigned().into_iter();
                assigned.filter(|q| !is_retry_topic(&q.topic)).count() == queues
            }
            Consumer::Grpc { .. } => true,
        })
    }

    pub fn start_producers(&mut self) {
        for (sender, (protocol, topic)) in (0..).zip(workloads()) {
            match protocol {
                Protocol::Remoting => self.produce(self.remoting.clone(), topic, sender),
                Protocol::Grpc => self.produce(self.grpc.clone(), topic, sender),
            }
        }
    }

    fn produce<T: Transport>(&mut self, transport: Arc<T>, topic: Topic, sender: u32) {
        let producer = Producer {
            transport,
            topic,
            sender,
            history: self.history.clone(),
            sending: self.sending.clone(),
        };
        self.tasks.spawn(producer.run());
    }

    /// Starts the consumers of the groups that are `wanted`, and stops the others. A consumer remembers no offset.
    pub async fn run_groups(&mut self, wanted: fn(&Group) -> bool) -> Result<(), ClientError> {
        for group in GROUPS {
            if !wanted(&group) {
                if let Some(Consumer::Push(consumer)) = self.consumers.remove(group.name) {
                    consumer.shutdown().await;
                }
            } else if !self.consumers.contains_key(group.name) {
                let consumer = self.consume(group).await?;
                self.consumers.insert(group.name, consumer);
            }
        }
        Ok(())
    }

    async fn consume(&self, group: Group) -> Result<Consumer, ClientError> {
        let history = self.history.clone();
        if group.protocol == Protocol::Remoting {
            let consumer = remoting::consume(&self.name_servers, group, history);
            return consumer.await.map(Consumer::Push);
        }
        let consume = |topic: &Topic| self.grpc.clone().consume(group, *topic, history.clone());
        Ok(Consumer::Grpc {
            _topics: group.topics.iter().map(consume).collect(),
        })
    }

    /// Waits for the sends under way. No further one begins until the result is dropped. Transactions are still checked.
    pub async fn pause_producers(&self) -> OwnedRwLockWriteGuard<()> {
        self.sending.clone().write_owned().await
    }

    /// Sends a message that no group consumes, again after an error as the manual tells applications to.
    pub async fn send_unchecked(&self, queue: &MessageQueue, bytes: usize) -> Result<(), String> {
        let began = Instant::now();
        loop {
            match self.remoting.send_unchecked(queue, bytes).await {
                Err(_) if began.elapsed() < RESEND_LIMIT => tokio::time::sleep(RESEND_PAUSE).await,
                sent => return sent.map_err(|error| format!("a send to {queue:?}: {error}")),
            }
        }
    }
}
