//! Raft for one broker set: openraft over the commitlog of `raftmq-store`. The Raft log is the commitlog.
//!
//! A send passes these files: [`log::propose`] puts requests into an entry, [`log::log_storage`] appends it to the log,
//! [`wire::entries`] carries it to the followers, [`log::state_machine`] applies it, [`log::ticket`] answers the
//! requests.
//!
//! | module | responsibility |
//! |---|---|
//! | `rescue/` | creating a new set from the remains of an old one |
//! | `replica/` | the API for the broker; opening and starting a replica |
//! | `witness/` | the voter without a log: its rules, file and port |
//! | `service/`, `wire/` | incoming and outgoing calls between replicas |
//! | `repair/` | fetching lost data from other members |
//! | `members/` | bootstrap, membership changes, campaigns, leadership transfer, the set's version |
//! | `shared.rs` | state shared by the tasks of a running replica |
//! | `eligibility.rs` | whether this replica may vote and lead |
//! | `log/` | batching, storing, applying and acknowledging entries; the current role |
//! | `lease/`, `agreed_time/`, `health/` | the leader's lease; the set's time; sick machines |
//! | `environment/` | files, network and clock, real or simulated |
//!
//! Folders import downwards only: `replica`, `service`, `repair`, `members`, `shared.rs`, `wire`, `eligibility.rs`,
//! `log`, `health`, `lease` and `agreed_time`, `identity.rs` and `error.rs`, `options.rs`, `environment`. `rescue` is for tools
//! that are no replica, and [`witness`] is the voter without a log.
//!
//! [`Replica::open`] returns a boxed future, and so does the broker's `Service::start`. The code of an `async fn` is
//! compiled into every program that awaits it, and for a whole broker that took minutes in each.
//!
//! Architecture invariant: this crate exports no type of openraft.

mod agreed_time;
mod eligibility;
pub mod environment;
mod error;
mod health;
mod identity;
mod lease;
mod log;
mod members;
mod options;
mod repair;
mod replica;
pub mod rescue;
mod service;
mod shared;
mod wire;
pub mod witness;

#[cfg(test)]
mod tests;

pub use environment::peer_secret::PeerSecret;
pub use environment::peer_stream::{PeerStream, Purpose};
pub use error::{ChangeError, ProposeError, RaftError};
pub use log::applied::Observer;
pub use log::proposal::{ForeignMessages, Proposal, Short, Stored};
pub use log::role::{HandOver, Role};
pub use members::leader_policy::TransferMotive;
pub use members::log_ranges::MemberLog;
pub use members::promises::SETTINGS_NAMESPACE;
pub use members::status::{ReplicaRole, ReplicaStatus, SetStatus};
pub use members::witness::{WITNESS_NAME, WitnessStatus};
pub use options::{
    AckLevel, FlushEvery, FlushMode, Member, Node, Peer, Policy, ReplicaOptions, WitnessNode,
};
pub use raftmq_store::commitlog::LogWindow;
pub use raftmq_store::commitlog::draft::PlacedMessage;
pub use raftmq_store::consume_queue::QueueEntry;
pub use raftmq_store::time_index::Boundary;
pub use raftmq_store::vfs::Space;
pub use raftmq_store::{AppliedState, Arrived, Command, OffsetCommit, StoreError, TimerKey};
pub use repair::earlier_log::{FetchLimits, Fetched};
pub use replica::backup::AppliedLog;
pub use replica::{QueuePart, Replica, SealedLog, TrimPoint, Uploads};
#[doc(hidden)]
pub use wire::decoders;
