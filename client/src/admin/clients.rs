//! Connected producers and consumers: their state, consume mode and offsets.

use std::collections::BTreeMap;

use raftmq_remoting::body::{
    ConsumerRunningInfo, ProducerConnection, ResetOffsetBody, SetMessageRequestModeRequestBody,
};
use raftmq_remoting::header::{
    GetConsumerRunningInfoRequestHeader, GetProducerConnectionListRequestHeader,
    ResetOffsetRequestHeader,
};
use raftmq_remoting::{RemotingCommand, json, request_code};

use super::Admin;
use super::messages::RELAY_TIMEOUT;
use crate::error::ClientError;

impl Admin {
    /// The members of a producer group that one broker knows.
    pub async fn producer_connection_at(
        &self,
        addr: &str,
        group: &str,
    ) -> Result<ProducerConnection, ClientError> {
        let header = GetProducerConnectionListRequestHeader {
            producer_group: group.to_owned(),
        };
        let cmd =
            RemotingCommand::request_with(request_code::GET_PRODUCER_CONNECTION_LIST, &header);
        self.fetch(addr, cmd).await
    }

    /// The state that a consumer reports, through a broker that it is connected to. With `stacks` also what its threads do.
    pub async fn consumer_running_info_at(
        &self,
        addr: &str,
        group: &str,
        client_id: &str,
        stacks: bool,
    ) -> Result<ConsumerRunningInfo, ClientError> {
        let header = GetConsumerRunningInfoRequestHeader {
            consumer_group: group.to_owned(),
            client_id: client_id.to_owned(),
            jstack_enable: stacks,
        };
        let cmd = RemotingCommand::request_with(request_code::GET_CONSUMER_RUNNING_INFO, &header);
        let answer = self.instance.call_within(addr, cmd, RELAY_TIMEOUT).await?;
        json::from_slice(&answer.body.to_bytes()).map_err(ClientError::json(addr))
    }

    /// The consume modes that were set at one broker.
    pub async fn consume_modes_at(
        &self,
        addr: &str,
    ) -> Result<Vec<SetMessageRequestModeRequestBody>, ClientError> {
        #[derive(Default, serde::Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        struct Modes {
            /// By topic and group.
            message_request_mode_map:
                BTreeMap<String, BTreeMap<String, SetMessageRequestModeRequestBody>>,
        }
        let cmd = RemotingCommand::request(request_code::GET_ALL_MESSAGE_REQUEST_MODE);
        let modes: Modes = self.fetch(addr, cmd).await?;
        let of_topics = modes.message_request_mode_map.into_values();
        Ok(of_topics.flat_map(BTreeMap::into_values).collect())
    }

    /// Sets whether a group consumes a topic by POP or by PULL, at one broker.
    pub async fn set_consume_mode_at(
        &self,
        addr: &str,
        mode: &SetMessageRequestModeRequestBody,
    ) -> Result<(), ClientError> {
        let cmd = RemotingCommand::request(request_code::SET_MESSAGE_REQUEST_MODE);
        self.call(addr, cmd.with_body(json::to_bytes(mode)))
            .await
            .map(drop)
    }

    /// Resets the offsets of a group at one broker. Returns the new offsets.
    pub async fn reset_offsets_at(
        &self,
        addr: &str,
        header: &ResetOffsetRequestHeader,
    ) -> Result<ResetOffsetBody, ClientError> {
        let cmd =
            RemotingCommand::request_with(request_code::INVOKE_BROKER_TO_RESET_OFFSET, header);
        self.fetch(addr, cmd).await
    }
}
