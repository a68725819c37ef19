//! Queries the name servers for the brokers of a set, and for its successor. The requests carry no signature, because anybody can
//! register a broker.

use std::collections::BTreeSet;
use std::time::Duration;

use raftmq_client::ClientTls;
use raftmq_client::refusal::{tls_refusal, unsigned_client};
use raftmq_raft::rescue::Registered;
use raftmq_remoting::body::{ClusterInfo, RaftStatus};
use raftmq_remoting::header::{GetBrokerMemberGroupRequestHeader, extra};
use raftmq_remoting::settings_text::{addresses, host_and_port};
use raftmq_remoting::{RemotingCommand, json, request_code, response_code};

/// The longest wait for a response.
const RESPONSE: Duration = Duration::from_secs(2);
/// The most brokers that are queried.
const MAX_BROKERS: usize = 16;
/// The field with its peer port that a broker adds when it refuses a request without a signature.
const PEER_PORT: &str = "raftmq";

/// A name server that does not answer gives a warning.
pub async fn registered(tls: Option<&ClientTls>, name_servers: &str, set: &str) -> Vec<Registered> {
    let client = unsigned_client(tls);
    let call = async |addr: &str, code| {
        let request = RemotingCommand::request(code);
        client.invoke(addr, request, RESPONSE).await.ok()
    };
    let mut brokers = BTreeSet::new();
    for addr in addresses(name_servers) {
        let response = call(&addr, request_code::GET_BROKER_CLUSTER_INFO).await;
        let response = response.filter(|response| response.code == response_code::SUCCESS);
        match response.and_then(|r| json::from_slice::<ClusterInfo>(&r.body.to_bytes()).ok()) {
            Some(mut info) => {
                let listed = info.broker_addr_table.remove(set).into_iter();
                brokers.extend(listed.flat_map(|set| set.broker_addrs.into_values()));
            }
            None => match tls_refusal(tls, &addr).await {
                Some(why) => eprintln!("mqstore: the name server {why}"),
                None => eprintln!("mqstore: the name server {addr} does not answer"),
            },
        }
    }
    let mut found = Vec::new();
    for client_addr in brokers.into_iter().take(MAX_BROKERS) {
        let response = call(&client_addr, request_code::RAFT_STATUS).await;
        let peer_addrs = response.and_then(|response| peer_addrs(&client_addr, &response));
        found.push(Registered {
            peer_addrs: peer_addrs.unwrap_or_default(),
            client_addr,
        });
    }
    client.close();
    found
}

/// Returns a name server that remembers a successor of the set with this id.
pub async fn with_successor(
    tls: Option<&ClientTls>,
    name_servers: &str,
    set: &str,
    cluster_id: &str,
) -> Option<String> {
    let client = unsigned_client(tls);
    let header = GetBrokerMemberGroupRequestHeader {
        cluster_name: String::new(),
        broker_name: set.to_owned(),
    };
    let mut found = None;
    for addr in addresses(name_servers) {
        let request = RemotingCommand::request_with(request_code::GET_BROKER_MEMBER_GROUP, &header);
        let response = client.invoke(&addr, request, RESPONSE).await.ok();
        let ids = response
            .as_ref()
            .and_then(|r| r.ext.get(extra::REPLACED_SETS));
        if ids.is_some_and(|ids| ids.split(',').any(|id| id == cluster_id)) {
            found = Some(addr);
            break;
        }
    }
    client.close();
    found
}

fn peer_addrs(client_addr: &str, response: &RemotingCommand) -> Option<Vec<String>> {
    if response.code == response_code::SUCCESS {
        let status: RaftStatus = json::from_slice(&response.body.to_bytes()).ok()?;
        return Some(status.replicas.into_iter().map(|r| r.peer_addr).collect());
    }
    let port: u16 = response.ext.get(PEER_PORT)?.parse().ok()?;
    Some(vec![format!("{}:{port}", host_and_port(client_addr)?.0)])
}
