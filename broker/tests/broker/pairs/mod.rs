//! A name server, a master and its slaves in one process, with the settings of RocketMQ's files.

pub mod lone_slave;
pub mod offset_jumps;
mod pair_files;
pub mod successors;
mod surveys;
