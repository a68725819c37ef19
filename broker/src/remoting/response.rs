//! Responses and their codes. Handlers use these instead of RocketMQ's numbers: a code that a client takes for success exists
//! only for a caller with [`Evidence`].

use raftmq_broker_core::set::write::evidence::{Confirmed, Evidence};
use raftmq_raft::Short;
use raftmq_remoting::codes::response as number;
use raftmq_remoting::command::{Body, RemotingCommand};
use raftmq_remoting::header::Header;

/// A response code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code(i32);

impl From<Code> for i32 {
    fn from(code: Code) -> Self {
        code.0
    }
}

macro_rules! without_evidence {
    ($($name:ident)*) => {
        $(pub const $name: Code = Code(number::$name);)*
    };
}

without_evidence! {
    CONSUMER_NOT_ONLINE CONSUME_MSG_TIMEOUT FILTER_DATA_NOT_EXIST GO_AWAY ILLEGAL_OPERATION INVALID_PARAMETER MESSAGE_ILLEGAL
    NO_MESSAGE NO_PERMISSION POLLING_FULL POLLING_TIMEOUT PULL_NOT_FOUND PULL_OFFSET_MOVED PULL_RETRY_IMMEDIATELY
    QUERY_NOT_FOUND REQUEST_CODE_NOT_SUPPORTED SERVICE_NOT_AVAILABLE SUBSCRIPTION_GROUP_NOT_EXIST SUBSCRIPTION_NOT_EXIST
    SUBSCRIPTION_NOT_LATEST SUBSCRIPTION_PARSE_FAILED SYSTEM_BUSY SYSTEM_ERROR TOPIC_NOT_EXIST
}

/// SUCCESS.
pub fn success(_: impl Evidence) -> Code {
    Code(number::SUCCESS)
}

/// The code for a stored message. Clients give each of these to the application in a SendResult.
pub fn stored(_: Confirmed, short: Option<Short>) -> Code {
    Code(match short {
        None => number::SUCCESS,
        Some(Short::FlushDiskTimeout) => number::FLUSH_DISK_TIMEOUT,
        Some(Short::FlushSlaveTimeout) => number::FLUSH_SLAVE_TIMEOUT,
        Some(Short::SlaveNotAvailable) => number::SLAVE_NOT_AVAILABLE,
    })
}

/// Whether the response to a send has one of the codes of [`stored`].
pub fn is_stored(response: &RemotingCommand) -> bool {
    matches!(
        response.code,
        number::SUCCESS
            | number::FLUSH_DISK_TIMEOUT
            | number::FLUSH_SLAVE_TIMEOUT
            | number::SLAVE_NOT_AVAILABLE
    )
}

/// Whether a client has responded with success.
pub fn is_success(response: &RemotingCommand) -> bool {
    response.code == number::SUCCESS
}

/// A response whose code cannot be changed.
pub struct Response(RemotingCommand);

impl Response {
    pub fn new(code: Code) -> Self {
        Self(RemotingCommand::response(code.0))
    }

    pub fn success(evidence: impl Evidence) -> Self {
        Self::new(success(evidence))
    }

    /// The response of the leader or of a client, which may be a success.
    pub fn relayed(_: impl Evidence, response: RemotingCommand) -> Self {
        Self(response)
    }

    pub fn with_header(self, header: &impl Header) -> Self {
        Self(self.0.with_header(header))
    }

    pub fn with_body(self, body: impl Into<Body>) -> Self {
        Self(self.0.with_body(body))
    }

    pub fn with_remark(self, remark: impl Into<String>) -> Self {
        Self(self.0.with_remark(remark))
    }

    pub fn with_ext(self, name: &str, value: &str) -> Self {
        Self(self.0.with_ext(name, value))
    }

    pub fn into_command(self) -> RemotingCommand {
        self.0
    }
}
