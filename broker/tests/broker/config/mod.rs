//! Settings: in files, and changed while the broker runs.

mod promises;
mod rocketmq_settings;
mod settings;
