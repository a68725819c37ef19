//! Producers and simple consumers of the gRPC API. They know the names of some brokers, and ask these for routes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_proto::Timestamp;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::{
    Address, AddressScheme, Broker, ClientType, Code, Encoding, EndTransactionRequest, Endpoints,
    Message, MessageQueue, MessageType, Publishing, SendResultEntry, Settings, SystemProperties,
    TransactionResolution, TransactionSource,
};
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::load::grpc::{GrpcClient, resource};
use tokio::task::JoinSet;

use super::producer::{BODY_BYTES, Outgoing, Transport};
use super::{REQUEST_TIMEOUT, ROUTE_INTERVAL};
use crate::week::history::{Event, Group, History, Protocol, Topic};
use raftmq_verify::workload::transaction::is_committed;
use raftmq_verify::workload::value;

/// `grpcServerPort`.
const PORT: i32 = 8081;
const BATCH: i32 = 32;
/// One in so many delayed messages is not acknowledged at its first delivery.
const DROP_EVERY: i64 = 8;
/// The shortest time that brokers accept.
pub const INVISIBLE: Duration = Duration::from_secs(10);
const LONG_POLL: Duration = Duration::from_secs(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(500);

/// The routes and connections of all gRPC clients of a run.
pub struct GrpcClients {
    client_id: String,
    access_points: Endpoints,
    access: ClientAccess,
    /// The sets of each topic, by name.
    routes: Mutex<BTreeMap<Topic, BTreeMap<String, Broker>>>,
    /// By address.
    connections: Mutex<BTreeMap<String, GrpcClient>>,
    /// By set. A gRPC channel goes on to the next address of its endpoints when one fails.
    failed_sends: Mutex<BTreeMap<String, usize>>,
}

impl GrpcClients {
    pub fn new(client_id: String, hosts: &[String], access: ClientAccess) -> Self {
        let address = |host: &String| Address {
            host: host.clone(),
            port: PORT,
        };
        Self {
            access_points: Endpoints {
                scheme: AddressScheme::DomainName.into(),
                addresses: hosts.iter().map(address).collect(),
            },
            client_id,
            access,
            routes: Mutex::default(),
            connections: Mutex::default(),
            failed_sends: Mutex::default(),
        }
    }

    /// Asks one access point for the routes again and again, and the next one after a failure.
    pub async fn follow_routes(self: Arc<Self>) {
        let mut failures = 0;
        loop {
            for topic in Topic::ALL {
                match self.read_route(topic, failures).await {
                    Some(sets) => drop(self.routes.lock().insert(topic, sets)),
                    None => failures += 1,
                }
            }
            tokio::time::sleep(ROUTE_INTERVAL).await;
        }
    }

    pub async fn queues(&self, topic: &str, failures: usize) -> Option<Vec<MessageQueue>> {
        let client = self.connection(&self.access_points, failures)?;
        client.route(topic, self.access_points.clone()).await.ok()
    }

    async fn read_route(&self, topic: Topic, failures: usize) -> Option<BTreeMap<String, Broker>> {
        let queues = self.queues(topic.name(), failures).await?;
        let brokers = queues.into_iter().filter_map(|queue| queue.broker);
        Some(brokers.map(|set| (set.name.clone(), set)).collect())
    }

    /// The connection to the first of these addresses, or to a later one after failures.
    pub fn connection(&self, endpoints: &Endpoints, failures: usize) -> Option<GrpcClient> {
        let addresses = &endpoints.addresses;
        let address = addresses.get(failures % addresses.len().max(1))?;
        let address = format!("{}:{}", address.host, address.port);
        let mut connections = self.connections.lock();
        if !connections.contains_key(&address) {
            let client =
                GrpcClient::with_access(&address, &self.client_id, REQUEST_TIMEOUT, &self.access)
                    .ok()?;
            connections.insert(address.clone(), client);
        }
        connections.get(&address).cloned()
    }

    fn sets(&self, topic: Topic) -> Vec<String> {
        let routes = self.routes.lock();
        let sets = routes.get(&topic).into_iter().flat_map(BTreeMap::keys);
        sets.cloned().collect()
    }

    /// A set of a topic's route, and a connection to one of its replicas.
    fn set(&self, topic: Topic, set: &str, failures: usize) -> Option<(Broker, GrpcClient)> {
        let broker = self.routes.lock().get(&topic)?.get(set)?.clone();
        let client = self.connection(broker.endpoints.as_ref()?, failures)?;
        Some((broker, client))
    }

    /// Runs a task for each set that is in the route of a topic or comes into it.
    async fn for_each_set<F>(&self, topic: Topic, task: impl Fn(String) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (mut known, mut tasks) = (BTreeSet::new(), JoinSet::new());
        loop {
            for set in self.sets(topic) {
                if known.insert(set.clone()) {
                    tasks.spawn(task(set));
                }
            }
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
        }
    }

    /// Consumes a topic until it is dropped.
    pub async fn consume(self: Arc<Self>, group: Group, topic: Topic, history: Arc<History>) {
        let of_set = |set: String| {
            let (clients, history) = (self.clone(), history.clone());
            async move {
                for failures in 0.. {
                    let receive = || clients.receive(group, topic, &set, failures, &history);
                    while receive().await.is_some() {}
                    tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        };
        self.for_each_set(topic, of_set).await;
    }

    /// Receives and acknowledges one batch. None: a call failed.
    async fn receive(
        &self,
        group: Group,
        topic: Topic,
        set: &str,
        failures: usize,
        history: &History,
    ) -> Option<()> {
        let (broker, client) = self.set(topic, set, failures)?;
        let all_queues = MessageQueue {
            topic: Some(resource(topic.name())),
            id: -1,
            broker: Some(broker),
            ..MessageQueue::default()
        };
        let from = (group.name, Some(all_queues));
        let messages = client.receive_from(from, BATCH, INVISIBLE, LONG_POLL).await;
        let mut messages = messages.ok()?;
        // Some count only when they are delivered again. No step waits for the messages of this topic.
        messages.retain(|message| {
            let is_dropped = |s: &SystemProperties| {
                s.delivery_attempt() <= 1 && s.queue_offset() % DROP_EVERY == DROP_EVERY - 1
            };
            topic != Topic::Delayed || !message.system_properties.as_ref().is_some_and(is_dropped)
        });
        for message in &messages {
            let system = message.system_properties.as_ref();
            let (queue, offset) = system.map_or((-1, -1), |s| (s.queue_id, s.queue_offset()));
            history.add(Event::Received {
                group: group.name,
                topic: message.topic.clone().unwrap_or_default().name,
                id: value::of_body(&message.body),
                set: set.to_owned(),
                queue,
                offset,
            });
        }
        if messages.is_empty() {
            return Some(());
        }
        let messages: Vec<_> = messages.iter().collect();
        client.ack((group.name, topic.name()), &messages).await.ok()
    }

    /// Answers the checks of open transactions until it is dropped.
    pub async fn answer_checks(self: Arc<Self>) {
        let of_set = |set: String| {
            let clients = self.clone();
            async move {
                for failures in 0.. {
                    clients.answer_checks_of(&set, failures).await;
                    tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        };
        self.for_each_set(Topic::Transactional, of_set).await;
    }

    /// Serves one telemetry stream until it fails, or the route has other addresses for the set. The old address may be
    /// one that stood for all sets, and now leads to another one.
    async fn answer_checks_of(&self, set: &str, failures: usize) -> Option<()> {
        let (broker, client) = self.set(Topic::Transactional, set, failures)?;
        let settings = Settings {
            client_type: Some(ClientType::Producer.into()),
            pub_sub: Some(PubSub::Publishing(Publishing {
                topics: vec![resource(Topic::Transactional.name())],
                ..Publishing::default()
            })),
            ..Settings::default()
        };
        let (_open, mut commands) = client.present(settings).await.ok()?;
        let mut heartbeat = tokio::time::interval(HEARTBEAT_INTERVAL);
        while addresses(&self.set(Topic::Transactional, set, 0)?.0) == addresses(&broker) {
            let command = tokio::select! {
                command = commands.message() => command.ok()??.command,
                _ = heartbeat.tick() => client.producer_heartbeat().await.ok().map(|()| None)?,
            };
            if let Some(Command::RecoverOrphanedTransactionCommand(check)) = command
                && let Some(half) = check.message
                && let Some(id) = value::of_body(&half.body)
            {
                let unique_id = half.system_properties.unwrap_or_default().message_id;
                let end = EndTransactionRequest {
                    source: TransactionSource::SourceServerCheck.into(),
                    ..end_request(unique_id, check.transaction_id, is_committed(id))
                };
                // The broker asks again.
                let _ = client.end_transaction(end).await;
            }
        }
        Some(())
    }
}

/// The addresses of a set, whichever replica leads.
fn addresses(set: &Broker) -> BTreeSet<(&str, i32)> {
    let all = set.endpoints.iter().flat_map(|all| &all.addresses);
    all.map(|one| (one.host.as_str(), one.port)).collect()
}

fn end_request(message_id: String, transaction_id: String, commit: bool) -> EndTransactionRequest {
    let resolution = match commit {
        true => TransactionResolution::Commit,
        false => TransactionResolution::Rollback,
    };
    EndTransactionRequest {
        topic: Some(resource(Topic::Transactional.name())),
        message_id,
        transaction_id,
        resolution: resolution.into(),
        source: TransactionSource::SourceClient.into(),
        ..EndTransactionRequest::default()
    }
}

impl Transport for GrpcClients {
    const PROTOCOL: Protocol = Protocol::Grpc;
    type Receipt = (GrpcClient, SendResultEntry);

    async fn send(&self, out: &Outgoing) -> Result<Self::Receipt, String> {
        let sent = out.message;
        let sets = self.sets(sent.topic);
        let set = sets.get(out.turn % sets.len().max(1));
        let set = set.ok_or("there is no route")?;
        let failures = self.failed_sends.lock().get(set).copied().unwrap_or(0);
        let (_, client) = (self.set(sent.topic, set, failures)).ok_or("there is no route")?;
        let message_type = match sent.topic {
            Topic::Plain => MessageType::Normal,
            Topic::Fifo => MessageType::Fifo,
            Topic::Delayed => MessageType::Delay,
            Topic::Transactional => MessageType::Transaction,
        };
        let timestamp = |ms: i64| Timestamp {
            seconds: ms / 1000,
            nanos: (ms % 1000) as i32 * 1_000_000,
        };
        let message = Message {
            topic: Some(resource(sent.topic.name())),
            system_properties: Some(SystemProperties {
                message_id: out.unique_id.clone(),
                message_type: message_type.into(),
                body_encoding: Encoding::Identity.into(),
                message_group: sent.key.map(|key| format!("order-{key}")),
                delivery_timestamp: sent.due_ms.map(timestamp),
                ..SystemProperties::default()
            }),
            body: value::body(sent.id, BODY_BYTES).into(),
            ..Message::default()
        };
        let entry = client.send_message(message).await.map_err(|error| {
            self.failed_sends.lock().insert(set.clone(), failures + 1);
            error.why
        })?;
        match entry.status.clone().unwrap_or_default() {
            status if status.code() == Code::Ok => Ok((client, entry)),
            status => Err(status.message),
        }
    }

    async fn end(&self, (client, half): &Self::Receipt, commit: bool) {
        let end = end_request(half.message_id.clone(), half.transaction_id.clone(), commit);
        let _ = client.end_transaction(end).await;
    }
}
