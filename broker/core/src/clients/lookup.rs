//! Finding the client that gets a request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use raftmq_remoting::body::{ProducerInfo, SubscriptionData};
use raftmq_remoting::clock::machine_ms;

use super::line::{Line, Notice};
use super::{Client, Clients, listed};
use crate::filter::Expression;
use crate::names::retry_topic;

/// A connected consumer.
#[derive(Clone)]
pub struct Consumer {
    pub client_id: Arc<str>,
    pub line: Arc<dyn Line>,
    /// The client's version, an ordinal of RocketMQ's.
    pub version: i32,
}

/// A connected producer.
pub struct Producer {
    pub info: ProducerInfo,
    pub protocol: &'static str,
}

impl Consumer {
    fn of(client: &Client) -> Self {
        Self {
            client_id: client.client_id.clone(),
            line: client.line.clone(),
            version: client.version,
        }
    }
}

impl Clients {
    /// The consumers of a group, by client id; where one has several connections, on the newest.
    pub fn consumers(&self, group: &str) -> Vec<Consumer> {
        let tables = self.tables.read();
        let Some(group) = tables.consumers.get(group) else {
            return Vec::new();
        };
        let mut newest: BTreeMap<&str, &Client> = BTreeMap::new();
        for client in listed(&group.clients) {
            let one = newest.entry(&client.client_id).or_insert(client);
            if client.line.id() > one.line.id() {
                *one = client;
            }
        }
        newest.into_values().map(Consumer::of).collect()
    }

    /// One consumer of a group, on its newest connection.
    pub fn consumer(&self, group: &str, client_id: &str) -> Option<Consumer> {
        let tables = self.tables.read();
        let clients = tables.consumers.get(group)?.clients.values();
        clients
            .filter(|client| client.is_named() && *client.client_id == *client_id)
            .max_by_key(|client| client.preference())
            .map(Consumer::of)
    }

    /// Sends a notice to the connections of a group whose client id is not known yet.
    pub fn tell_unnamed(&self, group: &str, notice: &Notice) {
        let lines: Vec<Arc<dyn Line>> = {
            let tables = self.tables.read();
            let group = tables.consumers.get(group).into_iter();
            let clients = group.flat_map(|group| group.clients.values());
            let unnamed = clients.filter(|client| !client.is_named());
            unnamed.map(|client| client.line.clone()).collect()
        };
        lines.iter().for_each(|line| line.tell(notice));
    }

    /// The connection that gets replies to a client's requests.
    pub fn producer(&self, client_id: &str) -> Option<Arc<dyn Line>> {
        self.tables.read().producer(client_id)
    }

    /// The subscription of a group that is online.
    pub fn subscription(&self, group: &str, topic: &str) -> Option<SubscriptionData> {
        let tables = self.tables.read();
        let found = tables.consumers.get(group)?.subscriptions.get(topic)?;
        Some(found.data.clone())
    }

    /// The valid filters of a group's connected members for a topic, `limit` at most.
    pub(crate) fn expressions(&self, group: &str, topic: &str, limit: usize) -> Vec<Expression> {
        let tables = self.tables.read();
        let all = tables
            .consumers
            .get(group)
            .into_iter()
            .flat_map(|group| group.subscriptions.all(topic));
        let valid = all.filter(|one| one.filter.is_ok()).take(limit);
        valid
            .map(|one| Expression::new(&one.data.expression_type, &one.data.sub_string))
            .collect()
    }

    /// The groups that subscribe to their retry topic and have no gRPC member, each with its topics.
    pub(crate) fn groups_that_pull_retries(&self) -> Vec<(String, Vec<String>)> {
        let tables = self.tables.read();
        let pulling = tables.consumers.iter().filter(|(name, group)| {
            group
                .clients
                .values()
                .all(|client| client.line.protocol() == "remoting")
                && group.subscriptions.has(&retry_topic(name))
        });
        pulling
            .map(|(name, group)| {
                (
                    name.clone(),
                    group.subscriptions.topics().cloned().collect(),
                )
            })
            .collect()
    }

    /// Whether a group is online and does not subscribe to a topic any more: then its offsets there are old.
    pub fn has_unsubscribed(&self, group: &str, topic: &str) -> bool {
        let tables = self.tables.read();
        let online = tables.consumers.get(group);
        online.is_some_and(|g| !g.subscriptions.is_empty() && !g.subscriptions.has(topic))
    }

    /// Every producer group with its clients.
    pub fn all_producers(&self) -> BTreeMap<String, Vec<Producer>> {
        let (now, now_ms) = (Instant::now(), machine_ms());
        let info = |client: &Client| {
            let silent = now.saturating_duration_since(client.seen).as_millis();
            Producer {
                info: ProducerInfo {
                    client_id: (*client.client_id).to_owned(),
                    language: client.language.name().to_owned(),
                    last_update_timestamp: now_ms - silent as i64,
                    remote_ip: format!("/{}", client.line.remote()),
                    version: client.version,
                },
                protocol: client.line.protocol(),
            }
        };
        let tables = self.tables.read();
        let of_group = |clients: &ahash::HashMap<u64, Client>| {
            let mut all: Vec<Producer> = listed(clients).into_iter().map(info).collect();
            all.sort_by(|a, b| a.info.client_id.cmp(&b.info.client_id));
            all
        };
        let groups = tables.producers.iter();
        groups
            .map(|(name, clients)| (name.clone(), of_group(clients)))
            .collect()
    }
}
