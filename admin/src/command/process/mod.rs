//! Processes that hold several broker sets: where each set leads, and adding, moving and removing replicas.

pub mod add_set;
pub mod containers;
pub mod drain;
pub mod fill_set;
pub mod move_replica;
pub mod rebalance;
pub mod set_settings;
