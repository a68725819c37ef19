//! The public items of the released client (commit 2261872). This file stops compiling when one of them disappears or
//! changes its type. New items, fields and variants do not affect it. Nothing here runs.
//!
//! Add lines when something new is released. A line that has to change is a program of a user that breaks.

#![allow(dead_code)]

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_client::{
    Admin, ClientConfig, ClientError, ClientTls, ConsumeFrom, ConsumeStatus, Credentials, Filter,
    Message, MessageModel, MessageQueue, Producer, ProducerConfig, PullConsumer, PullResult,
    PullStatus, PushConfig, PushConsumer, ReceivedMessage, SendResult, SendStatus, Subscription,
    TopicRoute, admin, consumer, producer,
};
use raftmq_remoting::body::{
    AccessExplained, AclInfo, AttachPlan, AttachStatus, BrokerStatsData, ClusterInfo,
    ConsumeMessageDirectlyResult, ConsumeStats, ConsumeStatsList, ConsumerConnection,
    ConsumerRunningInfo, HaRuntimeInfo, ProcessStatus, ProducerConnection, ProducerTableInfo,
    QueryConsumeQueueResponseBody, RaftStatus, ResetOffsetBody, SetMessageRequestModeRequestBody,
    SubscriptionGroupConfig, SubscriptionGroupWrapper, TopicConfig, TopicConfigSerializeWrapper,
    TopicRouteData, TopicStatsTable, UserInfo,
};
use raftmq_remoting::header::{
    AttachRequestHeader, CloneGroupOffsetRequestHeader, ConsumeMessageDirectlyResultRequestHeader,
    CreateTopicRequestHeader, ExplainAccessRequestHeader, QueryConsumeQueueRequestHeader,
    QueryMessageRequestHeader, RemoveBrokerRequestHeader, ResetOffsetRequestHeader,
};
use raftmq_remoting::stream::Connector;
use raftmq_remoting::{RemotingCommand, RemotingError};
use serde::Serialize;
use serde::de::DeserializeOwned;

type Result<T, E = ClientError> = std::result::Result<T, E>;

/// Stands for a value of any type.
fn any<T>() -> T {
    unreachable!("this file is only compiled")
}

/// Users spawn the client's futures, so they must stay `Send`.
fn spawnable<T>(_: impl Future<Output = T> + Send) -> T {
    any()
}

/// The argument for `impl Into<…>`. It stops fitting when the parameter becomes one concrete type.
struct Text;

impl From<Text> for String {
    fn from(_: Text) -> Self {
        any()
    }
}

impl From<Text> for Bytes {
    fn from(_: Text) -> Self {
        any()
    }
}

impl From<Text> for Cow<'static, str> {
    fn from(_: Text) -> Self {
        any()
    }
}

macro_rules! fields {
    ($owner:ty: $($name:ident: $type:ty,)*) => {
        const _: fn($owner) = |value| { $(let _: $type = value.$name;)* };
    };
}

macro_rules! functions {
    ($owner:ty: $($name:ident($($argument:ty),*) -> $result:ty;)*) => {
        const _: fn() = || { $(let _: $result = <$owner>::$name($(any::<$argument>()),*);)* };
    };
}

macro_rules! async_functions {
    ($owner:ty: $($name:ident($($argument:ty),*) -> $result:ty;)*) => {
        const _: fn() = || { $(let _: $result = spawnable(<$owner>::$name($(any::<$argument>()),*));)* };
    };
}

macro_rules! traits {
    ($($type:ty: $($bound:path),*;)*) => {
        $(const _: fn() = || {
            fn implements<T: Send + Sync $(+ $bound)*>() {}
            implements::<$type>();
        };)*
    };
}

traits! {
    Admin: Sized;
    ClientConfig: Clone, Debug;
    ClientError: Clone, Error, From<RemotingError>;
    ClientTls: Clone, Debug;
    ConsumeFrom: Copy, Debug, Default, Eq;
    ConsumeStatus: Copy, Debug, Eq;
    Credentials: Clone, Debug;
    Filter: Clone, Debug, Ord;
    Message: Clone, Debug, Default, PartialEq;
    MessageModel: Copy, Debug, Default, Display, Hash, Ord, Serialize, DeserializeOwned;
    MessageQueue: Clone, Debug, Default, Hash, Ord, Serialize, DeserializeOwned;
    Producer: Clone;
    ProducerConfig: Clone, Debug;
    PullConsumer: Sized;
    PullResult: Clone, Debug, PartialEq;
    PullStatus: Copy, Debug, Eq, Hash;
    PushConfig: Clone, Debug;
    PushConsumer: Sized;
    ReceivedMessage: Clone, Debug, PartialEq;
    SendResult: Clone, Debug, Eq;
    SendStatus: Copy, Debug, Eq, Hash;
    Subscription: Clone, Debug, Eq;
    TopicRoute: Clone, Debug, PartialEq;
}

fields! { ClientConfig:
    namesrv_addrs: String,
    poll_name_server_interval: Duration,
    heartbeat_broker_interval: Duration,
    request_timeout: Duration,
    connect_timeout: Duration,
    instance_name: Option<String>,
    credentials: Option<Credentials>,
    tls: Option<ClientTls>,
}

fields! { Message:
    topic: String,
    body: Bytes,
    flag: i32,
}

fields! { MessageQueue:
    broker_name: String,
    queue_id: i32,
    topic: String,
}

fields! { ProducerConfig:
    client: ClientConfig,
    group: String,
    send_timeout: Duration,
    retries: u32,
    max_message_size: usize,
}

fields! { PullResult:
    status: PullStatus,
    next_begin_offset: i64,
    min_offset: i64,
    max_offset: i64,
    suggested_broker_id: i64,
    messages: Vec<ReceivedMessage>,
}

fields! { PushConfig:
    client: ClientConfig,
    group: String,
    model: MessageModel,
    from: ConsumeFrom,
    subscriptions: Vec<Subscription>,
    consume_batch: usize,
    consume_concurrency: usize,
    pull_batch: i32,
    cached_messages_per_queue: usize,
    cached_bytes_per_queue: usize,
    max_reconsume_times: i32,
    hold: Duration,
    rebalance_interval: Duration,
    commit_interval: Duration,
    shutdown_wait: Duration,
}

fields! { ReceivedMessage:
    topic: String,
    queue: MessageQueue,
    queue_offset: i64,
    physical_offset: i64,
    msg_id: String,
    offset_msg_id: String,
    flag: i32,
    sys_flag: i32,
    born_timestamp: i64,
    store_timestamp: i64,
    born_host: SocketAddr,
    store_host: SocketAddr,
    reconsume_times: i32,
    prepared_transaction_offset: i64,
    store_size: usize,
    body_crc: u32,
    body: Bytes,
}

fields! { SendResult:
    status: SendStatus,
    msg_id: String,
    offset_msg_id: String,
    broker: String,
    queue_id: i32,
    queue_offset: i64,
}

fields! { Subscription:
    topic: String,
    expression: String,
    expression_type: &'static str,
    version: i64,
}

fields! { TopicRoute:
    data: TopicRouteData,
    publish: Vec<MessageQueue>,
    subscribe: Vec<MessageQueue>,
    brokers: BTreeMap<String, BTreeMap<i64, String>>,
    is_template: bool,
}

functions! { Admin:
    new(Text) -> Result<Admin>;
    with_config(ClientConfig) -> Result<Admin>;
    config(&Admin) -> ClientConfig;
    name_servers(&Admin) -> &[String];
    shutdown(&Admin) -> ();
}

async_functions! { Admin:
    cluster_info(&Admin) -> Result<ClusterInfo>;
    cluster_info_at(&Admin, &str) -> Result<ClusterInfo>;
    masters(&Admin, &str) -> Result<Vec<(String, String)>>;
    brokers(&Admin, &str) -> Result<Vec<(String, i64, String)>>;
    create_user_at(&Admin, &str, &UserInfo) -> Result<()>;
    update_user_at(&Admin, &str, &UserInfo) -> Result<()>;
    delete_user_at(&Admin, &str, &str) -> Result<()>;
    user_at(&Admin, &str, &str) -> Result<Option<UserInfo>>;
    users_at(&Admin, &str, &str) -> Result<Vec<UserInfo>>;
    put_policies_at(&Admin, &str, &AclInfo) -> Result<()>;
    delete_policies_at(&Admin, &str, &str, Option<&str>) -> Result<()>;
    policies_at(&Admin, &str, &str) -> Result<Option<AclInfo>>;
    explain_access_at(&Admin, &str, &ExplainAccessRequestHeader) -> Result<AccessExplained>;
    all_policies_at(&Admin, &str, &str, &str) -> Result<Vec<AclInfo>>;
    attach_status(&Admin, &str, Option<&str>) -> Result<AttachStatus>;
    attach_plan(&Admin, &str, &str) -> Result<AttachPlan>;
    attach(&Admin, &str, &AttachRequestHeader) -> Result<AttachStatus>;
    broker_config(&Admin, &str) -> Result<BTreeMap<String, String>>;
    update_broker_config(&Admin, &str, &[(&str, &str)]) -> Result<()>;
    runtime_info(&Admin, &str) -> Result<BTreeMap<String, String>>;
    counted_at(&Admin, &str, &str, &str) -> Result<BrokerStatsData>;
    producers_at(&Admin, &str) -> Result<ProducerTableInfo>;
    ha_status_at(&Admin, &str) -> Result<HaRuntimeInfo>;
    tidy_up_at(&Admin, &str, i32) -> Result<()>;
    producer_connection_at(&Admin, &str, &str) -> Result<ProducerConnection>;
    consumer_running_info_at(&Admin, &str, &str, &str, bool) -> Result<ConsumerRunningInfo>;
    all_consume_stats_at(&Admin, &str, bool, Duration) -> Result<ConsumeStatsList>;
    set_consume_mode_at(&Admin, &str, &SetMessageRequestModeRequestBody) -> Result<()>;
    reset_offsets_at(&Admin, &str, &ResetOffsetRequestHeader) -> Result<ResetOffsetBody>;
    create_group(&Admin, &str, &SubscriptionGroupConfig) -> Result<()>;
    create_group_at(&Admin, &str, &SubscriptionGroupConfig) -> Result<()>;
    put_groups_at(&Admin, &str, Vec<SubscriptionGroupConfig>) -> Result<()>;
    delete_group(&Admin, &str, &str, bool) -> Result<()>;
    delete_group_at(&Admin, &str, &str, bool) -> Result<()>;
    groups_at(&Admin, &str) -> Result<BTreeMap<String, SubscriptionGroupConfig>>;
    group_table_at(&Admin, &str) -> Result<SubscriptionGroupWrapper>;
    clone_offsets_at(&Admin, &str, &CloneGroupOffsetRequestHeader) -> Result<()>;
    consumer_offset(&Admin, &str, &MessageQueue) -> Result<Option<i64>>;
    put_consumer_offset(&Admin, &str, &MessageQueue, i64) -> Result<()>;
    min_offset(&Admin, &MessageQueue) -> Result<i64>;
    max_offset(&Admin, &MessageQueue) -> Result<i64>;
    search_offset(&Admin, &MessageQueue, i64) -> Result<i64>;
    consume_stats_at(&Admin, &str, &str, Option<&str>) -> Result<ConsumeStats>;
    consumer_connection_at(&Admin, &str, &str) -> Result<ConsumerConnection>;
    messages_by_key_at(&Admin, &str, &str, &QueryMessageRequestHeader) -> Result<Vec<ReceivedMessage>>;
    messages_by_unique_key_at(&Admin, &str, &str, &QueryMessageRequestHeader) -> Result<Vec<ReceivedMessage>>;
    message_at(&Admin, &str, &str, &str, i64) -> Result<Option<ReceivedMessage>>;
    consume_directly_at(&Admin, &str, &ConsumeMessageDirectlyResultRequestHeader) -> Result<ConsumeMessageDirectlyResult>;
    kv_config(&Admin, &str, &str) -> Result<Option<String>>;
    put_kv_config(&Admin, &str, &str, &str) -> Result<()>;
    delete_kv_config(&Admin, &str, &str) -> Result<()>;
    name_server_config_at(&Admin, &str) -> Result<BTreeMap<String, String>>;
    update_name_server_config_at(&Admin, &str, &[(&str, &str)]) -> Result<()>;
    wipe_write_perm_at(&Admin, &str, &str) -> Result<i32>;
    add_write_perm_at(&Admin, &str, &str) -> Result<i32>;
    process_status(&Admin, &str) -> Result<ProcessStatus>;
    recent_log(&Admin, &str) -> Result<String>;
    add_broker_at(&Admin, &str, String) -> Result<()>;
    add_broker_from(&Admin, &str, &str) -> Result<()>;
    remove_broker_at(&Admin, &str, &RemoveBrokerRequestHeader) -> Result<()>;
    raft_status(&Admin, &str) -> Result<RaftStatus>;
    transfer_leader(&Admin, &str, &str) -> Result<RaftStatus>;
    add_replica(&Admin, &str, &str) -> Result<RaftStatus>;
    remove_replica(&Admin, &str, &str, bool) -> Result<RaftStatus>;
    finalize_upgrade(&Admin, &str) -> Result<RaftStatus>;
    drain_replica(&Admin, &str, bool) -> Result<RaftStatus>;
    create_topic(&Admin, &str, &TopicConfig) -> Result<()>;
    create_topic_at(&Admin, &str, &TopicConfig) -> Result<()>;
    put_topic_at(&Admin, &str, &CreateTopicRequestHeader) -> Result<()>;
    put_topics_at(&Admin, &str, Vec<TopicConfig>) -> Result<()>;
    consume_queue_at(&Admin, &str, &QueryConsumeQueueRequestHeader) -> Result<QueryConsumeQueueResponseBody>;
    system_topics_at(&Admin, &str) -> Result<BTreeSet<String>>;
    topic_config_at(&Admin, &str, &str) -> Result<Option<TopicConfig>>;
    topics_at(&Admin, &str) -> Result<BTreeMap<String, TopicConfig>>;
    topic_table_at(&Admin, &str) -> Result<TopicConfigSerializeWrapper>;
    groups_of_topic_at(&Admin, &str, &str) -> Result<BTreeSet<String>>;
    delete_topic(&Admin, &str, &str) -> Result<()>;
    topic_route(&Admin, &str) -> Result<TopicRouteData>;
    queues(&Admin, &str) -> Result<Vec<MessageQueue>>;
    topic_list(&Admin) -> Result<Vec<String>>;
    topics_of_cluster(&Admin, &str) -> Result<Vec<String>>;
    topic_stats_at(&Admin, &str, &str) -> Result<TopicStatsTable>;
    topic_stats(&Admin, &str) -> Result<TopicStatsTable>;
}

functions! { ClientConfig:
    new(Text) -> ClientConfig;
    of_tool(Text) -> Result<ClientConfig>;
}

functions! { ClientError:
    code(&ClientError) -> Option<i32>;
    may_have_happened(&ClientError) -> bool;
}

functions! { ClientTls:
    new(Option<&Path>, Option<(&Path, &Path)>) -> Result<ClientTls, String>;
    connector(ClientTls) -> Connector;
}

functions! { Credentials:
    new(Text, &str) -> Credentials;
    with_security_token(Credentials, Text) -> Credentials;
    sign(&Credentials, &mut RemotingCommand) -> ();
}

functions! { Message:
    new(Text, Text) -> Message;
    tags(Message, Text) -> Message;
    keys(Message, Text) -> Message;
    delay_level(Message, u8) -> Message;
    property(Message, Text, Text) -> Message;
    get_property(&Message, &str) -> Option<&str>;
}

functions! { MessageModel:
    name(MessageModel) -> &'static str;
    from_name(&str) -> Option<MessageModel>;
}

functions! { MessageQueue:
    new(Text, Text, i32) -> MessageQueue;
}

functions! { Producer:
    new(ProducerConfig) -> Result<Producer>;
    client_id(&Producer) -> &str;
}

async_functions! { Producer:
    prepare(&Producer, &str) -> Result<Arc<TopicRoute>>;
    send(&Producer, Message) -> Result<SendResult>;
    send_to(&Producer, Message, MessageQueue) -> Result<SendResult>;
    send_batch(&Producer, Vec<Message>) -> Result<SendResult>;
    send_oneway(&Producer, Message) -> Result<String>;
    shutdown(&Producer) -> ();
}

functions! { ProducerConfig:
    new(Text, Text) -> ProducerConfig;
}

functions! { PullConsumer:
    new(ClientConfig, Text) -> Result<PullConsumer>;
}

async_functions! { PullConsumer:
    queues(&PullConsumer, &str) -> Result<Vec<MessageQueue>>;
    pull(&PullConsumer, &MessageQueue, &str, i64, i32, Option<Duration>) -> Result<PullResult>;
    pull_matching(&PullConsumer, &MessageQueue, &Filter, i64, i32, Option<Duration>) -> Result<PullResult>;
    committed_offset(&PullConsumer, &MessageQueue) -> Result<Option<i64>>;
    commit_offset(&PullConsumer, &MessageQueue, i64) -> Result<()>;
    min_offset(&PullConsumer, &MessageQueue) -> Result<i64>;
    max_offset(&PullConsumer, &MessageQueue) -> Result<i64>;
    search_offset(&PullConsumer, &MessageQueue, i64) -> Result<i64>;
    shutdown(&PullConsumer) -> ();
}

functions! { PushConfig:
    new(Text, Text) -> PushConfig;
    subscribe(PushConfig, Text, &str) -> Result<PushConfig>;
}

functions! { PushConsumer:
    client_id(&PushConsumer) -> &str;
    assigned(&PushConsumer) -> Vec<MessageQueue>;
}

async_functions! { PushConsumer:
    shutdown(PushConsumer) -> ();
}

functions! { ReceivedMessage:
    property(&ReceivedMessage, &str) -> Option<&str>;
    tags(&ReceivedMessage) -> Option<&str>;
    decode_all(&Bytes, &str) -> Result<Vec<ReceivedMessage>, String>;
}

functions! { Subscription:
    with(&str, &Filter) -> Result<Subscription>;
    new(Text, &str) -> Result<Subscription>;
    matches(&Subscription, Option<&str>) -> bool;
}

functions! { TopicRoute:
    master(&TopicRoute, &str) -> Option<&str>;
    any_addr(&TopicRoute, &str) -> Option<&str>;
}

fn variants() {
    let text = any::<String>;
    let _ = [
        ClientError::Broker {
            addr: text(),
            code: any::<i32>(),
            remark: text(),
        },
        ClientError::Unknown { why: text() },
        ClientError::NotSent { why: text() },
        ClientError::NoRoute { topic: text() },
        ClientError::NoNameServer { why: text() },
        ClientError::Invalid(text()),
        ClientError::BadAnswer {
            addr: text(),
            why: text(),
        },
        ClientError::Closed,
    ];
    let _ = [
        ConsumeFrom::LastOffset,
        ConsumeFrom::FirstOffset,
        ConsumeFrom::Timestamp(any::<i64>()),
    ];
    let _ = [ConsumeStatus::Success, ConsumeStatus::Later];
    let _ = [Filter::Tags(text()), Filter::Sql(text())];
    let _ = [MessageModel::Broadcasting, MessageModel::Clustering];
    let _ = [
        PullStatus::Found,
        PullStatus::NoNewMessage,
        PullStatus::NoMatchedMessage,
        PullStatus::OffsetIllegal,
    ];
    let _ = [
        SendStatus::Ok,
        SendStatus::FlushDiskTimeout,
        SendStatus::FlushSlaveTimeout,
        SendStatus::SlaveNotAvailable,
    ];
}

fn paths_in_modules() {
    let _: Admin = any::<admin::Admin>();
    let _: ConsumeFrom = any::<consumer::ConsumeFrom>();
    let _: ConsumeStatus = any::<consumer::ConsumeStatus>();
    let _: Filter = any::<consumer::Filter>();
    let _: PullConsumer = any::<consumer::PullConsumer>();
    let _: PullResult = any::<consumer::PullResult>();
    let _: PullStatus = any::<consumer::PullStatus>();
    let _: PushConfig = any::<consumer::PushConfig>();
    let _: PushConsumer = any::<consumer::PushConsumer>();
    let _: Subscription = any::<consumer::Subscription>();
    let _: ConsumeStatus = any::<consumer::push::ConsumeStatus>();
    let _: PushConfig = any::<consumer::push::PushConfig>();
    let _: PushConsumer = any::<consumer::push::PushConsumer>();
    let _: Producer = any::<producer::Producer>();
    let _: ProducerConfig = any::<producer::ProducerConfig>();
    let _: SendResult = any::<producer::SendResult>();
    let _: SendStatus = any::<producer::SendStatus>();
    let _: fn(&[MessageQueue], &[String], &str) -> Vec<MessageQueue> = consumer::push::allocate;
}

async fn generic_admin<T: DeserializeOwned>(
    admin: &Admin,
    text: &str,
    parameters: &impl Serialize,
) {
    let _: Result<T> = admin.question_at(text, text, parameters).await;
    let _call: Pin<Box<dyn Future<Output = Result<RemotingCommand>> + Send + '_>> =
        admin.call(text, any::<RemotingCommand>());
}

async fn generic_consumer<F, R>(listener: F) -> Result<PushConsumer>
where
    F: Fn(Vec<ReceivedMessage>) -> R + Send + Sync + 'static,
    R: Future<Output = ConsumeStatus> + Send + 'static,
{
    PushConsumer::start(any::<PushConfig>(), listener).await
}

fn generic_producer<F: FnOnce(Result<SendResult>) + Send + 'static>(producer: &Producer) {
    producer.send_with(any::<Message>(), any::<F>());
    producer.send_to_with(any::<Message>(), any::<MessageQueue>(), any::<F>());
}

fn iterators(message: &ReceivedMessage) {
    let _: Option<(&str, &str)> = message.properties().next();
    let _: Option<&str> = message.keys().next();
}
