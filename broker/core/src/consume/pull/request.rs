//! The request and the answer of a pull.

use std::net::SocketAddr;
use std::time::Duration;

use raftmq_remoting::ByteStr;
use raftmq_remoting::slices::Slices;

use crate::clients::Puller;
use crate::consume::replica_choice::LEADER;
use crate::filter::MessageFilter;

/// A pull as a consumer sends it.
pub struct PullRequest {
    pub group: ByteStr,
    pub topic: ByteStr,
    pub queue_id: i32,
    pub offset: i64,
    /// Messages, at most.
    pub count: i32,
    /// How long to wait for a message when there is none; None: not at all.
    pub suspend: Option<Duration>,
    pub selector: Selector,
    /// By RocketMQ's lite pull consumer, which can be kept out.
    pub lite: bool,
    /// Named in remarks.
    pub consumer: SocketAddr,
}

/// Which messages of a queue a consumer wants.
pub enum Selector {
    /// Those of the subscription in the member's heartbeats, in the pull's version or a later one.
    Subscribed(Puller),
    /// Those of an expression, with its type.
    Expression(String, Option<String>),
    /// The same, for a client that does not compare tags itself.
    Exact(String, String),
    /// Those that a class of the consumer's own selects.
    Class,
}

/// A pull whose checks are passed.
pub struct CheckedPull {
    pub group: ByteStr,
    pub topic: ByteStr,
    pub queue_id: i32,
    pub offset: i64,
    pub(super) count: i32,
    pub(super) is_lite: bool,
    pub(super) consumer: SocketAddr,
    pub(super) suspend: Option<Duration>,
    pub(super) filter: MessageFilter,
    pub(super) topic_sys_flag: i32,
    pub(super) group_sys_flag: i32,
    /// The replica from which the group reads when it is far behind.
    pub(super) slow_broker_id: i64,
    /// It has been held for a fetch from the tiered store, and is not held for another one.
    pub(super) has_waited_for_bucket: bool,
}

/// The result of a pull, which tells the consumer how to go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullStatus {
    Found,
    /// Ask for the same again, later.
    NotFound,
    /// Ask for the next offset, at once.
    Retry,
    /// Go on from the next offset: the queue has none that was asked for.
    Moved,
}

/// The answer to a pull.
pub struct PullResult {
    pub status: PullStatus,
    /// RocketMQ's name for the status.
    pub name: &'static str,
    /// Messages in their stored layout.
    pub parts: Slices,
    pub next: i64,
    pub min: i64,
    pub max: i64,
    /// Id of the replica to pull from next.
    pub suggest: i64,
    pub topic_sys_flag: i32,
    pub group_sys_flag: i32,
}

/// Where a consumer is in a queue.
#[derive(Clone, Copy)]
pub(super) struct QueuePosition {
    /// The next offset to ask for.
    pub next: i64,
    pub min: i64,
    pub max: i64,
}

impl CheckedPull {
    /// An answer without messages.
    pub(super) fn without_messages(
        &self,
        status: PullStatus,
        name: &'static str,
        QueuePosition { next, min, max }: QueuePosition,
    ) -> PullResult {
        PullResult {
            status,
            name,
            parts: Slices::default(),
            next,
            min,
            max,
            suggest: LEADER,
            topic_sys_flag: self.topic_sys_flag,
            group_sys_flag: self.group_sys_flag,
        }
    }
}
