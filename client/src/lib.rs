//! A small RocketMQ client for tools: [`Producer`], [`PullConsumer`], [`PushConsumer`] and [`Admin`] calls.
//!
//! For a server it behaves like the Java client: the same requests in the same order, the same retries, the same division of queues among
//! consumers. Every handle owns its connections, its routes and its background tasks. They end when the last clone is dropped. Use the client
//! inside a Tokio runtime.
//!
//! Floors, from the top. Imports run down only: [`admin`], [`producer`], [`consumer`]; requests to brokers (`broker_calls`); connections and
//! heartbeats (`instance`); name servers and routes; messages, settings, errors.
//!
//! Invariants: a failed request says whether it may have been executed ([`ClientError::may_have_happened`]). The client keeps a route until a name
//! server has a newer one. Every wait has a timeout.

pub mod admin;
mod broker_calls;
mod config;
pub mod consumer;
mod environment;
mod error;
mod instance;
mod message;
mod name_servers;
pub mod producer;
pub mod refusal;
mod route;

pub use admin::Admin;
pub use config::ClientConfig;
pub use consumer::{
    ConsumeFrom, ConsumeStatus, Filter, PullConsumer, PullResult, PullStatus, PushConfig,
    PushConsumer, Subscription,
};
pub use environment::Profile;
pub use error::ClientError;
pub use message::{Message, ReceivedMessage};
pub use producer::{Producer, ProducerConfig, SendResult, SendStatus};
pub use raftmq_remoting::body::{MessageModel, MessageQueue};
pub use raftmq_remoting::signature::Credentials;
pub use raftmq_remoting::tls::ClientTls;
pub use route::TopicRoute;
