//! The applications of a week: a producer for each topic and protocol, and the consumer groups. They are given the DNS
//! names of the first three machines and of a standby, and learn everything else from routes.

pub mod everyday;
mod grpc;
mod own_offsets;
mod producer;
mod remoting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use raftmq_client::{ClientConfig, ClientError, MessageQueue, PullConsumer, PushConsumer};
use raftmq_remoting::names::is_retry_topic;
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::machines::Machines;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::task::JoinSet;

use super::history::{GROUPS, Group, History, Protocol, Schedule, Topic, workloads};
use super::plan::FOUNDERS;
use super::plan::setup::{Feature, Layout, Setup};
use grpc::GrpcClients;
use producer::{Producer, Transport};
use remoting::RemotingProducer;

/// RocketMQ's clients read their routes every 30 s by default, which is longer than most steps.
const ROUTE_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the start of a consumer, or a message that no group consumes, is tried, and the pause between the tries.
const RESEND_LIMIT: Duration = Duration::from_secs(30);
const RESEND_PAUSE: Duration = Duration::from_millis(500);

/// Between two heartbeats of a consumer, and two divisions of its queues.
const GROUP_INTERVAL: Duration = Duration::from_secs(4);
/// The pause after each send of a producer: usually, on an idle cluster, and under full load.
const PAUSE: Duration = Duration::from_millis(500);
const IDLE_PAUSE: Duration = Duration::from_secs(2);
const BUSY_PAUSE: Duration = Duration::from_millis(30);

/// The topic of a batch job, which no group consumes. Its messages make the segments fill up.
pub const BULK_TOPIC: &str = "bulk";
const BULK_BYTES: usize = 64 << 10;
const BULK_PAUSE: Duration = Duration::from_millis(200);
/// Under full load, the batch job also sends bursts of small messages at the highest rate. Longer bursts would fill the disks.
const BURST_MESSAGES: usize = 5000;
const BURST_IN_FLIGHT: usize = 64;
const BURST_EVERY: usize = 50;

/// The consumer of a group. Dropping it stops it.
enum Consumer {
    Push(PushConsumer),
    Tasks { _tasks: JoinSet<()> },
}

pub struct Clients {
    config: ClientConfig,
    setup: Setup,
    history: Arc<History>,
    remoting: Arc<RemotingProducer>,
    grpc: Arc<GrpcClients>,
    /// Has the producers' pause.
    sending: Arc<RwLock<Duration>>,
    producers: JoinSet<()>,
    /// By group.
    consumers: BTreeMap<&'static str, Consumer>,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Starts all consumers. The topics must have routes.
    pub async fn start(
        config: ClientConfig,
        access: ClientAccess,
        setup: &Setup,
        history: Arc<History>,
    ) -> Result<Self, ClientError> {
        let config = ClientConfig {
            poll_name_server_interval: ROUTE_INTERVAL,
            heartbeat_broker_interval: GROUP_INTERVAL,
            ..config
        };
        let machines = FOUNDERS + usize::from(setup.layout == Layout::Standby);
        let hosts = Vec::from_iter((0..machines).map(Machines::name));
        let pause = match setup.has(Feature::FullLoad) {
            true => BUSY_PAUSE,
            false => PAUSE,
        };
        let mut clients = Self {
            remoting: Arc::new(RemotingProducer::new(&config, &access).await?),
            grpc: Arc::new(GrpcClients::new("week@grpc".to_owned(), &hosts, access)),
            config,
            setup: setup.clone(),
            history,
            sending: Arc::new(RwLock::new(pause)),
            producers: JoinSet::new(),
            consumers: BTreeMap::new(),
            tasks: JoinSet::new(),
        };
        let (remoting, grpc) = (clients.remoting.clone(), clients.grpc.clone());
        clients.tasks.spawn(remoting.stay_registered());
        clients.tasks.spawn(grpc.clone().follow_routes());
        clients.tasks.spawn(grpc.answer_checks());
        clients.run_groups(Schedule::Sometimes).await?;
        Ok(clients)
    }

    /// Whether each push consumer has this many queues, besides those for retries.
    pub fn push_consumers_have(&self, queues: usize) -> bool {
        self.consumers.values().all(|consumer| match consumer {
            Consumer::Push(push) => {
                let assigned = push.assigned().into_iter();
                assigned.filter(|q| !is_retry_topic(&q.topic)).count() == queues
            }
            Consumer::Tasks { .. } => true,
        })
    }

    pub fn start_producers(&mut self) {
        for (sender, (protocol, topic)) in (0..).zip(workloads()) {
            match protocol {
                Protocol::Remoting => self.produce(self.remoting.clone(), topic, sender),
                Protocol::Grpc => self.produce(self.grpc.clone(), topic, sender),
            }
        }
        if !self.setup.has(Feature::Idle) {
            let has_bursts = self.setup.has(Feature::FullLoad);
            self.producers
                .spawn(send_bulk(self.remoting.clone(), has_bursts));
        }
    }

    /// The warm-up of an idle cluster would take minutes at its own rate.
    pub async fn slow_down_if_idle(&self) {
        if self.setup.has(Feature::Idle) {
            *self.sending.write().await = IDLE_PAUSE;
        }
    }

    pub async fn stop_producers(&mut self) {
        let _paused = self.pause_producers().await;
        self.producers.shutdown().await;
    }

    pub async fn stop(mut self) {
        while let Some((_, consumer)) = self.consumers.pop_first() {
            if let Consumer::Push(consumer) = consumer {
                consumer.shutdown().await;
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
        self.producers.spawn(producer.run());
    }

    /// Starts the consumers of the groups that work at this time, and stops the others, which then remember no offset.
    pub async fn run_groups(&mut self, schedule: Schedule) -> Result<(), ClientError> {
        for group in GROUPS {
            if group.schedule > schedule {
                if let Some(Consumer::Push(consumer)) = self.consumers.remove(group.name) {
                    consumer.shutdown().await;
                }
            } else if !self.consumers.contains_key(group.name) {
                // A consumer cannot start until a name server has.
                let began = Instant::now();
                let consumer = loop {
                    match self.consume(group).await {
                        Err(_) if began.elapsed() < RESEND_LIMIT => {
                            tokio::time::sleep(RESEND_PAUSE).await
                        }
                        started => break started?,
                    }
                };
                self.consumers.insert(group.name, consumer);
            }
        }
        Ok(())
    }

    async fn consume(&self, group: Group) -> Result<Consumer, ClientError> {
        let history = self.history.clone();
        if group.has_own_offsets {
            let consumer = PullConsumer::new(self.config.clone(), group.name)?;
            return Ok(Consumer::Tasks {
                _tasks: JoinSet::from_iter([own_offsets::consume(consumer, group, history)]),
            });
        } else if group.protocol == Protocol::Remoting {
            let retries = matches!(self.setup.layout, Layout::Witness | Layout::Standby);
            let consumer = remoting::consume(&self.config, group, retries, history);
            return consumer.await.map(Consumer::Push);
        }
        let consume = |topic: &Topic| self.grpc.clone().consume(group, *topic, history.clone());
        Ok(Consumer::Tasks {
            _tasks: group.topics.iter().map(consume).collect(),
        })
    }

    /// Waits for the sends under way. No further one begins until the result is dropped. Transactions are still checked.
    pub async fn pause_producers(&self) -> OwnedRwLockWriteGuard<Duration> {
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

/// Sends to [`BULK_TOPIC`] until it is dropped.
async fn send_bulk(producer: Arc<RemotingProducer>, has_bursts: bool) {
    for round in 1.. {
        tokio::time::sleep(BULK_PAUSE).await;
        let is_sent = producer.send_bulk(BULK_BYTES).await;
        if is_sent && has_bursts && round % BURST_EVERY == 0 {
            let sends = stream::iter(0..BURST_MESSAGES).map(|_| producer.send_bulk(1));
            sends
                .buffer_unordered(BURST_IN_FLIGHT)
                .all(std::future::ready)
                .await;
        }
    }
}
