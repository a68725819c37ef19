//! Routes of topics, from the name servers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::{join_all, select_ok};
use parking_lot::Mutex;
use raftmq_raft::rescue::Registered;
use raftmq_remoting::body::{BrokerData, QueueData, TopicRouteData};
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{GetRouteInfoRequestHeader, extra};
use raftmq_remoting::json;
use tokio::sync::Semaphore;

pub use super::peers::MAX_PEERS;
use super::peers::Peers;
use crate::set::BrokerSet;
use crate::set::registration::find_set::{BrokerClients, OF_RAFTMQ, brokers};
use crate::task::boxed;

/// How long to wait for an answer.
const ANSWER: Duration = Duration::from_secs(1);
/// After a stale route, the other name servers get so long. The set may really be down, and they with it.
const FRESHER_ROUTE: Duration = Duration::from_millis(200);
/// How long it is cached whether a broker is of RaftMQ.
const KNOWN: Duration = Duration::from_secs(300);
/// When a broker that has not answered is asked again.
const SILENT: Duration = Duration::from_secs(5);
/// Brokers in that cache.
const MAX_KNOWN: usize = 1_024;
/// How often the peer addresses of a set are renewed while they are in use. Its replicas may have moved, and a broker with users
/// reports only its own address.
const RENEW_PEERS: Duration = Duration::from_secs(5);
/// How long a route is cached. Thousands of clients ask for the same topic, most of all when a broker has died.
const FRESH: Duration = Duration::from_secs(2);
/// How old a route may be for a consumer, which reads its own routes no more often.
const RECENT: Duration = Duration::from_secs(30);
/// Queries that run in the background, and how long a caller waits for one if it has no older result.
const MAX_REFRESHES: usize = 8;
const FIRST_RESULT: Duration = Duration::from_millis(200);
/// Topics in the cache of routes.
const MAX_ROUTES: usize = 4_096;

/// The value of [`extra::OWN_ADDRESSES`] in a broker's requests.
pub const ASKED_BY_BROKER: &str = "broker";

/// Why a topic has no route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRoute {
    /// There is no such topic.
    NoTopic,
    /// No name server responds and is ready.
    Unknown,
}

/// The route without name servers: the sets of one process that have the topic.
pub fn of_process<'a>(
    sets: impl Iterator<Item = &'a Routes>,
    topic: &str,
) -> Result<Arc<TopicRouteData>, NoRoute> {
    let routes = sets.filter_map(|routes| routes.of_this_set(topic));
    let all = routes.reduce(|mut all, one| {
        all.broker_datas.extend(one.broker_datas);
        all.queue_datas.extend(one.queue_datas);
        all
    });
    all.map(Arc::new).ok_or(NoRoute::NoTopic)
}

type Cache = Mutex<HashMap<String, (Arc<TopicRouteData>, Instant)>>;

/// See the module's text.
pub struct Routes {
    set: Arc<BrokerSet>,
    client: RemotingClient,
    /// Asks brokers that are registered at a name server. Anybody can register one, and it could use the signature of a
    /// request for others.
    unsigned: RemotingClient,
    /// The result of [`Self::runs_raftmq`] for an address, and until when that is cached.
    kinds: Mutex<HashMap<String, (Option<bool>, Instant)>>,
    topics: Cache,
    for_clients: Cache,
    peers: Arc<Peers>,
    refreshes: Arc<Semaphore>,
}

impl Routes {
    /// `client` asks name servers, `unsigned` asks other broker sets.
    pub fn new(set: Arc<BrokerSet>, client: RemotingClient, unsigned: RemotingClient) -> Self {
        let brokers = BrokerClients::new(&set.config(), unsigned.clone());
        Self {
            peers: Arc::new(Peers::new(set.clone(), client.clone(), brokers)),
            set,
            client,
            unsigned,
            kinds: Mutex::default(),
            topics: Mutex::default(),
            for_clients: Mutex::default(),
            refreshes: Arc::new(Semaphore::new(MAX_REFRESHES)),
        }
    }

    /// Peer addresses of another broker set, as its brokers tell them that the name servers know. Anybody can register
    /// a broker, so whoever connects there has to check that a replica answers.
    pub async fn peers_of(&self, set: &str) -> Vec<String> {
        let renew = || self.peers.clone().renew(set.to_owned());
        match self.peers.cached(set) {
            Some((peers, age)) if age < RENEW_PEERS => peers,
            // A silent broker would delay the caller.
            Some((peers, age)) if age < KNOWN && !peers.is_empty() => {
                self.refresh(false, renew().map(drop)).await;
                peers
            }
            _ => renew().await,
        }
    }

    /// The other brokers that the name servers list for this set now, with the peer addresses that each of them names.
    pub async fn registered(&self) -> Vec<Registered> {
        // A standby would wait for each name server and broker of the lost site. The members name each other, and a successor
        // is known from its own registrations.
        if self.set.config().standby {
            return Vec::new();
        }
        let name = self.set.config().name.clone();
        let addrs = brokers(&self.set, &name, &self.client).await;
        let query = |client_addr: String| async move {
            Registered {
                peer_addrs: self.peers.brokers.peers_behind(&client_addr).await,
                client_addr,
            }
        };
        join_all(addrs.into_iter().map(query)).await
    }

    /// The route of a topic, with the brokers' own addresses. Without name servers in the settings it has this set alone.
    ///
    /// # Errors
    /// [`NoRoute`].
    pub async fn topic(&self, topic: &str) -> Result<Arc<TopicRouteData>, NoRoute> {
        self.cached(topic, false).await
    }

    /// As [`Self::topic`], for a remoting client. It keeps the queues of a set without a master, so that no key moves.
    ///
    /// # Errors
    /// [`NoRoute`].
    pub async fn for_client(&self, topic: &str) -> Result<Arc<TopicRouteData>, NoRoute> {
        self.cached(topic, true).await
    }

    async fn cached(&self, topic: &str, for_client: bool) -> Result<Arc<TopicRouteData>, NoRoute> {
        let cache = if for_client {
            &self.for_clients
        } else {
            &self.topics
        };
        let name_servers = self.set.name_servers();
        if name_servers.is_empty() {
            return self
                .of_this_set(topic)
                .map(Arc::new)
                .ok_or(NoRoute::NoTopic);
        }
        let known = cache.lock().get(topic).cloned();
        if let Some((route, at)) = known
            && at.elapsed() < FRESH
        {
            return Ok(route);
        }
        let mut route = self.ask(name_servers, topic, for_client).await?;
        self.add_cut_off_sets(&mut route, topic, for_client).await;
        let route = Arc::new(route);
        let mut topics = cache.lock();
        if topics.len() >= MAX_ROUTES {
            topics.retain(|_, (_, at)| at.elapsed() < FRESH);
        }
        if topics.len() < MAX_ROUTES {
            topics.insert(topic.to_owned(), (route.clone(), Instant::now()));
        }
        Ok(route)
    }

    /// Looks at all name servers for the sets of this process that a route lacks, and whose leaders it does not hear. The first name
    /// server may be cut off from them, too.
    async fn add_cut_off_sets(&self, route: &mut TopicRouteData, topic: &str, for_client: bool) {
        let siblings = self.set.siblings();
        let leaderless = siblings
            .iter()
            .chain([&self.set])
            .filter(|set| !set.replica.hears_leader() && set.state().topic(topic).is_some());
        let mut missing = Vec::from_iter(leaderless.map(|set| set.config().name.clone()));
        missing.retain(|name| route.queue_datas.iter().all(|one| one.broker_name != *name));
        let name_servers = self.set.name_servers();
        if missing.is_empty() || name_servers.len() < 2 {
            return;
        }
        let missing = &missing;
        let query = |name_server| {
            Box::pin(async move {
                let mut found = self.ask(vec![name_server], topic, for_client).await?;
                found
                    .queue_datas
                    .retain(|one| missing.contains(&one.broker_name));
                found
                    .broker_datas
                    .retain(|one| missing.contains(&one.broker_name));
                Some(found)
                    .filter(|found| !found.queue_datas.is_empty())
                    .ok_or(NoRoute::Unknown)
            })
        };
        if let Ok((found, _)) = select_ok(name_servers.into_iter().map(query)).await {
            route.broker_datas.extend(found.broker_datas);
            route.queue_datas.extend(found.queue_datas);
            // gRPC producers hash a message group over the queues in this order.
            route
                .queue_datas
                .sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        }
    }

    /// The route of a topic that was asked for before, perhaps long ago.
    pub fn known(&self, topic: &str) -> Option<Arc<TopicRouteData>> {
        let topics = self.topics.lock();
        topics.get(topic).map(|(route, _)| route.clone())
    }

    /// As [`Self::known`], and it renews an old route in the background.
    pub async fn recent(self: &Arc<Self>, topic: &str) -> Option<Arc<TopicRouteData>> {
        let age = self.topics.lock().get(topic).map(|(_, at)| at.elapsed());
        if age.is_none_or(|age| age > RECENT) && self.set.config().has_name_servers() {
            let (routes, topic) = (self.clone(), topic.to_owned());
            self.refresh(
                age.is_none(),
                async move { drop(routes.topic(&topic).await) },
            )
            .await;
        }
        self.known(topic)
    }

    /// Whether [`Self::peers_of`] has found addresses of a set. It renews an old result in the background.
    pub async fn has_peers(self: &Arc<Self>, set: &str) -> bool {
        let age = self.peers.cached(set).map(|(_, age)| age);
        if age.is_none_or(|age| age >= RENEW_PEERS) {
            let renew = self.peers.clone().renew(set.to_owned());
            self.refresh(age.is_none(), renew.map(drop)).await;
        }
        let cached = self.peers.cached(set);
        cached.is_some_and(|(peers, _)| !peers.is_empty())
    }

    async fn refresh(&self, is_first: bool, query: impl Future<Output = ()> + Send + 'static) {
        let Ok(permit) = self.refreshes.clone().try_acquire_owned() else {
            return;
        };
        let task = tokio::spawn(boxed(async move {
            query.await;
            drop(permit);
        }));
        if is_first {
            drop(tokio::time::timeout(FIRST_RESULT, task).await);
        }
    }

    /// The route of a topic at the name server that responds first. It is not cached, because the caller may be about to change it.
    /// It has the sets that are electing a leader, and is empty for an unknown topic. None: no name server responds.
    pub(super) async fn latest(&self, topic: &str) -> Option<TopicRouteData> {
        let query = |name_server| {
            Box::pin(async move {
                match self.ask(vec![name_server], topic, true).await {
                    Err(NoRoute::NoTopic) => Ok(TopicRouteData::default()),
                    other => other,
                }
            })
        };
        let name_servers = Some(self.set.name_servers()).filter(|all| !all.is_empty())?;
        let (route, _) = select_ok(name_servers.into_iter().map(query)).await.ok()?;
        Some(route)
    }

    async fn ask(
        &self,
        name_servers: Vec<String>,
        topic: &str,
        for_client: bool,
    ) -> Result<TopicRouteData, NoRoute> {
        let mut missing = NoRoute::Unknown;
        for (nth, name_server) in name_servers.iter().enumerate() {
            match (
                self.query(name_server, topic, for_client).await,
                &name_servers[nth + 1..],
            ) {
                (Ok((route, false)), _) | (Ok((route, true)), []) => return Ok(route),
                (Ok((stale, true)), others) => {
                    let mut queries = Vec::new();
                    for other in others {
                        queries.push(Box::pin(async move {
                            let found = self.query(other, topic, for_client).await.ok();
                            found.filter(|(_, is_stale)| !is_stale).ok_or(())
                        }));
                    }
                    return match tokio::time::timeout(FRESHER_ROUTE, select_ok(queries)).await {
                        Ok(Ok(((route, _), _))) => Ok(route),
                        _ => Ok(stale),
                    };
                }
                (Err(NoRoute::NoTopic), _) => missing = NoRoute::NoTopic,
                (Err(NoRoute::Unknown), _) => {}
            }
        }
        Err(missing)
    }

    /// Returns one name server's route, and whether it may be stale.
    async fn query(
        &self,
        name_server: &str,
        topic: &str,
        for_client: bool,
    ) -> Result<(TopicRouteData, bool), NoRoute> {
        let header = GetRouteInfoRequestHeader {
            topic: topic.to_owned(),
            ..Default::default()
        };
        let request = RemotingCommand::request_with(request::GET_ROUTEINFO_BY_TOPIC, &header);
        let mut request = request.with_ext(extra::OWN_ADDRESSES, ASKED_BY_BROKER);
        if for_client {
            request.ext.set(extra::FOR_CLIENT, "true");
        }
        match self.client.invoke(name_server, request, ANSWER).await {
            Ok(found) if found.code == response::SUCCESS => {
                let route =
                    json::from_slice(&found.body.to_bytes()).map_err(|_| NoRoute::Unknown)?;
                Ok((route, found.ext.contains(extra::STALE_SET)))
            }
            Ok(found) if found.code == response::TOPIC_NOT_EXIST => Err(NoRoute::NoTopic),
            _ => Err(NoRoute::Unknown),
        }
    }

    /// The route of a topic in this set, as this replica knows it.
    pub fn of_this_set(&self, topic: &str) -> Option<TopicRouteData> {
        let config = self.set.config();
        let topic = self.set.state().topic(topic)?;
        let role = self.set.replica.role();
        let leader = role.leader.as_ref().map(|leader| leader.node_id);
        let addr = |member: &raftmq_raft::Member| {
            let id = match leader == Some(member.node_id) {
                true => 0,
                false => member.broker_id as i64,
            };
            (id, member.client_addr.clone())
        };
        Some(TopicRouteData {
            broker_datas: vec![BrokerData {
                broker_addrs: role.members_without_standbys().map(addr).collect(),
                broker_name: config.name.clone(),
                cluster: config.cluster.clone(),
                ..Default::default()
            }],
            queue_datas: vec![QueueData {
                broker_name: config.name.clone(),
                perm: topic.perm,
                read_queue_nums: topic.read_queue_nums,
                topic_sys_flag: topic.topic_sys_flag,
                write_queue_nums: topic.write_queue_nums,
            }],
            ..Default::default()
        })
    }

    /// Whether a broker is of RaftMQ and so serves gRPC. RocketMQ's brokers in the same cluster do not. A broker that
    /// does not answer is as it was before.
    pub async fn is_ours(&self, broker: &BrokerData) -> bool {
        self.runs_raftmq(broker).await == Some(true)
    }

    /// None: the broker has never responded.
    pub(super) async fn runs_raftmq(&self, broker: &BrokerData) -> Option<bool> {
        if broker.broker_name == self.set.config().name {
            return Some(true);
        }
        let addr = broker.broker_addrs.values().next()?;
        // This machine may be cut off from that member.
        let has_member = |set: &Arc<BrokerSet>| {
            set.replica
                .role()
                .members
                .iter()
                .any(|one| one.client_addr == *addr)
        };
        if self.set.siblings().iter().any(has_member) {
            return Some(true);
        }
        let known = self.kinds.lock().get(addr).copied();
        if let Some((ours, until)) = known
            && Instant::now() < until
        {
            return ours;
        }
        let request = RemotingCommand::request(request::RAFT_STATUS);
        let answer = self.unsigned.invoke(addr, request, ANSWER).await;
        let (ours, time) = match answer {
            // A broker with authentication refuses the request. RaftMQ's marks its refusal.
            Ok(answer) => match answer.code {
                response::NO_PERMISSION => (Some(answer.ext.contains(OF_RAFTMQ)), KNOWN),
                code => (Some(code == response::SUCCESS), KNOWN),
            },
            // It may answer soon.
            Err(_) => (known.and_then(|(ours, _)| ours), SILENT),
        };
        let mut kinds = self.kinds.lock();
        if kinds.len() >= MAX_KNOWN {
            kinds.clear();
        }
        kinds.insert(addr.clone(), (ours, Instant::now() + time));
        ours
    }
}
