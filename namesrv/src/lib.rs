//! The name server: which brokers serve which topics.
//!
//! Brokers register their topics here, and clients ask for routes. Name servers do not talk to each other: every broker registers at each of
//! them.
//!
//! Floors, from the top. Imports run down only:
//!
//! | floor | what it does |
//! |---|---|
//! | [`name_server`] | listens, and removes silent brokers |
//! | [`handler`] | answers requests |
//! | `known_sets` | the sets that were registered before the start, and whether they are back; those that an operator has replaced (`replaced_sets`) |
//! | [`route_table`], [`kv_config`] | registered brokers and topics, with all rules and without network; the key-value configuration in its file |
//! | [`config`] | the settings |
//!
//! Invariants: no request waits for the disk or for another request, except for a moment after the start. The lock of the route table is held for short work in memory only. A bad
//! request is answered with an error and changes nothing.

pub mod config;
mod error;
pub mod handler;
mod known_sets;
pub mod kv_config;
pub mod name_server;
mod replaced_sets;
pub mod route_table;

pub use config::NamesrvConfig;
pub use error::{ConfigError, KvError, NamesrvError};
pub use handler::ClusterUsers;
pub use name_server::{NameServer, server_tls};
pub use route_table::RouteTable;
