//! The broker process: it serves RocketMQ clients from replicated broker sets.
//!
//! Layers, from the top. Imports run down only, and the services are in `raftmq-broker-core` below all of them:
//!
//! | layer | its job | does not know |
//! |---|---|---|
//! | [`node`] | a process with several sets | what is in a set |
//! | [`replica`] | starts and stops the broker of one set; the only place that knows all its parts | |
//! | [`remoting`], [`grpc`], [`http`] | bytes ↔ typed requests and outcomes, response codes, forwarding | rules of delivery, each other |
//! | [`listener`] | ports and connections | protocols |
//! | [`services`] | the services of one set, as all protocols share them | protocols |
//!
//! Invariants: handlers never block. Every queue and table is bounded. Each successful answer to a send stands for one stored message. Consumers see
//! committed messages only.

pub mod grpc;
pub mod http;
pub mod listener;
pub mod node;
pub mod remoting;
pub mod replica;
pub mod services;

pub use raftmq_broker_core::config::{self, Config};
pub use raftmq_broker_core::container;
pub use raftmq_broker_core::error::BrokerError;
pub use replica::{Founding, LostLogEnd, Service, exit};

#[cfg(test)]
mod pages;
