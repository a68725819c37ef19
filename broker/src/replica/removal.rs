//! A replica of a removed set makes the witness and the name servers forget that set.
//!
//! Every replica does this after it has stopped, because one that still runs brings these records back.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::set::blocking;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{DeleteKVConfigRequestHeader, set_memory};

use super::{Service, options};

/// The longest wait for a name server.
const RESPONSE: Duration = Duration::from_secs(2);

impl Service {
    /// As [`Self::stop`], for a replica that can never start again.
    pub(crate) async fn stop_removed(self) -> Result<(), BrokerError> {
        let set = self.set().clone();
        let (config, name_servers) = (Arc::clone(&set.config()), set.name_servers());
        self.stop().await?;
        if let Err(why) = set.replica.release_witness().await {
            tracing::warn!(why, "the witness keeps the record of this removed set");
        }
        let header = DeleteKVConfigRequestHeader {
            namespace: set_memory::NAMESPACE.to_owned(),
            key: config.name.clone(),
        };
        let erase = RemotingCommand::request_with(request::DELETE_KV_CONFIG, &header);
        let Some(client) = blocking(move || options::client(&config, true))
            .await
            .transpose()?
        else {
            return Ok(());
        };
        let calls = name_servers
            .iter()
            .map(|addr| client.invoke(addr, erase.clone(), RESPONSE));
        for (name_server, result) in name_servers.iter().zip(join_all(calls).await) {
            if !result.is_ok_and(|reply| reply.code == response::SUCCESS) {
                tracing::warn!(
                    name_server,
                    "a name server may still remember this removed set"
                );
            }
        }
        client.close();
        Ok(())
    }
}
