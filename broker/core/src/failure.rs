//! Why a request failed, independent of the protocol: each door has its own codes.

use raftmq_raft::ProposeError;
use raftmq_store::StoreError;

/// The end of some explanations. RocketMQ's users know this text.
pub const FAQ: &str =
    "\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.";

/// RocketMQ's kinds of refusals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Any other reason.
    Other,
    /// There are too many requests. The client may try again later.
    Busy,
    Unavailable,
    NoPermission,
    InvalidParameter,
    IllegalMessage,
    IllegalOperation,
    NotFound,
    NoTopic,
    NoGroup,
    /// The subscription cannot be understood.
    BadSubscription,
    NoSubscription,
    /// The broker knows an older subscription than the consumer.
    OldSubscription,
    NoFilter,
    ConsumerOffline,
    /// There is no message at that offset.
    NoMessage,
}

/// A refused request, with a remark for people. The remark has RocketMQ's words if it has some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: Reason,
    pub remark: String,
}

impl Refusal {
    pub fn new(reason: Reason, remark: impl Into<String>) -> Self {
        let remark = remark.into();
        Self { reason, remark }
    }
}

/// Why a request failed.
#[derive(Debug)]
pub enum Failure {
    Refused(Refusal),
    /// The log did not accept the entry.
    Log(ProposeError),
    /// Something was missing and exists now: the request starts again.
    Again,
    /// Only the master can answer it, and this replica is none.
    NotMaster,
    /// This replica is the leader, and its lease has run out.
    NoLease,
    /// The request had no effect, and no replica can serve it at the moment.
    Nobody(&'static str),
    /// The store cannot be read.
    Unreadable(StoreError),
}

impl Failure {
    /// Whether the request had no effect, and may succeed when it starts again, here or at the master.
    pub fn starts_over(&self) -> bool {
        let moved = |error: &ProposeError| {
            matches!(error, ProposeError::NotLeader(_) | ProposeError::WrongTerm)
        };
        match self {
            Self::Again | Self::NotMaster | Self::NoLease => true,
            Self::Log(error) => moved(error),
            Self::Refused(_) | Self::Nobody(_) | Self::Unreadable(_) => false,
        }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        Self::Log(error)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Unreadable(error)
    }
}
