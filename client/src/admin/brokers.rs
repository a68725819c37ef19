//! Brokers: configuration, runtime figures, connected producers, and requests to clean up.

use std::collections::BTreeMap;

use raftmq_remoting::body::{BrokerStatsData, HaRuntimeInfo, KVTable, ProducerTableInfo};
use raftmq_remoting::header::ViewBrokerStatsDataRequestHeader;
use raftmq_remoting::{RemotingCommand, request_code, response_code};

use super::Admin;
use crate::error::ClientError;

impl Admin {
    /// A broker's settings by key.
    pub async fn broker_config(&self, addr: &str) -> Result<BTreeMap<String, String>, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_BROKER_CONFIG);
        settings_in(addr, &self.call(addr, cmd).await?)
    }

    /// Changes settings of a broker.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] for a key or value that does not fit on a `key=value` line.
    pub async fn update_broker_config(
        &self,
        addr: &str,
        changes: &[(&str, &str)],
    ) -> Result<(), ClientError> {
        let cmd = update_request(request_code::UPDATE_BROKER_CONFIG, changes)?;
        self.call(addr, cmd).await.map(drop)
    }

    /// A broker's runtime figures by name.
    pub async fn runtime_info(&self, addr: &str) -> Result<BTreeMap<String, String>, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_BROKER_RUNTIME_INFO);
        let table: KVTable = self.fetch(addr, cmd).await?;
        Ok(table.table)
    }

    /// What a broker has counted under a name, such as `TOPIC_PUT_NUMS`, of a topic or of `topic@group`; zeros while it has
    /// counted nothing.
    pub async fn counted_at(
        &self,
        addr: &str,
        name: &str,
        key: &str,
    ) -> Result<BrokerStatsData, ClientError> {
        let header = ViewBrokerStatsDataRequestHeader {
            stats_name: name.to_owned(),
            stats_key: key.to_owned(),
        };
        let cmd = RemotingCommand::request_with(request_code::VIEW_BROKER_STATS_DATA, &header);
        match self.fetch(addr, cmd).await {
            Err(e) if e.code() == Some(response_code::SYSTEM_ERROR) => Ok(Default::default()),
            data => data,
        }
    }

    /// The producers that are connected to a broker, by group.
    pub async fn producers_at(&self, addr: &str) -> Result<ProducerTableInfo, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_ALL_PRODUCER_INFO);
        self.fetch(addr, cmd).await
    }

    /// How far the replicas of a set are, in the form of RocketMQ's replication. [`Self::raft_status`] says more.
    pub async fn ha_status_at(&self, addr: &str) -> Result<HaRuntimeInfo, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_BROKER_HA_STATUS);
        self.fetch(addr, cmd).await
    }

    /// Asks a broker to tidy up now: CLEAN_EXPIRED_CONSUMEQUEUE, CLEAN_UNUSED_TOPIC, DELETE_EXPIRED_COMMITLOG or POP_ROLLBACK.
    pub async fn tidy_up_at(&self, addr: &str, code: i32) -> Result<(), ClientError> {
        let cmd = RemotingCommand::request(code);
        self.call(addr, cmd).await.map(drop)
    }
}

/// The settings in an answer, by key.
pub(super) fn settings_in(
    addr: &str,
    answer: &RemotingCommand,
) -> Result<BTreeMap<String, String>, ClientError> {
    let text = answer.body.to_bytes();
    let text = std::str::from_utf8(&text).map_err(|e| ClientError::bad_answer(addr, e))?;
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    Ok(pairs
        .map(|(k, v)| (k.trim().to_owned(), v.trim().to_owned()))
        .collect())
}

/// A request with settings as lines `key=value`.
pub(super) fn update_request(
    code: i32,
    changes: &[(&str, &str)],
) -> Result<RemotingCommand, ClientError> {
    let mut text = String::new();
    for (key, value) in changes {
        if key.is_empty()
            || key.contains(['=', ':', '\n', '\r', ' '])
            || value.contains(['\n', '\r'])
        {
            return Err(ClientError::Invalid(format!("setting {key:?}={value:?}")));
        }
        text.extend([key, "=", &value.replace('\\', "\\\\"), "\n"]);
    }
    Ok(RemotingCommand::request(code).with_body(text))
}
