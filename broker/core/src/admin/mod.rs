//! Operations of administrators, independent of their protocol: topics, groups, and the progress of consumers.

mod attributes;
pub mod audit;
pub mod board;
pub mod browse;
pub mod consumption;
pub mod details;
pub mod group_view;
pub mod groups;
pub mod lags;
pub mod life;
pub mod messages;
pub mod offsets;
pub mod pending;
pub mod question;
pub mod replica;
pub mod replication;
pub mod resend;
pub mod reserve_time;
pub mod runtime;
pub mod settings_view;
pub mod stored;
pub mod tiered;
pub mod topic_view;
pub mod topics;
pub mod values;
pub mod visible;
