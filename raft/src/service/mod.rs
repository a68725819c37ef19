//! The peer port: this replica answers the others.

pub mod base_snapshot;
mod catch_up;
pub mod entries;
pub mod founding;
pub mod incoming;
pub mod install_snapshot;
pub mod listener;
mod lost_branch;
mod own_copy;
pub mod peer_server;
pub mod ports;
mod queue_part;
pub mod replication;
