//! Name servers: their key-value configuration, their settings, and whether clients may write to a broker set.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::KVTable;
use raftmq_remoting::header::{
    AddWritePermOfBrokerRequestHeader, AddWritePermOfBrokerResponseHeader,
    DeleteKVConfigRequestHeader, GetBrokerMemberGroupRequestHeader, GetKVConfigRequestHeader,
    GetKVConfigResponseHeader, GetKVListByNamespaceRequestHeader, PutKVConfigRequestHeader,
    SetClaimHeader, WipeWritePermOfBrokerRequestHeader, WipeWritePermOfBrokerResponseHeader, extra,
    set_memory,
};
use raftmq_remoting::{RemotingCommand, request_code, response_code};

use super::Admin;
use super::brokers::{settings_in, update_request};
use super::transport::{Transport, gather};
use crate::error::ClientError;

impl Admin {
    /// The value of a key at a name server.
    pub async fn kv_config(
        &self,
        namespace: &str,
        key: &str,
    ) -> Result<Option<String>, ClientError> {
        let cmd = get_kv_request(namespace, key);
        let instance = &self.instance;
        let asked = instance
            .names
            .call(&instance.remoting, &cmd, instance.config.request_timeout)
            .await;
        match asked {
            Ok((addr, answer)) => {
                let header: GetKVConfigResponseHeader =
                    answer.header().map_err(ClientError::header(&addr))?;
                Ok(header.value)
            }
            Err(e) if e.code() == Some(response_code::QUERY_NOT_FOUND) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// The sets of several members that any name server remembers, of all clusters, also while none of their members is
    /// registered. RocketMQ's name servers and older ones report none.
    ///
    /// # Errors
    /// No name server responds.
    pub async fn remembered_sets(&self) -> Result<BTreeSet<String>, ClientError> {
        let responses = gather(self.to_name_servers(&remembered_request())).await;
        let mut names = BTreeSet::new();
        for response in &responses.accepted {
            names.extend(response.body::<KVTable>()?.table.into_keys());
        }
        let mut errors = Vec::from_iter(responses.failed.into_iter().map(|(_, error)| error));
        let knows_none = |error: &ClientError| error.code() == Some(response_code::QUERY_NOT_FOUND);
        if !responses.accepted.is_empty() || errors.iter().any(knows_none) {
            return Ok(names);
        }
        errors.pop().map_or(Ok(names), Err)
    }

    /// Returns the cluster id of the set that is registered under a name at one name server. RocketMQ's report none, and older
    /// ones only that of a master.
    pub async fn set_id_at(
        &self,
        addr: &str,
        cluster: &str,
        set: &str,
    ) -> Result<Option<String>, ClientError> {
        let header = GetBrokerMemberGroupRequestHeader {
            cluster_name: cluster.to_owned(),
            broker_name: set.to_owned(),
        };
        let cmd = RemotingCommand::request_with(request_code::GET_BROKER_MEMBER_GROUP, &header);
        let response = self.call(addr, cmd).await?;
        let of_master = || Some(response.header::<SetClaimHeader>().ok()?.set_id);
        let id = response.ext.get(extra::REGISTERED_SET).map(str::to_owned);
        Ok(id.or_else(of_master).filter(|id| !id.is_empty()))
    }

    /// Puts a key-value pair at every name server.
    pub async fn put_kv_config(
        &self,
        namespace: &str,
        key: &str,
        value: &str,
    ) -> Result<(), ClientError> {
        self.change_kv(put_kv_request(namespace, key, Some(value)))
            .await
    }

    /// Deletes a key at every name server.
    pub async fn delete_kv_config(&self, namespace: &str, key: &str) -> Result<(), ClientError> {
        self.change_kv(put_kv_request(namespace, key, None)).await
    }

    async fn change_kv(&self, cmd: RemotingCommand) -> Result<(), ClientError> {
        let responses = gather(self.to_name_servers(&cmd)).await;
        let mut failures = responses.failed.into_iter();
        let Some((_, mut error)) = failures.next() else {
            return Ok(());
        };
        // The first error alone would read as if no name server had changed.
        if let ClientError::NotSent { why }
        | ClientError::Unknown { why }
        | ClientError::Broker { remark: why, .. } = &mut error
        {
            why.extend(failures.map(|(addr, error)| format!("; {addr}: {error}")));
            why.extend(
                responses
                    .accepted
                    .iter()
                    .map(|one| format!("; {} has made the change", one.addr)),
            );
        }
        Err(error)
    }

    /// The settings of one name server, by key.
    pub async fn name_server_config_at(
        &self,
        addr: &str,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_NAMESRV_CONFIG);
        settings_in(addr, &self.call(addr, cmd).await?)
    }

    /// Changes settings of one name server.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] for a key or value that does not fit on a `key=value` line.
    pub async fn update_name_server_config_at(
        &self,
        addr: &str,
        changes: &[(&str, &str)],
    ) -> Result<(), ClientError> {
        let cmd = update_request(request_code::UPDATE_NAMESRV_CONFIG, changes)?;
        self.call(addr, cmd).await.map(drop)
    }

    /// Makes one name server tell clients that a broker set takes no messages. Returns the number of its topics.
    pub async fn wipe_write_perm_at(&self, addr: &str, set: &str) -> Result<i32, ClientError> {
        let header = WipeWritePermOfBrokerRequestHeader {
            broker_name: set.to_owned(),
        };
        let cmd = RemotingCommand::request_with(request_code::WIPE_WRITE_PERM_OF_BROKER, &header);
        let answer = self.call(addr, cmd).await?;
        let header: WipeWritePermOfBrokerResponseHeader =
            answer.header().map_err(ClientError::header(addr))?;
        Ok(header.wipe_topic_count)
    }

    /// Ends [`Self::wipe_write_perm_at`]. Returns the number of topics of the set.
    pub async fn add_write_perm_at(&self, addr: &str, set: &str) -> Result<i32, ClientError> {
        let header = AddWritePermOfBrokerRequestHeader {
            broker_name: set.to_owned(),
        };
        let cmd = RemotingCommand::request_with(request_code::ADD_WRITE_PERM_OF_BROKER, &header);
        let answer = self.call(addr, cmd).await?;
        let header: AddWritePermOfBrokerResponseHeader =
            answer.header().map_err(ClientError::header(addr))?;
        Ok(header.add_topic_count)
    }
}

pub(super) fn remembered_request() -> RemotingCommand {
    let namespace = set_memory::NAMESPACE.to_owned();
    let header = GetKVListByNamespaceRequestHeader { namespace };
    RemotingCommand::request_with(request_code::GET_KVLIST_BY_NAMESPACE, &header)
}

pub(super) fn get_kv_request(namespace: &str, key: &str) -> RemotingCommand {
    let (namespace, key) = (namespace.to_owned(), key.to_owned());
    let header = GetKVConfigRequestHeader { namespace, key };
    RemotingCommand::request_with(request_code::GET_KV_CONFIG, &header)
}

/// Without a value the request deletes the key.
pub(super) fn put_kv_request(namespace: &str, key: &str, value: Option<&str>) -> RemotingCommand {
    let (namespace, key) = (namespace.to_owned(), key.to_owned());
    let Some(value) = value.map(str::to_owned) else {
        let header = DeleteKVConfigRequestHeader { namespace, key };
        return RemotingCommand::request_with(request_code::DELETE_KV_CONFIG, &header);
    };
    let header = PutKVConfigRequestHeader {
        namespace,
        key,
        value,
    };
    RemotingCommand::request_with(request_code::PUT_KV_CONFIG, &header)
}
