//! The queries that a broker sends to name servers: all sets, the remembered ones, and the members of one.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::body::{ClusterInfo, GetBrokerMemberGroupResponseBody, KVTable};
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{
    GetBrokerMemberGroupRequestHeader, GetKVListByNamespaceRequestHeader, extra, set_memory,
};
use raftmq_remoting::json;
use serde::de::DeserializeOwned;

/// All sets that a name server knows. `None`: it gave no valid response in time.
pub async fn cluster_info(
    client: &RemotingClient,
    name_server: &str,
    timeout: Duration,
) -> Option<ClusterInfo> {
    let request = RemotingCommand::request(request::GET_BROKER_CLUSTER_INFO);
    body(&client.invoke(name_server, request, timeout).await.ok()?)
}

/// The valid responses to [`cluster_info`] from several name servers, which are queried at the same time.
pub async fn cluster_infos(
    client: &RemotingClient,
    name_servers: &[String],
    timeout: Duration,
) -> Vec<ClusterInfo> {
    let queries = name_servers
        .iter()
        .map(|addr| cluster_info(client, addr, timeout));
    join_all(queries).await.into_iter().flatten().collect()
}

/// Returns the sets with several members that a name server remembers, each with its cluster.
pub async fn remembered_sets(
    client: &RemotingClient,
    name_server: &str,
    timeout: Duration,
) -> Option<BTreeMap<String, String>> {
    let namespace = set_memory::NAMESPACE.to_owned();
    let header = GetKVListByNamespaceRequestHeader { namespace };
    let request = RemotingCommand::request_with(request::GET_KVLIST_BY_NAMESPACE, &header);
    let list: KVTable = body(&client.invoke(name_server, request, timeout).await.ok()?)?;
    Some(list.table)
}

/// Whether a response of [`member_group`] says that an operator has replaced the set with this id.
pub(super) fn lists_as_replaced(response: &RemotingCommand, id: &str) -> bool {
    let replaced = response.ext.get(extra::REPLACED_SETS);
    replaced.is_some_and(|ids| ids.split(',').any(|one| one == id))
}

/// A name server's response about one set. Our name servers add fields to its header. `None`: it gave no response in time.
pub async fn member_group(
    client: &RemotingClient,
    name_server: &str,
    (cluster, set): (&str, &str),
    timeout: Duration,
) -> Option<RemotingCommand> {
    let header = GetBrokerMemberGroupRequestHeader {
        cluster_name: cluster.to_owned(),
        broker_name: set.to_owned(),
    };
    let request = RemotingCommand::request_with(request::GET_BROKER_MEMBER_GROUP, &header);
    client.invoke(name_server, request, timeout).await.ok()
}

/// The client addresses in a response of [`member_group`], by broker id. `None`: the response is an error, or invalid.
pub fn members(response: &RemotingCommand) -> Option<BTreeMap<i64, String>> {
    let body: GetBrokerMemberGroupResponseBody = body(response)?;
    Some(body.broker_member_group.broker_addrs)
}

fn body<T: DeserializeOwned>(reply: &RemotingCommand) -> Option<T> {
    let is_success = reply.code == response::SUCCESS;
    is_success.then(|| json::from_slice(&reply.body.to_bytes()).ok())?
}
