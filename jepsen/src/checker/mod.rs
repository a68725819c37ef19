//! The checkers of histories, and the one that needs the replicas' files.

mod log_files;
pub mod replicas;

pub use raftmq_verify::checker::*;
