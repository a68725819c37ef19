//! The console's queries to one replica, and their responses.

pub mod board;
pub mod browse;
pub mod details;
pub mod group_view;
pub mod lags;
pub mod life;
pub mod pending;
pub mod question;
pub mod removal;
pub mod reports;
pub mod settings_view;
pub mod topic_view;
pub mod values;
