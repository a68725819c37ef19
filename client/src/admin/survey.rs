//! Gets the survey of a set from one of its replicas.

use std::time::Duration;

use raftmq_remoting::header::extra;
use raftmq_remoting::survey::Survey;
use raftmq_remoting::{RemotingCommand, request_code};

use super::{Admin, body_of};
use crate::error::ClientError;

/// The limit of a request for which the broker waits for silent members and for its bucket.
pub(super) const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);

impl Admin {
    /// Makes the replica at `addr` survey its set. It finds the other brokers itself, so the last argument is ignored.
    pub async fn survey(&self, addr: &str, _registered: &[String]) -> Result<Survey, ClientError> {
        let cmd =
            RemotingCommand::request(request_code::RAFT_STATUS).with_ext(extra::SURVEY, "true");
        let response = self.instance.call_within(addr, cmd, SURVEY_TIMEOUT).await?;
        // Every field has a default, so any other body would read as a set without copies.
        match body_of(addr, &response)? {
            survey @ Survey { taken_ms: 1.., .. } => Ok(survey),
            _ => Err(ClientError::bad_answer(addr, "it is no survey")),
        }
    }
}
