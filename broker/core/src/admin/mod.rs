//! Operations of administrators, independent of their protocol: topics, groups, and the progress of consumers.

mod attributes;
pub mod audit;
pub mod consumption;
pub mod groups;
pub mod messages;
pub mod offsets;
pub mod replica;
pub mod replication;
pub mod resend;
pub mod reserve_time;
pub mod runtime;
pub mod stored;
pub mod tables;
pub mod tiered;
pub mod topics;
pub mod views;
pub mod visible;
