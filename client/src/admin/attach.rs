//! Sets that follow another RocketMQ broker to take over from it. RaftMQ's own requests.

use std::time::Duration;

use raftmq_remoting::body::{AttachPlan, AttachStatus};
use raftmq_remoting::header::{AttachRequestHeader, AttachStatusRequestHeader};
use raftmq_remoting::{RemotingCommand, json, request_code};

use super::Admin;
use crate::error::ClientError;

/// Limit of a change: the set asks the other broker, and reads what that one has not finished.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

impl Admin {
    /// How far a set is with another broker. With the queues of a topic, if one is named.
    pub async fn attach_status(
        &self,
        addr: &str,
        topic: Option<&str>,
    ) -> Result<AttachStatus, ClientError> {
        let header = AttachStatusRequestHeader {
            topic: topic.map(str::to_owned),
        };
        let cmd = RemotingCommand::request_with(request_code::ATTACH_STATUS, &header);
        self.fetch(addr, cmd).await
    }

    /// What would come along from the broker at `source`, as the set of `addr` sees it.
    pub async fn attach_plan(&self, addr: &str, source: &str) -> Result<AttachPlan, ClientError> {
        let header = AttachRequestHeader {
            action: "plan".to_owned(),
            source: Some(source.to_owned()),
            ..Default::default()
        };
        let answer = self.attach_request(addr, &header).await?;
        json::from_slice(&answer.body.to_bytes()).map_err(ClientError::json(addr))
    }

    /// Changes how the set of `addr` follows another broker. `addr` should be its leader's.
    pub async fn attach(
        &self,
        addr: &str,
        header: &AttachRequestHeader,
    ) -> Result<AttachStatus, ClientError> {
        let answer = self.attach_request(addr, header).await?;
        json::from_slice(&answer.body.to_bytes()).map_err(ClientError::json(addr))
    }

    async fn attach_request(
        &self,
        addr: &str,
        header: &AttachRequestHeader,
    ) -> Result<RemotingCommand, ClientError> {
        let cmd = RemotingCommand::request_with(request_code::ATTACH, header);
        self.instance.call_within(addr, cmd, CHANGE_TIMEOUT).await
    }
}
