//! Processes that hold several broker sets: where each set leads, and adding, moving and removing replicas.

pub mod add_set;
pub mod containers;
pub mod drain;
mod drain_set;
pub mod fill_set;
pub mod move_replica;
pub mod rebalance;
pub mod remove_set;
pub mod set_settings;
