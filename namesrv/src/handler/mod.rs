//! Answers requests, like RocketMQ's `DefaultRequestProcessor`.
//!
//! Runs on the reading tasks of the connections. All answers come from memory: at once, or one after the other if they take long ([`slow`]). Changes
//! of the key-value configuration and of settings are answered when they are in their file. The registrations of a connection are handled in
//! their order, and before its close.

mod brokers;
mod creators;
mod isolation;
mod protected_mode;
mod removed_sets;
mod slow;
mod stale_changes;
mod stale_routes;
mod user_changes;
mod warm_up;
mod zones;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ahash::AHashMap;
use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_remoting::body::{KVTable, TopicRouteData};
use raftmq_remoting::codes::NAME_SERVER_NOT_READY;
use raftmq_remoting::header::{
    AddWritePermOfBrokerRequestHeader, AddWritePermOfBrokerResponseHeader,
    DeleteKVConfigRequestHeader, DeleteTopicFromNamesrvRequestHeader, GetKVConfigRequestHeader,
    GetKVConfigResponseHeader, GetKVListByNamespaceRequestHeader, GetRouteInfoRequestHeader,
    GetTopicsByClusterRequestHeader, HeaderError, PutKVConfigRequestHeader,
    RegisterTopicRequestHeader, WipeWritePermOfBrokerRequestHeader,
    WipeWritePermOfBrokerResponseHeader, extra, set_memory,
};
use raftmq_remoting::json::Limits;
use raftmq_remoting::signature::Key;
use raftmq_remoting::tls::ServerTls;
use raftmq_remoting::{
    Channel, Handler, RemotingCommand, Request, json, request_code, response_code,
};
use raftmq_server::account::Account;
use raftmq_server::logging;
use raftmq_server::pauses::Pauses;
use raftmq_server::protected_mode::AcceptedAddresses;
use tokio::sync::mpsc;

use crate::config::NamesrvConfig;
use crate::error::{ConfigError, KvError};
use crate::known_sets::KnownSets;
use crate::kv_config::{KvChange, KvConfig, ORDER_TOPIC_CONFIG};
use crate::route_table::{RouteTable, UnitTopics};
pub use user_changes::ClusterUsers;

/// Serves the name server's requests.
pub struct NamesrvHandler {
    config: Arc<ArcSwap<NamesrvConfig>>,
    /// Settings that were changed while the server ran, now or before.
    changes: KvConfig,
    routes: RouteTable,
    kv: KvConfig,
    started: Instant,
    pub(crate) tls: Option<ServerTls>,
    freezes: Mutex<Pauses>,
    known_sets: KnownSets,
    warm_up: warm_up::WarmUp,
    stale_connections: stale_routes::StaleConnections,
    /// The broker in this process reports that the machine is sick.
    is_sick: AtomicBool,
    isolation: isolation::Isolation,
    /// The result of [`RouteTable::set_without_topics`] at the last scan.
    set_without_topics: Mutex<Option<String>>,
    /// Open connections by id, for notifications.
    channels: Mutex<AHashMap<u64, Channel>>,
    /// The brokers of replaced sets that still try to register.
    replaced_brokers: Mutex<Vec<brokers::ReplacedBroker>>,
    slow: slow::SlowRequests,
    creators: creators::Creators,
    /// The user that may register brokers and make changes. None: everybody may.
    writer: Option<(String, Key)>,
    /// It is set if the cluster's users may make changes, too.
    user_changes: OnceLock<user_changes::UserChanges>,
    /// The addresses from which changes are taken without a user.
    pub(crate) accepted: AcceptedAddresses,
    /// Changes from other addresses, which wait for a search.
    from_unknown: OnceLock<mpsc::Sender<Request>>,
}

/// Requests that change nothing. All others count as changes.
const READS: &[i32] = &[
    request_code::GET_KV_CONFIG,
    request_code::GET_ROUTEINFO_BY_TOPIC,
    request_code::GET_BROKER_CLUSTER_INFO,
    request_code::GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
    request_code::GET_KVLIST_BY_NAMESPACE,
    request_code::GET_TOPICS_BY_CLUSTER,
    request_code::GET_SYSTEM_TOPIC_LIST_FROM_NS,
    request_code::GET_UNIT_TOPIC_LIST,
    request_code::GET_HAS_UNIT_SUB_TOPIC_LIST,
    request_code::GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST,
    request_code::GET_NAMESRV_CONFIG,
    request_code::QUERY_DATA_VERSION,
    request_code::GET_BROKER_MEMBER_GROUP,
];

fn is_change(cmd: &RemotingCommand) -> bool {
    !READS.contains(&cmd.code) || cmd.ext.contains(extra::CREATOR)
}

/// A request that is answered with an error code and a remark.
struct Refused {
    code: i32,
    remark: String,
}

impl Refused {
    fn new(code: i32, remark: impl ToString) -> Self {
        Self {
            code,
            remark: remark.to_string(),
        }
    }

    fn system_error(remark: impl ToString) -> Self {
        Self::new(response_code::SYSTEM_ERROR, remark)
    }
}

impl From<HeaderError> for Refused {
    fn from(e: HeaderError) -> Self {
        Self::system_error(e)
    }
}

type Answer = Result<RemotingCommand, Refused>;

fn success() -> RemotingCommand {
    RemotingCommand::response(response_code::SUCCESS)
}

fn json_body<T: serde::Serialize>(body: &T) -> Answer {
    Ok(success().with_body(json::to_bytes(body)))
}

impl NamesrvHandler {
    pub fn new(config: NamesrvConfig, kv: KvConfig, changes: KvConfig) -> Self {
        let Account { name, password } = &config.inner_client;
        let writer = (!name.is_empty()).then(|| (name.clone(), Key::new(password)));
        let kept = changes.namespace(CHANGES).unwrap_or_default();
        for (key, value) in &kept {
            tracing::info!("setting {key}={value}, as updateNamesrvConfig said");
        }
        let known_sets = KnownSets::open(config.sets_path().as_deref(), Instant::now());
        Self {
            routes: known_sets.route_table(),
            known_sets,
            warm_up: warm_up::WarmUp::default(),
            stale_connections: Mutex::default(),
            is_sick: AtomicBool::default(),
            isolation: isolation::Isolation::default(),
            set_without_topics: Mutex::default(),
            config: Arc::new(ArcSwap::from_pointee(config.with(&kept))),
            changes,
            kv,
            started: Instant::now(),
            freezes: Mutex::default(),
            channels: Mutex::default(),
            tls: None,
            replaced_brokers: Mutex::default(),
            slow: slow::SlowRequests::default(),
            creators: creators::Creators::default(),
            writer,
            user_changes: OnceLock::new(),
            accepted: AcceptedAddresses::default(),
            from_unknown: OnceLock::new(),
        }
    }

    pub fn routes(&self) -> &RouteTable {
        &self.routes
    }

    /// Time between two calls of [`Self::evict`].
    pub fn scan_interval(&self) -> Duration {
        Duration::from_millis(self.config.load().scan_not_active_broker_interval)
    }

    /// Removes brokers that are silent for too long, and forgets sets that are gone.
    pub fn evict(&self, now: Instant) {
        self.routes
            .evict(now)
            .into_iter()
            .for_each(|change| self.notify(change));
        self.known_sets.forget_absent(&self.routes, now);
        *self.set_without_topics.lock() = self.routes.set_without_topics();
        self.close_stale_connections(now);
    }

    /// Spares a broker: brokers request routes, too, and their registrations end with their connections.
    fn disconnect_client(&self, connection: u64, why: &'static str) {
        let channel = self.channels.lock().get(&connection).cloned();
        if let Some(channel) = channel.filter(|_| !self.routes.has_broker_on(connection)) {
            channel.close(why);
        }
    }

    /// Ends the writing threads. Blocks for the time of one file write each.
    pub fn close(&self) {
        self.kv.close();
        self.changes.close();
        self.known_sets.close();
    }

    /// Whether the sender may make this request. A registration is a change, too: it can replace a master, and get all its clients.
    fn check(&self, cmd: &RemotingCommand) -> Result<(), Refused> {
        // This query keeps a registration alive. A separate name server allows it, as it always has.
        let is_heartbeat =
            cmd.code == request_code::QUERY_DATA_VERSION && self.user_changes.get().is_some();
        let writer = self.writer.as_ref();
        let Some((name, key)) = writer.filter(|_| is_change(cmd) || is_heartbeat) else {
            return Ok(());
        };
        let said = cmd.ext.get(extra::ACCESS_KEY);
        match said == Some(name.as_str()) && key.has_signed(cmd) {
            true => Ok(()),
            false => {
                let remark = "only the user of innerClientAuthenticationCredentials may change something at this name server";
                Err(Refused::new(response_code::NO_PERMISSION, remark))
            }
        }
    }

    fn answer(&self, cmd: &RemotingCommand, channel: &Channel) -> Answer {
        use request_code as code;
        let config = self.config.load();
        match cmd.code {
            code::GET_ROUTEINFO_BY_TOPIC => self.route(cmd, channel, &config),
            code::REGISTER_BROKER => self.register(cmd, channel, &config),
            code::UNREGISTER_BROKER => self.unregister(cmd, channel),
            code::BROKER_HEARTBEAT => self.heartbeat(cmd),
            code::QUERY_DATA_VERSION => self.data_version(cmd),
            code::GET_BROKER_MEMBER_GROUP => self.creators.decide(cmd, self.member_group(cmd)?),
            code::GET_BROKER_CLUSTER_INFO => {
                json_body(&self.cluster_info()).map(|info| self.marked_if_sick(info))
            }

            code::GET_ALL_TOPIC_LIST_FROM_NAMESERVER => {
                listed(config.enable_all_topic_list)?;
                json_body(&self.routes.all_topics())
            }
            code::GET_TOPICS_BY_CLUSTER => {
                listed(config.enable_topic_list)?;
                let h: GetTopicsByClusterRequestHeader = cmd.header()?;
                json_body(&self.routes.topics_of_cluster(&h.cluster))
            }
            code::GET_SYSTEM_TOPIC_LIST_FROM_NS => {
                listed(config.enable_topic_list)?;
                json_body(&self.routes.system_topics())
            }
            code::GET_UNIT_TOPIC_LIST => self.unit_topics(&config, UnitTopics::Unit),
            code::GET_HAS_UNIT_SUB_TOPIC_LIST => self.unit_topics(&config, UnitTopics::Subscribed),
            code::GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST => {
                self.unit_topics(&config, UnitTopics::SubscribedNotUnit)
            }

            code::REGISTER_TOPIC_IN_NAMESRV => self.register_topic(cmd),
            code::DELETE_TOPIC_IN_NAMESRV => {
                let h: DeleteTopicFromNamesrvRequestHeader = cmd.header()?;
                self.routes.delete_topic(
                    &h.topic,
                    h.cluster_name.as_deref().filter(|c| !c.is_empty()),
                );
                self.known_sets.save_ordered(&self.routes);
                Ok(success())
            }
            code::WIPE_WRITE_PERM_OF_BROKER => {
                let h: WipeWritePermOfBrokerRequestHeader = cmd.header()?;
                let wipe_topic_count = count(self.routes.wipe_write_permission(&h.broker_name));
                Ok(
                    success()
                        .with_header(&WipeWritePermOfBrokerResponseHeader { wipe_topic_count }),
                )
            }
            code::ADD_WRITE_PERM_OF_BROKER => {
                let h: AddWritePermOfBrokerRequestHeader = cmd.header()?;
                let add_topic_count = count(self.routes.add_write_permission(&h.broker_name));
                Ok(success().with_header(&AddWritePermOfBrokerResponseHeader { add_topic_count }))
            }

            code::GET_KV_CONFIG => self.kv_get(cmd),
            code::GET_KVLIST_BY_NAMESPACE => self.kv_list(cmd),
            code::GET_NAMESRV_CONFIG => Ok(success().with_body(config.to_properties())),
            other => Err(Refused::new(
                response_code::REQUEST_CODE_NOT_SUPPORTED,
                format!(" request type {other} not supported"),
            )),
        }
    }

    fn route(&self, cmd: &RemotingCommand, channel: &Channel, config: &NamesrvConfig) -> Answer {
        if config.need_wait_for_service
            && self.started.elapsed() < Duration::from_secs(config.wait_seconds_for_service)
        {
            return Err(Refused::system_error(NAME_SERVER_NOT_READY));
        }
        let h: GetRouteInfoRequestHeader = cmd.header()?;
        let Some(mut route) = self.routes.route(&h.topic, config.support_acting_master) else {
            let topic = h.topic;
            return Err(Refused::new(
                response_code::TOPIC_NOT_EXIST,
                format!(
                    "No topic route info in name server for the topic: {topic}\n\
                     See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."
                ),
            ));
        };
        if config.order_message_enable {
            route.order_topic_conf = self.kv.get(ORDER_TOPIC_CONFIG, &h.topic);
        }
        if !cmd.ext.contains(extra::OWN_ADDRESSES) {
            self.routes.use_external_addresses(&mut route);
        }
        if !cmd.ext.contains(extra::OWN_ADDRESSES) || cmd.ext.contains(extra::FOR_CLIENT) {
            self.routes.keep_queues(&h.topic, &mut route);
        }
        zones::keep_near(&mut route, cmd);
        let response = match self.note_route(channel.id(), &route) {
            Some(set) => success().with_ext(extra::STALE_SET, set),
            None => success(),
        };
        Ok(response.with_body(
            route.to_json_for(cmd.version, h.accept_standard_json_only.unwrap_or(false)),
        ))
    }

    fn unit_topics(&self, config: &NamesrvConfig, which: UnitTopics) -> Answer {
        listed(config.enable_topic_list)?;
        json_body(&self.routes.unit_topics(which))
    }

    fn register_topic(&self, cmd: &RemotingCommand) -> Answer {
        let h: RegisterTopicRequestHeader = cmd.header()?;
        let route: TopicRouteData = match &cmd.body.to_bytes() {
            empty if empty.is_empty() => TopicRouteData::default(),
            body => parse(body, "TopicRouteData")?,
        };
        if self.routes.register_topic(&h.topic, route.queue_datas) {
            Ok(success())
        } else {
            Err(Refused::system_error("too many topics"))
        }
    }

    fn kv_get(&self, cmd: &RemotingCommand) -> Answer {
        let h: GetKVConfigRequestHeader = cmd.header()?;
        match self.kv.get(&h.namespace, &h.key) {
            Some(value) => {
                Ok(success().with_header(&GetKVConfigResponseHeader { value: Some(value) }))
            }
            None => Err(Refused::new(
                response_code::QUERY_NOT_FOUND,
                format!("No config item, Namespace: {} Key: {}", h.namespace, h.key),
            )),
        }
    }

    fn kv_list(&self, cmd: &RemotingCommand) -> Answer {
        let h: GetKVListByNamespaceRequestHeader = cmd.header()?;
        let table = match h.namespace.as_str() {
            set_memory::NAMESPACE => self.remembered_sets(),
            namespace => self.kv.namespace(namespace),
        };
        match table {
            Some(table) => json_body(&KVTable { table }),
            None => Err(Refused::new(
                response_code::QUERY_NOT_FOUND,
                format!("No config item, Namespace: {}", h.namespace),
            )),
        }
    }

    fn kv_change(cmd: &RemotingCommand) -> Result<KvChange, Refused> {
        if cmd.code == request_code::PUT_KV_CONFIG {
            let h: PutKVConfigRequestHeader = cmd.header()?;
            return Ok(KvChange::Put {
                namespace: h.namespace,
                key: h.key,
                value: h.value,
            });
        }
        let h: DeleteKVConfigRequestHeader = cmd.header()?;
        Ok(KvChange::Delete {
            namespace: h.namespace,
            key: h.key,
        })
    }

    fn update_config(&self, request: Request) {
        let pairs = match self.config.load().changes(&request.cmd.body.to_bytes()) {
            Ok(pairs) => pairs,
            Err(e) => {
                return request.reply(refusal(match e {
                    ConfigError::BlackList | ConfigError::Fixed(_) => {
                        Refused::new(response_code::NO_PERMISSION, e)
                    }
                    e => Refused::system_error(e),
                }));
            }
        };
        if pairs.is_empty() {
            return request.reply(success());
        }
        let change = KvChange::PutAll {
            namespace: CHANGES.to_owned(),
            pairs: pairs.clone(),
        };
        let config = self.config.clone();
        self.changes.change(change, move |kept| {
            if kept.is_ok() {
                let changed = config.load().with(pairs.iter().map(|(k, v)| (k, v)));
                logging::set_level(&changed.log_level);
                config.store(Arc::new(changed));
                tracing::info!(?pairs, "configuration updated");
            }
            request.reply(kept_or_refused(kept));
        });
    }
}

/// The namespace of changed settings in their file.
const CHANGES: &str = "namesrv";

fn kept_or_refused(kept: Result<(), KvError>) -> RemotingCommand {
    match kept {
        Ok(()) => success(),
        Err(e @ KvError::Busy) => refusal(Refused::new(response_code::SYSTEM_BUSY, e)),
        Err(e) => refusal(Refused::system_error(e)),
    }
}

fn busy() -> Refused {
    Refused::new(
        response_code::SYSTEM_BUSY,
        "too many large requests at once: try again later",
    )
}

fn listed(enabled: bool) -> Result<(), Refused> {
    if enabled {
        Ok(())
    } else {
        Err(Refused::system_error("disable"))
    }
}

fn count(n: usize) -> i32 {
    i32::try_from(n).unwrap_or(i32::MAX)
}

fn parse<T: serde::de::DeserializeOwned>(body: &Bytes, what: &str) -> Result<T, Refused> {
    json::from_request(body, Limits::REQUEST)
        .map_err(|e| Refused::system_error(format!("Failed to decode {what}: {e}")))
}

fn refusal(refused: Refused) -> RemotingCommand {
    RemotingCommand::response(refused.code).with_remark(refused.remark)
}

impl NamesrvHandler {
    /// Serves a request that its sender may make.
    fn serve(&self, request: Request) {
        if let Some(response) = self.refuse_stale(&request.cmd) {
            return request.reply(response);
        }
        let request = self.unless_isolated(request);
        let Some(request) = request.and_then(|request| self.unless_warming_up(request)) else {
            return;
        };
        match request.cmd.code {
            request_code::PUT_KV_CONFIG | request_code::DELETE_KV_CONFIG => {
                match Self::kv_change(&request.cmd) {
                    Err(e) => request.reply(refusal(e)),
                    Ok(change) => {
                        let file = self
                            .known_sets
                            .erase(&change, &self.routes)
                            .unwrap_or(&self.kv);
                        file.change(change, move |kept| request.reply(kept_or_refused(kept)));
                    }
                }
            }
            request_code::UPDATE_NAMESRV_CONFIG => self.update_config(request),
            _ => {
                let answer = || {
                    let answer = self.answer(&request.cmd, &request.channel);
                    answer.unwrap_or_else(refusal)
                };
                let answer = match slow::slow_part(&request.cmd) {
                    Some(part) => self
                        .slow
                        .run(part, answer)
                        .unwrap_or_else(|| refusal(busy())),
                    None => answer(),
                };
                request.reply(answer);
            }
        }
    }
}

impl Handler for NamesrvHandler {
    fn handle(&self, request: Request) {
        match self.check(&request.cmd) {
            Ok(()) if self.is_from_unknown(&request) => self.queue_unknown(request),
            Ok(()) => self.serve(request),
            Err(refused) => self.queue_or_refuse(request, refused),
        }
    }

    fn connected(&self, channel: &Channel) {
        self.channels.lock().insert(channel.id(), channel.clone());
    }

    fn disconnected(&self, channel: &Channel) {
        self.channels.lock().remove(&channel.id());
        (self.replaced_brokers.lock()).retain(|broker| broker.connection != channel.id());
        self.routes
            .connection_closed(channel.id())
            .into_iter()
            .for_each(|change| self.notify(change));
    }
}
