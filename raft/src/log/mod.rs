//! The Raft log between openraft and `raftmq-store`: requests are batched into entries, and entries are appended to the
//! commitlog, applied and answered. Here is also what every part of that needs to know: who leads ([`role`]), and how
//! far the followers are ([`lag`]).

pub mod applied;
pub mod apply;
pub mod async_backlog;
pub mod batching;
pub mod catch_up_pace;
pub mod full_disk;
pub mod in_sync;
pub mod lag;
pub mod log_reader;
pub mod log_storage;
pub mod lost_entries;
pub mod pending_jump;
pub mod proposal;
pub mod proposal_queue;
pub mod propose;
pub mod proposer;
pub mod queued_proposal;
pub mod role;
pub mod single_copy;
pub mod snapshot;
pub mod state_machine;
pub mod throttle;
pub mod ticket;
pub mod types;
pub mod unreadable;
pub mod vote;
pub mod window;

/// Handle of openraft's core.
pub type Raft = openraft::Raft<types::TypeConfig, state_machine::StateMachine>;
