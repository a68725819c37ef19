//! Processes that hold several broker sets: which sets, and adding and removing one while the process runs.

use raftmq_remoting::body::ProcessStatus;
use raftmq_remoting::header::{AddBrokerRequestHeader, RemoveBrokerRequestHeader, extra};
use raftmq_remoting::{RemotingCommand, request_code};

use super::Admin;
use super::raft::CHANGE_TIMEOUT;
use crate::error::ClientError;

impl Admin {
    /// The process that has this client port, and the sets of which it holds a replica.
    pub async fn process_status(&self, addr: &str) -> Result<ProcessStatus, ClientError> {
        let cmd = RemotingCommand::request(request_code::PROCESS_STATUS);
        self.fetch(addr, cmd).await
    }

    /// The last lines in the log of the process at `addr`, which may be a name server.
    pub async fn recent_log(&self, addr: &str) -> Result<String, ClientError> {
        let cmd = RemotingCommand::request(request_code::RECENT_LOG);
        let answer = self.call(addr, cmd).await?;
        Ok(String::from_utf8_lossy(&answer.body.to_bytes()).into_owned())
    }

    /// Starts a replica of a further set in the process at `addr`. `settings` are lines `key=value`, as in `broker.conf`.
    pub async fn add_broker_at(&self, addr: &str, settings: String) -> Result<(), ClientError> {
        self.add_broker_accepting_loss(addr, settings, false).await
    }

    /// As [`Self::add_broker_at`]. With `accepts_loss` the set is created although a name server or the witness has a record of it.
    pub async fn add_broker_accepting_loss(
        &self,
        addr: &str,
        settings: String,
        accepts_loss: bool,
    ) -> Result<(), ClientError> {
        let header = AddBrokerRequestHeader::default();
        let cmd = RemotingCommand::request_with(request_code::ADD_BROKER, &header)
            .with_ext(extra::ACCEPT_DATA_LOSS, accepts_loss.to_string());
        self.change_process(addr, cmd.with_body(settings)).await
    }

    /// As [`Self::add_broker_at`], with the settings in a file on the machine of the process.
    pub async fn add_broker_from(&self, addr: &str, path: &str) -> Result<(), ClientError> {
        let header = AddBrokerRequestHeader {
            config_path: Some(path.to_owned()),
        };
        self.change_process(
            addr,
            RemotingCommand::request_with(request_code::ADD_BROKER, &header),
        )
        .await
    }

    /// Stops a replica of the process at `addr`, which does not start it again.
    pub async fn remove_broker_at(
        &self,
        addr: &str,
        header: &RemoveBrokerRequestHeader,
    ) -> Result<(), ClientError> {
        self.change_process(
            addr,
            RemotingCommand::request_with(request_code::REMOVE_BROKER, header),
        )
        .await
    }

    async fn change_process(&self, addr: &str, cmd: RemotingCommand) -> Result<(), ClientError> {
        let answer = self.instance.call_within(addr, cmd, CHANGE_TIMEOUT).await;
        answer.map(drop)
    }
}
