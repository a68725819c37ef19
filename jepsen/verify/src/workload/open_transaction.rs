//! What a client keeps of a half message.

use raftmq_proto::rocketmq::SendResultEntry;

/// The position of a half message.
#[derive(Clone, Copy, Debug)]
pub struct HalfMessage {
    pub position: i64,
    pub queue_offset: i64,
}

/// What the end of a transaction needs.
#[derive(Clone)]
pub(super) enum OpenTransaction {
    Remoting(HalfMessage),
    Grpc(SendResultEntry),
}
