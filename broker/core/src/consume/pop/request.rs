//! The request and the answer of a pop.

use std::net::SocketAddr;
use std::time::Duration;

use raftmq_remoting::ByteStr;
use raftmq_remoting::slices::Slices;
use raftmq_store::pops::InFlight;

use crate::names::PopTopic;
use crate::set::write::evidence::Confirmed;

/// A pop as a consumer sends it.
pub struct PopRequest {
    /// Or the name of its member, if it broadcasts.
    pub group: ByteStr,
    pub topic: ByteStr,
    /// Negative: any.
    pub queue_id: i32,
    /// Messages, at most.
    pub count: i32,
    /// How long no other consumer gets them, ms ([`super::delivery`]).
    pub invisible_ms: i64,
    /// The client that keeps them while it is connected, as if it renewed that time.
    pub renewed_for: Option<ByteStr>,
    /// How long to wait for a message.
    pub wait: Duration,
    /// A new group begins with the messages that come from now on.
    pub from_end: bool,
    /// Type and text of the filter; None: all messages.
    pub expression: Option<(String, String)>,
    /// Consume each queue in order: it waits until its messages are acknowledged. A consumer that asks again with the same
    /// text gets the same messages again, with the same handles.
    pub in_order: Option<String>,
    pub purpose: PopPurpose,
    /// It comes from a gRPC consumer, whose `group` depends on whether the group broadcasts.
    pub follows_delivery_mode: bool,
    /// Named in remarks.
    pub consumer: SocketAddr,
}

/// The purpose of a pop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PopPurpose {
    /// To consume messages.
    Take,
    /// To see messages, nothing else.
    Peek,
    /// To hear that there are messages.
    Notice,
}

/// The answer to a pop.
pub enum PopOutcome {
    Messages(PoppedMessages),
    /// There are messages: an answer to [`PopPurpose::Notice`].
    Available,
    /// There are none, or none came in time.
    Nothing,
    /// Too many consumers wait already.
    Full,
}

/// Messages that a consumer got.
pub struct PoppedMessages {
    /// By the entry that hands them out, or by the lease for a peek and for an answer before the commit.
    pub confirmed: Confirmed,
    /// ms since 1970.
    pub pop_time: i64,
    /// From the pop time on.
    pub invisible_ms: i64,
    /// An earlier request of the same attempt got them, too.
    pub(super) is_repeat: bool,
    pub parts: Vec<PoppedPart>,
    /// How many messages are left, about.
    pub rest: i64,
}

/// Messages of one queue that were popped together.
pub struct PoppedPart {
    pub retries: PopTopic,
    pub queue_id: i32,
    /// Names the pop, with its time.
    pub start: i64,
    pub offsets: Vec<i64>,
    /// As they lie in the log.
    pub records: Slices,
    /// In order: how often they were handed out before.
    pub tries: u32,
    /// Their state before, when they are handed out once more.
    pub(super) was: Option<InFlight>,
    /// In a repeat: the offsets that the earlier response did not deliver.
    pub(super) given_back: Vec<i64>,
}
