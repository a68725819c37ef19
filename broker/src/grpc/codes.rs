//! Turns the failures of services into this protocol's status codes, as RocketMQ's proxy turns a broker's response
//! codes.

use raftmq_broker_core::failure::{Failure, Reason};
use raftmq_broker_core::set::write::evidence::Evidence;
use raftmq_proto::rocketmq::{self, Status};
use raftmq_raft::ProposeError;

macro_rules! error_codes {
    ($($name:ident)*) => {
        /// The protocol's codes without OK, which only [`ok`] returns.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($name = rocketmq::Code::$name as isize,)*
        }
    };
}

error_codes! {
    BadRequest ClientIdRequired ConsumerGroupNotFound Forbidden HaNotAvailable IllegalConsumerGroup IllegalDeliveryTime
    IllegalFilterExpression IllegalInvisibleTime IllegalMessageGroup IllegalMessageId IllegalMessageKey IllegalMessagePropertyKey
    IllegalMessageTag IllegalOffset IllegalPollingTime IllegalTopic InternalServerError InvalidReceiptHandle InvalidTransactionId
    MasterPersistenceTimeout MessageBodyEmpty MessageBodyTooLarge MessageCorrupted MessageNotFound MessagePropertiesTooLarge
    MessagePropertyConflictWithType MultipleResults OffsetNotFound PayloadTooLarge SlavePersistenceTimeout TooManyRequests
    TopicNotFound Unauthorized UnrecognizedClientType Unsupported
}

/// Why a call is not served.
#[derive(Debug)]
pub enum Refused {
    /// The client gets this status.
    With(Status),
    /// The call had no effect. It starts again, perhaps at another replica.
    Elsewhere,
}

pub fn status(code: Code, message: impl Into<String>) -> Status {
    Status {
        code: code as i32,
        message: message.into(),
    }
}

pub fn ok(_: impl Evidence) -> Status {
    Status {
        code: rocketmq::Code::Ok.into(),
        message: "OK".to_owned(),
    }
}

/// One status for several results: their common code, or MULTIPLE_RESULTS.
pub fn of_all<'a>(mut all: impl Iterator<Item = &'a Status>, empty: &str) -> Status {
    let Some(first) = all.next() else {
        return status(Code::InternalServerError, empty);
    };
    match all.all(|other| other.code == first.code) {
        true => Status {
            code: first.code,
            message: first.code().as_str_name().to_owned(),
        },
        false => status(Code::MultipleResults, "MULTIPLE_RESULTS"),
    }
}

impl Refused {
    pub fn new(code: Code, why: impl Into<String>) -> Self {
        Self::With(status(code, why))
    }
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(refusal) => Self::new(code(refusal.reason), refusal.remark),
            Failure::Log(error) => not_logged(error),
            Failure::Again | Failure::NotMaster | Failure::NoLease => Self::Elsewhere,
            Failure::Nobody(why) => Self::new(Code::InternalServerError, why),
            Failure::Unreadable(error) => {
                tracing::error!(%error, "the data for a call cannot be read");
                Self::new(Code::InternalServerError, format!("cannot read: {error}"))
            }
        }
    }
}

fn code(reason: Reason) -> Code {
    match reason {
        Reason::Busy => Code::TooManyRequests,
        Reason::NoTopic => Code::TopicNotFound,
        Reason::NoGroup => Code::ConsumerGroupNotFound,
        Reason::BadSubscription => Code::IllegalFilterExpression,
        Reason::Other
        | Reason::Unavailable
        | Reason::NoPermission
        | Reason::InvalidParameter
        | Reason::IllegalMessage
        | Reason::IllegalOperation
        | Reason::NotFound
        | Reason::NoSubscription
        | Reason::OldSubscription
        | Reason::NoFilter
        | Reason::ConsumerOffline
        | Reason::NoMessage => Code::InternalServerError,
    }
}

fn not_logged(error: ProposeError) -> Refused {
    let (code, why) = match error {
        ProposeError::NotLeader(_)
        | ProposeError::WrongTerm
        | ProposeError::NoLeader
        | ProposeError::Stopped => return Refused::Elsewhere,
        ProposeError::Busy | ProposeError::Late => (
            Code::TooManyRequests,
            "system busy, start flow control for a while".to_owned(),
        ),
        ProposeError::NotEnoughInSync => (
            Code::HaNotAvailable,
            "in-sync replicas not enough: fewer than minInSyncReplicas".to_owned(),
        ),
        ProposeError::DiskFull => (
            Code::InternalServerError,
            "the broker's disk is full, messages are refused until there is room".to_owned(),
        ),
        ProposeError::Unknown => (
            Code::InternalServerError,
            "in-sync replicas not enough, outcome unknown".to_owned(),
        ),
        ProposeError::Unstorable(why) => (Code::BadRequest, why),
        ProposeError::TooLarge => (
            Code::MessageBodyTooLarge,
            "the message is too large for a segment of the log".to_owned(),
        ),
    };
    Refused::new(code, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_broker_core::set::write::evidence::LocalState;

    #[test]
    fn several_results_have_one_status() {
        let ok = || ok(LocalState::of(&rocketmq::HeartbeatRequest::default()));
        let busy = status(Code::TooManyRequests, "x");
        let code = |all: &[Status]| of_all(all.iter(), "none").code;
        assert_eq!(code(&[]), Code::InternalServerError as i32);
        assert_eq!(code(&[ok(), ok()]), rocketmq::Code::Ok as i32);
        assert_eq!(
            code(std::slice::from_ref(&busy)),
            Code::TooManyRequests as i32
        );
        assert_eq!(code(&[ok(), busy, ok()]), Code::MultipleResults as i32);
    }
}
