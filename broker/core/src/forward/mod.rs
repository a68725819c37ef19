//! The ways to pass a request on: to the leader, to another set of this process, or to another process.

pub mod hop;
pub mod peer_connector;
pub mod routes;
pub mod siblings;
pub mod topic_groups;
