//! Reads routes over both protocols, and derives queues and addresses from them as the Java clients do.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use raftmq_client::{ClientConfig, MessageQueue};
use raftmq_proto::rocketmq::{self as proto, Permission};
use raftmq_remoting::body::TopicRouteData;
use raftmq_remoting::header::GetRouteInfoRequestHeader;
use raftmq_remoting::message::perm;
use raftmq_remoting::{
    ClientOptions, RemotingClient, RemotingCommand, json, request_code, response_code,
};
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::load::grpc::{GrpcClient, GrpcFailure};
use raftmq_testbed::machines::Machines;

use crate::week::clients::REQUEST_TIMEOUT;
use crate::week::clients::grpc::GrpcClients;
use crate::week::clients::remoting::MASTER_ID;
use crate::week::plan::FOUNDERS;

/// A remoting client stays with one name server until that fails, and keeps a route until it gets another one.
pub struct NameServers {
    pub addresses: Vec<String>,
    current: AtomicUsize,
    remoting: RemotingClient,
    routes: Mutex<BTreeMap<String, TopicRouteData>>,
}

impl NameServers {
    pub(super) fn new(config: &ClientConfig, access: &ClientAccess, first: usize) -> Self {
        Self {
            addresses: config.namesrv_addrs.split(';').map(str::to_owned).collect(),
            current: AtomicUsize::new(first),
            remoting: access.remoting(ClientOptions::default(), None),
            routes: Mutex::default(),
        }
    }

    /// Returns None if this name server does not know the topic.
    pub async fn route_at(
        &self,
        address: &str,
        topic: &str,
    ) -> Result<Option<TopicRouteData>, String> {
        let header = GetRouteInfoRequestHeader {
            topic: topic.to_owned(),
            accept_standard_json_only: Some(true),
        };
        let request = RemotingCommand::request_with(request_code::GET_ROUTEINFO_BY_TOPIC, &header);
        let response = self
            .remoting
            .invoke(address, request, REQUEST_TIMEOUT)
            .await;
        let response = response.map_err(|error| error.to_string())?;
        match response.code {
            response_code::SUCCESS => json::from_slice(&response.body.to_bytes())
                .map(Some)
                .map_err(|error| error.to_string()),
            response_code::TOPIC_NOT_EXIST => Ok(None),
            _ => Err(response.remark.unwrap_or_default()),
        }
    }

    pub(super) async fn refresh(&self, topic: &str) {
        let current = self.current.load(Ordering::Relaxed);
        match self
            .route_at(&self.addresses[current % self.addresses.len()], topic)
            .await
        {
            Ok(route) => self
                .routes
                .lock()
                .extend(route.map(|route| (topic.to_owned(), route))),
            Err(_) => self.current.store(current + 1, Ordering::Relaxed),
        }
    }

    fn route(&self, topic: &str) -> TopicRouteData {
        self.routes.lock().get(topic).cloned().unwrap_or_default()
    }

    pub(super) fn master(&self, topic: &str, set: &str) -> Option<String> {
        let mut sets = self.route(topic).broker_datas.into_iter();
        sets.find(|one| one.broker_name == set)?
            .broker_addrs
            .remove(&MASTER_ID)
    }

    pub(super) fn brokers(&self, topic: &str) -> Vec<String> {
        let sets = self.route(topic).broker_datas.into_iter();
        sets.flat_map(|set| set.broker_addrs.into_values())
            .collect()
    }

    pub(super) fn readable(&self, topic: &str) -> Vec<MessageQueue> {
        let route = self.route(topic);
        let sets = route
            .queue_datas
            .iter()
            .filter(|set| perm::is_readable(set.perm));
        sets.flat_map(|set| queues(topic, &set.broker_name, set.read_queue_nums))
            .collect()
    }

    /// Returns the list that a queue selector gets. An order configuration overrides permissions and missing masters.
    pub(super) fn writable(&self, topic: &str) -> Vec<MessageQueue> {
        let mut route = self.route(topic);
        if let Some(order) = route.order_topic_conf.filter(|order| !order.is_empty()) {
            let sets = order.split(';').filter_map(|set| set.split_once(':'));
            return sets
                .flat_map(|(set, count)| queues(topic, set, count.parse().unwrap_or(0)))
                .collect();
        }
        route
            .queue_datas
            .sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        let sets = route.queue_datas.iter();
        sets.filter(|set| {
            perm::is_writable(set.perm) && self.master(topic, &set.broker_name).is_some()
        })
        .flat_map(|set| queues(topic, &set.broker_name, set.write_queue_nums))
        .collect()
    }
}

fn queues(topic: &str, set: &str, count: i32) -> impl Iterator<Item = MessageQueue> {
    (0..count).map(move |id| MessageQueue::new(topic, set, id))
}

/// A gRPC client stays with any one address of a set, which may be a follower's, until the connection fails.
pub(super) struct Channels {
    connections: GrpcClients,
    first: usize,
    /// The key is the name of a set.
    failures: Mutex<BTreeMap<String, usize>>,
}

impl Channels {
    pub fn new(client_id: String, access: &ClientAccess, first: usize) -> Self {
        let hosts = Vec::from_iter((0..FOUNDERS).map(Machines::name));
        Self {
            connections: GrpcClients::new(client_id, &hosts, access.clone()),
            first,
            failures: Mutex::default(),
        }
    }

    /// Returns the queues with this permission in the route's order, or None if no access point has any.
    pub async fn route(
        &self,
        topic: &str,
        permission: Permission,
    ) -> Option<Vec<proto::MessageQueue>> {
        for failures in self.first..self.first + FOUNDERS {
            if let Some(mut queues) = self.connections.queues(topic, failures).await {
                queues.retain(|queue| {
                    [permission, Permission::ReadWrite].contains(&queue.permission())
                });
                return Some(queues).filter(|queues| !queues.is_empty());
            }
        }
        None
    }

    /// Makes a call at the endpoints of a queue. A channel passes over an address that refuses the connection.
    pub async fn call<T, F>(
        &self,
        queue: &proto::MessageQueue,
        call: impl Fn(GrpcClient) -> F,
    ) -> Result<T, String>
    where
        F: Future<Output = Result<T, GrpcFailure>>,
    {
        let set = queue.broker.clone().unwrap_or_default();
        let endpoints = set.endpoints.unwrap_or_default();
        let first = self
            .failures
            .lock()
            .get(&set.name)
            .copied()
            .unwrap_or(self.first);
        let mut why = "the queue has no address".to_owned();
        for failures in first..first + endpoints.addresses.len() {
            let client = self.connections.connection(&endpoints, failures);
            let failure = match call(client.ok_or("the address is malformed")?).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            why = failure.why;
            if failure.code.is_none() {
                self.failures.lock().insert(set.name.clone(), failures + 1);
            }
            if failure.code.is_some() || failure.maybe {
                break;
            }
        }
        Err(format!("{}: {why}", set.name))
    }
}

pub(super) fn set_of(queue: &proto::MessageQueue) -> &str {
    queue.broker.as_ref().map_or("", |set| &set.name)
}
