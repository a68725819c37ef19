//! Consuming: pulls and POP, consumer offsets and their resets, the locks of orderly consumers, messages that consumers send
//! back.
//!
//! Consumers see committed messages only. An offset that was read or acknowledged never goes back.

pub mod account;
pub mod after_jump;
pub mod assignment;
pub mod broadcast_start;
pub mod by_tag;
pub mod check;
pub mod give_back;
pub mod lag;
mod lite_starts;
pub mod locks;
pub mod offsets;
pub mod pop;
pub mod pull;
pub mod replica_choice;
pub mod resets;
pub mod skipped_retries;
pub mod slave_offsets;
pub mod stuck_queues;
pub mod waiting;
