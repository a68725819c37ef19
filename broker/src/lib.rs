//! The broker: it serves RocketMQ clients from a replicated broker set.
//!
//! Floors, from the top. Imports run down only:
//!
//! | floor | its work | does not know |
//! |---|---|---|
//! | [`node`] | a process with several sets | what is in a set |
//! | [`replica`] | starts and stops the broker of one set; the only place that knows all its parts | |
//! | [`door`] | bytes ↔ typed requests and outcomes, codes, forwarding, the waiting room | rules of delivery |
//! | `admin`, `produce`, `retention`, `transaction`, `consume`, `schedule`, `clients`, `access`, `attach` | the services: rules, each with its own state | sockets, codes, protocols |
//! | [`set`] | one replica of one broker set: its log and state, settings in force, registration | clients |
//! | `stats`, [`filter`], [`message`], `names`, [`config`], … | functions and state that belong to no set | the set |
//!
//! Invariants: handlers never block. Every queue and table is bounded. Each successful answer to a send stands for one stored message. Consumers see
//! committed messages only.

#[doc(hidden)]
pub mod access;
mod admin;
mod attach;
mod clients;
pub mod config;
mod consume;
pub mod container;
pub mod door;
mod error;
mod failure;
#[doc(hidden)]
pub mod filter;
#[doc(hidden)]
pub mod message;
mod names;
pub mod node;
mod produce;
mod random;
pub mod replica;
mod retention;
mod schedule;
pub mod set;
mod stats;
mod task;
mod transaction;

pub use config::Config;
pub use error::BrokerError;
/// The released name of [`replica`].
#[doc(hidden)]
pub use replica as process;
pub use replica::{Founding, LostLogEnd, Service, exit};

#[cfg(test)]
mod pages;
