//! QUERY_TOPIC_GROUPS: a set learns from the other replicas of the cluster which groups consume a topic and which sets spread it,
//! when a group has started, or which settings a topic and a group have in another set.
//!
//! A replica responds for all sets of its process, and needs no leader for that. Replicas that do not respond in time are left out.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use raftmq_raft::PeerSecret;
use raftmq_remoting::body::{BrokerData, SubscriptionGroupConfig};
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::json;
use serde::{Deserialize, Serialize};

use super::hop;
use super::peer_connector::peer_connector;
use super::routes::{MAX_PEERS, Routes};
use super::split_topics::is_spread_in;
use crate::consume::pop::Pops;
use crate::names;
use crate::set::BrokerSet;

/// How long a query waits for its responses.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Sets to which connections are kept, and requests that one query has under way.
const MAX_SETS: usize = 256;

const TOPIC: &str = "topic";
const GROUP: &str = "consumerGroup";
/// The set whose [`SetSettings`] are requested.
const SET: &str = "settingsOf";

/// How long the settings of another process's set are cached, and how many of them.
const FRESH: Duration = Duration::from_secs(2);
const MAX_CACHED: usize = 4_096;

/// The settings of a topic and a group in one set.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SetSettings {
    /// The topic's attribute `message.type`.
    pub message_type: Option<String>,
    /// None: the set does not have the group.
    pub group: Option<SubscriptionGroupConfig>,
}

impl SetSettings {
    /// None: this replica does not have the topic, perhaps because it lags.
    fn of(set: &BrokerSet, topic: &str, group: &str) -> Option<Self> {
        let topic = set.state().topic(topic)?;
        Some(Self {
            message_type: topic.attributes.get("message.type").cloned(),
            group: set.state().group(group).as_deref().cloned(),
        })
    }
}

/// No replica of a set that has the topic has responded.
#[derive(Clone, Copy, Debug)]
pub struct SilentSet;

/// None: the set has responded without them, as RocketMQ does.
type ReportedSettings = Result<Option<SetSettings>, SilentSet>;

/// By set, topic and group.
type CachedSettings = HashMap<[String; 3], (ReportedSettings, Instant)>;

/// The response's body.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicGroups {
    /// The groups with offsets, if the request names no group.
    groups: BTreeSet<String>,
    /// The sets in which the topic's messages choose their set, if the request names no group.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    spread_in: BTreeSet<String>,
    /// The time since the first request of the named group.
    age_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    settings: Option<SetSettings>,
    /// The process lacks the set or its topic. RocketMQ responds with neither this nor the settings.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lacks_settings: bool,
}

impl TopicGroups {
    /// The response to a request that has reached a replica of `set`.
    pub fn of_process(set: &Arc<BrokerSet>, request: &RemotingCommand) -> Self {
        let topic = request.ext.get(TOPIC).unwrap_or_default();
        let mut found = Self::default();
        // A set without users may take the request from anybody.
        let mut others = set.others_in_routes();
        others.retain(|other| set.config().authentication || !other.config().authentication);
        for set in others.iter().chain([set]) {
            if request.ext.get(SET) == Some(set.config().name.as_str()) {
                let group = request.ext.get(GROUP).unwrap_or_default();
                found.settings = SetSettings::of(set, topic, group);
            }
            match request.ext.get(GROUP) {
                Some(group) => found.age_ms = found.age_ms.max(set.group_age_ms(group, topic)),
                None => {
                    found.groups.extend(set.state().groups_with_offsets(topic));
                    let spreads = is_spread_in(set, topic).then(|| set.config().name.clone());
                    found.spread_in.extend(spreads);
                }
            }
        }
        found.lacks_settings = request.ext.contains(SET) && found.settings.is_none();
        found
    }
}

/// The groups and sets that already use a topic. A set queries them before it gets that topic.
#[derive(Default)]
pub struct TopicElsewhere {
    /// The groups that have offsets of the topic in the sets of other processes.
    pub groups: Vec<String>,
    /// The sets of any process in which the topic's messages choose their set.
    pub spread_in: BTreeSet<String>,
}

/// An address, and the name of a set that has a replica there.
type Target = (String, String);

/// Sends the queries of one set.
pub struct TopicGroupQueries {
    set: Arc<BrokerSet>,
    routes: Arc<Routes>,
    /// None: requests go to client ports.
    peer_secret: Option<PeerSecret>,
    /// By set, because a connection to a peer port names one.
    clients: Mutex<HashMap<String, RemotingClient>>,
    settings: Mutex<CachedSettings>,
}

impl TopicGroupQueries {
    /// `pops` uses the result when it starts a group.
    pub fn new(
        set: Arc<BrokerSet>,
        routes: Arc<Routes>,
        peer_secret: Option<PeerSecret>,
        pops: &Pops,
    ) -> Arc<Self> {
        let queries = Arc::new(Self::of(set, routes, peer_secret));
        let shared = queries.clone();
        pops.query_ages_with(Box::new(move |group, topic| {
            shared.clone().age_ms(group, topic).boxed()
        }));
        queries
    }

    /// As [`Self::new`], for a caller that starts no groups.
    pub fn of(set: Arc<BrokerSet>, routes: Arc<Routes>, peer_secret: Option<PeerSecret>) -> Self {
        Self {
            set,
            routes,
            peer_secret,
            clients: Mutex::default(),
            settings: Mutex::default(),
        }
    }

    /// The settings of a topic and a group in a set of a route. None: no replica of that set has reported them.
    pub async fn settings(
        &self,
        set: &BrokerData,
        topic: &str,
        group: &str,
    ) -> Option<SetSettings> {
        self.try_settings(set, topic, group).await.ok().flatten()
    }

    /// As [`Self::settings`], for a caller that can try again.
    ///
    /// # Errors
    /// The set is silent, and has not reported them before.
    pub async fn try_settings(
        &self,
        set: &BrokerData,
        topic: &str,
        group: &str,
    ) -> Result<Option<SetSettings>, SilentSet> {
        let siblings = self.set.siblings();
        let mut local = siblings.iter().chain([&self.set]);
        let local = local.find(|one| one.config().name == set.broker_name);
        if let Some(settings) = local.and_then(|local| SetSettings::of(local, topic, group)) {
            return Ok(Some(settings));
        }
        let key = [set.broker_name.as_str(), topic, group].map(str::to_owned);
        let cached = self.settings.lock().get(&key).cloned();
        if let Some((settings, at)) = &cached
            && at.elapsed() < FRESH
        {
            return settings.clone();
        }
        let request = RemotingCommand::request(request::QUERY_TOPIC_GROUPS)
            .with_ext(hop::COUNT, "1")
            .with_ext(SET, set.broker_name.as_str())
            .with_ext(TOPIC, topic)
            .with_ext(GROUP, group);
        let mut has_responded = false;
        let query = async {
            let targets = self.replicas(set.clone()).await.into_iter();
            let responses = targets.map(|target| self.send(target, request.clone()));
            let mut responses = FuturesUnordered::from_iter(responses);
            while let Some(response) = responses.next().await {
                has_responded |= response.as_ref().is_some_and(|found| !found.lacks_settings);
                if let Some(settings) = response.and_then(|found| found.settings) {
                    return Some(settings);
                }
            }
            None
        };
        let found = tokio::time::timeout(TIMEOUT, query.boxed()).await;
        let settings = match found.ok().flatten().or_else(|| cached?.0.ok()?) {
            None if !has_responded => Err(SilentSet),
            settings => Ok(settings),
        };
        let mut cache = self.settings.lock();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(key, (settings.clone(), Instant::now()));
        settings
    }

    /// Queries the other sets that have a topic.
    pub async fn elsewhere(&self, topic: &str) -> TopicElsewhere {
        let mut all = TopicElsewhere::default();
        for found in self.query(topic, None, BTreeMap::new()).await {
            all.groups.extend(found.groups);
            all.spread_in.extend(found.spread_in);
        }
        all.groups.retain(|group| names::is_group_name(group));
        for set in self.set.others_in_routes() {
            let spreads = is_spread_in(&set, topic).then(|| set.config().name.clone());
            all.spread_in.extend(spreads);
        }
        all
    }

    /// The highest age of a group at any replica but this one.
    async fn age_ms(self: Arc<Self>, group: String, topic: String) -> Option<i64> {
        let others = self.set.others_in_routes();
        let local = others
            .iter()
            .filter_map(|set| set.group_age_ms(&group, &topic))
            .max();
        let mut members = BTreeMap::new();
        for set in others.iter().chain([&self.set]) {
            let role = set.replica.role();
            for member in role
                .members_without_standbys()
                .filter(|one| one.node_id != role.me.node_id)
            {
                let addr = match self.peer_secret {
                    Some(_) => &member.peer_addr,
                    None => &member.client_addr,
                };
                members.insert(addr.clone(), set.config().group().to_owned());
            }
        }
        let responses = self.query(&topic, Some(&group), members).await;
        responses
            .iter()
            .filter_map(|found| found.age_ms)
            .max()
            .max(local)
    }

    /// Sends a request to `members`, and to the topic's sets that have no replica in this process.
    async fn query(
        &self,
        topic: &str,
        group: Option<&str>,
        members: BTreeMap<String, String>,
    ) -> Vec<TopicGroups> {
        let mut request = RemotingCommand::request(request::QUERY_TOPIC_GROUPS)
            .with_ext(hop::COUNT, "1")
            .with_ext(TOPIC, topic);
        if let Some(group) = group {
            request.ext.set(GROUP, group);
        }
        let remote = stream::once(self.remote_sets(topic)).flat_map(stream::iter);
        let remote = remote
            .map(|set| self.replicas(set))
            .buffer_unordered(MAX_SETS);
        let targets = stream::iter(members).chain(remote.flat_map(stream::iter));
        let responses = targets.map(|target| self.send(target, request.clone()));
        let responses = responses
            .buffer_unordered(MAX_SETS)
            .take_until(tokio::time::sleep(TIMEOUT));
        responses
            .filter_map(std::future::ready)
            .collect()
            .boxed()
            .await
    }

    async fn remote_sets(&self, topic: &str) -> Vec<BrokerData> {
        let mut sets = self
            .routes
            .latest(topic)
            .await
            .map_or_else(Vec::new, |route| route.broker_datas);
        let local = self.set.others_in_routes();
        sets.retain(|remote| {
            local
                .iter()
                .chain([&self.set])
                .all(|set| set.config().name != remote.broker_name)
        });
        sets
    }

    async fn replicas(&self, set: BrokerData) -> Vec<Target> {
        let addrs = match self.peer_secret {
            Some(_) => self.routes.peers_of(&set.broker_name).await,
            None => set.broker_addrs.into_values().take(MAX_PEERS).collect(),
        };
        addrs
            .into_iter()
            .map(|addr| (addr, set.broker_name.clone()))
            .collect()
    }

    /// None: there is no response, or a refusal. That of RocketMQ counts as an empty response.
    fn send(
        &self,
        (addr, set): Target,
        request: RemotingCommand,
    ) -> BoxFuture<'static, Option<TopicGroups>> {
        let mut clients = self.clients.lock();
        if clients.len() >= MAX_SETS {
            clients.drain().for_each(|(_, client)| client.close());
        }
        let client = clients
            .entry(set)
            .or_insert_with_key(|set| match self.peer_secret.clone() {
                Some(secret) => RemotingClient::through(
                    ClientOptions::default(),
                    None,
                    peer_connector(secret, set),
                ),
                None => RemotingClient::new(ClientOptions::default(), None),
            });
        let client = client.clone();
        Box::pin(async move {
            let reply = client.invoke(&addr, request, TIMEOUT).await.ok()?;
            match reply.code {
                response::SUCCESS => json::from_slice(&reply.body.to_bytes()).ok(),
                response::REQUEST_CODE_NOT_SUPPORTED => Some(TopicGroups::default()),
                _ => None,
            }
        })
    }

    /// Closes the connections.
    pub fn close(&self) {
        self.clients
            .lock()
            .drain()
            .for_each(|(_, client)| client.close());
    }
}
