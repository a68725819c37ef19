//! The producers of everyday steps. They send only when the operator calls them, so that it knows which step a message follows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_client::{
    ClientConfig, ClientError, Message, MessageQueue, Producer, ProducerConfig, SendResult,
};
use raftmq_proto::rocketmq::{
    self as proto, Code, Encoding, MessageType, Permission, SystemProperties,
};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::{java_hash, properties};
use raftmq_remoting::{ClientOptions, RemotingClient, response_code};
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::load::grpc::resource;
use raftmq_testbed::random::Random;

use super::routes::{Channels, set_of};
use super::{NameServers, ROUTE_INTERVAL};
use crate::half_messages;
use crate::week::clients::producer::BODY_BYTES;
use crate::week::clients::remoting::acknowledged;
use crate::week::clients::{BULK_TOPIC, REQUEST_TIMEOUT};
use crate::week::facts::{Fact, Published};
use crate::week::history::History;
use crate::week::plan::everyday::{EVENTS, FIFO, HASHED, ORDERED, TAGS};
use raftmq_verify::workload::value;

/// A timer is due this long after its send.
const DELAY: Duration = Duration::from_secs(3);
const KEYS: usize = 6;
/// A burst without keys has so many messages, so that each queue gets several.
const BURST: usize = 18;
const GRPC_TRIES: usize = 3;

pub struct Producers {
    remoting: Producer,
    transactions: RemotingClient,
    name_servers: Arc<NameServers>,
    channels: Channels,
    /// They stay until [`Self::refresh_grpc_routes`], because the published client keeps a route longer than a step takes.
    grpc_routes: Mutex<BTreeMap<&'static str, Vec<proto::MessageQueue>>>,
    grpc_turn: AtomicUsize,
    next_id: AtomicU64,
    history: Arc<History>,
}

impl Producers {
    pub(super) fn new(
        config: ClientConfig,
        access: &ClientAccess,
        name_servers: Arc<NameServers>,
        first: usize,
        history: Arc<History>,
    ) -> Result<Self, ClientError> {
        let mut producer = ProducerConfig::new(&config.namesrv_addrs, half_messages::GROUP);
        producer.client = ClientConfig {
            poll_name_server_interval: ROUTE_INTERVAL,
            ..config
        };
        Ok(Self {
            remoting: Producer::new(producer)?,
            transactions: access.remoting(ClientOptions::default(), None),
            name_servers,
            channels: Channels::new("week@producer".to_owned(), access, first),
            grpc_routes: Mutex::default(),
            grpc_turn: AtomicUsize::new(first),
            next_id: AtomicU64::new(0),
            history,
        })
    }

    pub async fn refresh_grpc_routes(&self) {
        for topic in [EVENTS, FIFO] {
            let queues = self.channels.route(topic, Permission::Write).await;
            self.grpc_routes
                .lock()
                .extend(queues.map(|queues| (topic, queues)));
        }
    }

    /// Sends a message of each key, or several to each queue.
    pub async fn burst(&self, topic: &'static str) -> Result<(), String> {
        let count = if topic == EVENTS { BURST } else { KEYS };
        let sent = join_all((0..count).map(|turn| self.send(topic, turn))).await;
        sent.into_iter().collect()
    }

    /// Sends one message. `turn` chooses its key, or its protocol if the topic has no keys.
    pub async fn send(&self, topic: &'static str, turn: usize) -> Result<(), String> {
        let message = self.publish(topic, (topic != EVENTS).then_some(turn % KEYS), false);
        let sent = match (topic, turn % 2) {
            (HASHED | ORDERED, _) => self.send_by_hash(message).await,
            (EVENTS, 0) => acknowledged(self.remoting.send(for_remoting(message)).await).map(drop),
            _ => self.send_by_grpc(message).await,
        };
        self.record(message.id, sent)
    }

    /// Sends a timer and a half message to a set. Returns the argument of [`Self::commit`].
    pub async fn send_deferred(&self, set: &str) -> Result<(u64, SendResult), String> {
        let queue = MessageQueue::new(EVENTS, set, 0);
        let [timer, half] = [(); 2].map(|()| self.publish(EVENTS, None, true));
        let due_ms = machine_ms() + DELAY.as_millis() as i64;
        let message =
            for_remoting(timer).property(properties::TIMER_DELIVER_MS, due_ms.to_string());
        acknowledged(self.remoting.send_to(message, queue.clone()).await)?;
        self.record(timer.id, Ok(()))?;
        let message = half_messages::half(for_remoting(half));
        Ok((
            half.id,
            acknowledged(self.remoting.send_to(message, queue).await)?,
        ))
    }

    pub async fn commit(&self, (id, half): &(u64, SendResult)) -> Result<(), String> {
        let master = self
            .name_servers
            .master(EVENTS, &half.broker)
            .ok_or("the set has no master")?;
        let request =
            half_messages::end_request(half, true).ok_or("the message id is malformed")?;
        match self
            .transactions
            .invoke(&master, request, REQUEST_TIMEOUT)
            .await
        {
            Ok(response) if response.code == response_code::SUCCESS => self.record(*id, Ok(())),
            Ok(response) => Err(response.remark.unwrap_or_default()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Sends a message that no group consumes.
    pub async fn send_bulk(&self, set: &str, bytes: usize) -> Result<(), String> {
        let (message, queue) = (
            Message::new(BULK_TOPIC, vec![b'.'; bytes]),
            MessageQueue::new(BULK_TOPIC, set, 0),
        );
        acknowledged(self.remoting.send_to(message, queue).await).map(drop)
    }

    fn publish(&self, topic: &'static str, key: Option<usize>, is_deferred: bool) -> Published {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let tag = TAGS[Random::new(id).below(TAGS.len())];
        let message = Published {
            id,
            topic,
            tag,
            key,
            is_deferred,
        };
        self.history.note(Fact::Sent(message));
        message
    }

    fn record(&self, id: u64, sent: Result<(), String>) -> Result<(), String> {
        self.history.note(match sent.clone() {
            Ok(()) => Fact::Acknowledged { id },
            Err(error) => Fact::SendFailed { id, error },
        });
        sent
    }

    /// Works like `SelectMessageQueueByHash`. It reads the route each time, to see every list that some producer could see.
    async fn send_by_hash(&self, message: Published) -> Result<(), String> {
        self.name_servers.refresh(message.topic).await;
        let queues = self.name_servers.writable(message.topic);
        let hash = java_hash(&key_text(message).unwrap_or_default()).unsigned_abs() as usize;
        let queue = queues
            .get(hash % queues.len().max(1))
            .ok_or("the route has no queue")?;
        acknowledged(
            self.remoting
                .send_to(for_remoting(message), queue.clone())
                .await,
        )
        .map(drop)
    }

    /// A message group has one queue of the route. Any other message takes the next queue, and other sets after a failure.
    async fn send_by_grpc(&self, message: Published) -> Result<(), String> {
        let mut queues = self
            .grpc_routes
            .lock()
            .get(message.topic)
            .cloned()
            .ok_or("there is no route")?;
        let (first, sets, message_type) = match message.key {
            Some(key) => (
                Random::new(key as u64).below(queues.len()),
                1,
                MessageType::Fifo,
            ),
            None => (
                self.grpc_turn.fetch_add(1, Ordering::Relaxed) % queues.len(),
                GRPC_TRIES,
                MessageType::Normal,
            ),
        };
        queues.rotate_left(first);
        queues.dedup_by(|a, b| set_of(a) == set_of(b));
        let mut error = String::new();
        for queue in queues.iter().take(sets).cycle().take(GRPC_TRIES) {
            if !queue.accept_message_types.contains(&message_type.into()) {
                return Err(format!(
                    "{} does not accept {message_type:?}",
                    set_of(queue)
                ));
            }
            let request = &proto::Message {
                topic: Some(resource(message.topic)),
                system_properties: Some(SystemProperties {
                    message_id: format!("{:032X}", message.id),
                    message_type: message_type.into(),
                    body_encoding: Encoding::Identity.into(),
                    message_group: key_text(message),
                    tag: Some(message.tag.to_owned()),
                    queue_id: queue.id,
                    ..SystemProperties::default()
                }),
                body: value::body(message.id, BODY_BYTES).into(),
                ..proto::Message::default()
            };
            let sent = self.channels.call(queue, |client| async move {
                client.send_message(request.clone()).await
            });
            error = match sent.await.map(|entry| entry.status.unwrap_or_default()) {
                Ok(status) if status.code() == Code::Ok => return Ok(()),
                Ok(status) => status.message,
                Err(error) => error,
            };
        }
        Err(error)
    }
}

fn key_text(message: Published) -> Option<String> {
    message.key.map(|key| format!("order-{key}"))
}

fn for_remoting(message: Published) -> Message {
    Message::new(message.topic, value::body(message.id, BODY_BYTES)).tags(message.tag)
}
