//! The ways to pass a request on: to the leader, to another set of this process, or to another process.

pub mod cluster_users;
pub mod hop;
pub mod peer_connector;
mod peers;
pub mod routes;
pub mod siblings;
pub mod split_topics;
pub mod topic_groups;
