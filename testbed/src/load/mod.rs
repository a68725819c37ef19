//! Clients that send, receive and count messages.

pub mod grpc;
pub mod grpc_tls;
pub mod prober;
pub mod tally;
pub mod traffic;

pub use tally::MessageTally;
