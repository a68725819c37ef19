//! The connection to a client, independent of its protocol.

use std::any::Any;
use std::net::SocketAddr;

use bytes::Bytes;
use tokio::sync::oneshot;

/// A message that the broker sends to a client by itself, without an answer. A client that does not get it acts a while later.
#[derive(Clone, Debug)]
pub enum Notice {
    /// The members or subscriptions of a consumer group changed: assign the queues again.
    GroupChanged { group: String },
    /// A transaction has not ended: commit it or roll it back.
    CheckTransaction(HalfMessage),
    /// An administrator has reset the offsets of the group.
    ResetOffsets(OffsetReset),
}

/// A half message, for the producer that ends its transaction.
#[derive(Clone, Debug)]
pub struct HalfMessage {
    /// Its real topic.
    pub topic: String,
    /// The message in RocketMQ's stored layout.
    pub record: Bytes,
    pub queue_offset: i64,
    pub position: i64,
    pub unique_id: Option<String>,
    pub offset_id: String,
}

/// New offsets of a group in a topic.
#[derive(Clone, Debug)]
pub struct OffsetReset {
    pub broker_name: String,
    pub group: String,
    pub topic: String,
    /// The time at which the new offsets begin, ms since 1970; negative: the end of the queues.
    pub timestamp: i64,
    /// Queues and their offsets.
    pub offsets: Vec<(i32, i64)>,
    /// In the form that C++ clients read.
    pub for_c: bool,
}

/// A question of an administrator to a client.
#[derive(Clone, Debug)]
pub enum ClientQuestion {
    /// Its state: `ConsumerRunningInfo`.
    RunningInfo,
    /// The result of consuming a message now: `ConsumeMessageDirectlyResult`.
    Consume { topic: String, record: Bytes },
}

/// A connection of a client. Each protocol implements it.
pub trait Line: Send + Sync {
    /// Unique among all connections. A later one has a higher id.
    fn id(&self) -> u64;
    fn remote(&self) -> SocketAddr;
    /// `remoting` or `grpc`.
    fn protocol(&self) -> &'static str;
    /// The user who opened it, if clients have to authenticate.
    fn user(&self) -> Option<&str> {
        None
    }
    /// Whether its user may send to a topic.
    fn may_send_to(&self, _topic: &str) -> bool {
        true
    }
    /// Whether the client accepts replies to its requests.
    fn takes_replies(&self) -> bool {
        false
    }
    /// Whether another replica holds the connection, and everything for the client goes through that one.
    fn is_shared(&self) -> bool {
        false
    }
    fn is_closed(&self) -> bool;
    /// Whether a further notice might be dropped, because the client has not read the earlier ones.
    fn is_congested(&self) -> bool {
        false
    }
    /// When it was opened, ms since 1970; 0 where that is not needed.
    fn opened_ms(&self) -> i64 {
        0
    }
    fn close(&self, reason: &str);
    fn tell(&self, notice: &Notice);
    /// Asks a client whose protocol has no such request of administrators. The answer is the JSON that they expect. None: it cannot be
    /// asked.
    fn ask(&self, _question: ClientQuestion) -> Option<oneshot::Receiver<Vec<u8>>> {
        None
    }
    /// For the protocol that implements it, which can send further requests.
    fn as_any(&self) -> &dyn Any;
}
